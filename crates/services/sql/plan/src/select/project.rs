//! The last step of a `SELECT`: it tells key columns from value columns, and calculates the values.

use super::column_names;
use crate::data::{Row, Rows, decode, encode_key};
use crate::relation::{Context, Relation, Stored};
use crate::settings::OPTIONAL_KEYS;
use crate::{Calculation, FieldKind, Item, RowSize};
use headwater_formats::Value;
use headwater_sql_expr::constant_as;
use headwater_sql_syntax::{self as ast, Column, ExprKind, Literal, SourceKind, SqlError, SqlType};
use std::collections::BTreeSet;
use std::sync::Arc;

/// The store for the rows of a table that no aggregation holds.
const ROWS_STORE: &str = "rows";

/// A `SELECT` before its projection.
pub(crate) struct Selected {
    pub relation: Relation,
    /// They refer to the relation's scope.
    pub items: Vec<Item>,
    /// `WHERE` may have made tombstones for rows that were never in the result.
    pub is_filtered: bool,
}

/// The result of a `SELECT`.
pub(crate) struct Projection {
    pub rows: Rows,
    /// One for each value of a row.
    pub columns: Vec<Column>,
    /// The store with the rows of a persistent table.
    pub store: Option<Stored>,
    pub outputs: Arc<Outputs>,
    /// The names of the columns that the calculated outputs read.
    pub calculated_from: BTreeSet<String>,
}

impl Selected {
    /// Removes the items that stand for the key, and gives them as columns.
    pub fn take_keys(
        &mut self,
        cx: &Context<'_>,
        query: &ast::Query,
    ) -> Result<Vec<Column>, SqlError> {
        let Relation { scope, keys, kind, .. } = &self.relation;
        let mut shown = Vec::from_iter(self.items.iter().map(|it| scope.find_if_column(&it.expr)));
        let (mut columns, mut missing) = (Vec::new(), None);
        for (number, fields) in keys.iter().enumerate() {
            let found = fields.iter().find_map(|index| {
                Some((shown.iter().position(|it| *it == Some(*index))?, scope.fields.get(*index)?))
            });
            let Some((place, field)) = found else {
                missing = missing.or(Some(number));
                continue;
            };
            let (index, item) = (shown.remove(place), self.items.remove(place));
            if let Some((_, again)) = shown.iter().zip(&self.items).find(|(it, _)| **it == index) {
                return Err(again.expr.error(format!(
                    "the column {} repeats a column of the key: copy it with AS_VALUE",
                    again.name
                )));
            }
            columns.push(Column::key(item.name, field.ty.clone()));
        }
        let may_lack_key = columns.is_empty()
            && *kind == SourceKind::Stream
            && cx.settings.flag(OPTIONAL_KEYS)? == Some(true);
        match missing {
            Some(number) if !may_lack_key => Err(self.missing_key(query, number)),
            _ => Ok(columns),
        }
    }

    fn missing_key(&self, query: &ast::Query, number: usize) -> SqlError {
        let written = query.group_by.get(number).or(query.partition_by.get(number));
        let Relation { scope, keys, .. } = &self.relation;
        let fields = keys.get(number).into_iter().flatten().filter_map(|it| scope.fields.get(*it));
        let choices = match written {
            Some(expr) => expr.to_string(),
            None => Vec::from_iter(fields.map(|field| field.expr().to_string())).join(" or "),
        };
        query.from.name.error(format!("the result needs its key: add {choices} after SELECT"))
    }

    /// Gives `NULL` and plain numbers the types of the columns that they go to.
    pub fn fit_constants(&mut self, cx: &Context<'_>, targets: &[Column]) {
        for (Item { expr, .. }, Column { ty, .. }) in self.items.iter_mut().zip(targets) {
            let fits = match &expr.kind {
                ExprKind::Literal(Literal::Null) => true,
                ExprKind::Literal(
                    Literal::Integer(_) | Literal::BigInt(_) | Literal::Decimal(_),
                ) => {
                    matches!(ty, SqlType::Decimal { .. })
                        && constant_as(expr, ty, &cx.binder.functions).is_ok()
                }
                _ => false,
            };
            if fits {
                expr.kind = ExprKind::Cast { value: Box::new(expr.clone()), ty: ty.clone() };
            }
        }
    }

