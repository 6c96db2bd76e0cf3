//! Tests a partition with a damaged log. Reads of the damaged records must get a specific error, and all other
//! operations must still succeed.

use super::{
    batch, broker_with_topic, create, fetch_request, outcomes, partitions, produce_request, values,
};
use crate::support::{Broker, produce};
use headwater_log::{Disk, DiskTask, OpenMode};
use headwater_node::NodeEvent;
use headwater_protocol::messages::fetch::FetchRequest;
use headwater_types::{ErrorCode, Offset};
use std::path::Path;

const LOG: &str = "/logs-0/t-0/00000000000000000000.log";

/// Flips a bit of a record in the second batch of partition 0.
pub(super) fn damage(broker: &Broker, batch_bytes: usize) {
    let file = broker.disk.open(Path::new(LOG), OpenMode::ReadWrite).expect("it was written");
    let at = batch_bytes as u64 + 70;
    let mut byte = [0];
    file.read_at(&mut byte, at).expect("it is that long");
    file.write_at(&[&[byte[0] ^ 4]], at).expect("written");
}

/// Empties the journal, because the next start would otherwise repair the damage from it.
fn empty_the_journal(broker: &mut Broker) {
    broker.node.close().expect("closed");
    broker.kill_and_restart();
}

/// Returns the error code, record count and high watermark of a fetch. The broker must respond at once.
fn fetched(broker: &mut Broker, partition: i32, offset: i64) -> (i16, usize, i64) {
    broker.send(12, &fetch_request(&[(partition, offset)]));
    let response = broker.response::<FetchRequest>(12).expect("it neither waits nor turns");
    let data = partitions(&response)[0];
    (data.error_code, values(data).len(), data.high_watermark)
}

fn damage_reports(broker: &mut Broker) -> Vec<(i32, Offset, String)> {
    broker.advance_time(500);
    broker.tick();
    let events = broker.node.take_events().into_iter();
    events
        .filter_map(|event| match event {
            NodeEvent::LogDamaged { replica, damage } => {
                let file = damage.file.display().to_string();
                Some((replica.partition.0, damage.offset, file))
            }
            _ => None,
        })
        .collect()
}

#[test]
fn only_the_damaged_records_become_unavailable() {
    let mut broker = broker_with_topic(&[]);
    let batch_bytes = produce(&mut broker, "t", 0, 3);
    produce(&mut broker, "t", 0, 3);
    produce(&mut broker, "t", 0, 3);
    produce(&mut broker, "t", 1, 3);
    empty_the_journal(&mut broker);
    damage(&broker, batch_bytes);
    broker.kill_and_restart();
    // The error must be CORRUPT_MESSAGE, because consumers report it to the application. With KAFKA_STORAGE_ERROR they
    // would silently retry.
    let corrupt = ErrorCode::CorruptMessage.code();
    assert_eq!(fetched(&mut broker, 0, 0), (0, 3, 9));
    for offset in [3, 4, 5] {
        assert_eq!(fetched(&mut broker, 0, offset), (corrupt, 0, -1), "{offset}");
    }
    assert_eq!(fetched(&mut broker, 0, 6), (0, 3, 9));
    assert_eq!(fetched(&mut broker, 0, 0), (0, 3, 9));
    assert_eq!(fetched(&mut broker, 1, 0), (0, 3, 3));
    let batches = vec![(0, batch(&broker, &["a"], None)), (1, batch(&broker, &["a"], None))];
    let response = broker.request(9, &produce_request(-1, batches));
    assert_eq!(outcomes(&response), [(0, ErrorCode::None, 9), (1, ErrorCode::None, 3)]);
    assert_eq!(damage_reports(&mut broker), [(0, Offset(3), LOG.to_owned())]);
    assert!(damage_reports(&mut broker).is_empty(), "it is told once");
    let view = broker.node.view();
    let damaged = view.partitions.values().filter(|one| one.status().is_damaged);
    assert_eq!(damaged.map(|one| one.id().partition.0).collect::<Vec<_>>(), [0]);
    assert!(broker.apply_retention().is_empty());
}

