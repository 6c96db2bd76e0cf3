//! `Cast`, which changes the type of a value or of its fields.

use super::FLAT_NAMES;
use crate::cache::Plans;
use crate::data::{Row, Side, entries, entry, like, put};
use crate::error::{Result, failure};
use crate::java::date_format::{DAY_MS, DateFormat};
use crate::java::number::{self, Printer};
use crate::plugin::{Built, Transform, WITH_DEFAULTS, names};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use headwater_connector::formats::{Schema, SchemaBuilder, Type, Value};
use headwater_connector::{ByteString, Data, Finding, Kind, Record, Setting, Settings, Syntax};
use std::collections::BTreeMap;

const SPEC: Setting =
    Setting::new("spec", Kind::List, "Pairs of field:type, or one type for the whole value.")
        .required()
        .of(Syntax::Name);
pub(crate) const SETTINGS: &[Setting] = &[SPEC, WITH_DEFAULTS, FLAT_NAMES];

const TARGETS: [Type; 8] = [
    Type::Int8,
    Type::Int16,
    Type::Int32,
    Type::Int64,
    Type::Float32,
    Type::Float64,
    Type::Boolean,
    Type::String,
];

struct Cast {
    side: Side,
    whole: Option<Type>,
    fields: BTreeMap<ByteString, Type>,
    with_defaults: bool,
    caster: Caster,
    schemas: Plans<Schema>,
    plans: Plans<Plan>,
}

struct Plan {
    row: Row,
    casts: Vec<(usize, ByteString, Type)>,
    schema: Schema,
}

pub(crate) fn build(settings: &Settings, side: Side) -> Built {
    let refuse = |message: String| Finding::new(SPEC.name, message);
    let target = |name: &str| {
        let found = TARGETS.into_iter().find(|it| it.as_str().eq_ignore_ascii_case(name.trim()));
        let all = || TARGETS.map(Type::as_str).join(", ");
        found.ok_or_else(|| refuse(format!("'{name}' is not one of {}", all())))
    };
    let (items, mut whole, mut fields) = (names(settings, SPEC)?, None, BTreeMap::new());
    for item in &items {
        match item.split_once(':') {
            Some((name, kind)) => _ = fields.insert(name.trim().into(), target(kind)?),
            None if items.len() == 1 => whole = Some(target(item)?),
            None => return Err(refuse("a type for the whole value must stand alone".to_owned())),
        }
    }
    let format = |pattern| DateFormat::new(pattern).map_err(refuse);
    let caster = Caster {
        numbers: Printer::default(),
        time: format("HH:mm:ss.SSS'Z'")?,
        date: format("yyyy-MM-dd")?,
        timestamp: format("yyyy-MM-dd'T'HH:mm:ss.SSS'Z'")?,
    };
    let with_defaults = settings.flag(WITH_DEFAULTS);
    let (schemas, plans) = Default::default();
    Ok(Box::new(Cast { side, whole, fields, with_defaults, caster, schemas, plans }))
}

impl Transform for Cast {
    fn apply(&mut self, record: &mut Record) -> Result<bool> {
        let Data { schema, value, .. } = self.side.of(record);
        let caster = &self.caster;
        match (schema, self.whole) {
            _ if value.is_null() => {}
            (None, Some(target)) => *value = caster.cast(value, target)?,
            (None, None) => {
                let entries = entries(value)?;
                for (name, target) in &self.fields {
                    let new = caster.cast(entry(entries, name), *target);
                    put(entries, name, new.map_err(|it| it.in_field(name))?);
                }
            }
            (Some(schema), Some(target)) => {
                *value = caster.cast(value, target)?;
                let make = || match schema.logical() {
                    // The name would tell a converter that the value is still a date or a decimal.
                    Some(_) => caster.schema(schema, SchemaBuilder::new(target), target),
                    None => caster.schema(schema, like(schema, target), target),
                };
                *schema = self.schemas.get(schema, make)?.clone();
            }
            (Some(schema), None) => {
                let make = || Plan::new(schema, &self.fields, self.with_defaults, caster);
                let plan = self.plans.get(schema, make)?;
                let values = plan.row.open(value)?;
                for (index, name, target) in &plan.casts {
                    if let Some(value) = values.get_mut(*index) {
                        *value = caster.cast(value, *target).map_err(|it| it.in_field(name))?;
                    }
                }
                *schema = plan.schema.clone();
            }
        }
        Ok(true)
    }
}

