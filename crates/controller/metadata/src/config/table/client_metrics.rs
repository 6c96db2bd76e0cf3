//! Configs of one client-metrics subscription.

use headwater_settings::config::Check::*;
use headwater_settings::configs;

configs! {
    ROWS =
    Int "interval.ms" = "300000", Any, Medium, ClusterWide, Later:
        "How often matching clients push their metrics.";
    List "match" = "", Any, Medium, ClusterWide, Later:
        "Which clients the subscription is for, as key=pattern.";
    List "metrics" = "", Any, Medium, ClusterWide, Later:
        "Beginnings of the names of the metrics to push; empty for none, `*` for all.";
}
