//! The schemas of a collection, and the record for one document or change.

use super::config::Config;
use super::fields::Fields;
use crate::elements::field;
use crate::event::Event;
use crate::print::{Mode, Style};
use headwater_connector::{ByteString, Data, Error, Record};
use headwater_debezium::envelope::{constant, now_nanos, source_block, source_schema};
use headwater_debezium::{named, optional, required, transaction};
use headwater_formats::{Schema, SchemaBuilder, Type, Value};
use headwater_mongodb::server::{Name, malformed};
use mongodb::bson::{RawBsonRef, RawDocument};

/// The value of `source.connector`.
pub(super) const CONNECTOR: &str = "mongodb";
pub(super) const DOCUMENTS: Style = Style::compact(Mode::Strict);
const KEYS: Style = Style::compact(Mode::Relaxed);
const UPDATES: Style = Style::spaced(Mode::Relaxed);
/// The places of `source` in the envelope, and of `snapshot` in `source`.
const SOURCE_PLACE: usize = 3;
const MARK_PLACE: usize = 4;

/// A captured collection.
pub(super) struct Collection {
    /// `database.collection`.
    pub full_name: ByteString,
    names: [Value; 3],
    topic: ByteString,
    key: Schema,
    envelope: Schema,
    fields: Fields,
}

/// The facts for the block `source`.
struct Origin {
    mark: Value,
    millis: i64,
    ord: i32,
    transaction: Option<(ByteString, i64)>,
    wall_ms: Option<i64>,
}

impl Collection {
    pub fn new(config: &Config, name: &Name) -> Result<Self, Error> {
        let common = &config.common;
        let topic = common.topic(&[&name.database, &name.collection]);
        let record = |last: &str| {
            SchemaBuilder::new(Type::Struct)
                .name(common.schema_names.schema(&format!("{topic}.{last}")))
        };
        let json = named(Type::String, "data.Json").optional().build()?;
        let list = |items| SchemaBuilder::array(items).optional().build();
        let truncated = named(Type::Struct, "connector.mongodb.changestream.truncatedarray")
            .field("field", required(Type::String)?)
            .field("size", required(Type::Int32)?);
        let update = named(Type::Struct, "connector.mongodb.changestream.updatedescription")
            .optional()
            .field("removedFields", list(required(Type::String)?)?)
            .field("updatedFields", json.clone())
            .field("truncatedArrays", list(truncated.build()?)?);
        let source = source_schema("mongo")?
            .field("collection", required(Type::String)?)
            .field("ord", required(Type::Int32)?)
            .field("lsid", optional(Type::String)?)
            .field("txnNumber", optional(Type::Int64)?)
            .field("wallTime", optional(Type::Int64)?);
        let envelope = record("Envelope")
            .field("before", json.clone())
            .field("after", json)
            .field("updateDescription", update.build()?)
            .field("source", source.build()?)
            .field("op", optional(Type::String)?)
            .field("ts_ms", optional(Type::Int64)?)
            .field("transaction", transaction::block_schema()?);
        Ok(Self {
            full_name: name.full().into(),
            names: [&*common.prefix, &name.database, &name.collection].map(Value::from),
            key: record("Key").field("id", required(Type::String)?).build()?,
            envelope: envelope.build()?,
            fields: config.rules.of(&name.full()),
            topic,
        })
    }

    /// The record for a document that a snapshot has read. `mark` goes to `source.snapshot`.
    pub fn read(&self, document: &RawDocument, mark: &'static str) -> Result<Record, Error> {
        let (mark, millis) = (constant(mark), now_nanos() / 1_000_000);
        let origin = Origin { mark, millis, ord: -1, transaction: None, wall_ms: None };
        let parts = [Value::Null, self.text(Some(document))?, Value::Null];
        self.record(Some(document), parts, origin, "r", Value::Null)
    }

