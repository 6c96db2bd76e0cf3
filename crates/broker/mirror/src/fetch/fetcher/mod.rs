//! The core of one mirror's fetcher. It has no connection and no clock, and accesses the logs through [`Logs`].
//!
//! This file applies metadata changes from both clusters. `requests.rs` chooses the next request to a leader, and
//! `responses.rs` handles the response. `validation.rs` has the steps that follow a lost connection. Ids belong to the
//! local cluster unless their name says otherwise.

mod requests;
mod responses;
#[cfg(test)]
mod tests;
mod validation;

use crate::epochs::{EPOCH_HEADROOM, needed_epoch};
use crate::missed::{Missed, PARTITIONS_PER_COMMAND_MAX};
use bytes::Bytes;
use headwater_client::Cluster;
use headwater_consumer::internal::Session;
use headwater_metadata::extension::{MirrorChange, MirrorTopic};
use headwater_node::{LastBatch, MirrorError, MirrorFetchData, MirrorPosition};
use headwater_protocol::messages::fetch::{FetchRequest, FetchResponse};
use headwater_protocol::messages::list_offsets::{ListOffsetsRequest, ListOffsetsResponse};
use headwater_protocol::messages::offset_for_leader_epoch::{
    OffsetForLeaderEpochRequest, OffsetForLeaderEpochResponse,
};
use headwater_security::acl::derived::{deleted_rows_of, topic_of_dead_letters};
use headwater_types::mirrors::DELETED_AT_SOURCE;
use headwater_types::{
    BrokerId, EndOffset, ErrorCode, LeaderEpoch, Offset, PartitionIndex, TopicId, TopicPartition,
};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;
use validation::Validation;

/// How long a fetch waits for records. This also bounds how long a change to the fetched partitions takes to apply.
const WAIT_MS_MAX: u64 = 500;
pub(super) const WAIT_MAX: Duration = Duration::from_millis(WAIT_MS_MAX);
/// The shortest `max_wait_ms` of a fetch. It is used when another partition will soon need a request to the same
/// leader.
const WAIT_MS_MIN: u64 = 10;
/// A partition's backoff after its first error. It doubles with each further error.
const BACKOFF_MS_FIRST: u64 = 50;
const BACKOFF_MS_MAX: u64 = 5_000;
/// After this many consecutive errors, the problem is reported to the operator.
const QUIET_ERRORS_MAX: u32 = 5;
/// How many consecutive responses from the source must show a missing topic, a truncation or a stale epoch
/// before the fetcher acts on it.
const CONFIRMATIONS: u32 = 3;
/// A topic counts as deleted only after it has been missing from the source for this long and in `CONFIRMATIONS`
/// responses, because a source broker's metadata may lag.
const MISSING_MS_MIN: u64 = 5_000;
/// How long a partition is fetched from a preferred read replica before its leader is asked again.
const READ_REPLICA_MS: u64 = 10_000;
/// The maximum number of partitions that one command to the controller changes, unless a single topic has more.
const CHANGED_PARTITIONS_MAX: usize = 5_000;

/// The fetcher's access to the local partition logs that it copies into.
pub(super) trait Logs {
    fn position(&mut self, key: TopicPartition) -> Option<MirrorPosition>;
    /// The log start that clients see. Unlike a position's, it always includes tiered storage.
    fn start(&self, key: TopicPartition) -> Option<Offset>;
    fn append(
        &mut self,
        key: TopicPartition,
        at: &MirrorPosition,
        fetched: MirrorFetchData,
    ) -> Result<MirrorPosition, MirrorError>;
    /// Deletes all local records, and restarts the log at the source's `start`. `is_confirmed` says that the source is
    /// known to have had those records.
    fn skip(
        &mut self,
        key: TopicPartition,
        at: &MirrorPosition,
        start: Offset,
        is_confirmed: bool,
    ) -> Result<(), MirrorError>;
    /// Compares the source's `records` for our last offset with our last batch. `None` if they have no such batch.
    fn compare_end(
        &self,
        key: TopicPartition,
        at: &MirrorPosition,
        records: Bytes,
    ) -> Result<Option<LastBatch>, MirrorError>;
    /// Whether all local batches from offset `from` on are placeholders, which are empty batches that fill the source's
    /// offset gaps.
    fn is_gap(&self, key: TopicPartition, from: EndOffset) -> bool;
}

