//! Gives the group coordinator access to topic metadata and settings.

use crate::authorizer::{Operation, Resource};
use crate::context::RequestContext;
use crate::node::View;
use crate::security::authorization::{Authorization, Check};
use headwater_group::{
    ClusterView, GroupSettings, MigrationPolicy, Settings, ShareSettings, StreamsSettings, Topic,
};
use headwater_metadata::config::BrokerConfig;
use headwater_metadata::image::{ConfigResource, ConfigResourceKind};
use headwater_protocol::wire::Str;
use headwater_types::{Now, PartitionIndex, TopicId};
use std::sync::Arc;

impl ClusterView for View {
    fn settings(&self) -> &Settings {
        &self.group_settings
    }

    fn expiry_ms(&self, now: Now, period_ms: i64) -> i64 {
        self.clock.expiry_ms(now, period_ms.unsigned_abs())
    }

    fn group_settings(&self, group: &str) -> GroupSettings {
        let Some(configs) = self.image.configs(&resource_of(group)) else {
            return GroupSettings::default();
        };
        // The controller validated the values when they were set.
        let int = |name: &str| configs.get(name)?.trim().parse().ok();
        GroupSettings {
            consumer_session_timeout_ms: int("consumer.session.timeout.ms"),
            consumer_heartbeat_interval_ms: int("consumer.heartbeat.interval.ms"),
            consumer_assignment_interval_ms: int("consumer.assignment.interval.ms"),
            streams_session_timeout_ms: int("streams.session.timeout.ms"),
            streams_heartbeat_interval_ms: int("streams.heartbeat.interval.ms"),
            streams_assignment_interval_ms: int("streams.assignment.interval.ms"),
            streams_initial_rebalance_delay_ms: int("streams.initial.rebalance.delay.ms"),
            streams_num_standby_replicas: int("streams.num.standby.replicas"),
            streams_task_offset_interval_ms: int("streams.task.offset.interval.ms"),
            streams_acceptable_recovery_lag: configs
                .get("streams.acceptable.recovery.lag")
                .and_then(|text| text.trim().parse().ok()),
            share_session_timeout_ms: int("share.session.timeout.ms"),
            share_heartbeat_interval_ms: int("share.heartbeat.interval.ms"),
            share_assignment_interval_ms: int("share.assignment.interval.ms"),
        }
    }

    fn required_client_tags(&self, group: &str) -> Vec<Str> {
        let configs = self.image.configs(&resource_of(group));
        match configs.and_then(|configs| configs.get("streams.rack.aware.assignment.tags")) {
            Some(list) => list
                .split(',')
                .map(str::trim)
                .filter(|tag| !tag.is_empty())
                .map(Str::from)
                .collect(),
            None => {
                let tags = &self.settings.group_streams_rack_aware_assignment_tags;
                tags.iter().map(|tag| Str::from(tag.as_str())).collect()
            }
        }
    }

    fn topic(&self, name: &str) -> Option<Topic> {
        let topic = self.image.topic_named(name)?;
        let partitions = i32::try_from(topic.partition_count()).unwrap_or(i32::MAX);
        Some(Topic { id: topic.id, partitions })
    }

    fn topic_name(&self, id: TopicId) -> Option<Str> {
        self.image.topic(id).map(|topic| Str::from(&*topic.name))
    }

    fn racks(&self, topic: TopicId, partition: i32) -> Vec<Str> {
        let topic = self.image.topic(topic);
        let partition = topic.and_then(|topic| topic.partition(PartitionIndex(partition)));
        let replicas = partition.map(|partition| &*partition.replicas).unwrap_or_default();
        let brokers = replicas.iter().filter_map(|replica| self.image.broker(*replica));
        brokers.filter_map(|broker| broker.rack.as_deref().map(Str::from)).collect()
    }

    fn each_topic(&self, visit: &mut dyn FnMut(&Str)) {
        for topic in self.image.topics_by_name() {
            visit(&Str::from(&*topic.name));
        }
    }
}

fn resource_of(group: &str) -> ConfigResource {
    ConfigResource { kind: ConfigResourceKind::Group, name: Arc::from(group) }
}

