//! Target assignments: the group epoch increases when members or topics change, each epoch gets a new target, and each
//! member reconciles toward it.

use super::assignor::{Assignor, MemberSpec, PartitionCounts};
use super::pattern::TopicPattern;
use super::reconcile::{MemberState, Target};
use super::state::{current_value, target_value};
use super::{ConsumerGroup, group_key, member_key};
use crate::metadata_hash::hash_of_topics;
use crate::record::Record;
use crate::{ClusterView, Groups, Settings, Turn};
use headwater_protocol::messages::consumer_group_records::{
    ConsumerGroupMetadataValue, ConsumerGroupRegularExpressionValue,
    ConsumerGroupTargetAssignmentMemberValue, ConsumerGroupTargetAssignmentMetadataValue,
};
use headwater_protocol::messages::group_record_keys::ConsumerGroupRegularExpressionKey;
use headwater_protocol::wire::Str;
use headwater_types::{Now, TopicId, TopicPartition};
use std::collections::{BTreeMap, BTreeSet};

/// The minimum time between two matches of the subscribed regular expressions against all topics. It limits the work
/// when thousands of topics are created.
const RESOLVE_INTERVAL_MS: u64 = 10_000;

impl Groups {
    /// Bumps the group epoch if the subscribed topics have changed, or if `changed` says that the members have.
    pub(super) fn maybe_bump_consumer_epoch(
        &mut self,
        turn: &mut Turn<'_>,
        group_id: &Str,
        changed: bool,
    ) {
        let Some(group) = self.consumer_mut(group_id) else { return };
        let topics_changed = std::mem::take(&mut group.transient.topics_changed);
        if !changed && !topics_changed && !group.resolve_is_due(turn.now, turn.world.settings()) {
            return;
        }
        let resolved = self.resolve_expressions(turn, group_id);
        let Some(group) = self.consumer_mut(group_id) else { return };
        let hash = hash_of(group, turn.world);
        if changed || resolved || hash != group.metadata_hash() {
            self.bump_consumer_epoch(turn, group_id, hash);
        }
    }

    /// Bumps the group epoch after a membership change.
    pub(super) fn members_changed(&mut self, turn: &mut Turn<'_>, group_id: &Str) {
        let Some(group) = self.consumer_mut(group_id) else { return };
        let hash = hash_of(group, turn.world);
        self.bump_consumer_epoch(turn, group_id, hash);
    }

    fn bump_consumer_epoch(&mut self, turn: &mut Turn<'_>, group_id: &Str, metadata_hash: i64) {
        let Some(group) = self.consumer(group_id) else { return };
        let epoch = group.epoch().saturating_add(1);
        let outdated = group.has_partition_metadata();
        let value = ConsumerGroupMetadataValue { epoch, metadata_hash, ..Default::default() };
        turn.emit(self, Record::ConsumerGroupMetadata(group_key(group_id), Some(value)));
        if outdated {
            turn.emit(self, Record::ConsumerGroupPartitionMetadata(group_key(group_id), None));
        }
    }

    /// Resolves regular expressions to topics: new expressions at once, and all of them after topics have changed.
    /// Returns whether any result changed.
    fn resolve_expressions(&mut self, turn: &mut Turn<'_>, group_id: &Str) -> bool {
        let Some(group) = self.consumer_mut(group_id) else { return false };
        let all = group.resolve_is_due(turn.now, turn.world.settings());
        if all || group.transient.resolved_ms.is_none() {
            group.transient.expressions_stale = false;
            group.transient.resolved_ms = Some(turn.now.monotonic_ms);
        }
        let group = &*group;
        let expressions = group.expressions().into_iter();
        let wanted = expressions.filter(|it| all || group.resolved(it).is_none());
        let mut wanted = wanted.peekable();
        let mut all_topics: Vec<Str> = Vec::new();
        if wanted.peek().is_some() {
            turn.world.each_topic(&mut |name| all_topics.push(name.clone()));
        }
        // Compile one expression at a time to limit memory. Invalid ones are skipped, because the heartbeat has already
        // rejected them.
        let found = wanted.filter_map(|it| {
            let pattern = TopicPattern::parse(it).ok()?;
            let topics = all_topics.iter().filter(|name| pattern.matches(name));
            Some((it, topics.cloned().collect::<Vec<Str>>()))
        });
        let unused = group.unused_expressions().map(|it| (it.clone(), None));
        let updates = found.filter(|(it, topics)| group.resolved(it) != Some(topics));
        let updates: Vec<(Str, Option<Vec<Str>>)> =
            updates.map(|(it, topics)| (it.clone(), Some(topics))).chain(unused).collect();
        let changed = updates.iter().any(|(_, topics)| topics.is_some());
        for (regular_expression, topics) in updates {
            let group_id = group_id.clone();
            let key = ConsumerGroupRegularExpressionKey { group_id, regular_expression };
            let timestamp = turn.now.wall_ms;
            let value = topics.map(|topics| ConsumerGroupRegularExpressionValue {
                topics,
                timestamp,
                ..Default::default()
            });
            turn.emit(self, Record::ConsumerGroupRegularExpression(key, value));
        }
        changed
    }

