//! Derives the plan and Connect's schema from a descriptor, as Confluent's converter does.
//!
//! Each message becomes one definition, and is resolved from a queue. So recursive types and long
//! chains of types need no recursion.

use super::extensions::Extensions;
use super::plan::{EnumPlan, FieldPlan, Kind, MessagePlan, Number, Plan, Role, Shape};
use super::{ENUM, ProtobufNulls, TAG, TYPE, UNION_PREFIX, WRAPPERS, has_enum_default};
use crate::limits::PROTOBUF_ENUM_PARAMETERS_MAX;
use crate::{FormatError, Logical, Schema, SchemaBuilder, Type, Value};
use bytestring::ByteString;
use headwater_schemas::declared_name;
use prost_reflect::{
    Cardinality, EnumDescriptor, FieldDescriptor, Kind as Declared, MapKey, MessageDescriptor,
};
use std::collections::BTreeMap;

/// Google's recursive types, which hold any JSON.
const JSON_TYPES: [&str; 3] =
    ["google.protobuf.Struct", "google.protobuf.Value", "google.protobuf.ListValue"];

/// Returns the plan, whose first message is `root`, the role of that message, and its schema.
pub(super) fn resolve(
    root: &MessageDescriptor,
    nulls: ProtobufNulls,
    is_precise: bool,
) -> Result<(Plan, Role, Schema), FormatError> {
    let mut resolver = Resolver { nulls, is_precise, ..Resolver::default() };
    resolver.enqueue(root, Use::Struct);
    let mut definitions = Vec::new();
    while let Some((message, usage)) = resolver.queue.get(definitions.len()).cloned() {
        let definition = resolver.message(&message, usage);
        definitions.push(definition.map_err(|error| error.in_field(message.name()))?);
    }
    let (role, schema) = match wrapped(root) {
        Some(field) => (Role::Wrapper, resolver.item(&field)?.1.build()?),
        None => (Role::Struct, SchemaBuilder::reference(0).build()?.with_definitions(definitions)?),
    };
    Ok((resolver.plan, role, schema))
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Use {
    Struct,
    MapEntry,
}

#[derive(Default)]
struct Resolver {
    nulls: ProtobufNulls,
    /// See `Codec::with_precise_protobuf`.
    is_precise: bool,
    extensions: Extensions,
    plan: Plan,
    /// The messages in the order of `plan.messages`. The last ones are not resolved yet.
    queue: Vec<(MessageDescriptor, Use)>,
    message_indexes: BTreeMap<(String, Use), usize>,
    enum_indexes: BTreeMap<String, usize>,
    enum_parameters_count: usize,
}

impl Resolver {
    fn enqueue(&mut self, message: &MessageDescriptor, usage: Use) -> usize {
        *self.message_indexes.entry((message.full_name().to_owned(), usage)).or_insert_with(|| {
            self.queue.push((message.clone(), usage));
            self.queue.len() - 1
        })
    }

    /// The oneofs come first in the struct, and then the other fields as they are declared.
    fn message(&mut self, message: &MessageDescriptor, usage: Use) -> Result<Schema, FormatError> {
        let (mut fields, mut oneofs, mut parts) = (Vec::new(), Vec::new(), Vec::new());
        for oneof in message.oneofs().filter(|oneof| !oneof.is_synthetic()) {
            let name = format!("{UNION_PREFIX}{}", oneof.name());
            let mut union = SchemaBuilder::new(Type::Struct).name(name).optional();
            let members_count = oneof.fields().len();
            for (position, member) in oneof.fields().enumerate() {
                let (plan, schema) = self.field(&member, parts.len())?;
                fields.push(FieldPlan { member: Some((position, members_count)), ..plan });
                union = union.field(declared_name(member.name()), schema);
            }
            let mut name = format!("{}_{}", oneof.name(), oneofs.len());
            // A field may already have that name.
            while message.fields().any(|it| !in_oneof(&it) && declared_name(it.name()) == name) {
                name.push('_');
            }
            oneofs.push(name.clone());
            parts.push((name, union.build()?));
        }
        let mut plain: Vec<_> = message.fields().filter(|it| !in_oneof(it)).collect();
        if usage == Use::Struct && role(message) == Role::Struct {
            plain.sort_by_key(|field| field.path().last().copied());
            if self.is_precise {
                plain.extend(self.extensions.of(message)?);
            }
        }
        for field in plain {
            let (mut plan, schema) = self.field(&field, parts.len())?;
            if message.is_map_entry() || role(message) != Role::Struct {
                plan.absent = self.zero(plan.kind, &field)?;
            }
            if message.is_map_entry() {
                plan.shape = Shape::Optional;
            }
            fields.push(plan);
            parts.push((declared_name(field.name()).to_owned(), schema));
        }
        fields.sort_by_key(|field| field.number);
        self.plan.messages.push(MessagePlan { slots_count: parts.len(), fields, oneofs });

        if let (Use::MapEntry, [(_, key), (_, value)]) = (usage, &parts[..]) {
            return SchemaBuilder::map(key.clone(), value.clone()).name(map_name(message)).build();
        }
        let builder = SchemaBuilder::new(Type::Struct).name(message.name());
        parts.into_iter().fold(builder, |it, (name, schema)| it.field(name, schema)).build()
    }

    fn field(
        &mut self,
        field: &FieldDescriptor,
        slot: usize,
    ) -> Result<(FieldPlan, Schema), FormatError> {
        let (shape, kind, builder, absent) = match (field.cardinality(), field.kind()) {
            (Cardinality::Repeated, Declared::Message(entry)) if is_entry(&entry) => {
                let index = self.enqueue(&entry, Use::MapEntry);
                let kind = Kind::Message { index, role: Role::Struct, group: field.is_group() };
                (Shape::Map, kind, SchemaBuilder::reference(index), Value::Map(Vec::new()))
            }
            (Cardinality::Repeated, _) => {
                let (kind, item) = self.item(field)?;
                let array = SchemaBuilder::array(item.optional().build()?);
                (Shape::List { packed: field.is_packed() }, kind, array, Value::Array(Vec::new()))
            }
            (cardinality, _) => {
                let (kind, builder) = self.item(field)?;
                match cardinality {
                    Cardinality::Required => (Shape::Required, kind, builder, Value::Null),
                    _ if field.supports_presence() => (Shape::Optional, kind, builder, Value::Null),
                    _ if has_enum_default(field) => {
                        (Shape::Optional, kind, builder, self.zero(kind, field)?)
                    }
                    _ => (Shape::Implicit, kind, builder, self.zero(kind, field)?),
                }
            }
        };
        let never_null = matches!(shape, Shape::Implicit | Shape::Required)
            && matches!(kind, Kind::Number(_) | Kind::String | Kind::Bytes);
        let builder = builder.set_optional(self.nulls == ProtobufNulls::Zero || !never_null);
        let schema = builder.parameter(TAG, field.number().to_string()).build()?;
        let (name, number) = (declared_name(field.name()).to_owned(), field.number());
        Ok((FieldPlan { name, number, slot, member: None, shape, kind, absent }, schema))
    }

    /// The zero of a single value. For a message it is the body that the reader decodes.
    fn zero(&self, kind: Kind, field: &FieldDescriptor) -> Result<Value, FormatError> {
        Ok(match kind {
            _ if field.is_map() => Value::Map(Vec::new()),
            _ if field.is_list() => Value::Array(Vec::new()),
            Kind::Number(number) => number.value(0)?,
            Kind::String => "".into(),
            Kind::Enum(index) => {
                let number = field.default_value().as_enum_number().unwrap_or(0);
                self.plan.enumeration(index)?.name(number).into()
            }
            _ => Value::Bytes(bytes::Bytes::new()),
        })
    }

    /// The type of one value of the field.
    fn item(&mut self, field: &FieldDescriptor) -> Result<(Kind, SchemaBuilder), FormatError> {
        let (number, kind, spelling) = match field.kind() {
            Declared::Message(message) => return self.message_item(field, &message),
            Declared::Enum(declared) => return self.enum_item(&declared),
            Declared::String => return Ok((Kind::String, SchemaBuilder::new(Type::String))),
            Declared::Bytes => return Ok((Kind::Bytes, SchemaBuilder::new(Type::Bytes))),
            Declared::Bool => (Number::Bool, Type::Boolean, None),
            Declared::Float => (Number::Float, Type::Float32, None),
            Declared::Double => (Number::Double, Type::Float64, None),
            Declared::Int32 => match parameter(field, "connect.type").as_deref() {
                Some("int8") => (Number::Int8, Type::Int8, None),
                Some("int16") => (Number::Int16, Type::Int16, None),
                _ => (Number::Int32, Type::Int32, None),
            },
            Declared::Sint32 => (Number::Sint32, Type::Int32, Some("sint32")),
            Declared::Sfixed32 => (Number::Sfixed32, Type::Int32, Some("sfixed32")),
            Declared::Uint32 => (Number::Uint32, Type::Int64, Some("uint32")),
            Declared::Fixed32 => (Number::Fixed32, Type::Int64, Some("fixed32")),
            Declared::Int64 => (Number::Int64, Type::Int64, None),
            Declared::Uint64 => (Number::Int64, Type::Int64, Some("uint64")),
            Declared::Sint64 => (Number::Sint64, Type::Int64, Some("sint64")),
            Declared::Fixed64 => (Number::Fixed64, Type::Int64, Some("fixed64")),
            Declared::Sfixed64 => (Number::Fixed64, Type::Int64, Some("sfixed64")),
        };
        let builder = SchemaBuilder::new(kind);
        Ok((
            Kind::Number(number),
            spelling.into_iter().fold(builder, |b, it| b.parameter(TYPE, it)),
        ))
    }

    fn message_item(
        &mut self,
        field: &FieldDescriptor,
        message: &MessageDescriptor,
    ) -> Result<(Kind, SchemaBuilder), FormatError> {
        let index = self.enqueue(message, Use::Struct);
        let integer = |name| parameter(field, name).and_then(|it| it.parse::<i32>().ok());
        let micros =
            |unit: &str| SchemaBuilder::new(Type::Int64).parameter(Logical::AVRO_TIME, unit);
        let (role, builder) = match (role(message), wrapped(message)) {
            (Role::Timestamp, _) if self.is_precise => {
                (Role::TimestampMicros, micros("timestamp-micros"))
            }
            (Role::Time, _) if self.is_precise => (Role::TimeMicros, micros("time-micros")),
            _ if self.is_precise && JSON_TYPES.contains(&message.full_name()) => {
                self.plan.as_json.insert(index, message.clone());
                (Role::Json, SchemaBuilder::new(Type::String))
            }
            (Role::Timestamp, _) => (Role::Timestamp, SchemaBuilder::timestamp()),
            (Role::Date, _) => (Role::Date, SchemaBuilder::date()),
            (Role::Time, _) => (Role::Time, SchemaBuilder::time()),
            (Role::Decimal, _) => {
                let decimal = SchemaBuilder::decimal(integer("scale").unwrap_or(0));
                let add =
                    |b: SchemaBuilder, it: i32| b.parameter(Logical::PRECISION, it.to_string());
                (Role::Decimal, integer("precision").into_iter().fold(decimal, add))
            }
            (_, Some(inner)) if self.nulls == ProtobufNulls::Wrapper => {
                (Role::Wrapper, self.item(&inner)?.1)
            }
            _ => (Role::Struct, SchemaBuilder::reference(index)),
        };
        Ok((Kind::Message { index, role, group: field.is_group() }, builder))
    }

    fn enum_item(
        &mut self,
        declared: &EnumDescriptor,
    ) -> Result<(Kind, SchemaBuilder), FormatError> {
        let (name, constants) = (declared.name(), &declared.enum_descriptor_proto().value);
        self.enum_parameters_count += constants.len();
        let constants = constants.iter().map(|it| (declared_name(it.name()), it.number()));
        let constants = constants.filter(|(name, _)| !name.is_empty());
        if self.enum_parameters_count > PROTOBUF_ENUM_PARAMETERS_MAX {
            return Err(FormatError::schema(format_args!(
                "the enum fields have more than {PROTOBUF_ENUM_PARAMETERS_MAX} constants in all"
            )));
        }
        let index =
            *self.enum_indexes.entry(declared.full_name().to_owned()).or_insert_with(|| {
                let pairs =
                    constants.clone().map(|(name, number)| (ByteString::from(name), number));
                let mut by_name: Vec<_> = pairs.collect();
                let mut by_number: Vec<_> =
                    by_name.iter().map(|(it, n)| (*n, it.clone())).collect();
                by_name.sort();
                by_number.sort_by_key(|(number, _)| *number);
                by_number.dedup_by_key(|(number, _)| *number);
                let unknown_prefix = format!("UNKNOWN_ENUM_VALUE_{name}_");
                self.plan.enums.push(EnumPlan { by_number, by_name, unknown_prefix });
                self.plan.enums.len() - 1
            });
        let mut builder = SchemaBuilder::new(Type::String).name(name).parameter(ENUM, name);
        for (constant, number) in constants {
            builder = builder.parameter(format!("{ENUM}.{constant}"), number.to_string());
        }
        Ok((Kind::Enum(index), builder))
    }
}

fn in_oneof(field: &FieldDescriptor) -> bool {
    field.containing_oneof().is_some_and(|oneof| !oneof.is_synthetic())
}

/// Confluent's converter writes a map as a list of ordinary messages of this form.
fn is_entry(message: &MessageDescriptor) -> bool {
    let has = |number, name| {
        message.get_field(number).is_some_and(|it| it.name() == name && !in_oneof(&it))
    };
    message.name().ends_with("Entry")
        && message.fields().len() == 2
        && has(1, "key")
        && has(2, "value")
}

/// `by_id` for `ByIdEntry`.
fn map_name(entry: &MessageDescriptor) -> String {
    let mut name = String::new();
    for letter in entry.name().strip_suffix("Entry").unwrap_or_default().chars() {
        name.extend((letter.is_ascii_uppercase() && !name.is_empty()).then_some('_'));
        name.push(letter.to_ascii_lowercase());
    }
    name
}

/// A message has a logical type only if it has that type's name and also its fields.
fn role(message: &MessageDescriptor) -> Role {
    use Declared::{Bytes, Int32, Int64, Uint32};
    let (role, kinds): (_, &[Declared]) = match message.full_name() {
        "google.protobuf.Timestamp" => (Role::Timestamp, &[Int64, Int32]),
        "google.type.Date" => (Role::Date, &[Int32, Int32, Int32]),
        "google.type.TimeOfDay" => (Role::Time, &[Int32, Int32, Int32, Int32]),
        "confluent.type.Decimal" => (Role::Decimal, &[Bytes, Uint32, Int32]),
        _ => return Role::Struct,
    };
    let single = |it: &FieldDescriptor| !it.is_list() && !in_oneof(it);
    let found = message.fields().map(|it| (it.number(), it.kind(), single(&it)));
    if found.eq((1..).zip(kinds).map(|(number, kind)| (number, kind.clone(), true))) {
        role
    } else {
        Role::Struct
    }
}

/// The only field of one of Google's wrapper messages.
fn wrapped(message: &MessageDescriptor) -> Option<FieldDescriptor> {
    let name = message.full_name().strip_prefix("google.protobuf.")?;
    let known = WRAPPERS.iter().any(|(_, wrapper)| *wrapper == name) && message.fields().len() == 1;
    message
        .get_field(1)
        .filter(|it| known && !it.supports_presence() && !it.is_list() && !it.is_map())
}

/// A parameter in the field's option `confluent.field_meta`.
fn parameter(field: &FieldDescriptor, name: &str) -> Option<String> {
    field.field_descriptor_proto().options.as_ref()?;
    let options = field.options();
    let (_, meta) =
        options.extensions().find(|(it, _)| it.full_name() == "confluent.field_meta")?;
    let parameters = meta.as_message()?.get_field_by_name("params")?;
    Some(parameters.as_map()?.get(&MapKey::String(name.to_owned()))?.as_str()?.to_owned())
}
