//! The producer's state machine.
//!
//! A partition that must act at a certain time has a timer in `timers`. One with a sendable batch is in its leader's
//! ready queue, which is served round-robin. So the cost of a step depends on the number of events, not on the number
//! of partitions.

mod complete;
mod recreated;
mod schedule;
mod transaction;

pub use transaction::TransactionProtocol;

use super::batch::Content;
use super::buffer_pool::BufferPool;
use super::config::ProducerConfig;
use super::dispatch::Dispatch;
use super::error::ProduceError;
use super::partition::PartitionSettings;
use super::record::{Record, Written};
use super::topics::{IN_USE, PartitionSlot, Partitioner, Topics};
use super::verdict::{Attempt, IndexedResponse, Verdict, is_retriable, without_response};
use headwater_client::internal::core::Backoff;
use headwater_client::{Broker, CallError, Cluster, LeaderHint};
use headwater_protocol::messages::produce::ProduceResponse;
use headwater_protocol::records::{HEADER_BYTES, NewRecord};
use headwater_types::{BrokerId, ProducerEpoch, ProducerId, SplitMix64};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;
use transaction::Transaction;

/// The producer id and epoch of an idempotent producer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ProducerIdAndEpoch {
    /// Its id.
    pub id: ProducerId,
    /// The producer epoch.
    pub epoch: ProducerEpoch,
}

impl ProducerIdAndEpoch {
    /// The same id with the next epoch; `None` if the epoch would overflow.
    pub(super) fn bump_epoch(self) -> Option<Self> {
        Some(Self { epoch: ProducerEpoch(self.epoch.0.checked_add(1)?), ..self })
    }
}

/// The inputs that [`Producer::push`] needs when a record opens a new batch.
#[derive(Debug)]
pub struct Opening<T> {
    /// Identifies the callers that wait for the batch. The producer returns it with the batch's outcome.
    pub token: T,
    /// The current time, on the same clock as the times passed to [`Producer::poll`].
    pub now_ms: u64,
}

/// A record that the producer has accepted.
#[derive(Debug)]
pub struct Accepted<T> {
    /// The token with which the producer will report the outcome of the record's batch.
    pub token: T,
    /// The record's index within its batch.
    pub index: u32,
    /// Whether the caller should call [`Producer::poll`], because there may be work to do.
    pub poll: bool,
}

/// Why a record was not accepted.
#[derive(Debug, PartialEq)]
pub enum Refused {
    /// The buffer is full of unacknowledged records. Try again later.
    Full,
    /// The topic's partitions are not known yet, and the producer is fetching metadata. Try again later.
    NotKnown {
        /// The topic's error code in the last metadata response, if any.
        problem: Option<i16>,
        /// The number of metadata responses received. A waiting caller compares it between attempts, to tell whether
        /// `problem` comes from a response that arrived during its wait.
        answers: u64,
    },
    /// A permanent error.
    Error(ProduceError),
}

/// An action for the shell to perform.
#[derive(Debug)]
pub enum Action<T> {
    /// Send this Produce request, then pass it with its outcome to [`Producer::handle_response`]. Requests for one
    /// broker must arrive in the order of these actions.
    Send(Dispatch),
    /// Ask for the metadata of these topics, then call [`Producer::refreshed`].
    Refresh(Vec<String>),
    /// Ask any broker for a producer id, then call [`Producer::handle_producer_id`].
    Identify,
    /// A response named a newer leader. Update the cached metadata, then call [`Producer::update_metadata`].
    Hint(LeaderHint),
    /// Report the outcome of some records.
    Settle {
        /// The token that the caller supplied when the records' batch was opened.
        token: T,
        /// The indexes of the records within their original batch.
        records: Range<u32>,
        /// Where the records were written, or why they failed.
        outcome: Result<Written, ProduceError>,
    },
}

/// The outcome of a [`Dispatch`].
#[derive(Debug)]
pub enum ProduceOutcome {
    /// The broker answered.
    Response(Broker, ProduceResponse),
    /// The request was sent with acks=0, so there is no response.
    Unanswered {
        /// Whether the broker has since closed the connection, which is how it signals an error with acks=0.
        hung_up: bool,
    },
    /// The request was not sent, because there is no connection.
    NotSent(CallError),
    /// The request got no response.
    Failed(CallError),
}

