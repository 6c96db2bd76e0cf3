//! Reads GROUP BY, HAVING and the items of a query with aggregates.
//!
//! Outside an aggregate, an expression may use only constants, the expressions of GROUP BY, and in
//! SELECT the bounds of the window. Each of these becomes a reference to a field of the result.

use super::check_key_type;
use super::keys::Grouping;
use super::state::{Aggregates, Call};
use crate::relation::{Context, Relation};
use crate::scope::{BOUNDS, ROWTIME};
use crate::settings::EXACT_SUMS;
use crate::{Binder, Calculation, Field, FieldKind, Item, Scope};
use headwater_sql_expr::{FunctionKind, bind_aggregate};
use headwater_sql_formats::Times;
use headwater_sql_syntax::{
    Expr, ExprKind, Literal, Query, SourceKind, SqlError, SqlType, WindowKind,
};
use std::cell::Cell;

/// Planning compares each expression with all keys and aggregates, and a state holds them all.
pub(crate) const FIELDS_MAX: usize = 1_000;

/// The key column that a persistent query without GROUP BY adds to its table.
const CONSTANT_KEY: &str = "ROWKEY";

/// The calculations of a query with aggregates.
pub(super) struct Columns {
    pub grouping: Grouping,
    pub aggregates: Aggregates,
    pub having: Option<Calculation>,
    /// The fields of the result.
    pub scope: Scope,
}

impl Columns {
    pub fn read(
        cx: &Context<'_>,
        input: &Relation,
        query: &Query,
        items: &mut Vec<Item>,
    ) -> Result<Self, SqlError> {
        let reader = Reader { cx, query, input: &input.scope };
        let having = query.having.as_ref().map(|having| reader.resolve(having)).transpose()?;
        let having = having.map(|having| reader.with_default_arguments(&having)).transpose()?;
        for item in items.iter_mut() {
            item.expr = reader.with_default_arguments(&item.expr)?;
        }
        let calls = reader.calls(items.iter().map(|item| &item.expr).chain(&having))?;
        let exprs = reader.keys(&calls)?;

        let (mut keys, mut result) = (Vec::new(), Fields::default());
        let constant_key = exprs.is_empty().then(|| result.scope.add_hidden(SqlType::Integer));
        for expr in &exprs {
            let key = cx.binder.bind(&input.scope, expr)?;
            check_key_type(expr, key.ty())?;
            result.add(expr, key.ty(), cx.binder.times_of(&input.scope, expr));
            keys.push((key, expr.to_string()));
        }
        if constant_key.is_some() {
            let one = Expr::new(ExprKind::Literal(Literal::Integer(1)));
            keys.push((cx.binder.bind(&input.scope, &one)?, one.to_string()));
        }
        let arguments = Arguments::of(&calls, &input.scope, &cx.binder)?;
        let (is_standard, is_table) =
            (cx.has_standard_aggregates()?, input.kind == SourceKind::Table);
        let deletes_empty_groups = is_standard && is_table && constant_key.is_none();
        let mut aggregates = Aggregates {
            calls: Vec::new(),
            deletes_empty_groups,
            arguments_count: arguments.fields.len(),
        };
        for call in &calls {
            let mut bound = bind_aggregate(call, &arguments, &cx.binder.functions)?;
            if is_standard {
                bound = bound.standard();
            }
            // Sessions merge, so each keeps its distinct values in its own state.
            if !query.window.is_some_and(|it| matches!(it.kind, WindowKind::Session { .. })) {
                bound = bound.with_multiset(input.kind);
            }
            if bound.is_inexact() {
                cx.sums_doubles.set(true);
                if !cx.is_persistent || cx.settings.get(EXACT_SUMS).is_some() {
                    bound = bound.exact();
                }
            }
            if is_table && !bound.can_undo() {
                return Err(call.error(format!(
                    "{call} needs a stream, because it cannot take back a table's row that changes"
                )));
            }
            result.add(call, bound.ty(), cx.binder.times_of(&input.scope, call));
            aggregates.calls.push(Call::new(bound, cx.binder.reporter(call)));
        }
        if query.window.is_some() {
            result.add_bounds();
        }

        for item in items.iter_mut() {
            item.expr = result.refer(&item.expr)?;
        }
        if let Some(expr) = constant_key.filter(|_| cx.is_persistent) {
            let mut name = CONSTANT_KEY.to_owned();
            while items.iter().any(|item| item.name == name) {
                name.push('_');
            }
            items.push(Item { expr, name });
        }
        let having =
            having.map(|it| cx.binder.condition(&result.scope, &result.refer(&it)?)).transpose()?;
        let holds = |(expr, fields): (&Expr, &Vec<usize>)| {
            fields
                .iter()
                .filter_map(|field| input.scope.fields.get(*field))
                .any(|it| it.expr() == *expr)
        };
        let is_input_key = !exprs.is_empty()
            && exprs.len() == input.keys.len()
            && exprs.iter().zip(&input.keys).all(holds);
        let grouping = Grouping::new(cx, keys, is_input_key, arguments.fields)?;
        Ok(Self { grouping, aggregates, having, scope: result.scope })
    }
}

