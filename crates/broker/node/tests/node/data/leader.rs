//! Tests a broker as partition leader. The tests act as its followers, brokers 2 and 3.

use super::{
    batch, create_on, end, fetch_request, latest, outcomes, partitions, produce_request, values,
};
use crate::support::{Broker, ME, Options};
use headwater_metadata::command::{Command, CommandError};
use headwater_node::ConnectionId;
use headwater_node::replica_fetch::{ReplicaIdentity, set_durable_end};
use headwater_protocol::messages::delete_records::{
    DeleteRecordsPartition, DeleteRecordsRequest, DeleteRecordsTopic,
};
use headwater_protocol::messages::fetch::{
    FetchPartition, FetchRequest, FetchTopic, PartitionData,
};
use headwater_protocol::messages::offset_for_leader_epoch::{
    OffsetForLeaderEpochRequest, OffsetForLeaderPartition, OffsetForLeaderTopic,
};
use headwater_protocol::messages::produce::ProduceRequest;
use headwater_types::{BrokerId, EndOffset, ErrorCode, PartitionIndex, Uuid};

/// The Fetch version that followers use.
const V: i16 = 18;
/// A version of Produce and Fetch that identifies topics by name rather than by id.
const BY_NAME: i16 = 9;

/// Starts a broker that leads partition 0 of topic `t`, with brokers 2 and 3 as followers.
pub(super) fn leader(configs: &[(&str, &str)]) -> Broker {
    leader_with(Vec::new(), configs)
}

/// Like `leader`, but also takes broker settings.
pub(super) fn leader_with(
    settings: Vec<(&'static str, &'static str)>,
    configs: &[(&str, &str)],
) -> Broker {
    leader_on(Options { settings, ..Options::default() }, configs)
}

pub(super) fn leader_on(options: Options, configs: &[(&str, &str)]) -> Broker {
    let mut broker = Broker::start_with(options);
    broker.register(BrokerId(2), vec![Uuid([200; 16])]);
    broker.register(BrokerId(3), vec![Uuid([201; 16])]);
    create_on(&mut broker, "t", &[ME.0, 2, 3], configs);
    broker
}

/// A follower's position in the log.
#[derive(Clone, Copy)]
pub(super) struct FollowerPosition {
    log_start: i64,
    log_end: i64,
    durable_end: i64,
    /// The latest leader epoch in the follower's log.
    epoch: i32,
}

/// The position of a follower that has all records before `end`, synced to disk.
pub(super) fn all(end: i64) -> FollowerPosition {
    FollowerPosition {
        log_start: 0,
        log_end: end,
        durable_end: end,
        epoch: if end > 0 { 0 } else { -1 },
    }
}

/// Builds a Fetch request from follower `replica` at position `holds`. The leader may park it for up to 500 ms.
pub(super) fn fetch(broker: &Broker, replica: i32, holds: FollowerPosition) -> FetchRequest {
    let mut partition = FetchPartition {
        current_leader_epoch: 0,
        fetch_offset: holds.log_end,
        log_start_offset: holds.log_start,
        last_fetched_epoch: holds.epoch,
        partition_max_bytes: 1 << 20,
        ..FetchPartition::default()
    };
    set_durable_end(&mut partition, EndOffset(holds.durable_end));
    let topic = FetchTopic {
        topic_id: broker.image.topic_named("t").expect("created").id,
        partitions: vec![partition],
        ..FetchTopic::default()
    };
    let mut request =
        FetchRequest { max_wait_ms: 500, min_bytes: 1, topics: vec![topic], ..Default::default() };
    let registration = broker.image.broker(BrokerId(replica)).expect("registered");
    let identity = ReplicaIdentity {
        broker: BrokerId(replica),
        epoch: registration.epoch,
        incarnation: registration.incarnation_id,
    };
    identity.write_to(&mut request);
    request
}

/// Fetches as follower `replica` from position `holds`, with `max_wait_ms` 0. Returns the partition's response.
pub(super) fn fetched(broker: &mut Broker, replica: i32, holds: FollowerPosition) -> PartitionData {
    let request = FetchRequest { max_wait_ms: 0, ..fetch(broker, replica, holds) };
    let response = broker.request(V, &request);
    partitions(&response)[0].clone()
}