/// One broker's queue of ready partitions, and its count of requests in flight.
#[derive(Debug, Default)]
struct BrokerQueue {
    ready: VecDeque<PartitionSlot>,
    requests: usize,
}

/// The retry state of the Metadata request or the InitProducerId request. At most one request of each kind is in
/// flight.
#[derive(Debug)]
struct RequestState {
    in_flight: bool,
    not_before_ms: u64,
    backoff: Backoff,
}

/// The producer's state machine. `T` is a token for the callers that wait for a batch: a shared cell in the real
/// client, and a number in the simulation.
#[derive(Debug)]
pub struct Producer<T> {
    config: ProducerConfig,
    settings: PartitionSettings,
    random: SplitMix64,
    topics: Topics<T>,
    queues: BTreeMap<BrokerId, BrokerQueue>,
    /// Timers for checking partitions, at most one per partition.
    timers: BTreeSet<(u64, PartitionSlot)>,
    identity: Option<ProducerIdAndEpoch>,
    /// The open transaction of a transactional producer.
    transaction: Option<Transaction>,
    producer_id_request: RequestState,
    metadata_request: RequestState,
    /// Metadata is needed before the next periodic refresh.
    refresh_wanted: bool,
    /// A new topic needs metadata, so the refresh skips the backoff.
    new_topic: bool,
    /// The time of the next periodic metadata refresh.
    refresh_due_ms: u64,
    /// The size of the records that have no outcome yet.
    used_bytes: usize,
    /// The batches that have no outcome yet.
    incomplete: BTreeSet<(u64, u32)>,
    next_serial: u64,
    /// The number of metadata responses so far.
    metadata_responses: u64,
    /// The latest error from fetching metadata or a producer id.
    last_error: Option<Arc<ProduceError>>,
    closed: bool,
    buffer_pool: BufferPool,
    actions: Vec<Action<T>>,
}

impl<T: Clone> Producer<T> {
    /// Creates a producer. `seed` determines its random choices.
    pub fn new(mut config: ProducerConfig, seed: u64) -> Self {
        config.batch_bytes = config.batch_bytes.min(config.request_bytes_max);
        let mut random = SplitMix64::new(seed);
        let mut question = || RequestState {
            in_flight: false,
            not_before_ms: 0,
            backoff: Backoff::new(config.backoff, random.draw()),
        };
        Self {
            producer_id_request: question(),
            metadata_request: question(),
            settings: PartitionSettings {
                linger_ms: millis(config.linger),
                flush_before_serial: 0,
                delivery_timeout_ms: millis(config.delivery_timeout),
                availability_timeout_ms: match millis(config.availability_timeout) {
                    timeout_ms @ 1.. if config.adaptive_partitioning => timeout_ms,
                    _ => u64::MAX,
                },
                in_flight_max: config.in_flight_max,
                idempotent: config.idempotence,
                transactional: false,
                compression: config.compression,
            },
            random,
            topics: Topics::new(),
            queues: BTreeMap::new(),
            timers: BTreeSet::new(),
            identity: None,
            transaction: None,
            refresh_wanted: false,
            new_topic: false,
            refresh_due_ms: u64::MAX,
            used_bytes: 0,
            incomplete: BTreeSet::new(),
            next_serial: 0,
            metadata_responses: 0,
            last_error: None,
            closed: false,
            buffer_pool: BufferPool::default(),
            actions: Vec::new(),
            config,
        }
    }

