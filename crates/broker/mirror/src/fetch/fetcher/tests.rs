//! Tests the mirror fetcher with scripted responses and in-memory logs. In these tests, each byte of record data
//! represents one offset.

use super::*;
use crate::sync::Depth;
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
use headwater_types::Uuid;

const LOCAL: TopicId = Uuid([1; 16]);
const SOURCE: TopicId = Uuid([2; 16]);

struct MemoryLogs {
    positions: Vec<MirrorPosition>,
    error: Option<MirrorError>,
    gap_from: EndOffset,
    tiered_start: Option<Offset>,
    /// How each log's last batch compares with the source's.
    last: LastBatch,
}

impl Logs for MemoryLogs {
    fn position(&mut self, key: TopicPartition) -> Option<MirrorPosition> {
        self.positions.get(key.partition.0 as usize).copied()
    }

    fn start(&self, key: TopicPartition) -> Option<Offset> {
        self.tiered_start.or(Some(self.positions[key.partition.0 as usize].log_start))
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
        if fetched.source_start > at.log_end.next() {
            return Err(MirrorError::Expired(fetched.source_start));
        }
        at.log_end.0 += fetched.records.len() as i64;
        Ok(*at)
    }

    fn skip(
        &mut self,
        key: TopicPartition,
        _: &MirrorPosition,
        start: Offset,
        _: bool,
    ) -> Result<(), MirrorError> {
        self.error.take().map_or(Ok(()), Err)?;
        let at = &mut self.positions[key.partition.0 as usize];
        (at.log_start, at.log_end, at.high_watermark) = (start, start.as_end(), start.as_end());
        Ok(())
    }

    fn compare_end(
        &self,
        _: TopicPartition,
        _: &MirrorPosition,
        records: Bytes,
    ) -> Result<Option<LastBatch>, MirrorError> {
        Ok(records.first().map(|_| self.last))
    }

    fn is_gap(&self, _: TopicPartition, from: EndOffset) -> bool {
        from >= self.gap_from
    }
}

struct Fixture {
    fetcher: Fetcher,
    logs: MemoryLogs,
    version: i16,
    /// The source's broker that is asked.
    broker: BrokerId,
    now_ms: u64,
}

impl Fixture {
    /// Like `unvalidated`, after the last batches were compared.
    fn new(partitions: usize) -> Self {
        let mut fixture = Self::unvalidated(partitions);
        fixture.last_batches();
        fixture
    }

