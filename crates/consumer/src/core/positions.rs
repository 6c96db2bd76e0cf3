//! Tracks the consumer's position in each assigned partition.
//!
//! A partition has three positions: the next offset to fetch, the next to deliver, and how far the application has
//! processed. Each trails the one before, and only a seek moves them back. A seek starts a new *generation*, and
//! responses to requests of earlier generations are ignored.

use super::error::ConsumerError;
use super::fetcher::BufferState;
use super::finished::{Finished, FinishedList};
use super::in_progress::InProgress;
use super::offsets::CommittedOffset;
use super::partition::TopicPartition;
use super::settings::{OffsetReset, StartAt};
use headwater_client::admin::{ListedOffset, OffsetSpec, PartitionKey};
use headwater_client::{AdminError, Cluster, Refusal};
use headwater_types::{BrokerId, LeaderEpoch, TopicId};
use std::collections::BTreeMap;

/// How long the consumer delays an offset reset, in ms, if `OFFSET_OUT_OF_RANGE` comes from a leader whose epoch is
/// older than that of the consumer's position. The wait for a newer leader is limited, because a recreated topic
/// restarts at epoch 0.
const NEWER_LEADER_WAIT_MS: u64 = 30_000;

/// An offset, and the leader epoch of the preceding record (-1 if it is unknown).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Position {
    /// The offset of the next record.
    pub offset: i64,
    /// The leader epoch of the record before `offset`, or -1.
    pub epoch: i32,
}

impl Position {
    /// An offset with an unknown leader epoch.
    pub fn at(offset: i64) -> Self {
        Self { offset, epoch: LeaderEpoch::NONE.0 }
    }
}

/// A partition's fetch position.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum FetchState {
    /// The offset must be looked up first. `lookup` is the id (`ticket`) of the lookup in flight.
    Initializing { start: StartAt, lookup: Option<u64> },
    /// The next fetch begins here.
    At(Position),
    /// There is no valid position until the application seeks.
    AwaitingSeek,
}

/// The consumer's positions and fetch state for one assigned partition.
#[derive(Clone, Debug)]
pub(super) struct PartitionState {
    pub generation: u64,
    pub fetch_state: FetchState,
    /// The id of the topic that the position belongs to, for detecting a recreated topic. It is set from fetch
    /// responses only, because metadata may be stale.
    pub topic_id: Option<TopicId>,
    /// The topic's id according to the latest metadata.
    current_topic_id: Option<TopicId>,
    /// The lowest offset that may have been delivered since the partition was assigned, or since the application's last
    /// seek.
    pub first: Option<i64>,
    /// The next position to deliver, once it is known.
    pub next: Option<Position>,
    /// The position up to which the application has processed records, and which may be committed.
    pub processed: Option<Position>,
    /// The last known committed offset.
    pub committed: Option<i64>,
    /// The list of finished records in that commit, or an empty string.
    pub committed_list: String,
    pub finished: Finished,
    pub buffer: BufferState,
    /// Where to begin if the pending lookup finds no committed offset, instead of `auto.offset.reset`.
    pub fallback: Option<i64>,
    /// Set when a possibly stale leader reports the position as out of range: the position's leader epoch, and the time
    /// of the first such report.
    out_of_range_since: Option<(i32, u64)>,
    /// Whether the application has paused this partition.
    pub paused: bool,
    /// The partition is being revoked, so no more records are delivered.
    pub pending_revocation: bool,
    /// No fetch or lookup is sent before this time.
    pub resume_ms: u64,
    /// The preferred read replica, and when that preference expires.
    pub preferred_replica: Option<(BrokerId, u64)>,
    /// Whether the last fetch response reported a diverging epoch. The next fetch must then be served by the leader,
    /// not by a preferred read replica.
    pub may_diverge: bool,
    /// The high watermark or last stable offset from the last response.
    pub end: Option<i64>,
    /// The end of the last range in which the fetches since the last seek have lacked an offset.
    pub compacted_end: i64,
    /// The error with which the broker rejected the last fetch, if any.
    pub refused: Option<Refusal>,
    /// The last position that was reported to the application as the partition's end.
    #[cfg_attr(not(feature = "net"), allow(dead_code))]
    pub reported_end: Option<i64>,
    /// The records that are still being processed.
    pub in_progress: InProgress,
    /// The offset of the oldest abandoned record, and how many of its retries have failed.
    pub retried: Option<(i64, u32)>,
    /// A number that changes with each seek of the application. It tells an old ack from a new one for the same offset.
    pub held_since: u64,
}

