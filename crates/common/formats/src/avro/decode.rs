//! Reads a body into a [`Value`]. Strings and bytes become slices of the body.

use super::plan::{Op, Part, Plan};
use super::wire::{Input, Result, deeper, not_utf8};
use crate::{Decimal, ErrorKind, Value};
use bytes::Bytes;
use bytestring::ByteString;
use headwater_schemas::avro::model::NodeId;

/// The most items for which an array reserves room before the reader has seen them.
const RESERVED_ITEMS_MAX: usize = 1024;

pub(super) fn decode(plan: &Plan, id: NodeId, body: &Bytes) -> Result<Value> {
    Decoder { plan, body, input: Input::new(body) }.nested(id, 0)
}

/// Also returns the count of bytes after the value.
pub(super) fn decode_prefix(plan: &Plan, body: &Bytes) -> Result<(Value, usize)> {
    let mut decoder = Decoder { plan, body, input: Input::new(body) };
    Ok((decoder.nested(plan.root, 0)?, decoder.input.remaining()))
}

struct Decoder<'a> {
    plan: &'a Plan,
    body: &'a Bytes,
    input: Input<'a>,
}

impl Decoder<'_> {
    /// The loops over fields and items inline this function, and the other callers use `nested`.
    /// It builds the value in its final place, which holds null, because moving a value that was
    /// just built stalls the processor.
    #[inline(always)]
    fn value(&mut self, part: Part, depth: usize, slot: &mut Value) -> Result {
        let input = &mut self.input;
        if let Some(null_at) = part.null_at
            && input.position(2)? == usize::from(null_at)
        {
            return Ok(());
        }
        if part.is(Part::STRING) {
            put(slot, Value::String(self.string()?));
        } else if part.is(Part::INT32) {
            put(slot, Value::Int32(input.int()?));
        } else if part.is(Part::INT64) {
            put(slot, Value::Int64(input.long()?));
        } else if part.is(Part::FLOAT64) {
            put(slot, Value::Float64(f64::from_le_bytes(input.array()?)));
        } else if part.is(Part::BOOLEAN) {
            put(slot, Value::Boolean(input.boolean()?));
        } else if part.is(Part::TIMESTAMP) {
            put(slot, Value::Timestamp(input.long()?));
        } else if part.is(Part::RECORD) {
            return self.record(part.id, depth, slot);
        } else {
            return self.uncommon(part.id, depth, slot);
        }
        Ok(())
    }

    fn uncommon(&mut self, id: NodeId, depth: usize, slot: &mut Value) -> Result {
        let input = &mut self.input;
        match self.plan.op(id) {
            Op::Int8 => put(slot, Value::Int8(input.int()?)),
            Op::Int16 => put(slot, Value::Int16(input.int()?)),
            Op::Float32 => put(slot, Value::Float32(f32::from_le_bytes(input.array()?))),
            Op::Date => put(slot, Value::Date(input.int()?)),
            Op::Time => put(slot, Value::Time(input.int()?)),
            Op::Bytes { size } => put(slot, Value::Bytes(self.bytes(*size)?)),
            Op::Decimal { scale, size } => {
                put(slot, Value::Decimal(Decimal::from_be_bytes(input.bytes(*size)?, *scale)?));
            }
            Op::Enum(symbols) => {
                put(slot, Value::String(ByteString::new()));
                if let Value::String(text) = slot {
                    put(text, input.choice(&symbols.list)?.clone());
                }
            }
            Op::Array(items) => return self.array(*items, depth, slot),
            Op::Map(values) => return self.map(None, *values, depth, slot),
            Op::Entries { key, value } => return self.map(Some(*key), *value, depth, slot),
            Op::Union { null_at, members } => put(slot, self.union(*null_at, members, depth)?),
            // The caller has read the common types.
            op => debug_assert!(matches!(op, Op::Null)),
        }
        Ok(())
    }

    fn nested(&mut self, id: NodeId, depth: usize) -> Result<Value> {
        let mut result = Value::Null;
        self.value(self.plan.part(id), depth, &mut result)?;
        Ok(result)
    }

    #[inline(always)]
    fn bytes(&mut self, size: Option<usize>) -> Result<Bytes> {
        let length = self.input.bytes(size)?.len();
        let end = self.body.len() - self.input.remaining();
        Ok(self.body.slice(end - length..end))
    }

    #[inline(always)]
    fn string(&mut self) -> Result<ByteString> {
        ByteString::try_from(self.bytes(None)?).map_err(|_| not_utf8())
    }

    fn record(&mut self, id: NodeId, depth: usize, slot: &mut Value) -> Result {
        let Op::Record(fields) = self.plan.op(id) else {
            return Ok(());
        };
        let depth = deeper(depth, ErrorKind::Data)?;
        self.input.allow(fields.len())?;
        put(slot, Value::Struct(Vec::new()));
        let Value::Struct(values) = slot else { return Ok(()) };
        put(values, fields.iter().map(|_| Value::Null).collect());
        // With `zip` the compiler keeps the loop's state in memory.
        for (index, slot) in values.iter_mut().enumerate() {
            let Some(field) = fields.get(index) else { break };
            self.value(*field, depth, slot)
                .map_err(|error| self.plan.in_field(error, id, index))?;
        }
        Ok(())
    }

    fn array(&mut self, items: NodeId, depth: usize, slot: &mut Value) -> Result {
        let (items, depth) = (self.plan.part(items), deeper(depth, ErrorKind::Data)?);
        put(slot, Value::Array(Vec::new()));
        let Value::Array(list) = slot else { return Ok(()) };
        self.blocks(list, |decoder, slot| decoder.value(items, depth, slot))
    }

    /// Without a type for the keys, they are strings.
    fn map(
        &mut self,
        keys: Option<NodeId>,
        values: NodeId,
        depth: usize,
        slot: &mut Value,
    ) -> Result {
        let (values, depth) = (self.plan.part(values), deeper(depth, ErrorKind::Data)?);
        put(slot, Value::Map(Vec::new()));
        let Value::Map(list) = slot else { return Ok(()) };
        self.blocks(list, |decoder, (key, value)| {
            match keys {
                Some(keys) => put(key, decoder.nested(keys, depth)?),
                None => put(key, Value::String(decoder.string()?)),
            }
            decoder.value(values, depth, value)
        })
    }

    #[inline(always)]
    fn blocks<T: Default>(
        &mut self,
        list: &mut Vec<T>,
        item: impl Fn(&mut Self, &mut T) -> Result,
    ) -> Result {
        let mut count = self.input.block()?;
        while count > 0 {
            let step = count.min(self.input.remaining().clamp(1, RESERVED_ITEMS_MAX));
            let start = list.len();
            if start == 0 {
                *list = Vec::with_capacity(step);
            }
            list.resize_with(start + step, T::default);
            for (index, slot) in list.iter_mut().enumerate().skip(start) {
                item(self, slot).map_err(|error| error.at_index(index))?;
            }
            count = if count > step { count - step } else { self.input.block()? };
        }
        Ok(())
    }

    fn union(&mut self, null_at: Option<usize>, members: &[NodeId], depth: usize) -> Result<Value> {
        let branch = self.input.position(members.len() + usize::from(null_at.is_some()))?;
        if Some(branch) == null_at {
            return Ok(Value::Null);
        }
        let chosen = branch - usize::from(null_at.is_some_and(|null_at| null_at < branch));
        let depth = deeper(depth, ErrorKind::Data)?;
        self.input.allow(members.len())?;
        let mut values = vec![Value::Null; members.len()];
        if let Some((slot, member)) = values.get_mut(chosen).zip(members.get(chosen)) {
            *slot = self.nested(*member, depth)?;
        }
        Ok(Value::Struct(values))
    }
}

/// Fills a slot whose value owns nothing. An assignment would first call the code that drops it.
#[inline(always)]
fn put<T>(slot: &mut T, value: T) {
    std::mem::forget(std::mem::replace(slot, value));
}
