//! Each record is written once: after crashes, beside a zombie, and on a new topic of an old name.

use crate::*;
use headwater_connector::{Error, Rejected, Reporter, Topics, async_trait};
use std::collections::BTreeMap;
use std::sync::Arc;

const APPEND: &str = "auto.create=true";

/// A new task, and its start in the partition 0 of `t`.
async fn open(db: &Database, context: &SinkContext) -> (Box<dyn SinkTask>, Option<i64>) {
    let mut task = db.task_in(APPEND, context).await;
    let starts = task.open(&[("t".into(), 0), ("other".into(), 0)]).await.unwrap();
    assert!(starts.keys().all(|(topic, _)| topic == "t"));
    (task, starts.into_values().next())
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn a_zombie_cannot_write_a_batch_again() {
    let db = Database::start().await;
    for first in [0, 1] {
        let (mut zombie, _) = open(&db, &context(false)).await;
        let (mut owner, start) = open(&db, &context(false)).await;
        assert_eq!(start, (first > 0).then_some(first));
        put(&mut owner, first, vec![row(0, "a")]).await;
        assert!(zombie.put(&from(first, [row(0, "a")])).await.unwrap_err().is_transient());
    }
    assert_eq!(db.ask("TABLE t").await, ["a", "a"]);
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn a_crash_of_the_server_is_transient_and_keeps_the_offset() {
    let db = Database::start().await;
    let (mut task, _) = open(&db, &context(false)).await;
    put(&mut task, 5, vec![row(0, "a")]).await;
    db.server.kill();
    assert!(task.put(&from(6, [row(0, "b")])).await.unwrap_err().is_transient());
    let refusal = JdbcSink::default().start(&db.settings(""), context(false)).await;
    assert!(refusal.is_err_and(|error| error.is_transient()));
    db.server.start_again(&[]);
    assert_eq!(open(&db, &context(false)).await.1, Some(6));
}

#[derive(Debug)]
struct NoKafka;

#[async_trait]
impl Reporter for NoKafka {
    async fn report(&self, _: Vec<Rejected>) -> Result<(), Error> {
        Err(Error::transient("Kafka is down"))
    }
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn no_offset_passes_a_rejected_record_without_its_dead_letter() {
    let db = Database::start().await;
    db.ask("CREATE TABLE t (v int)").await;
    let records = vec![row(0, "1"), row(0, "x"), row(0, "3"), row(0, "\0")];
    let mut tolerant = context(true);
    tolerant.reporter = Some(Arc::new(NoKafka));
    assert!(open(&db, &tolerant).await.0.put(&from(0, records.clone())).await.is_err());
    let (mut strict, start) = open(&db, &context(false)).await;
    assert_eq!(start, None);
    assert_eq!(put(&mut strict, 0, records).await, [1]);
    assert_eq!(open(&db, &context(false)).await.1, Some(1));
    assert_eq!(db.ask("TABLE t").await, ["1"]);
}

#[derive(Debug)]
struct Id(&'static str);

#[async_trait]
impl Topics for Id {
    async fn id(&self, _: &str) -> Result<Option<String>, Error> {
        Ok(Some(self.0.to_owned()))
    }
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn offsets_belong_to_one_topic_and_a_person_may_change_them() {
    let db = Database::start().await;
    let with = |id| {
        let mut context = context(false);
        context.topics = Some(Arc::new(Id(id)));
        context
    };
    put(&mut open(&db, &with("old")).await.0, 100, vec![row(0, "a")]).await;
    assert_eq!(open(&db, &with("old")).await.1, Some(101));
    let (mut task, start) = open(&db, &with("new")).await;
    assert_eq!(start, None);
    put(&mut task, 0, vec![row(0, "b")]).await;
    assert_eq!(open(&db, &with("new")).await.1, Some(1));

    let (sink, settings) = (JdbcSink::default(), db.settings(""));
    for next in [Some(7), None, Some(8)] {
        let offsets = BTreeMap::from([(("t".into(), 0), next)]);
        sink.alter_offsets(&settings, "it's", Some(&offsets)).await.unwrap();
        sink.alter_offsets(&settings, "another", None).await.unwrap();
        assert_eq!(open(&db, &with("new")).await.1, next);
    }
    sink.alter_offsets(&settings, "it's", None).await.unwrap();
    assert_eq!(open(&db, &with("new")).await.1, None);

    put(&mut open(&db, &with("new")).await.0, 0, vec![row(0, "c")]).await;
    db.ask("UPDATE headwater_sink_offsets SET version = 2").await;
    let error = db.task_in("", &with("new")).await.open(&[("t".into(), 0)]).await.unwrap_err();
    assert!(error.to_string().contains("newer release"));
}