/// The cluster as seen with the sender's permissions, so that a regex subscription matches only topics that the sender
/// may describe. As in Kafka, the permissions of the member that triggers the matching apply to the whole group.
pub(super) struct AuthorizedView {
    pub view: Arc<View>,
    pub authorization: Arc<Authorization>,
    pub context: RequestContext,
}

impl ClusterView for AuthorizedView {
    fn settings(&self) -> &Settings {
        self.view.settings()
    }

    fn expiry_ms(&self, now: Now, period_ms: i64) -> i64 {
        self.view.expiry_ms(now, period_ms)
    }

    fn group_settings(&self, group: &str) -> GroupSettings {
        self.view.group_settings(group)
    }

    fn required_client_tags(&self, group: &str) -> Vec<Str> {
        self.view.required_client_tags(group)
    }

    fn topic(&self, name: &str) -> Option<Topic> {
        self.view.topic(name)
    }

    fn topic_name(&self, id: TopicId) -> Option<Str> {
        self.view.topic_name(id)
    }

    fn racks(&self, topic: TopicId, partition: i32) -> Vec<Str> {
        self.view.racks(topic, partition)
    }

    fn each_topic(&self, visit: &mut dyn FnMut(&Str)) {
        let check = Check::silent(&self.authorization, &self.view);
        self.view.each_topic(&mut |name| {
            if check.allows(&self.context, Operation::Describe, Resource::Topic(name)) {
                visit(name);
            }
        });
    }
}

/// The group coordinator's part of the broker's settings.
pub(crate) fn settings(broker: &BrokerConfig) -> Settings {
    let policy = broker.group_consumer_migration_policy.to_ascii_lowercase();
    let protocols = &broker.group_coordinator_rebalance_protocols;
    let is_enabled = |name: &str| protocols.iter().any(|protocol| protocol == name);
    Settings {
        consumer_protocol: is_enabled("consumer"),
        group_initial_rebalance_delay_ms: broker.group_initial_rebalance_delay_ms,
        group_min_session_timeout_ms: broker.group_min_session_timeout_ms,
        group_max_session_timeout_ms: broker.group_max_session_timeout_ms,
        group_max_size: broker.group_max_size,
        offset_metadata_max_bytes: broker.offset_metadata_max_bytes,
        offsets_retention_ms: broker.offsets_retention_ms,
        offsets_follow_log_start: !broker.is_offsets_retention_set,
        offsets_retention_check_interval_ms: broker.offsets_retention_check_interval_ms,
        group_consumer_session_timeout_ms: broker.group_consumer_session_timeout_ms,
        group_consumer_heartbeat_interval_ms: broker.group_consumer_heartbeat_interval_ms,
        group_consumer_assignment_interval_ms: broker.group_consumer_assignment_interval_ms,
        group_consumer_max_size: broker.group_consumer_max_size,
        group_consumer_assignors: broker.group_consumer_assignors.clone(),
        group_consumer_migration_policy: match policy.as_str() {
            "disabled" => MigrationPolicy::Disabled,
            "upgrade" => MigrationPolicy::Upgrade,
            "downgrade" => MigrationPolicy::Downgrade,
            _ => MigrationPolicy::Bidirectional,
        },
        group_consumer_regex_refresh_interval_ms: broker.group_consumer_regex_refresh_interval_ms,
        streams: StreamsSettings {
            is_enabled: is_enabled("streams"),
            session_timeout_ms: broker.group_streams_session_timeout_ms,
            heartbeat_interval_ms: broker.group_streams_heartbeat_interval_ms,
            assignment_interval_ms: broker.group_streams_assignment_interval_ms,
            initial_rebalance_delay_ms: broker.group_streams_initial_rebalance_delay_ms,
            standby_replicas: broker.group_streams_num_standby_replicas,
            max_size: broker.group_streams_max_size,
            task_offset_interval_ms: broker.group_streams_task_offset_interval_ms,
            acceptable_recovery_lag: broker.group_streams_acceptable_recovery_lag,
        },
        share: ShareSettings {
            session_timeout_ms: broker.group_share_session_timeout_ms,
            heartbeat_interval_ms: broker.group_share_heartbeat_interval_ms,
            assignment_interval_ms: broker.group_share_assignment_interval_ms,
            initialize_retry_interval_ms: broker.group_share_initialize_retry_interval_ms,
            max_size: broker.group_share_max_size,
        },
    }
}
