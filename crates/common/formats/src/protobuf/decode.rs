//! Reads wire bytes into a value, by position.
//!
//! A message field may appear several times, and the parts then merge as if they were one body.
//! So the reader keeps such a field as bytes, and decodes it at the end of the enclosing message.

use super::logical;
use super::plan::{FieldPlan, Kind, MessagePlan, Plan, Role, Shape};
use super::to_json::to_json;
use super::wire::{DELIMITED, GROUP_START, Reader};
use crate::limits::{PROTOBUF_SLOTS_BASE, PROTOBUF_SLOTS_PER_BYTE, VALUE_DEPTH_MAX};
use crate::style::JsonForm;
use crate::{ErrorKind, FormatError, Value};
use bytes::Bytes;
use bytestring::ByteString;
use std::collections::BTreeMap;
use std::mem::take;

type Outcome<T> = Result<T, FormatError>;

/// A map up to this size is searched for repeated keys without an allocation.
const SMALL_MAP_ENTRIES: usize = 16;

pub(super) fn decode(plan: &Plan, role: Role, body: &Bytes) -> Outcome<Value> {
    let slots_left = body.len().saturating_mul(PROTOBUF_SLOTS_PER_BYTE);
    let mut decoder = Decoder { plan, slots_left: slots_left.saturating_add(PROTOBUF_SLOTS_BASE) };
    decoder.message(0, role, Input { buffer: body, bytes: body, depth: 0 })
}

struct Decoder<'a> {
    plan: &'a Plan,
    /// Two bytes on the wire can stand for a struct of thousands of fields.
    slots_left: usize,
}

/// The body of a message.
#[derive(Clone, Copy)]
struct Input<'a> {
    /// The owner of `bytes`.
    buffer: &'a Bytes,
    bytes: &'a [u8],
    /// The number of structs, arrays and maps around it.
    depth: usize,
}

impl Decoder<'_> {
    fn message(&mut self, index: usize, role: Role, input: Input) -> Outcome<Value> {
        let message = self.plan.message(index)?;
        if role == Role::Struct {
            let mut slots = self.nulls(message.slots_count)?;
            self.fill(message, &mut slots, Input { depth: input.depth + 1, ..input })?;
            return Ok(Value::Struct(slots));
        }
        if role == Role::Json
            && let Some(kind) = self.plan.as_json.get(&index)
        {
            let mut out = Vec::new();
            to_json(kind, &input.buffer.slice_ref(input.bytes), JsonForm::Standard, &mut out)?;
            return Ok(Value::String(String::from_utf8(out).map_err(FormatError::data)?.into()));
        }
        let mut slots = [const { Value::Null }; 4];
        let slots = slots.get_mut(..message.slots_count).unwrap_or_default();
        self.fill(message, slots, input)?;
        if self.plan.keeps_all {
            return logical::with_all_digits(role, message, slots);
        }
        logical::from_fields(role, slots)
    }

    fn nulls(&mut self, count: usize) -> Outcome<Vec<Value>> {
        self.slots_left = self.slots_left.checked_sub(count).ok_or_else(|| {
            FormatError::data("the record has too many absent fields for its size")
        })?;
        Ok(std::iter::repeat_with(|| Value::Null).take(count).collect())
    }

    fn fill(&mut self, message: &MessagePlan, slots: &mut [Value], input: Input) -> Outcome<()> {
        if input.depth > VALUE_DEPTH_MAX {
            return Err(FormatError::too_deep(ErrorKind::Data));
        }
        let mut reader = Reader(input.bytes);
        while !reader.0.is_empty() {
            let (number, wire_type) = reader.key()?;
            // As in Java, a field with a wire type of another type counts as unknown.
            let field = message.field(number).filter(|field| accepts(field, wire_type));
            match field.and_then(|field| Some((field, slots.get_mut(field.slot)?))) {
                Some((field, slot)) => {
                    let read = self.field(field, wire_type, &mut reader, slot, input);
                    read.map_err(|error| error.in_field(&field.name))?;
                }
                None => reader.skip(number, wire_type, input.depth)?,
            }
        }
        for field in &message.fields {
            let (slot, depth) = match (slots.get_mut(field.slot), field.member) {
                (Some(Value::Struct(members)), Some((position, _))) => {
                    (members.get_mut(position), input.depth + 1)
                }
                (slot, None) => (slot, input.depth),
                _ => continue,
            };
            if let Some(slot) = slot {
                self.finish(field, slot, depth).map_err(|error| error.in_field(&field.name))?;
            }
        }
        Ok(())
    }

    #[inline]
    fn field(
        &mut self,
        field: &FieldPlan,
        wire_type: u8,
        reader: &mut Reader,
        mut slot: &mut Value,
        input: Input,
    ) -> Outcome<()> {
        if matches!(field.shape, Shape::List { .. } | Shape::Map) {
            return self.items(field, wire_type, reader, slot, input);
        }
        if let Some((position, count)) = field.member {
            let is_set = |members: &[Value]| members.get(position).is_some_and(|it| !it.is_null());
            if !matches!(slot, Value::Struct(members) if is_set(members)) {
                *slot = Value::Struct(self.nulls(count)?);
            }
            let Value::Struct(members) = slot else { return Ok(()) };
            let Some(member) = members.get_mut(position) else { return Ok(()) };
            slot = member;
        }
        if !matches!(field.kind, Kind::Message { .. }) {
            *slot = self.scalar(field.kind, reader, input.buffer)?;
            return Ok(());
        }
        let part = input.buffer.slice_ref(body(field, wire_type, reader, input.depth)?).into();
        match slot {
            Value::Null => *slot = part,
            Value::Array(parts) => parts.push(part),
            first => *first = Value::Array(vec![take(first), part]),
        }
        Ok(())
    }

    /// Reads one item or entry, or a packed run of items.
    fn items(
        &mut self,
        field: &FieldPlan,
        wire_type: u8,
        reader: &mut Reader,
        slot: &mut Value,
        input: Input,
    ) -> Outcome<()> {
        if slot.is_null() {
            *slot = field.absent.clone();
        }
        let depth = input.depth + 1;
        match (slot, field.kind) {
            (Value::Map(entries), Kind::Message { index, .. }) => {
                let input = Input { bytes: body(field, wire_type, reader, depth)?, depth, ..input };
                let mut pair = [Value::Null, Value::Null];
                let read = self.fill(self.plan.message(index)?, &mut pair, input);
                read.map_err(|error| error.at_index(entries.len()))?;
                entries.push(pair.into());
            }
            (Value::Array(items), Kind::Message { index, role, .. }) => {
                let input = Input { bytes: body(field, wire_type, reader, depth)?, depth, ..input };
                let item = self.message(index, role, input);
                items.push(item.map_err(|error| error.at_index(items.len()))?);
            }
            (Value::Array(items), kind) if wire_type == kind.wire_type() => {
                items.push(self.scalar(kind, reader, input.buffer)?);
            }
            (Value::Array(items), kind) => {
                let mut run = Reader(reader.delimited()?);
                while !run.0.is_empty() {
                    items.push(self.scalar(kind, &mut run, input.buffer)?);
                }
            }
            _ => {}
        }
        Ok(())
    }

    #[inline]
    fn scalar(&self, kind: Kind, reader: &mut Reader, buffer: &Bytes) -> Outcome<Value> {
        match kind {
            Kind::Number(number) => number.value(reader.number(kind.wire_type())?),
            Kind::Enum(index) => {
                Ok(self.plan.enumeration(index)?.name(reader.varint()? as i32).into())
            }
            Kind::String => match ByteString::try_from(buffer.slice_ref(reader.delimited()?)) {
                Ok(text) => Ok(Value::String(text)),
                Err(_) => Err(FormatError::data("the string is not UTF-8")),
            },
            Kind::Bytes | Kind::Message { .. } => Ok(buffer.slice_ref(reader.delimited()?).into()),
        }
    }

    /// Gives a field its final value, after the last byte of its message.
    #[inline]
    fn finish(&mut self, field: &FieldPlan, slot: &mut Value, depth: usize) -> Outcome<()> {
        if slot.is_null() {
            if field.shape == Shape::Required {
                return Err(FormatError::data("the record lacks this required field"));
            }
            *slot = field.absent.clone();
        }
        let Kind::Message { index, role, .. } = field.kind else { return Ok(()) };
        let buffer = match (field.shape, &mut *slot) {
            (Shape::List { .. }, _) => return Ok(()),
            (_, Value::Bytes(body)) => take(body),
            (_, Value::Array(parts)) => {
                let parts = parts.iter().map(|part| key(part).1);
                parts.collect::<Vec<_>>().concat().into()
            }
            (_, Value::Map(entries)) => {
                keep_last_of_each_key(entries);
                return Ok(());
            }
            _ => return Ok(()),
        };
        *slot = self.message(index, role, Input { buffer: &buffer, bytes: &buffer, depth })?;
        Ok(())
    }
}

