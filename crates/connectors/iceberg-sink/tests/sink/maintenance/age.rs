//! A table stays cheap when it has a long life, many schemas or many partitions.

use super::clock::{Clock, DAY_MS, HOUR_MS, MINUTE_MS};
use super::*;
use std::ffi::OsString;

const BY_DAY: &str =
    "tables.record-layout=envelope tables.default-partition-by=day(_kafka.timestamp)";
/// The default of a topic's table.
const INTERVAL_MS: i64 = 30_000;
const COMMITS_AN_HOUR: i64 = HOUR_MS / INTERVAL_MS;
/// A table counts as new for so many commits.
const YOUNG_COMMITS: i64 = 20;
const COMMIT_BYTES_MAX: u64 = 300_000;

/// A table that gets one row in each commit.
struct Life {
    lake: Lake,
    writer: Writer,
    files: BTreeSet<OsString>,
    next: i64,
}

/// The cost of some commits with their maintenance.
#[derive(Debug, Default)]
struct Cost {
    commits: u32,
    bytes: u64,
    largest_bytes: u64,
    cpu: Duration,
}

impl Life {
    async fn new(lake: Lake) -> Self {
        Self { writer: lake.open(0).await.unwrap(), lake, files: BTreeSet::new(), next: 0 }
    }

    /// Fills each of so many past days with one file.
    async fn backfill(&mut self, clock: &Clock, days: i64) {
        let records = (0..days).map(|it| timed(self.next + it, clock.now_ms() - (it + 1) * DAY_MS));
        assert!(write(&mut self.writer.task, &Vec::from_iter(records)).await.unwrap().is_empty());
        self.writer.settle().await.unwrap();
        self.next += days;
    }

    async fn run(&mut self, clock: &Clock, commits: i64, interval_ms: i64, cost: &mut Cost) {
        for _ in 0..commits {
            clock.advance(interval_ms);
            self.commit(clock, interval_ms, cost).await;
        }
    }

    async fn commit(&mut self, clock: &Clock, interval_ms: i64, cost: &mut Cost) {
        let (record, before) = (timed(self.next, clock.now_ms()), process_cpu());
        assert!(write(&mut self.writer.task, &[record]).await.unwrap().is_empty());
        self.writer.settle().await.unwrap();
        cost.cpu += process_cpu() - before;
        let bytes = self.note_files(interval_ms);
        (cost.bytes, cost.largest_bytes) = (cost.bytes + bytes, cost.largest_bytes.max(bytes));
        (self.next, cost.commits) = (self.next + 1, cost.commits + 1);
    }

    /// Gives the size of the new metadata files. It also ages the earlier versions, because the store has its own clock.
    fn note_files(&mut self, interval_ms: i64) -> u64 {
        let (directory, mut bytes) = (self.lake.directory.join("metadata"), 0);
        let all = BTreeSet::from_iter(
            fs::read_dir(&directory).unwrap().map(|it| it.unwrap().file_name()),
        );
        for name in &all {
            let path = directory.join(name);
            if !self.files.contains(name) {
                bytes += path.metadata().unwrap().len();
            } else if path.extension().is_some_and(|it| it == "json") {
                let file = fs::File::open(path).unwrap();
                let modified = file.metadata().unwrap().modified().unwrap();
                file.set_modified(modified - Duration::from_millis(interval_ms as u64)).unwrap();
            }
        }
        self.files = all;
        bytes
    }

    fn count(&self, member: &str) -> usize {
        self.lake.table()[member].as_array().unwrap().len()
    }
}

fn process_cpu() -> Duration {
    rustix::time::clock_gettime(rustix::time::ClockId::ProcessCPUTime).try_into().unwrap()
}

