//! The queue of offset commits, in the order in which they were made.
//!
//! One request is in flight at a time, and commits made meanwhile are merged into the next one. So an earlier commit
//! never overwrites a later one, and a busy application does not flood the coordinator.

use super::error::ConsumerError;
use super::finished::FinishedList;
use super::limits::{COMMIT_ATTEMPTS_MAX, COMMITS_MAX, METADATA_CHARS_MAX};
use super::offsets::{CommitOffsets, CommittedOffset, Identity};
use super::partition::TopicPartition;
use headwater_client::AdminError;
use headwater_client::admin::PartitionKey;
use headwater_client::internal::core::Backoff;
use headwater_types::ErrorCode;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// Identifies a commit, so that its caller can wait for the result.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct CommitId(u64);

/// A position in the sequence of commits, used to wait for all commits before it.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct CommitBarrier(u64);

/// A commit's id and result.
pub type Committed = (CommitId, Result<(), ConsumerError>);

/// Offsets by partition.
pub(super) type Offsets = BTreeMap<PartitionKey, CommittedOffset>;

#[derive(Debug)]
struct Commit {
    id: CommitId,
    offsets: Offsets,
    /// Whether offsets were removed from this commit because their partitions were revoked before it was sent.
    has_revoked: bool,
}

impl Commit {
    fn shorten_lists(&mut self, chars_max: usize) {
        let too_long = self.offsets.iter_mut().filter(|(_, it)| it.metadata.len() > chars_max);
        for (key, CommittedOffset { offset, metadata, .. }) in too_long {
            if let Some(list) = FinishedList::parse(key.partition, *offset, metadata) {
                *metadata = list.encode(key.partition, *offset, chars_max).0;
            }
        }
    }

    fn remove_revoked(&mut self, gone: &BTreeSet<PartitionKey>) {
        for partition in gone {
            self.has_revoked |= self.offsets.remove(partition).is_some();
        }
    }
}

/// Tracks a consumer's queued, in-flight and completed offset commits.
#[derive(Debug)]
pub(super) struct Commits {
    group: Option<String>,
    backoff: Backoff,
    waiting: VecDeque<Commit>,
    in_flight: Vec<Commit>,
    /// Whether the assignment was lost while a commit request was in flight. That request is then not retried.
    lost: bool,
    /// Whether the member sent a JoinGroup while the request was in flight. The join may overtake the commit.
    has_rejoined: bool,
    /// Partitions that were revoked while the request was in flight. A retry omits them.
    revoked: BTreeSet<PartitionKey>,
    resume_ms: u64,
    done: Vec<Committed>,
    next_id: u64,
    /// The length limit for a list of finished records. It shrinks each time that the coordinator refuses one.
    metadata_chars_max: usize,
}

impl Commits {
    pub(super) fn new(group: Option<String>, backoff: Backoff) -> Self {
        Self {
            group,
            backoff,
            waiting: VecDeque::new(),
            in_flight: Vec::new(),
            lost: false,
            has_rejoined: false,
            revoked: BTreeSet::new(),
            resume_ms: 0,
            done: Vec::new(),
            next_id: 0,
            metadata_chars_max: METADATA_CHARS_MAX,
        }
    }

    /// Queues offsets to be committed. [`Commits::take_done`] returns the result later.
    pub(super) fn push(&mut self, offsets: Offsets) -> Result<CommitId, ConsumerError> {
        if self.group.is_none() {
            return Err(ConsumerError::NoGroup);
        }
        if self.waiting.len() >= COMMITS_MAX {
            return Err(ConsumerError::TooManyCommits { waiting: self.waiting.len() });
        }
        let id = self.allocate_id();
        if offsets.is_empty() && self.is_idle() {
            self.done.push((id, Ok(())));
        } else {
            // Queue the commit even if it has no offsets, so that it completes only after the earlier commits.
            self.waiting.push_back(Commit { id, offsets, has_revoked: false });
        }
        Ok(id)
    }

    /// Registers a commit that fails at once, because its partitions now belong to other members.
    pub(super) fn push_lost(&mut self) -> CommitId {
        let id = self.allocate_id();
        self.done.push((id, Err(ConsumerError::Rebalanced)));
        id
    }

    fn allocate_id(&mut self) -> CommitId {
        let id = CommitId(self.next_id);
        self.next_id += 1;
        id
    }

