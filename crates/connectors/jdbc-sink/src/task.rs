//! One task: it writes each call's records and their offsets in one transaction.

use crate::catalogue;
use crate::change::change_of;
use crate::config::Config;
use crate::layout::Failure;
use crate::offsets::Offsets;
use crate::plan::{Plans, explain};
use crate::rows::Rows;
use headwater_connector::{
    Error, Record, SinkContext, SinkTask, TopicPartition, Written, async_trait,
};
use headwater_postgres::classify;
use std::collections::BTreeMap;
use tokio_postgres::Client;

pub(crate) struct Task {
    config: Config,
    context: SinkContext,
    client: Client,
    plans: Plans,
    offsets: Option<Offsets>,
}

impl Task {
    pub async fn start(config: Config, context: SinkContext) -> Result<Self, Error> {
        let client = catalogue::connect(&config).await?;
        let offsets = Offsets::start(&client, &config, &context).await?;
        Ok(Self { config, context, client, plans: Plans::default(), offsets })
    }

    /// Whether the task goes no further than the records that it has rejected.
    fn must_stop(&self, written: &Written) -> bool {
        !self.context.tolerates_errors && !written.rejected.is_empty()
    }

    async fn run(&self, statements: &str) -> Result<(), Error> {
        self.client.batch_execute(statements).await.map_err(|error| classify(&error))
    }

    /// Turns records into rows, and makes the tables ready for them.
    async fn prepare(&mut self, records: &[Record]) -> Result<(Rows, Written), Error> {
        let (mut rows, mut written) = (Rows::default(), Written::default());
        for (index, record) in records.iter().enumerate() {
            match self.add(&mut rows, index, record).await {
                Ok(()) => {}
                Err(Failure::Record(reason)) => written.reject(index, reason),
                Err(Failure::Task(error)) => return Err(error),
            }
            if self.must_stop(&written) {
                break;
            }
        }
        Ok((rows, written))
    }

    async fn add(&mut self, rows: &mut Rows, index: usize, record: &Record) -> Result<(), Failure> {
        let change = change_of(&self.config, record)?;
        if let Some(plan) = self.plans.get(&self.client, &self.config, record, &change).await? {
            rows.push(&self.config, index, record, &change, plan)?;
        }
        Ok(())
    }

    /// Writes all that the server takes. It halves a refused part until single records are left.
    async fn sift(&self, rows: &Rows, written: &mut Written) -> Result<(), Error> {
        let mut parts = vec![rows.list.as_slice()];
        while let Some(part) = parts.pop() {
            self.run("SAVEPOINT part").await?;
            let Err(error) = rows.send(&self.client, part).await else {
                self.run("RELEASE part").await?;
                continue;
            };
            let reason = self.reason(&error).ok_or_else(|| explain(&error))?;
            self.run("ROLLBACK TO part; RELEASE part").await?;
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

    /// The reason, if the rows are at fault and not the table or the server.
    fn reason(&self, error: &tokio_postgres::Error) -> Option<String> {
        let error = error.as_db_error()?;
        let state = error.code().code();
        // Two rows of one key, bad values, constraints, a view's check, a limit, and a trigger's RAISE.
        let is_of_rows = matches!(state.get(..2), Some("21" | "22" | "23" | "44" | "54"))
            || state == "P0001"
            // The statements are prepared, so this is the syntax of a value, such as an hstore.
            || state == "42601";
        let message = if self.config.hides_values { "[hidden]" } else { error.message() };
        is_of_rows.then(|| format!("PostgreSQL refuses the row: {message} (SQLSTATE {state})"))
    }

    /// Ends the transaction. The inner error is the server's answer to `COMMIT`.
    async fn commit(
        &mut self,
        records: &[Record],
        written: &mut Written,
    ) -> Result<Result<(), tokio_postgres::Error>, Error> {
        let stop = written.rejected.first().filter(|_| self.must_stop(written));
        let count = stop.map_or(records.len(), |rejected| rejected.index);
        let moves = match &self.offsets {
            Some(offsets) => {
                Some(offsets.advance(&self.client, &self.context, records, count).await?)
            }
            None => None,
        };
        if moves.is_some() && self.context.tolerates_errors {
            // After the commit these records never come again, so Kafka must have their dead letters first.
            self.context.report(written).await?;
        }
        let outcome = self.client.batch_execute("COMMIT").await;
        if let (Ok(()), Some(offsets), Some(moves)) = (&outcome, &mut self.offsets, moves) {
            offsets.confirm(moves);
        }
        Ok(outcome)
    }
}

#[async_trait]
impl SinkTask for Task {
    async fn open(
        &mut self,
        partitions: &[TopicPartition],
    ) -> Result<BTreeMap<TopicPartition, i64>, Error> {
        match &mut self.offsets {
            Some(offsets) => offsets.open(&self.client, &self.context, partitions).await,
            None => Ok(BTreeMap::new()),
        }
    }

    async fn put(&mut self, records: &[Record]) -> Result<Written, Error> {
        if records.is_empty() {
            return Ok(Written::default());
        }
        self.plans.forget_old();
        let (rows, mut written) = self.prepare(records).await?;
        self.run("BEGIN").await?;
        let outcome = match rows.send(&self.client, &rows.list).await {
            Ok(()) => self.commit(records, &mut written).await?,
            refused => refused,
        };
        match outcome.map_err(|error| classify(&error)) {
            Ok(()) => return Ok(written),
            Err(error) if error.is_transient() => return Err(error),
            Err(_) => self.run("ROLLBACK").await?,
        }
        // A person may have changed a table, so no record is rejected on an old plan.
        drop(rows);
        self.plans = Plans::default();
        let (rows, mut written) = self.prepare(records).await?;
        self.run("BEGIN; SET CONSTRAINTS ALL IMMEDIATE").await?;
        self.sift(&rows, &mut written).await?;
        self.commit(records, &mut written).await?.map_err(|error| classify(&error))?;
        Ok(written)
    }

    async fn close(&mut self, partitions: &[TopicPartition]) -> Result<(), Error> {
        if let Some(offsets) = &mut self.offsets {
            offsets.close(partitions);
        }
        Ok(())
    }
}
