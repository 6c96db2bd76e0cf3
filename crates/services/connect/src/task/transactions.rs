//! Exactly-once sources (KIP-618): records and their offsets are in one transaction.

use super::Shared;
use super::clients::produce_error;
use super::environment::duration;
use super::outlet::{Outlet, Oversized, Way};
use super::source::{Run, offsets_of};
use super::supervisor::Task;
use crate::connector_config::{BOUNDARY, BOUNDARY_INTERVAL, ConnectorConfig};
use crate::offsets::{Offsets, Store};
use headwater_connector::{Batch, Error};
use headwater_producer::{ProduceError, TransactionalProducer};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep_until, timeout};

/// Java's transactional id of a task.
pub(super) fn id(shared: &Shared, connector: &str, task: usize) -> String {
    format!("{}-{connector}-{task}", shared.worker.group_id)
}

/// The state of an exactly-once task that outlives a restart.
#[derive(Default)]
pub(super) struct Transactional {
    pub producer: Option<TransactionalProducer>,
    pub oversized: Oversized,
    /// A transaction was committed since the task last replaced its producer.
    pub has_committed: AtomicBool,
    has_replaced: bool,
}

impl Transactional {
    /// Makes a fatal error transient if the producer is fenced although the task is still this worker's. The next run
    /// then has a new producer.
    ///
    /// A worker that stalls just before it starts a producer fences the current task when it wakes up. No check of its
    /// own can prevent that. A transaction that times out looks the same, so the task fails if it happens twice
    /// without a commit.
    pub async fn take_back(&mut self, task: &Task, error: Error) -> Error {
        let may_replace = !self.has_replaced || *self.has_committed.get_mut();
        let Some(producer) = self.producer.as_mut().filter(|_| may_replace) else { return error };
        let probe = timeout(task.shared.worker.flush_timeout, producer.begin().commit()).await;
        if !matches!(probe, Ok(Err(ProduceError::Fenced { .. }))) {
            return error;
        }
        match (task.spec.is_current)().await {
            Ok(true) => {
                (self.producer, self.has_replaced) = (None, true);
                *self.has_committed.get_mut() = false;
                Error::transient(error)
            }
            Ok(false) => error,
            Err(unanswered) => unanswered,
        }
    }
}

/// Makes sure that no other task writes this task's records, and that its stored offsets are final.
pub(super) async fn prepare(
    task: &Task,
    config: &ConnectorConfig,
    kept: &mut Option<TransactionalProducer>,
) -> Result<(), Error> {
    if kept.is_none() {
        // A worker that has lost the task must not fence its successor.
        demand_current(task).await?;
    }
    end_earlier_transactions(task, config, kept).await?;
    // The leader has fenced only the producers that had started before a new config.
    demand_current(task).await
}

async fn demand_current(task: &Task) -> Result<(), Error> {
    match (task.spec.is_current)().await? {
        true => Ok(()),
        // The herder stops the task soon.
        false => Err(Error::transient("the task has a new config or another worker by now")),
    }
}

/// Only the first run fences. A restart uses the same producer, so it fails if another worker has taken the task over.
async fn end_earlier_transactions(
    task: &Task,
    config: &ConnectorConfig,
    kept: &mut Option<TransactionalProducer>,
) -> Result<(), Error> {
    let Some(producer) = kept else {
        let id = id(&task.shared, &task.spec.connector, task.spec.task);
        *kept = Some(config.clients.transactional(task.client_id("producer"), id).await?);
        return Ok(());
    };
    // Both errors mean here that the producer has ended.
    if let Err(error @ (ProduceError::Fenced { .. } | ProduceError::CommitInDoubt { .. })) =
        producer.settle_commit().await
    {
        return Err(Error::fatal(produce_error(&error)));
    }
    // An empty transaction sends no request, and ends after the abort of a dropped one.
    producer.begin().commit().await.map_err(|error| produce_error(&error))
}

/// The content of the open transaction.
#[derive(Default)]
struct Open {
    began: Option<Instant>,
    offsets: Offsets,
    has_records: bool,
    /// The last records have no offset yet, so a restart would send them again.
    is_midway: bool,
}

pub(super) async fn send(
    run: &Run<'_>,
    mut outlet: Outlet<'_>,
    batches: &mut mpsc::Receiver<Batch>,
    producer: &mut TransactionalProducer,
) -> Result<(), Error> {
    let (task, common) = (run.task, &run.config.common);
    let Store::Topic(topic) = &task.shared.store else {
        return Err(Error::fatal("exactly-once sources need a worker in distributed mode"));
    };
    let flush_interval = task.shared.worker.flush_interval;
    let length = match (common.text(BOUNDARY), common.get(BOUNDARY_INTERVAL)) {
        ("poll", _) => Duration::ZERO,
        (_, None) => flush_interval,
        (_, Some(_)) => duration(common, BOUNDARY_INTERVAL),
    };
    // Another connector may never send an offset, and its records must become visible too.
    let needs_offsets = run.source.is_exactly_once(&run.config.own);
    loop {
        let (transaction, mut open) = (producer.begin(), Open::default());
        let is_last = loop {
            let length = if open.has_records { length } else { length.max(flush_interval) };
            let end = open.began.filter(|_| !open.is_midway).map(|began| began + length);
            if end.is_some_and(|end| end <= Instant::now()) {
                break false;
            }
            let batch = tokio::select! {
                batch = batches.recv() => batch,
                () = sleep_until(end.unwrap_or_else(Instant::now)), if end.is_some() => break false,
            };
            let Some(Batch { records, offsets, .. }) = batch else { break true };
            if records.is_empty() && offsets.is_empty() {
                continue;
            }
            open.began.get_or_insert_with(Instant::now);
            open.has_records |= !records.is_empty();
            open.is_midway = needs_offsets && offsets.is_empty();
            open.offsets.extend(offsets_of(offsets));
            outlet.send(records, Way::Transaction(&transaction)).await?;
        };
        if open.is_midway && !run.is_finished.load(Ordering::Relaxed) {
            return transaction.abort().await.map_err(|error| produce_error(&error));
        }
        for record in topic.records(&task.spec.connector, &open.offsets)? {
            // A record that fails later fails the commit.
            let sent = Way::Transaction(&transaction).send(record.record()).await;
            drop(sent.map_err(|error| produce_error(&error))?);
        }
        transaction.commit().await.map_err(|error| produce_error(&error))?;
        run.has_committed.store(true, Ordering::Relaxed);
        run.oversized.committed();
        run.committed.lock().extend(open.offsets);
        if is_last {
            return Ok(());
        }
    }
}
