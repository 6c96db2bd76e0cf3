//! The producer's state and its steps.
//!
//! Partitions that have something to do at a certain time stand in an agenda; those whose batch may
//! go stand in the list of their leader, which serves them in turn. So a step costs what has
//! happened, not what there is.

mod recreated;
mod serve;
mod settle;
mod transaction;

pub use transaction::TransactionProtocol;

use super::batch::Content;
use super::config::ProducerConfig;
use super::dispatch::Dispatch;
use super::error::ProduceError;
use super::partition::Rules;
use super::record::{Record, Written};
use super::spare::Spare;
use super::topics::{Chooser, IN_USE, Place, Topics};
use super::verdict::{Answered, Attempt, Verdict, may_help_to_try_again, without_answer};
use headwater_client::core::{Backoff, Broker, CallError, Cluster, LeaderHint};
use headwater_protocol::messages::produce::ProduceResponse;
use headwater_protocol::records::{HEADER_BYTES, NewRecord};
use headwater_types::{BrokerId, ProducerEpoch, ProducerId, SplitMix64};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;
use transaction::Transaction;

/// Who an idempotent producer is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Identity {
    /// Its id.
    pub id: ProducerId,
    /// The id's epoch.
    pub epoch: ProducerEpoch,
}

impl Identity {
    /// The same id with the next epoch; `None` once there is none.
    pub(super) fn next(self) -> Option<Self> {
        Some(Self { epoch: ProducerEpoch(self.epoch.0.checked_add(1)?), ..self })
    }
}

/// What [`Producer::push`] needs when a record begins a batch.
#[derive(Debug)]
pub struct Opening<T> {
    /// Whom the outcome of the batch is told.
    pub token: T,
    /// The time, on the clock of [`Producer::poll`].
    pub now_ms: u64,
}

/// A record that was taken.
#[derive(Debug)]
pub struct Accepted<T> {
    /// The token of its batch.
    pub token: T,
    /// Its number among the records of the token.
    pub index: u32,
    /// Whether there may be something to do: call [`Producer::poll`].
    pub poll: bool,
}

/// Why a record was not taken.
#[derive(Debug, PartialEq)]
pub enum Refused {
    /// Not yet: as much waits for acknowledgements as the settings allow.
    Full,
    /// Not yet: the topic's partitions are not known; they are asked for.
    NotKnown {
        /// The code of the last answer about the topic, if it was an error.
        problem: Option<i16>,
        /// Answers about topics so far: whoever waits can tell whether the problem is news.
        answers: u64,
    },
    /// Never.
    Error(ProduceError),
}

/// What is to be done.
#[derive(Debug)]
pub enum Action<T> {
    /// Send it and hand it back by [`Producer::answered`]. Requests for one broker must arrive in
    /// this order.
    Send(Dispatch),
    /// Ask for the metadata of these topics, then call [`Producer::refreshed`].
    Refresh(Vec<String>),
    /// Ask any broker for a producer id, then call [`Producer::identified`].
    Identify,
    /// A newer leader is known: tell whoever keeps the cluster, then call [`Producer::learned`].
    Hint(LeaderHint),
    /// Tell what became of records.
    Settle {
        /// The token of their batch.
        token: T,
        /// Which of its records.
        records: Range<u32>,
        /// Where they are, or why nowhere.
        outcome: Result<Written, ProduceError>,
    },
}

/// What came of a [`Dispatch`].
#[derive(Debug)]
pub enum Answer {
    /// The broker answered.
    Response(Broker, ProduceResponse),
    /// It was handed over to a broker that does not answer (acks=0).
    Unanswered {
        /// Whether the broker has hung up since: it does so when something is wrong with a request.
        hung_up: bool,
    },
    /// It did not leave: there is no connection.
    NotSent(CallError),
    /// No answer came.
    Failed(CallError),
}

/// Partitions that wait for one broker.
#[derive(Debug, Default)]
struct Lane {
    ready: VecDeque<Place>,
    requests: usize,
}

/// Something that any broker may be asked, one request at a time.
#[derive(Debug)]
struct Question {
    under_way: bool,
    not_before_ms: u64,
    backoff: Backoff,
}

