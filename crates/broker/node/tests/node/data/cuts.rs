//! Tests that a replica obeys the cuts in the metadata. Each test acts as the source cluster and as the recovery.

use super::mirroring::{
    ID, answer, change, copy, failure, force_stop, mirroring, outline, partition, plain, position,
    set_state, write,
};
use crate::support::Broker;
use headwater_log::Fate;
use headwater_metadata::extension::{Cut, MirrorChange, MirrorState};
use headwater_node::{MirrorError, Outbox};
use headwater_protocol::messages::offset_for_leader_epoch::{
    OffsetForLeaderEpochRequest, OffsetForLeaderPartition, OffsetForLeaderTopic,
};
use headwater_types::{EndOffset, ErrorCode, LeaderEpoch, Offset, PartitionIndex, TopicPartition};

const KEY: TopicPartition = TopicPartition { topic: ID, partition: PartitionIndex(0) };

/// A copy with the offsets 0 and 1 in epoch 3, and a tail with the offsets 2 to 4 in this epoch.
fn diverged(tail_epoch: i32, configs: &[(&str, &str)]) -> Broker {
    let mut broker = mirroring(configs);
    copy(&mut broker, answer(&[plain(0, 3, "ab"), plain(2, tail_epoch, "xyz")])).expect("a copy");
    broker
}

fn cut(broker: &mut Broker, tail_epoch: i32) {
    cut_epochs(broker, &[(tail_epoch, 2)]);
}

/// Records a cut of the offsets 2 to 4. Each of their epochs comes with its first offset.
fn cut_epochs(broker: &mut Broker, epochs: &[(i32, i64)]) {
    change(broker, MirrorChange::Fail(vec![(KEY, "diverged".into())]));
    set_state(broker, MirrorState::Recovering);
    let topic = broker.image.topic(ID).expect("the topic");
    let epoch = topic.partition(KEY.partition).expect("the partition").leader_epoch;
    let cut = Cut {
        partition: KEY,
        offset: Offset(2),
        old_end: EndOffset(5),
        epochs: epochs.iter().map(|&(epoch, start)| (LeaderEpoch(epoch), Offset(start))).collect(),
        leader_epoch: LeaderEpoch(epoch.0 + 1),
        saved_in: "saved".into(),
        records: 3,
    };
    change(broker, MirrorChange::Cut { cuts: vec![cut], shrinks_isr: false });
    change(broker, MirrorChange::Recovered(ID));
}

/// Opens the log if necessary, and lets the broker do its due work.
fn settle(broker: &mut Broker) {
    let mut out = Outbox::new();
    partition(broker).mirror_position(broker.now, &mut out);
    out.deliver(broker);
    broker.tick();
}

fn lose_power(broker: &mut Broker) {
    let disk = broker.disk.crash(|_| Fate::Lost);
    broker.restart(disk);
    settle(broker);
}

fn epoch_end(broker: &mut Broker, leader_epoch: i32) -> i64 {
    let partitions = vec![OffsetForLeaderPartition { leader_epoch, ..Default::default() }];
    let topics = vec![OffsetForLeaderTopic { topic: "t".into(), partitions, ..Default::default() }];
    let response = broker.request(4, &OffsetForLeaderEpochRequest { topics, ..Default::default() });
    response.topics[0].partitions[0].end_offset
}

#[test]
fn a_cut_is_applied_exactly_once_whenever_the_power_fails() {
    for crash_before in 0..3 {
        let mut broker = diverged(3, &[]);
        cut(&mut broker, 3);
        assert!(partition(&broker).offsets(LeaderEpoch::NONE, broker.now).is_err(), "no role yet");
        for step in 0..3 {
            if step == crash_before {
                lose_power(&mut broker);
            }
            match step {
                0 => settle(&mut broker),
                1 => {
                    let at = position(&mut broker);
                    assert_eq!((at.log_end.0, at.high_watermark.0), (2, 2));
                    copy(&mut broker, answer(&[plain(2, 9, "cd")])).unwrap();
                }
                _ => assert_eq!(outline(&mut broker), [(0, 1, 3, 2), (2, 3, 9, 2)]),
            }
        }
    }
}