    /// The next request, if one is due.
    pub(super) fn next(&mut self, now_ms: u64, identity: &Identity) -> Option<CommitOffsets> {
        let group = self.group.clone()?;
        if !self.in_flight.is_empty() || self.waiting.is_empty() || self.resume_ms > now_ms {
            return None;
        }
        self.has_rejoined = false;
        self.in_flight = std::mem::take(&mut self.waiting).into();
        let mut offsets = Offsets::new();
        for commit in &mut self.in_flight {
            commit.shorten_lists(self.metadata_chars_max);
            offsets.extend(commit.offsets.clone());
        }
        if offsets.is_empty() {
            self.complete(&BTreeMap::new());
            return None;
        }
        Some(CommitOffsets { group, identity: identity.clone(), offsets })
    }

    /// Handles the outcome of the request from [`Commits::next`]. Returns the offsets that the coordinator has stored.
    pub(super) fn handle_response(
        &mut self,
        now_ms: u64,
        outcomes: BTreeMap<PartitionKey, Result<(), AdminError>>,
    ) -> Offsets {
        // The member's epoch changed while the request was in flight, or the group is waiting for its leader: a classic
        // group rejects commits between a member's JoinGroup and its SyncGroup. Both are transient, so retry the
        // commit, even while the consumer is closing.
        let is_early = outcomes.values().any(|outcome| {
            let code = outcome.as_ref().err().and_then(AdminError::error_code);
            matches!(code, Some(ErrorCode::StaleMemberEpoch | ErrorCode::RebalanceInProgress))
                || (self.has_rejoined && code == Some(ErrorCode::IllegalGeneration))
        });
        let is_lost = std::mem::take(&mut self.lost);
        let given_up = std::mem::take(&mut self.revoked);
        let is_too_long = self.lower_limit(&outcomes);
        let may_wait = is_early && self.backoff.failures() + 1 < COMMIT_ATTEMPTS_MAX;
        if (is_too_long || may_wait) && !is_lost {
            if may_wait {
                self.resume_ms = now_ms.saturating_add(self.backoff.failed());
            }
            for mut commit in std::mem::take(&mut self.in_flight).into_iter().rev() {
                commit.remove_revoked(&given_up);
                self.waiting.push_front(commit);
            }
            return Offsets::new();
        }
        self.backoff.succeeded();
        let mut stored = BTreeMap::new();
        for commit in &self.in_flight {
            for (key, offset) in &commit.offsets {
                if matches!(outcomes.get(key), Some(Ok(()))) {
                    stored.insert(key.clone(), offset.clone());
                }
            }
        }
        self.complete(&outcomes);
        stored
    }

    /// Halves the limit for lists of finished records if the coordinator has refused one. Returns whether it has.
    fn lower_limit(&mut self, outcomes: &BTreeMap<PartitionKey, Result<(), AdminError>>) -> bool {
        let sent: BTreeMap<_, _> = self.in_flight.iter().flat_map(|it| &it.offsets).collect();
        let refused = |code| {
            let lists = sent.iter().filter(move |(key, sent)| {
                outcomes.get(key).and_then(|it| it.as_ref().err()?.error_code()) == Some(code)
                    && FinishedList::parse(key.partition, sent.offset, &sent.metadata).is_some()
            });
            lists.map(|(_, sent)| sent.metadata.len())
        };
        let shortest = refused(ErrorCode::OffsetMetadataTooLarge).min();
        // All lists together may exceed the batch size of the offsets topic.
        let chars = shortest.or_else(|| refused(ErrorCode::InvalidCommitOffsetSize).max());
        chars.inspect(|chars| self.metadata_chars_max = chars / 2).is_some()
    }

    pub(super) fn metadata_chars_max(&self) -> usize {
        self.metadata_chars_max
    }

    /// Notes that the member sends a JoinGroup, which starts a new generation.
    pub(super) fn note_join(&mut self) {
        self.has_rejoined = true;
    }

    /// Fails the queued commits after the assignment was lost. Sending them after a rejoin would rewind the new owners'
    /// offsets.
    pub(super) fn fail_lost(&mut self) {
        let waiting = std::mem::take(&mut self.waiting).into_iter();
        self.done.extend(waiting.map(|commit| (commit.id, Err(ConsumerError::Rebalanced))));
        self.lost = !self.in_flight.is_empty();
    }

    /// Whether a commit request from before the loss of the assignment is still in flight.
    pub(super) fn has_lost_in_flight(&self) -> bool {
        self.lost
    }

