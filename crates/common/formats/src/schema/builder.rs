//! Builds a schema, and refuses one that breaks Connect's rules.

use super::{DefaultValue, Logical, Node, Parts, Schema, Type};
use crate::limits::{DECIMAL_SCALE_MAX, SCHEMA_DEPTH_MAX};
use crate::{FormatError, Value};
use std::collections::BTreeMap;
use std::sync::Arc;

/// Builds a [`Schema`]. A new schema is required and has no name.
#[derive(Clone)]
#[must_use]
pub struct SchemaBuilder {
    node: Node,
    definitions: Option<Arc<[Schema]>>,
    /// The parts that come after those of `node`.
    added: Vec<(String, Schema)>,
}

impl SchemaBuilder {
    /// A scalar or a struct. Arrays and maps have their own functions.
    pub fn new(kind: Type) -> Self {
        let node = Node {
            kind,
            logical: None,
            optional: false,
            absent_if_null: false,
            default: None,
            name: None,
            version: None,
            doc: None,
            parameters: Vec::new(),
            reference: None,
            parts: Arc::default(),
        };
        Self { node, definitions: None, added: Vec::new() }
    }

    /// An array.
    pub fn array(items: Schema) -> Self {
        Self::new(Type::Array).field("", items)
    }

    /// A map.
    pub fn map(keys: Schema, values: Schema) -> Self {
        Self::new(Type::Map).field("", keys).field("", values)
    }

    /// Connect's decimal, with `scale` digits after the point.
    pub fn decimal(scale: i32) -> Self {
        let bytes = Self::new(Type::Bytes).name(Logical::DECIMAL).version(1);
        bytes.parameter(Logical::SCALE, scale.to_string())
    }

    /// Connect's date.
    pub fn date() -> Self {
        Self::new(Type::Int32).name(Logical::DATE).version(1)
    }

    /// Connect's time of day.
    pub fn time() -> Self {
        Self::new(Type::Int32).name(Logical::TIME).version(1)
    }

    /// Connect's timestamp.
    pub fn timestamp() -> Self {
        Self::new(Type::Int64).name(Logical::TIMESTAMP).version(1)
    }

    /// A use of the definition at `index` in the list that [`Schema::with_definitions`] gets later.
    ///
    /// The use may be optional, and it may have its own default, doc and parameters. Until it has
    /// its definition, it looks like a struct without fields.
    pub fn reference(index: usize) -> Self {
        let mut builder = Self::new(Type::Struct);
        builder.node.reference = Some(index);
        builder
    }

    /// Allows [`Value::Null`].
    pub fn optional(self) -> Self {
        self.set_optional(true)
    }

    /// Allows or forbids [`Value::Null`].
    pub fn set_optional(mut self, optional: bool) -> Self {
        self.node.optional = optional;
        self
    }

    #[cfg(feature = "json-schema")]
    pub(crate) fn absent_if_null(mut self) -> Self {
        self.node.absent_if_null = true;
        self.optional()
    }

    /// Sets the default. [`Value::Null`] removes it.
    pub fn default_value(mut self, value: impl Into<Value>) -> Self {
        let value = Some(value.into()).filter(|value| !value.is_null());
        self.node.default =
            value.map(|value| Arc::new(DefaultValue { count: value.count(), value }));
        self
    }

    /// Sets the name. The name of a [`Logical`] type makes the schema one of that type.
    pub fn name(mut self, name: impl Into<String>) -> Self {
        self.node.name = Some(name.into());
        self
    }

    /// Sets the version.
    pub fn version(mut self, version: i32) -> Self {
        self.node.version = Some(version);
        self
    }

    /// Sets the documentation.
    pub fn doc(mut self, doc: impl Into<String>) -> Self {
        self.node.doc = Some(doc.into());
        self
    }

    /// Sets a parameter. A parameter that is set again keeps its position.
    pub fn parameter(mut self, name: impl Into<String>, value: impl Into<String>) -> Self {
        self.node.parameters.push((name.into(), value.into()));
        self
    }

    /// Adds a field to a struct.
    pub fn field(mut self, name: impl Into<String>, schema: Schema) -> Self {
        self.added.push((name.into(), schema));
        self
    }

