//! Reads of the stores from outside. They see only committed rows.
//!
//! A worker that waits for work lends its tasks to its link. A caller can then read a key that is in memory on its own thread,
//! which saves two wake-ups. The worker answers all other reads at the end of a turn.

use super::Worker;
use super::output::Output;
use super::slot::{Phase, Slot};
use crate::StoreError;
use crate::internal::Page;
use crate::net::application::{Freshness, Link, Lookup};
use crate::net::{ReadError, StreamsError};
use crate::runtime::layout::TaskKey;
use std::collections::BTreeMap;
use std::future::poll_fn;
use std::task::{Context, Poll};

/// The tasks of a worker that waits.
pub(in crate::net) struct Idle {
    slots: BTreeMap<TaskKey, Slot>,
    /// The version of the assignment that the worker has carried out.
    version: u64,
    /// The end of the turn. A worker that is late may have lost its tasks without knowing it.
    until_ms: u64,
}

/// Reads a key without the worker, if the worker would give the same answer at once. It never waits for a disk.
pub(in crate::net) fn read_while_idle(
    link: &Link,
    task: TaskKey,
    store: usize,
    lookup: &Lookup,
    now_ms: u64,
) -> Option<Page> {
    let Lookup::Key(key) = lookup else { return None };
    let mut guard = link.idle.lock();
    let idle = guard.as_mut()?;
    let slot = idle.slots.get_mut(&task)?;
    let may_read = now_ms < idle.until_ms
        && idle.version == link.assignment.lock().version
        && !link.is_unanswered(now_ms)
        && matches!(slot.phase, Phase::Running(_))
        && slot.is_readable()
        && slot.state.is_in_memory(store, key);
    if may_read { slot.state.read(store, lookup).ok() } else { None }
}

/// Takes the tasks back when it is dropped.
struct Lender<'a>(&'a mut Worker);

impl Lender<'_> {
    fn poll(
        &mut self,
        cx: &mut Context<'_>,
        output: &mut Output,
        until_ms: u64,
    ) -> Poll<Result<(), StreamsError>> {
        self.take_back();
        let outcome = self.0.poll_work(cx, output, until_ms);
        if outcome.is_pending() {
            let (slots, version) = (std::mem::take(&mut self.0.slots), self.0.assignment.version);
            *self.0.link.idle.lock() = Some(Idle { slots, version, until_ms });
        }
        outcome
    }

    fn take_back(&mut self) {
        let idle = self.0.link.idle.lock().take();
        if let Some(idle) = idle {
            self.0.slots = idle.slots;
        }
    }
}

impl Drop for Lender<'_> {
    fn drop(&mut self) {
        self.take_back();
    }
}

impl Worker {
    /// Awaits [`Worker::poll_work`], and lends the tasks while it waits. Cancel-safe.
    pub(super) async fn work_or_lend(
        &mut self,
        output: &mut Output,
        until_ms: u64,
    ) -> Result<(), StreamsError> {
        let mut lender = Lender(self);
        poll_fn(|cx| lender.poll(cx, output, until_ms)).await
    }

    pub(super) fn answer_queries(&mut self) -> Result<(), StoreError> {
        let is_ready = |task: &TaskKey| self.slots.get(task).is_none_or(Slot::is_readable);
        let ready: Vec<_> =
            self.link.queries.lock().extract_if(.., |query| is_ready(&query.task)).collect();
        // Another copy may have taken the tasks over.
        let is_cut_off = !ready.is_empty()
            && self.link.is_unanswered(self.client.now_ms())
            && !self.application.peers().is_empty();
        for query in ready {
            let may_answer = |slot: &Slot| match slot.phase {
                Phase::Running(_) => !is_cut_off || query.freshness == Freshness::MayLag,
                // A standby that is still restoring would lack old rows.
                _ => query.freshness == Freshness::MayLag && slot.state.has_caught_up,
            };
            // A query that is dropped counts as unavailable.
            let Some(slot) = self.slots.get_mut(&query.task).filter(|slot| may_answer(slot)) else {
                continue;
            };
            match slot.state.read(query.store, &query.lookup) {
                Err(ReadError::Store(error)) if slot.state.is_damaged() => return Err(error),
                found => drop(query.reply.send(found)),
            }
        }
        Ok(())
    }
}
