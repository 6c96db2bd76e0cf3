//! Expressions, and the walks over them.
//!
//! The parser keeps a tree within [`DEPTH_MAX`](crate::DEPTH_MAX), so a walk may be recursive. Chains of
//! `AND` and `OR` are flat lists and may be long.

use crate::{Position, Query, SqlError, SqlType};

/// An expression. Equality ignores the position, and brackets leave no trace.
#[derive(Clone, Debug)]
pub struct Expr {
    /// The operation and its operands.
    pub kind: ExprKind,
    /// The place of the operator, or else of the first word.
    pub position: Position,
}

impl PartialEq for Expr {
    fn eq(&self, other: &Self) -> bool {
        self.kind == other.kind
    }
}

/// The kinds of expression.
#[derive(Clone, Debug, PartialEq)]
pub enum ExprKind {
    /// A constant.
    Literal(Literal),
    /// `name` or `source.name`.
    Column {
        /// The name or alias of a stream or table.
        source: Option<String>,
        /// The column.
        name: String,
    },
    /// A parameter of an enclosing lambda. It hides a column of the same name.
    Variable(String),
    /// `base->name`.
    Field {
        /// The struct.
        base: Box<Expr>,
        /// The field.
        name: String,
    },
    /// `base[index]`.
    Subscript {
        /// The array or map.
        base: Box<Expr>,
        /// The index or key.
        index: Box<Expr>,
    },
    /// `-x`. A minus before a number is part of the literal.
    Negate(Box<Expr>),
    /// `+x`.
    Plus(Box<Expr>),
    /// `left + right` and the like.
    Arithmetic {
        /// The operator.
        op: ArithmeticOp,
        /// The left operand.
        left: Box<Expr>,
        /// The right operand.
        right: Box<Expr>,
    },
    /// `left < right` and the like.
    Compare {
        /// The operator.
        op: CompareOp,
        /// The left operand.
        left: Box<Expr>,
        /// The right operand.
        right: Box<Expr>,
    },
    /// `a AND b AND ...`, with at least two terms. A term in brackets may be an `And` itself.
    And(Vec<Expr>),
    /// `a OR b OR ...`, with at least two terms. A term in brackets may be an `Or` itself.
    Or(Vec<Expr>),
    /// `NOT x`. The parser also reads `x NOT LIKE p`, `x NOT IN (..)`, `x NOT BETWEEN ..` and
    /// `x IS NOT NULL` as `Not` around the plain form.
    Not(Box<Expr>),
    /// `x IS NULL`.
    IsNull(Box<Expr>),
    /// `value BETWEEN low AND high`.
    Between {
        /// The tested value.
        value: Box<Expr>,
        /// The least value that passes.
        low: Box<Expr>,
        /// The greatest value that passes.
        high: Box<Expr>,
    },
    /// `value IN (list)`.
    In {
        /// The tested value.
        value: Box<Expr>,
        /// At least one candidate.
        list: Vec<Expr>,
    },
    /// `value IN (query)`.
    InQuery {
        /// The tested value.
        value: Box<Expr>,
        /// The candidates.
        query: Box<Query>,
    },
    /// `EXISTS (query)`.
    Exists(Box<Query>),
    /// `(query)`, which gives one value.
    Subquery(Box<Query>),
    /// `value LIKE pattern [ESCAPE 'c']`.
    Like {
        /// The tested text.
        value: Box<Expr>,
        /// The pattern.
        pattern: Box<Expr>,
        /// The character that makes the next one of the pattern plain.
        escape: Option<char>,
    },
    /// `CASE [operand] WHEN a THEN b ... [ELSE otherwise] END`.
    Case {
        /// The value that each `WHEN` is compared with. Without it, each `WHEN` is a condition.
        operand: Option<Box<Expr>>,
        /// At least one pair of `WHEN` and `THEN`.
        branches: Vec<(Expr, Expr)>,
        /// The result if no branch applies.
        otherwise: Option<Box<Expr>>,
    },
    /// `CAST(value AS ty)`.
    Cast {
        /// The value.
        value: Box<Expr>,
        /// The type of the result.
        ty: SqlType,
    },
    /// `name(args)`. `COUNT(*)` has no arguments, and `a || b || c` is `CONCAT(a, b, c)`.
    /// `EXTRACT(YEAR FROM t)` is `EXTRACT('YEAR', t)`.
    Call {
        /// The function, always in upper case.
        name: String,
        /// The arguments.
        args: Vec<Expr>,
    },
    /// `x => body` or `(x, y) => body`. It occurs only as an argument of a call.
    Lambda {
        /// The parameters, which differ from each other.
        params: Vec<String>,
        /// The result.
        body: Box<Expr>,
    },
    /// A unit as the first argument of `DATEADD`, `TIMESTAMPSUB` and their like.
    Unit(TimeUnit),
    /// `DISTINCT x`. It occurs only as the first argument of a call.
    Distinct(Box<Expr>),
    /// The condition of `FILTER (WHERE ...)` after a call. It occurs only as the call's last argument.
    Filter(Box<Expr>),
    /// `INTERVAL '1 month 2 days'`. A day has 24 hours, because all times are in UTC.
    Interval {
        /// The years and months.
        months: i64,
        /// The rest.
        millis: i64,
    },
    /// `ARRAY[a, b]`. It may be empty.
    Array(Vec<Expr>),
    /// `MAP(key := value, ...)`. It may be empty.
    Map(Vec<(Expr, Expr)>),
    /// `STRUCT(name := value, ...)`. It may be empty, and the names differ from each other.
    Struct(Vec<(String, Expr)>),
}

