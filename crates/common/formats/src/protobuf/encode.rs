//! Writes a value as wire bytes, with the fields in the order of their numbers.

use super::logical;
use super::plan::{FieldPlan, Kind, MessagePlan, Plan, Role, Shape};
use super::wire::{GROUP_END, GROUP_START, put_bytes, put_delimited, put_key, put_number};
use crate::limits::VALUE_DEPTH_MAX;
use crate::{ErrorKind, FormatError, Value};

type Outcome = Result<(), FormatError>;

impl Plan {
    /// Writes the body of a message. `depth` counts the structs, arrays and maps around it.
    pub fn put_message(
        &self,
        index: usize,
        role: Role,
        value: &Value,
        depth: usize,
        out: &mut Vec<u8>,
    ) -> Outcome {
        let message = self.message(index)?;
        let (slots, depth) = match (role, value) {
            (Role::Struct, Value::Struct(slots)) => (&slots[..], depth + 1),
            (Role::Wrapper, _) if !value.is_null() => (std::slice::from_ref(value), depth),
            _ => return logical::put_fields(role, value, out),
        };
        if depth > VALUE_DEPTH_MAX {
            return Err(FormatError::too_deep(ErrorKind::Value));
        }
        check_slots(message, slots)?;
        for field in &message.fields {
            let (value, depth) = match (slots.get(field.slot), field.member) {
                (Some(Value::Struct(members)), Some((position, count)))
                    if members.len() == count =>
                {
                    (members.get(position), depth + 1)
                }
                (Some(Value::Struct(members)), Some((_, count))) => {
                    return Err(wrong_count(count, members.len()).in_field(&field.name));
                }
                (value, _) => (value, depth),
            };
            let written = self.put_field(field, value.unwrap_or(&Value::Null), depth, out);
            written.map_err(|error| error.in_field(&field.name))?;
        }
        Ok(())
    }

    #[inline]
    fn put_field(
        &self,
        field: &FieldPlan,
        value: &Value,
        depth: usize,
        out: &mut Vec<u8>,
    ) -> Outcome {
        match (field.shape, value) {
            (Shape::Required, Value::Null) => Err(FormatError::value("a required field is null")),
            (_, Value::Null) => Ok(()),
            (Shape::List { packed }, Value::Array(items)) => {
                self.put_list(field, packed, items, depth + 1, out)
            }
            (Shape::List { .. }, _) => Err(FormatError::mismatch("array", value)),
            (Shape::Map, Value::Map(entries)) => self.put_map(field, entries, depth + 1, out),
            (Shape::Map, _) => Err(FormatError::mismatch("map", value)),
            _ => self.put_item(field, value, depth, out),
        }
    }

    fn put_list(
        &self,
        field: &FieldPlan,
        packed: bool,
        items: &[Value],
        depth: usize,
        out: &mut Vec<u8>,
    ) -> Outcome {
        let mut items = items.iter().enumerate();
        if !packed || items.len() == 0 {
            return items.try_for_each(|(index, item)| {
                self.put_item(field, item, depth, out).map_err(|error| error.at_index(index))
            });
        }
        put_delimited(field.number, out, |out| {
            for (index, item) in items {
                let bits = self.bits(field.kind, item).map_err(|error| error.at_index(index))?;
                put_number(bits, field.kind.wire_type(), out);
            }
            Ok(())
        })
    }

    fn put_map(
        &self,
        field: &FieldPlan,
        entries: &[(Value, Value)],
        depth: usize,
        out: &mut Vec<u8>,
    ) -> Outcome {
        let Kind::Message { index, .. } = field.kind else { return Ok(()) };
        if depth > VALUE_DEPTH_MAX {
            return Err(FormatError::too_deep(ErrorKind::Value));
        }
        let parts = &self.message(index)?.fields;
        for (index, (key, value)) in entries.iter().enumerate() {
            let written = put_enclosed(field, out, |out| {
                let mut parts = parts.iter().zip([key, value]);
                parts.try_for_each(|(part, value)| self.put_field(part, value, depth, out))
            });
            written.map_err(|error| error.at_index(index))?;
        }
        Ok(())
    }

    #[inline]
    fn put_item(
        &self,
        field: &FieldPlan,
        value: &Value,
        depth: usize,
        out: &mut Vec<u8>,
    ) -> Outcome {
        let keeps_zero = field.shape != Shape::Implicit;
        let bytes: &[u8] = match (field.kind, value) {
            (Kind::Message { index, role, .. }, _) => {
                return put_enclosed(field, out, |out| {
                    self.put_message(index, role, value, depth, out)
                });
            }
            (Kind::String, Value::String(text)) => text.as_bytes(),
            (Kind::Bytes, Value::Bytes(bytes)) => bytes,
            (kind, _) => {
                let bits = self.bits(kind, value)?;
                if keeps_zero || bits != 0 {
                    put_key(field.number, kind.wire_type(), out);
                    put_number(bits, kind.wire_type(), out);
                }
                return Ok(());
            }
        };
        if keeps_zero || !bytes.is_empty() {
            put_bytes(field.number, bytes, out);
        }
        Ok(())
    }

    #[inline]
    fn bits(&self, kind: Kind, value: &Value) -> Result<u64, FormatError> {
        match (kind, value) {
            (Kind::Number(number), _) => number.bits(value),
            (Kind::Enum(index), Value::String(name)) => match self.enumeration(index)?.number(name)
            {
                Some(number) => Ok(number as u64),
                None => {
                    Err(FormatError::value(format_args!("the enum has no constant {name:.80}")))
                }
            },
            (Kind::Bytes, _) => Err(FormatError::mismatch("bytes", value)),
            _ => Err(FormatError::mismatch("string", value)),
        }
    }
}

/// Checks the number of fields, and that each oneof has at most one member.
fn check_slots(message: &MessagePlan, slots: &[Value]) -> Outcome {
    if slots.len() != message.slots_count {
        return Err(wrong_count(message.slots_count, slots.len()));
    }
    for (name, slot) in message.oneofs.iter().zip(slots) {
        let error = match slot {
            Value::Null => continue,
            Value::Struct(members) if members.iter().filter(|it| !it.is_null()).count() < 2 => {
                continue;
            }
            Value::Struct(_) => FormatError::value("a oneof can hold only one value"),
            other => FormatError::mismatch("struct", other),
        };
        return Err(error.in_field(name));
    }
    Ok(())
}

fn wrong_count(expected: usize, found: usize) -> FormatError {
    FormatError::value(format_args!("expected {expected} fields, found {found}"))
}

fn put_enclosed(
    field: &FieldPlan,
    out: &mut Vec<u8>,
    write: impl FnOnce(&mut Vec<u8>) -> Outcome,
) -> Outcome {
    if field.kind.wire_type() != GROUP_START {
        return put_delimited(field.number, out, write);
    }
    put_key(field.number, GROUP_START, out);
    write(out)?;
    put_key(field.number, GROUP_END, out);
    Ok(())
}