/// Produces a record with acks=all on a new connection. Returns that connection without waiting for the response.
pub(super) fn send_record(broker: &mut Broker, value: &str) -> ConnectionId {
    let request = produce_request(-1, vec![(0, batch(broker, &[value], None))]);
    let producer = broker.connect();
    broker.send_on(producer, BY_NAME, &request);
    producer
}

fn response_to(broker: &mut Broker, producer: ConnectionId) -> Option<(ErrorCode, i64)> {
    let response = broker.response_on::<ProduceRequest>(producer, BY_NAME)?;
    let (_, error, offset) = outcomes(&response)[0];
    Some((error, offset))
}

#[test]
fn records_are_committed_once_all_followers_have_synced_them() {
    let mut broker = leader(&[]);
    let producer = send_record(&mut broker, "a");
    let data = fetched(&mut broker, 2, all(0));
    assert_eq!(values(&data), [(0, "a".to_owned())], "followers get what is not committed yet");
    assert_eq!((data.high_watermark, data.log_start_offset), (0, 0));
    fetched(&mut broker, 2, all(1));
    fetched(&mut broker, 3, FollowerPosition { durable_end: 0, ..all(1) });
    assert_eq!(response_to(&mut broker, producer), None, "broker 3 has not synced it");
    // Broker 3 reports that it has fsynced the record. It uses a fetch with `max_bytes` 0, which returns no records.
    let report = FetchRequest { max_wait_ms: 0, max_bytes: 0, ..fetch(&broker, 3, all(1)) };
    let response = broker.request(V, &report);
    assert_eq!(partitions(&response)[0].high_watermark, 1);
    assert_eq!(response_to(&mut broker, producer), Some((ErrorCode::None, 0)));
}

#[test]
fn only_a_registered_follower_s_connection_counts_as_a_broker_s() {
    let mut broker = leader(&[]);
    let real = FetchRequest { max_wait_ms: 0, ..fetch(&broker, 2, all(0)) };
    let claimed = FetchRequest { unknown_tagged_fields: Default::default(), ..real.clone() };
    for (request, expected) in [(claimed, false), (real, true)] {
        let connection = broker.connect();
        broker.request_on(connection, V, &request);
        assert_eq!(broker.worker.connection(connection).expect("open").is_of_broker(), expected);
    }
}

#[test]
fn a_position_report_returns_no_records() {
    let mut broker = leader(&[]);
    send_record(&mut broker, "a");
    let report = FetchRequest { max_wait_ms: 0, max_bytes: 0, ..fetch(&broker, 2, all(0)) };
    let response = broker.request(V, &report);
    assert_eq!(values(partitions(&response)[0]), []);
}

#[test]
fn an_append_wakes_the_fetch_of_a_follower() {
    let mut broker = leader(&[]);
    let request = fetch(&broker, 2, all(0));
    broker.send(V, &request);
    assert!(broker.response::<FetchRequest>(V).is_none());
    broker.hold_disk(true);
    send_record(&mut broker, "a");
    let response = broker.response::<FetchRequest>(V).expect("it need not be synced");
    assert_eq!(values(partitions(&response)[0]), [(0, "a".to_owned())]);
}

#[test]
fn a_parked_fetch_does_not_undo_a_newer_position_report() {
    let mut broker = leader(&[]);
    let producer = send_record(&mut broker, "a");
    fetched(&mut broker, 3, all(1));
    let parked = fetch(&broker, 2, FollowerPosition { durable_end: 0, ..all(1) });
    broker.send(V, &parked);
    let reports = broker.connect();
    let report = FetchRequest { max_wait_ms: 0, max_bytes: 0, ..fetch(&broker, 2, all(1)) };
    broker.request_on(reports, V, &report);
    assert_eq!(response_to(&mut broker, producer), Some((ErrorCode::None, 0)));
    // A new record completes the parked fetch. That fetch's stale position must not overwrite the newer position that
    // the follower has since reported.
    let producer = send_record(&mut broker, "b");
    assert!(broker.response::<FetchRequest>(V).is_some());
    for replica in [2, 3] {
        fetched(&mut broker, replica, all(2));
    }
    assert_eq!(response_to(&mut broker, producer), Some((ErrorCode::None, 1)));
}

pub(super) fn in_sync(broker: &Broker) -> Vec<i32> {
    let topic = broker.image.topic_named("t").expect("created");
    let partition = topic.partition(PartitionIndex(0)).expect("created");
    partition.isr.iter().map(|id| id.0).collect()
}