    /// Removes an offset that the coordinator already has from the queued commits. They then do not fail when its
    /// partition is revoked.
    pub(super) fn remove_stored(&mut self, partition: &PartitionKey, stored: i64, list: &str) {
        for Commit { offsets, .. } in &mut self.waiting {
            if offsets.get(partition).is_some_and(|it| it.offset == stored && it.metadata == list) {
                offsets.remove(partition);
            }
        }
    }

    /// Removes revoked partitions from the pending commits. This member must not commit them in a later generation,
    /// because their new owners have already resumed from the previous committed offsets.
    pub(super) fn remove_revoked(&mut self, gone: &[TopicPartition]) {
        let gone: BTreeSet<PartitionKey> = gone.iter().map(TopicPartition::key).collect();
        self.waiting.iter_mut().for_each(|commit| commit.remove_revoked(&gone));
        if !self.in_flight.is_empty() {
            self.revoked.extend(gone);
        }
    }

    /// Returns a barrier that covers every commit made before this call.
    pub(super) fn barrier(&self) -> CommitBarrier {
        CommitBarrier(self.next_id)
    }

    /// Whether every commit before `barrier` has completed. Later ones are ignored, because a busy application always
    /// has some pending.
    pub(super) fn is_complete(&self, barrier: CommitBarrier) -> bool {
        let oldest = self.in_flight.first().or(self.waiting.front());
        oldest.is_none_or(|commit| commit.id.0 >= barrier.0)
    }

    /// Whether no commit is queued or in flight.
    pub(super) fn is_idle(&self) -> bool {
        self.waiting.is_empty() && self.in_flight.is_empty()
    }

    /// The earliest time for the next request, if commits are queued and none is in flight.
    pub(super) fn resume_ms(&self) -> Option<u64> {
        (self.in_flight.is_empty() && !self.waiting.is_empty()).then_some(self.resume_ms)
    }

    /// The results of the commits that have completed since the last call.
    pub(super) fn take_done(&mut self) -> Vec<Committed> {
        std::mem::take(&mut self.done)
    }

    fn complete(&mut self, outcomes: &BTreeMap<PartitionKey, Result<(), AdminError>>) {
        for commit in std::mem::take(&mut self.in_flight) {
            let mut errors =
                commit.offsets.keys().filter_map(|key| outcomes.get(key)?.as_ref().err());
            let outcome = match errors.next() {
                Some(error) => Err(commit_error(error)),
                None if commit.has_revoked => Err(ConsumerError::Rebalanced),
                None => Ok(()),
            };
            self.done.push((commit.id, outcome));
        }
    }
}

