//! Converts values between a registry's schema and the schema of the columns, in either direction.
//!
//! A field takes the field of the same name, or else one whose name differs only in case. A field
//! without a partner is null. A value that does not fit fails only the record that has it.

use crate::infer::scalar_type;
use crate::json::parse_time;
use crate::logical::{Encoding, has_submillis};
use crate::scalar::{self, Outcome, mismatch};
use headwater_formats::{Decimal, FormatError, Logical, Schema, Type, Value};
use headwater_sql_syntax::SqlType;
use std::collections::BTreeMap;

/// The most nulls by which the structs of one record may grow. Without it, a long array of empty
/// structs under a wide column would take gigabytes.
const FILLED_MAX: usize = 1 << 20;

/// The name of Debezium's struct for a decimal whose scale differs from value to value.
pub(crate) const VARIABLE_DECIMAL: &str = "io.debezium.data.VariableScaleDecimal";

pub(crate) enum Conversion {
    /// The kind tells the narrow numbers apart, which SQL lacks.
    Scalar(SqlType, Type),
    /// A time from the first encoding to the second.
    Time([Encoding; 2], SqlType),
    /// The struct of a scale and of unscaled bytes becomes a number of this type.
    VariableDecimal(SqlType),
    Array(Box<Conversion>),
    Map(Box<[Conversion; 2]>),
    /// For each field of the result: its name, the position of its partner, and the conversion.
    Struct(Vec<Option<(String, usize, Conversion)>>),
    /// Only null passes.
    Refuse(FormatError),
}

impl Conversion {
    /// One of the schemas comes from columns, so the recursion ends.
    pub fn new(from: &Schema, to: &Schema) -> Self {
        if let Some(ty) = scalar_type(to) {
            return ty.map_or_else(Self::Refuse, |ty| match Encoding::pair(from, to) {
                Some(encodings) => Self::Time(encodings, ty),
                None if from.name() == Some(VARIABLE_DECIMAL) => Self::VariableDecimal(ty),
                None => Self::Scalar(ty, to.kind()),
            });
        }
        let values = from.value_schema().zip(to.value_schema());
        match (from.key_schema().zip(to.key_schema()), values) {
            _ if from.kind() != to.kind() => Self::Refuse(mismatch(to, &from.to_string())),
            (Some(keys), Some(values)) => {
                Self::Map(Box::new([keys, values].map(|(from, to)| Self::new(&from, &to))))
            }
            (None, Some((from, to))) => Self::Array(Box::new(Self::new(&from, &to))),
            _ => Self::of_structs(from, to),
        }
    }

    fn of_structs(from: &Schema, to: &Schema) -> Self {
        // Avro's names have `_` in place of these signs.
        let loose = |name: &str| name.to_uppercase().replace(['.', '-'], "_");
        let unpaired = from.fields().filter(|field| to.field(field.name()).is_none());
        let mut unpaired: BTreeMap<_, _> = unpaired.map(|it| (loose(it.name()), it)).collect();
        let fields = to.fields().map(|field| {
            let name = field.name();
            let partner = from.field(name).or_else(|| unpaired.remove(&loose(name)))?;
            Some((name.to_owned(), partner.index(), Self::new(&partner.schema(), &field.schema())))
        });
        Self::Struct(fields.collect())
    }

    /// The conversion for a column of the type `ty`, if JSON alone does not tell the meaning of `from`.
    pub fn of_logical(from: &Schema, ty: &SqlType) -> Option<Self> {
        let to = crate::derive::scalar_schema(ty).ok()?;
        let conversion = Self::new(from, &to);
        let is_decimal = matches!(from.logical(), Some(Logical::Decimal { .. }));
        let is_number = matches!(ty, SqlType::Decimal { .. } | SqlType::Double | SqlType::String);
        (matches!(conversion, Self::Time(..)) || is_decimal && is_number).then_some(conversion)
    }

