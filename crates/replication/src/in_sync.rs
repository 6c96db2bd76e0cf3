//! The in-sync set of one partition as its leader knows it, and the replicas that the high watermark waits for.
//!
//! Only the controller changes the set. The leader asks it to, and does not know for a while whether the change
//! is in force. So the high watermark waits for the members of both sets until there is a definite answer
//! (KIP-497). A replica that is about to join is waited for as well. Otherwise the high watermark of a busy
//! partition would always be ahead of it, and the replica could never join.

use headwater_types::{BrokerId, LeaderEpoch};
use std::collections::{BTreeMap, BTreeSet};

/// What holds for the in-sync set of a partition, beside its members.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct InSyncTerms {
    /// Counts the controller's decisions on the partition.
    pub partition_epoch: i32,
    /// The high watermark stands still while fewer replicas are in sync (KIP-966). This is
    /// `min.insync.replicas`, but no more than the partition has replicas.
    pub min: usize,
    /// Whether a replica outside the in-sync set may still be elected (KIP-966). It has only what was committed
    /// when it left, so the high watermark stands still.
    pub has_eligible: bool,
}

/// When a replica has to leave the in-sync set, and when it may join.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct InSyncLimits {
    /// It has not fetched for longer than this, in ms.
    pub silence_max_ms: u64,
    /// It has lacked records for longer than this, in ms.
    pub lag_max_ms: u64,
    /// Both for a replica that is to join, in ms. All producers with acks=all wait for such a replica, so this is
    /// short.
    pub join_lag_max_ms: u64,
}

/// An in-sync set that a leader asks the controller for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InSyncWish {
    /// The epoch in which the sender leads.
    pub leader_epoch: LeaderEpoch,
    /// The last decision that the sender knows. After a later one the controller refuses the wish.
    pub partition_epoch: i32,
    /// The members. Each has the epoch of the registration with which it fetched, or -1 if it has not.
    pub members: Vec<(BrokerId, i64)>,
}

/// What the controller has made of a wish.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum InSyncAnswer {
    /// This set is in force.
    Decided {
        /// Its members.
        in_sync: Vec<BrokerId>,
        /// The decision.
        partition_epoch: i32,
    },
    /// The set has not changed, because a new member may not join.
    Refused,
    /// The wish may have been granted or not. Newer metadata tells, or the answer to the next wish.
    Unknown,
}

/// The sets of one partition.
#[derive(Clone, Debug)]
pub(crate) struct InSync {
    /// The leader, which always counts.
    me: BrokerId,
    terms: InSyncTerms,
    /// As the controller has decided.
    confirmed: BTreeSet<BrokerId>,
    /// All members of the sets that were asked for and may be in force, and whether a wish before the last one
    /// named them: the refusal of the last one does not tell what became of the others. Empty if there are none.
    requested: BTreeMap<BrokerId, bool>,
    /// Not members, but about to be.
    joining: BTreeSet<BrokerId>,
    /// The union of all these.
    counted: BTreeSet<BrokerId>,
}

impl InSync {
    pub fn new(me: BrokerId, members: &[BrokerId], terms: InSyncTerms) -> Self {
        let mut new = Self {
            me,
            terms,
            confirmed: BTreeSet::new(),
            requested: BTreeMap::new(),
            joining: BTreeSet::new(),
            counted: BTreeSet::new(),
        };
        new.confirm(members);
        new
    }

    /// Another set is in force. What was asked for before can not be granted any more.
    pub fn confirm(&mut self, members: &[BrokerId]) {
        self.confirmed = members.iter().copied().collect();
        self.confirmed.insert(self.me);
        self.requested.clear();
        // One that leaves later is not to be waited for.
        self.joining.retain(|replica| !self.confirmed.contains(replica));
        self.count();
    }

    /// The partition has changed in the metadata, or its configuration.
    pub fn follow(&mut self, members: &[BrokerId], terms: InSyncTerms) {
        self.terms.min = terms.min;
        if terms.partition_epoch >= self.terms.partition_epoch {
            self.terms.has_eligible = terms.has_eligible;
        }
        if terms.partition_epoch > self.terms.partition_epoch {
            self.terms.partition_epoch = terms.partition_epoch;
            self.confirm(members);
        }
    }

    /// The controller has answered the wish that was made after a decision.
    pub fn answered(&mut self, partition_epoch: i32, answer: &InSyncAnswer) {
        if partition_epoch != self.terms.partition_epoch {
            return;
        }
        match answer {
            InSyncAnswer::Decided { in_sync, partition_epoch } => {
                self.terms.partition_epoch = self.terms.partition_epoch.max(*partition_epoch);
                self.confirm(in_sync);
            }
            InSyncAnswer::Refused => {
                self.requested.retain(|_, was_named_before| *was_named_before);
                self.count();
            }
            InSyncAnswer::Unknown => {}
        }
    }

    /// Members that are asked for. Earlier wishes may have been granted, too, so they go on counting.
    pub fn request(&mut self, members: impl Iterator<Item = BrokerId>) {
        self.requested.values_mut().for_each(|was_named_before| *was_named_before = true);
        for member in members {
            self.requested.entry(member).or_insert(false);
        }
        self.count();
    }

    /// Whether a wish has no definite answer yet.
    pub fn is_open(&self) -> bool {
        !self.requested.is_empty()
    }

    /// Has the high watermark wait for a replica that is not a member yet, or no longer.
    pub fn set_joining(&mut self, replica: BrokerId, joins: bool) {
        let has_changed = match joins {
            true => self.joining.insert(replica),
            false => self.joining.remove(&replica),
        };
        if has_changed {
            self.count();
        }
    }

    fn count(&mut self) {
        let Self { confirmed, requested, joining, .. } = self;
        let requested = requested.keys();
        self.counted = confirmed.iter().chain(requested).chain(&*joining).copied().collect();
    }

    pub fn partition_epoch(&self) -> i32 {
        self.terms.partition_epoch
    }

    pub fn min(&self) -> usize {
        self.terms.min
    }

    pub fn confirmed(&self) -> &BTreeSet<BrokerId> {
        &self.confirmed
    }

    /// All replicas that the high watermark waits for.
    pub fn counted(&self) -> &BTreeSet<BrokerId> {
        &self.counted
    }

    /// Whether the high watermark must not move, because too few replicas are in sync.
    pub fn is_below_min(&self) -> bool {
        self.confirmed.len() < self.terms.min || self.terms.has_eligible
    }
}
