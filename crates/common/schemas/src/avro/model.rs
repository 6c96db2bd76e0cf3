//! The types of one schema as an arena. Types refer to each other by position, so they may recur.
//!
//! A chain of named types can be as long as the text allows. Code that follows names must
//! therefore use a work list or a depth bound.

use crate::json::Json;

/// The position of a type in [`Types`].
pub type NodeId = usize;

/// The properties that Avro does not reserve, in the order of the text.
pub type Properties = Vec<(String, Json)>;

/// All types of a schema and of its imports. A named type has one position.
#[derive(Debug, Default)]
pub struct Types(pub(super) Vec<Node>);

impl Types {
    /// An arena without types.
    pub const EMPTY: &Self = &Self(Vec::new());

    /// The type at a position that this arena gave out.
    pub fn node(&self, id: NodeId) -> &Node {
        static ABSENT: Node = Node { kind: Kind::Null, properties: Vec::new() };
        debug_assert!(id < self.0.len());
        self.0.get(id).unwrap_or(&ABSENT)
    }

    /// The structure of the type at a position.
    pub fn kind(&self, id: NodeId) -> &Kind {
        &self.node(id).kind
    }

    /// Every type, by position.
    pub fn nodes(&self) -> &[Node] {
        &self.0
    }
}

/// One type.
#[derive(Debug)]
pub struct Node {
    /// Its structure.
    pub kind: Kind,
    /// Its other properties, among them those of a logical type.
    pub properties: Properties,
}

impl Node {
    /// The value of a property.
    pub fn property(&self, key: &str) -> Option<&Json> {
        self.properties.iter().find(|(name, _)| name == key).map(|(_, value)| value)
    }

    /// The value of a property, if it is a string.
    pub fn text(&self, key: &str) -> Option<&str> {
        self.property(key)?.as_str()
    }

    /// The value of a property, if it is a 32-bit integer.
    pub fn int(&self, key: &str) -> Option<i32> {
        self.property(key)?.as_i64()?.try_into().ok()
    }

    /// The logical type. Avro ignores one that is unknown or that does not fit the type.
    pub fn logical_type(&self) -> Option<&str> {
        let name = self.text("logicalType")?;
        let fits = match (name, &self.kind) {
            ("decimal", Kind::Bytes) => self.is_decimal_within(f64::INFINITY),
            ("decimal", Kind::Fixed { size, .. }) => {
                self.is_decimal_within(std::f64::consts::LOG10_2 * (8.0 * *size as f64 - 1.0))
            }
            ("big-decimal", Kind::Bytes)
            | ("uuid", Kind::String | Kind::Fixed { size: 16, .. })
            | ("duration", Kind::Fixed { size: 12, .. })
            | ("date" | "time-millis", Kind::Int)
            | ("time-micros", Kind::Long) => true,
            (_, Kind::Long) => matches!(
                name.strip_prefix("local-").unwrap_or(name),
                "timestamp-millis" | "timestamp-micros" | "timestamp-nanos"
            ),
            _ => false,
        };
        let java = ["avro.java.string", "java-class", "java-key-class", "java-element-class"];
        (fits && java.iter().all(|key| self.text(key).is_none())).then_some(name)
    }

    fn is_decimal_within(&self, digits_max: f64) -> bool {
        let scale = if self.property("scale").is_some() { self.int("scale") } else { Some(0) };
        self.int("precision").zip(scale).is_some_and(|(precision, scale)| {
            precision > 0 && f64::from(precision) <= digits_max && (0..=precision).contains(&scale)
        })
    }
}

/// The structure of a type, as the Avro specification names it.
#[derive(Debug)]
#[allow(missing_docs, reason = "the Avro specification defines these names")]
pub enum Kind {
    Null,
    Boolean,
    Int,
    Long,
    Float,
    Double,
    Bytes,
    String,
    Array(NodeId),
    Map(NodeId),
    Union(Vec<NodeId>),
    Record { named: Named, is_error: bool, fields: Vec<Field> },
    Enum { named: Named, symbols: Vec<String>, default: Option<String> },
    Fixed { named: Named, size: usize },
}

