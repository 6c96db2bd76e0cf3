//! The plan of a codec: for each field, its place in a value and its form on the wire.

use super::wire::{DELIMITED, FIXED32, FIXED64, GROUP_START, VARINT};
use crate::{FormatError, Value};
use bytestring::ByteString;
use prost_reflect::MessageDescriptor;
use std::collections::BTreeMap;

#[derive(Default)]
pub(super) struct Plan {
    pub messages: Vec<MessagePlan>,
    pub enums: Vec<EnumPlan>,
    /// The types that are read with [`Role::Json`], by their position in `messages`.
    pub as_json: BTreeMap<usize, MessageDescriptor>,
    /// See `keep_all_values`.
    pub keeps_all: bool,
}

pub(super) struct MessagePlan {
    /// The number of fields of the struct. All members of a oneof share one.
    pub slots_count: usize,
    /// Sorted by number.
    pub fields: Vec<FieldPlan>,
    /// The names of the oneofs, which have the first slots.
    pub oneofs: Vec<String>,
}

pub(super) struct FieldPlan {
    pub name: String,
    pub number: u32,
    pub slot: usize,
    /// For a member of a oneof: its position, and the number of members.
    pub member: Option<(usize, usize)>,
    pub shape: Shape,
    pub kind: Kind,
    /// The value if the record lacks the field.
    pub absent: Value,
}

#[derive(Clone, Copy, PartialEq)]
pub(super) enum Shape {
    /// The writer leaves out a zero.
    Implicit,
    Optional,
    Required,
    List {
        packed: bool,
    },
    /// A list of messages with two slots.
    Map,
}

#[derive(Clone, Copy)]
pub(super) enum Kind {
    Number(Number),
    String,
    Bytes,
    /// A position in [`Plan::enums`].
    Enum(usize),
    /// `index` is a position in [`Plan::messages`].
    Message {
        index: usize,
        role: Role,
        group: bool,
    },
}

/// The value that a message stands for.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Role {
    Struct,
    /// The message's only field.
    Wrapper,
    Timestamp,
    Date,
    Time,
    Decimal,
    TimestampMicros,
    TimeMicros,
    /// The message as JSON text.
    Json,
}

#[derive(Clone, Copy, PartialEq)]
pub(super) enum Number {
    Bool,
    Int8,
    Int16,
    Int32,
    Sint32,
    Sfixed32,
    Uint32,
    Fixed32,
    /// Also uint64, which keeps its bits.
    Int64,
    Sint64,
    /// Also sfixed64.
    Fixed64,
    Float,
    Double,
}

pub(super) struct EnumPlan {
    /// Sorted, with the first name of each number.
    pub by_number: Vec<(i32, ByteString)>,
    pub by_name: Vec<(ByteString, i32)>,
    /// Java names a number without a constant by this prefix and the number.
    pub unknown_prefix: String,
}

impl Plan {
    #[inline]
    pub fn message(&self, index: usize) -> Result<&MessagePlan, FormatError> {
        self.messages.get(index).ok_or_else(|| FormatError::schema("the plan lacks a message"))
    }

    #[inline]
    pub fn enumeration(&self, index: usize) -> Result<&EnumPlan, FormatError> {
        self.enums.get(index).ok_or_else(|| FormatError::schema("the plan lacks an enum"))
    }
}

impl MessagePlan {
    #[inline]
    pub fn field(&self, number: u32) -> Option<&FieldPlan> {
        // Most messages number their fields from 1 without gaps.
        let guess = self.fields.get((number as usize).wrapping_sub(1));
        guess.filter(|field| field.number == number).or_else(|| {
            self.fields.get(self.fields.binary_search_by_key(&number, |it| it.number).ok()?)
        })
    }
}

impl Kind {
    #[inline]
    pub fn wire_type(self) -> u8 {
        match self {
            Self::Number(Number::Sfixed32 | Number::Fixed32 | Number::Float) => FIXED32,
            Self::Number(Number::Fixed64 | Number::Double) => FIXED64,
            Self::Number(_) | Self::Enum(_) => VARINT,
            Self::Message { group: true, .. } => GROUP_START,
            Self::String | Self::Bytes | Self::Message { .. } => DELIMITED,
        }
    }
}

impl Number {
    /// The value of the bits on the wire.
    #[inline]
    pub fn value(self, bits: u64) -> Result<Value, FormatError> {
        let narrow = |name| FormatError::data(format_args!("{} is no {name}", bits as i32));
        let unzigzag = |bits: u64| (bits >> 1) as i64 ^ -((bits & 1) as i64);
        Ok(match self {
            Self::Bool => Value::Boolean(bits != 0),
            Self::Int8 => Value::Int8((bits as i32).try_into().map_err(|_| narrow("int8"))?),
            Self::Int16 => Value::Int16((bits as i32).try_into().map_err(|_| narrow("int16"))?),
            Self::Int32 | Self::Sfixed32 => Value::Int32(bits as i32),
            Self::Sint32 => Value::Int32(unzigzag((bits as u32).into()) as i32),
            Self::Uint32 | Self::Fixed32 => Value::Int64((bits as u32).into()),
            Self::Int64 | Self::Fixed64 => Value::Int64(bits as i64),
            Self::Sint64 => Value::Int64(unzigzag(bits)),
            Self::Float => Value::Float32(f32::from_bits(bits as u32)),
            Self::Double => Value::Float64(f64::from_bits(bits)),
        })
    }

    /// The bits of a value on the wire.
    #[inline]
    pub fn bits(self, value: &Value) -> Result<u64, FormatError> {
        let zigzag = |number: i64| (number << 1 ^ number >> 63) as u64;
        Ok(match (self, value) {
            (Self::Bool, &Value::Boolean(it)) => it.into(),
            (Self::Int8, &Value::Int8(it)) => it as u64,
            (Self::Int16, &Value::Int16(it)) => it as u64,
            (Self::Int32 | Self::Sfixed32, &Value::Int32(it)) => it as u64,
            (Self::Sint32, &Value::Int32(it)) => zigzag(it.into()),
            (Self::Uint32 | Self::Fixed32, &Value::Int64(it)) => match u32::try_from(it) {
                Ok(it) => it.into(),
                Err(_) => return Err(FormatError::value(format_args!("{it} is no uint32"))),
            },
            (Self::Int64 | Self::Fixed64, &Value::Int64(it)) => it as u64,
            (Self::Sint64, &Value::Int64(it)) => zigzag(it),
            (Self::Float, &Value::Float32(it)) => it.to_bits().into(),
            (Self::Double, &Value::Float64(it)) => it.to_bits(),
            _ => return Err(FormatError::mismatch(self.value(0)?.type_name(), value)),
        })
    }
}

impl EnumPlan {
    pub fn name(&self, number: i32) -> ByteString {
        let found = self.by_number.binary_search_by_key(&number, |(number, _)| *number);
        match found.ok().and_then(|index| self.by_number.get(index)) {
            Some((_, name)) => name.clone(),
            None => format!("{}{number}", self.unknown_prefix).into(),
        }
    }

    pub fn number(&self, name: &str) -> Option<i32> {
        match self.by_name.binary_search_by(|(it, _)| (**it).cmp(name)) {
            Ok(index) => self.by_name.get(index).map(|(_, number)| *number),
            Err(_) => name.strip_prefix(&self.unknown_prefix)?.parse().ok(),
        }
    }
}
