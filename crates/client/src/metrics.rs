//! Producer and consumer metrics, under the names of Java's clients, so that existing dashboards and alerts work.
//!
//! A snapshot is taken on request. Nothing is pushed, and no library is needed. For Prometheus, `metrics.to_string()`
//! is the body of the response to a scrape. For OpenTelemetry or the `metrics` crate, iterate over the snapshot:
//!
//! ```
//! # use headwater_client::metrics::{Metric, Metrics};
//! # fn gauge(_name: &str, _value: f64) {}
//! # fn export(metrics: Metrics) {
//! for metric in metrics {
//!     gauge(metric.name, metric.value);
//! }
//! # }
//! ```

use crate::prometheus::Page;
use std::fmt;
use std::ops::Deref;

/// One metric sample.
#[derive(Clone, Debug, PartialEq)]
pub struct Metric {
    /// Kafka's metric group, e.g. `producer-metrics`. It begins with the kind of client.
    pub group: &'static str,
    /// Kafka's metric name, e.g. `record-send-total`.
    pub name: &'static str,
    /// The help text.
    pub help: &'static str,
    /// The labels with their values, e.g. `client-id` or `topic`.
    pub labels: Vec<(&'static str, String)>,
    /// The metric's value.
    pub value: f64,
}

impl Metric {
    /// Whether the metric is a counter, which only grows.
    pub fn is_counter(&self) -> bool {
        self.name.ends_with("-total")
    }

    /// The metric's Prometheus name in the JMX exporter's format, e.g.
    /// `kafka_producer_producer_metrics_record_send_total`.
    pub fn prometheus_name(&self) -> String {
        let kind = self.group.split('-').next().unwrap_or_default();
        format!("kafka_{kind}_{}_{}", self.group, self.name).replace('-', "_")
    }
}

/// The metrics of one client, or of several if collected from an iterator.
///
/// `Display` writes Prometheus' text format.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Metrics(Vec<Metric>);

impl Metrics {
    /// The sum of all metrics with that name, or `None` if there are none.
    pub fn get(&self, name: &str) -> Option<f64> {
        let named = self.0.iter().filter(|metric| metric.name == name);
        named.map(|metric| metric.value).reduce(|sum, value| sum + value)
    }
}

impl Deref for Metrics {
    type Target = [Metric];

    fn deref(&self) -> &[Metric] {
        &self.0
    }
}

impl FromIterator<Metric> for Metrics {
    fn from_iter<I: IntoIterator<Item = Metric>>(metrics: I) -> Self {
        Self(metrics.into_iter().collect())
    }
}

impl IntoIterator for Metrics {
    type Item = Metric;
    type IntoIter = std::vec::IntoIter<Metric>;

    fn into_iter(self) -> Self::IntoIter {
        self.0.into_iter()
    }
}

impl fmt::Display for Metrics {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut page = Page::default();
        for metric in &self.0 {
            let names: Vec<_> = metric.labels.iter().map(|it| it.0.replace('-', "_")).collect();
            let values = metric.labels.iter().map(|it| it.1.as_str());
            let labels: Vec<_> = names.iter().map(String::as_str).zip(values).collect();
            page.family(&metric.prometheus_name()).help(metric.help).add(&labels, metric.value);
        }
        fmt::Display::fmt(&page, f)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lag(client: &str, value: f64) -> Metric {
        Metric {
            group: "consumer-fetch-manager-metrics",
            name: "records-lag",
            help: "Records to read.",
            labels: vec![("client-id", client.to_owned()), ("topic", "t".to_owned())],
            value,
        }
    }

    #[test]
    fn several_clients_make_one_page() {
        let metrics: Metrics = [lag("a", 1.0), lag("say \"b\"\\", 2.5)].into_iter().collect();
        let name = "kafka_consumer_consumer_fetch_manager_metrics_records_lag";
        let expected = format!(
            "# HELP {name} Records to read.\n# TYPE {name} gauge\n\
             {name}{{client_id=\"a\",topic=\"t\"}} 1\n\
             {name}{{client_id=\"say \\\"b\\\"\\\\\",topic=\"t\"}} 2.5\n"
        );
        assert_eq!(metrics.to_string(), expected);
        assert_eq!(metrics.get("records-lag"), Some(3.5));
        assert_eq!(metrics.get("records-lead"), None);
    }
}