/// Start offsets that must be looked up.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Lookups {
    /// An id that matches these lookups with their results.
    pub ticket: u64,
    /// Partitions that need a lookup of their committed offset.
    pub committed: Vec<PartitionKey>,
    /// Partitions that need a ListOffsets lookup.
    pub listed: BTreeMap<PartitionKey, OffsetSpec>,
}

/// The consumer's position in each assigned partition.
#[derive(Debug)]
pub(super) struct Positions {
    reset: OffsetReset,
    /// See [`Settings::began_ms`](super::settings::Settings::began_ms).
    pub(super) began_ms: i64,
    /// See [`Settings::fails_out_of_range`](super::settings::Settings::fails_out_of_range).
    pub(super) fails_out_of_range: bool,
    partitions: BTreeMap<TopicPartition, PartitionState>,
    /// The counter that supplies generation numbers and lookup ids.
    number: u64,
}

impl Positions {
    pub(super) fn new(reset: OffsetReset) -> Self {
        Self {
            reset,
            began_ms: 0,
            fails_out_of_range: false,
            partitions: BTreeMap::new(),
            number: 0,
        }
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (&TopicPartition, &PartitionState)> {
        self.partitions.iter()
    }

    pub(super) fn len(&self) -> usize {
        self.partitions.len()
    }

    pub(super) fn get(&self, source: &TopicPartition) -> Option<&PartitionState> {
        self.partitions.get(source)
    }

    pub(super) fn get_mut(&mut self, source: &TopicPartition) -> Option<&mut PartitionState> {
        self.partitions.get_mut(source)
    }

    /// Clears this broker as the preferred read replica, so that its partitions are fetched from their leaders again.
    pub(super) fn forget_replica(&mut self, broker: BrokerId) {
        for assigned in self.partitions.values_mut() {
            assigned.preferred_replica.take_if(|(replica, _)| *replica == broker);
        }
    }

    /// The partition's state if its generation is still `generation`. A seek or a reassignment changes the generation.
    pub(super) fn current(
        &mut self,
        source: &TopicPartition,
        generation: u64,
    ) -> Option<&mut PartitionState> {
        self.partitions.get_mut(source).filter(|assigned| assigned.generation == generation)
    }

    pub(super) fn add(&mut self, source: TopicPartition, start: StartAt) {
        let generation = self.next_number();
        let assigned = PartitionState {
            generation,
            fetch_state: FetchState::AwaitingSeek,
            topic_id: None,
            current_topic_id: None,
            first: None,
            next: None,
            processed: None,
            committed: None,
            committed_list: String::new(),
            finished: Finished::default(),
            buffer: BufferState::default(),
            fallback: None,
            out_of_range_since: None,
            paused: false,
            pending_revocation: false,
            resume_ms: 0,
            preferred_replica: None,
            may_diverge: false,
            end: None,
            compacted_end: 0,
            refused: None,
            reported_end: None,
            in_progress: InProgress::default(),
            retried: None,
            held_since: generation,
        };
        self.partitions.insert(source.clone(), assigned);
        self.seek(&source, start);
    }

    pub(super) fn clear(&mut self) {
        self.partitions.clear();
    }

    pub(super) fn remove(&mut self, source: &TopicPartition) {
        self.partitions.remove(source);
    }

    /// Seeks at the application's request. Returns false if the partition is not assigned.
    pub(super) fn seek(&mut self, source: &TopicPartition, start: StartAt) -> bool {
        let held_since = self.next_number();
        let Some(assigned) = self.partitions.get_mut(source) else { return false };
        (assigned.first, assigned.topic_id, assigned.reported_end) = (None, None, None);
        assigned.held_since = held_since;
        let is_forward = match start {
            // A seek that skips one failed record must not skip the earlier ones that are still in progress.
            StartAt::Offset(offset) => {
                assigned.next.is_some_and(|next| next.offset.saturating_add(1) < offset)
                    && assigned.retried.is_none_or(|(failed, _)| failed.saturating_add(1) != offset)
            }
            start => matches!(start, StartAt::Latest | StartAt::Timestamp(_) | StartAt::Ago(_)),
        };
        if is_forward {
            (assigned.in_progress.skipped_before, assigned.in_progress.failed) = (held_since, None);
        }
        self.reposition(source, start);
        true
    }

    /// Gives a leader epoch to the position of the last seek, so that the next fetch validates it.
    #[cfg(feature = "net")]
    pub(super) fn set_epoch(&mut self, source: &TopicPartition, position: Position) {
        let is_there = |it: &&mut PartitionState| it.next == Some(Position::at(position.offset));
        if let Some(assigned) = self.partitions.get_mut(source).filter(is_there) {
            assigned.start_at(position);
        }
    }

    /// Moves the position, e.g. after log truncation. Records that are still being processed keep blocking commits.
    pub(super) fn reposition(&mut self, source: &TopicPartition, start: StartAt) {
        let generation = self.next_number();
        let Some(assigned) = self.partitions.get_mut(source) else { return };
        assigned.generation = generation;
        (assigned.resume_ms, assigned.compacted_end) = (0, 0);
        assigned.fallback = None;
        match start {
            StartAt::Offset(offset) => assigned.start_at(Position::at(offset.max(0))),
            start => {
                assigned.fetch_state = FetchState::Initializing { start, lookup: None };
                assigned.next = None;
                assigned.processed = None;
            }
        }
    }

    /// Rewinds to a record that was delivered but not processed, and returns the partition's new generation. Does
    /// nothing if the position was moved since `generation`. The processed position and the records still being
    /// processed are unaffected.
    pub(super) fn rewind(
        &mut self,
        source: &TopicPartition,
        generation: u64,
        position: Position,
    ) -> Option<u64> {
        let new = self.next_number();
        let assigned = self.current(source, generation)?;
        assigned.generation = new;
        assigned.fetch_state = FetchState::At(position);
        assigned.next = Some(position);
        Some(new)
    }

    /// Notes that other records may have the offsets of delivered ones. An ack from before then finishes none of them.
    pub(super) fn forget_records(&mut self, source: &TopicPartition) {
        let held_since = self.next_number();
        if let Some(assigned) = self.partitions.get_mut(source) {
            assigned.held_since = held_since;
        }
    }

    /// Applies `auto.offset.reset` to an invalid position. If that is `none`, returns `error` for the application.
    pub(super) fn reset(
        &mut self,
        source: &TopicPartition,
        error: ConsumerError,
    ) -> Option<ConsumerError> {
        let fails =
            self.fails_out_of_range && matches!(error, ConsumerError::OffsetOutOfRange { .. });
        match self.reset.start_at() {
            Some(start) if !fails => {
                self.reposition(source, start);
                None
            }
            _ => {
                self.require_seek(source);
                Some(error)
            }
        }
    }

    /// Stores each topic's current id from the metadata, so that offsets read from a deleted topic are not committed.
    /// OffsetCommit identifies topics by name, so those offsets would be applied to a recreated topic.
    pub(super) fn record_topic_ids(&mut self, cluster: &Cluster) {
        for (source, assigned) in &mut self.partitions {
            let id = cluster.topic(&source.topic).map(|topic| topic.id);
            assigned.current_topic_id = id.filter(|id| !id.is_zero());
        }
    }

    /// Forgets all offsets of a deleted topic, so that none is committed for a recreated topic of the same name.
    pub(super) fn forget_topic(&mut self, source: &TopicPartition) {
        self.seek(source, StartAt::Earliest);
        if let Some(assigned) = self.partitions.get_mut(source) {
            (assigned.committed, assigned.end, assigned.refused) = (None, None, None);
            assigned.in_progress = InProgress::default();
        }
    }

    /// Stops reading the partition until the application seeks.
    pub(super) fn require_seek(&mut self, source: &TopicPartition) {
        let generation = self.next_number();
        if let Some(assigned) = self.partitions.get_mut(source) {
            assigned.generation = generation;
            assigned.fetch_state = FetchState::AwaitingSeek;
        }
    }

    /// The offset lookups that are due, if any.
    pub(super) fn lookups(&mut self, now_ms: u64) -> Option<Lookups> {
        let ticket = self.next_number();
        let mut lookups = Lookups { ticket, ..Default::default() };
        let today_ms = self.began_ms.saturating_add_unsigned(now_ms);
        for (source, assigned) in &mut self.partitions {
            let FetchState::Initializing { start, lookup: asked @ None } =
                &mut assigned.fetch_state
            else {
                continue;
            };
            if assigned.resume_ms > now_ms || assigned.pending_revocation {
                continue;
            }
            let spec = match *start {
                StartAt::Committed => {
                    lookups.committed.push(source.key());
                    *asked = Some(ticket);
                    continue;
                }
                StartAt::Earliest => OffsetSpec::Earliest,
                // `Offset` cannot occur here, because it needs no lookup.
                StartAt::Latest | StartAt::Offset(_) => OffsetSpec::Latest,
                StartAt::Timestamp(ms) => OffsetSpec::Timestamp(ms),
                StartAt::Ago(age) => {
                    let age_ms = u64::try_from(age.as_millis()).unwrap_or(u64::MAX);
                    OffsetSpec::Timestamp(today_ms.saturating_sub_unsigned(age_ms).max(0))
                }
            };
            lookups.listed.insert(source.key(), spec);
            *asked = Some(ticket);
        }
        let none = lookups.committed.is_empty() && lookups.listed.is_empty();
        (!none).then_some(lookups)
    }

    /// Applies the committed offsets that [`Positions::lookups`] requested.
    pub(super) fn handle_committed_offsets(
        &mut self,
        retry_ms: u64,
        ticket: u64,
        outcomes: BTreeMap<PartitionKey, Result<Option<CommittedOffset>, AdminError>>,
    ) -> Vec<ConsumerError> {
        let mut errors = Vec::new();
        for (key, outcome) in outcomes {
            let source = TopicPartition::from(&key);
            let Some(assigned) = self.awaiting_lookup(&source, ticket) else { continue };
            match outcome {
                Ok(Some(found)) => {
                    assigned.start_at(Position { offset: found.offset, epoch: found.leader_epoch });
                    if let Some(list) =
                        FinishedList::parse(key.partition, found.offset, &found.metadata)
                    {
                        assigned.finished.inherit(list);
                    }
                    assigned.set_committed(found);
                }
                Ok(None) => match assigned.fallback.take() {
                    Some(offset) => assigned.start_at(Position::at(offset)),
                    None => {
                        let error = ConsumerError::NoOffset { partition: source.clone() };
                        errors.extend(self.reset(&source, error));
                    }
                },
                Err(error) => {
                    assigned.retry_lookup(retry_ms);
                    errors.push(error.into());
                }
            }
        }
        errors
    }

    /// Applies the ListOffsets results that [`Positions::lookups`] requested.
    pub(super) fn handle_list_offsets(
        &mut self,
        retry_ms: u64,
        ticket: u64,
        outcomes: BTreeMap<PartitionKey, Result<ListedOffset, AdminError>>,
    ) -> Vec<ConsumerError> {
        let mut errors = Vec::new();
        for (key, outcome) in outcomes {
            let source = TopicPartition::from(&key);
            let Some(assigned) = self.awaiting_lookup(&source, ticket) else { continue };
            match outcome {
                // Ignore the leader epoch from ListOffsets. It belongs to the record at that offset, but a position
                // needs the epoch of the preceding record.
                Ok(ListedOffset { offset: Some(offset), .. }) => {
                    assigned.start_at(Position::at(offset))
                }
                Ok(ListedOffset { offset: None, .. }) => {
                    assigned.fetch_state =
                        FetchState::Initializing { start: StartAt::Latest, lookup: None };
                }
                Err(error) => {
                    assigned.retry_lookup(retry_ms);
                    errors.push(error.into());
                }
            }
        }
        errors
    }

    /// The earliest time at which a partition's backoff ends.
    pub(super) fn resume_ms(&self, now_ms: u64) -> Option<u64> {
        let waiting = self.partitions.values().map(|assigned| assigned.resume_ms);
        waiting.filter(|&resume_ms| resume_ms > now_ms).min()
    }

    fn awaiting_lookup(
        &mut self,
        source: &TopicPartition,
        ticket: u64,
    ) -> Option<&mut PartitionState> {
        self.partitions.get_mut(source).filter(|assigned| {
            matches!(assigned.fetch_state, FetchState::Initializing { lookup: Some(asked), .. } if asked == ticket)
        })
    }

    fn next_number(&mut self) -> u64 {
        self.number += 1;
        self.number
    }
}

impl PartitionState {
    fn start_at(&mut self, position: Position) {
        let failed = self.in_progress.failed.take().filter(|&failed| failed < position.offset);
        let position = failed.map_or(position, Position::at);
        self.in_progress.restart_at(position.offset, self.held_since);
        self.fetch_state = FetchState::At(position);
        self.first = Some(self.first.map_or(position.offset, |first| first.min(position.offset)));
        self.next = Some(position);
        self.processed = Some(position);
        self.finished = Finished::starting_at(position.offset);
    }

