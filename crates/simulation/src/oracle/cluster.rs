//! Tracks the newest metadata that any machine has applied, so that the oracle knows leaders, coordinators and unclean
//! elections.

use super::{Oracle, RESPONSE_TIME_MAX, TopicKind};
use crate::agenda::Micros;
use crate::client::UNCLEAN_TABLE;
use crate::faults::Hazard;
use crate::invariants::{Observation, PartitionView};
use crate::machine::AnsweredFetch;
use crate::network::MachineId;
use crate::plan::Plan;
use headwater_metadata::image::{ConfigResource, Image, Vote};
use headwater_node::{OFFSETS_TOPIC, TRANSACTIONS_TOPIC, coordinator_of, transaction_partition_of};
use headwater_types::topics::SHARE_STATE_TOPIC;
use headwater_types::{EndOffset, LeaderEpoch, PartitionIndex, TopicId, TopicPartition};
use std::sync::Arc;

const UNCLEAN_ELECTIONS: &str = "unclean.leader.election.enable";

impl Oracle {
    /// Records that a machine has applied `image`. If it is the newest image seen so far, returns the one that it
    /// supersedes.
    pub fn applied(&mut self, machine: MachineId, image: &Arc<Image>) -> Option<Arc<Image>> {
        let end = image.position().end;
        if self.applied.insert(machine, end) == Some(end) || end == EndOffset(0) {
            return None;
        }
        self.observe(&Observation::Applied { machine, image });
        let learned = self.image_history.entry(machine).or_default();
        if learned.last().is_none_or(|(_, known)| known.position().end < end) {
            learned.push((self.now, Arc::clone(image)));
        }
        if self.image.as_ref().is_some_and(|newest| newest.position().end >= end) {
            return None;
        }
        for partition in PartitionView::all(image) {
            let PartitionView { id, state, .. } = partition;
            self.observe(&Observation::Decided { partition, image });
            if let Some(leader) = state.leader {
                self.observe(&Observation::Leads {
                    partition: id,
                    epoch: state.leader_epoch,
                    leader,
                });
            }
            if partition.topic == TRANSACTIONS_TOPIC {
                self.record_coordinator(partition);
            }
            if state.leader_recovering {
                self.elected_uncleanly(partition, image);
            }
        }
        self.record_policies(image);
        let before = self.image.replace(Arc::clone(image)).unwrap_or_default();
        if before.broker_count() == self.machines() && !voters(&before).eq(voters(image)) {
            self.count("changes of the wanted voters");
        }
        self.observe_automatic_moves(&before, image);
        Some(before)
    }

    fn observe_automatic_moves(&mut self, before: &Image, image: &Image) {
        if let Some((id, _)) = image.automatic_moves().find(|(_, state)| !state.is_reassigning()) {
            self.violated("the mark of a move ends with the move", format!("{id:?}"));
        }
        for (_, state) in image.automatic_moves().filter(|(id, _)| !before.is_automatic_move(*id)) {
            let heals = state.removing_replicas.iter().any(|id| !image.is_active(*id));
            self.count(if heals {
                "automatic moves off a dead broker"
            } else {
                "automatic moves between live brokers"
            });
        }
        for (id, old) in before.automatic_moves().filter(|(id, _)| !image.is_automatic_move(*id)) {
            let is_complete = PartitionView::of(image, id)
                .is_some_and(|new| new.state.replicas == old.target_replicas());
            self.count(if is_complete {
                "automatic moves completed"
            } else {
                "automatic moves abandoned"
            });
        }
    }

    /// Records the topics whose cleanup policy is set explicitly, by `cleanup.policy` or by any broker's
    /// `log.cleanup.policy`.
    pub(crate) fn record_policies(&mut self, image: &Image) {
        let of_brokers = image.brokers().map(|broker| ConfigResource::broker(broker.id));
        let is_for_all = of_brokers.chain([ConfigResource::all_brokers()]).any(|resource| {
            image.configs(&resource).is_some_and(|set| set.contains_key("log.cleanup.policy"))
        });
        let topics =
            image.topics().filter(|one| is_for_all || one.configs.contains_key("cleanup.policy"));
        self.with_policy.extend(topics.map(|topic| topic.id));
    }

    /// Whether a topic has ever had a cleanup policy set.
    pub(crate) fn has_had_policy(&self, topic: TopicId) -> bool {
        self.with_policy.contains(&topic)
    }

    fn record_coordinator(&mut self, PartitionView { id, state, .. }: PartitionView<'_>) {
        let before =
            self.image.as_ref().and_then(|image| image.topic(id.topic)?.partition(id.partition));
        if state.leader.is_some() && before.is_some_and(|before| before.leader != state.leader) {
            self.count("moves of transaction coordinators");
            self.coordinator_moved_at.insert(id.partition.0, self.now);
            self.skewed_move_at = self.clocks_differ.then_some(self.now);
        }
    }