/// A producer. `T` finds whoever waits for a batch: a shared cell in the shell, a number in
/// simulation.
#[derive(Debug)]
pub struct Producer<T> {
    config: ProducerConfig,
    rules: Rules,
    random: SplitMix64,
    topics: Topics<T>,
    lanes: BTreeMap<BrokerId, Lane>,
    /// When a partition is to be looked at; each stands here once at most.
    agenda: BTreeSet<(u64, Place)>,
    identity: Option<Identity>,
    /// The open transaction of a transactional producer.
    transaction: Option<Transaction>,
    identifying: Question,
    refreshing: Question,
    /// Metadata is needed before its time.
    refresh_wanted: bool,
    /// A topic was never asked about: that does not wait.
    new_topic: bool,
    /// When metadata is asked for without need.
    refresh_due_ms: u64,
    /// Bytes of records that are not settled.
    used_bytes: usize,
    /// Batches that are not settled.
    unsettled: BTreeSet<(u64, u32)>,
    next_serial: u64,
    /// Answers about topics so far.
    answers: u64,
    /// Why the cluster cannot be asked, or gives no producer id.
    trouble: Option<Arc<ProduceError>>,
    closed: bool,
    spare: Spare,
    actions: Vec<Action<T>>,
}

impl<T: Clone> Producer<T> {
    /// A producer that has sent nothing. `seed` decides what is left to chance.
    pub fn new(mut config: ProducerConfig, seed: u64) -> Self {
        config.batch_bytes = config.batch_bytes.min(config.request_bytes_max);
        let mut random = SplitMix64::new(seed);
        let mut question = || Question {
            under_way: false,
            not_before_ms: 0,
            backoff: Backoff::new(config.backoff, random.draw()),
        };
        Self {
            identifying: question(),
            refreshing: question(),
            rules: Rules {
                linger_ms: millis(config.linger),
                hurried: 0,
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
            lanes: BTreeMap::new(),
            agenda: BTreeSet::new(),
            identity: None,
            transaction: None,
            refresh_wanted: false,
            new_topic: false,
            refresh_due_ms: u64::MAX,
            used_bytes: 0,
            unsettled: BTreeSet::new(),
            next_serial: 0,
            answers: 0,
            trouble: None,
            closed: false,
            spare: Spare::default(),
            actions: Vec::new(),
            config,
        }
    }

    /// Takes a record: its bytes are written into the batch that its partition collects. `now_ms` is
    /// the time since 1970, for records without one; `open` is called when the record begins a
    /// batch.
    ///
    /// # Errors
    /// Why it was not taken; nothing has changed then, but that an unknown topic is asked about.
    pub fn push(
        &mut self,
        record: &Record<'_>,
        now_ms: i64,
        open: impl FnOnce() -> Opening<T>,
    ) -> Result<Accepted<T>, Refused> {
        let (place, bytes) = self.admit(record)?;
        if self.used_bytes + bytes > self.config.buffer_bytes {
            if self.lanes.values().all(|lane| lane.requests == 0) {
                // No answer will make room: what lingers must go.
                self.hurry();
            }
            return Err(Refused::Full);
        }
        let Some(topic) = self.topics.get_mut(place) else { return Err(Refused::Full) };
        let chooser = Chooser { config: &self.config, random: &mut self.random };
        let index = match topic.choose(record, bytes, chooser) {
            Ok(index) => index,
            Err(partition) if topic.lacks(partition, self.answers) => {
                let (topic, partitions) = (topic.name.to_string(), topic.count);
                let error = ProduceError::UnknownPartition { topic, partition, partitions };
                return Err(Refused::Error(error));
            }
            // It may have been added a moment ago.
            Err(_) => {
                self.refresh_wanted = true;
                return Err(Refused::NotKnown { problem: None, answers: self.answers });
            }
        };
        let batch_bytes = topic.batch_bytes;
        let Some(partition) = topic.partitions.get_mut(index) else { return Err(Refused::Full) };
        let place = Place { topic: place, partition: index };
        let mut look_ms = None;
        if !partition.has_room(bytes, batch_bytes) {
            let Opening { token, now_ms } = open();
            // The one before is full: it may go at once.
            let due_ms = if partition.close_last() { 0 } else { self.rules.linger_ms };
            let key = (self.next_serial, 0);
            self.next_serial += 1;
            let buffer = self.spare.take(partition.wanted_bytes(bytes));
            partition.open(key, token, now_ms, buffer, &self.rules);
            if let Some(transaction) = &mut self.transaction {
                partition.awaits_coordinator |= transaction.join(place);
            }
            topic.used_ms = now_ms;
            self.unsettled.insert(key);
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
            // Records are smaller than a request, and that is smaller than any batch can be.
            Err(cause) => {
                let (topic, partition) = (record.topic.to_owned(), index_of(place));
                return Err(Refused::Error(ProduceError::Batch { topic, partition, cause }));
            }
        }
        if record.partition.is_some() {
            batch.pin(index);
        }
        if let Some(at_ms) = look_ms {
            self.remind(place, at_ms);
        }
        Ok(Accepted { token, index, poll: look_ms.is_some() })
    }

    /// Why a record is not taken while others wait for room, who came before it: it could fill the
    /// little room that a larger one of theirs would never find. An unknown topic is asked about
    /// meanwhile.
    pub fn stand_back(&mut self, record: &Record<'_>) -> Refused {
        self.admit(record).err().unwrap_or(Refused::Full)
    }

    /// The place of a record's topic, and how many bytes the record takes at most.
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
        let Some(place) = self.topics.find(record.topic) else {
            self.topics.add(record.topic, self.config.batch_bytes);
            self.new_topic = true;
            return Err(Refused::NotKnown { problem: None, answers: self.answers });
        };
        match self.topics.get_mut(place) {
            Some(topic) if topic.count == 0 => {
                topic.used_ms = IN_USE;
                self.refresh_wanted = true;
                Err(Refused::NotKnown { problem: topic.problem, answers: self.answers })
            }
            Some(_) | None => Ok((place, bytes)),
        }
    }

