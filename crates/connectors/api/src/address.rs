//! Tells the addresses of the internet from those of a private network.

use std::net::IpAddr;

/// Whether the route to this address may leave the user's network. A database there needs verified TLS, unless the
/// config gives a TLS mode.
pub fn is_public(address: IpAddr) -> bool {
    if address.is_unspecified() {
        // A connection to it reaches this machine.
        return false;
    }
    let is_private = match address.to_canonical() {
        IpAddr::V4(it) => {
            // RFC 6598. Kubernetes clusters and VPNs use this range.
            let is_shared = matches!(it.octets(), [100, 64..128, ..]);
            it.is_loopback() || it.is_private() || it.is_link_local() || is_shared
        }
        IpAddr::V6(it) => it.is_loopback() || it.is_unique_local() || it.is_unicast_link_local(),
    };
    !is_private
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_loopback_and_private_ranges_are_not_public() {
        let private = "0.0.0.0 127.9.0.1 10.0.0.1 172.16.0.0 172.31.255.255 192.168.1.1 169.254.1.1 100.64.0.0 \
            100.127.255.255 :: ::1 fc00::1 fdff::1 fe80::1 ::ffff:10.0.0.1 ::ffff:127.0.0.1";
        let public = "203.0.113.1 11.0.0.0 172.15.255.255 172.32.0.0 192.169.0.0 100.63.255.255 100.128.0.0 \
            2001:db8::1 ::ffff:203.0.113.1 64:ff9b::cb00:7101";
        for (addresses, expected) in [(private, false), (public, true)] {
            for address in addresses.split(' ') {
                assert_eq!(is_public(address.parse().unwrap()), expected, "{address}");
            }
        }
    }
}
