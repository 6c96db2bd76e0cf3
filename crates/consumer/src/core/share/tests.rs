//! Tests the share consumer's core against hand-written responses.

#[cfg(feature = "net")]
mod worker;

use super::*;
use crate::core::{ConsumerError, Settings};
use bytes::Bytes;
use headwater_client::Cluster;
use headwater_protocol::messages::metadata::{
    MetadataResponse, MetadataResponseBroker, MetadataResponsePartition, MetadataResponseTopic,
};
use headwater_protocol::messages::{
    share_acknowledge as ack, share_fetch as fetch, share_group_heartbeat as beat,
};
use headwater_protocol::records::{BatchBuilder, BatchOptions, NewRecord};
use headwater_protocol::wire::Records;
use headwater_types::{BrokerId, ErrorCode, Offset, Uuid};

const TOPIC: Uuid = Uuid([7; 16]);
const LOCK_MS: u64 = 3_000;
const EXPLICIT: Options = Options { is_explicit: true, is_strict: true, renews: false };
const WORKER: Options = Options { renews: true, ..EXPLICIT };

/// Builds cluster metadata with one topic, in which broker `leaders[i]` leads partition `i`.
fn cluster(leaders: &[i32]) -> Cluster {
    let partition = |(partition_index, &leader_id): (i32, &i32)| MetadataResponsePartition {
        partition_index,
        leader_id,
        leader_epoch: 0,
        ..Default::default()
    };
    let broker = |node_id| MetadataResponseBroker { node_id, port: 1, ..Default::default() };
    Cluster::default().after_all_topics(&MetadataResponse {
        brokers: vec![broker(1), broker(2)],
        topics: vec![MetadataResponseTopic {
            name: Some("t".into()),
            topic_id: TOPIC,
            partitions: (0..).zip(leaders).map(partition).collect(),
            ..Default::default()
        }],
        ..Default::default()
    })
}

fn batch(base: i64, count: usize) -> Vec<u8> {
    let options = BatchOptions { base_offset: Offset(base), ..Default::default() };
    let mut builder = BatchBuilder::new(options);
    for _ in 0..count {
        let value = Some(&b"job"[..]);
        builder.push(NewRecord { timestamp: 0, key: None, value, headers: &[] }).unwrap();
    }
    builder.finish().unwrap().into_bytes().to_vec()
}

/// A test harness that answers heartbeats and metadata requests itself, and leaves the requests to partition leaders
/// for the test to answer.
struct Rig {
    consumer: Consumer,
    cluster: Cluster,
    now_ms: u64,
    version: i16,
    member_epochs: Vec<i32>,
    outcomes: Vec<Result<(), ConsumerError>>,
    is_finished: bool,
}

impl Rig {
    fn new(options: Options, leaders: &[i32]) -> Self {
        let mut consumer = Consumer::new("g", Settings::default(), options, 0);
        consumer.subscribe(0, ["t".to_owned()]);
        Self {
            consumer,
            cluster: cluster(leaders),
            now_ms: 0,
            version: 2,
            member_epochs: Vec::new(),
            outcomes: Vec::new(),
            is_finished: false,
        }
    }

    /// Creates a consumer that has acquired offsets 0 to 2 from broker 1, and has not acknowledged them yet.
    fn holding(options: Options, version: i16) -> (Self, Vec<ShareRecord>) {
        let mut rig = Self { version, ..Self::new(options, &[1]) };
        rig.request_records(10);
        rig.deliver(&[batch(0, 3)], &[(0, 2, 1)]);
        let records = rig.take(10);
        assert_eq!(records.len(), 3);
        (rig, records)
    }