    /// Decides what is to be done now, and says when to come again at the latest.
    pub fn poll(&mut self, now_ms: u64, actions: &mut Vec<Action<T>>) -> u64 {
        while let Some(&(at_ms, place)) = self.agenda.first()
            && at_ms <= now_ms
        {
            self.agenda.pop_first();
            if let Some(partition) = self.topics.partition_mut(place) {
                partition.reminder_ms = None;
            }
            self.look(now_ms, place);
        }
        let waiting: Vec<BrokerId> = self
            .lanes
            .iter()
            .filter(|(_, lane)| !lane.ready.is_empty())
            .map(|(&broker, _)| broker)
            .collect();
        for broker in waiting {
            self.serve(now_ms, broker);
        }
        self.note_failed_batches();
        let tidy_ms = self.spare.tidy(now_ms, self.unsettled.is_empty());
        let question_ms = self.ask(now_ms);
        actions.append(&mut self.actions);
        self.agenda.first().map_or(u64::MAX, |&(at_ms, _)| at_ms).min(question_ms).min(tidy_ms)
    }

    /// A dispatch is back.
    pub fn answered(&mut self, now_ms: u64, dispatch: Dispatch, answer: Answer) {
        if let Some(lane) = self.lanes.get_mut(&dispatch.broker) {
            lane.requests = lane.requests.saturating_sub(1);
        }
        let mut answered = match answer {
            Answer::Response(broker, response) => Ok(Answered::new(broker, response)),
            Answer::Unanswered { hung_up } => {
                self.refresh_wanted |= hung_up;
                Err(None)
            }
            Answer::NotSent(error) => Err(Some((error, Attempt::None))),
            Answer::Failed(error) => Err(Some((error, Attempt::Made))),
        };
        for mut sent in dispatch.batches {
            let (verdict, hint) = match (&sent.content, &mut answered) {
                (Content::Broken(cause), _) => {
                    let (topic, partition) = (sent.topic.to_string(), sent.partition);
                    let error = ProduceError::Batch { topic, partition, cause: cause.clone() };
                    (Verdict::final_error(error), None)
                }
                (_, Ok(answered)) => answered.judge(&sent),
                (_, Err(Some((error, attempt)))) => (without_answer(&sent, error, *attempt), None),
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
            let content = std::mem::replace(&mut sent.content, Content::Away);
            self.settle(now_ms, &sent, content, verdict);
            self.look(now_ms, sent.place);
        }
    }

    /// Metadata was asked for: `cluster` is what is known now.
    pub fn refreshed(&mut self, now_ms: u64, outcome: Result<&Cluster, &CallError>) {
        self.refreshing.under_way = false;
        match outcome {
            Ok(cluster) => {
                self.refreshing.backoff.succeeded();
                self.refreshing.not_before_ms =
                    now_ms.saturating_add(self.config.backoff.initial_ms);
                self.refresh_due_ms = now_ms.saturating_add(millis(self.config.metadata_max_age));
                self.answers += 1;
                self.trouble = None;
                self.learned(now_ms, cluster);
            }
            Err(cause) => {
                self.trouble = Some(Arc::new(ProduceError::NoMetadata { cause: cause.clone() }));
                self.refresh_wanted = true;
                let wait_ms = self.refreshing.backoff.failed();
                self.refreshing.not_before_ms = now_ms.saturating_add(wait_ms);
            }
        }
    }

    /// How often the cluster has answered a request for metadata.
    #[cfg(feature = "net")]
    pub(crate) fn answers(&self) -> u64 {
        self.answers
    }

    /// More is known of the cluster.
    pub fn learned(&mut self, now_ms: u64, cluster: &Cluster) {
        for topic in self.topics.learn(cluster, self.config.backoff, &mut self.random) {
            self.repartition(topic);
        }
        self.lanes.retain(|&broker, lane| {
            lane.requests > 0 || !lane.ready.is_empty() || cluster.broker(broker).is_some()
        });
        for place in self.topics.places() {
            self.look(now_ms, place);
        }
    }

    /// A producer id was asked for.
    pub fn identified(&mut self, now_ms: u64, outcome: Result<Identity, ProduceError>) {
        self.identifying.under_way = false;
        match outcome {
            Ok(identity) => {
                self.identifying.backoff.succeeded();
                self.identity = Some(identity);
            }
            Err(error) => {
                let wait_ms = self.identifying.backoff.failed();
                self.identifying.not_before_ms = now_ms.saturating_add(wait_ms);
                let again = match &error {
                    ProduceError::NoProducerId { cause } => may_help_to_try_again(cause),
                    other => other.disposition() == headwater_client::core::Disposition::Retriable,
                };
                if !again {
                    // Later records ask anew: permissions can be given meanwhile.
                    self.give_up(&error);
                }
                self.trouble = Some(Arc::new(error));
            }
        }
        for place in self.topics.places() {
            self.look(now_ms, place);
        }
    }

    /// Has everything sent that was taken so far. It is settled once [`Producer::is_settled`] says
    /// so of the number returned.
    pub fn flush(&mut self) -> u64 {
        self.hurry();
        self.next_serial
    }

    /// Whether every batch before this number is settled.
    pub fn is_settled(&self, end: u64) -> bool {
        self.unsettled.first().is_none_or(|&(serial, _)| serial >= end)
    }

    /// Takes no more records; what was taken is sent.
    pub fn close(&mut self) {
        self.closed = true;
        self.hurry();
    }

    /// Whether the producer was closed.
    pub fn is_closed(&self) -> bool {
        self.closed
    }

    /// Whether the producer was closed and has nothing left to do.
    pub fn is_over(&self) -> bool {
        self.closed && self.unsettled.is_empty()
    }

    /// Closes the producer and gives up what is not settled; says how many records that were.
    pub fn abandon(&mut self) -> u64 {
        self.closed = true;
        self.give_up(&ProduceError::Closed)
    }

    /// Bytes of records that are not settled.
    pub fn used_bytes(&self) -> usize {
        self.used_bytes
    }

    /// Why the cluster cannot be asked at the moment, if so.
    pub fn trouble(&self) -> Option<&Arc<ProduceError>> {
        self.trouble.as_ref()
    }

    /// How the producer was set up.
    pub fn config(&self) -> &ProducerConfig {
        &self.config
    }

    /// The partitions of a topic, if it is known; it is asked about if not.
    pub fn partitions(&mut self, topic: &str) -> Option<usize> {
        let Some(known) = self.topics.find(topic).and_then(|place| self.topics.get_mut(place))
        else {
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

fn index_of(place: Place) -> i32 {
    i32::try_from(place.partition).unwrap_or(i32::MAX)
}

fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}
