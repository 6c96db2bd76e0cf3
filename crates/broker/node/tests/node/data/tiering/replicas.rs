//! Tests the replication of a tiered partition, whose replicas know only the local part of the log.

use super::fake::{Fake, Mode, TIERED, lead, mark_uploaded, partition, record, start, upload};
use super::{OK, fetch, write};
use crate::data::discarding::send;
use crate::data::follower::{LEADER, empty_response, ends, leader_batch, records};
use crate::data::leader::{all, fetched, send_record};
use crate::data::{create, create_on, moves, nearest, partitions, values};
use crate::support::{Broker, ME, produce_as};
use headwater_log::Fate;
use headwater_metadata::command::Command;
use headwater_protocol::messages::fetch::PartitionData;
use headwater_types::{EndOffset, ErrorCode, LeaderEpoch, Offset, ProducerId, Uuid};
use std::sync::Arc;

/// Starts a broker with a tiered topic `t` that has replicas on brokers 1 and 2. The first entry of `replicas` is the
/// leader.
fn replicated(replicas: [i32; 2]) -> (Broker, Arc<Fake>) {
    let (mut broker, fake) = start(&nearest::BY_RACK);
    broker.register(LEADER, vec![Uuid([200; 16])]);
    create_on(&mut broker, "t", &replicas, &TIERED);
    (broker, fake)
}

/// A single-replica partition written only by producer 7. Offsets 0 and 1 have been uploaded and deleted locally.
fn with_idle_producer() -> (Broker, Arc<Fake>) {
    let (mut broker, fake) = start(&[]);
    create(&mut broker, "t", 1, &TIERED);
    produce_as(&mut broker, "t", 0, 2, ProducerId(7));
    upload(&mut broker, &fake, None);
    (broker, fake)
}

#[test]
fn a_follower_learns_the_local_start_and_the_leader_serves_uploaded_records_itself() {
    let (mut broker, fake) = replicated([ME.0, LEADER.0]);
    send_record(&mut broker, "a");
    fetched(&mut broker, 2, all(1));
    let manifest = upload(&mut broker, &fake, None);
    assert_eq!(fetched(&mut broker, 2, all(1)).log_start_offset, 1);
    let response = broker.request(12, &nearest::request("rack-2", 0));
    let data = partitions(&response)[0];
    assert_eq!((data.preferred_read_replica, values(data).len()), (-1, 1));

    // After a restart the broker leads in the same epoch, but has not loaded the tiered storage manifest.
    broker.node.write_checkpoints().expect("written");
    broker.kill_and_restart();
    broker.node.set_remote_tier(fake);
    broker.apply_retention();
    assert_eq!(fetched(&mut broker, 2, all(0)).error_code, ErrorCode::KafkaStorageError.code());
    record(&mut broker, &manifest, 1);
    let data = fetched(&mut broker, 2, all(0));
    assert_eq!((data.error_code, data.log_start_offset), (ErrorCode::OffsetOutOfRange.code(), 1));
}

#[test]
fn a_new_replica_starts_at_a_snapshot() {
    let (_, uploaded) = with_idle_producer();
    let (mut broker, fake) = replicated([LEADER.0, ME.0]);
    fake.last.lock().clone_from(&uploaded.last.lock());
    mark_uploaded(&mut broker);
    let error_code = ErrorCode::OffsetOutOfRange.code();
    let starts_later = PartitionData { error_code, log_start_offset: 1, ..empty_response() };
    for mode in [Mode::Pending, Mode::Failed] {
        fake.set(&mut broker, mode);
        send(&mut broker, starts_later.clone());
        assert_eq!(ends(&broker), (0, 0));
        assert!(broker.asks.is_empty(), "the leader is not asked at once");
        broker.advance_time(1_000);
    }
    fake.set(&mut broker, Mode::Ready);
    send(&mut broker, starts_later);
    assert_eq!(ends(&broker), (2, 2));
    broker.restart(broker.disk.crash(|_| Fate::Lost));
    broker.command(Command::FenceBroker(LEADER));
    let producers = partition(&broker)
        .with_log(LeaderEpoch::NONE, broker.now, |view| view.log.active_producers())
        .expect("it leads");
    let producers: Vec<_> = producers.iter().map(|one| (one.producer, one.last_sequence)).collect();
    assert_eq!(producers, [(ProducerId(7), 1)]);
}

#[test]
fn a_follower_deletes_only_up_to_its_leaders_start_and_redirects_older_reads() {
    let (mut broker, _) = replicated([LEADER.0, ME.0]);
    for offset in 0..2 {
        let data = records(leader_batch(&broker, "a", offset, 0), offset + 1);
        send(&mut broker, data);
    }
    send(&mut broker, PartitionData { high_watermark: 2, log_start_offset: 1, ..empty_response() });
    assert_eq!(fetch(&mut broker, 0), Some((ErrorCode::NotLeaderOrFollower, -1, String::new())));
    assert_eq!(fetch(&mut broker, 1), Some((OK, 0, "a".into())));
    send(&mut broker, PartitionData { high_watermark: 2, log_start_offset: 2, ..empty_response() });
    assert!(broker.apply_retention().is_empty());
    assert_eq!(partition(&broker).size_bytes().expect("open"), 0, "its segment was closed");
}

#[test]
fn a_moved_replica_keeps_its_manifest_and_the_producers_of_uploaded_records() {
    let (mut broker, _) = with_idle_producer();
    write(&mut broker, "c");
    let lead = lead(&mut broker);
    let from = partition(&broker).log_dir().path().to_owned();
    let to = if from.ends_with("logs-0") { "/logs-1" } else { "/logs-0" };
    assert_eq!(moves::request_move_of(&mut broker, to, "t", 0), OK);
    assert_ne!(partition(&broker).log_dir().path(), from);
    assert!(partition(&broker).tier_status().expect("tiered").manifest.is_some());
    let local = partition(&broker).tier_local_state(&lead).expect("it leads");
    assert_eq!((local.start, local.end), (Offset(2), EndOffset(3)));
    // A later truncation needs the producer snapshot at the local start offset, so the move must copy it.
    let first = format!("{to}/t-0/{:020}.snapshot", 2);
    let bytes = headwater_log::read_whole(&broker.disk, first.as_ref(), 1_000).expect("readable");
    // The snapshot must list producer 7. The first producer id follows the 10-byte header.
    assert_eq!(bytes.expect("a snapshot")[10..18], 7i64.to_be_bytes());
}
