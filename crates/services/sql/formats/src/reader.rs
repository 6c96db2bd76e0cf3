//! Reads the key or the value of a record into the values of its columns.

use crate::convert::Conversion;
use crate::delimited::Delimited;
use crate::json::{Dialect, Envelopes, JsonReader};
use crate::layout::contains;
use crate::watch::Presence;
use crate::{Error, Format, Layout, Registry, Watch, derive, kafka};
use bytes::Bytes;
use headwater_formats::framing::{self, BodyForm, SchemaId};
use headwater_formats::{Codec, Schema, Value};
use headwater_schemas::ParsedSchema;
use headwater_sql_syntax::SqlType;
use parking_lot::RwLock;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

/// The most schemas whose decoders one reader keeps. The oldest one makes room.
const DECODERS_MAX: usize = 64;

/// Reads the keys or the values of one topic.
pub struct RowReader {
    kind: Kind,
    watch: Option<Watch>,
}

enum Kind {
    Nothing,
    Json(JsonReader, Envelopes),
    /// JSON behind a schema's id. Only the units of times come from the schema.
    FramedJson(JsonReader, Option<Units>),
    Delimited(Delimited),
    Kafka(SqlType),
    /// Protobuf without a registry.
    Plain(Decoder),
    Framed(Framed),
}

impl Layout<'_> {
    /// The reader. It asks the registry when it meets a schema for the first time.
    ///
    /// # Errors
    ///
    /// The layout does not pass [`check`](Self::check).
    pub fn reader(&self, registry: &Arc<dyn Registry>) -> Result<RowReader, Error> {
        self.check()?;
        Ok(RowReader { kind: self.kind(registry)?, watch: None })
    }

    fn kind(&self, registry: &Arc<dyn Registry>) -> Result<Kind, Error> {
        let Some(first) = self.columns.first() else { return Ok(Kind::Nothing) };
        let (format, is_bare) = (self.spec.format, self.bare_type().is_some());
        let json = || match self.bare_type() {
            Some(ty) => JsonReader::of_value(ty, Dialect::Record),
            None => JsonReader::of_columns(self.columns, Dialect::Record),
        };
        let target = || self.connect_schema().map_err(Error::statement);
        Ok(match format {
            Format::None => Kind::Nothing,
            Format::Json => Kind::Json(json(), Envelopes::default()),
            Format::JsonSr if !self.columns.iter().any(|it| contains(&it.ty, needs_schema)) => {
                let units = self.has_times().then(|| Units {
                    registry: registry.clone(),
                    subject: self.subject(),
                    readers: RwLock::default(),
                });
                Kind::FramedJson(json(), units)
            }
            Format::Delimited => Kind::Delimited(self.delimited()),
            Format::Kafka => Kind::Kafka(first.ty.clone()),
            Format::ProtobufNosr => match self.schema()? {
                Some(schema) => Kind::Plain(Decoder::new(&schema, &[], &target()?, is_bare)?),
                None => Kind::Nothing,
            },
            Format::JsonSr | Format::Avro | Format::Protobuf => Kind::Framed(Framed {
                registry: registry.clone(),
                subject: self.subject(),
                format,
                target: target()?,
                is_bare,
                keeps_units: false,
                decoders: RwLock::default(),
            }),
        })
    }

    pub(crate) fn delimited(&self) -> Delimited {
        Delimited { delimiter: self.spec.delimiter.unwrap_or(','), columns: self.columns.to_vec() }
    }
}

/// Only a JSON Schema tells the branch of a union, and the scale of a decimal in Base64.
fn needs_schema(ty: &SqlType) -> bool {
    match ty {
        SqlType::Decimal { .. } => true,
        SqlType::Struct(fields) => {
            fields.iter().any(|(name, _)| name.to_ascii_uppercase().contains(".ONEOF.FIELD."))
        }
        _ => false,
    }
}

impl RowReader {
    /// Makes the format JSON refuse a string as a BOOLEAN, as ksqlDB does.
    #[must_use]
    pub fn with_strict_booleans(mut self) -> Self {
        if let Kind::Json(json, _) = &mut self.kind {
            json.has_strict_booleans = true;
        }
        self
    }

    /// Lets the reader save work on the columns at these indexes. They may then read as null.
    pub fn ignore(&mut self, is_unused: &dyn Fn(usize) -> bool) {
        if let Kind::Json(json, _) | Kind::FramedJson(json, _) = &mut self.kind {
            json.skip_texts(is_unused);
        }
    }

