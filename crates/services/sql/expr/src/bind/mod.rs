//! The binder: it resolves names, checks types, adds conversions and computes constants ahead.

mod bound;
mod calls;
mod instants;
mod lambda;
mod operators;
mod times;
mod unify;

use std::cell::Cell;

use bigdecimal::RoundingMode;
use headwater_formats::limits::VALUE_DEPTH_MAX;
use headwater_formats::{Decimal, Value};
use headwater_sql_syntax::{Column, Expr, ExprKind, Literal, SqlError, SqlType};

pub use bound::Bound;
pub(crate) use calls::bind_call;
pub(crate) use instants::keys_at;
pub(crate) use lambda::register as register_lambdas;
pub use operators::comparison_type;

use crate::bounds::{FOLD_WORK_MAX, PART_BYTES, STATEMENT_PARTS_MAX, TYPE_PARTS_MAX, WORK_MAX};
use crate::error::STANDARD_FUNCTIONS;
use crate::eval::Node;
use crate::{Functions, OVERFLOW_WRAPS, decimal, types, weight};

/// The meaning of the names in an expression.
pub trait Scope {
    /// The index in the row and the type of a node, if the row holds its value.
    ///
    /// The binder asks for each node, parents first. It does not enter a node that has an answer.
    /// So a scope can supply columns, and also whole expressions such as calls of aggregates.
    ///
    /// # Errors
    /// The node is a column that is unknown, ambiguous or not allowed here.
    fn resolve(&self, expr: &Expr) -> Result<Option<(usize, SqlType)>, SqlError>;

    /// A property of the statement, such as `ksql.functions.collect_list.limit`.
    fn setting(&self, _name: &str) -> Option<String> {
        None
    }

    /// The type of time that an integer or a text holds according to its schema, and the count of
    /// its units in a millisecond. A date counts days.
    fn logical_time(&self, _expr: &Expr) -> Option<(SqlType, i64)> {
        None
    }

    /// A counter that all expressions of one statement share. The binder adds the size of their types
    /// and constants to it, and refuses a statement that would take too much memory.
    fn statement_size(&self) -> Option<&Cell<usize>> {
        None
    }
}

/// A row of these columns. The source before a column's name does not count.
impl Scope for Vec<Column> {
    fn resolve(&self, expr: &Expr) -> Result<Option<(usize, SqlType)>, SqlError> {
        let ExprKind::Column { name, .. } = &expr.kind else { return Ok(None) };
        match self.iter().enumerate().find(|(_, column)| column.name == *name) {
            Some((index, column)) => Ok(Some((index, column.ty.clone()))),
            None => Err(unknown_column(name).suggest(name, self.iter().map(|c| &c.name))),
        }
    }
}

/// Whether an integer that overflows must wrap around, as in Java.
pub(crate) fn wraps(scope: &dyn Scope) -> bool {
    is_on(scope, OVERFLOW_WRAPS)
}

/// Whether functions follow PostgreSQL where ksqlDB differs.
pub(crate) fn has_standard_functions(scope: &dyn Scope) -> bool {
    is_on(scope, STANDARD_FUNCTIONS)
}

fn is_on(scope: &dyn Scope, setting: &str) -> bool {
    scope.setting(setting).is_some_and(|flag| flag.trim().eq_ignore_ascii_case("true"))
}

fn unknown_column(name: &str) -> SqlError {
    SqlError::new(format!("There is no column {name} here."))
}

/// Checks an expression and prepares it for the rows of a scope.
///
/// # Errors
/// A name is unknown, or a type is wrong. The expression calls an aggregate or a table function
/// that the scope does not resolve.
pub fn bind(expr: &Expr, scope: &dyn Scope, functions: &Functions) -> Result<Bound, SqlError> {
    Binder::new(scope, functions).bind(expr)
}

