//! The effective configs of one broker, as typed values.
//!
//! The node's identity, listeners and log directories never change while a broker runs, so they are in
//! [`ServerConfig`](super::ServerConfig).

use super::layers::Layers;
use super::limited::{self, buffer_bytes, chosen_or, memory};
use super::typed::{Source, Typed, typed_config};
use headwater_settings::config::split_list;
use headwater_settings::topic_rules::TopicRules;
use headwater_settings::{Budget, Memory};
use std::collections::BTreeMap;

/// The value of `replica.selector.class` that Headwater has built in.
pub(super) const RACK_AWARE_SELECTOR: &str =
    "org.apache.kafka.common.replica.RackAwareReplicaSelector";

/// By default, the controller gives a broker replicas for at most this percentage of its memory limit.
const REPLICAS_PERCENT: usize = 40;
/// The budget for connections holds this many unsent Fetch responses.
const FETCH_RESPONSES: usize = 12;
/// A memory limit leaves at least this much for a Fetch response.
const FETCH_BYTES_MIN: usize = 1 << 20;
/// It leaves the smallest cache for tiered storage that the setting allows.
const REMOTE_CACHE_BYTES_MIN: usize = 16 << 20;
/// The metadata log keeps the records of this many snapshot intervals in memory.
const RETAINED_SNAPSHOT_INTERVALS: usize = 2;

