//! Broker configs: quotas, metrics, telemetry.

use headwater_settings::config::Check::*;
use headwater_settings::configs;

configs! {
    ROWS =
    Class "client.quota.callback.class" = null, Any, Low, ReadOnly, Inapplicable:
        "A Java class that decides on quotas; a broker that is given one does not start.";
    List "config.providers" = "", Any, Low, ClusterWide, Works:
        "The names of providers that replace `${NAME:PATH:KEY}` in the settings at the start. \
         `config.providers.NAME.class` is Kafka's provider for files, directories or the environment.";
    Int "controller.quota.window.num" = "11", AtLeast(1), Low, ReadOnly, Works:
        "Samples over which changes of metadata are throttled.";
    Int "controller.quota.window.size.seconds" = "1", AtLeast(1), Low, ReadOnly, Works:
        "Length of such a sample.";
    Int "kafka.metrics.polling.interval.secs" = "10", AtLeast(1), Low, ReadOnly, Inapplicable:
        "Of Java classes for metrics; Headwater serves Prometheus text.";
    List "kafka.metrics.reporters" = "", Any, Low, ReadOnly, Inapplicable:
        "Java classes for metrics; Headwater serves Prometheus text.";
    List "metric.reporters" = "org.apache.kafka.common.metrics.JmxReporter", Any,
        Low, ClusterWide, Inapplicable:
        "Java classes for metrics; Headwater serves Prometheus text.";
    Int "metrics.num.samples" = "2", AtLeast(1), Low, ReadOnly, Inapplicable:
        "Of Kafka's own metrics; Headwater's are counted without a window.";
    String "metrics.recording.level" = "INFO", Any, Low, ReadOnly, Inapplicable:
        "Of Kafka's own metrics.";
    Long "metrics.sample.window.ms" = "30000", AtLeast(1), Low, ReadOnly, Inapplicable:
        "Of Kafka's own metrics; Headwater's are counted without a window.";
    Int "quota.window.num" = "11", AtLeast(1), Low, ReadOnly, Works:
        "Samples over which clients are throttled.";
    Int "quota.window.size.seconds" = "1", AtLeast(1), Low, ReadOnly, Works:
        "Length of such a sample.";
    Int "telemetry.max.bytes" = "1048576", AtLeast(1), Low, ReadOnly, Later:
        "The most that a client pushes of its metrics at once.";
}
