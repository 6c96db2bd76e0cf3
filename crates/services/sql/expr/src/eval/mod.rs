//! The tree of a bound expression, and its evaluation on a row.
//!
//! The binder has checked all types and has added the conversions. A node borrows its result from
//! the row or from a constant where it can, so a comparison of columns allocates nothing.

mod lambda;
mod operators;

use std::borrow::Cow;
use std::cell::Cell;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use headwater_formats::Value;
use headwater_sql_syntax::{ArithmeticOp, CompareOp, SqlType};

pub(crate) use lambda::Lambda;
pub(crate) use operators::arithmetic;

use crate::cast::cast_with;
use crate::clock::{FAR_TIME, is_far};
use crate::decimal::Quotient;
use crate::order::keep_last_of_each_key;
use crate::{Args, EvalError, Scalar, compare, equal, weight};

pub(crate) type Outcome<'a> = Result<Cow<'a, Value>, EvalError>;

const NULL: Cow<'static, Value> = Cow::Owned(Value::Null);

/// The result of a comparison with NULL: `None` in standard SQL, and `Some(false)` in ksqlDB.
pub(crate) type Unknown = Option<bool>;

#[derive(Clone, Debug)]
pub(crate) enum Node {
    Constant(Value),
    Column(usize),
    /// A parameter of the lambda that lies `up` levels above the nearest one.
    Variable {
        up: usize,
        index: usize,
    },
    Field(Box<Node>, usize),
    /// An array or a map, and the index or key.
    Subscript(Box<[Node; 2]>),
    Negate {
        number: Box<Node>,
        wraps: bool,
    },
    Arithmetic {
        op: ArithmeticOp,
        quotient: Quotient,
        wraps: bool,
        operands: Box<[Node; 2]>,
    },
    Compare(CompareOp, Box<[Node; 2]>, Unknown),
    /// The value and its two bounds.
    Between(Box<[Node; 3]>, Unknown),
    /// `AND` if `decisive` is false, and `OR` if it is true.
    Logic {
        decisive: bool,
        terms: Vec<Node>,
    },
    Not(Box<Node>),
    IsNull(Box<Node>),
    In {
        value: Box<Node>,
        sorted: Vec<Value>,
        others: Vec<Node>,
        unknown: Unknown,
    },
    Like(Box<[Node; 2]>, Option<char>),
    Case {
        operand: Option<Box<Node>>,
        branches: Vec<(Node, Node)>,
        otherwise: Box<Node>,
    },
    /// The value, the types before and after, and whether integers wrap around.
    Cast(Box<(Node, SqlType, SqlType, bool)>),
    /// A timestamp from a number of an unknown unit. One that is too far away causes a warning.
    FromMillis(Box<Node>),
    Array(Vec<Node>),
    Struct(Vec<Node>),
    Map(Vec<(Node, Node)>),
    Call(Arguments, Scalar),
    /// An argument whose failure counts as NULL.
    OrNull(Box<Node>),
    /// A part of a new array, map or struct whose failure leaves a NULL in it.
    OrGap(Box<Node>),
    Lambda(Box<Lambda>),
}

/// The state of one evaluation.
pub(crate) struct Run {
    work_left: Cell<usize>,
    /// The last error that [`Node::OrNull`] has turned into NULL.
    hidden: Cell<Option<EvalError>>,
    /// The same for [`Node::OrGap`].
    gap: Cell<Option<EvalError>>,
    /// The last error with a warning. No function can handle it.
    warned: Cell<Option<EvalError>>,
}

impl Run {
    pub(crate) fn new(work: usize) -> Self {
        let [hidden, gap, warned] = [const { Cell::new(None) }; 3];
        Self { work_left: Cell::new(work), hidden, gap, warned }
    }

    pub(crate) fn on<'a>(&self, row: &'a [Value]) -> Env<'a, '_> {
        Env { row, lambda: None, run: self }
    }

    /// The error that the log should get beside a result. A function such as `IFNULL` has handled a
    /// failed argument if the result is not NULL.
    pub(crate) fn into_error(self, result: &Value) -> Option<EvalError> {
        let hidden = self.hidden.into_inner().filter(|_| result.is_null());
        self.warned.into_inner().or(self.gap.into_inner()).or(hidden)
    }
}

/// The values that a node may read.
#[derive(Clone, Copy)]
pub(crate) struct Env<'a, 'r> {
    row: &'a [Value],
    lambda: Option<&'a lambda::Frame<'a>>,
    run: &'r Run,
}

impl<'a> Env<'a, '_> {
    /// Counts work. Once the bound is reached, each further charge fails too.
    fn charge(self, work: usize) -> Result<(), EvalError> {
        let left = self.run.work_left.get().saturating_sub(work);
        self.run.work_left.set(left);
        if left == 0 {
            Err("the expression needs too much work for one row".into())
        } else {
            Ok(())
        }
    }

    /// Counts the work of reading an operand.
    fn read(self, value: &Value) -> Result<(), EvalError> {
        self.charge(match value {
            Value::String(text) => 1 + text.len() / 16,
            Value::Bytes(bytes) => 1 + bytes.len() / 16,
            Value::Array(items) | Value::Struct(items) => items.len(),
            Value::Map(entries) => entries.len(),
            _ => 1,
        })
    }

    /// Counts the work of building a value.
    fn built(self, value: Value) -> Outcome<'a> {
        self.charge(weight(&value))?;
        Ok(Cow::Owned(value))
    }
}