    pub(super) fn set_committed(&mut self, committed: CommittedOffset) {
        self.committed = Some(committed.offset);
        let list = Some(committed.metadata).filter(|it| FinishedList::is_list(it));
        self.committed_list = list.unwrap_or_default();
    }

    /// The offset to commit, and whether its metadata has all finished records. Only the worker loop lists its own.
    pub(super) fn commit(
        &self,
        source: &TopicPartition,
        is_worker: bool,
        chars_max: usize,
    ) -> Option<(CommittedOffset, bool)> {
        let (Position { offset, epoch }, processed) = (self.committable()?, self.processed?.offset);
        let own = self.topic_id.filter(|_| is_worker);
        let own = own.map(|id| self.finished.list(id, &self.in_progress.offsets(), processed));
        let list = own.as_ref().or(self.finished.inherited());
        let encoded = list.map(|list| list.encode(source.partition, offset, chars_max));
        let (metadata, is_complete) = encoded.unwrap_or_default();
        Some((CommittedOffset { offset, leader_epoch: epoch, metadata }, is_complete))
    }

    /// Whether to wait for a newer leader instead of resetting the offset, after the leader with `leader_epoch` has
    /// returned OFFSET_OUT_OF_RANGE. The position may come from another member's commit in a later epoch, whose records
    /// a deposed leader lacks.
    pub(super) fn awaits_newer_leader(&mut self, leader_epoch: i32, now_ms: u64) -> bool {
        let FetchState::At(Position { epoch, .. }) = self.fetch_state else { return false };
        if !(0..epoch).contains(&leader_epoch) {
            return false;
        }
        self.out_of_range_since.take_if(|(doubted, _)| *doubted != epoch);
        let (_, since_ms) = *self.out_of_range_since.get_or_insert((epoch, now_ms));
        now_ms.saturating_sub(since_ms) < NEWER_LEADER_WAIT_MS
    }

