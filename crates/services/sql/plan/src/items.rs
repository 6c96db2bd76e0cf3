//! Expands the list after `SELECT`, and names its columns as ksqlDB does.

use crate::scope::{BOUNDS, is_reserved};
use crate::source::{COLUMNS_MAX, too_many_columns};
use crate::{Binder, Field, FieldKind, Scope};
use headwater_sql_expr::Category;
use headwater_sql_syntax::{
    Expr, ExprKind, Identifier, Query, STATEMENT_BYTES_MAX, SelectItem, SqlError, SqlType,
};
use std::collections::BTreeSet;

/// `->*` copies its operand for each field. All copies in a query have at most so many bytes of text.
const COPIED_BYTES_MAX: usize = STATEMENT_BYTES_MAX;

/// A call with a regular expression counts as so many bytes more, because it can hold large automata.
const REGEXP_BYTES: usize = COPIED_BYTES_MAX / 128;

/// A column of a result.
#[derive(Clone, Debug)]
pub struct Item {
    /// The value. Its columns are resolved.
    pub expr: Expr,
    /// The name.
    pub name: String,
}

/// The facts of a query that change its items.
#[derive(Clone, Copy, Default)]
pub(crate) struct Shape<'a> {
    /// The result goes to a topic, where the key holds the bounds of a window.
    pub is_persistent: bool,
    /// The query has a `WINDOW` clause, which supplies the bounds later.
    pub has_window: bool,
    /// The resolved expressions of `PARTITION BY`.
    pub new_keys: Option<&'a [Expr]>,
}

impl Binder {
    /// Expands `*`, `source.*` and `struct->*`, resolves all columns, and names the items.
    ///
    /// # Errors
    /// A name is unknown, ambiguous or reserved, or two items have the same name.
    pub fn items(&self, scope: &Scope, select: &[SelectItem]) -> Result<Vec<Item>, SqlError> {
        self.items_in(Shape::default(), scope, select)
    }

    pub(crate) fn items_in(
        &self,
        shape: Shape<'_>,
        scope: &Scope,
        select: &[SelectItem],
    ) -> Result<Vec<Item>, SqlError> {
        let (mut names, mut items) = (Names::new(scope), Vec::new());
        let (mut seen, mut copied_bytes) = (BTreeSet::new(), 0);
        for item in select {
            match item {
                SelectItem::All(label) => {
                    if let Some(label) = label {
                        scope.check_label(&label.text).map_err(|it| it.or_at(label.position))?;
                    }
                    let label = label.as_ref().map(|label| label.text.as_str());
                    items.extend(star(shape, &mut names, label));
                }
                SelectItem::Fields(base) => {
                    items.extend(self.fields(scope, base, &mut copied_bytes)?)
                }
                SelectItem::Expr { expr, alias } => {
                    let expr = resolve(shape, scope, expr)?;
                    let name = alias.clone().unwrap_or_else(|| names.of(&expr));
                    check_reserved(shape, &expr, &name)?;
                    items.push(Item { expr, name });
                }
            }
            if items.len() > COLUMNS_MAX {
                return Err(too_many_columns());
            }
            let mut added = items.iter().skip(seen.len());
            if let Some(Item { expr, name }) = added.find(|it| !seen.insert(it.name.clone())) {
                let message = format!("two columns have the name {}", Identifier(name));
                return Err(expr.error(message + ": rename one with AS"));
            }
        }
        Ok(items)
    }

    pub(crate) fn fields(
        &self,
        scope: &Scope,
        base: &Expr,
        copied_bytes: &mut usize,
    ) -> Result<Vec<Item>, SqlError> {
        let base = scope.resolve(base)?;
        let calculation = self.bind(scope, &base)?;
        let SqlType::Struct(fields) = calculation.ty() else {
            return Err(base.error(format!("->* needs a STRUCT, not {}", calculation.ty())));
        };
        let is_regexp = |node: &&Expr| {
            let ExprKind::Call { name, .. } = &node.kind else { return false };
            self.functions.get(name).is_some_and(|it| it.category() == Category::RegularExpression)
        };
        let bytes = base.to_string().len() + REGEXP_BYTES * base.walk().filter(is_regexp).count();
        *copied_bytes = copied_bytes.saturating_add(bytes.saturating_mul(fields.len()));
        if *copied_bytes > COPIED_BYTES_MAX {
            return Err(
                base.error("the expression before ->* is too large to repeat for each field")
            );
        }
        let item = |(name, _): &(String, SqlType)| {
            let kind = ExprKind::Field { base: Box::new(base.clone()), name: name.clone() };
            Item { expr: Expr { kind, position: base.position }, name: name.clone() }
        };
        Ok(fields.iter().map(item).collect())
    }
}

