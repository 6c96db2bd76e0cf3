//! Kafka Connect's schema of a value.
//!
//! A schema is a tree of shared nodes without cycles, so dropping it frees it. A recursive type is
//! a reference to a list of definitions. The root holds that list, and hands it to each part that
//! a caller takes out. This is why the accessors for parts return a `Cow`.

mod builder;
mod check;
mod compare;

pub use builder::SchemaBuilder;

use crate::{FormatError, Value};
use std::borrow::Cow;
use std::fmt;
use std::sync::Arc;

/// The type of a value, with Connect's name, version, doc, parameters and default.
///
/// A clone shares its content. Equal schemas have equal content, whether they are shared or not.
///
/// ```
/// use headwater_formats::{SchemaBuilder, Type, Value};
///
/// let order = SchemaBuilder::new(Type::Struct)
///     .name("shop.Order")
///     .field("id", SchemaBuilder::new(Type::Int64).build()?)
///     .field("total", SchemaBuilder::decimal(2).optional().build()?)
///     .build()?;
/// assert_eq!(order.field("total").map(|field| field.index()), Some(1));
/// order.check(&Value::Struct(vec![Value::Int64(7), Value::Null]))?;
/// # Ok::<(), headwater_formats::FormatError>(())
/// ```
#[derive(Clone)]
pub struct Schema {
    node: Arc<Node>,
    /// The targets of the references in `node`. `None` inside a schema that holds the list.
    definitions: Option<Arc<[Schema]>>,
}

#[derive(Clone)]
struct Node {
    kind: Type,
    logical: Option<Logical>,
    optional: bool,
    /// JSON Schema allows this property to be missing, but not to be null. Equality ignores it.
    absent_if_null: bool,
    default: Option<Arc<DefaultValue>>,
    name: Option<String>,
    version: Option<i32>,
    doc: Option<String>,
    parameters: Vec<(String, String)>,
    /// The position of the definition that this node stands for.
    reference: Option<usize>,
    parts: Arc<Parts>,
}

/// A default. All uses of a type share it, because it may be large.
pub(crate) struct DefaultValue {
    pub value: Value,
    /// The count of values in `value`, itself included.
    pub count: usize,
}

/// The fields of a struct, the items of an array, or the key and the value of a map.
#[derive(Default)]
struct Parts {
    list: Vec<(String, Schema)>,
    /// The positions in `list`, sorted by name. Only a struct has them.
    by_name: Vec<usize>,
    /// The count of definitions that the references below need from an enclosing schema.
    definitions_needed: usize,
    depth: usize,
}

/// Connect's types.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[non_exhaustive]
pub enum Type {
    /// [`Value::Int8`].
    Int8,
    /// [`Value::Int16`].
    Int16,
    /// [`Value::Int32`], or a date or a time.
    Int32,
    /// [`Value::Int64`], or a timestamp.
    Int64,
    /// [`Value::Float32`].
    Float32,
    /// [`Value::Float64`].
    Float64,
    /// [`Value::Boolean`].
    Boolean,
    /// [`Value::String`].
    String,
    /// [`Value::Bytes`], or a decimal.
    Bytes,
    /// [`Value::Array`].
    Array,
    /// [`Value::Map`].
    Map,
    /// [`Value::Struct`].
    Struct,
}

impl Type {
    /// The name that Connect's `Schema.Type.getName` returns.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Int8 => "int8",
            Self::Int16 => "int16",
            Self::Int32 => "int32",
            Self::Int64 => "int64",
            Self::Float32 => "float32",
            Self::Float64 => "float64",
            Self::Boolean => "boolean",
            Self::String => "string",
            Self::Bytes => "bytes",
            Self::Array => "array",
            Self::Map => "map",
            Self::Struct => "struct",
        }
    }
}

impl fmt::Display for Type {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

/// Connect's logical types. A schema has one if it has that type's name and base type.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum Logical {
    /// [`Value::Decimal`] on [`Type::Bytes`].
    Decimal {
        /// The parameter `scale`.
        scale: i32,
    },
    /// [`Value::Date`] on [`Type::Int32`].
    Date,
    /// [`Value::Time`] on [`Type::Int32`].
    Time,
    /// [`Value::Timestamp`] on [`Type::Int64`].
    Timestamp,
}