impl Plan {
    fn new(
        schema: &Schema,
        targets: &BTreeMap<ByteString, Type>,
        with_defaults: bool,
        caster: &Caster,
    ) -> Result<Self> {
        let (row, mut casts) = (Row::new(schema, with_defaults)?, Vec::new());
        let mut builder = like(schema, Type::Struct).set_optional(schema.is_optional());
        for field in schema.fields() {
            let mut new = field.schema().into_owned();
            if let Some((name, target)) = targets.get_key_value(field.name()) {
                let cast = caster.schema(&new, SchemaBuilder::new(*target), *target);
                new = cast.map_err(|it| it.in_field(name))?;
                casts.push((field.index(), name.clone(), *target));
            }
            builder = builder.field(field.name(), new);
        }
        Ok(Self { row, casts, schema: builder.build()? })
    }
}

struct Caster {
    numbers: Printer,
    time: DateFormat,
    date: DateFormat,
    timestamp: DateFormat,
}

impl Caster {
    fn schema(&self, old: &Schema, new: SchemaBuilder, target: Type) -> Result<Schema> {
        let default = self.cast(old.default_value().unwrap_or(&Value::Null), target)?;
        Ok(new.set_optional(old.is_optional()).default_value(default).build()?)
    }

    fn cast(&self, value: &Value, target: Type) -> Result<Value> {
        let refuse = || failure!("{} cannot become {target}", value.type_name());
        Ok(match (value, target) {
            (Value::Null, _) | (Value::String(_), Type::String) => value.clone(),
            (Value::Array(_) | Value::Map(_) | Value::Struct(_), _) => return Err(refuse()),
            (Value::String(text), Type::Boolean) => text.eq_ignore_ascii_case("true").into(),
            (Value::String(text), _) => number::parse(text, target)?,
            (Value::Bytes(bytes), Type::String) => STANDARD.encode(bytes).into(),
            (Value::Date(days), Type::String) => self.date.format(i64::from(*days) * DAY_MS).into(),
            (Value::Time(millis), Type::String) => self.time.format((*millis).into()).into(),
            // Java prints only the date of a timestamp at midnight.
            (Value::Timestamp(millis), Type::String) => {
                let format = if millis % DAY_MS == 0 { &self.date } else { &self.timestamp };
                format.format(*millis).into()
            }
            (_, Type::String) => self.numbers.print(value)?,
            (Value::Boolean(flag), _) => from_integer((*flag).into(), target),
            (Value::Date(number) | Value::Time(number), _) => {
                from_integer((*number).into(), target)
            }
            (Value::Timestamp(number), _) => from_integer(*number, target),
            (Value::Float32(number), _) => from_float((*number).into(), target),
            (Value::Float64(number), _) => from_float(*number, target),
            (Value::Decimal(number), Type::Float32 | Type::Float64) => {
                number::parse(&number.to_string(), target)?
            }
            (Value::Decimal(number), _) => from_integer(low_bits(&number.to_string()), target),
            _ => from_integer(value.as_i64().ok_or_else(refuse)?, target),
        })
    }
}

/// The lowest 64 bits of a decimal's whole part.
fn low_bits(decimal: &str) -> i64 {
    let digits = decimal.trim_start_matches('-').bytes().take_while(u8::is_ascii_digit);
    let bits = digits.fold(0_i64, |sum, it| sum.wrapping_mul(10).wrapping_add((it - b'0').into()));
    if decimal.starts_with('-') { bits.wrapping_neg() } else { bits }
}

/// A narrower integer keeps the low bits, as in Java.
fn from_integer(number: i64, target: Type) -> Value {
    match target {
        Type::Int8 => Value::Int8(number as i8),
        Type::Int16 => Value::Int16(number as i16),
        Type::Int32 => Value::Int32(number as i32),
        Type::Float32 => Value::Float32(number as f32),
        Type::Float64 => Value::Float64(number as f64),
        Type::Boolean => Value::Boolean(number != 0),
        _ => Value::Int64(number),
    }
}

fn from_float(number: f64, target: Type) -> Value {
    match target {
        Type::Float32 => Value::Float32(number as f32),
        Type::Float64 => Value::Float64(number),
        Type::Int64 | Type::Boolean => from_integer(number as i64, target),
        _ => from_integer((number as i32).into(), target),
    }
}
