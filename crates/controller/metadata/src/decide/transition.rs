//! The rules for changing a partition's replicas, ISR, eligible leader replicas (ELR) and leader.
//!
//! Every change of a partition goes through [`Transition`], so that these rules are in one place:
//!
//! - While the ISR is smaller than `min.insync.replicas`, no new record is committed. So a replica that leaves the ISR
//!   then has all committed records, and stays eligible as leader (KIP-966). The ISR may become empty.
//! - An unclean election prefers the replica that was most recently in the ISR and still has its log. Apache Kafka
//!   takes the first live replica, even an empty one.
//! - A reassignment completes in the same change that brings its new replicas into the ISR (KIP-455).
//! - A planned change never takes the leadership from a running leader. It names the next leader, and waits until the
//!   old one confirms that this replica has all acknowledged records. Apache Kafka elects at once, and loses some.

use super::configs::ElectionRules;
use super::{DecideContext, Emitter};
use crate::command::CommandError;
use crate::image::{Image, PartitionImage, TopicImage};
use crate::record::Kind;
use headwater_types::{BrokerId, DirectoryId, LeaderEpoch, TopicPartition};

/// Builds a change to one partition's state.
pub(super) struct Transition<'a> {
    /// The metadata image, which already includes any broker change that causes this transition.
    pub(super) image: &'a Image,
    /// The state before the change.
    pub(super) old: &'a PartitionImage,
    /// The new state, as it is being built. [`Transition::finish`] decides the leader, the eligible replicas, the
    /// former ISR, the next leader and the epochs.
    pub(super) new: PartitionImage,
    /// The topic's configs that affect elections.
    pub(super) rules: ElectionRules,
    /// If set, the preferred replica takes over if it can lead. Otherwise the current leader stays as long as it can.
    pub(super) elect_preferred: bool,
    /// The replica to which the leader is asked to transfer its leadership.
    pub(super) next_leader: Option<BrokerId>,
    /// The leader has confirmed that `next_leader` can take over.
    pub(super) is_transferred: bool,
    /// An operator has asked for this election.
    pub(super) is_requested: bool,
    /// The balancer is moving the partition. An unclean election then skips the incomplete copies, because they would
    /// turn a restart of the old replicas into a loss of records.
    pub(super) is_automatic_move: bool,
    /// Whether to bump the leader epoch even if the leader does not change.
    pub(super) restart_leader: bool,
    /// A replica that must not be in the ELR after this change, because it may lack committed records.
    ineligible: Option<BrokerId>,
    /// A replica that has lost its whole log. Not even an unclean election may choose it.
    lost: Option<BrokerId>,
}

impl<'a> Transition<'a> {
    /// Starts a transition whose new state is initially a copy of `old`.
    pub(super) fn new(image: &'a Image, old: &'a PartitionImage, rules: ElectionRules) -> Self {
        Self {
            image,
            old,
            new: old.clone(),
            rules,
            elect_preferred: false,
            next_leader: old.next_leader,
            is_transferred: false,
            is_requested: false,
            is_automatic_move: false,
            restart_leader: false,
            ineligible: None,
            lost: None,
        }
    }

    /// Removes a replica whose log is intact from the ISR. If it may have lost records, use `lose_tail` or `lose_log`
    /// instead.
    pub(super) fn leave_isr(&mut self, broker: BrokerId) {
        self.new.isr.retain(|&id| id != broker);
    }

    /// Removes a replica from the ISR and the ELR, because it may have lost the end of its log. It can still be the
    /// last known leader.
    pub(super) fn lose_tail(&mut self, broker: BrokerId) {
        self.leave_isr(broker);
        self.ineligible = Some(broker);
    }

    /// Handles a replica that has lost all its records. It must not become leader until it has rejoined the ISR
    /// (KAFKA-14139).
    pub(super) fn lose_log(&mut self, broker: BrokerId) {
        self.lose_tail(broker);
        self.lost = Some(broker);
    }

    /// Sets the log directory of a replica.
    pub(super) fn set_directory(&mut self, broker: BrokerId, directory: DirectoryId) {
        let mut places = self.new.replicas.iter().zip(&mut self.new.directories);
        if let Some((_, assigned)) = places.find(|(replica, _)| **replica == broker) {
            *assigned = directory;
        }
    }

    /// Replaces the replicas and ends any reassignment. Remaining replicas keep their log directories.
    pub(super) fn set_replicas(&mut self, replicas: Vec<BrokerId>) {
        let directory = |&id: &BrokerId| {
            let default = || Some(self.image.broker(id)?.default_directory());
            self.new.directory_of(id).or_else(default).unwrap_or_default()
        };
        self.new.directories = replicas.iter().map(directory).collect();
        self.new.isr.retain(|id| replicas.contains(id));
        self.new.elr.retain(|id| replicas.contains(id));
        self.new.replicas = replicas;
        self.new.adding_replicas.clear();
        self.new.removing_replicas.clear();
    }

