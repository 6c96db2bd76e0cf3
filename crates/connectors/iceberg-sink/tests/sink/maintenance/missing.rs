//! A missing data file is noticed without a query.

use super::clock::{Clock, DAY_MS, HOUR_MS, MINUTE_MS};
use super::old_rows::{IDLE, ONE_DAY};
use super::*;

impl Writer {
    fn damaged_files(&self) -> Option<u64> {
        self.progress.all().get("damaged_files")?.as_u64()
    }
}

/// A table with three files, each in a partition of its own, so that no merge reads them.
async fn three_files(clock: &Clock, pairs: &str) -> (Lake, Vec<PathBuf>) {
    let lake = Lake::new(&format!("{IDLE} tables.default-partition-by=id {pairs}"));
    let records = Vec::from_iter((0..3).map(|it| timed(it, clock.now_ms())));
    write(&mut lake.open(0).await.unwrap().task, &records).await.unwrap();
    let files = Vec::from_iter(lake.files("data"));
    (lake, files)
}

#[tokio::test]
async fn it_is_named_after_a_start_and_each_hour_until_it_is_back() {
    for pairs in ["", "tables.write-props.gc.enabled=false"] {
        let clock = Clock::start();
        let (lake, files) = three_files(&clock, pairs).await;
        let aside = |index: usize| lake.directory.join(index.to_string());
        fs::rename(&files[0], aside(0)).unwrap();
        let mut writer = lake.open(0).await.unwrap();
        writer.wait(&clock, 0).await;
        let warning = writer.warning();
        assert!(warning.contains(files[0].to_str().unwrap()), "{warning}");
        assert!(warning.contains("`headwater iceberg verify t`"), "{warning}");
        assert_eq!(writer.damaged_files(), Some(1));

        fs::rename(aside(0), &files[0]).unwrap();
        writer.wait(&clock, 5 * MINUTE_MS).await;
        assert_eq!((writer.damaged_files(), writer.warning()), (None, String::new()));

        files[1..].iter().for_each(|it| fs::remove_file(it).unwrap());
        writer.wait(&clock, HOUR_MS).await;
        assert_eq!(writer.damaged_files(), Some(2));
    }
}

#[tokio::test]
async fn once_it_has_left_the_table_the_cleanups_go_on() {
    let clock = Clock::start();
    let (lake, files) = three_files(&clock, "").await;
    let lake = lake.with_topic(&format!("{ONE_DAY} history.ms={}", 5 * DAY_MS));
    fs::remove_file(&files[0]).unwrap();
    let mut writer = lake.open(0).await.unwrap();
    writer.wait(&clock, 0).await;
    assert_eq!(writer.damaged_files(), Some(1));
    for millis in [2 * DAY_MS, HOUR_MS] {
        writer.wait(&clock, millis).await;
        assert_eq!((writer.damaged_files(), writer.warning()), (None, String::new()));
    }
    // The first snapshot still has the others.
    assert_eq!((lake.total("records"), lake.files("data").len()), (0, 2));
}
