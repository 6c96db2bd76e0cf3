//! `SELECT` and its clauses. All lengths of time are milliseconds and not negative.

use super::{Cte, Derived, Expr, JoinForm};
use crate::{Position, SqlError};

/// The name of a stream, table, column or other object, with its place. Equality ignores the place.
#[derive(Clone, Debug)]
pub struct Name {
    /// The name, in upper case unless it was quoted.
    pub text: String,
    /// The place of the name.
    pub position: Position,
}

impl Name {
    /// A name that no user wrote, so it has no position.
    pub fn new(text: impl Into<String>) -> Self {
        Self { text: text.into(), position: Position::default() }
    }

    /// An error at this name.
    pub fn error(&self, message: impl Into<String>) -> SqlError {
        SqlError::at(self.position, message)
    }
}

impl PartialEq for Name {
    fn eq(&self, other: &Self) -> bool {
        self.text == other.text
    }
}

/// A `SELECT`.
#[derive(Clone, Debug, PartialEq)]
pub struct Query {
    /// `WITH`; empty if absent.
    pub with: Vec<Cte>,
    /// `SELECT DISTINCT`.
    pub distinct: bool,
    /// At least one item.
    pub select: Vec<SelectItem>,
    /// The first source.
    pub from: Relation,
    /// The further sources, from left to right.
    pub joins: Vec<Join>,
    /// `WINDOW`.
    pub window: Option<Window>,
    /// `WHERE`.
    pub filter: Option<Expr>,
    /// `GROUP BY`; empty if absent.
    pub group_by: Vec<Expr>,
    /// `PARTITION BY`; empty if absent.
    pub partition_by: Vec<Expr>,
    /// `HAVING`.
    pub having: Option<Expr>,
    /// `ORDER BY`; empty if absent. Only a pull query or a view may have it, which the planner checks.
    pub order_by: Vec<OrderBy>,
    /// `EMIT`, as written. A bare `SELECT` without it is a pull query.
    pub emit: Option<Emit>,
    /// `LIMIT`.
    pub limit: Option<u64>,
    /// `OFFSET`.
    pub offset: Option<u64>,
}

/// An item after `SELECT`.
#[derive(Clone, Debug, PartialEq)]
pub enum SelectItem {
    /// `*` or `source.*`.
    All(Option<Name>),
    /// `expr->*`: all fields of a struct.
    Fields(Expr),
    /// `expr [[AS] alias]`.
    Expr {
        /// The value.
        expr: Expr,
        /// The name of the column.
        alias: Option<String>,
    },
}

/// A stream, a table or a subquery after `FROM` or `JOIN`.
#[derive(Clone, Debug, PartialEq)]
pub struct Relation {
    /// The stream or table. A derived table has an empty name.
    pub name: Name,
    /// The content of a derived table.
    pub derived: Option<Box<Derived>>,
    /// Its name within the query.
    pub alias: Option<String>,
    /// New names for its first columns.
    pub columns: Vec<Name>,
}

impl Relation {
    /// The alias, or else the name.
    pub fn label(&self) -> &str {
        self.alias.as_deref().unwrap_or(&self.name.text)
    }
}

/// `JOIN right [WITHIN ..] ON on`.
#[derive(Clone, Debug, PartialEq)]
pub struct Join {
    /// The rows that survive without a partner.
    pub kind: JoinKind,
    /// The joined source.
    pub right: Relation,
    /// `WITHIN`.
    pub within: Option<Within>,
    /// The condition. It is `TRUE` unless the form is `On`.
    pub on: Expr,
    /// The way in which the join names its condition.
    pub form: JoinForm,
}

/// The kinds of join.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum JoinKind {
    /// `[INNER] JOIN`.
    Inner,
    /// `LEFT [OUTER] JOIN`.
    Left,
    /// `RIGHT [OUTER] JOIN`.
    Right,
    /// `FULL [OUTER] JOIN`.
    Full,
}

/// `WITHIN length` or `WITHIN (before, after)`, then `[GRACE PERIOD length]`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Within {
    /// The first length.
    pub before_ms: i64,
    /// The second length, or else the first.
    pub after_ms: i64,
    /// `GRACE PERIOD`.
    pub grace_ms: Option<i64>,
}

/// A `WINDOW` clause. The parser drops the window's optional name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Window {
    /// The shape of the windows.
    pub kind: WindowKind,
    /// `RETENTION`.
    pub retention_ms: Option<i64>,
    /// `GRACE PERIOD`.
    pub grace_ms: Option<i64>,
}

/// The shapes of windows. The parser accepts a length of 0.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WindowKind {
    /// `TUMBLING (SIZE ..)`.
    Tumbling {
        /// The length of a window.
        size_ms: i64,
    },
    /// `HOPPING (SIZE .., ADVANCE BY ..)`.
    Hopping {
        /// The length of a window.
        size_ms: i64,
        /// The time between the starts of two windows.
        advance_ms: i64,
    },
    /// `SESSION (..)`.
    Session {
        /// The silence that ends a session.
        gap_ms: i64,
    },
}

/// An item of `ORDER BY`.
#[derive(Clone, Debug, PartialEq)]
pub struct OrderBy {
    /// The value to sort by.
    pub expr: Expr,
    /// `DESC`.
    pub descending: bool,
    /// `NULLS FIRST` or `NULLS LAST`.
    pub nulls_first: Option<bool>,
}

/// The results that a query emits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Emit {
    /// `EMIT CHANGES`.
    Changes,
    /// `EMIT FINAL`.
    Final,
}