impl Node {
    /// Columns and constants are most nodes, so they skip the large function.
    #[inline]
    pub(crate) fn eval<'a>(&'a self, env: Env<'a, '_>) -> Outcome<'a> {
        match self {
            Self::Constant(value) => Ok(Cow::Borrowed(value)),
            Self::Column(index) => Ok(env.row.get(*index).map_or(NULL, Cow::Borrowed)),
            _ => self.compute(env),
        }
    }

    /// Each arm is one call, to keep the frame small: this function recurses once a level.
    fn compute<'a>(&'a self, env: Env<'a, '_>) -> Outcome<'a> {
        match self {
            Self::Constant(_) | Self::Column(_) => self.eval(env),
            Self::Variable { up, index } => Ok(lambda::variable(env, *up, *index)),
            Self::Field(base, index) => base.eval(env).map(|base| part(base, Some(*index))),
            Self::Subscript(operands) => subscript(operands, env),
            Self::Negate { number, wraps } => operators::negate(number, *wraps, env),
            Self::Arithmetic { op, quotient, wraps, operands } => {
                operators::calculate(*op, *quotient, *wraps, operands, env)
            }
            Self::Compare(op, operands, unknown) => {
                operators::comparison(*op, operands, *unknown, env)
            }
            Self::Between(operands, unknown) => operators::between(operands, *unknown, env),
            Self::Logic { decisive, terms } => operators::logic(*decisive, terms, env),
            Self::Not(term) => term.eval(env).map(|v| Cow::Owned(truth(&v).map(|v| !v).into())),
            Self::IsNull(value) => value.eval(env).map(|value| Cow::Owned(value.is_null().into())),
            Self::In { value, sorted, others, unknown } => {
                is_in(value, sorted, others, *unknown, env)
            }
            Self::Like(operands, escape) => operators::like(operands, *escape, env),
            Self::Case { operand, branches, otherwise } => {
                case(operand.as_deref(), branches, otherwise, env)
            }
            Self::Cast(parts) => convert(parts, env),
            Self::FromMillis(time) => from_millis(time, env),
            Self::Array(items) => list(items, Value::Array, env),
            Self::Struct(fields) => list(fields, Value::Struct, env),
            Self::Map(entries) => map(entries, env),
            Self::Call(arguments, scalar) => call(arguments, scalar, env),
            Self::OrNull(argument) => argument.or_null(&env.run.hidden, env),
            Self::OrGap(part) => part.or_null(&env.run.gap, env),
            Self::Lambda(lambda) => lambda.eval(env),
        }
    }

    fn or_null<'a>(&'a self, noted: &Cell<Option<EvalError>>, env: Env<'a, '_>) -> Outcome<'a> {
        self.eval(env).or_else(|error| {
            let place = if error.warning().is_some() { &env.run.warned } else { noted };
            // An overflow makes an aggregate NULL, so a lesser error must not replace it.
            let earlier = place.take().filter(|it| it.is_overflow() && !error.is_overflow());
            place.set(earlier.or(Some(error)));
            env.charge(1).map(|()| NULL)
        })
    }

    /// Whether this is the call of a function, perhaps inside casts.
    pub(crate) fn is_call(&self) -> bool {
        match self {
            Self::Cast(parts) => parts.0.is_call(),
            other => matches!(other, Self::Call(..) | Self::Lambda(_) | Self::FromMillis(_)),
        }
    }

    /// The value as a part of a new array, map or struct.
    fn owned(&self, env: Env<'_, '_>) -> Result<Value, EvalError> {
        let value = self.eval(env)?;
        env.charge(weight(&value))?;
        Ok(value.into_owned())
    }
}

pub(crate) fn truth(value: &Value) -> Option<bool> {
    if let Value::Boolean(flag) = value { Some(*flag) } else { None }
}

/// An item of an array, a field of a struct, or the value of a map's entry.
fn part(whole: Cow<'_, Value>, index: Option<usize>) -> Cow<'_, Value> {
    fn find(whole: &Value, index: Option<usize>) -> Option<&Value> {
        match whole {
            Value::Array(items) | Value::Struct(items) => items.get(index?),
            Value::Map(entries) => entries.get(index?).map(|(_, value)| value),
            _ => None,
        }
    }
    match whole {
        Cow::Borrowed(whole) => find(whole, index).map_or(NULL, Cow::Borrowed),
        Cow::Owned(whole) => find(&whole, index).cloned().map_or(NULL, Cow::Owned),
    }
}

fn subscript<'a>([base, index]: &'a [Node; 2], env: Env<'a, '_>) -> Outcome<'a> {
    let (base, index) = (base.eval(env)?, index.eval(env)?);
    let position = match (&*base, index.as_i64()) {
        (Value::Array(items), Some(index)) => {
            let from_zero = if index < 0 { index + items.len() as i64 } else { index - 1 };
            usize::try_from(from_zero).ok()
        }
        (Value::Map(entries), _) => {
            env.read(&base)?;
            entries.iter().position(|(key, _)| equal(key, &index))
        }
        _ => None,
    };
    Ok(part(base, position))
}

