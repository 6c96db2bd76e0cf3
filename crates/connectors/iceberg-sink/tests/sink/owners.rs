//! Several clusters want one table. Each record has a unique id, so the rows show any loss and any repeat.

mod losses;
mod seeded;

use crate::*;
use headwater_connector::internal::{
    Checkpoints, Presence, READ_ONLY, Request, TableSource, TakeOver, TakenOver,
};
use headwater_connector::{Origin, SinkPosition, TopicPartition, Topics, async_trait};
use headwater_types::drill;
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

const ENVELOPE: &str = "tables.record-layout=envelope tables.schema-force-optional=true";

/// A cluster with one partition. A record's id is also its timestamp.
#[derive(Clone, Debug)]
struct Cluster {
    id: String,
    reader: &'static str,
    address: &'static str,
    disk: &'static str,
    log: Vec<i64>,
    /// Retention has removed the records before this offset.
    start: i64,
    /// Retention removes all records as soon as somebody reads them. It tells whether that has happened.
    expiry: Option<Arc<AtomicBool>>,
    /// That read still gets the records.
    expires_late: bool,
    topic_id: Option<&'static str>,
    /// A read of records times out.
    is_stuck: bool,
    /// The log has other records than the table's checkpoint.
    has_diverged: bool,
    /// The cluster compares its log with the table's checkpoint, if retention has left that record.
    compares: bool,
    requests: Vec<Request>,
    /// An owner that shows life whenever this cluster asks its own brokers, and the table that it wants.
    beside: Option<(Arc<Cluster>, Settings, &'static str)>,
    /// Another cluster that checks its table whenever this one reads records.
    meanwhile: Option<(Arc<Cluster>, Settings)>,
    worker: IcebergSink,
}

impl Cluster {
    fn new(id: &str, address: &'static str, log: impl IntoIterator<Item = i64>) -> Self {
        let (log, requests, worker) =
            (log.into_iter().collect(), Vec::new(), IcebergSink::default());
        Self {
            id: id.into(),
            reader: "first",
            address,
            disk: address,
            log,
            start: 0,
            expiry: None,
            expires_late: false,
            topic_id: None,
            is_stuck: false,
            has_diverged: false,
            compares: false,
            requests,
            beside: None,
            meanwhile: None,
            worker,
        }
    }

    fn with_request(mut self, id: &str) -> Self {
        self.requests.push(Request {
            id: id.to_owned(),
            from: Some("primary".to_owned()),
            topic_id: None,
            ends: BTreeMap::new(),
        });
        self
    }

    fn beside(&self, owner: &Self, settings: &Settings, table: &'static str) -> Self {
        Self { beside: Some((Arc::new(owner.clone()), settings.clone(), table)), ..self.clone() }
    }

    fn own_presence(&self) -> Presence {
        Presence {
            cluster_id: self.id.clone(),
            brokers: [(1, self.address.to_owned())].into(),
            anchors: [self.disk.to_owned()].into(),
            leaders: vec![self.address.to_owned()],
            silence: Duration::from_millis(7),
        }
    }

    async fn show_life(&self, settings: &Settings, table: &str) -> Result<(), Error> {
        self.worker
            .open_warehouse(settings)?
            .show_life(&self.own_presence(), &[table.to_owned()])
            .await
    }

    fn context(&self) -> SinkContext {
        let mut context = SinkContext::default();
        context.reader = self.reader.to_owned();
        context.topics = Some(Arc::new(self.clone()));
        context.table_source = Some(Arc::new(self.clone()));
        context
    }

    /// Runs a task until the table has the log.
    async fn run(&self, settings: &Settings) -> Result<(), Error> {
        let mut task = self.worker.start(settings, self.context()).await?;
        testing::open(&mut *task, &[("t".into(), 0)], StartReason::Continued).await?;
        write(&mut task, &self.records()).await.map(drop)
    }