/// Finds the keys and the aggregates, and refuses them in the wrong places.
struct Reader<'a> {
    cx: &'a Context<'a>,
    query: &'a Query,
    input: &'a Scope,
}

impl Reader<'_> {
    fn is_aggregate(&self, expr: &Expr) -> bool {
        let ExprKind::Call { name, .. } = &expr.kind else { return false };
        self.cx.binder.functions.kind(name) == Some(FunctionKind::Aggregate)
    }

    /// As in ksqlDB, `MAX(*)` and `MAX()` mean `MAX(ROWTIME)`. `COUNT` needs no argument.
    fn with_default_arguments(&self, expr: &Expr) -> Result<Expr, SqlError> {
        expr.rewrite(&mut |node| match &node.kind {
            ExprKind::Call { name, args }
                if args.is_empty()
                    && !name.eq_ignore_ascii_case("COUNT")
                    && self.is_aggregate(node) =>
            {
                let position = node.position;
                let time = self.input.resolve(&Expr { position, ..Expr::column(None, ROWTIME) })?;
                Ok(Some(Expr {
                    position,
                    kind: ExprKind::Call { name: name.clone(), args: vec![time] },
                }))
            }
            _ => Ok(None),
        })
    }

    /// The windows come after the groups, so only the finished result has their bounds.
    fn refuse_bounds(&self, expr: &Expr) -> Result<(), SqlError> {
        match expr.walk().find(|part| self.query.window.is_some() && bound_of(part).is_some()) {
            Some(bound) => Err(bound.error(format!(
                "with a WINDOW, {bound} is known only in SELECT, and there outside of aggregates"
            ))),
            None => Ok(()),
        }
    }

    fn resolve(&self, expr: &Expr) -> Result<Expr, SqlError> {
        self.refuse_bounds(expr)?;
        self.input.resolve(expr)
    }

    /// The distinct calls of aggregates, in the order of the text.
    fn calls<'e>(&self, exprs: impl Iterator<Item = &'e Expr>) -> Result<Vec<Expr>, SqlError> {
        let mut calls = Vec::new();
        for part in exprs.flat_map(Expr::walk) {
            if let ExprKind::Call { name, .. } = &part.kind
                && self.cx.binder.functions.kind(name).is_none()
            {
                let known = self.cx.binder.functions.iter().map(|function| function.name());
                return Err(part
                    .error(format!("there is no function {name}"))
                    .suggest(name, known));
            }
            if !self.is_aggregate(part) || calls.contains(part) {
                continue;
            }
            if let Some(inner) = part.walk().skip(1).find(|inner| self.is_aggregate(inner)) {
                return Err(
                    inner.error(format!("the aggregate {inner} cannot stand inside another"))
                );
            }
            if calls.len() == FIELDS_MAX {
                return Err(part.error(format!("a query can have at most {FIELDS_MAX} aggregates")));
            }
            self.refuse_bounds(part)?;
            calls.push(part.clone());
        }
        Ok(calls)
    }

    /// The expressions of GROUP BY.
    fn keys(&self, calls: &[Expr]) -> Result<Vec<Expr>, SqlError> {
        let Query { group_by, from, .. } = self.query;
        if calls.is_empty() {
            return Err(match group_by.first() {
                None => from.name.error("WINDOW and HAVING need an aggregate such as COUNT(*)"),
                Some(key) => {
                    key.error("GROUP BY needs an aggregate such as COUNT(*) in SELECT or HAVING")
                }
            });
        }
        let mut keys = Vec::new();
        for key in self.input.group_keys(self.query) {
            let key = self.resolve(key)?;
            if let Some(call) = key.walk().find(|part| self.is_aggregate(part)) {
                return Err(call.error(format!("GROUP BY cannot use the aggregate {call}")));
            }
            if keys.contains(&key) {
                return Err(key.error(format!("GROUP BY has {key} twice")));
            }
            if keys.len() == FIELDS_MAX {
                return Err(
                    key.error(format!("GROUP BY can have at most {FIELDS_MAX} expressions"))
                );
            }
            keys.push(key);
        }
        Ok(keys)
    }
}

