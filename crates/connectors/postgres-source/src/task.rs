//! One run of the connector: the start, the snapshot and the stream, and the things that they share.

use crate::catalog::{self, named};
use crate::coverage::{self, Coverage};
use crate::fields::Cell;
use crate::fingerprint::{self, Fingerprints};
use crate::hidden::{self, Hidden};
use crate::history::{self, History, Stamp, Stamper};
use crate::labels::{self, Labels};
use crate::position::{Position, Stored};
use crate::restore::{self, LastCommit};
use crate::settings::{Config, SnapshotMode};
use crate::structure::Structures;
use crate::watch::{self, Phase};
use crate::wire::{Wire, has_state};
use crate::{audit, masks, partitions, publication, rights, slot, snapshot, stream};
use headwater_connector::{Batch, Error, Json, Record, SourceContext};
use headwater_debezium::envelope::{now_nanos, source_block, source_schema};
use headwater_debezium::incremental::{Incremental, MARK};
use headwater_debezium::keys::KeySchemas;
use headwater_debezium::task::Warnings;
use headwater_debezium::{key_hashes, optional, required};
use headwater_formats::{Schema, Type, Value};
use parking_lot::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};
use tokio::time::sleep;

/// The value of `source.connector`.
pub(crate) const CONNECTOR: &str = "postgresql";
const AWAITS_OFFSET: &str = "it waits until Kafka has stored its first offset";

