//! The leader's decisions about members whose disks hang.
//!
//! Each member reports its disk health in its Raft heartbeat responses, which do not wait for a write. A member's roles
//! move only to members with much faster disks, so no leadership changes if all disks are slow.

use super::{Core, DiskHealth};
use headwater_types::BrokerId;
use raft::StateRole;

impl<T> Core<T> {
    /// Records the latest health of this node's disks.
    pub(crate) fn set_disk_health(&mut self, health: DiskHealth) {
        self.disk = health;
    }

    /// A quorum member's disk health, or `None` if the member is not responding to this leader.
    pub(super) fn disk_of(&self, member: u64) -> Option<DiskHealth> {
        match member == self.options.raft_id {
            true => Some(self.disk),
            false => self.contacts.disk(member).filter(|_| self.is_alive(member)),
        }
    }

    /// Transfers leadership if this leader's disk hangs, and a majority can elect and commit without it.
    pub(super) fn resign_if_disk_hangs(&mut self) {
        let raft = &self.node.raft;
        if !self.disk.hangs() || raft.state != StateRole::Leader || raft.lead_transferee.is_some() {
            return;
        }
        let is_faster = |id: &u64| {
            self.can_vote(*id)
                && self.disk_of(*id).is_some_and(|disk| disk.is_faster_than(self.disk))
        };
        let voters = raft.prs().conf().voters().ids();
        if voters.iter().filter(is_faster).count() * 2 > voters.iter().count() {
            self.transfer_leadership();
        }
    }

    /// The brokers that the active controller must fence because their disks hang.
    pub(crate) fn hanging_brokers(&self) -> Vec<BrokerId> {
        let unfenced = self.committed.brokers().filter(|one| !one.fenced && self.is_active());
        let must_go = |id: &BrokerId| {
            self.disk_of_broker(*id)
                .is_some_and(|disk| disk.hangs() && self.is_slower_than_peers(*id, disk))
        };
        unfenced.map(|one| one.id).filter(must_go).collect()
    }

    /// Whether a fenced broker must stay fenced, because its disks are not yet known to have recovered.
    pub(crate) fn waits_for_disk(&self, broker: BrokerId) -> bool {
        // A new leader may not know the members' disk health yet. During that leader's first lease period, a member
        // stays fenced unless its disk is known to be healthy.
        let is_new = self.contacts.age() < self.timeouts.lease_ticks();
        match self.disk_of_broker(broker) {
            Some(disk) => !disk.works() && (is_new || self.is_slower_than_peers(broker, disk)),
            None => is_new && self.committed.member(broker).is_some(),
        }
    }

    fn disk_of_broker(&self, broker: BrokerId) -> Option<DiskHealth> {
        self.disk_of(self.committed.member(broker)?.raft_id)
    }

    /// Whether at least half of the other living brokers have much faster disks.
    fn is_slower_than_peers(&self, broker: BrokerId, disk: DiskHealth) -> bool {
        let others = self.committed.brokers().filter(|one| one.id != broker);
        let others: Vec<_> = others.filter_map(|one| self.disk_of_broker(one.id)).collect();
        let faster = others.iter().filter(|other| other.is_faster_than(disk)).count();
        faster > 0 && faster * 2 >= others.len()
    }
}
