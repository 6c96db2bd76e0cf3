//! `MaskField`, which overwrites fields.

use super::{FLAT_NAMES, misspelt};
use crate::cache::Plans;
use crate::data::{Row, Side, entries, entry, put};
use crate::error::{Result, failure};
use crate::java::number;
use crate::plugin::{Built, Transform, WITH_DEFAULTS, names};
use headwater_connector::formats::{Decimal, Type, Value};
use headwater_connector::{ByteString, Data, Kind, Record, Setting, Settings, Syntax};

const FIELDS: Setting =
    Setting::new("fields", Kind::List, "The fields to mask.").required().of(Syntax::Name);
const REPLACEMENT: Setting =
    Setting::text("replacement", "The new number or text. Without it, fields get zero or empty.")
        .of(Syntax::Literal);
pub(crate) const SETTINGS: &[Setting] = &[FIELDS, REPLACEMENT, WITH_DEFAULTS, FLAT_NAMES];

struct MaskField {
    side: Side,
    fields: Vec<ByteString>,
    replacement: Option<ByteString>,
    with_defaults: bool,
    plans: Plans<(Row, Vec<(usize, ByteString)>)>,
}

pub(crate) fn build(settings: &Settings, side: Side) -> Built {
    Ok(Box::new(MaskField {
        side,
        fields: names(settings, FIELDS)?,
        replacement: settings.get(REPLACEMENT).map(ByteString::from),
        with_defaults: settings.flag(WITH_DEFAULTS),
        plans: Plans::default(),
    }))
}

impl Transform for MaskField {
    fn apply(&mut self, record: &mut Record) -> Result<bool> {
        let Data { schema, value, .. } = self.side.of(record);
        let mask = |value: &Value, name: &str| {
            masked(value, self.replacement.as_ref()).map_err(|it| it.in_field(name))
        };
        let hidden = self.fields.iter().map(|name| &**name);
        match schema {
            _ if value.is_null() => {}
            None => {
                let entries = entries(value)?;
                misspelt::check(hidden, entries.iter().filter_map(|(key, _)| key.as_str()))?;
                for name in &self.fields {
                    let new = mask(entry(entries, name), name)?;
                    put(entries, name, new);
                }
            }
            Some(schema) => {
                let (row, fields) = self.plans.get(schema, || {
                    let names = Vec::from_iter(schema.fields().map(|field| field.name()));
                    misspelt::check(hidden, names.into_iter())?;
                    let find =
                        |name: &ByteString| Some((schema.field(name)?.index(), name.clone()));
                    let fields = self.fields.iter().filter_map(find).collect();
                    Ok((Row::new(schema, self.with_defaults)?, fields))
                })?;
                let values = row.open(value)?;
                for (index, name) in fields {
                    if let Some(value) = values.get_mut(*index) {
                        *value = mask(value, name)?;
                    }
                }
            }
        }
        Ok(true)
    }
}

fn masked(value: &Value, replacement: Option<&ByteString>) -> Result<Value> {
    let digits = replacement.map_or("0", |text| &**text);
    Ok(match (value, replacement) {
        (Value::Null, _) => Value::Null,
        (Value::String(_), _) => replacement.cloned().unwrap_or_default().into(),
        (Value::Int8(_), _) => number::parse(digits, Type::Int8)?,
        (Value::Int16(_), _) => number::parse(digits, Type::Int16)?,
        (Value::Int32(_), _) => number::parse(digits, Type::Int32)?,
        (Value::Int64(_), _) => number::parse(digits, Type::Int64)?,
        (Value::Float32(_), _) => number::parse(digits, Type::Float32)?,
        (Value::Float64(_), _) => number::parse(digits, Type::Float64)?,
        (Value::Decimal(_), _) => digits.parse::<Decimal>()?.into(),
        (Value::Boolean(_), None) => Value::Boolean(false),
        (Value::Date(_), None) => Value::Date(0),
        (Value::Time(_), None) => Value::Time(0),
        (Value::Timestamp(_), None) => Value::Timestamp(0),
        (Value::Array(_), None) => Value::Array(Vec::new()),
        (Value::Map(_), None) => Value::Map(Vec::new()),
        (_, None) => return Err(failure!("{} cannot be masked", value.type_name())),
        (_, Some(_)) => return Err(failure!("{} cannot take a replacement", value.type_name())),
    })
}
