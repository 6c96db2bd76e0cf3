//! `MongoEventRouter`, which turns a new document of an outbox collection into a row for `EventRouter`.

use super::bson::Reader;
use super::document::GAPS;
use super::shape::Shape;
use super::{NAME_ADJUSTMENT, event_name, outbox};
use crate::cache::{Memo, Plans};
use crate::data::{Row, at, entries, entry, field, put};
use crate::error::{Result, failure};
use crate::plugin::{Built, Transform};
use headwater_connector::formats::{Schema, SchemaBuilder, Type, Value};
use headwater_connector::{ByteString, Data, Finding, Properties, Record, Setting, Settings};

const fn renamed(mut setting: Setting, name: &'static str) -> Setting {
    setting.name = name;
    setting
}

const ID: Setting = renamed(outbox::ID, "collection.field.event.id").or("_id");
const ON_UPDATE: Setting =
    outbox::ON_UPDATE.also(&["collection.op.invalid.behavior", "debezium.op.invalid.behavior"]);
const TIME: Setting = renamed(outbox::TIME, "collection.field.event.timestamp");
const PAYLOAD: Setting = renamed(outbox::PAYLOAD, "collection.field.event.payload");
const EXPAND: Setting = renamed(outbox::EXPAND, "collection.expand.json.payload");
pub(crate) const SETTINGS: &[Setting] = &[
    ON_UPDATE,
    ID,
    renamed(outbox::KEY, "collection.field.event.key"),
    TIME,
    PAYLOAD,
    renamed(outbox::VERSION, "collection.field.event.schema.version"),
    renamed(outbox::PLACEMENT, "collection.fields.additional.placement"),
    renamed(outbox::MISSING, "collection.field.additional.missing"),
    outbox::ROUTE,
    outbox::REGEX,
    outbox::REPLACEMENT,
    outbox::TOMBSTONES,
    EXPAND,
    NAME_ADJUSTMENT,
    Setting::ignored("collection.field.event.type"),
    Setting::ignored("tracing.*"),
];

struct MongoEventRouter {
    rows: Box<dyn Transform>,
    reader: Reader,
    on_update: String,
    time: Option<ByteString>,
    /// The payload's field, unless it is expanded.
    text_payload: Option<ByteString>,
    /// An event's row, and the positions of `op`, `ts_ms` and `after`.
    plans: Plans<(Row, [usize; 3])>,
    /// By the name of the document's schema and the signature of its shape.
    events: Memo<(Option<String>, Vec<u8>), Schema>,
}

pub(crate) fn build(settings: &Settings) -> Built {
    let passed_on = SETTINGS.iter().filter(|it| it.name != EXPAND.name).filter_map(|it| {
        Some((it.name.replace("collection.", "table."), settings.get(*it)?.to_owned()))
    });
    let own = |it: Finding| Finding::new(it.name.replace("table.", "collection."), it.message);
    let of_rows = Settings::parse(outbox::SETTINGS, &Properties::from_iter(passed_on));
    let of_rows = of_rows.map_err(|all| Finding::new("", format_args!("{all:?}")))?;
    Ok(Box::new(MongoEventRouter {
        rows: outbox::build(&of_rows).map_err(own)?,
        reader: Reader::new(false).map_err(|it| Finding::new("", it))?,
        on_update: settings.text(ON_UPDATE).to_owned(),
        time: settings.get(TIME).map(ByteString::from),
        text_payload: (!settings.flag(EXPAND)).then(|| settings.text(PAYLOAD).into()),
        plans: Plans::default(),
        events: Memo::default(),
    }))
}

impl Transform for MongoEventRouter {
    fn apply(&mut self, record: &mut Record) -> Result<bool> {
        let Data { schema, value, .. } = &mut record.value;
        let is_event = |it: &&Schema| event_name(it).is_some() && !value.is_null();
        let Some(schema) = schema.as_ref().filter(is_event) else { return self.rows.apply(record) };
        let (row, [operation, time, after]) = self.plans.get(schema, || {
            let position = |name| field(schema, name).map(|it| it.index());
            Ok((
                Row::new(schema, false)?,
                [position("op")?, position("ts_ms")?, position("after")?],
            ))
        })?;
        let event = row.open(value)?;
        if !outbox::is_insert(at(event, *operation), &self.on_update, &record.topic)? {
            return Ok(false);
        }
        let Value::String(json) = at(event, *after) else {
            return Err(failure!("the event has no document"));
        };
        let mut document = self.reader.read(json)?;
        let fields = entries(&mut document)?;
        if let Some(name) = &self.time
            && let Value::Int64(millis) = *entry(fields, name)
        {
            put(fields, name, Value::Timestamp(millis));
        }
        if let Some(name) = self.text_payload.as_ref()
            && matches!(entry(fields, name), Value::Map(_))
        {
            put(fields, name, self.reader.indented(json, name)?.into());
        }
        let shape = Shape::of(&mut document, GAPS)?;
        let signature = shape.signature();
        let weight = Shape::weight(&signature);
        let name = field(schema, "after")?.schema().name().map(str::to_owned);
        let make = || event_schema(&shape, name.as_deref());
        let schema = self.events.get_or_make((name.clone(), signature), weight, make)?;
        let values = vec![at(event, *operation).clone(), at(event, *time).clone(), document];
        record.value = Data::new(schema, Value::Struct(values));
        self.rows.apply(record)
    }
}

/// The part of a change event that `EventRouter` reads.
fn event_schema(document: &Shape, name: Option<&str>) -> Result<Schema> {
    // Debezium names the structs in a document without a name after `null`.
    let fields = document.fields(name.unwrap_or("null"), GAPS)?;
    let document = name.into_iter().fold(fields, SchemaBuilder::name);
    let event = SchemaBuilder::new(Type::Struct)
        .name("outbox.Envelope")
        .field("op", SchemaBuilder::new(Type::String).build()?)
        .field("ts_ms", SchemaBuilder::new(Type::Int64).optional().build()?)
        .field("after", document.build()?);
    Ok(event.build()?)
}
