//! Tests the mirror fetcher with scripted responses and in-memory logs. In these tests, each byte of record data
//! represents one offset.

use super::*;
use bytes::Bytes;
use headwater_protocol::messages::fetch::{FetchableTopicResponse, PartitionData};
use headwater_protocol::messages::list_offsets::{
    ListOffsetsPartitionResponse, ListOffsetsTopicResponse,
};
use headwater_protocol::messages::metadata::{
    MetadataResponse, MetadataResponseBroker, MetadataResponsePartition, MetadataResponseTopic,
};
use headwater_protocol::messages::offset_for_leader_epoch::{
    EpochEndOffset, OffsetForLeaderTopicResult,
};
use headwater_protocol::wire::Records;
use headwater_types::{Offset, Uuid};

const LOCAL: TopicId = Uuid([1; 16]);
const SOURCE: TopicId = Uuid([2; 16]);

struct MemoryLogs {
    positions: Vec<MirrorPosition>,
    error: Option<MirrorError>,
    gap_from: EndOffset,
}

impl Logs for MemoryLogs {
    fn position(&mut self, key: TopicPartition) -> Option<MirrorPosition> {
        self.positions.get(key.partition.0 as usize).copied()
    }

    fn append(
        &mut self,
        key: TopicPartition,
        _: &MirrorPosition,
        fetched: MirrorFetchData,
    ) -> Result<MirrorPosition, MirrorError> {
        if let Some(error) = self.error.take() {
            return Err(error);
        }
        let at = &mut self.positions[key.partition.0 as usize];
        at.log_end.0 = at.log_end.0.max(fetched.source_start.0) + fetched.records.len() as i64;
        if fetched.fills_gap {
            at.log_end = fetched.source_end;
        }
        Ok(*at)
    }

    fn is_gap(&self, _: TopicPartition, from: EndOffset) -> bool {
        from >= self.gap_from
    }
}

struct Fixture {
    fetcher: Fetcher,
    logs: MemoryLogs,
    version: i16,
    now_ms: u64,
}

impl Fixture {
    /// Creates local logs that end at offset 10, with records from the source's leader epoch 3. The local leader epoch
    /// is 100.
    fn new(partitions: usize) -> Self {
        let at = MirrorPosition {
            leader_epoch: LeaderEpoch(100),
            log_start: Offset(0),
            log_end: EndOffset(10),
            high_watermark: EndOffset(10),
            last_stable: EndOffset(10),
            latest_epoch: LeaderEpoch(3),
            is_compacted: false,
        };
        let logs =
            MemoryLogs { positions: vec![at; partitions], error: None, gap_from: at.log_end };
        let mut fixture = Self { fetcher: Fetcher::default(), logs, version: 17, now_ms: 0 };
        fixture.assign(SOURCE);
        fixture.update_metadata(topic(SOURCE, partitions, 3));
        fixture
    }

    fn assign(&mut self, source_id: TopicId) {
        let partition_count = self.logs.positions.len();
        let led = (0..).take(partition_count).map(|at| (PartitionIndex(at), LeaderEpoch(100)));
        let (name, led) = ("orders".to_owned(), led.collect());
        let assigned = AssignedTopic { id: LOCAL, name, source_id, partition_count, led };
        self.fetcher.assign(vec![assigned], self.now_ms);
    }

    fn update_metadata(&mut self, topic: MetadataResponseTopic) {
        let brokers = vec![MetadataResponseBroker { node_id: 1, port: 1, ..Default::default() }];
        let response = MetadataResponse { brokers, topics: vec![topic], ..Default::default() };
        self.fetcher.update_metadata(
            &[LOCAL],
            &Cluster::default().after_some_topics(&response),
            self.now_ms,
        );
    }

    fn poll(&mut self) -> Next {
        self.fetcher.next_call(BrokerId(1), self.version, i32::MAX, &mut self.logs, self.now_ms)
    }

    fn exchange(&mut self, response: CallResponse) -> Call {
        let Next::Send(call, requested) = self.poll() else { panic!("nothing is asked") };
        self.fetcher.handle_response(&requested, response, &mut self.logs, self.now_ms);
        call
    }

    /// Answers the next call, which must be a fetch, and returns its request.
    fn fetch(&mut self, partitions: Vec<PartitionData>) -> FetchRequest {
        match self.exchange(fetch_response(partitions)) {
            Call::Fetch(request, _) => *request,
            other => panic!("{other:?}"),
        }
    }

