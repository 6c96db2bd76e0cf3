//! The operators of a view as the catalog stores them. The serde names and their meanings stay.

use headwater_sql_syntax::{Expr, ExprKind, Identifier, Types, parse_expr};
use serde::de::Error;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use std::collections::BTreeSet;
use std::fmt::{self, Display, Formatter};
use std::sync::Arc;

/// It also stands for the names and the contents of the stores and topics in `run`.
pub(super) const VERSION: u32 = 1;

/// The plan of a view.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct View {
    pub(super) version: u32,
    /// Inputs come before their readers. The last node gives the result.
    pub(super) nodes: Vec<Node>,
    /// The columns of the sink, without a generated key.
    pub(super) outputs: Vec<ColumnId>,
    /// All rows of a key of the sink come from one task, so they need no repartition.
    pub(super) is_local: bool,
}

/// An operator, then a filter on its rows, and then a choice of their columns.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Node {
    pub op: Op,
    /// All must hold.
    pub filter: Vec<Sql>,
    pub columns: Vec<ColumnId>,
}

/// An input is the index of a node.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "SCREAMING_SNAKE_CASE", deny_unknown_fields)]
pub(super) enum Op {
    /// The rows of a table, or all records of a stream. `label` is the first part of its columns' ids.
    Scan {
        source: String,
        label: String,
    },
    /// Appends calculated columns.
    Map {
        input: usize,
        values: Vec<(ColumnId, Sql)>,
    },
    Join(Join),
    /// Gives the keys and the calls. Without keys it always has one row. With `is_local`, the rows of a group are in
    /// one task already.
    Aggregate {
        input: usize,
        keys: Vec<ColumnId>,
        calls: Vec<(ColumnId, Sql)>,
        is_local: bool,
    },
    /// `UNION ALL`. The inputs have the same columns.
    Union {
        inputs: Vec<usize>,
    },
    Limit {
        input: usize,
        order: Vec<SortKey>,
        offset: u64,
        limit: u64,
    },
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Join {
    pub kind: JoinKind,
    /// Left and right.
    pub inputs: [usize; 2],
    pub keys: Vec<JoinKey>,
    /// The further conditions of a match.
    pub conditions: Vec<Sql>,
    /// The left and the right operand, if the only condition is `<` or the like, and no reader needs the right row.
    /// An update of the right row then affects only the left rows between its old and its new value.
    pub range: Option<[Sql; 2]>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "SCREAMING_SNAKE_CASE")]
pub(super) enum JoinKind {
    Inner,
    Left,
    Right,
    Full,
    /// Gives each left row once, with a column that says whether it has a match. A filter on that column makes
    /// a semi join or an anti join.
    Mark(ColumnId),
}

/// An equality between the two inputs of a join. Both operands have one type.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct JoinKey {
    pub operands: [Sql; 2],
    /// `IS NOT DISTINCT FROM`.
    pub matches_nulls: bool,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct SortKey {
    pub column: ColumnId,
    pub descending: bool,
    pub nulls_first: bool,
}

/// A label and a name. No two columns of a view have the same.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(from = "(String, String)", into = "(String, String)")]
pub(super) struct ColumnId(Arc<(String, String)>);

pub(super) type ColumnSet = BTreeSet<ColumnId>;

/// An expression, stored as its text. Its columns are ids.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Sql(pub Expr);

impl View {
    /// Whether a join pairs all rows of two inputs that may each have several.
    pub(crate) fn has_cross_join(&self) -> bool {
        let mut has_one_row = Vec::new();
        for Node { op, .. } in &self.nodes {
            let is_single = |input: &usize| has_one_row.get(*input) == Some(&true);
            let is_single = match op {
                Op::Join(Join { kind: JoinKind::Inner, inputs, keys, conditions, .. })
                    if keys.is_empty() && conditions.is_empty() =>
                {
                    if !inputs.iter().any(is_single) {
                        return true;
                    }
                    inputs.iter().all(is_single)
                }
                Op::Map { input, .. } => is_single(input),
                Op::Aggregate { keys, .. } => keys.is_empty(),
                Op::Limit { limit, .. } => *limit <= 1,
                Op::Scan { .. } | Op::Join(_) | Op::Union { .. } => false,
            };
            has_one_row.push(is_single);
        }
        false
    }
}

impl Op {
    pub fn inputs_mut(&mut self) -> &mut [usize] {
        match self {
            Self::Scan { .. } => &mut [],
            Self::Map { input, .. } | Self::Aggregate { input, .. } | Self::Limit { input, .. } => {
                std::slice::from_mut(input)
            }
            Self::Join(join) => &mut join.inputs,
            Self::Union { inputs } => inputs,
        }
    }
}