impl Scope {
    /// The expressions of `GROUP BY`. An alias from `SELECT` stands for its expression, unless a column has that name.
    pub fn group_keys<'q>(&self, query: &'q Query) -> Vec<&'q Expr> {
        let aliased = |key: &Expr| {
            let ExprKind::Column { source: None, name } = &key.kind else { return None };
            let found = query.select.iter().find_map(|item| match item {
                SelectItem::Expr { expr, alias: Some(alias) } if alias == name => Some(expr),
                _ => None,
            });
            found.filter(|_| self.fields.iter().all(|field| field.name != *name))
        };
        query.group_by.iter().map(|key| aliased(key).unwrap_or(key)).collect()
    }
}

fn resolve(shape: Shape<'_>, scope: &Scope, expr: &Expr) -> Result<Expr, SqlError> {
    expr.rewrite(&mut |node| match (&node.kind, scope.resolve_node(node)) {
        (ExprKind::Column { source, name }, Err(_))
            if shape.has_window
                && BOUNDS.contains(&name.as_str())
                && source.as_ref().is_none_or(|label| scope.check_label(label).is_ok()) =>
        {
            Ok(Some(Expr { position: node.position, ..Expr::column(None, name) }))
        }
        (_, resolved) => resolved,
    })
}

/// Only a result that goes to no topic may show a pseudo column under its own name.
fn check_reserved(shape: Shape<'_>, expr: &Expr, name: &str) -> Result<(), SqlError> {
    let is_itself = matches!(&expr.kind, ExprKind::Column { name: own, .. } if own == name);
    if is_reserved(name) && (shape.is_persistent || !is_itself) {
        return Err(expr.error(format!("{name} is reserved: give the column another name with AS")));
    }
    Ok(())
}

/// The items of `*`, or of `label.*`.
fn star(shape: Shape<'_>, names: &mut Names<'_>, label: Option<&str>) -> Vec<Item> {
    use FieldKind::{Bound, Key, Pseudo, Value};
    let (scope, labels) = (names.scope, names.scope.labels());
    let is_join = labels.len() > 1;
    let order: &[FieldKind] = match shape.new_keys {
        None => &[Key, Bound, Value],
        Some(_) if is_join => &[Value, Pseudo, Key, Bound],
        Some(_) => &[Value, Key, Bound],
    };
    let item = |field: &Field| {
        let name = if is_join { joined_name(field) } else { field.name.clone() };
        Item { expr: field.expr(), name }
    };
    let is_wanted = |source: Option<&str>| label.is_none() || !is_join || source == label;
    let new_keys = shape.new_keys.unwrap_or_default();
    let mut items = Vec::new();
    for key in new_keys {
        match scope.field(key) {
            Ok((_, field)) if is_wanted(field.source.as_deref()) => items.push(item(field)),
            Err(_) if is_wanted(None) => {
                items.push(Item { expr: key.clone(), name: names.of(key) })
            }
            _ => {}
        }
    }
    // The key that a join has made has no source, and comes first.
    for source in [None].into_iter().chain(labels.into_iter().map(Some)) {
        for kind in order.iter().filter(|kind| **kind != Bound || is_join || !shape.is_persistent) {
            let fields = scope.fields.iter().filter(|field| {
                field.kind == *kind && field.source.as_deref() == source && is_wanted(source)
            });
            items.extend(fields.map(item).filter(|item| !new_keys.contains(&item.expr)));
        }
    }
    items
}

fn joined_name(Field { source, name, .. }: &Field) -> String {
    source.as_ref().map_or_else(|| name.clone(), |source| format!("{source}_{name}"))
}

/// Names the items that have no alias.
struct Names<'a> {
    scope: &'a Scope,
    /// The names of the scope, and those that were generated.
    taken: BTreeSet<String>,
}

impl<'a> Names<'a> {
    fn new(scope: &'a Scope) -> Self {
        Self { scope, taken: scope.fields.iter().map(|field| field.name.clone()).collect() }
    }

    fn of(&mut self, expr: &Expr) -> String {
        match &expr.kind {
            ExprKind::Column { source, name } => {
                let mut named = self.scope.fields.iter().filter(|field| field.name == *name);
                let clashes = named.any(|it| it.source.is_some() && it.source != *source);
                match self.scope.field(expr) {
                    Ok((_, field)) if clashes => joined_name(field),
                    _ => name.clone(),
                }
            }
            ExprKind::Field { name, .. } if self.taken.insert(name.clone()) => name.clone(),
            ExprKind::Field { name, .. } => {
                let numbered = name
                    .rsplit_once('_')
                    .and_then(|(stem, number)| Some((stem, number.parse::<u32>().ok()?.into())));
                let (stem, number) = numbered.unwrap_or((name, 0));
                self.numbered(stem, number + 1)
            }
            _ => self.numbered("KSQL_COL", 0),
        }
    }

    fn numbered(&mut self, stem: &str, first: u64) -> String {
        let mut names = (first..).map(|number| format!("{stem}_{number}"));
        names.find(|name| self.taken.insert(name.clone())).unwrap_or_default()
    }
}
