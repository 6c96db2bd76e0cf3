//! Encodes a nested struct once for many values, such as the block `source` of Debezium's envelope.

use super::JsonCodec;
use super::plan::{Dialect, Kind, Node, Part, Plan};
use super::write::Writer;
use crate::Value;

/// The JSON of a nested struct, with a gap for the one field in which the values differ.
///
/// The methods give `None` if anything does not fit the schema. [`JsonCodec::encode`] then tells the reason.
#[derive(Debug, Default)]
pub struct JsonTemplate {
    /// The index of the struct in the value, and that of the field in the struct.
    place: [usize; 2],
    /// From the struct's name to the comma after it.
    text: Vec<u8>,
    gap: usize,
}

impl JsonTemplate {
    /// Encodes `block` without the field at `place`. After a failure the template must be prepared again.
    pub fn prepare(&mut self, codec: &JsonCodec, place: [usize; 2], block: &Value) -> Option<()> {
        let (plan, [outer, inner]) = (&codec.plan, place);
        let Value::Struct(values) = block else { return None };
        let part = fields(plan, &plan.root)?.get(outer)?;
        let parts = fields(plan, &part.node).filter(|it| it.len() == values.len())?;
        let (before, own, after) = split(parts, inner)?;
        let (first, _, last) = split(values, inner)?;
        self.place = place;
        self.text.clear();
        let mut writer = Writer::new(plan, &mut self.text);
        writer.out.extend_from_slice(&part.key);
        writer.out.push(b'{');
        writer.members(before, first, 1).ok()?;
        writer.out.extend_from_slice(&own.key);
        self.gap = writer.out.len();
        writer.out.push(b',');
        writer.members(after, last, 1).ok()?;
        writer.close(b'}');
        writer.out.push(b',');
        Some(())
    }

    /// Appends a value that has only its own field in place of the struct. `codec` must be the one of
    /// [`prepare`](Self::prepare). A failure may leave a part of the value in `out`.
    pub fn encode(
        &self,
        codec: &JsonCodec,
        has_envelope: bool,
        value: &Value,
        out: &mut Vec<u8>,
    ) -> Option<()> {
        let (plan, [outer, inner]) = (&codec.plan, self.place);
        let Value::Struct(values) = value else { return None };
        let parts = fields(plan, &plan.root).filter(|it| it.len() == values.len())?;
        let (before, part, after) = split(parts, outer)?;
        let (first, own, last) = split(values, outer)?;
        let node = &fields(plan, &part.node)?.get(inner)?.node;
        let (start, end) = self.text.split_at_checked(self.gap)?;
        if has_envelope {
            out.extend_from_slice(codec.head().ok()?);
        }
        let mut writer = Writer::new(plan, out);
        writer.out.push(b'{');
        writer.members(before, first, 0).ok()?;
        writer.out.extend_from_slice(start);
        writer.value(node, own, 2).ok()?;
        writer.out.extend_from_slice(end);
        writer.members(after, last, 0).ok()?;
        writer.close(b'}');
        if has_envelope {
            writer.out.push(b'}');
        }
        Some(())
    }
}

/// The fields of a struct. The other dialect may leave a field out.
fn fields<'a>(plan: &'a Plan, node: &Node) -> Option<&'a [Part]> {
    let is_struct = node.kind == Kind::Struct && plan.dialect == Dialect::Connect;
    is_struct.then_some(plan.shape(node).parts.as_slice())
}

/// The items before `index`, the item there, and those after it.
fn split<T>(items: &[T], index: usize) -> Option<(&[T], &T, &[T])> {
    let (before, rest) = items.split_at_checked(index)?;
    rest.split_first().map(|(own, after)| (before, own, after))
}
