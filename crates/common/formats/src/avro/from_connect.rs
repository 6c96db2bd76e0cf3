//! Derives an Avro schema from Connect's, as Confluent's `AvroData.fromConnectSchema` does.
//!
//! A string with the parameters of an enum becomes that enum again, as it does with the
//! converter's `enhanced.avro.schema.support`.

use super::names;
use super::wire::{Input, Result, deeper, put_decimal};
use crate::limits::SCHEMA_DEPTH_MAX;
use crate::{ErrorKind, FormatError, Logical, Schema, SchemaBuilder, Type, Value};
use headwater_schemas::json::{Json, write_string};
use headwater_schemas::limits::TEXT_BYTES_MAX;
use headwater_schemas::{Import, ParsedSchema, SchemaType};
use headwater_types::java::double_text;
use std::collections::BTreeMap;

pub(crate) fn schema_text(schema: &Schema) -> Result<(String, Vec<Import>)> {
    let mut writer = Writer::default();
    writer.optional(schema, 0)?;
    // The parser checks the names, and shortens them as Java does.
    let parsed = ParsedSchema::parse(SchemaType::Avro, &writer.out, &[])?;
    parsed.validate()?;
    Ok((parsed.canonical().to_owned(), Vec::new()))
}

#[derive(Default)]
struct Writer {
    out: String,
    /// The types in the text so far, by the name that they asked for. Types without a name of
    /// their own share one, and get their position as a suffix.
    defined: BTreeMap<String, Vec<Schema>>,
}

impl Writer {
    fn optional(&mut self, schema: &Schema, depth: usize) -> Result {
        if !schema.is_optional() && !is_union(schema) {
            return self.required(schema, depth);
        }
        // Before Avro 1.12 a default had to fit the first branch.
        let has_null_last = schema.is_optional() && schema.default_value().is_some();
        self.out.push_str(if schema.is_optional() && !has_null_last { "[\"null\"," } else { "[" });
        if is_union(schema) {
            for field in schema.fields() {
                self.required(&field.schema(), depth + 1)
                    .map_err(|it| it.in_field(field.name()))?;
                self.out.push(',');
            }
        } else {
            self.required(schema, depth)?;
            self.out.push(',');
        }
        self.out.push_str(if has_null_last { "\"null\"" } else { "" });
        self.close(']');
        Ok(())
    }

    fn required(&mut self, schema: &Schema, depth: usize) -> Result {
        if depth > SCHEMA_DEPTH_MAX {
            return Err(FormatError::too_deep(ErrorKind::Schema));
        }
        if self.out.len() > TEXT_BYTES_MAX {
            let reason = format!("the schema's text has more than {TEXT_BYTES_MAX} bytes");
            return Err(FormatError::schema(reason));
        }
        let (word, name) = match (schema.kind(), schema.parameter(names::ENUM), fixed_size(schema))
        {
            (Type::Struct, ..) => ("record", Some(schema.name().unwrap_or(names::UNNAMED))),
            (Type::String, Some(name), _) => ("enum", Some(name)),
            (Type::Bytes, _, Some(_)) => {
                let name = schema.name().filter(|_| schema.logical().is_none());
                ("fixed", Some(name.unwrap_or(names::UNNAMED)))
            }
            (Type::Int8 | Type::Int16 | Type::Int32, ..) => ("int", None),
            (Type::Int64, ..) => ("long", None),
            (Type::Float32, ..) => ("float", None),
            (Type::Float64, ..) => ("double", None),
            (Type::Map, ..) if !has_string_keys(schema) => ("array", None),
            (other, ..) => (other.as_str(), None),
        };
        if !self.open(word, name, schema)? {
            return Ok(());
        }
        match (word, schema.key_schema(), schema.value_schema()) {
            ("record", ..) => {
                self.text("doc", schema.parameter(names::RECORD_DOC));
                self.fields(schema, depth)?;
            }
            ("enum", ..) => self.symbols(schema, name.unwrap_or_default()),
            ("fixed", ..) => self.member("size", fixed_size(schema).map(number)),
            ("array", Some(key), Some(value)) => {
                let entry = SchemaBuilder::new(Type::Struct).field("key", key.into_owned());
                self.entry(
                    schema.name(),
                    &entry.field("value", value.into_owned()).build()?,
                    depth,
                )?;
            }
            (_, _, Some(inner)) => {
                self.out.push_str(if word == "map" { "\"values\":" } else { "\"items\":" });
                self.optional(&inner, depth + 1)?;
                self.out.push(',');
            }
            _ => {}
        }
        self.properties(schema)?;
        self.close('}');
        Ok(())
    }