/// Advances time by `seconds`. Once per second, each of `followers` sends a fetch that reports `end` as its log end
/// offset.
pub(super) fn advance_time(broker: &mut Broker, seconds: usize, followers: &[i32], end: i64) {
    for _ in 0..seconds {
        broker.advance_time(1_000);
        for replica in followers {
            fetched(broker, *replica, all(end));
        }
        broker.tick();
    }
}

#[test]
fn a_silent_follower_leaves_the_isr_and_rejoins_when_it_is_back() {
    let mut broker = leader(&[]);
    advance_time(&mut broker, 2, &[2, 3], 0);
    let producer = send_record(&mut broker, "a");
    advance_time(&mut broker, 9, &[2], 1);
    assert_eq!(in_sync(&broker), [1, 2, 3]);
    assert_eq!(response_to(&mut broker, producer), Some((ErrorCode::RequestTimedOut, -1)));
    advance_time(&mut broker, 1, &[2], 1);
    assert_eq!(in_sync(&broker), [1, 2]);
    let producer = send_record(&mut broker, "b");
    fetched(&mut broker, 2, all(2));
    assert_eq!(response_to(&mut broker, producer), Some((ErrorCode::None, 1)));
    advance_time(&mut broker, 1, &[2, 3], 2);
    assert_eq!(in_sync(&broker), [1, 2, 3]);
}

#[test]
fn a_silent_follower_of_an_idle_partition_leaves_too() {
    let mut broker = leader(&[]);
    // Use empty incremental fetches, which keep the followers in the ISR while the partition stays idle.
    let mut sessions = [2, 3].map(|replica| {
        let request = fetch(&broker, replica, all(0));
        let request = FetchRequest { max_wait_ms: 0, session_epoch: 0, ..request };
        let session_id = broker.request(V, &request).session_id;
        FetchRequest { session_id, topics: Vec::new(), ..request }
    });
    for (seconds, followers, expected) in [(30, 2, [1, 2, 3].as_slice()), (13, 1, &[1, 2])] {
        for _ in 0..seconds {
            broker.advance_time(1_000);
            for request in &mut sessions[..followers] {
                request.session_epoch += 1;
                assert_eq!(broker.request(V, request).error_code, ErrorCode::None.code());
            }
            broker.tick();
        }
        assert_eq!(in_sync(&broker), expected);
    }
}

#[test]
fn a_leader_that_was_paused_for_a_while_does_not_shrink_the_isr() {
    let mut broker = leader(&[]);
    advance_time(&mut broker, 2, &[2, 3], 0);
    broker.advance_time(60_000);
    broker.tick();
    advance_time(&mut broker, 2, &[2, 3], 0);
    assert_eq!(in_sync(&broker), [1, 2, 3]);
}

#[test]
fn after_a_lost_controller_response_the_leader_counts_the_proposed_isr() {
    let mut broker = leader(&[]);
    advance_time(&mut broker, 12, &[2], 0);
    assert_eq!(in_sync(&broker), [1, 2]);
    broker.controller_answers = false;
    advance_time(&mut broker, 3, &[2, 3], 0);
    assert_eq!(broker.in_sync_asked.len(), 1, "one command at a time");
    let producer = send_record(&mut broker, "a");
    fetched(&mut broker, 2, all(1));
    assert_eq!(response_to(&mut broker, producer), None, "broker 3 may be in sync by now");
    let asked = broker.in_sync_asked.remove(0);
    broker.deliver_isr_response(&asked, Err(CommandError::bare(ErrorCode::RequestTimedOut)));
    assert_eq!(response_to(&mut broker, producer), None);
    broker.controller_answers = true;
    fetched(&mut broker, 3, all(1));
    assert_eq!(response_to(&mut broker, producer), Some((ErrorCode::None, 0)));
    broker.tick();
    assert_eq!(in_sync(&broker), [1, 2, 3]);
}

