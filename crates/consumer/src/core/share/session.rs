//! The share session with one broker, and the locks that were granted in it.
//!
//! Only one request is in flight at a time, because each carries the next session epoch. Acknowledgements are sent in
//! separate requests, so that their response never waits for records.

use super::action::{Action, Output, batch};
use super::member::Member;
use super::record::{Acknowledgement, ShareRecord};
use super::{Key, acquired};
use crate::core::limits::{SHARE_EMPTY_BACKOFF_MS, SHARE_LOCK_MS, SHARE_WAIT_MIN_MS};
use crate::core::{ConsumerError, Settings, TopicPartition};
use headwater_client::internal::core::Backoff;
use headwater_client::{
    AdminError, Broker, BrokerAddress, CallError, LeaderHint, Refusal, Subject,
};
use headwater_protocol::ApiKey;
use headwater_protocol::messages::share_acknowledge::{
    AcknowledgePartition, AcknowledgeTopic, AcknowledgementBatch, ShareAcknowledgeRequest,
    ShareAcknowledgeResponse,
};
use headwater_protocol::messages::share_fetch::{
    FetchPartition, FetchTopic, ForgottenTopic, NodeEndpoint, PartitionData, ShareFetchRequest,
    ShareFetchResponse,
};
use headwater_protocol::wire::Str;
use headwater_types::{BrokerId, ErrorCode, LeaderEpoch, TopicId};
use std::collections::{BTreeMap, BTreeSet, VecDeque};

const INITIAL_EPOCH: i32 = 0;
const FINAL_EPOCH: i32 = -1;
const RENEW: i8 = Acknowledgement::Renew as i8;

/// The first ShareFetch version that supports lock renewals (KIP-1222) and strict record limits (KIP-1206).
const RENEWAL_FROM: i16 = 2;
const NO_RENEWAL: ConsumerError = ConsumerError::Unsupported {
    feature: "lock renewal and strict record limits",
    needs: "Headwater or Apache Kafka 4.2",
};

#[derive(Debug)]
struct Lock {
    serial: u64,
    /// When the acquisition lock expires. It is measured from the arrival of the response, so the lock has certainly
    /// expired on the broker by then.
    expires_ms: u64,
    renew_ms: u64,
    /// The acknowledgement that is queued for sending.
    acknowledgement: Option<Acknowledgement>,
}

impl Lock {
    fn is_decided(&self) -> bool {
        self.acknowledgement.is_some_and(|it| it != Acknowledgement::Renew)
    }
}

/// The acquired offsets of one partition.
#[derive(Debug)]
struct PartitionLocks {
    source: TopicPartition,
    locks: BTreeMap<i64, Lock>,
    /// Queued acknowledgements for acquired offsets that yielded no record.
    unread: Vec<AcknowledgementBatch>,
}

impl PartitionLocks {
    fn has_acknowledgements(&self) -> bool {
        self.has_decisions() || self.has_renewals()
    }

    fn has_decisions(&self) -> bool {
        !self.unread.is_empty() || self.locks.values().any(Lock::is_decided)
    }

    fn has_renewals(&self) -> bool {
        self.locks.values().any(|lock| lock.acknowledgement == Some(Acknowledgement::Renew))
    }

    /// Drops the acquisition locks for which `has_ended` is true. Acknowledging even one record whose lock has ended
    /// would make the broker reject all acknowledgements of the partition.
    fn drop_ended(&mut self, has_ended: impl Fn(i64, &Lock) -> bool, out: &mut Output) {
        let before = self.locks.len();
        let mut unsent = Vec::new();
        self.locks.retain(|&offset, lock| {
            let has_ended = has_ended(offset, lock);
            if has_ended && let Some(acknowledgement) = lock.acknowledgement {
                append(&mut unsent, offset, acknowledgement as i8);
            }
            !has_ended
        });
        if let Some(offset) = unsent.first().map(|first| first.first_offset) {
            let error = ConsumerError::LockLost { partition: self.source.clone(), offset };
            out.acknowledged(&self.source, unsent, Err(error));
        }
        let lost = before - self.locks.len();
        if lost > 0 {
            out.actions.push_back(Action::LocksLost(self.source.clone(), lost));
        }
    }

    fn take_renewals(&mut self) -> Vec<AcknowledgementBatch> {
        let mut batches = Vec::new();
        for (&offset, lock) in &mut self.locks {
            if lock.acknowledgement.take_if(|it| *it == Acknowledgement::Renew).is_some() {
                append(&mut batches, offset, RENEW);
            }
        }
        batches
    }

