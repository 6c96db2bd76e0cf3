//! Aggregates that count how often each value occurs.

use headwater_formats::Value;

use super::{Aggregate, damaged, limit_reached};
use crate::{Args, Category, EvalError, Functions, VALUE_BYTES_MAX, equal, weight};

/// The most values that have a count of their own.
const VALUES_MAX: usize = 1000;

pub(super) fn register(functions: &mut Functions) {
    let about = format!("Counts how often each text occurs, for the first {VALUES_MAX} texts.");
    functions
        .define("HISTOGRAM", Category::Aggregate, &about)
        .aggregate("(text STRING) -> MAP<STRING, BIGINT>", |_| Ok(Box::new(Tally::Histogram)));
    let about = "Gives the value that all rows of the group share, or NULL if they differ.";
    functions
        .define("ATTR", Category::Aggregate, about)
        .aggregate("(value T?) -> T", |_| Ok(Box::new(Tally::Attribute)));
}

/// The state is a struct of a map from value to count, and the count of rows that found no room.
enum Tally {
    Histogram,
    Attribute,
}

type Counts = Vec<(Value, Value)>;

fn parts(state: &mut Value) -> Result<(&mut Counts, &mut i64), EvalError> {
    let Value::Struct(fields) = state else { return Err(damaged()) };
    match &mut fields[..] {
        [Value::Map(counts), Value::Int64(others)] => Ok((counts, others)),
        _ => Err(damaged()),
    }
}

fn change(state: &mut Value, value: &Value, rows: i64) -> Result<(), EvalError> {
    let (counts, others) = parts(state)?;
    if let Some((_, count)) = counts.iter_mut().find(|(known, _)| equal(known, value)) {
        *count = count.as_i64().ok_or_else(damaged)?.saturating_add(rows).into();
        counts.retain(|(_, count)| count.as_i64() > Some(0));
    } else if rows > 0
        && counts.len() < VALUES_MAX
        && counts.iter().map(|(known, _)| known).chain([value]).map(weight).sum::<usize>()
            <= VALUE_BYTES_MAX
    {
        counts.push((value.clone(), rows.into()));
    } else {
        *others = others.saturating_add(rows).max(0);
    }
    Ok(())
}

impl Tally {
    /// Warns if a histogram has left out a row. An attribute with so many values is NULL anyway.
    fn check(&self, state: &mut Value) -> Result<(), EvalError> {
        match (self, parts(state)?) {
            (Self::Histogram, (counts, others)) if *others > 0 => Err(limit_reached(counts.len())),
            _ => Ok(()),
        }
    }
}

impl Aggregate for Tally {
    fn init(&self) -> Value {
        Value::Struct(vec![Value::Map(Vec::new()), Value::Int64(0)])
    }

    fn add(&self, state: &mut Value, args: Args<'_>) -> Result<(), EvalError> {
        change(state, args.get(0), 1)?;
        self.check(state)
    }

    fn merge(&self, state: &mut Value, mut later: Value) -> Result<(), EvalError> {
        if *state == self.init() {
            *state = later;
            return Ok(());
        }
        let (counts, more) = parts(&mut later)?;
        let others = parts(state)?.1;
        *others = others.saturating_add(*more);
        counts
            .iter()
            .try_for_each(|(value, rows)| change(state, value, rows.as_i64().unwrap_or(0)))?;
        self.check(state)
    }

    fn result(&self, state: &Value) -> Result<Value, EvalError> {
        let Value::Struct(fields) = state else { return Err(damaged()) };
        let [all @ Value::Map(counts), others] = &fields[..] else { return Err(damaged()) };
        Ok(match (self, &counts[..], others) {
            (Self::Histogram, ..) => all.clone(),
            (Self::Attribute, [(only, _)], Value::Int64(0)) => only.clone(),
            (Self::Attribute, ..) => Value::Null,
        })
    }

    fn can_undo(&self) -> bool {
        true
    }

    fn undo(&self, state: &mut Value, args: Args<'_>) -> Result<(), EvalError> {
        change(state, args.get(0), -1)
    }
}