/// A topic with partitions that this broker must fetch.
pub(super) struct AssignedTopic {
    pub id: TopicId,
    pub name: String,
    pub source_id: TopicId,
    pub partition_count: usize,
    /// The partitions that this broker leads and must fetch, each with its leader epoch in the local cluster.
    pub led: Vec<(PartitionIndex, LeaderEpoch)>,
}

pub(super) enum Next {
    Send(Call, InFlightCall),
    /// There is nothing to send for this many ms.
    Wait(u64),
}

#[derive(Debug)]
pub(super) enum Call {
    /// A Fetch request and its version.
    Fetch(Box<FetchRequest>, i16),
    Epochs(OffsetForLeaderEpochRequest),
    /// ListOffsets requests for the source's earliest and latest offsets. Two are needed, because one request cannot
    /// name a partition twice.
    Range {
        earliest: ListOffsetsRequest,
        latest: ListOffsetsRequest,
    },
}

pub(super) enum CallResponse {
    Fetch(FetchResponse),
    Epochs(OffsetForLeaderEpochResponse),
    Range { earliest: ListOffsetsResponse, latest: ListOffsetsResponse },
}

/// An in-flight call, with each partition's log position and source leader at the time it was sent.
pub(super) struct InFlightCall {
    kind: CallKind,
    broker: BrokerId,
    /// Whether the call is an incremental fetch, whose response leaves out unchanged partitions.
    is_incremental: bool,
    /// The size limit of a fetch's response.
    bytes_max: usize,
    partitions: BTreeMap<TopicPartition, (MirrorPosition, Leader)>,
}

/// The kind of request that a partition must send to the source next. Partitions that need the same kind share one
/// request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum CallKind {
    Records,
    /// A fetch of the last offset that we have, to compare its batch with ours.
    LastBatch,
    EpochEnd,
    Range,
}

/// A partition's leader at the source.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Leader {
    id: BrokerId,
    epoch: LeaderEpoch,
}

struct Topic {
    name: Arc<str>,
    source_id: TopicId,
    partition_count: usize,
    /// How many consecutive Metadata responses lacked the topic or some of its partitions, and since when.
    missing: Option<(u32, u64)>,
    /// A failure that is not yet recorded in our metadata.
    failure: Option<String>,
}

/// A partition's offsets at the source.
#[derive(Clone, Copy, Debug)]
struct SourceOffsets {
    start: Offset,
    end: EndOffset,
}

/// The fetch session with one broker of the source (KIP-227).
#[derive(Default)]
struct SourceSession {
    requests: Session,
    /// The offsets that the broker last reported in this session. They still hold for a partition that a response
    /// leaves out.
    reported: BTreeMap<TopicPartition, SourceOffsets>,
}

#[derive(Default)]
struct Partition {
    our_epoch: LeaderEpoch,
    leader: Option<Leader>,
    /// Whether fetching waits for the next refresh of the source's metadata.
    awaits_metadata: bool,
    not_before_ms: u64,
    /// Errors since the last good fetch.
    errors: u32,
    problem: Option<String>,
    last_fetch_ms: u64,
    /// The sequence number of the last request that included this partition.
    requested_seq: u64,
    /// The follower that the source's leader prefers for our fetches (KIP-392), and when that preference expires.
    read_replica: Option<(BrokerId, u64)>,
    /// The local log end offsets before the last two appends, the older one first. While catching up, fetching pauses
    /// until the high watermark reaches the older one.
    earlier_ends: [EndOffset; 2],
    source_end: EndOffset,
    validation: Validation,
    /// How many fetches of our last batch may have been too small for it.
    last_batch_misses: u32,
    /// How many of those have returned nothing, although a batch of any size would have fitted.
    last_batch_silences: u32,
    /// Whether the source's leader has dropped its epochs, as Kafka does when `message.format.version` is lowered.
    lacks_epochs: bool,
    /// Whether the source has accepted a fetch at the local log's end in this local leader epoch.
    is_confirmed: bool,
    /// How many times this leader has rejected the epoch from the source's metadata with FENCED_LEADER_EPOCH.
    fenced_errors: u32,
    /// While the local log ends at this offset, requests omit its last leader epoch. That epoch is unreliable, because
    /// it comes only from the placeholder batches that fill an offset gap.
    unsure_epoch_at: Option<EndOffset>,
    is_out_of_range: bool,
    /// How many consecutive responses showed the local log ending beyond the source's log, which suggests that the
    /// source was truncated.
    truncation_confirmations: u32,
    /// A loss that is not yet stored in this cluster's metadata. The partition waits for that.
    missed: Option<Missed>,
    /// The source's log start, once the missed range before it is stored.
    skip_to: Option<Offset>,
    /// Whether [`Missed::Tombstones`] is stored.
    is_risk_recorded: bool,
    /// The value to which the local leader epoch must be raised. Like `failure`, it is not yet recorded in this
    /// cluster's metadata.
    needed_epoch: Option<LeaderEpoch>,
    failure: Option<String>,
}

