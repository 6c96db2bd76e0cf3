//! A stand-in for the worker, which keeps a source's records and its offset in memory.

use super::{POLL, until};
use crate::{
    Batch, Error, Json, Progress, Record, ScanContext, ScanTable, Settings, SignalRecord,
    SignalTopic, Source, SourceContext, Watermark,
};
use async_trait::async_trait;
use parking_lot::Mutex;

/// A [`SourceContext`] for a source with one partition.
#[derive(Debug, Default)]
pub struct Recorder {
    /// A test reads and changes it while the task runs.
    pub state: Mutex<Recorded>,
    at_start: Mutex<Option<Json>>,
    progress: Progress,
    tables: Mutex<Vec<ScanTable>>,
}

/// The result of [`Recorder::scan`].
#[derive(Debug)]
#[non_exhaustive]
pub struct Scanned {
    /// The tables that the source has named.
    pub tables: Vec<ScanTable>,
    /// Their rows.
    pub records: Vec<Record>,
    /// A running task's [`Recorded::offset`] must reach it.
    pub watermark: Watermark,
}

/// The things that a [`Recorder`] has taken, and the faults that it plays.
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct Recorded {
    /// All records so far.
    pub records: Vec<Record>,
    /// The last offset. The next run starts from it.
    pub offset: Option<Json>,
    /// The number of records that the last batches without an offset have brought.
    pub records_past_offset: usize,
    /// `send` takes only so many more batches with records, and then waits.
    pub batches_left: Option<usize>,
    /// `send` has had to wait in this run.
    pub is_waiting: bool,
    /// Kafka stores nothing.
    pub withholds_commits: bool,
    /// The timestamp of each topic's first record.
    pub first_timestamp: Option<i64>,
    /// The topics of the tables that the source has named.
    pub tables: std::collections::BTreeMap<String, crate::internal::Needed>,
    /// The keys and values in the topic for signals.
    signals: Vec<(String, String)>,
}

impl Recorder {
    /// Runs a task from the last offset to its end.
    ///
    /// # Errors
    /// The task's error.
    pub async fn run(&self, source: &dyn Source, settings: &Settings) -> Result<(), Error> {
        {
            let mut state = self.state.lock();
            self.at_start.lock().clone_from(&state.offset);
            (state.is_waiting, state.records_past_offset) = (false, 0);
        }
        source.run(settings, self).await
    }

    /// Scans all tables. It changes nothing in this recorder, so its task may be running.
    ///
    /// # Errors
    /// The scan's error.
    pub async fn scan(&self, source: &dyn Source, settings: &Settings) -> Result<Scanned, Error> {
        let context = Self::default();
        context.at_start.lock().clone_from(&self.state.lock().offset);
        let watermark = source.scan(settings, &context).await?;
        Ok(Scanned { records: context.take(), tables: context.tables.into_inner(), watermark })
    }

    /// From this call on, `send` takes only so many batches with records. The future ends when `send` waits, or with `end`.
    pub fn cut(&self, batches: usize, end: impl Future<Output = ()>) -> impl Future<Output = ()> {
        self.state.lock().batches_left = Some(batches);
        async move {
            tokio::select! {
                () = self.until_send_waits() => {}
                () = end => {}
            }
        }
    }

    /// Lifts the limit of [`cut`](Self::cut), and tells whether the task had reached it.
    pub fn end_cut(&self) -> bool {
        let mut state = self.state.lock();
        state.batches_left = None;
        state.is_waiting
    }

    /// Waits until the task has used up [`Recorded::batches_left`].
    pub async fn until_send_waits(&self) {
        until("send waits", async || self.state.lock().is_waiting).await;
    }

    /// Appends a record to the topic for signals. `key` is the connector's `topic.prefix`.
    pub fn signal(&self, key: &str, value: impl std::fmt::Display) {
        self.state.lock().signals.push((key.to_owned(), value.to_string()));
    }

    /// Takes the records so far.
    pub fn take(&self) -> Vec<Record> {
        std::mem::take(&mut self.state.lock().records)
    }

    /// The facts of the task's status.
    pub fn status(&self) -> Json {
        Json::from_iter(self.progress.all())
    }

    /// Returns false if the batch must wait.
    fn accept(&self, batch: &mut Batch) -> bool {
        let mut state = self.state.lock();
        match &mut state.batches_left {
            Some(0) if !batch.records.is_empty() => {
                state.is_waiting = true;
                return false;
            }
            Some(left) if !batch.records.is_empty() => *left -= 1,
            _ => {}
        }
        state.records_past_offset += batch.records.len();
        state.records.append(&mut batch.records);
        if let Some((_, offset)) = batch.offsets.pop() {
            (state.offset, state.records_past_offset) = (Some(offset), 0);
        }
        true
    }
}

#[async_trait]
impl SourceContext for Recorder {
    fn name(&self) -> &str {
        "test"
    }

    fn task(&self) -> (usize, usize) {
        (0, 1)
    }

    fn progress(&self) -> &Progress {
        &self.progress
    }

    fn note_table(&self, topic: &crate::ByteString, needed: crate::internal::Needed) {
        self.state.lock().tables.insert(topic.to_string(), needed);
    }

    async fn offset(&self, _: &Json) -> Result<Option<Json>, Error> {
        Ok(self.at_start.lock().clone())
    }

    async fn send(&self, mut batch: Batch) -> Result<(), Error> {
        let mut pace = tokio::time::interval(POLL);
        while !self.accept(&mut batch) {
            pace.tick().await;
        }
        Ok(())
    }

    fn committed(&self, _: &Json) -> Option<Json> {
        let state = self.state.lock();
        state.offset.clone().filter(|_| !state.withholds_commits)
    }

    async fn first_timestamp(&self, _: &str) -> Result<Option<i64>, Error> {
        Ok(self.state.lock().first_timestamp)
    }

    fn poll_signal(
        &self,
        _: &SignalTopic,
        position: Option<&str>,
    ) -> Result<Option<SignalRecord>, Error> {
        let next: usize = position.unwrap_or("0").parse().map_err(Error::fatal)?;
        let signal = self.state.lock().signals.get(next).cloned();
        Ok(signal.map(|(key, value)| SignalRecord::new(key, value, (next + 1).to_string())))
    }
}

impl ScanContext for Recorder {
    fn wants(&self, table: ScanTable) -> bool {
        let is_readable = table.unreadable.is_none();
        self.tables.lock().push(table);
        is_readable
    }
}
