//! The leader's view of one partition's ISR, and the replicas that the high watermark waits for.
//!
//! Only the controller changes the ISR. The leader requests a change, and for a while does not know whether it has
//! taken effect. So the high watermark waits for the members of both the old and the proposed ISR until there is a
//! definite response (KIP-497). It also waits for a replica that is about to join. Otherwise the high watermark of a
//! busy partition would always be ahead of that replica, which could never join.

use headwater_types::{BrokerId, LeaderEpoch};
use std::collections::{BTreeMap, BTreeSet};

/// The metadata of a partition's ISR, apart from its members.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct IsrMetadata {
    /// Increases with each change that the controller makes to the partition.
    pub partition_epoch: i32,
    /// The high watermark does not advance while the ISR is smaller than this (KIP-966). It is `min.insync.replicas`,
    /// capped at the number of replicas.
    pub min: usize,
    /// Whether the partition has an eligible leader replica outside the ISR (KIP-966). Such a replica may lack all
    /// records after those committed when it left, so the high watermark must not advance.
    pub has_eligible: bool,
}

/// The limits that decide when a replica must leave the ISR, and when it may join.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct IsrLimits {
    /// A replica is removed from the ISR if it has not fetched for longer than this, in ms.
    pub silence_max_ms: u64,
    /// A replica is removed from the ISR if it has not caught up for longer than this, in ms.
    pub lag_max_ms: u64,
    /// A tighter limit that caps `silence_max_ms` and `lag_max_ms` for a replica that is about to join the ISR, in ms.
    /// It is short, because all producers with acks=all wait for such a replica.
    pub join_lag_max_ms: u64,
}

/// An ISR change that a leader requests from the controller.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct IsrProposal {
    /// The sender's leader epoch.
    pub leader_epoch: LeaderEpoch,
    /// The latest partition epoch that the sender knows. The controller rejects the request if it is stale.
    pub partition_epoch: i32,
    /// The proposed ISR. Each member has the broker epoch with which it fetched, or -1 if it has not fetched.
    pub members: Vec<(BrokerId, i64)>,
}

/// The controller's response to an ISR change request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum IsrResponse {
    /// The controller has committed this ISR.
    Decided {
        /// The brokers in the committed ISR.
        in_sync: Vec<BrokerId>,
        /// The partition epoch of this ISR.
        partition_epoch: i32,
    },
    /// The ISR is unchanged, because a new member is not eligible to join.
    Refused,
    /// The outcome is unknown until newer metadata or the response to the next request arrives.
    Unknown,
}

/// The confirmed and pending ISR of one partition.
#[derive(Clone, Debug)]
pub(crate) struct IsrState {
    /// The partition leader, which is always in the ISR.
    leader_id: BrokerId,
    metadata: IsrMetadata,
    /// The ISR that the controller has committed.
    committed: BTreeSet<BrokerId>,
    /// The members of every requested ISR whose outcome is still unknown. The flag is `true` if a request before the
    /// latest one also named the member. Such a member stays if the latest request is rejected, because the earlier one
    /// may have succeeded.
    proposed: BTreeMap<BrokerId, bool>,
    /// The replicas that are about to join the ISR.
    joining: BTreeSet<BrokerId>,
    /// The union of `committed`, `proposed` and `joining`.
    maximal: BTreeSet<BrokerId>,
}

impl IsrState {
    pub fn new(me: BrokerId, members: &[BrokerId], isr_metadata: IsrMetadata) -> Self {
        let mut new = Self {
            leader_id: me,
            metadata: isr_metadata,
            committed: BTreeSet::new(),
            proposed: BTreeMap::new(),
            joining: BTreeSet::new(),
            maximal: BTreeSet::new(),
        };
        new.commit(members);
        new
    }

    /// Applies an ISR that the controller has committed. Clears the pending ISR change requests, because they can no
    /// longer succeed.
    pub fn commit(&mut self, members: &[BrokerId]) {
        self.committed = members.iter().copied().collect();
        self.committed.insert(self.leader_id);
        self.proposed.clear();
        // A replica in the ISR is no longer joining. If it stayed in `joining`, the high watermark would still wait for
        // it after it leaves the ISR again.
        self.joining.retain(|replica| !self.committed.contains(replica));
        self.update_maximal();
    }

    /// Applies a change of the partition's metadata or configuration.
    pub fn apply_metadata(&mut self, members: &[BrokerId], isr_metadata: IsrMetadata) {
        self.metadata.min = isr_metadata.min;
        if isr_metadata.partition_epoch >= self.metadata.partition_epoch {
            self.metadata.has_eligible = isr_metadata.has_eligible;
        }
        if isr_metadata.partition_epoch > self.metadata.partition_epoch {
            self.metadata.partition_epoch = isr_metadata.partition_epoch;
            self.commit(members);
        }
    }

    /// Handles the controller's response to the request that was made at `partition_epoch`.
    pub fn handle_response(&mut self, partition_epoch: i32, response: &IsrResponse) {
        if partition_epoch != self.metadata.partition_epoch {
            return;
        }
        match response {
            IsrResponse::Decided { in_sync, partition_epoch } => {
                self.metadata.partition_epoch = self.metadata.partition_epoch.max(*partition_epoch);
                self.commit(in_sync);
            }
            IsrResponse::Refused => {
                self.proposed.retain(|_, was_named_before| *was_named_before);
                self.update_maximal();
            }
            IsrResponse::Unknown => {}
        }
    }

    /// Records the members of a proposed ISR. Members of earlier proposals stay in the maximal ISR, because the
    /// controller may have accepted those too.
    pub fn propose(&mut self, members: impl Iterator<Item = BrokerId>) {
        self.proposed.values_mut().for_each(|was_named_before| *was_named_before = true);
        for member in members {
            self.proposed.entry(member).or_insert(false);
        }
        self.update_maximal();
    }

    /// Whether an ISR change request has no definite outcome yet.
    pub fn is_in_flight(&self) -> bool {
        !self.proposed.is_empty()
    }

    /// Starts or stops making the high watermark wait for a replica that is not in the ISR yet.
    pub fn set_joining(&mut self, replica: BrokerId, joins: bool) {
        let has_changed = match joins {
            true => self.joining.insert(replica),
            false => self.joining.remove(&replica),
        };
        if has_changed {
            self.update_maximal();
        }
    }

    fn update_maximal(&mut self) {
        let Self { committed: confirmed, proposed: requested, joining, .. } = self;
        let requested = requested.keys();
        self.maximal = confirmed.iter().chain(requested).chain(&*joining).copied().collect();
    }

    pub fn partition_epoch(&self) -> i32 {
        self.metadata.partition_epoch
    }

    pub fn min_isr(&self) -> usize {
        self.metadata.min
    }

    pub fn committed(&self) -> &BTreeSet<BrokerId> {
        &self.committed
    }

    /// The maximal ISR: all replicas that must have a record before the high watermark can pass it.
    pub fn maximal(&self) -> &BTreeSet<BrokerId> {
        &self.maximal
    }

    /// Whether the high watermark must not move, because too few replicas are in sync.
    pub fn is_under_min_isr(&self) -> bool {
        self.committed.len() < self.metadata.min || self.metadata.has_eligible
    }
}
