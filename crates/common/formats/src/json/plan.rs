//! A schema in the form that the JSON reader and writer run on: a flat table with escaped names.

use super::scan::Token;
use super::{JsonOptions, print};
use crate::schema::DefaultValue;
use crate::{Logical, Schema, ShapeId, Type};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The name of a struct that stands for a union. At most one of its fields is not null.
pub const ONE_OF: &str = "io.confluent.connect.json.OneOf";

/// The name of a string that holds any JSON value as text. Debezium uses it for JSON columns.
pub(crate) const JSON_TEXT: &str = "io.debezium.data.Json";

/// The parameter that marks a [`JSON_TEXT`] whose record holds the value itself, not its text.
pub(crate) const JSON_INLINE: &str = "headwater.json.inline";

/// The most unions directly inside each other in which the reader looks for a branch.
const UNIONS_NESTED_MAX: usize = 8;

/// The converter whose JSON the codec speaks.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Dialect {
    /// Kafka's `JsonConverter`.
    Connect,
    /// Confluent's `JsonSchemaConverter`. It has unions, and other entries of maps.
    #[cfg_attr(not(feature = "json-schema"), allow(dead_code))]
    JsonSchema,
}

pub(super) struct Plan {
    pub root: Node,
    pub shapes: Vec<Shape>,
    pub options: JsonOptions,
    pub dialect: Dialect,
}

pub(super) struct Node {
    pub kind: Kind,
    pub optional: bool,
    pub absent_if_null: bool,
    pub is_snapshot_mark: bool,
    pub default: Option<Arc<DefaultValue>>,
    /// The position of the parts in [`Plan::shapes`].
    pub shape: usize,
    /// The name of the type, for errors.
    pub type_name: &'static str,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    Boolean,
    Int8,
    Int16,
    Int32,
    Int64,
    Float32,
    Float64,
    String,
    Bytes,
    Decimal(i32),
    Date,
    Time,
    Timestamp,
    Array,
    /// A map that is a JSON object.
    Object,
    /// A map that is an array of entries.
    Entries,
    Struct,
    Union,
    /// Any JSON value, held as its text.
    Inline,
    /// Any JSON value, held as a value without a schema.
    Any,
}

#[derive(Default)]
pub(super) struct Shape {
    pub parts: Vec<Part>,
    pub by_name: BTreeMap<Box<str>, usize>,
    /// For a union: the [`Token::bit`]s that some branch takes.
    pub tokens: u8,
}

pub(super) struct Part {
    pub name: Box<str>,
    /// `"name":`, escaped.
    pub key: Box<[u8]>,
    pub node: Node,
}

/// A value without a schema.
pub(super) const ANY: Node = Node {
    kind: Kind::Any,
    optional: true,
    absent_if_null: false,
    is_snapshot_mark: false,
    default: None,
    shape: usize::MAX,
    type_name: "a value without structs",
};

static NO_SHAPE: Shape = Shape { parts: Vec::new(), by_name: BTreeMap::new(), tokens: 0 };
static NO_SCHEMA: Node = ANY;

impl Plan {
    pub fn new(schema: Option<&Schema>, options: JsonOptions, dialect: Dialect) -> Self {
        let mut found = Found { dialect, positions: BTreeMap::new(), schemas: Vec::new() };
        let root = schema.map_or(ANY, |schema| found.node(schema));
        let mut plan = Self { root, shapes: Vec::new(), options, dialect };
        // A loop, not recursion: a chain of definitions can be very long.
        while let Some(schema) = found.schemas.get(plan.shapes.len()).cloned() {
            plan.shapes.push(found.shape(&schema));
        }
        for _ in (0..UNIONS_NESTED_MAX).filter(|_| dialect == Dialect::JsonSchema) {
            let of =
                |shape: &Shape| shape.parts.iter().fold(0, |all, it| all | plan.tokens(&it.node));
            let tokens: Vec<u8> = plan.shapes.iter().map(of).collect();
            plan.shapes.iter_mut().zip(tokens).for_each(|(shape, tokens)| shape.tokens = tokens);
        }
        plan
    }

    pub fn shape(&self, node: &Node) -> &Shape {
        self.shapes.get(node.shape).unwrap_or(&NO_SHAPE)
    }

    /// The items of an array (0), or the keys (0) and values (1) of a map. The parts of a value
    /// without a schema have none either.
    pub fn part(&self, node: &Node, index: usize) -> &Node {
        self.shape(node).parts.get(index).map_or(&NO_SCHEMA, |part| &part.node)
    }

