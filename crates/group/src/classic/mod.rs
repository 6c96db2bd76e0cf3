//! Groups that use the classic protocol, in which one member, the leader, computes the assignment.
//!
//! A generation begins in [`rebalance`](self::rebalance): members join, wait for one another, and get a common protocol
//! and a leader. The group is written to the log when the leader's SyncGroup brings the assignment. Everything else,
//! such as waiting requests and heartbeat times, is only in memory. A new coordinator does not need it: members whose
//! generation it does not know get an error and rejoin.
//!
//! The group keeps its last written state beside its live state. So a failed write acts like a coordinator failover:
//! the group returns to the state in the log ([`ClassicGroup::restored`]).

mod heartbeat;
mod join;
mod leave;
mod member;
mod persist;
mod rebalance;
mod sync;

use crate::api::Response;
use crate::memory::{MEMBER_BYTES, MEMBERS_BYTES, texts_bytes};
use crate::timer::Timer;
use crate::{Cause, Groups, Settings, Turn};
use headwater_coordinator::Timers;
use headwater_protocol::messages::classic_group_records::GroupMetadataValue;
use headwater_protocol::messages::join_group::JoinGroupResponse;
use headwater_protocol::messages::sync_group::SyncGroupResponse;
use headwater_protocol::wire::Str;
use headwater_types::{ErrorCode, Now, Ticket};
pub(crate) use join::{check_join, java_address, rebalance_timeout_ms};
pub(crate) use member::ClassicMember;
use std::collections::{BTreeMap, BTreeSet};

/// The protocol type of Kafka's own consumers.
pub(crate) const CONSUMER_PROTOCOL_TYPE: &str = "consumer";

/// A group that uses the classic protocol. The `Default` value is a group that has never had members.
#[derive(Debug, Default)]
pub(crate) struct ClassicGroup {
    /// The group's latest record in the log, if there is one.
    pub stored: Option<GroupMetadataValue>,
    phase: Phase,
    /// When the phase began, in wall-clock ms. `None` if an old record lacks the time.
    since_ms: Option<i64>,
    generation: i32,
    /// The highest generation that this coordinator has begun. It exceeds `generation` after a failed write rolled one
    /// back. That number is not reused, because members may still send it.
    highest_generation: i32,
    /// The members' protocol type. `None` if the group has only been used to commit offsets.
    protocol_type: Option<Str>,
    /// The protocol of this generation, which all members support.
    protocol: Option<Str>,
    leader: Option<Str>,
    members: BTreeMap<Str, ClassicMember>,
    /// Member ids by `group.instance.id`.
    static_members: BTreeMap<Str, Str>,
    /// The member ids of static members that a failed write rolled back, by instance id. A client may still use such an
    /// id.
    rolled_back_ids: BTreeMap<Str, Str>,
    /// Member ids that were issued but not yet used to join, each with its expiry time.
    pending_members: BTreeMap<Str, u64>,
    /// How many members support each protocol.
    supported_protocols: BTreeMap<Str, usize>,
    /// The number of members that are waiting for a JoinGroup response.
    awaiting_join_count: usize,
    /// The subscribed topics, or `None` if they are unknown.
    topics: Option<BTreeSet<Str>>,
}

/// The group's state in the rebalance protocol.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Phase {
    /// No members.
    #[default]
    Empty,
    /// The group waits for members to join, until `deadline_ms` at the latest.
    PreparingRebalance {
        deadline_ms: u64,
        /// The initial rebalance delay, set if the group was empty before this rebalance. The group then waits for more
        /// members even after all known ones have joined.
        initial: Option<InitialDelay>,
    },
    /// The group waits for the leader's assignment. Members that have not sent SyncGroup by `sync_deadline_ms` are
    /// removed.
    CompletingRebalance { sync_deadline_ms: u64 },
    /// Members have their assignments. A group that was loaded from the log has no sync deadline.
    Stable { sync_deadline_ms: Option<u64> },
}

/// The initial rebalance delay, which gives a new group's members time to join (KIP-134).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct InitialDelay {
    /// How much longer the delay may be extended, in ms.
    remaining_ms: i64,
    /// Whether a member has joined since the delay was started or last extended.
    new_member_added: bool,
}

/// The context in which a classic group handles one request or timer.
struct Step<'a, 't> {
    id: &'a Str,
    now: Now,
    settings: &'a Settings,
    timers: &'a mut Timers<Timer>,
    turn: &'a mut Turn<'t>,
    /// Whether the group is to be written to the log.
    write: bool,
}