/// Binds the condition of a `WHERE` or a `HAVING`.
///
/// # Errors
/// As for [`bind`], or the expression is not a `BOOLEAN`.
pub fn bind_condition(
    expr: &Expr,
    scope: &dyn Scope,
    functions: &Functions,
) -> Result<Bound, SqlError> {
    let node = Binder::new(scope, functions).expect(expr, &SqlType::Boolean)?;
    Ok(Bound::new(node, SqlType::Boolean))
}

struct Binder<'a> {
    scope: &'a dyn Scope,
    functions: &'a Functions,
    /// The parameters of the enclosing lambdas. The nearest lambda is last.
    lambdas: Vec<Vec<(String, SqlType)>>,
    /// The count of nodes so far that are not constant. An expression that adds none is constant.
    varying: usize,
    type_parts: usize,
}

impl<'a> Binder<'a> {
    fn new(scope: &'a dyn Scope, functions: &'a Functions) -> Self {
        Self { scope, functions, lambdas: Vec::new(), varying: 0, type_parts: 0 }
    }

    fn bind(&mut self, expr: &Expr) -> Result<Bound, SqlError> {
        let before = self.varying;
        self.operation(expr)
            .and_then(|bound| self.finish(bound, before))
            .map_err(|error| error.or_at(expr.position))
    }

    fn finish(&mut self, mut bound: Bound, varying_before: usize) -> Result<Bound, SqlError> {
        bound.ty().map_or(Ok(()), |ty| self.count_parts(ty, 1))?;
        if self.varying == varying_before {
            // A constructor is as large as its parts, which it replaces.
            let collects = matches!(bound.node, Node::Array(_) | Node::Map(_) | Node::Struct(_));
            bound.fold(if collects { WORK_MAX } else { FOLD_WORK_MAX });
            match bound.as_constant() {
                Some(value) => self.count(weight(value) / PART_BYTES)?,
                None => self.varying += 1,
            }
        }
        Ok(bound)
    }

    /// Counts copies of a type against the bounds on types.
    fn count_parts(&mut self, ty: &SqlType, copies: usize) -> Result<(), SqlError> {
        let (parts, depth) = types::parts_and_depth(ty);
        if depth > VALUE_DEPTH_MAX {
            return Err(too_large());
        }
        self.count(parts.saturating_mul(copies))
    }

    fn count(&mut self, parts: usize) -> Result<(), SqlError> {
        self.type_parts = self.type_parts.saturating_add(parts);
        let in_statement = self.scope.statement_size().map_or(0, |size| {
            size.set(size.get().saturating_add(parts));
            size.get()
        });
        if self.type_parts > TYPE_PARTS_MAX || in_statement > STATEMENT_PARTS_MAX {
            return Err(too_large());
        }
        Ok(())
    }

    /// Each arm is one call, to keep the frame small: this function recurses once a level.
    fn operation(&mut self, expr: &Expr) -> Result<Bound, SqlError> {
        if let Some((index, ty)) = self.scope.resolve(expr)? {
            self.varying += 1;
            return Ok(Bound::column(index, ty));
        }
        match &expr.kind {
            ExprKind::Literal(literal) => constant(literal),
            ExprKind::Column { name, .. } => Err(unknown_column(name)),
            ExprKind::Variable(name) => self.variable(name),
            ExprKind::Field { base, name } => self.field(base, name),
            ExprKind::Subscript { base, index } => self.subscript(base, index),
            ExprKind::Negate(number) => {
                self.signed(number, |node, wraps| Node::Negate { number: node.into(), wraps })
            }
            ExprKind::Plus(number) => self.signed(number, |node, _| node),
            ExprKind::Arithmetic { op, left, right } => self.arithmetic(*op, left, right),
            ExprKind::Compare { op, left, right } => self.comparison(*op, left, right),
            ExprKind::Between { value, low, high } => self.between(value, low, high),
            ExprKind::And(terms) => self.logic(false, terms),
            ExprKind::Or(terms) => self.logic(true, terms),
            ExprKind::Not(term) => {
                self.expect(term, &SqlType::Boolean).map(|term| boolean(Node::Not(term.into())))
            }
            ExprKind::IsNull(value) => {
                self.bind(value).map(|value| boolean(Node::IsNull(value.node.into())))
            }
            ExprKind::In { value, list } => self.is_in(value, list),
            ExprKind::Like { value, pattern, escape } => self.like(value, pattern, *escape),
            ExprKind::Case { operand, branches, otherwise } => {
                self.case(operand.as_deref(), branches, otherwise.as_deref())
            }
            ExprKind::Cast { value, ty } => self.cast(value, ty),
            ExprKind::Call { name, args } => self.scalar_call(name, args),
            ExprKind::Lambda { .. }
            | ExprKind::Unit(_)
            | ExprKind::Distinct(_)
            | ExprKind::Filter(_)
            | ExprKind::InQuery { .. }
            | ExprKind::Exists(_)
            | ExprKind::Subquery(_)
            | ExprKind::Interval { .. } => Err(no_value(&expr.kind)),
            ExprKind::Array(items) => self.array(items),
            ExprKind::Map(entries) => self.map(entries),
            ExprKind::Struct(fields) => self.structure(fields),
        }
    }

