//! Rebalances: choosing the next generation's members, protocol and leader.

use super::member::refused_sync;
use super::{ClassicGroup, InitialDelay, Phase, Step};
use crate::event::CoordinatorEvent;
use crate::{Cause, Event, Removal};
use bytes::Bytes;
use headwater_protocol::wire::Str;
use headwater_types::{ErrorCode, Now};
use std::collections::BTreeMap;

/// The minimum join timeout of a rebalance that starts when a group is restored from its record. It prevents a busy
/// loop, because each failed write restores the group and starts that rebalance again.
const RESUMED_REBALANCE_MIN_MS: i64 = 100;

impl ClassicGroup {
    /// Starts a rebalance after a change, or advances the one in progress.
    pub(super) fn start_or_advance_rebalance(&mut self, step: &mut Step<'_, '_>, cause: Cause) {
        match self.phase {
            Phase::PreparingRebalance { .. } => self.maybe_complete_join(step),
            Phase::Empty | Phase::CompletingRebalance { .. } | Phase::Stable { .. } => {
                self.prepare_rebalance(step, cause);
            }
        }
    }

    /// Begins a rebalance: members learn of it from their heartbeats, and join again.
    pub(super) fn prepare_rebalance(&mut self, step: &mut Step<'_, '_>, cause: Cause) {
        // Report the rebalance only if some member still has to rejoin.
        if self.awaiting_join_count < self.members.len() {
            let (group, generation) = (step.id.clone(), self.generation);
            step.turn.report(CoordinatorEvent::Group(Event::RebalanceBegun {
                group,
                generation,
                cause,
            }));
        }
        if matches!(self.phase, Phase::CompletingRebalance { .. }) {
            self.fail_waiting_syncs(step);
        }
        let timeout_ms = self.rebalance_timeout_ms();
        let (delay_ms, initial) = if self.is_empty() {
            let delay_ms = i64::from(step.settings.group_initial_rebalance_delay_ms);
            let remaining_ms = (timeout_ms - delay_ms).max(0);
            (delay_ms, Some(InitialDelay { remaining_ms, new_member_added: false }))
        } else {
            (timeout_ms, None)
        };
        let deadline_ms = step.now.deadline_after(delay_ms);
        self.transition_to(Phase::PreparingRebalance { deadline_ms, initial }, step.now);
        step.schedule_join_timer(deadline_ms);
        self.maybe_complete_join(step);
    }

    /// Starts a rebalance of a loaded group if it exceeds the size limit, or if its stored record has members but no
    /// leader. Returns the join deadline.
    pub fn rebalance_after_load(&mut self, members_max: usize, now: Now) -> Option<u64> {
        // A group that was just downgraded from the consumer protocol has no leader in its record. It must rebalance,
        // because the partitions of the members that left have no owner.
        let is_downgraded = !self.members.is_empty()
            && self.stored.as_ref().is_some_and(|value| value.leader.is_none());
        if self.members.len() <= members_max && !is_downgraded {
            return None;
        }
        let deadline_ms =
            now.deadline_after(self.rebalance_timeout_ms().max(RESUMED_REBALANCE_MIN_MS));
        self.transition_to(Phase::PreparingRebalance { deadline_ms, initial: None }, now);
        Some(deadline_ms)
    }

    /// Fails the SyncGroup requests that wait for an assignment. Restarts those members' sessions, because they were
    /// exempt from heartbeats while waiting.
    fn fail_waiting_syncs(&mut self, step: &mut Step<'_, '_>) {
        let ids: Vec<Str> = self.members.keys().cloned().collect();
        for member_id in ids {
            let Some(member) = self.members.get_mut(&member_id) else { continue };
            member.assignment = Bytes::new();
            if let Some(ticket) = member.awaiting_sync.take() {
                step.reply_sync(ticket, refused_sync(ErrorCode::RebalanceInProgress));
                self.renew_session(step, &member_id);
            }
        }
    }

    pub(super) fn maybe_complete_join(&mut self, step: &mut Step<'_, '_>) {
        if let Phase::PreparingRebalance { initial: None, .. } = self.phase
            && self.awaiting_join_count == self.members.len()
            && self.pending_members.is_empty()
        {
            self.complete_join(step);
        }
    }

