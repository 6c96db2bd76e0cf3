//! The effective configs of one topic, as typed values.
//!
//! [`TopicConfig::resolve`] is the only constructor. It uses the topic's override, else the corresponding broker config
//! (for `retention.ms`: `log.retention.ms`, `log.retention.minutes` or `log.retention.hours`), else the default.

use super::layers::{Layers, Overrides, default_value};
use super::table::ConfigTable;
use super::typed::{Source, Typed, typed_config};
use crate::extension::{TierTopic, TopicCuts};
use headwater_settings::config::Value;
use headwater_types::LeaderEpoch;
use std::sync::Arc;

/// `cleanup.policy`: how old data is removed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CleanupPolicy {
    /// Compaction removes a key's older records.
    pub compact: bool,
    /// Old segments are deleted by age and size.
    pub delete: bool,
}

/// `compression.type`: the codec with which the broker stores batches.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum CompressionType {
    /// Batches keep the producer's compression.
    #[default]
    Producer,
    /// Without compression.
    Uncompressed,
    /// gzip.
    Gzip,
    /// Snappy compression.
    Snappy,
    /// lz4.
    Lz4,
    /// zstd.
    Zstd,
}

/// `message.timestamp.type`: whether the producer or the broker sets a record's timestamp.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum TimestampType {
    /// The producer sets the timestamp.
    #[default]
    CreateTime,
    /// The broker sets the timestamp when it appends the record.
    LogAppendTime,
}

/// The `durability` config, which decides when a write with `acks=all` is acknowledged.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Durability {
    /// The write is acknowledged once every in-sync replica has fsynced the records.
    #[default]
    Fsync,
    /// Once every in-sync replica has the records, in memory or on disk. This is Kafka's behaviour.
    Replicated,
}

/// `record.validation`: how thoroughly produced batches are checked.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum RecordValidation {
    /// Checks only the lengths, the CRC and the consistency of the batch header.
    Header,
    /// Checks the batch header and also every record, as Apache Kafka does.
    #[default]
    Full,
}

/// `confluent.value.subject.name.strategy`: how serializers name the subject of a schema.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum SubjectNameStrategy {
    /// `TOPIC-key` or `TOPIC-value`.
    #[default]
    TopicName,
    /// The subject is the fully qualified name of the schema's record type.
    RecordName,
    /// The topic name, a hyphen, and the fully qualified record name.
    TopicRecordName,
}

/// Whether a topic mirrors a topic of another cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mirroring {
    /// The topic has never been mirrored.
    No,
    /// The topic is being mirrored, and accepts only batches from the source cluster.
    ReadOnly,
    /// Mirroring has stopped, and the topic now accepts writes.
    Stopped {
        /// The leader epoch at which the topic began to accept writes.
        epoch: LeaderEpoch,
        /// Producer ids below this bound may have been assigned by both this cluster and the source cluster.
        early_ids_end: i64,
    },
}

