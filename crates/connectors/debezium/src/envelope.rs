//! Turns the change of a row into records.

use crate::modes::uuid;
use crate::settings::Common;
use crate::table::Table;
use crate::transaction::Transactions;
use crate::{named, optional, required};
use bytestring::ByteString;
use headwater_connector::{Data, Error, Header, Record};
use headwater_formats::{FormatError, SchemaBuilder, Type, Value};
use std::time::{SystemTime, UNIX_EPOCH};

/// A row, and its key if the log has all of the key's columns.
pub struct Image {
    pub key: Option<Data>,
    pub value: Value,
}

pub enum Change {
    Read(Image),
    Create(Image),
    Update(Option<Image>, Image),
    Delete(Image),
    Truncate,
}

/// The fields with which each database's block `source` starts.
pub fn source_schema(connector: &str) -> Result<SchemaBuilder, FormatError> {
    let marks =
        "true,first,first_in_data_collection,last_in_data_collection,last,false,incremental";
    let snapshot = named(Type::String, "data.Enum").parameter("allowed", marks);
    Ok(named(Type::Struct, &format!("connector.{connector}.Source"))
        .field("version", required(Type::String)?)
        .field("connector", required(Type::String)?)
        .field("name", required(Type::String)?)
        .field("ts_ms", required(Type::Int64)?)
        .field("snapshot", snapshot.optional().default_value("false").build()?)
        .field("db", required(Type::String)?)
        .field("sequence", optional(Type::String)?)
        .field("ts_us", optional(Type::Int64)?)
        .field("ts_ns", optional(Type::Int64)?))
}

/// A block `source`: the fields of [`source_schema`], and then the database's own.
pub fn source_block<const OWN: usize>(
    connector: &'static str,
    prefix: Value,
    micros: i64,
    [snapshot, database, sequence]: [Value; 3],
    own: [Value; OWN],
) -> Value {
    let first = [
        constant(env!("CARGO_PKG_VERSION")),
        constant(connector),
        prefix,
        (micros / 1000).into(),
        snapshot,
        database,
        sequence,
        micros.into(),
        micros.saturating_mul(1000).into(),
    ];
    Value::Struct(first.into_iter().chain(own).collect())
}

/// A text that costs no allocation.
pub fn constant(text: &'static str) -> Value {
    Value::String(ByteString::from_static(text))
}

/// Nanoseconds since 1970.
pub fn now_nanos() -> i64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    i64::try_from(since.as_nanos()).unwrap_or(i64::MAX)
}

/// The field `source.snapshot` of a snapshot's row.
pub fn snapshot_mark(
    is_first: bool,
    is_last: bool,
    is_first_of_table: bool,
    is_last_of_table: bool,
) -> Value {
    constant(match (is_last, is_last_of_table, is_first, is_first_of_table) {
        (true, ..) => "last",
        (_, _, true, _) => "first",
        (_, true, ..) => "last_in_data_collection",
        (.., true) => "first_in_data_collection",
        _ => "true",
    })
}

/// Collects the records of one task.
pub struct Emitter<'a> {
    common: &'a Common,
    pub headers: Vec<Header>,
    pub transactions: Option<Transactions>,
    pub records: Vec<Record>,
}

impl<'a> Emitter<'a> {
    pub fn new(common: &'a Common, connector: &'static str) -> Result<Self, Error> {
        let (text, run) = (required(Type::String)?, run_id()?);
        let context = [
            ("__debezium.context.connectorLogicalName", common.prefix.clone().into()),
            ("__debezium.context.taskId", constant("0")),
            ("__debezium.context.connectorName", constant(connector)),
            ("__debezium.context.runId", run.into()),
        ];
        let header = |(name, value): (&'static str, Value)| {
            Header::new(ByteString::from_static(name), Data::new(text.clone(), value))
        };
        Ok(Self {
            common,
            headers: if common.has_headers { context.map(header).into() } else { Vec::new() },
            transactions: common.transaction_topic.clone().map(Transactions::new).transpose()?,
            records: Vec::new(),
        })
    }