    fn take_decisions(&mut self) -> Vec<AcknowledgementBatch> {
        let mut batches = Vec::new();
        self.locks.retain(|&offset, lock| {
            let Some(decision) = lock.acknowledgement.filter(|_| lock.is_decided()) else {
                return true;
            };
            append(&mut batches, offset, decision as i8);
            false
        });
        batches.append(&mut self.unread);
        batches.sort_by_key(|batch| batch.first_offset);
        batches
    }
}

fn append(batches: &mut Vec<AcknowledgementBatch>, offset: i64, kind: i8) {
    match batches.last_mut() {
        Some(last) if last.last_offset + 1 == offset && last.acknowledge_types == [kind] => {
            last.last_offset = offset;
        }
        _ => batches.push(batch(offset, offset, kind)),
    }
}

type SentAcknowledgements = BTreeMap<Key, (TopicPartition, Vec<AcknowledgementBatch>)>;

#[derive(Debug)]
enum InFlight {
    Fetch { records: usize, is_probe: bool },
    Acknowledge { sent: SentAcknowledgements, closes: bool },
}

/// The limits for one fetch.
pub(super) struct FetchLimits {
    pub records: usize,
    pub is_strict: bool,
    /// Whether the broker must respond without waiting, because another broker has records. A long poll here would
    /// reserve part of the application's record limit, which that other broker could fill at once.
    pub is_probe: bool,
    pub wait_ms: i32,
}

#[derive(Debug)]
pub(super) struct Session {
    broker: BrokerId,
    /// The assigned partitions that this broker leads.
    pub wanted: BTreeMap<Key, TopicPartition>,
    /// The partitions that fetches leave out. Their locks stay.
    pub paused: BTreeSet<Key>,
    /// The partitions that the broker has in the session.
    in_session: BTreeMap<Key, TopicPartition>,
    held: BTreeMap<Key, PartitionLocks>,
    epoch: i32,
    in_flight: Option<InFlight>,
    lock_ms: u64,
    /// The time at which this broker last returned records.
    acquired_ms: u64,
    can_renew: bool,
    /// Whether the broker refused the last renewal, as it does with `share.renew.acknowledge.enable=false`.
    is_renewal_refused: bool,
    /// Whether the last fetch brought records.
    pub has_records: bool,
    /// Whether the last request was a fetch.
    has_fetched: bool,
    /// Whether the last ShareAcknowledge request carried lock renewals.
    has_renewed: bool,
    /// No fetch is sent before this time.
    pub resume_ms: u64,
    backoff: Backoff,
}

impl Session {
    pub fn new(broker: BrokerId, settings: &Settings) -> Self {
        Self {
            broker,
            wanted: BTreeMap::new(),
            paused: BTreeSet::new(),
            in_session: BTreeMap::new(),
            held: BTreeMap::new(),
            epoch: INITIAL_EPOCH,
            in_flight: None,
            lock_ms: SHARE_LOCK_MS,
            acquired_ms: 0,
            can_renew: true,
            is_renewal_refused: false,
            has_records: false,
            has_fetched: false,
            has_renewed: false,
            resume_ms: 0,
            backoff: Backoff::new(settings.backoff, settings.seed),
        }
    }

    pub fn is_over(&self) -> bool {
        self.wanted.is_empty() && self.epoch == INITIAL_EPOCH && self.in_flight.is_none()
    }

    pub fn grants_renewals(&self) -> bool {
        self.can_renew && !self.is_renewal_refused
    }

    /// Whether no acknowledgement is queued or in flight.
    pub fn is_settled(&self) -> bool {
        !matches!(self.in_flight, Some(InFlight::Acknowledge { .. }))
            && !self.held.values().any(PartitionLocks::has_acknowledgements)
    }

    /// The number of records that the fetch in flight may return.
    pub fn reserved(&self) -> usize {
        match self.in_flight {
            Some(InFlight::Fetch { records, .. }) => records,
            _ => 0,
        }
    }

    pub fn has_unpaused(&self) -> bool {
        self.wanted.keys().any(|key| !self.paused.contains(key))
    }

    /// Whether a fetch may be sent now. Normally all acknowledgements must complete first. But while the broker has
    /// records, fetches and acknowledgements alternate, so that fetches do not starve.
    pub fn can_fetch(&self, now_ms: u64) -> bool {
        self.in_flight.is_none()
            && self.has_unpaused()
            && self.resume_ms <= now_ms
            && ((self.has_records && !self.has_fetched) || self.is_settled())
    }

