//! The time of one decision among 10,000 ACLs, of one among 10 and 10,000 subnets, and of loading 100,000.
//!
//! `cargo bench -p headwater-benches --bench acls`. Each decision is about another ACL than the one before.

#![allow(missing_docs, clippy::unwrap_used)]

use criterion::{Criterion, criterion_group, criterion_main};
use headwater_client::acl::{Access, Acl, Acls, Operation, Policy, Resource, ResourceType::Topic};
use std::hint::black_box;
use std::net::IpAddr;

const ACLS: usize = 10_000;
/// It shares no factor with [`ACLS`], so its multiples visit every ACL.
const STRIDE: usize = 7_919;

/// ACL `number` of a cluster with so many topics, and a topic to which it applies. Each fifth one has a prefix.
fn acl(number: usize, topics: usize) -> (Acl, String) {
    let (topic, user) = (number % topics, number / topics + number % topics % 100);
    let prefix = format!("team-{}.orders-{topic}.", topic % 100);
    let name = format!("{prefix}v1");
    let resource = if number.is_multiple_of(5) {
        Resource::prefixed(Topic, &prefix)
    } else {
        Resource::literal(Topic, &name)
    };
    (Acl::allow(&format!("User:service-{user}"), Operation::Write, resource).unwrap(), name)
}

fn decisions(criterion: &mut Criterion) {
    let policy = Policy::default();
    for topics in [1, 1_000, ACLS] {
        let acls: Acls = (0..ACLS).map(|number| acl(number, topics).0).collect();
        assert_eq!(acls.len(), ACLS);
        let asked: Vec<_> = (0..ACLS).map(|number| acl(number * STRIDE % ACLS, topics)).collect();
        for (verdict, operation) in [("allowed", Operation::Write), ("denied", Operation::Read)] {
            let host = [10, 0, 0, 1].into();
            let mut accesses = asked
                .iter()
                .map(|(acl, name)| Access::new(acl.principal(), host, operation, Topic, name))
                .cycle();
            criterion.bench_function(&format!("acls/{verdict}/{topics} topics"), |bencher| {
                bencher.iter(|| {
                    let decision = policy.decide(Some(&acls), black_box(&accesses.next().unwrap()));
                    assert_eq!(decision.is_allowed(), operation == Operation::Write);
                });
            });
        }
    }
}

/// The places where many subnet ACLs can be.
const LAYOUTS: [&str; 9] = [
    "one principal",
    "everyone",
    "many principals",
    "many topics",
    "many prefixes",
    "many lengths",
    "IPv6",
    "nested",
    "one subnet",
];

/// Subnet ACL `number` of a layout, and a principal, a topic and an address that it allows to write.
fn subnet_acl(layout: &str, number: usize) -> (Acl, String, String, IpAddr) {
    // The odd factor spreads the addresses.
    let bits = (number as u128 + 1).wrapping_mul(0x9e37_79b9_7f4a_7c15_f39c_c060_5ced_c835);
    let [a, b, c, d, ..] = bits.to_be_bytes();
    let (address, length): (IpAddr, _) = match layout {
        "many lengths" => ([a, b, c, d].into(), 16 + number % 17),
        "IPv6" => (bits.to_be_bytes().into(), 16 + number % 113),
        "nested" => ((number as u128 / 120).to_be_bytes().into(), number % 120),
        "one subnet" => ([10, a, b, c].into(), 8),
        _ => ([a, b, c, d].into(), 24),
    };
    let user = format!("User:service-{}", if layout == "many principals" { number } else { 0 });
    let has_own_topic = ["many topics", "many prefixes"].contains(&layout);
    let prefix = format!("orders-{}.", if has_own_topic { number } else { 0 });
    let topic = format!("{prefix}v1");
    let resource = match layout {
        "many prefixes" => Resource::prefixed(Topic, &prefix),
        _ => Resource::literal(Topic, &topic),
    };
    let principal = if layout == "everyone" { "User:*" } else { &user };
    let acl = Acl::allow(principal, Operation::Write, resource).unwrap();
    (acl.with_host(&format!("{address}/{length}")).unwrap(), user, topic, address)
}

/// A decision among 10,000 subnets may cost at most twice as much as one among ten. `some topic` is the check of an
/// idempotent producer.
fn subnets(criterion: &mut Criterion) {
    let policy = Policy::default();
    for (layout, count) in LAYOUTS.into_iter().flat_map(|layout| [(layout, 10), (layout, ACLS)]) {
        let all: Vec<_> =
            (0..count).map(|number| subnet_acl(layout, number * STRIDE % count)).collect();
        let acls: Acls = all.iter().map(|(acl, ..)| acl.clone()).collect();
        let mut accesses = all
            .iter()
            .map(|(_, user, topic, host)| Access::new(user, *host, Operation::Write, Topic, topic))
            .cycle();
        for (question, is_for_some) in [("one topic", false), ("some topic", true)] {
            let decide = if is_for_some { Policy::decide_for_some } else { Policy::decide };
            criterion.bench_function(&format!("subnets/{layout}/{question}/{count}"), |bencher| {
                bencher.iter(|| {
                    let access = accesses.next().unwrap();
                    assert!(decide(&policy, Some(&acls), black_box(&access)).is_allowed());
                });
            });
        }
    }
}

fn loading(criterion: &mut Criterion) {
    let all: Vec<_> = (0..10 * ACLS).map(|number| acl(number, ACLS).0).collect();
    let load = || all.iter().cloned().collect::<Acls>();
    let subnets: Vec<_> =
        (0..10 * ACLS).map(|number| subnet_acl("one principal", number).0).collect();
    let load_subnets = || subnets.iter().cloned().collect::<Acls>();
    criterion
        .benchmark_group("acls")
        .sample_size(10)
        .bench_function("load 100,000", |bencher| bencher.iter(load))
        .bench_function("load 100,000 subnets", |bencher| bencher.iter(load_subnets));
}

criterion_group!(benches, decisions, subnets, loading);
criterion_main!(benches);