impl Logical {
    /// The name of a decimal's schema.
    pub const DECIMAL: &str = "org.apache.kafka.connect.data.Decimal";
    /// The name of a date's schema.
    pub const DATE: &str = "org.apache.kafka.connect.data.Date";
    /// The name of a time's schema.
    pub const TIME: &str = "org.apache.kafka.connect.data.Time";
    /// The name of a timestamp's schema.
    pub const TIMESTAMP: &str = "org.apache.kafka.connect.data.Timestamp";
    /// The parameter that holds a decimal's scale.
    pub const SCALE: &str = "scale";
    /// The parameter that holds a decimal's precision, by the custom of Confluent and Debezium.
    pub const PRECISION: &str = "connect.decimal.precision";
    /// The parameter of an `int64` that names one of Avro's times which Connect has no type for: `time-micros`,
    /// `timestamp-micros`, `timestamp-nanos`, or `local-timestamp-` with `millis`, `micros` or `nanos`.
    pub const AVRO_TIME: &str = "logicalType";
}

/// The identity of the parts of an array, a map or a struct. See [`Schema::shape_id`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ShapeId(usize, usize);

/// A field of a struct.
#[derive(Clone, Copy)]
pub struct Field<'a> {
    index: usize,
    entry: &'a (String, Schema),
    definitions: Option<&'a Arc<[Schema]>>,
}

impl<'a> Field<'a> {
    /// The field's name.
    pub fn name(&self) -> &'a str {
        &self.entry.0
    }

    /// The field's position in [`Value::Struct`].
    pub fn index(&self) -> usize {
        self.index
    }

    /// The field's schema.
    pub fn schema(&self) -> Cow<'a, Schema> {
        let schema = &self.entry.1;
        if schema.definitions_needed() == 0 {
            return Cow::Borrowed(schema);
        }
        Cow::Owned(Schema { node: schema.node.clone(), definitions: self.definitions.cloned() })
    }
}

impl fmt::Debug for Field<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {:?}", self.name(), self.schema())
    }
}

impl Schema {
    /// The type. The name `type` is a keyword.
    pub fn kind(&self) -> Type {
        self.target().kind
    }

    /// The logical type, if the schema has one.
    pub fn logical(&self) -> Option<Logical> {
        self.target().logical
    }

    /// Whether the value may be [`Value::Null`].
    pub fn is_optional(&self) -> bool {
        self.node.optional || self.target().optional
    }

    /// The value that stands in for a missing one. It is never [`Value::Null`].
    pub fn default_value(&self) -> Option<&Value> {
        self.shared_default().map(|default| &default.value)
    }

    /// Whether this is Debezium's `source.snapshot`. It is no column, and its null means its default, `false`.
    pub fn is_snapshot_mark(&self) -> bool {
        self.name() == Some("io.debezium.data.Enum")
            && self.parameter("allowed").is_some_and(|it| it.contains("last_in_data_collection"))
    }

    pub(crate) fn shared_default(&self) -> Option<&Arc<DefaultValue>> {
        self.node.default.as_ref().or(self.target().default.as_ref())
    }

    /// The name.
    pub fn name(&self) -> Option<&str> {
        self.target().name.as_deref()
    }

    /// The version.
    pub fn version(&self) -> Option<i32> {
        self.target().version
    }

    /// The documentation.
    pub fn doc(&self) -> Option<&str> {
        self.node.doc.as_deref().or(self.target().doc.as_deref())
    }

    /// The parameters, in the order in which the builder got them.
    pub fn parameters(&self) -> &[(String, String)] {
        let own = &self.node.parameters;
        if own.is_empty() { &self.target().parameters } else { own }
    }

    /// The parameter `name`.
    pub fn parameter(&self, name: &str) -> Option<&str> {
        self.parameters().iter().find(|(key, _)| key == name).map(|(_, value)| value.as_str())
    }