    fn lock(&mut self, record: &ShareRecord) -> Option<&mut Lock> {
        let lock = self.held.get_mut(&record.key)?.locks.get_mut(&record.offset())?;
        (lock.serial == record.serial && !lock.is_decided()).then_some(lock)
    }

    pub fn holds(&mut self, now_ms: u64, record: &ShareRecord) -> bool {
        self.lock(record).is_some_and(|lock| lock.expires_ms > now_ms)
    }

    pub fn acknowledge(
        &mut self,
        record: &ShareRecord,
        acknowledgement: Acknowledgement,
    ) -> Result<(), ConsumerError> {
        if acknowledgement == Acknowledgement::Renew && !self.can_renew {
            return Err(NO_RENEWAL);
        }
        self.lock(record).ok_or_else(|| lock_lost(record))?.acknowledgement = Some(acknowledgement);
        Ok(())
    }

    pub fn release_all(&mut self) {
        let locks = self.held.values_mut().flat_map(|held| held.locks.values_mut());
        for lock in locks.filter(|lock| !lock.is_decided()) {
            lock.acknowledgement = Some(Acknowledgement::Release);
        }
    }

    /// Drops expired acquisition locks. If `renews` is set, also renews those that are due, and returns the time of the
    /// next renewal.
    pub fn maintain_locks(&mut self, now_ms: u64, renews: bool, out: &mut Output) -> Option<u64> {
        // Expire no lock while a ShareAcknowledge request is in flight, because it may renew the lock.
        if matches!(self.in_flight, Some(InFlight::Acknowledge { .. })) {
            return None;
        }
        for held in self.held.values_mut() {
            held.drop_ended(|_, lock| lock.expires_ms <= now_ms, out);
        }
        self.held.retain(|_, held| !held.locks.is_empty() || !held.unread.is_empty());
        if !renews || !self.can_renew {
            return None;
        }
        let mut next_ms = u64::MAX;
        for lock in self.held.values_mut().flat_map(|held| held.locks.values_mut()) {
            if lock.renew_ms <= now_ms {
                lock.acknowledgement.get_or_insert(Acknowledgement::Renew);
                lock.renew_ms = renewal_ms(now_ms, self.lock_ms);
            }
            next_ms = next_ms.min(lock.renew_ms);
        }
        Some(next_ms)
    }

    pub fn fetch(
        &mut self,
        now_ms: u64,
        member: &Member,
        settings: &Settings,
        limits: &FetchLimits,
    ) -> ShareFetchRequest {
        let wait_ms = if limits.is_probe || !self.is_settled() {
            0
        } else if self.held.is_empty() {
            limits.wait_ms
        } else {
            // Shorten the long poll while records are unacknowledged, because acknowledgements cannot be sent until it
            // returns. They must arrive before the locks expire, and may unblock a partition at its in-flight limit. So
            // wait only a fraction of the time since records were last acquired.
            let worked_ms = now_ms.saturating_sub(self.acquired_ms);
            let wait_ms = (worked_ms / 4).max(SHARE_WAIT_MIN_MS).min(self.lock_ms / 6);
            limits.wait_ms.min(i32::try_from(wait_ms).unwrap_or(i32::MAX))
        };
        let mut wanted = self.wanted.clone();
        wanted.retain(|key, _| !self.paused.contains(key));
        let topics = by_topic(wanted.keys().map(|&(id, partition_index)| {
            (id, FetchPartition { partition_index, ..Default::default() })
        }));
        let gone =
            by_topic(self.in_session.keys().filter(|&key| !wanted.contains_key(key)).copied());
        self.in_session = wanted;
        self.has_fetched = true;
        self.in_flight =
            Some(InFlight::Fetch { records: limits.records, is_probe: limits.is_probe });
        let max_records = i32::try_from(limits.records).unwrap_or(i32::MAX);
        let topic =
            |(topic_id, partitions)| FetchTopic { topic_id, partitions, ..Default::default() };
        let forgotten =
            |(topic_id, partitions)| ForgottenTopic { topic_id, partitions, ..Default::default() };
        ShareFetchRequest {
            group_id: Some(member.group.clone()),
            member_id: Some(member.id.clone()),
            share_session_epoch: self.epoch,
            max_wait_ms: wait_ms,
            min_bytes: settings.fetch_min_bytes,
            max_bytes: settings.fetch_max_bytes,
            max_records,
            batch_size: max_records,
            share_acquire_mode: i8::from(limits.is_strict),
            topics: topics.into_iter().map(topic).collect(),
            forgotten_topics_data: gone.into_iter().map(forgotten).collect(),
            ..Default::default()
        }
    }