    fn cast(&mut self, value: &Expr, ty: &SqlType) -> Result<Bound, SqlError> {
        let bound = self.bind(value)?;
        let bound = match ty {
            _ if types::is_time(ty) => self.as_time(value, bound),
            SqlType::Integer | SqlType::BigInt if has_standard_functions(self.scope) => {
                rounded(bound)
            }
            _ => bound,
        };
        bound.cast_with(ty, wraps(self.scope))
    }

    /// Binds an expression that must have this type, or be NULL.
    fn expect(&mut self, expr: &Expr, ty: &SqlType) -> Result<Node, SqlError> {
        let bound = self.bind(expr)?;
        match bound.ty() {
            Some(found) if found != ty => Err(mismatch(expr, ty.base_name(), Some(found))),
            _ => Ok(bound.node),
        }
    }

    fn field(&mut self, base: &Expr, name: &str) -> Result<Bound, SqlError> {
        let bound = self.bind(base)?;
        let Some(SqlType::Struct(fields)) = &bound.ty else {
            return Err(mismatch(base, "a STRUCT before ->", bound.ty()));
        };
        let (index, ty) = types::field(fields, name).ok_or_else(|| {
            SqlError::new(format!("The struct has no field {name}."))
                .suggest(name, fields.iter().map(|(name, _)| name))
        })?;
        Ok(Bound::new(Node::Field(bound.node.into(), index), ty.clone()))
    }

    fn subscript(&mut self, base: &Expr, index: &Expr) -> Result<Bound, SqlError> {
        let (bound, key) = (self.bind(base)?, self.bind(index)?);
        let (key, ty) = match (bound.ty, key.ty()) {
            (Some(SqlType::Array(ty)), None | Some(SqlType::Integer | SqlType::BigInt)) => {
                (key, ty)
            }
            (Some(SqlType::Array(_)), found) => return Err(mismatch(index, "an INTEGER", found)),
            (Some(SqlType::Map(keys, ty)), Some(found)) if *keys != *found => {
                if !(keys.is_number() && found.is_number()) {
                    return Err(mismatch(index, &format!("a key of type {keys}"), Some(found)));
                }
                (key, ty)
            }
            (Some(SqlType::Map(_, ty)), _) => (key, ty),
            (found, _) => return Err(mismatch(base, "an ARRAY or a MAP", found.as_ref())),
        };
        Ok(Bound::new(Node::Subscript([bound.node, key.node].into()), *ty))
    }

    fn array(&mut self, items: &[Expr]) -> Result<Bound, SqlError> {
        let (items, ty) = self.unified(items.iter().collect(), "An array needs an item")?;
        Ok(Bound::new(Node::Array(items.into_iter().map(part).collect()), SqlType::array(ty)))
    }

