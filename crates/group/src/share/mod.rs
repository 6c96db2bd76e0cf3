//! Share groups (KIP-932): their members, and the partitions whose state the share coordinator keeps.
//!
//! Start reading at `heartbeat`. Several members may read one partition, so nothing is revoked. A partition is assigned
//! only after its state was initialised. `changes` asks the share coordinator for that, and for resets and deletions.

mod admin;
mod api;
mod assignor;
mod changes;
mod heartbeat;
mod record;
mod state;

pub use api::{ShareAnswer, ShareApi};
pub use changes::{Failures, StateChange, Step};
pub use record::ShareRecord;

use crate::all::{AllGroups, AnyRecord, AnyResponse, AnyTurn};
use crate::keep::kept;
use crate::{Caller, News, Record, World};
use api::Refusal;
use changes::Change;
use headwater_coordinator::{Replies, Timers};
use headwater_protocol::wire::Str;
use headwater_types::{Now, Ticket};
use state::ShareGroup;
use std::collections::{BTreeMap, BTreeSet};

/// The share groups of one partition.
#[derive(Debug, Default)]
pub(crate) struct ShareGroups {
    groups: BTreeMap<Str, ShareGroup>,
    timers: Timers<Timer>,
    /// The changes that wait for the share coordinator, by number.
    changes: BTreeMap<u64, Change>,
    next_change: u64,
    /// The changes from this number on began in the last turn.
    first_change_of_turn: u64,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Timer {
    /// The session of a member of this group may have ended.
    Sessions(Str),
    /// This group's record names a deleted topic.
    DeletedTopics(Str),
    /// The change with this number has taken too long.
    Change(u64),
}

impl ShareGroups {
    pub fn is_empty(&self) -> bool {
        self.groups.is_empty()
    }

    /// Applies a record, and returns the record that undoes it.
    pub fn apply(&mut self, record: ShareRecord) -> ShareRecord {
        let group_id = kept(record.group_id());
        let group = self.groups.entry(group_id.clone()).or_default();
        let undo = group.apply(record);
        if group.is_forgotten() {
            self.groups.remove(&group_id);
        }
        undo
    }

    pub fn loaded(&mut self, now: Now, world: &dyn World) {
        let ids: Vec<Str> = self.groups.keys().cloned().collect();
        ids.iter().for_each(|group_id| self.begin_sessions(now, world, group_id));
    }

    pub fn begin_turn(&mut self) {
        self.first_change_of_turn = self.next_change;
    }

    /// Handles a topic change. A group with members checks its topics at the next heartbeat.
    pub fn learn(&mut self, now: Now, news: &News) {
        for (group_id, group) in &mut self.groups {
            group.has_checked_topics = false;
            if let News::TopicsDeleted(topics) = news {
                let known = group.known().topics();
                if topics.iter().any(|(topic, _)| known.contains(topic)) {
                    self.timers.remind(Timer::DeletedTopics(group_id.clone()), now.monotonic_ms);
                }
            }
        }
    }

    pub fn next_deadline_ms(&self) -> Option<u64> {
        self.timers.next_ms()
    }

    /// Handles the rollback of the last turn's records.
    pub fn reverted(
        &mut self,
        now: Now,
        world: &dyn World,
        reverted: &[AnyRecord],
    ) -> Replies<AnyResponse> {
        let mut ids = BTreeSet::new();
        for record in reverted {
            if let AnyRecord::Share(record) = record {
                ids.insert(record.group_id());
            }
        }
        for group_id in ids {
            if let Some(group) = self.groups.get_mut(group_id) {
                group.has_checked_topics = false;
            }
            self.begin_sessions(now, world, group_id);
        }
        self.cancel_changes_of_turn(now)
    }

