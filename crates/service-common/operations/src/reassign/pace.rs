//! The limits of a drain in a cluster whose balancer is on. Many copies at once would make producers wait.

use super::throttle;
use crate::cluster::balancer;
use crate::layout::{Layout, config_values};
use headwater_client::AdminClient;
use headwater_client::admin::{ConfigResource, PartitionKey};
use headwater_types::BrokerId;
use std::collections::BTreeMap;

/// Kafka's throttle also counts the traffic of the followers in sync, and a move must be faster than its producers.
const TRAFFIC_ALLOWANCE: u64 = 3;

/// The balancer's limits.
pub struct Pace {
    pub moves_per_broker_max: usize,
    /// `None` if the balancer has no throttle, or the brokers have a rate.
    pub throttle: Option<i64>,
    /// Whether the operator or an interrupted drain has set a rate.
    pub has_rate: bool,
}

impl Pace {
    /// `None` unless the cluster reports that its balancer is on.
    pub async fn read(admin: &AdminClient, layout: &Layout) -> Option<Self> {
        let report = balancer::describe(admin).await.ok()?;
        if !report.status.enabled && report.state != "starting" {
            return None;
        }
        let broker = layout.active().next()?;
        let setting = |name: &'static str| async move {
            let values =
                config_values(admin, vec![ConfigResource::broker(broker)], name).await.ok()?;
            values.into_values().next()?.parse::<i64>().ok().filter(|&value| value > 0)
        };
        let moves_per_broker_max =
            setting("balancer.max.moves.per.broker").await?.try_into().ok()?;
        let busiest = report.status.brokers.iter().filter_map(|one| one.bytes_per_second).max();
        let allowance = busiest.unwrap_or(0).saturating_mul(TRAFFIC_ALLOWANCE);
        let mut has_rate = false;
        for name in throttle::RATES {
            has_rate |= setting(name).await.is_some_and(|rate| rate < i64::MAX);
        }
        let rate =
            setting("confluent.balancer.throttle.bytes.per.second").await.filter(|_| !has_rate);
        Some(Self {
            has_rate,
            moves_per_broker_max,
            throttle: rate.map(|rate| rate.saturating_add_unsigned(allowance)),
        })
    }
}

/// Counts the copies from each leader and to each broker.
#[derive(Default)]
pub struct Slots {
    sending: BTreeMap<BrokerId, usize>,
    receiving: BTreeMap<BrokerId, usize>,
}

impl Slots {
    /// Counts a move unless one of its brokers has `max` already. A move that copies nothing needs no slot.
    pub fn take(
        &mut self,
        layout: &Layout,
        key: &PartitionKey,
        mut new: Vec<BrokerId>,
        max: usize,
    ) -> bool {
        let Some(partition) = layout.partitions.get(key) else { return true };
        new.retain(|id| !partition.in_sync.contains(id) && layout.is_active(*id));
        let Some(leader) = partition.leader.filter(|_| !new.is_empty()) else { return true };
        let is_busy = |count: Option<&usize>| count.is_some_and(|&count| count >= max);
        if is_busy(self.sending.get(&leader))
            || new.iter().any(|id| is_busy(self.receiving.get(id)))
        {
            return false;
        }
        *self.sending.entry(leader).or_default() += 1;
        new.into_iter().for_each(|id| *self.receiving.entry(id).or_default() += 1);
        true
    }
}