#[test]
fn damage_in_records_that_the_journal_holds_is_repaired() {
    let mut broker = broker_with_topic(&[]);
    let batch_bytes = produce(&mut broker, "t", 0, 3);
    produce(&mut broker, "t", 0, 3);
    damage(&broker, batch_bytes);
    broker.kill_and_restart();
    assert_eq!(fetched(&mut broker, 0, 0), (0, 6, 6));
}

#[test]
fn a_clean_stop_does_not_hide_damage() {
    let mut broker = broker_with_topic(&[]);
    let batch_bytes = produce(&mut broker, "t", 0, 3);
    produce(&mut broker, "t", 0, 3);
    empty_the_journal(&mut broker);
    damage(&broker, batch_bytes);
    broker.kill_and_restart();
    for _ in 0..2 {
        assert_eq!(fetched(&mut broker, 0, 0), (0, 3, 6));
        assert_eq!(fetched(&mut broker, 0, 3).0, ErrorCode::CorruptMessage.code());
        broker.node.close().expect("what is sound is closed");
        broker.kill_and_restart();
    }
}

#[test]
fn a_partition_whose_directory_is_gone_is_reported_and_rejects_writes() {
    for stopped in [false, true] {
        let mut broker = broker_with_topic(&[]);
        produce(&mut broker, "t", 0, 3);
        produce(&mut broker, "t", 1, 3);
        match stopped {
            true => broker.node.close().expect("closed"),
            false => broker.kill_and_restart(),
        }
        broker.disk.run(&DiskTask::RemoveFolder("/logs-0/t-0".into())).expect("removed");
        broker.kill_and_restart();
        // The loss is reported even though no client has requested the partition.
        assert!(broker.apply_retention().is_empty());
        assert_eq!(damage_reports(&mut broker), [(0, Offset(0), LOG.to_owned())], "{stopped}");
        assert_eq!(fetched(&mut broker, 0, 0).0, ErrorCode::CorruptMessage.code());
        let batches = vec![(0, batch(&broker, &["a"], None)), (1, batch(&broker, &["a"], None))];
        let response = broker.request(9, &produce_request(-1, batches));
        let expected = [(0, ErrorCode::KafkaStorageError, -1), (1, ErrorCode::None, 3)];
        assert_eq!(outcomes(&response), expected);
        // Deleting and recreating the topic clears the damage, so the partition accepts writes again.
        broker.delete_topic("t");
        create(&mut broker, "t", 1, &[]);
        assert_eq!(produce_offset(&mut broker), (0, ErrorCode::None, 0));
        broker.kill_and_restart();
        assert_eq!(fetched(&mut broker, 0, 0), (0, 1, 1));
    }
}

fn produce_offset(broker: &mut Broker) -> (i32, ErrorCode, i64) {
    let batches = vec![(0, batch(broker, &["a"], None))];
    outcomes(&broker.request(9, &produce_request(-1, batches)))[0]
}

#[test]
fn the_scrubber_finds_damage_in_unread_data() {
    let mut broker = broker_with_topic(&[("segment.ms", "100")]);
    let batch_bytes = produce(&mut broker, "t", 0, 3);
    produce(&mut broker, "t", 0, 3);
    broker.advance_time(1_000);
    produce(&mut broker, "t", 0, 3);
    damage(&broker, batch_bytes);
    assert_eq!(broker.node.scrubbed_bytes(), 0);
    // The first tick only starts the scrubber's clock, so a second tick is needed to scrub anything.
    broker.tick();
    broker.advance_time(500);
    broker.tick();
    assert!(broker.node.scrubbed_bytes() >= batch_bytes as u64);
    assert_eq!(damage_reports(&mut broker), [(0, Offset(3), LOG.to_owned())]);
    assert_eq!(fetched(&mut broker, 0, 3).0, ErrorCode::CorruptMessage.code());
    let after = broker.node.scrubbed_bytes();
    broker.advance_time(60_000);
    broker.tick();
    assert_eq!(broker.node.scrubbed_bytes(), after, "a round is over and rests");
}
