//! Tests that clients see the local and remote tiers as one continuous log.

use super::support::until;
use crate::mirror::support::{COMMITTED, CheckResult, UNCOMMITTED, same};
use crate::tier::support::{TOPIC, metric, numbered, start};
use headwater_client::admin::{DeleteRecords, OffsetSpec, PartitionKey};
use headwater_consumer::StartAt;
use headwater_producer::Record;
use headwater_types::{EndOffset, Offset};

#[tokio::test]
async fn a_transaction_with_its_marker_in_the_other_tier_is_read_at_both_isolation_levels() {
    let (_bucket, mut broker, side) = start(&[]).await;
    side.write(TOPIC, 0..5).await;
    let mut producer = side.transactional().await;
    let committed = producer.begin();
    committed.send(Record::to(TOPIC).value("5")).await.unwrap().await.unwrap();
    committed.commit().await.unwrap();
    let aborted = producer.begin();
    aborted.send(Record::to(TOPIC).value("7")).await.unwrap().await.unwrap();
    assert_eq!(side.write(TOPIC, 8..60).await, Vec::from_iter(8..60));
    assert!(side.offset(OffsetSpec::LatestTiered).await.unwrap() < Some(7), "it is still open");
    aborted.abort().await.unwrap();
    side.until_local_start(30).await;
    side.write(TOPIC, 61..62).await;

    let without = |offsets: &[i64]| {
        let mut all = numbered(0..62);
        all.retain(|(offset, _)| !offsets.contains(offset));
        all
    };
    for _ in 0..2 {
        side.expect(&without(&[6, 60])).await;
        assert_eq!(side.read(StartAt::Earliest, COMMITTED).await.unwrap(), without(&[6, 7, 60]));
        assert!(metric(&broker, "downloaded_bytes_total").await.unwrap() > 0);
        broker.restart();
    }
}

#[tokio::test]
async fn offsets_are_found_in_both_tiers() {
    let (_bucket, _broker, side) = start(&[]).await;
    let producer = side.producer(&[]);
    for number in 0..60 {
        let record = Record::to(TOPIC).value("timed").timestamp_ms(1_000 + 10 * number);
        producer.send(record).await.unwrap().await.unwrap();
    }
    side.until_local_start(30).await;
    for (spec, wanted) in [
        (OffsetSpec::Earliest, Some(0)),
        (OffsetSpec::Timestamp(0), Some(0)),
        (OffsetSpec::Timestamp(1_135), Some(14)),
        (OffsetSpec::Timestamp(1_590), Some(59)),
        (OffsetSpec::Timestamp(1_591), None),
        (OffsetSpec::MaxTimestamp, Some(59)),
    ] {
        assert_eq!(side.offset(spec).await.unwrap(), wanted, "{spec:?}");
    }

    side.set("local.retention.bytes", "0").await;
    side.until_local_start(60).await;
    for (spec, wanted) in [
        (OffsetSpec::EarliestLocal, 60),
        (OffsetSpec::LatestTiered, 59),
        (OffsetSpec::EarliestPendingUpload, 60),
        (OffsetSpec::MaxTimestamp, 59),
    ] {
        assert_eq!(side.offset(spec).await.unwrap(), Some(wanted), "{spec:?}");
    }
}

#[tokio::test]
async fn delete_records_and_retention_move_the_start_and_delete_objects() {
    let (bucket, mut broker, side) = start(&[]).await;
    side.fill(0..60).await;
    let first = bucket.path(&bucket.keys("topics/", ".log")[0]);
    let before = [(PartitionKey::new(TOPIC, 0), Some(EndOffset(7)))].into();
    let starts = side.admin.delete_records(DeleteRecords { before, timeout_ms: 0 }).await;
    assert_eq!(starts.into_values().next().unwrap().unwrap(), Offset(7));
    broker.kill();
    broker.restart();
    side.expect(&numbered(7..60)).await;
    until("the first segment's deletion", async || same(first.exists(), false)).await;

    // Retention stops at offset 30: a batch has 72 bytes, so deleting the segment from 30 to 34 would leave less than
    // the limit.
    side.set("retention.bytes", "2000").await;
    until("the retention", async || same(side.offset(OffsetSpec::Earliest).await?, Some(30))).await;
    side.expect(&numbered(30..60)).await;
}

#[tokio::test]
async fn many_readers_make_progress_with_a_small_cache() {
    let more = [("internal.segment.bytes", "6000000"), ("local.retention.bytes", "6000000")];
    let (_bucket, broker, side) = start(&more).await;
    let (producer, value) =
        (side.producer(&[]), |number: i64| format!("{number:09}").repeat(100_000));
    for number in 0..50 {
        producer.send(Record::to(TOPIC).value(&value(number))).await.unwrap().await.unwrap();
    }
    side.until_local_start(36).await;

    let reader = async |first: i64| -> CheckResult<()> {
        let read = side.read(StartAt::Offset(first), UNCOMMITTED).await?;
        assert!(
            read.into_iter().eq((first..50).map(|number| (number, value(number)))),
            "from {first}"
        );
        let cached = metric(&broker, "cache_bytes").await?;
        assert!(cached <= 17 << 20, "{cached}");
        Ok(())
    };
    tokio::try_join!(reader(0), reader(6), reader(12), reader(18), reader(24), reader(30)).unwrap();
}