    /// Lists the fields of `to` that have no partner, also within structs. A flag tells whether the
    /// struct has a spare field, as it has after a rename. `top` maps a field of the root to its name
    /// in the list, or leaves it out.
    pub fn gaps(
        &self,
        [from, to]: [&Schema; 2],
        top: &dyn Fn(usize, &str) -> Option<String>,
        gaps: &mut BTreeMap<String, bool>,
    ) {
        let Self::Struct(partners) = self else { return };
        let has_spare = from.fields().len() > partners.iter().flatten().count();
        for (field, partner) in to.fields().zip(partners) {
            let Some(path) = top(field.index(), field.name()) else { continue };
            match partner.as_ref().and_then(|(_, at, inner)| Some((from.field_at(*at)?, inner))) {
                Some((own, inner)) => {
                    let below = |_: usize, name: &str| Some(format!("{path}->{name}"));
                    inner.gaps([&own.schema(), &field.schema()], &below, gaps);
                }
                None => _ = gaps.insert(path, has_spare),
            }
        }
    }

    /// Leaves the number of each time as it is, whatever its unit.
    pub fn keep_units(&mut self) {
        match self {
            Self::Time(_, ty) => *self = Self::Scalar(ty.clone(), Type::Int64),
            Self::Array(item) => item.keep_units(),
            Self::Map(parts) => parts.iter_mut().for_each(Self::keep_units),
            Self::Struct(fields) => fields.iter_mut().flatten().for_each(|it| it.2.keep_units()),
            Self::Scalar(..) | Self::VariableDecimal(_) | Self::Refuse(_) => {}
        }
    }

    /// Whether a time in `value` would lose digits.
    pub fn rounds(&self, value: &Value) -> bool {
        match (self, value) {
            (Self::Time([from, to], _), value) => from.rounds(value, *to),
            (Self::Scalar(SqlType::Time | SqlType::Timestamp, _), Value::String(text)) => {
                has_submillis(text)
            }
            (Self::Array(item), Value::Array(items)) => items.iter().any(|it| item.rounds(it)),
            (Self::Struct(fields), Value::Struct(values)) => (fields.iter().flatten())
                .any(|(_, at, inner)| values.get(*at).is_some_and(|it| inner.rounds(it))),
            _ => false,
        }
    }

    pub fn apply(&self, value: Value) -> Outcome<Value> {
        self.step(value, &mut { FILLED_MAX })
    }

    fn step(&self, value: Value, fills_left: &mut usize) -> Outcome<Value> {
        match (self, value) {
            (_, Value::Null) => Ok(Value::Null),
            (Self::Scalar(ty, kind), value) => narrow(coerce(value, ty)?, *kind),
            (Self::Time([from, to], ty), value) => from.convert(&value, *to, ty),
            (Self::VariableDecimal(ty), value) => variable_decimal(&value, ty),
            (Self::Array(item), Value::Array(items)) => {
                let convert =
                    |(index, it)| item.step(it, fills_left).map_err(|error| error.at_index(index));
                items.into_iter().enumerate().map(convert).collect::<Outcome<_>>().map(Value::Array)
            }
            (Self::Map(parts), Value::Map(entries)) => {
                let [keys, values] = &**parts;
                let convert = |(key, value)| {
                    Ok((keys.step(key, fills_left)?, values.step(value, fills_left)?))
                };
                let entries = entries.into_iter().map(convert).collect::<Outcome<_>>()?;
                Ok(Value::Map(without_repeated_keys(entries)))
            }
            (Self::Struct(fields), Value::Struct(mut values)) => {
                let filled = fields.len().saturating_sub(values.len());
                let too_many = || FormatError::data("the record lacks too many fields");
                *fills_left = fills_left.checked_sub(filled).ok_or_else(too_many)?;
                let convert = |field: &Option<(String, usize, Self)>| {
                    let Some((name, index, conversion)) = field else { return Ok(Value::Null) };
                    let value = values.get_mut(*index).map(std::mem::take).unwrap_or_default();
                    conversion.step(value, fills_left).map_err(|error| error.in_field(name))
                };
                fields.iter().map(convert).collect::<Outcome<_>>().map(Value::Struct)
            }
            (Self::Refuse(error), _) => Err(error.clone()),
            (_, value) => Err(mismatch("a value of the column's type", value.type_name())),
        }
    }
}

