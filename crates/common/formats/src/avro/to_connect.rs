//! Derives Connect's schema from an Avro schema, as Confluent's `AvroData.toConnectSchema` does.
//!
//! Confluent's converter refuses a field of the type null. Here it is an optional string that is
//! always null. A default that does not fit its type is left out.

use super::clock::Clock;
use super::decode::decode;
use super::from_json::JsonEncoder;
use super::names;
use super::plan::{Op, Plan};
use super::wire::Result;
use crate::{FormatError, Logical, Schema, SchemaBuilder, Type, Value};
use headwater_schemas::avro::model::{Field, Kind, NodeId};
use headwater_schemas::json::Json;
use std::collections::{BTreeMap, BTreeSet};

/// A record below this depth, or of more than this height, becomes a reference to a definition.
/// A chain of named types can so be of any length.
const INLINE_DEPTH_MAX: usize = 32;

pub(super) fn schema(plan: &Plan) -> Result<Schema> {
    let work = JsonEncoder::new(plan, plan.source().canonical().len());
    let mut mapper = Mapper {
        plan,
        work,
        built: BTreeMap::new(),
        slots: BTreeMap::new(),
        referenced: Vec::new(),
    };
    let root = mapper.shared(plan.root, 0)?.0;
    let mut definitions = Vec::new();
    while let Some(id) = mapper.referenced.get(definitions.len()).copied() {
        definitions.push(match mapper.built.get(&id) {
            Some(Some((schema, _))) => schema.clone(),
            _ => mapper.build(id, 0)?.0,
        });
    }
    root.with_definitions(definitions)
}

/// A schema with the count of levels in it.
type Built = (Schema, usize);

struct Mapper<'a> {
    plan: &'a Plan,
    /// It encodes the defaults, and its count of steps bounds the copies of parameters.
    work: JsonEncoder<'a>,
    /// The entry of a record is `None` while the mapper is inside it.
    built: BTreeMap<NodeId, Option<Built>>,
    /// The position of each referenced record among the definitions, and the reverse.
    slots: BTreeMap<NodeId, usize>,
    referenced: Vec<NodeId>,
}

impl Mapper<'_> {
    /// The schema for one use of a type.
    fn shared(&mut self, id: NodeId, depth: usize) -> Result<Built> {
        let is_record = matches!(self.plan.op(id), Op::Record(_));
        match self.built.get(&id) {
            Some(Some(built)) if !is_record || built.1 <= INLINE_DEPTH_MAX => Ok(built.clone()),
            None if !is_record || depth <= INLINE_DEPTH_MAX => self.build(id, depth),
            // Only a named type can contain itself, but a map of entries skips its record.
            Some(None) if !is_record => self.build(id, depth),
            _ => {
                let slot = *self.slots.entry(id).or_insert_with(|| {
                    self.referenced.push(id);
                    self.referenced.len() - 1
                });
                Ok((SchemaBuilder::reference(slot).build()?, 0))
            }
        }
    }

    fn build(&mut self, id: NodeId, depth: usize) -> Result<Built> {
        if depth > crate::limits::SCHEMA_DEPTH_MAX {
            return Err(FormatError::too_deep(crate::ErrorKind::Schema));
        }
        self.built.insert(id, None);
        let mut height = 0;
        let mut part = |mapper: &mut Self, id| {
            let (schema, levels) = mapper.shared(id, depth + 1)?;
            height = height.max(levels + 1);
            Ok::<_, FormatError>(schema)
        };
        let (plan, kind) = (self.plan, self.plan.types().kind(id));
        let builder = match plan.op(id) {
            Op::Optional { inner, .. } => {
                let inner = part(self, *inner)?;
                self.copy(&inner)?.optional()
            }
            Op::Array(items) => SchemaBuilder::array(part(self, *items)?),
            Op::Map(values) => {
                SchemaBuilder::map(SchemaBuilder::new(Type::String).build()?, part(self, *values)?)
            }
            Op::Entries { key, value } => {
                SchemaBuilder::map(part(self, *key)?, part(self, *value)?)
            }
            Op::Record(_) => {
                let doc = kind.named().and_then(|named| named.doc.as_ref());
                let mut builder =
                    with(SchemaBuilder::new(Type::Struct), names::RECORD_DOC, "", doc);
                for field in kind.fields() {
                    let schema = part(self, field.node)?;
                    builder = with(builder, names::FIELD_DOC, &field.name, field.doc.as_ref())
                        .field(&field.name, self.with_default(field, schema)?);
                }
                builder
            }
            Op::Union { null_at, members } => {
                let mut builder = SchemaBuilder::new(Type::Struct).name(names::UNION);
                for (member, name) in members.iter().zip(member_names(plan, members)) {
                    let schema = part(self, *member)?;
                    builder = builder.field(name, self.copy(&schema)?.optional().build()?);
                }
                builder.set_optional(null_at.is_some())
            }
            op => scalar(op, kind),
        };
        let built = (self.annotate(id, builder)?.build()?, height);
        self.built.insert(id, Some(built.clone()));
        Ok(built)
    }

    /// Applies the properties of a type.
    fn annotate(&mut self, id: NodeId, mut builder: SchemaBuilder) -> Result<SchemaBuilder> {
        let (node, op) = (self.plan.types().node(id), self.plan.op(id));
        let name = node.text("connect.name").or(node.kind.named().map(|named| named.name.full()));
        let logical = [Logical::DECIMAL, Logical::DATE, Logical::TIME, Logical::TIMESTAMP];
        if let Some(name) =
            name.filter(|it| !it.starts_with(names::UNNAMED) && !logical.contains(it))
            && !matches!(op, Op::Decimal { .. } | Op::Date | Op::Time | Op::Timestamp)
        {
            builder = builder.name(name);
        }
        if let Some(doc) = node.text("connect.doc") {
            builder = builder.doc(doc);
        }
        if let Some(version) = node.int("connect.version") {
            builder = builder.version(version);
        }
        let parameters = node.property("connect.parameters").and_then(Json::as_object);
        let own = node.properties.iter().filter(|(key, _)| key.starts_with("avro"));
        for (key, value) in parameters.unwrap_or_default().iter().chain(own) {
            builder = builder
                .parameter(key, value.as_str().map_or_else(|| value.to_string(), String::from));
        }
        if let Op::Decimal { scale, .. } = op {
            let precision =
                node.int("precision").filter(|digits| *digits != names::USUAL_PRECISION);
            builder = with(builder, Logical::PRECISION, "", precision)
                .parameter(Logical::SCALE, scale.to_string());
        }
        if matches!(node.kind, Kind::Long)
            && !matches!(op, Op::Timestamp)
            && let Some(time) = Clock::of(node, op).and(node.logical_type())
        {
            builder = builder.parameter(Logical::AVRO_TIME, time);
        }
        if let Kind::Fixed { size, .. } = node.kind {
            builder = builder.parameter(names::FIXED_SIZE, size.to_string());
        }
        Ok(match self.value(id, node.property("connect.default"))? {
            Value::Null => builder,
            default => builder.default_value(default),
        })
    }

    fn with_default(&mut self, field: &Field, schema: Schema) -> Result<Schema> {
        let default = self.value(field.node, field.default.as_ref())?;
        if default.is_null() || schema.default_value() == Some(&default) {
            return Ok(schema);
        }
        // A parameter on a reference would hide those of its definition.
        let is_marked = schema.default_value().is_none() && schema.kind() != Type::Struct;
        with(self.copy(&schema)?, names::FIELD_DEFAULT, "", is_marked.then_some(true))
            .default_value(default)
            .build()
    }

    /// The value of a default. It is null if the default is absent or does not fit.
    fn value(&mut self, id: NodeId, default: Option<&Json>) -> Result<Value> {
        let mut bytes = Vec::new();
        let is_valid =
            default.is_some_and(|default| self.work.default(id, default, &mut bytes).is_ok());
        self.spend(0)?;
        Ok(if is_valid {
            decode(self.plan, id, &bytes.into()).unwrap_or_default()
        } else {
            Value::Null
        })
    }

    fn copy(&mut self, schema: &Schema) -> Result<SchemaBuilder> {
        let texts = schema.parameters().iter().map(|(_, value)| value.as_str()).chain(schema.doc());
        let default = schema.default_value().map_or(0, weight);
        self.spend(default + texts.map(|text| 1 + text.len() / 64).sum::<usize>())?;
        Ok(schema.to_builder())
    }

    fn spend(&mut self, steps: usize) -> Result {
        self.work
            .spend(steps)
            .map_err(|_| FormatError::schema("the schema's defaults and parameters are too large"))
    }
}

