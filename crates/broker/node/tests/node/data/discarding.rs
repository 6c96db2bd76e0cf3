//! Tests that a replica discards its log if it is reassigned away, is damaged, or may have missed a tombstone.

use super::damage::damage;
use super::follower::{
    LEADER, empty_response, ends, follower, follower_with, leader_batch, partition, records,
    requested_partition, respond, take,
};
use super::leader::{all, fetched, in_sync, leader, send_record};
use super::{batch, fetch_request, outcomes, partitions, produce_request, values};
use crate::support::{Broker, ME};
use headwater_log::dump::LogDump;
use headwater_log::{Disk, DiskTask, Fate, OperationKind};
use headwater_metadata::command::{
    AlterPartition, Command, DeleteTopics, PartitionAlteration, ReassignPartitions, Reassignment,
    TopicRef,
};
use headwater_metadata::image::{Image, ImageBuilder, PartitionImage, delta};
use headwater_metadata::limits::RECOVERY_EPOCH_JUMP;
use headwater_metadata::record::{Kind, MetadataRecord};
use headwater_node::replica_fetch::{
    removed_markers, set_damaged, set_refuses_truncation, set_removed_markers,
};
use headwater_node::{
    DiscardReason, NodeEvent, Outbox, PeerConnection, PeerResponse, TruncatedRecords,
};
use headwater_protocol::messages::fetch::{EpochEndOffset, PartitionData};
use headwater_protocol::messages::offset_for_leader_epoch::{
    EpochEndOffset as LeaderEpochEnd, OffsetForLeaderEpochRequest, OffsetForLeaderEpochResponse,
    OffsetForLeaderPartition, OffsetForLeaderTopic, OffsetForLeaderTopicResult,
};
use headwater_protocol::records::{BatchBuilder, BatchOptions, NewRecord, ValidBatch};
use headwater_protocol::wire::Records;
use headwater_replication::RemovedMarkers;
use headwater_types::{BrokerId, EndOffset, ErrorCode, LeaderEpoch, Offset, PartitionIndex};
use std::io::ErrorKind;
use std::path::Path;
use std::sync::Arc;

fn ticks(broker: &mut Broker) {
    for _ in 0..4 {
        broker.advance_time(2_000);
        broker.tick();
    }
}

/// The part after the last `-` in the name of each of the partition's directories: `0` for the live replica (`t-0`),
/// and `delete` or `damaged` for a discarded one.
fn dir_suffixes(broker: &Broker) -> Vec<String> {
    let entries = broker.disk.list(Path::new("/logs-0")).expect("there").into_iter();
    let names = entries.filter(|entry| entry.name.starts_with("t-0"));
    names.map(|entry| entry.name.rsplit('-').next().expect("a part").to_owned()).collect()
}

fn truncations(events: &[NodeEvent]) -> Vec<TruncatedRecords> {
    let truncation = |event: &NodeEvent| match event {
        NodeEvent::RecordsTruncated(records) => Some(records.clone()),
        _ => None,
    };
    events.iter().filter_map(truncation).collect()
}

fn discards(broker: &Broker) -> Vec<DiscardReason> {
    discards_in(broker.node.take_events())
}

fn discards_in(events: Vec<NodeEvent>) -> Vec<DiscardReason> {
    let reason = |event| match event {
        NodeEvent::LogDiscarded { reason, .. } => Some(reason),
        _ => None,
    };
    events.into_iter().filter_map(reason).collect()
}

pub(super) fn image(broker: &Broker) -> PartitionImage {
    let topic = broker.image.topic_named("t").expect("created");
    topic.partition(PartitionIndex(0)).expect("created").clone()
}

/// Sets the ISR to `members`, with an AlterPartition on behalf of the leader, broker 2.
pub(super) fn set_in_sync(broker: &mut Broker, members: &[BrokerId]) {
    let PartitionImage { leader_epoch, partition_epoch, .. } = image(broker);
    let partitions = vec![PartitionAlteration {
        partition: partition(broker).id(),
        leader_epoch,
        partition_epoch,
        new_isr: members.iter().map(|id| (*id, -1)).collect(),
        leader_recovering: false,
    }];
    let broker_epoch = broker.image.broker(LEADER).expect("registered").epoch;
    let alteration = AlterPartition { broker: LEADER, broker_epoch, partitions };
    broker.command(Command::AlterPartition(alteration));
    assert_eq!(image(broker).isr, members);
}

