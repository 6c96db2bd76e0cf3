//! The share coordinator's background work: it deletes the state of deleted topics, and rewrites all keys so that old
//! records can be pruned.

use super::record::{Snapshot, StateRecord};
use super::{ShareStates, StateEvent};
use crate::state::ShareKey;
use headwater_coordinator::Turn;
use headwater_types::Offset;
use std::ops::Bound;

/// The size limit of the records that one step of background work writes. A step always writes at least one record.
const TURN_BYTES_MAX: usize = 256 << 10;

/// The progress of rewriting every share partition's snapshot in key order, so that older log records can be pruned.
#[derive(Debug)]
pub(super) struct Checkpoint {
    /// The log end offset when the rewrite began.
    pub end: Offset,
    /// The last key that was rewritten.
    pub last: Option<ShareKey>,
    pub due_ms: u64,
}

impl ShareStates {
    /// Writes tombstones for the share partitions of deleted topics, as many as fit in one turn.
    pub(super) fn clean_up(&mut self, turn: &mut Turn<'_, Self>) {
        let deleted =
            self.snapshots.keys().filter(|key| turn.world.is_deleted(key.partition.topic));
        let (records, has_more) = one_turn(deleted.map(|key| StateRecord::new(key.clone(), None)));
        self.cleanup_ms = has_more.then_some(turn.now.monotonic_ms);
        for record in records {
            turn.emit(self, record);
        }
    }

    /// Writes fresh snapshots of the next share partitions, in key order. Once all are rewritten, the log before
    /// `checkpoint.end` can be deleted.
    pub(super) fn rewrite(&mut self, turn: &mut Turn<'_, Self>, checkpoint: Checkpoint) {
        let after = checkpoint.last.map_or(Bound::Unbounded, Bound::Excluded);
        let rest = self.snapshots.range((after, Bound::Unbounded)).map(|(key, old)| {
            let epoch = old.epoch.wrapping_add(1);
            let new = Snapshot { epoch, written_ms: turn.now.wall_ms, ..old.clone() };
            StateRecord::new(key.clone(), Some(new))
        });
        let (records, has_more) = one_turn(rest);
        let (end, last) = (checkpoint.end, records.last().map(|record| record.key.clone()));
        // Restore `has_changed` after emitting the rewritten snapshots. If they counted as changes, an idle coordinator
        // would rewrite everything at each checkpoint.
        let has_changed = self.has_changed;
        for record in records {
            turn.emit(self, record);
        }
        self.has_changed = has_changed;
        if has_more {
            self.checkpoint = Some(Checkpoint { end, last, due_ms: turn.now.monotonic_ms });
        } else {
            turn.effect(StateEvent::Prunable(end));
        }
    }
}

/// Takes as many records as fit into `TURN_BYTES_MAX`, but at least one. Also returns whether any remain.
fn one_turn(records: impl Iterator<Item = StateRecord>) -> (Vec<StateRecord>, bool) {
    let (mut taken, mut bytes) = (Vec::new(), 0);
    for record in records {
        bytes += record.bytes();
        if bytes > TURN_BYTES_MAX && !taken.is_empty() {
            return (taken, true);
        }
        taken.push(record);
    }
    (taken, false)
}
