//! Finds a schema for a JSON document, and turns its objects into structs.

use crate::error::{Result, failure};
use headwater_connector::ByteString;
use headwater_connector::formats::{Schema, SchemaBuilder, Type, Value};
use std::collections::BTreeMap;

/// The most fields of all structs of one document. Objects in one array share all their fields.
const SLOTS_MAX: usize = 1 << 21;

/// The longest name of a struct. Each name holds the names of its parents.
const NAME_BYTES_MAX: usize = 4096;

/// The type of a value, or of all items of an array.
#[derive(Default)]
pub(super) enum Shape {
    /// Only null has been seen.
    #[default]
    Unknown,
    Scalar(Type),
    Timestamp,
    /// A regular expression of MongoDB, which is the only [`Value::Struct`] in a document.
    Regex,
    Array(Box<Shape>),
    /// The position and the shape of each field.
    Struct(BTreeMap<ByteString, (usize, Shape)>),
}

/// The types that a document leaves open. Without a type, the field is left out.
#[derive(Clone, Copy)]
pub(super) struct Gaps {
    pub null: Option<Type>,
    pub empty_array: Option<Type>,
    /// Whether a struct without fields has a name.
    pub names_empty: bool,
}

/// The integer in the narrower of JSON's two types that holds it.
pub(super) fn narrow(number: i64) -> Value {
    i32::try_from(number).map_or(Value::Int64(number), Value::Int32)
}

impl Shape {
    /// Finds the shape of `value`, and turns its maps into structs of that shape.
    pub fn of(value: &mut Value, gaps: Gaps) -> Result<Self> {
        let (mut shape, mut slots) = (Self::Unknown, 0);
        shape.absorb(value)?;
        shape.settle(gaps);
        shape.fill(value, &mut slots)?;
        Ok(shape)
    }

    fn absorb(&mut self, value: &Value) -> Result<()> {
        let new = match value {
            Value::Null => return Ok(()),
            Value::Boolean(_) => Self::Scalar(Type::Boolean),
            Value::Int32(_) => Self::Scalar(Type::Int32),
            Value::Int64(_) => Self::Scalar(Type::Int64),
            Value::Float64(_) => Self::Scalar(Type::Float64),
            Value::String(_) => Self::Scalar(Type::String),
            Value::Bytes(_) => Self::Scalar(Type::Bytes),
            Value::Timestamp(_) => Self::Timestamp,
            Value::Struct(_) => Self::Regex,
            Value::Array(_) => Self::Array(Box::default()),
            Value::Map(_) => Self::Struct(BTreeMap::new()),
            other => return Err(failure!("a document cannot hold {}", other.type_name())),
        };
        match (&*self, new) {
            (Self::Unknown, new) => *self = new,
            (old, new) if old.tag() == new.tag() => {}
            _ => return Err(failure!("the items of an array have different types")),
        }
        match (self, value) {
            (Self::Array(shape), Value::Array(items)) => {
                items.iter().try_for_each(|item| shape.absorb(item))
            }
            (Self::Struct(fields), Value::Map(entries)) => {
                entries.iter().try_for_each(|(key, value)| {
                    let Value::String(name) = key else { return Ok(()) };
                    let position = fields.len();
                    let field = fields.entry(name.clone()).or_insert((position, Self::Unknown));
                    field.1.absorb(value)
                })
            }
            _ => Ok(()),
        }
    }

    fn tag(&self) -> u8 {
        match self {
            Self::Scalar(kind) => *kind as u8,
            Self::Unknown => b'?',
            Self::Timestamp => b't',
            Self::Regex => b'r',
            Self::Array(_) => b'[',
            Self::Struct(_) => b'{',
        }
    }

