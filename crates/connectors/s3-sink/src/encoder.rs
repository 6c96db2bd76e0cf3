//! Turns a record into one row of a file. A record that cannot be written fails here, before any file has a part of it.

use crate::clock::DAY_MS;
use crate::columns::Columns;
use crate::config::{Format, Output, Part};
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use headwater_connector::{Data, Header, Origin, Record};
use headwater_formats::json::JsonCodec;
use headwater_formats::{Codec, FormatError, Schema, SchemaBuilder, Type, Value, schema_text};
use headwater_schemas::{ParsedSchema, SchemaType};
use std::borrow::Cow;
use std::sync::atomic::{AtomicU64, Ordering};

/// The bytes of a row or of many rows. Parquet has a run for each column, and the other formats have one.
pub(crate) type Rows = Vec<Vec<u8>>;

/// Writes the records of one output that have the same schemas.
pub(crate) struct Encoder {
    /// No other encoder has it.
    pub id: u64,
    key: Option<Schema>,
    value: Option<Schema>,
    pub kind: Kind,
}

pub(crate) enum Kind {
    Plain,
    Json { key: Box<JsonCodec>, value: Box<JsonCodec> },
    Avro { text: String, codec: Box<Codec>, is_wrapped: bool },
    Parquet { schema: Schema, columns: Columns, is_wrapped: bool },
}

impl Encoder {
    pub fn new(output: &Output, record: &Record) -> Result<Self, FormatError> {
        static COUNT: AtomicU64 = AtomicU64::new(0);
        let used = |part, data: &Data| data.schema.clone().filter(|_| output.parts.contains(&part));
        let (key, value) = (used(Part::Key, &record.key), used(Part::Value, &record.value));
        let kind = match output.format {
            Format::Bytes | Format::Csv { .. } => Kind::Plain,
            Format::Json => {
                let codec = |schema: &Option<_>| Box::new(json_codec(schema.as_ref(), output));
                Kind::Json { key: codec(&key), value: codec(&value) }
            }
            Format::Avro(_) => {
                let (schema, is_wrapped) = row_schema(output, record)?;
                let text = schema_text(&schema, SchemaType::Avro)?.0;
                let codec = Codec::new(&ParsedSchema::parse(SchemaType::Avro, &text, &[])?)?;
                Kind::Avro { text, codec: Box::new(codec), is_wrapped }
            }
            Format::Parquet(_) => {
                let (schema, is_wrapped) = row_schema(output, record)?;
                Kind::Parquet { columns: Columns::new(&schema)?, schema, is_wrapped }
            }
        };
        Ok(Self { id: COUNT.fetch_add(1, Ordering::Relaxed), key, value, kind })
    }

    /// Whether the record has the encoder's schemas. A null without a schema fits all.
    pub fn fits(&self, output: &Output, record: &Record) -> bool {
        let fits = |part, schema: &Option<Schema>, data: &Data| {
            !output.parts.contains(&part) || *schema == data.schema || *data == Data::NULL
        };
        matches!(self.kind, Kind::Plain)
            || (fits(Part::Key, &self.key, &record.key)
                && fits(Part::Value, &self.value, &record.value))
    }

    /// Replaces the content of `row`.
    pub fn encode(
        &self,
        output: &Output,
        (record, origin): (&Record, &Origin),
        row: &mut Rows,
    ) -> Result<(), FormatError> {
        let count =
            if let Kind::Parquet { columns, .. } = &self.kind { columns.count() } else { 1 };
        row.resize_with(count, Vec::new);
        row.iter_mut().for_each(Vec::clear);
        let Some(out) = row.first_mut() else { return Ok(()) };
        match &self.kind {
            Kind::Plain => plain(output, record, origin, out),
            Kind::Json { key, value } => json(output, (key, value), record, origin, out),
            Kind::Avro { codec, is_wrapped, .. } => {
                codec.encode(&*row_value(output, *is_wrapped, record, origin)?, out)
            }
            Kind::Parquet { schema, columns, is_wrapped } => {
                let value = row_value(output, *is_wrapped, record, origin)?;
                schema.check(&value)?;
                columns.append(&value, row)
            }
        }
    }
}

fn json_codec(schema: Option<&Schema>, output: &Output) -> JsonCodec {
    schema.map_or_else(JsonCodec::schemaless, |it| JsonCodec::new(it, output.json))
}

