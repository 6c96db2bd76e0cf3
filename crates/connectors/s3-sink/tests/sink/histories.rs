//! A replay replaces its own files, and no file replaces one with other records.

use crate::commits::{BY_FIELD, numbers, put_and_flush, stored};
use crate::{client, context, names, open, open_for, open_with, partition, port, settings};
use headwater_connector::testing::{origin, position};
use headwater_connector::{
    Error, Sink, SinkContext, SinkPosition, StartReason, TopicPartition, Topics, async_trait,
};
use headwater_s3_sink::S3Sink;
use object_store::ObjectStoreExt;
use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

on_both_servers!(
    a_replay_replaces_its_files_wherever_the_task_has_stopped,
    equal_offsets_of_other_records_replace_no_file,
    a_replay_of_a_restored_log_keeps_the_lost_records,
    a_new_connector_keeps_the_files_that_it_finds,
    two_clusters_share_neither_a_position_nor_a_name,
    a_record_of_the_last_release_continues,
);

/// A topic's id, and the end of its partition.
#[derive(Debug)]
struct Log(&'static str, i64);

#[async_trait]
impl Topics for Log {
    async fn id(&self, _: &str) -> Result<Option<String>, Error> {
        Ok(Some(self.0.to_owned()))
    }

    async fn ends(&self, _: &[TopicPartition]) -> Result<BTreeMap<TopicPartition, i64>, Error> {
        Ok([(partition(), self.1)].into())
    }
}

/// A log that has other records from this offset on.
#[derive(Debug)]
struct Refilled(i64);

#[async_trait]
impl Topics for Refilled {
    async fn id(&self, _: &str) -> Result<Option<String>, Error> {
        Ok(None)
    }

    async fn has_diverged(&self, _: &TopicPartition, at: &SinkPosition) -> Result<bool, Error> {
        Ok(*at == position(at.next) && at.next > self.0)
    }
}

fn reading(log: impl Topics + 'static) -> SinkContext {
    let mut context = context();
    context.topics = Some(Arc::new(log));
    context
}

/// Runs a task, and returns the warning in its status.
async fn run(
    pairs: &str,
    context: SinkContext,
    reason: StartReason,
    offsets: Range<i64>,
) -> String {
    let progress = context.progress.clone();
    let (mut task, _) = open_for(reason, &settings(port(), pairs), context).await;
    put_and_flush(&mut *task, offsets).await.unwrap();
    progress.all().get("warning").map(ToString::to_string).unwrap_or_default()
}

async fn reset(pairs: &str, reader: &str) {
    S3Sink::default().alter_positions(&settings(port(), pairs), "c", reader, None).await.unwrap();
}

async fn a_replay_replaces_its_files_wherever_the_task_has_stopped() {
    let pairs = &format!("topics.dir=replay flush.size=10 {BY_FIELD}");
    for stop in [15, 4, 28] {
        for offsets in [0..stop, stop..30] {
            assert_eq!(run(pairs, context(), StartReason::Continued, offsets).await, "");
        }
        assert_eq!(stored("replay").await, Vec::from_iter(0..30));
        reset(pairs, "first").await;
    }
    // The worker follows a reset of the group, which here leads into the middle of a file.
    let warning = run(pairs, context(), StartReason::Reset, 7..8).await;
    assert!(warning.contains("t-0: the offsets 7 to 29 were written before"), "{warning}");
}

async fn equal_offsets_of_other_records_replace_no_file() {
    let pairs = "topics.dir=recreated";
    run(pairs, reading(Log("a", 2)), StartReason::Recreated, 0..2).await;
    run(pairs, reading(Log("b", 2)), StartReason::Recreated, 0..2).await;
    run(pairs, reading(Log("b", 2)), StartReason::Restored, 0..2).await;
    // After a reset the worker has no position by which to notice a new topic or a lost end.
    for (log, offsets) in [(Log("c", 2), 0..2), (Log("c", 1), 0..1)] {
        reset(pairs, "first").await;
        run(pairs, reading(log), StartReason::Continued, offsets).await;
    }
    // A caller of the older `open` gets no offset of another topic.
    let sink = S3Sink::default();
    let mut task = sink.start(&settings(port(), pairs), reading(Log("d", 1))).await.unwrap();
    assert!(task.open(&[partition(), ("u".into(), 0)]).await.unwrap().is_empty());
    let mut records = [numbers(0..1), numbers(0..1)].concat();
    records[1].origin = Some(origin("u", 0, 0));
    task.put(&records).await.unwrap();
    task.flush().await.unwrap();
    let ends = ["-u", "", "~1", "~2", "~3", "~4", "~5"];
    assert_eq!(
        names("recreated").await,
        ends.map(|it| format!("t/partition=0/t+0+0000000000{it}.json"))
    );
}

async fn a_replay_of_a_restored_log_keeps_the_lost_records() {
    let pairs = "topics.dir=restored flush.size=2";
    run(pairs, context(), StartReason::Continued, 0..4).await;
    // A replay that stops early leaves the proof for the end in place.
    run(pairs, reading(Refilled(4)), StartReason::Reset, 0..2).await;
    assert_eq!(stored("restored").await, [0, 1, 2, 3]);
    reset(pairs, "first").await;
    run(pairs, reading(Refilled(3)), StartReason::Continued, 2..4).await;
    assert_eq!(stored("restored").await, [0, 1, 2, 2, 3, 3]);
}

async fn a_new_connector_keeps_the_files_that_it_finds() {
    let named = |name: &str| {
        let mut context = context();
        context.name = name.to_owned();
        context
    };
    let pairs = "topics.dir=renamed";
    assert_eq!(run(pairs, named("old"), StartReason::Continued, 0..3).await, "");
    // The replay replaces the second connector's own file.
    for reason in [StartReason::Continued, StartReason::Reset] {
        let warning = run(pairs, named("new"), reason, 0..2).await;
        assert!(
            warning.contains("stays beside the new renamed/t/partition=0/t+0+0000000000~1.json"),
            "{warning}"
        );
        assert_eq!(stored("renamed").await, [0, 0, 1, 1, 2]);
    }
    let overwriting = format!("{pairs} enable.conditional.writes=false");
    assert_eq!(run(&overwriting, named("third"), StartReason::Continued, 0..1).await, "");
    assert_eq!(stored("renamed").await, [0, 0, 1]);
}

async fn two_clusters_share_neither_a_position_nor_a_name() {
    let second = || {
        let mut context = context();
        context.reader = "second".to_owned();
        context
    };
    let pairs = "topics.dir=clusters";
    let mut tasks = [open(pairs).await.0, open_with(port(), pairs, second()).await.0];
    for (index, offsets) in [(1, 0..2), (0, 0..1), (1, 2..3), (0, 1..2)] {
        put_and_flush(&mut *tasks[index], offsets).await.unwrap();
    }
    assert_eq!(stored("clusters").await, [0, 0, 1, 1, 2]);
    assert_eq!(tasks[1].positions(&[partition()]).await.unwrap()[&partition()], position(3));
    reset(pairs, "second").await;
    assert_eq!((open(pairs).await.1, open_with(port(), pairs, second()).await.1), (Some(2), None));
}

async fn a_record_of_the_last_release_continues() {
    let record = r#"{"version":1,"topic_id":"a","generation":0,"first":0,"next":1,"uploads":[]}"#;
    client().put(&"released/_headwater/c/t/0.commit".into(), record.into()).await.unwrap();
    let file = object_store::path::Path::parse("released/t/partition=0/t+0+0000000000.json");
    client().put(&file.unwrap(), "{\"n\":0}\n".into()).await.unwrap();
    let pairs = "topics.dir=released";
    let mut task = S3Sink::default().start(&settings(port(), pairs), context()).await.unwrap();
    let found = task.positions(&[partition()]).await.unwrap().remove(&partition()).unwrap();
    assert_eq!((found.next, found.checkpoint, found.topic_id.as_deref()), (1, None, Some("a")));
    assert_eq!(run(pairs, reading(Log("a", 3)), StartReason::Continued, 1..3).await, "");
    // That release has not recorded where its files begin.
    let warning = run(pairs, reading(Log("a", 3)), StartReason::Reset, 0..3).await;
    assert!(warning.contains("were written before"), "{warning}");
    assert_eq!(stored("released").await, [0, 1, 2]);
}
