//! Tests that a mirror continues when the source deletes records that were not copied yet, and reports them.

use crate::mirror::support::{
    MIRROR, Pair, UNCOMMITTED, broker, same, start, start_with, three_brokers,
};
use headwater_client::EndOffset;
use headwater_client::admin::{DeleteRecords, ListOffsets, OffsetSpec, PartitionKey};
use headwater_operations::mirror::{self, State};
use headwater_protocol::extension::mirror::finding;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

fn key() -> PartitionKey {
    PartitionKey::new("orders", 0)
}

/// Pauses the mirror, writes the source up to `start` + 2, deletes the records before `start`, and resumes.
async fn overtake(pair: &Pair, start: i64, when_paused: impl FnOnce()) {
    let admin = &pair.target.admin;
    pair.must("the pause", mirror::pause(admin, MIRROR, &[])).await;
    pair.until_state("orders", State::Paused).await;
    when_paused();
    let end = pair.source.ends("orders").await.unwrap()[0];
    pair.source.write("orders", end..start + 2).await;
    let before = [(key(), Some(EndOffset(start)))].into();
    let deleted = pair.source.admin.delete_records(DeleteRecords { before, timeout_ms: 0 }).await;
    deleted.into_values().next().unwrap().unwrap();
    pair.must("the resumption", mirror::resume(admin, MIRROR, &[])).await;
    pair.until_copied("orders").await;
}

#[tokio::test]
async fn missed_ranges_are_counted_and_outlast_a_restart() {
    let (_source, mut target, pair) = start_with(&[], &[("metrics.listener", "127.0.0.1:0")]);
    pair.mirror_topic("orders", 3).await;
    // Restart the target, so that no fetch from before the pause can copy the next records.
    overtake(&pair, 5, || target.restart()).await;
    let found = pair.until_finding(finding::MISSED_RECORDS).await;
    let text = "The source deleted the offsets 3 to 4 of orders-0 before they were copied.";
    assert_eq!((found.message.as_str(), found.is_blocker), (text, false));
    overtake(&pair, 10, || target.restart()).await;

    target.restart();
    let found = pair.until_finding(finding::MISSED_RECORDS).await;
    assert!(found.message.contains("5 of the offsets 3 to 9"), "{found:?}");
    let mut stream = TcpStream::connect(target.metrics_address().unwrap()).await.unwrap();
    let request = b"GET /metrics HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n";
    stream.write_all(request).await.unwrap();
    let mut page = String::new();
    stream.read_to_string(&mut page).await.unwrap();
    let sample = r#"headwater_mirror_missed_offsets{mirror="old",topic="orders"} 5"#;
    assert!(page.lines().any(|line| line == sample), "{page}");
    let findings = pair.stop().await.findings;
    assert!(findings.iter().any(|one| one.kind == finding::MISSED_RECORDS), "{findings:?}");
}

#[tokio::test]
async fn the_followers_and_the_remote_tier_skip_too() {
    let store = tempfile::tempdir().unwrap();
    let url = format!("file://{}", store.path().display());
    let tiering = [
        ("remote.log.storage.system.enable", "true"),
        ("remote.log.storage.url", url.as_str()),
        ("remote.log.manager.task.interval.ms", "20"),
    ];
    let (source, mut target) = (broker("source", &[]), three_brokers(&tiering));
    let pair = Pair::new(source.bootstrap(), &target.bootstrap());
    pair.source.create_topic("orders", 1, &[("local.retention.ms", "1")]).await;
    pair.source.write("orders", 0..3).await;
    pair.create(&[("mirror.remote.storage.enable", "true")]).await;
    let until_tiered = async |end: i64| {
        pair.until("the upload", async || {
            let partitions = [(key(), OffsetSpec::EarliestLocal)].into();
            let call = ListOffsets { partitions, ..Default::default() };
            same(
                pair.target.admin.list_offsets(call).await.remove(&key()).unwrap()?.offset,
                Some(end),
            )
        })
        .await;
    };
    until_tiered(3).await;
    overtake(&pair, 5, || {}).await;
    until_tiered(7).await;

    target.wait_until_in_sync();
    let leader = pair.target.topic("orders").await.unwrap().partitions[0].leader.unwrap();
    target.broker(usize::try_from(leader.0).unwrap()).stop();
    pair.source.write("orders", 7..8).await;
    let rest = [(5, "5"), (6, "6"), (7, "7")];
    pair.until("the rest", async || pair.target.has("orders", UNCOMMITTED, &rest).await).await;
}

#[tokio::test]
async fn a_reverse_mirror_saves_records_that_the_source_may_never_have_had() {
    let (primary, standby, pair) = start();
    pair.mirror_topic("orders", 3).await;
    pair.stop().await;
    pair.source.write("orders", 100..101).await;
    pair.write_to_target("orders", 3..7).await;
    let before = [(key(), Some(EndOffset(6)))].into();
    let deleted = pair.target.admin.delete_records(DeleteRecords { before, timeout_ms: 0 }).await;
    deleted.into_values().next().unwrap().unwrap();

    let back = Pair::new(standby.bootstrap(), primary.bootstrap());
    back.create(&[("mirror.reverse", "true")]).await;
    back.until_copied("orders").await;
    let entries = std::fs::read_dir(primary.log_dir()).unwrap().map(|entry| entry.unwrap().path());
    let saved: Vec<_> = entries.filter(|path| path.to_string_lossy().ends_with("-cut")).collect();
    let file = std::fs::read_dir(&saved[0]).unwrap().next().unwrap().unwrap().path();
    assert!(std::fs::read(file).unwrap().windows(3).any(|bytes| bytes == b"100"));
}
