//! Decides once, for each type of a schema, which [`Value`](crate::Value) stands for it.

use super::clock::Clock;
use super::names;
use crate::limits::DECIMAL_SCALE_MAX;
use crate::{FormatError, Logical};
use bytestring::ByteString;
use headwater_schemas::ParsedSchema;
use headwater_schemas::avro::model::{Kind, Node, NodeId, Types};
use std::collections::BTreeMap;

pub(super) struct Plan {
    schema: ParsedSchema,
    pub root: NodeId,
    /// The entry for each type is at the type's own position.
    ops: Box<[Op]>,
    parts: Box<[Part]>,
    clocks: Box<[Option<Clock>]>,
}

/// How to read and write one type.
#[repr(u8)]
pub(super) enum Op {
    Null,
    Boolean,
    Int8,
    Int16,
    Int32,
    Int64,
    Float32,
    Float64,
    String,
    Date,
    Time,
    Timestamp,
    /// With a size, this is a fixed type.
    Bytes {
        size: Option<usize>,
    },
    Decimal {
        scale: i32,
        size: Option<usize>,
    },
    Enum(Box<Symbols>),
    Array(NodeId),
    Map(NodeId),
    /// An array of records that stands for a map whose keys are not strings.
    Entries {
        key: NodeId,
        value: NodeId,
    },
    Record(Box<[Part]>),
    /// A union of null and one other type. `null_at` is 0 or 1.
    Optional {
        null_at: u8,
        inner: NodeId,
    },
    /// Any other union. Its value is a struct with a field for each member, of which one is set.
    Union {
        null_at: Option<usize>,
        members: Box<[NodeId]>,
    },
}

/// A field or an item, with all that the hot loops need to know about the common types.
///
/// A `match` on [`Op`] compiles to an indirect jump, which processors predict poorly. The loops
/// therefore test the bits of `common` first, because each test compiles to a plain branch.
#[derive(Clone, Copy, Default)]
pub(super) struct Part {
    /// The type. For an optional type it is the one beside null.
    pub id: NodeId,
    /// The position of null, if the type is optional.
    pub null_at: Option<u8>,
    common: u16,
}

impl Part {
    pub const STRING: u16 = 1;
    pub const INT32: u16 = 1 << 1;
    pub const INT64: u16 = 1 << 2;
    pub const FLOAT64: u16 = 1 << 3;
    pub const BOOLEAN: u16 = 1 << 4;
    pub const TIMESTAMP: u16 = 1 << 5;
    pub const RECORD: u16 = 1 << 6;

    fn new(ops: &[Op], id: NodeId) -> Self {
        let common = match ops.get(id) {
            Some(Op::Optional { null_at, inner }) => {
                return Self { null_at: Some(*null_at), ..Self::new(ops, *inner) };
            }
            Some(Op::String) => Self::STRING,
            Some(Op::Int32) => Self::INT32,
            Some(Op::Int64) => Self::INT64,
            Some(Op::Float64) => Self::FLOAT64,
            Some(Op::Boolean) => Self::BOOLEAN,
            Some(Op::Timestamp) => Self::TIMESTAMP,
            Some(Op::Record(_)) => Self::RECORD,
            _ => 0,
        };
        Self { id, null_at: None, common }
    }

    #[inline(always)]
    pub fn is(self, common: u16) -> bool {
        self.common & common != 0
    }
}

pub(super) struct Symbols {
    pub list: Box<[ByteString]>,
    positions: BTreeMap<ByteString, usize>,
}

impl Symbols {
    /// A search through this many symbols is faster than one in the tree.
    const FEW: usize = 12;

    #[inline]
    pub fn position(&self, symbol: &str) -> Result<usize, FormatError> {
        let found = match self.list.len() <= Self::FEW {
            true => self.list.iter().position(|known| **known == *symbol),
            false => self.positions.get(symbol).copied(),
        };
        found.ok_or_else(|| {
            FormatError::value(format_args!("the enum has no symbol `{symbol:.80}`"))
        })
    }
}

impl Plan {
    pub fn new(schema: &ParsedSchema) -> Result<Self, FormatError> {
        let avro = schema.as_avro().ok_or_else(|| {
            FormatError::schema(format_args!("the schema is {}, not AVRO", schema.schema_type()))
        })?;
        let nodes = avro.types().nodes();
        let mut ops: Box<[Op]> = nodes.iter().map(|node| op(avro.types(), node)).collect();
        let parts: Box<[_]> = (0..ops.len()).map(|id| Part::new(&ops, id)).collect();
        for (op, node) in ops.iter_mut().zip(nodes) {
            if let Op::Record(fields) = op {
                let all = node.kind.fields().iter();
                *fields = all.filter_map(|field| parts.get(field.node).copied()).collect();
            }
        }
        let clocks = nodes.iter().zip(&ops).map(|(node, op)| Clock::of(node, op)).collect();
        Ok(Self { schema: schema.clone(), root: avro.root(), ops, parts, clocks })
    }