    fn out_of_range(&mut self, start: i64, end: i64) {
        self.fetch(vec![error(ErrorCode::OffsetOutOfRange)]);
        let [earliest, latest] = [start, end].map(|offset| {
            let partitions = vec![ListOffsetsPartitionResponse { offset, ..Default::default() }];
            let topic = ListOffsetsTopicResponse {
                name: "orders".into(),
                partitions,
                ..Default::default()
            };
            ListOffsetsResponse { topics: vec![topic], ..Default::default() }
        });
        assert!(matches!(
            self.exchange(CallResponse::Range { earliest, latest }),
            Call::Range { .. }
        ));
    }

    fn epoch_ends(&mut self, leader_epoch: i32, end_offset: i64) {
        let partitions = vec![EpochEndOffset { leader_epoch, end_offset, ..Default::default() }];
        let topic =
            OffsetForLeaderTopicResult { topic: "orders".into(), partitions, ..Default::default() };
        let response = OffsetForLeaderEpochResponse { topics: vec![topic], ..Default::default() };
        assert!(matches!(self.exchange(CallResponse::Epochs(response)), Call::Epochs(_)));
    }

    fn failures(&mut self) -> Vec<String> {
        let Some(MirrorChange::Fail(all)) = self.fetcher.next_change() else { return Vec::new() };
        all.iter().map(|(key, reason)| format!("{}: {reason}", key.partition)).collect()
    }

    fn end(&self) -> i64 {
        self.logs.positions[0].log_end.0
    }
}

fn topic(topic_id: TopicId, count: usize, leader_epoch: i32) -> MetadataResponseTopic {
    let partitions = (0..).take(count).map(|partition_index| MetadataResponsePartition {
        partition_index,
        leader_id: 1,
        leader_epoch,
        ..Default::default()
    });
    let (name, partitions) = (Some("orders".into()), partitions.collect());
    MetadataResponseTopic { name, topic_id, partitions, ..Default::default() }
}

fn fetch_response(partitions: Vec<PartitionData>) -> CallResponse {
    let topic = FetchableTopicResponse { topic_id: SOURCE, partitions, ..Default::default() };
    CallResponse::Fetch(FetchResponse { responses: vec![topic], ..Default::default() })
}

fn data(partition_index: i32, offsets: usize, high_watermark: i64) -> PartitionData {
    let records = Some(Records::in_memory(Bytes::from(vec![0_u8; offsets])));
    PartitionData { partition_index, high_watermark, records, ..Default::default() }
}

fn error(code: ErrorCode) -> PartitionData {
    PartitionData { error_code: code.code(), ..Default::default() }
}

fn diverging(end_offset: i64) -> PartitionData {
    let mut data = data(0, 0, 20);
    (data.diverging_epoch.epoch, data.diverging_epoch.end_offset) = (3, end_offset);
    data
}

fn named(request: &FetchRequest) -> Vec<i32> {
    request.topics.iter().flat_map(|topic| &topic.partitions).map(|one| one.partition).collect()
}

#[test]
fn a_fetch_uses_the_source_topic_id_and_puts_served_partitions_last() {
    let mut fixture = Fixture::new(2);
    let request = fixture.fetch(vec![data(0, 5, 15), data(1, 0, 15)]);
    assert_eq!((request.replica_id, request.isolation_level, request.max_wait_ms), (-1, 0, 500));
    let (id, first) = (request.topics[0].topic_id, &request.topics[0].partitions[0]);
    assert_eq!((id, first.fetch_offset, first.last_fetched_epoch), (SOURCE, 10, 3));
    assert_eq!(fixture.end(), 15);
    assert_eq!(named(&fixture.fetch(vec![])), [1, 0]);
    fixture.assign(Uuid::ZERO);
    assert!(matches!(fixture.poll(), Next::Send(Call::Fetch(_, 12), _)));
}

#[test]
fn a_late_response_for_a_paused_partition_is_dropped() {
    let mut fixture = Fixture::new(1);
    let Next::Send(_, requested) = fixture.poll() else { panic!("nothing is asked") };
    fixture.fetcher.assign(Vec::new(), 0);
    fixture.fetcher.handle_response(
        &requested,
        fetch_response(vec![data(0, 5, 15)]),
        &mut fixture.logs,
        0,
    );
    assert_eq!(fixture.end(), 10);
}