impl Partition {
    /// Resets the state that a leader change in either cluster invalidates.
    fn reset(&mut self) {
        (self.not_before_ms, self.truncation_confirmations, self.fenced_errors) = (0, 0, 0);
        (self.validation, self.is_out_of_range) = (Validation::Due, false);
        (self.unsure_epoch_at, self.read_replica) = (None, None);
        (self.missed, self.skip_to) = (None, None);
    }

    /// The broker of the source that gets this partition's next request.
    fn broker(&self) -> Option<BrokerId> {
        let leader = self.leader?.id;
        Some(self.read_replica.map_or(leader, |(replica, _)| replica))
    }

    /// Handles an error from the local log.
    fn handle_log_error(&mut self, error: MirrorError, at: &MirrorPosition, now_ms: u64) {
        match error {
            MirrorError::Stale => self.not_before_ms = now_ms + WAIT_MS_MIN,
            MirrorError::NeedsEpoch(epoch) => {
                let needed = LeaderEpoch(epoch.0.saturating_add(EPOCH_HEADROOM));
                self.needed_epoch = self.needed_epoch.max(Some(needed));
                self.back_off(format!("our leader epoch is still below {epoch}"), now_ms);
            }
            MirrorError::Expired(start) => {
                self.missed = Some(Missed::Range { first: at.log_end.next(), start });
            }
            MirrorError::MayMissTombstones => self.missed = Some(Missed::Tombstones),
            MirrorError::Retry(reason) => {
                self.back_off(format!("its records cannot be appended: {reason}"), now_ms);
            }
            MirrorError::Failed(reason) => self.failure = Some(reason),
        }
    }

    fn back_off(&mut self, problem: String, now_ms: u64) {
        let pause_ms = BACKOFF_MS_FIRST.saturating_mul(2_u64.saturating_pow(self.errors));
        self.not_before_ms = now_ms + pause_ms.min(BACKOFF_MS_MAX);
        self.errors = self.errors.saturating_add(1);
        if self.errors > QUIET_ERRORS_MAX {
            self.problem = Some(problem);
        }
    }

    /// Handles an error code from the source.
    fn handle_error(&mut self, code: i16, now_ms: u64) {
        let known = ErrorCode::from_code(code);
        if known == Some(ErrorCode::TopicAuthorizationFailed) {
            self.errors = self.errors.max(QUIET_ERRORS_MAX);
        }
        if known == Some(ErrorCode::FencedLeaderEpoch) {
            self.fenced_errors = self.fenced_errors.saturating_add(1);
            self.validation = Validation::Due;
        }
        let name = known.map_or_else(|| format!("error {code}"), |known| known.name().to_owned());
        self.back_off(format!("the source answers {name}"), now_ms);
        (self.awaits_metadata, self.read_replica) = (true, None);
    }
}

#[derive(Default)]
pub(super) struct Fetcher {
    topics: BTreeMap<TopicId, Topic>,
    by_name: BTreeMap<String, TopicId>,
    by_source_id: BTreeMap<TopicId, TopicId>,
    partitions: BTreeMap<TopicPartition, Partition>,
    sessions: BTreeMap<BrokerId, SourceSession>,
    /// The sequence number of the last call.
    call_seq: u64,
    /// Whether a connection has failed since the last metadata refresh.
    is_metadata_suspect: bool,
}