    fn retry_lookup(&mut self, retry_ms: u64) {
        if let FetchState::Initializing { lookup: asked, .. } = &mut self.fetch_state {
            *asked = None;
        }
        self.resume_ms = retry_ms;
    }

    /// The position, if it is at the partition's end and was not reported yet.
    #[cfg(feature = "net")]
    pub(super) fn new_end(&self) -> Option<i64> {
        let next = self.next?.offset;
        let is_new = self.reported_end != Some(next) && !self.pending_revocation;
        (is_new && next >= self.end?).then_some(next)
    }

    /// The position that may be committed. It stops at the first record that is still being processed.
    pub(super) fn committable(&self) -> Option<Position> {
        let is_recreated = self.topic_id.zip(self.current_topic_id).is_some_and(|(a, b)| a != b);
        let processed = self.processed.filter(|_| !is_recreated)?;
        match self.in_progress.first() {
            Some(held) if held < processed.offset => Some(Position::at(held)),
            _ => Some(processed),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn source() -> TopicPartition {
        TopicPartition::new("t", 0)
    }

    fn listed(offset: Option<i64>) -> BTreeMap<PartitionKey, Result<ListedOffset, AdminError>> {
        let listed = ListedOffset { offset, timestamp: None, leader_epoch: None };
        [(source().key(), Ok(listed))].into()
    }

    #[test]
    fn a_seek_invalidates_earlier_lookups() {
        let mut positions = Positions::new(OffsetReset::Latest);
        positions.add(source(), StartAt::Earliest);
        let first = positions.lookups(0).unwrap();
        assert_eq!(positions.lookups(0), None, "asked once");
        positions.seek(&source(), StartAt::Latest);
        let second = positions.lookups(0).unwrap();
        positions.handle_list_offsets(0, first.ticket, listed(Some(3)));
        assert_eq!(positions.get(&source()).unwrap().next, None);
        positions.handle_list_offsets(0, second.ticket, listed(Some(9)));
        assert_eq!(positions.get(&source()).unwrap().next, Some(Position::at(9)));
    }

    #[test]
    fn a_future_timestamp_starts_at_the_log_end() {
        let mut positions = Positions::new(OffsetReset::None);
        positions.add(source(), StartAt::Timestamp(5));
        let asked = positions.lookups(0).unwrap();
        assert_eq!(asked.listed[&source().key()], OffsetSpec::Timestamp(5));
        positions.handle_list_offsets(0, asked.ticket, listed(None));
        assert_eq!(positions.lookups(0).unwrap().listed[&source().key()], OffsetSpec::Latest);
    }

    #[test]
    fn a_duration_is_measured_from_the_time_of_the_lookup() {
        let hour = std::time::Duration::from_secs(3_600);
        let mut positions = Positions::new(OffsetReset::ByDuration(hour));
        positions.began_ms = 1_700_000_000_000;
        positions.add(source(), StartAt::Committed);
        let asked = positions.lookups(0).unwrap();
        positions.handle_committed_offsets(0, asked.ticket, [(source().key(), Ok(None))].into());
        let asked = positions.lookups(5_000).unwrap();
        let young = OffsetSpec::Timestamp(1_700_000_005_000 - 3_600_000);
        assert_eq!(asked.listed[&source().key()], young);
    }

    #[test]
    fn without_a_committed_offset_the_reset_policy_applies() {
        let nothing = || [(source().key(), Ok(None))].into();
        let mut positions = Positions::new(OffsetReset::Earliest);
        positions.add(source(), StartAt::Committed);
        let asked = positions.lookups(0).unwrap();
        assert_eq!(asked.committed, [source().key()]);
        assert_eq!(positions.handle_committed_offsets(0, asked.ticket, nothing()), []);
        assert_eq!(positions.lookups(0).unwrap().listed[&source().key()], OffsetSpec::Earliest);

        let mut positions = Positions::new(OffsetReset::None);
        positions.add(source(), StartAt::Committed);
        let asked = positions.lookups(0).unwrap();
        let errors = positions.handle_committed_offsets(0, asked.ticket, nothing());
        assert_eq!(errors, [ConsumerError::NoOffset { partition: source() }]);
        assert_eq!(positions.lookups(0), None, "only a seek helps now");
        positions.seek(&source(), StartAt::Offset(7));
        assert_eq!(positions.get(&source()).unwrap().fetch_state, FetchState::At(Position::at(7)));
    }

    #[test]
    fn out_of_range_from_a_stale_leader_delays_the_reset() {
        let mut positions = Positions::new(OffsetReset::Earliest);
        positions.add(source(), StartAt::Offset(0));
        let assigned = positions.get_mut(&source()).unwrap();
        assigned.start_at(Position { offset: 26, epoch: 1 });
        assert_eq!(
            [-1, 0, 1, 2].map(|epoch| assigned.awaits_newer_leader(epoch, 5)),
            [false, true, false, false]
        );
        assert!(assigned.awaits_newer_leader(0, NEWER_LEADER_WAIT_MS + 4));
        assert!(!assigned.awaits_newer_leader(0, NEWER_LEADER_WAIT_MS + 5));
        assigned.start_at(Position { offset: 40, epoch: 2 });
        assert!(assigned.awaits_newer_leader(1, NEWER_LEADER_WAIT_MS + 5), "another election");
    }

    #[test]
    fn nothing_is_committed_past_a_record_that_is_worked_on() {
        let mut positions = Positions::new(OffsetReset::None);
        positions.add(source(), StartAt::Offset(0));
        let assigned = positions.get_mut(&source()).unwrap();
        assigned.processed = Some(Position { offset: 10, epoch: 2 });
        let held = crate::core::in_progress::Held { generation: 0, polled_ms: 0 };
        assigned.in_progress.held.extend([4, 7].map(|at| (at, held)));
        assert_eq!(assigned.committable(), Some(Position::at(4)));
        assigned.in_progress.held.remove(&4);
        assert_eq!(assigned.committable(), Some(Position::at(7)));
        assigned.in_progress.held.remove(&7);
        assert_eq!(assigned.committable(), Some(Position { offset: 10, epoch: 2 }));
    }
}