    /// Builds the request for the queued acknowledgements. It also closes a session that is no longer needed.
    pub fn acknowledgements(&mut self, member: &Member) -> Option<ShareAcknowledgeRequest> {
        if self.in_flight.is_some() || self.epoch == INITIAL_EPOCH {
            return None;
        }
        let closes = self.wanted.is_empty()
            && self.held.values().all(|held| held.locks.values().all(Lock::is_decided));
        if !closes && self.is_settled() {
            return None;
        }
        // Send lock renewals and other acknowledgements in separate, alternating requests. A group may forbid renewals,
        // and a rejected renewal would fail all of that partition's acknowledgements in the request.
        let is_renew_ack = self.held.values().any(PartitionLocks::has_renewals)
            && !(self.has_renewed && self.held.values().any(PartitionLocks::has_decisions));
        let mut sent = SentAcknowledgements::new();
        for (&key, held) in &mut self.held {
            let batches = if is_renew_ack { held.take_renewals() } else { held.take_decisions() };
            if !batches.is_empty() {
                sent.insert(key, (held.source.clone(), batches));
            }
        }
        let topics = by_topic(sent.iter().map(|(&(id, partition_index), (_, batches))| {
            let acknowledgement_batches = batches.clone();
            let partition = AcknowledgePartition {
                partition_index,
                acknowledgement_batches,
                ..Default::default()
            };
            (id, partition)
        }));
        (self.has_fetched, self.has_renewed) = (false, is_renew_ack);
        self.in_flight = Some(InFlight::Acknowledge { sent, closes });
        let topic = |(topic_id, partitions)| AcknowledgeTopic {
            topic_id,
            partitions,
            ..Default::default()
        };
        Some(ShareAcknowledgeRequest {
            group_id: Some(member.group.clone()),
            member_id: Some(member.id.clone()),
            share_session_epoch: if closes { FINAL_EPOCH } else { self.epoch },
            is_renew_ack,
            topics: topics.into_iter().map(topic).collect(),
            ..Default::default()
        })
    }

    pub fn handle_fetch_response(
        &mut self,
        now_ms: u64,
        serial: u64,
        outcome: Result<(i16, ShareFetchResponse), CallError>,
        records: &mut VecDeque<ShareRecord>,
        out: &mut Output,
    ) {
        let Some(InFlight::Fetch { is_probe, .. }) = self.in_flight.take() else { return };
        let (version, response) = match outcome {
            Ok(answer) => answer,
            Err(error) => return self.fail(now_ms, error.into(), out),
        };
        let message = response.error_message.as_ref();
        if let Err(error) = self.check(ApiKey::ShareFetch, None, response.error_code, message) {
            return self.fail(now_ms, error, out);
        }
        self.advance(response.acquisition_lock_timeout_ms);
        if version < RENEWAL_FROM && self.can_renew {
            out.warn(NO_RENEWAL);
        }
        self.can_renew = version >= RENEWAL_FROM;
        self.has_records = false;
        let mut has_failed = false;
        for topic in response.responses {
            for data in topic.partitions {
                let key = (topic.topic_id, data.partition_index);
                let Some(source) = self.in_session.get(&key).cloned() else { continue };
                let (code, message) = (data.error_code, data.error_message.as_ref());
                if let Err(error) = self.check(ApiKey::ShareFetch, Some(&source), code, message) {
                    has_failed = true;
                    let leader = hint(&source, &data, &response.node_endpoints);
                    out.actions.extend(leader.map(Action::Learn));
                    self.handle_refusal(key, code, out);
                    if is_transient(code) { out.warn(error) } else { out.handle_failure(error) }
                } else if !data.acquired_records.is_empty() {
                    (self.has_records, self.acquired_ms) = (true, now_ms);
                    self.acquire(now_ms, serial, (key, source), data, records, out);
                }
            }
        }
        if has_failed && !self.has_records {
            self.resume_ms = now_ms.saturating_add(self.backoff.failed());
            return;
        }
        self.backoff.succeeded();
        // Update `resume_ms` even without a backoff, because the broker with the oldest value gets the next fetch.
        let rest_ms = if is_probe && !self.has_records { SHARE_EMPTY_BACKOFF_MS } else { 0 };
        self.resume_ms = now_ms.saturating_add(rest_ms);
    }