    /// Returns the partition's new state, or `None` if nothing changed.
    pub(super) fn finish(mut self) -> Option<PartitionImage> {
        self.complete_reassignment();
        self.new.elr = self.eligible();
        self.elect();
        // Try again to complete the reassignment, because the election may have put the last new replica into the ISR.
        // Skip this if the election may have been an automatic unclean one. The old replica may then hold the only copy
        // of some records while its broker restarts, and completing the reassignment would delete it.
        if self.is_requested || !self.rules.unclean {
            self.complete_reassignment();
        }
        if self.new.isr.len() >= self.new.min_in_sync(self.rules.min_in_sync) {
            // Clear the ELR. The ISR is large enough for the leader to commit again, so replicas outside it will lack
            // committed records.
            self.new.elr.clear();
        }
        let former_isr = self.former_isr();
        let next_leader = self.next_leader.filter(|id| self.is_successor(*id));
        let Self { old, mut new, lost, .. } = self;
        let last_leader = match (new.leader, old.leader) {
            (Some(_), _) => None,
            (None, Some(last)) if new.isr.is_empty() => Some(last),
            (None, _) => old.last_known_leader(),
        };
        let last_leader = last_leader.filter(|id| lost != Some(*id) && new.replicas.contains(id));
        new.last_known_elr = last_leader.into_iter().collect();
        new.former_isr = former_isr;
        new.next_leader = next_leader;
        if new == *old && !self.restart_leader {
            return None;
        }
        // A removed replica deletes its log. Bump the leader epoch, so that its earlier fetches do not count if it is
        // added again.
        let loses_replica = old.replicas.iter().any(|id| !new.replicas.contains(id));
        if new.leader != old.leader || self.restart_leader || loses_replica {
            new.leader_epoch = LeaderEpoch(old.leader_epoch.0.saturating_add(1));
        }
        new.partition_epoch = old.partition_epoch.saturating_add(1);
        Some(new)
    }

    /// The leader, if only a transfer may replace it. One that has failed is replaced at once.
    pub(super) fn running_leader(&self) -> Option<BrokerId> {
        self.old
            .leader
            .filter(|&id| !self.is_transferred && self.new.isr.contains(&id) && self.can_lead(id))
    }

    fn is_successor(&self, id: BrokerId) -> bool {
        self.running_leader().is_some_and(|leader| leader != id)
            && self.new.isr.contains(&id)
            && self.can_lead(id)
    }

    /// Asks the leader to transfer its leadership to the best of these replicas.
    pub(super) fn request_transfer(&mut self, among: &[BrokerId]) {
        let able = among.iter().copied().filter(|id| self.is_successor(*id));
        self.next_leader = able.min_by_key(|id| {
            (self.image.is_replica_full(&self.new, *id), self.next_leader != Some(*id))
        });
    }

    /// Completes a reassignment by removing the old replicas, once the ISR contains all added replicas and enough
    /// target replicas.
    fn complete_reassignment(&mut self) {
        let new = &self.new;
        let mut added = new.adding_replicas.iter().filter(|id| !new.removing_replicas.contains(id));
        if !new.is_reassigning() || !added.all(|id| new.isr.contains(id)) {
            return;
        }
        let target = new.target_replicas();
        let awaits_only_transfer = self.next_leader.is_some()
            && new.adding_replicas == new.removing_replicas
            && new.removing_replicas == self.old.leader.as_slice();
        let needed = if awaits_only_transfer {
            let remaining = PartitionImage { replicas: target.clone(), ..Default::default() };
            remaining.min_in_sync(self.rules.min_in_sync)
        } else if new.adding_replicas.len() < new.removing_replicas.len() {
            target.len()
        } else {
            new.min_in_sync(self.rules.min_in_sync)
        };
        if target.iter().filter(|id| new.isr.contains(id)).count() < needed {
            return;
        }
        match self.running_leader() {
            Some(leader) if !target.contains(&leader) => self.request_transfer(&target),
            _ => self.set_replicas(target),
        }
    }

    /// The replicas outside the new in-sync set that have all committed records.
    fn eligible(&self) -> Vec<BrokerId> {
        let mut eligible = [self.new.elr.as_slice(), &self.old.isr].concat();
        eligible.retain(|id| self.new.replicas.contains(id) && !self.new.isr.contains(id));
        eligible.retain(|&id| self.ineligible != Some(id));
        eligible.sort_unstable();
        eligible.dedup();
        eligible
    }

