//! Converts the table of configs into the settings of the node's components.

use headwater_log::internal::BatchMemory;
use headwater_log::{
    CompressionChoice, LogConfig, RecordValidation as LogValidation,
    TimestampType as LogTimestampType,
};
use headwater_metadata::config::{
    BrokerConfig, CompressionType, ConfigSource, DescribedConfig,
    Durability as ConfiguredDurability, Layers, Mirroring, RecordValidation, ServerConfig,
    TimestampType, TopicConfig, describe_topic,
};
use headwater_metadata::image::{
    ConfigResource, Configs, Image, MIN_IN_SYNC_UNSET, TopicImage, default_min_in_sync,
};
use headwater_replication::Durability;
use headwater_settings::topic_rules::TopicRules;
use headwater_tier::{CopyLag, Retention};
use headwater_types::BrokerId;
use headwater_types::topics::DELETION_PROTECTION;
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;

/// An empty config map, used for a resource without overrides.
static NONE: Configs = Configs::new();

/// Returns this broker's config layers: its static config, and the dynamic cluster-wide and per-broker configs from the
/// image.
pub(crate) fn layers<'a>(server: &'a ServerConfig, image: &'a Image, me: BrokerId) -> Layers<'a> {
    let set = |resource: &ConfigResource| image.configs(resource).map_or(&NONE, |set| &**set);
    Layers {
        server,
        cluster_default: set(&ConfigResource::all_brokers()),
        broker: set(&ConfigResource::broker(me)),
    }
}

/// A topic's effective configuration.
pub(crate) fn topic_config(
    server: &ServerConfig,
    image: &Image,
    me: BrokerId,
    topic: &TopicImage,
) -> Arc<TopicConfig> {
    let layers = layers(server, image, me);
    let mut config = TopicConfig::resolve(layers, &topic.configs);
    if !topic.configs.contains_key(MIN_IN_SYNC) && layers.set_text(MIN_IN_SYNC).is_none() {
        config.min_insync_replicas = MIN_IN_SYNC_UNSET.into();
    }
    config.mirroring = crate::replication::mirrors::mode_of(image, &topic.name);
    config.is_frozen = image.mirror_topic(&topic.name).is_some_and(|entry| entry.is_frozen());
    config.cuts = image.cuts(topic.id).cloned().unwrap_or_default();
    config.tier = image.tier_topic(topic.id).cloned();
    // Never compact a tiered topic, even if the cluster's default `cleanup.policy` has changed to `compact` since
    // tiering began.
    config.cleanup_policy.compact &= config.tier.is_none();
    // A mirror sets `retention.ms` on each copy, and a Streams application on the changelog of each window store. No user
    // has asked for event time there, and it would delete a backfill or the state that a backfill has built.
    let is_changelog = config.cleanup_policy.compact && topic.name.ends_with("-changelog");
    config.retention_by_timestamp &= config.mirroring == Mirroring::No && !is_changelog;
    config.retention_by_timestamp &= !config.retention_from_arrival;
    Arc::new(config)
}

/// The config whose default depends on the topic's replication factor.
const MIN_IN_SYNC: &str = "min.insync.replicas";

/// Every config of a topic with the given replica count, as reported to clients.
pub(crate) fn described_topic(
    layers: Layers<'_>,
    rules: &TopicRules,
    name: &str,
    configs: &Configs,
    replicas: usize,
) -> Vec<DescribedConfig> {
    let mut described = describe_topic(layers, configs);
    if rules.is_protected(name, configs)
        && let Some(config) = described.iter_mut().find(|one| one.name == DELETION_PROTECTION)
    {
        config.value = Some(true.to_string());
    }
    let minimum = described.iter_mut().find(|config| config.name == MIN_IN_SYNC);
    if let Some(config) = minimum.filter(|config| config.source == ConfigSource::Default) {
        config.value = Some(default_min_in_sync(replicas).to_string());
        for synonym in &mut config.synonyms {
            synonym.value.clone_from(&config.value);
        }
    }
    described
}

/// The network limits that the shell enforces.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NetworkSettings {
    /// `socket.request.max.bytes`: the largest frame.
    pub request_bytes_max: usize,
    /// `connections.max.idle.ms`.
    pub idle_max_ms: u64,
    /// `max.connections`.
    pub connections_max: usize,
    /// `listener.name.NAME.max.connections`, by listener name.
    pub connections_max_by_listener: BTreeMap<String, usize>,
    /// `max.connections.per.ip`.
    pub connections_per_ip_max: usize,
    /// `max.connections.per.ip.overrides`: the connection limit per IP address. Overrides that use a host name are not
    /// included.
    pub connections_per_ip_overrides: BTreeMap<IpAddr, usize>,
    /// `max.connection.creation.rate`, per second.
    pub connection_creation_rate: usize,
    /// `socket.send.buffer.bytes`, if it is set.
    pub send_buffer_bytes: Option<usize>,
    /// `socket.receive.buffer.bytes`, if it is set.
    pub receive_buffer_bytes: Option<usize>,
}

impl NetworkSettings {
    pub(crate) fn of(settings: &BrokerConfig) -> Self {
        Self {
            request_bytes_max: settings.socket_request_max_bytes,
            idle_max_ms: settings.connections_max_idle_ms.unwrap_or(u64::MAX),
            connections_max: settings.max_connections,
            connections_max_by_listener: settings.max_connections_by_listener.clone(),
            connections_per_ip_max: settings.max_connections_per_ip,
            // Keep only the overrides for IP addresses, because only the shell can resolve host names.
            connections_per_ip_overrides: settings
                .max_connections_per_ip_overrides
                .iter()
                .filter_map(|(host, count)| Some((host.parse().ok()?, *count)))
                .collect(),
            connection_creation_rate: settings.max_connection_creation_rate,
            send_buffer_bytes: settings.socket_send_buffer_bytes,
            receive_buffer_bytes: settings.socket_receive_buffer_bytes,
        }
    }
}

