//! Tells the coordinators when idle offsets may go, unless `offsets.retention.minutes` is set.
//!
//! The partitions' leaders report their log starts, and the memory budget shows when abandoned groups must be evicted.
//! The coordinators decide. If a leader does not answer, the offsets of its partitions stay.

use super::log_bounds::{self, Bounds, Query};
use crate::node::{Node, View};
use crate::outbox::Outbox;
use headwater_group::{AbandonedGroup, Notification};
use headwater_protocol::extension::monitoring::CommittedRange;
use headwater_protocol::wire::Str;
use headwater_settings::Budget;
use headwater_types::{Now, TopicPartition};
use parking_lot::Mutex;
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;

/// Eviction begins when the groups use this percentage of their budget. A fixed budget's reserve begins there, which
/// refuses a single principal from about 80 %.
const EVICT_FROM_PERCENT: usize = 75;
/// It frees memory down to this percentage.
const EVICT_TO_PERCENT: usize = 65;
/// After a refusal it frees at least this percentage.
const EVICTED_PERCENT_MIN: usize = 5;
/// The most groups that one tick evicts, so that the event queue has room for their log lines.
const EVICTED_GROUPS_MAX: usize = 2_000;
/// The pause after a search that has found no abandoned group, in ms.
const SEARCH_PAUSE_MS: u64 = 10_000;

/// With this range, a leader reads no records for its answer.
const NO_OFFSETS: CommittedRange = CommittedRange { lowest: i64::MAX, highest: i64::MIN };

#[derive(Default)]
pub(super) struct OffsetRetention {
    /// This lock is taken before those of the state machines.
    state: Mutex<State>,
    /// The leaders' answers since the last tick.
    answers: Arc<Mutex<Bounds>>,
}

#[derive(Default)]
struct State {
    query_due_ms: u64,
    /// The lowest idle offset in each partition of the last query.
    lowest: BTreeMap<TopicPartition, i64>,
    search_due_ms: u64,
    /// The budget's use and its count of refusals at the last check.
    used_bytes: usize,
    refusals: u64,
}

impl OffsetRetention {
    pub fn tick(&self, node: &Node, view: &View, now: Now, out: &mut Outbox) {
        if !view.group_settings.offsets_follow_log_start {
            return;
        }
        let state = &mut *self.state.lock();
        if now.monotonic_ms >= state.query_due_ms {
            state.query_due_ms =
                now.deadline_after(view.group_settings.offsets_retention_check_interval_ms);
            state.lowest = lowest_idle_offsets(node, view, now);
            self.query(node, &state.lowest, now, out);
        }
        let answers = std::mem::take(&mut *self.answers.lock());
        let mut passed = Vec::new();
        for (id, bounds) in answers {
            if state.lowest.get(&id).is_some_and(|lowest| bounds.log_start > *lowest) {
                passed.push((id, bounds.log_start));
            }
        }
        if !passed.is_empty() {
            node.groups.notify_all(&[Notification::LogStarts(passed)], out);
        }
        if now.monotonic_ms >= state.search_due_ms {
            state.evict(node, view, now, out);
        }
    }

    fn query(
        &self,
        node: &Node,
        lowest: &BTreeMap<TopicPartition, i64>,
        now: Now,
        out: &mut Outbox,
    ) {
        let query: Query = lowest.keys().map(|id| (*id, NO_OFFSETS)).collect();
        let answers = Arc::clone(&self.answers);
        let take = move |bounds| answers.lock().extend(bounds);
        let local = log_bounds::from_leaders(node, &query, now, out, take);
        self.answers.lock().extend(local);
    }
}

impl State {
    /// Evicts the longest-abandoned groups if the groups grow in a nearly full budget, or if it has refused a request.
    fn evict(&mut self, node: &Node, view: &View, now: Now, out: &mut Outbox) {
        let account = node.groups.coordinator.account();
        let (used_bytes, refusals) = (node.groups.coordinator.measured_bytes(), account.refusals());
        let has_grown = used_bytes > std::mem::replace(&mut self.used_bytes, used_bytes);
        let has_refused = refusals > std::mem::replace(&mut self.refusals, refusals);
        // A peak of another budget lowers the ceiling too, but harms nobody while the groups do not grow.
        if !has_grown && !has_refused {
            return;
        }
        let ceiling_bytes = match (account.ceiling(), account.max()) {
            (Some(fixed), Some(_)) => fixed,
            // Offsets that are gone never return, so groups within their own share do not pay for another budget's peak.
            (Some(current), None) if has_refused => current,
            (Some(current), None) => {
                current.max(view.settings.memory.bytes(Budget::Groups).unwrap_or(0))
            }
            (None, Some(_)) => return,
            // Nothing else ends the offsets of a compacted or drained topic, so they could fill the machine.
            (None, None) => match node.memory().free_machine_bytes() {
                Some(free_bytes) => used_bytes.saturating_add(free_bytes),
                None => return,
            },
        };
        let percent = |percent: usize| ceiling_bytes / 100 * percent;
        if !has_refused && used_bytes < percent(EVICT_FROM_PERCENT) {
            return;
        }
        let excess_bytes = used_bytes.saturating_sub(percent(EVICT_TO_PERCENT));
        let mut abandoned = Vec::new();
        for hosted in node.groups.coordinator.all() {
            hosted.with_machine(|groups| {
                let own = groups.abandoned(now, view);
                abandoned.extend(own.map(|group| (hosted.index(), group)));
            });
        }
        if abandoned.is_empty() {
            self.search_due_ms = now.monotonic_ms.saturating_add(SEARCH_PAUSE_MS);
        }
        for (index, groups) in oldest(abandoned, excess_bytes.max(percent(EVICTED_PERCENT_MIN))) {
            if let Ok(hosted) = node.groups.coordinator.hosted(index) {
                hosted.notify(&[Notification::Evict(groups)], out);
            }
        }
    }
}

/// The longest-abandoned groups that together free `needed_bytes`, by their coordinator's partition.
fn oldest(mut all: Vec<(i32, AbandonedGroup)>, mut needed_bytes: usize) -> BTreeMap<i32, Vec<Str>> {
    all.sort_by_key(|(_, group)| Reverse(group.idle_ms));
    let mut chosen: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for (index, group) in all.into_iter().take(EVICTED_GROUPS_MAX) {
        if needed_bytes == 0 {
            break;
        }
        needed_bytes = needed_bytes.saturating_sub(group.bytes);
        chosen.entry(index).or_default().push(group.id);
    }
    chosen
}

fn lowest_idle_offsets(node: &Node, view: &View, now: Now) -> BTreeMap<TopicPartition, i64> {
    let mut lowest = BTreeMap::new();
    for hosted in node.groups.coordinator.all() {
        hosted.with_machine(|groups| {
            for (id, offset) in groups.idle_offsets(now, view) {
                let known = lowest.entry(id).or_insert(offset);
                *known = offset.min(*known);
            }
        });
    }
    lowest
}
