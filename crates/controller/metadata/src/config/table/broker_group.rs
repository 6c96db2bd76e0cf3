//! Broker configs: all group types and their internal topics.

use headwater_settings::config::Check::*;
use headwater_settings::configs;

configs! {
    ROWS =
    Boolean "errors.deadletterqueue.auto.create.topics.enable" = "false", Any,
        Medium, ClusterWide, Works:
        "Create the dead letter topic of a share group if it is missing (KIP-1191).";
    String "errors.deadletterqueue.topic.name.prefix" = "dlq.", Any, Medium, ClusterWide, Works:
        "The names of dead letter topics must begin with this. Empty allows any name.";
    Int "group.consumer.assignment.interval.ms" = "1000", AtLeast(0), Medium, ClusterWide, Works:
        "The least time between two new assignments of a consumer group.";
    Boolean "group.consumer.assignor.offload.enable" = "true", Any, Medium, ClusterWide, Inapplicable, internal:
        "Whether Kafka computes assignments on background threads; Headwater's workers do it.";
    List "group.consumer.assignors" = "uniform,range", NonEmptyList, Medium, ReadOnly, Works:
        "How partitions may be dealt out in consumer groups; the first is the default.";
    Int "group.consumer.heartbeat.interval.ms" = "5000", AtLeast(1), Medium, ReadOnly, Works:
        "How often members of a consumer group report.";
    Int "group.consumer.max.assignment.interval.ms" = "15000", AtLeast(0), Medium, ReadOnly, Works:
        "The longest assignment interval that a group may set.";
    Int "group.consumer.max.heartbeat.interval.ms" = "15000", AtLeast(1), Medium, ReadOnly, Works:
        "The longest heartbeat interval that a group may set.";
    Int "group.consumer.max.session.timeout.ms" = "60000", AtLeast(1), Medium, ReadOnly, Works:
        "The longest session timeout that a group may set.";
    Int "group.consumer.max.size" = "2147483647", AtLeast(1), Medium, ReadOnly, Works:
        "Members of a consumer group at most.";
    String "group.consumer.migration.policy" = "bidirectional",
        OneOfAnyCase(&["DISABLED", "DOWNGRADE", "UPGRADE", "BIDIRECTIONAL"]),
        Medium, ReadOnly, Works:
        "Whether groups move between the classic and the consumer protocol while running.";
    Int "group.consumer.min.assignment.interval.ms" = "0", AtLeast(0), Medium, ReadOnly, Works:
        "The shortest assignment interval that a group may set.";
    Int "group.consumer.min.heartbeat.interval.ms" = "5000", AtLeast(1), Medium, ReadOnly, Works:
        "The shortest heartbeat interval that a group may set.";
    Int "group.consumer.min.session.timeout.ms" = "45000", AtLeast(1), Medium, ReadOnly, Works:
        "The shortest session timeout that a group may set.";
    Int "group.consumer.regex.refresh.interval.ms" = "600000", AtLeast(10000),
        Medium, ReadOnly, Works, internal:
        "How often topic patterns of groups are matched again.";
    Int "group.consumer.session.timeout.ms" = "45000", AtLeast(1), Medium, ReadOnly, Works:
        "A consumer-group member that is silent this long is taken out.";
    Int "group.coordinator.append.linger.ms" = "-1", AtLeast(-1), Medium, ReadOnly, Inapplicable:
        "How long a coordinator waits for more to write at once; Headwater's syncs gather by themselves.";
    Int "group.coordinator.background.threads" = "2", AtLeast(1), High, ReadOnly, Inapplicable:
        "Threads for heavy work of coordinators; Headwater's workers do it.";
    Int "group.coordinator.cached.buffer.max.bytes" = "1048588", AtLeast(524288),
        Medium, ClusterWide, Inapplicable:
        "Buffers that Kafka's coordinators keep.";
    List "group.coordinator.rebalance.protocols" = "classic,consumer,streams",
        AtLeastOneOf(&["consumer", "classic", "share", "streams"]),
        Medium, ReadOnly, Works:
        "Which kinds of groups are served.";
    Int "group.coordinator.threads" = "4", AtLeast(1), High, ReadOnly, Inapplicable:
        "Threads of coordinators; Headwater's workers do it.";
    Int "group.initial.rebalance.delay.ms" = "3000", Any, Medium, ReadOnly, Works:
        "How long a new group waits for more members before it begins.";
    Int "group.max.session.timeout.ms" = "1800000", Any, Medium, ReadOnly, Works:
        "The longest session timeout that a classic member may ask for.";
    Int "group.max.size" = "2147483647", AtLeast(1), Medium, ReadOnly, Works:
        "Members of a classic group at most.";
    Int "group.min.session.timeout.ms" = "6000", Any, Medium, ReadOnly, Works:
        "The shortest session timeout that a classic member may ask for.";
    Int "group.share.assignment.interval.ms" = "1000", AtLeast(0), Medium, ClusterWide, Works:
        "The least time between two new assignments of a share group.";
    Boolean "group.share.assignor.offload.enable" = "true", Any, Medium, ClusterWide, Inapplicable, internal:
        "Whether Kafka computes assignments on background threads; Headwater's workers do it.";
    List "group.share.assignors" = "simple", NonEmptyList, Medium, ReadOnly, Works:
        "The assignor of share groups. Headwater always uses `simple`.";
    Int "group.share.delivery.count.limit" = "5", Between(2, 10), Medium, ReadOnly, Works:
        "How often a share group is given the same record at most.";
    String "group.share.dlq.manager.class.name" = "org.apache.kafka.server.share.dlq.DefaultShareGroupDLQManager",
        OneOf(&["org.apache.kafka.server.share.dlq.DefaultShareGroupDLQManager"]),
        Medium, ReadOnly, Works, internal:
        "The Java class that writes dead letters. Kafka's default is built in, and others are refused.";
    Int "group.share.heartbeat.interval.ms" = "5000", AtLeast(1), Medium, ReadOnly, Works:
        "How often members of a share group report.";
    Int "group.share.initialize.retry.interval.ms" = "30000", AtLeast(1),
        Low, ReadOnly, Works, internal:
        "Pause before the state of a share group is set up again.";
    Int "group.share.max.assignment.interval.ms" = "15000", AtLeast(0), Medium, ReadOnly, Works:
        "The longest assignment interval that a group may set.";
    Int "group.share.max.delivery.count.limit" = "10", Between(5, 25), Medium, ReadOnly, Works:
        "The highest delivery count that a group may set.";
    Int "group.share.max.heartbeat.interval.ms" = "15000", AtLeast(1), Medium, ReadOnly, Works:
        "The longest heartbeat interval that a group may set.";
    Int "group.share.max.partition.max.record.locks" = "4000", Between(2000, 10000),
        Medium, ReadOnly, Works:
        "The most records to hold that a group may set.";
    Int "group.share.max.record.lock.duration.ms" = "60000", Between(30000, 3600000),
        Medium, ReadOnly, Works:
        "The longest hold that a group may set.";
    Int "group.share.max.session.timeout.ms" = "60000", AtLeast(1), Medium, ReadOnly, Works:
        "The longest session timeout that a group may set.";
    Int "group.share.max.share.sessions" = "2000", AtLeast(1), Medium, ReadOnly, Works:
        "Share sessions of a broker at most.";
    Int "group.share.max.size" = "200", Between(1, 1000), Medium, ReadOnly, Works:
        "Members of a share group at most.";
    Int "group.share.min.assignment.interval.ms" = "0", AtLeast(0), Medium, ReadOnly, Works:
        "The shortest assignment interval that a group may set.";
    Int "group.share.min.delivery.count.limit" = "2", Between(2, 5), Medium, ReadOnly, Works:
        "The lowest delivery count that a group may set.";
    Int "group.share.min.heartbeat.interval.ms" = "5000", AtLeast(1), Medium, ReadOnly, Works:
        "The shortest heartbeat interval that a group may set.";
    Int "group.share.min.partition.max.record.locks" = "100", Between(100, 2000),
        Medium, ReadOnly, Works:
        "The fewest records to hold that a group may set.";
    Int "group.share.min.record.lock.duration.ms" = "15000", Between(1000, 30000),
        Medium, ReadOnly, Works:
        "The shortest hold that a group may set.";
    Int "group.share.min.session.timeout.ms" = "45000", AtLeast(1), Medium, ReadOnly, Works:
        "The shortest session timeout that a group may set.";
    Int "group.share.partition.max.record.locks" = "2000", Between(100, 10000),
        Medium, ReadOnly, Works:
        "How many records of a partition a share group may hold at a time.";
    String "group.share.persister.class.name" = "org.apache.kafka.server.share.persister.DefaultStatePersister",
        Any,
        Medium, ReadOnly, Inapplicable, internal:
        "A Java class.";
    Int "group.share.record.lock.duration.ms" = "30000", Between(1000, 3600000),
        Medium, ReadOnly, Works:
        "How long a share group's member may hold a record.";
    Int "group.share.session.timeout.ms" = "45000", AtLeast(1), Medium, ReadOnly, Works:
        "A share-group member that is silent this long is taken out.";
    Long "group.streams.acceptable.recovery.lag" = "10000", AtLeast(0), Medium, ReadOnly, Works, internal:
        "How many offsets a member's state may be behind and still count as caught up.";
    Int "group.streams.assignment.interval.ms" = "1000", AtLeast(0), Medium, ClusterWide, Works:
        "The least time between two new assignments of a streams group.";
    Boolean "group.streams.assignor.offload.enable" = "true", Any, Medium, ClusterWide, Inapplicable, internal:
        "Whether Kafka computes assignments on background threads; Headwater's workers do it.";
    List "group.streams.assignors" = "sticky",
        AtLeastOneOf(&["sticky", "org.apache.kafka.coordinator.group.streams.assignor.StickyTaskAssignor"]),
        Medium, ReadOnly, Works:
        "The assignors of streams groups. `sticky` is built in, and other Java classes are refused.";
    Int "group.streams.heartbeat.interval.ms" = "5000", AtLeast(1), Medium, ReadOnly, Works:
        "How often members of a streams group report.";
    Int "group.streams.initial.rebalance.delay.ms" = "3000", AtLeast(0), Medium, ReadOnly, Works:
        "How long an empty streams group waits for more members before it begins.";
    Int "group.streams.max.assignment.interval.ms" = "15000", AtLeast(0), Medium, ReadOnly, Works:
        "The longest assignment interval that a group may set.";
    Int "group.streams.max.heartbeat.interval.ms" = "15000", AtLeast(1), Medium, ReadOnly, Works:
        "The longest heartbeat interval that a group may set.";
    Int "group.streams.max.session.timeout.ms" = "60000", AtLeast(1), Medium, ReadOnly, Works:
        "The longest session timeout that a group may set.";
    Int "group.streams.max.size" = "2147483647", AtLeast(1), Medium, ReadOnly, Works:
        "Members of a streams group at most.";
    Int "group.streams.max.standby.replicas" = "2", AtLeast(0), Medium, ReadOnly, Works:
        "The most standby copies that a group may set.";
    Int "group.streams.max.warmup.replicas" = "20", AtLeast(0), Medium, ReadOnly, Works, internal:
        "The most warm-up copies that a group may set.";
    Int "group.streams.min.assignment.interval.ms" = "0", AtLeast(0), Medium, ReadOnly, Works:
        "The shortest assignment interval that a group may set.";
    Int "group.streams.min.heartbeat.interval.ms" = "5000", AtLeast(1), Medium, ReadOnly, Works:
        "The shortest heartbeat interval that a group may set.";
    Int "group.streams.min.session.timeout.ms" = "45000", AtLeast(1), Medium, ReadOnly, Works:
        "The shortest session timeout that a group may set.";
    Int "group.streams.min.task.offset.interval.ms" = "15000", AtLeast(1), Medium, ReadOnly, Works, internal:
        "The shortest interval of task offsets that a group may set.";
    Int "group.streams.num.standby.replicas" = "0", AtLeast(0), Medium, ReadOnly, Works:
        "Copies of each streams task that stand by.";
    Int "group.streams.num.warmup.replicas" = "2", AtLeast(0), Medium, ReadOnly, Inapplicable, internal:
        "Copies of tasks that warm up before a move. The `sticky` assignor makes none, as in Kafka.";
    List "group.streams.rack.aware.assignment.tags" = "", Any, Low, ReadOnly, Works:
        "The client tags that each member of a streams group should have, for the placement of standby copies.";
    Int "group.streams.session.timeout.ms" = "45000", AtLeast(1), Medium, ReadOnly, Works:
        "A streams-group member that is silent this long is taken out.";
    Int "group.streams.task.offset.interval.ms" = "60000", AtLeast(1), Medium, ReadOnly, Works, internal:
        "How often members of a streams group report the offsets of their tasks.";
    Class "group.streams.topology.description.plugin.class" = null, Any, Medium, ReadOnly, Inapplicable:
        "A Java class that stores descriptions of topologies. A broker with one does not start.";
    Int "offset.metadata.max.bytes" = "4096", Any, High, ReadOnly, Works:
        "The longest note that a committed offset may carry.";
    Int "offsets.commit.timeout.ms" = "5000", AtLeast(1), High, ReadOnly, Works:
        "How long a commit waits until it is durable.";
    Int "offsets.load.buffer.size" = "5242880", AtLeast(1), High, ReadOnly, Inapplicable:
        "Batch size when Kafka loads committed offsets.";
    Long "offsets.retention.check.interval.ms" = "600000", AtLeast(1), High, ReadOnly, Works:
        "How often stale committed offsets are looked for.";
    Int "offsets.retention.minutes" = "10080", AtLeast(1), High, ReadOnly, Works:
        "How long the offsets of an empty group are kept. If it is not set, an offset also stays until its partition's retention has passed it.";
    Int "offsets.topic.compression.codec" = "0", Any, High, ReadOnly, Works:
        "How the offsets topic is stored: 0 plain, 1 gzip, 2 snappy, 3 lz4, 4 zstd.";
    Int "offsets.topic.num.partitions" = "50", AtLeast(1), High, ReadOnly, Works:
        "Partitions of the offsets topic; fixed once it exists.";
    Short "offsets.topic.replication.factor" = "3", AtLeast(1), High, ReadOnly, Works:
        "Replicas of the offsets topic; as many as there are nodes where those are fewer.";
    Int "offsets.topic.segment.bytes" = "104857600", AtLeast(1), High, ReadOnly, Works:
        "Segment size of the offsets topic.";
    Int "share.coordinator.append.linger.ms" = "-1", AtLeast(-1), Medium, ReadOnly, Inapplicable:
        "How long a share coordinator waits for more to write at once; -1 adapts to the load.";
    Int "share.coordinator.cached.buffer.max.bytes" = "1048588", AtLeast(524288),
        Medium, ClusterWide, Inapplicable:
        "Buffers that Kafka's share coordinators keep.";
    Int "share.coordinator.cold.partition.snapshot.interval.ms" = "300000", AtLeast(1),
        Low, ReadOnly, Inapplicable, internal:
        "Headwater rewrites quiet share partitions when it shortens the share-state topic.";
    Int "share.coordinator.load.buffer.size" = "5242880", AtLeast(1), High, ReadOnly, Inapplicable:
        "Batch size when Kafka loads share state.";
    Int "share.coordinator.snapshot.update.records.per.snapshot" = "500", Between(0, 500),
        Medium, ReadOnly, Inapplicable:
        "Changes of share state between two snapshots. Headwater writes only snapshots.";
    Int "share.coordinator.state.topic.compression.codec" = "0", Any, High, ReadOnly, Works:
        "How the share-state topic is stored, by number as for the offsets topic.";
    Short "share.coordinator.state.topic.min.isr" = "2", AtLeast(1), High, ReadOnly, Works:
        "`min.insync.replicas` of the share-state topic.";
    Int "share.coordinator.state.topic.num.partitions" = "50", AtLeast(1), High, ReadOnly, Works:
        "Partitions of the share-state topic; fixed once it exists.";
    Int "share.coordinator.state.topic.prune.interval.ms" = "300000", AtLeast(1),
        Low, ReadOnly, Works, internal:
        "How often the share-state topic is shortened.";
    Short "share.coordinator.state.topic.replication.factor" = "3", AtLeast(1),
        High, ReadOnly, Works:
        "Replicas of the share-state topic.";
    Int "share.coordinator.state.topic.segment.bytes" = "104857600", AtLeast(1),
        High, ReadOnly, Works:
        "Segment size of the share-state topic.";
    Int "share.coordinator.threads" = "1", AtLeast(1), Medium, ReadOnly, Inapplicable:
        "Threads of share coordinators; Headwater's workers do it.";
    Int "share.coordinator.write.timeout.ms" = "5000", AtLeast(1), High, ReadOnly, Works:
        "How long a write of share state waits for its replicas.";
    Int "share.fetch.purgatory.purge.interval.requests" = "1000", Any,
        Medium, ReadOnly, Inapplicable:
        "Housekeeping of Kafka's lists of waiting requests; Headwater's need none.";
}
