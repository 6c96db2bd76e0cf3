//! Changes at the share coordinator: initialising, resetting and deleting the state of partitions.
//!
//! A change first marks its partitions as initialising or deleting in the group's record. When that is committed, the
//! broker sends the requests to the share coordinator and reports the failures. The topics that succeeded are then
//! unmarked. For a topic that stays marked, a later heartbeat or request repeats the work.
//!
//! A group has one change in flight at a time. The broker gives each change a fencing token, so that the share
//! coordinator can reject requests that arrive after those of a later change.

use super::state::{ShareGroup, StatePartitions, partitions_of};
use super::{ShareGroups, Timer};
use crate::api::Response;
use crate::consumer::group_key;
use crate::copy::copy_str;
use crate::event::CoordinatorEvent;
use crate::record::Record;
use crate::{Groups, Turn};
use headwater_coordinator::Replies;
use headwater_protocol::wire::Str;
use headwater_types::{ErrorCode, Now, Ticket, TopicId, TopicPartition};
use std::collections::{BTreeMap, BTreeSet};

/// The backoff before a heartbeat retries a failed share coordinator request.
const RETRY_MS: u64 = 1_000;

/// The minimum time that a group waits for the share coordinator to complete a `StateChange`.
const TIMEOUT_MIN_MS: u64 = 5_000;

/// How often a group with members verifies that its partitions have share state. A group adopted from Kafka has none.
const VERIFY_INTERVAL_MS: u64 = 300_000;

/// The start offset of a partition that is added to one of the group's topics. With `share.auto.offset.reset=latest`,
/// the group would otherwise skip the records that arrive before its first fetch.
const ADDED_START: i64 = 0;

/// A share coordinator operation on the state of one partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    /// InitializeShareGroupState for a partition that is new to the group. It replaces any stale state that a delayed
    /// offset reset has left.
    Create {
        /// The group's epoch.
        state_epoch: i32,
        /// The start offset. With -1, `share.auto.offset.reset` decides.
        start: i64,
    },
    /// InitializeShareGroupState for an offset reset, or for a partition that may already have valid state.
    Initialize {
        /// The group's epoch.
        state_epoch: i32,
        /// The start offset. With -1, existing state is left unchanged.
        start: i64,
    },
    /// Deletes the partition's share state with DeleteShareGroupState.
    Delete,
}

impl Step {
    /// Whether it creates the state of an added partition. Such a partition is not marked as initialising, so that a
    /// retry can tell it from one whose start offset was removed. A deletion finds it through its topic.
    fn adds(self) -> bool {
        matches!(self, Self::Create { start: ADDED_START, .. })
    }
}

/// One group's share coordinator operations, by partition.
pub(super) type Steps = BTreeMap<TopicPartition, Step>;

/// Work for the share coordinator. Its steps may run in any order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StateChange {
    /// Identifies the change in the notification of its completion.
    pub number: u64,
    /// The steps to run, by group id and partition. There is at least one.
    pub steps: BTreeMap<Str, BTreeMap<TopicPartition, Step>>,
}

/// The error of each topic for which a share coordinator operation failed, by group.
pub type Failures = BTreeMap<Str, BTreeMap<TopicId, ErrorCode>>;

#[derive(Debug)]
pub(super) struct Change {
    steps: BTreeMap<Str, Steps>,
    /// The admin request that waits for this change, and the response to send if all steps succeed. `None` if a
    /// heartbeat began the change.
    request: Option<(Ticket, Response)>,
}