    /// Computes the target assignment for a new epoch. This is delayed while the last target is too recent, so that a
    /// burst of changes, such as many members starting, moves partitions only once (KIP-1263).
    pub(super) fn update_target_assignment(&mut self, turn: &mut Turn<'_>, group_id: &Str) {
        let Some(group) = self.consumer(group_id) else { return };
        if group.epoch() <= group.assignment_epoch() {
            return;
        }
        let due_in_ms = assignment_due_in_ms(group, group_id, turn);
        if due_in_ms > 0 {
            return self.schedule_consumer_timer(group_id, turn.now.deadline_after(due_in_ms));
        }
        let assignment_epoch = group.epoch();
        // As in Kafka, an empty group has no time, so that its next assignment is not delayed.
        let assignment_timestamp = if group.is_empty() { 0 } else { turn.now.wall_ms };
        for (member_id, value) in new_target(group, turn.world) {
            let key = member_key(group_id, &member_id);
            turn.emit(self, Record::ConsumerGroupTargetAssignmentMember(key, Some(value)));
        }
        let value = ConsumerGroupTargetAssignmentMetadataValue {
            assignment_epoch,
            assignment_timestamp,
            ..Default::default()
        };
        let key = group_key(group_id);
        turn.emit(self, Record::ConsumerGroupTargetAssignmentMetadata(key, Some(value)));
    }

    /// Moves a member one step toward its target assignment. `owned` has the partitions that the member reports as
    /// owned. Returns whether its assigned partitions changed.
    pub(super) fn reconcile(
        &mut self,
        turn: &mut Turn<'_>,
        group_id: &Str,
        member_id: &Str,
        owned: Option<&BTreeSet<TopicPartition>>,
        subscription_changed: bool,
    ) -> bool {
        let Some(group) = self.consumer(group_id) else { return false };
        let Some(member) = group.member(member_id) else { return false };
        let (current, epoch) = (member.current(), group.assignment_epoch());
        let settled = current.state == MemberState::Stable && current.epoch == epoch;
        if settled && !subscription_changed {
            return false;
        }
        let topics = member.metadata().into_iter().flat_map(|it| group.topics_of(it));
        let subscribed = topics.filter_map(|name| Some(turn.world.topic(name)?.id)).collect();
        let partitions = member.target();
        let target =
            Target { epoch, partitions, subscribed: &subscribed, subscription_changed, owned };
        let next = current.reconcile(&target, |partition| group.is_free(partition));
        if next == *current {
            return false;
        }
        let revokes_within_ms = match (next.state, member.classic(), member.metadata()) {
            (MemberState::UnrevokedPartitions, None, Some(it)) => Some(it.rebalance_timeout_ms),
            _ => None,
        };
        let revoke_ms = revokes_within_ms.map(|it| turn.now.deadline_after(it.into()));
        let has_other = !next.assigned.keys().eq(current.assigned.keys());
        let value = current_value(&next);
        let key = member_key(group_id, member_id);
        turn.emit(self, Record::ConsumerGroupCurrentMemberAssignment(key, Some(value)));
        self.set_deadlines(group_id, member_id, |it| it.revoke_ms = revoke_ms);
        has_other
    }
}