#[test]
fn an_empty_leader_that_changes_its_log_directory_still_waits_for_a_joining_follower() {
    let mut broker = leader_on(Options { folders: 2, ..Options::default() }, &[]);
    advance_time(&mut broker, 12, &[2], 0);
    broker.controller_answers = false;
    advance_time(&mut broker, 3, &[2, 3], 0);
    for log_dir in ["/logs-0", "/logs-1"] {
        assert_eq!(super::moves::request_move_of(&mut broker, log_dir, "t", 0), ErrorCode::None);
    }
    let producer = send_record(&mut broker, "a");
    fetched(&mut broker, 2, all(1));
    assert_eq!(response_to(&mut broker, producer), None, "broker 3 may be in sync by now");
    fetched(&mut broker, 3, all(1));
    assert_eq!(response_to(&mut broker, producer), Some((ErrorCode::None, 0)));
    assert!(broker.disk.files().iter().any(|(path, _)| path.starts_with("/logs-1/t-0")));
}

#[test]
fn with_too_few_in_sync_nothing_is_committed() {
    let mut broker = leader(&[("min.insync.replicas", "2")]);
    advance_time(&mut broker, 1, &[2, 3], 0);
    advance_time(&mut broker, 12, &[], 0);
    assert_eq!(in_sync(&broker), [1]);
    let producer = send_record(&mut broker, "a");
    assert_eq!(response_to(&mut broker, producer), Some((ErrorCode::NotEnoughReplicas, -1)));
    let request = produce_request(1, vec![(0, batch(&broker, &["b"], None))]);
    assert_eq!(outcomes(&broker.request(BY_NAME, &request)), [(0, ErrorCode::None, 0)]);
    let consumer = FetchRequest { max_wait_ms: 0, ..fetch_request(&[(0, 0)]) };
    let response = broker.request(BY_NAME, &consumer);
    assert_eq!(partitions(&response)[0].high_watermark, 0);
    advance_time(&mut broker, 1, &[2], 1);
    assert_eq!(in_sync(&broker), [1, 2]);
    let response = broker.request(BY_NAME, &consumer);
    assert_eq!(partitions(&response)[0].high_watermark, 1);
}

#[test]
fn the_batches_after_a_rejected_one_get_its_error() {
    let mut broker = leader(&[("min.insync.replicas", "2")]);
    let errors = |broker: &mut Broker, acks, sequences: &[i32]| -> Vec<ErrorCode> {
        let send = |sequence: &i32| {
            let records = batch(broker, &["a"], Some((7, 0, *sequence)));
            outcomes(&broker.request(BY_NAME, &produce_request(acks, vec![(0, records)])))[0].1
        };
        sequences.iter().map(send).collect()
    };
    send_record(&mut broker, "opens the log");
    advance_time(&mut broker, 1, &[2, 3], 1);
    advance_time(&mut broker, 12, &[], 1);
    assert_eq!(errors(&mut broker, -1, &[0]), [ErrorCode::NotEnoughReplicas]);
    let expected = [ErrorCode::NotEnoughReplicas, ErrorCode::None];
    assert_eq!(errors(&mut broker, 1, &[1, 0]), expected, "the first batch is not overtaken");
    for (seconds, explained) in [(1, 4), (21, 0)] {
        assert_eq!(errors(&mut broker, -1, &[1]), [ErrorCode::NotEnoughReplicas]);
        advance_time(&mut broker, seconds, &[], 1);
        let mut expected = vec![ErrorCode::NotEnoughReplicas; explained];
        expected.resize(5, ErrorCode::OutOfOrderSequenceNumber);
        assert_eq!(errors(&mut broker, 1, &[2, 3, 4, 5, 2]), expected);
    }
    assert_eq!(errors(&mut broker, 1, &[1, 2]), [ErrorCode::None; 2]);
}

/// Moves the partition's leadership to another broker, by fencing and then unfencing this one.
fn depose(broker: &mut Broker) {
    broker.command(Command::FenceBroker(ME));
    broker.command(Command::UnfenceBroker(ME));
}