pub(super) fn reassignment(replicas: &[BrokerId]) -> Command {
    let (topic, replicas) = ("t".to_owned(), Some(replicas.to_vec()));
    let partitions = vec![Reassignment { topic, partition: PartitionIndex(0), replicas }];
    Command::ReassignPartitions(ReassignPartitions {
        partitions,
        allow_replication_factor_change: true,
    })
}

/// Acts as the leader: answers the follower's latest fetch with `data`, and drops its other pending requests.
pub(super) fn send(broker: &mut Broker, data: PartitionData) {
    broker.asks.reverse();
    let ask = take(broker, PeerConnection::Records);
    broker.asks.clear();
    respond(broker, &ask, data);
}

/// Replicates `offsets` from the leader, as records that are already committed.
fn copy(broker: &mut Broker, offsets: std::ops::Range<i64>) {
    for offset in offsets {
        let data = records(leader_batch(broker, "a", offset, 0), offset + 1);
        send(broker, data);
    }
}

#[test]
fn a_replica_that_is_assigned_away_is_removed_and_can_come_back() {
    let mut broker = follower();
    for _ in 0..2 {
        copy(&mut broker, 0..3);
        broker.node.write_checkpoints().expect("written");
        broker.command(reassignment(&[LEADER]));
        ticks(&mut broker);
        assert_eq!(
            (dir_suffixes(&broker), broker.node.view().partitions.size()),
            (vec!["delete".into()], 0)
        );
        assert_eq!(discards(&broker), [DiscardReason::Reassigned]);
        broker.command(reassignment(&[LEADER, ME]));
        assert_eq!(ends(&broker), (0, 0));
    }
    copy(&mut broker, 0..1);
    broker.restart(broker.disk.crash(|_| Fate::Lost));
    assert_eq!((ends(&broker).0, partition(&broker).status().is_damaged), (1, false));
}

#[test]
fn a_replica_that_comes_back_before_its_removal_keeps_its_log() {
    let mut broker = follower();
    copy(&mut broker, 0..3);
    broker.hold_tasks(true);
    broker.command(reassignment(&[LEADER]));
    ticks(&mut broker);
    broker.command(reassignment(&[LEADER, ME]));
    broker.hold_tasks(false);
    assert_eq!((ends(&broker), discards(&broker)), ((3, 3), vec![]));
}

/// A broker with three records, which returns after its replica was assigned away.
fn returned() -> Broker {
    let mut broker = follower();
    copy(&mut broker, 0..3);
    broker.commit(reassignment(&[LEADER])).expect("decided");
    broker.kill_and_restart();
    ticks(&mut broker);
    assert_eq!(dir_suffixes(&broker), ["0"], "nothing is deleted without proof");
    broker
}

/// Answers, as the leader, that its epoch 0 ends at `end_offset`.
fn compare(broker: &mut Broker, end_offset: i64) {
    let partitions = vec![LeaderEpochEnd { leader_epoch: 0, end_offset, ..Default::default() }];
    let topics =
        vec![OffsetForLeaderTopicResult { topic: "t".into(), partitions, ..Default::default() }];
    let response = OffsetForLeaderEpochResponse { topics, ..Default::default() };
    let request = take(broker, PeerConnection::Comparisons);
    broker.peer_responds(&request, Ok(PeerResponse::OffsetForLeaderEpoch(response)));
    ticks(broker);
}

#[test]
fn a_replica_that_was_assigned_away_while_its_broker_was_down_is_removed() {
    let mut broker = returned();
    compare(&mut broker, 3);
    assert_eq!(discards(&broker), [DiscardReason::Reassigned]);
    assert_eq!(dir_suffixes(&broker), ["delete"]);
}

#[test]
fn a_removed_replica_keeps_the_records_that_the_leader_lacks() {
    let mut broker = returned();
    compare(&mut broker, 1);
    let saved = truncations(&broker.node.take_events()).remove(0);
    assert_eq!((saved.first, saved.kept.map(|kept| kept.end)), (Offset(1), Ok(EndOffset(3))));
    assert_eq!(broker.node.view().partitions.size(), 0);
}

