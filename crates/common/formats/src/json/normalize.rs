//! Rewrites JSON with the bytes that Jackson writes, so that two spellings of one key become one key.
//!
//! Jackson rounds a number through a double, and drops the first of two members with one name. We keep both as they are.

use super::number::{is_integer, same_digits};
use super::print;
use super::scan::{StrictScanner, Token, not_utf8};
use crate::FormatError;
use crate::codec::all_or_nothing;
use headwater_types::java::double_text;
use std::io::Write;

/// Appends one JSON value as Confluent's REST proxy stores it. A failure leaves `out` as it was.
///
/// # Errors
///
/// The text is not JSON, or it nests too deeply.
pub fn normalize(json: &[u8], out: &mut Vec<u8>) -> Result<(), FormatError> {
    let mut scanner = StrictScanner::new(std::str::from_utf8(json).map_err(|it| not_utf8(&it))?);
    out.reserve(json.len());
    all_or_nothing(out, |out| value(&mut scanner, 0, out).and_then(|()| scanner.end()))
}

fn value(
    scanner: &mut StrictScanner<'_>,
    depth: usize,
    out: &mut Vec<u8>,
) -> Result<(), FormatError> {
    let token = scanner.peek()?;
    let [open, close] = match token {
        Token::Array => *b"[]",
        Token::Object => *b"{}",
        _ => {
            let text = scanner.skip(depth)?;
            match token {
                Token::String => string(text, out),
                Token::Number => number(text, out),
                _ => out.extend_from_slice(text.as_bytes()),
            }
            return Ok(());
        }
    };
    out.push(open);
    let mut more = scanner.open(close, depth)?;
    while more {
        if token == Token::Object {
            string(scanner.skip_key()?, out);
            out.push(b':');
        }
        value(scanner, depth + 1, out)?;
        more = scanner.more(close)?;
        out.extend(more.then_some(b','));
    }
    out.push(close);
    Ok(())
}

fn number(text: &str, out: &mut Vec<u8>) {
    let double = (!is_integer(text)).then(|| text.parse().map(double_text).ok()).flatten();
    let written = match &double {
        Some(double) if same_digits(text, double) => double.as_str(),
        _ if text == "-0" => "0",
        _ => text,
    };
    out.extend_from_slice(written.as_bytes());
}

/// `quoted` is a checked string with its quotes and escapes.
fn string(quoted: &str, out: &mut Vec<u8>) {
    let mut rest = quoted.get(1..quoted.len().saturating_sub(1)).unwrap_or_default();
    out.push(b'"');
    while let Some((plain, escape)) = rest.split_once('\\') {
        print::escaped(plain, out);
        let hex = escape.strip_prefix('u').and_then(|it| it.get(..4));
        let unit = hex.and_then(|hex| u32::from_str_radix(hex, 16).ok());
        match (unit, unit.and_then(char::from_u32)) {
            (_, Some(character)) => print::escaped(character.encode_utf8(&mut [0; 4]), out),
            // A surrogate stays an escape, with or without its other half. Writing to a vector cannot fail.
            (Some(unit), None) => _ = write!(out, "\\u{unit:04X}"),
            (None, None) => {
                out.extend((!escape.starts_with('/')).then_some(b'\\'));
                out.extend(escape.bytes().next());
            }
        }
        rest = escape.get(if unit.is_some() { 5 } else { 1 }..).unwrap_or_default();
    }
    print::escaped(rest, out);
    out.push(b'"');
}