    /// Whether the coordinator of a transactional id has moved at or after `since`.
    pub(crate) fn has_coordinator_moved(&self, id: &str, since: Micros) -> bool {
        let partition = self.image().map(|image| transaction_partition_of(image, id));
        partition.and_then(|partition| self.coordinator_moved_at.get(&partition.0)) >= Some(&since)
    }

    /// Checks a follower's successful fetch against the leader epochs that the leader knew while the fetch was in
    /// flight.
    pub fn fetched(&mut self, fetch: AnsweredFetch) {
        let TopicPartition { topic, partition } = fetch.partition;
        let learned = MachineId::of_broker(fetch.leader).and_then(|id| self.image_history.get(&id));
        let mut newest_first = learned.into_iter().flatten().rev().peekable();
        let epoch_in = |(_, image): &(_, Arc<Image>)| {
            Some(image.topic(topic)?.partition(partition)?.leader_epoch)
        };
        // Skip the check if the leader's metadata no longer has the partition, because the topic may have been deleted
        // since the fetch.
        let Some(latest) = newest_first.peek().copied().and_then(epoch_in) else { return };
        let before = newest_first.find(|(at, _)| *at < fetch.asked_at);
        let earliest = before.and_then(epoch_in).unwrap_or(LeaderEpoch::NONE);
        self.observe(&Observation::Fetched { fetch, earliest, latest });
    }

    fn elected_uncleanly(&mut self, partition: PartitionView<'_>, image: &Image) {
        let id = partition.id;
        // Unclean elections may be disabled again while the elected leader is still recovering. That does not make the
        // earlier election a violation.
        let before = self.image().and_then(|before| PartitionView::of(before, id));
        let was_allowed =
            self.was_unclean(id) && before.is_some_and(|one| one.state.leader_recovering);
        if !was_allowed && !self.enables_unclean_elections(image, id.topic) {
            // With `durability=replicated`, a killed replica is not eligible to lead, so the controller may have to
            // elect the last known leader (KIP-966). That election counts as unclean, but must not lose any records.
            if self.hazard != Some(Hazard::Kills) {
                self.violated(
                    "an election is clean unless somebody allows another",
                    partition.to_string(),
                );
            }
            return;
        }
        self.unclean.insert(id);
        let key = self.partition(id.topic, id.partition.0).map(|place| place.key);
        if let Some(key) = key.filter(|key| !self.is_rotten(*key)) {
            self.allow_loss(key);
        }
    }

    /// Records that the quorum was recovered from stale metadata. Timers may have made coordinators write to their
    /// internal topics since that metadata was current. Those writes may be lost, so the topics are treated as if they
    /// had an unclean election.
    pub(crate) fn record_recovery(&mut self) {
        self.observe(&Observation::QuorumRecovered);
        let all = self.image.iter().flat_map(|image| PartitionView::all(image));
        let of_coordinators = all.filter(|one| {
            [OFFSETS_TOPIC, TRANSACTIONS_TOPIC, SHARE_STATE_TOPIC].contains(&one.topic)
        });
        self.unclean.extend(of_coordinators.map(|one| one.id));
    }

    /// Records that a fault or a dead connection may delay requests up to the time `until`, even if the cluster is
    /// healthy.
    pub(crate) fn record_delay(&mut self, until: Micros) {
        self.delay_until = self.delay_until.max(until);
        self.record_disruption(until);
    }

    /// Whether a response from a machine in the healthy majority is late while the other machines are unavailable. The
    /// majority must have been healthy for longer than `timeout`, because an earlier request on the same connection may
    /// wait that long for an unavailable machine.
    pub(crate) fn is_late_in_majority(
        &self,
        machine: MachineId,
        sent_at: Micros,
        timeout: Micros,
    ) -> bool {
        let took = self.now.saturating_sub(sent_at);
        took > RESPONSE_TIME_MAX
            && self.delay_until <= sent_at
            && self.is_settled_for(machine, took.max(timeout + RESPONSE_TIME_MAX))
    }

    /// Records which machines form a majority that has recovered from its faults. A machine that was already in that
    /// set keeps the time at which it joined.
    pub(crate) fn record_settled(&mut self, machines: Vec<MachineId>) {
        let since = |machine| (machine, self.settled.get(&machine).copied().unwrap_or(self.now));
        self.settled = machines.into_iter().map(since).collect();
    }

    /// Whether a machine has belonged, for at least `time`, to a majority that has recovered from its faults.
    pub(crate) fn is_settled_for(&self, machine: MachineId, time: Micros) -> bool {
        self.settled.get(&machine).is_some_and(|since| since.saturating_add(time) <= self.now)
    }

