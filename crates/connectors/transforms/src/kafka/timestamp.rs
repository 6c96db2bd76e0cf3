//! `TimestampConverter`, which converts between the forms of a point in time.

use super::FLAT_NAMES;
use crate::cache::Plans;
use crate::data::{Row, Side, entries, entry, like, put};
use crate::error::{Result, failure};
use crate::java::date_format::{DAY_MS, DateFormat};
use crate::plugin::{Built, Transform, WITH_DEFAULTS};
use headwater_connector::formats::time::{MILLISECOND_NANOS, in_unit};
use headwater_connector::formats::{Schema, SchemaBuilder, Type, Value};
use headwater_connector::{ByteString, Data, Finding, Record, Setting, Settings, Syntax};

const FIELD: Setting =
    Setting::text("field", "The field to convert. Without it, the whole value.").of(Syntax::Name);
const TARGET: Setting = Setting::text("target.type", "The new form.")
    .one_of(&["string", "unix", "Date", "Time", "Timestamp"])
    .required();
const FORMAT: Setting = Setting::text("format", "A pattern of SimpleDateFormat, to read or write.");
const PRECISION: Setting = Setting::text(
    "unix.precision",
    "The unit of a number. Without the setting, the unit that a field's schema names counts first.",
)
.one_of(&["seconds", "milliseconds", "microseconds", "nanoseconds"])
.or("milliseconds");
pub(crate) const SETTINGS: &[Setting] =
    &[FIELD, TARGET, FORMAT, PRECISION, WITH_DEFAULTS, FLAT_NAMES];

#[derive(Clone, Copy, PartialEq, Eq)]
enum Target {
    String,
    Unix,
    Date,
    Time,
    Timestamp,
}

struct TimestampConverter {
    side: Side,
    field: Option<ByteString>,
    with_defaults: bool,
    conversion: Conversion,
    schemas: Plans<Schema>,
    plans: Plans<Plan>,
}

struct Plan {
    row: Row,
    /// The field's position and its own schema.
    field: Option<(usize, Schema)>,
    new: Schema,
}

struct Conversion {
    target: Target,
    format: Option<DateFormat>,
    /// The reason for which the format cannot read a string.
    unreadable: Option<String>,
    /// A number of the setting's unit is `.0 / .1` milliseconds.
    unit: (i64, i64),
    /// A number has the unit that its schema names, such as Debezium's `MicroTimestamp`.
    follows_schema: bool,
}

pub(crate) fn build(settings: &Settings, side: Side) -> Built {
    let refuse = |reason: String| Finding::new(FORMAT.name, reason);
    let target = match settings.text(TARGET) {
        "string" => Target::String,
        "unix" => Target::Unix,
        "Date" => Target::Date,
        "Time" => Target::Time,
        _ => Target::Timestamp,
    };
    let format = settings.get(FORMAT).map(DateFormat::new).transpose().map_err(refuse)?;
    let unreadable = format.as_ref().and_then(|format| format.check_readable().err());
    match (target, &format, &unreadable) {
        (Target::String, None, _) => {
            return Err(refuse("the target string requires it".to_owned()));
        }
        (Target::String, ..) | (.., None) => {}
        (.., Some(reason)) => return Err(refuse(reason.clone())),
    }
    let unit = match settings.text(PRECISION) {
        "seconds" => (1000, 1),
        "microseconds" => (1, 1000),
        "nanoseconds" => (1, 1_000_000),
        _ => (1, 1),
    };
    let follows_schema = !settings.given().contains_key(PRECISION.name) && target != Target::Unix;
    Ok(Box::new(TimestampConverter {
        side,
        field: settings.get(FIELD).map(ByteString::from),
        with_defaults: settings.flag(WITH_DEFAULTS),
        conversion: Conversion { target, format, unreadable, unit, follows_schema },
        schemas: Plans::default(),
        plans: Plans::default(),
    }))
}

impl Transform for TimestampConverter {
    fn apply(&mut self, record: &mut Record) -> Result<bool> {
        let Data { schema, value, .. } = self.side.of(record);
        let conversion = &self.conversion;
        match (schema, &self.field) {
            (None, Some(name)) if !value.is_null() => {
                let entries = entries(value)?;
                let new =
                    conversion.apply(None, entry(entries, name)).map_err(|it| it.in_field(name))?;
                put(entries, name, new);
            }
            (None, _) => *value = conversion.apply(None, value)?,
            (Some(schema), None) => {
                *value = conversion.apply(Some(schema), value)?;
                *schema = self.schemas.get(schema, || conversion.schema(schema))?.clone();
            }
            (Some(schema), Some(name)) => {
                let Plan { row, field, new } = self.plans.get(schema, || {
                    let mut new = like(schema, Type::Struct).set_optional(schema.is_optional());
                    for field in schema.fields() {
                        let mut own = field.schema().into_owned();
                        if *field.name() == **name {
                            own = conversion.schema(&own)?;
                        }
                        new = new.field(field.name(), own);
                    }
                    let field = schema.field(name).map(|it| (it.index(), it.schema().into_owned()));
                    Ok(Plan {
                        row: Row::new(schema, self.with_defaults)?,
                        field,
                        new: new.build()?,
                    })
                })?;
                if !value.is_null() {
                    let values = row.open(value)?;
                    if let Some((index, own)) = field.as_ref()
                        && let Some(value) = values.get_mut(*index)
                    {
                        *value =
                            conversion.apply(Some(own), value).map_err(|it| it.in_field(name))?;
                    }
                }
                *schema = new.clone();
            }
        }
        Ok(true)
    }
}

impl Conversion {
    fn schema(&self, old: &Schema) -> Result<Schema> {
        let new = match self.target {
            Target::String => SchemaBuilder::new(Type::String),
            Target::Unix => SchemaBuilder::new(Type::Int64),
            Target::Date => SchemaBuilder::date(),
            Target::Time => SchemaBuilder::time(),
            Target::Timestamp => SchemaBuilder::timestamp(),
        };
        Ok(new.set_optional(old.is_optional()).build()?)
    }

    fn apply(&self, schema: Option<&Schema>, value: &Value) -> Result<Value> {
        let format = || self.format.as_ref().ok_or_else(|| failure!("a string needs `format`"));
        let millis = match (value, &self.unreadable) {
            (Value::Null, _) => return Ok(Value::Null),
            (Value::Int64(number), _) if self.follows_schema => {
                let millis = in_unit(schema, *number, MILLISECOND_NANOS);
                millis.ok_or_else(|| failure!("the time is out of range"))?
            }
            (Value::Int64(number), _) => number.saturating_mul(self.unit.0) / self.unit.1,
            (Value::Date(days), _) => i64::from(*days) * DAY_MS,
            (Value::Time(millis), _) => (*millis).into(),
            (Value::Timestamp(millis), _) => *millis,
            (Value::String(_), Some(reason)) => return Err(failure!("{reason}")),
            (Value::String(text), None) => {
                format()?.parse(text).ok_or_else(|| failure!("the text does not fit `format`"))?
            }
            _ => return Err(failure!("{} is not a point in time", value.type_name())),
        };
        Ok(match self.target {
            Target::String => format()?.format(millis).into(),
            Target::Unix => Value::Int64(millis.saturating_mul(self.unit.1) / self.unit.0),
            Target::Date => {
                let days = i32::try_from(millis.div_euclid(DAY_MS));
                Value::Date(days.map_err(|_| failure!("the date is out of range"))?)
            }
            Target::Time => Value::Time(millis.rem_euclid(DAY_MS) as i32),
            Target::Timestamp => Value::Timestamp(millis),
        })
    }
}