#[test]
fn a_leader_that_missed_the_cut_and_the_stop_cuts_before_it_takes_writes() {
    let mut broker = diverged(3, &[]);
    let before = broker.disk.crash(|_| Fate::Kept);
    cut(&mut broker, 3);
    force_stop(&mut broker);
    broker.restart(before);
    assert_eq!(write(&mut broker, None).0, ErrorCode::NotLeaderOrFollower);
    broker.tick();
    assert_eq!(write(&mut broker, None), (ErrorCode::None, 2));
}

#[test]
fn a_gap_at_the_source_is_not_taken_for_the_tail() {
    let mut broker = diverged(3, &[]);
    cut(&mut broker, 3);
    settle(&mut broker);
    copy(&mut broker, answer(&[plain(4, 9, "e")])).unwrap();
    lose_power(&mut broker);
    assert_eq!(position(&mut broker).log_end, EndOffset(5));
    assert_eq!(epoch_end(&mut broker, 3), 2);
}

#[test]
fn a_tail_is_cut_off_although_its_first_epoch_has_no_record_left() {
    let mut broker = mirroring(&[]);
    copy(&mut broker, answer(&[plain(0, 3, "ab"), plain(4, 4, "z")])).unwrap();
    cut_epochs(&mut broker, &[(3, 2), (4, 4)]);
    settle(&mut broker);
    assert_eq!(position(&mut broker).log_end, EndOffset(2));
}

#[test]
fn a_log_that_starts_after_the_cut_is_discarded() {
    for start in [3, 5] {
        let mut broker = diverged(3, &[]);
        let mut fetched = answer(&[]);
        fetched.source_start = Offset(start);
        copy(&mut broker, fetched).unwrap();
        cut(&mut broker, 3);
        settle(&mut broker);
        lose_power(&mut broker);
        assert_eq!(copy(&mut broker, answer(&[plain(0, 3, "ab"), plain(2, 9, "c")])), Ok(3));
    }
}

#[test]
fn a_log_that_has_copied_compacted_records_is_discarded() {
    let mut broker = mirroring(&[("cleanup.policy", "compact")]);
    copy(&mut broker, answer(&[plain(1, 3, "b"), plain(2, 3, "ayz")])).unwrap();
    cut(&mut broker, 3);
    settle(&mut broker);
    assert_eq!(position(&mut broker).log_end, EndOffset(0), "only the tail has the key `a`");
}

#[test]
fn a_recent_file_does_not_prove_that_no_tombstone_was_missed() {
    let mut broker = mirroring(&[("cleanup.policy", "compact"), ("delete.retention.ms", "10000")]);
    broker.advance_time(15_000);
    copy(&mut broker, answer(&[plain(0, 3, "a")])).unwrap();
    settle(&mut broker);
    lose_power(&mut broker);
    assert_eq!(copy(&mut broker, answer(&[plain(2, 3, "b")])), Err(MirrorError::MayMissTombstones));
}

#[test]
fn a_compacted_log_is_discarded_if_the_source_may_have_removed_tombstones_since() {
    for (age_ms, end) in [(5_000, 2), (15_000, 0)] {
        let mut broker =
            diverged(3, &[("cleanup.policy", "compact"), ("delete.retention.ms", "10000")]);
        broker.advance_time(age_ms);
        cut(&mut broker, 3);
        settle(&mut broker);
        assert_eq!(position(&mut broker).log_end, EndOffset(end));
    }
}

#[test]
fn readers_of_a_removed_epoch_learn_the_cut_also_if_the_source_has_an_older_epoch() {
    let mut broker = diverged(50, &[]);
    cut(&mut broker, 50);
    settle(&mut broker);
    copy(&mut broker, answer(&[plain(2, 3, "cdef")])).unwrap();
    assert_eq!([epoch_end(&mut broker, 50), epoch_end(&mut broker, 3)], [2, 6]);
    force_stop(&mut broker);
    assert_eq!([epoch_end(&mut broker, 50), epoch_end(&mut broker, 3)], [2, 6]);
}

#[test]
fn a_source_that_reuses_the_epoch_of_the_tail_fails_the_copy() {
    let mut broker = diverged(4, &[]);
    cut(&mut broker, 4);
    settle(&mut broker);
    assert!(failure(&mut broker, answer(&[plain(2, 4, "c")])).contains("cut off"));
}
