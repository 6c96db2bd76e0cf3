//! Whether a column holds a value exactly, and the column that would.
//!
//! Both stop at structs, because each field of a struct finds its own place.

use super::place::Scope;
use super::scalar::{Moment, as_decimal, is_struct, kind_of_schema};
use super::union::Branch;
use crate::convert::can_put;
use crate::evolve::{decimal, inferred_kind, wider};
use crate::item::{Item, Rules};
use crate::schema::{DEPTH_MAX, Field, Kind};
use headwater_formats::{Schema, Type, Value, is_inline};

/// A double holds each whole number up to here.
pub(super) const WHOLE_DOUBLE_MAX: f64 = 9_007_199_254_740_992.0;
/// The same for a float.
const WHOLE_FLOAT_MAX: u64 = 1 << 24;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Fit {
    No,
    /// The column takes a time without its nanoseconds.
    Rounded,
    Exact,
}

impl From<bool> for Fit {
    fn from(is_exact: bool) -> Self {
        if is_exact { Self::Exact } else { Self::No }
    }
}

/// The column may have to widen or to become optional first.
pub(super) fn fit(column: &Field, item: Item<'_>, rules: Rules) -> Fit {
    if let Some(branch) = Branch::for_column(column, item) {
        return Fit::from(branch.may_use(column)).min(fit(column, branch.item(), rules));
    }
    let Item::Value(schema, value) = item.checked() else {
        return (column.kind == Kind::Struct).into();
    };
    let inner = schema.and_then(Schema::value_schema);
    let of_inner = |column, value| fit(column, Item::Value(inner.as_deref(), value), rules);
    match (column.kind, column.children.as_slice(), value) {
        (.., Value::Null) => Fit::Exact,
        (Kind::Struct, _, Value::Struct(_)) => schema.is_some_and(is_struct).into(),
        (Kind::Struct, _, Value::Map(_)) => {
            ((schema.is_none() || rules.converts) && item.has_named_fields()).into()
        }
        (Kind::List, [element], Value::Array(items)) => {
            items.iter().map(|it| of_inner(element, it)).min().unwrap_or(Fit::Exact)
        }
        (Kind::Map, [keys, values], Value::Map(entries)) => {
            let schema = schema.and_then(Schema::key_schema);
            // Iceberg cannot widen a key, and rounded keys could collide.
            let of_key =
                |key| Fit::from(scalar_fit(keys.kind, schema.as_deref(), key, rules) == Fit::Exact);
            entries
                .iter()
                .map(|it| of_key(&it.0).min(of_inner(values, &it.1)))
                .min()
                .unwrap_or(Fit::Exact)
        }
        (kind, ..) => scalar_fit(widened(kind, schema, value), schema, value, rules),
    }
}

/// The type that a column of this type must have for the value.
pub(super) fn widened(kind: Kind, schema: Option<&Schema>, value: &Value) -> Kind {
    wider(kind, schema, value).unwrap_or(kind)
}

fn scalar_fit(kind: Kind, schema: Option<&Schema>, value: &Value, rules: Rules) -> Fit {
    use Kind::{
        Binary, Boolean, Date, Decimal, Double, Fixed, Float, Int, Long, Time, Timestamp,
        TimestampTz, Uuid,
    };
    if let Some(moment) = Moment::of(schema, value) {
        let fit = if moment.nanos % 1000 == 0 { Fit::Exact } else { Fit::Rounded };
        let is_timestamp = |kind| matches!(kind, Timestamp | TimestampTz);
        let is_chosen = rules.converts && is_timestamp(kind) && is_timestamp(moment.kind);
        return fit.min((kind == rules.allowed(moment.kind) || is_chosen).into());
    } else if let Some(number) = as_decimal(schema, value) {
        return (matches!(kind, Decimal { .. }) && can_put(kind, None, &number.into())).into();
    }
    let keeps_meaning = match (kind, value) {
        (Kind::String, Value::String(_)) => rules.converts || !schema.is_some_and(is_inline),
        (Boolean, Value::Boolean(_))
        | (Binary | Fixed(_) | Uuid, Value::Bytes(_))
        | (Float | Double, Value::Float32(_))
        | (Double, Value::Float64(_)) => true,
        // JSON has one type for 3 and 3.0.
        (Int | Long, Value::Float64(it)) => {
            schema.is_none() && it.fract() == 0.0 && it.abs() <= WHOLE_DOUBLE_MAX
        }
        // A user chooses these columns for the types that JSON lacks, or to keep a part as text.
        (Date, Value::String(it)) => rules.converts && !it.contains(':'),
        (Time | Timestamp | TimestampTz, Value::String(it)) if has_nanos(it) => {
            return Fit::Rounded.min((rules.converts && can_put(kind, schema, value)).into());
        }
        (Time | Timestamp | TimestampTz | Uuid, Value::String(_))
        | (Decimal { .. }, Value::Float64(_)) => rules.converts,
        (Date | Time | Timestamp | TimestampTz, Value::Int64(_)) => {
            rules.converts && schema.is_none()
        }
        (Kind::String, Value::Array(_) | Value::Map(_)) => {
            return (rules.converts && schema.is_none()).into();
        }
        (Float, _) => value.as_i64().is_some_and(|it| it.unsigned_abs() <= WHOLE_FLOAT_MAX),
        (Int | Long | Double | Decimal { .. }, _) => value.as_i64().is_some(),
        _ => false,
    };
    (keeps_meaning && can_put(kind, schema, value)).into()
}

