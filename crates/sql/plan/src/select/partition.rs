//! `PARTITION BY` gives the rows of a stream a new key. The sink moves them to its partition.

use crate::data::{Key, Row};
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

/// The left column of the last `ON`, if the join has converted its unit, and it must still be the key of the results.
pub(super) fn converted_key(
    cx: &Context<'_>,
    relation: &Relation,
    query: &ast::Query,
    items: &[Item],
) -> Option<Expr> {
    let (scope, join) = (&relation.scope, query.joins.last()?);
    let ExprKind::Compare { left, right, .. } = &join.on.kind else { return None };
    let [one, other] = [left, right].map(|it| scope.resolve(it).ok());
    let (one, other) = (one?, other?);
    let [from, to] = scope.times_of(&one)?.units_with(&scope.times_of(&other)?)?;
    let is_converted = from != to
        && cx.is_persistent
        && cx.binder.compares_times()
        && relation.kind == SourceKind::Stream
        && query.partition_by.is_empty()
        && matches!(join.kind, ast::JoinKind::Inner | ast::JoinKind::Left);
    let is_left = |it: &Expr| {
        scope.field(it).is_ok_and(|(_, field)| field.source.as_deref() != Some(join.right.label()))
    };
    let key = [one, other].into_iter().find(is_left)?;
    (is_converted && items.iter().any(|it| it.expr == key)).then_some(key)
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