fn bound_of(expr: &Expr) -> Option<&'static str> {
    let ExprKind::Column { name, .. } = &expr.kind else { return None };
    BOUNDS.into_iter().find(|bound| bound == name)
}

/// The fields of the result.
#[derive(Default)]
struct Fields {
    scope: Scope,
    /// Each key and aggregate, with the reference to its field.
    known: Vec<(Expr, Expr)>,
    has_bounds: bool,
}

impl Fields {
    /// The field has the expression's text as its name, so that an error can quote it.
    fn add(&mut self, expr: &Expr, ty: &SqlType, times: Option<Times>) {
        let field = Field {
            source: None,
            name: expr.to_string(),
            ty: ty.clone(),
            kind: FieldKind::Hidden,
            times,
        };
        self.known.push((expr.clone(), field.expr()));
        self.scope.fields.push(field);
    }

    fn add_bounds(&mut self) {
        self.has_bounds = true;
        self.scope.fields.extend(BOUNDS.map(|name| Field {
            source: None,
            name: name.to_owned(),
            ty: SqlType::BigInt,
            kind: FieldKind::Bound,
            times: None,
        }));
    }

    /// Rewrites an expression of the input's columns to one of the result's fields.
    fn refer(&self, whole: &Expr) -> Result<Expr, SqlError> {
        whole.rewrite(&mut |part| {
            // A constant inside an expression stays one, because some functions take no other argument.
            if matches!(part.kind, ExprKind::Literal(_)) && part != whole {
                return Ok(None);
            }
            let known = self.known.iter().find(|(expr, _)| expr == part).map(|(_, field)| field.clone());
            let bound = bound_of(part).filter(|_| self.has_bounds).map(|name| Expr::column(None, name));
            match known.or(bound) {
                Some(field) => Ok(Some(Expr { position: part.position, ..field })),
                None if matches!(part.kind, ExprKind::Column { .. }) => Err(part.error(format!(
                    "{part} can differ within a group; add it to GROUP BY, or use an aggregate of it"
                ))),
                None => Ok(None),
            }
        })
    }
}

/// The narrow row that the aggregates read.
struct Arguments<'a> {
    /// The place of each value in the input's row.
    fields: Vec<usize>,
    input: &'a Scope,
    binder: &'a Binder,
}

impl<'a> Arguments<'a> {
    fn of(calls: &[Expr], input: &'a Scope, binder: &'a Binder) -> Result<Self, SqlError> {
        let mut fields = Vec::new();
        for part in calls.iter().flat_map(Expr::walk) {
            if let ExprKind::Column { .. } = part.kind {
                fields.push(input.find(part)?);
            }
        }
        fields.sort_unstable();
        fields.dedup();
        Ok(Self { fields, input, binder })
    }
}

impl headwater_sql_expr::Scope for Arguments<'_> {
    fn resolve(&self, expr: &Expr) -> Result<Option<(usize, SqlType)>, SqlError> {
        let ExprKind::Column { .. } = expr.kind else { return Ok(None) };
        let field = self.input.find(expr)?;
        let ty = self.input.fields.get(field).map(|field| field.ty.clone());
        Ok(self.fields.binary_search(&field).ok().zip(ty))
    }

    fn setting(&self, name: &str) -> Option<String> {
        self.binder.settings.get(name).map(str::to_owned)
    }

    fn logical_time(&self, expr: &Expr) -> Option<(SqlType, i64)> {
        self.binder.times_of(self.input, expr)?.meaning()
    }

    fn statement_size(&self) -> Option<&Cell<usize>> {
        Some(&self.binder.statement_size)
    }
}