#[test]
fn a_removed_replica_is_set_aside_if_the_leader_never_answers() {
    let mut broker = returned();
    broker.advance_time(300_000);
    ticks(&mut broker);
    assert_eq!((dir_suffixes(&broker), discards(&broker)), (vec!["stray".into()], vec![]));
}

fn restart_with_recovered_metadata(broker: &mut Broker) {
    let mut recovered = ImageBuilder::new(&Image::default());
    for mut record in broker.image.to_records() {
        if let Some(Kind::Partition(partition)) = &mut record.kind {
            partition.leader_epoch += RECOVERY_EPOCH_JUMP;
        }
        recovered.apply(&record).expect("sound");
    }
    broker.image = recovered.finish(broker.image.position());
    broker.kill_and_restart();
    ticks(broker);
}

#[test]
fn a_replica_that_recovered_metadata_does_not_assign_is_kept_and_listed() {
    let mut broker = follower();
    copy(&mut broker, 0..1);
    broker.commit(reassignment(&[LEADER])).expect("decided");
    restart_with_recovered_metadata(&mut broker);
    for _ in 0..2 {
        broker.node.run_housekeeping(broker.now, &mut Outbox::new());
    }
    assert_eq!(dir_suffixes(&broker), ["0"]);
    assert!(matches!(broker.node.take_events()[..], [NodeEvent::StrayReplica { .. }]));
}

/// Deletes topic `t` at the controller, without passing the new metadata to the node.
fn delete_without_notifying(broker: &mut Broker) {
    let topics = vec![TopicRef::Name("t".to_owned())];
    broker.commit(Command::DeleteTopics(DeleteTopics { topics })).expect("decided");
}

/// Rebuilds the metadata image from only those snapshot records that `keeps` accepts.
fn reload_image(broker: &mut Broker, keeps: impl Fn(&MetadataRecord) -> bool) {
    let mut loaded = ImageBuilder::new(&Image::default());
    for record in broker.image.to_records().filter(keeps) {
        loaded.apply(&record).expect("sound");
    }
    broker.image = loaded.finish(broker.image.position());
}

/// Runs housekeeping until the delay for removing deleted directories has passed.
fn run_housekeeping_past_delay(broker: &mut Broker) {
    for _ in 0..3 {
        ticks(broker);
        let mut out = Outbox::new();
        broker.node.run_housekeeping(broker.now, &mut out);
        out.deliver(broker);
        broker.advance_time(60_000);
    }
}

#[test]
fn a_topic_that_the_metadata_lacks_is_kept_and_listed() {
    let mut broker = follower();
    copy(&mut broker, 0..3);
    let whole = broker.image.clone();
    // Restart the node with metadata that lacks the topic, but has no record of its deletion either.
    delete_without_notifying(&mut broker);
    reload_image(&mut broker, |record| !matches!(record.kind, Some(Kind::RemoveTopic(_))));
    broker.kill_and_restart();
    run_housekeeping_past_delay(&mut broker);
    assert_eq!(dir_suffixes(&broker), ["0"]);
    let events = broker.node.take_events();
    assert!(
        matches!(&events[..], [NodeEvent::StrayReplica { replica }] if &*replica.topic == "t"),
        "{events:?}"
    );
    broker.image = whole;
    broker.kill_and_restart();
    ticks(&mut broker);
    assert_eq!(ends(&broker).0, 3, "the records are back with the metadata");
}

#[test]
fn a_removal_that_fails_is_reported_and_the_next_start_repeats_it() {
    let mut broker = follower();
    copy(&mut broker, 0..3);
    broker.disk.plan_failures(|plan| {
        plan.by_kind.insert(OperationKind::Rename, std::io::ErrorKind::PermissionDenied);
    });
    broker.delete_topic("t");
    let events = broker.node.take_events();
    let is_reported = |event: &NodeEvent| matches!(event, NodeEvent::RemovalFailed { problem, .. } if problem.contains("denied"));
    assert!(events.iter().any(is_reported), "{events:?}");
    broker.disk.plan_failures(|plan| plan.by_kind.clear());
    broker.kill_and_restart();
    run_housekeeping_past_delay(&mut broker);
    assert_eq!(dir_suffixes(&broker), [""; 0]);
}

