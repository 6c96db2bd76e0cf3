//! Keys and rows between operators, and their bytes in stores and internal topics.
//!
//! The bytes are a version, and then each value as a tag with its content. Whole numbers and lengths
//! are zigzag varints. Later releases must read these bytes, and must give a key the same bytes.

use bytes::{Buf, Bytes};
use headwater_formats::{Decimal, Value};
use headwater_streams::Stream;
use headwater_streams::typed::{Deserialize, Encoded, FormatError, Serialize};

const VERSION: u8 = 1;
/// Twice the depth of a type, which leaves room for the state of an aggregate around a value.
const DEPTH_MAX: usize = 2 * headwater_sql_syntax::DEPTH_MAX;

const NULL: u8 = 0;
const FALSE: u8 = 1;
const TRUE: u8 = 2;
const INTEGER: u8 = 3;
const BIGINT: u8 = 4;
const DOUBLE: u8 = 5;
const STRING: u8 = 6;
const BYTES: u8 = 7;
const DECIMAL: u8 = 8;
const DATE: u8 = 9;
const TIME: u8 = 10;
const TIMESTAMP: u8 = 11;
const ARRAY: u8 = 12;
const MAP: u8 = 13;
const STRUCT: u8 = 14;
/// The start and the end of a key's window follow.
const WINDOW: u8 = 15;

/// Records between operators. `None` is a tombstone, or a stream's record without a value.
pub(crate) type Rows = Stream<Key, Option<Row>>;

/// The key of a record.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Key {
    /// One value for each key column, or none if the record has no key.
    pub values: Vec<Value>,
    /// The start and the end.
    pub window: Option<(i64, i64)>,
}

/// One value for each field of a scope.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Row(pub Vec<Value>);

impl Key {
    pub fn new(values: Vec<Value>) -> Self {
        Self { values, window: None }
    }

    pub fn is_null(&self) -> bool {
        matches!(self.values.as_slice(), [] | [Value::Null])
    }
}

impl Serialize for Key {
    fn serialize(&self) -> Result<Encoded<'_>, FormatError> {
        if self.is_null() {
            return Ok(Encoded::NULL);
        }
        let mut out = encode_key(&self.values);
        if let Some((start, end)) = self.window {
            put_number(&mut out, WINDOW, start);
            put_varint(&mut out, end);
        }
        Ok(out.into())
    }
}

impl Deserialize<'_> for Key {
    fn deserialize(bytes: Option<&[u8]>) -> Result<Self, FormatError> {
        let Some(bytes) = bytes else { return Ok(Self::default()) };
        let (values, mut rest) = Reader::values(bytes)?;
        let window = rest.byte().map(|_| rest.varint().zip(rest.varint()).ok_or_else(damaged));
        Ok(Self { values, window: window.transpose()? })
    }
}

impl Serialize for Row {
    fn serialize(&self) -> Result<Encoded<'_>, FormatError> {
        Ok(encode(&self.0).into())
    }
}

impl Deserialize<'_> for Row {
    fn deserialize(bytes: Option<&[u8]>) -> Result<Self, FormatError> {
        decode(bytes.ok_or_else(damaged)?).map(Self)
    }
}

/// The bytes of a row. They describe their own types.
pub fn encode(values: &[Value]) -> Vec<u8> {
    encode_with(values, |number| number)
}

/// The bytes of a key without a window. Both zeros have the same bytes, and so have all NaNs.
pub(crate) fn encode_key(values: &[Value]) -> Vec<u8> {
    encode_with(values, |number| if number.is_nan() { f64::NAN } else { number + 0.0 })
}

/// Reads the bytes of a row. An error means that they are damaged.
pub fn decode(bytes: &[u8]) -> Result<Vec<Value>, FormatError> {
    let (values, rest) = Reader::values(bytes)?;
    if rest.0.is_empty() { Ok(values) } else { Err(damaged()) }
}

fn damaged() -> FormatError {
    FormatError::new("the stored row is damaged")
}

