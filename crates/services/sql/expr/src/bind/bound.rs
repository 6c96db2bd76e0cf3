//! An expression that is ready for rows.

use std::borrow::Cow;

use headwater_formats::Value;
use headwater_sql_syntax::{SqlError, SqlType};

use crate::EvalError;
use crate::bounds::{FOLD_WORK_MAX, WORK_MAX};
use crate::eval::{Node, Run, truth};

/// An expression whose names and types are checked. [`bind`](crate::bind()) makes one.
#[derive(Clone, Debug)]
pub struct Bound {
    pub(super) node: Node,
    pub(super) ty: Option<SqlType>,
}

impl Bound {
    pub(super) fn new(node: Node, ty: SqlType) -> Self {
        Self { node, ty: Some(ty) }
    }

    /// The value at an index of the row. An index beyond the row reads as NULL.
    pub fn column(index: usize, ty: SqlType) -> Self {
        Self::new(Node::Column(index), ty)
    }

    /// The type of the values. The NULL literal has none.
    pub fn ty(&self) -> Option<&SqlType> {
        self.ty.as_ref()
    }

    /// The value for a row.
    ///
    /// # Errors
    /// The expression has no value for this row. A query then logs the error and uses NULL.
    pub fn eval(&self, row: &[Value]) -> Result<Value, EvalError> {
        self.eval_ref(row).map(Cow::into_owned)
    }

    /// The value for a row, borrowed if it is a constant or a part of the row.
    ///
    /// # Errors
    /// As for [`eval`](Self::eval).
    fn eval_ref<'a>(&'a self, row: &'a [Value]) -> Result<Cow<'a, Value>, EvalError> {
        match self.eval_within(row, WORK_MAX) {
            (value, Some(error)) if value.is_null() => Err(error),
            (value, _) => Ok(value),
        }
    }

    /// The value for a row, with NULL for each part that has failed, and the error for the log.
    pub fn eval_or_null(&self, row: &[Value]) -> (Value, Option<EvalError>) {
        let (value, error) = self.eval_within(row, WORK_MAX);
        (value.into_owned(), error)
    }

    fn eval_within<'a>(
        &'a self,
        row: &'a [Value],
        work: usize,
    ) -> (Cow<'a, Value>, Option<EvalError>) {
        let run = Run::new(work);
        match self.node.eval(run.on(row)) {
            Ok(value) => {
                let error = run.into_error(&value);
                (value, error)
            }
            Err(error) => (Cow::Owned(Value::Null), Some(error)),
        }
    }

    /// Whether a condition holds for a row. NULL counts as false.
    ///
    /// # Errors
    /// As for [`eval`](Self::eval).
    pub fn test(&self, row: &[Value]) -> Result<bool, EvalError> {
        self.eval_ref(row).map(|value| truth(&value) == Some(true))
    }

    /// The index in the row, if the expression is only a column.
    pub fn as_column(&self) -> Option<usize> {
        if let Node::Column(index) = self.node { Some(index) } else { None }
    }

    /// The value, if the binder has computed it ahead.
    pub fn as_constant(&self) -> Option<&Value> {
        if let Node::Constant(value) = &self.node { Some(value) } else { None }
    }

    /// The expression `CAST(self AS ty)`.
    ///
    /// # Errors
    /// `CAST` does not take the two types.
    pub fn cast(self, ty: &SqlType) -> Result<Self, SqlError> {
        self.cast_with(ty, false)
    }

    pub(super) fn cast_with(self, ty: &SqlType, wraps: bool) -> Result<Self, SqlError> {
        match &self.ty {
            Some(from) if from != ty && !crate::cast::exists(from, ty) => {
                Err(SqlError::new(format!("CAST cannot convert {from} to {ty}.")))
            }
            _ => Ok(self.convert_with(ty, wraps)),
        }
    }

    /// Converts to a type that the caller has checked.
    pub(super) fn convert(self, to: &SqlType) -> Self {
        self.convert_with(to, false)
    }

    fn convert_with(self, to: &SqlType, wraps: bool) -> Self {
        let Some(from) = self.ty.filter(|from| from != to) else {
            return Self::new(self.node, to.clone());
        };
        let constant = matches!(self.node, Node::Constant(_));
        let mut bound =
            Self::new(Node::Cast((self.node, from, to.clone(), wraps).into()), to.clone());
        if constant {
            bound.fold(FOLD_WORK_MAX);
        }
        bound
    }

    /// Replaces an expression without inputs by its value. If it fails, it will fail for each row.
    pub(super) fn fold(&mut self, work: usize) {
        if self.as_constant().is_none()
            && let (value, None) = self.eval_within(&[], work)
        {
            self.node = Node::Constant(value.into_owned());
        }
    }
}
