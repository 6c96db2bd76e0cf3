//! Reads a JOIN clause, chooses the method of the join, and refuses the joins that have none.

use super::key::{KeyConversion, key_field};
use super::side::Side;
use crate::group::check_key_type;
use crate::relation::Context;
use crate::{Calculation, Scope, Windowing};
use headwater_sql_syntax::{
    ArithmeticOp, CompareOp, Expr, ExprKind, Join, JoinKind, Literal, SourceKind, SqlError,
    SqlType, Within,
};

/// `ON left = right`, in the order of the sources.
pub(super) struct Condition {
    pub left: Operand,
    pub right: Operand,
    pub method: Method,
    /// It makes the right operand the key of its table, with the type of the left one.
    pub conversion: Option<KeyConversion>,
}

/// The expression by which one side joins.
pub(super) struct Operand {
    pub expr: Expr,
    pub value: Calculation,
    /// The side already has the expression as its key.
    pub is_key: bool,
}

#[derive(Clone, Copy, PartialEq)]
pub(super) enum Method {
    /// Two streams within a span of time.
    Streams(Within),
    /// A stream with a table's current rows.
    Lookup,
    /// Two tables by their keys.
    Tables,
    /// A table by any expression with the key of another table.
    Foreign,
}

impl Condition {
    pub fn read(
        cx: &Context<'_>,
        clause: &Join,
        left: &Side,
        right: &Side,
    ) -> Result<Self, SqlError> {
        let scope = Scope { fields: [left.scope.fields.as_slice(), &right.scope.fields].concat() };
        let (one, other) = operands(&scope, clause)?;
        let mut other = Operand::new(cx, right, other)?;
        let units = scope.times_of(&one).zip(scope.times_of(&other.expr));
        let one = match units.and_then(|(one, other)| one.units_with(&other)) {
            Some(units @ [from, to]) if from != to && cx.binder.compares_times() => {
                rescaled(one, units, other.value.ty())
            }
            _ => one,
        };
        let one = Operand::new(cx, left, one)?;
        let conversion = KeyConversion::find(right, &other, one.value.ty());
        let by_keys = one.is_key && other.is_key && conversion.is_none();
        other.is_key |= conversion.is_some();
        let (left_type, right_type) = (one.value.ty(), other.value.ty());
        if left_type != right_type && conversion.is_none() {
            return Err(clause.on.error(format!(
                "both sides of a join need the same type, but {} is {left_type} and {} is {right_type}; \
                 use CAST",
                one.expr, other.expr
            )));
        }
        check_key_type(&one.expr, left_type)?;
        let method = method(clause, by_keys, left, (right, &other))?;
        check_windows(clause, left, right, by_keys)?;
        Ok(Self { left: one, right: other, method, conversion })
    }
}

impl Operand {
    fn new(cx: &Context<'_>, side: &Side, expr: Expr) -> Result<Self, SqlError> {
        Ok(Self { value: cx.binder.bind(&side.scope, &expr)?, is_key: side.has_key(&expr), expr })
    }

    /// The key that the rows must get before the join.
    pub fn new_key(&self) -> Option<Calculation> {
        (!self.is_key).then(|| self.value.clone())
    }
}

/// A count of units of `from` nanoseconds, in units of `to`. It is NULL if it lies between two of these.
fn rescaled(count: Expr, [from, to]: [i64; 2], ty: &SqlType) -> Expr {
    let node = |kind| Box::new(Expr { position: count.position, kind });
    let number = |number| node(ExprKind::Literal(Literal::BigInt(number)));
    let with = |op, factor| {
        node(ExprKind::Arithmetic { op, left: count.clone().into(), right: number(factor) })
    };
    let value = if from > to {
        with(ArithmeticOp::Multiply, from / to)
    } else {
        let rest = with(ArithmeticOp::Modulo, to / from);
        let branches = vec![(*number(0), *with(ArithmeticOp::Divide, to / from))];
        node(ExprKind::Case { operand: Some(rest), branches, otherwise: None })
    };
    *node(ExprKind::Cast { value, ty: ty.clone() })
}

