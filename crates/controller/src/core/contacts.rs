//! Tracks when each quorum member last responded to the leader, and when it last had all committed entries.
//!
//! The `raft` crate's `recent_active` flag is not enough to tell live members from dead ones, because it is cleared for
//! all members once per election timeout.

use super::DiskHealth;
use std::collections::BTreeMap;

/// Tracks when the leader last heard from each member during one term. Times are in ticks since the term began.
#[derive(Debug, Default)]
pub(super) struct Contacts {
    term: u64,
    now: usize,
    members: BTreeMap<u64, Contact>,
}

#[derive(Debug)]
struct Contact {
    /// The tick at which the leader began to expect responses from this member.
    since: usize,
    last_response: Option<usize>,
    caught_up: Option<usize>,
    /// The disk health that the member reported in its last heartbeat response.
    disk: Option<DiskHealth>,
    /// The commit index that the member must reach to count as caught up, and the tick at which this target was set.
    /// The target is fixed because, under constant load, a member may never have the newest entry.
    catch_up_target: (u64, usize),
}

impl Contacts {
    /// Sets the quorum members to track. Discards all contact times if the Raft term has changed.
    pub(super) fn track(&mut self, term: u64, members: impl Iterator<Item = u64>, committed: u64) {
        if term != self.term {
            *self = Self { term, ..Self::default() };
        }
        let mut known = std::mem::take(&mut self.members);
        let new = || Contact {
            since: self.now,
            last_response: None,
            caught_up: None,
            disk: None,
            catch_up_target: (committed, self.now),
        };
        self.members = members.map(|id| (id, known.remove(&id).unwrap_or_else(new))).collect();
    }

    /// The Raft term in which these contacts were recorded.
    pub(super) fn term(&self) -> u64 {
        self.term
    }

    /// Ticks since the term began.
    pub(super) fn age(&self) -> usize {
        self.now
    }

    /// The state of a member's disks, if it has reported one.
    pub(super) fn disk(&self, member: u64) -> Option<DiskHealth> {
        self.members.get(&member)?.disk
    }

    pub(super) fn tick(&mut self) {
        self.now += 1;
    }

    /// Records a response from a member whose log matches up to `matched`.
    pub(super) fn record_response(
        &mut self,
        member: u64,
        matched: u64,
        committed: u64,
        disk: Option<DiskHealth>,
    ) {
        let Some(contact) = self.members.get_mut(&member) else { return };
        contact.last_response = Some(self.now);
        contact.disk = disk.or(contact.disk);
        let (goal, goal_time) = contact.catch_up_target;
        if matched >= goal {
            contact.caught_up = Some(if matched >= committed { self.now } else { goal_time });
            contact.catch_up_target = (committed, self.now);
        }
    }

    /// Ticks since a member's last response, if it has sent one.
    pub(super) fn since_last_response(&self, member: u64) -> Option<usize> {
        Some(self.now - self.members.get(&member)?.last_response?)
    }

    /// Ticks since a member last had all committed entries; `None` if it has not caught up yet.
    pub(super) fn since_caught_up(&self, member: u64) -> Option<usize> {
        Some(self.now - self.members.get(&member)?.caught_up?)
    }

    /// Ticks for which the leader has waited for a response from a member.
    pub(super) fn silent_ticks(&self, member: u64) -> usize {
        self.members.get(&member).map_or(0, |one| self.now - one.last_response.unwrap_or(one.since))
    }
}
