//! Tests the broker as a follower. The test itself acts as the leader, broker 2.

use super::{batch, create_on};
use crate::support::{Broker, ME, Options};
use headwater_metadata::command::Command;
use headwater_node::{NodeEvent, OutboundRequest, Partition, PeerConnection};
use headwater_protocol::messages::fetch::{
    EpochEndOffset, FetchPartition, FetchResponse, FetchableTopicResponse, PartitionData,
};
use headwater_protocol::records::{BatchLimits, ReceivedBatches};
use headwater_protocol::wire::Records;
use headwater_types::{BrokerId, EndOffset, ErrorCode, LeaderEpoch, Offset, Uuid};
use std::sync::Arc;

pub(super) const LEADER: BrokerId = BrokerId(2);

/// Starts a broker that is a follower of partition 0 of topic `t`. Broker 2 is the leader.
pub(super) fn follower() -> Broker {
    follower_with(Vec::new(), &[])
}

/// Like `follower`, with broker settings and topic configs.
pub(super) fn follower_with(
    settings: Vec<(&'static str, &'static str)>,
    configs: &[(&str, &str)],
) -> Broker {
    let mut broker = Broker::start_with(Options { settings, ..Options::default() });
    broker.register(LEADER, vec![Uuid([200; 16])]);
    create_on(&mut broker, "t", &[LEADER.0, ME.0], configs);
    broker
}

pub(super) fn partition(broker: &Broker) -> Arc<Partition> {
    Arc::clone(broker.node.view().partitions.values().next().expect("one is held here"))
}

/// Returns the test partition's log end offset and high watermark on this broker.
pub(super) fn ends(broker: &Broker) -> (i64, i64) {
    let ends = partition(broker).status().ends.expect("the log is open");
    (ends.log_end.0, ends.high_watermark.0)
}

pub(super) fn take(broker: &mut Broker, connection: PeerConnection) -> OutboundRequest {
    let at = broker.asks.iter().position(|ask| ask.id.connection == connection);
    broker.asks.remove(at.expect("the follower has asked"))
}

fn fetch_of(ask: &OutboundRequest) -> &headwater_protocol::messages::fetch::FetchRequest {
    let request = match &ask.body {
        headwater_node::PeerRequest::Fetch(request) => Some(request),
        _ => None,
    };
    request.expect("a fetch")
}

pub(super) fn requested_partition(ask: &OutboundRequest) -> &FetchPartition {
    &fetch_of(ask).topics[0].partitions[0]
}

/// A batch with one record, as the leader of `epoch` would have appended it at offset `base`.
pub(super) fn leader_batch(broker: &Broker, value: &str, base: i64, epoch: i32) -> Records {
    let bytes = batch(broker, &[value], None).into_memory().expect("in memory");
    let batches = ReceivedBatches::parse(bytes, BatchLimits::NONE).expect("whole");
    let batch = batches[0].clone().validate().expect("sound");
    Records::in_memory(batch.with_place(Offset(base), LeaderEpoch(epoch)).to_bytes())
}

pub(super) fn records(records: Records, high_watermark: i64) -> PartitionData {
    PartitionData {
        high_watermark,
        log_start_offset: 0,
        records: Some(records),
        ..empty_response()
    }
}

/// A partition's fetch response without new records.
pub(super) fn empty_response() -> PartitionData {
    PartitionData { high_watermark: 0, log_start_offset: 0, ..PartitionData::default() }
}

pub(super) fn respond(broker: &mut Broker, ask: &OutboundRequest, data: PartitionData) {
    let topic = FetchableTopicResponse {
        topic_id: fetch_of(ask).topics[0].topic_id,
        partitions: vec![data],
        ..FetchableTopicResponse::default()
    };
    let response = FetchResponse { responses: vec![topic], ..FetchResponse::default() };
    broker.leader_responds(ask, Ok(response));
}

#[test]
fn a_follower_appends_what_the_leader_sends() {
    let mut broker = follower();
    let first = take(&mut broker, PeerConnection::Records);
    assert_eq!((first.id.broker, requested_partition(&first).fetch_offset), (LEADER, 0));
    assert_eq!(requested_partition(&first).last_fetched_epoch, -1, "the log is empty");
    let data = records(leader_batch(&broker, "a", 0, 0), 0);
    respond(&mut broker, &first, data);
    assert_eq!(ends(&broker), (1, 0));
    let second = take(&mut broker, PeerConnection::Records);
    assert_eq!(
        (
            requested_partition(&second).fetch_offset,
            requested_partition(&second).last_fetched_epoch
        ),
        (1, 0)
    );
    // The second fetch is still parked at the leader, so the follower reports its completed sync in a separate request.
    let report = take(&mut broker, PeerConnection::Reports);
    assert_eq!(
        (fetch_of(&report).max_wait_ms, requested_partition(&report).partition_max_bytes),
        (0, 0)
    );
    respond(&mut broker, &report, PartitionData { high_watermark: 1, ..empty_response() });
    assert_eq!(ends(&broker), (1, 1));
    assert!(broker.asks.is_empty(), "one fetch is under way, and nothing is to be told");
}