#[test]
fn clients_learn_who_leads_now() {
    let mut broker = leader(&[]);
    depose(&mut broker);
    let id = broker.image.topic_named("t").expect("created").id;
    let request = produce_request(1, vec![(0, batch(&broker, &["a"], None))]);
    let response = broker.request(10, &request);
    let data = &response.responses[0].partition_responses[0];
    assert_eq!(data.error_code, ErrorCode::NotLeaderOrFollower.code());
    let hint = (data.current_leader.leader_id, data.current_leader.leader_epoch);
    assert_eq!(hint, (2, 1));
    let named: Vec<_> = response.node_endpoints.iter().map(|node| node.node_id).collect();
    assert_eq!(named, [2]);
    let mut request = fetch_request(&[(0, 0)]);
    request.topics[0].topic = "".into();
    request.topics[0].topic_id = id;
    let response = broker.request(V, &request);
    let data = partitions(&response)[0];
    assert_eq!(data.error_code, ErrorCode::NotLeaderOrFollower.code());
    assert_eq!((data.current_leader.leader_id, data.current_leader.leader_epoch), (2, 1));
    let named: Vec<_> = response.node_endpoints.iter().map(|node| node.node_id).collect();
    assert_eq!(named, [2]);
    let response = broker.request(13, &request);
    assert_eq!(partitions(&response)[0].current_leader.leader_id, -1, "too old for a hint");
}

#[test]
fn a_new_leader_reports_no_end_offset_until_its_high_watermark_catches_up() {
    let mut broker = leader(&[]);
    let request = produce_request(1, vec![(0, batch(&broker, &["a"], None))]);
    broker.request(BY_NAME, &request);
    broker.kill_and_restart();
    for (version, error) in [(7, ErrorCode::OffsetNotAvailable), (4, ErrorCode::LeaderNotAvailable)]
    {
        let response = broker.request(version, &latest(0));
        assert_eq!(response.topics[0].partitions[0].error_code, error.code());
    }
    for replica in [2, 3] {
        fetched(&mut broker, replica, all(1));
    }
    broker.send(7, &latest(0));
    assert_eq!(end(&mut broker), Some((0, 1)));
}

#[test]
fn a_client_that_poses_as_a_replica_is_rejected_and_does_not_count() {
    let mut broker = leader(&[]);
    let producer = send_record(&mut broker, "a");
    fetched(&mut broker, 3, all(1));
    let sound = fetch(&broker, 2, all(1));
    let mut without_incarnation = sound.clone();
    without_incarnation.unknown_tagged_fields = Default::default();
    let mut of_this_broker = fetch(&broker, ME.0, all(1));
    of_this_broker.max_wait_ms = 0;
    let mut of_another_run = sound.clone();
    of_another_run.replica_state.replica_epoch += 1;
    for request in [without_incarnation, of_this_broker, of_another_run] {
        let response = broker.request(V, &request);
        let data = partitions(&response)[0];
        assert_eq!(data.error_code, ErrorCode::UnknownLeaderEpoch.code(), "{request:?}");
    }
    // Up to Fetch version 14, only `replica_id` identifies the sender. Any client can set that, so such a fetch is
    // rejected too.
    let mut old = FetchRequest { replica_id: 2, ..fetch_request(&[(0, 1)]) };
    let response = broker.request(BY_NAME, &old);
    let code = partitions(&response)[0].error_code;
    assert_eq!(code, ErrorCode::NotLeaderOrFollower.code());
    old.topics[0].partitions[0].current_leader_epoch = 0;
    let response = broker.request(BY_NAME, &old);
    assert_eq!(partitions(&response)[0].error_code, ErrorCode::UnknownLeaderEpoch.code());
    assert_eq!(response_to(&mut broker, producer), None);
    broker.request(V, &FetchRequest { max_wait_ms: 0, ..sound });
    assert_eq!(response_to(&mut broker, producer), Some((ErrorCode::None, 0)));
}

#[test]
fn a_broker_without_a_replica_gets_nothing() {
    let mut broker = leader(&[]);
    broker.register(BrokerId(4), vec![Uuid([202; 16])]);
    let data = fetched(&mut broker, 4, all(0));
    assert_eq!(data.error_code, ErrorCode::UnknownLeaderEpoch.code());
}

#[test]
fn a_follower_learns_where_the_logs_diverge() {
    let mut broker = leader(&[]);
    send_record(&mut broker, "a");
    let data = fetched(&mut broker, 2, all(3));
    let end = &data.diverging_epoch;
    assert_eq!((data.error_code, end.epoch, end.end_offset), (0, 0, 1));
    assert_eq!(values(&data), []);
}

/// Sets up a leader with two committed records, and sends a DeleteRecords request for both. Also returns that request's
/// connection.
fn deleting(configs: &[(&str, &str)]) -> (Broker, ConnectionId) {
    let mut broker = leader(configs);
    for value in ["a", "b"] {
        send_record(&mut broker, value);
    }
    for replica in [2, 3] {
        fetched(&mut broker, replica, all(2));
    }
    let client = broker.connect();
    broker.send_on(client, 2, &delete_before(2));
    (broker, client)
}