#[test]
fn a_topic_that_was_deleted_while_its_broker_was_down_is_removed() {
    let mut broker = follower();
    copy(&mut broker, 0..3);
    // The broker restarts with stale metadata that still has the topic. It learns of the deletion only when it catches
    // up with the quorum.
    let own = broker.image.clone();
    broker.kill_and_restart();
    delete_without_notifying(&mut broker);
    assert_eq!(dir_suffixes(&broker), ["0"]);
    let mut out = Outbox::new();
    broker.node.apply_image(Arc::new(broker.image.clone()), &delta(&own, &broker.image), &mut out);
    out.deliver(&mut broker);
    run_housekeeping_past_delay(&mut broker);
    assert_eq!(dir_suffixes(&broker), [""; 0]);
}

#[test]
fn a_deletion_that_a_crash_has_interrupted_is_finished() {
    let mut broker = follower();
    copy(&mut broker, 0..3);
    delete_without_notifying(&mut broker);
    reload_image(&mut broker, |_| true);
    broker.kill_and_restart();
    run_housekeeping_past_delay(&mut broker);
    assert_eq!(dir_suffixes(&broker), [""; 0]);
    assert_eq!(discards(&broker), [DiscardReason::TopicDeleted]);
}

/// Starts a partition leader whose log has three committed batches. The second batch is damaged on disk.
fn damaged_leader() -> Broker {
    damaged_leader_of(3)
}

fn damaged_leader_of(batches: i64) -> Broker {
    let mut broker = leader(&[("unclean.leader.election.enable", "true")]);
    for _ in 0..batches {
        send_record(&mut broker, "a long value");
    }
    for replica in [2, 3] {
        fetched(&mut broker, replica, all(batches));
    }
    broker.node.close().expect("a clean stop");
    damage(&broker, batch(&broker, &["a long value"], None).length());
    broker.kill_and_restart();
    broker
}

fn error_of_consumer(broker: &mut Broker) -> i16 {
    partitions(&broker.request(12, &fetch_request(&[(0, 1)])))[0].error_code
}

#[test]
fn a_damaged_leader_hands_over_and_copies_its_log_anew() {
    let mut broker = damaged_leader();
    assert_eq!(error_of_consumer(&mut broker), ErrorCode::NotLeaderOrFollower.code());
    ticks(&mut broker);
    assert_eq!((image(&broker).leader, in_sync(&broker)), (Some(LEADER), vec![2, 3]));
    assert_eq!(discards(&broker), [DiscardReason::Damaged]);
    copy(&mut broker, 0..3);
    broker.kill_and_restart();
    broker.node.run_housekeeping(broker.now, &mut Outbox::new());
    assert_eq!(dir_suffixes(&broker), ["0", "damaged"], "the copy is not in sync yet");
    set_in_sync(&mut broker, &[LEADER, ME]);
    broker.node.run_housekeeping(broker.now, &mut Outbox::new());
    assert_eq!(dir_suffixes(&broker), ["0"]);
    assert_eq!((ends(&broker).0, partition(&broker).status().is_damaged), (3, false));
}

/// A damaged leader cannot trust its producer state, because the damage may have destroyed a producer's last batch or a
/// transaction marker.
#[test]
fn a_damaged_leader_leaves_sequences_and_transactions_to_its_successor() {
    let mut broker = damaged_leader();
    let (served, not_leader) = (ErrorCode::None, ErrorCode::NotLeaderOrFollower);
    assert_eq!(error_of_consumer(&mut broker), not_leader.code());
    for (producer, isolation_level, error) in [(None, 0, served), (Some((7, 0, 0)), 1, not_leader)]
    {
        let write = produce_request(1, vec![(0, batch(&broker, &["a"], producer))]);
        assert_eq!(outcomes(&broker.request(9, &write))[0].1, error);
        let mut read = fetch_request(&[(0, 0)]);
        read.isolation_level = isolation_level;
        assert_eq!(partitions(&broker.request(12, &read))[0].error_code, error.code());
    }
}