    fn calls(&mut self) -> Vec<Call> {
        let mut calls = Vec::new();
        loop {
            match self.consumer.poll(self.now_ms, &self.cluster) {
                Action::Call(Call::Refresh(_)) => self.respond(Outcome::Refreshed(Ok(()))),
                Action::Call(Call::Heartbeat(request)) => self.heartbeat(request.member_epoch),
                Action::Call(call) => calls.push(call),
                Action::Acknowledged(acknowledged) => self.outcomes.push(acknowledged.outcome),
                Action::Learn(_) | Action::LocksLost(..) | Action::Warn(_) => {}
                Action::Wait { .. } => return calls,
                Action::Finished => {
                    self.is_finished = true;
                    return calls;
                }
            }
        }
    }

    fn respond(&mut self, outcome: Outcome) {
        self.consumer.handle_response(self.now_ms, outcome);
    }

    fn heartbeat(&mut self, epoch: i32) {
        self.member_epochs.push(epoch);
        let partitions = self.cluster.topic("t").unwrap().partitions.keys().copied().collect();
        let topic = beat::TopicPartitions { topic_id: TOPIC, partitions, ..Default::default() };
        let assignment = beat::Assignment { topic_partitions: vec![topic], ..Default::default() };
        self.respond(Outcome::Heartbeat(Ok(beat::ShareGroupHeartbeatResponse {
            member_epoch: 1,
            heartbeat_interval_ms: 5_000,
            assignment: Some(assignment),
            ..Default::default()
        })));
    }

    fn take(&mut self, count: usize) -> Vec<ShareRecord> {
        self.consumer.take(self.now_ms, count).unwrap()
    }

    /// Polls for `count` records while none are buffered. Returns the broker, session epoch and `max_records` of each
    /// resulting ShareFetch request.
    fn request_records(&mut self, count: usize) -> Vec<(i32, i32, i32)> {
        assert!(self.take(count).is_empty());
        let fetch = |call: Call| match call {
            Call::Fetch(broker, it) => (broker.0, it.share_session_epoch, it.max_records),
            other => panic!("{other:?}"),
        };
        self.calls().into_iter().map(fetch).collect()
    }

    fn deliver(&mut self, batches: &[Vec<u8>], ranges: &[(i64, i64, i16)]) {
        let range = |&(first_offset, last_offset, delivery_count): &(i64, i64, i16)| {
            fetch::AcquiredRecords {
                first_offset,
                last_offset,
                delivery_count,
                ..Default::default()
            }
        };
        let partitions = vec![fetch::PartitionData {
            records: Records::in_memory(Bytes::from(batches.concat())),
            acquired_records: ranges.iter().map(range).collect(),
            ..Default::default()
        }];
        let topic = fetch::ShareFetchableTopicResponse {
            topic_id: TOPIC,
            partitions,
            ..Default::default()
        };
        let response = fetch::ShareFetchResponse {
            acquisition_lock_timeout_ms: LOCK_MS as i32,
            responses: vec![topic],
            ..Default::default()
        };
        self.respond(Outcome::Fetched(BrokerId(1), Ok((self.version, response))));
    }

    /// Expects exactly one ShareAcknowledge request, and returns its session epoch and acknowledged ranges.
    fn sent(&mut self) -> (i32, Vec<(i64, i64, i8)>) {
        let calls = self.calls();
        let [Call::Acknowledge(_, request)] = calls.as_slice() else { panic!("{calls:?}") };
        let partitions = request.topics.iter().flat_map(|topic| &topic.partitions);
        let batches = partitions.flat_map(|partition| &partition.acknowledgement_batches);
        let ranges: Vec<_> =
            batches.map(|it| (it.first_offset, it.last_offset, it.acknowledge_types[0])).collect();
        assert_eq!(request.is_renew_ack, ranges.iter().any(|range| range.2 == 4));
        (request.share_session_epoch, ranges)
    }

