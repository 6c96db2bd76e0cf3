//! Prints queries.

use std::fmt::{self, Display, Formatter};

use super::expr::value;
use super::{Clause, Identifier, Length, commas, list, when};
use crate::{
    Cte, Derived, Emit, Expr, Join, JoinForm, JoinKind, Name, OrderBy, Query, Relation, SelectItem,
    SetOp, Window, WindowKind, Within,
};

impl Display for Query {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        if !self.with.is_empty() {
            write!(f, "WITH {} ", commas(&self.with))?;
        }
        if !self.is_set() {
            write!(f, "SELECT {}{} FROM ", when(self.distinct, "DISTINCT "), commas(&self.select))?;
        }
        joined(&self.from, &self.joins, f)?;
        Clause(" WINDOW", self.window).fmt(f)?;
        Clause(" WHERE", self.filter.as_ref()).fmt(f)?;
        Clause(" GROUP BY", keys(&self.group_by)).fmt(f)?;
        Clause(" PARTITION BY", keys(&self.partition_by)).fmt(f)?;
        Clause(" HAVING", self.having.as_ref()).fmt(f)?;
        Clause(" ORDER BY", (!self.order_by.is_empty()).then(|| commas(&self.order_by))).fmt(f)?;
        Clause(" EMIT", self.emit).fmt(f)?;
        Clause(" LIMIT", self.limit).fmt(f)?;
        Clause(" OFFSET", self.offset).fmt(f)
    }
}

impl Query {
    fn is_set(&self) -> bool {
        matches!(self.from.derived.as_deref(), Some(Derived::Set(..)))
    }

    /// Prints an operand of `UNION` or the like, in brackets if it needs them.
    fn operand(&self, is_alone: bool, f: &mut Formatter<'_>) -> fmt::Result {
        let has_end = self.emit.is_some() || self.limit.or(self.offset).is_some();
        let has_clauses = has_end || !self.with.is_empty() || !self.order_by.is_empty();
        if is_alone || has_clauses || self.is_set() { write!(f, "({self})") } else { self.fmt(f) }
    }
}

fn joined(first: &Relation, joins: &[Join], f: &mut Formatter<'_>) -> fmt::Result {
    first.fmt(f)?;
    joins.iter().try_for_each(|it| write!(f, "{}{it}", when(it.form != JoinForm::Comma, " ")))
}

fn names(columns: &[Name], f: &mut Formatter<'_>) -> fmt::Result {
    if columns.is_empty() { Ok(()) } else { write!(f, " ({})", commas(columns)) }
}

impl Display for Cte {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        self.name.fmt(f)?;
        names(&self.columns, f)?;
        write!(f, " AS ({})", self.query)
    }
}

impl Display for SetOp {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Union => "UNION",
            Self::UnionAll => "UNION ALL",
            Self::Intersect => "INTERSECT",
            Self::Except => "EXCEPT",
        })
    }
}

fn keys(keys: &[Expr]) -> Option<impl Display> {
    (!keys.is_empty()).then(|| list(keys, |key, f| value(key).fmt(f)))
}

impl Display for SelectItem {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Self::All(None) => f.write_str("*"),
            Self::All(Some(source)) => write!(f, "{source}.*"),
            Self::Fields(expr) => write!(f, "{expr}->*"),
            Self::Expr { expr, alias } => {
                write!(f, "{expr}{}", Clause(" AS", alias.as_deref().map(Identifier)))
            }
        }
    }
}

impl Display for Relation {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self.derived.as_deref() {
            None => self.name.fmt(f)?,
            Some(Derived::Query(query)) => write!(f, "({query})")?,
            Some(Derived::Joins(first, joins)) => {
                f.write_str("(")?;
                joined(first, joins, f)?;
                f.write_str(")")?;
            }
            Some(Derived::Set(first, rest)) => {
                first.operand(rest.is_empty(), f)?;
                for (op, query) in rest {
                    write!(f, " {op} ")?;
                    query.operand(false, f)?;
                }
            }
        }
        Clause(" AS", self.alias.as_deref().map(Identifier)).fmt(f)?;
        names(&self.columns, f)
    }
}

impl Display for Join {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let Self { kind, right, on, .. } = self;
        let within = Clause(" WITHIN", self.within);
        match &self.form {
            JoinForm::On => write!(f, "{kind} JOIN {right}{within} ON {on}"),
            JoinForm::Using(names) => {
                write!(f, "{kind} JOIN {right}{within} USING ({})", commas(names))
            }
            JoinForm::Natural => write!(f, "NATURAL {kind} JOIN {right}"),
            JoinForm::Cross => write!(f, "CROSS JOIN {right}"),
            JoinForm::Comma => write!(f, ", {right}"),
        }
    }
}

impl Display for JoinKind {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Inner => "INNER",
            Self::Left => "LEFT",
            Self::Right => "RIGHT",
            Self::Full => "FULL",
        })
    }
}

impl Display for Within {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        if self.before_ms == self.after_ms {
            Length(self.before_ms).fmt(f)?;
        } else {
            write!(f, "({}, {})", Length(self.before_ms), Length(self.after_ms))?;
        }
        Clause(" GRACE PERIOD", self.grace_ms.map(Length)).fmt(f)
    }
}

impl Display for Window {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self.kind {
            WindowKind::Tumbling { size_ms } => write!(f, "TUMBLING (SIZE {}", Length(size_ms)),
            WindowKind::Hopping { size_ms, advance_ms } => {
                write!(f, "HOPPING (SIZE {}, ADVANCE BY {}", Length(size_ms), Length(advance_ms))
            }
            WindowKind::Session { gap_ms } => write!(f, "SESSION ({}", Length(gap_ms)),
        }?;
        Clause(", RETENTION", self.retention_ms.map(Length)).fmt(f)?;
        write!(f, "{})", Clause(", GRACE PERIOD", self.grace_ms.map(Length)))
    }
}

impl Display for OrderBy {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let nulls = self.nulls_first.map(|is_first| if is_first { "FIRST" } else { "LAST" });
        write!(f, "{}{}{}", self.expr, when(self.descending, " DESC"), Clause(" NULLS", nulls))
    }
}

impl Display for Emit {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Changes => "CHANGES",
            Self::Final => "FINAL",
        })
    }
}
