//! Writes a body as JSON for people.
//!
//! Decimals, dates and times are strings, and bytes are Base64. The value of a union has Avro's
//! wrapper `{"type": value}` only where a reader could otherwise take it for another branch.
//! The other forms have none of these comforts.

use super::plan::{Op, Plan};
use super::wire::{Input, Result, check_output, deeper};
use crate::json::print;
use crate::json::scan::Token;
use crate::style::JsonForm;
use crate::{Decimal, ErrorKind};
use headwater_schemas::avro::model::{Field, Kind, NodeId, Types};

/// The branches of a union that count as one value of the allowance.
const BRANCHES_PER_VALUE: usize = 64;

pub(super) fn to_json(plan: &Plan, body: &[u8], form: JsonForm, out: &mut Vec<u8>) -> Result {
    let is_standard = form != JsonForm::Readable;
    let mut printer = Printer { plan, types: plan.types(), is_standard, start: out.len(), out };
    let mut input = Input::new(body);
    let root = match plan.types().kind(plan.root) {
        // Confluent's proxy prints a value with the schema of its own branch.
        Kind::Union(branches) if form == JsonForm::Confluent => *input.choice(branches)?,
        _ => plan.root,
    };
    printer.value(&mut input, root, 0)
}

/// The kind of JSON value that a type usually has. NaN is a string, and a far date is a number.
pub(super) fn usual_token(plan: &Plan, id: NodeId) -> Token {
    match plan.op(id) {
        Op::Null | Op::Optional { .. } | Op::Union { .. } => Token::Null,
        Op::Boolean => Token::Boolean,
        Op::String | Op::Bytes { .. } | Op::Decimal { .. } | Op::Enum(_) => Token::String,
        Op::Array(_) | Op::Entries { .. } => Token::Array,
        Op::Map(_) | Op::Record(_) => Token::Object,
        _ if plan.clock(id).is_some() => Token::String,
        _ => Token::Number,
    }
}

struct Printer<'a> {
    plan: &'a Plan,
    types: &'a Types,
    is_standard: bool,
    /// The length of `out` before this record.
    start: usize,
    out: &'a mut Vec<u8>,
}

impl Printer<'_> {
    fn value(&mut self, input: &mut Input<'_>, id: NodeId, depth: usize) -> Result {
        check_output(self.out.len() - self.start)?;
        let inner = || deeper(depth, ErrorKind::Data);
        match self.types.kind(id) {
            Kind::Record { fields, .. } => self.record(input, fields, inner()?),
            Kind::Array(items) => self.collection(input, *items, *b"[]", inner()?),
            Kind::Map(values) => self.collection(input, *values, *b"{}", inner()?),
            Kind::Union(branches) => match self.plan.op(id) {
                Op::Optional { .. } => self.union(input, branches, depth),
                _ => self.union(input, branches, depth + 1),
            },
            _ => self.scalar(input, id),
        }
    }

    fn scalar(&mut self, input: &mut Input<'_>, id: NodeId) -> Result {
        let out = &mut *self.out;
        match self.plan.op(id) {
            Op::Null => out.extend_from_slice(b"null"),
            Op::Boolean => print::boolean(input.boolean()?, out),
            Op::Float32 => print::float32(f32::from_le_bytes(input.array()?), out),
            Op::Float64 => print::float64(f64::from_le_bytes(input.array()?), out),
            Op::String => string(input.text()?, out),
            Op::Enum(symbols) => string(input.choice(&symbols.list)?, out),
            Op::Bytes { size } | Op::Decimal { size, .. } if self.is_standard => {
                let text: String = input.bytes(*size)?.iter().copied().map(char::from).collect();
                string(&text, out);
            }
            Op::Bytes { size } => print::base64(input.bytes(*size)?, out),
            Op::Decimal { scale, size } => {
                string(&Decimal::from_be_bytes(input.bytes(*size)?, *scale)?.to_string(), out);
            }
            op => {
                let number = match op {
                    Op::Int64 | Op::Timestamp => input.long()?,
                    _ => input.int::<i32>()?.into(),
                };
                let clock = self.plan.clock(id).filter(|_| !self.is_standard);
                match clock.and_then(|clock| clock.text(number)) {
                    Some(text) => string(&text, out),
                    None => print::integer(number, out),
                }
            }
        }
        Ok(())
    }

    fn record(&mut self, input: &mut Input<'_>, fields: &[Field], depth: usize) -> Result {
        input.allow(fields.len())?;
        self.out.push(b'{');
        for (index, field) in fields.iter().enumerate() {
            self.out.extend((index > 0).then_some(b','));
            key(&field.name, self.out);
            self.value(input, field.node, depth).map_err(|error| error.in_field(&field.name))?;
        }
        self.out.push(b'}');
        Ok(())
    }

    fn collection(
        &mut self,
        input: &mut Input<'_>,
        id: NodeId,
        [open, close]: [u8; 2],
        depth: usize,
    ) -> Result {
        self.out.push(open);
        input.each(|input, index| {
            self.out.extend((index > 0).then_some(b','));
            if open == b'{' {
                key(input.text()?, self.out);
            }
            self.value(input, id, depth)
        })?;
        self.out.push(close);
        Ok(())
    }

    fn union(&mut self, input: &mut Input<'_>, branches: &[NodeId], depth: usize) -> Result {
        // The search for a rival visits every branch.
        input.allow(branches.len() / BRANCHES_PER_VALUE)?;
        let (chosen, start) = (*input.choice(branches)?, self.out.len());
        self.value(input, chosen, depth)?;
        if self.needs_wrapper(branches, chosen, self.out.get(start..).unwrap_or_default()) {
            let mut wrapper = vec![b'{'];
            key(self.types.kind(chosen).full_name(), &mut wrapper);
            self.out.splice(start..start, wrapper);
            self.out.push(b'}');
        }
        Ok(())
    }

    fn needs_wrapper(&self, branches: &[NodeId], chosen: NodeId, written: &[u8]) -> bool {
        let usual = usual_token(self.plan, chosen);
        let actual = match written.first() {
            Some(b'n') => return false,
            _ if self.is_standard => return true,
            Some(b'"') => Token::String,
            Some(b'-' | b'0'..=b'9') => Token::Number,
            _ => usual,
        };
        let is_rival = |branch: &NodeId| {
            *branch != chosen && [usual, actual].contains(&usual_token(self.plan, *branch))
        };
        // An object whose only key names a branch would pass for a wrapper.
        let is_first_key = |branch: &NodeId| {
            let mut start = vec![b'{'];
            key(self.types.kind(*branch).full_name(), &mut start);
            written.starts_with(&start)
        };
        let may_have_one_key =
            actual == Token::Object && self.types.kind(chosen).fields().len() < 2;
        branches.iter().any(is_rival) || may_have_one_key && branches.iter().any(is_first_key)
    }
}

fn key(name: &str, out: &mut Vec<u8>) {
    string(name, out);
    out.push(b':');
}

/// Unlike Connect's printer, this one leaves emoji readable.
fn string(text: &str, out: &mut Vec<u8>) {
    // Writing to a vector cannot fail.
    _ = serde_json::to_writer(out, text);
}
