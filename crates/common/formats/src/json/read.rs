//! Reads JSON straight into values, along a plan.

use super::number::{digits, integer, is_exact};
use super::plan::{ANY, Dialect, Kind, Node, Plan};
use super::scan::{Scanner, Token};
use crate::intern::intern;
use crate::limits::{JSON_FILLED_PER_BYTE_MAX, VALUE_DEPTH_MAX};
use crate::{Decimal, ErrorKind, FormatError, Value};
use base64::Engine;
use base64::engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig};
use bytestring::ByteString;
use std::borrow::Cow;
use std::collections::BTreeMap;
use std::str::FromStr;

const BASE64: GeneralPurpose = GeneralPurpose::new(
    &base64::alphabet::STANDARD,
    GeneralPurposeConfig::new()
        .with_decode_padding_mode(DecodePaddingMode::Indifferent)
        .with_decode_allow_trailing_bits(true),
);

/// The most digits that a printer of doubles writes.
const FLOAT_DIGITS_MAX: usize = 17;

/// Up to this many entries, comparing all pairs of keys is cheaper than a tree.
const SMALL_MAP: usize = 64;

/// The room with which a record's outermost object starts. Inner ones start empty, because a record may have very many.
const USUAL_FIELDS: usize = 8;

/// The treatment of values for which the plan has no place.
#[derive(Clone, Copy, PartialEq)]
#[cfg_attr(not(feature = "json-schema"), allow(dead_code))]
pub(crate) enum Keep {
    /// The reader skips undeclared members, and rounds a number to its float.
    Declared,
    /// Undeclared members follow their struct's fields as one map, and a number keeps its digits.
    Undeclared,
    /// In addition, a value of another type is read without a schema.
    All,
}

/// Reads a whole text. `filled_base` counts the values that it may fill in for free.
pub(super) fn document(
    plan: &Plan,
    text: &ByteString,
    filled_base: usize,
    keep: Keep,
) -> Result<Value, FormatError> {
    let mut scanner = Scanner::new(text);
    // Java's converter reads an empty record without a schema as null. `peek` spares other records the cost of an error.
    if plan.root.kind == Kind::Any && scanner.peek().is_err() && scanner.end().is_ok() {
        return Ok(Value::Null);
    }
    let mut reader = Reader::new(plan, text, scanner, filled_base, keep);
    let value = reader.value(&plan.root, 0)?;
    reader.scanner.end()?;
    Ok(value)
}

/// Reads the value at `scanner`, which is a position in `text`.
pub(super) fn value(
    plan: &Plan,
    text: &ByteString,
    scanner: &mut Scanner<'_>,
    filled_base: usize,
) -> Result<Value, FormatError> {
    let mut reader = Reader::new(plan, text, scanner.clone(), filled_base, Keep::Declared);
    let value = reader.value(&plan.root, 0)?;
    *scanner = reader.scanner;
    Ok(value)
}

struct Reader<'a, 'text> {
    plan: &'a Plan,
    text: &'a ByteString,
    scanner: Scanner<'text>,
    fills_left: usize,
    keep: Keep,
    /// For the open structs whose keys came out of order: whether each field was there.
    seen: Vec<bool>,
}

impl<'a, 'text> Reader<'a, 'text> {
    fn new(
        plan: &'a Plan,
        text: &'a ByteString,
        scanner: Scanner<'text>,
        filled_base: usize,
        keep: Keep,
    ) -> Self {
        let fills_left =
            text.len().saturating_mul(JSON_FILLED_PER_BYTE_MAX).saturating_add(filled_base);
        Self { plan, text, scanner, fills_left, keep, seen: Vec::new() }
    }

    #[inline]
    fn value(&mut self, node: &Node, depth: usize) -> Result<Value, FormatError> {
        if self.keep == Keep::All && node.kind != Kind::Any {
            return self.typed_or_any(node, depth);
        }
        self.typed(node, depth)
    }

