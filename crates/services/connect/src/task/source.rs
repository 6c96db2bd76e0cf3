//! One run of a source task. The connector reads while the outlet sends, and offsets follow the acknowledgements.

use super::creation::first_timestamp;
use super::ledger::Ledger;
use super::outlet::{Outlet, Oversized, Way, acknowledge};
use super::pipeline::Pipeline;
use super::retention::Tables;
use super::signals::Signals;
use super::supervisor::{End, Target, Task};
use super::tolerance::Tolerance;
use super::transactions::{self, Transactional};
use super::verify::drops_tombstones;
use crate::connector_config::ConnectorConfig;
use crate::offsets::{Offsets, Partition, Store, check_flat};
use headwater_connector::{Batch, Error, Json, Progress, Source, SourceContext, async_trait};
use headwater_connector::{ByteString, SignalRecord, SignalTopic, internal::Needed};
use parking_lot::Mutex;
use std::pin::pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::sync::{Notify, mpsc};
use tokio::time::{sleep, timeout};

/// The time between two looks at an offset that a connector waits for.
const STORED_POLL: Duration = Duration::from_millis(20);

/// The state that the parts of a run share.
pub(super) struct Run<'a> {
    pub task: &'a Task,
    pub config: &'a ConnectorConfig,
    pub source: &'a dyn Source,
    pub committed: Mutex<Offsets>,
    /// The connector has returned `Ok`.
    pub is_finished: AtomicBool,
    pub oversized: &'a Oversized,
    /// A transaction of this run is committed.
    pub has_committed: &'a AtomicBool,
    tables: Tables<'a>,
    ledger: Mutex<Ledger>,
    /// The connector waits until an offset is stored.
    is_awaited: Notify,
}

struct Context<'a> {
    run: &'a Run<'a>,
    first: Offsets,
    batches: mpsc::Sender<Batch>,
    signals: Signals,
}

#[async_trait]
impl SourceContext for Context<'_> {
    fn name(&self) -> &str {
        &self.run.task.spec.connector
    }

    fn task(&self) -> (usize, usize) {
        (self.run.task.spec.task, self.run.task.spec.tasks)
    }

    fn progress(&self) -> &Progress {
        &self.run.task.status.progress
    }

    async fn offset(&self, partition: &Json) -> Result<Option<Json>, Error> {
        Ok(self.first.get(&Partition::new(partition)).cloned())
    }

    async fn send(&self, batch: Batch) -> Result<(), Error> {
        for (partition, offset) in &batch.offsets {
            check_flat(partition).and(check_flat(offset)).map_err(Error::fatal)?;
        }
        self.run.task.until(|target| target != Target::Pause).await;
        self.batches.send(batch).await.map_err(|_| Error::transient("the task is ending"))
    }

    async fn send_with_templates(&self, batch: Batch) -> Result<(), Error> {
        self.send(batch).await
    }

    fn committed(&self, partition: &Json) -> Option<Json> {
        let committed = self.run.committed.lock();
        committed.get(&Partition::new(partition)).filter(|it| !it.is_null()).cloned()
    }

    async fn store_offset(&self, partition: Json, offset: Json) -> Result<(), Error> {
        self.send(Batch::default().offset(partition.clone(), offset.clone())).await?;
        // A transaction commits the offset with the next records.
        while !self.run.task.shared.worker.is_exactly_once
            && self.committed(&partition).as_ref() != Some(&offset)
        {
            self.run.is_awaited.notify_one();
            sleep(STORED_POLL).await;
        }
        Ok(())
    }

    fn note_table(&self, topic: &ByteString, needed: Needed) {
        self.run.tables.note(topic, needed);
    }

    async fn first_timestamp(&self, topic: &str) -> Result<Option<i64>, Error> {
        first_timestamp(&self.run.config.clients.admin(), topic).await
    }

    fn poll_signal(
        &self,
        topic: &SignalTopic,
        position: Option<&str>,
    ) -> Result<Option<SignalRecord>, Error> {
        self.signals.poll((self.run.task, &self.run.config.secrets), topic, position)
    }
}

pub(super) fn offsets_of(pairs: Vec<(Json, Json)>) -> Offsets {
    pairs.into_iter().map(|(partition, offset)| (Partition::new(&partition), offset)).collect()
}

pub(super) async fn run(
    task: &Task,
    config: &ConnectorConfig,
    source: &dyn Source,
    pipeline: Pipeline,
    kept: &mut Transactional,
) -> Result<End, Error> {
    match run_once(task, config, source, pipeline, kept).await {
        Err(error) if !error.is_transient() => Err(kept.take_back(task, error).await),
        outcome => outcome,
    }
}

