//! Runs the commands that a start or its check advises, as they are printed.

use super::Cluster;
use headwater_broker::testing::TestCluster;
use headwater_broker::{Broker, ServerConfig, StartCheck, check_start};
use headwater_harness::child::TimeLimited;
use std::path::Path;
use std::process::Command;

/// Gives the command in a message to a shell.
#[track_caller]
fn follow(message: &str, bootstrap: &str) {
    let output = Command::new("/bin/sh")
        .args(["-c", message.split('`').nth(1).unwrap()])
        .env("PATH", Path::new(env!("CARGO_BIN_EXE_headwater")).parent().unwrap())
        .env("HEADWATER_BOOTSTRAP_SERVER", bootstrap)
        .finish();
    assert!(output.status.success(), "{message}: {output:?}");
}

/// Stops a node, checks its folder under the settings of a pure broker, and starts it again.
fn check(cluster: &mut Cluster, node: usize, settings: &str) -> Result<StartCheck, String> {
    cluster.0.wait_until_active();
    cluster.stop(node);
    let server = ServerConfig::embedded()
        .properties("f", settings)
        .unwrap()
        .set("node.id", &node.to_string())
        .set("process.roles", "broker")
        .set("controller.listener.names", "CONTROLLER")
        .set("controller.quorum.bootstrap.servers", "127.0.0.1:9093")
        .set("log.dirs", cluster.0.broker(node).log_dir().to_str().unwrap());
    let verdict = check_start(&server.build().unwrap());
    cluster.0.start_stopped();
    verdict.map_err(|error| error.to_string())
}

#[test]
fn a_node_without_the_only_replica_serves_the_rest_until_that_is_given_up() {
    let mut cluster = Cluster::start(1);
    let node = cluster.0.add_broker();
    cluster.json("topic create solo --assignment 2");
    cluster.json("topic create shared --replication-factor 2");
    cluster.json("perf produce solo --records 10");
    cluster.0.broker(node).lose_disk();
    cluster.0.start_stopped();
    let warnings = check(&mut cluster, node, "").unwrap().warnings;
    assert_eq!(warnings.len(), 1, "{warnings:?}");
    cluster.json("partition reassign shared --to 2 --execute");
    cluster.json("perf produce shared --records 10");
    assert_eq!(cluster.0.leader("solo", 0), None);

    follow(&warnings[0], &cluster.0.bootstrap());
    cluster.json("perf produce solo --records 3");
    assert!(check(&mut cluster, node, "").unwrap().warnings.is_empty());
    assert_eq!(cluster.partition("solo")["offsets"]["latest"], 3);
}

#[test]
fn a_disk_that_returns_serves_its_only_replicas_unless_they_were_given_up() {
    let mut cluster = Cluster::start(1);
    let node = cluster.0.add_broker();
    for topic in ["kept", "renewed"] {
        cluster.json(&format!("topic create {topic} --assignment 2"));
        cluster.json(&format!("perf produce {topic} --records 10"));
    }
    let shelf = tempfile::tempdir().unwrap();
    let [old, new] = ["old", "new"].map(|name| shelf.path().join(name));
    let swap = |cluster: &mut Cluster, out: &Path, back: &Path| {
        cluster.stop(node);
        std::fs::rename(cluster.0.broker(node).log_dir(), out).unwrap();
        std::fs::rename(back, cluster.0.broker(node).log_dir()).unwrap();
        cluster.0.start_stopped();
    };
    std::fs::create_dir(&new).unwrap();
    swap(&mut cluster, &old, &new);
    cluster.json("partition elect renewed --unclean --execute");
    cluster.json("perf produce renewed --records 3");

    swap(&mut cluster, &new, &old);
    assert_eq!(cluster.partition("kept")["offsets"]["latest"], 10);
    // A test broker takes a stray for a fault when it stops.
    let mut entries = std::fs::read_dir(cluster.0.broker(node).log_dir()).unwrap().flatten();
    let stray = entries.find(|entry| entry.file_name().to_string_lossy().ends_with("-stray"));
    std::fs::remove_dir_all(stray.unwrap().path()).unwrap();
    assert!(check(&mut cluster, node, "").unwrap().warnings[0].starts_with("topic renewed"));
    swap(&mut cluster, &old, &new);
    assert_eq!(cluster.partition("renewed")["offsets"]["latest"], 3);
}

#[test]
fn the_check_knows_whether_a_folder_votes() {
    let mut cluster = Cluster::start(3);
    let refusal = check(&mut cluster, 3, "").unwrap_err();
    assert!(refusal.contains("node 3 is a voter"), "{refusal}");
    follow(&refusal, &cluster.0.bootstrap());
    assert_eq!(check(&mut cluster, 3, "").unwrap().voters.len(), 2);
}

#[test]
fn a_minimum_that_the_cluster_ignores_is_named() {
    let mut cluster = Cluster(TestCluster::start(1));
    let node = cluster.0.add_broker();
    for (own, reason) in [(1, "has not recorded it"), (2, "has recorded 1")] {
        let setting = format!("min.insync.replicas={own}");
        let warning = check(&mut cluster, node, &setting).unwrap().warnings.remove(0);
        assert!(warning.contains(reason), "{warning}");
        follow(&warning, &cluster.0.bootstrap());
        assert!(check(&mut cluster, node, &setting).unwrap().warnings.is_empty());
    }
}

#[tokio::test]
async fn a_single_node_starts_after_each_format_that_it_advises() {
    let place = tempfile::tempdir().unwrap();
    let [first, second] = ["first", "Ann's disk"].map(|name| place.path().join(name));
    let start = |may_create| {
        let server = ServerConfig::embedded()
            .set("node.id", "7")
            .set("log.dirs", &format!("{},{}", first.display(), second.display()))
            .set("log.dirs.create.enable", may_create);
        Broker::start(server.build().unwrap())
    };
    for _ in [&first, &second] {
        follow(&start("false").await.unwrap_err().to_string(), "");
    }
    let broker = start("false").await.unwrap();
    follow("`headwater topic create t -p 2`", &broker.bootstrap());
    broker.shutdown().await.unwrap();
    std::fs::remove_dir_all(&second).unwrap();
    follow(&start("true").await.unwrap_err().to_string(), "");
    start("true").await.unwrap().shutdown().await.unwrap();
}

#[tokio::test]
async fn the_folder_of_apache_kafka_is_adopted_as_advised() {
    let place = tempfile::tempdir().unwrap();
    let [source, kafka, new] = ["source", "kafka", "new"].map(|name| place.path().join(name));
    let start = |folder: &Path| {
        let server = ServerConfig::embedded().set("log.dirs", folder.to_str().unwrap());
        Broker::start(server.build().unwrap())
    };
    let broker = start(&source).await.unwrap();
    follow("`headwater topic create t && echo a | headwater produce t`", &broker.bootstrap());
    broker.shutdown().await.unwrap();
    std::fs::create_dir(&kafka).unwrap();
    std::fs::rename(source.join("t-0"), kafka.join("t-0")).unwrap();
    let refusal = start(&kafka).await.unwrap_err().to_string();
    start(&new).await.unwrap().shutdown().await.unwrap();
    follow(&refusal.replace("--data DIR", &format!("--data {}", new.display())), "");
    assert!(new.join("t-0").exists());
}
