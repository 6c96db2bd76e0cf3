//! Metrics of replication and of the controller.
//!
//! As in Kafka, a `replicamanager` metric counts a partition on its leader only, so the sum over all brokers is right.
//! Every node reports the `kafkacontroller` metrics of the whole cluster.

use super::Page;
use crate::shared::Shared;
use headwater_metadata::image::MIN_IN_SYNC_UNSET;
use std::sync::atomic::Ordering::Relaxed;

#[derive(Default)]
struct Counts {
    leaderless: usize,
    not_preferred: usize,
    under_replicated: usize,
    under_min: usize,
    at_min: usize,
    reassigning: usize,
}

pub(super) fn render(page: &mut Page, shared: &Shared) {
    let (view, counts) = (shared.node.view(), count(shared));
    let image = &view.image;
    let active = image.brokers().filter(|broker| broker.is_active()).count();
    let is_controller = shared.node.quorum().leader == Some(shared.node.me());
    for (name, value) in [
        ("kafka_controller_kafkacontroller_activecontrollercount", usize::from(is_controller)),
        ("kafka_controller_kafkacontroller_offlinepartitionscount", counts.leaderless),
        ("kafka_controller_kafkacontroller_globaltopiccount", image.topic_count()),
        ("kafka_controller_kafkacontroller_globalpartitioncount", image.partition_count()),
        ("kafka_controller_kafkacontroller_activebrokercount", active),
        ("kafka_controller_kafkacontroller_fencedbrokercount", image.broker_count() - active),
        ("kafka_controller_kafkacontroller_preferredreplicaimbalancecount", counts.not_preferred),
        ("kafka_server_replicamanager_underreplicatedpartitions", counts.under_replicated),
        ("kafka_server_replicamanager_underminisrpartitioncount", counts.under_min),
        ("kafka_server_replicamanager_atminisrpartitioncount", counts.at_min),
        ("kafka_server_replicamanager_reassigningpartitions", counts.reassigning),
    ] {
        page.add(name, &[], value);
    }
    let changes = &shared.applier.replica_changes;
    for (name, value) in [
        ("kafka_server_replicamanager_isrshrinks_total", &changes.shrinks),
        ("kafka_server_replicamanager_isrexpands_total", &changes.expands),
        (
            "kafka_controller_controllerstats_uncleanleaderelections_total",
            &changes.unclean_elections,
        ),
    ] {
        page.add(name, &[], value.load(Relaxed));
    }
    replication(page, shared);
}

fn replication(page: &mut Page, shared: &Shared) {
    let (mut bytes_in, mut bytes_out, mut lag_max) = (0, 0, None);
    for partition in shared.node.view().partitions.values() {
        let counters = partition.replication_counters();
        bytes_in += counters.bytes_in;
        bytes_out += counters.bytes_out;
        lag_max = lag_max.max(partition.follower_lag());
    }
    for (name, value) in [
        ("kafka_server_brokertopicmetrics_replicationbytesin_total", bytes_in),
        ("kafka_server_brokertopicmetrics_replicationbytesout_total", bytes_out),
        ("kafka_server_replicafetchermanager_maxlag", lag_max.unwrap_or(0)),
    ] {
        page.add(name, &[], value);
    }
    let family = page.family("headwater_replica_fetches_total");
    for (sent, count) in ["after_sync", "at_once"].iter().zip(shared.node.replica_fetch_counts()) {
        family.add(&[("sent", sent)], count);
    }
}

fn count(shared: &Shared) -> Counts {
    let (view, me) = (shared.node.view(), shared.node.me());
    let common = view.settings.min_insync_replicas.and_then(|set| usize::try_from(set).ok());
    let mut counts = Counts::default();
    for topic in view.image.topics() {
        let own =
            topic.configs.get("min.insync.replicas").and_then(|text| text.trim().parse().ok());
        let configured = own.or(common).unwrap_or(MIN_IN_SYNC_UNSET.into());
        for (_, partition) in topic.partitions() {
            counts.leaderless += usize::from(partition.leader.is_none());
            counts.not_preferred += usize::from(!partition.has_preferred_leader());
            if partition.leader == Some(me) {
                let (in_sync, minimum) = (partition.isr.len(), partition.min_in_sync(configured));
                counts.under_replicated +=
                    usize::from(in_sync < partition.original_replicas().len());
                counts.under_min += usize::from(in_sync < minimum);
                counts.at_min += usize::from(in_sync == minimum);
                counts.reassigning += usize::from(partition.is_reassigning());
            }
        }
    }
    counts
}
