//! Each record is in the bucket once, whatever happens during a commit.

use crate::proxy::{Fate, Proxy};
use crate::{client, context, files, from_json, open, open_with, partition, port, settings};
use headwater_connector::{Error, Json, Record, Rejected, Reporter, Sink, SinkTask, async_trait};
use headwater_s3_sink::S3Sink;
use object_store::ObjectStoreExt;
use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

on_both_servers!(
    a_crash_at_each_request_neither_repeats_nor_loses_a_record,
    a_request_that_acts_twice_does_no_harm,
    only_one_of_two_tasks_with_the_same_partition_commits,
    a_commit_in_doubt_keeps_its_uploads,
    an_upload_that_is_gone_stops_the_task_until_a_person_decides,
    files_stay_open_across_offset_commits_and_close_by_the_clock,
    no_commit_passes_a_rejected_record_without_its_dead_letter,
    tasks_share_the_memory_limit,
);

pub const BY_FIELD: &str = "partitioner.class=FieldPartitioner partition.field.name=side";

/// Each record has its offset as `n`.
pub fn numbers(offsets: Range<i64>) -> Vec<Record> {
    let texts: Vec<_> =
        (0..offsets.end).map(|n| format!(r#"{{"n":{n},"side":{}}}"#, n % 2)).collect();
    let mut records = from_json(&texts.iter().map(String::as_str).collect::<Vec<_>>());
    records.split_off(offsets.start as usize)
}

pub async fn stored(folder: &str) -> Vec<i64> {
    let text = files(folder).await.into_values().collect::<Vec<_>>().concat();
    let number = |line| serde_json::from_str::<Json>(line).unwrap()["n"].as_i64().unwrap();
    let mut numbers: Vec<_> = str::from_utf8(&text).unwrap().lines().map(number).collect();
    numbers.sort_unstable();
    numbers
}

pub async fn put_and_flush(task: &mut dyn SinkTask, offsets: Range<i64>) -> Result<(), Error> {
    task.put(&numbers(offsets)).await?;
    task.flush().await
}

async fn a_crash_at_each_request_neither_repeats_nor_loses_a_record() {
    // The probe and `open` take 6 requests. Two commits of two files take 10 each.
    for (last, acts) in (6..26).flat_map(|last| [(last, false), (last, true)]) {
        let proxy = Proxy::start(move |number, _| match number {
            _ if number < last => Fate::Pass,
            _ if number == last && acts => Fate::DropAnswer,
            _ => Fate::Drop,
        })
        .await;
        let folder = format!("crash-{last}-{acts}");
        let pairs = format!("topics.dir={folder} {BY_FIELD}");
        let first = format!("{pairs} flush.size=4 s3.part.retries=0");
        let (mut task, _) = open_with(proxy.port, &first, context()).await;
        let error = task.put(&numbers(0..8)).await.unwrap_err();
        assert!(error.is_transient(), "{error}");
        drop((task, proxy.heads.lock().await));
        let visible = stored(&folder).await;
        // The next task cuts and names its files differently, as it does when a clock or the memory decides.
        let (mut task, next) = open(&format!("topics.dir={folder}")).await;
        let next = next.unwrap_or(0);
        assert!(visible.iter().all(|it| *it < next), "{folder}: a reader saw too much");
        assert_eq!(stored(&folder).await, Vec::from_iter(0..next), "{folder}");
        put_and_flush(&mut *task, next..9).await.unwrap();
        assert_eq!(stored(&folder).await, Vec::from_iter(0..9), "{folder}");
    }
}

async fn a_request_that_acts_twice_does_no_harm() {
    // The retry follows at once, because a commit of one file sends one request at a time.
    let is_spoiled = |number: usize| [7, 9, 11, 14, 17].contains(&number);
    let fate =
        move |number, _: &str| if is_spoiled(number) { Fate::SpoilAnswer } else { Fate::Pass };
    let proxy = Proxy::start(fate).await;
    let (mut task, _) = open_with(proxy.port, "topics.dir=twice", context()).await;
    put_and_flush(&mut *task, 0..3).await.unwrap();
    put_and_flush(&mut *task, 3..5).await.unwrap();
    assert_eq!(stored("twice").await, Vec::from_iter(0..5));
}

async fn only_one_of_two_tasks_with_the_same_partition_commits() {
    let pairs = format!("topics.dir=zombie {BY_FIELD}");
    for start in [0, 2] {
        let ((mut old, _), (mut new, _)) = (open(&pairs).await, open(&pairs).await);
        old.put(&numbers(start..start + 4)).await.unwrap();
        put_and_flush(&mut *new, start..start + 2).await.unwrap();
        let error = old.flush().await.unwrap_err();
        assert!(error.is_transient() && error.to_string().starts_with("another task"), "{error}");
        assert_eq!(stored("zombie").await, Vec::from_iter(0..start + 2));
    }
}

async fn a_commit_in_doubt_keeps_its_uploads() {
    let fate = |_, head: &str| match head.starts_with("PUT") && head.contains(".commit") {
        true => Fate::Answer(409, "ConditionalRequestConflict"),
        false => Fate::Pass,
    };
    let proxy = Proxy::start(fate).await;
    open("topics.dir=doubt").await;
    let (mut task, _) = open_with(proxy.port, "topics.dir=doubt", context()).await;
    assert!(put_and_flush(&mut *task, 0..1).await.unwrap_err().is_transient());
    assert!(!proxy.heads.lock().await.iter().any(|it| it.starts_with("DELETE")));
}

async fn an_upload_that_is_gone_stops_the_task_until_a_person_decides() {
    let is_completion = |head: &str| head.starts_with("POST") && head.contains("uploadId");
    let fate = move |_, head: &str| match is_completion(head) {
        true => Fate::Answer(404, "NoSuchUpload"),
        false => Fate::Pass,
    };
    let proxy = Proxy::start(fate).await;
    let (mut task, _) = open_with(proxy.port, "topics.dir=gone", context()).await;
    let error = put_and_flush(&mut *task, 2..5).await.unwrap_err();
    assert!(!error.is_transient() && error.to_string().ends_with("set it to 2"), "{error}");
    let (sink, settings) = (S3Sink::default(), settings(proxy.port, "topics.dir=gone"));
    let mut task = sink.start(&settings, context()).await.unwrap();
    assert_eq!(task.open(&[partition()]).await.unwrap_err(), error);
    sink.alter_offsets(&settings, "c", Some(&[(partition(), Some(2))].into())).await.unwrap();
    let (mut task, next) = open("topics.dir=gone").await;
    assert_eq!(next, Some(2));
    put_and_flush(&mut *task, 2..5).await.unwrap();
    assert_eq!(stored("gone").await, [2, 3, 4]);

    // A reader may move a file away once its commit has ended.
    client().delete(&"gone/t/partition=0/t+0+0000000002.json".into()).await.unwrap();
    assert_eq!(open("topics.dir=gone").await.1, Some(5));
    sink.alter_offsets(&settings, "c", None).await.unwrap();
    assert_eq!(open("topics.dir=gone").await.1, None);
}

async fn files_stay_open_across_offset_commits_and_close_by_the_clock() {
    let (mut task, _) = open("topics.dir=open flush.size=3").await;
    task.put(&numbers(0..5)).await.unwrap();
    task.tick().await.unwrap();
    assert_eq!(task.pre_commit().await.unwrap(), [(partition(), 3)].into());
    task.close(&[partition()]).await.unwrap();
    task.flush().await.unwrap();
    assert_eq!(stored("open").await, [0, 1, 2]);
    for (rule, offset) in [("file.max.age.ms=1", 3), ("rotate.schedule.interval.ms=2", 4)] {
        let (mut task, _) = open(&format!("topics.dir=open {rule}")).await;
        task.put(&numbers(offset..offset + 1)).await.unwrap();
        while task.pre_commit().await.unwrap() != BTreeMap::new() {
            task.tick().await.unwrap();
        }
        assert_eq!(stored("open").await, Vec::from_iter(0..=offset));
    }
}

#[derive(Debug)]
struct NoKafka;

#[async_trait]
impl Reporter for NoKafka {
    async fn report(&self, _: Vec<Rejected>) -> Result<(), Error> {
        Err(Error::transient("Kafka is away"))
    }
}

async fn no_commit_passes_a_rejected_record_without_its_dead_letter() {
    let records = from_json(&[r#"{"n":0}"#, "null", r#"{"n":2}"#]);
    let mut tolerant = context();
    tolerant.reporter = Some(Arc::new(NoKafka));
    let (mut task, _) = open_with(port(), "topics.dir=dead flush.size=2", tolerant).await;
    task.put(&records).await.unwrap_err();
    let mut strict = context();
    strict.tolerates_errors = false;
    let (mut task, next) = open_with(port(), "topics.dir=dead flush.size=2", strict).await;
    assert_eq!((next, task.put(&records).await.unwrap().rejected[0].index), (Some(0), 1));
    assert_eq!((open("topics.dir=dead").await.1, stored("dead").await), (Some(1), vec![0]));
}

async fn tasks_share_the_memory_limit() {
    const LIMIT: u64 = 100_000;
    let (sink, mut tasks) = (S3Sink::default(), Vec::new());
    let texts: Vec<_> = (0..30).map(|n| format!(r#"{{"n":{n},"a":"{:1000}"}}"#, "")).collect();
    let records = from_json(&texts.iter().map(String::as_str).collect::<Vec<_>>());
    for index in 0..4 {
        let (context, pairs) =
            (context(), format!("topics.dir=memory-{index} s3.memory.bytes={LIMIT}"));
        let progress = context.progress.clone();
        let mut task = sink.start(&settings(port(), &pairs), context).await.unwrap();
        task.open(&[partition()]).await.unwrap();
        task.put(&records).await.unwrap();
        tasks.push((task, progress));
    }
    let mut sum = 0;
    for (task, progress) in &mut tasks {
        task.tick().await.unwrap();
        sum += progress.all()["buffered_bytes"].as_u64().unwrap();
    }
    assert!((1..=LIMIT).contains(&sum), "{sum}");
    for (index, (task, _)) in tasks.iter_mut().enumerate() {
        task.flush().await.unwrap();
        assert_eq!(stored(&format!("memory-{index}")).await, Vec::from_iter(0..30));
    }
}
