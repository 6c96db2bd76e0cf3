//! `EventRouter`, which turns a new row of an outbox table into the event that it holds.

use super::shape::{Gaps, Shape, narrow};
use super::{NAME_ADJUSTMENT, event_name};
use crate::cache::{Memo, Plans};
use crate::data::{Row, at, field, take};
use crate::error::{Result, failure};
use crate::kafka::route::RegexRouter;
use crate::plugin::{Built, Transform};
use headwater_connector::formats::json::JsonCodec;
use headwater_connector::formats::{Schema, SchemaBuilder, Type, Value};
use headwater_connector::{
    ByteString, Data, Finding, Header, Kind, Record, Setting, Settings, Syntax,
};

pub(super) const ON_UPDATE: Setting =
    Setting::text("table.op.invalid.behavior", "The answer to an update.")
        .one_of(&["warn", "error", "fatal"])
        .or("warn")
        .also(&["debezium.op.invalid.behavior"]);
pub(super) const ID: Setting =
    Setting::text("table.field.event.id", "The column for the header id.")
        .or("id")
        .of(Syntax::Name);
pub(super) const KEY: Setting =
    Setting::text("table.field.event.key", "The key's column.").or("aggregateid").of(Syntax::Name);
pub(super) const TIME: Setting =
    Setting::text("table.field.event.timestamp", "The timestamp's column.").of(Syntax::Name);
pub(super) const PAYLOAD: Setting =
    Setting::text("table.field.event.payload", "The value's column.")
        .or("payload")
        .of(Syntax::Name);
pub(super) const VERSION: Setting =
    Setting::text("table.field.event.schema.version", "The column with the schema's version.");
pub(super) const PLACEMENT: Setting = Setting::new(
    "table.fields.additional.placement",
    Kind::List,
    "Items of column:place[:name]. The place is header, envelope or partition.",
);
pub(super) const MISSING: Setting =
    Setting::text("table.field.additional.missing", "The answer if such a column is missing.")
        .one_of(&["error", "ignore"])
        .or("error");
const OLD_MISSING: Setting = Setting::new(
    "table.fields.additional.error.on.missing",
    Kind::Boolean,
    "The earlier setting for a missing column.",
);
pub(super) const ROUTE: Setting =
    Setting::text("route.by.field", "The topic's column.").or("aggregatetype").of(Syntax::Name);
pub(super) const REGEX: Setting =
    Setting::text("route.topic.regex", "A regular expression for that column.")
        .or("(?<routedByValue>.*)");
pub(super) const REPLACEMENT: Setting = Setting::text("route.topic.replacement", "The topic.")
    .or("outbox.event.${routedByValue}")
    .of(Syntax::TopicPart);
pub(super) const TOMBSTONES: Setting =
    Setting::new("route.tombstone.on.empty.payload", Kind::Boolean, "An empty payload deletes.")
        .or("false");
pub(super) const EXPAND: Setting =
    Setting::new("table.expand.json.payload", Kind::Boolean, "Makes a JSON object a struct.")
        .or("false");
const NULLS: Setting =
    Setting::text("table.json.payload.null.behavior", "The type of a null in it.")
        .one_of(&["ignore", "optional_bytes"])
        .or("ignore");
const EMPTY: Setting =
    Setting::text("table.json.payload.empty.array.behavior", "The items of an empty array in it.")
        .one_of(&["ignore", "optional_string"])
        .or("ignore");
pub(crate) const SETTINGS: &[Setting] = &[
    ON_UPDATE,
    ID,
    KEY,
    TIME,
    PAYLOAD,
    VERSION,
    PLACEMENT,
    MISSING,
    OLD_MISSING,
    ROUTE,
    REGEX,
    REPLACEMENT,
    TOMBSTONES,
    EXPAND,
    NULLS,
    EMPTY,
    NAME_ADJUSTMENT,
    Setting::ignored("table.field.event.type"),
    Setting::ignored("tracing.*"),
];

#[derive(Clone, Copy, PartialEq, Eq)]
enum Place {
    Header,
    Envelope,
    Partition,
}

struct Placement {
    column: String,
    place: Place,
    name: ByteString,
}

struct EventRouter {
    settings: Settings,
    payload_name: String,
    placements: Vec<Placement>,
    has_envelope: bool,
    empty_deletes: bool,
    expansion: Option<(JsonCodec, Gaps)>,
    router: RegexRouter,
    plans: Plans<Plan>,
    plans_made: u64,
    /// By the signature of the shape.
    payloads: Memo<Vec<u8>, Schema>,
    /// By the plan's number, the payload's signature, the route and the version.
    envelopes: Memo<(u64, Vec<u8>, String, Option<i32>), Schema>,
}

struct Column {
    position: usize,
    schema: Schema,
}

struct Plan {
    number: u64,
    event: Row,
    operation: usize,
    event_time: Option<usize>,
    after: Column,
    row: Row,
    id: Column,
    key: Column,
    payload: Column,
    route: usize,
    version: Option<usize>,
    /// The column's position, and the count of its units in a millisecond.
    time: Option<(usize, i64)>,
    placed: Vec<(Place, ByteString, Column)>,
}

