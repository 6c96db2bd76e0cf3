//! Derives a `.proto` text from Connect's schema, as Confluent's converter does.
//!
//! The root is the only top-level message. Every other type is declared inside the message that
//! uses it first. A map becomes a list of `...Entry` messages, because its key may have any type.

use super::{ENUM, ProtobufNulls, TAG, TYPE, UNION_PREFIX, WRAPPERS};
use crate::limits::SCHEMA_TEXT_BYTES_MAX;
use crate::{FormatError, Logical, Schema, ShapeId, Type};
use headwater_schemas::limits::PROTOBUF_DEPTH_MAX;
use headwater_schemas::protobuf::ProtobufSchema;
use std::collections::{BTreeMap, BTreeSet};

type Outcome<T> = Result<T, FormatError>;

/// Protobuf keeps these field numbers for itself.
const RESERVED_NUMBERS: std::ops::Range<u32> = 19_000..20_000;

pub(crate) fn schema_text(schema: &Schema, nulls: ProtobufNulls) -> Outcome<String> {
    let mut writer = Writer { nulls, ..Writer::default() };
    let (package, body) = if schema.kind() == Type::Struct {
        let name = writer.name_of(schema);
        let (package, name) = name.rsplit_once('.').unwrap_or(("", &name));
        package.split('.').filter(|_| !package.is_empty()).try_for_each(check_name)?;
        let mut top = Scope { name: package.to_owned(), ..Scope::default() };
        writer.declare(&mut top, name, schema)?;
        (package.to_owned(), top.types)
    } else {
        let scalar = scalar(schema).filter(|_| schema.logical().is_none());
        let Some((scalar, wrapper)) = scalar.and_then(wrapper) else {
            let reason = format!("a Protobuf record must be a struct or a primitive, not {schema}");
            return Err(FormatError::schema(reason));
        };
        ("google.protobuf".to_owned(), format!("message {wrapper} {{ {scalar} value = 1; }}"))
    };
    let package = if package.is_empty() { package } else { format!("package {package};") };
    let imports: String = writer.imports.iter().map(|it| format!("import '{it}.proto';")).collect();
    let parsed =
        ProtobufSchema::parse(&format!("syntax = 'proto3'; {package} {imports} {body}"), &[])?;
    parsed.descriptor()?;
    Ok(parsed.canonical().to_owned())
}

#[derive(Default)]
struct Writer {
    nulls: ProtobufNulls,
    imports: Vec<&'static str>,
    /// Each declared type by its name, which is unique in the file, with the scope that holds it.
    declared: BTreeMap<String, (Schema, String)>,
    /// The messages that are being written, from the outermost.
    open: Vec<(ShapeId, String)>,
    unnamed_count: usize,
    bytes_count: usize,
}

/// A message that is being written.
#[derive(Default)]
struct Scope {
    name: String,
    /// The names of its fields and of the constants of its enums. No type may have one of them.
    taken: BTreeSet<String>,
    /// The numbers that fields have in their parameters.
    numbers: BTreeSet<u32>,
    last_number: u32,
    types: String,
}

impl Writer {
    fn name_of(&mut self, schema: &Schema) -> String {
        schema.name().filter(|name| !name.is_empty()).map(str::to_owned).unwrap_or_else(|| {
            self.unnamed_count += 1;
            format!("ConnectDefault{}", self.unnamed_count)
        })
    }