#[test]
fn a_follower_truncates_to_where_the_logs_diverge() {
    let mut broker = follower();
    for offset in 0..3 {
        let ask = take(&mut broker, PeerConnection::Records);
        let data = records(leader_batch(&broker, "a", offset, 0), 1);
        respond(&mut broker, &ask, data);
        broker.asks.retain(|ask| ask.id.connection == PeerConnection::Records);
    }
    assert_eq!(ends(&broker), (3, 1));
    let ask = take(&mut broker, PeerConnection::Records);
    let diverging_epoch = EpochEndOffset { epoch: 0, end_offset: 2, ..EpochEndOffset::default() };
    respond(&mut broker, &ask, PartitionData { diverging_epoch, ..empty_response() });
    assert_eq!(ends(&broker), (2, 1));
    let next = take(&mut broker, PeerConnection::Records);
    assert_eq!(requested_partition(&next).fetch_offset, 2);
}

#[test]
fn a_response_from_an_earlier_epoch_changes_nothing() {
    let mut broker = follower();
    let late = take(&mut broker, PeerConnection::Records);
    broker.command(Command::FenceBroker(LEADER));
    broker.command(Command::UnfenceBroker(LEADER));
    let data = records(leader_batch(&broker, "a", 0, 0), 1);
    respond(&mut broker, &late, data);
    assert_eq!(ends(&broker).0, 0);
}

#[test]
fn a_follower_behind_the_leaders_log_start_restarts_its_log_there() {
    let mut broker = follower();
    let ask = take(&mut broker, PeerConnection::Records);
    let error_code = ErrorCode::OffsetOutOfRange.code();
    respond(
        &mut broker,
        &ask,
        PartitionData { error_code, log_start_offset: 40, ..empty_response() },
    );
    broker.asks.clear();
    broker.restart(broker.disk.crash(|_| headwater_log::Fate::Lost));
    assert_eq!(ends(&broker), (40, 40), "as a leader it must not give offsets out again");
    let next = take(&mut broker, PeerConnection::Records);
    let data = records(leader_batch(&broker, "a", 40, 0), 41);
    respond(&mut broker, &next, data);
    assert_eq!(partition(&broker).status().ends.map(|ends| ends.log_end), Some(EndOffset(41)));
}

#[test]
fn a_damaged_batch_is_fetched_again_after_a_pause() {
    let mut broker = follower();
    let ask = take(&mut broker, PeerConnection::Records);
    let mut bytes = leader_batch(&broker, "a", 0, 0).into_memory().expect("in memory").to_vec();
    *bytes.last_mut().expect("not empty") ^= 1;
    respond(&mut broker, &ask, records(Records::in_memory(bytes.into()), 0));
    assert_eq!(ends(&broker), (0, 0));
    assert!(broker.asks.is_empty(), "the leader is not asked at once");
    broker.advance_time(1_000);
    assert_eq!(requested_partition(&take(&mut broker, PeerConnection::Records)).fetch_offset, 0);
}

#[test]
fn an_unreachable_leader_is_reported_once() {
    let mut broker = follower();
    for _ in 0..3 {
        let ask = take(&mut broker, PeerConnection::Records);
        broker.leader_responds(&ask, Err("connection refused".to_owned()));
        broker.advance_time(1_000);
    }
    let ask = take(&mut broker, PeerConnection::Records);
    respond(&mut broker, &ask, empty_response());
    let events = broker.node.take_events();
    let problem = "connection refused".to_owned();
    let told = [
        NodeEvent::LeaderUnreachable { leader: LEADER, problem },
        NodeEvent::LeaderReached { leader: LEADER },
    ];
    assert_eq!(events, told);
}

#[test]
fn a_leader_that_fails_for_a_moment_is_not_logged() {
    let mut broker = follower();
    let ask = take(&mut broker, PeerConnection::Records);
    broker.leader_responds(&ask, Err("connection closed".to_owned()));
    broker.advance_time(100);
    let ask = take(&mut broker, PeerConnection::Records);
    respond(&mut broker, &ask, empty_response());
    assert_eq!(broker.node.take_events(), []);
}