    /// Appends a record to its partition's open batch. `now_ms` is the time since 1970, for records without a
    /// timestamp. `open` is called if the record starts a new batch.
    ///
    /// # Errors
    /// The record was not accepted. Nothing has changed, except that metadata is requested for an unknown topic.
    pub fn push(
        &mut self,
        record: &Record<'_>,
        now_ms: i64,
        open: impl FnOnce() -> Opening<T>,
    ) -> Result<Accepted<T>, Refused> {
        let (slot, bytes) = self.admit(record)?;
        if self.used_bytes + bytes > self.config.buffer_bytes {
            if self.queues.values().all(|queue| queue.requests == 0) {
                // No request is in flight to free memory, so send the lingering batches now.
                self.skip_linger();
            }
            return Err(Refused::Full);
        }
        let Some(topic) = self.topics.get_mut(slot) else { return Err(Refused::Full) };
        let partitioner = Partitioner { config: &self.config, random: &mut self.random };
        let index = match topic.choose_partition(record, bytes, partitioner) {
            Ok(index) => index,
            Err(partition) if topic.lacks_partition(partition, self.metadata_responses) => {
                let (topic, partitions) = (topic.name.to_string(), topic.count);
                let error = ProduceError::UnknownPartition { topic, partition, partitions };
                return Err(Refused::Error(error));
            }
            // The partition may have just been added, so refresh the metadata first.
            Err(_) => {
                self.refresh_wanted = true;
                return Err(Refused::NotKnown { problem: None, answers: self.metadata_responses });
            }
        };
        let batch_bytes = topic.batch_bytes;
        let Some(partition) = topic.partitions.get_mut(index) else { return Err(Refused::Full) };
        let slot = PartitionSlot { topic: slot, partition: index };
        let mut look_ms = None;
        if !partition.has_capacity(bytes, batch_bytes) {
            let Opening { token, now_ms } = open();
            // If there was an open batch, it is full and can be sent at once.
            let due_ms = if partition.close_last() { 0 } else { self.settings.linger_ms };
            let key = (self.next_serial, 0);
            self.next_serial += 1;
            let buffer = self.buffer_pool.take(partition.new_batch_capacity(bytes));
            partition.open(key, token, now_ms, buffer, &self.settings);
            if let Some(transaction) = &mut self.transaction {
                partition.awaits_coordinator |= transaction.add_partition(slot);
            }
            topic.used_ms = now_ms;
            self.incomplete.insert(key);
            look_ms = Some(now_ms.saturating_add(due_ms));
        }
        let Some(batch) = partition.batches.back_mut() else { return Err(Refused::Full) };
        let Some(token) = batch.token.clone() else { return Err(Refused::Full) };
        let index = batch.records;
        let taken = batch.push(NewRecord {
            timestamp: record.timestamp_ms.unwrap_or(now_ms),
            key: record.key,
            value: record.value,
            headers: record.headers,
        });
        match taken {
            Ok(bytes) => self.used_bytes += bytes,
            // This should not happen: the record was checked against `max.request.size`, which is below the size limit
            // of a batch.
            Err(cause) => {
                let (topic, partition) = (record.topic.to_owned(), index_of(slot));
                return Err(Refused::Error(ProduceError::Batch { topic, partition, cause }));
            }
        }
        if record.partition.is_some() {
            batch.pin(index);
        }
        if let Some(at_ms) = look_ms {
            self.set_timer(slot, at_ms);
        }
        Ok(Accepted { token, index, poll: look_ms.is_some() })
    }

    /// Rejects a record because earlier records are waiting for buffer space, and returns the reason. Accepting it
    /// could starve a larger record that came first. Metadata for an unknown topic is still requested.
    pub fn stand_back(&mut self, record: &Record<'_>) -> Refused {
        self.admit(record).err().unwrap_or(Refused::Full)
    }

    /// Checks a record, and returns its topic's index and an upper bound on its size.
    fn admit(&mut self, record: &Record<'_>) -> Result<(usize, usize), Refused> {
        if self.closed {
            return Err(Refused::Error(ProduceError::Closed));
        }
        if let Some(error) = self.transaction.as_ref().and_then(|open| open.failure.clone()) {
            return Err(Refused::Error(error));
        }
        let bytes = record.bytes_max();
        let limit_bytes = self.config.request_bytes_max.min(self.config.buffer_bytes);
        // As in Java, `max.request.size` counts the batch without the request around it.
        let batch_bytes = bytes.saturating_add(HEADER_BYTES);
        if batch_bytes > limit_bytes {
            let (topic, bytes) = (record.topic.to_owned(), batch_bytes);
            return Err(Refused::Error(ProduceError::RecordTooLarge { topic, bytes, limit_bytes }));
        }
        let Some(slot) = self.topics.find(record.topic) else {
            self.topics.add(record.topic, self.config.batch_bytes);
            self.new_topic = true;
            return Err(Refused::NotKnown { problem: None, answers: self.metadata_responses });
        };
        match self.topics.get_mut(slot) {
            Some(topic) if topic.count == 0 => {
                topic.used_ms = IN_USE;
                self.refresh_wanted = true;
                Err(Refused::NotKnown {
                    problem: topic.error_code,
                    answers: self.metadata_responses,
                })
            }
            Some(_) | None => Ok((slot, bytes)),
        }
    }