    /// For each item, its place among the key's values, the window's start and the window's end.
    pub fn places_in_key(&self) -> Vec<Option<usize>> {
        let Relation { scope, keys, window, .. } = &self.relation;
        let is_bound =
            |it: &usize| scope.fields.get(*it).is_some_and(|it| it.kind == FieldKind::Bound);
        let bounds = Vec::from_iter((0..scope.fields.len()).filter(is_bound));
        let place = |item: &Item| {
            let field = scope.find_if_column(&item.expr)?;
            keys.iter().position(|fields| fields.contains(&field)).or_else(|| {
                window.and(bounds.iter().position(|it| *it == field)).map(|it| keys.len() + it % 2)
            })
        };
        self.items.iter().map(place).collect()
    }

    /// Calculates the items.
    pub fn project(&self, cx: &Context<'_>) -> Result<Projection, SqlError> {
        let relation = &self.relation;
        let calculations = self.items.iter().map(|it| cx.binder.bind(&relation.scope, &it.expr));
        let calculations: Vec<Calculation> = calculations.collect::<Result<_, _>>()?;
        let columns = self.items.iter().zip(&calculations);
        let columns =
            columns.map(|(item, it)| Column::value(&item.name, it.ty().clone())).collect();
        let outputs = Arc::new(Outputs::new(calculations));
        let calculated = self.items.iter().zip(&outputs.0);
        let calculated = calculated.filter(|(_, output)| matches!(output, Output::Calculated(_)));
        let calculated_from = column_names(calculated.map(|(item, _)| &item.expr));
        let calculated_from = calculated_from.into_iter().cloned().collect();
        let shared = Arc::clone(&outputs);
        let project = move |row: Option<Row>| row.map(|row| shared.of(row));
        let mut rows = relation.rows.map_values(project.clone());
        let mut store = None;
        if let Some(groups) = &relation.store {
            let read = groups.row.clone();
            store = Some(Stored {
                row: Arc::new(move |key, window, value| read(key, window, value).map(&project)),
                ..groups.clone()
            });
        } else if relation.kind == SourceKind::Table && (cx.is_persistent || self.is_filtered) {
            (rows, store) = (self.materialize(cx, &rows)?, Some(rows_store()));
        }
        Ok(Projection { rows, columns, store, outputs, calculated_from })
    }

    fn materialize(&self, cx: &Context<'_>, rows: &Rows) -> Result<Rows, SqlError> {
        let mut table = cx.gather(rows)?.to_table(cx.store(ROWS_STORE));
        if self.is_filtered {
            // A filter drops each tombstone whose key had no row.
            table = table.filter(|_, _| true);
        }
        Ok(table.to_stream().map_values(Option::flatten))
    }
}

/// The values of a result. The first item that is only a column takes its value out of the row,
/// which costs less than a copy.
pub(crate) struct Outputs(pub Vec<Output>);

pub(crate) enum Output {
    Moved(usize),
    Calculated(Calculation),
}

impl Outputs {
    fn new(calculations: Vec<Calculation>) -> Self {
        let mut moved = BTreeSet::new();
        let output = |it: Calculation| match it.as_column() {
            Some(field) if moved.insert(field) => Output::Moved(field),
            _ => Output::Calculated(it),
        };
        Self(calculations.into_iter().map(output).collect())
    }

    fn of(&self, Row(mut row): Row) -> Row {
        let size = &mut RowSize::default();
        let mut values = Vec::from_iter(self.0.iter().map(|output| match output {
            Output::Calculated(calculation) => calculation.value_within(&row, size),
            Output::Moved(_) => Value::Null,
        }));
        for (output, value) in self.0.iter().zip(&mut values) {
            if let Output::Moved(field) = output
                && let Some(field) = row.get_mut(*field)
            {
                std::mem::swap(value, field);
            }
        }
        Row(values)
    }
}

fn rows_store() -> Stored {
    Stored {
        name: ROWS_STORE.to_owned(),
        // The producer of the source's topic chose the partition, by a rule of its own.
        is_routed: false,
        key: Arc::new(encode_key),
        row: Arc::new(|_, _, value| {
            decode(value).map(|row| Some(Row(row))).map_err(|error| error.to_string())
        }),
    }
}
