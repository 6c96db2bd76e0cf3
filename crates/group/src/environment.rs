//! The cluster metadata and the settings that a group coordinator needs.

use headwater_protocol::wire::Str;
use headwater_types::{Now, TopicId};

/// The coordinator's read-only view of cluster metadata and settings.
pub trait ClusterView {
    /// The broker's settings.
    fn settings(&self) -> &Settings;

    /// The time by which a stamp expires if it lasts for `period_ms`. A broker leaves out the jumps of its clock.
    fn expiry_ms(&self, now: Now, _period_ms: i64) -> i64 {
        now.wall_ms
    }

    /// The overrides for one group (config resources of type GROUP).
    fn group_settings(&self, group: &str) -> GroupSettings;

    /// The keys of the client tags that each member of a streams group should have: its
    /// `streams.rack.aware.assignment.tags`, or else the broker's.
    fn required_client_tags(&self, _group: &str) -> Vec<Str> {
        Vec::new()
    }

    /// Looks up a topic by name.
    fn topic(&self, name: &str) -> Option<Topic>;

    /// The name of a topic.
    fn topic_name(&self, id: TopicId) -> Option<Str>;

    /// The racks on which a partition has replicas, in no particular order.
    fn racks(&self, topic: TopicId, partition: i32) -> Vec<Str>;

    /// Visits the name of every topic that is visible to the caller, in name order.
    fn each_topic(&self, visit: &mut dyn FnMut(&Str));
}

impl dyn ClusterView + '_ {
    /// The broker's settings for streams groups, with the overrides of `group`.
    pub(crate) fn streams_settings(&self, group: &str) -> StreamsSettings {
        let (broker, own) = (self.settings().streams, self.group_settings(group));
        StreamsSettings {
            session_timeout_ms: own.streams_session_timeout_ms.unwrap_or(broker.session_timeout_ms),
            heartbeat_interval_ms: own
                .streams_heartbeat_interval_ms
                .unwrap_or(broker.heartbeat_interval_ms),
            assignment_interval_ms: own
                .streams_assignment_interval_ms
                .unwrap_or(broker.assignment_interval_ms),
            initial_rebalance_delay_ms: own
                .streams_initial_rebalance_delay_ms
                .unwrap_or(broker.initial_rebalance_delay_ms),
            standby_replicas: own.streams_num_standby_replicas.unwrap_or(broker.standby_replicas),
            task_offset_interval_ms: own
                .streams_task_offset_interval_ms
                .unwrap_or(broker.task_offset_interval_ms),
            acceptable_recovery_lag: own
                .streams_acceptable_recovery_lag
                .unwrap_or(broker.acceptable_recovery_lag),
            ..broker
        }
    }

    /// The broker's settings for share groups, with the overrides of `group`.
    pub(crate) fn share_settings(&self, group: &str) -> ShareSettings {
        let (broker, own) = (self.settings().share, self.group_settings(group));
        ShareSettings {
            session_timeout_ms: own.share_session_timeout_ms.unwrap_or(broker.session_timeout_ms),
            heartbeat_interval_ms: own
                .share_heartbeat_interval_ms
                .unwrap_or(broker.heartbeat_interval_ms),
            assignment_interval_ms: own
                .share_assignment_interval_ms
                .unwrap_or(broker.assignment_interval_ms),
            ..broker
        }
    }
}

/// The topic metadata that the group coordinator needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Topic {
    /// The topic id.
    pub id: TopicId,
    /// The topic's partition count, at least 1.
    pub partitions: i32,
}

/// The overrides for one group. `None` means that the broker's setting applies.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct GroupSettings {
    /// `consumer.session.timeout.ms`.
    pub consumer_session_timeout_ms: Option<i32>,
    /// `consumer.heartbeat.interval.ms`.
    pub consumer_heartbeat_interval_ms: Option<i32>,
    /// The group's `consumer.assignment.interval.ms`: the minimum time between two target assignments.
    pub consumer_assignment_interval_ms: Option<i32>,
    /// `streams.session.timeout.ms`.
    pub streams_session_timeout_ms: Option<i32>,
    /// `streams.heartbeat.interval.ms`.
    pub streams_heartbeat_interval_ms: Option<i32>,
    /// `streams.assignment.interval.ms`.
    pub streams_assignment_interval_ms: Option<i32>,
    /// `streams.initial.rebalance.delay.ms`.
    pub streams_initial_rebalance_delay_ms: Option<i32>,
    /// `streams.num.standby.replicas`.
    pub streams_num_standby_replicas: Option<i32>,
    /// `streams.task.offset.interval.ms`.
    pub streams_task_offset_interval_ms: Option<i32>,
    /// `streams.acceptable.recovery.lag`.
    pub streams_acceptable_recovery_lag: Option<i64>,
    /// `share.session.timeout.ms`.
    pub share_session_timeout_ms: Option<i32>,
    /// `share.heartbeat.interval.ms`.
    pub share_heartbeat_interval_ms: Option<i32>,
    /// `share.assignment.interval.ms`.
    pub share_assignment_interval_ms: Option<i32>,
}