    /// The fields of a struct. Other types have none.
    pub fn fields(&self) -> impl ExactSizeIterator<Item = Field<'_>> + Clone {
        let count = self.target().parts.by_name.len();
        self.parts().take(count)
    }

    /// The field `name` of a struct.
    pub fn field(&self, name: &str) -> Option<Field<'_>> {
        let Parts { list, by_name, .. } = &*self.target().parts;
        let name_at = |index: &usize| list.get(*index).map(|(name, _)| name.as_str());
        self.part(*by_name.get(by_name.binary_search_by_key(&Some(name), name_at).ok()?)?)
    }

    /// The field of a struct at position `index`.
    pub fn field_at(&self, index: usize) -> Option<Field<'_>> {
        self.part(index).filter(|_| self.kind() == Type::Struct)
    }

    /// The schema of a map's keys.
    pub fn key_schema(&self) -> Option<Cow<'_, Schema>> {
        self.part(0).filter(|_| self.kind() == Type::Map).map(|part| part.schema())
    }

    /// The schema of an array's items or of a map's values.
    pub fn value_schema(&self) -> Option<Cow<'_, Schema>> {
        match self.kind() {
            Type::Array => self.part(0).map(|part| part.schema()),
            Type::Map => self.part(1).map(|part| part.schema()),
            _ => None,
        }
    }

    /// The identity of the fields, the items or the entries. It is valid while the schema lives.
    ///
    /// All uses of one definition have the same id, and so do copies that differ only in name,
    /// default or the like. A walk over a schema must remember the ids that it has seen: types may
    /// be recursive, and a shared type may be reachable on very many paths.
    pub fn shape_id(&self) -> ShapeId {
        let parts = &self.target().parts;
        let definitions = self.definitions_of_parts().filter(|_| parts.definitions_needed > 0);
        ShapeId(Arc::as_ptr(parts).addr(), definitions.map_or(0, |list| list.as_ptr().addr()))
    }

    /// Gives each [`SchemaBuilder::reference`] in this schema and in `definitions` its target.
    ///
    /// ```
    /// use headwater_formats::{SchemaBuilder, Type};
    ///
    /// let node = SchemaBuilder::new(Type::Struct)
    ///     .name("Node")
    ///     .field("next", SchemaBuilder::reference(0).optional().build()?)
    ///     .build()?;
    /// let list = node.clone().with_definitions(vec![node])?;
    /// let next = list.field("next").unwrap().schema();
    /// assert_eq!((next.name(), next.is_optional()), (Some("Node"), true));
    /// # Ok::<(), headwater_formats::FormatError>(())
    /// ```
    ///
    /// # Errors
    ///
    /// A reference has no definition, or a definition is itself only a reference.
    pub fn with_definitions(self, definitions: Vec<Schema>) -> Result<Self, FormatError> {
        if self.definitions_needed() == 0 {
            return Ok(self);
        }
        if definitions.iter().chain([&self]).any(|it| it.definitions_needed() > definitions.len()) {
            return Err(FormatError::schema("a reference has no definition"));
        }
        if definitions.iter().any(|definition| definition.node.reference.is_some()) {
            return Err(FormatError::schema("a definition is only a reference to another"));
        }
        Ok(Self { node: self.node, definitions: Some(definitions.into()) })
    }

    pub(crate) fn type_name(&self) -> &'static str {
        match self.logical() {
            Some(Logical::Decimal { .. }) => "decimal",
            Some(Logical::Date) => "date",
            Some(Logical::Time) => "time",
            Some(Logical::Timestamp) => "timestamp",
            None => self.kind().as_str(),
        }
    }

    #[cfg(feature = "json-schema")]
    pub(crate) fn is_reference(&self) -> bool {
        self.node.reference.is_some()
    }

    /// About the bytes that a changed copy needs. A copy shares the parts.
    #[cfg(feature = "json-schema")]
    pub(crate) fn own_bytes(&self) -> usize {
        let parameters = self.parameters().iter().flat_map(|(name, value)| [&**name, value]);
        let texts = parameters.chain(self.name()).chain(self.doc());
        let default = self.shared_default().map_or(0, |default| default.count) * size_of::<Value>();
        texts.map(|text| size_of::<String>() + text.len()).sum::<usize>() + default
    }

    pub(crate) fn is_absent_if_null(&self) -> bool {
        self.node.absent_if_null
    }

    /// The count of definitions that the open references in this schema need.
    pub(crate) fn definitions_needed(&self) -> usize {
        match (&self.definitions, self.node.reference) {
            (Some(_), _) => 0,
            (None, Some(index)) => index.saturating_add(1),
            (None, None) => self.node.parts.definitions_needed,
        }
    }

    fn definition(&self) -> Option<&Schema> {
        self.definitions.as_ref()?.get(self.node.reference?)
    }

    fn target(&self) -> &Node {
        &self.definition().unwrap_or(self).node
    }

    fn definitions_of_parts(&self) -> Option<&Arc<[Schema]>> {
        self.definition().and_then(|it| it.definitions.as_ref()).or(self.definitions.as_ref())
    }

    fn part(&self, index: usize) -> Option<Field<'_>> {
        let entry = self.target().parts.list.get(index)?;
        Some(Field { index, entry, definitions: self.definitions_of_parts() })
    }

    /// The fields of a struct, the items of an array, or the keys and values of a map.
    pub(crate) fn parts(&self) -> impl ExactSizeIterator<Item = Field<'_>> + Clone {
        let definitions = self.definitions_of_parts();
        let list = self.target().parts.list.iter().enumerate();
        list.map(move |(index, entry)| Field { index, entry, definitions })
    }
}

/// The name of the logical type or of the type, as [`Value::type_name`] spells it.
impl fmt::Display for Schema {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.type_name())
    }
}