impl Kind {
    pub(super) fn primitive(name: &str) -> Option<Self> {
        Some(match name {
            "null" => Self::Null,
            "boolean" => Self::Boolean,
            "int" => Self::Int,
            "long" => Self::Long,
            "float" => Self::Float,
            "double" => Self::Double,
            "bytes" => Self::Bytes,
            "string" => Self::String,
            _ => return None,
        })
    }

    /// The word for this kind, such as `int` or `record`.
    pub fn word(&self) -> &'static str {
        match self {
            Self::Null => "null",
            Self::Boolean => "boolean",
            Self::Int => "int",
            Self::Long => "long",
            Self::Float => "float",
            Self::Double => "double",
            Self::Bytes => "bytes",
            Self::String => "string",
            Self::Array(_) => "array",
            Self::Map(_) => "map",
            Self::Union(_) => "union",
            Self::Record { .. } => "record",
            Self::Enum { .. } => "enum",
            Self::Fixed { .. } => "fixed",
        }
    }

    /// The name of a record, an enum or a fixed.
    pub fn named(&self) -> Option<&Named> {
        match self {
            Self::Record { named, .. } | Self::Enum { named, .. } | Self::Fixed { named, .. } => {
                Some(named)
            }
            _ => None,
        }
    }

    /// The name that identifies this type among the branches of a union.
    pub fn full_name(&self) -> &str {
        self.named().map_or(self.word(), |named| named.name.full())
    }

    /// The full name without its namespace.
    pub fn simple_name(&self) -> &str {
        self.named().map_or(self.word(), |named| named.name.simple())
    }

    /// The fields of a record. Other types have none.
    pub fn fields(&self) -> &[Field] {
        if let Self::Record { fields, .. } = self { fields } else { &[] }
    }

    /// Whether a reader of this type converts the writer's other primitive type.
    pub fn promotes(&self, writer: &Self) -> bool {
        matches!(
            (self, writer),
            (Self::Long, Self::Int)
                | (Self::Float, Self::Int | Self::Long)
                | (Self::Double, Self::Int | Self::Long | Self::Float)
                | (Self::Bytes, Self::String)
                | (Self::String, Self::Bytes)
        )
    }
}

/// The parts that records, enums and fixed types share.
#[derive(Debug)]
pub struct Named {
    /// The type's name.
    pub name: Name,
    /// Its documentation.
    pub doc: Option<String>,
    /// Its earlier names.
    pub aliases: Vec<Name>,
}

/// A name with its namespace.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Name(String);

impl Name {
    /// A name with a dot ignores `namespace`. An empty namespace means none.
    pub(super) fn new(name: &str, namespace: &str) -> Self {
        Self(match name.rsplit_once('.').unwrap_or((namespace, name)) {
            ("", simple) => simple.to_owned(),
            (namespace, simple) => [namespace, ".", simple].concat(),
        })
    }

    /// The name with its namespace.
    pub fn full(&self) -> &str {
        &self.0
    }

    /// The name without its namespace.
    pub fn simple(&self) -> &str {
        self.0.rsplit_once('.').map_or(&self.0, |(_, simple)| simple)
    }

    /// The namespace. It is empty if the name has none.
    pub fn namespace(&self) -> &str {
        self.0.rsplit_once('.').map_or("", |(namespace, _)| namespace)
    }
}

/// A field of a record.
#[derive(Debug)]
pub struct Field {
    /// The field's name.
    pub name: String,
    /// Its type.
    pub node: NodeId,
    /// Its documentation.
    pub doc: Option<String>,
    /// The value for a writer that lacks the field. In a stored schema it may not fit the type.
    pub default: Option<Json>,
    /// Its earlier names.
    pub aliases: Vec<String>,
    /// `descending` or `ignore`. `None` means ascending.
    pub(super) order: Option<&'static str>,
    pub(super) properties: Properties,
}