    /// Creates local logs that end at offset 10, with records from the source's leader epoch 3. The local leader epoch
    /// is 100.
    fn unvalidated(partitions: usize) -> Self {
        let at = MirrorPosition {
            leader_epoch: LeaderEpoch(100),
            log_start: Offset(0),
            log_end: EndOffset(10),
            high_watermark: EndOffset(10),
            last_stable: EndOffset(10),
            latest_epoch: LeaderEpoch(3),
            is_compacted: false,
            lacks_manifest: false,
        };
        let logs = MemoryLogs {
            positions: vec![at; partitions],
            error: None,
            gap_from: at.log_end,
            tiered_start: None,
            last: LastBatch::Equal,
        };
        let mut fixture =
            Self { fetcher: Fetcher::default(), logs, version: 17, broker: BrokerId(1), now_ms: 0 };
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
        self.fetcher.next_call(self.broker, self.version, i32::MAX, &mut self.logs, self.now_ms)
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

    /// Answers the next call, which must be a fetch of the last batches.
    fn last_batches(&mut self) {
        let (count, end) = (self.logs.positions.len(), self.end());
        let request = self.fetch((0..).take(count).map(|index| data(index, 1, end)).collect());
        assert_eq!((fetch_offset(&request).0, self.end()), (end - 1, end));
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
fn a_fetch_uses_the_source_topic_id_and_rotates_without_a_session() {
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
    fixture.last_batches();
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
    let mut fixture = Fixture::unvalidated(1);
    fixture.version = 10;
    fixture.epoch_ends(3, 10);
    fixture.last_batches();
    assert_eq!(fixture.fetch(vec![]).topics[0].partitions[0].last_fetched_epoch, -1);
    fixture.update_metadata(topic(SOURCE, 1, 4));
    fixture.epoch_ends(2, 12);
    let reason = "0: the source lacks the records of leader epoch 3, up to our end at 10";
    assert_eq!(fixture.failures(), [reason]);
}

#[test]
fn an_epoch_that_an_old_source_keeps_rejecting_is_omitted() {
    let mut fixture = Fixture::unvalidated(1);
    fixture.version = 10;
    for _ in 0..3 {
        fixture.epoch_ends(3, 10);
        fixture.last_batches();
        let request = fixture.fetch(vec![error(ErrorCode::FencedLeaderEpoch)]);
        assert_eq!(request.topics[0].partitions[0].current_leader_epoch, 3);
        fixture.now_ms += 5_000;
        fixture.update_metadata(topic(SOURCE, 1, 3));
    }
    fixture.epoch_ends(3, 10);
    fixture.last_batches();
    assert_eq!(fixture.fetch(vec![]).topics[0].partitions[0].current_leader_epoch, -1);
    fixture.update_metadata(topic(SOURCE, 1, 5));
    fixture.epoch_ends(3, 10);
    fixture.last_batches();
    assert_eq!(fixture.fetch(vec![]).topics[0].partitions[0].current_leader_epoch, 5);
}

#[test]
fn a_denied_epoch_request_to_an_old_source_reports_the_missing_permission() {
    let mut fixture = Fixture::unvalidated(1);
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
    let [(key, missed)] = fixture.fetcher.missed()[..] else { panic!("nothing is missed") };
    assert_eq!(missed, Missed::Range { first: Offset(10), start: Offset(40) });
    assert!(matches!(fixture.poll(), Next::Wait(_)) && fixture.end() == 10, "it is stored first");
    fixture.fetcher.missed_stored(key, missed);
    fixture.logs.error = Some(MirrorError::Retry("the store is slow".into()));
    assert!(matches!(fixture.poll(), Next::Wait(50)));
    fixture.now_ms += 50;
    assert!(matches!(fixture.poll(), Next::Wait(0)));
    assert_eq!((fixture.end(), fixture.fetcher.missed()), (40, vec![]));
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
fn silence_never_becomes_a_gap() {
    let mut fixture = Fixture::new(1);
    fixture.logs.positions[0].is_compacted = true;
    for _ in 0..20 {
        fixture.fetch(vec![data(0, 0, 20)]);
        fixture.now_ms += BACKOFF_MS_MAX;
    }
    let problem = fixture.fetcher.problem().unwrap();
    assert!(problem.contains("no batch at offset 10, but ends at 20"), "{problem}");
    fixture.fetch(vec![data(0, 10, 20)]);
    assert_eq!((fixture.end(), fixture.fetcher.problem()), (20, None));
}

#[test]
fn a_preferred_read_replica_is_followed_but_only_the_leader_can_fail_a_partition() {
    let mut fixture = Fixture::new(1);
    let redirect = |fixture: &mut Fixture| {
        fixture.broker = BrokerId(1);
        fixture.fetch(vec![PartitionData { preferred_read_replica: 2, ..data(0, 0, 20) }]);
        assert_eq!(fixture.fetcher.brokers(), [BrokerId(2)].into());
        fixture.broker = BrokerId(2);
    };
    let is_with_leader = |fixture: &Fixture| fixture.fetcher.brokers() == [BrokerId(1)].into();
    redirect(&mut fixture);
    fixture.fetch(vec![PartitionData { log_start_offset: 12, ..data(0, 5, 15) }]);
    assert_eq!(fixture.end(), 15, "a follower's log start does not count");
    fixture.now_ms += READ_REPLICA_MS;
    assert!(matches!(fixture.poll(), Next::Wait(0)) && is_with_leader(&fixture));

    redirect(&mut fixture);
    fixture.fetcher.handle_disconnect(BrokerId(2), fixture.now_ms);
    assert!(is_with_leader(&fixture));
    fixture.now_ms += 1_000;
    fixture.broker = BrokerId(1);
    fixture.last_batches();
    redirect(&mut fixture);
    fixture.fetch(vec![diverging(7)]);
    assert!(fixture.failures().is_empty() && is_with_leader(&fixture));
    (fixture.broker, fixture.now_ms) = (BrokerId(1), fixture.now_ms + 1_000);
    fixture.epoch_ends(3, 7);
    assert_eq!(fixture.failures().len(), 1);
}

#[test]
fn a_session_leaves_out_idle_partitions_which_still_count_as_contacted() {
    let mut fixture = Fixture::new(3);
    let exchange = |fixture: &mut Fixture, partitions, error: ErrorCode| {
        let CallResponse::Fetch(response) = fetch_response(partitions) else { panic!() };
        let response = FetchResponse { session_id: 9, error_code: error.code(), ..response };
        fixture.now_ms += 500;
        let Call::Fetch(request, _) = fixture.exchange(CallResponse::Fetch(response)) else {
            panic!()
        };
        (request.session_id, request.session_epoch, named(&request))
    };
    let all = vec![data(0, 0, 10), data(1, 5, 15), data(2, 0, 10)];
    assert_eq!(exchange(&mut fixture, all, ErrorCode::None), (0, 0, vec![0, 1, 2]));
    assert_eq!(exchange(&mut fixture, vec![], ErrorCode::None), (9, 1, vec![1]));
    assert_eq!(exchange(&mut fixture, vec![], ErrorCode::None), (9, 2, vec![]));
    assert_eq!(fixture.fetcher.oldest_fetch_ms(), Some(1_500));
    exchange(&mut fixture, vec![], ErrorCode::FetchSessionIdNotFound);
    assert_eq!(exchange(&mut fixture, vec![], ErrorCode::None), (0, 0, vec![0, 1, 2]));
    assert_eq!(fixture.fetcher.oldest_fetch_ms(), Some(1_500), "a new session knows no offsets");
    assert_eq!(exchange(&mut fixture, vec![], ErrorCode::None), (9, 1, vec![]));
    assert_eq!(exchange(&mut fixture, vec![], ErrorCode::None), (9, 0, vec![0, 1, 2]));
}

fn fetch_offset(request: &FetchRequest) -> (i64, i32) {
    let first = &request.topics[0].partitions[0];
    (first.fetch_offset, first.last_fetched_epoch)
}

#[test]
fn without_epochs_the_last_batch_is_compared_after_each_break() {
    let mut fixture = Fixture::unvalidated(1);
    fixture.logs.positions[0].latest_epoch = LeaderEpoch::NONE;
    assert_eq!(fetch_offset(&fixture.fetch(vec![data(0, 0, 15)])), (9, -1));
    fixture.now_ms += 50;
    assert_eq!(fetch_offset(&fixture.fetch(vec![data(0, 6, 15)])), (9, -1));
    assert_eq!(fetch_offset(&fixture.fetch(vec![data(0, 5, 15)])), (10, -1));
    fixture.fetcher.handle_disconnect(BrokerId(1), 0);
    fixture.logs.last = LastBatch::Different;
    assert_eq!(fetch_offset(&fixture.fetch(vec![data(0, 6, 20)])), (14, -1));
    let reason = "0: the source has another record than this cluster at offset 14";
    assert_eq!((fixture.failures(), fixture.end()), (vec![reason.to_owned()], 15));
}

#[test]
fn a_source_that_reuses_our_epoch_for_other_records_fails_the_partition() {
    let mut fixture = Fixture::new(1);
    fixture.fetcher.handle_disconnect(BrokerId(1), 0);
    fixture.logs.last = LastBatch::Different;
    assert_eq!(fetch_offset(&fixture.fetch(vec![data(0, 6, 15)])), (9, 3));
    assert_eq!((fixture.failures().len(), fixture.end()), (1, 10));
}

#[test]
fn a_source_that_lacks_only_our_last_record_fails_the_partition() {
    let mut fixture = Fixture::unvalidated(1);
    fixture.fetch(vec![data(0, 0, 9)]);
    fixture.now_ms += BACKOFF_MS_FIRST;
    fixture.epoch_ends(3, 9);
    assert_eq!(fixture.failures().len(), 1);
}

#[test]
fn a_log_that_is_only_in_tiered_storage_is_not_taken_for_an_empty_one() {
    let mut fixture = Fixture::unvalidated(1);
    let at = &mut fixture.logs.positions[0];
    (at.log_start, at.latest_epoch, at.lacks_manifest) = (Offset(10), LeaderEpoch::NONE, true);
    assert!(matches!(fixture.poll(), Next::Wait(_)));
    fixture.logs.positions[0].lacks_manifest = false;
    (fixture.logs.tiered_start, fixture.logs.last) = (Some(Offset(2)), LastBatch::Tiered);
    fixture.now_ms += BACKOFF_MS_FIRST;
    fixture.last_batches();
    let due = fixture.fetcher.begin_comparison(Depth::Newest, &mut fixture.logs, fixture.now_ms);
    assert_eq!(due[0].1.log_start, Offset(2));
}

#[test]
fn the_fetch_of_a_last_batch_grows_until_the_batch_fits() {
    let mut fixture = Fixture::unvalidated(1);
    for kib in [16, 64, 256, 1_024, 4_096, 4_096] {
        let request = fixture.fetch(vec![data(0, 0, 10)]);
        assert_eq!(request.topics[0].partitions[0].partition_max_bytes, kib << 10);
        fixture.now_ms += BACKOFF_MS_MAX;
    }
}

#[test]
fn an_idle_log_whose_last_batch_is_compacted_away_is_compared_with_its_next_batch() {
    let mut fixture = Fixture::unvalidated(1);
    fixture.logs.positions[0].is_compacted = true;
    for _ in 0..10 {
        fixture.now_ms += WAIT_MS_MAX;
        fixture.fetch(vec![data(0, 0, 10)]);
    }
    assert_eq!(fixture.fetcher.problem(), None);
    assert_eq!(fixture.fetcher.oldest_fetch_ms(), Some(fixture.now_ms));
    fixture.now_ms += WAIT_MS_MAX;
    fixture.last_batches();
}

#[test]
fn if_the_last_batch_proves_nothing_only_a_current_comparison_lets_the_copy_continue() {
    let mut fixture = Fixture::unvalidated(1);
    fixture.logs.last = LastBatch::Compacted;
    let begin = |fixture: &mut Fixture| {
        fixture.now_ms += BACKOFF_MS_MAX;
        fixture.last_batches();
        let due = fixture.fetcher.begin_comparison(Depth::Whole, &mut fixture.logs, fixture.now_ms);
        assert!(matches!(fixture.poll(), Next::Wait(_)));
        due[0].0
    };
    let key = begin(&mut fixture);
    fixture.fetcher.end_comparison(Depth::Whole, vec![(key, Err("no leader".into()))], 0);
    begin(&mut fixture);
    fixture.fetcher.handle_disconnect(BrokerId(1), 0);
    fixture.fetcher.end_comparison(Depth::Whole, vec![(key, Ok(None))], 0);
    begin(&mut fixture);
    fixture.fetcher.end_comparison(Depth::Whole, vec![(key, Ok(None))], 0);
    assert_eq!(fetch_offset(&fixture.fetch(vec![data(0, 5, 15)])), (10, 3));

    fixture.logs.positions[0].high_watermark = EndOffset(15);
    fixture.fetcher.handle_disconnect(BrokerId(1), 0);
    begin(&mut fixture);
    fixture.fetcher.end_comparison(Depth::Whole, vec![(key, Ok(Some("it differs".into())))], 0);
    assert_eq!(fixture.failures(), ["0: it differs"]);
}

#[test]
fn a_source_that_has_dropped_its_epochs_is_fetched_without_ours() {
    let mut fixture = Fixture::new(1);
    for _ in 0..3 {
        fixture.out_of_range(0, 20);
        fixture.now_ms += 500;
        fixture.update_metadata(topic(SOURCE, 1, 3));
    }
    fixture.epoch_ends(-1, -1);
    assert_eq!(fetch_offset(&fixture.fetch(vec![data(0, 6, 20)])), (9, -1));
    assert_eq!(fetch_offset(&fixture.fetch(vec![data(0, 5, 20)])), (10, -1));
    fixture.update_metadata(topic(SOURCE, 1, 4));
    fixture.epoch_ends(3, 15);
    fixture.last_batches();
    assert_eq!(fetch_offset(&fixture.fetch(vec![])), (15, 3), "it has epochs again");
}

#[test]
fn a_recreated_topic_fails_at_once_and_a_missing_one_after_five_seconds() {
    let mut fixture = Fixture::new(1);
    fixture.update_metadata(topic(Uuid([3; 16]), 1, 0));
    assert_eq!(fixture.failures(), ["-1: the topic was recreated at the source, with another id"]);
    assert!(fixture.fetcher.brokers().is_empty());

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
fn a_denied_fetch_of_dead_letters_names_the_further_permissions() {
    let mut fixture = Fixture::new(1);
    fixture.fetch(vec![error(ErrorCode::TopicAuthorizationFailed)]);
    fixture.fetcher.topics.values_mut().for_each(|it| it.name = "orders.iceberg-dlq".into());
    let problem = fixture.fetcher.problem().unwrap();
    assert!(problem.contains("READ on orders, and on @deleted:orders if"), "{problem}");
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