    fn reply(&mut self, of_request: ErrorCode, of_partition: ErrorCode) {
        let partitions =
            vec![ack::PartitionData { error_code: of_partition.code(), ..Default::default() }];
        let topic = ack::ShareAcknowledgeTopicResponse {
            topic_id: TOPIC,
            partitions,
            ..Default::default()
        };
        let response = ack::ShareAcknowledgeResponse {
            error_code: of_request.code(),
            responses: vec![topic],
            ..Default::default()
        };
        self.respond(Outcome::Acknowledged(BrokerId(1), Ok(response)));
    }

    fn confirm(&mut self) {
        self.reply(ErrorCode::None, ErrorCode::None);
    }
}

fn offsets(records: &[ShareRecord]) -> Vec<(i64, u16)> {
    records.iter().map(|record| (record.offset(), record.delivery_count())).collect()
}

#[test]
fn implicit_mode_accepts_the_records_that_were_not_acknowledged() {
    let (mut rig, records) = Rig::holding(Options::default(), 2);
    assert!(rig.calls().is_empty(), "nothing is prefetched");
    rig.consumer.acknowledge(&records[2], Acknowledgement::Reject);
    rig.consumer.accept_taken();
    assert_eq!(rig.sent(), (1, vec![(0, 1, 1), (2, 2, 3)]));
    assert!(!rig.consumer.is_settled());
    rig.confirm();
    assert_eq!(rig.request_records(10), [(1, 2, 10)]);
    assert!(rig.consumer.is_settled());
    assert_eq!(rig.outcomes, [Ok(())]);
}

#[test]
fn only_acquired_records_are_delivered_and_missing_ones_are_gaps() {
    let mut rig = Rig::new(EXPLICIT, &[1]);
    rig.request_records(10);
    rig.deliver(&[batch(0, 3), batch(6, 3)], &[(6, 7, 1), (1, 6, 3), (20, i64::MAX, 1)]);
    assert_eq!(offsets(&rig.take(10)), [(1, 3), (2, 3), (6, 3), (7, 1)]);
    assert_eq!(rig.sent().1, [(3, 5, 0), (20, i64::MAX - 1, 0)]);
}

#[test]
fn a_corrupt_or_partial_batch_is_released_and_the_others_are_delivered() {
    let mut bad = batch(1, 2);
    *bad.last_mut().unwrap() ^= 1;
    let mut rig = Rig::new(EXPLICIT, &[1]);
    rig.request_records(10);
    rig.deliver(&[batch(0, 1), bad, batch(3, 1)], &[(0, 3, 1)]);
    let error = rig.consumer.take(0, 10).unwrap_err();
    assert!(matches!(error, ConsumerError::BatchReleased { offset: 1, .. }), "{error}");
    assert_eq!(offsets(&rig.take(10)), [(0, 1), (3, 1)]);
    assert_eq!(rig.sent().1, [(1, 2, 2)]);
    rig.confirm();
    rig.request_records(10);
    rig.deliver(&[batch(4, 1), batch(5, 2)[..30].to_vec()], &[(4, 6, 1)]);
    assert_eq!(rig.sent().1, [(5, 6, 2)]);
}

#[test]
fn all_fetches_together_stay_within_the_demand() {
    assert_eq!(Rig::new(WORKER, &[1, 2]).request_records(5), [(1, 0, 3), (2, 0, 2)]);
    let mut rig = Rig::new(WORKER, &[1, 2]);
    assert_eq!(rig.request_records(1), [(1, 0, 1)]);
    rig.now_ms = 250;
    rig.deliver(&[], &[]);
    assert_eq!(rig.request_records(1), [(2, 0, 1)], "the brokers take turns");
}

#[test]
fn an_abandoned_wait_fetches_only_once() {
    let mut rig = Rig::new(EXPLICIT, &[1]);
    rig.request_records(10);
    rig.deliver(&[batch(0, 1)], &[(0, 0, 1)]);
    rig.now_ms = LOCK_MS;
    assert!(rig.calls().is_empty());
    assert!(rig.take(10).is_empty(), "the lock has expired");
}