typed_config! {
    /// The effective configs of one topic. Times are in ms, and sizes in bytes.
    #[derive(Clone, Debug, PartialEq)]
    pub struct TopicConfig from Finder<'_> {
        /// If the policy includes neither `delete` nor `compact`, data is kept forever.
        cleanup_policy: CleanupPolicy = "cleanup.policy", cleanup_policy;
        compression_type: CompressionType = "compression.type", compression_type;
        /// The gzip compression level, or -1 for the codec's default.
        compression_gzip_level: i32 = "compression.gzip.level";
        compression_lz4_level: i32 = "compression.lz4.level";
        compression_zstd_level: i32 = "compression.zstd.level";
        key_schema_validation: bool = "confluent.key.schema.validation";
        key_subject_name_strategy: SubjectNameStrategy = "confluent.key.subject.name.strategy", strategy;
        value_schema_validation: bool = "confluent.value.schema.validation";
        value_subject_name_strategy: SubjectNameStrategy = "confluent.value.subject.name.strategy", strategy;
        /// How long a tombstone stays readable.
        delete_retention_ms: i64 = "delete.retention.ms";
        accepts_dead_letters: bool = "errors.deadletterqueue.group.enable";
        file_delete_delay_ms: i64 = "file.delete.delay.ms";
        flush_messages: i64 = "flush.messages";
        flush_ms: i64 = "flush.ms";
        follower_replication_throttled_replicas: Vec<String> = "follower.replication.throttled.replicas";
        index_interval_bytes: i32 = "index.interval.bytes";
        leader_replication_throttled_replicas: Vec<String> = "leader.replication.throttled.replicas";
        /// The size limit for the log on local disk. -2 means the same value as `retention.bytes`.
        local_retention_bytes: i64 = "local.retention.bytes";
        /// How long a tiered topic keeps segments on the local disk. -2 means the same value as `retention.ms`.
        local_retention_ms: i64 = "local.retention.ms";
        max_compaction_lag_ms: i64 = "max.compaction.lag.ms";
        /// The largest record in a compressed batch, without its length field.
        max_decompressed_message_bytes: i32 = "max.decompressed.message.bytes";
        /// The largest batch, as stored, with its 12 bytes of log overhead.
        max_message_bytes: i32 = "max.message.bytes";
        /// How far a record's timestamp may be ahead of the broker's clock.
        message_timestamp_after_max_ms: i64 = "message.timestamp.after.max.ms";
        /// How far a record's timestamp may be behind the broker's clock.
        message_timestamp_before_max_ms: i64 = "message.timestamp.before.max.ms";
        message_timestamp_type: TimestampType = "message.timestamp.type", message_timestamp_type;
        /// The uncompacted fraction of a log, from 0 to 1, that makes it eligible for compaction.
        min_cleanable_dirty_ratio: f64 = "min.cleanable.dirty.ratio";
        min_compaction_lag_ms: i64 = "min.compaction.lag.ms";
        min_insync_replicas: i32 = "min.insync.replicas";
        preallocate: bool = "preallocate";
        /// -1 means the same value as the local size limit.
        remote_copy_lag_bytes: i64 = "remote.copy.lag.bytes";
        /// -1 means the same value as the local retention time.
        remote_copy_lag_ms: i64 = "remote.copy.lag.ms";
        remote_log_copy_disable: bool = "remote.log.copy.disable";
        remote_log_delete_on_disable: bool = "remote.log.delete.on.disable";
        remote_storage_enable: bool = "remote.storage.enable";
        /// The size limit for retention, or -1 for no limit.
        retention_bytes: i64 = "retention.bytes";
        /// The retention time, or -1 for no time limit.
        retention_ms: i64 = "retention.ms";
        /// Whether retention counts from the records' timestamps alone, and not from their arrival too. Only the topic's
        /// own limit in `retention.ms` asks for that.
        retention_by_timestamp: bool = "retention.ms", is_own_limit;
        /// Whether the topic overrules that.
        retention_from_arrival: bool = "headwater.retention.from.arrival";
        /// The maximum segment size: `internal.segment.bytes` if that is set, otherwise `segment.bytes`.
        segment_bytes: i32 = "segment.bytes", segment_bytes;
        segment_index_bytes: i32 = "segment.index.bytes";
        segment_jitter_ms: i64 = "segment.jitter.ms";
        segment_ms: i64 = "segment.ms";
        unclean_leader_election_enable: bool = "unclean.leader.election.enable";
        durability: Durability = "durability", durability;
        record_validation: RecordValidation = "record.validation", record_validation;
        /// Whether the topic is mirrored. This is not a real config: the node sets it from the metadata image, so that
        /// it changes together with the configs.
        mirroring: Mirroring = "mirroring", not_mirrored;
        /// Whether a mirror checks that this local topic is unused. This is not a real config either.
        is_frozen: bool = "frozen", |_, _| false;
        /// The topic's recorded cuts. This is not a real config either.
        cuts: TopicCuts = "cuts", |_, _| TopicCuts::default();
        /// The topic's tiered storage state. This is not a real config: the node sets it if the topic is tiered.
        tier: Option<Arc<TierTopic>> = "tier", |_, _| None;
    }
}

