//! A topic's retention for the rows of its table.

use super::clock::{Clock, DAY_MS, HOUR_MS};
use super::reader::Reader;
use super::shapes::{Shape, below};
use super::*;
use headwater_types::SplitMix64;

/// Each tick is due for a commit.
pub const IDLE: &str = "tables.record-layout=envelope control.commit.interval-ms=1";
pub const ONE_DAY: &str = "retention.ms=86400000";

impl Writer {
    /// Moves the clock, and runs the maintenance without a record.
    pub(super) async fn wait(&mut self, clock: &Clock, millis: i64) {
        clock.advance(millis);
        // The task's commit interval follows another clock, and passes between these ticks.
        let ticks = std::cell::Cell::new(0);
        let is_done =
            |it: &Self| ticks.replace(ticks.get() + 1) >= 3 && it.fact("maintaining") != true;
        self.tick_until(is_done).await.unwrap();
    }
}

fn removed_before_ms(lake: &Lake) -> Option<i64> {
    lake.table()["properties"]["headwater.rows.removed-before-ms"].as_str()?.parse().ok()
}

#[tokio::test]
async fn old_rows_leave_an_idle_table_and_then_the_store() {
    let (clock, lake) = (Clock::start(), Lake::new(IDLE).with_topic(ONE_DAY));
    let (mut writer, start_ms) = (lake.open(0).await.unwrap(), clock.now_ms());
    for id in 0..12 {
        write(&mut writer.task, &[timed(id, start_ms - id * HOUR_MS)]).await.unwrap();
    }
    writer.wait(&clock, 2 * HOUR_MS).await;
    assert_eq!((lake.total("data-files"), removed_before_ms(&lake)), (1, None));
    writer.wait(&clock, 17 * HOUR_MS).await;
    // The cutoff moves in steps of a tenth of a day.
    assert_eq!((lake.ids(), writer.fact("expired_rows")), (Vec::from_iter(0..8), 4.into()));
    assert_eq!(removed_before_ms(&lake), Some(start_ms - 3 * DAY_MS / 10));
    for _ in 0..4 {
        writer.wait(&clock, 3 * HOUR_MS).await;
    }
    assert_eq!((lake.total("records"), lake.files("data").len()), (0, 0));

    // A longer retention does not lower the cutoff, and no record comes again.
    let (highest_ms, lake) = (removed_before_ms(&lake), lake.with_topic("retention.ms=864000000"));
    let mut writer = lake.open(0).await.unwrap();
    assert_eq!(writer.next, 12);
    write(&mut writer.task, &[timed(12, 0), timed(13, start_ms)]).await.unwrap();
    writer.settle().await.unwrap();
    assert_eq!((lake.ids(), removed_before_ms(&lake)), (vec![13], highest_ms));
}

#[tokio::test]
async fn the_other_rows_keep_their_values_in_any_shape() {
    for seed in 0..std::env::var("ICEBERG_SEEDS").map_or(6, |it| it.parse().unwrap()) {
        let (clock, mut random) = (Clock::start(), SplitMix64::new(seed));
        let spec = ["", "truncate(f0,10)"][seed as usize % 2];
        let mut lake = Lake::new(&format!("{IDLE} tables.default-partition-by={spec}"));
        let (mut shape, mut log) = (Shape::row(&mut random), Vec::new());
        let mut writer = lake.open(0).await.unwrap();
        // One file is longer than a batch of the rewrite.
        for count in [1500, 20, 3, 1] {
            let (schema, mut records) = (shape.schema(), Vec::new());
            for _ in 0..count {
                let (value, row) = shape.value(&mut random);
                let mut record = record(log.len() as i64, Data::new(schema.clone(), value));
                let days = below(&mut random, 5) as i64;
                record.timestamp = (days < 4).then(|| clock.now_ms() - days * DAY_MS);
                log.push((record.timestamp, row));
                records.push(record);
            }
            assert!(write(&mut writer.task, &records).await.unwrap().is_empty());
            shape.change(&mut random);
        }
        lake = lake.with_topic(ONE_DAY);
        let (mut writer, mut reader) = (lake.open(0).await.unwrap(), Reader::allowing_removals());
        for _ in 0..3 {
            writer.wait(&clock, DAY_MS / 2).await;
            reader.used(&lake.table(), |_| {});
            let mut found = Vec::new();
            for mut row in
                reader.scan(&lake.head()).data.keys().flat_map(|it| reader.rows[it].clone())
            {
                let kafka = row.as_object_mut().unwrap().remove("_kafka").unwrap();
                found.push((kafka["offset"].as_u64().unwrap() as usize, row));
            }
            found.sort_by_key(|it| it.0);
            let is_young = |time: Option<i64>| time.is_none_or(|it| it >= clock.now_ms() - DAY_MS);
            let young = log.iter().enumerate().filter(|it| is_young(it.1.0));
            assert!(
                found.iter().map(|it| (it.0, &it.1)).eq(young.map(|it| (it.0, &it.1.1))),
                "seed {seed}"
            );
        }
        assert_eq!(writer.fact("maintenance_failures"), 0);
    }
}

#[tokio::test]
async fn a_file_without_bounds_is_rewritten_once() {
    let pairs = format!("{IDLE} tables.write-props.write.metadata.metrics.default=none");
    let (clock, lake) = (Clock::start(), Lake::new(&pairs));
    let records = [timed(0, 0), timed(1, clock.now_ms())];
    write(&mut lake.open(0).await.unwrap().task, &records).await.unwrap();
    let lake = lake.with_topic(ONE_DAY);
    let mut writer = lake.open(0).await.unwrap();
    for _ in 0..2 {
        writer.wait(&clock, HOUR_MS).await;
        assert_eq!((lake.ids(), &lake.head()["sequence-number"]), (vec![1], &2.into()));
    }
}

#[tokio::test]
async fn a_compacted_topic_and_an_external_catalog_keep_their_rows_and_say_so() {
    let (lake, mock) =
        (Lake::new(IDLE).with_topic("retention.ms=1 compacted=true"), Mock::start().await);
    for (mut writer, reason) in [
        (lake.open(0).await.unwrap(), "is compacted"),
        (mock.open_topic(IDLE, "retention.ms=1").await, "external catalog"),
    ] {
        writer.commit(0..3).await;
        writer.settle().await.unwrap();
        let warning = writer.warning();
        assert!(
            warning.contains("headwater.iceberg.retention.ms") && warning.contains(reason),
            "{warning}"
        );
    }
    assert_eq!((lake.ids().len(), mock.rows("db.t").len()), (3, 3));
}
