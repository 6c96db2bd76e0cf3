//! `GROUP BY`, `HAVING` and aggregates in a pull query.
//!
//! The row of a group holds the values of `GROUP BY`, and then the result of each aggregate.

use crate::pull::merge::{ROW_BYTES, bytes_of};
use crate::pull::query::check_count;
use crate::pull::{PULL_BYTES_MAX, PullError, Row};
use crate::{Binder, Calculation, Log, Problem, ProblemKind, RowSize, Scope};
use headwater_formats::Value;
use headwater_sql_expr::{
    BoundAggregate, EvalError, FunctionKind, Multiset, bind_aggregate, compare_rows, weight,
};
use headwater_sql_syntax::{Expr, ExprKind, Query, SourceKind, SqlError};
use std::cmp::Ordering;
use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};

const STANDARD_AGGREGATES: &str = "ksql.query.standard.aggregates";

pub(crate) struct Grouping {
    /// For each field of the source's row, whether a key or an aggregate reads it.
    is_used: Vec<bool>,
    keys: Vec<Calculation>,
    aggregates: Vec<BoundAggregate>,
    having: Option<Calculation>,
    log: Log,
}

impl Grouping {
    /// If the query has groups, replaces `scope` by that of a group, and rewrites `results` for it.
    pub fn plan(
        query: &Query,
        scope: &mut Scope,
        results: &mut [Expr],
        binder: &Binder,
    ) -> Result<Option<Self>, SqlError> {
        let is_aggregate = |node: &Expr| {
            matches!(&node.kind, ExprKind::Call { name, .. }
                if binder.functions.kind(name) == Some(FunctionKind::Aggregate))
        };
        if query.group_by.is_empty() && !results.iter().flat_map(Expr::walk).any(is_aggregate) {
            return match &query.having {
                Some(having) => Err(having.error("HAVING needs GROUP BY. Use WHERE for rows.")),
                None => Ok(None),
            };
        }

        let (mut group, mut keys, mut aggregates) = (Scope::default(), Vec::new(), Vec::new());
        // Each expression that a group has a value for, with the reference to that value.
        let mut known: Vec<(Expr, Expr)> = Vec::new();
        for expr in scope.group_keys(query) {
            if matches!(expr.kind, ExprKind::Literal(_)) {
                return Err(expr.error("GROUP BY expects a column or an expression with columns"));
            }
            check_count(keys.len(), expr, "expressions in GROUP BY")?;
            let key = binder.bind(scope, expr)?;
            known.push((
                scope.resolve(expr)?,
                group.add_result(key.ty().clone(), scope.times_of(expr)),
            ));
            keys.push(key);
        }
        let is_standard = binder.settings.flag(STANDARD_AGGREGATES)?.unwrap_or(true);
        let mut having = query.having.as_ref().map(|it| scope.resolve(it)).transpose()?;
        for expr in results.iter_mut().chain(&mut having) {
            *expr = expr.rewrite(&mut |node| {
                if let Some((_, reference)) = known.iter().find(|(known, _)| known == node) {
                    return Ok(Some(reference.clone()));
                }
                if is_aggregate(node) {
                    check_count(aggregates.len(), node, "aggregates")?;
                    let aggregate = bind_aggregate(node, &binder.view(scope), &binder.functions)?;
                    let aggregate = if is_standard { aggregate.standard() } else { aggregate };
                    // A pull query takes no row back, even on a table.
                    let aggregate = aggregate.with_multiset(SourceKind::Stream);
                    let reference = group.add_result(aggregate.ty().clone(), scope.times_of(node));
                    known.push((node.clone(), reference.clone()));
                    aggregates.push(aggregate);
                    return Ok(Some(reference));
                }
                match &node.kind {
                    ExprKind::Column { name, .. } => Err(node.error(format!(
                        "the column {name} must be in GROUP BY, or inside an aggregate such as MAX"
                    ))),
                    _ => Ok(None),
                }
            })?;
        }

        let mut is_used = vec![false; scope.fields.len()];
        for node in known.iter().flat_map(|(expr, _)| expr.walk()) {
            if matches!(node.kind, ExprKind::Column { .. })
                && let Some(is_used) = is_used.get_mut(scope.find(node)?)
            {
                *is_used = true;
            }
        }
        let having = having.map(|having| binder.condition(&group, &having)).transpose()?;
        *scope = group;
        Ok(Some(Self { is_used, keys, aggregates, having, log: binder.log.clone() }))
    }

