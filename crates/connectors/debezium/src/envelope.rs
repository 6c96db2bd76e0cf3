//! Turns the change of a row into records.

use crate::modes::uuid;
use crate::settings::Common;
use crate::table::Table;
use crate::transaction::Transactions;
use crate::{named, optional, required};
use bytestring::ByteString;
use headwater_connector::internal::Template;
use headwater_connector::{Data, Error, Header, Record};
use headwater_formats::{FormatError, SchemaBuilder, Type, Value};
use std::sync::Arc;
use std::time::{SystemTime, UNIX_EPOCH};

/// The place of `source` in a table's envelope.
const SOURCE_PLACE: usize = 2;
/// The place of `snapshot` in a block `source`, and that of the database's first own field.
pub const MARK_PLACE: usize = 4;
pub const OWN_PLACE: usize = 9;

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
    pub headers: Arc<[Header]>,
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
            headers: context.into_iter().filter(|_| common.has_headers).map(header).collect(),
            transactions: common.transaction_topic.clone().map(Transactions::new).transpose()?,
            records: Vec::new(),
        })
    }

    /// Adds the records of a change. Only a connector with [`transactions`](Self::transactions) needs their id.
    pub fn change(&mut self, table: &Table, change: Change, source: Value, id: Option<&str>) {
        Event { emitter: self, table, id, template: None }.change(change, source);
    }

    /// A template for rows whose blocks `source` differ only in the field at `place`.
    pub fn template(&self, source: Value, place: usize) -> Arc<Template> {
        Template::new(Arc::clone(&self.headers), [SOURCE_PLACE, place], source)
    }

    /// As [`change`](Self::change), with a template and the row's own field in place of the block `source`.
    pub fn change_with(
        &mut self,
        table: &Table,
        change: Change,
        (template, own): (&Arc<Template>, Value),
        id: Option<&str>,
    ) {
        Event { emitter: self, table, id, template: Some(template) }.change(change, own);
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
    template: Option<&'a Arc<Template>>,
}

impl Event<'_, '_> {
    fn change(&mut self, change: Change, source: Value) {
        match change {
            Change::Read(row) => self.add("r", row.key, [Value::Null, row.value, source], None),
            Change::Create(row) => self.add("c", row.key, [Value::Null, row.value, source], None),
            Change::Delete(row) => self.add("d", row.key, [row.value, Value::Null, source], None),
            Change::Truncate => self.add("t", None, [Value::Null, Value::Null, source], None),
            Change::Update(
                Some(Image { key: Some(old_key), value: before }),
                Image { key: Some(new_key), value: after },
            ) if old_key.value != new_key.value => {
                let new = Header::new("__debezium.newkey", new_key.clone());
                let old = Header::new("__debezium.oldkey", old_key.clone());
                self.add("d", Some(old_key), [before, Value::Null, source.clone()], Some(new));
                self.add("c", Some(new_key), [Value::Null, after, source], Some(old));
            }
            Change::Update(old, new) => {
                let before = old.map_or(Value::Null, |old| old.value);
                if !(self.emitter.common.skips_unchanged && before == new.value) {
                    self.add("u", new.key, [before, new.value, source], None);
                }
            }
        }
    }

    fn add(
        &mut self,
        operation: &'static str,
        key: Option<Data>,
        [before, after, source]: [Value; 3],
        header: Option<Header>,
    ) {
        let Self { emitter, table, id, template } = self;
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
        record.former_keys = table.former_keys(&record.key);
        match *template {
            Some(template) => record.template = Some(Arc::clone(template)),
            None => record.headers = emitter.headers.to_vec(),
        }
        if let Some(header) = header {
            record.headers.insert(0, header);
        }
        let tombstone = has_tombstone.then(|| {
            let mut tombstone = Record::new(table.topic.clone(), record.key.clone(), Data::NULL);
            tombstone.headers.clone_from(&record.headers);
            tombstone.template.clone_from(&record.template);
            tombstone.former_keys.clone_from(&record.former_keys);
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::settings::COMMON;
    use crate::table::Column;
    use headwater_connector::Settings;

    #[test]
    fn a_template_gives_the_same_records() {
        let given = [("topic.prefix".to_owned(), "shop".to_owned())].into();
        let common = Common::new(&Settings::parse(COMMON, &given).unwrap()).unwrap();
        let columns = [Column { name: "id", schema: required(Type::Int32).unwrap(), length: None }];
        let schema = source_schema("test").unwrap().build().unwrap();
        assert_eq!(schema.field("snapshot").unwrap().index(), MARK_PLACE);
        assert!(matches!(source(Value::Null), Value::Struct(it) if it.len() == OWN_PLACE));
        let table = Table::new((&common, &Default::default()), ["a", "b"], &columns, &[0], &schema)
            .unwrap();
        let row = |id: i32| Image {
            key: Some(table.key(&[id.into()])),
            value: table.value(vec![id.into()]),
        };
        let changes =
            || [Change::Read(row(1)), Change::Update(Some(row(1)), row(2)), Change::Delete(row(2))];
        let mut emitter = Emitter::new(&common, "test").unwrap();
        let template = emitter.template(source(Value::Null), MARK_PLACE);
        for change in changes() {
            emitter.change(&table, change, source(constant("last")), None);
        }
        for change in changes() {
            emitter.change_with(&table, change, (&template, constant("last")), None);
        }
        for record in &mut emitter.records {
            record.complete();
            // The last three fields are the time.
            if let Value::Struct(fields) = &mut record.value.value {
                fields.truncate(5);
            }
        }
        assert_eq!(emitter.records[..6], emitter.records[6..]);
    }

    fn source(mark: Value) -> Value {
        source_block("test", constant("shop"), 1, [mark, constant("a"), Value::Null], [])
    }
}
