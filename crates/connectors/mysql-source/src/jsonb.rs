//! Prints MySQL's binary JSON as Debezium does: without spaces, and with Java's form of numbers.

use crate::cell::{date_time, decimal, time};
use crate::input::{Input, malformed, signed};
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use headwater_connector::{Error, Json};
use headwater_debezium::modes::fraction;
use headwater_formats::java;
use std::fmt::{Display, Write};

/// MySQL allows 100 levels.
const DEPTH_MAX: usize = 128;
/// The text of a valid value is at most so many times as long as its bytes. Offsets that overlap could make more.
/// A tiny double in an array grows most, from 11 bytes to 775.
const GROWTH_MAX: usize = 72;

pub(crate) fn print(bytes: &[u8]) -> Result<String, Error> {
    // The server reads an empty value as `null`.
    let Some((kind, value)) = bytes.split_first() else { return Ok("null".to_owned()) };
    let mut printer =
        Printer { out: String::new(), bytes_max: bytes.len().saturating_mul(GROWTH_MAX) };
    printer.value(*kind, Input(value), 0)?;
    Ok(printer.out)
}

struct Printer {
    out: String,
    bytes_max: usize,
}

impl Printer {
    fn value(&mut self, kind: u8, mut input: Input<'_>, depth: usize) -> Result<(), Error> {
        if depth > DEPTH_MAX || self.out.len() > self.bytes_max {
            return Err(malformed());
        }
        match kind {
            0..4 => self.container(kind, input, depth)?,
            4 => self.put(
                ["null", "true", "false"].get(usize::from(input.byte()?)).ok_or_else(malformed)?,
            ),
            5..11 => {
                let bytes = 2 << ((kind - 5) / 2);
                match input.little(bytes)? {
                    number if kind % 2 == 1 => self.put(signed(number, bytes)),
                    number => self.put(number),
                }
            }
            11 => match f64::from_bits(input.little(8)?) {
                number if number.is_finite() => self.double(number),
                _ => return Err(malformed()),
            },
            12 => self.text(sized(&mut input)?),
            15 => self.opaque(input.byte()?, Input(sized(&mut input)?))?,
            _ => return Err(malformed()),
        }
        Ok(())
    }

    /// An object or an array has a count, a size, an entry for each key and for each value, and then their bytes.
    fn container(&mut self, kind: u8, whole: Input<'_>, depth: usize) -> Result<(), Error> {
        let (is_object, width) = (kind < 2, if kind % 2 == 1 { 4 } else { 2 });
        let at = |offset: u64| whole.0.get(offset as usize..).map(Input).ok_or_else(malformed);
        let mut entries = whole;
        let (count, _size) = (entries.little(width)? as usize, entries.little(width)?);
        let mut keys =
            Input(entries.take(if is_object { count.saturating_mul(width + 2) } else { 0 })?);
        self.put(if is_object { '{' } else { '[' });
        for index in 0..count {
            self.put(if index > 0 { "," } else { "" });
            if is_object {
                self.text(at(keys.little(width)?)?.take(keys.little(2)? as usize)?);
                self.put(':');
            }
            let (kind, mut entry) = (entries.byte()?, Input(entries.take(width)?));
            let is_inline = matches!((kind, width), (4..7, _) | (7 | 8, 4));
            self.value(kind, if is_inline { entry } else { at(entry.little(width)?)? }, depth + 1)?;
        }
        self.put(if is_object { '}' } else { ']' });
        Ok(())
    }