#[test]
fn fetch_waits_and_backoffs_follow_the_settings_and_fit_the_broker_session() {
    let settings = vec![
        ("replica.fetch.wait.max.ms", "20000"),
        ("replica.socket.timeout.ms", "25000"),
        ("replica.fetch.backoff.ms", "50"),
        ("replica.high.watermark.checkpoint.interval.ms", "7000"),
    ];
    let mut broker = follower_with(settings, &[]);
    assert_eq!(broker.node.housekeeping_every_ms(), 7_000);
    for _ in 0..6 {
        let ask = take(&mut broker, PeerConnection::Records);
        assert_eq!((fetch_of(&ask).max_wait_ms, ask.timeout_ms), (3_000, 28_000));
        broker.leader_responds(&ask, Err("connection refused".to_owned()));
        broker.advance_time(50);
    }
}

#[test]
fn messages_from_before_kafka_0_11_are_rejected_with_a_specific_error() {
    // Build a message in format v0: offset, length, CRC, magic byte, attributes, null key and null value.
    let message =
        [&[0; 8][..], &[0, 0, 0, 14], &[0xa7, 0xec, 0x68, 0x03], &[0, 0], &[0xff; 8]].concat();
    let mut broker = follower();
    for _ in 0..20 {
        let ask = take(&mut broker, PeerConnection::Records);
        respond(&mut broker, &ask, records(Records::in_memory(message.clone().into()), 1));
        broker.advance_time(1_000);
    }
    assert_eq!(ends(&broker), (0, 0));
    let events = broker.node.take_events();
    assert!(
        matches!(&events[..], [NodeEvent::FetchFailed { problem, .. }] if problem.contains("before Kafka 0.11")),
        "{events:?}"
    );
}

#[test]
fn a_new_partition_does_not_wait_for_a_fetch_that_the_leader_holds() {
    let mut broker = follower();
    let held = take(&mut broker, PeerConnection::Records);
    create_on(&mut broker, "u", &[LEADER.0, ME.0], &[]);
    broker.advance_time(20);
    let newer = take(&mut broker, PeerConnection::Records);
    assert_eq!(fetch_of(&newer).topics.len(), 2);
    let data = records(leader_batch(&broker, "a", 0, 0), 0);
    respond(&mut broker, &held, data);
    assert!(broker.asks.is_empty(), "the answer to the first fetch is not wanted any more");
}

#[test]
fn a_follower_resends_an_idle_partition_only_if_a_response_is_lost() {
    let mut broker = follower();
    let first = take(&mut broker, PeerConnection::Records);
    broker.leader_responds(&first, Ok(FetchResponse { session_id: 5, ..FetchResponse::default() }));
    let session = |ask: &OutboundRequest| {
        let request = fetch_of(ask);
        (request.session_id, request.session_epoch, request.topics.len())
    };
    let second = take(&mut broker, PeerConnection::Records);
    assert_eq!((session(&first), session(&second)), ((0, 0, 1), (5, 1, 0)));
    broker.leader_responds(&second, Err("connection reset".to_owned()));
    broker.advance_time(1_000);
    assert_eq!(session(&take(&mut broker, PeerConnection::Records)), (0, 0, 1));
}

#[test]
fn a_follower_reports_a_log_start_once_it_survives_a_crash() {
    let mut broker = follower();
    broker.hold_tasks(true);
    let ask = take(&mut broker, PeerConnection::Records);
    let data =
        PartitionData { log_start_offset: 1, ..records(leader_batch(&broker, "a", 0, 0), 1) };
    respond(&mut broker, &ask, data);
    let report = take(&mut broker, PeerConnection::Reports);
    assert_eq!(requested_partition(&report).log_start_offset, 0);
    respond(&mut broker, &report, empty_response());
    broker.hold_tasks(false);
    assert_eq!(
        requested_partition(&take(&mut broker, PeerConnection::Reports)).log_start_offset,
        1
    );
    broker.kill_and_restart();
    assert_eq!(partition(&broker).status().ends.map(|ends| ends.log_start), Some(Offset(1)));
}

