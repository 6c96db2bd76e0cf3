//! The work between `RESET QUERY` and the query's new start: the old run ends, and each row of a table gets a tombstone.
//!
//! Every server tries this until one has emptied [`Run::replaces`], so a crash only causes a repeat.
//!
//! A tombstone must never follow a new result. So a server first fences the others with a transactional id, then fixes
//! the end of its scan, and then checks that the reset is still open. If another server finishes the reset after that,
//! it has either fenced this one, or the scan sees all its tombstones and finds no row.

use super::live_keys::{Key, LiveKeys};
use super::remove_ended;
use crate::catalogue::{RUN, Run};
use crate::refusal::{Outcome, Refusal};
use crate::shared::Shared;
use crate::topics;
use crate::transient::Reader;
use headwater_client::admin::{ListOffsets, OffsetSpec, PartitionKey};
use headwater_producer::{ProducerConfig, Record, TransactionalConfig, TransactionalProducer};
use headwater_sql_plan::{Query, QueryKind};
use headwater_sql_syntax::SourceKind;
use std::convert::Infallible;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// A table with more keys takes several passes over its topic.
const KEYS_BYTES_MAX: usize = 64 << 20;
const TOMBSTONES_PER_TRANSACTION: usize = 10_000;
/// A reset reports an obstacle after this time. It outlasts the session of a server that has crashed.
const WAIT_TIME_MAX: Duration = Duration::from_secs(60);
const WAIT_PAUSE: Duration = Duration::from_millis(250);
const BACKOFF_MIN: Duration = Duration::from_secs(5);

/// Returns only an error. Success changes the run in the catalog, and the caller then drops the future.
pub(super) async fn finish(shared: &Shared, query: &Query, run: &Run) -> Outcome<Infallible> {
    let content = shared.catalogue.turn().await.begin().await?;
    for application in &run.replaces {
        let Some(old) = content.ended.get(application) else { continue };
        wait_for("the old run to stop", || remove_ended(shared, old)).await?;
    }
    let began = Instant::now();
    if query.kind == QueryKind::Create
        && query.sink.kind == SourceKind::Table
        && let Err(error) = delete_rows(shared, query, run).await
    {
        // Another server may have fenced this one. It gets the time to finish.
        sleep(BACKOFF_MIN + began.elapsed() * 2).await;
        return Err(Refusal::failed(format_args!("the reset cannot delete the old rows: {error}")));
    }
    wait_for("the catalog", || mark_done(shared, query, run)).await?;
    std::future::pending().await
}

async fn mark_done(shared: &Shared, query: &Query, run: &Run) -> Outcome {
    let done = Run { replaces: Vec::new(), ..run.clone() };
    let record = done.record(format!("{RUN}{}", query.id))?;
    let mut turn = shared.catalogue.turn().await;
    let content = turn.begin().await?;
    if content.runs.get(&query.id) == Some(run) && !turn.commit(vec![record]).await? {
        return Err(Refusal::unavailable("other servers keep writing to it"));
    }
    Ok(())
}

async fn delete_rows(shared: &Shared, query: &Query, run: &Run) -> Outcome {
    let (topic, id) = (&query.sink.topic, shared.config.own_name(&format!("reset_{}", query.id)));
    let config = TransactionalConfig::new(ProducerConfig::new(""), id);
    let producer = TransactionalProducer::on(shared.admin.client().with_own_connections(), config);
    let mut producer = producer.await.map_err(Refusal::failed)?;
    producer.disable_topic_creation();
    wait_for_transactions(shared, topic).await?;
    let mut next = Some(Key::default());
    while let Some(first) = next {
        let starts = [(topic.clone(), OffsetSpec::Earliest)].into();
        let reader = Reader::open(shared, starts).await?.without_budget();
        let content = shared.catalogue.turn().await.begin().await?;
        if content.runs.get(&query.id) != Some(run) {
            return Err(Refusal::unavailable("the query has changed"));
        }
        // A paused query is reset only at RESUME, and another writer may have come meanwhile.
        query.check_only_writer(&content.catalog)?;
        let mut keys = scan(reader, first).await?;
        while !keys.rows.is_empty() {
            let transaction = producer.begin();
            for _ in 0..TOMBSTONES_PER_TRANSACTION {
                let Some(((partition, key), time)) = keys.rows.pop_first() else { break };
                // With the time of its row, a tombstone moves no reader's event time ahead.
                let tombstone = Record {
                    partition: Some(partition),
                    key: Some(&key),
                    timestamp_ms: (time >= 0).then_some(time),
                    ..Record::to(topic)
                };
                drop(transaction.send(tombstone).await.map_err(Refusal::failed)?);
            }
            transaction.commit().await.map_err(Refusal::failed)?;
        }
        next = keys.next;
    }
    Ok(())
}

async fn scan(mut reader: Reader, first: Key) -> Outcome<LiveKeys> {
    let mut keys = LiveKeys::new(first, KEYS_BYTES_MAX);
    reader.is_bounded = true;
    while !reader.has_ended() {
        reader.fill().await?;
        while let Some(record) = reader.next(|record| record.timestamp()) {
            let Some(key) = record.key() else { continue };
            let row = record.value().map(|_| record.timestamp());
            keys.apply((record.partition(), key.to_vec()), row);
        }
        tokio::task::yield_now().await;
    }
    Ok(keys)
}

/// The open transaction of a crashed server would hide committed rows from the scan.
async fn wait_for_transactions(shared: &Shared, name: &str) -> Outcome {
    let found = topics::find(&shared.admin, vec![name.to_owned()]).await?;
    let topic = topics::existing(&found, name)?;
    let end_of = |number| (PartitionKey::new(name, number), OffsetSpec::Latest);
    let partitions = (0..topic.size.partitions).map(end_of).collect();
    let call = ListOffsets { partitions, read_committed: false, ..Default::default() };
    let mut ends = Vec::new();
    for end in shared.admin.list_offsets(call).await.into_values() {
        ends.push(end?.offset);
    }
    let ends = &ends;
    wait_for("a transaction to end", || async move {
        let stable = topics::offsets(&shared.admin, name, topic, OffsetSpec::Latest).await?;
        if stable.iter().zip(ends).any(|(stable, end)| Some(*stable) < *end) {
            return Err(Refusal::unavailable(format_args!("it is open on the topic {name}")));
        }
        Ok(())
    })
    .await
}

async fn wait_for<F: Future<Output = Outcome>>(what: &str, attempt: impl Fn() -> F) -> Outcome {
    let began = Instant::now();
    while let Err(error) = attempt().await {
        if began.elapsed() > WAIT_TIME_MAX {
            return Err(Refusal::failed(format_args!("the reset waits for {what}: {error}")));
        }
        sleep(WAIT_PAUSE).await;
    }
    Ok(())
}
