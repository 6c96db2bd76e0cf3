//! The share coordinator: the state machine that stores share partition states in one partition of
//! `__share_group_state`.

mod maintenance;
mod merge;
mod record;

pub use record::StateRecord;

use crate::partition::RUNS_MAX;
use crate::state::{GROUP_ID_BYTES_MAX, ShareKey, ShareState, StateOp, StateResult, StateWrite};
use bytes::Bytes;
use headwater_coordinator::{LogRecord, Machine, Replies, Turn};
use headwater_protocol::wire::{DecodeError, EncodeError};
use headwater_types::{
    ErrorCode, LeaderEpoch, Now, Offset, PartitionIndex, Ticket, TopicId, TopicPartition,
};
use maintenance::Checkpoint;
use merge::{are_valid, merge};
use record::{Snapshot, initial_state};
use std::cmp::Ordering;
use std::collections::BTreeMap;

/// The maximum number of state batches per share partition. A snapshot with this many still fits into a record batch of
/// 1 MiB.
const BATCHES_MAX: usize = 2 * RUNS_MAX;

/// The backoff before retrying a failed append of tombstones, in ms.
const CLEANUP_RETRY_MS: u64 = 1_000;

/// The estimated memory of a state, without its group id and its batches.
const SNAPSHOT_BYTES: usize = 320;

/// The coordinator's view of the cluster.
pub trait StateClusterView {
    /// Whether the partition exists.
    fn has_partition(&self, partition: TopicPartition) -> bool;

    /// Whether the topic is known to be deleted. It must be false for a topic that this broker has not heard of yet.
    fn is_deleted(&self, topic: TopicId) -> bool;
}

/// A notification that needs no response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StateNotification {
    /// Some topics were deleted.
    TopicsDeleted,
    /// Starts a checkpoint at this offset, which is an earlier log end offset. If any state has changed since the last
    /// checkpoint, all snapshots are rewritten, so that the log before the offset can be pruned.
    Checkpoint(Offset),
}

/// An event that the share coordinator reports to its broker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StateEvent {
    /// The `__share_group_state` records before this offset are superseded, and can be deleted.
    Prunable(Offset),
}

/// The states of the share partitions that one coordinator keeps.
#[derive(Debug, Default)]
pub struct ShareStates {
    snapshots: BTreeMap<ShareKey, Snapshot>,
    /// Whether a record was applied since the last checkpoint began.
    has_changed: bool,
    checkpoint: Option<Checkpoint>,
    /// When to write the next tombstones for deleted topics.
    cleanup_ms: Option<u64>,
}

impl ShareStates {
    /// The state of every share partition, without its state batches.
    pub fn summaries(&self) -> Vec<(ShareKey, ShareState)> {
        self.snapshots.iter().map(|(key, one)| (key.clone(), summary(&one.state))).collect()
    }

    /// The group and the estimated memory of each state.
    pub fn sizes(&self) -> impl Iterator<Item = (&str, usize)> {
        self.snapshots.iter().map(|state| (&*state.0.group, bytes_of(state)))
    }

    /// The estimated memory of one group's states.
    pub fn group_bytes(&self, group: &str) -> usize {
        let partition = TopicPartition { topic: TopicId::ZERO, partition: PartitionIndex(0) };
        let states = self.snapshots.range(ShareKey { group: group.into(), partition }..);
        states.take_while(|(key, _)| *key.group == *group).map(bytes_of).sum()
    }

