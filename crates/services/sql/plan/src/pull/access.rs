//! Finds the keys that a `WHERE` clause allows, so that a pull query reads only those.
//!
//! The search may allow too much, because the scan applies the whole clause afterwards. It must
//! never leave out a key that can match.

use crate::pull::Row;
use crate::{Binder, GeneratedKey, Scope, Source};
use headwater_formats::Value;
use headwater_sql_expr::{compare, compare_rows, keys_as};
use headwater_sql_formats::Part;
use headwater_sql_syntax::{Column, CompareOp, Expr, ExprKind, Literal, Name, SqlError, SqlType};
use std::cell::Cell;

/// The search of one clause combines at most so many pairs of keys, because each `AND` can
/// multiply them. Beyond that, the query reads more rows.
const PAIRS_MAX: usize = 100_000;

const TABLE_SCAN: &str = "ksql.query.pull.table.scan.enabled";
const RANGE_SCAN: &str = "ksql.query.pull.range.scan.enabled";

/// The rows that the caller must read for a pull query.
#[derive(Clone, Debug, PartialEq)]
pub enum Access {
    /// These keys of a table. Each occurs once, and has a value for each key column.
    Keys(Vec<Row>),
    /// All rows of a table.
    Table,
    /// A stream's topic, from its start to its end at the time of the query.
    Stream,
}

/// A key in which some columns are open. If all are open, the pattern is alone in its list.
type Pattern = Vec<Option<Value>>;

/// Chooses how to read a table, or refuses a scan that a setting forbids.
pub(crate) fn of_table(
    table: &Source,
    name: &Name,
    filter: Option<&Expr>,
    binder: &Binder,
) -> Result<Access, SqlError> {
    let scope = &Scope::of(table, "");
    let search =
        Search { keys: &table.part(Part::Key), scope, binder, pairs_left: Cell::new(PAIRS_MAX) };
    if let Some(keys) = search.whole_keys(filter)? {
        return Ok(Access::Keys(keys));
    }
    if let Some(unique) = table.generated_key.as_ref().and_then(|key| key.unique.as_ref()) {
        let keys =
            unique.iter().filter_map(|name| table.columns.iter().find(|it| it.name == *name));
        let keys = &Vec::from_iter(keys.cloned());
        let search = Search { keys, scope, binder, pairs_left: Cell::new(PAIRS_MAX) };
        let found =
            if keys.is_empty() { Ok(Some(vec![Row::new()])) } else { search.whole_keys(filter) };
        // A list with NULL is no mistake here, and the scan handles it.
        if let Ok(Some(keys)) = found {
            return Ok(Access::Keys(keys.iter().map(|key| vec![GeneratedKey::of(key)]).collect()));
        }
    }
    let is_on = |setting| binder.settings.flag(setting).map(|flag| flag.unwrap_or(true));
    if is_on(TABLE_SCAN)? || is_on(RANGE_SCAN)? && filter.is_some_and(|it| search.is_range(it)) {
        return Ok(Access::Table);
    }
    let keys: Vec<&str> = search.keys.iter().map(|key| key.name.as_str()).collect();
    Err(name.error(format!(
        "this query must read all of {name}, and {TABLE_SCAN} is false. \
         Compare each key column ({}) with a constant, by = or IN.",
        keys.join(", ")
    )))
}

struct Search<'a> {
    keys: &'a [Column],
    scope: &'a Scope,
    binder: &'a Binder,
    pairs_left: Cell<usize>,
}