pub(crate) fn build(settings: &Settings) -> Built {
    let placements = settings.list(PLACEMENT).into_iter().map(|item| {
        let message = format!("'{item}' is not column:header|envelope|partition[:name]");
        placement(item).ok_or_else(|| Finding::new(PLACEMENT.name, message))
    });
    let placements = placements.collect::<Result<Vec<_>, _>>()?;
    let gaps = Gaps {
        null: (settings.text(NULLS) != "ignore").then_some(Type::Bytes),
        empty_array: (settings.text(EMPTY) != "ignore").then_some(Type::String),
        names_empty: true,
    };
    Ok(Box::new(EventRouter {
        settings: settings.clone(),
        payload_name: settings.text(PAYLOAD).to_owned(),
        has_envelope: placements.iter().any(|it| it.place == Place::Envelope),
        placements,
        empty_deletes: settings.flag(TOMBSTONES),
        expansion: settings.flag(EXPAND).then(|| (JsonCodec::schemaless(), gaps)),
        router: RegexRouter::new(settings, REGEX, REPLACEMENT)?,
        plans: Plans::default(),
        plans_made: 0,
        payloads: Memo::default(),
        envelopes: Memo::default(),
    }))
}

fn placement(item: &str) -> Option<Placement> {
    let parts: Vec<_> = item.split(':').map(str::trim).collect();
    let ([column @ name, place] | [column, place, name]) = *parts else { return None };
    let place = match &*place.to_ascii_lowercase() {
        "header" => Place::Header,
        "envelope" => Place::Envelope,
        "partition" => Place::Partition,
        _ => return None,
    };
    Some(Placement { column: column.to_owned(), place, name: name.into() })
}

impl Transform for EventRouter {
    fn apply(&mut self, record: &mut Record) -> Result<bool> {
        let Data { schema, value, .. } = &mut record.value;
        if value.is_null() {
            return Ok(false);
        }
        let Some(schema) = schema.as_ref().filter(|it| event_name(it).is_some()) else {
            return Ok(true);
        };
        let plan = self.plans.get(schema, || {
            self.plans_made += 1;
            Plan::new(schema, &self.settings, &self.placements, self.plans_made)
        })?;
        let event = plan.event.open(value)?;
        if !is_insert(at(event, plan.operation), self.settings.text(ON_UPDATE), &record.topic)? {
            return Ok(false);
        }
        let mut after = take(event, plan.after.position);
        let row = plan.row.open(&mut after)?;
        let own_time = plan.time.and_then(|(index, units)| match *at(row, index) {
            Value::Int64(time) | Value::Timestamp(time) => Some(time / units),
            _ => None,
        });
        record.timestamp = own_time.or_else(|| at(event, plan.event_time?).as_i64());
        let Value::String(route) = at(row, plan.route) else {
            return Err(failure!("it holds no topic").in_field(self.settings.text(ROUTE)));
        };
        record.topic = self.router.route(route);
        record.key = plan.key.data(row);
        record.partition = None;
        record.headers.push(Header::new(ByteString::from_static("id"), plan.id.data(row)));
        for (place, name, column) in &plan.placed {
            match place {
                Place::Header => record.headers.push(Header::new(name.clone(), column.data(row))),
                Place::Partition => record.partition = int32(at(row, column.position))?,
                Place::Envelope => {}
            }
        }
        let (mut schema, mut payload) =
            (plan.payload.schema.clone(), at(row, plan.payload.position).clone());
        let is_empty = payload.is_null() || payload.as_str().is_some_and(|it| it.trim().is_empty());
        if is_empty && self.empty_deletes {
            record.value = Data::NULL;
            return Ok(true);
        }
        let mut signature = Vec::new();
        if let (Some((json, gaps)), Value::String(text)) = (&self.expansion, &payload) {
            match expand(json, text, *gaps, &self.payload_name, &mut self.payloads) {
                Ok(expanded) => (signature, schema, payload) = expanded,
                Err(failure) => {
                    let (topic, reason) = (&record.topic, failure.0);
                    tracing::warn!("a payload for the topic {topic} stays a string: {reason}");
                }
            }
        }
        if self.has_envelope {
            let version = plan.version.map(|index| int32(at(row, index))).transpose()?.flatten();
            let weight = Shape::weight(&signature) + route.len();
            let key = (plan.number, signature, route.to_string(), version);
            let make = || plan.envelope(schema, route, version);
            schema = self.envelopes.get_or_make(key, weight, make)?;
            let columns = plan.enveloped().map(|(_, column)| at(row, column.position).clone());
            payload = Value::Struct(std::iter::once(payload).chain(columns).collect());
        }
        record.value = Data::new(schema, payload);
        Ok(true)
    }
}

