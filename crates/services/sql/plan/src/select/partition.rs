//! `PARTITION BY` gives the rows of a stream a new key. The sink moves them to its partition.

use crate::data::{Key, Row};
use crate::join::operands;
use crate::relation::{Context, Relation};
use crate::source::{COLUMNS_MAX, too_many_columns};
use crate::{Calculation, Item, RowSize};
use headwater_formats::Value;
use headwater_sql_syntax::{self as ast, Expr, ExprKind, Literal, SourceKind, SqlError};

/// Whether the query says `PARTITION BY NULL`.
pub(crate) fn drops_key(query: &ast::Query) -> bool {
    matches!(query.partition_by.as_slice(), [only] if only.kind == ExprKind::Literal(Literal::Null))
}

/// The resolved expressions of the new key, if the query has the clause.
pub(super) fn keys(relation: &Relation, query: &ast::Query) -> Result<Option<Vec<Expr>>, SqlError> {
    let Some(first) = query.partition_by.first() else { return Ok(None) };
    if relation.kind == SourceKind::Table {
        return Err(first.error("PARTITION BY needs a stream; a table gets a new key by GROUP BY"));
    }
    if query.partition_by.len() > COLUMNS_MAX {
        return Err(too_many_columns());
    }
    let mut keys = Vec::new();
    for written in query.partition_by.iter().filter(|_| !drops_key(query)) {
        let key = relation.scope.resolve(written)?;
        if key.kind == ExprKind::Literal(Literal::Null) {
            return Err(key.error("NULL must stand alone after PARTITION BY"));
        }
        if keys.contains(&key) {
            return Err(key.error(format!("PARTITION BY has {written} twice")));
        }
        keys.push(key);
    }
    Ok(Some(keys))
}

/// The key of a joined stream, if a join has converted the unit of its key: the first selected column that `ON` has made equal to it.
pub(super) fn converted_key(
    cx: &Context<'_>,
    relation: &Relation,
    query: &ast::Query,
    items: &[Item],
) -> Option<Expr> {
    let (scope, mut equals, mut is_converted) = (&relation.scope, Vec::new(), false);
    for join in &query.joins {
        let (one, other) = operands(scope, join).ok()?;
        if !equals.contains(&one) {
            (equals, is_converted) = (Vec::new(), false);
        }
        let units = scope.times_of(&one).zip(scope.times_of(&other));
        let units = units.and_then(|(one, other)| one.units_with(&other));
        is_converted |= units.is_some_and(|[from, to]| from != to);
        equals.extend([one, other]);
        if join.kind == ast::JoinKind::Full {
            equals.clear();
        }
    }
    let is_needed = is_converted
        && cx.is_persistent
        && cx.binder.compares_times()
        && relation.kind == SourceKind::Stream
        && query.partition_by.is_empty();
    let is_selected =
        |key: &Expr| scope.find_if_column(key).is_some() && items.iter().any(|it| it.expr == *key);
    equals.into_iter().find(is_selected).filter(|_| is_needed)
}

/// Appends the new key to each row, and points the items that repeat its expressions there.
pub(super) fn partition(
    cx: &Context<'_>,
    relation: &mut Relation,
    keys: &[Expr],
    items: &mut [Item],
) -> Result<(), SqlError> {
    let scope = &mut relation.scope;
    let old_keys =
        Vec::from_iter(relation.keys.iter().filter_map(|fields| fields.first().copied()));
    if keys.iter().map(|key| scope.find(key).ok()).eq(old_keys.iter().copied().map(Some)) {
        relation.keys = old_keys.into_iter().map(|field| vec![field]).collect();
        return Ok(());
    }
    let width = scope.fields.len();
    let mut parts = Vec::new();
    for key in keys {
        let calculation = cx.binder.bind(scope, key)?;
        let mut columns = key.walk().filter(|node| matches!(node.kind, ExprKind::Column { .. }));
        let needs_value = columns.any(|it| !scope.find(it).is_ok_and(|it| old_keys.contains(&it)));
        let field = scope.add_result(calculation.ty().clone(), cx.binder.times_of(scope, key));
        for item in items.iter_mut().filter(|item| item.expr == *key) {
            item.expr.kind = field.kind.clone();
        }
        parts.push(Part { calculation, needs_value });
    }
    relation.keys = (width..scope.fields.len()).map(|field| vec![field]).collect();
    (relation.window, relation.placed_by) = (None, None);
    relation.rows = relation.rows.map(move |key, row| {
        let size = &mut RowSize::default();
        if let Some(Row(mut row)) = row {
            let values =
                Vec::from_iter(parts.iter().map(|it| it.calculation.value_within(&row, size)));
            row.extend_from_slice(&values);
            return (Key::new(values), Some(Row(row)));
        }
        let mut row = vec![Value::Null; width];
        for (field, value) in old_keys.iter().zip(key.values) {
            if let Some(place) = row.get_mut(*field) {
                *place = value;
            }
        }
        let value =
            |it: &Part| (!it.needs_value).then(|| it.calculation.value_within(&row, size)).into();
        (Key::new(parts.iter().map(value).collect()), None)
    });
    Ok(())
}

/// A column of the new key.
struct Part {
    calculation: Calculation,
    /// It reads more than the old key, so it is `NULL` for a record without a value.
    needs_value: bool,
}