    /// The name of a struct, a map's entry or an enum. The first use declares the type.
    fn type_name(&mut self, scope: &mut Scope, schema: &Schema) -> Outcome<String> {
        let is_open = |(id, _): &&(ShapeId, String)| *id == schema.shape_id();
        if let Some((_, name)) = self.open.iter().find(is_open).filter(|_| schema.name().is_none())
        {
            return Ok(name.clone());
        }
        let full_name = self.name_of(schema);
        let mut stem = full_name.rsplit('.').next().unwrap_or_default().to_owned();
        let suffix = if schema.kind() == Type::Map { "Entry" } else { "" };
        if schema.kind() == Type::Map && stem.contains('_') {
            let words = stem.split('_').filter_map(|word| word.split_at_checked(1));
            stem = words.map(|(first, rest)| first.to_uppercase() + &rest.to_lowercase()).collect();
        } else if scope.taken.contains(&stem) && suffix.is_empty() {
            stem += "Message";
        }
        let (mut name, mut attempt) = (format!("{stem}{suffix}"), 1);
        loop {
            match self.declared.get(&name) {
                Some((known, holder)) if same_type(known, schema) => {
                    let visible = format!("{}.", scope.name).starts_with(&format!("{holder}."));
                    return Ok(if visible || holder.is_empty() {
                        name
                    } else {
                        format!(".{holder}.{name}")
                    });
                }
                None if !scope.taken.contains(&name) => return self.declare(scope, &name, schema),
                _ => attempt += 1,
            }
            name = format!("{stem}{attempt}{suffix}");
            self.spend(name.len())?;
        }
    }

    fn declare(&mut self, scope: &mut Scope, name: &str, schema: &Schema) -> Outcome<String> {
        check_name(name)?;
        if schema.kind() == Type::String {
            return self.declare_enum(scope, name, schema);
        }
        if self.open.len() == PROTOBUF_DEPTH_MAX {
            let reason = format!("the schema nests more than {PROTOBUF_DEPTH_MAX} messages deep");
            return Err(FormatError::schema(reason));
        }
        self.declared.insert(name.to_owned(), (schema.clone(), scope.name.clone()));
        self.open.push((schema.shape_id(), name.to_owned()));
        let full_name = format!("{}.{name}", scope.name).trim_start_matches('.').to_owned();
        let mut inner = Scope { name: full_name, ..Scope::default() };
        let fields = self.fields(&mut inner, schema)?;
        self.open.pop();
        scope.types += &format!("message {name} {{ {fields} {} }}", inner.types);
        Ok(name.to_owned())
    }

    fn declare_enum(&mut self, scope: &mut Scope, name: &str, schema: &Schema) -> Outcome<String> {
        let (mut body, mut numbers, mut clashes) = (String::new(), BTreeSet::new(), false);
        let mut constants: Vec<_> = constants(schema).collect();
        // In proto3 the first constant must be zero.
        constants.sort_by_key(|(_, number)| *number != "0");
        for (constant, number) in &constants {
            check_name(constant)?;
            let invalid = |_| FormatError::schema(format_args!("{constant} has no valid number"));
            let number: i32 = number.parse().map_err(invalid)?;
            numbers.insert(number);
            clashes |= !scope.taken.insert((*constant).to_owned());
            body += &format!("{constant} = {number};");
        }
        self.spend(body.len())?;
        let alias = if numbers.len() < constants.len() { "option allow_alias = true;" } else { "" };
        let text = format!("enum {name} {{ {alias} {body} }}");
        // Constants belong to the scope around their enum, so a second use of a name needs its own.
        let (text, holder, path) = if clashes {
            let outer = format!("{name}Scope");
            (
                format!("message {outer} {{ {text} }}"),
                format!("{}.{outer}", scope.name),
                format!("{outer}.{name}"),
            )
        } else {
            (text, scope.name.clone(), name.to_owned())
        };
        scope.types += &text;
        self.declared.insert(name.to_owned(), (schema.clone(), holder));
        Ok(path)
    }