/// The topic's durability mode, which decides whether records must be fsynced before they count as committed.
pub(crate) fn durability(config: &TopicConfig) -> Durability {
    match config.durability {
        ConfiguredDurability::Fsync => Durability::Fsync,
        ConfiguredDurability::Replicated => Durability::Replicated,
    }
}

/// The value of `local.retention.ms` or `local.retention.bytes` that means "use the total retention limit".
const AS_TOTAL: i64 = -2;

/// Returns a tiered topic's retention limits: first the total retention, then the local retention.
pub(crate) fn retentions(config: &TopicConfig) -> (Retention, Retention) {
    let limit = |value: i64| u64::try_from(value).ok();
    let total = |value| limit(value).filter(|_| config.cleanup_policy.delete);
    let total = Retention { ms: total(config.retention_ms), bytes: total(config.retention_bytes) };
    let local = |value, total| if value == AS_TOTAL { total } else { limit(value) };
    let ms = local(config.local_retention_ms, total.ms);
    (total, Retention { ms, bytes: local(config.local_retention_bytes, total.bytes) })
}

/// The delay of a tiered topic's uploads. It never exceeds the local retention, which removes only uploaded segments.
pub(crate) fn copy_lag(config: &TopicConfig) -> CopyLag {
    let (_, local) = retentions(config);
    let within =
        |lag: i64, kept: Option<u64>| u64::try_from(lag).ok().into_iter().chain(kept).min();
    CopyLag {
        ms: within(config.remote_copy_lag_ms, local.ms),
        bytes: within(config.remote_copy_lag_bytes, local.bytes),
    }
}

/// The settings of a topic's logs. Retention is off for a tiered log, because its log start may advance only when the
/// tiered storage manifest allows it.
pub(crate) fn log_config(
    config: &TopicConfig,
    producer_id_expiration_ms: i64,
    batch_memory: BatchMemory,
) -> LogConfig {
    LogConfig {
        segment_bytes: unsigned(config.segment_bytes),
        segment_ms: segment_ms(config),
        segment_jitter_ms: config.segment_jitter_ms,
        segment_index_bytes: unsigned(config.segment_index_bytes),
        index_interval_bytes: unsigned(config.index_interval_bytes),
        retention_ms: u64::try_from(config.retention_ms).ok().filter(|_| config.tier.is_none()),
        retention_by_timestamp: config.retention_by_timestamp,
        retention_bytes: u64::try_from(config.retention_bytes)
            .ok()
            .filter(|_| config.tier.is_none()),
        flush_messages: u64::try_from(config.flush_messages).unwrap_or(u64::MAX),
        flush_ms: u64::try_from(config.flush_ms).unwrap_or(u64::MAX),
        max_message_bytes: unsigned(config.max_message_bytes),
        max_decompressed_message_bytes: unsigned(config.max_decompressed_message_bytes),
        batch_memory,
        timestamp_type: match config.message_timestamp_type {
            TimestampType::CreateTime => LogTimestampType::CreateTime,
            TimestampType::LogAppendTime => LogTimestampType::LogAppendTime,
        },
        timestamp_before_max_ms: config.message_timestamp_before_max_ms,
        timestamp_after_max_ms: config.message_timestamp_after_max_ms,
        compression: match config.compression_type {
            CompressionType::Producer => CompressionChoice::Producer,
            CompressionType::Uncompressed => CompressionChoice::Uncompressed,
            CompressionType::Gzip => CompressionChoice::Gzip(config.compression_gzip_level),
            CompressionType::Snappy => CompressionChoice::Snappy,
            CompressionType::Lz4 => CompressionChoice::Lz4(config.compression_lz4_level),
            CompressionType::Zstd => CompressionChoice::Zstd(config.compression_zstd_level),
        },
        preallocate: config.preallocate,
        cleanup_delete: config.cleanup_policy.delete,
        cleanup_compact: config.cleanup_policy.compact,
        delete_retention_ms: u64::try_from(config.delete_retention_ms).unwrap_or(0),
        min_compaction_lag_ms: u64::try_from(config.min_compaction_lag_ms).unwrap_or(0),
        max_compaction_lag_ms: u64::try_from(config.max_compaction_lag_ms).unwrap_or(0),
        file_delete_delay_ms: u64::try_from(config.file_delete_delay_ms).unwrap_or(0),
        producer_id_expiration_ms: u64::try_from(producer_id_expiration_ms).unwrap_or(u64::MAX),
        record_validation: match config.record_validation {
            RecordValidation::Header => LogValidation::Header,
            RecordValidation::Full => LogValidation::Full,
        },
        journaled: durability(config) == Durability::Fsync,
    }
}

/// The effective `segment.ms`. For a compacted topic it is capped at `max.compaction.lag.ms`, because records in the
/// active segment cannot be compacted.
fn segment_ms(config: &TopicConfig) -> i64 {
    match config.cleanup_policy.compact {
        true => config.segment_ms.min(config.max_compaction_lag_ms),
        false => config.segment_ms,
    }
}

fn unsigned(value: i32) -> u32 {
    u32::try_from(value).unwrap_or(0)
}
