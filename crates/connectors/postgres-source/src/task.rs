//! One run of the connector: the start, the snapshot and the stream, and the things that they share.

use crate::fields::Cell;
use crate::position::{Position, Stored};
use crate::settings::{Config, SnapshotMode};
use crate::wire::Wire;
use crate::{publication, rights, slot, snapshot, stream};
use headwater_connector::{Batch, Error, Json, Record, SourceContext};
use headwater_debezium::envelope::{constant, now_nanos, source_schema};
use headwater_debezium::incremental::{Incremental, MARK};
use headwater_debezium::{optional, required};
use headwater_formats::{Schema, Type, Value};
use parking_lot::Mutex;
use std::collections::BTreeSet;
use std::convert::Infallible;
use std::time::Duration;

/// The value of `source.connector`.
pub(crate) const CONNECTOR: &str = "postgresql";
/// A batch is sent when it has this many records, or this many bytes of the server's rows.
pub(crate) const BATCH_RECORDS_MAX: usize = 512;
pub(crate) const BATCH_BYTES_MAX: usize = 512 << 10;
/// The status shows no more warnings about tables and columns.
const WARNINGS_MAX: usize = 20;
/// The status warns when the slot holds so much of the log.
const HELD_BYTES_WARNING: u64 = 1 << 30;
/// The time between two looks at the slot.
const WATCH_INTERVAL: Duration = Duration::from_secs(10);

pub(crate) struct Task<'a> {
    pub config: &'a Config,
    pub context: &'a dyn SourceContext,
    pub source_schema: Schema,
    /// The snapshots that signals have asked for. Each offset has them.
    pub incremental: Mutex<Incremental<Vec<Cell>>>,
    database: Value,
    warnings: Mutex<BTreeSet<String>>,
    /// A connection for the catalogue, between its uses.
    spare: Mutex<Option<Wire>>,
}

/// The facts of a transaction or a snapshot that each of its records has.
#[derive(Clone, Default)]
pub(crate) struct Origin {
    pub micros: i64,
    pub xid: Option<i64>,
    /// The name and position of a change that another server made.
    pub remote: Option<(Value, i64)>,
}

impl<'a> Task<'a> {
    pub(crate) fn new(
        config: &'a Config,
        context: &'a dyn SourceContext,
        offset: Option<&Json>,
    ) -> Result<Self, Error> {
        let source_schema = source_schema(CONNECTOR)?
            .field("schema", required(Type::String)?)
            .field("table", required(Type::String)?)
            .field("txId", optional(Type::Int64)?)
            .field("lsn", optional(Type::Int64)?)
            .field("xmin", optional(Type::Int64)?)
            .field("origin", optional(Type::String)?)
            .field("origin_lsn", optional(Type::Int64)?)
            .build()?;
        let database = config.target.database.as_str().into();
        let (warnings, spare) = (Mutex::default(), Mutex::default());
        let incremental = Mutex::new(Incremental::new(&config.signals, offset)?);
        Ok(Self { config, context, source_schema, incremental, database, warnings, spare })
    }

    pub(crate) async fn run(&self, stored: Stored) -> Result<(), Error> {
        let config = self.config;
        for fact in ["snapshot", "warning", "table_warnings"] {
            self.context.progress().set(fact, Json::Null);
        }
        if config.snapshot == SnapshotMode::InitialOnly {
            if matches!(stored, Stored::At(_)) {
                return Ok(());
            }
            let mut wire = config.connect().await?;
            rights::demand(rights::to_read(&mut wire, config).await?)?;
            wire.query(snapshot::BEGIN).await?;
            let now = slot::server(&mut wire).await?.lsn;
            return snapshot::run(self, &mut wire, Position::at(now)).await;
        }
        let mut admin = config.connect().await?;
        let found = slot::find_free(&mut admin, config, self.context.progress()).await?;
        let server = slot::server(&mut admin).await?;
        let plan = slot::plan(config, stored, found.as_ref(), server.lsn)?;
        let mut findings = rights::to_stream(&mut admin, config, found.is_some()).await?;
        if plan.takes_snapshot {
            findings.extend(rights::to_read(&mut admin, config).await?);
        }
        rights::demand(findings)?;
        let mut wire = config.connect_to_replicate().await?;
        if let Some(warning) = &plan.warning {
            self.warn(warning.clone());
        }
        // The publication must be older than the slot, because the server reads it as it was at each change.
        publication::prepare(self, &mut admin).await?;
        if plan.takes_snapshot
            && config.snapshot == SnapshotMode::WhenNeeded
            && matches!(stored, Stored::At(_))
        {
            self.store_need_of_snapshot(server.lsn).await?;
        }
        if plan.position.is_none() && found.is_some() {
            slot::drop(&mut admin, config).await?;
        }
        self.give_back(admin);
        if plan.takes_snapshot {
            wire.query(snapshot::BEGIN).await?;
        }
        let position = match plan.position {
            Some(position) => position,
            None => {
                let waiting = "the new slot waits for open transactions to end";
                self.context.progress().set("snapshot", waiting);
                let lsn = slot::create(&mut wire, config, &server, plan.takes_snapshot).await?;
                self.context.progress().set("snapshot", Json::Null);
                Position::at(lsn)
            }
        };
        let work = async {
            if plan.takes_snapshot {
                snapshot::run(self, &mut wire, position).await?;
            }
            stream::run(self, wire, position, server.version).await
        };
        tokio::select! {
            outcome = work => outcome,
            Err(error) = self.watch() => Err(error),
        }
    }

