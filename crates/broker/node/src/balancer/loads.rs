//! Builds the planner's input from the metadata and the brokers' DescribeLogDirs responses.

use super::growth;
use super::rates::{Counters, Rates};
use crate::node::View;
use crate::settings::{log_config, topic_config};
use headwater_balancer::{
    Broker, Cluster, Directory, Log, Partition, Reassignment, Replica, Retention, Topic,
};
use headwater_log::LogConfig;
use headwater_metadata::config::{BrokerConfig, ServerConfig};
use headwater_metadata::decide::{is_cordoned, replica_limit};
use headwater_metadata::image::{BrokerImage, Image, PartitionImage, TopicImage};
use headwater_protocol::extension::balancer::{Reserve, Traffic};
use headwater_protocol::messages::describe_log_dirs::{
    DescribeLogDirsPartition, DescribeLogDirsResult,
};
use headwater_types::{BrokerId, PartitionIndex, TopicPartition};
use std::collections::BTreeMap;
use std::time::Duration;

/// The log directories of each broker that has answered.
pub(super) type Reports = BTreeMap<BrokerId, Vec<DescribeLogDirsResult>>;

type Logs = BTreeMap<(TopicPartition, BrokerId), Log>;

/// The default names of Connect's topics. Those of the coordinators and the other services begin with `_`.
const CONNECT_TOPICS: [&str; 3] = ["connect-configs", "connect-offsets", "connect-status"];

pub(super) fn counters(image: &Image, reports: &Reports) -> BTreeMap<BrokerId, Counters> {
    let of_broker = |results| {
        replicas(image, results)
            .filter_map(|(id, _, one)| Some((id, Traffic::find_in(&one.unknown_tagged_fields)?)))
            .collect()
    };
    reports.iter().map(|(&broker, results)| (broker, of_broker(results.as_slice()))).collect()
}

/// The metadata, and what resolves a topic's configs.
pub(super) struct Source<'a> {
    pub view: &'a View,
    pub server: &'a ServerConfig,
    pub me: BrokerId,
}

pub(super) fn cluster(source: &Source<'_>, reports: &Reports, rates: &Rates) -> Cluster {
    let image = &source.view.image;
    let logs = reports.iter().flat_map(|(&broker, results)| {
        replicas(image, results).filter_map(move |(id, directory, one)| {
            Some(((id, broker), Log { directory, bytes: one.partition_size.try_into().ok()? }))
        })
    });
    let logs = logs.collect();
    Cluster {
        brokers: image.brokers().map(|one| broker(source.view, one, reports)).collect(),
        topics: image.topics_by_name().map(|one| topic(source, one, &logs, rates)).collect(),
    }
}

fn working(results: &[DescribeLogDirsResult]) -> impl Iterator<Item = &DescribeLogDirsResult> {
    results.iter().filter(|one| one.error_code == 0)
}

/// A broker's replicas, each with its index among the working log directories.
fn replicas<'a>(
    image: &'a Image,
    results: &'a [DescribeLogDirsResult],
) -> impl Iterator<Item = (TopicPartition, usize, &'a DescribeLogDirsPartition)> {
    working(results).enumerate().flat_map(move |(directory, result)| {
        let topics = result.topics.iter().filter_map(|one| Some((image.topic_id(&one.name)?, one)));
        topics.flat_map(move |(topic, listed)| {
            listed.partitions.iter().filter(|one| !one.is_future_key).map(move |one| {
                let partition = PartitionIndex(one.partition_index);
                (TopicPartition { topic, partition }, directory, one)
            })
        })
    })
}

fn broker(view: &View, broker: &BrokerImage, reports: &Reports) -> Broker {
    let image = &view.image;
    let is_in = |list: &[String]| list.iter().any(|id| id.trim().parse() == Ok(broker.id.0));
    let directory = |result: &DescribeLogDirsResult| {
        let reserve = Reserve::find_in(&result.unknown_tagged_fields).unwrap_or_default();
        let usable =
            |free: u64| if reserve.is_full { 0 } else { free.saturating_sub(reserve.bytes) };
        Directory {
            usable_bytes: result.usable_bytes.try_into().ok().map(usable),
            is_cordoned: result.is_cordoned,
        }
    };
    let results = reports.get(&broker.id).map(Vec::as_slice).unwrap_or_default();
    let directories: Vec<_> = working(results).map(directory).collect();
    // The metadata lacks a cordon in the broker's own file.
    let reports_cordon = !directories.is_empty() && directories.iter().all(|one| one.is_cordoned);
    Broker {
        id: broker.id,
        rack: broker.rack.as_deref().map(str::to_owned),
        is_active: broker.is_active(),
        is_cordoned: reports_cordon || is_cordoned(image, broker) || image.is_full(broker.id),
        is_emptied: is_in(&view.settings.balancer_emptied_brokers),
        is_in_maintenance: is_in(&view.settings.balancer_maintenance_brokers),
        replicas_max: replica_limit(broker),
        directories,
    }
}

fn topic(source: &Source<'_>, topic: &TopicImage, logs: &Logs, rates: &Rates) -> Topic {
    let view = source.view;
    let config = topic_config(source.server, &view.image, source.me, topic);
    let min_in_sync = usize::try_from(config.min_insync_replicas).unwrap_or(1);
    let (image, settings, name) = (&view.image, &view.settings, topic.name.to_string());
    let is_excluded = settings.balancer_excluded_topics.contains(&name)
        || settings
            .balancer_excluded_prefixes
            .iter()
            .any(|one| !one.is_empty() && name.starts_with(one));
    let partitions = topic.partitions().map(|(partition, state)| {
        let id = TopicPartition { topic: topic.id, partition };
        let [bytes_in_per_second, bytes_out_per_second] = rates.of(id);
        let replicas = state.replicas.iter().map(|&broker| Replica {
            broker,
            is_in_sync: state.isr.contains(&broker),
            is_failed: has_failed(image, state, broker),
            log: logs.get(&(id, broker)).copied(),
        });
        Partition {
            index: partition.0,
            replicas: replicas.collect(),
            leader: state.leader,
            reassignment: state.is_reassigning().then(|| Reassignment {
                adding: state.adding_replicas.clone(),
                removing: state.removing_replicas.clone(),
                is_automatic: image.is_automatic_move(id),
            }),
            is_pinned: is_excluded || image.is_pinned(id),
            placement: image.placement(id).map(<[_]>::to_vec),
            min_in_sync: state.min_in_sync(min_in_sync),
            bytes_in_per_second,
            bytes_out_per_second,
        }
    });
    Topic {
        id: topic.id,
        is_internal: name.starts_with('_') || CONNECT_TOPICS.contains(&name.as_str()),
        is_tiered: image.tier_topic(topic.id).is_some(),
        growth_steps: growth::steps(view, topic, min_in_sync),
        retention: Some(retention(&log_config(&config, 0, Default::default()), settings)),
        partitions: partitions.collect(),
        name,
    }
}

fn retention(log: &LogConfig, settings: &BrokerConfig) -> Retention {
    Retention {
        bytes: log.retention_bytes.filter(|_| log.cleanup_delete),
        segment_bytes: log.segment_bytes.into(),
        segment_time: Duration::from_millis(log.segment_ms.unsigned_abs()),
        check_interval: Duration::from_millis(settings.log_retention_check_interval_ms),
    }
}

/// Whether the replica is in a failed log directory of an active broker.
fn has_failed(image: &Image, state: &PartitionImage, broker: BrokerId) -> bool {
    image.broker(broker).is_some_and(|one| one.is_active() && !state.is_online_on(one))
}