impl Fetcher {
    /// Sets the partitions that this broker must mirror, as given by the local cluster's metadata. Returns whether any
    /// of them is new.
    pub fn assign(&mut self, assigned: Vec<AssignedTopic>, now_ms: u64) -> bool {
        let mut old = std::mem::take(self);
        (self.call_seq, self.is_metadata_suspect) = (old.call_seq, old.is_metadata_suspect);
        self.sessions = old.sessions;
        let mut has_new = false;
        for AssignedTopic { id, name, source_id, partition_count, led } in assigned {
            let known = old.topics.remove(&id);
            let (missing, failure) = known.map_or((None, None), |one| (one.missing, one.failure));
            let topic = Topic {
                name: Arc::from(name.as_str()),
                source_id,
                partition_count,
                missing,
                failure,
            };
            self.topics.insert(id, topic);
            self.by_name.insert(name, id);
            self.by_source_id.insert(source_id, id);
            for (partition, our_epoch) in led {
                let key = TopicPartition { topic: id, partition };
                let known = old.partitions.remove(&key);
                has_new |= known.is_none();
                let mut state = known
                    .unwrap_or_else(|| Partition { last_fetch_ms: now_ms, ..Partition::default() });
                if state.our_epoch != our_epoch {
                    state.our_epoch = our_epoch;
                    (state.earlier_ends, state.is_confirmed) = ([EndOffset(0); 2], false);
                    state.reset();
                }
                self.partitions.insert(key, state);
            }
        }
        has_new
    }

    pub fn is_idle(&self) -> bool {
        self.partitions.is_empty()
    }

    /// The ids and the names of the assigned topics.
    pub fn topics(&self) -> (Vec<TopicId>, Vec<String>) {
        self.by_name.iter().map(|(name, id)| (*id, name.clone())).unzip()
    }

    /// The source's brokers that get requests.
    pub fn brokers(&self) -> BTreeSet<BrokerId> {
        let mut brokers = BTreeSet::new();
        brokers.extend(self.partitions.values().filter_map(Partition::broker));
        brokers
    }

    pub fn needs_metadata(&self) -> bool {
        self.is_metadata_suspect
            || self.partitions.values().any(|one| one.leader.is_none() || one.awaits_metadata)
    }

    /// Handles a failed connection. Its broker may no longer lead, or may have restarted with a shorter log.
    pub fn handle_disconnect(&mut self, broker: BrokerId, now_ms: u64) {
        self.is_metadata_suspect = true;
        if let Some(session) = self.sessions.get_mut(&broker) {
            session.requests.handle_error(None);
        }
        for state in self.partitions.values_mut().filter(|one| one.broker() == Some(broker)) {
            state.validation = Validation::Due;
            if state.read_replica.take().is_some() {
                let problem = format!("its preferred read replica {broker} cannot be reached");
                state.back_off(problem, now_ms);
            }
        }
    }

    /// The oldest of the partitions' last successful fetch times, or `None` if no partition is assigned.
    pub fn oldest_fetch_ms(&self) -> Option<u64> {
        self.partitions.values().map(|one| one.last_fetch_ms).min()
    }

    /// A persistent problem that keeps some partition from being copied.
    pub fn problem(&self) -> Option<String> {
        self.partitions.iter().find_map(|(key, state)| {
            let problem = state.problem.as_ref()?;
            let name = &self.topics.get(&key.topic)?.name;
            let is_denied = problem.ends_with(ErrorCode::TopicAuthorizationFailed.name());
            let hint = topic_of_dead_letters(name).filter(|_| is_denied).map(|topic| {
                let deleted = deleted_rows_of(topic);
                format!("; it also needs READ on {topic}, and on {deleted} if that topic was created again")
            });
            Some(format!("{name}-{}: {problem}{}", key.partition, hint.unwrap_or_default()))
        })
    }

    /// Applies the source's metadata. The client's cache is fresh only for the topics in `requested`.
    pub fn update_metadata(&mut self, requested: &[TopicId], cluster: &Cluster, now_ms: u64) {
        self.is_metadata_suspect = false;
        for &id in requested {
            let Some(topic) = self.topics.get_mut(&id) else { continue };
            let (found, error) = (cluster.topic(&topic.name), cluster.topic_error(&topic.name));
            let is_replaced = found.is_some_and(|found| {
                !found.id.is_zero() && !topic.source_id.is_zero() && found.id != topic.source_id
            });
            let lack = match found {
                Some(found) if found.partitions.len() < topic.partition_count => {
                    Some("the topic has fewer partitions at the source, so it was recreated")
                }
                None if error == Some(ErrorCode::UnknownTopicOrPartition.code()) => {
                    Some(DELETED_AT_SOURCE)
                }
                _ => None,
            };
            let (count, since_ms) = topic.missing.unwrap_or((0, now_ms));
            topic.missing = lack.map(|_| (count.saturating_add(1), since_ms));
            if is_replaced {
                topic.failure =
                    Some("the topic was recreated at the source, with another id".into());
            } else if let Some(lack) = lack
                && count >= CONFIRMATIONS - 1
                && now_ms >= since_ms + MISSING_MS_MIN
            {
                topic.failure = Some(lack.to_owned());
            }
            let is_usable = topic.failure.is_none() && lack.is_none();
            for (key, state) in self.partitions.range_mut(partition_range(id)) {
                let leader = cluster.leader(&topic.name, key.partition.0).filter(|_| is_usable);
                let leader = leader.map(|(id, epoch)| Leader { id, epoch });
                if state.leader != leader {
                    state.leader = leader;
                    state.reset();
                }
                match (leader, error) {
                    (Some(leader), _) => {
                        let needed = needed_epoch(state.our_epoch, leader.epoch);
                        state.needed_epoch = state.needed_epoch.max(needed);
                    }
                    (None, Some(code)) => state.handle_error(code, now_ms),
                    (None, None) => state.back_off("it has no leader at the source".into(), now_ms),
                }
                state.awaits_metadata = false;
            }
        }
    }

