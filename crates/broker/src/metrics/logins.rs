//! Metrics of SASL logins, by listener.

use super::Page;
use crate::shared::Shared;
use headwater_node::SaslListener;
use std::sync::atomic::{AtomicU64, Ordering};

type Counter = fn(&SaslListener) -> &AtomicU64;

const COUNTERS: [(&str, Counter); 5] = [
    ("kafka_server_socketservermetrics_successful_authentication_total", |of| &of.logins),
    ("kafka_server_socketservermetrics_failed_authentication_total", |of| &of.failed_logins),
    ("kafka_server_socketservermetrics_successful_reauthentication_total", |of| {
        &of.reauthentications
    }),
    ("kafka_server_socketservermetrics_failed_reauthentication_total", |of| {
        &of.failed_reauthentications
    }),
    ("kafka_server_socketservermetrics_expired_connections_killed_count", |of| &of.expired),
];

pub(super) fn render(page: &mut Page, shared: &Shared) {
    for (metric, counter) in COUNTERS {
        let family = page.family(metric);
        for (name, listener) in shared.logins.all() {
            family.add(&[("listener", name)], counter(listener).load(Ordering::Relaxed));
        }
    }
}
