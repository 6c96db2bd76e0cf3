//! Tests, with a few short runs, that a seed gives the same run each time and that the broker violates no invariant.
//! `cargo xtask simulate` runs whole ranges of seeds, and the seeds that once found a bug.

#![allow(clippy::expect_used, reason = "helpers of tests")]

use headwater_simulation::Outcome;
use headwater_simulation::internal::{Plan, Simulation, Trace};
use std::ops::RangeInclusive;

/// Returns all seeds in `full` if the environment variable `FULL_SEEDS` is set, as in `cargo xtask release`. Otherwise
/// returns only the first seed.
fn seeds(full: RangeInclusive<u64>) -> RangeInclusive<u64> {
    if std::env::var_os("FULL_SEEDS").is_some() { full } else { *full.start()..=*full.start() }
}

/// A seed's single-machine plan, shortened so that its faults fall within the first 30 s.
fn short(seed: u64) -> Plan {
    Plan::draw_with_machines(seed, 1).expect("a plan").shortened(8)
}

/// Like `short`, with three machines.
fn short_cluster(seed: u64) -> Plan {
    Plan::draw_with_machines(seed, 3).expect("a plan").shortened(8)
}

fn run(plan: Plan) -> Outcome {
    Simulation::new(plan, Trace::default()).run().0
}

#[test]
fn a_seed_gives_the_same_run_each_time() {
    for seed in seeds(2..=4) {
        let (first, second) = (run(short(seed)), run(short(seed)));
        assert_eq!(first.violations, []);
        assert!(first.tally.acknowledged > 0, "seed {seed} did something");
        assert!(first.tally.read > 0, "seed {seed} did something");
        assert!(first.tally.committed > 0, "seed {seed} did something");
        assert_eq!(
            (first.hash, first.events, first.time),
            (second.hash, second.events, second.time),
            "seed {seed}"
        );
    }
}

#[test]
fn another_seed_gives_another_run() {
    let hashes: std::collections::BTreeSet<u64> =
        (5..=7).map(|seed| run(short(seed)).hash).collect();
    assert_eq!(hashes.len(), 3);
}

#[test]
fn another_fault_gives_another_run() {
    let plan = short(8);
    let (first, others) = plan.faults.split_first().expect("a fault");
    let without = plan.with_faults(others.to_vec());
    assert_ne!(run(plan.clone()).hash, run(without).hash, "without {first:?}");
}

#[test]
fn without_faults_no_rule_is_broken_and_the_broker_never_crashes() {
    for seed in seeds(9..=11) {
        let outcome = run(short(seed).with_faults(Vec::new()));
        assert_eq!(outcome.violations, []);
        assert_eq!(outcome.faults, []);
        // `lives` counts starts and stops: the first start, the clean stop at the end, and the restart.
        assert_eq!(outcome.lives, 3, "seed {seed}");
    }
}

#[test]
fn without_faults_three_machines_keep_the_same_records_and_never_crash() {
    for seed in seeds(1..=2) {
        let outcome = run(short_cluster(seed).calm());
        assert_eq!(outcome.violations, []);
        assert!(outcome.tally.acknowledged > 0, "seed {seed} did something");
        assert!(outcome.tally.committed > 0, "seed {seed} did something");
        // `lives` counts starts and stops. Each of the three machines starts, stops cleanly at the end, and starts
        // again.
        assert_eq!(outcome.lives, 9, "seed {seed}");
    }
}

#[test]
fn a_cluster_gives_the_same_run_each_time() {
    let (first, second) = (run(short_cluster(3)), run(short_cluster(3)));
    assert_eq!(first.violations, []);
    assert_eq!((first.hash, first.events), (second.hash, second.events));
}

#[test]
fn a_machine_whose_disk_hangs_hands_over() {
    let has_hung = (0..20).any(|seed| {
        let plan = short_cluster(seed).with_faults(Vec::new());
        let (outcome, _, counts) = Simulation::new(plan, Trace::default()).run_and_count();
        assert_eq!(outcome.violations, []);
        counts.contains_key("hanging disks")
    });
    assert!(has_hung);
}

#[test]
fn the_balancer_moves_replicas_under_faults() {
    let has_moved = (0..20).any(|seed| {
        let plan = short_cluster(seed).with_balancer().expect("a plan");
        let (outcome, _, counts) = Simulation::new(plan, Trace::default()).run_and_count();
        assert_eq!(outcome.violations, []);
        counts.contains_key("automatic moves completed")
    });
    assert!(has_moved);
}
