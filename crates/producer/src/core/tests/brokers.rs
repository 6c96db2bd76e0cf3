//! Fake brokers with the Kafka behaviour that a producer depends on. They check sequence numbers, detect duplicates of
//! the last five batches, and reject oversized batches and partitions that they do not lead. `Harness` connects one
//! producer to them, on a clock that the test advances.

use crate::core::{
    Accepted, Action, Dispatch, Opening, ProduceError, ProduceOutcome, Producer, ProducerConfig,
    ProducerIdAndEpoch, Record, Refused, Written,
};
use bytes::Bytes;
use headwater_client::{Broker, CallError, Cluster, ConnectionError};
use headwater_protocol::ApiKey;
use headwater_protocol::messages::metadata::{
    MetadataResponse, MetadataResponseBroker, MetadataResponsePartition, MetadataResponseTopic,
};
use headwater_protocol::messages::produce::{
    PartitionProduceResponse, ProduceRequest, ProduceResponse, TopicProduceResponse,
};
use headwater_protocol::records::ReceivedBatch;
use headwater_protocol::wire::Str;
use headwater_types::{BrokerId, ErrorCode, ProducerEpoch, ProducerId, Uuid};
use std::collections::{BTreeMap, VecDeque};

/// The topic that most tests produce to.
pub const TOPIC: &str = "orders";

/// The Produce version that the tests use.
pub const VERSION: i16 = 13;

/// A partition's state for one producer.
#[derive(Debug)]
struct ProducerState {
    id: i64,
    epoch: i16,
    next: i32,
    /// The base sequence, record count and base offset of the last five batches.
    last: VecDeque<(i32, i32, i64)>,
}

/// A fake partition log. Each test record's value contains a number, and only that number is stored.
#[derive(Debug, Default)]
pub struct Log {
    pub records: Vec<u64>,
    producer: Option<ProducerState>,
}

/// The fake brokers of a cluster. They share one log per partition, as if replication were instant.
#[derive(Debug)]
pub struct Brokers {
    pub leaders: Vec<i32>,
    pub logs: Vec<Log>,
    /// `max.message.bytes`.
    pub batch_bytes_max: usize,
    /// Injected errors. Each is returned once, instead of appending a batch.
    pub errors: VecDeque<ErrorCode>,
    /// Whether the topic was deleted.
    pub deleted: bool,
}

impl Brokers {
    fn append(&mut self, broker: i32, partition: usize, bytes: Bytes) -> (ErrorCode, i64) {
        if self.leaders[partition] != broker {
            return (ErrorCode::NotLeaderOrFollower, -1);
        }
        if let Some(error) = self.errors.pop_front() {
            return (error, -1);
        }
        if bytes.len() > self.batch_bytes_max {
            return (ErrorCode::MessageTooLarge, -1);
        }
        let batch = ReceivedBatch::from_bytes(bytes).unwrap().validate().unwrap();
        batch.check_from_client().unwrap();
        let header = *batch.header();
        let log = &mut self.logs[partition];
        let base = i64::try_from(log.records.len()).unwrap();
        if header.has_producer() {
            let (id, epoch) = (header.producer_id.0, header.producer_epoch.0);
            let (first, count) = (header.base_sequence, header.records_count);
            if log.producer.as_ref().is_none_or(|known| known.id != id || known.epoch < epoch) {
                // An unknown producer may start at any sequence number. A new epoch must start at 0.
                let fresh = log.producer.as_ref().is_none_or(|known| known.id != id);
                if !fresh && first != 0 {
                    return (ErrorCode::OutOfOrderSequenceNumber, -1);
                }
                log.producer =
                    Some(ProducerState { id, epoch, next: first, last: VecDeque::new() });
            }
            let known = log.producer.as_mut().unwrap();
            if epoch < known.epoch {
                return (ErrorCode::InvalidProducerEpoch, -1);
            }
            let repeated = known.last.iter().find(|last| (last.0, last.1) == (first, count));
            if let Some(&(_, _, base)) = repeated {
                return (ErrorCode::None, base);
            }
            if first != known.next {
                return (ErrorCode::OutOfOrderSequenceNumber, -1);
            }
            known.next = first + count;
            known.last.push_back((first, count, base));
            if known.last.len() > 5 {
                known.last.pop_front();
            }
        }
        for record in batch.records(1 << 20).unwrap() {
            let value = record.unwrap().value.unwrap();
            log.records.push(std::str::from_utf8(&value).unwrap().trim().parse().unwrap());
        }
        (ErrorCode::None, base)
    }