    fn elect(&mut self) {
        let preferred = self.new.replicas.first().copied().filter(|_| self.elect_preferred);
        let preferred = preferred.filter(|id| !self.image.is_replica_full(&self.new, *id));
        self.next_leader = preferred.filter(|id| self.is_successor(*id)).or(self.next_leader);
        self.new.leader = self.clean_leader();
        if let Some(leader) = self.new.leader {
            if self.new.isr.is_empty() {
                self.new.elr.retain(|&id| id != leader);
                self.new.isr = vec![leader];
            }
        } else if let Some(leader) = self.unclean_leader() {
            // An unclean leader starts alone in the ISR, with an empty ELR. The other replicas will truncate all
            // records that it lacks.
            self.new.leader = Some(leader);
            self.new.isr = vec![leader];
            self.new.elr.clear();
            self.new.leader_recovering = true;
        }
    }

    /// Picks a leader that has all committed records: from the ISR, or from the ELR if the ISR is empty.
    fn clean_leader(&self) -> Option<BrokerId> {
        let new = &self.new;
        let complete = if new.isr.is_empty() { &new.elr } else { &new.isr };
        let elects_now = self.elect_preferred && self.running_leader().is_none();
        let preferred = new.replicas.first().filter(|_| elects_now);
        // A full replica becomes the leader only if no other can.
        let has_room = |id: &&BrokerId| !self.image.is_replica_full(new, **id);
        let others = new.replicas.iter().filter(has_room).chain(&new.replicas);
        let next = self.next_leader.iter().filter(|_| self.is_transferred);
        let ranked = next.chain(preferred.filter(has_room)).chain(&self.old.leader).chain(others);
        ranked.copied().find(|id| complete.contains(id) && self.can_lead(*id))
    }

    /// Chooses a leader in an unclean election, if one is allowed. That leader may lack committed records.
    fn unclean_leader(&self) -> Option<BrokerId> {
        let new = &self.new;
        let mut ranked = Vec::new();
        // Try the last known leader first. If both the ISR and the ELR are empty, it may be elected even with unclean
        // elections disabled (KIP-966).
        if self.rules.unclean || new.isr.is_empty() && new.elr.is_empty() {
            ranked.extend(new.last_known_leader());
        }
        if self.rules.unclean {
            ranked.extend(self.former_isr());
            // Replicas that a reassignment is adding come last, because they may have copied few records so far.
            ranked.extend(new.original_replicas());
            if !self.is_automatic_move {
                ranked.extend(&new.adding_replicas);
            }
        }
        ranked.into_iter().find(|&id| self.can_lead(id))
    }

    fn can_lead(&self, id: BrokerId) -> bool {
        self.lost != Some(id)
            && self.new.replicas.contains(&id)
            && self.image.broker(id).is_some_and(|broker| self.new.is_online_on(broker))
    }

    /// The new value of [`PartitionImage::former_isr`].
    fn former_isr(&self) -> Vec<BrokerId> {
        let Self { old, new, .. } = self;
        let all = old.isr.iter().chain(&old.elr).chain(&old.former_isr).copied();
        all.filter(|id| !new.isr.contains(id) && !new.elr.contains(id))
            .filter(|id| self.lost != Some(*id) && new.replicas.contains(id))
            .collect()
    }
}

/// Runs `change` on each partition of the cluster that `select` picks, and emits the new states.
pub(super) fn change_partitions(
    out: &mut Emitter,
    context: &DecideContext<'_>,
    select: impl Fn(&TopicImage, &PartitionImage) -> bool,
    mut change: impl FnMut(&mut Transition<'_>),
) -> Result<(), CommandError> {
    let image = out.image().clone();
    image.topics().try_for_each(|topic| {
        change_topic(out, context, topic, |partition| select(topic, partition), &mut change)
    })
}

/// Like `change_partitions`, for the partitions of one topic.
pub(super) fn change_topic(
    out: &mut Emitter,
    context: &DecideContext<'_>,
    topic: &TopicImage,
    select: impl Fn(&PartitionImage) -> bool,
    mut change: impl FnMut(&mut Transition<'_>),
) -> Result<(), CommandError> {
    // Lift the per-command record limit, because one broker's change may affect every partition of the cluster.
    out.lift_limit();
    let image = out.image().clone();
    let rules = ElectionRules::of(&image, topic, context);
    for (index, state) in topic.partitions().filter(|(_, state)| select(state)) {
        let mut transition = Transition::new(&image, state, rules);
        transition.is_automatic_move =
            image.is_automatic_move(TopicPartition { topic: topic.id, partition: index });
        change(&mut transition);
        if let Some(new) = transition.finish() {
            out.emit(Kind::Partition(new.to_record(topic.id, index)))?;
        }
    }
    Ok(())
}
