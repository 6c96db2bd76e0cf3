//! Constants that must have a column's type: inserted values, and the keys of pull queries.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use headwater_formats::Value;
use headwater_sql_syntax::{Column, Expr, SqlError, SqlType, nearest};

use crate::bind::{comparison_type, keys_at};
use crate::types::{field, is_time, rank};
use crate::{EvalError, Functions, bind, cast, equal};

/// The value and the type of an expression without columns, unless it is the NULL literal.
fn evaluate(expr: &Expr, functions: &Functions) -> Result<Option<(Value, SqlType)>, SqlError> {
    let bound = bind(expr, &Vec::<Column>::new(), functions)?;
    match bound.eval_or_null(&[]) {
        (value, None) => Ok(bound.ty().map(|ty| (value, ty.clone()))),
        (_, Some(error)) => Err(expr.error(error.to_string())),
    }
}

/// The value of an expression without columns, converted to a column's type.
///
/// A number widens. Text becomes a time, a date, a timestamp, or bytes from Base64. A field that a
/// struct lacks is NULL.
///
/// # Errors
/// The expression fails, or its value does not fit the type without loss.
pub fn constant_as(expr: &Expr, ty: &SqlType, functions: &Functions) -> Result<Value, SqlError> {
    let Some((value, from)) = evaluate(expr, functions)? else { return Ok(Value::Null) };
    assign(&value, &from, ty)
        .map_err(|error| expr.error(format!("This value does not fit the type {ty}: {error}.")))
}

fn assign(value: &Value, from: &SqlType, to: &SqlType) -> Result<Value, EvalError> {
    use SqlType as T;
    let widens = rank(from).zip(rank(to)).is_some_and(|(from, to)| from <= to);
    Ok(match (value, from, to) {
        _ if value.is_null() || from == to => value.clone(),
        (Value::Array(items), T::Array(from), T::Array(to)) => {
            Value::Array(items.iter().map(|item| assign(item, from, to)).collect::<Result<_, _>>()?)
        }
        (Value::Map(entries), T::Map(k1, v1), T::Map(k2, v2)) => {
            let entry = |(k, v): &(_, _)| Ok((assign(k, k1, k2)?, assign(v, v1, v2)?));
            Value::Map(entries.iter().map(entry).collect::<Result<_, EvalError>>()?)
        }
        (Value::Struct(values), T::Struct(from), T::Struct(to)) => {
            let mut fields = vec![Value::Null; to.len()];
            for ((name, from), value) in from.iter().zip(values) {
                let found = field(to, name).and_then(|(at, to)| Some((fields.get_mut(at)?, to)));
                let Some((slot, to)) = found else {
                    let near = nearest(name, to.iter().map(|(name, _)| name));
                    let hint = near.map(|near| format!("; the nearest name is {near}"));
                    return Err(format!(
                        "the type has no field {name}{}",
                        hint.unwrap_or_default()
                    )
                    .into());
                };
                *slot = assign(value, from, to)?;
            }
            Value::Struct(fields)
        }
        (Value::String(text), _, T::Bytes) => {
            let bytes = STANDARD.decode(text.as_bytes()).map_err(|_| "the text is not Base64")?;
            Value::Bytes(bytes.into())
        }
        (Value::String(_), ..) if is_time(to) => cast(value, from, to)?,
        (Value::Date(_), _, T::Timestamp) => cast(value, from, to)?,
        _ if widens => Some(cast(value, from, to)?)
            .filter(|converted| equal(converted, value))
            .ok_or("it has too many decimal places")?,
        _ => return Err(format!("its type is {from}").into()),
    })
}

/// The value of type `ty` that equals a constant. There is none for NULL, or for 1.5 and `INTEGER`.
///
/// # Errors
/// The expression fails, or `=` does not take the two types.
pub fn key_as(expr: &Expr, ty: &SqlType, functions: &Functions) -> Result<Option<Value>, SqlError> {
    let Some((value, from)) = evaluate(expr, functions)? else { return Ok(None) };
    let shared = comparison_type(ty, &from).map_err(|error| error.or_at(expr.position))?;
    let wanted = cast(&value, &from, &shared).map_err(|error| expr.error(error.to_string()))?;
    let same = |key: &Value| cast(key, ty, &shared).is_ok_and(|back| equal(&back, &wanted));
    Ok(cast(&wanted, &shared, ty).ok().filter(|key| !key.is_null() && same(key)))
}

/// As [`key_as`], for a column whose schema may give it a [logical time](crate::Scope::logical_time).
///
/// # Errors
/// As for [`key_as`].
pub fn keys_as(
    expr: &Expr,
    ty: &SqlType,
    logical: Option<(SqlType, i64)>,
    functions: &Functions,
) -> Result<Vec<Value>, SqlError> {
    if let Some(logical) = logical
        && let Some((value, from)) = evaluate(expr, functions)?
        && let Some(keys) = keys_at((&value, &from), ty, logical)
    {
        return Ok(keys);
    }
    key_as(expr, ty, functions).map(Vec::from_iter)
}