fn encode_with(values: &[Value], double: fn(f64) -> f64) -> Vec<u8> {
    let mut out = Vec::with_capacity(16 + 12 * values.len());
    out.push(VERSION);
    for value in values {
        put(&mut out, value, double);
    }
    out
}

fn put(out: &mut Vec<u8>, value: &Value, double: fn(f64) -> f64) {
    match value {
        Value::Boolean(truth) => out.push(if *truth { TRUE } else { FALSE }),
        Value::Int32(number) => put_number(out, INTEGER, (*number).into()),
        Value::Int64(number) => put_number(out, BIGINT, *number),
        Value::Float64(number) => {
            out.push(DOUBLE);
            out.extend(double(*number).to_be_bytes());
        }
        Value::String(text) => put_bytes(out, STRING, text.as_bytes()),
        Value::Bytes(bytes) => put_bytes(out, BYTES, bytes),
        Value::Decimal(number) => {
            number.with_be_bytes(|bytes| put_bytes(out, DECIMAL, bytes));
            put_varint(out, number.scale().into());
        }
        Value::Date(days) => put_number(out, DATE, (*days).into()),
        Value::Time(millis) => put_number(out, TIME, (*millis).into()),
        Value::Timestamp(millis) => put_number(out, TIMESTAMP, *millis),
        Value::Array(items) | Value::Struct(items) => {
            let tag = if matches!(value, Value::Array(_)) { ARRAY } else { STRUCT };
            put_number(out, tag, items.len() as i64);
            items.iter().for_each(|item| put(out, item, double));
        }
        Value::Map(entries) => {
            put_number(out, MAP, entries.len() as i64);
            for (key, value) in entries {
                put(out, key, double);
                put(out, value, double);
            }
        }
        // SQL has no narrower numbers, but a program's own function may return one.
        Value::Int8(number) => put_number(out, INTEGER, (*number).into()),
        Value::Int16(number) => put_number(out, INTEGER, (*number).into()),
        Value::Float32(number) => put(out, &Value::Float64((*number).into()), double),
        _ => out.push(NULL),
    }
}

fn put_bytes(out: &mut Vec<u8>, tag: u8, bytes: &[u8]) {
    put_number(out, tag, bytes.len() as i64);
    out.extend_from_slice(bytes);
}

fn put_number(out: &mut Vec<u8>, tag: u8, number: i64) {
    out.push(tag);
    put_varint(out, number);
}

fn put_varint(out: &mut Vec<u8>, number: i64) {
    let mut rest = ((number << 1) ^ (number >> 63)) as u64;
    while rest >= 0x80 {
        out.push(rest as u8 | 0x80);
        rest >>= 7;
    }
    out.push(rest as u8);
}

struct Reader<'a>(&'a [u8]);

impl<'a> Reader<'a> {
    /// Reads the version, and the values up to a window or the end.
    fn values(bytes: &'a [u8]) -> Result<(Vec<Value>, Self), FormatError> {
        let mut reader = Self(bytes);
        let version = reader.byte().ok_or_else(damaged)?;
        if version != VERSION {
            let reason = format!("the stored row has version {version}, not {VERSION}");
            return Err(FormatError::new(reason));
        }
        let mut values = Vec::new();
        while reader.0.first().is_some_and(|tag| *tag != WINDOW) {
            values.push(reader.value(DEPTH_MAX).ok_or_else(damaged)?);
        }
        Ok((values, reader))
    }

