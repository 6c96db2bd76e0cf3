//! Converts the key of a joined table to the type of the other side.
//!
//! CDC writes a key as a STRUCT with one field, and a foreign key often has another integer type than the key.
//! The conversion reads only the key, so it works for a tombstone. Different keys stay different.

use super::condition::Operand;
use super::side::Side;
use crate::data::Key;
use headwater_formats::Value;
use headwater_sql_syntax::{Expr, ExprKind, SourceKind, SqlType};

#[derive(Clone)]
pub(super) struct KeyConversion {
    unwraps: bool,
    ty: SqlType,
}

impl KeyConversion {
    /// `None` if the operand does not stand for a table's key, is that key already, or cannot become a `ty`.
    pub fn find(side: &Side, operand: &Operand, ty: &SqlType) -> Option<Self> {
        let unwraps = key_field(side).is_some_and(|field| field == operand.expr);
        let is_integer = |ty: &SqlType| matches!(ty, SqlType::Integer | SqlType::BigInt);
        let is_needed = match operand.value.ty() {
            own if own == ty => unwraps,
            own => is_integer(own) && is_integer(ty) && (unwraps || operand.is_key),
        };
        (side.kind == SourceKind::Table && is_needed).then(|| Self { unwraps, ty: ty.clone() })
    }

    /// `None` if no value of the other side can equal the key.
    pub fn apply(&self, key: Key) -> Option<Key> {
        let value = match key.values.into_iter().next()? {
            Value::Struct(fields) if self.unwraps => fields.into_iter().next()?,
            value => value,
        };
        let value = match (value, &self.ty) {
            (Value::Null, _) => return None,
            (Value::Int32(number), SqlType::BigInt) => Value::Int64(number.into()),
            (Value::Int64(number), SqlType::Integer) => Value::Int32(number.try_into().ok()?),
            (value, _) => value,
        };
        Some(Key::new(vec![value]))
    }
}

/// `key->field`, if the key of a source is a STRUCT with only that field.
pub(super) fn key_field(side: &Side) -> Option<Expr> {
    let [equals] = side.keys.as_slice() else { return None };
    let key = equals.first()?;
    let SqlType::Struct(fields) = &side.scope.field(key).ok()?.1.ty else { return None };
    let [(name, _)] = fields.as_slice() else { return None };
    Some(Expr::new(ExprKind::Field { base: Box::new(key.clone()), name: name.clone() }))
}
