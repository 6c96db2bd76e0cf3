//! One task: it writes each call's records and their offsets in one transaction.

use crate::change::change_of;
use crate::config::Config;
use crate::database::{self, Constraints, Database, Failure};
use crate::offsets::{Moves, Offsets};
use crate::plan::Plans;
use crate::rows::Rows;
use headwater_connector::{
    Error, Record, SinkContext, SinkPosition, SinkStart, SinkTask, TopicPartition, Written,
    async_trait,
};
use std::collections::BTreeMap;
use std::sync::Arc;

pub(crate) struct Task {
    config: Arc<Config>,
    context: SinkContext,
    database: Box<dyn Database>,
    plans: Plans,
    offsets: Option<Offsets>,
}

impl Task {
    pub async fn start(config: Arc<Config>, context: SinkContext) -> Result<Self, Error> {
        let mut database = database::connect(&config).await?;
        let offsets = Offsets::start(&mut *database, &config, &context).await?;
        Ok(Self { config, context, database, plans: Plans::default(), offsets })
    }

    /// Whether the task goes no further than the records that it has rejected.
    fn must_stop(&self, written: &Written) -> bool {
        !self.context.tolerates_errors && !written.rejected.is_empty()
    }

    /// Turns records into rows, and makes the tables ready for them.
    async fn prepare(&mut self, records: &[Record]) -> Result<(Rows, Written), Error> {
        let (mut rows, mut written) = (Rows::default(), Written::default());
        for (index, record) in records.iter().enumerate() {
            match self.add(&mut rows, index, record).await {
                Ok(()) => {}
                Err(Failure::Record(reason)) => written.reject(index, reason),
                Err(failure) => return Err(failure.into()),
            }
            if self.must_stop(&written) {
                break;
            }
        }
        Ok((rows, written))
    }

    async fn add(&mut self, rows: &mut Rows, index: usize, record: &Record) -> Result<(), Failure> {
        let (database, config) = (&mut *self.database, &*self.config);
        let change = change_of(config, record)?;
        if let Some(plan) = self.plans.get(database, config, record, &change).await? {
            rows.push(database, config, index, record, &change, plan)?;
        }
        Ok(())
    }

    /// Writes the records if none of them is rejected, and returns whether it has.
    async fn write_all(&mut self, records: &[Record]) -> Result<bool, Error> {
        let (rows, mut written) = self.prepare(records).await?;
        if !written.rejected.is_empty() {
            return Ok(false);
        }
        self.database.begin(Constraints::AsDeclared).await?;
        let outcome = match self.database.send(&rows, &rows.list).await {
            Ok(()) => self.commit(records, &mut written).await,
            failed => failed,
        };
        match outcome {
            Ok(()) => Ok(true),
            Err(Failure::Task(error)) if error.is_transient() => Err(error),
            Err(_) => Ok(self.database.end("ROLLBACK").await.map(|()| false)?),
        }
    }

    /// Writes all that the server takes. It halves a rejected part until single records are left.
    async fn write_valid(&mut self, rows: &Rows, written: &mut Written) -> Result<(), Failure> {
        let mut parts = vec![rows.list.as_slice()];
        while let Some(part) = parts.pop() {
            self.database.query("SAVEPOINT part").await?;
            let reason = match self.database.send(rows, part).await {
                Ok(()) => {
                    self.database.query("RELEASE SAVEPOINT part").await?;
                    continue;
                }
                Err(Failure::Record(reason)) => reason,
                Err(failure) => return Err(failure),
            };
            self.database.query("ROLLBACK TO SAVEPOINT part; RELEASE SAVEPOINT part").await?;
            match part {
                [row] if self.context.tolerates_errors => written.reject(row.index, reason),
                [row] => {
                    written.rejected.clear();
                    written.reject(row.index, reason);
                    break;
                }
                _ => {
                    let (earlier, later) = part.split_at(part.len() / 2);
                    parts.extend([later, earlier]);
                }
            }
        }
        written.rejected.sort_by_key(|rejected| rejected.index);
        Ok(())
    }

    async fn commit(&mut self, records: &[Record], written: &mut Written) -> Result<(), Failure> {
        let stop = written.rejected.first().filter(|_| self.must_stop(written));
        let count = stop.map_or(records.len(), |rejected| rejected.index);
        let Some(offsets) = &mut self.offsets else { return self.database.end("COMMIT").await };
        let moves = Moves::past(records, count);
        offsets.store(&mut *self.database, &moves).await?;
        if self.context.tolerates_errors {
            // After the commit these records never come again, so Kafka must have their dead letters first.
            self.context.report(written).await?;
        }
        self.database.end("COMMIT").await?;
        offsets.confirm(moves);
        Ok(())
    }
}

#[async_trait]
impl SinkTask for Task {
    /// Only a program that wraps this task, and does not forward `positions`, calls it.
    async fn open(
        &mut self,
        partitions: &[TopicPartition],
    ) -> Result<BTreeMap<TopicPartition, i64>, Error> {
        let positions = self.positions(partitions).await?.into_iter();
        Ok(positions.map(|(partition, position)| (partition, position.next)).collect())
    }

    async fn positions(
        &mut self,
        partitions: &[TopicPartition],
    ) -> Result<BTreeMap<TopicPartition, SinkPosition>, Error> {
        match &mut self.offsets {
            Some(offsets) => Ok(offsets.open(&mut *self.database, partitions).await?),
            None => Ok(BTreeMap::new()),
        }
    }

    async fn resume(&mut self, starts: &BTreeMap<TopicPartition, SinkStart>) -> Result<(), Error> {
        match &mut self.offsets {
            Some(offsets) => Ok(offsets.resume(&mut *self.database, starts).await?),
            None => Ok(()),
        }
    }

    async fn put(&mut self, records: &[Record]) -> Result<Written, Error> {
        self.plans.forget_old();
        if records.is_empty() || self.write_all(records).await? {
            return Ok(Written::default());
        }
        // A person may have changed a table, so no record is rejected on an old plan.
        self.plans = Plans::default();
        let (rows, mut written) = self.prepare(records).await?;
        self.database.begin(Constraints::Immediate).await?;
        self.write_valid(&rows, &mut written).await?;
        self.commit(records, &mut written).await?;
        Ok(written)
    }

    async fn close(&mut self, partitions: &[TopicPartition]) -> Result<(), Error> {
        if let Some(offsets) = &mut self.offsets {
            offsets.close(partitions);
        }
        Ok(())
    }
}