impl ConsumerGroup {
    /// Whether the subscribed regular expressions are due to be matched against all topics again. This happens soon
    /// after a topic change, and otherwise periodically.
    fn resolve_is_due(&self, now: Now, settings: &Settings) -> bool {
        let refresh_ms = settings.group_consumer_regex_refresh_interval_ms;
        let refresh_ms = u64::try_from(refresh_ms).unwrap_or(0).max(RESOLVE_INTERVAL_MS);
        let after_ms =
            if self.transient.expressions_stale { RESOLVE_INTERVAL_MS } else { refresh_ms };
        let due_ms =
            self.transient.resolved_ms.map_or(0, |last_ms| last_ms.saturating_add(after_ms));
        now.monotonic_ms >= due_ms && self.resolved_expressions().next().is_some()
    }
}

/// The time until the group may compute its next target assignment.
pub(super) fn assignment_due_in_ms(group: &ConsumerGroup, group_id: &str, turn: &Turn<'_>) -> i64 {
    let own = turn.world.group_settings(group_id).consumer_assignment_interval_ms;
    let interval_ms =
        i64::from(own.unwrap_or(turn.world.settings().group_consumer_assignment_interval_ms));
    let age_ms = turn.now.wall_ms.saturating_sub(group.assignment_wall_ms());
    // Assign without delay if no member has a target assignment yet, or if the wall clock was set back since the last
    // assignment.
    if age_ms < 0 || !group.has_targets() {
        return 0;
    }
    interval_ms.saturating_sub(age_ms).max(0)
}

/// The hash of all existing topics that any member subscribes to.
fn hash_of(group: &mut ConsumerGroup, cluster: &(impl ClusterView + ?Sized)) -> i64 {
    let hash =
        group.transient.topics_hash.unwrap_or_else(|| hash_of_topics(group.topics(), cluster));
    *group.transient.topics_hash.insert(hash)
}

/// The new target assignment of each member whose target changes.
fn new_target(
    group: &ConsumerGroup,
    cluster: &(impl ClusterView + ?Sized),
) -> Vec<(Str, ConsumerGroupTargetAssignmentMemberValue)> {
    let mut partitions = PartitionCounts::new();
    let mut known: BTreeMap<&Str, Option<TopicId>> = BTreeMap::new();
    let mut topics_of = |name| {
        *known.entry(name).or_insert_with(|| {
            let topic = cluster.topic(name)?;
            partitions.insert(topic.id, topic.partitions);
            Some(topic.id)
        })
    };
    let subscriptions: Vec<Vec<TopicId>> = group
        .members()
        .map(|(_, _, it)| {
            let topics: BTreeSet<TopicId> =
                group.topics_of(it).filter_map(&mut topics_of).collect();
            topics.into_iter().collect()
        })
        .collect();
    let specs: Vec<MemberSpec<'_>> = group
        .members()
        .zip(&subscriptions)
        .map(|((id, member, metadata), topics)| MemberSpec {
            id,
            instance_id: metadata.instance_id.as_deref(),
            topics,
            previous: member.target(),
        })
        .collect();
    let target = assignor_of(group, cluster.settings()).assign(&specs, &partitions);
    let changes = group
        .members()
        .zip(target)
        .filter(|((_, member, _), target)| !member.has_target() || member.target() != target);
    changes.map(|((id, _, _), target)| (id.clone(), target_value(&target))).collect()
}

/// The assignor that most members request. A tie goes to the first one in the broker's configuration.
pub(super) fn assignor_of(group: &ConsumerGroup, settings: &Settings) -> Assignor {
    let votes = |name: &str| {
        group.members().filter(|(_, _, it)| it.server_assignor.as_deref() == Some(name)).count()
    };
    let offered = settings.group_consumer_assignors.iter();
    let known = offered.filter_map(|name| Some((Assignor::by_name(name)?, votes(name))));
    // `max_by_key` picks the last maximum, so reverse to get the first.
    known.rev().max_by_key(|(_, votes)| *votes).map_or(Assignor::Uniform, |(assignor, _)| assignor)
}
