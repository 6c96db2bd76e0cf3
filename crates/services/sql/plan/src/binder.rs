//! Makes calculations of expressions. A calculation that fails writes to the processing log.

use crate::runtime::cut;
use crate::settings::{COMPARES_TIMES, PLANNER_DEFAULTS};
use crate::{Log, Problem, ProblemKind, Scope, Settings};
use headwater_formats::Value;
use headwater_sql_expr::{Bound, EvalError, Functions, bind, bind_condition, weight};
use headwater_sql_formats::Times;
use headwater_sql_syntax::{Expr, ExprKind, SqlError, SqlType};
use std::cell::Cell;
use std::fmt::Display;
use std::sync::Arc;

/// A message shows so much of an expression.
const EXPRESSION_CHARS_MAX: usize = 200;

/// The values that a query calculates for one row. The bounds of single expressions are not enough,
/// because a query can have thousands of them.
pub(crate) const ROW_BYTES_MAX: usize = 128 << 20;

/// Checks the names and types of the expressions of one statement.
pub struct Binder {
    /// The functions that expressions may call.
    pub functions: Arc<Functions>,
    /// The settings that functions may read.
    pub settings: Settings,
    /// The processing log.
    pub log: Log,
    /// The values of the settings that are not set. A stored query has none, so that it keeps its arithmetic.
    pub(crate) defaults: &'static [(&'static str, &'static str)],
    pub(crate) statement_size: Cell<usize>,
}

/// A checked expression.
#[derive(Clone)]
pub struct Calculation {
    bound: Bound,
    ty: SqlType,
    reporter: Reporter,
}

/// Writes the failures of one expression to the processing log.
#[derive(Clone)]
pub(crate) struct Reporter {
    text: Arc<str>,
    log: Log,
}

/// Counts the bytes of the values that a query calculates for one row.
#[derive(Default)]
pub struct RowSize(usize);

struct View<'a>(&'a Scope, &'a Binder);

impl Binder {
    /// A binder for one statement.
    pub fn new(functions: Arc<Functions>, settings: &Settings, log: Log) -> Self {
        let settings = settings.clone();
        Self { functions, settings, log, defaults: &PLANNER_DEFAULTS, statement_size: Cell::new(0) }
    }

    /// Checks an expression over the rows of a scope.
    ///
    /// # Errors
    /// A name or a type is wrong, or the expression is a `NULL` without a type.
    pub fn bind(&self, scope: &Scope, expr: &Expr) -> Result<Calculation, SqlError> {
        let bound = bind(expr, &self.view(scope), &self.functions)?;
        let ty = bound.ty().cloned().ok_or_else(|| {
            expr.error("this NULL has no type: write CAST(NULL AS STRING), for example")
        })?;
        Ok(Calculation { bound, ty, reporter: self.reporter(expr) })
    }

    /// Checks a condition over the rows of a scope.
    ///
    /// # Errors
    /// A name or a type is wrong, or the result is not `BOOLEAN`.
    pub fn condition(&self, scope: &Scope, expr: &Expr) -> Result<Calculation, SqlError> {
        let bound = bind_condition(expr, &self.view(scope), &self.functions)?;
        Ok(Calculation { bound, ty: SqlType::Boolean, reporter: self.reporter(expr) })
    }

    /// The scope as the crate of expressions takes it.
    pub fn view<'a>(&'a self, scope: &'a Scope) -> impl headwater_sql_expr::Scope + 'a {
        View(scope, self)
    }

    /// The parts of the types and constants in all expressions so far.
    pub(crate) fn statement_size(&self) -> usize {
        self.statement_size.get()
    }

    /// It is false only for a stored query of release 0.1.3 or older, until its reset.
    pub(crate) fn compares_times(&self) -> bool {
        self.setting(COMPARES_TIMES).is_some()
    }

    /// The times in the value of an expression, as this statement calculates it.
    pub(crate) fn times_of(&self, scope: &Scope, expr: &Expr) -> Option<Times> {
        scope.times_with(expr, self.compares_times())
    }

    fn setting(&self, name: &str) -> Option<&str> {
        let default = || self.defaults.iter().find(|it| it.0 == name).map(|it| it.1);
        self.settings.get(name).or_else(default)
    }