    /// Closes the gaps, and says whether the shape is known.
    fn settle(&mut self, gaps: Gaps) -> bool {
        match self {
            Self::Unknown => gaps.null.map(|kind| *self = Self::Scalar(kind)).is_some(),
            Self::Array(items) if matches!(**items, Self::Unknown) => {
                gaps.empty_array.map(|kind| **items = Self::Scalar(kind)).is_some()
            }
            Self::Array(items) => items.settle(gaps),
            Self::Struct(fields) => {
                fields.retain(|_, (_, shape)| shape.settle(gaps));
                let mut positions: Vec<_> = fields.values_mut().map(|field| &mut field.0).collect();
                positions.sort_unstable();
                positions.into_iter().enumerate().for_each(|(new, position)| *position = new);
                true
            }
            _ => true,
        }
    }

    fn fill(&self, value: &mut Value, slots: &mut usize) -> Result<()> {
        match (self, &mut *value) {
            (Self::Array(shape), Value::Array(items)) => {
                items.iter_mut().try_for_each(|item| shape.fill(item, slots))?;
            }
            (Self::Struct(fields), Value::Map(entries)) => {
                *slots += fields.len();
                if *slots > SLOTS_MAX {
                    return Err(failure!("the document has more than {SLOTS_MAX} fields"));
                }
                let mut values = vec![Value::Null; fields.len()];
                for (key, value) in entries {
                    if let Some((position, shape)) = key.as_str().and_then(|it| fields.get(it))
                        && let Some(slot) = values.get_mut(*position)
                    {
                        shape.fill(value, slots)?;
                        *slot = std::mem::take(value);
                    }
                }
                *value = Value::Struct(values);
            }
            _ => {}
        }
        Ok(())
    }

    /// Bytes that only equal shapes share.
    pub fn signature(&self) -> Vec<u8> {
        let mut out = Vec::new();
        self.sign(&mut out);
        out
    }

    /// About the count of fields behind a signature.
    pub fn weight(signature: &[u8]) -> usize {
        signature.len() / (2 * size_of::<usize>())
    }

    fn sign(&self, out: &mut Vec<u8>) {
        out.push(self.tag());
        match self {
            Self::Array(items) => items.sign(out),
            Self::Struct(fields) => {
                out.extend(fields.len().to_le_bytes());
                for (name, (position, shape)) in fields {
                    out.extend([name.len(), *position].map(usize::to_le_bytes).as_flattened());
                    out.extend_from_slice(name.as_bytes());
                    shape.sign(out);
                }
            }
            _ => {}
        }
    }

    /// An optional schema. A struct gets `name`, and hands it on to the structs in it.
    pub fn schema(&self, name: &str, gaps: Gaps) -> Result<Schema> {
        let text = || SchemaBuilder::new(Type::String).optional().build();
        let builder = match self {
            Self::Unknown => SchemaBuilder::new(Type::String),
            Self::Scalar(kind) => SchemaBuilder::new(*kind),
            Self::Timestamp => SchemaBuilder::timestamp(),
            Self::Regex => SchemaBuilder::new(Type::Struct)
                .name("io.debezium.mongodb.regex")
                .field("regex", text()?)
                .field("options", text()?),
            Self::Array(items) => SchemaBuilder::array(items.schema(name, gaps)?),
            Self::Struct(fields) if fields.is_empty() && !gaps.names_empty => {
                self.fields(name, gaps)?
            }
            Self::Struct(_) => self.fields(name, gaps)?.name(name),
        };
        Ok(builder.optional().build()?)
    }

    /// A required struct without a name, with the fields of this one.
    pub fn fields(&self, name: &str, gaps: Gaps) -> Result<SchemaBuilder> {
        if name.len() > NAME_BYTES_MAX {
            return Err(failure!("the path to an object has more than {NAME_BYTES_MAX} bytes"));
        }
        let mut builder = SchemaBuilder::new(Type::Struct);
        if let Self::Struct(fields) = self {
            let mut fields: Vec<_> = fields.iter().collect();
            fields.sort_unstable_by_key(|(_, (position, _))| *position);
            for (field, (_, shape)) in fields {
                builder = builder.field(&**field, shape.schema(&format!("{name}.{field}"), gaps)?);
            }
        }
        Ok(builder)
    }
}
