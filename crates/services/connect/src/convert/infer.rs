//! Finds the type of a header's text, as Connect's `Values.parseString` does.
//!
//! Java drops the rest of a text after a number or a list, and rounds a fraction to 32 bits. Here
//! such a text stays a text, and such a fraction gets a wider type.

use super::text::DAY_MS;
use bytestring::ByteString;
use headwater_connector::Data;
use headwater_formats::{Decimal, Schema, SchemaBuilder, Type, Value};
use std::collections::BTreeMap;

/// Arrays and maps that nest deeper stay a text.
const DEPTH_MAX: usize = 32;
/// A longer header stays a text, because its values would take many times its size.
const TEXT_BYTES_MAX: usize = 64 << 10;
/// A longer number stays a text.
const NUMBER_BYTES_MAX: usize = 400;
/// The types of numbers, from the narrowest.
const NUMBERS: [Type; 6] =
    [Type::Int8, Type::Int16, Type::Int32, Type::Int64, Type::Float32, Type::Float64];

/// It keeps the schemas of the primitive types.
#[derive(Default)]
pub(super) struct Inference(BTreeMap<Type, Option<Schema>>);

impl Inference {
    pub(super) fn read(&mut self, text: ByteString) -> Data {
        let mut rest = &*text;
        let found = (text.len() <= TEXT_BYTES_MAX).then(|| self.value(&mut rest, 0)).flatten();
        let found = found.filter(|_| rest.trim_ascii().is_empty());
        found.unwrap_or_else(|| self.primitive(Type::String, text))
    }

    fn primitive(&mut self, kind: Type, value: impl Into<Value>) -> Data {
        let schema = self.0.entry(kind).or_insert_with(|| SchemaBuilder::new(kind).build().ok());
        data(schema.clone(), value.into())
    }

    fn value(&mut self, rest: &mut &str, depth: usize) -> Option<Data> {
        if depth > DEPTH_MAX {
            return None;
        } else if depth > 0 && take(rest, '"') {
            let text = quoted(rest)?;
            return moment(&text).or_else(|| Some(self.primitive(Type::String, text)));
        } else if take(rest, '[') {
            return self.array(rest, depth + 1);
        } else if take(rest, '{') {
            return self.map(rest, depth + 1);
        }
        let text = rest.trim_ascii_start();
        // A time holds colons, so it is taken by its length.
        for length in [24, 13, 10] {
            if let Some((head, after)) = text.split_at_checked(length)
                && let Some(moment) = moment(head)
            {
                *rest = after;
                return Some(moment);
            }
        }
        let token;
        (token, *rest) = text.split_at(text.find([',', ':', ']', '}']).unwrap_or(text.len()));
        match token.trim_ascii_end() {
            "null" => Some(Data::NULL),
            word @ ("true" | "false") => Some(self.primitive(Type::Boolean, word == "true")),
            token => self.number(token),
        }
    }

    fn number(&mut self, token: &str) -> Option<Data> {
        let starts_well = token.starts_with(|it: char| it.is_ascii_digit() || "+-".contains(it));
        if !starts_well || token.len() > NUMBER_BYTES_MAX {
            return None;
        }
        if let Ok(whole) = token.parse() {
            return self.whole(whole);
        }
        let decimal: Decimal = token.parse().ok()?;
        if decimal.scale().unsigned_abs() as usize > NUMBER_BYTES_MAX {
            return None;
        }
        let whole = decimal.rescale(0).ok().and_then(|it| i64::try_from(it.unscaled()?).ok());
        if let Some(whole) = whole {
            return self.whole(whole);
        }
        let keeps = |printed: String| {
            let back = printed.parse::<Decimal>().and_then(|it| it.rescale(decimal.scale()));
            decimal.scale() != 0 && back.is_ok_and(|back| back == decimal)
        };
        let (narrow, wide) = (token.parse::<f32>().ok()?, token.parse::<f64>().ok()?);
        Some(if keeps(format!("{narrow:e}")) {
            self.primitive(Type::Float32, narrow)
        } else if keeps(format!("{wide:e}")) {
            self.primitive(Type::Float64, wide)
        } else {
            Data::new(SchemaBuilder::decimal(decimal.scale()).build().ok()?, decimal)
        })
    }

    fn whole(&mut self, number: i64) -> Option<Data> {
        let (kind, value) = NUMBERS.into_iter().find_map(|it| Some((it, whole_as(it, number)?)))?;
        Some(self.primitive(kind, value))
    }

    fn array(&mut self, rest: &mut &str, depth: usize) -> Option<Data> {
        let mut items = Vec::new();
        while !take(rest, ']') {
            (items.is_empty() || take(rest, ',')).then_some(())?;
            items.push(self.value(rest, depth)?);
        }
        let (schema, items) = common(items);
        Some(data(schema.and_then(|it| SchemaBuilder::array(it).build().ok()), Value::Array(items)))
    }

