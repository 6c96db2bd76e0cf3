//! Tests a single leader with sequences of appends, fsyncs, fetches and ISR changes.

use super::*;
use crate::follower::LogPosition;

const ME: BrokerId = BrokerId(1);
const OTHER: BrokerId = BrokerId(2);

fn leader(durability: Durability, in_sync: &[BrokerId]) -> Leader {
    Leader::new(LeaderStart {
        me: ME,
        epoch: LeaderEpoch(4),
        durability,
        in_sync: in_sync.to_vec(),
        log_end: EndOffset(10),
        durable_end: EndOffset(10),
        high_watermark: EndOffset(10),
    })
}

fn report(replica: BrokerId, log_end: i64, durable_end: i64) -> FollowerReport {
    FollowerReport { replica, log_end: EndOffset(log_end), durable_end: EndOffset(durable_end) }
}

#[test]
fn a_sole_replica_without_fsync_commits_an_append_at_once() {
    let mut leader = leader(Durability::Replicated, &[ME]);
    assert_eq!(leader.appended(EndOffset(12)), Some(EndOffset(12)));
    assert_eq!(leader.appended(EndOffset(12)), None, "no news");
}

#[test]
fn with_fsync_only_a_sync_commits() {
    let mut leader = leader(Durability::Fsync, &[ME]);
    assert_eq!(leader.appended(EndOffset(12)), None);
    assert_eq!(leader.synced(EndOffset(11)), Some(EndOffset(11)));
    assert_eq!(leader.synced(EndOffset(99)), Some(EndOffset(12)), "never past the log's end");
}

#[test]
fn waiting_for_the_local_sync_does_not_count_as_waiting_for_followers() {
    let mut leader = leader(Durability::Fsync, &[ME, OTHER]);
    leader.appended(EndOffset(12));
    assert!(leader.waits_for_others(EndOffset(12)));
    leader.reported(report(OTHER, 12, 11));
    assert!(leader.waits_for_others(EndOffset(12)), "not synced there");
    assert_eq!(leader.reported(report(OTHER, 12, 12)), None, "not synced here");
    assert!(!leader.waits_for_others(EndOffset(12)));
    assert_eq!(leader.synced(EndOffset(12)), Some(EndOffset(12)));
}

#[test]
fn the_slowest_in_sync_replica_counts_and_others_do_not() {
    let mut leader = leader(Durability::Replicated, &[ME, OTHER]);
    assert_eq!(leader.appended(EndOffset(20)), None, "broker 2 has not reported");
    assert_eq!(leader.reported(report(OTHER, 15, 12)), Some(EndOffset(15)));
    assert_eq!(leader.reported(report(BrokerId(9), 5, 5)), None, "broker 9 is not in sync");
    assert_eq!(
        leader.follow_metadata(&[ME], IsrMetadata { partition_epoch: 1, ..IsrMetadata::default() }),
        Some(EndOffset(20))
    );
}

#[test]
fn with_fsync_a_follower_counts_by_what_it_synced() {
    let mut leader = leader(Durability::Fsync, &[ME, OTHER]);
    leader.appended(EndOffset(20));
    leader.synced(EndOffset(20));
    assert_eq!(leader.reported(report(OTHER, 20, 13)), Some(EndOffset(13)));
    assert_eq!(leader.reported(report(OTHER, 18, 19)), Some(EndOffset(18)), "a lie is capped");
}

#[test]
fn the_high_watermark_never_moves_back() {
    let mut leader = leader(Durability::Replicated, &[ME, OTHER]);
    leader.appended(EndOffset(20));
    leader.reported(report(OTHER, 20, 20));
    assert_eq!(leader.reported(report(OTHER, 3, 3)), None);
    assert_eq!(leader.high_watermark(), EndOffset(20));
    assert_eq!(leader.durability_changed(Durability::Fsync), None);
    assert_eq!(leader.high_watermark(), EndOffset(20));
}

const EPOCH: LeaderEpoch = LeaderEpoch(4);
const LIMITS: IsrLimits =
    IsrLimits { silence_max_ms: 9_000, lag_max_ms: 30_000, join_lag_max_ms: 2_000 };

/// Simulates a fetch by a follower that has written and fsynced all records before `end`.
fn fetch(leader: &mut Leader, replica: BrokerId, end: i64, now_ms: u64) {
    fetch_with(leader, report(replica, end, end), now_ms);
}