    /// Starts a type. If the text already defines it, this writes its name and returns false.
    fn open(&mut self, word: &str, name: Option<&str>, schema: &Schema) -> Result<bool> {
        let Some(name) = name else {
            self.out.extend(["{\"type\":\"", word, "\","]);
            return Ok(true);
        };
        let namesakes = self.defined.entry(name.to_owned()).or_default();
        let known = namesakes.iter().position(|other| is_same_type(schema, other));
        let full = match known.unwrap_or(namesakes.len()) {
            0 => name.to_owned(),
            index if [names::UNNAMED, names::MAP_ENTRY].contains(&name) => {
                format!("{name}{}", index + 1)
            }
            _ => {
                return Err(FormatError::schema(format_args!(
                    "two different types are named `{name}`"
                )));
            }
        };
        if known.is_some() {
            write_string(&full, &mut self.out);
            return Ok(false);
        }
        namesakes.push(schema.clone());
        self.open(word, None, schema)?;
        self.text("name", Some(&full));
        self.text("namespace", Some(""));
        if word == "record" && name == names::MAP_ENTRY && full != name {
            self.text("connect.internal.type", Some("MapEntry"));
        }
        Ok(true)
    }

    /// Writes the items of the array that stands for a map whose keys are not strings.
    fn entry(&mut self, map_name: Option<&str>, entry: &Schema, depth: usize) -> Result {
        self.out.push_str("\"items\":");
        if self.open("record", map_name.or(Some(names::MAP_ENTRY)), entry)? {
            self.fields(entry, depth)?;
            self.text("connect.internal.type", map_name.map(|_| "MapEntry"));
            self.close('}');
        }
        self.out.push(',');
        Ok(())
    }

    fn fields(&mut self, record: &Schema, depth: usize) -> Result {
        let docs: BTreeMap<_, _> = with_prefix(record, names::FIELD_DOC).collect();
        self.out.push_str("\"fields\":[");
        for field in record.fields() {
            let (name, schema) = (field.name(), field.schema());
            self.out.push('{');
            self.text("name", Some(name));
            self.out.push_str("\"type\":");
            self.optional(&schema, depth + 1).map_err(|error| error.in_field(name))?;
            self.out.push(',');
            self.text("doc", docs.get(name).copied());
            let default = schema.default_value().or(schema.is_optional().then_some(&Value::Null));
            let default = default.map(|value| default_json(&schema, value, 0)).transpose();
            self.member("default", default.map_err(|error| error.in_field(name))?);
            self.close('}');
            self.out.push(',');
        }
        self.close(']');
        self.out.push(',');
        Ok(())
    }

    fn symbols(&mut self, schema: &Schema, name: &str) {
        let simple = name.rsplit('.').next().unwrap_or(name);
        self.text("doc", schema.parameter(&[names::ENUM_DOC, simple].concat()));
        self.member("symbols", Some(Json::Array(symbols(schema).map(string).collect())));
        self.text("default", schema.parameter(&[names::ENUM_DEFAULT, simple].concat()));
    }

    /// The order is that of Confluent's converter, because a registry finds a schema by its text.
    fn properties(&mut self, schema: &Schema) -> Result {
        if let Some(Logical::Decimal { scale }) = schema.logical() {
            let precision = schema.parameter(Logical::PRECISION).and_then(|text| text.parse().ok());
            self.member("scale", Some(number(scale)));
            self.member("precision", Some(number(precision.unwrap_or(names::USUAL_PRECISION))));
        }
        self.text("connect.doc", schema.doc());
        self.member("connect.version", schema.version().map(number));
        let is_plain_long = (schema.kind(), schema.logical()) == (Type::Int64, None);
        let time = schema.parameter(Logical::AVRO_TIME).filter(|_| is_plain_long);
        let parameters = schema.parameters().iter().filter(|(key, _)| {
            key != names::FIELD_DEFAULT && (time.is_none() || key != Logical::AVRO_TIME)
        });
        let parameters: Vec<_> =
            parameters.map(|(key, value)| (key.clone(), string(value))).collect();
        self.member(
            "connect.parameters",
            (!parameters.is_empty()).then_some(Json::Object(parameters)),
        );
        let default =
            schema.default_value().filter(|_| schema.parameter(names::FIELD_DEFAULT).is_none());
        self.member("connect.default", default.map(|it| default_json(schema, it, 0)).transpose()?);
        self.text("connect.name", schema.name());
        let is_narrow = matches!(schema.kind(), Type::Int8 | Type::Int16);
        self.text("connect.type", is_narrow.then_some(schema.kind().as_str()));
        self.text(
            "logicalType",
            schema
                .logical()
                .map(|logical| match logical {
                    Logical::Decimal { .. } => "decimal",
                    Logical::Date => "date",
                    Logical::Time => "time-millis",
                    Logical::Timestamp => "timestamp-millis",
                })
                .or(time),
        );
        for (key, value) in schema.parameters().iter().filter(|(key, _)| key.starts_with("avro")) {
            self.text(key, Some(value));
        }
        Ok(())
    }

    fn text(&mut self, key: &str, text: Option<&str>) {
        self.member(key, text.map(string));
    }

    /// Each member ends with a comma, and `close` takes back the last one.
    fn member(&mut self, key: &str, value: Option<Json>) {
        if let Some(value) = value {
            write_string(key, &mut self.out);
            self.out.extend([":", &value.to_string(), ","]);
        }
    }

