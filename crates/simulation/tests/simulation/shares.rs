//! Tests share groups in short simulation runs. `cargo xtask simulate --shares` runs whole ranges of seeds.

#![allow(clippy::expect_used, reason = "helpers of tests")]

use headwater_simulation::Outcome;
use headwater_simulation::internal::{Plan, Simulation, Trace};
use std::collections::BTreeMap;

/// Draws a shortened plan, in which the clients run for 30 s against a single broker, or for 10 s against a cluster.
fn short(seed: u64, machines: usize) -> Plan {
    Plan::draw_for_share_group(seed, machines).expect("a plan").shortened(8)
}

fn run(plan: Plan) -> (Outcome, BTreeMap<&'static str, u64>) {
    let simulation = Simulation::new(plan, Trace::default()).with_share_group();
    let (outcome, _, counts) = simulation.run_and_count();
    assert_eq!(outcome.violations, []);
    (outcome, counts)
}

#[test]
fn the_workers_use_every_kind_of_acknowledgement() {
    let mut missing = vec![
        "jobs stored",
        "jobs aborted",
        "redeliveries",
        "acceptances confirmed",
        "releases confirmed",
        "rejections confirmed",
        "renewals confirmed",
        "gaps confirmed",
        "dead letters",
    ];
    let is_complete = (0..8).any(|seed| {
        let (_, counts) = run(short(seed, 1).calm());
        missing.retain(|name| counts.get(name).is_none_or(|count| *count == 0));
        missing.is_empty()
    });
    assert!(is_complete, "{missing:?}");
}

#[test]
fn a_share_group_on_a_cluster_gives_the_same_run_each_time() {
    let ((first, counts), (second, _)) = (run(short(1, 3)), run(short(1, 3)));
    assert!(counts.contains_key("acceptances confirmed"), "{counts:?}");
    assert_eq!((first.hash, first.events), (second.hash, second.events));
}