    /// Appends the actions that are due to `actions`, and returns the deadline for the next poll.
    pub fn poll(&mut self, now_ms: u64, actions: &mut Vec<Action<T>>) -> u64 {
        while let Some(&(at_ms, slot)) = self.timers.first()
            && at_ms <= now_ms
        {
            self.timers.pop_first();
            if let Some(partition) = self.topics.partition_mut(slot) {
                partition.timer_ms = None;
            }
            self.check_partition(now_ms, slot);
        }
        let waiting: Vec<BrokerId> = self
            .queues
            .iter()
            .filter(|(_, queue)| !queue.ready.is_empty())
            .map(|(&broker, _)| broker)
            .collect();
        for broker in waiting {
            self.send_ready(now_ms, broker);
        }
        self.check_failed_batches();
        let tidy_ms = self.buffer_pool.free_if_idle(now_ms, self.incomplete.is_empty());
        let question_ms = self.request_metadata_and_id(now_ms);
        actions.append(&mut self.actions);
        self.timers.first().map_or(u64::MAX, |&(at_ms, _)| at_ms).min(question_ms).min(tidy_ms)
    }

    /// Handles the response to a Produce request, or that request's failure.
    pub fn handle_response(&mut self, now_ms: u64, dispatch: Dispatch, answer: ProduceOutcome) {
        if let Some(queue) = self.queues.get_mut(&dispatch.broker) {
            queue.requests = queue.requests.saturating_sub(1);
        }
        let mut answered = match answer {
            ProduceOutcome::Response(broker, response) => {
                Ok(IndexedResponse::new(broker, response))
            }
            ProduceOutcome::Unanswered { hung_up } => {
                self.refresh_wanted |= hung_up;
                Err(None)
            }
            ProduceOutcome::NotSent(error) => Err(Some((error, Attempt::NotSent))),
            ProduceOutcome::Failed(error) => Err(Some((error, Attempt::Sent))),
        };
        for mut sent in dispatch.batches {
            let (verdict, hint) = match (&sent.content, &mut answered) {
                (Content::Broken(cause), _) => {
                    let (topic, partition) = (sent.topic.to_string(), sent.partition);
                    let error = ProduceError::Batch { topic, partition, cause: cause.clone() };
                    (Verdict::final_error(error), None)
                }
                (_, Ok(answered)) => answered.verdict_and_hint(&sent),
                (_, Err(Some((error, attempt)))) => {
                    (without_response(&sent, error, *attempt), None)
                }
                (_, Err(None)) => {
                    let written = Written {
                        topic: sent.topic.clone(),
                        partition: sent.partition,
                        base_offset: None,
                        log_append_time_ms: None,
                    };
                    (Verdict::Written(written), None)
                }
            };
            self.actions.extend(hint.map(Action::Hint));
            let content = std::mem::replace(&mut sent.content, Content::InFlight);
            self.apply_verdict(now_ms, &sent, content, verdict);
            self.check_partition(now_ms, sent.slot);
        }
    }

    /// Handles the outcome of a metadata refresh.
    pub fn refreshed(&mut self, now_ms: u64, outcome: Result<&Cluster, &CallError>) {
        self.metadata_request.in_flight = false;
        match outcome {
            Ok(cluster) => {
                self.metadata_request.backoff.succeeded();
                self.metadata_request.not_before_ms =
                    now_ms.saturating_add(self.config.backoff.initial_ms);
                self.refresh_due_ms = now_ms.saturating_add(millis(self.config.metadata_max_age));
                self.metadata_responses += 1;
                self.last_error = None;
                self.update_metadata(now_ms, cluster);
            }
            Err(cause) => {
                self.last_error = Some(Arc::new(ProduceError::NoMetadata { cause: cause.clone() }));
                self.refresh_wanted = true;
                let wait_ms = self.metadata_request.backoff.failed();
                self.metadata_request.not_before_ms = now_ms.saturating_add(wait_ms);
            }
        }
    }

