//! The balancer. The names that begin with `confluent.` are those of Confluent Server.

use headwater_settings::config::Check::*;
use headwater_settings::configs;

configs! {
    ROWS =
    List "balancer.emptied.brokers" = "", Any, Medium, ClusterWide, Works, own:
        "The ids of brokers that get no replicas from the balancer, and none of a new topic that can do \
         without them. A reassignment that empties a broker adds it. One that gives it a replica, or a \
         topic that needs it, removes it.";
    Long "balancer.interval.ms" = "30000", AtLeast(100), Low, ClusterWide, Works, own:
        "How often the balancer reads the loads while nothing moves. Above 10,000 partitions, the \
         interval grows with their number. Traffic is averaged over ten intervals, and a moved \
         partition stays in place for as long.";
    List "balancer.maintenance.brokers" = "", Any, Medium, ClusterWide, Works, own:
        "The ids of brokers in maintenance. Their replicas are not rebuilt while they are down, and they \
         get no new ones.";
    Int "balancer.max.moves.per.broker" = "5", Between(1, 100), Low, ClusterWide, Works, own:
        "How many of the balancer's moves may copy to one broker at a time, and how many from one.";
    Double "confluent.balancer.disk.max.load" = "0.85", Ratio(0.0, 1.0), Medium, ClusterWide, Works, own:
        "The balancer keeps the logs of each log directory below this share of the space that they \
         could use.";
    Boolean "confluent.balancer.enable" = null, Any, High, ClusterWide, Works, own:
        "Whether the cluster moves replicas and leaders by itself. If it is not set, the balancer is \
         on in a new cluster, only reports in an upgraded one, and is off in an embedded broker. \
         It must be equal on all brokers. `auto.leader.rebalance.enable` does not affect it.";
    List "confluent.balancer.exclude.topic.names" = "", Any, Medium, ClusterWide, Works, own:
        "The topics that the balancer moves only to heal.";
    List "confluent.balancer.exclude.topic.prefixes" = "", Any, Medium, ClusterWide, Works, own:
        "The prefixes of topics that the balancer moves only to heal.";
    Long "confluent.balancer.heal.broker.failure.threshold.ms" = "900000", AtLeast(-1),
        High, ClusterWide, Works, own:
        "How long a broker or log directory may be down before its replicas are rebuilt elsewhere. \
         -1 never rebuilds them.";
    String "confluent.balancer.heal.uneven.load.trigger" = "ANY_UNEVEN_LOAD",
        OneOfAnyCase(&["ANY_UNEVEN_LOAD", "EMPTY_BROKER"]), Medium, ClusterWide, Works, own:
        "Whether any uneven load starts a rebalance, or only an empty broker. Healing, racks and the \
         disk limit are not affected.";
    Long "confluent.balancer.throttle.bytes.per.second" = "52428800", AtLeast(-2),
        Medium, ClusterWide, Works, own:
        "How fast the balancer's moves copy to one broker, and from one. Each move may also copy what \
         producers add meanwhile. 0 or less means no limit.";
}
