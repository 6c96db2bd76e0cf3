//! One type for a list of expressions: the items of a constructor, or the candidates of `IN`.
//!
//! The first expression sets the kind of type, and later ones may widen it. A later constant also
//! adapts: `'7'` becomes a number, `'yes'` a boolean, and `7` a text.

use headwater_formats::{Decimal, Value};
use headwater_sql_syntax::{DECIMAL_DIGITS_MAX, Expr, SqlError, SqlType};

use super::{Binder, Bound, mismatch, too_large};
use crate::bounds::TYPE_PARTS_MAX;
use crate::cast::{cast, parse_boolean};
use crate::eval::Node;
use crate::types::{common, is_time, merge_fields, of_decimal, parts_and_depth};

impl Binder<'_> {
    /// Binds expressions and converts them to one type. `need` begins the error if none has a type.
    pub(super) fn unified(
        &mut self,
        exprs: Vec<&Expr>,
        need: &str,
    ) -> Result<(Vec<Node>, SqlType), SqlError> {
        let mut all = Vec::with_capacity(exprs.len());
        for expr in exprs {
            all.push((expr, self.bind(expr)?));
        }
        self.unify(all, need)
    }

    pub(super) fn unify(
        &mut self,
        all: Vec<(&Expr, Bound)>,
        need: &str,
    ) -> Result<(Vec<Node>, SqlType), SqlError> {
        let mut shared: Option<SqlType> = None;
        for (expr, bound) in &all {
            let Some(ty) = bound.ty() else { continue };
            let so_far = shared.as_ref().unwrap_or(ty);
            // Each expression gets a copy of the shared type, and fields for all of its parts.
            if parts_and_depth(so_far).0.saturating_mul(all.len()) > TYPE_PARTS_MAX {
                return Err(too_large());
            }
            let wider = match bound.as_constant() {
                Some(value) => adapt(so_far, ty, value),
                None => common(so_far, ty),
            };
            let refused = || mismatch(expr, &format!("a value that fits {so_far}"), Some(ty));
            shared = Some(wider.ok_or_else(refused)?);
        }
        let ty = shared.ok_or_else(|| {
            SqlError::new(format!("{need} that has a type. A NULL gets one by CAST(NULL AS type)."))
        })?;
        self.count_parts(&ty, all.len())?;
        Ok((all.into_iter().map(|(_, bound)| bound.convert(&ty).node).collect(), ty))
    }
}

/// The type that holds the values of `shared`, and also a constant of type `ty`.
fn adapt(shared: &SqlType, ty: &SqlType, value: &Value) -> Option<SqlType> {
    use SqlType as T;
    match (shared, ty, value) {
        _ if shared == ty => Some(ty.clone()),
        (_, T::String, Value::Null) => Some(shared.clone()),
        (T::String, ..) if ty.is_number() || *ty == T::Boolean => Some(T::String),
        (T::Boolean, _, Value::String(text)) => parse_boolean(text.trim()).map(|_| T::Boolean),
        (_, _, Value::String(text)) if shared.is_number() => common(shared, &of_number(text)?),
        (_, _, Value::String(_)) if is_time(shared) => {
            cast(value, ty, shared).ok().map(|_| shared.clone())
        }
        (T::Array(shared), T::Array(ty), Value::Array(items)) => {
            adapt_all(shared, ty, &mut items.iter()).map(T::array)
        }
        (T::Map(k1, v1), T::Map(k2, v2), Value::Map(entries)) => Some(T::map(
            adapt_all(k1, k2, &mut entries.iter().map(|(key, _)| key))?,
            adapt_all(v1, v2, &mut entries.iter().map(|(_, value)| value))?,
        )),
        (T::Struct(shared), T::Struct(fields), Value::Struct(values)) => {
            let mut one = |index: usize, shared: &SqlType, ty: &SqlType| {
                values.get(index).and_then(|value| adapt(shared, ty, value)).ok_or(())
            };
            merge_fields(shared, fields, &mut one).ok()
        }
        _ => common(shared, ty),
    }
}

fn adapt_all(
    shared: &SqlType,
    ty: &SqlType,
    mut values: &mut dyn Iterator<Item = &Value>,
) -> Option<SqlType> {
    (&mut values).try_fold(shared.clone(), |shared, value| adapt(&shared, ty, value))
}

/// The type of the number that a text holds.
fn of_number(text: &str) -> Option<SqlType> {
    let text = text.trim();
    if let Ok(whole) = text.parse::<i64>() {
        return Some(if i32::try_from(whole).is_ok() { SqlType::Integer } else { SqlType::BigInt });
    }
    let number: Decimal = text.parse().ok()?;
    let digits = u64::from(number.precision()) + u64::from(number.scale().unsigned_abs());
    if digits > u64::from(DECIMAL_DIGITS_MAX) {
        return None;
    }
    Some(of_decimal(&number.rescale(number.scale().max(0)).ok()?))
}