/// A broker config that supplies a topic config's default, and the factor that converts it to the topic config's unit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct BrokerSynonym {
    pub name: &'static str,
    pub factor: i64,
}

const fn same(name: &'static str) -> BrokerSynonym {
    BrokerSynonym { name, factor: 1 }
}

const MINUTE_MS: i64 = 60_000;
const HOUR_MS: i64 = 3_600_000;

const RETENTION: &[BrokerSynonym] = &[
    same("log.retention.ms"),
    BrokerSynonym { name: "log.retention.minutes", factor: MINUTE_MS },
    BrokerSynonym { name: "log.retention.hours", factor: HOUR_MS },
];
const ROLL: &[BrokerSynonym] =
    &[same("log.roll.ms"), BrokerSynonym { name: "log.roll.hours", factor: HOUR_MS }];
const JITTER: &[BrokerSynonym] =
    &[same("log.roll.jitter.ms"), BrokerSynonym { name: "log.roll.jitter.hours", factor: HOUR_MS }];
const FLUSH: &[BrokerSynonym] =
    &[same("log.flush.interval.ms"), same("log.flush.scheduler.interval.ms")];

/// The broker configs that supply a topic config's default. The first one that is set wins. Empty if there is no
/// broker-wide default.
pub(super) fn broker_names(topic_config: &str) -> &'static [BrokerSynonym] {
    match topic_config {
        "cleanup.policy" => const { &[same("log.cleanup.policy")] },
        "compression.gzip.level" => const { &[same("compression.gzip.level")] },
        "compression.lz4.level" => const { &[same("compression.lz4.level")] },
        "compression.type" => const { &[same("compression.type")] },
        "compression.zstd.level" => const { &[same("compression.zstd.level")] },
        "delete.retention.ms" => const { &[same("log.cleaner.delete.retention.ms")] },
        "durability" => const { &[same("durability")] },
        "file.delete.delay.ms" => const { &[same("log.segment.delete.delay.ms")] },
        "flush.messages" => const { &[same("log.flush.interval.messages")] },
        "flush.ms" => FLUSH,
        "index.interval.bytes" => const { &[same("log.index.interval.bytes")] },
        "local.retention.bytes" => const { &[same("log.local.retention.bytes")] },
        "local.retention.ms" => const { &[same("log.local.retention.ms")] },
        "max.compaction.lag.ms" => const { &[same("log.cleaner.max.compaction.lag.ms")] },
        "max.decompressed.message.bytes" => const { &[same("max.decompressed.message.bytes")] },
        "max.message.bytes" => const { &[same("message.max.bytes")] },
        "message.timestamp.after.max.ms" => const { &[same("log.message.timestamp.after.max.ms")] },
        "message.timestamp.before.max.ms" => {
            const { &[same("log.message.timestamp.before.max.ms")] }
        }
        "message.timestamp.type" => const { &[same("log.message.timestamp.type")] },
        "min.cleanable.dirty.ratio" => const { &[same("log.cleaner.min.cleanable.ratio")] },
        "min.compaction.lag.ms" => const { &[same("log.cleaner.min.compaction.lag.ms")] },
        "min.insync.replicas" => const { &[same("min.insync.replicas")] },
        "preallocate" => const { &[same("log.preallocate")] },
        "record.validation" => const { &[same("record.validation")] },
        "remote.copy.lag.bytes" => const { &[same("log.remote.copy.lag.bytes")] },
        "remote.copy.lag.ms" => const { &[same("log.remote.copy.lag.ms")] },
        "retention.bytes" => const { &[same("log.retention.bytes")] },
        "retention.ms" => RETENTION,
        "segment.bytes" => const { &[same("log.segment.bytes")] },
        "segment.index.bytes" => const { &[same("log.index.size.max.bytes")] },
        "segment.jitter.ms" => JITTER,
        "segment.ms" => ROLL,
        "unclean.leader.election.enable" => const { &[same("unclean.leader.election.enable")] },
        _ => &[],
    }
}