/// Whether a time in ISO 8601 is finer than microseconds.
fn has_nanos(text: &str) -> bool {
    let fraction = text.split_once(['.', ',']).map_or("", |it| it.1);
    fraction.bytes().take_while(u8::is_ascii_digit).skip(6).any(|it| it != b'0')
}

/// A column of the value's own type, without a name. `None` means that Iceberg has no such type.
pub(super) fn own_column(item: Item<'_>, scope: &Scope<'_>) -> Option<Field> {
    let Item::Value(schema, value) = item.checked() else {
        return Some(Field::new("", Kind::Struct, Vec::new()));
    };
    let (rules, depth) = (scope.rules, scope.depth + 1);
    let fits = |it: &Field| fit(it, item, rules) != Fit::No;
    let of_value = || match as_decimal(schema, value) {
        Some(number) => Some(Field::new("", decimal(number.scale()), Vec::new())),
        None if schema.is_some() && matches!(value, Value::Array(_) | Value::Map(_)) => None,
        None => {
            let mut column = None;
            infer(&mut column, "", value, depth, rules);
            column
        }
    };
    schema
        .and_then(|it| declared("", it, depth, scope))
        .filter(fits)
        .or_else(|| of_value().filter(fits))
}

fn declared(name: &str, schema: &Schema, depth: usize, scope: &Scope<'_>) -> Option<Field> {
    let part = |name, schema: &Schema| declared(name, schema, depth + 1, scope);
    let (kind, children) = match schema.kind() {
        Type::Struct | Type::Array | Type::Map if depth >= DEPTH_MAX || scope.is_inside(schema) => {
            return None;
        }
        Type::Struct if is_struct(schema) => (Kind::Struct, Vec::new()),
        Type::Array => (Kind::List, vec![part("element", &*schema.value_schema()?)?]),
        Type::Map => {
            let key = part("key", &*schema.key_schema()?).filter(|it| !it.kind.is_nested())?;
            (
                Kind::Map,
                vec![Field { is_required: true, ..key }, part("value", &*schema.value_schema()?)?],
            )
        }
        _ if is_inline(schema) => return None,
        _ => (kind_of_schema(schema, scope.rules), Vec::new()),
    };
    Some(Field::new(name, kind, children))
}

/// The first value gives the type, but a `long` gives way to other numbers. Nulls and empty lists give none.
fn infer(column: &mut Option<Field>, name: &str, value: &Value, depth: usize, rules: Rules) {
    let known = column.as_ref().map(|it| it.kind);
    match (known, value) {
        (_, Value::Array(_) | Value::Map(_)) if depth >= DEPTH_MAX => {}
        (None | Some(Kind::List), Value::Array(items)) => {
            let mut element = column.take().and_then(|mut it| it.children.pop());
            items.iter().for_each(|it| infer(&mut element, "element", it, depth + 1, rules));
            *column = element.map(|it| Field::new(name, Kind::List, vec![it]));
        }
        (None, Value::Map(_)) => *column = Some(Field::new(name, Kind::Struct, Vec::new())),
        (None, _)
        | (Some(Kind::Long), Value::Float32(_) | Value::Float64(_) | Value::Decimal(_)) => {
            *column =
                inferred_kind(value).map(|it| Field::new(name, rules.allowed(it), Vec::new()));
        }
        _ => {}
    }
}
