//! Writes a body from JSON: from the forms that `to_json` writes, or from a default of a schema.

use super::plan::{Op, Plan};
use super::to_json::usual_token;
use super::wire::{Result, deeper, put_bytes, put_count, put_decimal, put_long};
use crate::json::scan::{Token, not_utf8};
use crate::limits::{AVRO_JSON_STEPS_BASE_MAX, AVRO_JSON_STEPS_PER_BYTE_MAX};
use crate::{ErrorKind, FormatError};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use headwater_schemas::avro::model::{Field, Kind, NodeId, Types};
use headwater_schemas::json::Json;
use std::collections::BTreeMap;

/// The bytes of a text that count as one step.
const STEP_BYTES: usize = 16;

pub(super) fn from_json(plan: &Plan, json: &[u8], dialect: Dialect, out: &mut Vec<u8>) -> Result {
    let text = std::str::from_utf8(json).map_err(|error| not_utf8(&error))?;
    let tree = Json::parse(text).map_err(FormatError::data)?;
    JsonEncoder::new(plan, json.len()).value(plan.root, &tree, dialect, 0, out)
}

#[derive(Clone, Copy, PartialEq)]
pub(super) enum Dialect {
    People,
    /// The JSON encoding of Avro's specification: each character stands for a byte.
    Standard,
    /// A default has no wrappers and no logical types, and each character stands for a byte.
    Default,
}

/// Counts its steps, because both nested defaults and trials of branches can multiply the work.
pub(super) struct JsonEncoder<'a> {
    plan: &'a Plan,
    types: &'a Types,
    steps_left: usize,
}

impl<'a> JsonEncoder<'a> {
    pub fn new(plan: &'a Plan, json_bytes: usize) -> Self {
        let steps = json_bytes.saturating_mul(AVRO_JSON_STEPS_PER_BYTE_MAX);
        Self {
            plan,
            types: plan.types(),
            steps_left: steps.saturating_add(AVRO_JSON_STEPS_BASE_MAX),
        }
    }

    pub fn default(&mut self, id: NodeId, default: &Json, out: &mut Vec<u8>) -> Result {
        self.value(id, default, Dialect::Default, 0, out)
    }

    /// Takes `count` steps. After one failure every later call fails.
    pub fn spend(&mut self, count: usize) -> Result {
        self.steps_left = self.steps_left.saturating_sub(count);
        match self.steps_left {
            0 => Err(FormatError::data(
                "the defaults or the unions of the schema need too much work",
            )),
            _ => Ok(()),
        }
    }

    fn value(
        &mut self,
        id: NodeId,
        json: &Json,
        dialect: Dialect,
        depth: usize,
        out: &mut Vec<u8>,
    ) -> Result {
        self.spend(1 + json.as_str().map_or(0, str::len) / STEP_BYTES)?;
        let inner = || deeper(depth, ErrorKind::Data);
        match (self.types.kind(id), json) {
            (Kind::Union(branches), _) => return self.union(branches, json, dialect, depth, out),
            (Kind::Record { fields, .. }, Json::Object(members)) => {
                return self.record(fields, members, dialect, inner()?, out);
            }
            (Kind::Array(id), Json::Array(items)) => {
                start_block(items.len(), out);
                for (index, item) in items.iter().enumerate() {
                    self.value(*id, item, dialect, inner()?, out)
                        .map_err(|it| it.at_index(index))?;
                }
            }
            (Kind::Map(id), Json::Object(members)) => {
                start_block(members.len(), out);
                for (key, item) in members {
                    self.spend(key.len() / STEP_BYTES)?;
                    put_bytes(key.as_bytes(), None, out)?;
                    self.value(*id, item, dialect, inner()?, out).map_err(|it| it.in_field(key))?;
                }
            }
            _ => {
                let start = out.len();
                self.scalar(id, json, dialect, out).map_err(|it| FormatError::data(it.reason()))?;
                return self.spend((out.len() - start) / STEP_BYTES);
            }
        }
        out.push(0);
        Ok(())
    }

    fn scalar(&self, id: NodeId, json: &Json, dialect: Dialect, out: &mut Vec<u8>) -> Result {
        let mismatch = || self.mismatch(&[id], json);
        match (self.plan.op(id), json) {
            (Op::Null, Json::Null) => {}
            (Op::Boolean, Json::Bool(value)) => out.push(u8::from(*value)),
            (Op::Float32, _) => {
                out.extend(float(json, f32::is_finite).ok_or_else(mismatch)?.to_le_bytes())
            }
            (Op::Float64, _) => {
                out.extend(float(json, f64::is_finite).ok_or_else(mismatch)?.to_le_bytes())
            }
            (Op::String, Json::String(text)) => put_bytes(text.as_bytes(), None, out)?,
            (Op::Enum(symbols), Json::String(symbol)) => put_count(symbols.position(symbol)?, out),
            (Op::Bytes { size } | Op::Decimal { size, .. }, _) if dialect != Dialect::People => {
                let latin = |text: &str| text.chars().map(|it| u8::try_from(it).ok()).collect();
                let refusal = || match dialect {
                    Dialect::Standard => FormatError::data("expected one character for each byte"),
                    _ => mismatch(),
                };
                let bytes: Vec<u8> = json.as_str().and_then(latin).ok_or_else(refusal)?;
                put_bytes(&bytes, *size, out)?;
            }
            (Op::Bytes { size }, Json::String(text)) => {
                put_bytes(&STANDARD.decode(text).map_err(|_| mismatch())?, *size, out)?;
            }
            (Op::Decimal { scale, size }, Json::String(text) | Json::Number(text)) => {
                put_decimal(&text.parse()?, *scale, *size, out)?;
            }
            _ => {
                let number = match (json, self.plan.clock(id)) {
                    (Json::String(text), Some(clock)) => clock.number(text),
                    _ => json.as_i64(),
                };
                let fits = |number: &i64| match self.types.kind(id) {
                    Kind::Int => i32::try_from(*number).is_ok(),
                    kind => matches!(kind, Kind::Long),
                };
                put_long(number.filter(fits).ok_or_else(mismatch)?, out);
            }
        }
        Ok(())
    }

