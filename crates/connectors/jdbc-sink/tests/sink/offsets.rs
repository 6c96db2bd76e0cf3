//! Each record is written once: after crashes, beside a zombie or another cluster, and after an upgrade.

use crate::*;
use headwater_connector::{
    Error, Rejected, Reporter, SinkPosition, SinkStart, StartReason, async_trait,
};
use std::collections::BTreeMap;

const APPEND: &str = "auto.create=true";

/// A new task, and its stored position in the partition 0 of `t`.
async fn open<S>(
    db: &Database<S>,
    more: &str,
    context: &SinkContext,
) -> (Box<dyn SinkTask>, Option<SinkPosition>) {
    let mut task = db.task_in(&format!("{APPEND} {more}"), context).await;
    let positions = task.positions(&[("t".into(), 0), ("other".into(), 0)]).await.unwrap();
    assert!(positions.keys().all(|(topic, _)| topic == "t"));
    (task, positions.into_values().next())
}

async fn stored<S>(db: &Database<S>, reader: &str) -> Option<SinkPosition> {
    open(db, "", &of_reader(reader)).await.1
}

fn of_reader(reader: &str) -> SinkContext {
    let mut context = context(false);
    reader.clone_into(&mut context.reader);
    context
}

/// The position that a record with this offset gives.
fn after(offset: i64) -> SinkPosition {
    SinkPosition::new(offset + 1, Log.after(offset))
}