    /// The group of a request that adds a state, and its estimated memory.
    pub fn growth<'r>(&self, (key, op): &'r (ShareKey, StateOp)) -> Option<(&'r str, usize)> {
        let is_new = matches!(op, StateOp::Initialize { .. }) && !self.snapshots.contains_key(key);
        is_new.then(|| (&*key.group, SNAPSHOT_BYTES + key.group.len()))
    }

    fn decide(&mut self, turn: &mut Turn<'_, Self>, key: ShareKey, op: StateOp) -> StateResult {
        if !(1..=GROUP_ID_BYTES_MAX).contains(&key.group.len()) || key.partition.partition.0 < 0 {
            return Err(ErrorCode::InvalidRequest);
        }
        let stored = self.snapshots.get(&key).map(|snapshot| &snapshot.state);
        let mut last_fence = self.snapshots.get(&key).and_then(|snapshot| snapshot.fence);
        let (new, answer) = match op {
            StateOp::Initialize { state_epoch, start, fence, is_first } => {
                let order = fence.map(|fence| fence.compare(last_fence));
                if order == Some(Ordering::Greater) {
                    last_fence = fence;
                }
                (initialize(stored, state_epoch, start, order, is_first)?, None)
            }
            StateOp::Read(epoch) => {
                let state = read(stored.ok_or(ErrorCode::InvalidRequest)?, epoch)?;
                ((epoch != LeaderEpoch::NONE).then(|| state.clone()), Some(state))
            }
            StateOp::Write(written) => {
                (Some(write(stored.ok_or(ErrorCode::InvalidRequest)?, &written)?), None)
            }
            StateOp::Summary => (None, stored.map(summary)),
            StateOp::Delete { fence } => {
                if fence.is_some_and(|fence| fence.compare(last_fence).is_le()) {
                    return Err(ErrorCode::FencedStateEpoch);
                }
                if stored.is_some() {
                    turn.emit(self, StateRecord::new(key, None));
                }
                return Ok(None);
            }
        };
        if !turn.world.has_partition(key.partition) {
            return Err(ErrorCode::UnknownTopicOrPartition);
        }
        // Append a snapshot even if the state is unchanged. Only committing it proves that no newer coordinator has
        // fenced the partition leader that sent the request.
        if let Some(state) = new {
            let epoch = self.snapshots.get(&key).map_or(0, |old| old.epoch.wrapping_add(1));
            let now_ms = turn.now.wall_ms;
            let snapshot = Snapshot {
                state,
                epoch,
                created_ms: now_ms,
                written_ms: now_ms,
                fence: last_fence,
            };
            turn.emit(self, StateRecord::new(key, Some(snapshot)));
        }
        Ok(answer)
    }
}

fn bytes_of((key, snapshot): (&ShareKey, &Snapshot)) -> usize {
    SNAPSHOT_BYTES + key.group.len() + size_of_val(snapshot.state.batches.as_slice())
}

/// Handles InitializeShareGroupState, and returns the state to write, if any. `order` compares the request's fencing
/// token with the stored one.
fn initialize(
    stored: Option<&ShareState>,
    state_epoch: i32,
    start: Offset,
    order: Option<Ordering>,
    is_first: bool,
) -> StateResult {
    let is_newer = order == Some(Ordering::Greater);
    match stored {
        _ if start.0 < -1 => Err(ErrorCode::InvalidRequest),
        // The group expects this partition to have no state yet. Replace a stored state that no leader has read,
        // because a delayed reset created it after a deletion. Keep a state that a leader has read, because the group's
        // log may have lost its record of that state.
        Some(stored) if is_first && is_newer && stored.leader_epoch == LeaderEpoch::NONE => {
            Ok(Some(initial_state(state_epoch, start)))
        }
        // Only an offset reset replaces any other state. If the request's fencing token is newer, rewrite the state to
        // store the token. That keeps a delayed older request from changing a state that members may now use.
        Some(stored) if start.0 == -1 || is_first => Ok(is_newer.then(|| stored.clone())),
        // A request with a newer fencing token replaces the state regardless of its state epoch, because the stored
        // epoch may be that of a deleted group.
        Some(_) if is_newer => Ok(Some(initial_state(state_epoch, start))),
        Some(_) if order == Some(Ordering::Less) => Err(ErrorCode::FencedStateEpoch),
        Some(stored) if state_epoch == stored.state_epoch => Ok(None),
        Some(stored) if state_epoch < stored.state_epoch => Err(ErrorCode::FencedStateEpoch),
        _ => Ok(Some(initial_state(state_epoch, start))),
    }
}

fn read(stored: &ShareState, epoch: LeaderEpoch) -> Result<ShareState, ErrorCode> {
    if epoch != LeaderEpoch::NONE && epoch < stored.leader_epoch {
        return Err(ErrorCode::FencedLeaderEpoch);
    }
    Ok(ShareState { leader_epoch: epoch.max(stored.leader_epoch), ..stored.clone() })
}