pub(super) fn delete_before(offset: i64) -> DeleteRecordsRequest {
    let partition = DeleteRecordsPartition { offset, ..DeleteRecordsPartition::default() };
    let topic = DeleteRecordsTopic {
        name: "t".into(),
        partitions: vec![partition],
        ..DeleteRecordsTopic::default()
    };
    DeleteRecordsRequest { topics: vec![topic], timeout_ms: 1_000, ..Default::default() }
}

/// The error code and the low watermark from the client's DeleteRecords response, or `None` if it has not arrived yet.
pub(super) fn deleted(broker: &mut Broker, client: ConnectionId) -> Option<(i16, i64)> {
    let response = broker.response_on::<DeleteRecordsRequest>(client, 2)?;
    let result = &response.topics[0].partitions[0];
    Some((result.error_code, result.low_watermark))
}

#[test]
fn records_count_as_deleted_once_all_live_replicas_have_deleted_them() {
    let (mut broker, client) = deleting(&[]);
    fetched(&mut broker, 2, FollowerPosition { log_start: 2, ..all(2) });
    assert_eq!(deleted(&mut broker, client), None, "broker 3 would serve them if it led");
    broker.command(Command::FenceBroker(BrokerId(3)));
    broker.tick();
    assert_eq!(deleted(&mut broker, client), Some((0, 2)));
    broker.command(Command::UnfenceBroker(BrokerId(3)));
    advance_time(&mut broker, 3, &[2, 3], 2);
    assert_eq!(in_sync(&broker), [1, 2], "broker 3 still has them");
    fetched(&mut broker, 3, FollowerPosition { log_start: 2, ..all(2) });
    broker.tick();
    assert_eq!(in_sync(&broker), [1, 2, 3]);
}

#[test]
fn a_deletion_waits_for_a_dead_replica_that_may_be_elected() {
    let (mut broker, client) = deleting(&[("min.insync.replicas", "3")]);
    broker.command(Command::FenceBroker(BrokerId(3)));
    fetched(&mut broker, 2, FollowerPosition { log_start: 2, ..all(2) });
    broker.advance_time(1_000);
    assert_eq!(deleted(&mut broker, client), Some((ErrorCode::RequestTimedOut.code(), -1)));
}

#[test]
fn a_session_keeps_an_idle_follower_in_sync_and_delivers_each_update_once() {
    let mut broker = leader(&[]);
    let first = FetchRequest { session_epoch: 0, max_wait_ms: 0, ..fetch(&broker, 2, all(0)) };
    let session_id = broker.request(V, &first).session_id;
    let mut next = FetchRequest { session_id, topics: Vec::new(), ..first };
    let mut news_after = |broker: &mut Broker, seconds| {
        let mut news = Vec::new();
        for _ in 0..seconds {
            next.session_epoch += 1;
            let response = broker.request(V, &next);
            assert_eq!((response.error_code, response.session_id), (0, session_id));
            news.extend(partitions(&response).into_iter().map(values));
            advance_time(broker, 1, &[], 0);
        }
        news
    };
    assert!(news_after(&mut broker, 40).is_empty());
    assert_eq!(in_sync(&broker), [1, 2], "broker 3 is silent");
    send_record(&mut broker, "a");
    assert_eq!(news_after(&mut broker, 12), [[(0, "a".to_owned())]]);
    assert_eq!(in_sync(&broker), [1], "broker 2 has not named the partition again");
    let repeated = broker.request(V, &next);
    assert_eq!(repeated.error_code, ErrorCode::InvalidFetchSessionEpoch.code());
}

#[test]
fn an_empty_follower_log_that_starts_beyond_the_leaders_end_does_not_count() {
    let mut broker = leader(&[]);
    let producer = send_record(&mut broker, "a");
    fetched(&mut broker, 3, all(1));
    let data = fetched(&mut broker, 2, FollowerPosition { epoch: -1, ..all(5) });
    assert_eq!(data.error_code, ErrorCode::OffsetOutOfRange.code());
    assert_eq!(response_to(&mut broker, producer), None);
}

