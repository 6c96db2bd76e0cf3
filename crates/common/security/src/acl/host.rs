//! The host of an ACL: every client, one address, or a subnet (KIP-1276).
//!
//! A subnet may have each spelling that Kafka 4.4 accepts. A stricter parser would drop a DENY in a migration.

use super::WILDCARD;
use std::fmt;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

/// The addresses of one family that begin with the same bits. One address is a subnet of the full length.
///
/// The order puts a subnet directly before those that it contains.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Subnet {
    /// All bits after the first `length` are zero.
    first: IpAddr,
    length: u8,
}

/// The reason why a new ACL cannot have its host.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum InvalidHost {
    /// The host is the empty string.
    #[error("Invalid empty host: write * for all hosts")]
    Empty,
    /// The host has a slash, but is no subnet.
    #[error(
        "Invalid CIDR notation '{}': write an IPv4 address and a length up to 32, as in 10.0.0.0/8, or an IPv6 \
         address that is not IPv4-mapped and a length up to 128, as in 2001:db8::/32",
        .0.chars().take(100).collect::<String>().escape_debug()
    )]
    Subnet(String),
}

/// The clients to which an ACL applies.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(super) enum Hosts {
    All,
    Within(Subnet),
    /// Kafka stores a host name too, but compares only addresses. Older releases also stored invalid subnets.
    None,
}

impl Hosts {
    pub fn parse(host: &str) -> Hosts {
        if host == WILDCARD {
            return Hosts::All;
        }
        match host.parse::<IpAddr>() {
            Ok(address) => Hosts::Within(address.into()),
            Err(_) => Subnet::parse(host).map_or(Hosts::None, Hosts::Within),
        }
    }
}

impl Subnet {
    /// Reads `ADDRESS/LENGTH`. As in Kafka, it ignores the address's zone and its bits after the length.
    fn parse(text: &str) -> Option<Subnet> {
        let (address, length) = text.split_once('/')?;
        let (address, length, length_max) = match address.contains(':') {
            true => (IpAddr::V6(parse_v6(address)?), length.parse::<i32>().ok()?, 128),
            false => (IpAddr::V4(parse_v4(address)?), decimal(length, 2)?.into(), 32),
        };
        let length = u8::try_from(length).ok().filter(|length| *length <= length_max)?;
        Some(Subnet { first: with_bits(address, bits(address) & mask(length)), length })
    }

    /// Its lowest address.
    pub fn first(&self) -> IpAddr {
        self.first
    }

    /// Whether it has an address. A subnet of IPv6 has no address of IPv4.
    pub fn contains(&self, address: IpAddr) -> bool {
        self.first.is_ipv4() == address.is_ipv4()
            && bits(address) & mask(self.length) == bits(self.first)
    }

    /// The address after its highest one, if the family has one.
    pub fn end(&self) -> Option<IpAddr> {
        let end = (bits(self.first) | !mask(self.length)).checked_add(1)?;
        Some(with_bits(self.first, end))
    }

    pub(super) fn length(&self) -> u8 {
        self.length
    }
}

/// An IPv4 address in the form of IPv6 counts as IPv4.
impl From<IpAddr> for Subnet {
    fn from(address: IpAddr) -> Subnet {
        let first = address.to_canonical();
        Subnet { first, length: if first.is_ipv4() { 32 } else { 128 } }
    }
}

impl fmt::Display for Subnet {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self == Subnet::from(self.first) {
            true => write!(formatter, "{}", self.first),
            false => write!(formatter, "{}/{}", self.first, self.length),
        }
    }
}

/// An address in the highest bits, so that both families have the same masks.
pub(super) fn bits(address: IpAddr) -> u128 {
    match address {
        IpAddr::V4(address) => u128::from(address.to_bits()) << 96,
        IpAddr::V6(address) => address.to_bits(),
    }
}

/// The inverse of [`bits`].
fn with_bits(family: IpAddr, bits: u128) -> IpAddr {
    let [a, b, c, d, ..] = bits.to_be_bytes();
    if family.is_ipv4() { [a, b, c, d].into() } else { Ipv6Addr::from_bits(bits).into() }
}

/// The highest `length` bits.
pub(super) fn mask(length: u8) -> u128 {
    !u128::MAX.checked_shr(length.into()).unwrap_or(0)
}

/// Leading zeros do not make a number octal.
fn decimal(text: &str, digits_max: usize) -> Option<u8> {
    if text.len() > digits_max || !text.bytes().all(|byte| byte.is_ascii_digit()) {
        return None;
    }
    text.parse().ok()
}

fn parse_v4(text: &str) -> Option<Ipv4Addr> {
    let parts: Vec<u8> = text.split('.').map(|part| decimal(part, 3)).collect::<Option<_>>()?;
    <[u8; 4]>::try_from(parts).ok().map(Ipv4Addr::from)
}

/// Java also reads brackets, a zone and any number of leading zeros. It takes an IPv4-mapped address for IPv4.
fn parse_v6(text: &str) -> Option<Ipv6Addr> {
    fn without_zeros(number: &str) -> &str {
        match number.trim_start_matches('0') {
            "" if !number.is_empty() => "0",
            rest => rest,
        }
    }
    let text = text.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')).unwrap_or(text);
    let text = match text.split_once('%') {
        Some((_, "")) => return None,
        Some((address, _zone)) => address,
        None => text,
    };
    let group = |group: &str| group.split('.').map(without_zeros).collect::<Vec<_>>().join(".");
    let address: Ipv6Addr =
        text.split(':').map(group).collect::<Vec<_>>().join(":").parse().ok()?;
    address.to_ipv4_mapped().is_none().then_some(address)
}

/// Apache Kafka compares single addresses as text, and Java writes all eight groups of IPv6.
pub(super) fn java_address(address: IpAddr) -> String {
    match address {
        IpAddr::V4(address) => address.to_string(),
        IpAddr::V6(address) => address.segments().map(|group| format!("{group:x}")).join(":"),
    }
}