fn is_in<'a>(
    value: &Node,
    sorted: &[Value],
    others: &[Node],
    unknown: Unknown,
    env: Env<'a, '_>,
) -> Outcome<'a> {
    let value = value.eval(env)?;
    if sorted.binary_search_by(|known| compare(known, &value)).is_ok() {
        return Ok(Cow::Owned(true.into()));
    }
    let mut result = if value.is_null() { unknown } else { Some(false) };
    for other in others {
        match operators::holds(CompareOp::Equal, &value, &*other.eval(env)?, env)? {
            Some(true) => return Ok(Cow::Owned(true.into())),
            Some(false) => {}
            None => result = unknown,
        }
    }
    Ok(Cow::Owned(result.into()))
}

fn case<'a>(
    operand: Option<&Node>,
    branches: &'a [(Node, Node)],
    otherwise: &'a Node,
    env: Env<'a, '_>,
) -> Outcome<'a> {
    let wanted = operand.map_or(Ok(Cow::Owned(true.into())), |operand| operand.eval(env))?;
    for (when, then) in branches {
        if operators::holds(CompareOp::Equal, &wanted, &*when.eval(env)?, env)? == Some(true) {
            return then.eval(env);
        }
    }
    otherwise.eval(env)
}

fn convert<'a>(
    (value, from, to, wraps): &(Node, SqlType, SqlType, bool),
    env: Env<'a, '_>,
) -> Outcome<'a> {
    let value = value.eval(env)?;
    env.read(&value)?;
    if let Value::Array(_) | Value::Map(_) | Value::Struct(_) = *value {
        // Each item may gain fields or their names, so the charge comes before the conversion.
        let parts = |ty| crate::types::parts_and_depth(ty).0;
        env.charge(weight(&value).saturating_mul(parts(to).max(parts(from)) / 16))?;
    }
    env.built(cast_with(&value, from, to, *wraps)?)
}

fn from_millis<'a>(time: &'a Node, env: Env<'a, '_>) -> Outcome<'a> {
    let time = time.eval(env)?;
    if matches!(*time, Value::Timestamp(millis) if is_far(millis)) {
        let error = EvalError::new("the time is beyond the year 9999").with_warning(FAR_TIME);
        env.run.warned.set(Some(error));
    }
    Ok(time)
}

fn list<'a>(items: &[Node], wrap: fn(Vec<Value>) -> Value, env: Env<'a, '_>) -> Outcome<'a> {
    Ok(Cow::Owned(wrap(items.iter().map(|item| item.owned(env)).collect::<Result<_, _>>()?)))
}

fn map<'a>(entries: &[(Node, Node)], env: Env<'a, '_>) -> Outcome<'a> {
    let entry = |(key, value): &(Node, Node)| Ok((key.owned(env)?, value.owned(env)?));
    let mut entries = entries.iter().map(entry).collect::<Result<_, EvalError>>()?;
    keep_last_of_each_key(&mut entries);
    Ok(Cow::Owned(Value::Map(entries)))
}

fn call<'a>(arguments: &Arguments, scalar: &Scalar, env: Env<'a, '_>) -> Outcome<'a> {
    env.built(arguments.pass(env, &mut |args| scalar.0(args))?.unwrap_or_default())
}

/// The arguments of a call.
#[derive(Clone, Debug)]
pub(crate) struct Arguments {
    pub(crate) function: Arc<str>,
    /// Each argument, and whether the body takes NULL for it.
    pub(crate) nodes: Vec<(Node, bool)>,
}

impl Arguments {
    /// The most arguments that need no allocation.
    const INLINE_MAX: usize = 3;

    /// Runs a body on the arguments, unless one is a NULL that the body does not take.
    pub(crate) fn pass<T>(
        &self,
        env: Env<'_, '_>,
        body: &mut dyn FnMut(Args<'_>) -> Result<T, EvalError>,
    ) -> Result<Option<T>, EvalError> {
        let mut inline = [NULL; Self::INLINE_MAX];
        let mut spilled;
        let values = match inline.get_mut(..self.nodes.len()) {
            Some(values) => values,
            None => {
                spilled = vec![NULL; self.nodes.len()];
                &mut spilled[..]
            }
        };
        for (value, (node, nullable)) in values.iter_mut().zip(&self.nodes) {
            *value = node.eval(env)?;
            if value.is_null() && !nullable {
                return Ok(None);
            }
            env.read(value)?;
        }
        // A program's own function may panic. The caller can be a query, a request or the planner.
        let result = catch_unwind(AssertUnwindSafe(|| body(Args(values))));
        let result = result.unwrap_or_else(|_| Err("the function panicked".into()));
        result.map(Some).map_err(|error| error.in_function(&self.function))
    }
}