    /// A value of one of the server's own types.
    fn opaque(&mut self, code: u8, mut input: Input<'_>) -> Result<(), Error> {
        let clock = |micros: i64| {
            let (seconds, fraction) = (micros / 1_000_000, fraction(micros % 1_000_000, 0));
            format!("{:02}:{:02}:{:02}{fraction}", seconds / 3600, seconds / 60 % 60, seconds % 60)
        };
        match code {
            246 => {
                let (precision, scale) = (input.byte()?, input.byte()?);
                self.put(decimal(&mut input, precision, scale)?);
            }
            11 => {
                let micros = time(input.little(8)?.cast_signed());
                self.put(format_args!(
                    "\"{}{}\"",
                    if micros < 0 { "-" } else { "" },
                    clock(micros.abs())
                ));
            }
            7 | 10 | 12 => {
                let ([year, month, day], micros) = date_time(input.little(8)?.cast_signed());
                let time = if code == 10 { String::new() } else { format!(" {}", clock(micros)) };
                self.put(format_args!("\"{year:04}-{month:02}-{day:02}{time}\""));
            }
            _ => self.put(format_args!("\"{}\"", BASE64_STANDARD.encode(input.0))),
        }
        Ok(())
    }

    /// Debezium writes all digits of a number that Java would give an exponent.
    fn double(&mut self, number: f64) {
        if java::is_plain(number) {
            return self.put(format_args!("{number:?}"));
        }
        let exact = format!("{number:.1074}");
        let exact = exact.trim_end_matches('0').trim_end_matches('.');
        let (sign, size) = exact.split_at(usize::from(number < 0.0));
        match size.strip_prefix("0.000000").map(|rest| (rest.len(), rest.trim_start_matches('0'))) {
            Some((length, digits)) => {
                let (first, rest) = digits.split_at(1);
                self.put(format_args!("{sign}{first}.{rest}E-{}", length - digits.len() + 7));
            }
            None => self.put(exact),
        }
    }

    fn text(&mut self, bytes: &[u8]) {
        self.put(Json::from(String::from_utf8_lossy(bytes)));
    }

    fn put(&mut self, part: impl Display) {
        let _ = write!(self.out, "{part}");
    }
}

/// The bytes after a length with seven bits in each byte.
fn sized<'a>(input: &mut Input<'a>) -> Result<&'a [u8], Error> {
    let mut length = 0;
    for shift in [0, 7, 14, 21, 28] {
        let byte = input.byte()?;
        length |= usize::from(byte & 0x7f) << shift;
        if byte < 0x80 {
            return input.take(length);
        }
    }
    Err(malformed())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_number_keeps_its_value() {
        for number in [0.0, -0.5, 1e7, 1.5e300, -1e-4, 1e-7, -3.25e-20, f64::MIN_POSITIVE] {
            let text = print(&[&[11][..], &number.to_le_bytes()].concat()).unwrap();
            assert_eq!(text.parse(), Ok(number), "{text}");
        }
    }

    #[test]
    fn a_number_that_json_lacks_is_refused() {
        for number in [f64::NAN, f64::INFINITY, f64::NEG_INFINITY] {
            assert!(print(&[&[11][..], &number.to_le_bytes()].concat()).is_err(), "{number}");
        }
    }

    #[test]
    fn the_longest_numbers_fit_unless_they_overlap() {
        let longest = (-f64::MIN_POSITIVE.next_down()).to_le_bytes();
        let array = |distinct: u16| {
            let mut bytes = vec![2, 200, 0, 0, 0];
            for index in 0..200 {
                bytes.push(11);
                bytes.extend((604 + 8 * (index % distinct)).to_le_bytes());
            }
            print(&[bytes, longest.repeat(distinct.into())].concat())
        };
        assert_eq!(array(200).unwrap().len(), 200 * 775 + 1);
        assert!(array(1).is_err());
    }

    #[test]
    fn a_value_that_holds_itself_is_refused() {
        assert_eq!(print(&[2, 2, 0, 10, 0, 5, 255, 255, 4, 1, 0]).unwrap(), "[-1,true]");
        assert!(print(&[2, 2, 0, 10, 0, 2, 0, 0, 2, 0, 0]).is_err());
        assert!(print(&[1, 255, 255, 255, 255, 0, 0, 0, 0]).is_err());
    }
}