    fn map(&mut self, rest: &mut &str, depth: usize) -> Option<Data> {
        let (mut keys, mut values) = (Vec::new(), Vec::new());
        while !take(rest, '}') {
            (keys.is_empty() || take(rest, ',')).then_some(())?;
            keys.push(self.value(rest, depth).filter(|key| !key.value.is_null())?);
            take(rest, ':').then_some(())?;
            values.push(self.value(rest, depth)?);
        }
        let ((key_schema, keys), (value_schema, values)) = (common(keys), common(values));
        let schemas = key_schema.zip(value_schema);
        let schema =
            schemas.and_then(|(keys, values)| SchemaBuilder::map(keys, values).build().ok());
        Some(data(schema, Value::Map(keys.into_iter().zip(values).collect())))
    }
}

fn data(schema: Option<Schema>, value: Value) -> Data {
    let mut data = Data::schemaless(value);
    data.schema = schema;
    data
}

/// Passes over `sign` if it comes next.
fn take(rest: &mut &str, sign: char) -> bool {
    rest.trim_ascii_start().strip_prefix(sign).map(|after| *rest = after).is_some()
}

/// Reads up to the closing quote. A backslash before anything but a quote or a backslash stays.
fn quoted(rest: &mut &str) -> Option<String> {
    let (mut text, mut characters) = (String::new(), rest.chars());
    loop {
        match characters.next()? {
            '"' => break,
            '\\' if characters.as_str().starts_with(['"', '\\']) => text.push(characters.next()?),
            other => text.push(other),
        }
    }
    *rest = characters.as_str();
    Some(text)
}

fn moment(text: &str) -> Option<Data> {
    let has_form = |form: &str| {
        let fits = |(byte, wanted): (u8, u8)| match wanted {
            b'0' => byte.is_ascii_digit(),
            _ => byte == wanted,
        };
        text.len() == form.len() && text.bytes().zip(form.bytes()).all(fits)
    };
    let ms = |text: String| Some(text.parse::<jiff::Timestamp>().ok()?.as_millisecond());
    let (schema, value) = if has_form("0000-00-00") {
        let days = ms(format!("{text}T00:00:00Z"))? / DAY_MS;
        (SchemaBuilder::date(), Value::Date(days.try_into().ok()?))
    } else if has_form("00:00:00.000Z") {
        (SchemaBuilder::time(), Value::Time(ms(format!("1970-01-01T{text}"))?.try_into().ok()?))
    } else if has_form("0000-00-00T00:00:00.000Z") {
        (SchemaBuilder::timestamp(), Value::Timestamp(ms(text.to_owned())?))
    } else {
        return None;
    };
    Some(Data::new(schema.build().ok()?, value))
}

/// A whole number in the type `kind`, if that type holds it exactly.
pub(super) fn whole_as(kind: Type, number: i64) -> Option<Value> {
    match kind {
        Type::Int8 => i8::try_from(number).ok().map(Value::from),
        Type::Int16 => i16::try_from(number).ok().map(Value::from),
        Type::Int32 => i32::try_from(number).ok().map(Value::from),
        Type::Int64 => Some(number.into()),
        Type::Float32 if number.unsigned_abs() <= 1 << 24 => Some((number as f32).into()),
        Type::Float64 if number.unsigned_abs() <= 1 << 53 => Some((number as f64).into()),
        _ => None,
    }
}

/// The schema that all items have, after numbers are widened to one type.
fn common(items: Vec<Data>) -> (Option<Schema>, Vec<Value>) {
    let rank = |schema: &Schema| {
        NUMBERS.iter().position(|it| *it == schema.kind()).filter(|_| schema.logical().is_none())
    };
    let schemas = items.iter().filter_map(|item| item.schema.as_ref());
    let aligned = schemas.max_by_key(|it| rank(it)).and_then(|widest| {
        let align = |item: &Data| match (&item.schema, &item.value) {
            (_, Value::Null) => Some(Value::Null),
            (Some(schema), value) if schema == widest => Some(value.clone()),
            (_, Value::Float32(narrow)) if widest.kind() == Type::Float64 => {
                narrow.to_string().parse().ok().map(Value::Float64)
            }
            (_, value) => rank(widest).and(whole_as(widest.kind(), value.as_i64()?)),
        };
        let values: Vec<_> = items.iter().map(align).collect::<Option<_>>()?;
        let schema = widest.to_builder().set_optional(values.iter().any(Value::is_null));
        Some((schema.build().ok(), values))
    });
    aligned.unwrap_or_else(|| (None, items.into_iter().map(|item| item.value).collect()))
}
