//! One run of the connector: the start, the snapshot and the stream, and the things that they share.

use crate::catalog::{self, Name};
use crate::charset::Charsets;
use crate::log::Log;
use crate::position::{FILE_START, Place, Position};
use crate::server::{self, Server};
use crate::settings::{Config, SnapshotMode};
use crate::snapshot::View;
use crate::tables::Tables;
use crate::{chunks, rights, stream};
use headwater_connector::{Batch, Error, Json, Record, SourceContext};
use headwater_debezium::envelope::{constant, now_nanos, source_schema};
use headwater_debezium::incremental::Incremental;
use headwater_debezium::{optional, required};
use headwater_formats::{Schema, Type, Value};
use headwater_mysql::{LOG_UNREADABLE, Session};
use parking_lot::Mutex;
use std::collections::BTreeSet;
use std::time::Duration;

/// A batch is sent when it has this many records, or this many bytes of the server's rows.
pub(crate) const BATCH_RECORDS_MAX: usize = 512;
pub(crate) const BATCH_BYTES_MAX: usize = 512 << 10;
/// The status shows no more warnings about tables and columns.
const WARNINGS_MAX: usize = 20;
/// The time between two looks at the offset that Kafka has stored.
const STORED_POLL: Duration = Duration::from_millis(20);

pub(crate) struct Task<'a> {
    pub config: &'a Config,
    pub context: &'a dyn SourceContext,
    pub server: Server,
    pub charsets: Charsets,
    pub source_schema: Schema,
    warnings: Mutex<BTreeSet<String>>,
}

/// The facts of an event or a snapshot that each of its records has.
#[derive(Default)]
pub(crate) struct Provenance {
    pub micros: i64,
    pub server: u32,
    pub place: Place,
    pub gtid: Value,
    pub thread: Value,
    pub query: Value,
}

impl Provenance {
    pub(crate) fn of_snapshot(place: &Place) -> Self {
        Self { micros: now_nanos() / 1000, place: place.clone(), ..Self::default() }
    }
}

pub(crate) async fn run(config: &Config, context: &dyn SourceContext) -> Result<(), Error> {
    use SnapshotMode::{Always, Initial, InitialOnly, Never, Recovery, WhenNeeded};
    let (mode, offset) = (config.snapshot, context.offset(&config.partition()).await?);
    let mut stored = offset.as_ref().map(Position::parse).transpose()?;
    let incremental = Incremental::new(&config.signals, offset.as_ref())?;
    for fact in ["snapshot", "table_warnings", "lag_ms"] {
        context.progress().set(fact, Json::Null);
    }
    if mode == InitialOnly && stored.take().is_some_and(|it| !it.is_in_snapshot) {
        return Ok(());
    }
    let mut session = config.connect().await?;
    let task = Task::new(config, context, &mut session).await?;
    let listed = catalog::tables(&mut session, config).await?;
    rights::demand(&rights::to_stream(&mut session, config, &task.server, &listed).await?)?;
    if listed.is_empty() {
        task.warn(
            "the user sees no captured table: check the lists and the right SELECT".to_owned(),
        );
    }
    let mut log = None;
    if let Some(position) = &mut stored {
        match task.resume(&mut session, position).await? {
            Ok(resumed) => log = Some(resumed),
            Err(gap) if matches!(mode, WhenNeeded | Always) => {
                task.warn(format!("{gap}: a new snapshot follows, without the deletes since then"));
                stored = None;
            }
            Err(gap) => return Err(lost(&gap)),
        }
    }
    let is_unfinished = stored.as_ref().is_none_or(|it| it.is_in_snapshot);
    let mut tables = Tables::default();
    let mut position = if mode == Always
        || (is_unfinished && matches!(mode, Initial | InitialOnly | WhenNeeded))
    {
        log = None;
        rights::demand(&rights::to_read(&mut session, config, &task.server, &listed).await?)?;
        let view = View::open(&task, &mut tables).await?;
        // After an earlier snapshot or stream, the log must bring the deletes since then.
        let position = match stored {
            Some(position) => position,
            None => task.stamp(view.position.clone()).await?,
        };
        view.send(&task, &mut tables, &position, &incremental).await?;
        position
    } else if let Some(position) = stored {
        position
    } else if mode == Recovery {
        return Err(Error::fatal(
            "snapshot.mode=recovery needs a stored offset: choose another mode",
        ));
    } else if mode == Never {
        let file = server::files(&mut session).await?.into_iter().next().unwrap_or_default().file;
        task.server.at(&mut session, Place { file, pos: FILE_START }).await?
    } else {
        let position = task.stamp(task.server.end(&mut session).await?).await?;
        task.store_start(position.offset(now_nanos() / 1000)).await?;
        position
    };
    if mode == InitialOnly {
        return Ok(());
    }
    position.is_in_snapshot = false;
    // The earlier the catalogue answers, the less DDL can put its answer in doubt.
    for table in listed.iter().filter(|_| task.needs_catalog()) {
        tables.learn(&task, &mut session, &table.name).await?;
    }
    let log = match log {
        Some(log) => log,
        None => {
            session = config.connect().await?;
            let is_again_possible = matches!(mode, WhenNeeded | Always);
            let fail =
                |gap: String| if is_again_possible { Error::transient(gap) } else { lost(&gap) };
            task.resume(&mut session, &mut position).await?.map_err(fail)?
        }
    };
    drop(session);
    stream::run(&task, log, position, tables, chunks::Chunks::new(incremental)).await
}

fn lost(gap: &str) -> Error {
    Error::fatal(format!(
        "{gap}: reset the offsets for a new snapshot, or set snapshot.mode=when_needed"
    ))
}