typed_config! {
    /// The broker configs that subsystems read at runtime. Times are in ms, sizes in bytes.
    #[derive(Clone, Debug, PartialEq)]
    pub struct BrokerConfig from Layers<'_> {
        /// The default partition count of a new topic.
        num_partitions: i32 = "num.partitions";
        /// The default replication factor of a new topic. If it is unset (`None`), the factor depends on the cluster's
        /// size.
        default_replication_factor: Option<i16> = "default.replication.factor", if_set;
        /// The default minimum ISR size; `None` if it is not set explicitly.
        min_insync_replicas: Option<i32> = "min.insync.replicas", if_set;
        auto_create_topics_enable: bool = "auto.create.topics.enable";
        delete_topic_enable: bool = "delete.topic.enable";
        /// The static rules together with the dynamic ones.
        topic_rules: TopicRules = "topic.rules", topic_rules;
        message_max_bytes: i32 = "message.max.bytes";
        /// The maximum size of a Fetch response.
        fetch_max_bytes: i32 = "fetch.max.bytes", |from, name| {
            let all = maximum(from, "connections.memory.bytes").or(memory(from).bytes(Budget::Connections));
            let fitting = all.map_or(usize::MAX, |bytes| (bytes / FETCH_RESPONSES).max(FETCH_BYTES_MIN));
            chosen_or(from, name, fitting.min(from.get(name))) as i32
        };
        fetch_session_slots: usize = "max.incremental.fetch.session.cache.slots";
        /// The maximum number of partitions in a DescribeTopicPartitions response.
        max_request_partitions: usize = "max.request.partition.size.limit";
        /// The maximum size of a request frame.
        socket_request_max_bytes: usize = "socket.request.max.bytes", |from, _| limited::request_bytes_max(from);
        /// The largest batch that a request can carry, if the memory limit has lowered the requests.
        limited_batch_bytes: Option<usize> = "socket.request.max.bytes", |from, _| limited::batch_bytes_max(from);
        /// `None` uses the OS default.
        socket_send_buffer_bytes: Option<usize> = "socket.send.buffer.bytes", socket_buffer;
        /// The socket receive buffer size, or `None` for the OS default.
        socket_receive_buffer_bytes: Option<usize> = "socket.receive.buffer.bytes", socket_buffer;
        /// The TCP listen backlog; 1024 if it is not set.
        socket_listen_backlog_size: i32 = "socket.listen.backlog.size",
            |from, name| if_set(from, name).unwrap_or(LISTEN_BACKLOG);
        max_connections: usize = "max.connections";
        max_connections_per_ip: usize = "max.connections.per.ip";
        /// Maps a host name or address to its connection limit.
        max_connections_per_ip_overrides: BTreeMap<String, usize> = "max.connections.per.ip.overrides",
            |from, name| parse_counts(from.text(name).unwrap_or_default());
        /// The broker-wide limit on new connections per second.
        max_connection_creation_rate: usize = "max.connection.creation.rate";
        /// The per-listener overrides of `max.connections`, by listener name.
        max_connections_by_listener: BTreeMap<String, usize> = "max.connections", by_listener;
        /// The per-listener overrides, by listener name.
        max_connection_creation_rate_by_listener: BTreeMap<String, usize> = "max.connection.creation.rate", by_listener;
        quota_window_num: u64 = "quota.window.num";
        quota_window_size_seconds: u64 = "quota.window.size.seconds";
        controller_quota_window_num: u64 = "controller.quota.window.num";
        controller_quota_window_size_seconds: u64 = "controller.quota.window.size.seconds";
        /// The idle time after which a connection is closed; `None` means never.
        connections_max_idle_ms: Option<u64> = "connections.max.idle.ms",
            |from, name| from.get::<i64>(name).try_into().ok();
        queued_max_requests: usize = "queued.max.requests";
        /// The timeout of requests to the controller.
        request_timeout_ms: u64 = "request.timeout.ms";
        log_retention_check_interval_ms: u64 = "log.retention.check.interval.ms";
        /// The rate at which the scrubber checks closed segments for corruption; 0 disables it.
        log_scrub_bytes_per_second: u64 = "log.scrub.bytes.per.second";
        /// How much page cache the replicas that no consumer reads may use in total, or `None` for no limit.
        log_unread_cache_bytes: Option<u64> = "log.unread.cache.bytes",
            |from, name| from.get::<i64>(name).try_into().ok();
        /// The smallest `segment.bytes` that a topic may have.
        log_segment_bytes_min: i32 = "log.segment.bytes.min";
        remote_fetch_max_wait_ms: i64 = "remote.fetch.max.wait.ms";
        remote_list_offsets_timeout_ms: i64 = "remote.list.offsets.request.timeout.ms";
        remote_copier_threads: usize = "remote.log.manager.copier.thread.pool.size";
        remote_copy_bytes_per_second: u64 = "remote.log.manager.copy.max.bytes.per.second";
        remote_fetch_bytes_per_second: u64 = "remote.log.manager.fetch.max.bytes.per.second";
        remote_task_interval_ms: u64 = "remote.log.manager.task.interval.ms";
        remote_retry_backoff_ms: u64 = "remote.log.manager.task.retry.backoff.ms";
        remote_retry_backoff_max_ms: u64 = "remote.log.manager.task.retry.backoff.max.ms";
        remote_upload_interval_max_ms: u64 = "remote.log.segment.max.upload.interval.ms";
        remote_reader_cache_bytes: usize = "remote.log.reader.cache.bytes", |from, name| {
            let fitting = memory(from).cap(Budget::RemoteChunks, from.get(name));
            chosen_or(from, name, fitting).max(REMOTE_CACHE_BYTES_MIN)
        };
        remote_reader_pending_max: usize = "remote.log.reader.max.pending.tasks";
        remote_reader_threads: usize = "remote.log.reader.threads";
        log_cleaner_enable: bool = "log.cleaner.enable";
        /// The number of logs that are compacted at the same time.
        log_cleaner_threads: usize = "log.cleaner.threads";
        log_cleaner_backoff_ms: u64 = "log.cleaner.backoff.ms";
        /// The size of the dedupe buffer, in total for all cleaner threads.
        log_cleaner_dedupe_buffer_bytes: usize = "log.cleaner.dedupe.buffer.size",
            |from, name| limited::key_map_bytes_max(memory(from)).min(from.get(name));
        /// The maximum fill ratio of the dedupe buffer; 1 means full.
        log_cleaner_dedupe_buffer_load_factor: f64 = "log.cleaner.io.buffer.load.factor";
        /// The size of the I/O buffers, in total for all cleaner threads.
        log_cleaner_io_buffer_bytes: usize = "log.cleaner.io.buffer.size", buffer_bytes;
        /// The I/O rate limit, in total for all cleaner threads.
        log_cleaner_io_bytes_per_second: f64 = "log.cleaner.io.max.bytes.per.second";
        log_flush_scheduler_interval_ms: u64 = "log.flush.scheduler.interval.ms";
        log_flush_offset_checkpoint_interval_ms: u64 = "log.flush.offset.checkpoint.interval.ms";
        log_flush_start_offset_checkpoint_interval_ms: u64 = "log.flush.start.offset.checkpoint.interval.ms";
        replica_high_watermark_checkpoint_interval_ms: u64 = "replica.high.watermark.checkpoint.interval.ms";
        /// The high watermark checkpoint interval, or `None` if it is not set explicitly.
        replica_high_watermark_checkpoint_interval_set_ms: Option<u64> =
            "replica.high.watermark.checkpoint.interval.ms", if_set;
        /// The delay before the first round of retention, flushes and checkpoints.
        log_initial_task_delay_ms: u64 = "log.initial.task.delay.ms";
        /// The paths of the cordoned log directories, as written in the config.
        cordoned_log_dirs: Vec<String> = "cordoned.log.dirs", list;
        /// The throttle for moves between log directories, or `None` for no limit.
        replica_alter_log_dirs_bytes_per_second: Option<u64> = "replica.alter.log.dirs.io.max.bytes.per.second",
            if_set;
        /// -1 derives it from the size of the disk.
        log_dir_reserved_bytes: i64 = "log.dir.reserved.bytes";
        max_producer_ids: u64 = "max.producer.ids";
        /// The same, or `None` if it is not set explicitly.
        max_producer_ids_set: Option<usize> = "max.producer.ids", if_set;
        memory: Memory = "memory.limit.bytes", |from, _| memory(from);
        /// `None` stands for no limit.
        max_replicas: Option<usize> = "max.replicas", |from, name| match if_set::<i64>(from, name) {
            Some(set) => set.try_into().ok(),
            None => memory(from).limit().map(|limit| limit / 100 * REPLICAS_PERCENT / BrokerConfig::REPLICA_BYTES),
        };
        /// The fixed maxima of budgets. `None` lets a budget borrow from the pool, and `usize::MAX` is no limit.
        max_replicas_set: Option<usize> = "max.replicas", maximum;
        group_memory_bytes: Option<usize> = "group.coordinator.memory.bytes", maximum;
        transaction_memory_bytes: Option<usize> = "transaction.coordinator.memory.bytes", maximum;
        connection_memory_bytes: Option<usize> = "connections.memory.bytes", maximum;
        num_recovery_threads_per_data_dir: usize = "num.recovery.threads.per.data.dir";
        producer_id_expiration_ms: i64 = "producer.id.expiration.ms";
        producer_id_expiration_check_interval_ms: u64 = "producer.id.expiration.check.interval.ms";
        transactional_id_expiration_ms: i64 = "transactional.id.expiration.ms";
        transactional_id_expiration_check_interval_ms: u64 = "transaction.remove.expired.transaction.cleanup.interval.ms";
        transaction_timeout_check_interval_ms: u64 = "transaction.abort.timed.out.transaction.cleanup.interval.ms";
        transaction_partition_verification_enable: bool = "transaction.partition.verification.enable";
        add_partitions_to_txn_retry_backoff_max_ms: u64 = "add.partitions.to.txn.retry.backoff.max.ms";
        transaction_max_timeout_ms: i32 = "transaction.max.timeout.ms";
        replica_lag_time_max_ms: u64 = "replica.lag.time.max.ms";
        auto_leader_rebalance_enable: bool = "auto.leader.rebalance.enable";
        leader_imbalance_check_interval_ms: u64 = "leader.imbalance.check.interval.seconds",
            |from, name| from.get::<u64>(name).saturating_mul(1_000);
        /// `None` if it is not set.
        balancer_enable: Option<bool> = "confluent.balancer.enable", if_set;
        balancer_interval_ms: u64 = "balancer.interval.ms";
        balancer_moves_per_broker_max: usize = "balancer.max.moves.per.broker";
        balancer_disk_load_max: f64 = "confluent.balancer.disk.max.load";
        balancer_excluded_topics: Vec<String> = "confluent.balancer.exclude.topic.names", list;
        balancer_excluded_prefixes: Vec<String> = "confluent.balancer.exclude.topic.prefixes", list;
        balancer_emptied_brokers: Vec<String> = "balancer.emptied.brokers", list;
        balancer_maintenance_brokers: Vec<String> = "balancer.maintenance.brokers", list;
        /// `None` means never.
        balancer_heal_after_ms: Option<u64> = "confluent.balancer.heal.broker.failure.threshold.ms",
            |from, name| from.get::<i64>(name).try_into().ok();
        /// Whether it is `ANY_UNEVEN_LOAD`.
        balancer_balances_any_load: bool = "confluent.balancer.heal.uneven.load.trigger",
            |from, name| from.get::<String>(name).trim().eq_ignore_ascii_case("ANY_UNEVEN_LOAD");
        /// `None` means no limit.
        balancer_bytes_per_second: Option<u64> = "confluent.balancer.throttle.bytes.per.second",
            |from, name| Some(from.get::<u64>(name)).filter(|rate| *rate > 0);
        broker_heartbeat_interval_ms: u64 = "broker.heartbeat.interval.ms";
        broker_session_timeout_ms: u64 = "broker.session.timeout.ms";
        log_dir_failure_timeout_ms: u64 = "log.dir.failure.timeout.ms";
        disk_hang_timeout_ms: u64 = "disk.hang.timeout.ms";
        initial_broker_registration_timeout_ms: u64 = "initial.broker.registration.timeout.ms";
        /// The initial registration timeout, or `None` if it is not set explicitly.
        initial_broker_registration_timeout_set_ms: Option<u64> = "initial.broker.registration.timeout.ms", if_set;
        controlled_shutdown_enable: bool = "controlled.shutdown.enable";
        /// The leader's replication throttle in bytes per second, or `None` for no limit.
        leader_replication_throttled_rate: Option<u64> = "leader.replication.throttled.rate", if_set;
        /// The follower's replication throttle in bytes per second, or `None` for no limit.
        follower_replication_throttled_rate: Option<u64> = "follower.replication.throttled.rate", if_set;
        /// Whether the leader directs consumers to a replica in their own rack.
        selects_replica_by_rack: bool = "replica.selector.class",
            |from, name| from.text(name).map(str::trim) == Some(RACK_AWARE_SELECTOR);
        /// The maximum wait of a follower's fetch; never negative.
        replica_fetch_wait_max_ms: i32 = "replica.fetch.wait.max.ms", |from, name| from.get::<i32>(name).max(0);
        /// The size limit per partition of a follower's fetch.
        replica_fetch_max_bytes: i32 = "replica.fetch.max.bytes", |from, name| buffer_bytes(from, name) as i32;
        /// The size limit of a follower's whole fetch response.
        replica_fetch_response_max_bytes: i32 = "replica.fetch.response.max.bytes",
            |from, name| buffer_bytes(from, name) as i32;
        replica_fetch_backoff_ms: u64 = "replica.fetch.backoff.ms";
        replica_socket_timeout_ms: u64 = "replica.socket.timeout.ms";
        /// The replica socket timeout, or `None` if it is not set explicitly.
        replica_socket_timeout_set_ms: Option<u64> = "replica.socket.timeout.ms", if_set;
        /// The connection setup timeout, or `None` if it is not set explicitly.
        socket_connection_setup_timeout_set_ms: Option<u64> = "socket.connection.setup.timeout.ms", if_set;
        /// The socket receive buffer size for replica fetches. `None` uses the OS default.
        replica_socket_receive_buffer_bytes: Option<usize> = "replica.socket.receive.buffer.bytes", socket_buffer;
        metadata_snapshot_bytes: u64 = "metadata.log.max.record.bytes.between.snapshots", |from, name| {
            let fitting = memory(from).cap_count(Budget::MetadataLog, RETAINED_SNAPSHOT_INTERVALS, from.get(name));
            chosen_or(from, name, fitting) as u64
        };
        /// 0 disables time-based snapshots.
        metadata_snapshot_interval_ms: u64 = "metadata.log.max.snapshot.interval.ms";
        metadata_log_segment_bytes: i32 = "metadata.log.segment.bytes";
        group_initial_rebalance_delay_ms: i32 = "group.initial.rebalance.delay.ms";
        group_min_session_timeout_ms: i32 = "group.min.session.timeout.ms";
        group_max_session_timeout_ms: i32 = "group.max.session.timeout.ms";
        group_max_size: usize = "group.max.size";
        group_coordinator_rebalance_protocols: Vec<String> = "group.coordinator.rebalance.protocols", list;
        group_consumer_session_timeout_ms: i32 = "group.consumer.session.timeout.ms";
        group_consumer_heartbeat_interval_ms: i32 = "group.consumer.heartbeat.interval.ms";
        group_consumer_assignment_interval_ms: i32 = "group.consumer.assignment.interval.ms";
        group_consumer_max_size: usize = "group.consumer.max.size";
        /// The server-side assignors for consumer groups. The first is the default.
        group_consumer_assignors: Vec<String> = "group.consumer.assignors", list;
        /// The migration policy's name as configured, in upper or lower case.
        group_consumer_migration_policy: String = "group.consumer.migration.policy",
            |from, name| from.text(name).unwrap_or_default().to_owned();
        group_consumer_regex_refresh_interval_ms: i32 = "group.consumer.regex.refresh.interval.ms";
        group_streams_session_timeout_ms: i32 = "group.streams.session.timeout.ms";
        group_streams_heartbeat_interval_ms: i32 = "group.streams.heartbeat.interval.ms";
        group_streams_assignment_interval_ms: i32 = "group.streams.assignment.interval.ms";
        group_streams_initial_rebalance_delay_ms: i32 = "group.streams.initial.rebalance.delay.ms";
        group_streams_num_standby_replicas: i32 = "group.streams.num.standby.replicas";
        group_streams_max_size: usize = "group.streams.max.size";
        group_streams_acceptable_recovery_lag: i64 = "group.streams.acceptable.recovery.lag";
        group_streams_task_offset_interval_ms: i32 = "group.streams.task.offset.interval.ms";
        group_streams_rack_aware_assignment_tags: Vec<String> = "group.streams.rack.aware.assignment.tags", list;
        group_share_session_timeout_ms: i32 = "group.share.session.timeout.ms";
        group_share_heartbeat_interval_ms: i32 = "group.share.heartbeat.interval.ms";
        group_share_assignment_interval_ms: i32 = "group.share.assignment.interval.ms";
        group_share_initialize_retry_interval_ms: u64 = "group.share.initialize.retry.interval.ms";
        group_share_max_size: usize = "group.share.max.size";
        group_share_max_share_sessions: usize = "group.share.max.share.sessions";
        /// Whether it defaults to `earliest`.
        share_groups_start_earliest: bool = "share.auto.offset.reset", |from, _| from.server.share_groups_start_earliest;
        group_share_delivery_count_limit: i16 = "group.share.delivery.count.limit";
        group_share_partition_max_record_locks: usize = "group.share.partition.max.record.locks";
        group_share_record_lock_duration_ms: i32 = "group.share.record.lock.duration.ms";
        share_state_topic_compression_codec: usize = "share.coordinator.state.topic.compression.codec";
        share_state_topic_min_isr: i32 = "share.coordinator.state.topic.min.isr";
        share_state_topic_num_partitions: i32 = "share.coordinator.state.topic.num.partitions";
        share_state_topic_prune_interval_ms: u64 = "share.coordinator.state.topic.prune.interval.ms";
        share_state_topic_replication_factor: i16 = "share.coordinator.state.topic.replication.factor";
        share_state_topic_segment_bytes: i32 = "share.coordinator.state.topic.segment.bytes";
        share_write_timeout_ms: u64 = "share.coordinator.write.timeout.ms";
        dead_letter_auto_create_topics: bool = "errors.deadletterqueue.auto.create.topics.enable";
        dead_letter_topic_prefix: String = "errors.deadletterqueue.topic.name.prefix",
            |from, name| from.text(name).unwrap_or_default().trim().to_owned();
        offset_metadata_max_bytes: usize = "offset.metadata.max.bytes";
        offsets_commit_timeout_ms: i32 = "offsets.commit.timeout.ms";
        /// The retention of committed offsets, converted from minutes to ms.
        offsets_retention_ms: i64 = "offsets.retention.minutes",
            |from, name| from.get::<i64>(name).saturating_mul(60_000);
        /// Whether that retention is set explicitly.
        is_offsets_retention_set: bool = "offsets.retention.minutes",
            |from, name| from.set_text(name).is_some();
        offsets_retention_check_interval_ms: i64 = "offsets.retention.check.interval.ms";
        /// Kafka's id of the codec.
        offsets_topic_compression_codec: usize = "offsets.topic.compression.codec";
        offsets_topic_num_partitions: i32 = "offsets.topic.num.partitions";
        offsets_topic_replication_factor: i16 = "offsets.topic.replication.factor";
        offsets_topic_segment_bytes: i32 = "offsets.topic.segment.bytes";
        transaction_state_log_min_isr: i32 = "transaction.state.log.min.isr";
        transaction_state_log_segment_bytes: i32 = "transaction.state.log.segment.bytes";
        transaction_state_log_num_partitions: i32 = "transaction.state.log.num.partitions";
        transaction_state_log_replication_factor: i16 = "transaction.state.log.replication.factor";
    }
}