/// Simulates a fetch that reports the follower's written and durable end offsets.
fn fetch_with(leader: &mut Leader, report: FollowerReport, now_ms: u64) {
    let FollowerReport { replica, log_end, durable_end } = report;
    let log = LogPosition {
        log_start: Offset(0),
        syncs: false,
        is_full: false,
        is_damaged: false,
        log_end,
        durable_end,
        latest_epoch: LeaderEpoch::NONE,
    };
    let run = FollowerRun { replica, broker_epoch: 7, fetch_number: now_ms };
    let fetched = leader.handle_fetch(run, &FollowerFetch { epoch: EPOCH, log }, None, now_ms);
    assert!(matches!(fetched, Ok(Fetched::InStep { .. })));
}

/// The broker id and broker epoch of each member of the ISR that the leader proposes. `None` if it proposes no change.
fn proposed_isr(leader: &mut Leader, now_ms: u64) -> Option<Vec<(i32, i64)>> {
    let proposal = leader.propose_isr_change(now_ms, &LIMITS, |_, _| true)?;
    Some(proposal.members.iter().map(|(id, epoch)| (id.0, *epoch)).collect())
}

fn decided(in_sync: &[BrokerId]) -> IsrResponse {
    IsrResponse::Decided { in_sync: in_sync.to_vec(), partition_epoch: 1 }
}

#[test]
fn a_silent_follower_counts_until_the_controller_removes_it_from_the_isr() {
    let mut leader = leader(Durability::Fsync, &[ME, OTHER]);
    assert_eq!(proposed_isr(&mut leader, 1_000), None);
    assert_eq!(proposed_isr(&mut leader, 10_000), None, "it may just have started");
    fetch(&mut leader, OTHER, 10, 10_000);
    leader.appended(EndOffset(12));
    leader.synced(EndOffset(12));
    assert_eq!(proposed_isr(&mut leader, 19_000), None);
    assert_eq!(proposed_isr(&mut leader, 19_001), Some(vec![(1, -1)]));
    assert_eq!(leader.high_watermark(), EndOffset(10));
    assert_eq!(leader.handle_isr_response(EPOCH, 0, &IsrResponse::Unknown), None);
    assert_eq!(proposed_isr(&mut leader, 20_000), Some(vec![(1, -1)]), "it asks again");
    let moved = leader.handle_isr_response(EPOCH, 0, &decided(&[ME]));
    assert_eq!(moved, Some(EndOffset(12)));
    assert_eq!(proposed_isr(&mut leader, 21_000), None);
}

#[test]
fn a_follower_that_lags_too_long_leaves_the_isr() {
    let mut leader = leader(Durability::Fsync, &[ME, OTHER]);
    fetch(&mut leader, OTHER, 10, 0);
    assert_eq!(proposed_isr(&mut leader, 0), None);
    leader.appended(EndOffset(99));
    for now_ms in (5_000..=30_000).step_by(5_000) {
        fetch(&mut leader, OTHER, 10, now_ms);
        assert_eq!(proposed_isr(&mut leader, now_ms), None);
    }
    assert_eq!(proposed_isr(&mut leader, 30_001), Some(vec![(1, -1)]));
}

#[test]
fn a_follower_of_a_busy_leader_keeps_up_though_it_is_always_behind() {
    let mut leader = leader(Durability::Fsync, &[ME, OTHER]);
    // The follower fetches every second, and is always five seconds behind the leader.
    for second in 0..100 {
        leader.appended(EndOffset(10 + 10 * second));
        let now_ms = u64::try_from(second).expect("no second is negative") * 1_000;
        fetch(&mut leader, OTHER, 10 + 10 * (second - 5).max(0), now_ms);
        assert_eq!(proposed_isr(&mut leader, now_ms), None, "after {second} s");
    }
}