/// Damage may destroy leader epochs in the leader's log. An intact follower or consumer would then wrongly appear to
/// have diverged.
#[test]
fn a_leader_that_may_have_lost_an_epoch_makes_no_follower_or_consumer_truncate() {
    // The second batch is damaged. If it is the last batch, it might have been the start of epoch 1. An intact third
    // batch of epoch 0 rules that out.
    for (batches, cut) in [(2, -1), (3, 3)] {
        let mut broker = damaged_leader_of(batches);
        for replicas in [&[ME, LEADER][..], &[ME, LEADER, BrokerId(3)], &[ME, LEADER]] {
            broker.command(reassignment(replicas));
        }
        assert_eq!(image(&broker).leader_epoch, LeaderEpoch(2));
        let not_leader = error_of_consumer(&mut broker);
        let of_follower = super::leader::fetch(&broker, LEADER.0, all(batches));
        let of_consumer = fetch_request(&[(0, batches)]);
        let storage_error = ErrorCode::KafkaStorageError.code();
        for (version, mut request, error) in
            [(18, of_follower, storage_error), (12, of_consumer, not_leader)]
        {
            let asked = &mut request.topics[0].partitions[0];
            (asked.current_leader_epoch, asked.last_fetched_epoch) = (2, 1);
            let response = broker.request(version, &request);
            let data = partitions(&response)[0];
            let expected = (if cut < 0 { error } else { 0 }, cut);
            assert_eq!((data.error_code, data.diverging_epoch.end_offset), expected);
        }
        let asked = OffsetForLeaderPartition {
            current_leader_epoch: 2,
            leader_epoch: 1,
            ..Default::default()
        };
        let topics = vec![OffsetForLeaderTopic {
            topic: "t".into(),
            partitions: vec![asked],
            ..Default::default()
        }];
        let response =
            broker.request(4, &OffsetForLeaderEpochRequest { topics, ..Default::default() });
        let told = &response.topics[0].partitions[0];
        assert_eq!((told.error_code == storage_error, told.end_offset), (cut < 0, cut));
    }
}

/// A leader that was restored from a machine snapshot must give up leadership. Otherwise it would soon remove from the
/// ISR the very replicas that have all committed records.
#[test]
fn a_leader_that_lacks_committed_records_hands_over_to_a_replica_in_sync() {
    for (is_in_sync, is_damaged, expected) in
        [(true, false, LEADER), (false, false, ME), (true, true, ME)]
    {
        let mut broker = leader(&[("min.insync.replicas", "1")]);
        send_record(&mut broker, "a");
        if !is_in_sync {
            broker.command(Command::FenceBroker(LEADER));
        }
        let mut request = super::leader::fetch(&broker, LEADER.0, all(5));
        set_refuses_truncation(&mut request.topics[0].partitions[0]);
        if is_damaged {
            set_damaged(&mut request.topics[0].partitions[0]);
        }
        assert_eq!(partitions(&broker.request(18, &request))[0].diverging_epoch.end_offset, 1);
        ticks(&mut broker);
        assert_eq!(image(&broker).leader, Some(expected));
        assert_eq!(image(&broker).isr.contains(&ME), expected == ME);
    }
}

#[test]
fn damaged_files_outlive_an_unclean_election_but_not_their_topic() {
    let mut broker = damaged_leader();
    error_of_consumer(&mut broker);
    ticks(&mut broker);
    for replica in [2, 3] {
        broker.command(Command::FenceBroker(BrokerId(replica)));
    }
    broker.node.run_housekeeping(broker.now, &mut Outbox::new());
    assert_eq!((image(&broker).leader, dir_suffixes(&broker)), (Some(ME), vec!["damaged".into()]));
    broker.delete_topic("t");
    assert_eq!(dir_suffixes(&broker), [""; 0]);
}

#[test]
fn the_last_replica_in_sync_keeps_its_damaged_log() {
    let mut broker = damaged_leader();
    for replica in [2, 3] {
        broker.command(Command::FenceBroker(BrokerId(replica)));
    }
    assert_eq!(error_of_consumer(&mut broker), ErrorCode::CorruptMessage.code());
    ticks(&mut broker);
    assert_eq!((image(&broker).leader, discards(&broker)), (Some(ME), vec![]));
    broker.command(Command::UnfenceBroker(BrokerId(3)));
    ticks(&mut broker);
    assert_eq!(image(&broker).leader, Some(BrokerId(3)), "an eligible replica has returned");
}