/// Reads the struct of a scale and of unscaled bytes as a number of the type `ty`.
pub(crate) fn variable_decimal(value: &Value, ty: &SqlType) -> Outcome<Value> {
    if let Value::Struct(parts) = value
        && let [Value::Int32(scale), Value::Bytes(bytes)] = parts.as_slice()
    {
        return coerce(Decimal::from_be_bytes(bytes, *scale)?.into(), ty);
    }
    Err(mismatch(ty, "an object"))
}

fn coerce(value: Value, ty: &SqlType) -> Outcome<Value> {
    let integer = scalar::integer_of(&value);
    match (ty, value) {
        (SqlType::String, value @ Value::String(_))
        | (SqlType::Boolean, value @ Value::Boolean(_))
        | (SqlType::Bytes, value @ Value::Bytes(_)) => Ok(value),
        (SqlType::Double, Value::Float64(number)) => Ok(scalar::canonical(number).into()),
        (SqlType::Double, Value::Float32(number)) => Ok(f64::from(number).into()),
        (SqlType::Double, Value::Decimal(number)) => scalar::parse(&number.to_string(), ty),
        (SqlType::Decimal { precision, scale }, Value::Decimal(number)) => {
            scalar::fit(&number, *precision, *scale).map(Value::Decimal)
        }
        (_, value @ (Value::Bytes(_) | Value::Array(_) | Value::Map(_) | Value::Struct(_))) => {
            Err(mismatch(ty, value.type_name()))
        }
        (SqlType::Date | SqlType::Time | SqlType::Timestamp, Value::String(text)) => {
            parse_time(&text, ty).ok_or_else(|| mismatch(ty, "other text"))
        }
        (SqlType::String, value) => scalar::text(&value).map(Value::from),
        (_, value) => match (ty, integer) {
            (SqlType::Double, Some(number)) => Ok(Value::Float64(number as f64)),
            (SqlType::Decimal { .. }, Some(number)) => coerce(Decimal::from(number).into(), ty),
            (_, Some(number)) => scalar::whole(number, ty),
            (_, None) => Err(mismatch(ty, value.type_name())),
        },
    }
}

fn narrow(value: Value, kind: Type) -> Outcome<Value> {
    let narrowed = match (kind, value) {
        (Type::Int8, Value::Int32(number)) => number.try_into().ok().map(Value::Int8),
        (Type::Int16, Value::Int32(number)) => number.try_into().ok().map(Value::Int16),
        (Type::Float32, Value::Float64(wide)) => {
            Some(wide as f32).filter(|it| it.is_finite() == wide.is_finite()).map(Value::Float32)
        }
        (_, value) => Some(value),
    };
    narrowed.ok_or_else(|| scalar::out_of_range(kind))
}

/// The entries of a map in which each string is a key once. The last value of a key counts.
pub(crate) fn without_repeated_keys(entries: Vec<(Value, Value)>) -> Vec<(Value, Value)> {
    if entries.len() < 2 {
        return entries;
    }
    let keys = entries.iter().enumerate().filter_map(|(at, (key, _))| Some((key.as_str()?, at)));
    let mut keys: Vec<_> = keys.collect();
    keys.sort_unstable();
    let pairs = keys.iter().zip(keys.iter().skip(1));
    let mut replaced: Vec<_> = pairs.filter(|(a, b)| a.0 == b.0).map(|(a, _)| a.1).collect();
    if replaced.is_empty() {
        return entries;
    }
    replaced.sort_unstable();
    let kept =
        entries.into_iter().enumerate().filter(|(at, _)| replaced.binary_search(at).is_err());
    kept.map(|(_, entry)| entry).collect()
}
