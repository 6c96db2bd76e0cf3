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

#[test]
fn a_full_budget_shows_its_holder_and_fails_health_but_blocks_no_restart() {
    let cluster = Cluster(TestCluster::start_with(1, [("memory.limit.bytes", "268435456")]));
    cluster.json("topic create t");
    cluster.json("group reset-offsets billing --topic t --to-offset 0 --execute");
    let groups = || {
        let broker = cluster.json("cluster memory")["brokers"][0].take();
        assert_eq!(broker["limit_bytes"], 256 << 20);
        assert!(broker["pool_used_bytes"].as_u64() < broker["pool_bytes"].as_u64(), "{broker}");
        broker["budgets"]
            .as_array()
            .unwrap()
            .iter()
            .find(|it| it["name"] == "groups")
            .unwrap()
            .clone()
    };
    let roomy = groups();
    assert_eq!([&roomy["state"], &roomy["holders"][0]["name"]], ["ok", "billing"]);
    assert!(kinds(&cluster.json("cluster health")).iter().all(|it| !it.starts_with("memory")));
    cluster.refuses("cluster memory 9", "no node 9");

    let setting = "group.coordinator.memory.bytes";
    cluster.json(&format!("config alter --cluster --set {setting}={}", roomy["used_bytes"]));
    assert_eq!([&groups()["state"], &groups()["setting"]], ["low", setting]);
    assert_eq!(kinds(&cluster.ends_with(1, "cluster health"))[0], "memory_low");

    assert!(
        !cluster.run("group reset-offsets new --topic t --to-offset 0 --execute").status.success()
    );
    block_until(|| match groups() {
        full if full["state"] == "refusing" => Ok(()),
        full => Err(full.to_string()),
    });
    let finding = cluster.ends_with(1, "cluster health")["findings"][0].take();
    assert_eq!([&finding["kind"], &finding["severity"]], ["memory_refused", "critical"]);
    let text = finding.to_string();
    assert!(text.contains("largest holder billing") && text.contains(setting), "{text}");
    assert!(kinds(&cluster.json("cluster health --brokers-only")).contains(&"memory_refused"));
    cluster.json("cluster health --before-stop 1");
}
