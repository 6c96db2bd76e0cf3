//! Takes columns from one JSON object to another. If the writer would print a value as the record spells it, the copier
//! keeps its bytes and builds no text.
//!
//! The copier explains no failure. After `None` the caller uses a [`RowReader`] and a [`RowWriter`](crate::RowWriter).

use super::read::{Fields, Node, Reading, Root};
use super::{Dialect, JsonWriter, write_value};
use crate::watch::Presence;
use crate::{Format, Layout, RowReader, Watch, scalar};
use headwater_formats::Value;
use headwater_formats::json::scan::{Scanner, Token};
use headwater_sql_syntax::SqlType;
use std::ops::Range;

/// Any number with so many digits fits 64 bits.
const DIGITS_MAX: usize = 18;

/// The copier remembers so many bytes of a record's keys.
const KEYS_BYTES_MAX: usize = 4 << 10;

/// Reads the values of one topic, and writes those of another.
pub struct JsonCopier {
    fields: Fields,
    has_strict_booleans: bool,
    /// By column: whether the row must hold its value.
    is_needed: Vec<bool>,
    writer: JsonWriter,
    watch: Option<Watch>,
}

/// The places of the columns in the last record of one copier.
#[derive(Default)]
pub struct Places {
    /// A column has an empty place if only the row holds its value.
    columns: Vec<Option<Range<usize>>>,
    keys: Keys,
    presence: Presence,
}

/// The keys of earlier records, with their white space, quotes and colons. Most records repeat them byte for byte.
#[derive(Default)]
struct Keys {
    bytes: Vec<u8>,
    /// By member of the object: the key's place in `bytes`, and its column.
    members: Vec<(Range<usize>, Option<usize>)>,
}

/// The content of a result's column.
#[derive(Clone, Copy)]
pub enum Content<'a> {
    /// Bytes that [`Places::json`] has given.
    Json(&'a [u8]),
    /// A value of the column's type.
    Value(&'a Value),
}

impl Places {
    /// The bytes of a column in `record`, unless the row's value stands for them.
    #[inline]
    pub fn json<'a>(&self, column: usize, record: &'a [u8]) -> Option<&'a [u8]> {
        record.get(self.columns.get(column)?.clone()?).filter(|json| !json.is_empty())
    }
}

impl Keys {
    #[inline]
    fn get(&self, member: usize) -> Option<(&[u8], Option<usize>)> {
        let (place, column) = self.members.get(member)?;
        Some((self.bytes.get(place.clone())?, *column))
    }

    /// Replaces the key of a member, and forgets the later ones.
    fn set(&mut self, member: usize, key: &[u8], column: Option<usize>) {
        self.members.truncate(member);
        let start = self.members.last().map_or(0, |(place, _)| place.end);
        if self.members.len() == member && start + key.len() <= KEYS_BYTES_MAX {
            self.bytes.truncate(start);
            self.bytes.extend_from_slice(key);
            self.members.push((start..self.bytes.len(), column));
        }
    }
}

impl JsonCopier {
    /// `None` unless both sides are objects in the format JSON.
    pub fn new(reader: RowReader, is_needed: Vec<bool>, sink: Layout<'_>) -> Option<Self> {
        let (reader, watch) = reader.into_json()?;
        let Root::Columns(fields) = reader.root else { return None };
        let is_object = sink.bare_type().is_none() && !sink.columns.is_empty();
        (sink.spec.format == Format::Json && is_object).then(|| Self {
            fields,
            has_strict_booleans: reader.has_strict_booleans,
            is_needed,
            writer: JsonWriter::new(sink.columns),
            watch,
        })
    }

