//! Returns leadership to this broker for partitions where it is the preferred replica (`auto.leader.rebalance.enable`).
//! Other brokers took it over while this one was stopped.

use crate::node::{Node, View};
use crate::outbox::Outbox;
use headwater_metadata::command::{Command, ElectLeaders, ElectionType};
use headwater_types::Now;
use parking_lot::Mutex;

/// The maximum number of preferred leader elections per check, as in Apache Kafka. It keeps clients from having to
/// discover all new leaders at once.
const ELECTIONS_MAX: usize = 1_000;

/// When this broker last checked for preferred leader elections, on the monotonic clock. The first check is one
/// interval after startup.
#[derive(Default)]
pub(crate) struct LeaderRebalanceSchedule(Mutex<Option<u64>>);

impl LeaderRebalanceSchedule {
    fn is_due(&self, now_ms: u64, every_ms: u64) -> bool {
        let reviewed_ms = &mut *self.0.lock();
        let is_due = now_ms.saturating_sub(*reviewed_ms.get_or_insert(now_ms)) >= every_ms;
        if is_due {
            *reviewed_ms = Some(now_ms);
        }
        is_due
    }
}

impl Node {
    /// Requests preferred leader elections for the partitions that this broker should and can lead.
    pub(crate) fn rebalance_leaders(&self, view: &View, now: Now, out: &mut Outbox) {
        let (settings, me) = (&view.settings, self.me());
        if !settings.auto_leader_rebalance_enable
            || !self
                .replication
                .leader_rebalance
                .is_due(now.monotonic_ms, settings.leader_imbalance_check_interval_ms)
            || !view.image.broker(me).is_some_and(|me| me.is_active())
        {
            return;
        }
        let lost = view.partitions.keys().filter(|id| {
            let topic = view.image.topic(id.topic);
            topic.and_then(|topic| topic.partition(id.partition)).is_some_and(|one| {
                one.replicas.first() == Some(&me) && one.leader != Some(me) && one.isr.contains(&me)
            })
        });
        let partitions: Vec<_> = lost.copied().take(ELECTIONS_MAX).collect();
        if !partitions.is_empty() {
            let election = ElectionType::Preferred;
            let command = ElectLeaders { election, partitions: Some(partitions) };
            out.submit(Command::ElectLeaders(command), None);
        }
    }
}