    /// The [`Token::bit`]s with which a value of `node` can start, apart from null.
    pub fn tokens(&self, node: &Node) -> u8 {
        match node.kind {
            Kind::Boolean => Token::Boolean.bit(),
            Kind::String | Kind::Bytes => Token::String.bit(),
            Kind::Decimal(_) => Token::Number.bit() | Token::String.bit(),
            Kind::Array | Kind::Entries => Token::Array.bit(),
            Kind::Object | Kind::Struct => Token::Object.bit(),
            Kind::Union => self.shape(node).tokens,
            Kind::Inline | Kind::Any => u8::MAX,
            _ => Token::Number.bit(),
        }
    }

    /// The default that stands in for null.
    pub fn replacement<'a>(&self, node: &'a Node) -> Option<&'a DefaultValue> {
        node.default.as_deref().filter(|_| {
            self.options.replace_null_with_default
                || !node.optional
                || (node.is_snapshot_mark && self.options.fills_snapshot_mark)
        })
    }
}

/// The arrays, maps and structs that the plan has met, in the order of their shapes.
struct Found {
    dialect: Dialect,
    positions: BTreeMap<ShapeId, usize>,
    schemas: Vec<Schema>,
}

impl Found {
    fn node(&mut self, schema: &Schema) -> Node {
        let mut shape = usize::MAX;
        if matches!(schema.kind(), Type::Array | Type::Map | Type::Struct) {
            shape = *self.positions.entry(schema.shape_id()).or_insert_with(|| {
                self.schemas.push(schema.clone());
                self.schemas.len() - 1
            });
        }
        Node {
            kind: kind(schema, self.dialect),
            optional: schema.is_optional(),
            absent_if_null: self.dialect == Dialect::JsonSchema && schema.is_absent_if_null(),
            is_snapshot_mark: schema.is_snapshot_mark(),
            default: schema.shared_default().cloned(),
            shape,
            type_name: schema.type_name(),
        }
    }

    fn shape(&mut self, schema: &Schema) -> Shape {
        let mut shape = Shape::default();
        for part in schema.parts() {
            let mut key = Vec::new();
            print::string(part.name(), &mut key);
            key.push(b':');
            shape.by_name.insert(part.name().into(), part.index());
            let node = self.node(&part.schema());
            shape.parts.push(Part { name: part.name().into(), key: key.into(), node });
        }
        shape
    }
}

fn kind(schema: &Schema, dialect: Dialect) -> Kind {
    let json_schema = dialect == Dialect::JsonSchema;
    match (schema.logical(), schema.kind()) {
        (Some(Logical::Decimal { scale }), _) => Kind::Decimal(scale),
        (Some(Logical::Date), _) => Kind::Date,
        (Some(Logical::Time), _) => Kind::Time,
        (Some(Logical::Timestamp), _) => Kind::Timestamp,
        (_, Type::Boolean) => Kind::Boolean,
        (_, Type::Int8) => Kind::Int8,
        (_, Type::Int16) => Kind::Int16,
        (_, Type::Int32) => Kind::Int32,
        (_, Type::Int64) => Kind::Int64,
        (_, Type::Float32) => Kind::Float32,
        (_, Type::Float64) => Kind::Float64,
        (_, Type::String) if json_schema && is_inline(schema) => Kind::Inline,
        (_, Type::String) => Kind::String,
        (_, Type::Bytes) => Kind::Bytes,
        (_, Type::Array) => Kind::Array,
        (_, Type::Map) if is_object(schema, dialect) => Kind::Object,
        (_, Type::Map) => Kind::Entries,
        (_, Type::Struct) if json_schema && schema.name() == Some(ONE_OF) => Kind::Union,
        (_, Type::Struct) => Kind::Struct,
    }
}

/// Whether the string holds the JSON text of a part that has no Connect type.
pub fn is_inline(schema: &Schema) -> bool {
    schema.name() == Some(JSON_TEXT) && schema.parameter(JSON_INLINE).is_some()
}

/// Whether a map is a JSON object. Otherwise it is an array of entries.
pub(crate) fn is_object(map: &Schema, dialect: Dialect) -> bool {
    map.key_schema().is_some_and(|keys| {
        keys.kind() == Type::String && (dialect == Dialect::Connect || !keys.is_optional())
    })
}