/// Gives the expression of an earlier source, and that of the joined source.
pub(crate) fn operands(scope: &Scope, clause: &Join) -> Result<(Expr, Expr), SqlError> {
    let ExprKind::Compare { op: CompareOp::Equal, left, right } = &clause.on.kind else {
        return Err(clause.on.error(
            "ON takes one comparison with =; put other conditions in WHERE, or compare two STRUCTs",
        ));
    };
    let (left, right) = (scope.resolve(left)?, scope.resolve(right)?);
    let joined = clause.right.label();
    match (source_of(&left)? == joined, source_of(&right)? == joined) {
        (false, true) => Ok((left, right)),
        (true, false) => Ok((right, left)),
        _ => Err(clause
            .on
            .error(format!("ON must compare {joined} with a source that comes before it"))),
    }
}

fn source_of(expr: &Expr) -> Result<&str, SqlError> {
    let mut sources = expr.walk().filter_map(|part| match &part.kind {
        ExprKind::Column { source, .. } => source.as_deref(),
        _ => None,
    });
    sources.next().filter(|first| sources.all(|other| other == *first)).ok_or_else(|| {
        expr.error(format!("{expr} must use the columns of exactly one source to be a side of ON"))
    })
}

fn method(
    clause: &Join,
    by_keys: bool,
    left: &Side,
    (right, other): (&Side, &Operand),
) -> Result<Method, SqlError> {
    let refuse = |reason: &str| Err(clause.right.name.error(reason));
    let keeps_right = matches!(clause.kind, JoinKind::Right | JoinKind::Full);
    match (left.kind, right.kind, clause.within) {
        (SourceKind::Stream, SourceKind::Stream, Some(within)) => Ok(Method::Streams(within)),
        (SourceKind::Stream, SourceKind::Stream, None) => {
            refuse("a join of two streams needs a span of time before ON, such as WITHIN 1 HOUR")
        }
        (SourceKind::Table, SourceKind::Stream, _) => {
            refuse("a stream cannot follow a table in a join; name the stream first")
        }
        (_, SourceKind::Table, Some(_)) => {
            refuse("a join with a table uses the table's current rows, so it takes no WITHIN")
        }
        _ if !other.is_key => {
            let keys = key_field(right).map_or_else(|| right.keys.concat(), |field| vec![field]);
            let keys = Vec::from_iter(keys.iter().map(Expr::to_string));
            Err(other.expr.error(format!(
                "a table joins by a primary key of one column, but ON has {} and the key is ({})",
                other.expr,
                keys.join(", ")
            )))
        }
        (SourceKind::Stream, ..) if keeps_right => {
            refuse("a stream joins a table with INNER JOIN or LEFT JOIN only")
        }
        (SourceKind::Stream, ..) => Ok(Method::Lookup),
        _ if by_keys => Ok(Method::Tables),
        _ if keeps_right => refuse(
            "a join by a foreign key, or by keys of different types, is an INNER JOIN or a LEFT JOIN",
        ),
        _ => Ok(Method::Foreign),
    }
}

/// The window is a part of the key, so both sides need windows that can be equal.
fn check_windows(clause: &Join, left: &Side, right: &Side, by_keys: bool) -> Result<(), SqlError> {
    let is_session = |window| window == Windowing::Session;
    // ksqlDB joins windows of different lengths only if a key's format has a registry.
    let may_differ = [left, right].iter().any(|side| side.key_format.format.has_registry());
    let rule = match (left.window, right.window) {
        (None, None) => return Ok(()),
        (Some(one), Some(other)) if is_session(one) != is_session(other) => {
            "sessions only join other sessions"
        }
        (Some(_), Some(_)) if !by_keys => "sources with windows only join by their keys",
        (Some(one), Some(other))
            if !may_differ && (one, &left.key_format) != (other, &right.key_format) =>
        {
            "their windows and key formats must be the same"
        }
        (Some(_), Some(_)) => return Ok(()),
        _ => "only one of them has windows",
    };
    Err(clause
        .right
        .name
        .error(format!("{} cannot join {}, because {rule}", left.name, right.name)))
}
