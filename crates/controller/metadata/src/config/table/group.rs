//! Configs of one consumer, share or streams group.

use headwater_settings::config::Check::*;
use headwater_settings::configs;

configs! {
    ROWS =
    Int "consumer.assignment.interval.ms" = "1000", AtLeast(0), Medium, ClusterWide, Works:
        "The least time between two new assignments of a consumer group.";
    Boolean "consumer.assignor.offload.enable" = "true", Any, Medium, ClusterWide, Inapplicable, internal:
        "Whether Kafka computes assignments on background threads; Headwater's workers do it.";
    Int "consumer.heartbeat.interval.ms" = "5000", AtLeast(1), Medium, ClusterWide, Works:
        "How often members of a consumer group report.";
    Int "consumer.session.timeout.ms" = "45000", AtLeast(1), Medium, ClusterWide, Works:
        "A consumer-group member that is silent this long is taken out.";
    Boolean "errors.deadletterqueue.copy.record.enable" = "false", Any,
        Medium, ClusterWide, Works:
        "Copy a record's key and value into its dead letter. Otherwise the letter has only headers.";
    String "errors.deadletterqueue.topic.name" = "", Any, Medium, ClusterWide, Works:
        "The topic for the records that a share group rejects, or that reach the delivery limit (KIP-1191).";
    Int "share.assignment.interval.ms" = "1000", AtLeast(0), Medium, ClusterWide, Works:
        "The least time between two new assignments of a share group.";
    Boolean "share.assignor.offload.enable" = "true", Any, Medium, ClusterWide, Inapplicable, internal:
        "Whether Kafka computes assignments on background threads; Headwater's workers do it.";
    String "share.auto.offset.reset" = "latest", ShareOffsetReset, Medium, ClusterWide, Works:
        "Where a share group begins: `latest`, `earliest`, or `by_duration:` with how far back.";
    Int "share.delivery.count.limit" = "5", AtLeast(2), Medium, ClusterWide, Works:
        "How often a share group is given the same record at most.";
    Int "share.heartbeat.interval.ms" = "5000", AtLeast(1), Medium, ClusterWide, Works:
        "How often members of a share group report.";
    String "share.isolation.level" = "read_uncommitted",
        OneOf(&["read_committed", "read_uncommitted"]),
        Medium, ClusterWide, Works:
        "Whether a share group sees records of open and aborted transactions.";
    Int "share.partition.max.record.locks" = "2000", AtLeast(100), Medium, ClusterWide, Works:
        "How many records of a partition a share group may hold at a time.";
    Int "share.record.lock.duration.ms" = "30000", AtLeast(1000), Medium, ClusterWide, Works:
        "How long a share group's member may hold a record.";
    Boolean "share.renew.acknowledge.enable" = "true", Any, Medium, ClusterWide, Works:
        "Whether members may hold on to a record by renewing.";
    Int "share.session.timeout.ms" = "45000", AtLeast(1), Medium, ClusterWide, Works:
        "A share-group member that is silent this long is taken out.";
    Long "streams.acceptable.recovery.lag" = "10000", AtLeast(0), Medium, ClusterWide, Works, internal:
        "How many offsets a member's state may be behind and still count as caught up.";
    Int "streams.assignment.interval.ms" = "1000", AtLeast(0), Medium, ClusterWide, Works:
        "The least time between two new assignments of a streams group.";
    String "streams.assignor.name" = null, Any, Medium, ClusterWide, Works:
        "The assignor of a streams group. Only `sticky` exists.";
    Boolean "streams.assignor.offload.enable" = "true", Any, Medium, ClusterWide, Inapplicable, internal:
        "Whether Kafka computes assignments on background threads; Headwater's workers do it.";
    Int "streams.heartbeat.interval.ms" = "5000", AtLeast(1), Medium, ClusterWide, Works:
        "How often members of a streams group report.";
    Int "streams.initial.rebalance.delay.ms" = "3000", AtLeast(0), Medium, ClusterWide, Works:
        "How long an empty streams group waits for more members before it begins.";
    Int "streams.num.standby.replicas" = "0", AtLeast(0), Medium, ClusterWide, Works:
        "Copies of each streams task that stand by.";
    Int "streams.num.warmup.replicas" = "2", AtLeast(0), Medium, ClusterWide, Inapplicable, internal:
        "Copies of tasks that warm up before a move. The `sticky` assignor makes none, as in Kafka.";
    List "streams.rack.aware.assignment.tags" = "", Any, Low, ClusterWide, Works:
        "The client tags that each member of a streams group should have, for the placement of standby copies.";
    Int "streams.session.timeout.ms" = "45000", AtLeast(1), Medium, ClusterWide, Works:
        "A streams-group member that is silent this long is taken out.";
    Int "streams.task.offset.interval.ms" = "60000", AtLeast(1), Medium, ClusterWide, Works, internal:
        "How often members of a streams group report the offsets of their tasks.";
}