impl Groups {
    /// Starts initialising the share state of subscribed partitions that have none yet. Periodically, it also verifies
    /// those already initialised.
    pub(super) fn initialize_share_partitions(&mut self, turn: &mut Turn<'_>, group_id: &Str) {
        let Some(group) = self.shares.groups.get_mut(group_id) else { return };
        let (now_ms, cluster) = (turn.now.monotonic_ms, turn.world);
        let verifies = now_ms >= group.verify_ms;
        if group.change.is_some() || now_ms < group.retry_ms || (group.is_initialized && !verifies)
        {
            return;
        }
        let state_epoch = group.epoch();
        let initialize = Step::Initialize { state_epoch, start: -1 };
        let (state_partitions, mut steps) = (group.state_partitions(), Steps::new());
        let step_for = |partition: &TopicPartition, is_known_topic: bool| {
            if state_partitions.deleting.contains(&partition.topic) {
                // Finish the pending deletion of the topic's share state first. The next heartbeat then initialises the
                // partition.
                Step::Delete
            } else if state_partitions.resetting.contains(partition) {
                initialize
            } else if is_known_topic && !state_partitions.initializing.contains(partition) {
                Step::Create { state_epoch, start: ADDED_START }
            } else {
                Step::Create { state_epoch, start: -1 }
            }
        };
        for topic in group.topics().into_iter().filter_map(|name| cluster.topic(name)) {
            let is_known = partitions_of(cluster, topic.id)
                .any(|it| state_partitions.initialized.contains(&it));
            let missing = partitions_of(cluster, topic.id)
                .filter(|it| !state_partitions.initialized.contains(it));
            steps.extend(missing.map(|partition| (partition, step_for(&partition, is_known))));
        }
        group.is_initialized = steps.is_empty();
        let missing = steps.iter().filter(|(_, step)| **step != Step::Delete && !step.adds());
        let missing: Vec<TopicPartition> = missing.map(|(partition, _)| *partition).collect();
        if verifies {
            group.verify_ms = now_ms.saturating_add(VERIFY_INTERVAL_MS);
            let existing =
                state_partitions.topics().into_iter().flat_map(|id| partitions_of(cluster, id));
            let initialized = existing.filter(|it| state_partitions.initialized.contains(it));
            steps.extend(initialized.map(|partition| (partition, initialize)));
        }
        if !steps.is_empty() {
            self.update_state_partitions(turn, group_id, |state_partitions| {
                state_partitions.initializing.extend(missing)
            });
            self.begin_change(turn, [(copy_str(group_id), steps)].into(), None);
        }
    }

    /// Applies `update` to the group's list of partitions with share state, and drops deleted topics from it. Writes a
    /// ShareGroupStatePartitionMetadata record if the list changed.
    pub(super) fn update_state_partitions(
        &mut self,
        turn: &mut Turn<'_>,
        group_id: &Str,
        update: impl FnOnce(&mut StatePartitions),
    ) {
        let Some(group) = self.shares.groups.get(group_id) else { return };
        let mut state_partitions = group.state_partitions();
        update(&mut state_partitions);
        let value = state_partitions.value(turn.world);
        if value != group.partitions.clone().unwrap_or_default() {
            turn.emit(
                self,
                Record::ShareGroupStatePartitionMetadata(group_key(group_id), Some(value)),
            );
        }
    }

    /// Asks the broker to carry out `steps` at the share coordinator. The groups must have no other change in flight,
    /// and the steps must cover all partitions of a topic that is marked as deleting. Without any steps, the change
    /// finishes at once.
    pub(crate) fn begin_change(
        &mut self,
        turn: &mut Turn<'_>,
        steps: BTreeMap<Str, Steps>,
        request: Option<(Ticket, Response)>,
    ) {
        let with_steps = steps.iter().find(|(_, steps)| !steps.is_empty());
        let Some(settings) = with_steps.map(|(id, _)| turn.world.share_settings(id)) else {
            return self.finish_change(turn, Change { steps, request }, &Failures::new());
        };
        let shares = &mut self.shares;
        let number = shares.next_change;
        shares.next_change += 1;
        for group_id in steps.keys() {
            if let Some(group) = shares.groups.get_mut(group_id) {
                group.change = Some(number);
            }
        }
        let timeout_ms = settings.initialize_retry_interval_ms.max(TIMEOUT_MIN_MS);
        shares
            .timers
            .schedule(Timer::Change(number), turn.now.monotonic_ms.saturating_add(timeout_ms));
        turn.effect(CoordinatorEvent::ChangeStates(StateChange { number, steps: steps.clone() }));
        shares.changes.insert(number, Change { steps, request });
    }

