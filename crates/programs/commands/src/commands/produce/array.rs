//! `produce --json-array`: splits a JSON array into its elements, with one element in memory at a time.
//!
//! An element loses only the spaces between its tokens. Numbers keep their digits, and fields their order.

use super::input::Cut;
use super::parsed::Parsed;
use crate::input_file::{Entry, Fault, UTF8_MARK};
use crate::json_file;
use serde_json::value::RawValue;
use std::collections::BTreeMap;
use std::io::{BufRead, Bytes};

/// The elements of one file. Several arrays may follow each other, as the pages of an API do.
pub struct Elements<R> {
    input: Bytes<R>,
    bytes_max: usize,
    line: u64,
    place: Place,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Place {
    BeforeArray,
    AfterOpening,
    AfterComma,
    AfterArray,
}

/// Tells the bytes of strings from those of the structure.
#[derive(Default)]
struct Strings {
    is_inside: bool,
    is_escaped: bool,
}

impl Strings {
    fn contain(&mut self, byte: u8) -> bool {
        let was_inside = self.is_inside;
        self.is_inside ^= byte == b'"' && !self.is_escaped;
        self.is_escaped = was_inside && byte == b'\\' && !self.is_escaped;
        was_inside || self.is_inside
    }
}

impl<R: BufRead> Elements<R> {
    pub fn new(input: R, bytes_max: usize) -> Self {
        Self { input: input.bytes(), bytes_max, line: 1, place: Place::BeforeArray }
    }

    fn byte(&mut self) -> Result<Option<u8>, Fault> {
        let byte = self.input.next().transpose()?;
        self.line += u64::from(byte == Some(b'\n'));
        Ok(byte)
    }

    /// The next element as compact JSON.
    pub fn next(&mut self) -> Result<Option<Entry<Vec<u8>>>, Fault> {
        loop {
            let is_outside = matches!(self.place, Place::BeforeArray | Place::AfterArray);
            let cause = match (self.byte()?, self.place) {
                (Some(b' ' | b'\t' | b'\r' | b'\n'), _) => continue,
                (Some(byte), _) if is_outside && UTF8_MARK.contains(&byte) => continue,
                (Some(b'['), _) if is_outside => {
                    self.place = Place::AfterOpening;
                    continue;
                }
                (Some(b']'), Place::AfterOpening) => {
                    self.place = Place::AfterArray;
                    continue;
                }
                (None, Place::AfterArray) => return Ok(None),
                (Some(b'{'), Place::BeforeArray) => {
                    return Err(Fault::at(self.line, "the input is a JSON object, not an array")
                        .with_remedy(
                            "leave out --json-array if each line is a record, or select the array with `jq .FIELD`",
                        ));
                }
                (Some(b'/' | b'#'), _) => "JSON allows no comments",
                (_, Place::BeforeArray) => "expected a JSON array, which begins with [",
                (_, Place::AfterArray) => "more text follows the array",
                (None, _) => "the input ends before the array's ]",
                (Some(b']'), _) => "JSON allows no comma before ]",
                (Some(first), _) => return self.element(first).map(Some),
            };
            return Err(Fault::at(self.line, cause));
        }
    }

    fn element(&mut self, first: u8) -> Result<Entry<Vec<u8>>, Fault> {
        let (line, mut next) = (self.line, Some(first));
        let (mut text, mut strings, mut depth) = (Vec::new(), Strings::default(), 0_usize);
        while let Some(byte) = next {
            match (strings.contain(byte), byte) {
                (false, b',' | b']') if depth == 0 => break,
                (false, b'[' | b'{') => depth += 1,
                (false, b']' | b'}') => depth = depth.saturating_sub(1),
                _ => {}
            }
            text.push(byte);
            // The parser rejects a line break in a string. Without this, one lost quote would swallow the rest.
            if strings.is_inside && byte == b'\n' {
                break;
            }
            if text.len() > self.bytes_max {
                return Err(Fault::too_long(line, self.bytes_max));
            }
            next = self.byte()?;
        }
        if let Err(error) = serde_json::from_slice::<&RawValue>(&text) {
            let line = line + error.line().saturating_sub(1) as u64;
            return Err(Fault::at(line, json_file::cause(&text, &error)));
        }
        self.place = match next {
            Some(b',') => Place::AfterComma,
            Some(_) => Place::AfterArray,
            // A number may have lost digits.
            None => return Err(Fault::at(self.line, "the input ends before the array's ]")),
        };
        let (read_bytes, mut strings) = (text.len() + 1, Strings::default());
        text.retain(|&byte| strings.contain(byte) || !byte.is_ascii_whitespace());
        Ok(Entry { content: text, line, read_bytes })
    }
}

/// The encoded record of an element.
pub fn record(element: Vec<u8>, cut: &Cut) -> Result<Parsed, String> {
    let key = cut.key_field.as_deref().map(|name| key_of(&element, name, cut)).transpose()?;
    let value = Some(element).filter(|element| !cut.tombstones || element != b"null");
    cut.writers.encode(Parsed { key: key.map(String::into_bytes), value, ..Parsed::default() })
}

fn key_of(element: &[u8], name: &str, cut: &Cut) -> Result<String, String> {
    let fields: BTreeMap<String, &RawValue> = serde_json::from_slice(element).unwrap_or_default();
    let json = fields.get(name).map(|json| json.get()).filter(|json| *json != "null");
    let json = json.ok_or_else(|| format!("the element has no value in the key field {name:?}"))?;
    Ok(match &cut.writers.key {
        Some(writer) if writer.schema().field(name).is_some() && !json.starts_with('{') => {
            format!("{{{}:{json}}}", serde_json::Value::from(name))
        }
        Some(_) => json.to_owned(),
        None => serde_json::from_str(json).unwrap_or_else(|_| json.to_owned()),
    })
}
