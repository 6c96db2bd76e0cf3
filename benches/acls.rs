//! The time of one decision among 10,000 ACLs, and of loading 100,000.
//!
//! `cargo bench -p headwater-benches --bench acls`. Each decision is about another ACL than the one before.

#![allow(missing_docs, clippy::unwrap_used)]

use criterion::{Criterion, criterion_group, criterion_main};
use headwater_client::acl::{Access, Acl, Acls, Operation, Policy, Resource, ResourceType::Topic};
use std::hint::black_box;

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

fn loading(criterion: &mut Criterion) {
    let all: Vec<_> = (0..10 * ACLS).map(|number| acl(number, ACLS).0).collect();
    let load = || all.iter().cloned().collect::<Acls>();
    criterion
        .benchmark_group("acls")
        .sample_size(10)
        .bench_function("load 100,000", |bencher| bencher.iter(load));
}

criterion_group!(benches, decisions, loading);
criterion_main!(benches);