#[test]
fn a_leader_whose_disk_stays_full_hands_over() {
    for (min_in_sync, expected) in [("2", LEADER), ("3", ME)] {
        let mut broker = leader(&[("min.insync.replicas", min_in_sync)]);
        send_record(&mut broker, "a");
        broker.fill_disk(true);
        for _ in 0..3 {
            assert_eq!(image(&broker).leader, Some(ME));
            fetched(&mut broker, 2, all(1));
            fetched(&mut broker, 3, all(1));
            send_record(&mut broker, "b");
            broker.tick();
            broker.advance_time(1_000);
        }
        assert_eq!(image(&broker).leader, Some(expected));
    }
}

#[test]
fn a_follower_whose_disk_stays_full_leaves_the_in_sync_set() {
    let mut full = follower();
    copy(&mut full, 0..1);
    full.fill_disk(true);
    for _ in 0..3 {
        copy(&mut full, 1..2);
        full.advance_time(1_000);
    }
    let mut broker = leader(&[]);
    send_record(&mut broker, "a");
    send_record(&mut broker, "b");
    fetched(&mut broker, 2, all(2));
    let mut request = super::leader::fetch(&broker, 3, all(1));
    request.topics[0].partitions[0] =
        requested_partition(&take(&mut full, PeerConnection::Records)).clone();
    broker.request(18, &request);
    broker.tick();
    broker.tick();
    assert_eq!(image(&broker).isr, [ME, LEADER]);
}

/// A leader with two log directories, which meets this error when it opens its log.
fn with_read_error(kind: ErrorKind) -> Broker {
    let mut broker =
        Broker::start_with(crate::support::Options { folders: 2, ..Default::default() });
    broker.register(LEADER, vec![headwater_types::Uuid([200; 16])]);
    super::create_on(&mut broker, "t", &[ME.0, LEADER.0], &[]);
    send_record(&mut broker, "a");
    broker.kill_and_restart();
    broker.disk.plan_failures(|plan| plan.by_kind = [(OperationKind::Read, kind)].into());
    assert_eq!(error_of_consumer(&mut broker), ErrorCode::KafkaStorageError.code());
    broker.fail_reads(false);
    broker
}

#[test]
fn a_name_that_is_too_long_fails_no_log_directory() {
    assert!(!partition(&with_read_error(ErrorKind::InvalidFilename)).log_dir().has_failed());
}

#[test]
fn a_replica_that_returns_is_copied_into_a_working_log_directory() {
    let mut broker = with_read_error(ErrorKind::Other);
    for replicas in [&[LEADER][..], &[LEADER, ME]] {
        broker.command(reassignment(replicas));
        ticks(&mut broker);
    }
    assert_eq!(image(&broker).adding_replicas, [ME]);
    assert!(!partition(&broker).log_dir().has_failed());
}

#[test]
fn an_unreadable_log_directory_fails_and_gets_no_new_replica() {
    let mut broker = with_read_error(ErrorKind::Other);
    for name in ["u", "v", "w"] {
        super::create_on(&mut broker, name, &[ME.0], &[]);
    }
    let view = broker.node.view();
    assert_eq!(view.partitions.values().filter(|one| one.log_dir().has_failed()).count(), 1);
}

/// Builds a fetch response from a leader that has 100 records, of which compaction has removed the one at `offset`.
fn compacted(offset: i64, removed_end: i64, count: u64) -> PartitionData {
    let empty = ValidBatch::placeholder(Offset(offset), Offset(offset), LeaderEpoch(0));
    let mut data = records(Records::in_memory(empty.expect("a batch").into_bytes()), 100);
    set_removed_markers(&mut data, RemovedMarkers { end: EndOffset(removed_end), count });
    data
}