#[inline]
fn accepts(field: &FieldPlan, wire_type: u8) -> bool {
    wire_type == field.kind.wire_type()
        || match field.kind {
            // A registry turns the group of a descriptor into a message field.
            Kind::Message { .. } => matches!(wire_type, DELIMITED | GROUP_START),
            _ => wire_type == DELIMITED && matches!(field.shape, Shape::List { .. }),
        }
}

fn body<'a>(
    field: &FieldPlan,
    wire_type: u8,
    reader: &mut Reader<'a>,
    depth: usize,
) -> Outcome<&'a [u8]> {
    if wire_type == GROUP_START { reader.group(field.number, depth) } else { reader.delimited() }
}

/// A form of an integer, a boolean, a string or bytes that can be sorted.
fn key(value: &Value) -> (Option<i64>, &[u8]) {
    match value {
        Value::String(text) => (Some(0), text.as_bytes()),
        Value::Bytes(bytes) => (Some(0), bytes),
        Value::Boolean(it) => (Some((*it).into()), &[]),
        other => (other.as_i64(), &[]),
    }
}

fn keep_last_of_each_key(entries: &mut Vec<(Value, Value)>) {
    let keys = || entries.iter().map(|(it, _)| key(it));
    let repeats = |(index, it)| keys().take(index).any(|earlier| earlier == it);
    if entries.len() <= SMALL_MAP_ENTRIES && !keys().enumerate().any(repeats) {
        return;
    }
    let last: BTreeMap<_, _> = keys().zip(0..).collect();
    // Confluent's maps may have keys of any type. Those that cannot be sorted all stay.
    let is_last =
        |(it, index): ((Option<i64>, _), usize)| it.0.is_none() || last.get(&it) == Some(&index);
    let mut keep = keys().zip(0..).map(is_last).collect::<Vec<_>>().into_iter();
    entries.retain(|_| keep.next().unwrap_or(true));
}