    fn map(&mut self, entries: &[(Expr, Expr)]) -> Result<Bound, SqlError> {
        let (keys, values) = entries.iter().map(|(key, value)| (key, value)).unzip();
        let (keys, key_ty) = self.unified(keys, "A map needs a key")?;
        let (values, value_ty) = self.unified(values, "A map needs a value")?;
        let entries = keys.into_iter().zip(values.into_iter().map(part)).collect();
        Ok(Bound::new(Node::Map(entries), SqlType::map(key_ty, value_ty)))
    }

    fn structure(&mut self, fields: &[(String, Expr)]) -> Result<Bound, SqlError> {
        let (mut nodes, mut types) = (Vec::new(), Vec::new());
        for (name, value) in fields {
            let Bound { node, ty } = self.bind(value)?;
            types.push((name.clone(), ty.ok_or_else(|| untyped_null(value))?));
            nodes.push(part(node));
        }
        Ok(Bound::new(Node::Struct(nodes), SqlType::Struct(types)))
    }
}

/// The nearest whole number. As in PostgreSQL, a decimal's half goes away from zero, and a double's to an even number.
fn rounded(number: Bound) -> Bound {
    let Some(ty @ (SqlType::Decimal { .. } | SqlType::Double)) = number.ty.clone() else {
        return number;
    };
    times::call("CAST", vec![number.node], ty, |args| match args.get(0) {
        Value::Decimal(number) => Ok(decimal::round(number, 0, RoundingMode::HalfUp)?.into()),
        _ => Ok(args.double(0)?.round_ties_even().into()),
    })
}

/// The error for a node that is valid only as a part of another.
fn no_value(kind: &ExprKind) -> SqlError {
    SqlError::new(match kind {
        ExprKind::Lambda { .. } => "Only TRANSFORM, FILTER and REDUCE take a lambda.",
        ExprKind::Distinct(_) => "Only an aggregate takes DISTINCT.",
        ExprKind::Filter(_) => "Only an aggregate takes FILTER (WHERE ...).",
        ExprKind::Interval { .. } => "An INTERVAL must be added to a time, or subtracted from one.",
        ExprKind::Unit(_) => "Expected a value, but found a unit of time.",
        _ => "Only a view can have a subquery.",
    })
}

fn constant(literal: &Literal) -> Result<Bound, SqlError> {
    let (value, ty): (Value, _) = match literal {
        Literal::Null => return Ok(Bound { node: Node::Constant(Value::Null), ty: None }),
        Literal::Boolean(flag) => ((*flag).into(), SqlType::Boolean),
        Literal::Integer(number) => ((*number).into(), SqlType::Integer),
        Literal::BigInt(number) => ((*number).into(), SqlType::BigInt),
        Literal::Double(number) => ((*number).into(), SqlType::Double),
        Literal::String(text) => (text.as_str().into(), SqlType::String),
        Literal::Decimal(text) => {
            let number: Decimal = text.parse().map_err(crate::EvalError::from)?;
            let ty = types::of_decimal(&number);
            (number.into(), ty)
        }
    };
    Ok(Bound::new(Node::Constant(value), ty))
}

/// As in ksqlDB, a call that fails inside a constructor leaves the other parts intact.
fn part(node: Node) -> Node {
    if node.is_call() { Node::OrGap(node.into()) } else { node }
}

fn boolean(node: Node) -> Bound {
    Bound::new(node, SqlType::Boolean)
}

fn mismatch(expr: &Expr, expected: &str, found: Option<&SqlType>) -> SqlError {
    let found = found.map_or_else(|| "NULL".to_owned(), SqlType::to_string);
    expr.error(format!("Expected {expected}, but found {found}."))
}

fn untyped_null(expr: &Expr) -> SqlError {
    expr.error("This NULL needs a type. Write it as CAST(NULL AS type).")
}

fn too_large() -> SqlError {
    SqlError::new("The types or the constants of this statement are too large.")
}
