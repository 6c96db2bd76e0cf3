//! The ACLs of another cluster, whose brokers may compare hosts in another way.

use super::Acl;
use super::host::java_address;
use std::net::IpAddr;

/// The start of a host that matches no client on purpose.
pub(super) const UNMATCHED: &str = "unmatched:";

/// How the brokers of a cluster compare a client's address with the host of an ACL.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HostRules {
    /// Whether they match subnets, as Kafka does from 4.4 on, and Headwater from 0.1.5 on.
    pub has_subnets: bool,
    /// Whether they match each spelling of a single address, as Headwater does. Kafka matches only Java's spelling.
    pub has_all_spellings: bool,
}

impl HostRules {
    /// The rules of this release.
    pub const OWN: HostRules = HostRules { has_subnets: true, has_all_spellings: true };

    /// Whether such brokers apply an ACL to no client, although this release would apply it to some.
    pub fn ignore(self, acl: &Acl) -> bool {
        match acl.subnet() {
            None => false,
            Some(_) if acl.has_cidr_host() => !self.has_subnets,
            Some(one) => !self.has_all_spellings && acl.host() != java_address(one.first()),
        }
    }

    /// Whether such brokers may apply an ACL to a client, although this release applies it to none. Java's spelling of
    /// a link-local address ends with a zone, which is an interface of the broker's machine.
    pub fn apply_by_zone(self, acl: &Acl) -> bool {
        let is_spelled_by_java = |text: &str| {
            text.parse()
                .is_ok_and(|address: IpAddr| address.is_ipv6() && java_address(address) == text)
        };
        !self.has_all_spellings
            && acl.host().split_once('%').is_some_and(|(address, _)| is_spelled_by_java(address))
            && !acl.host().contains('/')
    }
}

impl Acl {
    /// The same ACL with a host that is valid and matches no client, such as `unmatched:10.0.0.0_33`.
    ///
    /// To drop the ACL instead could open its resource, because of `allow.everyone.if.no.acl.found`.
    #[must_use]
    pub fn unmatched(&self) -> Acl {
        let host: String = self.host().replace('/', "_").chars().take(200).collect();
        // Only the host changes, and it is short, so the ACL stays valid.
        self.with_host(&format!("{UNMATCHED}{host}")).unwrap_or_else(|_| self.clone())
    }
}
