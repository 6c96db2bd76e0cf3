//! Functions of texts, and their twins for bytes. Positions count characters, from 1.

use super::{Result, append, array_of, byte_of, count};
use crate::{Args, Category, Functions, VALUE_BYTES_MAX, check_bytes};
use bytes::Bytes;
use headwater_formats::Value;
use std::ops::Range;

/// The most bytes that `INSTR` compares in matches that overlap.
const OVERLAP_BYTES_MAX: usize = 4 * VALUE_BYTES_MAX;

pub(super) fn register(f: &mut Functions) {
    const TEXT: &str = "(text STRING) -> STRING";
    let string = Category::String;
    for (upper, lower, length, is_standard) in
        [("UCASE", "LCASE", "LEN", false), ("UPPER", "LOWER", "LENGTH", true)]
    {
        f.define(upper, string, "Converts a text to upper case.")
            .scalar(TEXT, |a| Ok(a.str(0)?.to_uppercase().into()))
            .is_replaceable = is_standard;
        f.define(lower, string, "Converts a text to lower case.")
            .scalar(TEXT, |a| Ok(a.str(0)?.to_lowercase().into()))
            .is_replaceable = is_standard;
        f.define(length, string, "Counts the characters of a text, or bytes.")
            .scalar("(text STRING) -> INT", |a| Ok(count(a.str(0)?.chars().count())))
            .scalar("(bytes BYTES) -> INT", |a| Ok(count(a.bytes(0)?.len())))
            .is_replaceable = is_standard;
    }
    f.define("INITCAP", string, "Starts each word in upper case and continues it in lower case.")
        .scalar(TEXT, initcap);
    f.define("TRIM", string, "Removes spaces and control characters from both ends.")
        .scalar(TEXT, |a| Ok(a.str(0)?.trim_matches(|it| it <= ' ').into()));
    f.define("CONCAT", string, "Joins texts or bytes, and skips NULL.")
        .scalar("(parts STRING?...) -> STRING", |a| text(join(a, 0, b"")?))
        .scalar("(parts BYTES?...) -> BYTES", |a| bytes(join(a, 0, b"")?));
    f.define("CONCAT_WS", string, "Joins texts or bytes with a separator, and skips NULL.")
        .scalar("(separator STRING, parts STRING?...) -> STRING", |a| {
            text(join(a, 1, a.str(0)?.as_bytes())?)
        })
        .scalar("(separator BYTES, parts BYTES?...) -> BYTES", |a| bytes(join(a, 1, a.bytes(0)?)?));
    f.define("SUBSTRING", string, "Returns the part from a position on; -1 is the last position.")
        .scalar("(text STRING, from INT, [length INT]) -> STRING", |a| {
            let text = a.str(0)?;
            let range = part(a, text.chars().count())?;
            Ok(text.get(byte_of(text, range.start)..byte_of(text, range.end)).into())
        })
        .scalar("(bytes BYTES, from INT, [length INT]) -> BYTES", |a| {
            let bytes = a.bytes(0)?;
            Ok(bytes.slice(part(a, bytes.len())?).into())
        });
    f.define("REPLACE", string, "Replaces each occurrence of a text.").scalar(
        "(text STRING, old STRING, new STRING) -> STRING",
        |a| {
            let (new, mut out) = (a.str(2)?, String::new());
            for (index, part) in a.str(0)?.split(a.str(1)?).enumerate() {
                append(&mut out, if index == 0 { "" } else { new })?;
                append(&mut out, part)?;
            }
            Ok(out.into())
        },
    );
    f.define(
        "INSTR",
        string,
        "Returns the position of a part in a text, or 0; a negative start searches backwards.",
    )
    .scalar("(text STRING?, part STRING?, [from INT], [occurrence INT]) -> INT", instr);
    for (name, side, description) in [
        ("LPAD", Side::Left, "Fills up to a length on the left, or cuts off the end."),
        ("RPAD", Side::Right, "Fills up to a length on the right, or cuts off the end."),
    ] {
        f.define(name, string, description)
            .scalar("(text STRING, length INT, filler STRING) -> STRING", move |a| {
                pad(a, side, |it, index| byte_of(it.as_str().unwrap_or_default(), index))?
                    .map_or(Ok(Value::Null), text)
            })
            .scalar("(bytes BYTES, length INT, filler BYTES) -> BYTES", move |a| {
                pad(a, side, |it, index| index.min(raw(it).len()))?.map_or(Ok(Value::Null), bytes)
            });
    }
    f.define("SPLIT", string, "Splits at a separator; an empty one splits into single characters.")
        .scalar("(text STRING, separator STRING) -> ARRAY<STRING>", |a| {
            let (text, separator) = (a.str(0)?, a.str(1)?);
            if separator.is_empty() && !text.is_empty() {
                return array_of(text.split_inclusive(|_| true).map(|it| Ok(it.into())));
            }
            let parts = text.split(separator).take(if text.is_empty() { 1 } else { usize::MAX });
            array_of(parts.map(|it| Ok(it.into())))
        })
        .scalar("(bytes BYTES, separator BYTES) -> ARRAY<BYTES>", split_bytes);
    f.define(
        "CHR",
        string,
        r"Returns the character of a code point, or of escapes such as '\u00e9'.",
    )
    .scalar("(code INT) -> STRING", |a| {
        Ok(u32::try_from(a.int(0)?).ok().and_then(char::from_u32).map(String::from).into())
    })
    .scalar("(escapes STRING) -> STRING", |a| Ok(unescape(a.str(0)?).into()));
}

