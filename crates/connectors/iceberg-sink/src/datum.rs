//! A single value of a partition or a bound, and its encodings.

use crate::convert::LONG_DIGITS;
use crate::schema::{Kind, decimal_bytes};
use headwater_s3_sink::{put_bytes, put_long};

#[derive(Clone, Debug, PartialEq, PartialOrd)]
pub(crate) enum Datum {
    /// A boolean, a whole number, a time, or a decimal without its scale.
    Number(i128),
    Real(f64),
    Bytes(Vec<u8>),
}

impl Datum {
    /// Reads Parquet's plain encoding, without a length before it.
    pub fn from_plain(kind: Kind, bytes: &[u8]) -> Option<Self> {
        match kind {
            Kind::Decimal { precision, .. } if precision <= LONG_DIGITS => {
                Self::from_bound(Kind::Long, bytes)
            }
            _ => Self::from_bound(kind, bytes),
        }
    }

    /// Reads Iceberg's binary form of a single value.
    pub fn from_bound(kind: Kind, bytes: &[u8]) -> Option<Self> {
        Some(match kind {
            Kind::Float => Self::Real(f32::from_le_bytes(bytes.try_into().ok()?).into()),
            Kind::Double => Self::Real(f64::from_le_bytes(bytes.try_into().ok()?)),
            Kind::String | Kind::Binary | Kind::Uuid | Kind::Fixed(_) => {
                Self::Bytes(bytes.to_vec())
            }
            Kind::Decimal { .. } => Self::Number(signed(bytes.iter())?),
            _ => Self::Number(signed(bytes.iter().rev())?),
        })
    }

    pub fn to_bound(&self, kind: Kind) -> Vec<u8> {
        match (self, kind) {
            (Self::Number(it), Kind::Boolean) => vec![*it as u8],
            (Self::Number(it), Kind::Int | Kind::Date) => (*it as i32).to_le_bytes().into(),
            (Self::Number(it), Kind::Decimal { .. }) => {
                let sign_bits = it.leading_zeros().max(it.leading_ones()) as usize;
                it.to_be_bytes().into_iter().skip((sign_bits - 1) / 8).collect()
            }
            (Self::Number(it), _) => (*it as i64).to_le_bytes().into(),
            (Self::Real(it), Kind::Float) => (*it as f32).to_le_bytes().into(),
            (Self::Real(it), _) => it.to_le_bytes().into(),
            (Self::Bytes(it), _) => it.clone(),
        }
    }

    pub fn put_avro(&self, kind: Kind, out: &mut Vec<u8>) {
        match (self, kind) {
            (Self::Number(it), Kind::Decimal { precision, .. }) => {
                out.extend(it.to_be_bytes().into_iter().skip(16 - decimal_bytes(precision)));
            }
            (Self::Bytes(it), Kind::String | Kind::Binary) => put_bytes(it, out),
            (Self::Number(it), _) if kind != Kind::Boolean => put_long(*it as i64, out),
            _ => out.extend(self.to_bound(kind)),
        }
    }

    pub fn is_nan(&self) -> bool {
        matches!(self, Self::Real(it) if it.is_nan())
    }

    fn is_below(&self, other: &Self) -> bool {
        match (self, other) {
            // In Iceberg -0.0 comes before 0.0.
            (Self::Real(left), Self::Real(right)) => left.total_cmp(right).is_lt(),
            _ => self < other,
        }
    }
}

/// Two's complement, with the highest byte first.
fn signed<'a>(mut bytes: impl Iterator<Item = &'a u8>) -> Option<i128> {
    let first = i128::from(bytes.next()?.cast_signed());
    Some(bytes.fold(first, |number, byte| number << 8 | i128::from(*byte)))
}

/// The least and the greatest of some values.
#[derive(Clone, Default)]
pub(crate) struct Bounds(pub Option<(Datum, Datum)>);

impl Bounds {
    pub fn include(&mut self, value: Datum) {
        match &mut self.0 {
            None => self.0 = Some((value.clone(), value)),
            Some((lower, _)) if value.is_below(lower) => *lower = value,
            Some((_, upper)) if upper.is_below(&value) => *upper = value,
            Some(_) => {}
        }
    }
}

/// Appends a union of null and a value.
pub(crate) fn put_optional<T>(
    value: Option<T>,
    out: &mut Vec<u8>,
    put: impl FnOnce(T, &mut Vec<u8>),
) {
    put_long(value.is_some().into(), out);
    if let Some(value) = value {
        put(value, out);
    }
}

pub(crate) fn put_array<T>(items: &[T], out: &mut Vec<u8>, put: impl Fn(&T, &mut Vec<u8>)) {
    if !items.is_empty() {
        put_long(items.len() as i64, out);
        items.iter().for_each(|it| put(it, out));
    }
    put_long(0, out);
}

pub(crate) fn take_long(rest: &mut &[u8]) -> Option<i64> {
    let mut number = 0_u64;
    for shift in (0..64).step_by(7) {
        let byte = *rest.split_off_first()?;
        number |= u64::from(byte & 0x7f) << shift;
        if byte < 0x80 {
            return Some((number >> 1).cast_signed() ^ -(number & 1).cast_signed());
        }
    }
    None
}

pub(crate) fn take_bytes<'a>(rest: &mut &'a [u8]) -> Option<&'a [u8]> {
    let length = usize::try_from(take_long(rest)?).ok()?;
    rest.split_off(..length)
}
