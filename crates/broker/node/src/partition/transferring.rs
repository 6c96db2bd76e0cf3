//! A leader's part in a planned change of leader. `headwater-replication` decides the steps, and
//! [`crate::replication::transfers`] drives them.

use super::leading::record_idle_fetches;
use super::lifecycle::LOCK_TIMEOUT_MIN;
use super::phase::{LongTask, Phase};
use super::{Partition, State};
use crate::outbox::Outbox;
use crate::replication::replica_session::Urgency;
use crate::shell::Timer;
use headwater_metadata::command::PartitionAlteration;
use headwater_metadata::image::Image;
use headwater_replication::IsrProposal;
use headwater_types::{BrokerId, Now, Ticket};
use std::sync::Arc;
use std::sync::atomic::Ordering;

/// How often a leader without a usable log repeats its confirmation, in ms.
const OFFLINE_RESEND_MS: u64 = 1_000;

/// The time until the next poll of a partition whose lock is taken, in ms.
const BUSY_RETRY_MS: i64 = 5;

/// The transfer that the controller asks for.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct TransferState {
    pub next_leader: Option<BrokerId>,
    /// When a leader without a usable log may confirm it again.
    resend_ms: u64,
    has_tried_opening: bool,
}

impl TransferState {
    pub fn to(next_leader: Option<BrokerId>) -> Self {
        Self { next_leader, ..Self::default() }
    }
}

impl Partition {
    /// Has the transfer polled, if there is one. Called at each tick, and when the metadata changes.
    pub(super) fn watch_transfer(self: &Arc<Self>, state: &mut State, out: &mut Outbox) {
        let is_asked = state.transfer.next_leader.is_some() && state.image.leader == Some(self.me);
        if is_asked {
            // An idle follower's next fetch shows that it runs.
            state.waiters.followers.notify(Urgency::Now, out);
            self.idleness.record_use();
        }
        if is_asked || self.is_paused() || state.leader().is_some_and(|it| it.successor().is_some())
        {
            self.broker.transfers.watch(self, out);
        }
    }

    /// Takes the next step of the transfer. Returns the confirmation for the controller, if it is due.
    pub(crate) fn poll_transfer(
        self: &Arc<Self>,
        is_reachable: impl Fn(BrokerId) -> bool,
        may_propose: bool,
        now: Now,
        out: &mut Outbox,
    ) -> Option<PartitionAlteration> {
        // Another thread may hold the lock on a slow disk, and the other transfers must not wait for it.
        let Some(mut state) = self.state.try_lock_for(LOCK_TIMEOUT_MIN) else {
            out.schedule(Timer::LeaderTransfers, Some(now.deadline_after(BUSY_RETRY_MS)));
            return None;
        };
        let state = &mut *state;
        let leads = state.image.leader == Some(self.me);
        let successor = state.transfer.next_leader.filter(|id| leads && is_reachable(*id));
        // A log that is still closed after an attempt lacks the disk space to open.
        if !std::mem::replace(&mut state.transfer.has_tried_opening, successor.is_some())
            && successor.is_some()
        {
            self.begin_opening(state, now, out);
            let _ = self.open_if_new(state, now);
        }
        let State { phase, waiters, image, transfer, .. } = state;
        let proposal = match phase {
            Phase::Serving(serving) => serving.role.leader_mut().and_then(|leader| {
                let paused_until_ms = leader.paused_until_ms();
                leader.set_successor(successor);
                record_idle_fetches(leader, waiters);
                // The controller's reply may be ahead of the metadata, and may have named another successor.
                let may_propose = may_propose && leader.partition_epoch() == image.partition_epoch;
                let proposal = leader.poll_transfer(now.monotonic_ms, may_propose);
                if leader.paused_until_ms() > paused_until_ms {
                    out.schedule(Timer::LeaderTransfers, leader.paused_until_ms());
                }
                proposal
            }),
            // This log cannot serve its records, so the successor would wait for ever.
            Phase::Offline(_) | Phase::Closed { .. }
                if successor.is_some() && may_propose && transfer.resend_ms <= now.monotonic_ms =>
            {
                transfer.resend_ms = now.monotonic_ms.saturating_add(OFFLINE_RESEND_MS);
                let others = image.isr.iter().filter(|id| **id != self.me);
                Some(IsrProposal {
                    leader_epoch: image.leader_epoch,
                    partition_epoch: image.partition_epoch,
                    members: others.map(|id| (*id, -1)).collect(),
                })
            }
            _ => None,
        };
        self.update_pause(state, out);
        if successor.is_none() && !self.is_paused() {
            self.broker.transfers.forget(self.id);
        }
        proposal.map(|proposal| self.alteration(proposal))
    }

    /// Publishes whether producers must wait, and wakes them when the pause has ended.
    pub(super) fn update_pause(&self, state: &mut State, out: &mut Outbox) {
        let is_paused = state.is_paused();
        if self.hints.is_paused.swap(is_paused, Ordering::Relaxed)
            && !is_paused
            && !matches!(state.phase, Phase::Opening)
        {
            state.waiters.wake_openers(out);
        }
    }

    /// Whether producers should wait for a change of leader. Takes no lock.
    pub(crate) fn is_paused(&self) -> bool {
        self.hints.is_paused.load(Ordering::Relaxed)
    }

    /// Whether a producer must wait. If so, `ticket` is woken when the pause ends.
    pub(crate) fn wait_for_pause(&self, ticket: Ticket) -> bool {
        let state = &mut *self.state.lock();
        if state.is_paused() {
            state.waiters.keep_opener(ticket);
        }
        state.is_paused()
    }

    /// Pauses producers that do not wait for commits, because the broker is about to stop.
    pub(crate) fn pause_for_shutdown(self: &Arc<Self>, now: Now, out: &mut Outbox) {
        let state = &mut *self.state.lock();
        if let Phase::Serving(serving) = &mut state.phase
            && let Some(leader) = serving.role.leader_mut()
            && leader.has_acknowledged_early()
            && state.image.isr.len() > 1
        {
            leader.pause(now.monotonic_ms);
            leader.set_stopping(now.monotonic_ms);
            out.schedule(Timer::LeaderTransfers, leader.paused_until_ms());
            self.update_pause(state, out);
            self.broker.transfers.watch(self, out);
        }
    }

    /// Whether a replica that the controller may elect lacks records that this leader has acknowledged.
    pub(crate) fn has_unreplicated_records(&self, cluster: &Image) -> bool {
        let state = self.state.lock();
        let Some(leader) = state.leader() else {
            // This broker is about to lead, or leads while the log changes its directory.
            let is_moving =
                matches!((&state.phase, &state.task), (Phase::Opening, Some(LongTask::Move(_))));
            return state.transfer.next_leader == Some(self.me)
                || is_moving && state.image.leader == Some(self.me);
        };
        let mut candidates = leader.maximal_isr().chain(state.image.elr.iter().copied());
        candidates
            .any(|id| id != self.me && cluster.is_active(id) && leader.may_lack_acknowledged(id))
    }

    pub(super) fn alteration(&self, proposal: IsrProposal) -> PartitionAlteration {
        let IsrProposal { leader_epoch, partition_epoch, members } = proposal;
        PartitionAlteration {
            partition: self.id,
            leader_epoch,
            partition_epoch,
            new_isr: members,
            leader_recovering: false,
        }
    }
}

impl State {
    fn is_paused(&self) -> bool {
        self.leader().is_some_and(|leader| leader.paused_until_ms().is_some())
    }
}