    /// Makes the reader ignore the units that the registry's schemas give to times, as release 0.1.2 does.
    /// Call it before the first record.
    pub fn keep_units(&mut self) {
        match &mut self.kind {
            Kind::FramedJson(_, units) => *units = None,
            Kind::Framed(framed) => framed.keeps_units = true,
            _ => {}
        }
    }

    /// Makes the reader warn about columns that the records lack, and about times in another unit.
    pub fn watch(&mut self, mut watch: Watch) {
        if let Kind::Json(json, _) | Kind::FramedJson(json, _) = &mut self.kind {
            json.watch(&mut watch);
        }
        self.watch = Some(watch);
    }

    /// Appends one value for each column, and returns true. If the bytes say null, it appends
    /// nothing and returns false: such a record equals one without bytes.
    ///
    /// # Errors
    ///
    /// The record is damaged or does not fit the columns ([`Error::Record`]), or the registry gave
    /// no answer. An error leaves `row` as it was.
    pub fn read(&self, bytes: &[u8], row: &mut Vec<Value>) -> Result<bool, Error> {
        self.read_in(0, bytes, row)
    }

    /// As [`read`](Self::read), for the next record of a partition. A [`Watch`] needs that order.
    ///
    /// # Errors
    ///
    /// As [`read`](Self::read).
    pub fn read_in(
        &self,
        partition: i32,
        bytes: &[u8],
        row: &mut Vec<Value>,
    ) -> Result<bool, Error> {
        let start = row.len();
        let has_row = self.append(partition, bytes, row).inspect_err(|_| row.truncate(start))?;
        if let Some(watch) = &self.watch {
            watch.check_times(row.get(start..).unwrap_or_default());
        }
        Ok(has_row)
    }

    pub(crate) fn into_json(self) -> Option<(JsonReader, Option<Watch>)> {
        if let Kind::Json(json, _) = self.kind { Some((json, self.watch)) } else { None }
    }

    fn append(&self, partition: i32, bytes: &[u8], row: &mut Vec<Value>) -> Result<bool, Error> {
        let owned = || Bytes::copy_from_slice(bytes);
        let watched = |found: Option<Presence>| {
            if let (Some(watch), Some(found)) = (&self.watch, &found) {
                watch.check_json(partition, found);
            }
            Ok(found.is_some())
        };
        match &self.kind {
            Kind::Nothing => {}
            Kind::Json(json, envelopes) => return watched(envelopes.read(json, bytes, row)?),
            Kind::FramedJson(json, units) => {
                let (id, body) = framing::read(&owned())?;
                return watched(match units {
                    Some(units) => units.read(json, id, &body, row)?,
                    None => json.read(&body, row)?,
                });
            }
            Kind::Delimited(delimited) => delimited.read(bytes, row)?,
            Kind::Kafka(ty) => row.push(kafka::read(bytes, ty)?),
            Kind::Plain(decoder) => return decoder.read(owned(), None, row),
            Kind::Framed(framed) => return framed.read(&owned(), self.watch.as_ref(), row),
        }
        Ok(true)
    }
}

/// The readers of JSON with times, by the id of the schema.
struct Units {
    registry: Arc<dyn Registry>,
    subject: String,
    readers: RwLock<VecDeque<(SchemaId, JsonReader)>>,
}

impl Units {
    /// Without a usable schema, the JSON alone decides.
    fn read(
        &self,
        plain: &JsonReader,
        id: SchemaId,
        body: &[u8],
        row: &mut Vec<Value>,
    ) -> Result<Option<Presence>, Error> {
        if let Some((_, reader)) = self.readers.read().iter().rev().find(|it| it.0 == id) {
            return Ok(reader.read(body, row)?);
        }
        let schema = match self.registry.schema_in(&self.subject, id) {
            Err(error @ Error::Registry(_)) => return Err(error),
            found => found.ok().flatten(),
        };
        let codec = schema.and_then(|schema| derive::codec(&schema, None).ok());
        let reader = codec.map_or_else(|| plain.clone(), |codec| plain.for_schema(codec.schema()));
        let outcome = reader.read(body, row);
        keep(&mut self.readers.write(), (id, reader));
        Ok(outcome?)
    }
}

fn keep<T>(known: &mut VecDeque<T>, new: T) {
    if known.len() >= DECODERS_MAX {
        known.pop_front();
    }
    known.push_back(new);
}