    /// Handles a Produce request.
    pub fn produce(&mut self, broker: i32, request: ProduceRequest) -> ProduceResponse {
        let responses = request.topic_data.into_iter().map(|topic| {
            assert_eq!(topic.topic_id, Uuid([7; 16]));
            let partitions = topic.partition_data.into_iter().map(|data| {
                let index = usize::try_from(data.index).unwrap();
                let bytes = data.records.unwrap().into_memory().unwrap();
                let (error, base_offset) = self.append(broker, index, bytes);
                PartitionProduceResponse {
                    index: data.index,
                    error_code: error.code(),
                    base_offset,
                    ..Default::default()
                }
            });
            TopicProduceResponse {
                topic_id: topic.topic_id,
                partition_responses: partitions.collect(),
                ..Default::default()
            }
        });
        ProduceResponse { responses: responses.collect(), ..Default::default() }
    }

    /// The cluster as a Metadata response describes it.
    pub fn cluster(&self) -> Cluster {
        let brokers = (1..=3).map(|node_id| MetadataResponseBroker {
            node_id,
            host: Str::from_static("host"),
            port: 9_092,
            rack: Some(Str::from(format!("rack-{node_id}").as_str())),
            ..Default::default()
        });
        let partitions = self.leaders.iter().zip(0..).map(|(&leader_id, partition_index)| {
            MetadataResponsePartition { partition_index, leader_id, ..Default::default() }
        });
        let error = if self.deleted { ErrorCode::UnknownTopicOrPartition } else { ErrorCode::None };
        let topic = MetadataResponseTopic {
            error_code: error.code(),
            name: Some(Str::from_static(TOPIC)),
            topic_id: Uuid([7; 16]),
            partitions: partitions.collect(),
            ..Default::default()
        };
        let response = MetadataResponse {
            brokers: brokers.collect(),
            topics: vec![topic],
            ..Default::default()
        };
        Cluster::default().after_all_topics(&response)
    }
}

/// One producer, its brokers, and the messages in flight between them.
pub struct Harness {
    pub producer: Producer<u64>,
    pub brokers: Brokers,
    pub now_ms: u64,
    /// Requests that a broker has not read yet, oldest first.
    pub sent: BTreeMap<i32, VecDeque<Dispatch>>,
    /// Responses that have not reached the producer yet, oldest first.
    pub responses: BTreeMap<i32, VecDeque<(Dispatch, ProduceResponse)>>,
    /// The outcome reported for each record, by token and index.
    pub outcomes: BTreeMap<(u64, u32), Result<Written, ProduceError>>,
    /// Maps each record's (token, index) to the index of the first record in the same acknowledgement. A record's
    /// offset is `base offset + index - first index`.
    pub firsts: BTreeMap<(u64, u32), u32>,
    pub next_token: u64,
    pub next_ms: u64,
    next_id: i64,
    /// Whether the harness responds to Metadata and InitProducerId requests automatically and at once.
    pub auto_respond: bool,
}

impl Harness {
    pub fn new(config: ProducerConfig, partitions: usize) -> Self {
        let logs = (0..partitions).map(|_| Log::default()).collect();
        let leaders = (0..3).cycle().take(partitions).map(|index| index + 1).collect();
        let mut harness = Self {
            producer: Producer::new(config, 1),
            brokers: Brokers {
                leaders,
                logs,
                batch_bytes_max: usize::MAX,
                errors: VecDeque::new(),
                deleted: false,
            },
            now_ms: 1_000,
            sent: BTreeMap::new(),
            responses: BTreeMap::new(),
            outcomes: BTreeMap::new(),
            firsts: BTreeMap::new(),
            next_token: 0,
            next_ms: 0,
            next_id: 0,
            auto_respond: true,
        };
        // The first use of a topic triggers a metadata request.
        assert!(harness.producer.partitions(TOPIC).is_none());
        harness.poll();
        harness
    }

    /// Polls the producer and performs its actions until none are left.
    pub fn poll(&mut self) {
        loop {
            let mut actions = Vec::new();
            self.next_ms = self.producer.poll(self.now_ms, &mut actions);
            if actions.is_empty() {
                return;
            }
            for action in actions {
                self.execute(action);
            }
        }
    }

    fn execute(&mut self, action: Action<u64>) {
        match action {
            Action::Send(dispatch) => {
                self.sent.entry(dispatch.broker().0).or_default().push_back(dispatch);
            }
            Action::Refresh(topics) => {
                assert_eq!(topics, [TOPIC]);
                let cluster = self.brokers.cluster();
                let failure = broken();
                let outcome = if self.auto_respond { Ok(&cluster) } else { Err(&failure) };
                self.producer.refreshed(self.now_ms, outcome);
            }
            Action::Identify => {
                self.next_id += 1;
                let identity =
                    ProducerIdAndEpoch { id: ProducerId(self.next_id), epoch: ProducerEpoch(0) };
                let outcome = if self.auto_respond {
                    Ok(identity)
                } else {
                    Err(ProduceError::NoProducerId { cause: broken() })
                };
                self.producer.handle_producer_id(self.now_ms, outcome);
            }
            Action::Hint(_) => {
                let cluster = self.brokers.cluster();
                self.producer.update_metadata(self.now_ms, &cluster);
            }
            Action::Settle { token, records, outcome } => {
                for index in records.clone() {
                    self.firsts.insert((token, index), records.start);
                    let before = self.outcomes.insert((token, index), outcome.clone());
                    assert!(before.is_none(), "record {index} of {token} was told twice");
                }
            }
        }
    }

