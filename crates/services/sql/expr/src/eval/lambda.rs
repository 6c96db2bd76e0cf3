//! `TRANSFORM`, `FILTER` and `REDUCE` on a row.

use std::borrow::Cow;

use headwater_formats::Value;

use super::{Env, NULL, Node, Outcome, truth};
use crate::order::keep_last_of_each_key;
use crate::{EvalError, weight};

#[derive(Clone, Debug)]
pub(crate) enum Lambda {
    /// For a map, `key` gives the new keys.
    Transform {
        items: Node,
        key: Option<Node>,
        value: Node,
    },
    Filter {
        items: Node,
        test: Node,
    },
    Reduce {
        items: Node,
        initial: Node,
        step: Node,
    },
}

/// The values of the parameters of a running lambda.
pub(super) struct Frame<'a> {
    values: &'a [&'a Value],
    outer: Option<&'a Frame<'a>>,
}

pub(super) fn variable<'a>(env: Env<'a, '_>, up: usize, index: usize) -> Cow<'a, Value> {
    let frame = std::iter::successors(env.lambda, |frame| frame.outer).nth(up);
    frame.and_then(|frame| frame.values.get(index)).map_or(NULL, |value| Cow::Borrowed(*value))
}

fn apply(body: &Node, values: &[&Value], env: Env<'_, '_>) -> Result<Value, EvalError> {
    let frame = Frame { values, outer: env.lambda };
    body.owned(Env { row: env.row, lambda: Some(&frame), run: env.run })
}

impl Lambda {
    pub(super) fn eval<'a>(&self, env: Env<'a, '_>) -> Outcome<'a> {
        let (Self::Transform { items, .. }
        | Self::Filter { items, .. }
        | Self::Reduce { items, .. }) = self;
        let items = items.eval(env)?;
        match self {
            Self::Transform { key, value, .. } => transform(&items, key.as_ref(), value, env),
            Self::Filter { test, .. } => filter(&items, test, env),
            Self::Reduce { initial, step, .. } => reduce(&items, initial.owned(env)?, step, env),
        }
        .map(Cow::Owned)
    }
}

fn transform(
    items: &Value,
    key: Option<&Node>,
    value: &Node,
    env: Env<'_, '_>,
) -> Result<Value, EvalError> {
    Ok(match (items, key) {
        (Value::Array(items), _) => {
            let new = items.iter().map(|item| apply(value, &[item], env));
            Value::Array(new.collect::<Result<_, _>>()?)
        }
        (Value::Map(entries), Some(key)) => {
            let mut new = Vec::with_capacity(entries.len());
            for (k, v) in entries {
                new.push((apply(key, &[k, v], env)?, apply(value, &[k, v], env)?));
            }
            keep_last_of_each_key(&mut new);
            if new.len() < entries.len() {
                return Err("TRANSFORM: two entries get the same key".into());
            }
            Value::Map(new)
        }
        _ => Value::Null,
    })
}

fn filter(items: &Value, test: &Node, env: Env<'_, '_>) -> Result<Value, EvalError> {
    let passes = |values: &[&Value]| apply(test, values, env).map(|v| truth(&v) == Some(true));
    let kept = match items {
        Value::Array(items) => {
            let kept = items.iter().map(|item| Ok(passes(&[item])?.then(|| item.clone())));
            Value::Array(kept.filter_map(Result::transpose).collect::<Result<_, EvalError>>()?)
        }
        Value::Map(entries) => {
            let kept = entries.iter().map(|e| Ok(passes(&[&e.0, &e.1])?.then(|| e.clone())));
            Value::Map(kept.filter_map(Result::transpose).collect::<Result<_, EvalError>>()?)
        }
        _ => Value::Null,
    };
    env.charge(weight(&kept)).map(|()| kept)
}

fn reduce(items: &Value, state: Value, step: &Node, env: Env<'_, '_>) -> Result<Value, EvalError> {
    match items {
        _ if state.is_null() => Ok(state),
        Value::Array(items) => items.iter().try_fold(state, |s, v| apply(step, &[&s, v], env)),
        Value::Map(entries) => {
            entries.iter().try_fold(state, |s, (k, v)| apply(step, &[&s, k, v], env))
        }
        _ => Ok(state),
    }
}