impl Step<'_, '_> {
    fn reply(&mut self, ticket: Ticket, response: Response) {
        self.turn.reply(ticket, response);
    }

    fn reply_join(&mut self, ticket: Ticket, response: JoinGroupResponse) {
        self.reply(ticket, Response::JoinGroup(response));
    }

    fn reply_sync(&mut self, ticket: Ticket, response: SyncGroupResponse) {
        self.reply(ticket, Response::SyncGroup(response));
    }

    fn schedule_join_timer(&mut self, deadline_ms: u64) {
        self.timers.schedule(Timer::Join { group: self.id.clone() }, deadline_ms);
    }

    fn schedule_sync_timer(&mut self, deadline_ms: u64) {
        self.timers.schedule(Timer::Sync { group: self.id.clone() }, deadline_ms);
    }

    fn schedule_session_timer(&mut self, member: &Str, deadline_ms: u64) {
        let timer = Timer::Session { group: self.id.clone(), member: member.clone() };
        self.timers.schedule(timer, deadline_ms);
    }

    /// Cancels a removed member's session timer, which would otherwise keep its ids in memory until the session
    /// timeout.
    fn cancel_session_timer(&mut self, member: &str) {
        self.timers.cancel(&Timer::Session { group: self.id.clone(), member: member.into() });
    }
}

impl Groups {
    /// Runs `act` on a classic group, and writes the group to the log if `act` requests that. Returns `None` if there
    /// is no such group.
    fn classic_step<T>(
        &mut self,
        turn: &mut Turn<'_>,
        group_id: &str,
        act: impl FnOnce(&mut ClassicGroup, &mut Step<'_, '_>) -> T,
    ) -> Option<T> {
        let Self { groups, timers, .. } = self;
        let id = groups.get_key_value(group_id)?.0.clone();
        let group = groups.get_mut(group_id)?.classic_mut()?;
        let (now, cluster) = (turn.now, turn.world);
        let settings = cluster.settings();
        let mut step = Step { id: &id, now, settings, timers, turn, write: false };
        let outcome = act(group, &mut step);
        let record = step.write.then(|| group.to_record(&id));
        if let Some(record) = record {
            turn.emit(self, record);
        }
        Some(outcome)
    }

    /// Makes all members of a classic group rejoin.
    pub(crate) fn rebalance_classic_group(&mut self, turn: &mut Turn<'_>, group_id: &str) {
        self.classic_step(turn, group_id, |group, step| {
            group.prepare_rebalance(step, Cause::Migrated)
        });
    }

    /// Handles a classic group's join timer.
    pub(crate) fn handle_classic_join_timer(&mut self, turn: &mut Turn<'_>, group_id: &str) {
        self.classic_step(turn, group_id, ClassicGroup::handle_join_timer);
    }

    /// Handles a classic group's SyncGroup timeout.
    pub(crate) fn handle_classic_sync_timer(&mut self, turn: &mut Turn<'_>, group_id: &str) {
        self.classic_step(turn, group_id, ClassicGroup::handle_sync_timer);
    }

    /// Handles the session timer of a classic group's member.
    pub(crate) fn handle_classic_session_timer(
        &mut self,
        turn: &mut Turn<'_>,
        group_id: &str,
        member_id: &Str,
    ) {
        self.classic_step(turn, group_id, |group, step| {
            group.handle_session_timer(step, member_id)
        });
    }
}

impl ClassicGroup {
    /// Whether the group is in the `Empty` state: it has no members, and no rebalance is in progress.
    pub fn is_empty(&self) -> bool {
        matches!(self.phase, Phase::Empty)
    }

    /// Whether the group has no state, and can be dropped from memory.
    pub fn is_unused(&self) -> bool {
        self.is_empty() && self.stored.is_none() && self.pending_members.is_empty()
    }

