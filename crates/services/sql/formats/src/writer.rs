//! Writes the values of columns as the key or the value of a record.

use crate::convert::Conversion;
use crate::delimited::Delimited;
use crate::infer::{codec_for, schema_by_id};
use crate::json::{Dialect, JsonWriter, write_value};
use crate::layout::contains;
use crate::{Error, Format, FormatSpec, Layout, Part, Registry, WriteCheck, derive, kafka};
use bytes::Bytes;
use headwater_formats::framing::{self, BodyForm, SchemaId};
use headwater_formats::{Codec, Value};
use headwater_schemas::ParsedSchema;
use headwater_sql_syntax::{Column, SqlType};
use std::sync::{Arc, OnceLock};

/// Writes the keys or the values of one topic. Equal keys get equal bytes.
pub struct RowWriter {
    topic: String,
    part: Part,
    spec: FormatSpec,
    columns: Vec<Column>,
    registry: Arc<dyn Registry>,
    prefers_latest: bool,
    /// Whether one null value makes the key or the value null.
    passes_null: bool,
    /// It gives the decimals of a key the scale of their columns.
    rescale: Option<Conversion>,
    /// The first row sets it, because that may need the registry.
    encoder: OnceLock<Encoder>,
}

struct Encoder {
    /// The bytes before the body. They name the schema.
    head: Vec<u8>,
    body: Body,
    check: Option<WriteCheck>,
}

enum Body {
    Json(JsonWriter),
    BareJson(SqlType),
    Delimited(Delimited),
    Kafka(SqlType),
    Codec { codec: Box<Codec>, form: BodyForm, conversion: Conversion, is_bare: bool },
}

impl Layout<'_> {
    /// The writer. It uses the schema id. Without one, its first row registers the columns' schema.
    ///
    /// # Errors
    ///
    /// The layout does not pass [`check`](Self::check).
    pub fn writer(&self, registry: &Arc<dyn Registry>) -> Result<RowWriter, Error> {
        self.check()?;
        let has_decimal =
            |it: &Column| contains(&it.ty, |it| matches!(it, SqlType::Decimal { .. }));
        let mut rescale = None;
        if self.part == Part::Key && self.columns.iter().any(has_decimal) {
            let wrapped = FormatSpec { wrap: Some(true), ..FormatSpec::new(Format::Json) };
            let row = Layout { spec: &wrapped, ..*self }.connect_schema()?;
            rescale = Some(Conversion::new(&row, &row));
        }
        // An empty line is a row with one null, and a table must not take it for a deletion.
        let has_empty_line = self.spec.format == Format::Delimited && self.part == Part::Value;
        Ok(RowWriter {
            topic: self.topic.to_owned(),
            part: self.part,
            spec: self.spec.clone(),
            columns: self.columns.to_vec(),
            registry: registry.clone(),
            prefers_latest: false,
            passes_null: self.bare_type().is_some() && !has_empty_line,
            rescale,
            encoder: OnceLock::new(),
        })
    }

    /// The writer for rows that a user inserts into a topic of other producers. If the subject's
    /// latest schema fits the columns, the writer uses it, so that its keys equal theirs.
    ///
    /// # Errors
    ///
    /// The layout does not pass [`check`](Self::check).
    pub fn insert_writer(&self, registry: &Arc<dyn Registry>) -> Result<RowWriter, Error> {
        Ok(RowWriter { prefers_latest: true, ..self.writer(registry)? })
    }
}

impl RowWriter {
    /// Appends the bytes, and returns true. If the key or the value must be null, it appends nothing
    /// and returns false. This is so without columns, and for one bare column that is null.
    ///
    /// # Errors
    ///
    /// The row does not fit the schema ([`Error::Record`]), or the registry gave no answer or
    /// refused the schema. An error leaves `out` as it was.
    pub fn write(&self, row: &[Value], out: &mut Vec<u8>) -> Result<bool, Error> {
        check_count(row, self.columns.len())?;
        if row.first().is_none_or(|first| self.passes_null && first.is_null()) {
            return Ok(false);
        }
        let encoder = match self.encoder.get() {
            Some(encoder) => encoder,
            None => {
                let encoder = self.new_encoder()?;
                self.encoder.get_or_init(|| encoder)
            }
        };
        if let Some(check) = &encoder.check {
            check()?;
        }
        let rescaled = self.rescale.as_ref().map(|it| it.apply(Value::Struct(row.to_vec())));
        let rescaled = rescaled.transpose()?;
        let row = if let Some(Value::Struct(values)) = &rescaled { values } else { row };
        let start = out.len();
        encoder.write(row, out).inspect_err(|_| out.truncate(start))?;
        Ok(true)
    }