fn write(stored: &ShareState, written: &StateWrite) -> Result<ShareState, ErrorCode> {
    if written.start.0 < -1 || written.batches.len() > BATCHES_MAX || !are_valid(&written.batches) {
        return Err(ErrorCode::InvalidRequest);
    }
    let has_leader_epoch = written.leader_epoch != LeaderEpoch::NONE;
    if has_leader_epoch && written.leader_epoch < stored.leader_epoch {
        return Err(ErrorCode::FencedLeaderEpoch);
    }
    if written.state_epoch != -1 && written.state_epoch != stored.state_epoch {
        return Err(ErrorCode::FencedStateEpoch);
    }
    // A leader's epoch is stored when it reads the share state. So reject a higher epoch: that leader has not read the
    // state since its initialisation.
    if has_leader_epoch && written.leader_epoch > stored.leader_epoch {
        return Err(ErrorCode::FencedLeaderEpoch);
    }
    let merged = merge(stored, written.start, &written.batches);
    if merged.batches.len() > BATCHES_MAX {
        return Err(ErrorCode::InvalidRequest);
    }
    Ok(merged)
}

fn summary(state: &ShareState) -> ShareState {
    ShareState { batches: Vec::new(), ..*state }
}

impl Machine for ShareStates {
    type Record = StateRecord;
    type Request = (ShareKey, StateOp);
    type Response = StateResult;
    type World = dyn StateClusterView;
    type News = StateNotification;
    type Event = StateEvent;

    fn decode(key: Bytes, value: Option<Bytes>) -> Result<Option<StateRecord>, DecodeError> {
        StateRecord::decode(key, value).map(Some)
    }

    fn encode(record: &StateRecord) -> Result<LogRecord, EncodeError> {
        record.encode()
    }

    fn apply(&mut self, record: StateRecord) -> StateRecord {
        let StateRecord { key, snapshot, is_update } = record;
        self.has_changed = true;
        let old = match (snapshot, self.snapshots.get(&key)) {
            (None, _) => self.snapshots.remove(&key),
            (Some(update), Some(old)) if is_update => {
                let mut state = merge(&old.state, update.state.start, &update.state.batches);
                state.leader_epoch = state.leader_epoch.max(update.state.leader_epoch);
                let new = Snapshot { state, ..*old };
                self.snapshots.insert(key.clone(), new)
            }
            (Some(new), _) => self.snapshots.insert(key.clone(), new),
        };
        StateRecord::new(key, old)
    }

    fn loaded(&mut self, now: Now, cluster: &Self::World) {
        let has_deleted = self.snapshots.keys().any(|key| cluster.is_deleted(key.partition.topic));
        self.cleanup_ms = has_deleted.then_some(now.monotonic_ms);
    }

    fn handle(&mut self, turn: &mut Turn<'_, Self>, ticket: Ticket, (key, op): Self::Request) {
        let result = self.decide(turn, key, op);
        turn.reply(ticket, result);
    }

    fn learn(&mut self, turn: &mut Turn<'_, Self>, notification: StateNotification) {
        match notification {
            StateNotification::TopicsDeleted => self.clean_up(turn),
            StateNotification::Checkpoint(end) if self.has_changed && self.checkpoint.is_none() => {
                self.has_changed = false;
                let due_ms = turn.now.monotonic_ms;
                self.rewrite(turn, Checkpoint { end, last: None, due_ms });
            }
            StateNotification::Checkpoint(_) => {}
        }
    }

    fn tick(&mut self, turn: &mut Turn<'_, Self>) {
        if self.cleanup_ms.is_some_and(|due_ms| due_ms <= turn.now.monotonic_ms) {
            self.clean_up(turn);
        } else if let Some(checkpoint) = self.checkpoint.take() {
            self.rewrite(turn, checkpoint);
        }
    }

    fn next_deadline_ms(&self) -> Option<u64> {
        self.checkpoint.iter().map(|checkpoint| checkpoint.due_ms).chain(self.cleanup_ms).min()
    }

    fn reverted(
        &mut self,
        now: Now,
        _world: &Self::World,
        reverted: &[StateRecord],
    ) -> Replies<StateResult> {
        // Abandon the checkpoint in progress. The rollback may have undone rewritten snapshots, so pruning the log
        // could delete a key's only record.
        self.checkpoint = None;
        if reverted.iter().any(|record| record.snapshot.is_none()) {
            self.cleanup_ms = Some(now.monotonic_ms.saturating_add(CLEANUP_RETRY_MS));
        }
        Vec::new()
    }

    fn abandon(self) -> Replies<StateResult> {
        Vec::new()
    }

    fn refuse(_request: &Self::Request, error: ErrorCode) -> StateResult {
        Err(error)
    }

    fn fail(_response: StateResult, error: ErrorCode) -> StateResult {
        Err(error)
    }
}
