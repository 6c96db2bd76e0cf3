//! Prints queries.

use std::fmt::{self, Display, Formatter};

use super::expr::value;
use super::{Clause, Identifier, Length, commas, list, when};
use crate::{
    Emit, Expr, Join, JoinKind, OrderBy, Query, Relation, SelectItem, Window, WindowKind, Within,
};

impl Display for Query {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        write!(f, "SELECT {} FROM {}", commas(&self.select), self.from)?;
        self.joins.iter().try_for_each(|join| write!(f, " {join}"))?;
        Clause(" WINDOW", self.window).fmt(f)?;
        Clause(" WHERE", self.filter.as_ref()).fmt(f)?;
        Clause(" GROUP BY", keys(&self.group_by)).fmt(f)?;
        Clause(" PARTITION BY", keys(&self.partition_by)).fmt(f)?;
        Clause(" HAVING", self.having.as_ref()).fmt(f)?;
        Clause(" ORDER BY", (!self.order_by.is_empty()).then(|| commas(&self.order_by))).fmt(f)?;
        Clause(" EMIT", self.emit).fmt(f)?;
        Clause(" LIMIT", self.limit).fmt(f)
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
        write!(f, "{}{}", self.name, Clause(" AS", self.alias.as_deref().map(Identifier)))
    }
}

impl Display for Join {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{} JOIN {}{} ON {}",
            self.kind,
            self.right,
            Clause(" WITHIN", self.within),
            self.on
        )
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
        write!(f, "{}{}", self.expr, when(self.descending, " DESC"))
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