    /// Appends one value for each column. A text that has a place and is not needed stays null.
    pub fn read(&self, record: &[u8], row: &mut Vec<Value>, places: &mut Places) -> Option<()> {
        let (text, count) = (str::from_utf8(record).ok()?, self.fields.list.len());
        let mut reading = Reading::new(text, Dialect::Record, self.has_strict_booleans);
        reading.take_slots(count).ok()?;
        let (start, Places { columns: places, keys, presence }) = (row.len(), places);
        row.resize_with(start + count, Value::default);
        places.clear();
        places.resize(count, None);
        // `reading` has an address, so only a scanner of its own stays in registers.
        let (mut scanner, mut likely, mut member) = (Scanner::new(text), 0, 0);
        if scanner.peek().ok()? != Token::Object {
            return None;
        }
        let mut more = scanner.open(b'}', 0).ok()?;
        while more {
            let column = match keys.get(member) {
                Some((key, column)) if scanner.take(key) => column,
                _ => {
                    let first = scanner.position();
                    let column = self.fields.find(&scanner.key().ok()?, likely);
                    keys.set(member, record.get(first..scanner.position())?, column);
                    column
                }
            };
            member += 1;
            self.fields.note(column, &mut reading.presence);
            if let Some(at) = column {
                let (node, slot) = (&self.fields.list.get(at)?.1, row.get_mut(start + at)?);
                // The reader has the rules for a column that comes twice.
                let place = places.get_mut(at).filter(|place| place.is_none())?;
                let is_needed = self.is_needed.get(at) != Some(&false);
                let (token, first) = (scanner.peek().ok()?, scanner.position());
                let mut ahead = scanner.clone();
                if take_plain(&mut ahead, token, node, is_needed, slot).is_some() {
                    scanner = ahead;
                    *place = Some(first..scanner.position());
                } else {
                    reading.scanner = scanner;
                    *slot = reading.value(node, 1).ok()?;
                    scanner = reading.scanner.clone();
                    *place = Some(first..first);
                }
                likely = at + 1;
            } else {
                scanner.skip(1).ok()?;
            }
            more = scanner.more(b'}').ok()?;
        }
        *presence = reading.presence;
        presence.expected |= self.fields.all_bits;
        let is_envelope = member == 2 && self.fields.may_unwrap(record);
        scanner.end().ok().filter(|()| !is_envelope)
    }

    /// Shows the last record to the reader's watch. `values` holds its columns.
    #[inline]
    pub fn check(&self, partition: i32, values: &[Value], places: &Places) {
        if let Some(watch) = &self.watch {
            watch.check_json(partition, &places.presence);
            watch.check_times(values);
        }
    }

    /// Appends the next column of the result. The last one ends the object.
    #[inline]
    pub fn write(&self, index: usize, content: Content<'_>, out: &mut Vec<u8>) -> Option<()> {
        let (head, column) = self.writer.columns.get(index)?;
        out.extend_from_slice(head);
        match content {
            Content::Json(json) => out.extend_from_slice(json),
            Content::Value(value) => write_value(value, &column.ty, Dialect::Record, out).ok()?,
        }
        if index + 1 == self.writer.columns.len() {
            out.push(b'}');
        }
        Some(())
    }
}

/// Passes a value that the writer would spell in the same way, or that no one reads.
#[inline]
fn take_plain(
    scanner: &mut Scanner<'_>,
    token: Token,
    node: &Node,
    is_needed: bool,
    slot: &mut Value,
) -> Option<()> {
    use SqlType::{BigInt, Date, Integer, Time, Timestamp};
    match (node, token) {
        (Node::Scalar(ty @ (Integer | BigInt | Date | Time | Timestamp)), Token::Number) => {
            *slot = scalar::whole(plain_integer(scanner.number().ok()?)?, ty).ok()?;
        }
        (Node::Scalar(SqlType::String), Token::String) if !is_needed => {
            // The writer escapes the characters beyond U+FFFF.
            let is_changed = |so_far: bool, byte: u8| so_far | (byte == b'\\') | (byte >= 0xf0);
            if scanner.skip(1).ok()?.bytes().fold(false, is_changed) {
                return None;
            }
        }
        (Node::Skipped, _) => _ = scanner.skip(1).ok()?,
        _ => return None,
    }
    Some(())
}

/// A whole number without a fraction, an exponent or leading zeros.
#[inline]
fn plain_integer(text: &str) -> Option<i64> {
    let (sign, digits) = match text.as_bytes() {
        [b'0', _, ..] | [b'-', b'0', ..] => return None,
        [b'-', digits @ ..] => (-1, digits),
        digits => (1, digits),
    };
    if digits.len() > DIGITS_MAX {
        return None;
    }
    let push = |number: i64, digit: &u8| {
        digit.is_ascii_digit().then(|| number.wrapping_mul(10).wrapping_add((digit & 15).into()))
    };
    digits.iter().try_fold(0, push).map(|number| sign * number)
}
