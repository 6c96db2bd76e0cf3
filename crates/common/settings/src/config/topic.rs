//! The definitions of all topic-level configs.

use super::Check::*;
use crate::configs;

const STRATEGIES: &[&str] = &[
    "io.confluent.kafka.serializers.subject.TopicNameStrategy",
    "io.confluent.kafka.serializers.subject.RecordNameStrategy",
    "io.confluent.kafka.serializers.subject.TopicRecordNameStrategy",
];

configs! {
    TOPIC_CONFIGS =
    List "cleanup.policy" = "delete", SomeOf(&["compact", "delete"]), Medium, ClusterWide, Works:
        "The policy for old data: `delete` drops old segments, `compact` keeps the newest record \
         of each key; both may be combined, and an empty list keeps everything.";
    Int "compression.gzip.level" = "-1", GzipLevel, Medium, ClusterWide, Works:
        "How hard gzip tries, 1 to 9; -1 leaves it to the codec.";
    Int "compression.lz4.level" = "9", Between(1, 17), Medium, ClusterWide, Inapplicable:
        "How hard lz4 tries, 1 to 17. The broker always writes lz4 at its fastest.";
    String "compression.type" = "producer",
        OneOf(&["uncompressed", "zstd", "lz4", "snappy", "gzip", "producer"]),
        Medium, ClusterWide, Works:
        "How batches are stored: as the producer sent them, plain, or always with one codec.";
    Int "compression.zstd.level" = "3", Between(-131072, 22), Medium, ClusterWide, Works:
        "How hard zstd tries, -131072 to 22.";
    Boolean "confluent.key.schema.validation" = "false", Any, Medium, ClusterWide, Works, own:
        "Reject a record unless its key is null or names a schema that is registered for this topic.";
    String "confluent.key.subject.name.strategy" =
        "io.confluent.kafka.serializers.subject.TopicNameStrategy", OneOf(STRATEGIES),
        Medium, ClusterWide, Works, own:
        "The subjects under which a key's schema must be registered, as the producers' serializers \
         name them.";
    Boolean "confluent.value.schema.validation" = "false", Any, Medium, ClusterWide, Works, own:
        "Reject a record unless its value is null or names a schema that is registered for this topic.";
    String "confluent.value.subject.name.strategy" =
        "io.confluent.kafka.serializers.subject.TopicNameStrategy", OneOf(STRATEGIES),
        Medium, ClusterWide, Works, own:
        "The subjects under which a value's schema must be registered, as the producers' serializers \
         name them.";
    Long "delete.retention.ms" = "86400000", AtLeast(0), Medium, ClusterWide, Works:
        "How long a delete marker stays readable in a compacted topic.";
    Boolean "deletion.protection" = "false", Any, Medium, ClusterWide, Works, own:
        "Reject requests that delete the topic or its records. Retention and compaction go on. A rule \
         in `topic.rules` can protect the topic too. The services' own topics are protected by default.";
    String "durability" = "fsync", OneOf(&["fsync", "replicated"]), High, ClusterWide, Works, own:
        "When acks=all counts as done: `fsync` once every in-sync replica has the records on \
         stable storage, `replicated` once every in-sync replica has them in memory, as in Kafka.";
    Boolean "errors.deadletterqueue.group.enable" = "false", Any, Medium, ClusterWide, Works:
        "Let share groups use this topic for their dead letters (KIP-1191).";
    Long "file.delete.delay.ms" = "60000", AtLeast(0), Medium, ClusterWide, Works:
        "How long files of a deleted segment stay on disk, for readers that still hold them.";
    Long "flush.messages" = "9223372036854775807", AtLeast(1), Medium, ClusterWide, Works:
        "Force data to disk after this many records, beyond what `durability` demands.";
    Long "flush.ms" = "9223372036854775807", AtLeast(0), Medium, ClusterWide, Works:
        "Force data to disk after this time, beyond what `durability` demands.";
    List "follower.replication.throttled.replicas" = "", ThrottledReplicas,
        Medium, ClusterWide, Works:
        "Replicas whose catching up is throttled, as partition:broker pairs, or `*` for all.";
    Long "headwater.iceberg.history.ms" = "-1", AtLeast(-1), Low, ClusterWide, Works, own:
        "How long the Iceberg table keeps a replaced snapshot. A longer history makes each commit \
         larger. With -1 the table keeps its own, which is one hour for a new table.";
    Boolean "headwater.iceberg.mirrored" = "false", Any, Low, ClusterWide, Works, own:
        "A mirror sets it when it copies the other `headwater.iceberg.*` settings. The table then \
         waits until the topic takes writes.";
    String "headwater.iceberg.mode" = "disabled",
        OneOf(&["disabled", "key_value", "value_json", "value_schema_id_prefix"]),
        Medium, ClusterWide, Works, own:
        "A Connect worker with a catalog keeps the topic as an Iceberg table. `key_value` stores \
         the value as bytes. `value_json` takes the columns from plain JSON, and \
         `value_schema_id_prefix` from the value's schema in the registry.";
    String "headwater.iceberg.partition.spec" = "", Any, Medium, ClusterWide, Works, own:
        "The partitions of a new Iceberg table, such as `day(_kafka.timestamp)`. Without it the \
         table is unpartitioned.";
    Long "headwater.iceberg.retention.ms" = "-1", AtLeast(-1), Medium, ClusterWide, Works, own:
        "Rows of the Iceberg table are removed when their record's timestamp is this old; -1 keeps \
         them. It needs the built-in catalog, and a topic that is not compacted.";
    Long "headwater.iceberg.target.lag.ms" = "60000", AtLeast(1000), Medium, ClusterWide, Works, own:
        "How far the Iceberg table may be behind the topic. The sink commits twice in this time.";
    Boolean "headwater.retention.from.arrival" = "false", Any, Low, ClusterWide, Works, own:
        "The topic's own `retention.ms` also waits this long after the records' arrival, so it deletes no \
         backfill early. SQL sets it for the results of a window with RETENTION.";
    Int "index.interval.bytes" = "4096", AtLeast(0), Medium, ClusterWide, Works:
        "About how many bytes of records lie between two entries of the offset index.";
    Int "internal.segment.bytes" = null, Any, Medium, ClusterWide, Works, internal:
        "Segment size without the lower bound of `segment.bytes`; for tests.";
    List "leader.replication.throttled.replicas" = "", ThrottledReplicas,
        Medium, ClusterWide, Works:
        "Replicas whose serving to followers is throttled, as partition:broker pairs, or `*` for \
         all.";
    Long "local.retention.bytes" = "-2", AtLeast(-2), Medium, ClusterWide, Works:
        "With tiered storage: how much stays on local disk; -2 follows `retention.bytes`.";
    Long "local.retention.ms" = "-2", AtLeast(-2), Medium, ClusterWide, Works:
        "With tiered storage: how long data stays on local disk; -2 follows `retention.ms`.";
    Long "max.compaction.lag.ms" = "9223372036854775807", AtLeast(1), Medium, ClusterWide, Works:
        "A log in which a record has waited for so long is compacted, however little there is to do. \
         The newest records wait until more are written.";
    Int "max.decompressed.message.bytes" = "2147483639", Between(1, 2147483639), Medium, ClusterWide, Works:
        "The largest record in a compressed batch, after decompression. A larger one is rejected, and a \
         stored one stops compaction until the limit is raised.";
    Int "max.message.bytes" = "1048588", AtLeast(0), Medium, ClusterWide, Works:
        "The largest batch that is accepted, as it arrives and as it would be stored.";
    Long "message.timestamp.after.max.ms" = "3600000", AtLeast(0), Medium, ClusterWide, Works:
        "How far a record's timestamp may lie ahead of the broker's clock.";
    Long "message.timestamp.before.max.ms" = "9223372036854775807", AtLeast(0),
        Medium, ClusterWide, Works:
        "How far a record's timestamp may lie behind the broker's clock.";
    String "message.timestamp.type" = "CreateTime", OneOf(&["CreateTime", "LogAppendTime"]),
        Medium, ClusterWide, Works:
        "Whose time a record carries: that of the producer (`CreateTime`) or of the broker \
         (`LogAppendTime`).";
    Double "min.cleanable.dirty.ratio" = "0.5", Ratio(0.0, 1.0), Medium, ClusterWide, Works:
        "Compact once this share of the log is not yet compacted.";
    Long "min.compaction.lag.ms" = "0", AtLeast(0), Medium, ClusterWide, Works:
        "A record stays as it is for at least this time.";
    Int "min.insync.replicas" = "1", AtLeast(1), Medium, ClusterWide, Works:
        "With acks=all, refuse writes while fewer replicas than this are in sync.";
    Boolean "preallocate" = "false", Any, Medium, ClusterWide, Works:
        "Reserve the whole segment on disk when it is opened.";
    String "record.validation" = "full", OneOf(&["header", "full"]),
        Medium, ClusterWide, Works, own:
        "How closely the broker checks produced batches. `full` checks every record, as Kafka does. \
         `header` checks lengths, checksum and header: it costs less CPU, but stores batches that \
         no consumer can read if a producer sends them.";
    Long "remote.copy.lag.bytes" = "-1", AtLeast(-1), Medium, ClusterWide, Works:
        "With tiered storage: a delayed segment is uploaded once this many newer bytes follow it; -1 follows \
         `local.retention.bytes`, and 0 delays nothing.";
    Long "remote.copy.lag.ms" = "0", AtLeast(-1), Medium, ClusterWide, Works:
        "With tiered storage: a segment is uploaded this long after its last record arrived; -1 follows \
         `local.retention.ms`, and 0 delays nothing. Until then only the brokers have its records.";
    Boolean "remote.log.copy.disable" = "false", Any, Medium, ClusterWide, Works:
        "With tiered storage: copy nothing more to the remote tier.";
    Boolean "remote.log.delete.on.disable" = "false", Any, Medium, ClusterWide, Works:
        "Delete what lies in the remote tier when tiered storage is turned off for the topic.";
    Boolean "remote.storage.enable" = "false", Any, Medium, ClusterWide, Works:
        "Keep old segments in the remote tier.";
    Long "retention.bytes" = "-1", Any, Medium, ClusterWide, Works:
        "Delete the oldest segments beyond this size of a partition; -1 keeps everything.";
    Long "retention.ms" = "604800000", AtLeast(-1), Medium, ClusterWide, Works:
        "Delete segments whose newest record is older than this; -1 keeps everything. A topic's own value counts \
         from the records' timestamps. The brokers' value also waits this long after their arrival.";
    Int "segment.bytes" = "1073741824", Any, Medium, ClusterWide, Works:
        "Begin a new segment file at this size; not below `log.segment.bytes.min`.";
    Int "segment.index.bytes" = "10485760", AtLeast(4), Medium, ClusterWide, Works:
        "The most that a segment's index takes; it decides when a segment is full, too.";
    Long "segment.jitter.ms" = "0", AtLeast(0), Medium, ClusterWide, Works:
        "Take up to this much off `segment.ms`, at random, so that segments do not roll all at \
         once.";
    Long "segment.ms" = "604800000", AtLeast(1), Medium, ClusterWide, Works:
        "Begin a new segment file after this time even if the old one is not full.";
    Boolean "unclean.leader.election.enable" = "false", Any, Medium, ClusterWide, Works:
        "Whether a replica that is not in sync may lead when no other is left; records can be \
         lost.";
}