impl Search<'_> {
    /// The keys that can match, if the filter gives each of their columns.
    fn whole_keys(&self, filter: Option<&Expr>) -> Result<Option<Vec<Row>>, SqlError> {
        let patterns = filter.map_or_else(|| Ok(self.any()), |filter| self.patterns(filter))?;
        let keys = patterns.into_iter().map(|pattern| pattern.into_iter().collect());
        let mut keys = keys.collect::<Option<Vec<Row>>>().filter(|_| !self.keys.is_empty());
        if let Some(keys) = &mut keys {
            keys.sort_by(|a, b| compare_rows(a, b));
            keys.dedup_by(|a, b| compare_rows(a, b).is_eq());
        }
        Ok(keys)
    }

    /// Each row for which `condition` holds has a key that fits one of the patterns.
    fn patterns(&self, condition: &Expr) -> Result<Vec<Pattern>, SqlError> {
        match &condition.kind {
            ExprKind::And(terms) => terms
                .iter()
                .try_fold(self.any(), |so_far, term| Ok(self.both(so_far, self.patterns(term)?))),
            ExprKind::Or(terms) => {
                let mut all = Vec::new();
                for term in terms {
                    let patterns = self.patterns(term)?;
                    if is_open(&patterns) {
                        return Ok(patterns);
                    }
                    all.extend(patterns);
                }
                Ok(all)
            }
            ExprKind::Compare { op: CompareOp::Equal, left, right } => {
                let (column, value) = if is_constant(left) { (right, left) } else { (left, right) };
                let value = std::slice::from_ref(&**value);
                Ok(self.one_of(column, value).unwrap_or_else(|_| self.any()))
            }
            ExprKind::In { value, list } => self.one_of(value, list),
            _ => Ok(self.any()),
        }
    }

    /// The patterns of `a AND b`. If there are too many pairs, the shorter list stands for them.
    fn both(&self, a: Vec<Pattern>, b: Vec<Pattern>) -> Vec<Pattern> {
        if is_open(&b) {
            return a;
        }
        if is_open(&a) {
            return b;
        }
        let Some(left) = self.pairs_left.get().checked_sub(a.len().saturating_mul(b.len())) else {
            return if a.len() < b.len() { a } else { b };
        };
        self.pairs_left.set(left);
        let join = |a: &Pattern, b: &Pattern| -> Option<Pattern> {
            let column = |pair: (&Option<Value>, &Option<Value>)| match pair {
                (Some(a), Some(b)) if compare(a, b).is_ne() => None,
                (a, b) => Some(a.clone().or_else(|| b.clone())),
            };
            a.iter().zip(b).map(column).collect()
        };
        a.iter().flat_map(|a| b.iter().filter_map(move |b| join(a, b))).collect()
    }

    fn one_of(&self, column: &Expr, values: &[Expr]) -> Result<Vec<Pattern>, SqlError> {
        let Some((index, key)) = self.key(column).filter(|_| values.iter().all(is_constant)) else {
            return Ok(self.any());
        };
        let mut patterns = Vec::new();
        for value in values {
            if value.kind == ExprKind::Literal(Literal::Null) {
                return Err(value.error(format!("the key column {} cannot equal NULL", key.name)));
            }
            let logical = self.scope.logical_time(&Expr::column(None, &key.name));
            for value in keys_as(value, &key.ty, logical, &self.binder.functions)? {
                let columns = 0..self.keys.len();
                patterns.push(columns.map(|at| (at == index).then(|| value.clone())).collect());
            }
        }
        Ok(patterns)
    }

    /// Whether `condition` puts exactly one bound on a key that is one text.
    fn is_range(&self, condition: &Expr) -> bool {
        let is_bound = |term: &Expr| match &term.kind {
            ExprKind::Compare { op, left, right } => {
                use CompareOp::{Greater, GreaterOrEqual, Less, LessOrEqual};
                let (column, value) = if is_constant(left) { (right, left) } else { (left, right) };
                matches!(op, Less | LessOrEqual | Greater | GreaterOrEqual)
                    && self.key(column).is_some()
                    && is_constant(value)
            }
            _ => false,
        };
        let terms = match &condition.kind {
            ExprKind::And(terms) => terms.as_slice(),
            _ => std::slice::from_ref(condition),
        };
        matches!(self.keys, [Column { ty: SqlType::String, .. }])
            && terms.iter().filter(|term| is_bound(term)).count() == 1
    }

    fn key(&self, expr: &Expr) -> Option<(usize, &Column)> {
        let ExprKind::Column { name, .. } = &expr.kind else { return None };
        self.keys.iter().enumerate().find(|(_, key)| key.name == *name)
    }

    fn any(&self) -> Vec<Pattern> {
        vec![vec![None; self.keys.len()]]
    }
}

fn is_open(patterns: &[Pattern]) -> bool {
    matches!(patterns, [only] if only.iter().all(Option::is_none))
}

fn is_constant(expr: &Expr) -> bool {
    !expr.walk().any(|node| matches!(node.kind, ExprKind::Column { .. }))
}