#[test]
fn renewed_locks_outlast_their_duration() {
    let (mut rig, records) = Rig::holding(WORKER, 2);
    for round in 1..=6 {
        rig.now_ms += LOCK_MS / 3;
        assert_eq!(rig.sent(), (round, vec![(0, 2, 4)]));
        rig.confirm();
    }
    rig.consumer.acknowledge(&records[1], Acknowledgement::Accept);
    assert_eq!(rig.sent().1, [(1, 1, 1)]);
}

#[test]
fn an_old_broker_is_not_asked_to_renew() {
    let (mut rig, records) = Rig::holding(WORKER, 1);
    rig.now_ms = LOCK_MS / 2;
    rig.consumer.acknowledge(&records[0], Acknowledgement::Renew);
    assert!(rig.calls().is_empty());
    assert!(matches!(rig.outcomes[..], [Err(ConsumerError::Unsupported { .. })]));
}

#[test]
fn an_old_delivery_cannot_acknowledge_a_new_one() {
    let (mut rig, old) = Rig::holding(EXPLICIT, 2);
    rig.now_ms = LOCK_MS;
    rig.request_records(10);
    rig.deliver(&[batch(0, 3)], &[(0, 2, 2)]);
    let new = rig.take(10);
    rig.consumer.acknowledge(&old[0], Acknowledgement::Reject);
    rig.consumer.acknowledge(&new[1], Acknowledgement::Accept);
    assert_eq!(rig.sent().1, [(1, 1, 1)]);
    assert!(matches!(rig.outcomes[..], [Err(ConsumerError::LockLost { offset: 0, .. })]));
}

#[test]
fn a_lost_session_fails_its_acknowledgements_and_a_new_one_opens() {
    let (mut rig, records) = Rig::holding(EXPLICIT, 2);
    rig.consumer.acknowledge(&records[0], Acknowledgement::Accept);
    rig.sent();
    rig.consumer.acknowledge(&records[1], Acknowledgement::Accept);
    rig.reply(ErrorCode::ShareSessionNotFound, ErrorCode::None);
    rig.now_ms = 1_000;
    assert_eq!(rig.request_records(10), [(1, 0, 10)]);
    assert!(matches!(
        rig.outcomes[..],
        [Err(ConsumerError::Refused(_)), Err(ConsumerError::LockLost { offset: 1, .. })]
    ));
}

#[test]
fn a_new_leader_gets_the_fetches_and_the_old_session_closes() {
    let (mut rig, records) = Rig::holding(EXPLICIT, 2);
    rig.cluster = cluster(&[2]);
    rig.consumer.acknowledge(&records[0], Acknowledgement::Accept);
    assert_eq!(rig.sent(), (1, vec![(0, 0, 1)]));
    rig.reply(ErrorCode::None, ErrorCode::NotLeaderOrFollower);
    assert_eq!(rig.sent(), (-1, vec![]));
    assert!(matches!(rig.outcomes[..], [Err(ConsumerError::Refused(_))]));
    assert_eq!(rig.request_records(10), [(2, 0, 10)]);
}

#[test]
fn closing_releases_unacknowledged_records_including_those_of_a_fetch_in_flight() {
    let (mut rig, records) = Rig::holding(Options::default(), 2);
    rig.request_records(10);
    rig.consumer.acknowledge(&records[0], Acknowledgement::Accept);
    rig.consumer.close(0);
    assert!(rig.calls().is_empty());
    rig.deliver(&[batch(3, 2)], &[(3, 4, 1)]);
    assert_eq!(rig.sent(), (-1, vec![(0, 0, 1), (1, 4, 2)]));
    rig.confirm();
    assert!(rig.calls().is_empty() && rig.is_finished);
    assert_eq!(rig.member_epochs, [0, -1]);
}