/// A constant.
#[derive(Clone, Debug, PartialEq)]
pub enum Literal {
    /// `NULL`.
    Null,
    /// `TRUE` or `FALSE`.
    Boolean(bool),
    /// A whole number that fits 32 bits.
    Integer(i32),
    /// A whole number that needs 64 bits.
    BigInt(i64),
    /// A number with a point and no exponent, as written: `1.50`, `-.5`, `01.`.
    Decimal(String),
    /// A finite number with an exponent: `1.5E3`.
    Double(f64),
    /// `'text'`, without its quotes.
    String(String),
}

impl Literal {
    /// The value as plain text. A string has no quotes.
    pub fn text(&self) -> String {
        match self {
            Self::String(text) => text.clone(),
            other => other.to_string(),
        }
    }
}

/// An operator on two numbers. `Add` also joins two texts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ArithmeticOp {
    /// `+`.
    Add,
    /// `-`.
    Subtract,
    /// `*`.
    Multiply,
    /// `/`.
    Divide,
    /// `%`.
    Modulo,
}

/// An operator that compares two values.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CompareOp {
    /// `=`.
    Equal,
    /// `<>` or `!=`.
    NotEqual,
    /// `<`.
    Less,
    /// `<=`.
    LessOrEqual,
    /// `>`.
    Greater,
    /// `>=`.
    GreaterOrEqual,
    /// `IS DISTINCT FROM`.
    Distinct,
    /// `IS NOT DISTINCT FROM`.
    NotDistinct,
}

/// A unit of time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TimeUnit {
    /// `MILLISECOND` or `MILLISECONDS`.
    Milliseconds,
    /// `SECOND` or `SECONDS`.
    Seconds,
    /// `MINUTE` or `MINUTES`.
    Minutes,
    /// `HOUR` or `HOURS`.
    Hours,
    /// `DAY` or `DAYS`.
    Days,
}

impl TimeUnit {
    /// The length of the unit in milliseconds.
    pub fn millis(self) -> i64 {
        match self {
            Self::Milliseconds => 1,
            Self::Seconds => 1_000,
            Self::Minutes => 60_000,
            Self::Hours => 3_600_000,
            Self::Days => 86_400_000,
        }
    }
}

