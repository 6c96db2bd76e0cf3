//! `ExtractNewRecordState`, which turns a change event into the row.

use super::change::{self, DELETED, Extra, OnDelete, Rules};
use super::event_name;
use crate::cache::Plans;
use crate::data::{Row, at, field, like, take, with_fields};
use crate::error::{Result, failure};
use crate::plugin::{Built, Transform, WITH_DEFAULTS};
use headwater_connector::formats::{Schema, SchemaBuilder, Type, Value};
use headwater_connector::{ByteString, Data, Record, Setting, Settings, Syntax};

const ROUTE: Setting =
    Setting::text("route.by.field", "The column that holds the new topic.").of(Syntax::Name);
const NO_DROPS: &str = "no header can remove fields here; use ReplaceField";
pub(crate) const SETTINGS: &[Setting] = &[
    change::MODE,
    change::OLD_MODE,
    change::OLD_DROP,
    change::FIELDS,
    change::FIELDS_PREFIX,
    change::HEADERS,
    change::HEADERS_PREFIX,
    ROUTE,
    WITH_DEFAULTS,
    Setting::refused("drop.fields.header.name", NO_DROPS),
    Setting::refused("drop.fields.from.key", NO_DROPS).or("false"),
    Setting::ignored("drop.fields.keep.schema.compatible"),
];

struct ExtractNewRecordState {
    rules: Rules,
    route: Option<String>,
    with_defaults: bool,
    plans: Plans<Plan>,
}

struct Plan {
    event: Row,
    before: Image,
    after: Image,
    fields: Vec<Extra>,
    headers: Vec<Extra>,
}

/// The row before or after the change.
struct Image {
    position: usize,
    row: Row,
    /// The position and the default of the column that names the topic.
    route: Option<(usize, Value)>,
    given: Schema,
    result: Schema,
}

pub(crate) fn build(settings: &Settings) -> Built {
    Ok(Box::new(ExtractNewRecordState {
        rules: Rules::new(settings)?,
        route: settings.get(ROUTE).map(str::to_owned),
        with_defaults: settings.flag(WITH_DEFAULTS),
        plans: Plans::default(),
    }))
}

impl Transform for ExtractNewRecordState {
    fn apply(&mut self, record: &mut Record) -> Result<bool> {
        if record.value.value.is_null() {
            return Ok(self.rules.tombstone(&mut record.headers));
        }
        let Some(schema) = record.value.schema.as_ref().filter(|it| event_name(it).is_some())
        else {
            return Ok(true);
        };
        let rewrites = self.rules.on_delete == OnDelete::Rewrite;
        let plan = self.plans.get(schema, || {
            let (fields, headers) = self.rules.extras(schema)?;
            let (route, with_defaults) = (self.route.as_deref(), self.with_defaults);
            let image = |name| Image::new(schema, name, route, &fields, rewrites, with_defaults);
            let (before, after) = (image("before")?, image("after")?);
            Ok(Plan { event: Row::new(schema, false)?, before, after, fields, headers })
        })?;
        let event = plan.event.open(&mut record.value.value)?;
        let is_delete = at(event, plan.after.position).is_null();
        let image = if is_delete { &plan.before } else { &plan.after };
        // A truncate has neither row.
        if at(event, image.position).is_null()
            || is_delete && self.rules.on_delete == OnDelete::Drop
        {
            return Ok(false);
        }
        record.headers.extend(plan.headers.iter().map(|header| header.header(event)));
        let added: Vec<_> = plan.fields.iter().map(|field| field.value(event)).collect();
        let mut row = take(event, image.position);
        let values = image.row.open(&mut row)?;
        if let Some((index, default)) = &image.route {
            match Some(at(values, *index)).filter(|it| !it.is_null()).unwrap_or(default) {
                Value::String(topic) if !topic.trim().is_empty() => {
                    record.topic = (&**topic).into()
                }
                _ => {}
            }
        }
        record.value = match self.rules.on_delete {
            OnDelete::Null if is_delete => Data::new(plan.after.given.clone(), Value::Null),
            OnDelete::Tombstone if is_delete => Data::NULL,
            _ => {
                values.reserve_exact(usize::from(rewrites) + added.len());
                let flag = ByteString::from_static(if is_delete { "true" } else { "false" });
                values.extend(rewrites.then(|| flag.into()).into_iter().chain(added));
                Data::new(image.result.clone(), row)
            }
        };
        Ok(true)
    }
}

impl Image {
    fn new(
        event: &Schema,
        name: &str,
        route: Option<&str>,
        extras: &[Extra],
        rewrites: bool,
        with_defaults: bool,
    ) -> Result<Self> {
        let image = field(event, name)?;
        let given = image.schema().into_owned();
        // Debezium replaces nulls only while it adds the field for deletes.
        let row = Row::new(&given, rewrites && with_defaults).map_err(|it| it.in_field(name))?;
        let route = match route.map(|column| field(&given, column)).transpose()? {
            Some(column) if column.schema().kind() != Type::String => {
                return Err(failure!("only a string can name a topic").in_field(column.name()));
            }
            column => column.map(|it| (it.index(), it.schema().default_value().cloned().into())),
        };
        let mut result = with_fields(like(&given, Type::Struct), given.fields());
        if rewrites {
            result = result.field(DELETED, SchemaBuilder::new(Type::String).optional().build()?);
        }
        for extra in extras {
            result = result.field(&*extra.name, extra.schema.clone());
        }
        Ok(Self { position: image.index(), row, route, given, result: result.build()? })
    }
}
