//! Mirrors for the tests of the services, which include this file by its path.
#![cfg(test)]
#![allow(dead_code, reason = "each test program uses only some of these")]

use headwater_client::AdminClient;
use headwater_client::admin::{ListOffsets, OffsetSpec, PartitionKey};
use headwater_operations::mirror::{self, StopOptions};
use std::time::Duration;

const PATIENCE: Duration = Duration::from_secs(60);

/// Mirrors `source` under the name `old`, and waits until the target has all its topics.
pub(crate) async fn create_mirror(source: &str, target: &AdminClient) {
    let admin = AdminClient::from_properties([("bootstrap.servers", source)]).unwrap();
    let listed = admin.list_topics().await.unwrap();
    let names = listed.into_iter().map(|it| it.name).filter(|it| !it.starts_with("__"));
    let names: Vec<String> = names.collect();
    let settings = [
        ("bootstrap.servers", source),
        ("mirror.sync.interval.ms", "100"),
        ("mirror.cutover.quiet.ms", "200"),
    ];
    let settings = settings.map(|(name, value)| (name.to_owned(), value.to_owned()));
    mirror::create(target, "old", &settings.into()).await.unwrap();
    let copied = async {
        // Each round waits for an answer of the broker.
        while target.mirror_origins(&names).await.unwrap().len() != names.len() {}
    };
    tokio::time::timeout(PATIENCE, copied).await.expect("the target lacks some topics");
}

pub(crate) async fn cut_over(target: &AdminClient) {
    let plan = mirror::plan_stop(target, "old", StopOptions::default()).await.unwrap();
    let report = plan.execute(target, |_| {}).await.unwrap();
    assert!(report.is_complete, "{report:?}");
}

/// Pauses the mirror once partition 0 of the topic has reached `end`.
pub(super) async fn pause_at(target: &AdminClient, topic: &str, end: i64) {
    let has_reached = async || {
        let partitions = [(PartitionKey::new(topic, 0), OffsetSpec::Latest)].into();
        let listed = target.list_offsets(ListOffsets { partitions, ..Default::default() }).await;
        listed.into_values().all(|it| it.is_ok_and(|it| it.offset == Some(end)))
    };
    let copied = async { while !has_reached().await {} };
    tokio::time::timeout(PATIENCE, copied).await.expect("the target lacks some records");
    mirror::pause(target, "old", &[]).await.unwrap();
}

pub(crate) async fn force_stop(target: &AdminClient) {
    let options = StopOptions { is_forced: true, ..Default::default() };
    let plan = mirror::plan_stop(target, "old", options).await.unwrap();
    plan.execute(target, |_| {}).await.unwrap();
}
