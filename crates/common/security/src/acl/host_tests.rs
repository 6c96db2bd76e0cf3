//! Hosts: Kafka's recorded answers, and a comparison of the index with a plain list.

use super::Operation::*;
use super::ResourceType::Topic;
use super::*;
use proptest::prelude::*;
use proptest::sample::select;
use proptest::test_runner::RngSeed;
use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv6Addr};

fn reader(host: &str) -> Acl {
    Acl::allow("User:a", Read, Resource::literal(Topic, "t")).unwrap().with_host(host).unwrap()
}

fn reads(acls: &Acls, client: &str) -> bool {
    let access = Access::new("User:a", client.parse().unwrap(), Read, Topic, "t");
    Policy::default().decide(Some(acls), &access).is_allowed()
}

#[test]
fn subnets_are_valid_and_match_as_in_kafka() {
    let mut lines = include_str!("subnets.txt").lines().filter(|line| !line.starts_with('#'));
    let clients: Vec<_> = lines.next().unwrap().split(' ').collect();
    for line in lines {
        let (expected, host) = line.split_once(' ').unwrap();
        let acl = reader(host.trim_matches('"'));
        let mut acls = Acls::from_iter([acl.clone()]);
        let found: String =
            clients.iter().map(|client| if reads(&acls, client) { '1' } else { '0' }).collect();
        assert_eq!(found, expected.replace("invalid", "00000000"), "{host}");
        assert_eq!(acl.check_host().is_err(), expected == "invalid", "{host}");
        // An invalid subnet may be stored already.
        assert_eq!(Vec::from_iter(acls.matching(&AclFilter::from(&acl))), [&acl]);
        assert!(acls.remove(&acl) && acls.iter().next().is_none(), "{host}");
    }
}

#[test]
fn a_new_acl_may_have_a_host_name_but_no_empty_host() {
    assert_eq!(reader("localhost").check_host(), Ok(()));
    assert_eq!(reader("").check_host(), Err(InvalidHost::Empty));
}

#[test]
fn a_filter_compares_the_text_of_a_subnet() {
    let acls = Acls::from_iter(["10.0.0.0/8", "10.0.0.1/8", "10.0.0.1", "10.0.0.1/32"].map(reader));
    for acl in acls.iter() {
        let filter = AclFilter { host: Some(acl.host().to_owned()), ..AclFilter::default() };
        assert_eq!(Vec::from_iter(acls.matching(&filter)), [acl]);
    }
    assert_eq!(acls.iter().count(), 4);
}

#[test]
fn other_clusters_ignore_some_hosts() {
    let rules = |has_subnets, has_all_spellings| HostRules { has_subnets, has_all_spellings };
    // Kafka 4.3, Kafka 4.4 and Headwater 0.1.4.
    let clusters = [rules(false, false), rules(true, false), rules(false, true)];
    for (host, expected) in [
        ("*", [false; 3]),
        ("10.0.0.1", [false; 3]),
        ("0:0:0:0:0:0:0:1", [false; 3]),
        ("::1", [true, true, false]),
        ("::ffff:10.0.0.1", [true, true, false]),
        ("::1/128", [true, false, true]),
    ] {
        assert_eq!(clusters.map(|it| it.ignore(&reader(host))), expected, "{host}");
        let unmatched = reader(host).unmatched();
        assert_eq!((unmatched.subnet(), unmatched.check_host()), (None, Ok(())));
    }
    let zones = ["fe80:0:0:0:0:0:0:1%2", "fe80::1%2", "fe80:0:0:0:0:0:0:1%2/64"];
    assert_eq!(zones.map(|it| clusters[1].apply_by_zone(&reader(it))), [true, false, false]);
}

/// Few bits vary, so that subnets often contain each other and the clients.
fn any_address() -> impl Strategy<Value = IpAddr> {
    (any::<bool>(), any::<u128>()).prop_map(|(is_v4, bits)| match is_v4 {
        true => IpAddr::from((bits as u32 & 0x8100_8003).to_be_bytes()),
        false => Ipv6Addr::from_bits(bits & (1 << 127 | 1 << 100 | 3 << 63 | 3)).into(),
    })
}