    /// Handles the broker's notification that the `StateChange` with this number has ended. Does nothing if it has
    /// already timed out.
    pub(crate) fn end_change(&mut self, turn: &mut Turn<'_>, number: u64, failures: &Failures) {
        if let Some(change) = self.shares.take_change(number) {
            self.finish_change(turn, change, failures);
        }
    }

    pub(super) fn time_out_change(&mut self, turn: &mut Turn<'_>, number: u64) {
        if let Some((ticket, response)) = self.shares.cancel_change(turn.now, number) {
            turn.reply(ticket, response);
        }
    }

    fn finish_change(&mut self, turn: &mut Turn<'_>, change: Change, failures: &Failures) {
        for (group_id, mut steps) in change.steps.clone() {
            if let Some(failed) = failures.get(&group_id) {
                steps.retain(|partition, _| !failed.contains_key(&partition.topic));
                self.shares.retry_later(turn.now, &group_id);
            }
            let mut has_more = false;
            self.update_state_partitions(turn, &group_id, |state_partitions| {
                for (partition, step) in steps {
                    state_partitions.deleting.remove(&partition.topic);
                    state_partitions.resetting.remove(&partition);
                    let was_marked =
                        step != Step::Delete && state_partitions.initializing.remove(&partition);
                    if was_marked || step.adds() {
                        has_more |= state_partitions.initialized.insert(partition);
                    }
                }
            });
            // Bump the epoch so that the newly initialised partitions get assigned. An admin request needs no bump,
            // because the group is empty and its next member bumps the epoch.
            if has_more && change.request.is_none() {
                self.bump_share_epoch(turn, &group_id);
            }
        }
        if let Some((ticket, mut response)) = change.request {
            let groups: BTreeSet<Str> = change.steps.into_keys().collect();
            self.complete_share_request(turn, &mut response, &groups, failures);
            turn.reply(ticket, response);
        }
    }
}

impl ShareGroups {
    /// Whether an admin request to reset or delete the group's share state is waiting for the share coordinator.
    pub(super) fn has_admin_change_in_flight(&self, group: &ShareGroup) -> bool {
        let change = group.change.and_then(|number| self.changes.get(&number));
        change.is_some_and(|change| change.request.is_some())
    }

    /// Cancels the share state changes that the coordinator's last input started. That input's records were rolled
    /// back, so the broker will never carry out those changes.
    pub(super) fn cancel_changes_of_turn(&mut self, now: Now) -> Replies<Response> {
        let numbers = self.first_change_of_turn..self.next_change;
        numbers.filter_map(|number| self.cancel_change(now, number)).collect()
    }

    pub fn fail_waiting(self) -> impl Iterator<Item = (Ticket, Response)> {
        let requests = self.changes.into_values().filter_map(|change| change.request);
        requests.map(|(ticket, response)| (ticket, response.failed(ErrorCode::NotCoordinator)))
    }

    /// Cancels a change, and returns the error response for its waiting request.
    fn cancel_change(&mut self, now: Now, number: u64) -> Option<(Ticket, Response)> {
        let change = self.take_change(number)?;
        change.steps.keys().for_each(|group_id| self.retry_later(now, group_id));
        let (ticket, response) = change.request?;
        Some((ticket, response.failed(ErrorCode::CoordinatorNotAvailable)))
    }

    fn take_change(&mut self, number: u64) -> Option<Change> {
        let change = self.changes.remove(&number)?;
        self.timers.cancel(&Timer::Change(number));
        for group_id in change.steps.keys() {
            if let Some(group) = self.groups.get_mut(group_id) {
                group.change = None;
            }
        }
        Some(change)
    }

    fn retry_later(&mut self, now: Now, group_id: &str) {
        if let Some(group) = self.groups.get_mut(group_id) {
            group.retry_ms = now.monotonic_ms.saturating_add(RETRY_MS);
            group.verify_ms = 0;
        }
    }
}
