//! Metrics of the clients that have a quota.

use super::Page;
use crate::shared::Shared;
use headwater_metadata::extension::{QuotaEntity, QuotaKey};

/// The names of a quota's two metrics: its rate and its throttle time.
fn names(key: QuotaKey) -> [&'static str; 2] {
    match key {
        QuotaKey::Produce => {
            ["kafka_server_produce_byte_rate", "kafka_server_produce_throttle_time"]
        }
        QuotaKey::Fetch => ["kafka_server_fetch_byte_rate", "kafka_server_fetch_throttle_time"],
        QuotaKey::Request => {
            ["kafka_server_request_request_time", "kafka_server_request_throttle_time"]
        }
        QuotaKey::Mutation => [
            "kafka_server_controllermutation_mutation_rate",
            "kafka_server_controllermutation_throttle_time",
        ],
        QuotaKey::Connection => [
            "kafka_server_socketservermetrics_connection_accept_rate",
            "kafka_server_socketservermetrics_ip_connection_accept_throttle_time",
        ],
    }
}

pub(super) fn render(page: &mut Page, shared: &Shared) {
    for key in QuotaKey::ALL {
        let usages = shared.node.quota_usages(key, shared.clock.now());
        if usages.is_empty() {
            continue;
        }
        let [rate, delay] = names(key);
        let family = page.family(rate);
        for (entity, usage) in &usages {
            family.add(&labels(entity), usage.rate);
        }
        let family = page.family(delay);
        for (entity, usage) in &usages {
            family.add(&labels(entity), usage.delay_ms);
        }
    }
}

/// The metric labels of a quota entity. An empty name is shown as `<default>`, because Prometheus treats an empty label
/// as missing.
fn labels(QuotaEntity { user, client_id, ip }: &QuotaEntity) -> Vec<(&str, &str)> {
    let parts = [("user", user), ("client_id", client_id), ("ip", ip)].into_iter();
    let named = parts.filter_map(|(label, name)| Some((label, name.as_deref()?)));
    named.map(|(label, name)| (label, if name.is_empty() { "<default>" } else { name })).collect()
}