async fn run_once(
    task: &Task,
    config: &ConnectorConfig,
    source: &dyn Source,
    pipeline: Pipeline,
    Transactional { producer: transactional, oversized, has_committed, .. }: &mut Transactional,
) -> Result<End, Error> {
    let prepare = async {
        if let Store::Topic(topic) = &task.shared.store {
            topic.check_is_writable().await?;
        }
        if task.shared.worker.is_exactly_once {
            transactions::prepare(task, config, transactional).await?;
        }
        task.shared.store.read(&task.spec.connector).await
    };
    let first = tokio::select! {
        first = prepare => first?,
        () = task.until(|target| target == Target::Stop) => return Ok(End::Halted),
    };
    let (committed, is_finished) = (Mutex::new(first.clone()), AtomicBool::new(false));
    let run = Run {
        task,
        config,
        source,
        committed,
        is_finished,
        oversized,
        has_committed,
        tables: Tables::new(config),
        ledger: Mutex::default(),
        is_awaited: Notify::new(),
    };
    if drops_tombstones(config.common.given()) {
        task.status.progress.set("drops_tombstones", true);
    }
    let share = task.shared.budget.share();
    let ((sender, mut batches), (flights, landings)) =
        (mpsc::channel(1), mpsc::unbounded_channel());
    let context = Context { run: &run, first, batches: sender, signals: Signals::default() };
    let (tolerance, books) = (Tolerance { task, config }, (&run.ledger, run.oversized));
    let outlet = Outlet::new(tolerance, (pipeline, &run.tables), books, &share, flights);
    // After an error of the outlet, the records before it are still acknowledged.
    let sending = async {
        Ok(match transactional {
            Some(producer) => transactions::send(&run, outlet, &mut batches, producer).await,
            None => run.send(outlet, &mut batches).await,
        })
    };
    let delivering =
        async { tokio::try_join!(sending, acknowledge(tolerance, landings, books))?.0 };
    let outcome = tokio::select! {
        outcome = run.drive(context, delivering) => outcome.map_err(|it| run.tables.excuse(it)),
        error = run.store_regularly() => Err(error),
        never = Box::pin(run.tables.watch(task)) => match never {},
    };
    if outcome == Ok(End::Finished) {
        while !run.store().await? {
            sleep(task.shared.worker.flush_interval).await;
        }
    } else if let Ok(Err(error)) = timeout(task.shared.worker.flush_timeout, run.store()).await {
        return outcome.and(Err(error));
    }
    outcome
}

impl Run<'_> {
    /// Runs the connector to its end, and then lets `delivering` finish the batches that it has handed over.
    async fn drive(
        &self,
        context: Context<'_>,
        delivering: impl Future<Output = Result<(), Error>>,
    ) -> Result<End, Error> {
        let worker = &self.task.shared.worker;
        // A paused transaction would time out, so an exactly-once task ends its run instead.
        let halts = |it| it == Target::Stop || (it == Target::Pause && worker.is_exactly_once);
        let mut delivering = pin!(delivering);
        let end = tokio::select! {
            () = self.task.until(halts) => Ok(End::Halted),
            read = self.source.run(&self.config.own, &context) => read.map(|()| End::Finished),
            // It cannot succeed while the context is there.
            delivered = &mut delivering => return delivered.map(|()| End::Halted),
        };
        self.is_finished.store(end == Ok(End::Finished), Ordering::Relaxed);
        drop(context);
        let delivered = match end {
            Ok(End::Finished) => delivering.await,
            _ if self.task.is_lost() => Ok(()),
            // The other half of the time is for the offsets.
            _ => timeout(worker.stop_timeout / 2, delivering).await.unwrap_or(Ok(())),
        };
        end.and_then(|end| delivered.map(|()| end))
    }

    /// Sends at least once.
    async fn send(
        &self,
        mut outlet: Outlet<'_>,
        batches: &mut mpsc::Receiver<Batch>,
    ) -> Result<(), Error> {
        let producer = self.config.clients.producer(self.task.client_id("producer"))?;
        while let Some(batch) = batches.recv().await {
            if let Err(error) = outlet.send(batch.records, Way::Plain(&producer.0)).await {
                let _ = timeout(self.task.shared.worker.flush_timeout, producer.0.flush()).await;
                return Err(error);
            }
            self.ledger.lock().mark(offsets_of(batch.offsets));
        }
        producer.0.flush().await;
        Ok(())
    }

    async fn store_regularly(&self) -> Error {
        loop {
            let _ =
                timeout(self.task.shared.worker.flush_interval, self.is_awaited.notified()).await;
            if let Err(error) = self.store().await {
                return error;
            }
        }
    }

    /// Returns false after a transient error. The offsets then stay ready.
    async fn store(&self) -> Result<bool, Error> {
        let ready = self.ledger.lock().ready().clone();
        if ready.is_empty() {
            return Ok(true);
        }
        match self.task.shared.store.write(&self.task.spec.connector, &ready).await {
            Ok(()) => {
                self.ledger.lock().stored(&ready);
                self.committed.lock().extend(ready);
                Ok(true)
            }
            Err(error) if error.is_transient() => {
                self.task.status.note(&error);
                Ok(false)
            }
            Err(error) => Err(error),
        }
    }
}