/// The settings of streams groups: the broker's `group.streams.*`. Times are in ms.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StreamsSettings {
    /// Whether `group.coordinator.rebalance.protocols` includes `streams`.
    pub is_enabled: bool,
    /// How long a member may go without a heartbeat.
    pub session_timeout_ms: i32,
    /// How often members send heartbeats.
    pub heartbeat_interval_ms: i32,
    /// The minimum time between two computations of the target assignment.
    pub assignment_interval_ms: i32,
    /// How long the first rebalance of an empty group is delayed, so that more members can join.
    pub initial_rebalance_delay_ms: i32,
    /// The number of standby replicas of each stateful task.
    pub standby_replicas: i32,
    /// How often members report the changelog offsets of their tasks.
    pub task_offset_interval_ms: i32,
    /// The lag, in records, up to which a member treats a task's state as caught up.
    pub acceptable_recovery_lag: i64,
    /// The maximum number of members.
    pub max_size: usize,
}

impl Default for StreamsSettings {
    fn default() -> Self {
        Self {
            is_enabled: true,
            session_timeout_ms: 45_000,
            heartbeat_interval_ms: 5_000,
            assignment_interval_ms: 1_000,
            initial_rebalance_delay_ms: 3_000,
            standby_replicas: 0,
            task_offset_interval_ms: 60_000,
            acceptable_recovery_lag: 10_000,
            max_size: usize::MAX,
        }
    }
}

/// The settings of share groups: the broker's `group.share.*`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ShareSettings {
    /// How long a member may go without a heartbeat.
    pub session_timeout_ms: i32,
    /// How often members send heartbeats.
    pub heartbeat_interval_ms: i32,
    /// The minimum time between two computations of a group's target assignment.
    pub assignment_interval_ms: i32,
    /// How long the group waits for the share coordinator to initialise, reset or delete share state.
    pub initialize_retry_interval_ms: u64,
    /// The maximum number of members.
    pub max_size: usize,
}

impl Default for ShareSettings {
    fn default() -> Self {
        Self {
            session_timeout_ms: 45_000,
            heartbeat_interval_ms: 5_000,
            assignment_interval_ms: 1_000,
            initialize_retry_interval_ms: 30_000,
            max_size: 200,
        }
    }
}

/// Whether groups may move between the classic and the consumer protocol while they are in use.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum MigrationPolicy {
    /// Groups cannot migrate in either direction.
    Disabled,
    /// From the classic protocol to the consumer protocol.
    Upgrade,
    /// From the consumer protocol to the classic protocol.
    Downgrade,
    /// From either protocol to the other.
    #[default]
    Bidirectional,
}

/// The broker's settings. They have Kafka's names, with underscores for dots, and the units that those names imply.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Settings {
    /// Whether `group.coordinator.rebalance.protocols` includes `consumer`.
    pub consumer_protocol: bool,
    /// How long a new classic group waits for more members.
    pub group_initial_rebalance_delay_ms: i32,
    /// The shortest session timeout that a classic member may ask for.
    pub group_min_session_timeout_ms: i32,
    /// The longest session timeout that a classic member may ask for.
    pub group_max_session_timeout_ms: i32,
    /// The maximum number of members of a classic group.
    pub group_max_size: usize,
    /// The maximum length of an offset's metadata, in characters.
    pub offset_metadata_max_bytes: usize,
    /// How long an unused offset is kept.
    pub offsets_retention_ms: i64,
    /// Whether an unused offset also stays until its partition's log start is beyond it. The broker must then send
    /// [`Notification::LogStarts`](crate::Notification::LogStarts).
    pub offsets_follow_log_start: bool,
    /// How often the coordinator scans for expired offsets.
    pub offsets_retention_check_interval_ms: i64,
    /// How long a member of a consumer group may go without a heartbeat.
    pub group_consumer_session_timeout_ms: i32,
    /// How often members of a consumer group send heartbeats.
    pub group_consumer_heartbeat_interval_ms: i32,
    /// The minimum interval between two target assignments of a consumer group.
    pub group_consumer_assignment_interval_ms: i32,
    /// The maximum number of members of a consumer group.
    pub group_consumer_max_size: usize,
    /// Names of the assignors that members may ask for; the first is the default.
    pub group_consumer_assignors: Vec<String>,
    /// Whether groups may change their protocol.
    pub group_consumer_migration_policy: MigrationPolicy,
    /// How often regex subscriptions are matched against the topics again.
    pub group_consumer_regex_refresh_interval_ms: i32,
    /// The settings of streams groups.
    pub streams: StreamsSettings,
    /// The settings of share groups.
    pub share: ShareSettings,
}

impl Default for Settings {
    fn default() -> Self {
        Self {
            consumer_protocol: true,
            group_initial_rebalance_delay_ms: 3_000,
            group_min_session_timeout_ms: 6_000,
            group_max_session_timeout_ms: 1_800_000,
            group_max_size: usize::MAX,
            offset_metadata_max_bytes: 4_096,
            offsets_retention_ms: 7 * 24 * 60 * 60 * 1_000,
            offsets_follow_log_start: false,
            offsets_retention_check_interval_ms: 600_000,
            group_consumer_session_timeout_ms: 45_000,
            group_consumer_heartbeat_interval_ms: 5_000,
            group_consumer_assignment_interval_ms: 1_000,
            group_consumer_max_size: usize::MAX,
            group_consumer_assignors: vec!["uniform".to_owned(), "range".to_owned()],
            group_consumer_migration_policy: MigrationPolicy::default(),
            group_consumer_regex_refresh_interval_ms: 600_000,
            streams: StreamsSettings::default(),
            share: ShareSettings::default(),
        }
    }
}
