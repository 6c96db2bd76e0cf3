//! Tests that retention and producer expiry count from a record's arrival, and which replica decides on retention.

use super::discarding::send;
use super::follower::{LEADER, empty_response, follower_with, leader_batch, partition, records};
use super::leader::{all, fetched, leader, leader_on, send_record};
use super::{batch, create, mirroring, moves, outcomes, produce_request};
use crate::support::{Broker, Options};
use headwater_metadata::command::Command;
use headwater_node::replica_fetch::{arrived_ms, set_arrival};
use headwater_protocol::messages::fetch::PartitionData;
use headwater_protocol::records::{BatchBuilder, BatchOptions, NewRecord};
use headwater_protocol::wire::Records;
use headwater_types::{ErrorCode, Now};

const DAY_MS: u64 = 86_400_000;
const WEEK_MS: u64 = 7 * DAY_MS;
const MONTH_MS: u64 = 30 * DAY_MS;

/// Writes a record whose timestamp is a month old to the only partition.
fn backfill(broker: &mut Broker, topic: &str) {
    let timestamp = broker.now.wall_ms - MONTH_MS as i64;
    let mut batch = BatchBuilder::new(BatchOptions::default());
    batch.push(NewRecord { timestamp, key: Some(b"k"), ..NewRecord::default() }).expect("small");
    let records = Records::in_memory(batch.finish().expect("a batch").into_bytes());
    let mut request = produce_request(-1, vec![(0, records)]);
    request.topic_data[0].name = topic.into();
    assert_eq!(outcomes(&broker.request(9, &request))[0].1, ErrorCode::None);
}

/// Whether the only partition still has a record after `ms` and a round of retention.
fn has_records_after(broker: &mut Broker, ms: u64) -> bool {
    broker.advance_time(ms);
    assert!(broker.apply_retention().is_empty());
    partition(broker).size_bytes().expect("open") > 0
}

#[test]
fn only_a_topics_own_retention_counts_event_time() {
    let (week, own) = ("604800000", ("retention.ms", "604800000"));
    let compacted = [own, ("cleanup.policy", "compact,delete")];
    let cases: [(_, _, &[_], _); 7] = [
        (vec![], "t", &[], true),
        (vec![("log.retention.ms", week)], "t", &[], true),
        (vec![], "t", &[own], false),
        (vec![], "t", &compacted, false),
        (vec![], "t", &[own, ("headwater.retention.from.arrival", "true")], true),
        (vec![], "app-windows-changelog", &compacted, true),
        (vec![], "app-changelog", &[own], false),
    ];
    for (settings, topic, configs, stays) in cases {
        let mut broker = Broker::start_with(Options { settings, ..Options::default() });
        create(&mut broker, topic, 1, configs);
        backfill(&mut broker, topic);
        assert_eq!(has_records_after(&mut broker, 0), stays, "{topic} {configs:?}");
        assert_eq!(has_records_after(&mut broker, WEEK_MS), stays, "{topic} {configs:?}");
        assert!(!has_records_after(&mut broker, 1), "{topic} {configs:?}");
    }
}

#[test]
fn a_move_and_a_kill_keep_the_arrival() {
    let mut broker = Broker::start_with(Options { folders: 2, ..Options::default() });
    create(&mut broker, "t", 1, &[]);
    backfill(&mut broker, "t");
    broker.advance_time(DAY_MS);
    let from = partition(&broker).log_dir().path().to_owned();
    let to = if from.ends_with("logs-0") { "/logs-1" } else { "/logs-0" };
    assert_eq!(moves::request_move_of(&mut broker, to, "t", 0), ErrorCode::None);
    assert_ne!(partition(&broker).log_dir().path(), from);
    broker.kill_and_restart();
    assert!(has_records_after(&mut broker, WEEK_MS - DAY_MS));
    assert!(!has_records_after(&mut broker, 1));
}

