//! Table functions turn one row into many. Several functions advance side by side, and a function
//! that has ended gives `NULL`.

use super::{is_call, keep};
use crate::Item;
use crate::binder::{ROW_BYTES_MAX, Reporter, RowSize};
use crate::data::{Row, encode};
use crate::relation::{Context, Relation};
use crate::source::{COLUMNS_MAX, too_many_columns};
use headwater_formats::Value;
use headwater_sql_expr::{BoundTable, FunctionKind, bind_table, weight};
use headwater_sql_syntax::{Expr, SqlError};

/// Appends a field for each call, and replaces the calls in the items.
pub(super) fn explode(
    cx: &Context<'_>,
    relation: &mut Relation,
    items: &mut [Item],
) -> Result<(), SqlError> {
    let (scope, binder, mut calls) = (&mut relation.scope, &cx.binder, Vec::new());
    for item in items.iter_mut() {
        item.expr = item.expr.rewrite(&mut |node| {
            if !is_call(node, FunctionKind::Table, &binder.functions) {
                return Ok(None);
            }
            if calls.len() == COLUMNS_MAX {
                return Err(too_many_columns());
            }
            let call = bind_table(node, &binder.view(scope), &binder.functions)?;
            let field = scope.add_result(call.ty().clone(), binder.times_of(scope, node));
            calls.push((call, binder.reporter(node)));
            Ok(Some(Expr { position: node.position, ..field }))
        })?;
    }
    let mut used = vec![false; scope.fields.len()];
    for node in items.iter().flat_map(|item| item.expr.walk()) {
        if let Some(used) = scope.find_if_column(node).and_then(|index| used.get_mut(index)) {
            *used = true;
        }
    }
    relation.rows =
        relation.rows.flat_map_raw("KSTREAM-FLATMAPVALUES", move |key, row, is_skipped| {
            *is_skipped = row.is_none();
            let rows = row.map(|row| results(row, &calls, &used, is_skipped));
            rows.into_iter().flatten().map(move |row| (key.clone(), row))
        });
    Ok(())
}

fn results(
    row: Row,
    calls: &[(BoundTable, Reporter)],
    used: &[bool],
    is_skipped: &mut bool,
) -> impl Iterator<Item = Option<Row>> + use<> {
    let mut has_failed = false;
    let mut size = RowSize::default();
    let mut lists = Vec::with_capacity(calls.len());
    for (call, reporter) in calls {
        let list: Vec<Value> = call
            .eval(&row.0)
            .inspect_err(|_| has_failed = true)
            .unwrap_or_else(|error| reporter.failed_with(&row.0, &error));
        let fits = size.add(list.iter().map(weight).sum(), reporter);
        if !fits {
            has_failed = true;
            lists.clear();
            break;
        }
        lists.push(list.into_iter());
    }
    let mut count = lists.iter().map(ExactSizeIterator::len).max().unwrap_or(0);
    let Row(row) = keep(row, used);
    // The results wait in memory, each with a copy of the columns.
    if let Some((_, reporter)) = calls.first()
        && count > 1
        && count.saturating_mul(encode(&row).len()) > ROW_BYTES_MAX
    {
        let reason = format!("{count} copies of the row exceed {ROW_BYTES_MAX} bytes");
        has_failed = true;
        count = reporter.failed(&reason);
    }
    *is_skipped = has_failed && count == 0;
    (0..count).map(move |_| {
        let added = lists.iter_mut().map(|list| list.next().unwrap_or(Value::Null));
        Some(Row(row.iter().cloned().chain(added).collect()))
    })
}