    pub fn change(
        &self,
        event: &Event<'_>,
        operation: &'static str,
        transaction: Value,
    ) -> Result<Record, Error> {
        let origin = Origin {
            mark: Value::Null,
            millis: event.millis().unwrap_or_default(),
            ord: event.time.map_or(-1, |it| it.increment.cast_signed()),
            transaction: transaction_of(event)?,
            wall_ms: event.wall_ms,
        };
        let update = event.update.map(|it| self.update(it)).transpose()?;
        let parts = [self.text(event.before)?, self.text(event.after.flatten())?, update.into()];
        self.record(event.key, parts, origin, operation, transaction)
    }

    fn record(
        &self,
        key: Option<&RawDocument>,
        [before, after, update]: [Value; 3],
        origin: Origin,
        operation: &'static str,
        transaction: Value,
    ) -> Result<Record, Error> {
        let Some(id) = key.map(id_of).transpose()?.flatten() else {
            return Err(Error::fatal(format!(
                "a document of {} has no _id: keep documentKey in the pipeline, or leave the collection out",
                self.full_name
            )));
        };
        let [prefix, database, collection] = self.names.clone();
        let (session, number) = origin.transaction.unzip();
        let own =
            [collection, origin.ord.into(), session.into(), number.into(), origin.wall_ms.into()];
        let micros = origin.millis.saturating_mul(1000);
        let source =
            source_block(CONNECTOR, prefix, micros, [origin.mark, database, Value::Null], own);
        let now = (now_nanos() / 1_000_000).into();
        let value = vec![before, after, update, source, constant(operation), now, transaction];
        Ok(Record::new(
            self.topic.clone(),
            Data::new(self.key.clone(), Value::Struct(vec![id.into()])),
            Data::new(self.envelope.clone(), Value::Struct(value)),
        ))
    }

    fn text(&self, document: Option<&RawDocument>) -> Result<Value, Error> {
        let Some(document) = document else { return Ok(Value::Null) };
        Ok(DOCUMENTS.document(&self.fields.document(document)?)?.into())
    }

    /// The field `updateDescription`. An empty list is null.
    fn update(&self, update: &RawDocument) -> Result<Value, Error> {
        let list = |name, item: &dyn Fn(RawBsonRef<'_>) -> Option<Value>| {
            let items = update.get_array(name).into_iter().flatten();
            let items = items.filter_map(|it| it.map(item).map_err(malformed).transpose());
            let items: Vec<_> = items.collect::<Result<_, _>>()?;
            Ok::<_, Error>(if items.is_empty() { Value::Null } else { Value::Array(items) })
        };
        let removed = list("removedFields", &|it| Some(self.fields.path(it.as_str()?)?.into()))?;
        let truncated = list("truncatedArrays", &|it| {
            let array = it.as_document()?;
            let field = self.fields.path(array.get_str("field").ok()?)?;
            Some(Value::Struct(vec![field.into(), array.get_i32("newSize").ok()?.into()]))
        })?;
        let updated = match update.get_document("updatedFields") {
            Ok(fields) => UPDATES.document(&self.fields.document(fields)?)?.into(),
            Err(_) => Value::Null,
        };
        Ok(Value::Struct(vec![removed, updated, truncated]))
    }
}

fn id_of(document: &RawDocument) -> Result<Option<ByteString>, Error> {
    if let Some(id) = field(document, "_id") {
        return KEYS.value(id).map(Some);
    }
    let id = document.iter_elements().flatten().find(|it| it.key().as_str() == "_id");
    id.map(|it| KEYS.value(it.value_utf8_lossy().map_err(malformed)?.as_raw_bson_ref())).transpose()
}

/// The session and the number of an event's transaction.
pub(super) fn transaction_of(event: &Event<'_>) -> Result<Option<(ByteString, i64)>, Error> {
    let Some((session, number)) = event.session.zip(event.transaction) else { return Ok(None) };
    Ok(Some((DOCUMENTS.document(session)?, number)))
}

/// Marks the last record of a snapshot.
pub(super) fn mark_last(record: &mut Record) {
    if let Value::Struct(envelope) = &mut record.value.value
        && let Some(Value::Struct(source)) = envelope.get_mut(SOURCE_PLACE)
        && let Some(mark) = source.get_mut(MARK_PLACE)
    {
        *mark = constant("last");
    }
}