    #[cold]
    fn typed_or_any(&mut self, node: &Node, depth: usize) -> Result<Value, FormatError> {
        let (start, open) = (self.scanner.clone(), self.seen.len());
        self.typed(node, depth).or_else(|_| {
            self.scanner = start;
            self.seen.truncate(open);
            self.typed(&ANY, depth)
        })
    }

    fn typed(&mut self, node: &Node, depth: usize) -> Result<Value, FormatError> {
        match (self.scanner.peek()?, node.kind) {
            (Token::Null, _) => self.scanner.null().and_then(|()| self.null(node)),
            (token, Kind::Union) => self.union(node, token, depth),
            (_, Kind::Inline) => self.inline(depth),
            (Token::Object, Kind::Struct) => self.fields(node, depth),
            (Token::Object, Kind::Object | Kind::Any) => self.object(node, depth),
            (Token::Array, Kind::Array | Kind::Any) => self.array(node, depth),
            (Token::Array, Kind::Entries) => self.entries(node, depth),
            (Token::Boolean, Kind::Boolean | Kind::Any) => {
                self.scanner.boolean().map(Value::Boolean)
            }
            (Token::Number, Kind::Any) => any_number(self.scanner.number()?),
            (Token::Number, Kind::Float64) if self.keep != Keep::Declared => {
                Ok(match any_number(self.scanner.number()?)? {
                    Value::Int64(it) if it as f64 as i128 == i128::from(it) => {
                        Value::Float64(it as f64)
                    }
                    other => other,
                })
            }
            (Token::Number, _) => number(self.scanner.number()?, node),
            (Token::String, _) => self.string(node),
            (token, _) => Err(mismatch(node, token)),
        }
    }

    fn null(&mut self, node: &Node) -> Result<Value, FormatError> {
        match self.plan.replacement(node) {
            Some(default) => self.fill(default.count).map(|()| default.value.clone()),
            None if node.optional => Ok(Value::Null),
            None => Err(mismatch(node, Token::Null)),
        }
    }

    fn missing(&mut self, node: &Node) -> Result<Value, FormatError> {
        match &node.default {
            Some(default) if self.plan.options.fills_missing => {
                self.fill(default.count).map(|()| default.value.clone())
            }
            None if !node.optional => Err(FormatError::data("the required field is missing")),
            _ => self.fill(1).and_then(|()| self.null(node)),
        }
    }

    fn fill(&mut self, count: usize) -> Result<(), FormatError> {
        self.fills_left = self.fills_left.checked_sub(count).ok_or_else(|| {
            FormatError::data("the record leaves out too many fields for its length")
        })?;
        Ok(())
    }

    fn share(&self, text: Cow<'_, str>) -> ByteString {
        match text {
            Cow::Borrowed(text) => self.text.slice_ref(text),
            Cow::Owned(text) => text.into(),
        }
    }

    fn string(&mut self, node: &Node) -> Result<Value, FormatError> {
        let text = self.scanner.string()?;
        let bytes = || decode_base64(&text);
        match (node.kind, &*text) {
            (Kind::String | Kind::Any, _) => Ok(Value::String(self.share(text))),
            (Kind::Bytes, _) => Ok(Value::Bytes(bytes()?.into())),
            (Kind::Decimal(scale), _) => {
                Decimal::from_be_bytes(&bytes()?, scale).map(Value::Decimal)
            }
            (Kind::Float32, "NaN" | "Infinity" | "-Infinity") => {
                parse(&text, node).map(Value::Float32)
            }
            (Kind::Float64, "NaN" | "Infinity" | "-Infinity") => {
                parse(&text, node).map(Value::Float64)
            }
            _ => Err(mismatch(node, Token::String)),
        }
    }

    fn inline(&mut self, depth: usize) -> Result<Value, FormatError> {
        let text = self.scanner.skip(depth)?;
        Ok(Value::String(self.text.slice_ref(text)))
    }

    fn array(&mut self, node: &Node, depth: usize) -> Result<Value, FormatError> {
        let (item, mut items) = (self.plan.part(node, 0), Vec::new());
        let mut more = self.scanner.open(b']', depth)?;
        while more {
            items.push(self.value(item, depth + 1).map_err(|error| error.at_index(items.len()))?);
            more = self.scanner.more(b']')?;
        }
        Ok(Value::Array(items))
    }