#[test]
fn a_follower_that_may_have_missed_a_tombstone_copies_its_log_anew() {
    let mut broker = follower();
    copy(&mut broker, 0..2);
    set_in_sync(&mut broker, &[LEADER]);
    send(&mut broker, compacted(2, 2, 1));
    assert_eq!(ends(&broker).0, 3, "it has seen the removed tombstones");
    // Send a stale high watermark, as a leader that has just restarted might. The follower must still discard its log.
    send(&mut broker, PartitionData { high_watermark: 0, ..compacted(3, 50, 2) });
    ticks(&mut broker);
    assert_eq!(discards(&broker), [DiscardReason::MissedMarkers]);
    for offset in 0..4 {
        send(&mut broker, compacted(offset, 50, 2));
    }
    assert_eq!(ends(&broker).0, 4, "the leader has removed nothing since the copy began");
}

#[test]
fn truncating_committed_records_of_a_compacted_log_discards_it() {
    let mut broker = follower_with(Vec::new(), &[("cleanup.policy", "compact")]);
    copy(&mut broker, 0..3);
    set_in_sync(&mut broker, &[LEADER]);
    let diverging_epoch = EpochEndOffset { epoch: 0, end_offset: 2, ..EpochEndOffset::default() };
    send(&mut broker, PartitionData { diverging_epoch, ..empty_response() });
    assert_eq!(ends(&broker), (3, 3), "the next leader must not find the cut harmless");
    ticks(&mut broker);
    let events = broker.node.take_events();
    assert_eq!(backups_in(&broker, &events), [(2, 1)]);
    assert_eq!(discards_in(events), [DiscardReason::CannotBeCut]);
    assert_eq!(requested_partition(&take(&mut broker, PeerConnection::Records)).fetch_offset, 0);
}

fn truncation_backups(broker: &Broker) -> Vec<(i64, usize)> {
    backups_in(broker, &broker.node.take_events())
}

/// For each reported truncation, returns the first removed offset, and how many batches its backup file would still
/// hold after a power cut.
fn backups_in(broker: &Broker, events: &[NodeEvent]) -> Vec<(i64, usize)> {
    let disk = broker.disk.crash(|_| Fate::Lost);
    let count = |file: &Path| LogDump::open(&disk, file).expect("a segment").flatten().count();
    let truncations = truncations(events).into_iter();
    truncations.map(|cut| (cut.first.0, cut.kept.map_or(0, |kept| count(&kept.file)))).collect()
}

/// Creates a follower outside the ISR, with four records and a high watermark of 2.
fn lagging_follower() -> Broker {
    let mut broker = follower();
    for offset in 0..4 {
        let data = records(leader_batch(&broker, "a", offset, 0), 2);
        send(&mut broker, data);
    }
    set_in_sync(&mut broker, &[LEADER]);
    broker
}

fn truncate_to(broker: &mut Broker, end_offset: i64) {
    let diverging_epoch = EpochEndOffset { epoch: 0, end_offset, ..EpochEndOffset::default() };
    send(broker, PartitionData { diverging_epoch, ..empty_response() });
    assert_eq!(ends(broker).0, end_offset);
}

#[test]
fn truncated_committed_records_stay_readable_for_seven_days() {
    let mut broker = lagging_follower();
    truncate_to(&mut broker, 3);
    assert_eq!(truncation_backups(&broker), [], "an ordinary failover keeps nothing");
    truncate_to(&mut broker, 1);
    assert_eq!(truncation_backups(&broker), [(1, 2)]);
    for (days, left) in [(6, &["0", "cut"][..]), (1, &["0"])] {
        broker.advance_time(days * 24 * 3_600_000);
        ticks(&mut broker);
        run_housekeeping_past_delay(&mut broker);
        assert_eq!(dir_suffixes(&broker), left);
    }
}

#[test]
fn after_a_quorum_recovery_truncated_records_are_saved_even_above_the_high_watermark() {
    let mut broker = lagging_follower();
    restart_with_recovered_metadata(&mut broker);
    truncate_to(&mut broker, 3);
    assert_eq!(truncation_backups(&broker), [(3, 1)]);
}