    pub fn source(&self) -> &ParsedSchema {
        &self.schema
    }

    pub fn types(&self) -> &Types {
        self.schema.as_avro().map_or(Types::EMPTY, |avro| avro.types())
    }

    #[inline]
    pub fn op(&self, id: NodeId) -> &Op {
        self.ops.get(id).unwrap_or(&Op::Null)
    }

    #[inline]
    pub fn part(&self, id: NodeId) -> Part {
        self.parts.get(id).copied().unwrap_or_default()
    }

    pub fn clock(&self, id: NodeId) -> Option<Clock> {
        self.clocks.get(id).copied().flatten()
    }

    /// Adds the name of a record's field to the path of an error.
    #[cold]
    pub fn in_field(&self, error: FormatError, record: NodeId, index: usize) -> FormatError {
        error.in_field(self.types().kind(record).fields().get(index).map_or("", |it| &it.name))
    }
}

fn op(types: &Types, node: &Node) -> Op {
    // Old converters wrote only Connect's name of a logical type.
    let is = |avro: &str, connect: &str| {
        node.text("logicalType") == Some(avro) || node.text("connect.name") == Some(connect)
    };
    let bytes = |size| match scale(node).filter(|_| is("decimal", Logical::DECIMAL)) {
        Some(scale) => Op::Decimal { scale, size },
        None => Op::Bytes { size },
    };
    match &node.kind {
        Kind::Null => Op::Null,
        Kind::Boolean => Op::Boolean,
        Kind::Int if is("date", Logical::DATE) => Op::Date,
        Kind::Int if is("time-millis", Logical::TIME) => Op::Time,
        Kind::Int => match node.text("connect.type") {
            Some("int8") => Op::Int8,
            Some("int16") => Op::Int16,
            _ => Op::Int32,
        },
        Kind::Long if is("timestamp-millis", Logical::TIMESTAMP) => Op::Timestamp,
        Kind::Long => Op::Int64,
        Kind::Float => Op::Float32,
        Kind::Double => Op::Float64,
        Kind::String => Op::String,
        Kind::Bytes => bytes(None),
        Kind::Fixed { size, .. } => bytes(Some(*size)),
        Kind::Enum { symbols, .. } => {
            let list: Box<[_]> = symbols.iter().map(|it| ByteString::from(it.as_str())).collect();
            Op::Enum(Box::new(Symbols { positions: list.iter().cloned().zip(0..).collect(), list }))
        }
        Kind::Array(items) => entries(types.node(*items)).unwrap_or(Op::Array(*items)),
        Kind::Map(values) => Op::Map(*values),
        // The fields follow when every type has its operation.
        Kind::Record { .. } => Op::Record(Box::default()),
        Kind::Union(branches) => {
            let is_null = |branch: &NodeId| matches!(types.kind(*branch), Kind::Null);
            let members: Box<[_]> = branches.iter().copied().filter(|it| !is_null(it)).collect();
            match (branches.iter().position(is_null), &*members) {
                (Some(at), [inner]) => Op::Optional { null_at: u8::from(at > 0), inner: *inner },
                (null_at, _) => Op::Union { null_at, members },
            }
        }
    }
}

fn scale(node: &Node) -> Option<i32> {
    let scale = match (node.property("scale"), node.text("logicalType")) {
        (Some(_), _) => node.int("scale")?,
        (None, Some("decimal")) => 0,
        (None, _) => node.property("connect.parameters")?.get("scale")?.as_str()?.parse().ok()?,
    };
    (-DECIMAL_SCALE_MAX..=DECIMAL_SCALE_MAX).contains(&scale).then_some(scale)
}

fn entries(items: &Node) -> Option<Op> {
    let [key, value] = items.kind.fields() else {
        return None;
    };
    let is_entry = (key.name == "key" && value.name == "value")
        && (items.kind.full_name() == names::MAP_ENTRY
            || items.text("connect.internal.type") == Some("MapEntry"));
    is_entry.then_some(Op::Entries { key: key.node, value: value.node })
}