    fn object(&mut self, node: &Node, depth: usize) -> Result<Value, FormatError> {
        let room = if depth == 0 { USUAL_FIELDS } else { 0 };
        let (values, mut entries) = (self.plan.part(node, 1), Vec::with_capacity(room));
        let mut more = self.scanner.open(b'}', depth)?;
        while more {
            let key = self.scanner.key()?;
            // The keys of inner objects are often ids, which would fill the table.
            let name = if depth == 0 { intern(&key) } else { None };
            let name = Value::String(name.unwrap_or_else(|| self.share(key)));
            let value = self.value(values, depth + 1).map_err(|it| it.at_index(entries.len()))?;
            entries.push((name, value));
            more = self.scanner.more(b'}')?;
        }
        Ok(Value::Map(without_repeats(entries)))
    }

    fn entries(&mut self, node: &Node, depth: usize) -> Result<Value, FormatError> {
        let mut entries = Vec::new();
        let mut more = self.scanner.open(b']', depth)?;
        while more {
            entries.push(self.entry(node, depth + 1).map_err(|it| it.at_index(entries.len()))?);
            more = self.scanner.more(b']')?;
        }
        Ok(Value::Map(entries))
    }

    /// Reads `[key, value]`, or `{"key":..,"value":..}` for JSON Schema.
    fn entry(&mut self, map: &Node, depth: usize) -> Result<(Value, Value), FormatError> {
        let (token, close, form) = match self.plan.dialect {
            Dialect::Connect => (Token::Array, b']', "an array of a key and a value"),
            Dialect::JsonSchema => (Token::Object, b'}', "an object with `key` and `value`"),
        };
        let mut found = [None, None];
        let mut more = self.scanner.peek()? == token && self.scanner.open(close, depth - 1)?;
        while more {
            let index = match token {
                Token::Array => found.iter().flatten().count(),
                _ => {
                    let key = self.scanner.key()?;
                    ["key", "value"].iter().position(|name| *name == key).unwrap_or(found.len())
                }
            };
            let Some(slot) = found.get_mut(index) else { break };
            *slot = Some(self.value(self.plan.part(map, index), depth)?);
            more = self.scanner.more(close)?;
        }
        match found {
            [Some(key), Some(value)] if !more => Ok((key, value)),
            _ => Err(FormatError::data(format_args!("an entry of this map must be {form}"))),
        }
    }

    fn fields(&mut self, node: &Node, depth: usize) -> Result<Value, FormatError> {
        let shape = self.plan.shape(node);
        let mut values = Vec::with_capacity(shape.parts.len());
        let mut more = self.scanner.open(b'}', depth)?;
        // Most writers keep the schema's order. Then a key costs one comparison.
        for part in &shape.parts {
            if !(more && self.scanner.take(&part.key)) {
                break;
            }
            values.push(self.value(&part.node, depth + 1).map_err(|it| it.in_field(&part.name))?);
            more = self.scanner.more(b'}')?;
        }
        if !more && values.len() == shape.parts.len() {
            return Ok(Value::Struct(values));
        }

        let start = self.seen.len();
        self.seen.resize(start + values.len(), true);
        self.seen.resize(start + shape.parts.len(), false);
        values.resize(shape.parts.len(), Value::Null);
        let mut undeclared = Vec::new();
        while more {
            let key = self.scanner.key()?;
            let index = shape.by_name.get(&*key).map_or(usize::MAX, |index| *index);
            if let (Some(part), Some(slot)) = (shape.parts.get(index), values.get_mut(index)) {
                *slot = self.value(&part.node, depth + 1).map_err(|it| it.in_field(&part.name))?;
                self.seen.get_mut(start + index).into_iter().for_each(|seen| *seen = true);
            } else if self.keep == Keep::Declared {
                self.scanner.skip(depth + 1)?;
            } else {
                undeclared.push((Value::String(self.share(key)), self.value(&ANY, depth + 1)?));
            }
            more = self.scanner.more(b'}')?;
        }
        for (index, (part, slot)) in shape.parts.iter().zip(&mut values).enumerate() {
            if self.seen.get(start + index) == Some(&false) {
                *slot = self.missing(&part.node).map_err(|it| it.in_field(&part.name))?;
            }
        }
        self.seen.truncate(start);
        if !undeclared.is_empty() {
            values.push(Value::Map(without_repeats(undeclared)));
        }
        Ok(Value::Struct(values))
    }

