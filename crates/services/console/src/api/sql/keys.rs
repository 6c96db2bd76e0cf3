//! Finds the columns by which a push query's rows replace each other. The header of its answer does not name them.

use super::ask;
use super::entities::{items, text};
use crate::services::Link;
use headwater_sql_syntax::{Expr, ExprKind, Position, Query, Quoted, SelectItem};

/// The names of the key's columns in the result. `None` if the result is a stream, or lacks a part of its key.
pub(super) async fn of(sql: &Link, query: &Query) -> Option<Vec<String>> {
    let column = |name: String| Expr {
        kind: ExprKind::Column { source: None, name },
        position: Position::default(),
    };
    let (mut key, mut has_windows) = (query.group_by.clone(), query.window.is_some());
    if key.is_empty() && query.joins.is_empty() {
        let answers =
            ask(sql, &format!("DESCRIBE {};", Quoted(&query.from.name.text))).await.ok()?;
        let source =
            answers.pointer("/0/sourceDescription").filter(|it| text(it, "/type") == "TABLE")?;
        let fields = items(source, "/fields").iter().filter(|it| text(it, "/type") == "KEY");
        key.extend(fields.map(|field| column(text(field, "/name"))));
        has_windows = !text(source, "/windowType").is_empty();
    }
    if key.is_empty() {
        return None;
    }
    key.extend(has_windows.then(|| column("WINDOWSTART".to_owned())));
    key.iter().map(|part| query.select.iter().find_map(|item| name_in(item, part))).collect()
}

/// The name that `part` has in the result, if this item selects it.
fn name_in(item: &SelectItem, part: &Expr) -> Option<String> {
    let own = |expr: &Expr| match &expr.kind {
        ExprKind::Column { name, .. } => Some(name.clone()),
        _ => None,
    };
    match item {
        SelectItem::All(_) => own(part),
        SelectItem::Expr { expr, alias } if expr == part => alias.clone().or_else(|| own(part)),
        _ => None,
    }
}