#[derive(Clone, Copy)]
enum Side {
    Left,
    Right,
}

fn raw(value: &Value) -> &[u8] {
    match value {
        Value::String(text) => text.as_bytes(),
        Value::Bytes(bytes) => bytes,
        _ => &[],
    }
}

fn text(bytes: Vec<u8>) -> Result {
    Ok(String::from_utf8(bytes).map_err(|_| "the result is not UTF-8")?.into())
}

fn bytes(bytes: Vec<u8>) -> Result {
    Ok(Bytes::from(bytes).into())
}

fn join(a: Args<'_>, first: usize, separator: &[u8]) -> Result<Vec<u8>> {
    let parts = || a.iter().skip(first).filter(|it| !it.is_null()).map(raw);
    let size = parts().map(|it| it.len() + separator.len()).sum::<usize>();
    check_bytes(size.saturating_sub(separator.len()))?;
    let mut out = Vec::with_capacity(size);
    for (index, part) in parts().enumerate() {
        out.extend_from_slice(if index == 0 { &[] } else { separator });
        out.extend_from_slice(part);
    }
    Ok(out)
}

fn initcap(a: Args<'_>) -> Result {
    let mut out = String::new();
    for word in a.str(0)?.to_lowercase().split_inclusive(|it: char| it.is_ascii_whitespace()) {
        let mut rest = word.chars();
        out.extend(rest.next().into_iter().flat_map(char::to_uppercase));
        out.push_str(rest.as_str());
    }
    Ok(out.into())
}

/// The range that the arguments of `SUBSTRING` name, within `0..length`.
fn part(a: Args<'_>, length: usize) -> Result<Range<usize>> {
    let (from, length) = (a.bigint(1)?, length as i64);
    let start = if from < 0 { length + from } else { from - 1 }.clamp(0, length);
    let end = a.get(2).as_i64().map_or(length, |wanted| (start + wanted).clamp(start, length));
    Ok(start as usize..end as usize)
}

fn instr(a: Args<'_>) -> Result {
    let (from, occurrence) = (a.get(2).as_i64().unwrap_or(1), a.get(3).as_i64().unwrap_or(1));
    let (Some(text), Some(part)) = (a.get(0).as_str(), a.get(1).as_str()) else {
        return Ok(count(0));
    };
    let (skipped, length) = (from.unsigned_abs() as usize, text.chars().count());
    if occurrence < 1 || skipped == 0 || skipped > length {
        return Ok(count(0));
    }
    // The next match lies within `start..end`.
    let (mut start, mut end, mut found) = (0, text.len(), 0);
    if from > 0 {
        start = byte_of(text, skipped - 1);
    } else {
        end = byte_of(text, length + 1 - skipped);
    }
    for done in 0..occurrence as usize {
        if done.saturating_mul(part.len()) > OVERLAP_BYTES_MAX {
            return Err("the part occurs too often".into());
        }
        let rest = text.get(start..end);
        let at = rest.and_then(|rest| if from > 0 { rest.find(part) } else { rest.rfind(part) });
        let Some(at) = at else { return Ok(count(0)) };
        found = start + at;
        if from > 0 {
            start = found + part.chars().next().map_or(0, char::len_utf8);
        } else {
            end = found + part.len() - part.chars().next_back().map_or(0, char::len_utf8);
        }
        if part.is_empty() {
            break;
        }
    }
    Ok(count(text.get(..found).unwrap_or_default().chars().count() + 1))
}

/// `start_of` gives the byte at which a character or a byte of a value starts.
fn pad(a: Args<'_>, side: Side, start_of: fn(&Value, usize) -> usize) -> Result<Option<Vec<u8>>> {
    let units = |it: &Value| it.as_str().map_or(raw(it).len(), |text| text.chars().count());
    let head = |it, units| raw(it).get(..start_of(it, units)).unwrap_or_default();
    let (value, filler) = (a.get(0), a.get(2));
    let (Ok(length), period @ 1..) = (usize::try_from(a.int(1)?), units(filler)) else {
        return Ok(None);
    };
    let missing = length.saturating_sub(units(value));
    let (kept, last) = (head(value, length), head(filler, missing % period));
    check_bytes(kept.len() + last.len() + missing / period * raw(filler).len())?;
    let whole = raw(filler).repeat(missing / period);
    Ok(Some(match side {
        Side::Left => [&whole, last, kept].concat(),
        Side::Right => [kept, &whole, last].concat(),
    }))
}

fn split_bytes(a: Args<'_>) -> Result {
    let (bytes, separator) = (a.bytes(0)?, a.bytes(1)?);
    if separator.is_empty() && !bytes.is_empty() {
        return array_of((0..bytes.len()).map(|at| Ok(bytes.slice(at..=at).into())));
    }
    let cuts = memchr::memmem::find_iter(bytes, separator).filter(|_| !separator.is_empty());
    let mut start = 0;
    array_of(cuts.chain([bytes.len()]).map(|end| {
        Ok(bytes.slice(std::mem::replace(&mut start, end + separator.len())..end).into())
    }))
}

/// Reads units of UTF-16 that are written as `\uXXXX`.
fn unescape(text: &str) -> Option<String> {
    let units = text.strip_prefix(r"\u")?.split(r"\u").map(|digits| {
        let is_valid = digits.len() == 4 && digits.bytes().all(|it| it.is_ascii_hexdigit());
        u16::from_str_radix(digits, 16).ok().filter(|_| is_valid)
    });
    String::from_utf16(&units.collect::<Option<Vec<_>>>()?).ok()
}