impl<'a> Task<'a> {
    async fn new(
        config: &'a Config,
        context: &'a dyn SourceContext,
        session: &mut Session,
    ) -> Result<Self, Error> {
        let source_schema = source_schema(config.connector)?
            .field("table", optional(Type::String)?)
            .field("server_id", required(Type::Int64)?)
            .field("gtid", optional(Type::String)?)
            .field("file", required(Type::String)?)
            .field("pos", required(Type::Int64)?)
            .field("row", required(Type::Int32)?)
            .field("thread", optional(Type::Int64)?)
            .field("query", optional(Type::String)?)
            .build()?;
        let (server, charsets) = (Server::read(session).await?, Charsets::read(session).await?);
        Ok(Self { config, context, server, charsets, source_schema, warnings: Mutex::default() })
    }

    pub(crate) fn needs_catalog(&self) -> bool {
        self.server.variable("binlog_row_metadata") != "FULL"
    }

    async fn file_created(&self, place: &Place) -> Result<Option<u64>, Error> {
        let start = Place { file: place.file.clone(), pos: FILE_START };
        Ok(Log::peek(self.config, &self.server, &start).await?.file_created)
    }

    /// Adds the fact by which a later task can tell that the log was reset.
    async fn stamp(&self, position: Position) -> Result<Position, Error> {
        Ok(Position { file_created: self.file_created(&position.place).await?, ..position })
    }

    /// Opens the log at `position`. The inner error tells why this server cannot send all that follows it.
    async fn resume(
        &self,
        session: &mut Session,
        position: &mut Position,
    ) -> Result<Result<Log, String>, Error> {
        let is_same = position.server.as_ref().map(|it| *it == self.server.identity);
        position
            .gtids
            .take_if(|it| !self.server.has_gtids() && (is_same == Some(true) || it.is_empty()));
        let Position { place, gtids, file_created, .. } = &*position;
        match gtids.as_ref().filter(|it| is_same != Some(true) && !it.is_empty()) {
            Some(gtids) => {
                let all = self.server.end(session).await?.gtids;
                if !all.is_some_and(|all| all.contains(gtids)) {
                    return Ok(Err(format!(
                        "the server lacks some of the transactions {gtids}, so it is another server, a replica that lags, or its log was reset"
                    )));
                }
            }
            None if is_same == Some(false) => {
                return Ok(Err(format!("the offset {place} belongs to another server")));
            }
            None => {
                let files = server::files(session).await?;
                let is_reset = match files.iter().find(|it| it.file == place.file) {
                    Some(end) if end.pos < place.pos => true,
                    Some(_) => {
                        file_created.is_some() && *file_created != self.file_created(place).await?
                    }
                    None => files.last().is_none_or(|end| end.rank() < place.rank()),
                };
                if is_reset {
                    return Ok(Err(format!(
                        "the binary log was reset or cut since the offset {place}"
                    )));
                }
            }
        }
        match Log::follow(self.config, &self.server, place, gtids.as_ref()).await {
            Err(fault) if fault.code == LOG_UNREADABLE => Ok(Err(format!(
                "the binary log no longer has all that follows {place}, and {}",
                fault.error
            ))),
            outcome => Ok(Ok(outcome?)),
        }
    }

    pub(crate) async fn send(&self, records: Vec<Record>, offset: Json) -> Result<(), Error> {
        self.context.send(Batch::new(records).offset(self.config.partition(), offset)).await
    }

    /// Waits until Kafka has the first offset. After a crash before that, the next task would start later in the log,
    /// and would miss the delete of a row that this task has sent.
    pub(crate) async fn store_start(&self, offset: Json) -> Result<(), Error> {
        self.send(Vec::new(), offset.clone()).await?;
        while self.context.committed(&self.config.partition()).as_ref() != Some(&offset) {
            tokio::time::sleep(STORED_POLL).await;
        }
        Ok(())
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

    /// The log has a change that no record can show.
    pub(crate) fn unreadable(&self, place: &Place, fact: &str, cure: &str) -> Result<(), Error> {
        if self.config.fails_on_unreadable {
            return Err(Error::fatal(format!(
                "at {place} {fact}: {cure}, and then reset the offsets for a new snapshot, or accept the loss \
                 with event.processing.failure.handling.mode=warn"
            )));
        }
        self.warn(format!("changes are lost or wrong, because {fact}: {cure}"));
        Ok(())
    }

    /// A column has a value that its field cannot hold.
    pub(crate) fn bad_value(&self, table: &Name, column: &str) -> Result<(), Error> {
        let common = &self.config.common;
        let fact = format!(
            "the field of {table}.{column} cannot hold a value, such as a TIME beyond a day"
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

    /// The block `source` of a record. `row` is the place of the row in its event.
    pub(crate) fn source(
        &self,
        from: &Provenance,
        names: &[Value; 2],
        snapshot: Value,
        row: u64,
    ) -> Value {
        let [database, table] = names.clone();
        Value::Struct(vec![
            constant(env!("CARGO_PKG_VERSION")),
            constant(self.config.connector),
            self.config.common.prefix.clone().into(),
            (from.micros / 1000).into(),
            snapshot,
            database,
            Value::Null,
            from.micros.into(),
            from.micros.saturating_mul(1000).into(),
            table,
            i64::from(from.server).into(),
            from.gtid.clone(),
            from.place.file.clone().into(),
            from.place.pos.cast_signed().into(),
            (row as i32).into(),
            from.thread.clone(),
            from.query.clone(),
        ])
    }
}
