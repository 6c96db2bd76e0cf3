//! Has a task read cold data before a fetch or a search by timestamp does, so that neither the partition's lock nor a worker waits for the disk.
//!
//! Data is cold if it was not read since the log was opened. A partition has one such task at a time.

use super::phase::Phase;
use super::{Partition, State};
use crate::outbox::{Effect, Outbox, Pool};
use crate::replica_session::Urgency;
use headwater_types::{Offset, Ticket};
use std::sync::Arc;

/// How far a task reads beyond the fetch that it serves, in bytes. The next fetches then need no task.
const READ_AHEAD_BYTES: usize = 4 << 20;

/// Chunks that one task checks at most. Tasks of other partitions wait meanwhile.
const CHUNKS_MAX: usize = 64;

/// The state of a partition's task.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Warming {
    #[default]
    Idle,
    Running,
    /// The last task could not read. The next fetch reads itself, and reports the error.
    Failed,
}

impl Partition {
    /// Whether a read has to wait for a task. If so, `ticket` is woken when a task has ended.
    pub(crate) fn wait_for_warm(
        self: &Arc<Self>,
        from: Offset,
        bytes: usize,
        ticket: Ticket,
        out: &mut Outbox,
    ) -> bool {
        let mut state = self.state.lock();
        let waits = self.begin_warming(&mut state, from, bytes, out);
        if waits {
            state.waiters.add_opener(ticket);
        }
        waits
    }

    /// The same for a search by timestamp, which may need one task after the other.
    pub(crate) fn wait_for_warm_time(
        self: &Arc<Self>,
        timestamp_ms: i64,
        ticket: Ticket,
        out: &mut Outbox,
    ) -> bool {
        let cold = match &self.state.lock().phase {
            Phase::Serving(serving) => serving.log.cold_offset_for_timestamp(timestamp_ms),
            _ => None,
        };
        cold.is_some_and(|from| self.wait_for_warm(from, 1, ticket, out))
    }

    /// Whether a read has to wait for a task. If so, a task is under way afterwards.
    pub(super) fn begin_warming(
        self: &Arc<Self>,
        state: &mut State,
        from: Offset,
        bytes: usize,
        out: &mut Outbox,
    ) -> bool {
        if !state.is_cold(from, bytes) {
            return false;
        }
        if state.warming == Warming::Idle {
            let partition = Arc::clone(self);
            let task = Box::new(move |out: &mut Outbox| partition.warm(from, bytes, out));
            out.push(Effect::Task { pool: Pool::Open, task });
        }
        let waits = state.warming != Warming::Failed;
        state.warming = if waits { Warming::Running } else { Warming::Idle };
        waits
    }

    fn warm(&self, from: Offset, bytes: usize, out: &mut Outbox) {
        let mut state = self.state.lock();
        let mut next = Warming::Idle;
        for _ in 0..CHUNKS_MAX {
            let Phase::Serving(serving) = &state.phase else { break };
            let cold = serving.log.cold_chunk(from, bytes.saturating_add(READ_AHEAD_BYTES));
            let Some(mut chunk) = cold else { break };
            parking_lot::MutexGuard::unlocked(&mut state, || chunk.check());
            let Phase::Serving(serving) = &state.phase else { break };
            let checked = serving.log.take_checked(chunk);
            self.note_damage(&serving.log);
            if checked.is_err() {
                next = Warming::Failed;
                break;
            }
        }
        state.warming = next;
        // Otherwise the task that has the files wakes them.
        if !matches!(state.phase, Phase::Opening) {
            state.waiters.opened(out);
        }
        state.waiters.followers.notify(Urgency::Now, out);
    }
}

impl State {
    pub(super) fn is_cold(&self, from: Offset, bytes: usize) -> bool {
        let Phase::Serving(serving) = &self.phase else { return false };
        bytes > 0 && serving.log.cold_chunk(from, bytes).is_some()
    }
}