    /// Finishes the schema.
    ///
    /// # Errors
    ///
    /// Two fields have one name, a type has parts that it cannot have, a decimal has no valid
    /// scale, the default does not fit, or the schema is deeper than [`SCHEMA_DEPTH_MAX`].
    pub fn build(self) -> Result<Schema, FormatError> {
        let Self { mut node, mut definitions, added } = self;
        if !added.is_empty() {
            if node.reference.is_some() {
                return Err(FormatError::schema("a reference cannot have fields of its own"));
            }
            let old = Schema { node: Arc::new(node.clone()), definitions: definitions.take() };
            let old = old.parts().map(|part| (part.name().to_owned(), part.schema().into_owned()));
            node.parts = Arc::new(parts(node.kind, old.chain(added).collect())?);
        }
        match (node.kind, node.parts.list.len()) {
            (Type::Struct, _) | (Type::Array, 1) | (Type::Map, 2) => {}
            (Type::Array | Type::Map, 0) => {
                return Err(FormatError::schema("an array or a map needs the type of its content"));
            }
            (_, 0) => {}
            _ => return Err(FormatError::schema("only a struct can have fields")),
        }
        if node.parameters.len() > 1 {
            node.parameters = without_repeats(node.parameters);
        }
        node.logical = logical(&node)?;
        let schema = Schema { node: Arc::new(node), definitions };
        // The default of a type with open references cannot be checked yet. Writers check it.
        if let Some(default) = schema.default_value().filter(|_| schema.definitions_needed() == 0) {
            let refuse = |error| FormatError::schema(format_args!("invalid default: {error}"));
            schema.check(default).map_err(refuse)?;
        }
        Ok(schema)
    }
}

impl Schema {
    /// A builder that starts with all of this schema. The result shares the parts.
    pub fn to_builder(&self) -> SchemaBuilder {
        if self.definition().is_none() {
            let (node, definitions) = (Node::clone(&self.node), self.definitions.clone());
            return SchemaBuilder { node, definitions, added: Vec::new() };
        }
        let node = Node {
            optional: self.is_optional(),
            default: self.shared_default().cloned(),
            doc: self.doc().map(str::to_owned),
            parameters: self.parameters().to_vec(),
            ..self.target().clone()
        };
        SchemaBuilder { node, definitions: self.definitions_of_parts().cloned(), added: Vec::new() }
    }
}

impl std::fmt::Debug for SchemaBuilder {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("SchemaBuilder").field("kind", &self.node.kind).finish_non_exhaustive()
    }
}

fn parts(kind: Type, list: Vec<(String, Schema)>) -> Result<Parts, FormatError> {
    let schemas = || list.iter().map(|(_, schema)| schema);
    let depth = 1 + schemas().map(|schema| schema.node.parts.depth).max().unwrap_or(0);
    if depth > SCHEMA_DEPTH_MAX {
        let reason = format!("the schema nests more than {SCHEMA_DEPTH_MAX} levels deep");
        return Err(FormatError::schema(reason));
    }
    let mut by_name = BTreeMap::new();
    for (index, (name, _)) in list.iter().enumerate().filter(|_| kind == Type::Struct) {
        if by_name.insert(name, index).is_some() {
            return Err(FormatError::schema(format_args!("two fields have the name `{name}`")));
        }
    }
    let by_name = by_name.into_values().collect();
    let definitions_needed = schemas().map(Schema::definitions_needed).max().unwrap_or(0);
    Ok(Parts { list, by_name, definitions_needed, depth })
}

/// Keeps the first position and the last value of each name, as Java's `LinkedHashMap` does.
fn without_repeats(parameters: Vec<(String, String)>) -> Vec<(String, String)> {
    let mut values: BTreeMap<_, _> = parameters.iter().cloned().collect();
    parameters.into_iter().filter_map(|(name, _)| values.remove_entry(&name)).collect()
}

fn logical(node: &Node) -> Result<Option<Logical>, FormatError> {
    Ok(match (node.kind, node.name.as_deref()) {
        (Type::Bytes, Some(Logical::DECIMAL)) => {
            let scale = node.parameters.iter().find(|(name, _)| name == Logical::SCALE);
            match scale.and_then(|(_, scale)| scale.parse::<i32>().ok()) {
                Some(scale) if (-DECIMAL_SCALE_MAX..=DECIMAL_SCALE_MAX).contains(&scale) => {
                    Some(Logical::Decimal { scale })
                }
                _ => {
                    return Err(FormatError::schema(format_args!(
                        "a decimal needs the parameter `scale`, an integer up to {DECIMAL_SCALE_MAX}"
                    )));
                }
            }
        }
        (Type::Int32, Some(Logical::DATE)) => Some(Logical::Date),
        (Type::Int32, Some(Logical::TIME)) => Some(Logical::Time),
        (Type::Int64, Some(Logical::TIMESTAMP)) => Some(Logical::Timestamp),
        _ => None,
    })
}