    fn acquire(
        &mut self,
        now_ms: u64,
        serial: u64,
        (key, source): (Key, TopicPartition),
        data: PartitionData,
        records: &mut VecDeque<ShareRecord>,
        out: &mut Output,
    ) {
        let ranges = data.acquired_records;
        let read = acquired::read(&source, data.records.into_memory().unwrap_or_default(), &ranges);
        let new = || PartitionLocks { source, locks: BTreeMap::new(), unread: Vec::new() };
        let held = self.held.entry(key).or_insert_with(new);
        // The broker redelivers an offset only after its lock has ended, so drop the old lock.
        let is_acquired =
            |at: i64| ranges.iter().any(|it| (it.first_offset..=it.last_offset).contains(&at));
        held.drop_ended(|offset, _| is_acquired(offset), out);
        held.unread.extend(read.unread);
        let expires_ms = now_ms.saturating_add(self.lock_ms);
        let renew_ms = renewal_ms(now_ms, self.lock_ms);
        for (record, delivery_count) in read.records {
            let lock = Lock { serial, expires_ms, renew_ms, acknowledgement: None };
            held.locks.insert(record.offset(), lock);
            let broker = self.broker;
            records.push_back(ShareRecord { record, delivery_count, broker, key, serial });
        }
        if let Some(error) = read.decode_error {
            out.report_error(error.clone());
            out.warn(error);
        }
    }

    pub fn handle_acknowledge_response(
        &mut self,
        now_ms: u64,
        outcome: Result<ShareAcknowledgeResponse, CallError>,
        out: &mut Output,
    ) {
        const API: ApiKey = ApiKey::ShareAcknowledge;
        let outcome = outcome.map_err(ConsumerError::from).and_then(|response| {
            self.check(API, None, response.error_code, response.error_message.as_ref())?;
            Ok(response)
        });
        let response = match outcome {
            Ok(response) => response,
            Err(error) => return self.fail(now_ms, error, out),
        };
        let Some(InFlight::Acknowledge { sent, closes }) = self.in_flight.take() else { return };
        self.advance(response.acquisition_lock_timeout_ms);
        let mut answers = BTreeMap::new();
        for topic in &response.responses {
            for data in &topic.partitions {
                let answer = (data.error_code, data.error_message.as_ref());
                answers.insert((topic.topic_id, data.partition_index), answer);
            }
        }
        let left_out = Str::from_static("the answer leaves the partition out");
        for (key, (source, batches)) in sent {
            let unanswered = (ErrorCode::UnknownServerError.code(), Some(&left_out));
            let (code, message) = answers.get(&key).copied().unwrap_or(unanswered);
            let outcome = self.check(API, Some(&source), code, message);
            if batches.iter().any(is_renewal) {
                self.is_renewal_refused = code == ErrorCode::InvalidRecordState.code();
            }
            if outcome.is_err() {
                self.handle_refusal(key, code, out);
            } else if let Some(held) = self.held.get_mut(&key) {
                for renewed in batches.iter().filter(|batch| is_renewal(batch)) {
                    for (_, lock) in
                        held.locks.range_mut(renewed.first_offset..=renewed.last_offset)
                    {
                        lock.expires_ms = now_ms.saturating_add(self.lock_ms);
                    }
                }
            }
            out.acknowledged(&source, batches, outcome);
        }
        if closes {
            self.end(&ConsumerError::Closed, out);
        }
    }

    fn advance(&mut self, lock_ms: i32) {
        self.epoch = self.epoch.checked_add(1).unwrap_or(1);
        if let Ok(lock_ms @ 1..) = u64::try_from(lock_ms) {
            self.lock_ms = lock_ms;
        }
    }

    /// Handles the broker's error code for one partition.
    fn handle_refusal(&mut self, key: Key, code: i16, out: &mut Output) {
        if !has_moved(code) {
            return;
        }
        out.needs_metadata = true;
        // Drop the partition's locks, because they existed only in the old leader's memory.
        if let Some(mut held) = self.held.remove(&key) {
            held.drop_ended(|_, _| true, out);
        }
    }