#[test]
fn closing_gives_up_on_a_silent_broker() {
    let (mut rig, _) = Rig::holding(EXPLICIT, 2);
    rig.consumer.close(0);
    rig.sent();
    rig.now_ms = crate::core::limits::CLOSE_MS;
    assert!(rig.calls().is_empty() && rig.is_finished);
    assert_eq!(rig.outcomes, [Err(ConsumerError::Closed)]);
}

#[test]
fn a_stuck_application_leaves_the_group_until_it_polls_again() {
    let mut rig = Rig::new(EXPLICIT, &[1]);
    rig.calls();
    rig.now_ms = Settings::default().poll_interval_max_ms;
    rig.calls();
    assert_eq!(rig.member_epochs, [0, -1]);
    assert_eq!(rig.request_records(1), [(1, 0, 1)]);
}

#[test]
fn records_of_an_old_subscription_do_not_end_the_wait() {
    let mut rig = Rig::new(EXPLICIT, &[1]);
    rig.request_records(10);
    rig.consumer.subscribe(0, ["other".to_owned()]);
    rig.deliver(&[batch(0, 1)], &[(0, 0, 1)]);
    assert_eq!(rig.sent(), (-1, vec![(0, 0, 2)]));
    rig.confirm();
    rig.consumer.subscribe(0, ["t".to_owned()]);
    assert!(matches!(rig.calls()[..], [Call::Fetch(..)]));
}

#[test]
fn a_fetch_waits_briefly_while_new_records_are_held() {
    let (mut rig, _) = Rig::holding(EXPLICIT, 2);
    for (now_ms, wait_ms) in [(0, 10), (400, 100), (2_800, 500)] {
        rig.now_ms = now_ms;
        assert!(rig.take(10).is_empty());
        let calls = rig.calls();
        let [Call::Fetch(_, request)] = calls.as_slice() else { panic!("{calls:?}") };
        assert_eq!(request.max_wait_ms, wait_ms);
        rig.deliver(&[], &[]);
    }
}

#[test]
fn an_idle_broker_gets_only_its_part_of_the_demand() {
    let mut rig = Rig::new(WORKER, &[1, 2]);
    rig.request_records(8);
    rig.deliver(&[batch(0, 1)], &[(0, 0, 1)]);
    let records = rig.take(8);
    rig.consumer.acknowledge(&records[0], Acknowledgement::Accept);
    rig.sent();
    rig.respond(Outcome::Fetched(BrokerId(2), Ok((2, fetch::ShareFetchResponse::default()))));
    assert_eq!(rig.request_records(8), [(2, 1, 4)]);
}

#[test]
fn a_rejected_renewal_does_not_fail_an_accept() {
    let (mut rig, records) = Rig::holding(WORKER, 2);
    rig.now_ms = LOCK_MS / 3;
    rig.consumer.acknowledge(&records[0], Acknowledgement::Accept);
    assert_eq!(rig.sent(), (1, vec![(1, 2, 4)]));
    rig.reply(ErrorCode::None, ErrorCode::InvalidRecordState);
    rig.now_ms += LOCK_MS / 3;
    assert_eq!(rig.sent(), (2, vec![(0, 0, 1)]));
    rig.confirm();
    assert_eq!(rig.sent(), (3, vec![(1, 2, 4)]));
}

#[test]
fn a_missing_codec_is_fatal() {
    use headwater_protocol::records::{BatchError, Codec, CompressionError};
    let source = CompressionError::NotBuilt(Codec::Zstd);
    let error = ConsumerError::BatchReleased {
        partition: crate::core::TopicPartition::new("t", 0),
        offset: 0,
        cause: BatchError::Compression { codec: Codec::Zstd, source },
    };
    assert_eq!(error.disposition(), headwater_client::Disposition::Fatal);
}

#[test]
fn a_worker_does_not_renew_the_records_of_earlier_polls() {
    let (mut rig, _) = Rig::holding(EXPLICIT, 2);
    rig.consumer.set_options(WORKER);
    assert_eq!(rig.sent(), (1, vec![(0, 2, 2)]));
}