    /// Picks a branch by looking ahead. Trying each branch in turn could take exponential time.
    fn union(&mut self, node: &Node, token: Token, depth: usize) -> Result<Value, FormatError> {
        if depth >= VALUE_DEPTH_MAX {
            return Err(FormatError::too_deep(ErrorKind::Data));
        }
        let (plan, mut ahead) = (self.plan, self.scanner.clone());
        let branches = &plan.shape(node).parts;
        self.fill(branches.len())?;
        let fitting = || {
            branches.iter().enumerate().filter(|(_, it)| plan.tokens(&it.node) & token.bit() != 0)
        };
        let has_choice = fitting().nth(1).is_some();
        let (mut text, mut members) = ("", Vec::new());
        match token {
            Token::Number => text = ahead.number()?,
            Token::Object | Token::Array if has_choice => {
                let close = if token == Token::Array { b']' } else { b'}' };
                let mut more = ahead.open(close, depth)?;
                while more {
                    let key =
                        if token == Token::Array { Cow::Borrowed("") } else { ahead.key()? };
                    members.push((key, ahead.peek()?));
                    ahead.skip(depth + 1)?;
                    more = ahead.more(close)?;
                }
            }
            _ => {}
        }
        let takes = |node: &Node, token: Token| {
            token == Token::Null || plan.tokens(node) & token.bit() != 0
        };
        // A branch that takes all members and needs no other is best. Then the most members count.
        let rank = |node: &Node| match node.kind {
            Kind::Inline | Kind::Union => (1, 0),
            Kind::Struct | Kind::Object | Kind::Array => {
                let shape = plan.shape(node);
                let part = |key: &str| match node.kind {
                    Kind::Struct => shape.by_name.get(key).map(|index| plan.part(node, *index)),
                    _ => shape.parts.last().map(|part| &part.node),
                };
                let taken = || {
                    members
                        .iter()
                        .filter_map(|(key, token)| part(key).filter(|it| takes(it, *token)))
                };
                let needed = |node: &&Node| !node.optional && node.default.is_none();
                let complete = node.kind != Kind::Struct
                    || taken().filter(needed).count()
                        >= shape.parts.iter().map(|part| &part.node).filter(needed).count();
                let count = taken().count();
                (if complete && count == members.len() { 3 } else { i32::from(complete) }, count)
            }
            Kind::Decimal(_) | Kind::Bytes if token == Token::String => (2, 0),
            _ if token == Token::Number && number(text, node).is_err() => (0, 0),
            // A branch that keeps all digits wins, and then the wider float.
            kind if token == Token::Number && has_choice && is_rounded(text, node) => {
                (2, usize::from(kind == Kind::Float64))
            }
            _ => (3, 0),
        };
        // Among equals `max_by_key` takes the last, and we want the first.
        let (index, branch) =
            fitting().rev().max_by_key(|(_, branch)| rank(&branch.node)).ok_or_else(|| {
                FormatError::data(format_args!("no branch takes this {}", token.name()))
            })?;
        let mut values = vec![Value::Null; branches.len()];
        let value = self.value(&branch.node, depth + 1)?;
        values.splice(index..=index, [value]);
        Ok(Value::Struct(values))
    }
}