    pub fn part(&self, row: &[Value]) -> Row {
        let value = |(index, is_used): (usize, &bool)| row.get(index).filter(|_| *is_used).cloned();
        self.is_used.iter().enumerate().map(|field| value(field).unwrap_or_default()).collect()
    }

    pub fn part_len(&self) -> usize {
        self.is_used.len()
    }

    fn empty_group(&self) -> Group {
        let states = self.aggregates.iter().map(BoundAggregate::init).collect();
        Group { states, seen: Seen::default(), bytes: 0 }
    }

    /// An overflow or a full collection does not end the query. The processing log gets the first of them.
    fn tolerate<T: Default>(
        &self,
        error: &EvalError,
        has_logged: &mut bool,
    ) -> Result<T, PullError> {
        let Some(warning) = error.warning() else { return Err(PullError::new(error)) };
        if !std::mem::replace(has_logged, true) {
            let message = format_args!("{error}. {warning}");
            (self.log)(Problem::new(ProblemKind::Calculate, message, None));
        }
        Ok(T::default())
    }
}

struct Group {
    states: Row,
    seen: Seen,
    /// The memory of both.
    bytes: usize,
}

/// The values that the aggregates with `DISTINCT` have seen in a group.
#[derive(Default)]
struct Seen {
    /// The index of the aggregate at work.
    aggregate: usize,
    keys: BTreeSet<(usize, Vec<u8>)>,
    bytes: usize,
}

impl Multiset for Seen {
    fn insert(&mut self, key: &[u8], _: &Value) -> bool {
        let is_new = self.keys.insert((self.aggregate, key.to_vec()));
        self.bytes += usize::from(is_new) * (ROW_BYTES + key.len());
        is_new
    }

    fn remove(&mut self, _: &[u8]) -> bool {
        false
    }

    fn next(&mut self, _: &[u8]) -> Value {
        Value::Null
    }
}

/// The states of the aggregates of all groups so far.
#[derive(Default)]
pub(crate) struct Groups {
    states: BTreeMap<GroupKey, Group>,
    has_logged: bool,
    /// The memory of all keys and states. Each state has its share beside it.
    pub bytes: usize,
}

impl Groups {
    pub fn add(&mut self, grouping: &Grouping, part: &[Value]) -> Result<(), PullError> {
        let size = &mut RowSize::default();
        let key = GroupKey(grouping.keys.iter().map(|key| key.value_within(part, size)).collect());
        let Group { states, seen, bytes } = match self.states.entry(key) {
            Entry::Occupied(entry) => entry.into_mut(),
            Entry::Vacant(entry) => {
                self.bytes += bytes_of(&entry.key().0);
                entry.insert(grouping.empty_group())
            }
        };
        self.bytes -= std::mem::replace(bytes, ROW_BYTES);
        for (index, (aggregate, state)) in grouping.aggregates.iter().zip(states).enumerate() {
            // The caller ends a query that has passed the bound.
            if self.bytes + *bytes + seen.bytes <= PULL_BYTES_MAX {
                seen.aggregate = index;
                let added = aggregate.add_with(state, part, seen);
                added.or_else(|error| grouping.tolerate(&error, &mut self.has_logged))?;
            }
            *bytes += weight(state);
        }
        *bytes += seen.bytes;
        self.bytes += *bytes;
        Ok(())
    }

    /// Without `GROUP BY`, there is one group even if no row came.
    pub fn close(&mut self, grouping: &Grouping) {
        if grouping.keys.is_empty() && self.states.is_empty() {
            self.states.insert(GroupKey(Vec::new()), grouping.empty_group());
        }
    }

    /// Removes groups in the order of their keys, and gives the first that `HAVING` accepts.
    pub fn pop(&mut self, grouping: &Grouping) -> Result<Option<Row>, PullError> {
        while let Some((GroupKey(mut row), Group { states, bytes, .. })) = self.states.pop_first() {
            self.bytes = self.bytes.saturating_sub(bytes + bytes_of(&row));
            for (aggregate, state) in grouping.aggregates.iter().zip(&states) {
                let result = aggregate.result(state);
                row.push(result.or_else(|error| grouping.tolerate(&error, &mut self.has_logged))?);
            }
            if grouping.having.as_ref().is_none_or(|having| having.holds(&row)) {
                return Ok(Some(row));
            }
        }
        Ok(None)
    }
}

struct GroupKey(Row);

impl Ord for GroupKey {
    fn cmp(&self, other: &Self) -> Ordering {
        compare_rows(&self.0, &other.0)
    }
}

impl PartialOrd for GroupKey {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for GroupKey {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other).is_eq()
    }
}

impl Eq for GroupKey {}