    /// Gives a session to each member that has none, and sets the group's timer.
    fn begin_sessions(&mut self, now: Now, world: &dyn World, group_id: &str) {
        let Some(group) = self.groups.get_mut(group_id) else { return };
        let end_ms = now.deadline_after(world.share_settings(group_id).session_timeout_ms.into());
        let ends = group.members.values_mut().map(|it| *it.session_end_ms.get_or_insert(end_ms));
        if let Some(first_ms) = ends.min() {
            self.timers.remind(Timer::Sessions(kept(group_id)), first_ms);
        }
    }
}

impl AllGroups {
    pub(crate) fn handle_share_api(
        &mut self,
        turn: &mut AnyTurn<'_>,
        ticket: Ticket,
        caller: &Caller,
        api: ShareApi,
    ) {
        let outcome = match &api {
            ShareApi::Heartbeat(request) => self
                .heartbeat(turn, caller, request)
                .map(|answer| turn.reply(ticket, ShareAnswer::Heartbeat(answer).into())),
            ShareApi::Describe(ids) => {
                let groups = ids.iter().map(|id| self.describe(turn.world, id)).collect();
                return turn.reply(ticket, ShareAnswer::Describe(groups).into());
            }
            ShareApi::Partitions(ids) => {
                let groups = ids.iter().map(|id| (id.clone(), Ok(self.partitions(id)))).collect();
                return turn.reply(ticket, ShareAnswer::Partitions(groups).into());
            }
            ShareApi::AlterOffsets(request) => self.alter_offsets(turn, ticket, request),
            ShareApi::DeleteOffsets(request) => self.delete_offsets(turn, ticket, request),
        };
        if let Err(refusal) = outcome {
            let message = Some(refusal.to_string().into());
            turn.reply(ticket, api.refuse_with(refusal.code(), message).into());
        }
    }

    /// Stops at the first timer that writes, because one step is one batch.
    pub(crate) fn tick_share_groups(&mut self, turn: &mut AnyTurn<'_>) {
        while turn.records() == 0
            && let Some(timer) = self.shares.timers.pop_due(turn.now.monotonic_ms)
        {
            match timer {
                Timer::Sessions(group_id) => self.end_sessions(turn, &group_id),
                Timer::DeletedTopics(group_id) => self.update_known(turn, &group_id, |_| {}),
                Timer::Change(number) => self.time_out_change(turn, number),
            }
        }
    }

    /// The id, Kafka's name of the state, and the number of members of each share group.
    pub fn share_figures(&self) -> impl Iterator<Item = (&Str, &'static str, usize)> {
        let groups = self.shares.groups.iter().filter(|(id, _)| self.share(id).is_some());
        groups.map(|(id, group)| (id, group.state(), group.members.len()))
    }

    pub(crate) fn is_share_group(&self, group_id: &str) -> bool {
        self.share(group_id).is_some()
    }

    /// The share group with this id, unless another kind of group has the id. A release without share groups may have
    /// reused the id of a share group adopted from Kafka.
    fn share(&self, group_id: &str) -> Option<&ShareGroup> {
        self.shares.groups.get(group_id).filter(|_| !self.groups.groups.contains_key(group_id))
    }

    fn existing(&self, group_id: &Str) -> Result<&ShareGroup, Refusal> {
        self.share(group_id).ok_or_else(|| match self.groups.groups.contains_key(group_id) {
            true => Refusal::OtherKind(group_id.clone()),
            false => Refusal::UnknownGroup(group_id.clone()),
        })
    }

    /// The share group, or `None` if the id is free. Offsets in an open transaction also reserve their group id.
    fn existing_or_free(
        &self,
        turn: &AnyTurn<'_>,
        group_id: &Str,
    ) -> Result<Option<&ShareGroup>, Refusal> {
        let is_pending = || {
            let mut pending = turn.pending().filter_map(AnyRecord::group);
            pending.any(|it| matches!(it, Record::OffsetCommit(key, _) if key.group == *group_id))
        };
        match self.existing(group_id) {
            Err(Refusal::UnknownGroup(id)) if is_pending() => Err(Refusal::OtherKind(id)),
            Err(Refusal::UnknownGroup(_)) => Ok(None),
            found => found.map(Some),
        }
    }

    fn emit(&mut self, turn: &mut AnyTurn<'_>, record: ShareRecord) {
        turn.emit(self, AnyRecord::Share(Box::new(record)));
    }
}
