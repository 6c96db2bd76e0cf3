//! Writes a body from JSON: from the forms that `to_json` writes, or from a default of a schema.
//!
//! The value of a union may come without its wrapper. It then goes to the branch that changes it least.

use super::plan::{Op, Plan};
use super::to_json::usual_token;
use super::wire::{Result, deeper, put_bytes, put_count, put_decimal, put_long};
use crate::json::number::{self, Float};
use crate::json::raw::{Member, Raw, nearest_field};
use crate::json::scan::Token;
use crate::limits::{
    AVRO_JSON_STEPS_BASE_MAX, AVRO_JSON_STEPS_PER_BYTE_MAX, AVRO_OUTPUT_BYTES_MAX,
};
use crate::style::JsonForm;
use crate::{Decimal, ErrorKind, FormatError};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use headwater_schemas::avro::model::{Field, Kind, NodeId, Types};
use headwater_schemas::json::Json;
use std::collections::BTreeMap;

/// The bytes of a text that count as one step.
const STEP_BYTES: usize = 16;

/// The same for an array or an object, which is only scanned for its parts.
const SCAN_STEP_BYTES: usize = 64;

// The penalties for a changed number. They decide between the branches of a union.
const FRACTION_AS_INTEGER: usize = 1;
const ROUNDED_TO_DOUBLE: usize = 2;
const ROUNDED_TO_FLOAT: usize = 3;

pub(super) fn from_json(plan: &Plan, json: &[u8], form: JsonForm, out: &mut Vec<u8>) -> Result {
    let dialect = match form {
        JsonForm::Readable => Dialect::People,
        JsonForm::Standard | JsonForm::Confluent => Dialect::Standard,
    };
    let (record, start) = (Raw::parse(json)?, out.len());
    let mut write = |explains| {
        out.truncate(start);
        let mut encoder = JsonEncoder { explains, ..JsonEncoder::new(plan, json.len()) };
        encoder.value(plan.root, record, dialect, 0, out)
    };
    write(false).or_else(|_| write(true))
}

#[derive(Clone, Copy, PartialEq)]
enum Dialect {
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
    /// Whether errors name the nearest field and branch. Only a second attempt pays for that, because the trials of a
    /// valid record's unions fail too.
    explains: bool,
    /// The sum of the penalties in the innermost trial of a branch. `None` outside a trial.
    penalty: Option<usize>,
}

impl<'a> JsonEncoder<'a> {
    pub fn new(plan: &'a Plan, json_bytes: usize) -> Self {
        let steps = json_bytes.saturating_mul(AVRO_JSON_STEPS_PER_BYTE_MAX);
        Self {
            plan,
            types: plan.types(),
            steps_left: steps.saturating_add(AVRO_JSON_STEPS_BASE_MAX),
            explains: false,
            penalty: None,
        }
    }

    pub fn default(&mut self, id: NodeId, default: &Json, out: &mut Vec<u8>) -> Result {
        self.default_at(id, default, 0, out)
    }

    fn default_at(
        &mut self,
        id: NodeId,
        default: &Json,
        depth: usize,
        out: &mut Vec<u8>,
    ) -> Result {
        self.spend(0)?;
        if out.len() > AVRO_OUTPUT_BYTES_MAX {
            return Err(FormatError::data(format_args!(
                "with its defaults the record has more than {AVRO_OUTPUT_BYTES_MAX} bytes"
            )));
        }
        let text = default.to_string();
        self.spend(text.len() / STEP_BYTES)?;
        self.value(id, Raw::parse(text.as_bytes())?, Dialect::Default, depth, out)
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
        json: Raw<'_>,
        dialect: Dialect,
        depth: usize,
        out: &mut Vec<u8>,
    ) -> Result {
        let token = json.token();
        let is_nested = matches!(token, Token::Array | Token::Object);
        self.spend(1 + json.text().len() / if is_nested { SCAN_STEP_BYTES } else { STEP_BYTES })?;
        let inner = || deeper(depth, ErrorKind::Data);
        let (start, mut count) = (out.len(), 0);
        match (self.types.kind(id), token) {
            (Kind::Union(branches), _) => return self.union(branches, json, dialect, depth, out),
            (Kind::Record { fields, .. }, Token::Object) => {
                return self.record(fields, json, dialect, inner()?, out);
            }
            (Kind::Array(id), Token::Array) => {
                for item in json.items() {
                    self.value(*id, item, dialect, inner()?, out)
                        .map_err(|it| it.at_index(count))?;
                    count += 1;
                }
            }
            (Kind::Map(id), Token::Object) => {
                for (key, item) in self.members(json)? {
                    put_bytes(key.as_bytes(), None, out)?;
                    self.value(*id, item, dialect, inner()?, out)
                        .map_err(|it| it.in_field(&key))?;
                    count += 1;
                }
            }
            _ => {
                let written = self.scalar(id, json, dialect, out);
                let penalty = written.map_err(|it| FormatError::data(it.reason()))?;
                self.penalty = self.penalty.map(|sum| sum + penalty);
                return self.spend((out.len() - start) / STEP_BYTES);
            }
        }
        end_block(start, count, out);
        Ok(())
    }