fn any_acl() -> impl Strategy<Value = Acl> {
    let subnet = (any_address(), 0..=129).prop_map(|(address, length)| {
        format!("{address}/{}", if address.is_ipv4() { length % 34 } else { length })
    });
    let host = prop_oneof![
        8 => subnet,
        2 => any_address().prop_map(|address| address.to_string()),
        1 => select(&["*", "name"]).prop_map(str::to_owned),
    ];
    let resources = vec![
        Resource::literal(Topic, "ab"),
        Resource::prefixed(Topic, "ab"),
        Resource::prefixed(Topic, "a"),
    ];
    let operations = select(&[All, Read, Write, Describe]);
    (select(&["User:a", "User:b", EVERYONE]), operations, select(resources), host, 0..4).prop_map(
        |(principal, operation, resource, host, kind)| {
            let make = if kind == 0 { Acl::deny } else { Acl::allow };
            make(principal, operation, resource).unwrap().with_host(&host).unwrap()
        },
    )
}

/// Compares addresses as strings of binary digits.
fn applies(acl: &Acl, access: &Access<'_>) -> bool {
    let digits = |address| match address {
        IpAddr::V4(address) => format!("4{:032b}", address.to_bits()),
        IpAddr::V6(address) => format!("6{:0128b}", address.to_bits()),
    };
    let has_host = || match acl.host().split_once('/') {
        Some((address, length)) => digits(address.parse().unwrap())
            .get(..=length.parse::<usize>().unwrap())
            .is_some_and(|prefix| digits(access.host).starts_with(prefix)),
        None => acl.host() == "*" || acl.host() == access.host.to_string(),
    };
    let is_implied = (acl.permission(), access.operation) == (Permission::Allow, Describe);
    [access.principal, EVERYONE].contains(&acl.principal())
        && (is_implied || [All, access.operation].contains(&acl.operation()))
        && acl.resource().includes(access.name)
        && has_host()
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1276), ..ProptestConfig::default() })]

    #[test]
    fn subnets_decide_as_in_a_plain_list(
        changes in prop::collection::vec((any_acl(), any::<bool>()), 0..80),
        clients in prop::collection::vec((any_address(), select(&[Read, Write, Describe])), 6),
    ) {
        let (mut acls, mut list) = (Acls::default(), BTreeSet::new());
        for (acl, _) in &changes {
            assert_eq!(acls.insert(acl.clone()), list.insert(acl.clone()));
        }
        let before = (acls.clone(), list.clone());
        for (acl, _) in changes.iter().filter(|(_, removes)| *removes) {
            assert_eq!(acls.remove(acl), list.remove(acl));
        }
        for (acls, list) in [before, (acls, list)] {
            assert_eq!(acls.iter().cloned().collect::<BTreeSet<_>>(), list);
            assert_eq!(acls, list.iter().cloned().collect());
            for &(host, operation) in &clients {
                // These names stand for all that the ACLs tell apart.
                let allowed = ["ab", "abc", "ac"].map(|name| {
                    let access = Access::new("User:a", host, operation, Topic, name);
                    let applying = list.iter().filter(|acl| applies(acl, &access));
                    let expected = applying.map(Acl::permission).min();
                    match Policy::default().decide(Some(&acls), &access) {
                        Decision::Acl(acl) => {
                            assert!(list.contains(acl) && applies(acl, &access), "{acl}");
                            assert_eq!(Some(acl.permission()), expected, "{access}");
                        }
                        _ => assert_eq!(None, expected, "{access}"),
                    }
                    expected == Some(Permission::Allow)
                });
                let access = Access::new("User:a", host, operation, Topic, "");
                let some = Policy::default().decide_for_some(Some(&acls), &access);
                assert_eq!(some.is_allowed(), allowed.contains(&true), "{access}");
            }
        }
    }
}
