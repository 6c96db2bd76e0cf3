//! Prints JSON's scalars with the bytes that Jackson prints.

use crate::Decimal;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use headwater_types::java::{is_plain, write_float};
use serde_json::ser::{CompactFormatter, Formatter};
use std::fmt::{Debug, UpperExp};
use std::io::Write;

// Writing to a vector cannot fail, so the functions here drop the results.

pub fn integer(number: i64, out: &mut Vec<u8>) {
    _ = CompactFormatter.write_i64(out, number);
}

pub fn boolean(value: bool, out: &mut Vec<u8>) {
    out.extend_from_slice(if value { b"true" } else { b"false" });
}

/// Most numbers are plain, and `serde_json` prints those much faster than the standard library.
pub fn float64(number: f64, out: &mut Vec<u8>) {
    if is_plain(number) {
        _ = CompactFormatter.write_f64(out, number);
    } else {
        not_plain(number, out);
    }
}

pub fn float32(number: f32, out: &mut Vec<u8>) {
    if is_plain(number.into()) {
        _ = CompactFormatter.write_f32(out, number);
    } else {
        not_plain(number, out);
    }
}

/// Jackson quotes the values that JSON lacks.
fn not_plain(number: impl Debug + UpperExp + Into<f64> + Copy, out: &mut Vec<u8>) {
    let wide: f64 = number.into();
    let quote = (!wide.is_finite()).then_some(b'"');
    out.extend(quote);
    write_float(number, out);
    out.extend(quote);
}

/// Prints as Java's `BigDecimal.toString` does.
pub(crate) fn decimal(number: &Decimal, out: &mut Vec<u8>) {
    let exponent = i64::from(number.precision()) - 1 - i64::from(number.scale());
    if number.scale() >= 0 && exponent >= -6 {
        _ = write!(out, "{number}");
    } else {
        let (sign, digits) = number.sign_and_digits();
        let (first, rest) = digits.split_at_checked(1).unwrap_or_default();
        let point = if rest.is_empty() { "" } else { "." };
        _ = write!(out, "{sign}{first}{point}{rest}E{exponent:+}");
    }
}

pub fn base64(bytes: &[u8], out: &mut Vec<u8>) {
    out.push(b'"');
    let start = out.len();
    out.resize(start + bytes.len().div_ceil(3) * 4, 0);
    _ = STANDARD.encode_slice(bytes, out.get_mut(start..).unwrap_or_default());
    out.push(b'"');
}

/// Jackson also escapes the characters beyond U+FFFF, as surrogate pairs.
pub fn string(text: &str, out: &mut Vec<u8>) {
    out.reserve(text.len() + 2);
    out.push(b'"');
    escaped(text, out);
    out.push(b'"');
}

/// Prints the content of a string, without the quotes.
#[inline]
pub(super) fn escaped(mut text: &str, out: &mut Vec<u8>) {
    while let Some((plain, rest)) = text.split_at_checked(plain_prefix(text.as_bytes())) {
        out.extend_from_slice(plain.as_bytes());
        let mut characters = rest.chars();
        match characters.next() {
            None => break,
            Some('"') => out.extend_from_slice(b"\\\""),
            Some('\\') => out.extend_from_slice(b"\\\\"),
            Some('\u{8}') => out.extend_from_slice(b"\\b"),
            Some('\u{c}') => out.extend_from_slice(b"\\f"),
            Some('\n') => out.extend_from_slice(b"\\n"),
            Some('\r') => out.extend_from_slice(b"\\r"),
            Some('\t') => out.extend_from_slice(b"\\t"),
            Some(other) => {
                for unit in other.encode_utf16(&mut [0; 2]) {
                    _ = write!(out, "\\u{unit:04X}");
                }
            }
        }
        text = characters.as_str();
    }
}

/// The count of bytes before the first character that needs an escape.
fn plain_prefix(bytes: &[u8]) -> usize {
    let special = |byte: &u8| (*byte < 0x20) | (*byte == b'"') | (*byte == b'\\') | (*byte >= 0xf0);
    // The compiler tests a whole chunk at once, because the fold has no branch.
    let plain = |chunk: &&[u8; 16]| !chunk.iter().fold(false, |found, byte| found | special(byte));
    let start = bytes.as_chunks().0.iter().take_while(plain).count() * 16;
    start + bytes.iter().skip(start).take_while(|byte| !special(byte)).count()
}
