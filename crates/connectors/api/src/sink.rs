//! A connector that takes records out of Kafka.
//!
//! [`SinkTask::positions`] describes how a sink keeps its own offsets.

use crate::gaps::{Notice, Verify};
use crate::ownership::{TableSource, TakeOver, TakenOver};
use crate::replay::{Replay, Replayed};
use crate::warehouse::Warehouse;
use crate::{Connector, Error, Progress, Record, Settings, SinkPosition, SinkStart};
use async_trait::async_trait;
use bytestring::ByteString;
use std::collections::BTreeMap;
use std::fmt::{Debug, Display};
use std::sync::Arc;

/// A topic's name and a partition.
pub type TopicPartition = (ByteString, i32);

/// Writes to another system.
#[async_trait]
pub trait Sink: Connector {
    /// Starts one task. After an error the worker drops the task, and a new one gets all that was not durable.
    async fn start(
        &self,
        settings: &Settings,
        context: SinkContext,
    ) -> Result<Box<dyn SinkTask>, Error>;

    /// The number of tasks, from 1 to `tasks_max`.
    fn tasks(&self, _settings: &Settings, tasks_max: usize) -> usize {
        tasks_max
    }

    /// Whether the tasks use the records' keys. The worker then rejects bytes after an Avro key, such as a window.
    fn uses_keys(&self, _settings: &Settings) -> bool {
        false
    }

    /// Whether the target has one row for each key. The worker then warns of a topic that has lost rows.
    fn copies_tables(&self, _settings: &Settings) -> bool {
        false
    }

    /// Opens the built-in Iceberg catalog, without the network. `settings` has only `iceberg.catalog.*`.
    fn open_warehouse(&self, _settings: &Settings) -> Result<Arc<dyn Warehouse>, Error> {
        Err(Error::fatal("the sink has no built-in catalog"))
    }

    /// Makes this cluster the owner of a topic's table, and sets the offsets for its log.
    async fn take_over(
        &self,
        _settings: &Settings,
        _context: SinkContext,
        _options: TakeOver,
    ) -> Result<TakenOver, Error> {
        Ok(TakenOver::default())
    }

    /// Notes the records of a topic's table that this cluster lacks. Returns true if it lacks some of its own table.
    async fn check_table(
        &self,
        _settings: &Settings,
        _context: SinkContext,
    ) -> Result<bool, Error> {
        Ok(false)
    }

    /// A person changes the offsets of the stopped connector `name`. A sink that keeps its own offsets changes them
    /// too. `None` in the map resets one partition, and no map resets all.
    async fn alter_offsets(
        &self,
        _settings: &Settings,
        _name: &str,
        _offsets: Option<&BTreeMap<TopicPartition, Option<i64>>>,
    ) -> Result<(), Error> {
        Ok(())
    }

    /// As [`alter_offsets`](Self::alter_offsets), which it calls by default, for a sink whose keys have the
    /// [`reader`](SinkContext::reader). The sink removes the checkpoint of each offset that it sets.
    async fn alter_positions(
        &self,
        settings: &Settings,
        name: &str,
        _reader: &str,
        offsets: Option<&BTreeMap<TopicPartition, Option<i64>>>,
    ) -> Result<(), Error> {
        self.alter_offsets(settings, name, offsets).await
    }
}

/// The worker's side of a sink task.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct SinkContext {
    /// The connector's name.
    pub name: String,
    /// The task's number from 0.
    pub task: usize,
    /// The facts for the task's status.
    pub progress: Progress,
    /// Whether `errors.tolerance` lets the task go on after it has rejected a record.
    pub tolerates_errors: bool,
    /// The worker's end of [`report`](Self::report).
    pub reporter: Option<Arc<dyn Reporter>>,
    /// The worker's knowledge of topics.
    pub topics: Option<Arc<dyn Topics>>,
    /// Identifies the Kafka cluster and the consumer group, in at most 64 ASCII letters, digits, `-` and `_`.
    ///
    /// A sink puts it into the key of its stored positions, so that two clusters or groups do not share one.
    pub reader: String,
    /// Only the connector of a topic's table has it.
    pub table_source: Option<Arc<dyn TableSource>>,
}

/// Tells a topic from an earlier one of the same name, whose offsets mean nothing now. The worker implements it.
#[async_trait]
pub trait Topics: Debug + Send + Sync {
    /// The id that the topic has now. An old broker gives none.
    async fn id(&self, topic: &str) -> Result<Option<String>, Error>;

    /// The cluster's own id, also if the reader has inherited another one.
    fn cluster_id(&self) -> Option<String> {
        None
    }

    /// The topic's number of partitions. By default it is unknown.
    async fn partitions(&self, _topic: &str) -> Result<Option<usize>, Error> {
        Ok(None)
    }

    /// The offset that the next record of each partition will get. By default none is known.
    async fn ends(
        &self,
        _partitions: &[TopicPartition],
    ) -> Result<BTreeMap<TopicPartition, i64>, Error> {
        Ok(BTreeMap::new())
    }

    /// Whether the checkpoint of an older position proves that the partition has other records now.
    async fn has_diverged(
        &self,
        _partition: &TopicPartition,
        _position: &SinkPosition,
    ) -> Result<bool, Error> {
        Ok(false)
    }