    fn fields(&mut self, scope: &mut Scope, schema: &Schema) -> Outcome<String> {
        if let (Some(key), Some(value)) = (schema.key_schema(), schema.value_schema()) {
            return Ok(self.field(scope, "key", 1, &key, Place::Message)?
                + &self.field(scope, "value", 2, &value, Place::Message)?);
        }
        // Each group is a oneof with its members, or one plain field.
        let mut groups = Vec::new();
        for field in schema.fields() {
            let schema = field.schema().into_owned();
            let oneof = schema.name().and_then(|name| name.strip_prefix(UNION_PREFIX));
            let oneof = oneof.filter(|_| schema.kind() == Type::Struct).map(str::to_owned);
            let members = match oneof {
                Some(_) => schema
                    .fields()
                    .map(|it| (it.name().to_owned(), it.schema().into_owned()))
                    .collect(),
                None => vec![(field.name().to_owned(), schema)],
            };
            self.spend(members.len())?;
            scope.taken.extend(members.iter().map(|(name, _)| name.clone()));
            scope.numbers.extend(members.iter().filter_map(|(_, schema)| tag(schema)));
            groups.push((oneof, members));
        }
        let mut text = String::new();
        for (oneof, members) in groups {
            let place = if oneof.is_some() { Place::Oneof } else { Place::Message };
            let mut lines = String::new();
            for (name, schema) in members {
                let number = tag(&schema).unwrap_or_else(|| scope.next_number());
                lines += &self
                    .field(scope, &name, number, &schema, place)
                    .map_err(|it| it.in_field(&name))?;
            }
            text += &match oneof {
                Some(name) => check_name(&name).map(|()| format!("oneof {name} {{ {lines} }}"))?,
                None => lines,
            };
        }
        Ok(text)
    }

    fn field(
        &mut self,
        scope: &mut Scope,
        name: &str,
        number: u32,
        schema: &Schema,
        place: Place,
    ) -> Outcome<String> {
        check_name(name)?;
        let is_repeated = |schema: &Schema| matches!(schema.kind(), Type::Array | Type::Map);
        let items = schema.value_schema().filter(|_| schema.kind() == Type::Array);
        if items.as_deref().is_some_and(is_repeated) || place == Place::Oneof && is_repeated(schema)
        {
            return Err(FormatError::schema(
                "Protobuf cannot hold an array or a map directly in an array or a oneof",
            ));
        }
        let marks_null = self.nulls == ProtobufNulls::Optional && place == Place::Message;
        let label = match schema.is_optional() && marks_null {
            _ if is_repeated(schema) => "repeated",
            true => "optional",
            false => "",
        };
        let item = items.as_deref().unwrap_or(schema);
        let line =
            format!("{label} {} {name} = {number} {};", self.item_type(scope, item)?, meta(item));
        self.spend(line.len())?;
        Ok(line)
    }

    fn item_type(&mut self, scope: &mut Scope, schema: &Schema) -> Outcome<String> {
        let wraps = self.nulls == ProtobufNulls::Wrapper && schema.is_optional();
        let (import, name) = match (schema.logical(), scalar(schema)) {
            (Some(Logical::Decimal { .. }), _) => {
                ("confluent/type/decimal", "confluent.type.Decimal".into())
            }
            (Some(Logical::Date), _) => ("google/type/date", "google.type.Date".into()),
            (Some(Logical::Time), _) => ("google/type/timeofday", "google.type.TimeOfDay".into()),
            (Some(Logical::Timestamp), _) => {
                ("google/protobuf/timestamp", "google.protobuf.Timestamp".into())
            }
            (None, None) => return self.type_name(scope, schema),
            (None, Some(scalar)) => match wrapper(scalar).filter(|_| wraps) {
                Some((_, wrapper)) => {
                    ("google/protobuf/wrappers", format!("google.protobuf.{wrapper}"))
                }
                None => return Ok(scalar.to_owned()),
            },
        };
        if !self.imports.contains(&import) {
            self.imports.push(import);
        }
        Ok(name)
    }

    fn spend(&mut self, bytes_count: usize) -> Outcome<()> {
        self.bytes_count += bytes_count;
        if self.bytes_count > SCHEMA_TEXT_BYTES_MAX {
            let reason = format!("the schema's text is longer than {SCHEMA_TEXT_BYTES_MAX} bytes");
            return Err(FormatError::schema(reason));
        }
        Ok(())
    }
}

