//! One task: it writes each call's records and their offsets in one transaction.

use crate::change::{Change, change_of};
use crate::config::Config;
use crate::database::{self, Constraints, Database, Failure};
use crate::evolution;
use crate::offsets::{Moves, Offsets};
use crate::plan::{Plan, Plans};
use crate::rows::{Row, Rows};
use headwater_connector::{
    Error, Record, SinkContext, SinkPosition, SinkStart, SinkTask, TopicPartition, Written,
    async_trait,
};
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::sync::Arc;

/// The task remembers so many refused alterations. It tries further ones for each record.
const REFUSALS_MAX: usize = 256;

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
        let change = change_of(&self.config, record)?;
        let Some(mut plan) = self.plan(record, &change).await? else { return Ok(()) };
        if self.next_alteration(&plan, record, &change).is_some() {
            self.database.lock_tables().await?;
            let outcome = self.evolve(record, &change).await;
            let unlocked = self.database.unlock_tables().await;
            outcome.and(unlocked)?;
            let Some(new) = self.plan(record, &change).await? else { return Ok(()) };
            plan = new;
        }
        let pushed =
            rows.push(&*self.database, &self.config, index, record, &change, Arc::clone(&plan));
        Ok(pushed.map_err(|reason| self.advise(&plan, record, &change, reason))?)
    }

    async fn plan(
        &mut self,
        record: &Record,
        change: &Change<'_>,
    ) -> Result<Option<Arc<Plan>>, Failure> {
        self.plans.get(&mut *self.database, &self.config, record, change).await
    }

    fn next_alteration(&self, plan: &Plan, record: &Record, change: &Change<'_>) -> Option<String> {
        let statement =
            self.config.widens.then(|| evolution::statement(&self.config, plan, record, change))?;
        statement.filter(|it| !self.plans.refused.contains_key(it))
    }

    /// Alters the table, unless another task was faster. If the server refuses, the record meets the table as it is.
    async fn evolve(&mut self, record: &Record, change: &Change<'_>) -> Result<(), Failure> {
        self.plans.forget_tables();
        let plan = self.plan(record, change).await?;
        let Some(statement) = plan.and_then(|plan| self.next_alteration(&plan, record, change))
        else {
            return Ok(());
        };
        let (connector, progress) = (self.context.name.as_str(), &self.context.progress);
        match evolution::run(&mut *self.database, &statement).await? {
            None => {
                tracing::info!(connector, statement, "the sink has altered a table");
                if self.plans.refused.is_empty() {
                    progress.set("schema_warning", serde_json::Value::Null);
                }
                self.plans.forget_tables();
            }
            Some(reason) => {
                tracing::warn!(connector, statement, reason, "the sink cannot alter a table");
                let warning = format!(
                    "values may be rounded or rejected, because {statement} has failed: {reason}"
                );
                progress.set("schema_warning", warning);
                if self.plans.refused.len() < REFUSALS_MAX {
                    self.plans.refused.insert(statement, reason);
                }
            }
        }
        Ok(())
    }

    /// Adds the statement that helps to the reason for a rejection.
    fn advise(&self, plan: &Plan, record: &Record, change: &Change<'_>, reason: String) -> String {
        let Some(statement) = evolution::statement(&self.config, plan, record, change) else {
            return reason;
        };
        match self.plans.refused.get(&statement) {
            Some(refusal) => {
                format!("{reason}; run {statement}, which has failed for the sink: {refusal}")
            }
            None if self.config.widens => format!("{reason}; run {statement}"),
            None => format!("{reason}; run {statement}, or set {}", self.config.evolution()),
        }
    }

    fn advise_row(&self, records: &[Record], row: &Row, reason: String) -> String {
        let Some(record) = records.get(row.index) else { return reason };
        match change_of(&self.config, record) {
            Ok(change) => self.advise(&row.plan, record, &change, reason),
            Err(_) => reason,
        }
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
    async fn write_valid(
        &mut self,
        records: &[Record],
        rows: &Rows,
        written: &mut Written,
    ) -> Result<(), Failure> {
        let (mut parts, mut constraints) = (vec![rows.list.as_slice()], BTreeMap::new());
        while let Some(part) = parts.pop() {
            self.database.query("SAVEPOINT part").await?;
            let outcome = match self.database.send(rows, part).await {
                Ok(()) => {
                    self.database.query("RELEASE SAVEPOINT part").await?;
                    continue;
                }
                Err(Failure::Record(reason)) => Ok(reason),
                Err(Failure::Breach(breach)) => Err(breach),
                Err(failure) => return Err(failure),
            };
            self.database.query("ROLLBACK TO SAVEPOINT part; RELEASE SAVEPOINT part").await?;
            let [row] = part else {
                let (earlier, later) = part.split_at(part.len() / 2);
                parts.extend([later, earlier]);
                continue;
            };
            let reason = match outcome {
                Ok(reason) => self.advise_row(records, row, reason),
                Err(breach) => {
                    let Plan { table, columns, .. } = &*row.plan;
                    let all = match constraints.entry(table) {
                        Entry::Occupied(known) => known.into_mut(),
                        Entry::Vacant(new) => new.insert(self.database.constraints(table).await?),
                    };
                    let key = columns.iter().filter(|it| it.is_key).map(|it| it.name.clone());
                    let reason = breach.explain(&self.config, all, &Vec::from_iter(key));
                    self.advise_row(records, row, reason)
                }
            };
            if !self.context.tolerates_errors {
                written.rejected.clear();
                parts.clear();
            }
            written.reject(row.index, reason);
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
        self.write_valid(records, &rows, &mut written).await?;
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