    /// The offset before `position` from which the log has lost the records that the sink has stored, as after a
    /// failover with lag. The sink has all records before it. `None` if nothing is lost, or if the offset is not certain.
    async fn divergence(
        &self,
        _partition: &TopicPartition,
        _position: &SinkPosition,
    ) -> Result<Option<i64>, Error> {
        Ok(None)
    }
}

/// Takes rejected records while a [`put`](SinkTask::put) is under way. The worker implements it.
#[async_trait]
pub trait Reporter: Debug + Send + Sync {
    /// Returns when Kafka has the dead letters.
    async fn report(&self, rejected: Vec<Rejected>) -> Result<(), Error>;
}

impl SinkContext {
    /// Takes the rejected records out of `written`, and waits until Kafka has their dead letters.
    ///
    /// A sink that keeps its own offsets calls it within `put`, before it stores an offset past a rejected record.
    /// Otherwise a crash at that moment loses the dead letter.
    ///
    /// # Errors
    /// The task must not go on past these records.
    pub async fn report(&self, written: &mut Written) -> Result<(), Error> {
        match &self.reporter {
            Some(reporter) if !written.rejected.is_empty() => {
                reporter.report(std::mem::take(&mut written.rejected)).await
            }
            _ => Ok(()),
        }
    }
}

/// One task of a sink. The worker makes one call at a time.
#[async_trait]
pub trait SinkTask: Send {
    /// The task gets these partitions. It may return the next offset of those that it knows.
    ///
    /// The worker cannot tell which log such an offset belongs to, so prefer [`positions`](Self::positions).
    async fn open(
        &mut self,
        _partitions: &[TopicPartition],
    ) -> Result<BTreeMap<TopicPartition, i64>, Error> {
        Ok(BTreeMap::new())
    }

    /// The task gets these partitions, and returns the positions that it has stored. By default it calls
    /// [`open`](Self::open).
    ///
    /// A sink that keeps its own offsets judges none of them. It does three things:
    /// 1. Here it returns each position as it was stored, checkpoint included.
    /// 2. In [`resume`](Self::resume) it stores each start that differs from the stored position.
    /// 3. Together with its data it stores the [`position`](crate::Origin::position) of each partition's last record.
    ///
    /// Offsets never go back while a partition is open. If a topic is recreated or restored, the worker flushes the
    /// task, closes the partition and opens it again. If it cannot decide on a start, it calls [`close`](Self::close)
    /// instead of `resume`.
    async fn positions(
        &mut self,
        partitions: &[TopicPartition],
    ) -> Result<BTreeMap<TopicPartition, SinkPosition>, Error> {
        let offsets = self.open(partitions).await?.into_iter();
        Ok(offsets.map(|(partition, next)| (partition, SinkPosition::new(next, None))).collect())
    }

    /// Tells where each partition of the last call of [`positions`](Self::positions) starts, and why. A sink without
    /// its own offsets gets this call too.
    ///
    /// The worker has already logged the reason, and shows a warning if a person should know.
    async fn resume(&mut self, _starts: &BTreeMap<TopicPartition, SinkStart>) -> Result<(), Error> {
        Ok(())
    }

    /// Writes records. Those of one partition are in order, and each has its [`origin`](Record::origin).
    ///
    /// A task may reject records. Unless the context tolerates errors, it must store no offset past a rejected one.
    async fn put(&mut self, records: &[Record]) -> Result<Written, Error>;

    /// Makes all records durable that `put` has only buffered. The worker calls it before the task stops or gives
    /// partitions up.
    async fn flush(&mut self) -> Result<(), Error> {
        Ok(())
    }

    /// The worker is about to commit offsets. By default the task flushes.
    ///
    /// A task that goes on buffering returns the offset of each partition's first record that is not durable.
    async fn pre_commit(&mut self) -> Result<BTreeMap<TopicPartition, i64>, Error> {
        self.flush().await.map(|()| BTreeMap::new())
    }

    /// The worker calls it about once a second, also while no records come and while the connector is paused.
    async fn tick(&mut self) -> Result<(), Error> {
        Ok(())
    }

    /// Writes those dead letters that the other system lacks, and returns an outcome for each.
    ///
    /// The worker starts a task for this call alone, while the connector's tasks may run.
    async fn replay(&mut self, _replay: &Replay) -> Result<Vec<Replayed>, Error> {
        Err(Error::fatal("this connector cannot replay dead letters"))
    }

    /// Tells the connector of a topic's table about offsets that have no record.
    fn notice(&mut self, _partition: &TopicPartition, _notice: Notice) {}

    /// Compares a topic's table with the topic, and returns the report. The worker starts a task for this call alone.
    async fn verify_table(&mut self, _options: Verify) -> Result<serde_json::Value, Error> {
        Err(Error::fatal("this connector has no table to verify"))
    }

    /// The task loses these partitions.
    async fn close(&mut self, _partitions: &[TopicPartition]) -> Result<(), Error> {
        Ok(())
    }
}

/// The outcome of a [`put`](SinkTask::put).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Written {
    /// The records that the other system will never take. They become dead letters, or fail the task.
    pub rejected: Vec<Rejected>,
}

/// A record that a sink cannot write.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Rejected {
    /// Its place in the records of the call.
    pub index: usize,
    /// The reason.
    pub reason: String,
}

impl Written {
    /// Rejects the record at `index`.
    pub fn reject(&mut self, index: usize, reason: impl Display) {
        self.rejected.push(Rejected { index, reason: reason.to_string() });
    }
}