    /// Sends a record whose value is `number`. Returns the key of its outcome in `outcomes`.
    pub fn push(&mut self, partition: i32, number: u64) -> Result<(u64, u32), Refused> {
        self.push_padded(partition, number, 0)
    }

    /// Like `push`, but pads the value to `width`.
    pub fn push_padded(
        &mut self,
        partition: i32,
        number: u64,
        width: usize,
    ) -> Result<(u64, u32), Refused> {
        let value = format!("{number:width$}");
        let record = Record::to(TOPIC).partition(partition).value(&value);
        let (token, now_ms) = (self.next_token, self.now_ms);
        let opening = || Opening { token, now_ms };
        let Accepted { token, index, .. } = self.producer.push(&record, 5, opening)?;
        self.next_token = self.next_token.max(token + 1);
        self.poll();
        Ok((token, index))
    }

    /// Makes `broker` handle its oldest request, and queues the response. Returns false if it has no request.
    pub fn read(&mut self, broker: i32) -> bool {
        let Some(mut dispatch) = self.sent.get_mut(&broker).and_then(VecDeque::pop_front) else {
            return false;
        };
        dispatch.seal();
        let response = self.brokers.produce(broker, dispatch.request(VERSION));
        self.responses.entry(broker).or_default().push_back((dispatch, response));
        true
    }

    /// Delivers a broker's oldest response to the producer.
    pub fn deliver_response(&mut self, broker: i32) -> bool {
        let Some((dispatch, response)) =
            self.responses.get_mut(&broker).and_then(VecDeque::pop_front)
        else {
            return false;
        };
        let from = Broker { id: Some(BrokerId(broker)), address: "host:9092".to_owned() };
        self.producer.handle_response(
            self.now_ms,
            dispatch,
            ProduceOutcome::Response(from, response),
        );
        self.poll();
        true
    }

    /// Breaks the connection to a broker, which loses its pending responses and unread requests.
    pub fn disconnect(&mut self, broker: i32) {
        let answers = self.responses.remove(&broker).unwrap_or_default();
        let lost = answers.into_iter().map(|(dispatch, _)| dispatch);
        let unread = self.sent.remove(&broker).unwrap_or_default();
        for dispatch in lost.chain(unread).collect::<Vec<_>>() {
            self.producer.handle_response(self.now_ms, dispatch, ProduceOutcome::Failed(broken()));
            self.poll();
        }
    }

    /// Simulates a failure to connect: the broker's queued requests fail without being sent.
    pub fn refuse_connections(&mut self, broker: i32) {
        for dispatch in self.sent.remove(&broker).unwrap_or_default() {
            self.producer.handle_response(self.now_ms, dispatch, ProduceOutcome::NotSent(broken()));
            self.poll();
        }
    }

    /// Gives the producer the current metadata.
    pub fn update_metadata(&mut self) {
        self.producer.update_metadata(self.now_ms, &self.brokers.cluster());
        self.poll();
    }

    pub fn wait(&mut self, ms: u64) {
        self.now_ms += ms;
        self.poll();
    }

    /// Clears all faults and runs until every record has an outcome.
    pub fn heal(&mut self) {
        self.auto_respond = true;
        self.brokers.errors.clear();
        self.producer.flush();
        self.poll();
        for _ in 0..10_000 {
            let busy = (1..=3).any(|broker| self.read(broker) || self.deliver_response(broker));
            if !busy {
                if self.producer.is_settled(u64::MAX) {
                    return;
                }
                assert_ne!(self.next_ms, u64::MAX, "nothing will ever happen again");
                self.now_ms = self.now_ms.max(self.next_ms);
                self.poll();
            }
        }
        panic!("it does not come to an end");
    }

    /// The offset that the producer reported for a record, or `None` if the record has failed or is still pending.
    pub fn offset(&self, name: (u64, u32)) -> Option<usize> {
        let written = self.outcomes.get(&name)?.as_ref().ok()?;
        let metadata = written.metadata(name.1 - self.firsts[&name], 0);
        usize::try_from(metadata.offset?.0).ok()
    }
}

/// The error of a call whose connection broke.
pub fn broken() -> CallError {
    CallError::Connection {
        broker: Broker::default(),
        api: ApiKey::Produce,
        cause: ConnectionError::ClosedByPeer,
    }
}

/// The default settings with a fixed seed.
pub fn config() -> ProducerConfig {
    ProducerConfig { seed: Some(1), ..ProducerConfig::new("host:9092") }
}