/// `ICEBERG_HOURS=120` runs five days, and `ICEBERG_DAYS=3650` begins with as many partitions. The figures are those
/// of the last tenth of the hours. The CPU times count only if the test runs alone.
#[tokio::test]
async fn an_old_tables_commit_writes_at_most_300_kb() {
    let number = |name, usual: i64| std::env::var(name).map_or(usual, |it| it.parse().unwrap());
    let (hours, days, clock) =
        (number("ICEBERG_HOURS", 3), number("ICEBERG_DAYS", 0), Clock::start());
    let pairs = if days > 0 { BY_DAY } else { "tables.record-layout=envelope" };
    let (mut life, mut costs) = (Life::new(Lake::new(pairs)).await, Vec::new());
    life.backfill(&clock, days).await;
    let (paired, mut new) = ((hours / 10).max(1), Cost::default());
    for hour in 0..hours {
        let mut cost = Cost::default();
        for _ in 0..COMMITS_AN_HOUR / YOUNG_COMMITS {
            if hour < hours - paired {
                life.run(&clock, YOUNG_COMMITS, INTERVAL_MS, &mut cost).await;
                continue;
            }
            // The old table takes turns with a new one, whose creation does not count.
            let mut young = Life::new(Lake::new(pairs)).await;
            young.commit(&clock, INTERVAL_MS, &mut Cost::default()).await;
            for _ in 0..YOUNG_COMMITS {
                life.run(&clock, 1, INTERVAL_MS, &mut cost).await;
                young.commit(&clock, INTERVAL_MS, &mut new).await;
            }
        }
        costs.push(cost);
    }
    let old = costs.iter().rev().take(paired as usize).fold(Cost::default(), |all, it| Cost {
        commits: all.commits + it.commits,
        bytes: all.bytes + it.bytes,
        largest_bytes: all.largest_bytes.max(it.largest_bytes),
        cpu: all.cpu + it.cpu,
    });
    for (name, it) in [("a new table", &new), ("the old table", &old)] {
        let (bytes, most, cpu) =
            (it.bytes / u64::from(it.commits), it.largest_bytes, it.cpu / it.commits);
        println!("{name}: a commit writes {bytes} bytes, at most {most}, in {cpu:.2?} of CPU");
    }
    println!("the old table needs {:.2} times the CPU", old.cpu.div_duration_f64(new.cpu));
    let (second, last) = (&costs[1], costs.last().unwrap());
    assert!(last.bytes <= COMMIT_BYTES_MAX * COMMITS_AN_HOUR as u64, "{last:?}");
    assert!(last.bytes * 100 <= second.bytes * 110, "{costs:?}");
    assert!(life.count("snapshots") as i64 <= COMMITS_AN_HOUR + 15);
    // The cleanups have kept up.
    assert!(life.lake.files("data").len() as i64 <= days + 4 * COMMITS_AN_HOUR);
    assert!(life.writer.fact("removed_files").as_u64() > Some(0));
    assert_eq!(life.writer.fact("maintenance_failures"), 0);
    assert_eq!(life.lake.ids(), Vec::from_iter(0..life.next));
}

#[tokio::test]
async fn a_topic_changes_the_history_and_an_existing_table_keeps_its_own() {
    let clock = Clock::start();
    let (days, worker) =
        ("history.ms=432000000", "tables.write-props.history.expire.max-snapshot-age-ms=0");
    for (is_new, pairs, topic, snapshots) in [
        (true, "", "", 2),
        (true, "", "history.ms=-1", 2),
        (true, worker, days, 12),
        (false, "", "", 12),
        (false, "", "history.ms=0", 2),
    ] {
        let mut life = Life::new(Lake::new(pairs).with_topic(topic)).await;
        life.run(&clock, 11, 1, &mut Cost::default()).await;
        if !is_new {
            let (mut table, directory) = (life.lake.table(), life.lake.directory.join("metadata"));
            table["properties"]
                .as_object_mut()
                .unwrap()
                .remove("headwater.history.default-ms")
                .unwrap();
            let hint = fs::read_to_string(directory.join("version-hint.text")).unwrap();
            fs::write(directory.join(format!("v{hint}.metadata.json")), table.to_string()).unwrap();
        }
        life.run(&clock, 1, 2 * HOUR_MS, &mut Cost::default()).await;
        // A merge of the cold files may have added a snapshot.
        let table = life.lake.table();
        let all = table["snapshots"].as_array().unwrap().iter();
        let appends = all.filter(|it| it["summary"]["operation"] == "append");
        assert_eq!(appends.count(), snapshots, "{pairs} {topic}");
    }
}

