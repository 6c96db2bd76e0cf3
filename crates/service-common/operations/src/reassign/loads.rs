//! Asks the brokers for sizes and free space, and builds the planner's input.

use crate::layout::{Layout, PROBE_TIMEOUT};
use futures_util::future::join_all;
use headwater_balancer::{
    Broker, Cluster, Directory, Log, Partition, Reassignment, Replica, Topic,
};
use headwater_client::admin::{PartitionDescription, PartitionKey};
use headwater_client::{AdminClient, Destination};
use headwater_protocol::extension::balancer::Reserve;
use headwater_protocol::messages::describe_log_dirs::{
    DescribeLogDirsRequest, DescribeLogDirsResult,
};
use headwater_types::{BrokerId, TopicId};
use std::collections::BTreeMap;
use std::time::Duration;

/// A broker needs longer to list all its replicas than to answer a probe.
pub(crate) const LISTING_TIMEOUT: Duration = PROBE_TIMEOUT.saturating_mul(4);

/// The working log directories of the brokers that have answered.
#[derive(Default)]
pub struct Loads(BTreeMap<BrokerId, Vec<DescribeLogDirsResult>>);

impl Loads {
    /// Asks all active brokers at once.
    pub async fn read(admin: &AdminClient, layout: &Layout) -> Self {
        let ask = |id| async move {
            let request = DescribeLogDirsRequest { topics: None, ..Default::default() };
            let destination = Destination::Broker(id);
            let call = admin.client().call(&destination, &request);
            let response = tokio::time::timeout(LISTING_TIMEOUT, call).await.ok()?.ok()?;
            Some((id, response.results.into_iter().filter(|one| one.error_code == 0).collect()))
        };
        let asked: Vec<_> = layout.active().map(ask).collect();
        Self(join_all(asked).await.into_iter().flatten().collect())
    }

    /// Combines them with the placement. `is_cordoned` gets a broker and the path of a log directory.
    pub fn cluster(
        &self,
        layout: &Layout,
        is_cordoned: impl Fn(BrokerId, &str) -> bool,
    ) -> Cluster {
        let brokers = layout.brokers.values().map(|broker| {
            let directories = self.0.get(&broker.id).into_iter().flatten().map(|one| Directory {
                usable_bytes: room(one),
                is_cordoned: is_cordoned(broker.id, &one.log_dir),
            });
            Broker {
                id: broker.id,
                rack: broker.rack.clone(),
                is_active: !broker.fenced,
                is_cordoned: false,
                is_emptied: false,
                is_in_maintenance: false,
                replicas_max: None,
                directories: directories.collect(),
            }
        });
        let logs = self.logs();
        let mut topics: BTreeMap<&str, Vec<_>> = BTreeMap::new();
        for (key, one) in &layout.partitions {
            let log = |id| logs.get(&(id, key.partition, key.topic.as_str())).copied();
            topics.entry(&key.topic).or_default().push(partition(layout, key, one, log));
        }
        // A manual plan goes by names, and treats internal topics like the others.
        let topics = topics.into_iter().map(|(name, partitions)| Topic {
            name: name.to_owned(),
            id: TopicId::ZERO,
            is_internal: false,
            is_tiered: false,
            growth_steps: Vec::new(),
            retention: None,
            partitions,
        });
        Cluster { brokers: brokers.collect(), topics: topics.collect() }
    }

    fn logs(&self) -> BTreeMap<(BrokerId, i32, &str), Log> {
        let mut logs = BTreeMap::new();
        for (&id, results) in &self.0 {
            for (directory, result) in results.iter().enumerate() {
                for topic in &result.topics {
                    logs.extend(topic.partitions.iter().filter(|one| !one.is_future_key).map(
                        |one| {
                            let bytes = u64::try_from(one.partition_size).unwrap_or(0);
                            ((id, one.partition_index, &*topic.name), Log { directory, bytes })
                        },
                    ));
                }
            }
        }
        logs
    }
}

/// The free bytes above the reserve. Apache Kafka has no reserve, and reports its free space only since 3.3.
fn room(directory: &DescribeLogDirsResult) -> Option<u64> {
    let reserve = Reserve::find_in(&directory.unknown_tagged_fields).unwrap_or_default();
    let usable = u64::try_from(directory.usable_bytes).ok()?;
    Some(if reserve.is_full { 0 } else { usable.saturating_sub(reserve.bytes) })
}

fn partition(
    layout: &Layout,
    key: &PartitionKey,
    described: &PartitionDescription,
    log: impl Fn(BrokerId) -> Option<Log>,
) -> Partition {
    let moving = layout.moving.get(key);
    let replicas =
        moving.map_or(&described.replicas, |one| &one.replicas).iter().map(|&broker| Replica {
            broker,
            is_in_sync: described.in_sync.contains(&broker),
            is_failed: described.offline.contains(&broker) && layout.is_active(broker),
            log: log(broker),
        });
    Partition {
        index: key.partition,
        replicas: replicas.collect(),
        leader: described.leader,
        // A client cannot tell who has started a move, and its plan may replace any.
        reassignment: moving.map(|one| Reassignment {
            adding: one.adding.clone(),
            removing: one.removing.clone(),
            is_automatic: true,
        }),
        ..Partition::default()
    }
}