impl JoinKind {
    /// Whether the left and the right rows have a result without a match.
    pub fn preserves(&self) -> [bool; 2] {
        match self {
            Self::Inner => [false, false],
            Self::Left | Self::Mark(_) => [true, false],
            Self::Right => [false, true],
            Self::Full => [true, true],
        }
    }
}

impl ColumnId {
    pub fn new(label: &str, name: &str) -> Self {
        (label.to_owned(), name.to_owned()).into()
    }

    /// The id, if the expression is only a column.
    pub fn of(expr: &Expr) -> Option<Self> {
        let ExprKind::Column { source: Some(label), name } = &expr.kind else { return None };
        Some(Self::new(label, name))
    }

    /// All columns that an expression reads.
    pub fn all_in(expr: &Expr) -> impl Iterator<Item = Self> {
        expr.walk().filter_map(Self::of)
    }

    pub fn label(&self) -> &str {
        &self.0.0
    }

    pub fn name(&self) -> &str {
        &self.0.1
    }

    pub fn expr(&self) -> Expr {
        Expr::column(Some(self.label()), self.name())
    }
}

impl From<(String, String)> for ColumnId {
    fn from(parts: (String, String)) -> Self {
        Self(Arc::new(parts))
    }
}

impl From<ColumnId> for (String, String) {
    fn from(id: ColumnId) -> Self {
        Arc::unwrap_or_clone(id.0)
    }
}

impl Serialize for Sql {
    fn serialize<S: Serializer>(&self, out: S) -> Result<S::Ok, S::Error> {
        out.collect_str(&self.0)
    }
}

impl<'de> Deserialize<'de> for Sql {
    fn deserialize<D: Deserializer<'de>>(input: D) -> Result<Self, D::Error> {
        parse_expr(&String::deserialize(input)?, &Types::new()).map(Self).map_err(D::Error::custom)
    }
}

/// One line for each node, for `EXPLAIN`. The numbers are those in the names of its stores and topics.
impl Display for View {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        for (index, Node { op, filter, columns }) in self.nodes.iter().enumerate() {
            write!(f, "{index}: {op}")?;
            list(f, " WHERE ", " AND ", filter.iter().map(|it| &it.0))?;
            list(f, " -> ", ", ", columns.iter().map(ColumnId::expr))?;
            writeln!(f)?;
        }
        Ok(())
    }
}

impl Display for Op {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let named = |(id, value): &(ColumnId, Sql)| format!("{} AS {}", value.0, id.expr());
        match self {
            Self::Scan { source, .. } => write!(f, "SCAN {}", Identifier(source)),
            Self::Map { input, values } => {
                write!(f, "PROJECT {input}")?;
                list(f, " WITH ", ", ", values.iter().map(named))
            }
            Self::Join(Join { kind, inputs: [left, right], keys, conditions, .. }) => {
                match kind {
                    JoinKind::Mark(id) => write!(f, "MARK JOIN {left}, {right} AS {}", id.expr()),
                    kind => {
                        write!(f, "{} JOIN {left}, {right}", format!("{kind:?}").to_uppercase())
                    }
                }?;
                let key = |JoinKey { operands: [a, b], .. }: &JoinKey| format!("{} = {}", a.0, b.0);
                list(f, " BY ", " AND ", keys.iter().map(key))?;
                list(f, " ON ", " AND ", conditions.iter().map(|it| &it.0))
            }
            Self::Aggregate { input, keys, calls, .. } => {
                write!(f, "AGGREGATE {input}")?;
                list(f, " BY ", ", ", keys.iter().map(ColumnId::expr))?;
                list(f, " WITH ", ", ", calls.iter().map(named))
            }
            Self::Union { inputs } => list(f, "UNION ALL ", ", ", inputs.iter()),
            Self::Limit { input, order, offset, limit } => {
                write!(f, "TOP {input} LIMIT {limit} OFFSET {offset}")?;
                let key = |it: &SortKey| {
                    format!("{}{}", it.column.expr(), if it.descending { " DESC" } else { "" })
                };
                list(f, " BY ", ", ", order.iter().map(key))
            }
        }
    }
}

fn list(
    f: &mut Formatter<'_>,
    first: &str,
    between: &str,
    items: impl Iterator<Item = impl Display>,
) -> fmt::Result {
    let mut items = items.enumerate();
    items.try_for_each(|(index, it)| write!(f, "{}{it}", if index == 0 { first } else { between }))
}