    /// A new slot or a longer log may hide the gap from the next start, so Kafka must first store that a snapshot is due.
    async fn store_need_of_snapshot(&self, lsn: u64) -> Result<(), Error> {
        self.context.progress().set("snapshot", "it waits until Kafka has stored its first offset");
        self.send(Vec::new(), Position::at(lsn).snapshot_offset(now_nanos() / 1000)).await?;
        let partition = self.config.partition();
        while Stored::parse(self.context.committed(&partition).as_ref())? != Stored::InSnapshot {
            tokio::time::sleep(slot::POLL_INTERVAL).await;
        }
        Ok(())
    }

    /// Shows the size of the slot. It ends only if the publication is gone, which a new server passes over in silence.
    async fn watch(&self) -> Result<Infallible, Error> {
        let (config, progress) = (self.config, self.context.progress());
        loop {
            let look = async {
                let mut wire = self.borrow().await?;
                let now = slot::server(&mut wire).await?.lsn;
                let slot = slot::find(&mut wire, config).await?;
                let has_publication = publication::find(&mut wire, config).await?.is_some();
                self.give_back(wire);
                Ok::<_, Error>((now, slot, has_publication))
            };
            match look.await {
                Ok((_, _, false)) => return Err(publication::lost(config)),
                Ok((now, Some(slot), _)) => {
                    let held = now.saturating_sub(slot.restart);
                    progress.set("slot_bytes", held);
                    progress.set("lag_bytes", now.saturating_sub(slot.confirmed));
                    let warning = (held >= HELD_BYTES_WARNING).then(|| {
                        format!(
                            "the slot {} holds {} MiB of the log on the server's disk: look for a long \
                             transaction, a paused connector or a slow Kafka",
                            config.slot,
                            held >> 20
                        )
                    });
                    progress.set("warning", warning);
                }
                Ok(_) => {}
                Err(error) => tracing::debug!("the size of the slot is unknown: {error}"),
            }
            tokio::time::sleep(WATCH_INTERVAL).await;
        }
    }

    /// A connection for short queries.
    pub(crate) async fn borrow(&self) -> Result<Wire, Error> {
        let spare = self.spare.lock().take();
        if let Some(mut wire) = spare
            && wire.query("").await.is_ok()
        {
            return Ok(wire);
        }
        self.config.connect().await
    }

    pub(crate) fn give_back(&self, wire: Wire) {
        *self.spare.lock() = Some(wire);
    }

    pub(crate) async fn send(&self, records: Vec<Record>, mut offset: Json) -> Result<(), Error> {
        self.incremental.lock().store(&mut offset);
        self.context.send(Batch::new(records).offset(self.config.partition(), offset)).await
    }

    /// Logs a warning once, and shows it in the status.
    pub(crate) fn warn(&self, warning: String) {
        let mut warnings = self.warnings.lock();
        if warnings.len() < WARNINGS_MAX && !warnings.contains(&warning) {
            tracing::warn!(connector = self.context.name(), "{warning}");
            warnings.insert(warning);
            self.context
                .progress()
                .set("table_warnings", Json::from_iter(warnings.iter().cloned()));
        }
    }

    /// A column has a value that its field cannot hold.
    pub(crate) fn bad_value(&self, table: &str, column: &str) -> Result<(), Error> {
        let common = &self.config.common;
        let fact = format!(
            "the field of {table}.{column} cannot hold a value, such as NaN in a precise decimal, an array of \
             several dimensions, or a large value that the log lacks"
        );
        if common.fails_on_bad_values {
            return Err(Error::fatal(format!(
                "{fact}: exclude the column, or change its handling mode"
            )));
        }
        if common.warns_of_bad_values {
            self.warn(format!("{fact}; the record has null"));
        }
        Ok(())
    }

    /// The block `source` of a record. `commit` is the end of the transaction before.
    pub(crate) fn source(
        &self,
        origin: &Origin,
        names: &[Value; 2],
        snapshot: Value,
        commit: Option<u64>,
        lsn: u64,
    ) -> Value {
        let sequence = match commit {
            Some(commit) => format!(r#"["{commit}","{lsn}"]"#),
            None => format!(r#"[null,"{lsn}"]"#),
        };
        // Debezium gives the rows of a signal's snapshot no position.
        let lsn = (snapshot.as_str() != Some(MARK)).then_some(lsn.cast_signed());
        let [schema, table] = names.clone();
        let (remote, remote_lsn) = origin.remote.clone().unzip();
        Value::Struct(vec![
            constant(env!("CARGO_PKG_VERSION")),
            constant(CONNECTOR),
            self.config.common.prefix.clone().into(),
            (origin.micros / 1000).into(),
            snapshot,
            self.database.clone(),
            sequence.into(),
            origin.micros.into(),
            origin.micros.saturating_mul(1000).into(),
            schema,
            table,
            origin.xid.into(),
            lsn.into(),
            Value::Null,
            remote.into(),
            remote_lsn.into(),
        ])
    }
}