    fn members<'j>(&mut self, json: Raw<'j>) -> Result<Vec<Member<'j>>> {
        let members = json.members()?;
        self.spend(members.iter().map(|(name, _)| 1 + name.len() / STEP_BYTES).sum())?;
        Ok(members)
    }

    /// Returns the penalty.
    fn scalar(
        &self,
        id: NodeId,
        json: Raw<'_>,
        dialect: Dialect,
        out: &mut Vec<u8>,
    ) -> Result<usize> {
        let token = json.token();
        let mismatch = || self.mismatch(&[id], token);
        match (self.plan.op(id), token, dialect) {
            (Op::Null, Token::Null, _) => {}
            (Op::Boolean, Token::Boolean, _) => out.push(u8::from(json.text() == "true")),
            (Op::Float32, ..) => {
                let (number, is_rounded) = self.float::<f32>(id, json, dialect)?;
                out.extend(number.to_le_bytes());
                return Ok(if is_rounded { ROUNDED_TO_FLOAT } else { 0 });
            }
            (Op::Float64, ..) => {
                let (number, is_rounded) = self.float::<f64>(id, json, dialect)?;
                out.extend(number.to_le_bytes());
                return Ok(if is_rounded { ROUNDED_TO_DOUBLE } else { 0 });
            }
            (Op::String, Token::String, _) => put_bytes(json.string()?.as_bytes(), None, out)?,
            (Op::Enum(symbols), Token::String, _) => {
                put_count(symbols.position(&json.string()?)?, out);
            }
            (Op::Decimal { scale, size }, Token::Number, Dialect::People | Dialect::Standard)
            | (Op::Decimal { scale, size }, Token::String, Dialect::People) => {
                let number: Decimal = json.string()?.parse()?;
                self.check_precision(id, &number, *scale)?;
                put_decimal(&number, *scale, *size, out)?;
            }
            (Op::Bytes { size }, Token::String, Dialect::People) => {
                let bytes = STANDARD.decode(json.string()?.as_bytes()).map_err(|_| mismatch())?;
                put_bytes(&bytes, *size, out)?;
            }
            (
                op @ (Op::Bytes { size } | Op::Decimal { size, .. }),
                _,
                Dialect::Standard | Dialect::Default,
            ) => {
                let bytes = latin(json).ok_or_else(|| match dialect {
                    Dialect::Standard => FormatError::data("expected one character for each byte"),
                    _ => mismatch(),
                })?;
                if let (Op::Decimal { scale, .. }, Dialect::Standard) = (op, dialect)
                    && let Ok(number) = Decimal::from_be_bytes(&bytes, *scale)
                {
                    self.check_precision(id, &number, *scale).map_err(|error| {
                        FormatError::data(format_args!("{error}; each character counts as a byte"))
                    })?;
                }
                put_bytes(&bytes, *size, out)?;
            }
            _ => {
                let number: Option<i64> = match (token, self.plan.clock(id)) {
                    (Token::String, Some(clock)) => clock.number(&json.string()?),
                    (Token::Number, _) if dialect == Dialect::Default => json.text().parse().ok(),
                    (Token::Number, _) => number::integer(json.text()),
                    _ => None,
                };
                let fits = |number: &i64| match self.types.kind(id) {
                    Kind::Int => i32::try_from(*number).is_ok(),
                    kind => matches!(kind, Kind::Long),
                };
                put_long(number.filter(fits).ok_or_else(mismatch)?, out);
                if token == Token::Number && !number::is_integer(json.text()) {
                    return Ok(FRACTION_AS_INTEGER);
                }
            }
        }
        Ok(0)
    }

    /// Also tells whether a trial of a branch has rounded the number.
    fn float<T: Float>(&self, id: NodeId, json: Raw<'_>, dialect: Dialect) -> Result<(T, bool)> {
        let (token, text) = (json.token(), json.string()?);
        let is_name = matches!(&*text, "NaN" | "Infinity" | "-Infinity");
        let mismatch = || self.mismatch(&[id], token);
        if token != Token::Number && !is_name {
            return Err(mismatch());
        }
        if dialect == Dialect::Default {
            let fits = |value: &T| is_name || Into::<f64>::into(*value).is_finite();
            return Ok((text.parse::<T>().ok().filter(fits).ok_or_else(mismatch)?, false));
        }
        let value: T = number::float(&text)?;
        Ok((value, self.penalty.is_some() && !number::is_exact(value, &text)))
    }

    /// Counts the digits that `number` will have at `scale`.
    fn check_precision(&self, id: NodeId, number: &Decimal, scale: i32) -> Result {
        let Some(precision @ 1..) = self.types.node(id).int("precision") else { return Ok(()) };
        let digits = i64::from(number.precision()) - i64::from(number.scale()) + i64::from(scale);
        if digits <= i64::from(precision) || number.unscaled() == Some(0) {
            return Ok(());
        }
        Err(FormatError::data(format_args!(
            "the decimal has {digits} digits at scale {scale}, and the precision is {precision}"
        )))
    }

    fn record(
        &mut self,
        fields: &[Field],
        json: Raw<'_>,
        dialect: Dialect,
        depth: usize,
        out: &mut Vec<u8>,
    ) -> Result {
        let mut unused: BTreeMap<_, _> = self.members(json)?.into_iter().collect();
        let given: Vec<_> = fields.iter().map(|field| unused.remove(field.name.as_str())).collect();
        if dialect != Dialect::Default
            && let Some(unknown) = unused.into_keys().next()
        {
            self.spend(fields.len() / STEP_BYTES)?;
            let mut error = FormatError::data("the schema has no such field");
            if self.explains {
                self.spend(fields.len())?;
                let names = fields.iter().map(|field| field.name.as_str());
                error = error.suggest(nearest_field(&unknown, names));
            }
            return Err(error.in_field(&unknown));
        }
        for (field, given) in fields.iter().zip(given) {
            match (given, &field.default) {
                (Some(given), _) => self.value(field.node, given, dialect, depth, out),
                (None, Some(default)) => self.default_at(field.node, default, depth, out),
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
        json: Raw<'_>,
        dialect: Dialect,
        depth: usize,
        out: &mut Vec<u8>,
    ) -> Result {
        self.spend(branches.len() / STEP_BYTES)?;
        let only = only_member(json).filter(|_| dialect != Dialect::Default);
        if let Some((key, inner)) = &only
            && let Some((at, branch)) = branches
                .iter()
                .enumerate()
                .find(|(_, branch)| self.types.kind(**branch).full_name() == &**key)
        {
            put_count(at, out);
            return self.value(*branch, *inner, dialect, depth, out);
        }
        let outer_penalty = self.penalty;
        let penalty = self.best_branch(branches, json, dialect, depth, out)?;
        self.penalty = outer_penalty.map(|sum| sum + penalty);
        Ok(())
    }

    /// Writes the first branch with the lowest penalty, and returns that penalty.
    fn best_branch(
        &mut self,
        branches: &[NodeId],
        json: Raw<'_>,
        dialect: Dialect,
        depth: usize,
        out: &mut Vec<u8>,
    ) -> Result<usize> {
        let (plan, token) = (self.plan, json.token());
        let is_raw_decimal = |branch: NodeId| {
            dialect == Dialect::Standard && matches!(plan.op(branch), Op::Decimal { .. })
        };
        let mut trials: Vec<_> = branches.iter().copied().enumerate().collect();
        if dialect != Dialect::Default {
            // Many words are also valid bytes, so bytes come after the other kinds of string.
            trials.sort_by_key(|(_, branch)| {
                let is_bytes = matches!(plan.op(*branch), Op::Bytes { .. });
                (usual_token(plan, *branch) != token, is_bytes || is_raw_decimal(*branch))
            });
        }
        let (start, mut errors) = (out.len(), Vec::new());
        let mut best: Option<(usize, Vec<u8>)> = None;
        for (at, branch) in trials {
            put_count(at, out);
            self.penalty = Some(0);
            let written = if is_raw_decimal(branch) && is_number_in_quotes(json) {
                Err(FormatError::data(
                    "the string may be a decimal or its bytes; write a number without quotes, \
                     or put the bytes into the union's wrapper",
                ))
            } else {
                self.value(branch, json, dialect, depth, out)
            };
            match (written, self.penalty.unwrap_or(0)) {
                (Ok(()), 0) => return Ok(0),
                (Ok(()), penalty) if best.as_ref().is_none_or(|best| penalty < best.0) => {
                    best = Some((penalty, out.get(start..).unwrap_or_default().to_vec()));
                }
                (Ok(()), _) => {}
                (Err(error), _) => errors.push((usual_token(plan, branch) == token, branch, error)),
            }
            self.spend(0)?;
            out.truncate(start);
        }
        if let Some((penalty, bytes)) = best {
            out.extend_from_slice(&bytes);
            return Ok(penalty);
        }
        // If only one branch takes this kind of value, its error is the more precise one.
        errors.retain(|(is_usual, branch, _)| {
            *is_usual || token == Token::Number && matches!(plan.op(*branch), Op::Decimal { .. })
        });
        if self.explains && token == Token::Object && errors.len() > 1 {
            let (members, mut nearest) = (self.members(json)?, (0, None));
            for (_, branch, error) in errors {
                let likeness = self.likeness(branch, &members)?;
                if likeness > nearest.0 {
                    nearest = (likeness, Some(error));
                }
            }
            return Err(nearest.1.unwrap_or_else(|| self.mismatch(branches, token)));
        }
        let only = errors.pop().filter(|_| errors.is_empty());
        Err(only.map_or_else(|| self.mismatch(branches, token), |(.., error)| error))
    }

    /// How well the names of an object fit a record: 2 for each of its fields, and 1 for each misspelt one.
    fn likeness(&mut self, branch: NodeId, members: &[Member<'_>]) -> Result<usize> {
        let Kind::Record { fields, .. } = self.types.kind(branch) else { return Ok(0) };
        let mut sum = 0;
        for (name, _) in members {
            self.spend(fields.len())?;
            let names = || fields.iter().map(|field| field.name.as_str());
            if names().any(|field| field == name) {
                sum += 2;
            } else if nearest_field(name, names()).is_some() {
                sum += 1;
            }
        }
        Ok(sum)
    }

    fn mismatch(&self, expected: &[NodeId], found: Token) -> FormatError {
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
        FormatError::data(format_args!("expected {names}, found {}", found.name()))
    }
}

/// Puts the count before the items that begin at `start`, and ends the array or the map.
fn end_block(start: usize, count: usize, out: &mut Vec<u8>) {
    if count > 0 {
        let end = out.len();
        put_count(count, out);
        let count_bytes = out.len() - end;
        out.get_mut(start..).unwrap_or_default().rotate_right(count_bytes);
    }
    out.push(0);
}

/// The member of an object that has exactly one, as the wrapper of a union has.
fn only_member(json: Raw<'_>) -> Option<Member<'_>> {
    let mut entries = (json.token() == Token::Object).then(|| json.entries())?;
    let (key, value) = entries.next()?;
    entries.next().is_none().then_some((key.string().ok()?, value))
}

/// The bytes of a string in which each character stands for one.
fn latin(json: Raw<'_>) -> Option<Vec<u8>> {
    let text = json.string().ok().filter(|_| json.token() == Token::String)?;
    text.chars().map(|it| u8::try_from(it).ok()).collect()
}

fn is_number_in_quotes(json: Raw<'_>) -> bool {
    json.token() == Token::String
        && json.string().is_ok_and(|text| {
            text.parse::<f64>().is_ok() && text.contains(|it: char| it.is_ascii_digit())
        })
}