#[test]
fn the_high_watermark_waits_for_a_follower_that_is_joining_the_isr() {
    let mut leader = leader(Durability::Fsync, &[ME]);
    fetch(&mut leader, OTHER, 4, 1_000);
    assert_eq!(proposed_isr(&mut leader, 1_000), None, "it has never had all records");
    leader.appended(EndOffset(11));
    assert_eq!(leader.synced(EndOffset(11)), Some(EndOffset(11)), "so it is not waited for");
    fetch(&mut leader, OTHER, 10, 2_000);
    assert_eq!(proposed_isr(&mut leader, 2_000), None, "it has what there was at its last fetch");
    leader.appended(EndOffset(12));
    assert_eq!(leader.synced(EndOffset(12)), None, "it is waited for");
    fetch(&mut leader, OTHER, 11, 2_500);
    assert_eq!(proposed_isr(&mut leader, 3_000), Some(vec![(1, -1), (2, 7)]));
    leader.handle_isr_response(EPOCH, 0, &IsrResponse::Refused);
    assert_eq!(leader.in_sync_count(), 1);
}

#[test]
fn a_follower_below_the_leader_epoch_start_offset_does_not_join_the_isr() {
    let start = LeaderStart {
        me: ME,
        epoch: EPOCH,
        durability: Durability::Fsync,
        in_sync: vec![ME, BrokerId(3)],
        log_end: EndOffset(10),
        durable_end: EndOffset(10),
        high_watermark: EndOffset(5),
    };
    let mut leader = Leader::new(start);
    assert!(leader.lags_behind_its_start());
    fetch(&mut leader, OTHER, 10, 0);
    fetch(&mut leader, OTHER, 9, 1);
    assert_eq!(proposed_isr(&mut leader, 1), None);
    fetch(&mut leader, OTHER, 10, 2);
    assert_eq!(proposed_isr(&mut leader, 2), Some(vec![(1, -1), (3, -1), (2, 7)]));
}

#[test]
fn with_fsync_a_follower_joins_only_when_it_has_synced_the_committed_records() {
    let both = Some(vec![(1, -1), (2, 7)]);
    let mut strict = leader(Durability::Fsync, &[ME]);
    fetch_with(&mut strict, report(OTHER, 10, 5), 0);
    assert_eq!(
        proposed_isr(&mut strict, 0),
        None,
        "a power cut would take committed records from it"
    );
    fetch_with(&mut strict, report(OTHER, 10, 10), 1);
    assert_eq!(proposed_isr(&mut strict, 1), both);

    let mut relaxed = leader(Durability::Replicated, &[ME]);
    fetch_with(&mut relaxed, report(OTHER, 10, 5), 0);
    assert_eq!(proposed_isr(&mut relaxed, 0), both, "the written end counts");
}

#[test]
fn the_leader_resets_the_state_of_a_restarted_follower() {
    let mut leader = leader(Durability::Fsync, &[ME, OTHER]);
    fetch(&mut leader, OTHER, 10, 0);
    let log = LogPosition { latest_epoch: LeaderEpoch::NONE, ..LogPosition::default() };
    let run = |broker_epoch| FollowerRun { replica: OTHER, broker_epoch, fetch_number: 0 };
    let fetch = FollowerFetch { epoch: EPOCH, log };
    assert!(leader.handle_fetch(run(8), &fetch, None, 1).is_ok());
    assert_eq!(leader.handle_fetch(run(7), &fetch, None, 2), Err(FetchRefused::Restarted));
    assert!(leader.waits_for_others(EndOffset(1)), "what it had before does not count");
}

#[test]
fn nothing_is_committed_with_too_few_in_sync() {
    let start = LeaderStart {
        me: ME,
        epoch: EPOCH,
        durability: Durability::Replicated,
        in_sync: vec![ME],
        log_end: EndOffset(10),
        durable_end: EndOffset(10),
        high_watermark: EndOffset(5),
    };
    let terms = |min| IsrMetadata { min, ..IsrMetadata::default() };
    let mut leader = Leader::with_isr_metadata(start, terms(2));
    assert_eq!(leader.appended(EndOffset(12)), None);
    assert!(leader.waits_for_others(EndOffset(6)));
    assert!(!leader.is_alone());
    assert_eq!(leader.follow_metadata(&[ME], terms(1)), Some(EndOffset(12)));
}

#[test]
fn nothing_is_committed_while_a_replica_outside_the_isr_is_eligible_to_lead() {
    let mut leader = leader(Durability::Replicated, &[ME]);
    let terms =
        |partition_epoch, has_eligible| IsrMetadata { partition_epoch, min: 1, has_eligible };
    leader.follow_metadata(&[ME], terms(3, true));
    assert_eq!(leader.appended(EndOffset(12)), None);
    assert_eq!(leader.follow_metadata(&[ME], terms(2, false)), None, "older metadata");
    assert_eq!(leader.follow_metadata(&[ME], terms(4, false)), Some(EndOffset(12)));
}

