//! The names that the expressions of a `SELECT` may use, and their columns.

use super::{Output, OutputKind, Planner, cast};
use crate::view::graph::ColumnId;
use headwater_sql_expr::FunctionKind;
use headwater_sql_syntax::{ArithmeticOp, Expr, ExprKind, Identifier, SqlError, SqlType};

/// A view computes a row again when it leaves, so it cannot read a clock.
const CLOCKS: [&str; 5] =
    ["CURRENT_DATE", "CURRENT_TIME", "CURRENT_TIMESTAMP", "LOCALTIMESTAMP", "NOW"];

/// A longer chain of `||` is split in halves, so that it stays flat.
const CHAIN_MAX: usize = 8;

/// The columns of a `FROM` clause.
#[derive(Clone, Copy)]
pub(super) struct Names<'a> {
    pub entries: &'a [Entry],
    /// Those of the enclosing query.
    pub outer: Option<&'a Names<'a>>,
}

#[derive(Clone)]
pub(super) struct Entry {
    /// The alias or the name of its table.
    pub table: Option<String>,
    pub column: Output,
    /// `USING` has merged it, so only its table's name finds it.
    pub is_merged: bool,
}

impl Entry {
    pub fn is_shown(&self) -> bool {
        !self.is_merged && self.column.kind != OutputKind::Hidden
    }
}

impl<'a> Names<'a> {
    /// The entry of a column in this `FROM` clause, if it has one.
    pub fn find_here(self, column: &Expr) -> Result<Option<&'a Entry>, SqlError> {
        let ExprKind::Column { source, name } = &column.kind else { return Ok(None) };
        let is_meant = |it: &&Entry| {
            it.column.name == *name
                && if source.is_some() { it.table == *source } else { !it.is_merged }
        };
        let mut found = Vec::from_iter(self.entries.iter().filter(is_meant));
        // A column hides the generated key of another table.
        if found.iter().any(|it| it.is_shown()) {
            found.retain(|it| it.is_shown());
        }
        let [first, second, ..] = found[..] else { return Ok(found.pop()) };
        let [first, second] = [first, second].map(|it| Expr::column(it.table.as_deref(), name));
        Err(column.error(match first == second {
            true => format!("the column {column} is ambiguous: rename one with AS"),
            false => format!("the column {column} is ambiguous: write {first} or {second}"),
        }))
    }

    pub fn has_table(self, table: &str) -> bool {
        self.entries.iter().any(|it| it.table.as_deref() == Some(table))
    }

    fn find(self, column: &Expr, table: Option<&str>, name: &str) -> Result<ColumnId, SqlError> {
        let levels = || std::iter::successors(Some(self), |it| it.outer.copied());
        for level in levels() {
            if let Some(entry) = level.find_here(column)? {
                return Ok(entry.column.id.clone());
            }
            if table.is_some_and(|table| level.has_table(table)) {
                break;
            }
        }
        if let Some(table) = table.filter(|table| !levels().any(|it| it.has_table(table))) {
            return Err(self.unknown_table(table).or_at(column.position));
        }
        if CLOCKS.contains(&name) {
            return Err(volatile(column, name));
        }
        let known =
            self.entries.iter().filter(|it| table.is_none() || it.table.as_deref() == table);
        let known = known.map(|it| Identifier(&it.column.name).to_string());
        Err(column.error(format!("there is no column {column}")).suggest(name, known))
    }

    pub fn unknown_table(self, table: &str) -> SqlError {
        SqlError::new(format!("the query reads no stream or table named {}", Identifier(table)))
            .suggest(table, self.entries.iter().filter_map(|it| it.table.as_deref()))
    }
}

impl Planner<'_> {
    /// Replaces the names of columns with their ids. Subqueries stay as they are.
    pub(super) fn resolve(&self, expr: &Expr, names: Names<'_>) -> Result<Expr, SqlError> {
        expr.rewrite(&mut |part| match &part.kind {
            ExprKind::Column { source, name } => {
                let id = names.find(part, source.as_deref(), name)?;
                Ok(Some(Expr { position: part.position, ..id.expr() }))
            }
            ExprKind::Call { name, .. } => {
                self.check_function(part, name)?;
                part.concat_operands().map(|operands| self.concat(operands, names)).transpose()
            }
            _ => Ok(None),
        })
    }

    fn check_function(&self, call: &Expr, name: &str) -> Result<(), SqlError> {
        let functions = &self.binder.functions;
        match functions.kind(name) {
            Some(FunctionKind::Table) => {
                Err(call.error(format!("the table function {name} is not supported in a view")))
            }
            Some(_) if functions.is_volatile(call) => Err(volatile(call, name)),
            Some(_) => Ok(()),
            None if CLOCKS.contains(&name) => Err(volatile(call, name)),
            None if ["ANY", "ALL", "SOME"].contains(&name) => Err(call
                .error(format!("{name} of an array is not supported: use ARRAY_CONTAINS or IN"))),
            None if ["ROLLUP", "CUBE", "GROUPING"].contains(&name) => Err(call
                .error(format!("{name} is not supported: combine the groupings with UNION ALL"))),
            None => Err(call
                .error(format!("there is no function {name}"))
                .suggest(name, functions.iter().map(|function| function.name()))),
        }
    }

    /// In standard SQL `||` gives NULL for a NULL, as `+` does and `CONCAT` does not.
    fn concat(&self, operands: &[Expr], names: Names<'_>) -> Result<Expr, SqlError> {
        if let [only] = operands {
            let value = self.resolve(only, names)?;
            return match self.type_of(&value) {
                Ok((
                    ty @ (SqlType::Bytes
                    | SqlType::Array(_)
                    | SqlType::Map(..)
                    | SqlType::Struct(_)),
                    _,
                )) => Err(only.error(format!(
                    "|| of {ty} is not supported in a view: use CONCAT or ARRAY_CONCAT"
                ))),
                Ok((SqlType::String, _)) => Ok(value),
                _ => Ok(cast(&value, &SqlType::String)),
            };
        }
        let count = operands.len();
        let (left, right) =
            operands.split_at(if count > CHAIN_MAX { count / 2 } else { count - 1 });
        let (left, right) = (self.concat(left, names)?, self.concat(right, names)?);
        let (op, position) = (ArithmeticOp::Add, right.position);
        Ok(Expr {
            kind: ExprKind::Arithmetic { op, left: left.into(), right: right.into() },
            position,
        })
    }
}

fn volatile(expr: &Expr, name: &str) -> SqlError {
    expr.error(format!(
        "{name} is not supported in a view, because its value changes although no row does: \
         use it when you select from the view"
    ))
}