#[test]
fn the_truncations_of_one_response_share_their_syncs_and_survive_a_power_cut() {
    let mut broker = follower();
    for number in 1..100 {
        create_on(&mut broker, &format!("t{number}"), &[LEADER.0, ME.0], &[]);
    }
    broker.asks.clear();
    broker.advance_time(20);
    let answer_all = |broker: &mut Broker, data: PartitionData| {
        let ask = take(broker, PeerConnection::Records);
        let topics = fetch_of(&ask).topics.iter().map(|topic| FetchableTopicResponse {
            topic_id: topic.topic_id,
            partitions: vec![data.clone()],
            ..FetchableTopicResponse::default()
        });
        let response = FetchResponse { responses: topics.collect(), ..FetchResponse::default() };
        broker.leader_responds(&ask, Ok(response));
    };
    for offset in 0..2 {
        let data = records(leader_batch(&broker, "a", offset, 0), 0);
        answer_all(&mut broker, data);
    }
    broker.disk.allow_file_system_syncs();
    let before = broker.disk.syncs();
    let diverging_epoch = EpochEndOffset { epoch: 0, end_offset: 1, ..EpochEndOffset::default() };
    answer_all(&mut broker, PartitionData { diverging_epoch, ..empty_response() });
    assert_eq!(broker.disk.syncs() - before, 5);
    broker.restart(broker.disk.crash(|_| headwater_log::Fate::Lost));
    let view = broker.node.view();
    let ends = view.partitions.values().map(|one| one.status().ends.map(|ends| ends.log_end));
    assert_eq!(ends.collect::<Vec<_>>(), [Some(EndOffset(1)); 100]);
}

/// The leader lost power without closing the follower's connection for position reports, so a report was silently lost.
/// Regression test for simulation seed 10105 with three machines.
#[test]
fn the_next_fetch_repeats_an_unanswered_position_report() {
    let mut broker = follower();
    let in_session = FetchResponse { session_id: 7, ..FetchResponse::default() };
    let (first, data) =
        (take(&mut broker, PeerConnection::Records), records(leader_batch(&broker, "a", 0, 0), 0));
    respond(&mut broker, &first, data);
    let held = take(&mut broker, PeerConnection::Records);
    let _lost = take(&mut broker, PeerConnection::Reports);
    broker.advance_time(500);
    broker.leader_responds(&held, Ok(in_session));
    let next = take(&mut broker, PeerConnection::Records);
    assert_eq!(fetch_of(&next).session_id, 7);
    assert_eq!(
        headwater_node::replica_fetch::durable_end(requested_partition(&next)),
        Some(EndOffset(1))
    );
}

#[test]
fn an_in_sync_follower_truncates_no_committed_record() {
    let mut broker = follower();
    let (ask, data) =
        (take(&mut broker, PeerConnection::Records), records(leader_batch(&broker, "a", 0, 0), 1));
    respond(&mut broker, &ask, data);
    for has_refused in [false, true] {
        let ask = take(&mut broker, PeerConnection::Records);
        assert_eq!(
            headwater_node::replica_fetch::refuses_truncation(requested_partition(&ask)),
            has_refused
        );
        let diverging_epoch =
            EpochEndOffset { epoch: 0, end_offset: 0, ..EpochEndOffset::default() };
        respond(&mut broker, &ask, PartitionData { diverging_epoch, ..empty_response() });
        assert_eq!(ends(&broker), (1, 1));
        super::discarding::set_in_sync(&mut broker, &[LEADER]);
        broker.advance_time(1_000);
    }
}

/// If a damaged follower reported that its leader lacks records, the leader would discard its own log, which may be the
/// only good copy.
#[test]
fn a_damaged_follower_does_not_claim_that_its_leader_lacks_records() {
    let mut broker = follower_with(super::nearest::BY_RACK.to_vec(), &[]);
    for offset in 0..3 {
        let data = records(leader_batch(&broker, "a long value", offset, 0), offset + 1);
        super::discarding::send(&mut broker, data);
    }
    broker.node.close().expect("a clean stop");
    super::damage::damage(&broker, batch(&broker, &["a long value"], None).length());
    broker.kill_and_restart();
    super::discarding::set_in_sync(&mut broker, &[LEADER, ME]);
    super::discarding::send(&mut broker, PartitionData { high_watermark: 3, ..empty_response() });
    broker.request(12, &super::nearest::request("rack-1", 1));
    assert!(partition(&broker).status().is_damaged);
    for _ in 0..2 {
        let ask = take(&mut broker, PeerConnection::Records);
        assert!(!headwater_node::replica_fetch::refuses_truncation(requested_partition(&ask)));
        let diverging_epoch =
            EpochEndOffset { epoch: 0, end_offset: 1, ..EpochEndOffset::default() };
        respond(&mut broker, &ask, PartitionData { diverging_epoch, ..empty_response() });
        assert_eq!(ends(&broker), (3, 3));
        broker.advance_time(1_000);
    }
}