#[test]
fn a_replica_that_has_joined_and_left_is_not_waited_for() {
    let mut leader = leader(Durability::Fsync, &[ME]);
    fetch(&mut leader, OTHER, 10, 0);
    assert!(proposed_isr(&mut leader, 0).is_some());
    let terms = |partition_epoch| IsrMetadata { partition_epoch, ..IsrMetadata::default() };
    leader.follow_metadata(&[ME, OTHER], terms(1));
    leader.follow_metadata(&[ME], terms(2));
    leader.appended(EndOffset(12));
    assert_eq!(leader.synced(EndOffset(12)), Some(EndOffset(12)));
}

#[test]
fn an_out_of_order_fetch_does_not_move_the_follower_position_back() {
    let mut leader = leader(Durability::Fsync, &[ME, OTHER]);
    fetch(&mut leader, OTHER, 10, 2);
    fetch(&mut leader, OTHER, 8, 1);
    assert!(!leader.waits_for_others(EndOffset(10)));
    fetch(&mut leader, OTHER, 8, 3);
    assert!(leader.waits_for_others(EndOffset(10)), "a replica may begin anew");
}

#[test]
fn producers_do_not_wait_for_a_follower_that_is_far_behind() {
    let mut leader = leader(Durability::Fsync, &[ME]);
    // The follower stays five seconds behind the leader. That is close enough to stay in the ISR, but not to join it.
    for second in 0..20 {
        let end = 10 + 10 * second;
        leader.appended(EndOffset(end));
        leader.synced(EndOffset(end));
        let now_ms = u64::try_from(second).expect("no second is negative") * 1_000;
        fetch(&mut leader, OTHER, 10 * (second - 4).max(0), now_ms);
        assert_eq!(proposed_isr(&mut leader, now_ms), None);
        assert_eq!(leader.high_watermark(), EndOffset(end), "after {second} s");
    }
}

#[test]
fn a_rejected_isr_change_leaves_an_earlier_request_pending() {
    let mut leader = leader(Durability::Fsync, &[ME]);
    fetch(&mut leader, OTHER, 10, 0);
    assert_eq!(proposed_isr(&mut leader, 0), Some(vec![(1, -1), (2, 7)]));
    leader.handle_isr_response(EPOCH, 0, &IsrResponse::Unknown);
    assert!(proposed_isr(&mut leader, 1_000).is_some());
    leader.handle_isr_response(EPOCH, 0, &IsrResponse::Refused);
    assert_eq!(proposed_isr(&mut leader, 5_000), Some(vec![(1, -1)]), "it asks until it knows");
    leader.appended(EndOffset(12));
    assert_eq!(leader.synced(EndOffset(12)), None, "broker 2 may be in sync by now");
    let moved = leader.handle_isr_response(EPOCH, 0, &decided(&[ME]));
    assert_eq!(moved, Some(EndOffset(12)));
}

#[test]
fn metadata_with_the_same_partition_epoch_leaves_an_isr_change_pending() {
    let mut leader = leader(Durability::Fsync, &[ME]);
    fetch(&mut leader, OTHER, 10, 0);
    assert_eq!(proposed_isr(&mut leader, 0), Some(vec![(1, -1), (2, 7)]));
    leader.follow_metadata(&[ME], IsrMetadata::default());
    leader.appended(EndOffset(12));
    assert_eq!(leader.synced(EndOffset(12)), None, "broker 2 may be in sync by now");
    let decision = IsrMetadata { partition_epoch: 1, ..IsrMetadata::default() };
    leader.follow_metadata(&[ME], decision);
    assert_eq!(leader.handle_isr_response(EPOCH, 0, &decided(&[ME, OTHER])), None, "it is old");
    assert_eq!(leader.in_sync_count(), 1);
}

#[test]
fn relaxing_durability_commits_what_is_written() {
    let mut leader = leader(Durability::Fsync, &[ME]);
    leader.appended(EndOffset(20));
    assert_eq!(leader.durability_changed(Durability::Replicated), Some(EndOffset(20)));
}
