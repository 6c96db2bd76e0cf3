//! A connector that brings records into Kafka.

use crate::{
    Connector, Error, Progress, Record, ScanContext, Settings, SignalRecord, SignalTopic, Watermark,
};
use async_trait::async_trait;
use bytestring::ByteString;
use serde_json::Value as Json;

/// Reads another system.
#[async_trait]
pub trait Source: Connector {
    /// Runs one task from its stored offsets. The worker stops the task by dropping the future.
    ///
    /// After `Ok` the task has nothing more to send, and the worker commits its last offsets.
    async fn run(&self, settings: &Settings, context: &dyn SourceContext) -> Result<(), Error>;

    /// The number of tasks, from 1 to `tasks_max`.
    fn tasks(&self, _settings: &Settings, _tasks_max: usize) -> usize {
        1
    }

    /// Whether a task that starts at an offset sends exactly the records that followed it.
    fn is_exactly_once(&self, _settings: &Settings) -> bool {
        false
    }

    /// Checks an offset that a person wants to store.
    ///
    /// # Errors
    /// The task could not start from it.
    fn check_offset(
        &self,
        _settings: &Settings,
        _partition: &Json,
        _offset: &Json,
    ) -> Result<(), Error> {
        Ok(())
    }

    /// Reads the current rows of the captured tables, so that the worker can compare them with their topics.
    ///
    /// 1. Name each captured table to [`ScanContext::wants`], also an empty one and one that a snapshot leaves out.
    /// 2. Send the rows of the wanted tables through `context.send`, as a snapshot would: in Debezium's envelope, with
    ///    the same topics, keys, filters and masks. The order is free, and the worker ignores `source` and the times.
    /// 3. Ask the server for the end of its log **after the last row**, and return it.
    ///
    /// The rows need no common snapshot. Each row must be committed, and must be no older than the call. So each table
    /// may have its own transaction. A row that nobody changes during the scan must be sent.
    ///
    /// The scan runs beside the task, possibly on another worker. It must change nothing in the database, use no
    /// replication slot or server id, and take no lock that blocks writers. The worker stops it by dropping the future.
    /// One verification calls it several times, and the first call wants no table.
    ///
    /// # Errors
    /// The database cannot be read, or the config streams no changes. The default says that scans are not supported.
    async fn scan(
        &self,
        _settings: &Settings,
        _context: &dyn ScanContext,
    ) -> Result<Watermark, Error> {
        Err(Error::fatal("this kind of connector does not support verification"))
    }
}

/// The worker's side of a source task. Partitions and offsets are JSON objects with plain values, as in Java.
#[async_trait]
pub trait SourceContext: Send + Sync {
    /// The connector's name.
    fn name(&self) -> &str;

    /// The task's number from 0, and the number of the connector's tasks.
    fn task(&self) -> (usize, usize);

    /// The facts for the task's status.
    fn progress(&self) -> &Progress;

    /// The offset that was stored when the task started.
    async fn offset(&self, partition: &Json) -> Result<Option<Json>, Error>;

    /// Hands a batch over. It waits while the memory budget is used up, and while the connector is paused.
    async fn send(&self, batch: Batch) -> Result<(), Error>;

    /// As [`send`](Self::send), for records that may have templates. Only the worker takes them as they are.
    async fn send_with_templates(&self, mut batch: Batch) -> Result<(), Error> {
        batch.records.iter_mut().for_each(Record::complete);
        self.send(batch).await
    }

    /// The newest offset of this task that Kafka has stored, with all records before it. The other system may forget
    /// what lies before that offset.
    fn committed(&self, partition: &Json) -> Option<Json>;

    /// Sends an offset without records, and waits until no later record can be committed without it.
    async fn store_offset(&self, _partition: Json, _offset: Json) -> Result<(), Error> {
        Ok(())
    }

    /// Names the topic of a captured table, before the transforms. A source calls it for each table at its start, and
    /// before the first record of a later table.
    fn note_table(&self, _topic: &ByteString, _needed: Needed) {}

    /// The earliest timestamp among the first records of a topic's partitions. An empty or missing topic has none.
    async fn first_timestamp(&self, _topic: &str) -> Result<Option<i64>, Error> {
        Ok(None)
    }

    /// The next record of a topic for signals, if one has arrived. It does not wait, and is cheap enough for a loop.
    ///
    /// `position` is that of the last record, or the stored one at the task's start. A task reads only one topic.
    ///
    /// # Errors
    /// After a transient error the worker keeps trying, so the task may continue and call again.
    fn poll_signal(
        &self,
        _topic: &SignalTopic,
        _position: Option<&str>,
    ) -> Result<Option<SignalRecord>, Error> {
        Err(Error::fatal("this worker cannot read signals from a topic"))
    }
}

/// The records that a topic must keep, so that a new consumer gets all rows of its table.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Needed {
    /// The table has no key, so its topic is only a log.
    Nothing,
    /// Each record has the whole row and its unique key of one field, so compaction suits the topic.
    LastOfKey,
    /// The same with a key of several fields.
    LastOfCompositeKey,
    /// A record may lack its key or a part of its row, two rows may have one key, or no record shows a delete.
    All,
}

/// Records, and the offsets from which a task would go on after them.
///
/// A batch without records moves the offsets of a quiet source. A batch without offsets is sent again after a crash,
/// and an exactly-once transaction does not end with it.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Batch {
    /// The records. Keep a batch near 1 MB, because it is in memory as a whole.
    pub records: Vec<Record>,
    /// Pairs of a partition and its offset.
    pub offsets: Vec<(Json, Json)>,
}

impl Batch {
    /// A batch without offsets.
    pub fn new(records: Vec<Record>) -> Self {
        Self { records, offsets: Vec::new() }
    }

    /// Adds an offset.
    #[must_use]
    pub fn offset(mut self, partition: Json, offset: Json) -> Self {
        self.offsets.push((partition, offset));
        self
    }
}