#[tokio::test]
async fn the_metadata_log_has_a_version_for_a_transaction_of_15_minutes() {
    let (clock, mut life) = (Clock::start(), Life::new(Lake::new("")).await);
    life.run(&clock, 25, MINUTE_MS, &mut Cost::default()).await;
    let table = life.lake.table();
    let log = table["metadata-log"].as_array().unwrap();
    assert_eq!(log[0]["timestamp-ms"], clock.now_ms() - 15 * MINUTE_MS);
    for entry in log {
        let file = entry["metadata-file"].as_str().unwrap().into();
        let version: Json = serde_json::from_slice(&read(&file)).unwrap();
        assert_eq!(version["last-updated-ms"], entry["timestamp-ms"]);
    }
    assert!(!life.lake.directory.join("metadata/v1.metadata.json").exists());
}

/// It has `count` keys of this length, and one of them is new.
fn with_keys(id: i64, count: i64, length: usize) -> Record {
    let keys = Vec::from_iter((id..id + count).map(|it| format!(r#""k{it:0length$}": 1"#)));
    from_json(id, &format!(r#"{{"id": {id}, "seen": {{{}}}}}"#, keys.join(",")))
}

#[tokio::test]
async fn former_schemas_are_limited_and_expire() {
    let (clock, mut life) = (Clock::start(), Life::new(Lake::new("")).await);
    for id in 0..11 {
        assert!(write(&mut life.writer.task, &[with_keys(id, 200, 200)]).await.unwrap().is_empty());
        let table = life.lake.table();
        let ids =
            Vec::from_iter(table["schemas"].as_array().unwrap().iter().map(|it| &it["schema-id"]));
        assert!(
            table["snapshots"].as_array().unwrap().iter().all(|it| ids.contains(&&it["schema-id"]))
        );
        assert!(table.to_string().len() as u64 <= COMMIT_BYTES_MAX, "{id}");
    }
    assert!(life.count("schemas") > 1);
    life.next = 11;
    life.run(&clock, 1, 2 * HOUR_MS, &mut Cost::default()).await;
    assert_eq!((life.count("schemas"), life.lake.ids()), (1, Vec::from_iter(0..12)));
}

#[tokio::test]
async fn an_external_catalog_may_remove_the_schemas_or_refuse() {
    for (removes_schemas, schemas) in [(true, 1), (false, 11)] {
        let mock = Mock::start().await;
        mock.state.lock().removes_schemas = removes_schemas;
        let pairs = "tables.write-props.history.expire.min-snapshots-to-keep=1";
        let mut writer = mock.open_topic(pairs, "").await;
        for id in 0..11 {
            assert!(write(&mut writer.task, &[with_keys(id, 1, 1)]).await.unwrap().is_empty());
        }
        assert_eq!(mock.table("db.t")["schemas"].as_array().unwrap().len(), schemas);
        assert_eq!(writer.progress.all().remove("warning").unwrap_or_default(), Json::Null);
    }
}

#[tokio::test]
async fn the_few_files_of_each_cold_partition_become_one() {
    let (clock, mut life) = (Clock::start(), Life::new(Lake::new(BY_DAY)).await);
    for days in [30, 20, 10] {
        life.backfill(&clock, days).await;
    }
    assert_eq!(life.lake.total("data-files"), 60);
    life.run(&clock, 1, 2 * HOUR_MS, &mut Cost::default()).await;
    assert_eq!((life.lake.total("data-files"), life.lake.ids()), (31, Vec::from_iter(0..61)));
}

#[tokio::test]
async fn a_partition_spec_that_the_table_lacks_is_reported() {
    let mut lake = Lake::new(BY_DAY);
    lake.open(0).await.unwrap().commit(0..1).await;
    for (spec, is_reported) in [
        ("day(_kafka.timestamp)", false),
        ("", false),
        ("hour(_kafka.timestamp)", true),
        ("day(_kafka.timestamp),id", true),
    ] {
        lake.pairs = format!("{BY_DAY} tables.default-partition-by={spec}");
        let mut writer = lake.open(0).await.unwrap();
        writer.settle().await.unwrap();
        assert_eq!(
            writer.warning().contains("headwater.iceberg.partition.spec"),
            is_reported,
            "{spec}"
        );
    }
}
