//! Returns leadership to this broker for partitions where it is the preferred replica (`auto.leader.rebalance.enable`).
//! Other brokers took it over while this one was stopped.
//!
//! A broker that is still catching up would be a slow leader, so it waits. It then takes its partitions in steps, so
//! that clients need not find all new leaders at once.

use crate::node::{Node, View};
use crate::outbox::Outbox;
use headwater_metadata::command::{Command, ElectLeaders, ElectionType};
use headwater_metadata::image::PartitionImage;
use headwater_types::{BrokerId, Now, TopicPartition};
use parking_lot::Mutex;
use std::ops::Bound;

/// The maximum number of elections in one step.
const ELECTIONS_MAX: usize = 100;

/// The time between two steps, in ms.
const STEP_MS: u64 = 1_000;

/// The first check is one interval after startup.
#[derive(Default)]
pub(crate) struct LeaderRebalanceSchedule(Mutex<Option<Check>>);

/// One pass over this broker's partitions. Times are on the monotonic clock.
struct Check {
    next_step_ms: u64,
    /// When the broker stops waiting to catch up, because one replica may never do so.
    wait_until_ms: u64,
    /// Where the next step begins. A rejected election is not repeated before the next check.
    from: Bound<TopicPartition>,
}

impl Check {
    fn after(now_ms: u64, interval_ms: u64) -> Self {
        let next_step_ms = now_ms.saturating_add(interval_ms);
        Self {
            next_step_ms,
            wait_until_ms: next_step_ms.saturating_add(interval_ms),
            from: Bound::Unbounded,
        }
    }
}

impl Node {
    /// Requests preferred leader elections for the partitions that this broker should and can lead.
    pub(crate) fn rebalance_leaders(&self, view: &View, now: Now, out: &mut Outbox) {
        let (settings, me, now_ms) = (&view.settings, self.me(), now.monotonic_ms);
        let next_check = || Check::after(now_ms, settings.leader_imbalance_check_interval_ms);
        let mut check = self.replication.leader_rebalance.0.lock();
        let check = check.get_or_insert_with(next_check);
        if !settings.auto_leader_rebalance_enable || now_ms < check.next_step_ms {
            return;
        }
        check.next_step_ms = now_ms.saturating_add(STEP_MS);
        if !view.image.is_active(me) {
            *check = next_check();
            return;
        }
        if now_ms < check.wait_until_ms && is_catching_up(view, me) {
            return;
        }
        let lost = hosted(view, check.from).filter(|(_, one)| {
            one.replicas.first() == Some(&me) && one.leader != Some(me) && one.isr.contains(&me)
        });
        let partitions: Vec<_> = lost.map(|(id, _)| id).take(ELECTIONS_MAX).collect();
        match partitions.get(ELECTIONS_MAX - 1) {
            Some(&last) => check.from = Bound::Excluded(last),
            None => *check = next_check(),
        }
        if !partitions.is_empty() {
            let election = ElectionType::Preferred;
            let command = ElectLeaders { election, partitions: Some(partitions) };
            out.submit(Command::ElectLeaders(command), None);
        }
    }
}

/// Whether a replica is out of sync and has records to copy. The new replicas of reassignments do not count.
fn is_catching_up(view: &View, me: BrokerId) -> bool {
    hosted(view, Bound::Unbounded).any(|(id, one)| {
        !one.isr.contains(&me)
            && one.original_replicas().contains(&me)
            && view.partitions.get(&id).is_some_and(|replica| replica.may_lag())
    })
}

fn hosted(
    view: &View,
    from: Bound<TopicPartition>,
) -> impl Iterator<Item = (TopicPartition, &PartitionImage)> {
    let ids = view.partitions.range((from, Bound::Unbounded));
    ids.filter_map(|(&id, _)| Some((id, view.image.topic(id.topic)?.partition(id.partition)?)))
}