/// Lists the operands of `$kind` in the order of the text, by shared or by mutable reference.
macro_rules! operands {
    ($kind:expr, $iter:ident, $as_ref:ident, $as_deref:ident) => {
        match $kind {
            ExprKind::Literal(_)
            | ExprKind::Column { .. }
            | ExprKind::Variable(_)
            | ExprKind::Interval { .. }
            | ExprKind::Exists(_)
            | ExprKind::Subquery(_)
            | ExprKind::Unit(_) => Vec::new(),
            ExprKind::Field { base: one, .. }
            | ExprKind::Negate(one)
            | ExprKind::Plus(one)
            | ExprKind::Not(one)
            | ExprKind::IsNull(one)
            | ExprKind::Distinct(one)
            | ExprKind::Filter(one)
            | ExprKind::Cast { value: one, .. }
            | ExprKind::InQuery { value: one, .. }
            | ExprKind::Lambda { body: one, .. } => vec![one],
            ExprKind::Subscript { base: left, index: right }
            | ExprKind::Arithmetic { left, right, .. }
            | ExprKind::Compare { left, right, .. }
            | ExprKind::Like { value: left, pattern: right, .. } => vec![left, right],
            ExprKind::Between { value, low, high } => vec![value, low, high],
            ExprKind::And(all)
            | ExprKind::Or(all)
            | ExprKind::Array(all)
            | ExprKind::Call { args: all, .. } => all.$iter().collect(),
            ExprKind::In { value, list } => std::iter::once(value.$as_ref()).chain(list).collect(),
            ExprKind::Case { operand, branches, otherwise } => {
                let branches = branches.$iter().flat_map(|(when, then)| [when, then]);
                operand
                    .$as_deref()
                    .into_iter()
                    .chain(branches)
                    .chain(otherwise.$as_deref())
                    .collect()
            }
            ExprKind::Map(entries) => {
                entries.$iter().flat_map(|(key, value)| [key, value]).collect()
            }
            ExprKind::Struct(fields) => fields.$iter().map(|(_, value)| value).collect(),
        }
    };
}

impl Expr {
    /// An expression that no user wrote, so it has no position.
    pub fn new(kind: ExprKind) -> Self {
        Self { kind, position: Position::default() }
    }

    /// A reference to a column, without a position.
    pub fn column(source: Option<&str>, name: &str) -> Self {
        Self::new(ExprKind::Column { source: source.map(str::to_owned), name: name.to_owned() })
    }

    /// An error at this expression.
    pub fn error(&self, message: impl Into<String>) -> SqlError {
        SqlError::at(self.position, message)
    }

    /// A call without its `DISTINCT` and its `FILTER`, whether it had `DISTINCT`, and the filter's condition.
    pub fn without_modifiers(&self) -> (Expr, bool, Option<&Expr>) {
        let ExprKind::Call { name, args } = &self.kind else { return (self.clone(), false, None) };
        let (mut plain, mut is_distinct, mut filter) = (Vec::new(), false, None);
        for arg in args {
            match &arg.kind {
                ExprKind::Distinct(value) => {
                    is_distinct = true;
                    plain.push(Self::clone(value));
                }
                ExprKind::Filter(condition) => filter = Some(&**condition),
                _ => plain.push(arg.clone()),
            }
        }
        let kind = ExprKind::Call { name: name.clone(), args: plain };
        (Self { kind, position: self.position }, is_distinct, filter)
    }

    /// The direct operands, in the order of the text.
    pub fn children(&self) -> Vec<&Expr> {
        operands!(&self.kind, iter, as_ref, as_deref)
    }

    /// The direct operands, in the order of the text.
    pub fn children_mut(&mut self) -> Vec<&mut Expr> {
        operands!(&mut self.kind, iter_mut, as_mut, as_deref_mut)
    }

    /// This expression and all below it: parents first, in the order of the text.
    pub fn walk(&self) -> impl Iterator<Item = &Expr> {
        let mut waiting = vec![self];
        std::iter::from_fn(move || {
            let next = waiting.pop()?;
            waiting.extend(next.children().into_iter().rev());
            Some(next)
        })
    }

    /// A copy in which `replace` has replaced nodes, parents first. If it returns `Some`, the walk does not
    /// enter that node or its replacement.
    ///
    /// # Errors
    /// The first error of `replace`.
    pub fn rewrite(
        &self,
        replace: &mut dyn FnMut(&Expr) -> Result<Option<Expr>, SqlError>,
    ) -> Result<Expr, SqlError> {
        let mut copy = self.clone();
        let mut waiting = vec![&mut copy];
        while let Some(next) = waiting.pop() {
            match replace(next)? {
                Some(replacement) => *next = replacement,
                None => waiting.extend(next.children_mut().into_iter().rev()),
            }
        }
        Ok(copy)
    }
}
