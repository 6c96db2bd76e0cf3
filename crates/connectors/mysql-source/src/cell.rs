//! The value of one column, in one form for queries and for the log.

use crate::column::Kind;
use crate::gtid::uuid;
use crate::input::{Input, malformed, signed};
use crate::jsonb;
use crate::table_map::Storage;
use bytes::Bytes;
use headwater_connector::Error;
use headwater_debezium::modes::MICROS_PER_DAY;
use headwater_formats::time::days_of;
use mysql_async::Value;
use std::net::{Ipv4Addr, Ipv6Addr};

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) enum Cell {
    #[default]
    Null,
    /// An unsigned number of 64 bits wraps around.
    Int(i64),
    Float(f32),
    Double(f64),
    /// Texts, labels, decimals and JSON are in UTF-8.
    Bytes(Bytes),
    /// Year, month and day, and the microseconds of the day.
    Moment([u16; 3], i64),
    /// A `TIME`, or a `TIMESTAMP` since 1970.
    Micros(i64),
    /// A date whose month or day is 0.
    ZeroDate,
    /// The log has a value that its column cannot have.
    Bad,
}

impl Cell {
    pub(crate) fn moment(kind: &Kind, date: [u16; 3], micros: i64) -> Self {
        match (kind, date.map(i64::from)) {
            (_, [_, 0, _] | [_, _, 0]) => Self::ZeroDate,
            (Kind::Timestamp(_), [year, month, day]) => {
                Self::Micros(days_of(year, month, day) * MICROS_PER_DAY + micros)
            }
            _ => Self::Moment(date, micros),
        }
    }

    /// The value from a query.
    pub(crate) fn of_query(kind: &Kind, value: Value) -> Self {
        match value {
            Value::NULL => Self::Null,
            Value::Int(number) => Self::Int(number),
            Value::UInt(number) => Self::Int(number.cast_signed()),
            Value::Float(number) => Self::Float(number),
            Value::Double(number) => Self::Double(number),
            Value::Bytes(mut bytes) => {
                // The server shortens some addresses in another way than `of_log`.
                if *kind == Kind::Inet(16)
                    && let Ok(address) = String::from_utf8_lossy(&bytes).parse::<Ipv6Addr>()
                {
                    bytes = address.to_string().into();
                }
                // `ZEROFILL` adds zeros that the log lacks.
                if matches!(kind, Kind::Decimal { .. }) {
                    bytes.drain(
                        ..bytes
                            .windows(2)
                            .take_while(|it| matches!(it, [b'0', b'0'..=b'9']))
                            .count(),
                    );
                }
                Self::Bytes(bytes.into())
            }
            Value::Date(year, month, day, hour, minute, second, micros) => {
                let micros = clock(hour.into(), minute.into(), second.into()) + i64::from(micros);
                Self::moment(kind, [year, month.into(), day.into()], micros)
            }
            Value::Time(is_negative, days, hour, minute, second, micros) => {
                let hours = i64::from(days.min(1000)) * 24 + i64::from(hour);
                let micros = clock(hours, minute.into(), second.into()) + i64::from(micros);
                Self::Micros(if is_negative { -micros } else { micros })
            }
        }
    }

    /// The value from the log. `input` is a part of `event`, and a text shares that buffer.
    pub(crate) fn of_log(
        storage: Storage,
        kind: &Kind,
        input: &mut Input<'_>,
        event: &Bytes,
    ) -> Result<Self, Error> {
        let text = |text: String| Self::Bytes(text.into());
        Ok(match storage {
            Storage::Int(bytes) => match (input.little(bytes)?, kind) {
                (number, Kind::Int { is_unsigned: true, .. }) => Self::Int(number.cast_signed()),
                (number, _) => Self::Int(signed(number, bytes)),
            },
            Storage::Float => Self::Float(f32::from_bits(input.little(4)? as u32)),
            Storage::Double => Self::Double(f64::from_bits(input.little(8)?)),
            Storage::Decimal { precision, scale } => text(decimal(input, precision, scale)?),
            Storage::Bit(bits) => Self::Bytes(event.slice_ref(input.take(bits.div_ceil(8))?)),
            Storage::Year => Self::Int(match input.byte()? {
                0 => 0,
                year => 1900 + i64::from(year),
            }),
            Storage::Date => {
                let date = input.little(3)?;
                Self::moment(kind, [date >> 9, date >> 5 & 15, date & 31].map(|it| it as u16), 0)
            }
            Storage::Time(digits) => Self::Micros(time(packed(input, 3, digits)?)),
            Storage::DateTime(digits) => {
                let (date, micros) = date_time(packed(input, 5, digits)?);
                Self::moment(kind, date, micros)
            }
            Storage::Timestamp(digits) => {
                let (seconds, fraction) = (input.big(4)?, input.big(digits.div_ceil(2))?);
                match seconds.cast_signed() * 1_000_000 + fraction.cast_signed() * unit(digits) {
                    0 => Self::ZeroDate,
                    micros => Self::Micros(micros),
                }
            }
            Storage::Fixed(most) => {
                string(kind, input.sized(if most > 255 { 2 } else { 1 })?, event)
            }
            Storage::Varying(bytes) | Storage::Geometry(bytes) | Storage::Vector(bytes) => {
                string(kind, input.sized(bytes)?, event)
            }
            Storage::Json(bytes) => jsonb::print(input.sized(bytes)?).map_or(Self::Bad, text),
            Storage::Enum(bytes) | Storage::Set(bytes) => {
                labels(kind, input.little(bytes)?).map_or(Self::Bad, text)
            }
        })
    }