    fn value(&mut self, depth_left: usize) -> Option<Value> {
        let below = depth_left.checked_sub(1)?;
        Some(match self.byte()? {
            NULL => Value::Null,
            FALSE => Value::Boolean(false),
            TRUE => Value::Boolean(true),
            INTEGER => Value::Int32(self.int()?),
            BIGINT => Value::Int64(self.varint()?),
            DOUBLE => Value::Float64(self.0.try_get_f64().ok()?),
            STRING => str::from_utf8(self.sized()?).ok()?.into(),
            BYTES => Value::Bytes(Bytes::copy_from_slice(self.sized()?)),
            DECIMAL => Decimal::from_be_bytes(self.sized()?, self.int()?).ok()?.into(),
            DATE => Value::Date(self.int()?),
            TIME => Value::Time(self.int()?),
            TIMESTAMP => Value::Timestamp(self.varint()?),
            ARRAY => Value::Array(self.items(below)?),
            STRUCT => Value::Struct(self.items(below)?),
            MAP => {
                let entries = (0..self.varint()?).map(|_| self.value(below).zip(self.value(below)));
                Value::Map(entries.collect::<Option<_>>()?)
            }
            _ => return None,
        })
    }

    fn items(&mut self, depth_left: usize) -> Option<Vec<Value>> {
        (0..self.varint()?).map(|_| self.value(depth_left)).collect()
    }

    fn byte(&mut self) -> Option<u8> {
        self.0.split_off_first().copied()
    }

    fn sized(&mut self) -> Option<&'a [u8]> {
        let length = usize::try_from(self.varint()?).ok()?;
        self.0.split_off(..length)
    }

    fn int(&mut self) -> Option<i32> {
        self.varint()?.try_into().ok()
    }

    fn varint(&mut self) -> Option<i64> {
        let mut zigzag = 0_u64;
        for shift in (0..64).step_by(7) {
            let byte = self.byte()?;
            zigzag |= u64::from(byte & 0x7f) << shift;
            if byte < 0x80 {
                return Some((zigzag >> 1) as i64 ^ -((zigzag & 1) as i64));
            }
        }
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sample() -> Vec<Value> {
        vec![
            Value::Null,
            true.into(),
            (-1).into(),
            300_i64.into(),
            1.5.into(),
            "é".into(),
            Bytes::from_static(&[9]).into(),
            Decimal::new(-125, 2).unwrap().into(),
            Value::Array(vec![Value::Date(1), Value::Time(2), Value::Timestamp(3)]),
            Value::Map(vec![("k".into(), Value::Struct(vec![false.into()]))]),
        ]
    }

    #[test]
    fn the_bytes_of_each_type_stay() {
        let bytes =
            b"\x01\x00\x02\x03\x01\x04\xd8\x04\x05\x3f\xf8\0\0\0\0\0\0\x06\x04\xc3\xa9\x07\x02\x09\
            \x08\x02\x83\x04\x0c\x06\x09\x02\x0a\x04\x0b\x06\x0d\x02\x06\x02k\x0e\x02\x01";
        assert_eq!(encode(&sample()), bytes);
        assert_eq!(decode(bytes).unwrap(), sample());
    }

    #[test]
    fn a_key_keeps_its_window_and_has_one_zero() {
        let key = Key { values: vec![i64::MIN.into()], window: Some((-5, i64::MAX)) };
        assert_eq!(Key::deserialize(key.serialize().unwrap().as_bytes()).unwrap(), key);
        assert_eq!(encode_key(&[(-0.0).into()]), encode_key(&[0.0.into()]));
        assert_ne!(encode(&[(-0.0).into()]), encode(&[0.0.into()]));
        assert_eq!(Key::new(vec![Value::Null]).serialize().unwrap(), Encoded::NULL);
    }

    #[test]
    fn damaged_bytes_are_errors() {
        let whole = encode(&[Value::Struct(sample())]);
        for length in 2..whole.len() {
            assert!(decode(&whole[..length]).is_err(), "{length} bytes");
        }
        assert!(decode(&[2]).unwrap_err().to_string().contains("version 2"));
        assert!(decode(&[&[VERSION][..], &[ARRAY, 2].repeat(100_000), &[NULL]].concat()).is_err());
        assert!(decode(&[VERSION, ARRAY, 0xfe, 0xff, 0xff, 0xff, 0xff, 0x7f]).is_err());
    }
}