fn number(text: &str, node: &Node) -> Result<Value, FormatError> {
    let value = match node.kind {
        Kind::Int8 => integer(text).map(Value::Int8),
        Kind::Int16 => integer(text).map(Value::Int16),
        Kind::Int32 => integer(text).map(Value::Int32),
        Kind::Int64 => integer(text).map(Value::Int64),
        Kind::Date => integer(text).map(Value::Date),
        Kind::Time => integer(text).map(Value::Time),
        Kind::Timestamp => integer(text).map(Value::Timestamp),
        Kind::Float32 => text.parse().ok().filter(|it: &f32| it.is_finite()).map(Value::Float32),
        Kind::Float64 => text.parse().ok().filter(|it: &f64| it.is_finite()).map(Value::Float64),
        Kind::Decimal(_) => return text.parse().map(Value::Decimal),
        Kind::Any => return any_number(text),
        _ => return Err(mismatch(node, Token::Number)),
    };
    value.ok_or_else(|| out_of_range(node))
}

/// Whether a float of the node's type would lose digits of the number.
fn is_rounded(text: &str, node: &Node) -> bool {
    match node.kind {
        Kind::Float32 => text.parse().is_ok_and(|value: f32| !is_exact(value, text)),
        Kind::Float64 => text.parse().is_ok_and(|value: f64| !is_exact(value, text)),
        _ => false,
    }
}

/// Reads Base64 with or without its padding.
pub(crate) fn decode_base64(text: &str) -> Result<Vec<u8>, FormatError> {
    BASE64.decode(text).map_err(|_| FormatError::data("the string is not Base64"))
}

fn any_number(text: &str) -> Result<Value, FormatError> {
    if let Ok(integer) = text.parse() {
        return Ok(Value::Int64(integer));
    }
    let digits = || digits(text).count();
    match text.parse::<f64>() {
        // A short text needs no count of its digits. It is no integer, because that would have fitted.
        Ok(float) if text.len() <= FLOAT_DIGITS_MAX && float.is_normal() => {
            Ok(Value::Float64(float))
        }
        Ok(float)
            if text.contains(['.', 'e', 'E'])
                && digits() <= FLOAT_DIGITS_MAX
                && float.is_finite()
                && (float != 0.0 || digits() == 0) =>
        {
            Ok(Value::Float64(float))
        }
        _ => text.parse().map(Value::Decimal),
    }
}

fn parse<T: FromStr>(text: &str, node: &Node) -> Result<T, FormatError> {
    text.parse().map_err(|_| out_of_range(node))
}

/// A repeated key keeps its first position and its last value, as in Jackson.
fn without_repeats(entries: Vec<(Value, Value)>) -> Vec<(Value, Value)> {
    // Each key sets one bit. Only a key whose bit was set before can be a repeat.
    let mut bits = 0_u64;
    let repeats = |(index, (key, _)): (usize, &(Value, Value))| {
        let name = key.as_str().unwrap_or_default().as_bytes();
        let bit = 1 << ((name.len() * 7 + name.last().map_or(0, |it| usize::from(*it))) % 64);
        let is_known = bits & bit != 0;
        bits |= bit;
        is_known && entries.iter().take(index).any(|(earlier, _)| earlier.as_str() == key.as_str())
    };
    if entries.len() <= SMALL_MAP && !entries.iter().enumerate().any(repeats) {
        return entries;
    }
    let mut positions = BTreeMap::new();
    let mut unique: Vec<(Value, Value)> = Vec::with_capacity(entries.len());
    for (key, value) in entries {
        let Value::String(name) = &key else { continue };
        let position = *positions.entry(name.clone()).or_insert(unique.len());
        match unique.get_mut(position) {
            Some(earlier) => earlier.1 = value,
            None => unique.push((key, value)),
        }
    }
    unique
}

#[cold]
fn mismatch(node: &Node, found: Token) -> FormatError {
    let form = match node.kind {
        Kind::Object => " as an object",
        Kind::Entries => " as an array of entries",
        _ => "",
    };
    FormatError::data(format_args!("expected {}{form}, found {}", node.type_name, found.name()))
}

#[cold]
fn out_of_range(node: &Node) -> FormatError {
    FormatError::data(format_args!("the number does not fit {}", node.type_name))
}