pub(crate) struct Task<'a> {
    pub config: &'a Config,
    pub context: &'a dyn SourceContext,
    pub source_schema: Schema,
    /// The snapshots that signals have asked for. Each offset has them.
    pub incremental: Mutex<Incremental<Vec<Cell>>>,
    /// The gaps in the topics. Each offset has them.
    pub coverage: Mutex<Coverage>,
    /// Each offset has them.
    pub hidden: Mutex<Hidden>,
    /// Each offset has them.
    pub fingerprints: Mutex<Fingerprints>,
    /// Each offset has them.
    pub labels: Mutex<Labels>,
    /// Each offset has them.
    pub keys: KeySchemas,
    /// Each offset has it, once the start of the stream is known.
    pub last_commit: Mutex<Option<LastCommit>>,
    /// A task without a stream has none.
    stamper: tokio::sync::Mutex<Option<Stamper>>,
    /// The newest position in the log that the records so far depend on.
    newest_lsn: AtomicU64,
    database: Value,
    pub warnings: Warnings<'a>,
    /// The warnings of the last audit.
    of_audit: Mutex<Vec<String>>,
    /// A connection for the catalog, between its uses.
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
        Ok(Self {
            config,
            context,
            source_schema,
            incremental: Mutex::new(Incremental::new(&config.signals, offset)?),
            coverage: Mutex::new(Coverage::load(offset)?),
            hidden: Mutex::new(Hidden::load(offset)?),
            fingerprints: Mutex::new(Fingerprints::load(offset)?),
            labels: Mutex::new(Labels::load(offset)?),
            keys: KeySchemas::default(),
            last_commit: Mutex::default(),
            stamper: tokio::sync::Mutex::default(),
            newest_lsn: AtomicU64::new(0),
            database: config.target.database.as_str().into(),
            warnings: Warnings::new(context),
            of_audit: Mutex::default(),
            spare: Mutex::default(),
        })
    }

    pub(crate) async fn run(&self, offset: Option<&Json>) -> Result<(), Error> {
        let (config, stored) = (self.config, Stored::parse(offset)?);
        for fact in ["snapshot", "warning", "table_warnings", "heartbeat_warning"] {
            self.context.progress().set(fact, Json::Null);
        }
        if config.snapshot == SnapshotMode::InitialOnly {
            if matches!(stored, Stored::At(_)) {
                return Ok(());
            }
            sleep(config.common.snapshot_delay).await;
            let mut wire = config.connect().await?;
            rights::demand(rights::to_read(&mut wire, config).await?)?;
            wire.query(snapshot::BEGIN).await?;
            let now = slot::server(&mut wire).await?.lsn;
            let tables = catalog::tables(&mut wire, config).await?;
            let tables: Vec<_> = tables.iter().collect();
            let structures = Structures::read(&mut wire, config, &tables).await?;
            self.show_audit(Some(Vec::from_iter(structures.describe(self, &tables))));
            return snapshot::run(self, &mut wire, Position::at(now)).await;
        }
        self.warnings.load_gaps(offset)?;
        self.warnings.load_snapshots(offset, &self.incremental.lock());
        self.keys.load(&config.common, offset)?;
        let (mut wire, position, takes_snapshot) = self.start(stored, offset).await?;
        if takes_snapshot {
            let work = async {
                // After a crash, DDL could hide from the next task which keys this one has sent.
                if self.keys.is_new() {
                    let first = position.snapshot_offset(now_nanos() / 1000);
                    let first = self.complete(position, first).await?;
                    self.context.progress().set("snapshot", AWAITS_OFFSET);
                    snapshot::unless_stalled(self.context.store_offset(config.partition(), first))
                        .await?;
                }
                snapshot::run(self, &mut wire, position).await?;
                sleep(config.common.streaming_delay).await;
                Ok::<_, Error>(())
            };
            tokio::select! {
                outcome = work => outcome?,
                Err(error) = watch::server(self, Phase::Snapshot) => return Err(error),
            }
        }
        tokio::select! {
            outcome = stream::run(self, wire, position) => outcome,
            Err(error) = watch::server(self, Phase::Stream) => Err(error),
        }
    }

    /// Prepares the publication and the slot. Returns the replication connection, the start of the stream, and whether
    /// the connection has an open transaction for a snapshot.
    async fn start(
        &self,
        stored: Stored,
        offset: Option<&Json>,
    ) -> Result<(Wire, Position, bool), Error> {
        let (config, stamp) = (self.config, Stamp::load(offset)?);
        let resume = stored.resume();
        let last_commit = LastCommit::load(offset, config, resume)?;
        let mut admin = config.connect().await?;
        let found = slot::find_free(&mut admin, config, self.context.progress()).await?;
        let has_publication = publication::find(&mut admin, config).await?.is_some();
        let mut findings = rights::to_stream(&mut admin, config, found.is_some()).await?;
        if !findings.is_empty()
            && stored == Stored::Nothing
            && config.snapshot != SnapshotMode::NoData
        {
            findings.extend(rights::to_read(&mut admin, config).await?);
        }
        rights::demand(findings)?;
        masks::check_start(self, &mut admin, offset).await?;
        let mut wire = config.connect_to_replicate().await?;
        let server = slot::server(&mut wire).await?;
        let history = History::read(&mut wire).await?;
        let mut divergence = slot::divergence(stored, stamp.as_ref(), &server, &history)?;
        if let (None, true, Some(last), Some(slot)) =
            (&divergence, has_publication, last_commit, &found)
        {
            match last.conflict(config, slot, resume).await {
                // A retry would exceed a limit such as `temp_file_limit` again.
                Err(error) if !error.is_transient() || has_state(&error, "53400") => {
                    self.warn(format!(
                        "the task could not check whether the server was restored: {error}"
                    ));
                    slot::find_free(&mut admin, config, self.context.progress()).await?;
                }
                outcome => divergence = outcome?,
            }
        }
        match (&divergence, stamp) {
            (None, Some(stamp)) => self.depend_on(stamp.lsn),
            (None, None) => {}
            // The OIDs may mean other tables here.
            (Some(_), _) => {
                (*self.coverage.lock(), *self.hidden.lock()) = Default::default();
                (*self.fingerprints.lock(), *self.labels.lock()) = Default::default();
            }
        }
        let mut plan = slot::plan(config, stored, found.as_ref(), divergence)?;
        if found.is_some() && !has_publication {
            if stored != Stored::Nothing {
                return Err(publication::lost(config));
            }
            // The server cannot decode the changes before the publication. The snapshot has their effect.
            plan.position = plan.position.filter(|_| !plan.takes_snapshot);
        }
        if plan.takes_snapshot {
            rights::demand(rights::to_read(&mut admin, config).await?)?;
            sleep(config.common.snapshot_delay).await;
        }
        *self.stamper.lock().await = Some(Stamper::new(config, history, server.is_standby).await?);
        if let Some(warning) = plan.warning {
            self.warn(warning);
        }
        if catalog::may_be_standby(&mut admin).await? {
            let warning = "synchronous_standby_names may choose the connector, and commits then wait for Kafka, \
                also during a pause: list the standbys by name";
            self.warn(warning.to_owned());
        }
        if plan.takes_snapshot
            && config.snapshot == SnapshotMode::WhenNeeded
            && matches!(stored, Stored::At(_))
        {
            self.store_need_of_snapshot(server.lsn).await?;
        }
        if plan.position.is_none() && found.is_some() {
            slot::drop(&mut admin, config).await?;
        }
        // An offset of Debezium does not name its tables, and `prepare` would hide that the publication lacks one.
        let is_audited = self.coverage.lock().text().is_some();
        if has_publication && stored != Stored::Nothing && !is_audited {
            audit::run(self, &mut admin).await?;
        }
        // The publication must be older than the slot, because the server reads it as it was at each change.
        publication::prepare(&mut admin, config).await?;
        audit::run(self, &mut admin).await?;
        if self.keys.is_new() {
            let tables = partitions::streamed(&mut admin, config).await?;
            self.give_back(admin);
            snapshot::note_keys(self, &tables).await?;
        } else {
            self.give_back(admin);
        }
        if plan.takes_snapshot {
            wire.query(snapshot::BEGIN).await?;
        }
        let position = match plan.position {
            Some(position) => position,
            None => {
                let waiting = "the new slot waits for open transactions to end";
                self.context.progress().set("snapshot", waiting);
                let lsn =
                    slot::create(&mut wire, config, found.as_ref(), plan.takes_snapshot).await?;
                self.context.progress().set("snapshot", Json::Null);
                Position::at(lsn)
            }
        };
        let first = LastCommit { end: position.resume(), micros: None };
        *self.last_commit.lock() =
            last_commit.filter(|_| stored == Stored::At(position)).or(Some(first));
        Ok((wire, position, plan.takes_snapshot))
    }

    /// A new slot or a longer log may hide the gap from the next start, so Kafka must first store that a snapshot is due.
    async fn store_need_of_snapshot(&self, lsn: u64) -> Result<(), Error> {
        self.context.progress().set("snapshot", AWAITS_OFFSET);
        let position = Position::at(lsn);
        self.send(Vec::new(), position, position.snapshot_offset(now_nanos() / 1000)).await?;
        let partition = self.config.partition();
        while Stored::parse(self.context.committed(&partition).as_ref())? != Stored::InSnapshot {
            sleep(slot::POLL_INTERVAL).await;
        }
        Ok(())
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

    /// The next records depend on the log up to `lsn`, even if their offset is before it.
    pub(crate) fn depend_on(&self, lsn: u64) {
        self.newest_lsn.fetch_max(lsn, Ordering::Relaxed);
    }

    /// `offset` is a form of `position`.
    pub(crate) async fn send(
        &self,
        records: Vec<Record>,
        position: Position,
        offset: Json,
    ) -> Result<(), Error> {
        let offset = self.complete(position, offset).await?;
        self.context.send(Batch::new(records).offset(self.config.partition(), offset)).await
    }

    /// Adds the task's state to an offset.
    async fn complete(&self, position: Position, mut offset: Json) -> Result<Json, Error> {
        self.incremental.lock().store(&mut offset);
        self.keys.store(&mut offset);
        key_hashes::store(&self.config.common, &mut offset);
        self.warnings.store_gaps(&mut offset);
        if let (Some(stamper), Some(fields)) =
            (&mut *self.stamper.lock().await, offset.as_object_mut())
        {
            let lsn = position.resume().max(self.newest_lsn.load(Ordering::Relaxed));
            fields.insert(history::FIELD.to_owned(), stamper.stamp(lsn).await?.to_string().into());
            if let Some(last) = *self.last_commit.lock() {
                fields.insert(
                    restore::FIELD.to_owned(),
                    last.text(self.config, position.resume()).into(),
                );
            }
            if let Some(tables) = self.coverage.lock().text() {
                fields.insert(coverage::FIELD.to_owned(), tables.into());
            }
            if let Some(tables) = self.fingerprints.lock().text() {
                fields.insert(fingerprint::FIELD.to_owned(), tables.into());
            }
            if let Some(labels) = self.labels.lock().text() {
                fields.insert(labels::FIELD.to_owned(), labels.into());
            }
            if let Some(columns) = self.hidden.lock().text() {
                fields.insert(hidden::FIELD.to_owned(), columns.into());
            }
        }
        Ok(offset)
    }

    /// Logs a warning once, and shows it in the status.
    pub(crate) fn warn(&self, warning: String) {
        self.warnings.add(warning);
    }

    /// Shows the gaps, and the warnings of a new audit if there is one.
    pub(crate) fn show_audit(&self, of_audit: Option<Vec<String>>) {
        let of_gaps = named(self.coverage.lock().gaps()).map(|names| {
            format!(
                "the topic may differ from {names}, because the table was replaced, renamed, or not captured or \
                 published for a while: send a signal for a snapshot, or reset the connector's offsets; neither \
                 sends missed deletes"
            )
        });
        let mut last = self.of_audit.lock();
        if let Some(of_audit) = of_audit {
            *last = of_audit;
        }
        self.warnings.set_current(of_gaps.into_iter().chain(last.iter().cloned()).collect());
    }

    /// A snapshot of all of the table's rows starts.
    pub(crate) fn start_repair(&self, table: &str) {
        self.warnings.start_repairs(|it| it == table);
        self.coverage.lock().start_repair(table);
    }

    /// A snapshot has sent all rows of the table.
    pub(crate) fn end_repair(&self, table: &str) {
        self.warnings.end_repairs(|it| it == table);
        let had_gap = self.coverage.lock().end_repair(table);
        if had_gap {
            self.show_audit(None);
        }
    }

    /// A column has a value that its field cannot hold.
    pub(crate) fn bad_value(&self, table: &str, column: &str) -> Result<(), Error> {
        let examples = "NaN in a precise decimal, an array of several dimensions, or a large value that the log lacks";
        self.warnings.bad_value(&self.config.common, table, column, examples)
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
        let own = [
            schema,
            table,
            origin.xid.into(),
            lsn.into(),
            Value::Null,
            remote.into(),
            remote_lsn.into(),
        ];
        let first = [snapshot, self.database.clone(), sequence.into()];
        source_block(CONNECTOR, self.config.common.prefix.clone().into(), origin.micros, first, own)
    }
}