fn json(
    output: &Output,
    (key, value): (&JsonCodec, &JsonCodec),
    record: &Record,
    origin: &Origin,
    out: &mut Vec<u8>,
) -> Result<(), FormatError> {
    let put = |codec: &JsonCodec, value: &Value, out: &mut Vec<u8>| {
        if value.is_null() {
            out.extend(b"null");
            return Ok(());
        }
        codec.encode(value, out)
    };
    for (index, part) in output.parts.iter().enumerate() {
        if output.has_envelope {
            for text in [if index == 0 { "{\"" } else { ",\"" }, part.name(), "\":"] {
                out.extend(text.as_bytes());
            }
        }
        match part {
            Part::Key => put(key, &record.key.value, out)?,
            Part::Value => put(value, &record.value.value, out)?,
            Part::Offset => out.extend(origin.offset.to_string().as_bytes()),
            Part::Timestamp => {
                let time =
                    record.timestamp.and_then(|it| jiff::Timestamp::from_millisecond(it).ok());
                let text = time.map(|it| match it.subsec_millisecond() {
                    0 => format!("\"{it}\""),
                    _ => format!("\"{it:.3}\""),
                });
                out.extend(text.as_deref().unwrap_or("null").as_bytes());
            }
            Part::Headers => {
                out.push(b'[');
                for (index, Header { name, data, .. }) in record.headers.iter().enumerate() {
                    out.extend(if index == 0 { "{\"key\":" } else { ",{\"key\":" }.as_bytes());
                    serde_json::to_writer(&mut *out, &**name).map_err(FormatError::value)?;
                    out.extend(b",\"value\":");
                    // Aiven's headers keep their types, where JSON has them.
                    let is_logical = data.schema.as_ref().is_some_and(|it| it.logical().is_some());
                    match output.is_aivens && !is_logical {
                        true => put(&json_codec(data.schema.as_ref(), output), &data.value, out)?,
                        false => put(&JsonCodec::schemaless(), &header_text(data, output)?, out)?,
                    }
                    out.push(b'}');
                }
                out.push(b']');
            }
        }
    }
    out.extend(output.has_envelope.then_some(b'}'));
    Ok(())
}

/// Writes bytes, or a line of Aiven's CSV.
fn plain(
    output: &Output,
    record: &Record,
    origin: &Origin,
    out: &mut Vec<u8>,
) -> Result<(), FormatError> {
    let base64 = |bytes: &[u8]| BASE64_STANDARD.encode(bytes).into_bytes();
    for (index, part) in output.parts.iter().enumerate() {
        out.extend((index > 0).then_some(b','));
        match (part, output.format) {
            (Part::Key, Format::Bytes) => out.extend(bytes_of(&record.key.value)?),
            (Part::Key, _) => out.extend(base64(bytes_of(&record.key.value)?)),
            (Part::Value, Format::Csv { encodes_values: true }) => {
                out.extend(base64(bytes_of(&record.value.value)?));
            }
            (Part::Value, _) => out.extend(bytes_of(&record.value.value)?),
            (Part::Offset, _) => out.extend(origin.offset.to_string().as_bytes()),
            (Part::Timestamp, _) => {
                out.extend(
                    record.timestamp.map(|it| it.to_string()).unwrap_or_default().as_bytes(),
                );
            }
            (Part::Headers, _) => {
                for Header { name, data, .. } in &record.headers {
                    let value = match bytes_of(&data.value) {
                        Ok(bytes) => base64(bytes),
                        Err(_) => base64(bytes_of(&header_text(data, output)?)?),
                    };
                    out.extend([&base64(name.as_bytes()), &b":"[..], &value, b";"].concat());
                }
            }
        }
    }
    Ok(())
}

fn bytes_of(value: &Value) -> Result<&[u8], FormatError> {
    match value {
        Value::Null => Ok(&[]),
        Value::Bytes(bytes) => Ok(bytes),
        Value::String(text) => Ok(text.as_bytes()),
        other => Err(FormatError::value(format_args!(
            "this format takes no {}; use ByteArrayConverter, or another format",
            other.type_name()
        ))),
    }
}