    /// The bytes of [`write`](Self::write), or `None` for null.
    ///
    /// # Errors
    ///
    /// As [`write`](Self::write).
    pub fn to_bytes(&self, row: &[Value]) -> Result<Option<Bytes>, Error> {
        let mut out = Vec::with_capacity(32 * row.len());
        Ok(self.write(row, &mut out)?.then(|| out.into()))
    }

    #[cold]
    fn new_encoder(&self) -> Result<Encoder, Error> {
        let Self { topic, part, spec, columns, .. } = self;
        let layout = Layout { topic, part: *part, spec, columns };
        let with_codec = |schema: &ParsedSchema, codec: Codec| -> Result<Body, Error> {
            let conversion = Conversion::new(&layout.connect_schema()?, codec.schema());
            let is_bare = layout.bare_type().is_some();
            Ok(Body::Codec {
                codec: Box::new(codec),
                form: BodyForm::of(schema),
                conversion,
                is_bare,
            })
        };
        let (id, body) = match self.given_schema(&layout)? {
            Some((id, schema)) => (Some(id), with_codec(&schema, codec_for(spec, id, &schema)?)?),
            None => {
                let schema = layout.schema()?;
                let body = match (spec.format, layout.bare_type(), &schema) {
                    (Format::Delimited, ..) => Body::Delimited(layout.delimited()),
                    (Format::Kafka, Some(ty), _) => Body::Kafka(ty.clone()),
                    (Format::Avro | Format::Protobuf | Format::ProtobufNosr, _, Some(schema)) => {
                        with_codec(schema, derive::codec(schema, None).map_err(Error::statement)?)?
                    }
                    (_, Some(ty), _) => Body::BareJson(ty.clone()),
                    (_, None, _) => Body::Json(JsonWriter::new(columns)),
                };
                let register = |schema| self.registry.register(&layout.subject(), &schema);
                (schema.filter(|_| spec.format.has_registry()).map(register).transpose()?, body)
            }
        };
        let mut head = Vec::new();
        if let Some(id) = id {
            self.registry.check_writable(&layout.subject(), id)?;
            let indexes =
                if let Body::Codec { codec, .. } = &body { codec.indexes() } else { None };
            framing::write(SchemaId::Id(id), indexes, &mut head);
        }
        let check = id.and_then(|id| self.registry.write_check(&layout.subject(), id));
        Ok(Encoder { head, body, check })
    }

    /// The registered schema that the writer must use in place of its own.
    fn given_schema(&self, layout: &Layout<'_>) -> Result<Option<(i32, ParsedSchema)>, Error> {
        if let Some(id) = self.spec.schema_id {
            return Ok(Some((id, schema_by_id(&*self.registry, &layout.subject(), id)?)));
        }
        if !self.prefers_latest || !self.spec.format.has_registry() {
            return Ok(None);
        }
        Ok(self.registry.latest(&layout.subject())?.filter(|(id, schema)| {
            codec_for(&self.spec, *id, schema).is_ok_and(|it| layout.fits(it.schema()).is_ok())
        }))
    }
}

impl Encoder {
    fn write(&self, row: &[Value], out: &mut Vec<u8>) -> crate::scalar::Outcome {
        out.extend_from_slice(&self.head);
        let first = row.first().unwrap_or(&Value::Null);
        match &self.body {
            Body::Json(json) => json.write(row, out),
            Body::BareJson(ty) => write_value(first, ty, Dialect::Record, out),
            Body::Delimited(delimited) => delimited.write(row, out),
            Body::Kafka(ty) => kafka::write(first, ty, out),
            Body::Codec { codec, form, conversion, is_bare } => {
                let whole = if *is_bare { first.clone() } else { Value::Struct(row.to_vec()) };
                let start = out.len();
                codec.encode(&conversion.apply(whole)?, out)?;
                form.for_record(out, start);
                Ok(())
            }
        }
    }
}

pub(crate) fn check_count(row: &[Value], columns_count: usize) -> Result<(), Error> {
    if row.len() == columns_count {
        return Ok(());
    }
    Err(Error::Record(format!("expected {columns_count} values in the row, found {}", row.len())))
}