    pub(crate) fn size(&self) -> usize {
        if let Self::Bytes(bytes) = self {
            bytes.len() + size_of::<Self>()
        } else {
            size_of::<Self>()
        }
    }
}

fn string(kind: &Kind, bytes: &[u8], event: &Bytes) -> Cell {
    // The log leaves out the zeros at the end.
    let filled = |length: usize| bytes.iter().copied().chain(std::iter::repeat(0)).take(length);
    let number = |length| filled(length).fold(0, |sum, byte| sum << 8 | u128::from(byte));
    let changed = match kind {
        Kind::Text { charset, .. } => charset.decode(bytes).map(Bytes::from),
        Kind::Binary { filled: length } if bytes.len() < *length => Some(filled(*length).collect()),
        Kind::Uuid => Some(uuid(number(16)).into()),
        Kind::Inet(4) => Some(Ipv4Addr::from_bits(number(4) as u32).to_string().into()),
        Kind::Inet(_) => Some(Ipv6Addr::from_bits(number(16)).to_string().into()),
        _ => None,
    };
    Cell::Bytes(changed.unwrap_or_else(|| event.slice_ref(bytes)))
}

fn labels(kind: &Kind, number: u64) -> Option<String> {
    match kind {
        Kind::Enum(_) if number == 0 => Some(String::new()),
        Kind::Enum(labels) => labels.get(usize::try_from(number - 1).ok()?).cloned(),
        Kind::Set(labels) => {
            let chosen = (0..64).filter(|it| number >> it & 1 == 1);
            let chosen = chosen.map(|it| labels.get(it).map(String::as_str));
            Some(chosen.collect::<Option<Vec<_>>>()?.join(","))
        }
        _ => None,
    }
}

fn clock(hours: i64, minutes: i64, seconds: i64) -> i64 {
    ((hours * 60 + minutes) * 60 + seconds) * 1_000_000
}

/// The microseconds in one step of a stored fraction. Each of its bytes holds two digits.
fn unit(digits: usize) -> i64 {
    100_i64.pow(3 - digits.div_ceil(2) as u32)
}

/// Reads a time into the form that JSON has too: a signed number whose lowest 24 bits are microseconds.
fn packed(input: &mut Input<'_>, whole_bytes: usize, digits: usize) -> Result<i64, Error> {
    let (bytes, bits) = (whole_bytes + digits.div_ceil(2), 8 * digits.div_ceil(2));
    let number = signed(input.big(bytes)? ^ 1 << (8 * bytes - 1), bytes);
    let size = number.unsigned_abs();
    let micros = (size & ((1 << bits) - 1)).cast_signed() * unit(digits);
    Ok(((size >> bits << 24).cast_signed() | micros).wrapping_mul(number.signum()))
}

pub(crate) fn time(packed: i64) -> i64 {
    let size = packed.wrapping_abs();
    let micros = clock(size >> 36 & 1023, size >> 30 & 63, size >> 24 & 63) + (size & 0xff_ffff);
    micros * packed.signum()
}

pub(crate) fn date_time(packed: i64) -> ([u16; 3], i64) {
    let (months, day) = (packed >> 46 & 0x1_ffff, packed >> 41 & 31);
    ([months / 13, months % 13, day].map(|it| it as u16), time(packed & ((1 << 41) - 1)))
}

/// Nine digits take four bytes. The first bit is set for a positive number, and a negative one has all bits inverted.
pub(crate) fn decimal(input: &mut Input<'_>, precision: u8, scale: u8) -> Result<String, Error> {
    let (whole, scale) =
        (usize::from(precision.checked_sub(scale).ok_or_else(malformed)?), usize::from(scale));
    let is_negative = input.0.first().is_some_and(|it| it & 0x80 == 0);
    let mut is_first = true;
    let mut group = |digits: usize| {
        let bytes = (digits * 4).div_ceil(9);
        let sign = if std::mem::take(&mut is_first) { 1 << (8 * bytes - 1) } else { 0 };
        let inverted = if is_negative { (1 << (8 * bytes)) - 1 } else { 0 };
        input.big(bytes).map(|number| number ^ sign ^ inverted)
    };
    let nines = |digits: usize| std::iter::repeat_n(9, digits / 9);
    let rest = |digits: usize| Some(digits % 9).filter(|it| *it > 0).into_iter();
    let mut text = String::with_capacity(whole + scale + 3);
    text.push_str(if is_negative { "-" } else { "" });
    let start = text.len();
    for digits in rest(whole).chain(nines(whole)) {
        let width = if text.len() > start { 9 } else { 0 };
        push_digits(&mut text, group(digits)?, width);
    }
    text.push_str(if text.len() == start { "0" } else { "" });
    text.push_str(if scale > 0 { "." } else { "" });
    for digits in nines(scale).chain(rest(scale)) {
        push_digits(&mut text, group(digits)?, digits);
    }
    Ok(text)
}

/// Fills `width` with leading zeros. Without a width, the number 0 has no digit.
fn push_digits(text: &mut String, number: u64, width: usize) {
    if number > 0 || width > 0 {
        push_digits(text, number / 10, width.saturating_sub(1));
        text.push(char::from(b'0' + (number % 10) as u8));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn digits_are_those_of_the_standard_library() {
        for number in [1, 9, 10, 1_000, 999_999_999, u32::MAX.into()] {
            for width in 0..=9 {
                let mut text = String::new();
                push_digits(&mut text, number, width);
                push_digits(&mut text, 0, width);
                assert_eq!(text, format!("{number:0width$}{}", "0".repeat(width)));
            }
        }
    }
}