#[test]
fn a_leader_without_its_first_segment_hands_over_and_keeps_its_start() {
    let mut broker = leader(&[("segment.ms", "1")]);
    for end in 1..=3 {
        broker.advance_time(10);
        send_record(&mut broker, "a");
        for replica in [2, 3] {
            fetched(&mut broker, replica, all(end));
        }
    }
    broker.node.close().expect("a clean stop");
    let files = broker.disk.list(Path::new("/logs-0/t-0")).expect("there");
    assert_eq!(files.iter().filter(|file| file.name.ends_with(".log")).count(), 3);
    broker
        .disk
        .run(&DiskTask::Unlink("/logs-0/t-0/00000000000000000000.log".into()))
        .expect("removed");
    broker.kill_and_restart();
    let response = broker.request(12, &fetch_request(&[(0, 0)]));
    assert_eq!(partitions(&response)[0].error_code, ErrorCode::NotLeaderOrFollower.code());
    ticks(&mut broker);
    assert_eq!((image(&broker).leader, in_sync(&broker)), (Some(LEADER), vec![2, 3]));
    assert_eq!(discards(&broker), [DiscardReason::Damaged]);
}

#[test]
fn a_leader_keeps_tombstones_for_a_follower_that_catches_up() {
    let mut broker = leader(&[("cleanup.policy", "compact"), ("delete.retention.ms", "0")]);
    broker.command(Command::FenceBroker(BrokerId(3)));
    let mut end = 0;
    // Each round appends a tombstone, compacts the log, and returns the response to broker 3's fetch from offset 0.
    let mut round = |broker: &mut Broker| {
        let (mut tombstone, key) = (BatchBuilder::new(BatchOptions::default()), end.to_string());
        let record = NewRecord { key: Some(key.as_bytes()), ..NewRecord::default() };
        tombstone.push(record).expect("small");
        let tombstone = Records::in_memory(tombstone.finish().expect("a batch").into_bytes());
        broker.request(9, &produce_request(1, vec![(0, tombstone)]));
        end += 1;
        fetched(broker, 2, all(end));
        broker.compact_now("t").expect("compacted");
        ticks(broker);
        fetched(broker, 3, all(0))
    };
    for _ in 0..3 {
        let data = round(&mut broker);
        assert_eq!((values(&data)[0].0, removed_markers(&data)), (0, RemovedMarkers::default()));
    }
    broker.advance_time(600_000);
    let data = round(&mut broker);
    assert_eq!((values(&data)[0].0, removed_markers(&data).end), (3, EndOffset(3)));
}

#[test]
fn a_follower_with_an_impossible_epoch_copies_its_log_again() {
    /// The byte position, within a batch, of the leader epoch's second most significant byte. A bit flip there makes
    /// the epoch impossibly high.
    const EPOCH: u64 = 13;
    let mut broker = follower();
    copy(&mut broker, 0..1);
    // Restart first to empty the journal. Otherwise the next startup would repair the damaged batch from it.
    broker.kill_and_restart();
    assert!(broker.disk.flip_bit(Path::new("/logs-0/t-0/00000000000000000000.log"), EPOCH * 8));
    broker.kill_and_restart();
    ticks(&mut broker);
    assert_eq!(discards(&broker), [DiscardReason::Damaged]);
}

#[test]
fn a_leader_with_a_damaged_checkpoint_hands_over_also_after_a_clean_stop() {
    let mut broker = leader(&[]);
    send_record(&mut broker, "a");
    broker.node.close().expect("closed");
    assert!(broker.disk.flip_bit(Path::new("/logs-0/recovery-point-offset-checkpoint"), 4 * 8));
    broker.kill_and_restart();
    let lost = headwater_node::start::lost_directories(&broker.node).expect("it may lack records");
    broker.command(Command::LoseDirectories(lost));
    assert_eq!((image(&broker).leader, in_sync(&broker)), (Some(LEADER), vec![2, 3]));
}

#[test]
fn a_leader_drops_an_impossible_epoch_that_has_no_records() {
    let mut broker = super::broker_with_topic(&[]);
    crate::support::produce(&mut broker, "t", 0, 2);
    broker.node.close().expect("closed");
    let epochs = Path::new("/logs-0/t-0/leader-epoch-checkpoint");
    headwater_log::write_whole_durably(&broker.disk, epochs, b"0\n2\n0 0\n90 2\n")
        .expect("written");
    broker.kill_and_restart();
    assert_eq!(error_of_consumer(&mut broker), ErrorCode::NotLeaderOrFollower.code());
    ticks(&mut broker);
    assert_eq!(error_of_consumer(&mut broker), 0);
}