    /// Handles the join timer.
    pub(super) fn handle_join_timer(&mut self, step: &mut Step<'_, '_>) {
        let Phase::PreparingRebalance { deadline_ms, initial } = self.phase else { return };
        if step.now.monotonic_ms < deadline_ms {
            return step.schedule_join_timer(deadline_ms);
        }
        match initial {
            Some(InitialDelay { remaining_ms, new_member_added: true }) if remaining_ms > 0 => {
                let delay_ms =
                    remaining_ms.min(step.settings.group_initial_rebalance_delay_ms.into());
                let deadline_ms = step.now.deadline_after(delay_ms);
                let initial =
                    InitialDelay { remaining_ms: remaining_ms - delay_ms, new_member_added: false };
                self.phase = Phase::PreparingRebalance { deadline_ms, initial: Some(initial) };
                step.schedule_join_timer(deadline_ms);
            }
            _ => self.complete_join(step),
        }
    }

    /// Completes the join phase with the members that have joined. Static members stay even if they have not rejoined.
    fn complete_join(&mut self, step: &mut Step<'_, '_>) {
        let gone: Vec<Str> = self
            .members
            .iter()
            .filter(|(_, member)| member.awaiting_join.is_none() && member.instance_id.is_none())
            .map(|(id, _)| id.clone())
            .collect();
        for member_id in gone {
            self.expire_member(step, &member_id, Removal::Late);
        }
        if !self.members.is_empty() && !self.elect_joined_leader() {
            // Only static members remain, and none has rejoined. Wait until their sessions expire or a member joins.
            let deadline_ms = step.now.deadline_after(self.rebalance_timeout_ms().max(1));
            if let Phase::PreparingRebalance { deadline_ms: until_ms, .. } = &mut self.phase {
                *until_ms = deadline_ms;
            }
            return step.schedule_join_timer(deadline_ms);
        }
        let newest = self.generation.max(self.highest_generation);
        self.generation = newest.checked_add(1).unwrap_or(1);
        self.highest_generation = self.generation;
        self.protocol = self.select_protocol();
        self.topics = self.read_subscriptions();
        if self.members.is_empty() {
            self.transition_to(Phase::Empty, step.now);
            step.write = true;
            return;
        }
        let sync_deadline_ms = step.now.deadline_after(self.rebalance_timeout_ms());
        self.transition_to(Phase::CompletingRebalance { sync_deadline_ms }, step.now);
        step.schedule_sync_timer(sync_deadline_ms);
        let ids: Vec<Str> = self.members.keys().cloned().collect();
        for member_id in ids {
            if let Some(ticket) = self.take_awaiting_join(&member_id) {
                step.reply_join(ticket, self.join_response(&member_id));
            }
            if let Some(member) = self.members.get_mut(&member_id) {
                member.is_new = false;
                member.synced = false;
            }
            self.renew_session(step, &member_id);
        }
    }

    /// Ensures that the leader is a member that has joined. Returns `false` if none has.
    fn elect_joined_leader(&mut self) -> bool {
        let has_joined =
            |id: &Str| self.members.get(id).is_some_and(|one| one.awaiting_join.is_some());
        if self.leader.as_ref().is_some_and(has_joined) {
            return true;
        }
        let joined = self.members.iter().find(|(_, member)| member.awaiting_join.is_some());
        match joined.map(|(id, _)| id.clone()) {
            Some(id) => {
                self.leader = Some(id);
                true
            }
            None => false,
        }
    }

    /// The protocol that most members prefer, among those that all support.
    pub(super) fn select_protocol(&self) -> Option<Str> {
        let known_to_all =
            |name: &Str| self.supported_protocols.get(name).copied() == Some(self.members.len());
        let mut votes: BTreeMap<&Str, usize> = BTreeMap::new();
        for member in self.members.values() {
            let mut names = member.protocols.iter().map(|(name, _)| name);
            if let Some(best) = names.find(|name| known_to_all(name)) {
                *votes.entry(best).or_default() += 1;
            }
        }
        votes.into_iter().max_by_key(|(_, count)| *count).map(|(name, _)| name.clone())
    }
}