fn scalar(op: &Op, kind: &Kind) -> SchemaBuilder {
    if let Kind::Enum { named, symbols, default } = kind {
        let (string, name) = (SchemaBuilder::new(Type::String), named.name.simple());
        let builder = with(string, names::ENUM_DOC, name, named.doc.as_ref());
        let builder = with(builder, names::ENUM_DEFAULT, name, default.as_ref());
        return symbols
            .iter()
            .fold(builder.parameter(names::ENUM, named.name.full()), |builder, symbol| {
                builder.parameter(format!("{}.{symbol}", names::ENUM), symbol)
            });
    }
    SchemaBuilder::new(match op {
        Op::Boolean => Type::Boolean,
        Op::Int8 => Type::Int8,
        Op::Int16 => Type::Int16,
        Op::Int32 => Type::Int32,
        Op::Int64 => Type::Int64,
        Op::Float32 => Type::Float32,
        Op::Float64 => Type::Float64,
        Op::String => Type::String,
        Op::Bytes { .. } => Type::Bytes,
        Op::Decimal { scale, .. } => return SchemaBuilder::decimal(*scale),
        Op::Date => return SchemaBuilder::date(),
        Op::Time => return SchemaBuilder::time(),
        Op::Timestamp => return SchemaBuilder::timestamp(),
        _ => return SchemaBuilder::new(Type::String).optional(),
    })
}

/// The simple name of each member of a union, or the full names if two simple ones are equal.
fn member_names<'a>(plan: &'a Plan, members: &[NodeId]) -> Vec<&'a str> {
    let kinds = || members.iter().map(|member| plan.types().kind(*member));
    let are_distinct =
        kinds().map(Kind::simple_name).collect::<BTreeSet<_>>().len() == members.len();
    kinds().map(if are_distinct { Kind::simple_name } else { Kind::full_name }).collect()
}

/// Sets the parameter named `prefix` and `name`, if it has a value.
fn with(
    builder: SchemaBuilder,
    prefix: &str,
    name: &str,
    value: Option<impl ToString>,
) -> SchemaBuilder {
    match value {
        Some(value) => builder.parameter([prefix, name].concat(), value.to_string()),
        None => builder,
    }
}

/// The count of values in `value`.
fn weight(value: &Value) -> usize {
    1 + match value {
        Value::Array(items) | Value::Struct(items) => items.iter().map(weight).sum(),
        Value::Map(entries) => entries.iter().map(|(key, value)| weight(key) + weight(value)).sum(),
        _ => 0,
    }
}