    /// Handles the failure of a whole request. The broker's session epoch is now unknown, so the next fetch opens a new
    /// session.
    fn fail(&mut self, now_ms: u64, error: ConsumerError, out: &mut Output) {
        self.end(&error, out);
        self.resume_ms = now_ms.saturating_add(self.backoff.failed());
        out.needs_metadata = true;
        let is_transient = match &error {
            ConsumerError::Refused(refusal) => is_transient(refusal.code),
            // The broker has left the cluster, and a metadata refresh will show its partitions' new leaders.
            ConsumerError::Call(AdminError::Call(CallError::Unroutable(_))) => true,
            _ => false,
        };
        if is_transient { out.warn(error) } else { out.handle_failure(error) }
    }

    /// Forgets the session and its locks. Unanswered acknowledgements fail with the error.
    pub fn end(&mut self, error: &ConsumerError, out: &mut Output) {
        if let Some(InFlight::Acknowledge { sent, .. }) = self.in_flight.take() {
            for (source, batches) in sent.into_values() {
                out.acknowledged(&source, batches, Err(error.clone()));
            }
        }
        for mut held in std::mem::take(&mut self.held).into_values() {
            held.drop_ended(|_, _| true, out);
        }
        self.in_session.clear();
        (self.epoch, self.has_records) = (INITIAL_EPOCH, false);
    }

    fn check(
        &self,
        api: ApiKey,
        source: Option<&TopicPartition>,
        code: i16,
        message: Option<&Str>,
    ) -> Result<(), ConsumerError> {
        let subject = || match source {
            Some(at) => Subject::Partition { topic: at.topic.to_string(), partition: at.partition },
            None => Subject::Request,
        };
        let message = message.map(|message| &**message);
        let Some(mut refusal) = Refusal::from_code(api, subject, code, message) else {
            return Ok(());
        };
        refusal.broker = Some(Broker { id: Some(self.broker), address: String::new() });
        Err(refusal.into())
    }
}

pub(super) fn lock_lost(record: &ShareRecord) -> ConsumerError {
    ConsumerError::LockLost { partition: record.source().clone(), offset: record.offset() }
}

/// The time at which to renew a lock: after a third of its duration, which leaves time for a second attempt.
fn renewal_ms(now_ms: u64, lock_ms: u64) -> u64 {
    now_ms.saturating_add(lock_ms.div_ceil(3))
}

fn is_renewal(batch: &AcknowledgementBatch) -> bool {
    batch.acknowledge_types == [RENEW]
}

fn has_moved(code: i16) -> bool {
    matches!(
        ErrorCode::from_code(code),
        Some(
            ErrorCode::NotLeaderOrFollower
                | ErrorCode::FencedLeaderEpoch
                | ErrorCode::UnknownLeaderEpoch
                | ErrorCode::LeaderNotAvailable
                | ErrorCode::KafkaStorageError
                | ErrorCode::UnknownTopicOrPartition
                | ErrorCode::UnknownTopicId
                | ErrorCode::InconsistentTopicId
        )
    )
}

/// Whether a fetch that failed with this error code may succeed later. This includes codes that are not normally
/// retriable.
fn is_transient(code: i16) -> bool {
    has_moved(code)
        || matches!(
            ErrorCode::from_code(code),
            Some(ErrorCode::UnknownServerError | ErrorCode::FencedStateEpoch)
        )
}

fn by_topic<T>(items: impl Iterator<Item = (TopicId, T)>) -> BTreeMap<TopicId, Vec<T>> {
    let mut topics: BTreeMap<TopicId, Vec<T>> = BTreeMap::new();
    items.for_each(|(id, item)| topics.entry(id).or_default().push(item));
    topics
}

fn hint(at: &TopicPartition, data: &PartitionData, nodes: &[NodeEndpoint]) -> Option<LeaderHint> {
    // Require a matching entry in `nodes`. The fields of `current_leader` default to 0, so they alone do not show
    // whether the broker sent a leader hint.
    let node = nodes.iter().find(|node| node.node_id == data.current_leader.leader_id)?;
    let leader = BrokerId(node.node_id);
    let address = BrokerAddress {
        id: leader,
        host: node.host.to_string(),
        port: u16::try_from(node.port).ok()?,
        rack: node.rack.as_ref().map(|rack| rack.to_string()),
    };
    Some(LeaderHint {
        topic: at.topic.to_string(),
        partition: at.partition,
        leader,
        epoch: LeaderEpoch(data.current_leader.leader_epoch),
        address: Some(address),
    })
}