    /// Adds the records of a change. Only a connector with [`transactions`](Self::transactions) needs their id.
    pub fn change(&mut self, table: &Table, change: Change, source: Value, id: Option<&str>) {
        let mut event = Event { emitter: self, table, id };
        match change {
            Change::Read(row) => event.add("r", row.key, [Value::Null, row.value, source], None),
            Change::Create(row) => event.add("c", row.key, [Value::Null, row.value, source], None),
            Change::Delete(row) => event.add("d", row.key, [row.value, Value::Null, source], None),
            Change::Truncate => event.add("t", None, [Value::Null, Value::Null, source], None),
            Change::Update(
                Some(Image { key: Some(old_key), value: before }),
                Image { key: Some(new_key), value: after },
            ) if old_key.value != new_key.value => {
                let new = Header::new("__debezium.newkey", new_key.clone());
                let old = Header::new("__debezium.oldkey", old_key.clone());
                event.add("d", Some(old_key), [before, Value::Null, source.clone()], Some(new));
                event.add("c", Some(new_key), [Value::Null, after, source], Some(old));
            }
            Change::Update(old, new) => {
                let before = old.map_or(Value::Null, |old| old.value);
                if !(event.emitter.common.skips_unchanged && before == new.value) {
                    event.add("u", new.key, [before, new.value, source], None);
                }
            }
        }
    }

    pub fn heartbeat(&mut self) -> Result<(), FormatError> {
        let key = named(Type::Struct, "connector.common.ServerNameKey")
            .field("serverName", required(Type::String)?);
        let value = named(Type::Struct, "connector.common.Heartbeat")
            .field("ts_ms", required(Type::Int64)?);
        self.records.push(Record::new(
            self.common.heartbeat_topic.clone(),
            Data::new(key.build()?, Value::Struct(vec![self.common.prefix.clone().into()])),
            Data::new(value.build()?, Value::Struct(vec![(now_nanos() / 1_000_000).into()])),
        ));
        Ok(())
    }
}

/// The records of one change.
struct Event<'a, 'b> {
    emitter: &'a mut Emitter<'b>,
    table: &'a Table,
    id: Option<&'a str>,
}

impl Event<'_, '_> {
    fn add(
        &mut self,
        operation: &'static str,
        key: Option<Data>,
        [before, after, source]: [Value; 3],
        header: Option<Header>,
    ) {
        let Self { emitter, table, id } = self;
        if emitter.common.skips(operation) {
            return;
        }
        let transaction = match (&mut emitter.transactions, id) {
            (Some(transactions), Some(id)) => transactions.count(id, &table.name),
            _ => Value::Null,
        };
        let now = now_nanos();
        let (millis, micros) = ((now / 1_000_000).into(), (now / 1000).into());
        let fields = vec![
            before,
            after,
            source,
            transaction,
            constant(operation),
            millis,
            micros,
            now.into(),
        ];
        let has_tombstone = operation == "d" && emitter.common.has_tombstones && key.is_some();
        let value = Data::new(table.envelope.clone(), Value::Struct(fields));
        let mut record = Record::new(table.topic.clone(), key.unwrap_or(Data::NULL), value);
        record.headers = emitter.headers.clone();
        if let Some(header) = header {
            record.headers.insert(0, header);
        }
        let tombstone = has_tombstone.then(|| {
            let mut tombstone = Record::new(table.topic.clone(), record.key.clone(), Data::NULL);
            tombstone.headers.clone_from(&record.headers);
            tombstone
        });
        emitter.records.push(record);
        emitter.records.extend(tombstone);
    }
}

/// A UUID of version 7.
fn run_id() -> Result<String, Error> {
    let mut bytes = [0; 16];
    getrandom::fill(&mut bytes).map_err(Error::transient)?;
    let millis = u128::from(now_nanos().unsigned_abs() / 1_000_000);
    Ok(uuid((millis << 80) | (u128::from_be_bytes(bytes) >> 48), 7))
}