    fn close(&mut self, bracket: char) {
        if self.out.ends_with(',') {
            self.out.pop();
        }
        self.out.push(bracket);
    }
}

/// Compares two uses of a named type. Each use may be optional or have a default of its own.
fn is_same_type(a: &Schema, b: &Schema) -> bool {
    let head = |schema: &Schema| {
        (schema.kind(), schema.logical(), fixed_size(schema), schema.fields().len())
    };
    let same_fields = || {
        a.fields().zip(b.fields()).all(|(a, b)| a.name() == b.name() && a.schema() == b.schema())
    };
    head(a) == head(b)
        && symbols(a).eq(symbols(b))
        && (a.shape_id() == b.shape_id() || same_fields())
}

/// A value as Avro spells a default.
fn default_json(schema: &Schema, value: &Value, depth: usize) -> Result<Json> {
    let part =
        |schema: &Schema, value| default_json(schema, value, deeper(depth, ErrorKind::Schema)?);
    let latin = |bytes: &[u8]| Json::String(bytes.iter().copied().map(char::from).collect());
    let float = |wide: f64| match wide.is_finite() {
        true => Json::Number(double_text(wide)),
        false => Json::String(double_text(wide)),
    };
    Ok(match (value, schema.key_schema(), schema.value_schema()) {
        (Value::Null, ..) => match schema.default_value().filter(|_| !schema.is_optional()) {
            Some(default) => part(schema, default)?,
            None => Json::Null,
        },
        (Value::Boolean(value), ..) => Json::Bool(*value),
        (Value::Date(count) | Value::Time(count), ..) => number(count),
        (Value::Timestamp(count), ..) => number(count),
        (Value::Float32(narrow), ..) => float(narrow.to_string().parse().unwrap_or(f64::NAN)),
        (Value::Float64(wide), ..) => float(*wide),
        (Value::String(text), ..) => string(text),
        (Value::Bytes(bytes), ..) => latin(bytes),
        (Value::Decimal(decimal), ..) => {
            let Some(Logical::Decimal { scale }) = schema.logical() else {
                return Err(FormatError::mismatch(schema, value));
            };
            let (size, mut bytes) = (fixed_size(schema), Vec::new());
            put_decimal(decimal, scale, size, &mut bytes)?;
            latin(Input::new(&bytes).bytes(size)?)
        }
        (Value::Array(items), _, Some(inner)) => {
            Json::Array(items.iter().map(|item| part(&inner, item)).collect::<Result<_>>()?)
        }
        (Value::Map(entries), _, Some(inner)) if has_string_keys(schema) => {
            let members = entries.iter().map(|(key, value)| {
                Ok((key.as_str().unwrap_or_default().to_owned(), part(&inner, value)?))
            });
            Json::Object(members.collect::<Result<_>>()?)
        }
        (Value::Map(entries), Some(keys), Some(inner)) => {
            let entries = entries.iter().map(|(key, value)| {
                let key = ("key".to_owned(), part(&keys, key)?);
                Ok(Json::Object(vec![key, ("value".to_owned(), part(&inner, value)?)]))
            });
            Json::Array(entries.collect::<Result<_>>()?)
        }
        (Value::Struct(values), ..) if is_union(schema) => {
            let set = schema.fields().zip(values).find(|(_, value)| !value.is_null());
            set.map_or(Ok(Json::Null), |(field, value)| part(&field.schema(), value))?
        }
        (Value::Struct(values), ..) => {
            let members = schema
                .fields()
                .zip(values)
                .map(|(field, value)| Ok((field.name().to_owned(), part(&field.schema(), value)?)));
            Json::Object(members.collect::<Result<_>>()?)
        }
        _ => number(value.as_i64().ok_or_else(|| FormatError::mismatch(schema, value))?),
    })
}

fn is_union(schema: &Schema) -> bool {
    schema.kind() == Type::Struct && schema.name() == Some(names::UNION)
}

fn has_string_keys(map: &Schema) -> bool {
    map.key_schema().is_some_and(|keys| keys.kind() == Type::String && !keys.is_optional())
}

fn fixed_size(schema: &Schema) -> Option<usize> {
    schema.parameter(names::FIXED_SIZE)?.parse().ok()
}

fn symbols(schema: &Schema) -> impl Iterator<Item = &str> {
    with_prefix(schema, names::ENUM)
        .filter(|(rest, _)| rest.starts_with('.'))
        .map(|(_, symbol)| symbol)
}

/// The parameters whose names start with `prefix`, each with the rest of its name.
fn with_prefix<'a>(
    schema: &'a Schema,
    prefix: &'a str,
) -> impl Iterator<Item = (&'a str, &'a str)> {
    let parameters = schema.parameters().iter();
    parameters.filter_map(move |(key, value)| Some((key.strip_prefix(prefix)?, value.as_str())))
}

fn string(text: &str) -> Json {
    Json::String(text.to_owned())
}

fn number(number: impl ToString) -> Json {
    Json::Number(number.to_string())
}
