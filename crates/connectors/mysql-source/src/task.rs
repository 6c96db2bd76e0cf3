//! The things that the parts of a run share.

use crate::catalog;
use crate::charset::Charsets;
use crate::column::Definition;
use crate::name::Name;
use crate::position::Place;
use crate::server::Server;
use crate::settings::Config;
use headwater_connector::{Batch, Error, Json, Record, SourceContext};
use headwater_debezium::envelope::{OWN_PLACE, now_nanos, source_block, source_schema};
use headwater_debezium::keys::KeySchemas;
use headwater_debezium::task::Warnings;
use headwater_debezium::{optional, required};
use headwater_formats::{Schema, Type, Value};
use headwater_mysql::{Fault, Session};
use std::time::Duration;

/// The time between two looks at the offset that Kafka has stored.
pub(crate) const STORED_POLL: Duration = Duration::from_millis(20);
/// The place of `row` in the block `source`.
pub(crate) const ROW_PLACE: usize = OWN_PLACE + 5;
const NO_TABLE: &str = "the user sees no captured table: check the lists and the permission SELECT";

pub(crate) struct Task<'a> {
    pub config: &'a Config,
    pub context: &'a dyn SourceContext,
    pub server: Server,
    pub charsets: Charsets,
    pub source_schema: Schema,
    pub warnings: Warnings<'a>,
    pub keys: KeySchemas,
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

impl<'a> Task<'a> {
    pub(crate) async fn new(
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
        let warnings = Warnings::new(context);
        Ok(Self {
            config,
            context,
            server,
            charsets,
            source_schema,
            warnings,
            keys: KeySchemas::default(),
        })
    }

    pub(crate) async fn connect(&self) -> Result<Session, Fault> {
        self.server.connect(self.config).await
    }

    /// The table as it is now. It has no columns if it is gone, or hidden from the user.
    pub(crate) async fn describe(
        &self,
        session: &mut Session,
        name: &Name,
    ) -> Result<Definition, Fault> {
        let table = catalog::define(self, session, &[name]).await?.table(name);
        Ok(table.map(|it| it.resolve(&self.charsets)).unwrap_or_default())
    }

    pub(crate) async fn send(&self, records: Vec<Record>, offset: Json) -> Result<(), Error> {
        let batch = Batch::new(records).offset(self.config.partition(), offset);
        self.context.send_with_templates(batch).await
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
        self.warnings.add(warning);
    }

    pub(crate) fn note_no_table(&self) {
        self.warn(NO_TABLE.to_owned());
    }

    /// A captured table has appeared in the log.
    pub(crate) fn note_table(&self) {
        self.warnings.remove(NO_TABLE);
    }

    /// The places of the columns that the key of the table's records has.
    pub(crate) fn key(&self, name: &Name, definition: &Definition) -> Vec<usize> {
        let columns: Vec<_> = definition.columns.iter().map(|it| it.name.as_str()).collect();
        let custom = self.config.common.custom_key(&name.to_string(), &columns);
        if custom.is_empty() { definition.key.clone() } else { custom }
    }

    /// Names the topic of a captured table to the worker.
    pub(crate) fn note_topic(&self, name: &Name, definition: &Definition) {
        let common = &self.config.common;
        let key = self.key(name, definition);
        let is_unique =
            !definition.key.is_empty() && definition.key.iter().all(|it| key.contains(it));
        let topic = common.topic(&[&name.database, &name.table]);
        self.context.note_table(&topic, common.needed(key.len(), is_unique));
    }

    /// The log has a change that no record can show.
    pub(crate) fn unreadable(&self, place: &Place, fact: &str, fix: &str) -> Result<(), Error> {
        if self.config.fails_on_unreadable {
            return Err(Error::fatal(format!(
                "at {place} {fact}: {fix}, and then reset the offsets for a new snapshot, which loses the deletes \
                 since the last offset; or accept the loss of the change with event.processing.failure.handling.mode=warn"
            )));
        }
        self.warn(format!("changes are lost or wrong, because {fact}: {fix}"));
        Ok(())
    }

    /// A column has a value that its field cannot hold.
    pub(crate) fn bad_value(&self, table: &Name, column: &str) -> Result<(), Error> {
        self.warnings.bad_value(&self.config.common, table, column, "a TIME beyond a day")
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
        let own = [
            table,
            i64::from(from.server).into(),
            from.gtid.clone(),
            from.place.file.clone().into(),
            from.place.pos.cast_signed().into(),
            (row as i32).into(),
            from.thread.clone(),
            from.query.clone(),
        ];
        let (connector, prefix) = (self.config.connector, self.config.common.prefix.clone().into());
        source_block(connector, prefix, from.micros, [snapshot, database, Value::Null], own)
    }
}
