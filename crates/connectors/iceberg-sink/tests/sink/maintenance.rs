//! Merges and cleanups of a table in the built-in catalog.

mod age;
mod clock;
mod missing;
mod old_rows;
mod outages;
mod reader;
mod seeded;
mod shapes;

use crate::*;
use headwater_connector::Progress;
use std::collections::BTreeSet;
use std::fs;
use std::path::PathBuf;
use std::time::{Duration, Instant};

/// Snapshots expire and files are removed at once.
const HASTY: &str =
    "catalog.cleanup.min-age-ms=0 tables.write-props.history.expire.max-snapshot-age-ms=0";
const FILE_PER_RECORD: &str = "tables.write-props.write.target-file-size-bytes=1";
/// It only ends a test that hangs.
const PATIENCE: Duration = Duration::from_secs(300);

/// A warehouse with the table `db.t`.
pub struct Lake {
    warehouse: tempfile::TempDir,
    directory: PathBuf,
    pairs: String,
    /// The topic's settings, each below `headwater.iceberg.`.
    topic: String,
}

pub struct Writer {
    pub task: Task,
    progress: Progress,
    next: usize,
}

impl Lake {
    pub fn new(pairs: &str) -> Self {
        let warehouse = tempfile::tempdir().unwrap();
        let directory = warehouse.path().join("db/t");
        Self { directory, warehouse, pairs: pairs.to_owned(), topic: String::new() }
    }

    fn with_topic(self, pairs: &str) -> Self {
        Self { topic: pairs.to_owned(), ..self }
    }

    pub async fn open(&self, partition: usize) -> Result<Writer, Error> {
        let settings = built_in(self.warehouse.path().to_str().unwrap(), &self.pairs);
        Writer::open(&of_topic(&settings, &self.topic), partition).await
    }

    /// The newest version. After a kill the version hint may be behind it.
    fn table(&self) -> Json {
        let names = fs::read_dir(self.directory.join("metadata"))
            .unwrap()
            .map(|it| it.unwrap().file_name());
        let versions = names.filter_map(|it| {
            it.to_str()?.strip_prefix('v')?.strip_suffix(".metadata.json")?.parse::<u64>().ok()
        });
        let file = format!("metadata/v{}.metadata.json", versions.max().unwrap());
        serde_json::from_slice(&fs::read(self.directory.join(file)).unwrap()).unwrap()
    }

    fn head(&self) -> Json {
        self.table()["snapshots"].as_array().unwrap().last().unwrap().clone()
    }

    pub fn total(&self, name: &str) -> u64 {
        self.head()["summary"][format!("total-{name}")].as_str().unwrap().parse().unwrap()
    }

    /// The data files, manifests and lists in `data` or `metadata`.
    fn files(&self, kind: &str) -> BTreeSet<PathBuf> {
        let all = fs::read_dir(self.directory.join(kind)).unwrap().map(|it| it.unwrap().path());
        all.filter(|it| it.extension().is_some_and(|it| it == "parquet" || it == "avro")).collect()
    }

    fn ids(&self) -> Vec<i64> {
        let mut reader = match self.topic.contains("retention") {
            true => reader::Reader::allowing_removals(),
            false => reader::Reader::default(),
        };
        reader.scan(&self.head());
        let mut ids =
            Vec::from_iter(reader.rows.values().flatten().map(|it| it["id"].as_i64().unwrap()));
        ids.sort_unstable();
        ids
    }
}

/// Makes it the connector of a topic with these settings, each below `headwater.iceberg.`.
fn of_topic(settings: &Settings, pairs: &str) -> Settings {
    let mut given = settings.given().clone();
    for pair in pairs.split_whitespace().chain(["topic.id=topic"]) {
        let (name, value) = pair.split_once('=').unwrap();
        given.insert(format!("headwater.iceberg.{name}"), value.to_owned());
    }
    Settings::parse(IcebergSink::default().settings(), &given).unwrap()
}

impl Mock {
    async fn open_topic(&self, pairs: &str, topic: &str) -> Writer {
        let (context, settings) =
            (SinkContext::default(), of_topic(&settings(self.port, pairs), topic));
        let opened = open_in(context.clone(), self.sink(), &settings, StartReason::Continued).await;
        Writer { task: opened.unwrap().0, progress: context.progress, next: 0 }
    }
}

