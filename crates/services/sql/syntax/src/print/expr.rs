//! Prints expressions with the brackets that they need.

use std::fmt::{self, Display, Formatter};

use super::{Clause, Identifier, Length, Text, commas, list};
use crate::{ArithmeticOp, CompareOp, Expr, ExprKind, Literal, TimeUnit};

/// The precedence of operators, from the loosest to the tightest.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Level {
    Or,
    And,
    Not,
    Compare,
    Concat,
    Sum,
    Product,
    Sign,
    Atom,
}

impl Level {
    pub(crate) fn tighter(self) -> Self {
        match self {
            Self::Or => Self::And,
            Self::And => Self::Not,
            Self::Not => Self::Compare,
            Self::Compare => Self::Concat,
            Self::Concat => Self::Sum,
            Self::Sum => Self::Product,
            Self::Product => Self::Sign,
            Self::Sign | Self::Atom => Self::Atom,
        }
    }

    fn of(expr: &Expr) -> Self {
        match &expr.kind {
            ExprKind::Or(_) | ExprKind::Lambda { .. } => Self::Or,
            ExprKind::And(_) => Self::And,
            ExprKind::Not(_) => Self::Not,
            ExprKind::Compare { .. }
            | ExprKind::IsNull(_)
            | ExprKind::Between { .. }
            | ExprKind::In { .. }
            | ExprKind::InQuery { .. }
            | ExprKind::Like { .. } => Self::Compare,
            ExprKind::Arithmetic { op: ArithmeticOp::Add | ArithmeticOp::Subtract, .. } => {
                Self::Sum
            }
            ExprKind::Arithmetic { .. } => Self::Product,
            ExprKind::Negate(_) | ExprKind::Plus(_) => Self::Sign,
            _ if expr.concat_operands().is_some() => Self::Concat,
            _ => Self::Atom,
        }
    }
}

/// Prints an expression, in brackets if it binds more loosely than the level.
pub(super) struct Operand<'a>(pub(super) &'a Expr, pub(super) Level);

impl Display for Operand<'_> {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        if Level::of(self.0) < self.1 { write!(f, "({})", self.0) } else { self.0.fmt(f) }
    }
}

pub(super) fn value(expr: &Expr) -> Operand<'_> {
    Operand(expr, Level::Concat)
}

impl Display for Expr {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let level = Level::of(self);
        match &self.kind {
            ExprKind::Literal(literal) => literal.fmt(f),
            ExprKind::Column { source: Some(source), name } => {
                write!(f, "{}.{}", Identifier(source), Identifier(name))
            }
            ExprKind::Column { source: None, name } | ExprKind::Variable(name) => {
                Identifier(name).fmt(f)
            }
            ExprKind::Field { base, name } => {
                write!(f, "{}->{}", Operand(base, level), Identifier(name))
            }
            ExprKind::Subscript { base, index } => write!(f, "{}[{index}]", Operand(base, level)),
            // Without brackets, the minus could become part of a number or start a comment.
            ExprKind::Negate(operand) => match operand.kind {
                ExprKind::Column { .. } | ExprKind::Variable(_) | ExprKind::Call { .. } => {
                    write!(f, "-{}", Operand(operand, level))
                }
                _ => write!(f, "-({operand})"),
            },
            ExprKind::Plus(operand) => write!(f, "+{}", Operand(operand, level)),
            ExprKind::Arithmetic { op, left, right } => {
                write!(f, "{} {op} {}", Operand(left, level), Operand(right, level.tighter()))
            }
            ExprKind::Compare { op, left, right } => {
                write!(f, "{} {op} {}", value(left), value(right))
            }
            ExprKind::And(terms) => chain(terms, " AND ", level, f),
            ExprKind::Or(terms) => chain(terms, " OR ", level, f),
            ExprKind::Not(operand) => match &operand.kind {
                ExprKind::IsNull(tested) => write!(f, "{} IS NOT NULL", value(tested)),
                _ => write!(f, "NOT {}", Operand(operand, level)),
            },
            ExprKind::IsNull(tested) => write!(f, "{} IS NULL", value(tested)),
            ExprKind::Between { value: tested, low, high } => {
                write!(f, "{} BETWEEN {} AND {}", value(tested), value(low), value(high))
            }
            ExprKind::In { value: tested, list } => {
                write!(f, "{} IN ({})", value(tested), commas(list))
            }
            ExprKind::InQuery { value: tested, query } => {
                write!(f, "{} IN ({query})", value(tested))
            }
            ExprKind::Exists(query) => write!(f, "EXISTS ({query})"),
            ExprKind::Subquery(query) => write!(f, "({query})"),
            ExprKind::Like { value: tested, pattern, escape } => {
                let escape = escape.map(String::from);
                write!(
                    f,
                    "{} LIKE {}{}",
                    value(tested),
                    value(pattern),
                    Clause(" ESCAPE", escape.as_deref().map(Text))
                )
            }
            ExprKind::Case { operand, branches, otherwise } => {
                write!(f, "CASE{}", Clause("", operand.as_ref()))?;
                branches
                    .iter()
                    .try_for_each(|(when, then)| write!(f, " WHEN {when} THEN {then}"))?;
                write!(f, "{} END", Clause(" ELSE", otherwise.as_ref()))
            }
            ExprKind::Cast { value, ty } => write!(f, "CAST({value} AS {ty})"),
            ExprKind::Call { args, .. } if level == Level::Concat => chain(args, " || ", level, f),
            ExprKind::Call { name, args } => call(name, args, f),
            ExprKind::Distinct(value) => write!(f, "DISTINCT {value}"),
            ExprKind::Filter(condition) => write!(f, "FILTER (WHERE {condition})"),
            ExprKind::Interval { months, millis } => interval(*months, *millis, f),
            ExprKind::Lambda { params, body } => {
                write!(f, "({}) => {body}", list(params, |name, f| Identifier(name).fmt(f)))
            }
            ExprKind::Unit(unit) => unit.fmt(f),
            ExprKind::Array(items) => write!(f, "ARRAY[{}]", commas(items)),
            ExprKind::Map(entries) => {
                write!(f, "MAP({})", list(entries, |(key, value), f| write!(f, "{key} := {value}")))
            }
            ExprKind::Struct(fields) => {
                write!(
                    f,
                    "STRUCT({})",
                    list(fields, |(name, value), f| write!(f, "{} := {value}", Identifier(name)))
                )
            }
        }
    }
}