async fn resume(
    task: &mut Box<dyn SinkTask>,
    at: SinkPosition,
    reason: StartReason,
) -> Result<(), Error> {
    task.resume(&BTreeMap::from([(("t".into(), 0), SinkStart::new(at, reason))])).await
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn each_record_is_written_once() {
    all(&Database::start().await).await;
}

pub async fn all<S>(db: &Database<S>) {
    a_zombie_cannot_write_a_batch_again(db).await;
    no_offset_passes_a_rejected_record_without_its_dead_letter(db).await;
    each_reader_has_its_own_position(db).await;
}

async fn a_zombie_cannot_write_a_batch_again<S>(db: &Database<S>) {
    db.clear().await;
    for first in [0, 1] {
        let (mut zombie, _) = open(db, "", &context(false)).await;
        let (mut owner, start) = open(db, "", &context(false)).await;
        assert_eq!(start, (first > 0).then(|| after(first - 1)));
        put(&mut owner, first, vec![row(0, "a")]).await;
        assert!(zombie.put(&from(first, [row(0, "a")])).await.unwrap_err().is_transient());
    }
    let (mut zombie, _) = open(db, "", &context(false)).await;
    put(&mut open(db, "", &context(false)).await.0, 2, vec![row(0, "b")]).await;
    assert!(resume(&mut zombie, after(0), StartReason::Reset).await.unwrap_err().is_transient());
    assert_eq!(db.ask("SELECT * FROM t ORDER BY v").await, ["a", "a", "b"]);
}

#[derive(Debug)]
struct NoKafka;

#[async_trait]
impl Reporter for NoKafka {
    async fn report(&self, _: Vec<Rejected>) -> Result<(), Error> {
        Err(Error::transient("Kafka is down"))
    }
}

async fn no_offset_passes_a_rejected_record_without_its_dead_letter<S>(db: &Database<S>) {
    db.clear().await;
    db.ask("CREATE TABLE t (v int CHECK (v <> 2))").await;
    let records = vec![row(0, "1"), row(0, "2"), row(0, "3"), row(0, "\0")];
    let mut tolerant = context(true);
    tolerant.reporter = Some(Arc::new(NoKafka));
    assert!(open(db, "", &tolerant).await.0.put(&from(0, records.clone())).await.is_err());
    let (mut strict, start) = open(db, "", &context(false)).await;
    assert_eq!(start, None);
    assert_eq!(put(&mut strict, 0, records).await, [1]);
    assert_eq!(stored(db, "east").await, Some(after(0)));
    assert_eq!(db.ask("SELECT * FROM t").await, ["1"]);
}

async fn each_reader_has_its_own_position<S>(db: &Database<S>) {
    db.clear().await;
    let (mut east, _) = open(db, "", &of_reader("east")).await;
    let (mut west, _) = open(db, "", &of_reader("EAST")).await;
    for first in 0..2 {
        put(&mut east, first, vec![row(0, "a")]).await;
        put(&mut west, 100 + first, vec![row(0, "b")]).await;
    }
    assert_eq!(stored(db, "east").await, Some(after(1)));
    resume(&mut east, after(0), StartReason::Reset).await.unwrap();
    assert_eq!(stored(db, "east").await, Some(after(0)));

    let (sink, settings) = (JdbcSink, db.settings(""));
    let one = |next| BTreeMap::from([(("t".into(), 0), next)]);
    for next in [Some(7), None, Some(8)] {
        sink.alter_positions(&settings, "it's", "east", Some(&one(next))).await.unwrap();
        sink.alter_positions(&settings, "another", "east", None).await.unwrap();
        assert_eq!(stored(db, "east").await, next.map(|next| SinkPosition::new(next, None)));
    }
    sink.alter_positions(&settings, "it's", "east", None).await.unwrap();
    assert_eq!((stored(db, "east").await, stored(db, "EAST").await), (None, Some(after(101))));

    // A program that wraps the sink may know only the calls without a reader.
    sink.alter_offsets(&settings, "it's", Some(&one(Some(9)))).await.unwrap();
    let mut task = db.task_in("", &of_reader("EAST")).await;
    assert_eq!(Vec::from_iter(task.open(&[("t".into(), 0)]).await.unwrap().into_values()), [9]);
    put(&mut task, 9, vec![row(0, "c")]).await;
    assert_eq!((stored(db, "east").await, stored(db, "EAST").await), (None, Some(after(9))));

    db.ask("UPDATE headwater_sink_offsets SET version = 3").await;
    let error = task.positions(&[("t".into(), 0)]).await.unwrap_err();
    assert!(error.to_string().contains("newer release"));
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn a_crash_of_the_server_is_transient_and_keeps_the_offset() {
    let db = Database::start().await;
    crash(&db, || db.server.kill(), || db.server.start_again(&[])).await;
}

pub async fn crash<S>(db: &Database<S>, kill: impl Fn(), start_again: impl Fn()) {
    db.clear().await;
    let (mut task, _) = open(db, "", &context(false)).await;
    put(&mut task, 5, vec![row(0, "a")]).await;
    kill();
    assert!(task.put(&from(6, [row(0, "b")])).await.unwrap_err().is_transient());
    let failed = JdbcSink.start(&db.settings(""), context(false)).await;
    assert!(failed.is_err_and(|error| error.is_transient()));
    start_again();
    assert_eq!(stored(db, "east").await, Some(after(5)));
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn the_table_of_release_0_1_1_continues_for_a_user_who_may_not_alter_it() {
    let db = Database::start().await;
    db.ask(
        "CREATE TABLE headwater_sink_offsets (connector text, topic text, partition integer, topic_id text,
             next_offset bigint NOT NULL, version smallint NOT NULL, PRIMARY KEY (connector, topic, partition));
         INSERT INTO headwater_sink_offsets VALUES ('it''s', 't', 0, 'id', 20, 1);
         CREATE TABLE t (v text); CREATE ROLE ann LOGIN PASSWORD 'hunter2';
         GRANT SELECT, INSERT, UPDATE, DELETE ON headwater_sink_offsets, t TO ann",
    )
    .await;
    let ann = "connection.user=ann connection.password=hunter2 exactly.once=required";
    let mut old = SinkPosition::new(20, None);
    old.topic_id = Some("id".to_owned());

    // Another cluster's topic has another id, so its worker does not continue from the row.
    let (mut west, position) = open(&db, ann, &of_reader("west")).await;
    assert_eq!(position.as_ref(), Some(&old));
    resume(&mut west, after(2), StartReason::Recreated).await.unwrap();

    let (mut east, position) = open(&db, ann, &of_reader("east")).await;
    assert_eq!(position, Some(old));
    resume(&mut east, after(19), StartReason::Continued).await.unwrap();
    assert!(put(&mut east, 20, vec![row(0, "a")]).await.is_empty());
    assert_eq!(
        db.ask("SELECT topic, next_offset, version FROM headwater_sink_offsets ORDER BY 1").await,
        ["t|-1|2", "t@east|21|2", "t@west|3|2"]
    );
    assert_eq!(stored(&db, "north").await, None);
}
