//! Several clusters want one table. Each record has a unique id, so the rows show any loss and any repeat.

mod seeded;

use crate::*;
use headwater_connector::internal::{
    Presence, READ_ONLY, Request, TableSource, TakeOver, TakenOver,
};
use headwater_connector::{Checkpoints, Origin, SinkPosition, TopicPartition, Topics, async_trait};
use headwater_types::internal::drill;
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
            topic_id: None,
            is_stuck: false,
            has_diverged: false,
            compares: false,
            requests,
            beside: None,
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
        if self.is_stuck {
            return Err(Error::transient("timeout"));
        } else if let Some(has_expired) = &self.expiry {
            has_expired.store(true, Ordering::Relaxed);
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
async fn a_backup_stays_refused_after_its_log_has_passed_the_table() {
    let (lake, settings, _) = filled(0..4).await;
    Cluster::new("primary", "p", 0..2).is_refused(&settings).await;
    // This cluster cannot compare records, as after retention.
    let grown = Cluster::new("primary", "p", [0, 1, 10, 11, 12]);
    grown.is_refused(&settings).await;
    assert_eq!(grown.take_over(&settings, TakeOver::default()).await.offsets, [(0, 2)].into());
    grown.run(&settings).await.unwrap();
    assert_ids(&table(&lake), [0, 1, 2, 3, 10, 11, 12]);
}

#[tokio::test]
async fn the_gap_of_a_backup_begins_at_its_first_new_record() {
    for is_stopped in [false, true] {
        let (_lake, settings, primary) = filled(0..6).await;
        // The worker of the stopped connector outlives the restore.
        let worker = if is_stopped { primary.worker } else { IcebergSink::default() };
        let backup = Cluster { worker, ..Cluster::new("primary", "p", [0, 1, 10, 11]) };
        match is_stopped {
            true => assert!(backup.is_behind(&settings).await),
            false => backup.is_refused(&settings).await,
        }
        let grown = Cluster { start: 7, log: (0..2).chain(10..16).collect(), ..backup };
        grown.is_refused(&settings).await;
        assert_eq!(grown.take_over(&settings, TakeOver::default()).await.offsets, [(0, 2)].into());
    }
}

#[tokio::test]
async fn a_plan_finds_the_gap_of_a_backup_and_changes_no_file() {
    let (lake, settings, _) = filled(0..5).await;
    let (before, plan) = (files(lake.path()), TakeOver { is_plan: true, ..TakeOver::default() });
    for cluster in [Cluster::new("primary", "p", 0..2), restored_at_2()] {
        assert_eq!(cluster.take_over(&settings, plan).await.offsets, [(0, 2)].into());
        assert!(before == files(lake.path()));
    }
}

#[tokio::test]
async fn the_check_of_a_stopped_connector_tells_a_loss_until_the_log_disproves_it() {
    let (lake, settings, primary) = filled(0..4).await;
    assert!(!primary.is_behind(&settings).await);
    let deposed = Cluster { log: vec![0, 1], ..primary.clone() };
    assert!(deposed.is_behind(&settings).await);
    assert!(!primary.is_behind(&settings).await);
    assert!(notes(&lake).is_empty());
}

#[tokio::test]
async fn a_failed_search_is_repeated_and_until_then_the_whole_log_is_in_doubt() {
    for (is_repeated, next) in [(true, 2), (false, 1)] {
        let (_lake, settings, _) = filled(0..4).await;
        let backup = Cluster { start: 1, ..Cluster::new("primary", "p", (0..2).chain(10..16)) };
        let diverged = Cluster { has_diverged: true, ..backup.clone() };
        Cluster { is_stuck: true, ..diverged.clone() }.is_refused(&settings).await;
        if is_repeated {
            diverged.is_refused(&settings).await;
        }
        let later = Cluster { start: 7, ..backup };
        later.is_refused(&settings).await;
        assert_eq!(
            later.take_over(&settings, TakeOver::default()).await.offsets,
            [(0, next)].into()
        );
    }
}

#[tokio::test]
async fn a_task_completes_the_interrupted_take_over_of_a_backup() {
    let (lake, settings, _) = filled(0..4).await;
    let backup = Cluster::new("primary", "p", [0, 1, 10]);
    backup.is_refused(&settings).await;
    let stuck = Cluster { is_stuck: true, ..backup.clone() };
    assert!(stuck.worker.take_over(&settings, stuck.context(), TakeOver::default()).await.is_err());
    backup.run(&settings).await.unwrap();
    assert_ids(&table(&lake), [0, 1, 2, 3, 10]);
    // The used note neither refuses the cluster after retention, nor moves a later take-over back.
    let later = Cluster { start: 3, ..backup };
    later.run(&settings).await.unwrap();
    let copy = Cluster { start: 9, ..Cluster::new("primary", "copy", 100..110) };
    assert_eq!(copy.take_over(&settings, TakeOver::default()).await.offsets, [(0, 3)].into());
}

#[tokio::test]
async fn a_take_over_that_was_rolled_back_finds_the_same_gap_after_retention() {
    for undone_commits in [1, 2] {
        let (lake, settings, _) = filled(0..5).await;
        Cluster::new("primary", "p", 0..2).take_over(&settings, TakeOver::default()).await;
        roll_back(&lake, undone_commits);
        let later = Cluster { start: 9, ..Cluster::new("primary", "p", 100..110) };
        assert_eq!(later.take_over(&settings, TakeOver::default()).await.offsets, [(0, 2)].into());
    }
}

#[tokio::test]
async fn a_backup_keeps_its_note_while_another_one_takes_the_table_over() {
    let (_lake, settings, _) = filled(0..5).await;
    Cluster::new("primary", "older", 0..1).is_refused(&settings).await;
    Cluster::new("primary", "newer", 0..3).take_over(&settings, TakeOver::default()).await;
    let later = Cluster { start: 9, ..Cluster::new("primary", "older", 100..110) };
    assert_eq!(later.take_over(&settings, TakeOver::default()).await.offsets, [(0, 1)].into());
}

#[tokio::test]
async fn a_note_follows_its_cluster_until_the_take_over() {
    let later = |id, address| Cluster { start: 9, ..Cluster::new(id, address, 100..110) };
    let (backup, older) = (Cluster::new("primary", "p", 0..3), Cluster::new("primary", "p", 0..1));
    let copy = Cluster { address: "copy", disk: "copy", ..backup.clone() };
    let standby = Cluster { reader: "second", ..Cluster::new("standby", "s", 0..3) };
    let moved = Cluster { disk: "p", ..later("primary", "moved") };
    for (name, looks, owner_commits, last, next) in [
        ("an older backup", vec![backup.clone(), older], false, later("primary", "p"), 1),
        ("a move", vec![backup], false, moved, 3),
        ("a running original", vec![copy], true, later("primary", "copy"), 3),
        (
            "a failover",
            vec![standby],
            true,
            Cluster { reader: "second", ..later("standby", "s") },
            3,
        ),
    ] {
        let (_lake, settings, mut primary) = filled(0..5).await;
        for cluster in looks {
            cluster.is_refused(&settings).await;
        }
        if owner_commits {
            primary.log.push(5);
            primary.run(&settings).await.unwrap();
        }
        last.is_refused(&settings).await;
        let taken = last.take_over(&settings, TakeOver::default()).await;
        assert_eq!(taken.offsets, [(0, next)].into(), "{name}");
    }
}

#[tokio::test]
async fn the_check_of_a_stopped_connector_takes_no_recreated_topic_for_a_backup() {
    let (lake, new, recreated) = recreated(0..3).await;
    drop(recreated.worker.start(&new, recreated.context()).await.unwrap());
    assert!(!recreated.is_behind(&new).await);
    recreated.run(&new).await.unwrap();
    assert_ids(&table(&lake), [0, 1, 2, 10]);
}

#[tokio::test]
async fn a_former_owner_that_was_behind_has_no_gap_after_a_failback() {
    let (_lake, settings, primary) = filled(0..3).await;
    Cluster::new("standby", "s", 0..5).with_request("1").run(&settings).await.unwrap();
    primary.is_refused(&settings).await;
    let mut back = Cluster { start: 5, log: (0..5).collect(), ..primary }.with_request("2");
    back.requests[0].from = Some("standby".to_owned());
    assert_eq!(back.take_over(&settings, TakeOver::default()).await.offsets, [(0, 5)].into());
}

#[tokio::test]
async fn a_restore_from_the_store_tells_its_end_even_if_no_task_starts_before_retention() {
    for can_note in [true, false] {
        let (lake, settings, _) = filled(0..5).await;
        if !can_note {
            std::fs::remove_dir_all(lake.path().join(".headwater-owners")).unwrap();
            std::fs::write(lake.path().join(".headwater-owners"), "").unwrap();
        }
        // The table is not its own, so only a failed write needs another check soon.
        assert_eq!(restored_at_2().is_behind(&settings).await, !can_note);
        let forced = TakeOver { is_forced: true, ..TakeOver::default() };
        assert_eq!(restored_at_2().take_over(&settings, forced).await.offsets, [(0, 2)].into());
    }
}

#[tokio::test]
async fn retention_during_the_search_does_not_move_the_end_of_a_restore() {
    let (_lake, settings, _) = filled(0..5).await;
    let expiry = Some(Arc::default());
    Cluster { start: 0, log: vec![0, 1], expiry, ..restored_at_2() }.is_behind(&settings).await;
    let taken = restored_at_2().take_over(&settings, TakeOver::default()).await;
    assert_eq!(taken.offsets, [(0, 2)].into());
}

#[tokio::test]
async fn retention_during_the_search_hides_no_gap_after_a_rollback() {
    let (lake, settings, mut primary) = filled(0..2).await;
    primary.log.extend(2..6);
    primary.run(&settings).await.unwrap();
    let restored = Cluster::new("restored", "r", 0..4);
    restored.is_behind(&settings).await;
    roll_back(&lake, 1);
    let expiring = Cluster { expiry: Some(Arc::default()), ..restored };
    assert_eq!(expiring.take_over(&settings, TakeOver::default()).await.offsets, [(0, 2)].into());
}

#[tokio::test]
async fn a_copy_of_a_cluster_that_never_got_the_table_has_its_gap() {
    // A request without a source is a restore.
    for (first_from, second_from, next) in
        [(Some("primary"), Some("first"), 2), (None, None, 2), (Some("primary"), None, 5)]
    {
        let (_lake, settings, _) = filled(0..5).await;
        let mut first = Cluster::new("first", "f", 0..2).with_request("1");
        let mut second =
            Cluster { start: 9, ..Cluster::new("second", "s", 100..110) }.with_request("2");
        first.requests[0].from = first_from.map(str::to_owned);
        second.requests[0].from = second_from.map(str::to_owned);
        first.is_behind(&settings).await;
        let taken = second.take_over(&settings, TakeOver::default()).await;
        assert_eq!(taken.offsets, [(0, next)].into());
    }
}

#[tokio::test]
async fn the_offsets_of_a_deleted_topic_hide_no_gap_of_the_new_one() {
    let (_lake, new, recreated) = recreated(0..9).await;
    let mut task = recreated.worker.start(&new, recreated.context()).await.unwrap();
    testing::open(&mut *task, &[("t".into(), 0)], StartReason::Recreated).await.unwrap();
    write(&mut task, &recreated.records()).await.unwrap();
    let restored =
        Cluster { topic_id: Some("new"), start: 5, ..Cluster::new("other", "o", 10..18) };
    assert_eq!(restored.take_over(&new, TakeOver::default()).await.offsets, [(0, 1)].into());
}

/// A cluster that was restored up to offset 2. Retention has passed the table since.
fn restored_at_2() -> Cluster {
    let mut restored =
        Cluster { start: 9, ..Cluster::new("restored", "r", 100..110) }.with_request("1");
    restored.requests[0].ends.insert(0, 2);
    restored
}

#[tokio::test]
async fn a_copy_beside_its_running_original_keeps_one_note() {
    let (lake, settings, mut primary) = filled(0..3).await;
    for id in 3..6 {
        Cluster::new("primary", "copy", 0..2).is_refused(&settings).await;
        primary.log.push(id);
        primary.run(&settings).await.unwrap();
    }
    let text = std::fs::read_to_string(&notes(&lake)[0]).unwrap();
    assert_eq!(text.matches(r#""offset":2"#).count(), 1, "{text}");
}

fn notes(lake: &tempfile::TempDir) -> Vec<std::path::PathBuf> {
    let all = files(lake.path()).into_keys();
    all.filter(|it| it.to_str().unwrap().contains("/.headwater-owners/lost-")).collect()
}

#[tokio::test]
async fn the_owner_continues_after_a_deposed_leader_has_shown_a_short_log() {
    let (lake, settings, _) = filled(0..4).await;
    Cluster::new("primary", "p", 0..2).is_refused(&settings).await;
    Cluster::new("primary", "p", 0..5).run(&settings).await.unwrap();
    assert_ids(&table(&lake), 0..5);
    assert!(notes(&lake).is_empty());
}

#[tokio::test]
async fn an_unreadable_note_is_an_error_but_a_worker_without_access_to_the_directory_continues() {
    let (lake, settings, _) = filled(0..4).await;
    Cluster::new("primary", "p", 0..2).is_refused(&settings).await;
    let (note, owner) = (notes(&lake).remove(0), Cluster::new("primary", "p", 0..5));
    for text in ["{", r#"{"version": 2, "losses": []}"#] {
        std::fs::write(&note, text).unwrap();
        let error = owner.run(&settings).await.unwrap_err().to_string();
        assert!(error.contains(&format!("{} is damaged", note.display())), "{error}");
    }
    // The tests may run as root, whom no permission stops.
    std::fs::remove_file(&note).unwrap();
    std::fs::create_dir(&note).unwrap();
    let error = owner.run(&settings).await.unwrap_err().to_string();
    assert!(error.contains(&format!("{} cannot be opened", note.display())), "{error}");
    std::fs::remove_dir_all(note.parent().unwrap()).unwrap();
    std::fs::write(note.parent().unwrap(), "").unwrap();
    owner.run(&settings).await.unwrap();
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
    let (mock, settings, _) = filled_external().await;
    let standby = Cluster::new("standby", "s", [0, 1, 10, 11]).with_request("1");
    let standby = Cluster { worker: mock.sink(), reader: "second", ..standby };
    for _ in 0..2 {
        standby.run(&settings).await.unwrap();
        assert_ids(&mock.table("db.t"), [0, 1, 2, 10, 11]);
    }
}

#[tokio::test]
async fn a_failback_in_an_external_catalog_passes_a_missing_file_only_with_force() {
    let (mock, settings, primary) = filled_external().await;
    let before = files(mock.folder.path());
    let standby = Cluster::new("standby", "s", 0..5).with_request("1");
    Cluster { worker: mock.sink(), reader: "second", ..standby }.run(&settings).await.unwrap();
    for path in files(mock.folder.path()).into_keys().filter(|it| !before.contains_key(it)) {
        if path.extension().is_some_and(|it| it == "parquet") {
            std::fs::remove_file(path).unwrap();
        }
    }
    let primary = Cluster { log: (0..5).collect(), ..primary }.with_request("2");
    let error = primary.run(&settings).await.unwrap_err().to_string();
    assert!(error.contains("it is missing: restore it, or continue"), "{error}");
    primary.take_over(&settings, TakeOver { is_forced: true, ..TakeOver::default() }).await;
    primary.run(&settings).await.unwrap();
}