#[derive(Clone, Copy, PartialEq)]
enum Place {
    Message,
    Oneof,
}

impl Scope {
    fn next_number(&mut self) -> u32 {
        let is_free = |it: &u32| !self.numbers.contains(it) && !RESERVED_NUMBERS.contains(it);
        self.last_number = (self.last_number + 1..).find(is_free).unwrap_or_default();
        self.last_number
    }
}

fn tag(schema: &Schema) -> Option<u32> {
    schema.parameter(TAG)?.parse().ok()
}

fn constants(schema: &Schema) -> impl Iterator<Item = (&str, &str)> {
    let parameters = schema.parameters().iter();
    parameters
        .filter_map(|(key, number)| Some((key.strip_prefix(ENUM)?.strip_prefix('.')?, &**number)))
}

fn same_type(left: &Schema, right: &Schema) -> bool {
    let fields = |it: &Schema| -> Vec<_> {
        it.fields().map(|field| (field.name().to_owned(), field.schema().into_owned())).collect()
    };
    match left.kind() {
        kind if kind != right.kind() => false,
        Type::String => constants(left).eq(constants(right)),
        _ if left.shape_id() == right.shape_id() => true,
        Type::Map => {
            left.key_schema() == right.key_schema() && left.value_schema() == right.value_schema()
        }
        _ => fields(left) == fields(right),
    }
}

/// The scalar type of a schema that is neither an enum nor made of parts.
fn scalar(schema: &Schema) -> Option<&str> {
    let (usual, others): (_, &[&str]) = match schema.kind() {
        Type::Int8 | Type::Int16 => ("int32", &[]),
        Type::Int32 => ("int32", &["sint32", "sfixed32"]),
        Type::Int64 => ("int64", &["uint32", "fixed32", "uint64", "sint64", "fixed64", "sfixed64"]),
        Type::Float32 => ("float", &[]),
        Type::Float64 => ("double", &[]),
        Type::Boolean => ("bool", &[]),
        Type::String if schema.parameter(ENUM).is_none() => ("string", &[]),
        Type::Bytes => ("bytes", &[]),
        Type::String | Type::Array | Type::Map | Type::Struct => return None,
    };
    Some(schema.parameter(TYPE).filter(|it| others.contains(it)).unwrap_or(usual))
}

/// The wrapper message that can hold a scalar, with the type of its field.
fn wrapper(scalar: &str) -> Option<(&'static str, &'static str)> {
    let scalar = match scalar {
        "sint32" | "sfixed32" => "int32",
        "sint64" | "sfixed64" => "int64",
        "fixed32" => "uint32",
        "fixed64" => "uint64",
        other => other,
    };
    WRAPPERS.into_iter().find(|(it, _)| *it == scalar)
}

/// The option that keeps the parts of a type that Protobuf lacks.
fn meta(schema: &Schema) -> String {
    let pair = |key, value: i32| format!("{{ value: '{value}', key: '{key}' }}");
    let parameters = match (schema.logical(), schema.kind()) {
        (Some(Logical::Decimal { scale }), _) => {
            let precision = schema.parameter(Logical::PRECISION).and_then(|it| it.parse().ok());
            precision.map(|it| pair("precision", it) + ",").unwrap_or_default()
                + &pair("scale", scale)
        }
        (_, kind @ (Type::Int8 | Type::Int16)) => {
            format!("{{ key: 'connect.type', value: '{kind}' }}")
        }
        _ => return String::new(),
    };
    format!("[(confluent.field_meta) = {{ params: [{parameters}] }}]")
}

fn check_name(name: &str) -> Outcome<()> {
    let valid = name.starts_with(|it: char| !it.is_ascii_digit())
        && name.chars().all(|it| it.is_ascii_alphanumeric() || it == '_');
    if valid {
        Ok(())
    } else {
        Err(FormatError::schema(format_args!("{name:?} is not a valid name in Protobuf")))
    }
}