#[test]
fn catching_up_waits_for_our_high_watermark() {
    let mut fixture = Fixture::new(1);
    for _ in 0..3 {
        fixture.fetch(vec![data(0, 5, 100)]);
    }
    assert!(matches!(fixture.poll(), Next::Wait(10)));
    (fixture.logs.positions[0].high_watermark, fixture.now_ms) = (EndOffset(15), 10);
    assert_eq!(named(&fixture.fetch(vec![])), [0]);
}

#[test]
fn one_command_raises_the_epoch_of_all_partitions() {
    let mut fixture = Fixture::new(2);
    assert_eq!(fixture.fetcher.next_change(), None);
    let raise = |epoch| Some(MirrorChange::RaiseEpochs(vec![(LOCAL, LeaderEpoch(epoch))]));
    fixture.update_metadata(topic(SOURCE, 2, 95));
    assert_eq!(fixture.fetcher.next_change(), raise(195));
    fixture.logs.error = Some(MirrorError::NeedsEpoch(LeaderEpoch(120)));
    fixture.fetch(vec![data(0, 5, 15)]);
    assert_eq!(fixture.fetcher.next_change(), raise(220));
    assert_eq!(fixture.fetcher.next_change(), None);
}

#[test]
fn a_divergence_fails_the_partition_unless_only_placeholders_differ() {
    let mut fixture = Fixture::new(1);
    fixture.logs.gap_from = EndOffset(8);
    fixture.fetch(vec![diverging(8)]);
    assert_eq!(fixture.fetch(vec![data(0, 5, 15)]).topics[0].partitions[0].last_fetched_epoch, -1);
    assert_eq!(fixture.fetch(vec![diverging(7)]).topics[0].partitions[0].last_fetched_epoch, 3);
    let end = fixture.end();
    let reason = format!(
        "0: the source lacks the records that this cluster has from offset 7 to its end at {end}"
    );
    assert_eq!(fixture.failures(), [reason]);
    assert!(matches!(fixture.poll(), Next::Wait(_)));
}

#[test]
fn a_log_whose_records_are_all_deleted_may_have_an_epoch_that_the_source_lacks() {
    for (shared_end, fails) in [(10, false), (9, true)] {
        let mut fixture = Fixture::new(1);
        let at = &mut fixture.logs.positions[0];
        (at.log_start, at.latest_epoch) = (Offset(10), LeaderEpoch(4));
        fixture.fetch(vec![diverging(shared_end)]);
        assert_eq!(fixture.failures().len(), usize::from(fails));
        if !fails {
            let request = fixture.fetch(vec![data(0, 5, 15)]);
            assert_eq!(
                (request.topics[0].partitions[0].last_fetched_epoch, fixture.end()),
                (-1, 15)
            );
        }
    }
}

#[test]
fn an_old_source_is_asked_for_the_end_of_our_epoch_under_each_leader() {
    let mut fixture = Fixture::new(1);
    fixture.version = 10;
    fixture.epoch_ends(-1, -1);
    assert_eq!(fixture.fetch(vec![]).topics[0].partitions[0].last_fetched_epoch, -1);
    fixture.update_metadata(topic(SOURCE, 1, 4));
    fixture.epoch_ends(2, 12);
    let reason = "0: the source lacks the records of leader epoch 3, up to our end at 10";
    assert_eq!(fixture.failures(), [reason]);
}

#[test]
fn an_epoch_that_an_old_source_keeps_rejecting_is_omitted() {
    let mut fixture = Fixture::new(1);
    fixture.version = 10;
    for _ in 0..3 {
        fixture.epoch_ends(3, 10);
        let request = fixture.fetch(vec![error(ErrorCode::FencedLeaderEpoch)]);
        assert_eq!(request.topics[0].partitions[0].current_leader_epoch, 3);
        fixture.now_ms += 5_000;
        fixture.update_metadata(topic(SOURCE, 1, 3));
    }
    fixture.epoch_ends(3, 10);
    assert_eq!(fixture.fetch(vec![]).topics[0].partitions[0].current_leader_epoch, -1);
    fixture.update_metadata(topic(SOURCE, 1, 5));
    fixture.epoch_ends(3, 10);
    assert_eq!(fixture.fetch(vec![]).topics[0].partitions[0].current_leader_epoch, 5);
}