    pub fn fail_all(&mut self, reason: &str) {
        for topic in self.topics.values_mut() {
            topic.failure = Some(reason.to_owned());
        }
        for state in self.partitions.values_mut() {
            state.leader = None;
        }
    }

    /// Returns the next controller command: it records pending failures if there are any, and otherwise raises leader
    /// epochs. A failure is returned repeatedly until the local metadata stores it. An epoch increase is returned once,
    /// and again only if newer source metadata or a later batch still requires it.
    pub fn next_change(&mut self) -> Option<MirrorChange> {
        let of_topics = self.topics.iter().filter_map(|(&topic, state)| {
            let key = TopicPartition { topic, partition: MirrorTopic::ALL_PARTITIONS };
            Some((key, state.failure.clone()?))
        });
        let of_partitions =
            self.partitions.iter().filter_map(|(key, state)| Some((*key, state.failure.clone()?)));
        let failures: Vec<_> =
            of_topics.chain(of_partitions).take(CHANGED_PARTITIONS_MAX).collect();
        if !failures.is_empty() {
            return Some(MirrorChange::Fail(failures));
        }
        let (mut epochs, mut count) = (Vec::new(), 0);
        for (&id, topic) in &self.topics {
            if count > 0 && count + topic.partition_count > CHANGED_PARTITIONS_MAX {
                continue;
            }
            let needs = self.partitions.range_mut(partition_range(id)).filter_map(|(_, state)| {
                state.needed_epoch.take().filter(|needed| *needed > state.our_epoch)
            });
            if let Some(epoch) = needs.max() {
                epochs.push((id, epoch));
                count += topic.partition_count;
            }
        }
        (!epochs.is_empty()).then_some(MirrorChange::RaiseEpochs(epochs))
    }

    /// The losses that must be stored in the local cluster's metadata, as many as fit one command.
    pub fn missed(&self) -> Vec<(TopicPartition, Missed)> {
        let all = self.partitions.iter().filter_map(|(key, state)| Some((*key, state.missed?)));
        all.take(PARTITIONS_PER_COMMAND_MAX).collect()
    }

    /// Lets a partition continue, because its loss is stored.
    pub fn missed_stored(&mut self, key: TopicPartition, missed: Missed) {
        let Some(state) = self.partitions.get_mut(&key) else { return };
        match state.missed.take_if(|pending| *pending == missed) {
            Some(Missed::Range { start, .. }) => state.skip_to = Some(start),
            Some(Missed::Tombstones) => state.is_risk_recorded = true,
            None => {}
        }
    }

    /// Clears a pending mirroring failure once it is stored in the local cluster's metadata. Storing it removes the
    /// partition from this fetcher, so a partition that is still here has since been resumed.
    pub fn failure_stored(&mut self, key: TopicPartition) {
        if let Some(state) = self.partitions.get_mut(&key) {
            (state.failure, state.leader) = (None, None);
        } else if key.partition == MirrorTopic::ALL_PARTITIONS
            && let Some(topic) = self.topics.get_mut(&key.topic)
        {
            (topic.failure, topic.missing) = (None, None);
        }
    }
}

fn partition_range(topic: TopicId) -> RangeInclusive<TopicPartition> {
    let at = |index| TopicPartition { topic, partition: PartitionIndex(index) };
    at(0)..=at(i32::MAX)
}
