//! Metrics of the groups that this broker coordinates. Each scrape asks the partitions' leaders for their log ends.

use super::Page;
use crate::shared::Shared;
use headwater_node::{GroupStatuses, GroupTotals, OffsetStatus, Outbox};
use std::sync::{Arc, mpsc};
use std::time::{Duration, Instant};

/// How long a scrape waits for other brokers. Prometheus gives up after 10 s by default.
const PEER_WAIT_MAX: Duration = Duration::from_secs(2);

pub(super) fn render(page: &mut Page, shared: &Arc<Shared>) {
    let (statuses, sums) = measure(shared);
    groups(page, &statuses);
    totals(page, &statuses, &sums);
}

fn measure(shared: &Arc<Shared>) -> (GroupStatuses, Vec<GroupTotals>) {
    let ((sender, responses), mut out) = (mpsc::channel(), Outbox::new());
    // A send fails only if the response comes too late.
    let take = move |response| drop(sender.send(response));
    let mut measurement = shared.node.measure_lag(shared.clock.now(), &mut out, take);
    shared.deliver(&mut out);
    let began = Instant::now();
    while let Ok(response) = responses.recv_timeout(PEER_WAIT_MAX.saturating_sub(began.elapsed())) {
        measurement.add(response);
    }
    measurement.finish()
}

/// Reads one of a group's totals, if it is known.
type TotalMetric = fn(&GroupTotals) -> Option<i64>;

fn totals(page: &mut Page, statuses: &GroupStatuses, sums: &[GroupTotals]) {
    let unknown: TotalMetric = |sum| sum.unknown.try_into().ok();
    let of_consumers: &[(&str, TotalMetric)] = &[
        ("kafka_consumergroup_lag_sum", |sum| sum.lag),
        ("kafka_consumergroup_current_offset_sum", |sum| sum.offsets),
        ("headwater_consumergroup_lag_unknown_partitions", unknown),
        ("headwater_consumergroup_offsets_out_of_range", |sum| {
            sum.out_of_range.try_into().ok().filter(|count| *count > 0 || sum.unknown == 0)
        }),
    ];
    let of_shares: &[(&str, TotalMetric)] = &[
        ("headwater_sharegroup_lag_sum", |sum| sum.lag),
        ("headwater_sharegroup_start_offset_sum", |sum| sum.offsets),
        ("headwater_sharegroup_lag_unknown_partitions", unknown),
    ];
    for (is_share, label, gauges) in
        [(false, "consumergroup", of_consumers), (true, "group", of_shares)]
    {
        for (name, figure) in gauges {
            let family = page.family(name);
            for (group, sum) in statuses.groups.iter().zip(sums) {
                if let Some(value) = figure(sum).filter(|_| (group.kind == "share") == is_share) {
                    family.add(&[(label, &group.group)], value);
                }
            }
        }
    }
    let count: usize = statuses.counts.values().sum();
    page.add("headwater_consumergroups_unlisted", &[], count.saturating_sub(statuses.groups.len()));
}

/// Reads one metric of a committed offset, if it is known.
type OffsetMetric = fn(&OffsetStatus) -> Option<i64>;

/// Adds the group metrics. Per-group metrics use the names of the common lag exporters, and group counts use those of
/// Kafka's MBeans.
fn groups(page: &mut Page, statuses: &GroupStatuses) {
    let family = page.family("kafka_consumergroup_members");
    for group in &statuses.groups {
        family.add(&[("consumergroup", &group.group)], group.members);
    }
    let family = page.family("headwater_consumergroup_info");
    for group in &statuses.groups {
        let labels =
            [("consumergroup", &*group.group), ("type", group.kind), ("state", group.state)];
        family.add(&labels, 1);
    }
    let with_offsets =
        || statuses.groups.iter().filter_map(|group| Some((&group.group, group.offsets.as_ref()?)));
    let gauges: [(&str, OffsetMetric); 2] = [
        ("kafka_consumergroup_current_offset", |offset| Some(offset.committed)),
        ("kafka_consumergroup_lag", |offset| offset.lag),
    ];
    for (name, figure) in gauges {
        let family = page.family(name);
        for (group, offset) in
            with_offsets().flat_map(|(group, offsets)| offsets.iter().map(move |one| (group, one)))
        {
            if let Some(value) = figure(offset) {
                let partition = offset.partition.to_string();
                let labels = [
                    ("consumergroup", &**group),
                    ("topic", &offset.topic),
                    ("partition", &partition),
                ];
                family.add(&labels, value);
            }
        }
    }
    // Count only classic groups here, because these metric names come from Kafka's old group coordinator, which
    // supports only the classic protocol.
    let classic = || statuses.counts.iter().filter(|((kind, _), _)| *kind == "classic");
    let count = |state: &str| -> usize {
        classic().filter(|((_, one), _)| *one == state).map(|(_, count)| count).sum()
    };
    let all = classic().map(|(_, count)| count).sum();
    for (name, value) in [
        ("kafka_coordinator_group_groupmetadatamanager_numgroups", all),
        ("kafka_coordinator_group_groupmetadatamanager_numoffsets", statuses.offsets_count),
        ("kafka_coordinator_group_groupmetadatamanager_numgroupsempty", count("Empty")),
        ("kafka_coordinator_group_groupmetadatamanager_numgroupsstable", count("Stable")),
        (
            "kafka_coordinator_group_groupmetadatamanager_numgroupspreparingrebalance",
            count("PreparingRebalance"),
        ),
        (
            "kafka_coordinator_group_groupmetadatamanager_numgroupscompletingrebalance",
            count("CompletingRebalance"),
        ),
    ] {
        page.add(name, &[], value);
    }
    let family = page.family("kafka_server_group_coordinator_metrics_group_count");
    for protocol in ["classic", "consumer", "share", "streams"] {
        let of_type = statuses.counts.iter().filter(|((kind, _), _)| *kind == protocol);
        let count: usize = of_type.map(|(_, count)| count).sum();
        family.add(&[("protocol", protocol)], count);
    }
}