#[test]
fn a_backfill_stays_after_its_mirror_has_stopped() {
    let mut broker = mirroring::mirroring(&[("retention.ms", "604800000")]);
    broker.advance_time(MONTH_MS);
    mirroring::force_stop(&mut broker);
    backfill(&mut broker, "t");
    assert!(has_records_after(&mut broker, WEEK_MS));
    assert!(!has_records_after(&mut broker, 1));
}

#[test]
fn a_retry_of_a_backfill_is_stored_once_after_retention_and_a_kill() {
    let mut broker = Broker::start();
    create(&mut broker, "t", 1, &[]);
    let request = produce_request(-1, vec![(0, batch(&broker, &["a"], Some((7, 0, 0))))]);
    broker.advance_time(2 * DAY_MS);
    for _ in 0..3 {
        assert_eq!(outcomes(&broker.request(9, &request)), [(0, ErrorCode::None, 0)]);
        broker.kill_and_restart();
        assert!(has_records_after(&mut broker, 60_000));
    }
}

#[test]
fn a_follower_deletes_by_age_only_what_its_leader_has_deleted() {
    let own = ("retention.ms", "1000");
    for configs in [&[][..], &[own], &[own, ("cleanup.policy", "compact,delete")]] {
        let mut broker = follower_with(Vec::new(), configs);
        let data = records(leader_batch(&broker, "a", 0, 0), 1);
        send(&mut broker, data);
        assert!(has_records_after(&mut broker, MONTH_MS), "{configs:?}");
        let emptied = PartitionData { high_watermark: 1, log_start_offset: 1, ..empty_response() };
        send(&mut broker, emptied);
        assert!(!has_records_after(&mut broker, 0), "{configs:?}");
    }
}

#[test]
fn a_follower_applies_the_size_limit_itself() {
    let mut broker = follower_with(Vec::new(), &[("retention.bytes", "0")]);
    let data = records(leader_batch(&broker, "a", 0, 0), 1);
    send(&mut broker, data);
    assert!(!has_records_after(&mut broker, 0));
}

#[test]
fn an_idle_leader_tells_its_followers_what_retention_has_deleted() {
    let mut broker = leader(&[]);
    send_record(&mut broker, "a");
    for replica in [2, 3] {
        fetched(&mut broker, replica, all(1));
    }
    assert!(!has_records_after(&mut broker, WEEK_MS + 1));
    assert_eq!(fetched(&mut broker, 2, all(1)).log_start_offset, 1);
}

#[test]
fn a_leader_tells_a_late_follower_when_the_records_arrived() {
    for has_newest_level in [false, true] {
        let mut broker = leader_on(Options { has_newest_level, ..Options::default() }, &[]);
        let written_ms = broker.now.wall_ms;
        send_record(&mut broker, "a");
        for replica in [2, 3] {
            fetched(&mut broker, replica, all(1));
        }
        broker.advance_time(DAY_MS);
        let expected = if has_newest_level { written_ms } else { broker.now.wall_ms };
        assert_eq!(arrived_ms(&fetched(&mut broker, 2, all(0)), broker.now), expected);
    }
}

#[test]
fn a_new_replica_continues_its_leaders_retention_unless_the_clocks_differ() {
    // The leader has had the record for a day by its own clock, which is right, behind or ahead.
    let month = MONTH_MS as i64;
    for (sent, arrived, days_left) in
        [(0, 0, 6), (-month, -month, 6), (month, 0, 6), (month, month, 7)]
    {
        let mut broker = follower_with(Vec::new(), &[]);
        let mut data = records(leader_batch(&broker, "a", 0, 0), 1);
        broker.advance_time(MONTH_MS);
        let now = broker.now;
        let arrived_ms = now.wall_ms - DAY_MS as i64 + arrived;
        set_arrival(&mut data, arrived_ms, Now { wall_ms: now.wall_ms + sent, ..now });
        send(&mut broker, data);
        broker.command(Command::FenceBroker(LEADER));
        assert!(has_records_after(&mut broker, days_left * DAY_MS), "{sent} {arrived}");
        assert!(!has_records_after(&mut broker, 1), "{sent} {arrived}");
    }
}