/// A record with an id and a timestamp.
fn timed(id: i64, time_ms: i64) -> Record {
    let mut record = from_json(id, &format!(r#"{{"id": {id}}}"#));
    record.timestamp = Some(time_ms);
    record
}

impl Writer {
    async fn open(settings: &Settings, partition: usize) -> Result<Self, Error> {
        let mut context = SinkContext::default();
        context.reader = "first".to_owned();
        let progress = context.progress.clone();
        let mut task = IcebergSink::default().start(settings, context).await?;
        let stored =
            testing::open(&mut *task, &[("t".into(), partition as i32)], StartReason::Continued)
                .await?;
        Ok(Self {
            task,
            progress,
            next: stored.values().next().map_or(0, |it| it.next.max(0) as usize),
        })
    }

    pub fn fact(&self, name: &str) -> Json {
        self.progress.all().remove("tables").unwrap_or_default()["db.t"][name].clone()
    }

    fn warning(&self) -> String {
        let warning = self.progress.all().remove("maintenance_warning").unwrap_or_default();
        warning.as_str().unwrap_or_default().to_owned()
    }

    async fn commit(&mut self, offsets: Range<i64>) {
        assert!(write(&mut self.task, &numbered(offsets)).await.unwrap().is_empty());
    }

    async fn tick_until(&mut self, is_done: impl Fn(&Self) -> bool) -> Result<(), Error> {
        let (start, mut ticks) = (Instant::now(), tokio::time::interval(Duration::from_millis(2)));
        loop {
            self.task.tick().await?;
            if is_done(self) {
                return Ok(());
            }
            assert!(start.elapsed() < PATIENCE, "{:?}", self.progress.all());
            ticks.tick().await;
        }
    }

    /// Finishes the maintenance that is due.
    pub async fn settle(&mut self) -> Result<(), Error> {
        self.tick_until(|it| it.fact("maintaining") != true).await
    }
}

#[tokio::test]
async fn a_task_without_records_merges_expires_and_cleans_up() {
    let lake = Lake::new(&format!("{HASTY} {FILE_PER_RECORD} control.commit.interval-ms=1"));
    let mut idle = lake.open(0).await.unwrap();
    let mut records = numbered(0..45);
    records.iter_mut().for_each(|it| it.origin.as_mut().unwrap().partition = 1);
    write(&mut lake.open(1).await.unwrap().task, &records).await.unwrap();
    let foreign = lake.directory.join("data/00000000-1-0-1.parquet");
    fs::write(&foreign, "of another table").unwrap();
    // One list stays, with the manifests of the added and the deleted files.
    idle.tick_until(|_| lake.files("data").len() == 2 && lake.files("metadata").len() == 3)
        .await
        .unwrap();
    assert!(foreign.exists());
    assert_eq!(lake.ids(), Vec::from_iter(0..45));
    assert_eq!(lake.open(1).await.unwrap().next, 45);
}

#[tokio::test]
async fn large_inputs_fill_a_file_with_several_row_groups() {
    use headwater_formats::Value;
    let lake = Lake::new("tables.write-props.write.parquet.compression-codec=none");
    let mut writer = lake.open(0).await.unwrap();
    let megabyte = |id: i64| {
        let text = format!("{id:16}").repeat(1 << 16);
        record(
            id,
            Data::schemaless(Value::Map(vec![
                ("id".into(), Value::Int64(id)),
                ("text".into(), text.into()),
            ])),
        )
    };
    for ids in [0..4, 4..22, 22..28, 28..33] {
        assert!(
            write(&mut writer.task, &Vec::from_iter(ids.map(megabyte))).await.unwrap().is_empty()
        );
    }
    writer.settle().await.unwrap();
    assert_eq!((lake.total("data-files"), lake.ids()), (1, Vec::from_iter(0..33)));
}

#[tokio::test]
async fn replaced_files_and_orphans_stay_for_the_minimum_age() {
    let lake = Lake::new(&format!(
        "{FILE_PER_RECORD} tables.write-props.history.expire.max-snapshot-age-ms=0"
    ));
    lake.open(0).await.unwrap().task.put(&numbered(0..1)).await.unwrap();
    let mut writer = lake.open(0).await.unwrap();
    for first in (0..60).step_by(4) {
        writer.commit(first..first + 4).await;
        writer.settle().await.unwrap();
    }
    assert_eq!((lake.total("data-files"), lake.files("data").len()), (21, 62));
}

#[tokio::test]
async fn a_paused_task_cannot_commit_a_removed_file() {
    let lake = Lake::new(&format!("{HASTY} {FILE_PER_RECORD} control.commit.interval-ms=1"));
    let mut paused = lake.open(0).await.unwrap();
    paused.commit(0..1).await;
    paused.task.put(&numbered(1..2)).await.unwrap();
    assert_eq!(lake.files("data").len(), 2);
    lake.open(0).await.unwrap().tick_until(|_| lake.files("data").len() == 1).await.unwrap();
    let error = paused.task.flush().await.unwrap_err();
    assert!(error.is_transient() && error.to_string().contains("a cleanup"), "{error}");
    lake.open(0).await.unwrap().commit(1..2).await;
    assert_eq!(lake.ids(), [0, 1]);
}

#[tokio::test]
async fn of_two_merges_of_the_same_files_one_is_committed() {
    let lake = Lake::new(FILE_PER_RECORD);
    let mut slow = lake.open(0).await.unwrap();
    slow.commit(0..40).await;
    slow.task.tick().await.unwrap();
    let lake = Lake { pairs: "control.commit.interval-ms=1".to_owned(), ..lake };
    lake.open(0).await.unwrap().tick_until(|it| it.fact("merges") == 1).await.unwrap();
    slow.settle().await.unwrap();
    assert_eq!((lake.files("data").len(), lake.ids()), (42, Vec::from_iter(0..40)));
}

#[tokio::test]
async fn a_damaged_data_file_is_named_and_the_others_are_merged() {
    let damages: [fn(&mut Vec<u8>); 4] =
        [|it| it.truncate(9), |it| it.fill(0), |it| it[4..30].fill(0xff), |it| it[0] ^= 1];
    for damage in damages {
        let lake = Lake::new(FILE_PER_RECORD);
        let mut writer = lake.open(0).await.unwrap();
        writer.commit(0..45).await;
        let victim = lake.files("data").into_iter().nth(20).unwrap();
        let (whole, mut bytes) = (fs::read(&victim).unwrap(), fs::read(&victim).unwrap());
        damage(&mut bytes);
        fs::write(&victim, bytes).unwrap();
        writer.settle().await.unwrap();
        assert!(writer.warning().contains(victim.to_str().unwrap()), "{}", writer.warning());
        assert_eq!([writer.fact("merged_files"), writer.fact("maintenance_failures")], [44, 1]);
        assert_eq!(writer.progress.all()["damaged_files"], 1);
        writer.commit(45..46).await;
        fs::write(&victim, whole).unwrap();
        assert_eq!(lake.ids(), Vec::from_iter(0..46));
    }
}

#[tokio::test]
async fn damaged_metadata_stops_each_removal() {
    let lake = Lake::new(&format!("{HASTY} {FILE_PER_RECORD} control.commit.interval-ms=1"));
    let mut killed = lake.open(0).await.unwrap();
    killed.commit(0..1).await;
    killed.task.put(&numbered(1..2)).await.unwrap();
    for victim in lake.files("metadata") {
        let whole = fs::read(&victim).unwrap();
        let find = |part: &[u8]| whole.windows(part.len()).position(|it| it == part);
        // Both are still valid Avro: one has no entries, and the other names another file.
        let empty = whole[..find(&whole[whole.len() - 16..]).unwrap() + 16].to_vec();
        let (mut renamed, end) = (whole.clone(), find(b".parquet").or(find(b".avro")).unwrap());
        renamed[end - 16..end].fill(b'0');
        let name = victim.to_str().unwrap();
        for (bytes, named) in [(Vec::new(), name), (empty, name), (renamed, "0000000000000000.")] {
            fs::write(&victim, bytes).unwrap();
            let mut writer = lake.open(0).await.unwrap();
            writer
                .tick_until(|it| it.fact("maintenance_failures").as_u64() > Some(2))
                .await
                .unwrap();
            assert!(writer.warning().contains(named), "{}", writer.warning());
            assert_eq!((lake.files("data").len(), lake.files("metadata").len()), (2, 2));
        }
        fs::write(&victim, whole).unwrap();
    }
    lake.open(0).await.unwrap().tick_until(|_| lake.files("data").len() == 1).await.unwrap();
}

#[tokio::test]
async fn a_table_of_another_catalog_is_not_maintained() {
    let (mock, context) = (Mock::start().await, SinkContext::default());
    let task = mock.open_in(&context, &format!("{HASTY} {FILE_PER_RECORD}")).await;
    let mut writer = Writer { task, progress: context.progress, next: 0 };
    writer.commit(0..45).await;
    writer.settle().await.unwrap();
    assert_eq!((writer.fact("merges"), entries(&mock.table("db.t")).len()), (Json::Null, 45));
}