/// The default listen backlog. A burst of clients fills Kafka's default of 50 within a millisecond, and each further
/// connection waits a second for the OS to retry.
pub const LISTEN_BACKLOG: i32 = 1024;

impl BrokerConfig {
    /// The memory of a replica in use, with its metadata.
    pub const REPLICA_BYTES: usize = 10 << 10;

    /// The settings in force on a broker with these layers.
    pub fn resolve(layers: Layers<'_>) -> BrokerConfig {
        Self::read(layers)
    }
}

fn if_set<T: Typed>(layers: Layers<'_>, name: &str) -> Option<T> {
    layers.set_text(name).map(|_| layers.get(name))
}

fn topic_rules(layers: Layers<'_>, name: &str) -> TopicRules {
    let [of_node, of_cluster] = [layers.server.given(), layers.cluster_default]
        .map(|layer| layer.get(name).map(AsRef::as_ref));
    TopicRules::new(of_node, of_cluster)
}

/// The maximum that is set. -1 becomes `usize::MAX`.
fn maximum(layers: Layers<'_>, name: &str) -> Option<usize> {
    if_set::<i64>(layers, name).map(|set| set.try_into().unwrap_or(usize::MAX))
}

fn list(layers: Layers<'_>, name: &str) -> Vec<String> {
    split_list(layers.text(name).unwrap_or_default())
}

/// A socket buffer size, if it is set explicitly. Kafka's default is ignored, because it would disable the OS's buffer
/// autotuning and reduce throughput.
fn socket_buffer(layers: Layers<'_>, name: &str) -> Option<usize> {
    if_set::<i64>(layers, name)?.try_into().ok()
}

/// Parses `host:count,host:count`. Validation has already rejected malformed pairs.
fn parse_counts(text: &str) -> BTreeMap<String, usize> {
    text.split(',')
        .filter_map(|pair| {
            let (host, count) = pair.trim().rsplit_once(':')?;
            Some((host.trim().to_owned(), count.trim().parse().ok()?))
        })
        .collect()
}

fn by_listener(from: Layers<'_>, name: &str) -> BTreeMap<String, usize> {
    let own = |listener: &str| from.listener(listener).own(name)?.parse().ok();
    from.server
        .listeners
        .iter()
        .filter_map(|one| Some((one.name.clone(), own(&one.name)?)))
        .collect()
}
