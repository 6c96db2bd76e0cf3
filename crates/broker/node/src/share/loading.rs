//! Loads a share partition: reads its state, and chooses a start offset if the state has none.

use super::Env;
use super::acquiring::NoRecords;
use super::entry::{Entry, State};
use crate::partition::{PartitionError, SearchError};
use headwater_metadata::config::ShareStart;
use headwater_share::{SharePartition, ShareState, StateOp, StateResult};
use headwater_types::{EndOffset, ErrorCode, Now, Offset, Ticket};
use std::sync::Arc;

/// The backoff after a failed read of the share state, in ms.
const READ_RETRY_MS: u64 = 500;
/// If a share partition still fails to load this many ms after the first attempt, the failure is logged once.
const NOTICE_AFTER_MS: u64 = 10_000;

pub(super) struct Load {
    phase: Phase,
    /// The log end when the first fetch arrived. A group that starts at the latest offset starts here, so that it does
    /// not skip records appended during the load.
    first_end: Option<EndOffset>,
    begun_ms: u64,
    has_failed: bool,
    is_logged: bool,
}

enum Phase {
    /// The share state is not being read yet. The first fetch at or after this time starts the read.
    Due(u64),
    Reading,
    /// The stored state has no start offset. Looking one up is left to the next fetch, which can be parked if the
    /// lookup must wait for the log.
    WithoutStart(ShareState),
    Done,
}

impl Load {
    pub fn new(now: Now) -> Self {
        Self {
            phase: Phase::Due(0),
            first_end: None,
            begun_ms: now.monotonic_ms,
            has_failed: false,
            is_logged: false,
        }
    }

    pub fn retry_ms(&self) -> Option<u64> {
        if let Phase::Due(at_ms) = self.phase { Some(at_ms) } else { None }
    }
}

impl Entry {
    /// Starts loading the share partition's state from the share coordinator, if an attempt is due.
    pub(super) fn begin_load(self: &Arc<Self>, state: &mut State, env: &mut Env<'_>) {
        if state.load.retry_ms().is_none_or(|at_ms| at_ms > env.now.monotonic_ms) {
            return;
        }
        if state.load.first_end.is_none() {
            state.load.first_end = self.visible_end(state, env.now).ok().flatten();
        }
        state.load.phase = Phase::Reading;
        self.submit(env, StateOp::Read(self.epoch), Self::handle_read_result);
    }

    /// Continues loading the share partition's state. Until it is loaded, returns an error that tells the fetch how to
    /// proceed.
    pub(super) fn load(
        self: &Arc<Self>,
        state: &mut State,
        env: &mut Env<'_>,
        ticket: Ticket,
    ) -> Result<(), NoRecords> {
        self.begin_load(state, env);
        let stored = match &state.load.phase {
            Phase::Done => return Ok(()),
            Phase::Due(_) | Phase::Reading => {
                state.writes.listen(0, ticket);
                return Err(if state.load.has_failed {
                    NoRecords::AwaitingRecords
                } else {
                    NoRecords::AwaitingState
                });
            }
            Phase::WithoutStart(stored) => stored.clone(),
        };
        let start = self.choose_start(state, env, ticket)?.ok_or(NoRecords::AwaitingRecords)?;
        self.finish_load(state, env, ShareState { start, ..stored });
        Ok(())
    }

    fn handle_read_result(&self, state: &mut State, env: &mut Env<'_>, result: StateResult) {
        state.writes.wake(0, env.out);
        let error = match result {
            Ok(Some(stored)) if stored.start.0 >= 0 => return self.finish_load(state, env, stored),
            Ok(Some(stored)) => {
                state.load.phase = Phase::WithoutStart(stored);
                return;
            }
            Ok(None) => ErrorCode::InvalidRequest,
            Err(error) => error,
        };
        let (load, now_ms) = (&mut state.load, env.now.monotonic_ms);
        (load.phase, load.has_failed) = (Phase::Due(now_ms + READ_RETRY_MS), true);
        let has_no_state = error == ErrorCode::InvalidRequest;
        if has_no_state {
            load.first_end = None;
        }
        if now_ms.saturating_sub(load.begun_ms) >= NOTICE_AFTER_MS && !load.is_logged {
            load.is_logged = true;
            let detail =
                if has_no_state { "the group has not initialised it" } else { error.name() };
            self.notify(env, "the state of a share group cannot be read", detail.to_owned());
        }
    }

    fn finish_load(&self, state: &mut State, env: &Env<'_>, stored: ShareState) {
        state.delivered_end =
            stored.batches.last().map_or(EndOffset(0), |batch| EndOffset::after(batch.last));
        let mut core = SharePartition::load(stored, self.epoch, state.limits(self.log.name()));
        core.request_write();
        state.core = Some(core);
        state.load.phase = Phase::Done;
        let took_ms = env.now.monotonic_ms.saturating_sub(state.load.begun_ms);
        env.node.shares.partitions.stats.lock().record_load(took_ms);
        // Ignore the error here, because a fetch gets it too and reports it.
        let _ = self.refresh(state, env);
    }

    /// Chooses the start offset according to `share.auto.offset.reset`. Returns `None` if the log cannot provide it
    /// yet. `ticket` is then woken for a retry.
    fn choose_start(
        &self,
        state: &State,
        env: &mut Env<'_>,
        ticket: Ticket,
    ) -> Result<Option<Offset>, PartitionError> {
        self.log.wait_for_high_watermark(ticket);
        let end = self.visible_end(state, env.now)?;
        let since_ms = match state.config.start {
            ShareStart::Latest => return Ok(state.load.first_end.or(end).map(EndOffset::next)),
            ShareStart::Earliest => None,
            ShareStart::ByDuration(ms) => Some(env.now.wall_ms.saturating_sub(ms).max(0)),
        };
        if since_ms.is_some_and(|at_ms| self.log.wait_for_warm_time(at_ms, ticket, env.out)) {
            return Ok(None);
        }
        let found = self.log.with_log(self.epoch, env.now, |mut view| {
            view.search(Some(ticket), |view| match (since_ms, end) {
                (None, _) => view.known_start().map(Some),
                (Some(_), None) => Ok(None),
                (Some(at_ms), Some(end)) => {
                    let found = view.offset_for_timestamp(at_ms, end, Some(ticket))?;
                    Ok(Some(found.map_or(end.next(), |found| found.offset)))
                }
            })
        })?;
        match found {
            Ok(start) => Ok(start),
            Err(SearchError::Pending) => Ok(None),
            Err(SearchError::Failed(error)) => Err(error),
        }
    }

    /// The end offset that the group may read up to. `None` while an earlier leader may have exposed a higher one
    /// (KIP-207).
    fn visible_end(&self, state: &State, now: Now) -> Result<Option<EndOffset>, PartitionError> {
        self.log.with_log(self.epoch, now, |view| {
            let end = match state.config.is_read_committed {
                true => view.offsets.last_stable,
                false => view.offsets.high_watermark,
            };
            (!view.is_end_unknown).then_some(end)
        })
    }
}