    /// Kafka's name of the group's state.
    pub fn state(&self) -> &'static str {
        match self.phase {
            Phase::Empty => "Empty",
            Phase::PreparingRebalance { .. } => "PreparingRebalance",
            Phase::CompletingRebalance { .. } => "CompletingRebalance",
            Phase::Stable { .. } => "Stable",
        }
    }

    /// Whether members have their assignments.
    pub fn is_stable(&self) -> bool {
        matches!(self.phase, Phase::Stable { .. })
    }

    /// The members' protocol type.
    pub fn protocol_type(&self) -> Option<&Str> {
        self.protocol_type.as_ref()
    }

    /// The protocol of this generation.
    pub fn protocol(&self) -> Option<&Str> {
        self.protocol.as_ref()
    }

    /// The members by their ids.
    pub fn members(&self) -> &BTreeMap<Str, ClassicMember> {
        &self.members
    }

    /// The ids of all members, including pending ids that have not joined yet.
    pub fn issued_ids(&self) -> impl Iterator<Item = &Str> {
        self.members.keys().chain(self.pending_members.keys())
    }

    /// The current generation id.
    pub fn generation(&self) -> i32 {
        self.generation
    }

    /// Whether the members are Kafka consumers, whose subscriptions can be read.
    pub fn uses_consumer_protocol(&self) -> bool {
        self.protocol_type.as_deref() == Some(CONSUMER_PROTOCOL_TYPE)
    }

    /// Whether the group subscribes to a topic. Assumed true for consumers whose subscriptions are unknown.
    pub fn is_subscribed_to(&self, topic: &str) -> bool {
        match &self.topics {
            Some(topics) => topics.contains(topic),
            None => self.uses_consumer_protocol(),
        }
    }

    /// When the retention period starts for an offset committed at `committed_ms` (both in wall-clock ms). `None` while
    /// the group's offsets do not expire (KIP-211).
    pub fn retention_start_ms(&self, committed_ms: i64) -> Option<i64> {
        match (&self.protocol_type, self.phase) {
            (None, _) => Some(committed_ms),
            (Some(_), Phase::Empty) => Some(self.since_ms.unwrap_or(committed_ms)),
            (Some(_), Phase::Stable { .. })
                if self.uses_consumer_protocol() && self.topics.is_some() =>
            {
                Some(committed_ms)
            }
            (Some(_), _) => None,
        }
    }

    /// Checks that the member exists, and that its id matches its `group.instance.id`.
    pub fn check_member(&self, member_id: &str, instance: Option<&str>) -> Result<(), ErrorCode> {
        if let Some(instance) = instance {
            match self.static_members.get(instance) {
                None => return Err(ErrorCode::UnknownMemberId),
                // The coordinator issued this member id, but rolled it back after a failed write. Do not fence the
                // member, because no other process has replaced it, and clients treat fencing as fatal.
                Some(_) if self.rolled_back_ids.get(instance).is_some_and(|id| id == member_id) => {
                    return Err(ErrorCode::UnknownMemberId);
                }
                Some(known) if known != member_id => return Err(ErrorCode::FencedInstanceId),
                Some(_) => {}
            }
        }
        if self.members.contains_key(member_id) { Ok(()) } else { Err(ErrorCode::UnknownMemberId) }
    }

    /// Fails all waiting requests with `error`, and returns their responses.
    pub fn fail_waiting(&mut self, error: ErrorCode) -> Vec<(Ticket, Response)> {
        self.awaiting_join_count = 0;
        self.members
            .values_mut()
            .flat_map(|member| member.fail_waiting(Str::new(), error))
            .collect()
    }

    fn transition_to(&mut self, phase: Phase, now: Now) {
        self.phase = phase;
        self.since_ms = Some(now.wall_ms);
    }

    /// The largest rebalance timeout of any member.
    fn rebalance_timeout_ms(&self) -> i64 {
        self.members
            .values()
            .map(|member| i64::from(member.rebalance_timeout_ms))
            .max()
            .unwrap_or(0)
    }

    /// Restarts the member's session timeout.
    fn renew_session(&mut self, step: &mut Step<'_, '_>, member_id: &str) {
        let Some((id, _)) = self.members.get_key_value(member_id) else { return };
        let id = id.clone();
        let Some(member) = self.members.get_mut(member_id) else { return };
        member.deadline_ms = step.now.deadline_after(member.session_timeout_ms.into());
        step.schedule_session_timer(&id, member.deadline_ms);
    }
}

impl ClassicGroup {
    /// The estimated memory of the members.
    pub fn memory_bytes(&self) -> usize {
        let ids = self.issued_ids().map(|id| MEMBER_BYTES + texts_bytes([id]));
        let members = self.members.values().map(|member| {
            member.subscription_bytes() + member.client_id.len() + 2 * member.assignment.len()
        });
        let members: usize = ids.chain(members).sum();
        let texts = self.topics.iter().flatten().chain(&self.protocol_type);
        texts_bytes(texts) + if members == 0 { 0 } else { MEMBERS_BYTES + members }
    }
}