fn commit_error(error: &AdminError) -> ConsumerError {
    match error.error_code() {
        Some(
            ErrorCode::UnknownMemberId
            | ErrorCode::IllegalGeneration
            | ErrorCode::RebalanceInProgress
            | ErrorCode::FencedMemberEpoch
            | ErrorCode::StaleMemberEpoch,
        ) => ConsumerError::Rebalanced,
        _ => error.clone().into(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use headwater_client::{Refusal, Subject};
    use headwater_protocol::ApiKey;

    fn commits() -> Commits {
        Commits::new(Some("g".to_owned()), Backoff::new(Default::default(), 1))
    }

    fn offsets(places: &[(i32, i64)]) -> Offsets {
        let offset = |offset| CommittedOffset { offset, ..Default::default() };
        places
            .iter()
            .map(|&(at, position)| (PartitionKey::new("t", at), offset(position)))
            .collect()
    }

    fn ok(places: &[i32]) -> BTreeMap<PartitionKey, Result<(), AdminError>> {
        places.iter().map(|&at| (PartitionKey::new("t", at), Ok(()))).collect()
    }

    fn refused(code: ErrorCode) -> BTreeMap<PartitionKey, Result<(), AdminError>> {
        let subject = Subject::Request;
        let api = ApiKey::OffsetCommit;
        let refusal = Refusal { api, broker: None, subject, code: code.code(), message: None };
        [(PartitionKey::new("t", 0), Err(refusal.into()))].into()
    }

    #[test]
    fn commits_made_while_one_is_in_flight_are_merged_in_order() {
        let mut commits = commits();
        let first = commits.push(offsets(&[(0, 1)])).unwrap();
        let identity = Identity::default();
        assert_eq!(commits.next(0, &identity).unwrap().offsets, offsets(&[(0, 1)]));
        let second = commits.push(offsets(&[(0, 2), (1, 5)])).unwrap();
        let third = commits.push(offsets(&[(0, 3)])).unwrap();
        assert_eq!(commits.next(0, &identity), None, "one at a time");
        let stored =
            commits.handle_response(0, ok(&[0])).into_iter().map(|(at, it)| (at, it.offset));
        assert_eq!(Vec::from_iter(stored), [(PartitionKey::new("t", 0), 1)]);
        assert_eq!(commits.take_done(), [(first, Ok(()))]);
        assert_eq!(commits.next(0, &identity).unwrap().offsets, offsets(&[(0, 3), (1, 5)]));
        commits.handle_response(0, ok(&[0, 1]));
        assert_eq!(commits.take_done(), [(second, Ok(())), (third, Ok(()))]);
        assert!(commits.is_idle());
    }

    #[test]
    fn a_commit_rejected_during_a_rebalance_is_retried_with_the_new_epoch() {
        for code in [ErrorCode::StaleMemberEpoch, ErrorCode::RebalanceInProgress] {
            let mut commits = commits();
            commits.push(offsets(&[(0, 1)])).unwrap();
            commits.next(0, &Identity::default()).unwrap();
            let newer = Identity { epoch: 7, ..Default::default() };
            for _ in 1..COMMIT_ATTEMPTS_MAX {
                commits.handle_response(0, refused(code));
                assert_eq!(commits.next(0, &newer), None, "not at once");
                let resume_ms = commits.resume_ms().unwrap();
                assert_eq!(commits.next(resume_ms, &newer).unwrap().identity.epoch, 7);
            }
            commits.handle_response(0, refused(code));
            assert_eq!(commits.take_done()[0].1, Err(ConsumerError::Rebalanced), "not for ever");
        }
    }

    #[test]
    fn a_commit_of_a_removed_member_fails_as_rebalanced() {
        let mut commits = commits();
        commits.push(offsets(&[(0, 1)])).unwrap();
        commits.next(0, &Identity::default()).unwrap();
        commits.handle_response(0, refused(ErrorCode::UnknownMemberId));
        assert_eq!(commits.take_done()[0].1, Err(ConsumerError::Rebalanced));
    }

    #[test]
    fn lost_partitions_are_not_committed_later() {
        let mut commits = commits();
        let first = commits.push(offsets(&[(0, 1)])).unwrap();
        commits.next(0, &Identity::default()).unwrap();
        let second = commits.push(offsets(&[(0, 2)])).unwrap();
        commits.fail_lost();
        assert_eq!(commits.take_done(), [(second, Err(ConsumerError::Rebalanced))]);
        commits.handle_response(0, refused(ErrorCode::StaleMemberEpoch));
        assert_eq!(commits.take_done(), [(first, Err(ConsumerError::Rebalanced))]);
        assert!(commits.is_idle());
    }

    #[test]
    fn revoked_partitions_are_not_committed_later() {
        let mut commits = commits();
        let first = commits.push(offsets(&[(0, 1)])).unwrap();
        commits.next(0, &Identity::default()).unwrap();
        let second = commits.push(offsets(&[(0, 2), (1, 5)])).unwrap();
        let third = commits.push(offsets(&[(1, 6)])).unwrap();
        commits.remove_revoked(&[TopicPartition::new("t", 0)]);
        // This error makes the consumer retry the first commit.
        commits.handle_response(0, refused(ErrorCode::StaleMemberEpoch));
        let resume_ms = commits.resume_ms().unwrap();
        let next = commits.next(resume_ms, &Identity::default()).unwrap();
        assert_eq!(next.offsets, offsets(&[(1, 6)]));
        commits.handle_response(resume_ms, ok(&[1]));
        let late = Err(ConsumerError::Rebalanced);
        assert_eq!(commits.take_done(), [(first, late.clone()), (second, late), (third, Ok(()))]);
    }

    #[test]
    fn commits_are_limited_in_number_and_need_a_group() {
        let mut commits = commits();
        for _ in 0..COMMITS_MAX {
            commits.push(offsets(&[(0, 1)])).unwrap();
        }
        let waiting = COMMITS_MAX;
        assert_eq!(
            commits.push(offsets(&[(0, 1)])),
            Err(ConsumerError::TooManyCommits { waiting })
        );
        let mut commits = Commits::new(None, Backoff::new(Default::default(), 1));
        assert_eq!(commits.push(offsets(&[])), Err(ConsumerError::NoGroup));
    }
}