#[test]
fn a_denied_epoch_request_to_an_old_source_reports_the_missing_permission() {
    let mut fixture = Fixture::new(1);
    fixture.version = 10;
    let error_code = ErrorCode::ClusterAuthorizationFailed.code();
    let partitions = vec![EpochEndOffset { error_code, ..Default::default() }];
    let topic =
        OffsetForLeaderTopicResult { topic: "orders".into(), partitions, ..Default::default() };
    let response = OffsetForLeaderEpochResponse { topics: vec![topic], ..Default::default() };
    fixture.exchange(CallResponse::Epochs(response));
    let problem = "orders-0: a source before Kafka 2.3 must allow ClusterAction on its cluster";
    assert_eq!(fixture.fetcher.problem().as_deref(), Some(problem));
}

#[test]
fn a_lagging_high_watermark_at_the_source_causes_a_backoff() {
    let mut fixture = Fixture::new(1);
    fixture.fetch(vec![data(0, 0, 8)]);
    assert!(matches!(fixture.poll(), Next::Wait(50)));
    assert!(fixture.failures().is_empty());
}

#[test]
fn a_higher_source_start_advances_the_log_and_a_truncation_needs_three_responses() {
    let mut fixture = Fixture::new(1);
    fixture.out_of_range(40, 50);
    assert_eq!(fixture.end(), 40);
    for _ in 0..3 {
        assert!(fixture.failures().is_empty());
        fixture.now_ms += 500;
        fixture.update_metadata(topic(SOURCE, 1, 3));
        fixture.out_of_range(0, 30);
        assert!(matches!(fixture.poll(), Next::Wait(_)));
    }
    let reason =
        "0: the source lacks the records that this cluster has from offset 30 to its end at 40";
    assert_eq!(fixture.failures(), [reason]);
}

#[test]
fn a_trailing_gap_needs_three_empty_responses_to_dedicated_fetches() {
    let mut fixture = Fixture::new(2);
    fixture.logs.positions[0].is_compacted = true;
    fixture.fetch(vec![data(0, 0, 20), data(1, 0, 10)]);
    for source_end in [21, 22, 23] {
        assert_eq!(fixture.end(), 10);
        assert_eq!(named(&fixture.fetch(vec![data(0, 0, source_end)])), [0]);
        assert_eq!(named(&fixture.fetch(vec![data(1, 0, 10)])).last(), Some(&1));
    }
    assert_eq!(fixture.end(), 21);
}

#[test]
fn a_full_response_proves_no_gap() {
    let mut fixture = Fixture::new(1);
    fixture.logs.positions[0].is_compacted = true;
    for _ in 0..10 {
        fixture.fetch(vec![data(0, 0, 20), data(7, 5, 20)]);
    }
    assert_eq!(fixture.end(), 10);
}

#[test]
fn a_recreated_topic_fails_at_once_and_a_missing_one_after_five_seconds() {
    let mut fixture = Fixture::new(1);
    fixture.update_metadata(topic(Uuid([3; 16]), 1, 0));
    assert_eq!(fixture.failures(), ["-1: the topic was recreated at the source, with another id"]);
    assert!(fixture.fetcher.leaders().is_empty());

    let mut fixture = Fixture::new(1);
    let error_code = ErrorCode::UnknownTopicOrPartition.code();
    for now_ms in [0, 1, 4_999, 5_000] {
        assert!(fixture.failures().is_empty());
        fixture.now_ms = now_ms;
        fixture.update_metadata(MetadataResponseTopic { error_code, ..topic(Uuid::ZERO, 0, 0) });
    }
    assert_eq!(fixture.failures(), ["-1: the topic was deleted at the source"]);
}

#[test]
fn a_denied_fetch_is_shown_and_retried() {
    let mut fixture = Fixture::new(1);
    fixture.fetch(vec![error(ErrorCode::TopicAuthorizationFailed)]);
    let problem = "orders-0: the source answers TOPIC_AUTHORIZATION_FAILED";
    assert_eq!(fixture.fetcher.problem().as_deref(), Some(problem));
    assert!(fixture.fetcher.needs_metadata());
    fixture.now_ms = 5_000;
    fixture.update_metadata(topic(SOURCE, 1, 3));
    fixture.fetch(vec![data(0, 5, 15)]);
    assert_eq!((fixture.fetcher.problem(), fixture.end()), (None, 15));
}