#[test]
fn a_follower_learns_where_the_log_starts() {
    let (mut broker, _) = deleting(&[]);
    let data = fetched(&mut broker, 2, all(1));
    assert_eq!(data.error_code, ErrorCode::OffsetOutOfRange.code());
    assert_eq!(data.log_start_offset, 2);
}

#[test]
fn a_follower_in_another_epoch_gets_an_epoch_error() {
    let mut broker = leader(&[]);
    for (epoch, error) in [(-1, ErrorCode::FencedLeaderEpoch), (1, ErrorCode::UnknownLeaderEpoch)] {
        let mut request = fetch(&broker, 2, all(0));
        request.topics[0].partitions[0].current_leader_epoch = epoch;
        let response = broker.request(V, &request);
        assert_eq!(partitions(&response)[0].error_code, error.code(), "epoch {epoch}");
    }
}

#[test]
fn the_report_of_a_follower_in_another_epoch_does_not_count() {
    let mut broker = leader(&[]);
    let producer = send_record(&mut broker, "a");
    fetched(&mut broker, 3, all(1));
    // A fetch in another leader epoch must not advance the high watermark, because broker 2 may have a different
    // leader's record at this offset (KIP-320).
    for epoch in [1, -1] {
        let mut request = FetchRequest { max_wait_ms: 0, ..fetch(&broker, 2, all(1)) };
        request.topics[0].partitions[0].current_leader_epoch = epoch;
        broker.request(V, &request);
        assert_eq!(fetched(&mut broker, 3, all(1)).high_watermark, 0, "epoch {epoch}");
        assert_eq!(response_to(&mut broker, producer), None, "epoch {epoch}");
    }
    fetched(&mut broker, 2, all(1));
    assert_eq!(response_to(&mut broker, producer), Some((ErrorCode::None, 0)));
}

#[test]
fn a_consumer_whose_last_record_is_of_an_unknown_epoch_is_out_of_range() {
    let mut request = fetch_request(&[(0, 0)]);
    request.topics[0].partitions[0].last_fetched_epoch = 7;
    let mut broker = leader(&[]);
    advance_time(&mut broker, 1, &[2, 3], 0);
    let response = broker.request(12, &request);
    assert_eq!(partitions(&response)[0].error_code, ErrorCode::OffsetOutOfRange.code());
}

/// The error codes of four requests that point beyond the log end: a Fetch by offset, a Fetch with a later last fetched
/// epoch, an OffsetForLeaderEpoch for that epoch, and a DeleteRecords.
fn errors_beyond_the_log(broker: &mut Broker) -> [i16; 4] {
    let beyond = fetch_request(&[(0, 5)]);
    let mut later = fetch_request(&[(0, 0)]);
    later.topics[0].partitions[0].last_fetched_epoch = 7;
    let partition = OffsetForLeaderPartition { leader_epoch: 7, ..Default::default() };
    let topic = OffsetForLeaderTopic {
        topic: "t".into(),
        partitions: vec![partition],
        ..Default::default()
    };
    let epoch_end = OffsetForLeaderEpochRequest { topics: vec![topic], ..Default::default() };
    [
        partitions(&broker.request(BY_NAME, &beyond))[0].error_code,
        partitions(&broker.request(12, &later))[0].error_code,
        broker.request(4, &epoch_end).topics[0].partitions[0].error_code,
        broker.request(2, &delete_before(5)).topics[0].partitions[0].error_code,
    ]
}

#[test]
fn a_leader_that_may_be_replaced_returns_not_leader_instead_of_out_of_range() {
    let (wrong, ask_again) = (ErrorCode::OffsetOutOfRange.code(), ErrorCode::NotLeaderOrFollower);
    let sure = [wrong, wrong, ErrorCode::None.code(), wrong];
    let mut broker = leader(&[]);
    advance_time(&mut broker, 1, &[2, 3], 0);
    assert_eq!(errors_beyond_the_log(&mut broker), sure);
    advance_time(&mut broker, 2, &[2], 0);
    assert_eq!(errors_beyond_the_log(&mut broker), [ask_again.code(); 4], "broker 3 may lead");
    advance_time(&mut broker, 9, &[2], 0);
    assert_eq!(in_sync(&broker), [1, 2]);
    assert_eq!(errors_beyond_the_log(&mut broker), sure, "broker 3 cannot be elected");
}
