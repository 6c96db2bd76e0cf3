//! Broker configs: replicas, their fetchers and leaders.

use headwater_settings::config::Check::*;
use headwater_settings::configs;

configs! {
    ROWS =
    Int "alter.log.dirs.replication.quota.window.num" = "11", AtLeast(1), Low, ReadOnly, Inapplicable:
        "Samples over which moves between directories are throttled; Headwater keeps none.";
    Int "alter.log.dirs.replication.quota.window.size.seconds" = "1", AtLeast(1),
        Low, ReadOnly, Inapplicable:
        "Length of such a sample.";
    Boolean "auto.leader.rebalance.enable" = "true", Any, High, ReadOnly, Works:
        "Whether a broker that has returned leads the partitions again whose first replica it has.";
    Int "default.replication.factor" = "1", Any, Medium, ReadOnly, Works:
        "Replicas of a topic created without a number; not set, a topic gets as many as there are \
         nodes, up to 3.";
    Long "follower.replication.throttled.rate" = null, AtLeast(0),
        Medium, ClusterWide, Works, internal:
        "Bytes a second that throttled replicas catch up with. Replicas in sync do not count.";
    Long "leader.imbalance.check.interval.seconds" = "300", AtLeast(1), High, ReadOnly, Works:
        "How often a broker looks for such partitions.";
    Long "leader.replication.throttled.rate" = null, AtLeast(0),
        Medium, ClusterWide, Works, internal:
        "Bytes a second that throttled replicas are served with. Replicas in sync do not count.";
    Int "min.insync.replicas" = "1", AtLeast(1), High, ClusterWide, Works:
        "Default of the topic config; one number for the whole cluster. A cluster of three or more \
         nodes begins with 2 unless it is set.";
    Int "num.replica.alter.log.dirs.threads" = null, Any, High, ReadOnly, Inapplicable:
        "Threads for moves between directories; Headwater's few I/O threads do them.";
    Int "num.replica.fetchers" = "1", AtLeast(1), High, ClusterWide, Inapplicable:
        "Threads that fetch from a leader; Headwater has one for each leader.";
    Long "replica.alter.log.dirs.io.max.bytes.per.second" = null, AtLeast(0),
        Medium, ClusterWide, Works, internal:
        "Bytes a second that moves between directories take.";
    Int "replica.fetch.backoff.ms" = "1000", AtLeast(0), Medium, ReadOnly, Works:
        "The longest pause after a failed fetch from a leader. Pauses begin at 20 ms and double.";
    Int "replica.fetch.max.bytes" = "1048576", AtLeast(0), Medium, ReadOnly, Works:
        "The most that a follower fetches of one partition at once.";
    Int "replica.fetch.min.bytes" = "1", Any, High, ReadOnly, Inapplicable:
        "Kafka's leader collects so much for a follower; Headwater's answers at each append.";
    Int "replica.fetch.response.max.bytes" = "10485760", AtLeast(0), Medium, ReadOnly, Works:
        "The most that a follower fetches at once.";
    Int "replica.fetch.wait.max.ms" = "500", Any, High, ReadOnly, Works:
        "How long a follower's fetch waits for data; at most a third of `broker.session.timeout.ms`.";
    Long "replica.high.watermark.checkpoint.interval.ms" = "5000", Any, High, ReadOnly, Works:
        "How often high watermarks are written down. If this is not set, they are written with the \
         other checkpoints.";
    Long "replica.lag.time.max.ms" = "30000", Any, High, ReadOnly, Works:
        "A follower that has not caught up for this long is not in sync.";
    String "replica.selector.class" = null, Any, Medium, ReadOnly, Works:
        "With `org.apache.kafka.common.replica.RackAwareReplicaSelector` a consumer reads from an \
         in-sync replica in its `client.rack`. With any other value it reads from the leader.";
    Int "replica.socket.receive.buffer.bytes" = "65536", Any, High, ReadOnly, Works:
        "The receive buffer of connections to leaders. If this is not set or -1, the system tunes it.";
    Int "replica.socket.timeout.ms" = "30000", Any, High, ReadOnly, Works:
        "How long a follower waits for an answer that is due, before it connects again; 10 s if this \
         is not set, and at least 1 s.";
    Int "replication.quota.window.num" = "11", AtLeast(1), Low, ReadOnly, Inapplicable:
        "Samples over which replication is throttled; Headwater keeps none.";
    Int "replication.quota.window.size.seconds" = "1", AtLeast(1), Low, ReadOnly, Inapplicable:
        "Length of such a sample.";
    Boolean "unclean.leader.election.enable" = "false", Any, High, ClusterWide, Works:
        "Default of the topic config.";
    Long "unclean.leader.election.interval.ms" = "300000", AtLeast(1),
        Medium, ReadOnly, Inapplicable, internal:
        "Kafka looks for leaderless partitions so often; Headwater elects as soon as it may.";
}