    pub(crate) fn reporter(&self, expr: &Expr) -> Reporter {
        Reporter { text: cut(expr, EXPRESSION_CHARS_MAX).into(), log: self.log.clone() }
    }
}

impl headwater_sql_expr::Scope for View<'_> {
    fn resolve(&self, expr: &Expr) -> Result<Option<(usize, SqlType)>, SqlError> {
        if !matches!(expr.kind, ExprKind::Column { .. }) {
            return Ok(None);
        }
        self.0.field(expr).map(|(index, field)| Some((index, field.ty.clone())))
    }

    fn setting(&self, name: &str) -> Option<String> {
        self.1.setting(name).map(str::to_owned)
    }

    fn logical_time(&self, expr: &Expr) -> Option<(SqlType, i64)> {
        self.1.times_of(self.0, expr)?.meaning()
    }

    fn statement_size(&self) -> Option<&Cell<usize>> {
        Some(&self.1.statement_size)
    }
}

impl Calculation {
    /// The type of the result.
    pub fn ty(&self) -> &SqlType {
        &self.ty
    }

    /// The result for a row. A failure gives `NULL`.
    pub fn value(&self, row: &[Value]) -> Value {
        let (value, error) = self.bound.eval_or_null(row);
        error.iter().for_each(|error| self.reporter.failed_with(row, error));
        value
    }

    /// The result as one of many for a row. If the row grows too large, the further results are `NULL`.
    pub(crate) fn value_within(&self, row: &[Value], size: &mut RowSize) -> Value {
        if size.is_full() {
            return Value::Null;
        }
        let value = self.value(row);
        if size.add(weight(&value), &self.reporter) { value } else { Value::Null }
    }

    /// As `value_within`, but any problem gives `None` and no line in the log.
    pub(crate) fn try_value(&self, row: &[Value], size: &mut RowSize) -> Option<Value> {
        let (value, None) = self.bound.eval_or_null(row) else { return None };
        size.0 = size.0.saturating_add(weight(&value));
        (!size.is_full()).then_some(value)
    }

    /// As `test`, without a line in the log.
    pub(crate) fn try_test(&self, row: &[Value]) -> Option<bool> {
        let (value, None) = self.bound.eval_or_null(row) else { return None };
        Some(value == Value::Boolean(true))
    }

    /// The index in the row, if the expression is only a column.
    pub(crate) fn as_column(&self) -> Option<usize> {
        self.bound.as_column()
    }

    /// Whether the result for a row is true. `NULL` and a failure are not.
    pub fn holds(&self, row: &[Value]) -> bool {
        self.test(row) == Some(true)
    }

    /// As `holds`, but a failure gives `None`.
    pub(crate) fn test(&self, row: &[Value]) -> Option<bool> {
        let (value, error) = self.bound.eval_or_null(row);
        match error {
            Some(error) if value.is_null() => return self.reporter.failed_with(row, &error),
            Some(error) if error.warning().is_some() => self.reporter.failed_with(row, &error),
            _ => {}
        }
        Some(value == Value::Boolean(true))
    }
}

impl RowSize {
    pub(crate) fn is_full(&self) -> bool {
        self.0 > ROW_BYTES_MAX
    }

    /// Gives false, and writes to the log, if the bytes do not fit.
    pub(crate) fn add(&mut self, bytes: usize, reporter: &Reporter) -> bool {
        self.0 = self.0.saturating_add(bytes);
        !self.is_full() || reporter.failed(&format_args!("the row exceeds {ROW_BYTES_MAX} bytes"))
    }
}

impl Reporter {
    /// Logs the failure, and gives the result that stands in.
    pub fn failed<T: Default>(&self, error: &dyn Display) -> T {
        self.failed_with(&[], &EvalError::new(error.to_string()))
    }

    /// As [`failed`](Self::failed), with the row that the expression read and with the error's warning.
    #[cold]
    pub fn failed_with<T: Default>(&self, row: &[Value], error: &EvalError) -> T {
        let message = format_args!("{} failed: {error}", self.text);
        let problem = Problem::new(ProblemKind::Calculate, message, None);
        let problem = problem.with_cause(error).with_row(row);
        (self.log)(match error.warning() {
            Some(warning) => problem.with_warning(format_args!("{}: {warning}", self.text)),
            None => problem,
        });
        T::default()
    }
}