    /// The number of metadata responses received so far.
    #[cfg(feature = "net")]
    pub(crate) fn metadata_responses(&self) -> u64 {
        self.metadata_responses
    }

    /// Applies updated cluster metadata.
    pub fn update_metadata(&mut self, now_ms: u64, cluster: &Cluster) {
        for topic in self.topics.update_metadata(cluster, &self.config, &mut self.random) {
            self.repartition(topic);
        }
        self.queues.retain(|&broker, queue| {
            queue.requests > 0 || !queue.ready.is_empty() || cluster.broker(broker).is_some()
        });
        for slot in self.topics.slots() {
            self.check_partition(now_ms, slot);
        }
    }

    /// Handles the outcome of a request for a producer id.
    pub fn handle_producer_id(
        &mut self,
        now_ms: u64,
        outcome: Result<ProducerIdAndEpoch, ProduceError>,
    ) {
        self.producer_id_request.in_flight = false;
        match outcome {
            Ok(identity) => {
                self.producer_id_request.backoff.succeeded();
                self.identity = Some(identity);
            }
            Err(error) => {
                let wait_ms = self.producer_id_request.backoff.failed();
                self.producer_id_request.not_before_ms = now_ms.saturating_add(wait_ms);
                let again = match &error {
                    ProduceError::NoProducerId { cause } => is_retriable(cause),
                    other => other.disposition() == headwater_client::Disposition::Retriable,
                };
                if !again {
                    // Fail the queued records, but keep the producer open. Later records trigger a new request for a
                    // producer id, because a missing permission may be granted by then.
                    self.fail_all(&error);
                }
                self.last_error = Some(Arc::new(error));
            }
        }
        for slot in self.topics.slots() {
            self.check_partition(now_ms, slot);
        }
    }

    /// Sends all accepted records without lingering. Pass the returned number to [`Producer::is_settled`] to check
    /// whether the flush is complete.
    pub fn flush(&mut self) -> u64 {
        self.skip_linger();
        self.next_serial
    }

    /// Whether every batch with a serial number below `end` has its outcome.
    pub fn is_settled(&self, end: u64) -> bool {
        self.incomplete.first().is_none_or(|&(serial, _)| serial >= end)
    }

    /// Stops accepting records, and sends those already accepted.
    pub fn close(&mut self) {
        self.closed = true;
        self.skip_linger();
    }

    /// Whether the producer was closed.
    pub fn is_closed(&self) -> bool {
        self.closed
    }

    /// Whether the producer was closed and has nothing left to do.
    pub fn is_over(&self) -> bool {
        self.closed && self.incomplete.is_empty()
    }

    /// Closes the producer, fails all pending records, and returns how many it failed.
    pub fn abandon(&mut self) -> u64 {
        self.closed = true;
        self.fail_all(&ProduceError::Closed)
    }

    /// The size of the records that have no outcome yet.
    pub fn used_bytes(&self) -> usize {
        self.used_bytes
    }

    /// The current error from fetching metadata or a producer id, if any.
    pub fn last_error(&self) -> Option<&Arc<ProduceError>> {
        self.last_error.as_ref()
    }

    /// The producer's configuration.
    pub fn config(&self) -> &ProducerConfig {
        &self.config
    }

    /// A topic's partition count. If it is unknown, requests metadata and returns `None`.
    pub fn partitions(&mut self, topic: &str) -> Option<usize> {
        let Some(known) = self.topics.find(topic).and_then(|slot| self.topics.get_mut(slot)) else {
            self.topics.add(topic, self.config.batch_bytes);
            self.new_topic = true;
            return None;
        };
        let count = known.count;
        if count == 0 {
            known.used_ms = IN_USE;
            self.refresh_wanted = true;
        }
        (count > 0).then_some(count)
    }
}

fn index_of(slot: PartitionSlot) -> i32 {
    i32::try_from(slot.partition).unwrap_or(i32::MAX)
}

fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}