/// Looks up a topic's config values: first its overrides, then the broker's configs, then the defaults.
#[derive(Clone, Copy)]
struct Finder<'a> {
    layers: Layers<'a>,
    overrides: &'a Overrides,
}

impl Source for Finder<'_> {
    fn find(&self, name: &str) -> Option<Value> {
        let spec = ConfigTable::get().topic(name)?;
        self.overrides
            .get(name)
            .and_then(|text| spec.parse(text).ok())
            .or_else(|| inherited(self.layers, name))
            .or_else(|| default_value(spec))
    }
}

/// The value that a topic config inherits from the broker's layers.
pub(super) fn inherited(layers: Layers<'_>, topic_config: &str) -> Option<Value> {
    let names = broker_names(topic_config);
    names.iter().find_map(|broker| match layers.value(broker.name)? {
        // A negative time means "never" in any unit, so map it to -1 instead of scaling it.
        Value::Int(n) if broker.factor > 1 && n < 0 => Some(Value::Int(-1)),
        Value::Int(n) => Some(Value::Int(n.saturating_mul(broker.factor))),
        other => Some(other),
    })
}

impl TopicConfig {
    /// The effective configs of a topic with these overrides.
    pub fn resolve(layers: Layers<'_>, overrides: &Overrides) -> TopicConfig {
        Self::read(Finder { layers, overrides })
    }
}

fn cleanup_policy(from: Finder<'_>, name: &str) -> CleanupPolicy {
    let policies: Vec<String> = from.get(name);
    let has = |wanted| policies.iter().any(|policy| policy.eq_ignore_ascii_case(wanted));
    CleanupPolicy { compact: has("compact"), delete: has("delete") }
}

fn is_own_limit(from: Finder<'_>, name: &str) -> bool {
    from.overrides.contains_key(name) && from.get::<i64>(name) >= 0
}

fn not_mirrored(_: Finder<'_>, _: &str) -> Mirroring {
    Mirroring::No
}

fn segment_bytes(from: Finder<'_>, name: &str) -> i32 {
    from.find("internal.segment.bytes").and_then(i32::from_value).unwrap_or_else(|| from.get(name))
}

fn compression_type(from: Finder<'_>, name: &str) -> CompressionType {
    match from.get::<String>(name).as_str() {
        "uncompressed" => CompressionType::Uncompressed,
        "gzip" => CompressionType::Gzip,
        "snappy" => CompressionType::Snappy,
        "lz4" => CompressionType::Lz4,
        "zstd" => CompressionType::Zstd,
        _ => CompressionType::Producer,
    }
}

fn message_timestamp_type(from: Finder<'_>, name: &str) -> TimestampType {
    match from.get::<String>(name).as_str() {
        "LogAppendTime" => TimestampType::LogAppendTime,
        _ => TimestampType::CreateTime,
    }
}

fn durability(from: Finder<'_>, name: &str) -> Durability {
    match from.get::<String>(name).as_str() {
        "replicated" => Durability::Replicated,
        _ => Durability::Fsync,
    }
}

fn record_validation(from: Finder<'_>, name: &str) -> RecordValidation {
    match from.get::<String>(name).as_str() {
        "header" => RecordValidation::Header,
        _ => RecordValidation::Full,
    }
}

fn strategy(from: Finder<'_>, name: &str) -> SubjectNameStrategy {
    match from.get::<String>(name).rsplit('.').next() {
        Some("RecordNameStrategy") => SubjectNameStrategy::RecordName,
        Some("TopicRecordNameStrategy") => SubjectNameStrategy::TopicRecordName,
        _ => SubjectNameStrategy::TopicName,
    }
}