fn call(name: &str, args: &[Expr], f: &mut Formatter<'_>) -> fmt::Result {
    let (args, filter) = match args.split_last() {
        Some((last, rest)) if matches!(last.kind, ExprKind::Filter(_)) => (rest, Some(last)),
        _ => (args, None),
    };
    match (name, args) {
        ("COUNT", []) => f.write_str("COUNT(*)"),
        ("EXTRACT", [Expr { kind: ExprKind::Literal(Literal::String(field)), .. }, time])
            if !field.is_empty()
                && field.bytes().all(|byte| byte.is_ascii_uppercase())
                && field != "DISTINCT"
                && !matches!(time.kind, ExprKind::Lambda { .. }) =>
        {
            write!(f, "EXTRACT({field} FROM {time})")
        }
        _ => write!(f, "{}({})", Identifier(name), commas(args)),
    }?;
    Clause("", filter).fmt(f)
}

fn interval(months: i64, millis: i64, f: &mut Formatter<'_>) -> fmt::Result {
    match (months, millis) {
        (0, _) => write!(f, "INTERVAL '{}'", Length(millis)),
        (_, 0) => write!(f, "INTERVAL '{months} MONTHS'"),
        _ => write!(f, "INTERVAL '{months} MONTHS {}'", Length(millis)),
    }
}

fn chain(terms: &[Expr], operator: &str, level: Level, f: &mut Formatter<'_>) -> fmt::Result {
    for (index, term) in terms.iter().enumerate() {
        f.write_str(super::when(index > 0, operator))?;
        Operand(term, level.tighter()).fmt(f)?;
    }
    Ok(())
}

impl Display for Literal {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Self::Null => f.write_str("NULL"),
            Self::Boolean(truth) => truth.fmt(f),
            Self::Integer(number) => number.fmt(f),
            Self::BigInt(number) => number.fmt(f),
            Self::Decimal(text) => f.write_str(text),
            Self::Double(number) => write!(f, "{number:E}"),
            Self::String(text) => Text(text).fmt(f),
        }
    }
}

impl Display for ArithmeticOp {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Add => "+",
            Self::Subtract => "-",
            Self::Multiply => "*",
            Self::Divide => "/",
            Self::Modulo => "%",
        })
    }
}

impl Display for CompareOp {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Equal => "=",
            Self::NotEqual => "<>",
            Self::Less => "<",
            Self::LessOrEqual => "<=",
            Self::Greater => ">",
            Self::GreaterOrEqual => ">=",
            Self::Distinct => "IS DISTINCT FROM",
            Self::NotDistinct => "IS NOT DISTINCT FROM",
        })
    }
}

impl Display for TimeUnit {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Milliseconds => "MILLISECONDS",
            Self::Seconds => "SECONDS",
            Self::Minutes => "MINUTES",
            Self::Hours => "HOURS",
            Self::Days => "DAYS",
        })
    }
}
