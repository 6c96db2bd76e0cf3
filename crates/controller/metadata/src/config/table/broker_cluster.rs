//! Broker configs: identity, controllers, the metadata log.

use headwater_settings::config::Check::*;
use headwater_settings::configs;

configs! {
    ROWS =
    Int "broker.heartbeat.interval.ms" = "2000", Any, Medium, ReadOnly, Works:
        "How often a broker reports to the controller.";
    Int "broker.id" = "-1", Any, High, ReadOnly, Works:
        "An older name of `node.id`.";
    String "broker.rack" = null, Any, Medium, ReadOnly, Works:
        "Where the broker stands; replicas are spread over racks.";
    Int "broker.session.timeout.ms" = "9000", Any, Medium, ReadOnly, Works:
        "A broker that is silent this long is taken for dead.";
    Boolean "controlled.shutdown.enable" = "true", Any, Medium, ReadOnly, Works:
        "Hand leadership over before stopping.";
    Long "controller.performance.always.log.threshold.ms" = "2000", AtLeast(0),
        Medium, ReadOnly, Inapplicable, internal:
        "Instrument of Kafka's own controller.";
    Long "controller.performance.sample.period.ms" = "60000", AtLeast(100),
        Medium, ReadOnly, Inapplicable, internal:
        "Instrument of Kafka's own controller.";
    Int "controller.quorum.append.linger.ms" = "25", AtLeast(0), Medium, ReadOnly, Inapplicable:
        "Kafka's metadata leader waits so long for more to write; Headwater's writes as soon as the \
         last write has ended.";
    Boolean "controller.quorum.auto.join.enable" = "false", Any, Low, ReadOnly, Works:
        "Whether a controller that observes the quorum becomes a voter by itself.";
    List "controller.quorum.bootstrap.servers" = "", Any, High, ReadOnly, Works:
        "Controllers to ask for the quorum, as host:port; if all of them are new, they begin a cluster.";
    Int "controller.quorum.election.backoff.max.ms" = "1000", AtLeast(0), High, ReadOnly, Works:
        "The longest pause after an election that nobody won.";
    Int "controller.quorum.election.timeout.ms" = "1000", AtLeast(0), High, ReadOnly, Works:
        "How long a candidate waits for votes.";
    Int "controller.quorum.fetch.max.bytes" = "1048576", AtLeast(1), Low, ReadOnly, Inapplicable:
        "Kafka's controllers fetch the metadata log; Headwater's leader sends it.";
    Int "controller.quorum.fetch.snapshot.max.bytes" = "1048576", AtLeast(1), Low, ReadOnly, Inapplicable:
        "Limits Kafka's FetchSnapshot; Headwater sends snapshots by gRPC, in chunks of 256 KiB.";
    Int "controller.quorum.fetch.timeout.ms" = "2000", AtLeast(0), High, ReadOnly, Works:
        "A voter that hears no leader stands for election after half of this time to all of it.";
    Int "controller.quorum.request.timeout.ms" = "2000", AtLeast(0), Medium, ReadOnly, Works:
        "How long controllers wait for each other's answers.";
    Int "controller.quorum.retry.backoff.ms" = "20", AtLeast(0), Low, ReadOnly, Works:
        "Pause before a controller connects again.";
    List "controller.quorum.voters" = "", Any, High, ReadOnly, Works:
        "The controllers that vote, as id@host:port; the same on every node at the first start.";
    Int "initial.broker.registration.timeout.ms" = "60000", Any, Medium, ReadOnly, Works:
        "A starting broker gives up if it has not registered after this time. If this is not set, it \
         waits without a limit.";
    Long "internal.metadata.delete.delay.millis" = "60000", Any,
        Low, ReadOnly, Inapplicable, internal:
        "For Kafka's own tests.";
    Int "internal.metadata.log.segment.bytes" = null, Any, Low, ReadOnly, Inapplicable, internal:
        "For Kafka's own tests.";
    Int "internal.metadata.max.batch.size.in.bytes" = "8388608", Any,
        Low, ReadOnly, Inapplicable, internal:
        "For Kafka's own tests.";
    String "metadata.log.dir" = null, Any, High, ReadOnly, Works:
        "The directory of the metadata log; the first of `log.dirs` where not set.";
    Long "metadata.log.max.record.bytes.between.snapshots" = "20971520", AtLeast(1),
        High, ReadOnly, Works:
        "Write a snapshot of the metadata after this much.";
    Long "metadata.log.max.snapshot.interval.ms" = "3600000", AtLeast(0), High, ReadOnly, Works:
        "Write a snapshot of the metadata after this time, if anything changed; 0 turns that off.";
    Int "metadata.log.segment.bytes" = "1073741824", AtLeast(8388608),
        High, ReadOnly, Inapplicable:
        "Segment size of the metadata log.";
    Long "metadata.log.segment.ms" = "604800000", Any, High, ReadOnly, Inapplicable:
        "Age at which Kafka's metadata log begins a new segment; Headwater's does with each snapshot.";
    Int "metadata.max.idle.interval.ms" = "500", AtLeast(0), Low, ReadOnly, Inapplicable:
        "Kafka's leader writes empty records when idle; Headwater's needs none.";
    Long "metadata.max.retention.bytes" = "104857600", Any, High, ReadOnly, Inapplicable:
        "Limits Kafka's old metadata; Headwater keeps two snapshots, and the log since the older one.";
    Long "metadata.max.retention.ms" = "604800000", Any, High, ReadOnly, Inapplicable:
        "The same limit by age.";
    Int "node.id" = "1", AtLeast(0), High, ReadOnly, Works:
        "The number of this node, its own in the cluster; 1 where not set.";
    List "process.roles" = required, AtLeastOneOf(&["broker", "controller"]), High, ReadOnly, Works:
        "The roles of this node: `broker`, `controller` or both.";
    Long "server.max.startup.time.ms" = "9223372036854775807", AtLeast(0),
        Medium, ReadOnly, Inapplicable, internal:
        "For Kafka's own tests.";
    Boolean "unstable.api.versions.enable" = "false", Any, High, ReadOnly, Inapplicable, internal:
        "For developers of Kafka.";
    Boolean "unstable.feature.versions.enable" = "false", Any,
        High, ReadOnly, Inapplicable, internal:
        "For developers of Kafka.";
}