/// The schema of a row in Avro or Parquet, and whether it is a struct around the parts.
fn row_schema(output: &Output, record: &Record) -> Result<(Schema, bool), FormatError> {
    let plain = |kind| SchemaBuilder::new(kind).build();
    let nullable = |kind| SchemaBuilder::new(kind).optional().build();
    let of_data = |data: &Data| match &data.schema {
        Some(schema) => Ok(schema.clone()),
        None if data.value.is_null() => nullable(Type::Bytes),
        None => Err(FormatError::schema(
            "Avro and Parquet need a schema; use a converter that gives one, or the format JSON",
        )),
    };
    let of_part = |part| match part {
        Part::Key => of_data(&record.key),
        Part::Value => of_data(&record.value),
        Part::Offset => plain(Type::Int64),
        Part::Timestamp => nullable(Type::Int64),
        Part::Headers if output.is_aivens => {
            SchemaBuilder::map(plain(Type::String)?, nullable(Type::String)?).build()
        }
        Part::Headers => {
            let header = SchemaBuilder::new(Type::Struct).field("key", plain(Type::String)?);
            SchemaBuilder::array(header.field("value", nullable(Type::String)?).build()?).build()
        }
    };
    let format = if matches!(output.format, Format::Avro(_)) { "avro" } else { "parquet" };
    let mut row = SchemaBuilder::new(Type::Struct);
    if output.is_aivens {
        row = row.name(format!("io.aiven.{format}.output.schema.connector_records"));
    } else if output.has_envelope {
        row = row.name(if output.parts == [Part::Key] { "RecordKey" } else { "RecordHeaders" });
    }
    for &part in &output.parts {
        let mut schema = of_part(part)?;
        let may_stand_alone =
            schema.kind() == Type::Struct || (format == "avro" && !output.is_aivens);
        if may_stand_alone && !output.has_envelope {
            return Ok((schema, false));
        } else if matches!(part, Part::Key | Part::Value) {
            schema = schema.to_builder().optional().build()?;
        }
        row = row.field(part.name(), schema);
    }
    Ok((row.build()?, true))
}

fn row_value<'a>(
    output: &Output,
    is_wrapped: bool,
    record: &'a Record,
    origin: &Origin,
) -> Result<Cow<'a, Value>, FormatError> {
    let of_part = |part: &Part| -> Result<_, FormatError> {
        Ok(match part {
            Part::Key => Cow::Borrowed(&record.key.value),
            Part::Value => Cow::Borrowed(&record.value.value),
            Part::Offset => Cow::Owned(origin.offset.into()),
            Part::Timestamp => Cow::Owned(record.timestamp.into()),
            Part::Headers => Cow::Owned(headers(output, record)?),
        })
    };
    match output.parts.as_slice() {
        [part] if !is_wrapped => of_part(part),
        parts => {
            let values = parts.iter().map(|it| of_part(it).map(Cow::into_owned));
            Ok(Cow::Owned(Value::Struct(values.collect::<Result<_, _>>()?)))
        }
    }
}

fn headers(output: &Output, record: &Record) -> Result<Value, FormatError> {
    let pair = |it: &Header| Ok((it.name.clone(), header_text(&it.data, output)?));
    let pairs = record.headers.iter().map(pair).collect::<Result<Vec<_>, FormatError>>()?;
    Ok(if output.is_aivens {
        // The last header of a name wins, because a map has each key once.
        let unique = std::collections::BTreeMap::from_iter(pairs).into_iter();
        Value::Map(unique.map(|(name, value)| (name.into(), value)).collect())
    } else {
        let header = |(name, value): (_, Value)| Value::Struct(vec![Value::String(name), value]);
        Value::Array(pairs.into_iter().map(header).collect())
    })
}

/// All headers are text, because otherwise the file's schema would change with their types.
fn header_text(data: &Data, output: &Output) -> Result<Value, FormatError> {
    let (codec, value) = match &data.value {
        Value::Bytes(bytes) => return Ok(BASE64_STANDARD.encode(bytes).into()),
        Value::Decimal(number) => return Ok(number.to_string().into()),
        value => match with_times_as_text(value) {
            Some(text @ (Value::Null | Value::String(_))) => return Ok(text),
            Some(plain) => (JsonCodec::schemaless(), Cow::Owned(plain)),
            None => (json_codec(data.schema.as_ref(), output), Cow::Borrowed(value)),
        },
    };
    let mut text = Vec::new();
    codec.encode(&value, &mut text)?;
    Ok(String::from_utf8_lossy(&text).into_owned().into())
}

/// Gives times the texts from which the header converter has read them. A struct needs its schema, so it gives none.
fn with_times_as_text(value: &Value) -> Option<Value> {
    let text = |time_ms, format| {
        Some(jiff::Timestamp::from_millisecond(time_ms).ok()?.strftime(format).to_string().into())
    };
    let entry = |(key, value): &(_, _)| with_times_as_text(key).zip(with_times_as_text(value));
    match value {
        Value::Date(days) => text(i64::from(*days) * DAY_MS, "%Y-%m-%d"),
        Value::Time(time_ms) => text((*time_ms).into(), "%H:%M:%S.%3fZ"),
        Value::Timestamp(time_ms) => text(*time_ms, "%Y-%m-%dT%H:%M:%S.%3fZ"),
        Value::Array(items) => {
            items.iter().map(with_times_as_text).collect::<Option<_>>().map(Value::Array)
        }
        Value::Map(entries) => entries.iter().map(entry).collect::<Option<_>>().map(Value::Map),
        Value::Struct(_) => None,
        other => Some(other.clone()),
    }
}
