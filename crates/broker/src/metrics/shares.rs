//! Metrics and warnings of the share partitions that this broker leads.

use super::{LISTED_PARTITIONS_MAX, Page};
use crate::shared::Shared;
use headwater_node::{Node, ShareMetrics, ShareNotice};

pub(super) fn render(page: &mut Page, shared: &Shared) {
    let stats = shared.node.share_metrics(shared.clock.now());
    let ShareMetrics {
        sessions, session_partitions, evictions, loads, load_ms_max, counts, ..
    } = stats;
    page.add("kafka_server_sharesessioncache_sharesessionscount", &[], sessions);
    page.add("kafka_server_sharesessioncache_sharepartitionscount", &[], session_partitions);
    page.add("kafka_server_sharesessioncache_sharesessionevictions_total", &[], evictions);
    page.add("kafka_server_sharegroupmetrics_partitionloadtimems_count", &[], loads);
    page.add("kafka_server_sharegroupmetrics_partitionloadtimems_max", &[], load_ms_max);
    page.add("headwater_sharegroup_dropped_records_total", &[], counts.dropped);
    let family = page.family("kafka_server_sharegroupmetrics_recordacknowledgements_total");
    for (kind, count) in [
        ("Accept", counts.accepted),
        ("Release", counts.released),
        ("Reject", counts.rejected),
        ("Renew", counts.renewed),
    ] {
        family.add(&[("acktype", kind)], count);
    }
    topics(page, &stats);
    partitions(page, &stats);
}

fn topics(page: &mut Page, stats: &ShareMetrics) {
    for ((group, topic), counts) in stats.by_topic.iter().take(LISTED_PARTITIONS_MAX) {
        let (group, topic) = (("group", &**group), ("topic", &**topic));
        let name = "kafka_server_sharepartitionmetrics_acquisitionlocktimeout_total";
        page.add(name, &[group, topic], counts.expired);
        let family = page.family("headwater_sharegroup_records_total");
        for (event, count) in [
            ("acquired", counts.acquired),
            ("redelivered", counts.redelivered),
            ("accepted", counts.accepted),
            ("released", counts.released),
            ("rejected", counts.rejected),
            ("renewed", counts.renewed),
            ("expired", counts.expired),
            ("dropped", counts.dropped),
            ("dead_lettered", counts.dead_letters),
            ("deleted", counts.deleted),
        ] {
            family.add(&[group, topic, ("event", event)], count);
        }
    }
}

fn partitions(page: &mut Page, stats: &ShareMetrics) {
    for (key, topic, progress) in stats.partitions.iter().take(LISTED_PARTITIONS_MAX) {
        let partition = key.partition.partition.to_string();
        let labels = [("group", &*key.group), ("topic", &**topic), ("partition", &*partition)];
        let is_blocked = !progress.dead_letter_problem.is_empty();
        for (name, value) in [
            ("kafka_server_sharepartitionmetrics_inflightmessagecount", progress.locks),
            ("headwater_sharegroup_window_full", i64::from(progress.is_window_full)),
            ("headwater_sharegroup_dead_letters_waiting", progress.dead_letters_waiting),
            ("headwater_sharegroup_dead_letters_blocked", i64::from(is_blocked)),
        ] {
            page.add(name, &labels, value);
        }
        let age_ms = progress.oldest_lock.as_ref().map_or(0, |lock| lock.age_ms);
        page.add("headwater_sharegroup_oldest_lock_seconds", &labels, age_ms as f64 / 1_000.0);
    }
}

/// Logs the share groups' warnings recorded since the last call.
pub(crate) fn log_notices(node: &Node) {
    let (notices, omitted) = node.take_share_notices();
    for ShareNotice { group, topic, partition, message: text, detail, .. } in notices {
        tracing::warn!(group = &*group, topic = &*topic, partition, detail, "{text}");
    }
    if omitted > 0 {
        tracing::warn!(omitted, "share groups have more warnings than are logged");
    }
}