/// Whether an event is routed. `on_update` is the value of `table.op.invalid.behavior`.
pub(super) fn is_insert(operation: &Value, on_update: &str, topic: &str) -> Result<bool> {
    if operation.as_str() != Some("u") {
        return Ok(!matches!(operation.as_str(), Some("d" | "t")));
    }
    match on_update {
        "fatal" => return Err(failure!("a row of the outbox was updated")),
        "error" => tracing::error!("the outbox router skips an update in the topic {topic}"),
        _ => tracing::warn!("the outbox router skips an update in the topic {topic}"),
    }
    Ok(false)
}

fn int32(value: &Value) -> Result<Option<i32>> {
    match value {
        Value::Int32(number) => Ok(Some(*number)),
        Value::Null => Ok(None),
        _ => Err(failure!("a partition or a version must be int32, not {}", value.type_name())),
    }
}

/// The signature, the schema and the struct of a JSON object.
fn expand(
    json: &JsonCodec,
    text: &ByteString,
    gaps: Gaps,
    name: &str,
    schemas: &mut Memo<Vec<u8>, Schema>,
) -> Result<(Vec<u8>, Schema, Value)> {
    let mut value = json.decode(text.as_bytes())?;
    if !matches!(value, Value::Map(_)) {
        return Err(failure!("it is not a JSON object"));
    }
    narrow_all(&mut value);
    let shape = Shape::of(&mut value, gaps)?;
    let signature = shape.signature();
    let make = || shape.schema(name, gaps);
    let schema = schemas.get_or_make(signature.clone(), Shape::weight(&signature), make)?;
    Ok((signature, schema, value))
}

/// Gives numbers the types that Jackson gives them. The JSON reader bounds the depth.
fn narrow_all(value: &mut Value) {
    match value {
        Value::Int64(number) => *value = narrow(*number),
        Value::Decimal(number) if number.scale() != 0 => {
            if let Ok(float) = number.to_string().parse() {
                *value = Value::Float64(float);
            }
        }
        Value::Array(items) => items.iter_mut().for_each(narrow_all),
        Value::Map(entries) => entries.iter_mut().for_each(|(_, value)| narrow_all(value)),
        _ => {}
    }
}

impl Column {
    fn new(schema: &Schema, name: &str) -> Result<Self> {
        field(schema, name)
            .map(|it| Self { position: it.index(), schema: it.schema().into_owned() })
    }

    fn data(&self, row: &[Value]) -> Data {
        Data::new(self.schema.clone(), at(row, self.position).clone())
    }
}

impl Plan {
    fn new(
        event: &Schema,
        settings: &Settings,
        placements: &[Placement],
        number: u64,
    ) -> Result<Self> {
        let after = Column::new(event, "after")?;
        let column = |setting| Column::new(&after.schema, settings.text(setting));
        let optional = |setting| settings.get(setting).map(|_| column(setting)).transpose();
        let time = optional(TIME)?.map(|time| match time.schema.name() {
            Some("io.debezium.time.Timestamp" | "org.apache.kafka.connect.data.Timestamp") => {
                Ok((time.position, 1))
            }
            Some("io.debezium.time.MicroTimestamp") => Ok((time.position, 1000)),
            Some("io.debezium.time.NanoTimestamp") => Ok((time.position, 1_000_000)),
            _ => {
                Err(failure!("it is not a timestamp without a zone").in_field(settings.text(TIME)))
            }
        });
        let may_miss =
            settings.text(MISSING) == "ignore" || settings.get(OLD_MISSING) == Some("false");
        let mut placed = Vec::new();
        for Placement { column, place, name } in placements {
            if !may_miss || after.schema.field(column).is_some() {
                placed.push((*place, name.clone(), Column::new(&after.schema, column)?));
            }
        }
        Ok(Self {
            number,
            event: Row::new(event, false)?,
            operation: field(event, "op")?.index(),
            event_time: event.field("ts_ms").map(|time| time.index()),
            row: Row::new(&after.schema, true)?,
            id: column(ID)?,
            key: column(KEY)?,
            payload: column(PAYLOAD)?,
            route: column(ROUTE)?.position,
            version: optional(VERSION)?.map(|version| version.position),
            time: time.transpose()?,
            placed,
            after,
        })
    }

    fn enveloped(&self) -> impl Iterator<Item = (&ByteString, &Column)> {
        self.placed.iter().filter(|it| it.0 == Place::Envelope).map(|it| (&it.1, &it.2))
    }

    /// The struct around a payload. Its name has the route before its last part.
    fn envelope(&self, payload: Schema, route: &str, version: Option<i32>) -> Result<Schema> {
        let name = match self.after.schema.name().map(|name| (name, name.rsplit_once('.'))) {
            Some((_, Some((start, last)))) => format!("{start}.{route}.{last}"),
            Some((name, None)) => format!("{route}.{name}"),
            None => route.to_owned(),
        };
        let mut envelope = SchemaBuilder::new(Type::Struct).name(name).field("payload", payload);
        for (name, column) in self.enveloped() {
            envelope = envelope.field(&**name, column.schema.clone());
        }
        Ok(version.into_iter().fold(envelope, SchemaBuilder::version).build()?)
    }
}