    fn record(
        &mut self,
        fields: &[Field],
        members: &[(String, Json)],
        dialect: Dialect,
        depth: usize,
        out: &mut Vec<u8>,
    ) -> Result {
        self.spend(members.len())?;
        let mut unused: BTreeMap<_, _> =
            members.iter().map(|(key, it)| (key.as_str(), it)).collect();
        let given: Vec<_> = fields.iter().map(|field| unused.remove(field.name.as_str())).collect();
        if let Some(unknown) = unused.into_keys().next().filter(|_| dialect != Dialect::Default) {
            self.spend(fields.len() / STEP_BYTES)?;
            return Err(FormatError::data("the schema has no such field").in_field(unknown));
        }
        for (field, given) in fields.iter().zip(given) {
            match (given, &field.default) {
                (Some(given), _) => self.value(field.node, given, dialect, depth, out),
                (None, Some(default)) => {
                    self.value(field.node, default, Dialect::Default, depth, out)
                }
                (None, None) => {
                    Err(FormatError::data("the field is missing, and it has no default"))
                }
            }
            .map_err(|error| error.in_field(&field.name))?;
        }
        Ok(())
    }

    fn union(
        &mut self,
        branches: &[NodeId],
        json: &Json,
        dialect: Dialect,
        depth: usize,
        out: &mut Vec<u8>,
    ) -> Result {
        self.spend(branches.len() / STEP_BYTES)?;
        let mut trials: Vec<_> = branches.iter().copied().enumerate().collect();
        let token = token(json);
        if dialect != Dialect::Default {
            if let Some([(key, inner)]) = json.as_object()
                && let Some((at, branch)) =
                    trials.iter().find(|(_, branch)| self.types.kind(*branch).full_name() == key)
            {
                put_count(*at, out);
                return self.value(*branch, inner, dialect, depth, out);
            }
            // Many words are also valid Base64, so bytes come after the other kinds of string.
            trials.sort_by_key(|(_, branch)| {
                let is_bytes = matches!(self.plan.op(*branch), Op::Bytes { .. });
                (usual_token(self.plan, *branch) != token, is_bytes)
            });
        }
        let (start, mut errors) = (out.len(), Vec::new());
        for (at, branch) in trials {
            put_count(at, out);
            let Err(error) = self.value(branch, json, dialect, depth, out) else { return Ok(()) };
            self.spend(0)?;
            out.truncate(start);
            errors.extend((usual_token(self.plan, branch) == token).then_some(error));
        }
        // If only one branch takes this kind of value, its error is the more precise one.
        Err(errors
            .pop()
            .filter(|_| errors.is_empty())
            .unwrap_or_else(|| self.mismatch(branches, json)))
    }

    fn mismatch(&self, expected: &[NodeId], found: &Json) -> FormatError {
        const NAMED_MAX: usize = 8;
        let describe = |id: &NodeId| match (self.plan.clock(*id), self.plan.op(*id)) {
            (Some(clock), _) => format!("a text such as \"{}\" or an integer", clock.example()),
            (_, Op::Decimal { .. }) => "decimal".to_owned(),
            (_, Op::Bytes { .. }) => "bytes in Base64".to_owned(),
            _ => self.types.kind(*id).full_name().to_owned(),
        };
        let mut names: Vec<_> = expected.iter().take(NAMED_MAX).map(describe).collect();
        names.extend((expected.len() > NAMED_MAX).then(|| "another branch".to_owned()));
        let names = if names.is_empty() { "nothing".to_owned() } else { names.join(" or ") };
        FormatError::data(format_args!("expected {names}, found {}", token(found).name()))
    }
}

fn start_block(count: usize, out: &mut Vec<u8>) {
    if count > 0 {
        put_count(count, out);
    }
}

/// Refuses a number that is too large for `T`.
fn float<T: std::str::FromStr + Copy>(json: &Json, is_finite: fn(T) -> bool) -> Option<T> {
    match json {
        Json::Number(text) => text.parse().ok().filter(|number| is_finite(*number)),
        Json::String(text) if matches!(&**text, "NaN" | "Infinity" | "-Infinity") => {
            text.parse().ok()
        }
        _ => None,
    }
}

fn token(json: &Json) -> Token {
    match json {
        Json::Null => Token::Null,
        Json::Bool(_) => Token::Boolean,
        Json::Number(_) => Token::Number,
        Json::String(_) => Token::String,
        Json::Array(_) => Token::Array,
        Json::Object(_) => Token::Object,
    }
}
