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
    pub fn eval_ref<'a>(&'a self, row: &'a [Value]) -> Result<Cow<'a, Value>, EvalError> {
        self.eval_within(row, WORK_MAX)
    }

    fn eval_within<'a>(&'a self, row: &'a [Value], work: usize) -> crate::eval::Outcome<'a> {
        let run = Run::new(work);
        let value = self.node.eval(run.on(row))?;
        // If a failed argument has made the result NULL, the log should say why.
        match run.into_hidden_error() {
            Some(error) if value.is_null() => Err(error),
            _ => Ok(value),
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
        match &self.ty {
            Some(from) if from != ty && !crate::cast::exists(from, ty) => {
                Err(SqlError::new(format!("CAST cannot convert {from} to {ty}.")))
            }
            _ => Ok(self.convert(ty)),
        }
    }

    /// Converts to a type that the caller has checked.
    pub(super) fn convert(self, to: &SqlType) -> Self {
        let Some(from) = self.ty.filter(|from| from != to) else {
            return Self::new(self.node, to.clone());
        };
        let constant = matches!(self.node, Node::Constant(_));
        let mut bound = Self::new(Node::Cast((self.node, from, to.clone()).into()), to.clone());
        if constant {
            bound.fold(FOLD_WORK_MAX);
        }
        bound
    }

    /// Replaces an expression without inputs by its value. If it fails, it will fail for each row.
    pub(super) fn fold(&mut self, work: usize) {
        if self.as_constant().is_none()
            && let Ok(value) = self.eval_within(&[], work).map(Cow::into_owned)
        {
            self.node = Node::Constant(value);
        }
    }
}