    fn records(&self) -> Vec<Record> {
        let checkpoints = Arc::new(self.clone());
        let record = |(offset, id): (i64, &i64)| {
            let mut record = from_json(offset, &format!(r#"{{"id": {id}}}"#));
            record.timestamp = Some(*id);
            record.origin = Some(Origin::new("t", 0, offset).with_checkpoints(checkpoints.clone()));
            record
        };
        (0..).zip(&self.log).map(record).collect()
    }

    async fn is_refused(&self, settings: &Settings) {
        let error = self.run(settings).await.unwrap_err().to_string();
        assert!(error.contains("run `headwater iceberg take-over t`"), "{error}");
    }

    async fn take_over(&self, settings: &Settings, options: TakeOver) -> TakenOver {
        self.worker.take_over(settings, self.context(), options).await.unwrap()
    }

    async fn is_behind(&self, settings: &Settings) -> bool {
        self.worker.check_table(settings, self.context()).await.unwrap()
    }
}

impl Checkpoints for Cluster {
    fn after(&self, offset: i64) -> Option<String> {
        Some(format!("after {:?}", self.log.get(offset as usize)))
    }
}

#[async_trait]
impl Topics for Cluster {
    fn cluster_id(&self) -> Option<String> {
        Some(self.id.clone())
    }

    async fn id(&self, _: &str) -> Result<Option<String>, Error> {
        Ok(self.topic_id.map(str::to_owned))
    }

    async fn ends(&self, keys: &[TopicPartition]) -> Result<BTreeMap<TopicPartition, i64>, Error> {
        Ok(keys.iter().map(|it| (it.clone(), self.log.len() as i64)).collect())
    }

    async fn has_diverged(&self, _: &TopicPartition, at: &SinkPosition) -> Result<bool, Error> {
        let is_other = at.next > self.start && self.after(at.next - 1) != at.checkpoint;
        Ok(self.has_diverged || (self.compares && is_other))
    }
}

#[async_trait]
impl TableSource for Cluster {
    async fn presence(&self) -> Result<Presence, Error> {
        if let Some((owner, settings, table)) = &self.beside {
            owner.show_life(settings, table).await?;
        }
        Ok(self.own_presence())
    }

    async fn requests(&self, _: bool) -> Result<Vec<Request>, Error> {
        Ok(self.requests.clone())
    }

    async fn logs(&self) -> Result<BTreeMap<i32, Range<i64>>, Error> {
        let has_expired = self.expiry.as_ref().is_some_and(|it| it.load(Ordering::Relaxed));
        let end = self.log.len() as i64;
        Ok([(0, if has_expired { end } else { self.start }..end)].into())
    }

    async fn records(&self, _: i32, offsets: Range<i64>) -> Result<Vec<(i64, Option<i64>)>, Error> {
        if let Some((other, settings)) = &self.meanwhile {
            other.is_behind(settings).await;
        }
        if self.is_stuck {
            return Err(Error::transient("timeout"));
        } else if let Some(has_expired) = &self.expiry
            && (has_expired.swap(true, Ordering::Relaxed) || !self.expires_late)
        {
            return Ok(Vec::new());
        }
        Ok(offsets.map(|it| (it, Some(self.log[it as usize]))).collect())
    }

    async fn has_position(&self, _: i32, _: &SinkPosition) -> Result<bool, Error> {
        Ok(false)
    }

    async fn restart_at(
        &self,
        offsets: &BTreeMap<i32, i64>,
    ) -> Result<BTreeMap<i32, SinkPosition>, Error> {
        let position = |next| SinkPosition::new(next, self.after(next - 1));
        Ok(offsets.iter().map(|(index, next)| (*index, position(*next))).collect())
    }
}

fn with(settings: &Settings, pairs: &[(&str, &str)]) -> Settings {
    let mut given = settings.given().clone();
    given.extend(pairs.iter().map(|it| (it.0.to_owned(), it.1.to_owned())));
    Settings::parse(IcebergSink::default().settings(), &given).unwrap()
}

/// A table that the primary has filled with these ids.
async fn filled(ids: Range<i64>) -> (tempfile::TempDir, Settings, Cluster) {
    let (lake, primary) = (tempfile::tempdir().unwrap(), Cluster::new("primary", "p", ids));
    let settings = built_in(lake.path().to_str().unwrap(), ENVELOPE);
    primary.show_life(&settings, "db.t").await.unwrap();
    primary.run(&settings).await.unwrap();
    (lake, settings, primary)
}

/// A table that has these ids from the topic `old`, and its cluster with the topic `new` instead.
async fn recreated(ids: Range<i64>) -> (tempfile::TempDir, Settings, Cluster) {
    let lake = tempfile::tempdir().unwrap();
    let settings = built_in(lake.path().to_str().unwrap(), ENVELOPE);
    let [old, new] =
        ["old", "new"].map(|id| with(&settings, &[("headwater.iceberg.topic.id", id)]));
    let primary = Cluster { topic_id: Some("old"), ..Cluster::new("primary", "p", ids) };
    primary.run(&old).await.unwrap();
    (lake, new, Cluster { topic_id: Some("new"), log: vec![10], ..primary })
}

/// The ids of the rows, in order.
fn ids(table: &Json) -> Vec<i64> {
    let id = |row: &String| {
        row.split("id: ").nth(1).unwrap().split([',', '}']).next().unwrap().parse().unwrap()
    };
    let mut ids: Vec<i64> = rows_of(table).iter().map(id).collect();
    ids.sort_unstable();
    ids
}

fn assert_ids(table: &Json, expected: impl IntoIterator<Item = i64>) {
    assert_eq!(ids(table), Vec::from_iter(BTreeSet::from_iter(expected)));
}

fn version(lake: &tempfile::TempDir) -> u32 {
    let hint = std::fs::read_to_string(lake.path().join("db/t/metadata/version-hint.text"));
    hint.unwrap().trim().parse().unwrap()
}

fn roll_back(lake: &tempfile::TempDir, commits: u32) {
    let (metadata, last) = (lake.path().join("db/t/metadata"), version(lake));
    for back in 0..commits {
        std::fs::remove_file(metadata.join(format!("v{}.metadata.json", last - back))).unwrap();
    }
    std::fs::write(metadata.join("version-hint.text"), (last - commits).to_string()).unwrap();
}

fn table(lake: &tempfile::TempDir) -> Json {
    current(&lake.path().join("db/t"))
}

fn files(directory: &Path) -> BTreeMap<std::path::PathBuf, Vec<u8>> {
    let of_entry = |path: std::path::PathBuf| match path.is_dir() {
        true => files(&path),
        false => [(path.clone(), std::fs::read(path).unwrap())].into(),
    };
    directory.read_dir().unwrap().flat_map(|it| of_entry(it.unwrap().path())).collect()
}

fn notes(lake: &tempfile::TempDir) -> Vec<std::path::PathBuf> {
    let all = files(lake.path()).into_keys();
    all.filter(|it| it.to_str().unwrap().contains("/.headwater-owners/lost-")).collect()
}

#[tokio::test]
async fn no_cluster_gets_a_table_without_a_request() {
    let (lake, settings, _) = filled(0..3).await;
    let before = files(lake.path());
    let staging = with(&settings, &[("headwater.iceberg.topic.id", "other")]);
    Cluster::new("primary", "staging", 10..15).is_refused(&staging).await;
    Cluster::new("primary", "backup", 0..5).is_refused(&settings).await;
    Cluster::new("restored", "r", 0..5).is_refused(&settings).await;
    assert!(before == files(lake.path()));
    // A cluster that lacks records only adds its note of that.
    Cluster::new("primary", "p", 0..1).is_refused(&settings).await;
    let mut after = files(lake.path());
    after.remove(&notes(&lake)[0]);
    assert!(before == after);
}

#[tokio::test]
async fn a_cluster_keeps_its_table_when_it_moves_but_a_snapshot_of_its_disk_does_not_get_it() {
    let (lake, settings, primary) = filled(0..3).await;
    let snapshot = Cluster { address: "snapshot", log: vec![0, 1, 2, 99], ..primary.clone() };
    snapshot.beside(&primary, &settings, "db.t").is_refused(&settings).await;
    snapshot.is_refused(&settings).await;
    Cluster { address: "moved", log: (0..5).collect(), ..primary }.run(&settings).await.unwrap();
    assert_ids(&table(&lake), 0..5);
}

#[tokio::test]
async fn a_request_is_void_once_the_owner_has_shown_life() {
    let (lake, settings, primary) = filled(0..3).await;
    let standby = Cluster::new("standby", "s", [0, 1, 10]).with_request("1");
    standby.beside(&primary, &settings, "db.t").is_refused(&settings).await;
    standby.is_refused(&settings).await;
    assert_ids(&table(&lake), 0..3);

    let standby = standby.with_request("2");
    standby.beside(&primary, &settings, "db.other").run(&settings).await.unwrap();
    assert_ids(&table(&lake), [0, 1, 2, 10]);
    primary.is_refused(&settings).await;
}

#[tokio::test]
async fn only_force_stops_a_running_owner() {
    let (lake, settings, mut primary) = filled(0..3).await;
    let mut running = primary.worker.start(&settings, primary.context()).await.unwrap();
    testing::open(&mut *running, &[("t".into(), 0)], StartReason::Continued).await.unwrap();
    let other = Cluster::new("other", "o", [0, 10]).beside(&primary, &settings, "db.t");
    let (before, forced) = (table(&lake), TakeOver { is_forced: true, ..TakeOver::default() });
    assert!(other.take_over(&settings, TakeOver::default()).await.is_refused);
    let plan = other.take_over(&settings, TakeOver { is_plan: true, ..forced }).await;
    assert!(plan.owner.unwrap().ends_with("in the cluster primary at p"));
    assert_eq!((plan.offsets, table(&lake)), ([(0, 1)].into(), before));

    other.take_over(&settings, forced).await;
    primary.log.push(3);
    assert!(write(&mut running, &primary.records()).await.is_err());
    other.run(&settings).await.unwrap();
    assert_ids(&table(&lake), [0, 1, 2, 10]);
    assert!(other.take_over(&settings, TakeOver::default()).await.owner.is_none());
}

#[tokio::test]
async fn each_record_is_one_row_after_any_series_of_take_overs() {
    let (lake, settings, primary) = filled(0..300).await;
    // One has lagged, one has its own reader, and one is an old backup whose next records fill several steps.
    let mut clusters = [
        primary,
        Cluster::new("standby", "s", 0..290),
        Cluster { reader: "second", ..Cluster::new("third", "t", 0..300) },
        Cluster::new("primary", "backup", (0..5).chain(1000..1400)),
    ];
    let (mut written, mut next) = (BTreeSet::from_iter(0..300), 2000);
    for index in [1, 0, 1, 2, 3, 0, 2, 1, 3] {
        for cluster in &mut clusters {
            cluster.log.push(next);
            next += 1;
        }
        let cluster = &clusters[index];
        cluster.is_refused(&settings).await;
        cluster.take_over(&settings, TakeOver::default()).await;
        cluster.run(&settings).await.unwrap();
        written.extend(&cluster.log);
        assert_ids(&table(&lake), written.clone());
    }
}

#[tokio::test]
async fn a_take_over_takes_no_equal_timestamp_for_the_end_of_the_common_records() {
    // The new records at the offsets 600 and 899 have the timestamps of lost ones.
    let (_lake, settings, _) = filled(0..900).await;
    let new = |it| if it < 20 || it == 600 || it == 899 { it } else { it + 1000 };
    let standby = Cluster::new("standby", "s", (0..900).map(new));
    assert_eq!(standby.take_over(&settings, TakeOver::default()).await.offsets, [(0, 20)].into());
}

#[tokio::test]
async fn a_take_over_needs_no_file_before_the_last_common_record() {
    let (lake, settings, mut primary) = filled(0..3).await;
    let first = files(&lake.path().join("db/t/data"));
    primary.log.extend(3..6);
    primary.run(&settings).await.unwrap();
    first.keys().for_each(|it| std::fs::remove_file(it).unwrap());
    let standby = Cluster::new("standby", "s", [0, 1, 2, 3, 4, 10]);
    assert_eq!(standby.take_over(&settings, TakeOver::default()).await.offsets, [(0, 5)].into());
}

#[tokio::test]
async fn a_task_completes_a_take_over_that_was_interrupted() {
    let (lake, settings, primary) = filled(0..3).await;
    let standby = Cluster::new("standby", "s", [0, 10, 11, 12]);
    let data = lake.path().join("db/t/data");
    std::fs::rename(&data, lake.path().join("away")).unwrap();
    let taken = standby.worker.take_over(&settings, standby.context(), TakeOver::default()).await;
    assert!(taken.is_err());
    std::fs::rename(lake.path().join("away"), &data).unwrap();
    primary.is_refused(&settings).await;
    standby.run(&settings).await.unwrap();
    assert_ids(&table(&lake), [0, 1, 2, 10, 11, 12]);
}

#[tokio::test]
async fn only_a_forced_take_over_continues_without_a_missing_file() {
    let (lake, settings, _) = filled(0..3).await;
    let standby = Cluster::new("standby", "s", 0..5);
    std::fs::remove_dir_all(lake.path().join("db/t/data")).unwrap();
    let taken = standby.worker.take_over(&settings, standby.context(), TakeOver::default()).await;
    assert!(taken.unwrap_err().to_string().contains("it is missing: restore it, or continue"));
    let forced = TakeOver { is_forced: true, ..TakeOver::default() };
    let taken = standby.worker.take_over(&settings, standby.context(), forced).await;
    assert_eq!(taken.unwrap().offsets, [(0, 3)].into());
}

#[tokio::test]
async fn a_take_over_repeats_no_row_if_the_former_offsets_are_damaged() {
    for start in [0, 2, 4] {
        let (lake, settings, _) = filled(0..3).await;
        edit(&lake, |it| damage_offsets(it, "first"));
        let standby = Cluster { reader: "second", start, ..Cluster::new("standby", "s", 0..5) };
        let taken = standby.take_over(&settings, TakeOver::default()).await;
        assert_eq!(taken.offsets, [(0, 3)].into());
        standby.run(&settings).await.unwrap();
        assert_ids(&table(&lake), 0..5);
    }
}

#[tokio::test]
async fn a_take_over_without_readable_offsets_changes_nothing_until_a_person_sets_them() {
    for (reader, was_interrupted) in [("first", false), ("first", true), ("second", false)] {
        let (lake, settings, _) = filled(0..3).await;
        let standby = Cluster { reader, ..Cluster::new("standby", "s", 0..5) };
        let fails = async |it: &Cluster| {
            let taken = it.worker.take_over(&settings, it.context(), TakeOver::default()).await;
            taken.unwrap_err().to_string()
        };
        if was_interrupted {
            fails(&Cluster { is_stuck: true, ..standby.clone() }).await;
        }
        edit(&lake, damage_summaries);
        let (before, error) = (table(&lake), fails(&standby).await);
        assert!(error.contains("headwater.offsets.first.main"), "{error}");
        assert_eq!(table(&lake), before);

        let for_offsets = TakeOver { is_for_offsets: true, ..TakeOver::default() };
        standby.take_over(&settings, for_offsets).await;
        let offsets = [(("t".into(), 0), Some(3))].into();
        standby.worker.alter_positions(&settings, "c", reader, Some(&offsets)).await.unwrap();
        standby.run(&settings).await.unwrap();
        assert_ids(&table(&lake), 0..5);
    }
}

fn edit(lake: &tempfile::TempDir, change: impl FnOnce(&mut Json)) {
    let mut table = table(lake);
    change(&mut table);
    let file = format!("db/t/metadata/v{}.metadata.json", version(lake));
    std::fs::write(lake.path().join(file), table.to_string()).unwrap();
}

fn damage_summaries(table: &mut Json) {
    for snapshot in table["snapshots"].as_array_mut().unwrap() {
        snapshot["summary"]["headwater.offsets.first.main"] = "{".into();
    }
}

fn damage_offsets(table: &mut Json, reader: &str) {
    *table["properties"].get_mut(format!("headwater.offsets.{reader}.main")).unwrap() = "{".into();
}

#[tokio::test]
async fn the_catalog_knows_whether_a_table_has_rows_of_a_deleted_topic() {
    let (_lake, settings, primary) = filled(0..3).await;
    let of_topic = |id| with(&settings, &[("headwater.iceberg.topic.id", id)]);
    let catalog = primary.worker.open_warehouse(&settings).unwrap();
    let load = async || {
        let newest = catalog.peek("db", "t").await.unwrap().unwrap();
        let table = catalog.load("db", "t").await.unwrap().unwrap();
        assert_eq!((newest.location, newest.file_bytes), (table.location, table.metadata.len()));
        (table.topic_id.unwrap(), table.has_deleted_topic)
    };
    let standby = Cluster::new("standby", "s", 0..4).with_request("1");
    standby.run(&of_topic("copy")).await.unwrap();
    assert_eq!(load().await, ("copy".to_owned(), false));
    Cluster { log: Vec::new(), requests: Vec::new(), ..standby }
        .run(&of_topic("new"))
        .await
        .unwrap();
    assert_eq!(load().await, ("new".to_owned(), true));
}

#[tokio::test]
async fn a_drill_changes_no_file() {
    let (lake, settings, primary) = filled(0..3).await;
    std::fs::write(lake.path().join("db/t/metadata/version-hint.text"), "1").unwrap();
    let before = files(lake.path());
    let drill = Cluster::new(&drill::cluster_id("primary", "d"), "d", 0..5).with_request("1");
    // The second cluster has the owner's ids, so only the storage stops it.
    let read_only = with(&settings, &[(READ_ONLY, "true")]);
    let offsets = [(("t".into(), 0), Some(1))].into();
    let forced = TakeOver { is_forced: true, ..TakeOver::default() };
    for outcome in [
        drill.run(&settings).await,
        drill.worker.take_over(&settings, drill.context(), forced).await.map(drop),
        primary.run(&read_only).await,
        primary.show_life(&read_only, "db.t").await,
        primary.worker.alter_positions(&read_only, "c", "first", Some(&offsets)).await,
    ] {
        assert!(outcome.unwrap_err().to_string().contains("is a drill"));
    }
    let catalog = drill.worker.open_warehouse(&read_only).unwrap();
    assert!(catalog.load("db", "t").await.unwrap().is_some());
    assert!(before == files(lake.path()));
}

#[tokio::test]
async fn a_users_connector_in_a_drill_uploads_nothing_to_a_built_in_table() {
    let mock = Mock::start().await;
    let pairs = "tables.auto-create-props.headwater.catalog.version=1";
    write(&mut mock.open(pairs).await.0, &numbered(0..1)).await.unwrap();
    let (before, mut context) = (files(mock.folder.path()), SinkContext::default());
    context.topics = Some(Arc::new(Cluster::new(&drill::cluster_id("a", "d"), "d", 0..2)));
    let error = write(&mut mock.open_in(&context, "").await, &numbered(1..2)).await.unwrap_err();
    assert!(error.to_string().contains("is a drill"), "{error}");
    assert!(before == files(mock.folder.path()));
}

/// A table of an external catalog that the primary has filled with the ids 0 to 2.
async fn filled_external() -> (Mock, Settings, Cluster) {
    let mock = Mock::start().await;
    let settings = with(
        &settings(mock.port, ENVELOPE),
        &[("headwater.iceberg.topic.id", "id"), ("topics", "t")],
    );
    let primary = Cluster { worker: mock.sink(), ..Cluster::new("primary", "p", 0..3) };
    primary.run(&settings).await.unwrap();
    (mock, settings, primary)
}

#[tokio::test]
async fn a_failover_without_the_consumer_group_repeats_no_row_in_an_external_catalog() {
    for has_damaged_offsets in [false, true] {
        let (mock, settings, _) = filled_external().await;
        if has_damaged_offsets {
            damage_offsets(mock.state.lock().tables.get_mut("db.t").unwrap(), "first");
        }
        let standby = Cluster::new("standby", "s", [0, 1, 10, 11]).with_request("1");
        let standby = Cluster { worker: mock.sink(), reader: "second", ..standby };
        for _ in 0..2 {
            standby.run(&settings).await.unwrap();
            assert_ids(&mock.table("db.t"), [0, 1, 2, 10, 11]);
        }
    }
}

#[tokio::test]
async fn only_force_repeats_rows_in_an_external_catalog_without_readable_offsets() {
    let (mock, settings, _) = filled_external().await;
    damage_summaries(mock.state.lock().tables.get_mut("db.t").unwrap());
    let standby = Cluster::new("standby", "s", 0..4).with_request("1");
    let standby = Cluster { worker: mock.sink(), reader: "second", ..standby };
    let error = standby.run(&settings).await.unwrap_err().to_string();
    assert!(error.contains("headwater.offsets.first.main are unknown"), "{error}");
    standby.take_over(&settings, TakeOver { is_forced: true, ..TakeOver::default() }).await;
    for _ in 0..2 {
        standby.run(&settings).await.unwrap();
        assert_eq!(ids(&mock.table("db.t")), [0, 0, 1, 1, 2, 2, 3]);
    }
}

#[tokio::test]
async fn a_failback_in_an_external_catalog_passes_a_missing_file_only_with_force() {
    for has_damaged_offsets in [false, true] {
        let (mock, settings, primary) = filled_external().await;
        let before = files(mock.folder.path());
        let standby = Cluster::new("standby", "s", 0..5).with_request("1");
        Cluster { worker: mock.sink(), reader: "second", ..standby }.run(&settings).await.unwrap();
        for path in files(mock.folder.path()).into_keys().filter(|it| !before.contains_key(it)) {
            if path.extension().is_some_and(|it| it == "parquet") {
                std::fs::remove_file(path).unwrap();
            }
        }
        if has_damaged_offsets {
            damage_offsets(mock.state.lock().tables.get_mut("db.t").unwrap(), "second");
        }
        let primary = Cluster { log: (0..5).collect(), ..primary }.with_request("2");
        let error = primary.run(&settings).await.unwrap_err().to_string();
        assert!(error.contains("it is missing: restore it, or continue"), "{error}");
        let forced = TakeOver { is_forced: true, ..TakeOver::default() };
        assert_eq!(primary.take_over(&settings, forced).await.offsets, [(0, 5)].into());
        primary.run(&settings).await.unwrap();
    }
}