struct Framed {
    registry: Arc<dyn Registry>,
    subject: String,
    format: Format,
    /// The schema of the columns.
    target: Schema,
    is_bare: bool,
    keeps_units: bool,
    /// By the schema's id and Protobuf's message indexes.
    decoders: RwLock<VecDeque<(SchemaId, Vec<u32>, Decoder)>>,
}

impl Framed {
    fn read(
        &self,
        bytes: &Bytes,
        watch: Option<&Watch>,
        row: &mut Vec<Value>,
    ) -> Result<bool, Error> {
        let (id, rest) = framing::read(bytes)?;
        let (indexes, body) = match self.format {
            Format::Protobuf => framing::read_indexes(&rest)?,
            _ => (Vec::new(), rest),
        };
        let is_wanted = |it: &&(SchemaId, Vec<u32>, Decoder)| it.0 == id && it.1 == indexes;
        if let Some((_, _, decoder)) = self.decoders.read().iter().rev().find(is_wanted) {
            return decoder.read(body, watch, row);
        }
        // No lock is held here, because the registry may take long.
        let unknown = || Error::Record(format!("the registry has no schema with the id {id}"));
        let schema = self.registry.schema_in(&self.subject, id)?.ok_or_else(unknown)?;
        let (format, found) = (self.format, schema.schema_type());
        if format.schema_type() != Some(found) {
            let reason = format!("expected {format}, but the schema {id} has the type {found}");
            return Err(Error::Record(reason));
        }
        let mut decoder = Decoder::new(&schema, &indexes, &self.target, self.is_bare)?;
        if self.keeps_units {
            decoder.conversion.keep_units();
        }
        let outcome = decoder.read(body, watch, row);
        keep(&mut self.decoders.write(), (id, indexes.clone(), decoder));
        if let Some(watch) = watch {
            self.check_fields(&indexes, watch);
        }
        outcome
    }

    /// Warns about a column that the records lack, if the subject's latest schema lacks it too. That
    /// schema must have a spare field, or other records must have had the column. Otherwise the
    /// column may be newer than all records.
    fn check_fields(&self, indexes: &[u32], watch: &Watch) {
        let gaps_of = |decoder: &Decoder| {
            let path = |index: usize, name: &str| match self.is_bare {
                true => Some(format!("{}->{name}", watch.name(0)?)),
                false => watch.name(index).map(str::to_owned),
            };
            let mut gaps = BTreeMap::new();
            decoder.conversion.gaps([decoder.codec.schema(), &self.target], &path, &mut gaps);
            gaps
        };
        let met = Vec::from_iter(
            self.decoders.read().iter().filter(|it| it.1 == indexes).map(|it| gaps_of(&it.2)),
        );
        if met.iter().all(BTreeMap::is_empty) {
            return;
        }
        // The record is readable, so a registry that refuses this request must not stop the query.
        let latest = self.registry.latest(&self.subject).ok().flatten();
        let latest = latest.and_then(|it| Decoder::new(&it.1, indexes, &self.target, false).ok());
        let gaps = latest.as_ref().map(gaps_of).unwrap_or_default();
        let lost = gaps.iter().filter(|(path, has_spare)| {
            let lacking = met.iter().filter(|gaps| gaps.contains_key(*path)).count();
            lacking > 0 && (**has_spare || lacking < met.len())
        });
        let is_event =
            latest.is_some_and(|it| it.codec.schema().fields().any(|it| it.name() == "after"));
        watch.lacks(&mut lost.map(|(path, _)| path), is_event);
    }
}

/// Reads the bodies of one schema.
struct Decoder {
    codec: Codec,
    form: BodyForm,
    conversion: Conversion,
    is_bare: bool,
}

impl Decoder {
    fn new(
        schema: &ParsedSchema,
        indexes: &[u32],
        target: &Schema,
        is_bare: bool,
    ) -> Result<Self, Error> {
        let codec = derive::codec_at(schema, indexes)?;
        let conversion = Conversion::new(codec.schema(), target);
        Ok(Self { codec, form: BodyForm::of(schema), conversion, is_bare })
    }

    fn read(
        &self,
        body: Bytes,
        watch: Option<&Watch>,
        row: &mut Vec<Value>,
    ) -> Result<bool, Error> {
        let value = self.codec.decode(&self.form.for_codec(body))?;
        if let Some(watch) = watch {
            watch.check_rounding(|| self.conversion.rounds(&value));
        }
        match self.conversion.apply(value)? {
            Value::Null => return Ok(false),
            Value::Struct(values) if !self.is_bare => row.extend(values),
            value => row.push(value),
        }
        Ok(true)
    }
}
