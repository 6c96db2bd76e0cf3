//! Tests that the replicas of one partition stay consistent through elections, restarts, and lost, delayed or
//! duplicated messages.
//!
//! Three invariants hold after every step: each ISR member has all committed records, all logs agree below their high
//! watermarks, and no high watermark is past the committed records. Once the faults stop, all logs must become equal
//! and all replicas must join the ISR within a bounded number of fetches.
//!
//! Replicas leave and join the ISR, and only its members are elected.

#![allow(clippy::expect_used, clippy::indexing_slicing, reason = "helpers of tests")]

mod cluster;

use cluster::{Action, Cluster, REPLICAS};
use headwater_replication::Durability;
use proptest::prelude::*;

fn actions() -> impl Strategy<Value = Vec<Action>> {
    let replica = || 0..REPLICAS;
    let action = prop_oneof![
        4 => replica().prop_map(Action::Append),
        2 => replica().prop_map(Action::Sync),
        8 => replica().prop_map(Action::Fetch),
        12 => (0usize..8).prop_map(Action::Deliver),
        2 => (0usize..8).prop_map(Action::Repeat),
        1 => (0usize..8).prop_map(Action::Lose),
        1 => replica().prop_map(Action::Elect),
        4 => replica().prop_map(Action::Learn),
        1 => Just(Action::Pass),
        4 => replica().prop_map(Action::Review),
        1 => replica().prop_map(Action::Restart),
    ];
    prop::collection::vec(action, 0..200)
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 300, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn nothing_committed_is_lost_with_fsync(actions in actions()) {
        Cluster::new(Durability::Fsync).run(&actions).settle();
    }

    #[test]
    fn nothing_committed_is_lost_with_the_page_cache(actions in actions()) {
        Cluster::new(Durability::Replicated).run(&actions).settle();
    }
}

use Action::{Append, Deliver, Elect, Fetch, Learn, Restart};

/// A cluster in which replica 0 is the leader and all replicas have one record. Only the leader's high watermark covers
/// that record so far.
fn one_committed() -> Cluster {
    let mut cluster = Cluster::new(Durability::Replicated);
    cluster.run(&[Elect(0), Learn(0), Learn(1), Learn(2), Append(0)]);
    cluster.exchange(1).exchange(2);
    // The followers fetch again, which shows the leader that both have the record.
    cluster.run(&[Fetch(1), Deliver(0), Fetch(2), Deliver(1)]);
    assert_eq!(cluster.high_watermarks(), [1, 0, 0]);
    cluster.lose_all();
    cluster
}

/// KIP-101: a restarted follower must not truncate to its high watermark. That watermark lags the leader's, so
/// committed records would be lost.
#[test]
fn a_restarted_follower_keeps_records_above_its_high_watermark() {
    let mut cluster = one_committed();
    cluster.run(&[Restart(1), Elect(1), Learn(1)]);
    assert_eq!(cluster.lengths(), [1, 1, 1]);
    cluster.settle();
    assert_eq!(cluster.high_watermarks(), [1, 1, 1]);
}

/// The scenario of KIP-279: after two quick elections the logs differ in more than one leader epoch, and must still
/// converge.
#[test]
fn a_follower_truncates_to_the_last_common_epoch() {
    let mut cluster = one_committed();
    // Replica 1 leads in epoch 2 and replica 2 in epoch 3, and neither replicates its records.
    cluster.run(&[Elect(1), Learn(1), Append(1), Append(1)]);
    cluster.run(&[Elect(2), Learn(2), Append(2), Append(2), Append(2)]);
    cluster.run(&[Elect(1), Learn(1), Append(1)]);
    cluster.settle();
    assert_eq!(cluster.lengths(), [4, 4, 4]);
}

/// KAFKA-10706: replica 0 leads an epoch but writes no records, so the other replicas never learn of that epoch.
#[test]
fn logs_converge_despite_an_epoch_without_records() {
    let mut cluster = one_committed();
    cluster.run(&[Elect(1), Learn(1), Append(1), Elect(0), Learn(0), Elect(1), Learn(1)]);
    cluster.settle();
    assert_eq!(cluster.lengths(), [2, 2, 2]);
}

/// KAFKA-15608: the new leader has not written yet, but must still know where its epoch begins.
#[test]
fn followers_truncate_even_if_the_new_leader_has_not_written_yet() {
    let mut cluster = one_committed();
    cluster.run(&[Elect(0), Learn(0), Append(0), Append(0), Elect(1), Learn(1)]);
    cluster.settle();
    assert_eq!(cluster.lengths(), [1, 1, 1]);
}

/// KAFKA-18723: a former leader's fetch response is delayed. By the time its records are read from the log, that log
/// holds batches of the new leader's epoch. The follower must not append them.
#[test]
fn a_late_fetch_response_appends_no_batch_of_a_newer_epoch() {
    let mut cluster = one_committed();
    cluster.run(&[Fetch(2), Deliver(0)]);
    // While replica 0's fetch response to replica 2 is in flight, elect replica 1 and let replica 0 replicate a new
    // record from it.
    cluster.run(&[Elect(1), Learn(1), Append(1), Learn(0), Fetch(0), Deliver(1), Deliver(1)]);
    assert_eq!(cluster.lengths(), [2, 2, 1]);
    cluster.run(&[Deliver(0)]);
    assert_eq!(cluster.lengths(), [2, 2, 1], "replica 2 is still in the first epoch");
    cluster.settle();
    assert_eq!(cluster.lengths(), [2, 2, 2]);
}
