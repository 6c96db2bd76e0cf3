//! Lag and health are complete, or say that they are not.

use super::{Cluster, kinds};
use headwater_broker::testing::{DiskState, TestCluster};
use headwater_harness::child::{RUN_TIME_MAX, raise_open_files_limit};
use headwater_harness::wait::block_until;
use std::time::Instant;

const LAG: &str = "kafka_consumergroup_lag_sum";
const UNKNOWN: &str = "headwater_consumergroup_lag_unknown_partitions";

/// Broker 1 coordinates all groups.
fn start() -> Cluster {
    raise_open_files_limit();
    let settings = [("metrics.listener", "127.0.0.1:0"), ("offsets.topic.num.partitions", "1")];
    let cluster = Cluster(TestCluster::start_with(3, settings));
    cluster.json("topic create __consumer_offsets --assignment 1");
    cluster
}

fn sample(page: &str, name: &str, group: &str) -> Option<i64> {
    let start = format!("{name}{{consumergroup=\"{group}\"}} ");
    page.lines().find_map(|line| line.strip_prefix(&start)?.parse().ok())
}

/// The first page of metrics that has a group's total lag.
fn page_with_lag(cluster: &mut Cluster, group: &str) -> String {
    block_until(|| {
        let page = cluster.get(1, "/metrics");
        if sample(&page, LAG, group).is_some() {
            return Ok(page);
        }
        Err(page)
    })
}

#[test]
fn lag_covers_other_brokers_and_has_no_total_while_one_is_silent() {
    let mut cluster = start();
    for (topic, broker) in [("near", 1), ("far", 2)] {
        cluster.json(&format!("topic create {topic} --assignment {broker}"));
        cluster.json(&format!("perf produce {topic} --records 100"));
        cluster.json(&format!("group reset-offsets g --topic {topic} --to-offset 10 --execute"));
    }
    let totals = |page: String| [LAG, UNKNOWN].map(|name| sample(&page, name, "g"));
    assert_eq!(totals(page_with_lag(&mut cluster, "g")), [Some(180), Some(0)]);

    cluster.json("topic delete-records far --execute");
    let page = page_with_lag(&mut cluster, "g");
    assert_eq!(sample(&page, "headwater_consumergroup_offsets_out_of_range", "g"), Some(1));
    assert_eq!(totals(page), [Some(90), Some(0)]);

    cluster.0.broker(2).pause();
    assert_eq!(totals(cluster.get(1, "/metrics")), [None, Some(1)]);
    cluster.0.broker(2).resume();
    assert_eq!(totals(page_with_lag(&mut cluster, "g")), [Some(90), Some(0)]);
}

#[test]
fn a_transaction_marker_on_another_broker_is_no_lag() {
    let mut cluster = start();
    cluster.json("topic create t --assignment 2");
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, "one\n").unwrap();
    cluster.json(&format!("produce t --transactional-id x {}", file.path().display()));
    block_until(|| {
        if cluster.partition("t")["offsets"]["latest"] != 2 {
            Err(format!("{}", cluster.partition("t")))
        } else {
            Ok(())
        }
    });
    cluster.json("group reset-offsets slow --topic t --to-offset 0 --execute");
    cluster.json("group reset-offsets done --topic t --to-offset 1 --execute");
    let page = page_with_lag(&mut cluster, "done");
    assert_eq!(["slow", "done"].map(|group| sample(&page, LAG, group)), [Some(2), Some(0)]);
}

#[test]
fn groups_beyond_the_listed_offsets_keep_their_total() {
    let mut cluster = Cluster::start(1);
    cluster.json("topic create t -p 1000");
    cluster.json("perf produce t --records 7");
    for group in 0..21 {
        cluster.json(&format!("group reset-offsets g{group} --topic t --to-earliest --execute"));
    }
    let page = page_with_lag(&mut cluster, "g0");
    assert_eq!(page.matches("\nkafka_consumergroup_lag{").count(), 20_000);
    assert!((0..21).all(|group| sample(&page, LAG, &format!("g{group}")) == Some(7)));
}

#[test]
fn a_broker_without_room_for_metadata_is_not_called_down() {
    let mut cluster = Cluster::start(1);
    let full = cluster.0.add_broker();
    cluster.0.broker(full).set_disk(DiskState::Full);
    let began = Instant::now();
    for topic in 0.. {
        cluster.run(&format!("topic create t{topic} --assignment 1"));
        let health = serde_json::from_slice(&cluster.run("cluster health").stdout).unwrap();
        let kinds = kinds(&health);
        if kinds.contains(&"metadata_disk") && kinds.contains(&"broker_fenced") {
            return assert!(!health.to_string().contains("start the"), "{health}");
        }
        assert!(began.elapsed() < RUN_TIME_MAX, "{health}");
    }
}