    /// Sets the class of faults that the topics are configured to survive.
    pub fn set_hazard(&mut self, hazard: Hazard) {
        self.hazard = Some(hazard);
    }

    /// Whether a fetch may get `CORRUPT_MESSAGE` although an intact replica exists. This happens when faults have
    /// shrunk the ISR to just the damaged leader.
    pub fn may_report_damage(&self) -> bool {
        self.hazard == Some(Hazard::Decay) && !self.is_calm_for(0)
    }

    /// Whether `topic` is one of the test topics that may lose records in an unclean leader election.
    pub fn allows_unclean_elections(topic: &str) -> bool {
        TopicKind::of(topic) == Some(TopicKind::Victim) || topic == UNCLEAN_TABLE
    }

    /// Remembers the brokers' settings that the metadata does not hold.
    pub(crate) fn record_settings(&mut self, plan: &Plan) {
        self.unclean_by_default = plan.setting(UNCLEAN_ELECTIONS).map(str::to_owned);
    }

    /// Records that a user program has requested an unclean election, which is allowed even without
    /// `unclean.leader.election.enable`.
    #[cfg_attr(not(feature = "cluster"), allow(dead_code, reason = "only `Cluster` calls it"))]
    pub fn note_unclean_request(&mut self) {
        self.is_unclean_requested = true;
    }

    /// Whether unclean elections are allowed for a topic: its name marks it as expecting them,
    /// `unclean.leader.election.enable` is true for it, or a user program has requested one.
    pub(crate) fn enables_unclean_elections(&self, image: &Image, topic: TopicId) -> bool {
        let Some(topic) = image.topic(topic) else { return false };
        let inherited = || image.configs(&ConfigResource::all_brokers())?.get(UNCLEAN_ELECTIONS);
        let value = topic.configs.get(UNCLEAN_ELECTIONS).or_else(inherited).map(|value| &**value);
        let value = value.or(self.unclean_by_default.as_deref());
        self.is_unclean_requested
            || Self::allows_unclean_elections(&topic.name)
            || value.is_some_and(|value| value.trim().eq_ignore_ascii_case("true"))
    }

    /// Records a replica's high watermark. Returns the highest one that any replica has known.
    pub(crate) fn record_high_watermark(
        &mut self,
        id: TopicPartition,
        known: EndOffset,
    ) -> EndOffset {
        let highest = self.high_watermarks.entry(id).or_default();
        *highest = known.max(*highest);
        *highest
    }

    /// The largest high watermark seen on any replica. `None` after an unclean election, which may have lost committed
    /// records.
    pub(crate) fn true_high_watermark(&self, id: TopicPartition) -> Option<EndOffset> {
        self.high_watermarks.get(&id).copied().filter(|_| !self.was_unclean(id))
    }

    /// Whether a machine considered itself a transaction coordinator at time `at`, in a leader epoch that has since
    /// ended.
    pub(crate) fn had_deposed_coordinator(&self, at: Micros) -> bool {
        let Some(newest) = self.image() else { return false };
        self.image_history.iter().any(|(machine, learned)| {
            let own = learned.iter().rfind(|(since, _)| *since <= at);
            own.into_iter().flat_map(|(_, image)| PartitionView::all(image)).any(|old| {
                old.topic == TRANSACTIONS_TOPIC
                    && old.state.leader == Some(machine.broker())
                    && PartitionView::of(newest, old.id)
                        .is_some_and(|new| new.state.leader_epoch > old.state.leader_epoch)
            })
        })
    }

    /// Whether a partition has had an unclean election.
    pub fn was_unclean(&self, partition: TopicPartition) -> bool {
        self.unclean.contains(&partition)
    }

    /// In a multi-machine run, the newest metadata image that any machine has applied.
    pub fn image(&self) -> Option<&Arc<Image>> {
        self.image.as_ref()
    }

    /// Whether a machine is a group's coordinator according to the newest metadata.
    pub fn coordinates(&self, machine: MachineId, group: &str) -> bool {
        self.image().is_none_or(|image| coordinator_of(image, group) == Some(machine.broker()))
    }

    /// The machine that leads a partition, if any.
    pub fn leader(&self, topic: TopicId, partition: i32) -> Option<MachineId> {
        if !self.is_cluster() {
            return Some(MachineId(0));
        }
        let topic = self.image()?.topic(topic)?;
        MachineId::of_broker(topic.partition(PartitionIndex(partition))?.leader?)
    }
}

/// The Raft ids of the members that vote, or will once they have caught up. A node id does not identify a voter,
/// because a node that loses its disk returns as a different voter.
fn voters(image: &Image) -> impl Iterator<Item = u64> + '_ {
    image.members().filter(|member| member.vote == Vote::Wanted).map(|member| member.raft_id)
}
