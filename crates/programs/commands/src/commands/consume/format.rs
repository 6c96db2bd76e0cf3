//! How records are printed: by a template in the letters of kcat, or as lines of JSON.

use super::schemas::Converted;
use crate::blob::Blob;
use headwater_consumer::Record;
use serde::Serialize;
use serde_json::value::RawValue;
use std::io::{self, Write};
use std::str::FromStr;

/// A template, read once.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Template(Vec<Part>);

#[derive(Clone, Debug, PartialEq, Eq)]
enum Part {
    Text(Vec<u8>),
    Value,
    ValueLength,
    Key,
    KeyLength,
    Topic,
    Partition,
    Offset,
    Time,
    Headers,
}

impl FromStr for Template {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let mut parts = Vec::new();
        let mut plain = Vec::new();
        let mut letters = text.chars();
        while let Some(letter) = letters.next() {
            let part = match letter {
                '\\' => {
                    plain.push(escaped(&mut letters)?);
                    continue;
                }
                '%' => match letters.next() {
                    Some('s' | 'v') => Part::Value,
                    Some('S' | 'V') => Part::ValueLength,
                    Some('k') => Part::Key,
                    Some('K') => Part::KeyLength,
                    Some('t') => Part::Topic,
                    Some('p') => Part::Partition,
                    Some('o') => Part::Offset,
                    Some('T') => Part::Time,
                    Some('h') => Part::Headers,
                    Some('%') => {
                        plain.push(b'%');
                        continue;
                    }
                    Some(other) => return Err(format!("%{other} stands for nothing")),
                    None => return Err("a % at the end stands for nothing; %% is one".to_owned()),
                },
                letter => {
                    plain.extend(letter.encode_utf8(&mut [0; 4]).as_bytes());
                    continue;
                }
            };
            if !plain.is_empty() {
                parts.push(Part::Text(std::mem::take(&mut plain)));
            }
            parts.push(part);
        }
        if !plain.is_empty() {
            parts.push(Part::Text(plain));
        }
        Ok(Self(parts))
    }
}

fn escaped(letters: &mut std::str::Chars<'_>) -> Result<u8, String> {
    match letters.next() {
        Some('n') => Ok(b'\n'),
        Some('r') => Ok(b'\r'),
        Some('t') => Ok(b'\t'),
        Some('0') => Ok(0),
        Some('\\') => Ok(b'\\'),
        Some('x') => {
            let digits: String = letters.take(2).collect();
            u8::from_str_radix(&digits, 16).map_err(|_| format!("\\x{digits} is no byte"))
        }
        Some(other) => Err(format!("\\{other} stands for nothing")),
        None => Err("a \\ at the end stands for nothing; \\\\ is one".to_owned()),
    }
}

impl Template {
    /// Writes a record. Keys and values that were not converted are written as they are, whatever they hold.
    ///
    /// # Errors
    /// When `out` cannot be written.
    pub fn write(&self, record: &Record, json: &Converted, out: &mut dyn Write) -> io::Result<()> {
        let key = json.key.as_deref().map(|json| json.get().as_bytes()).or(record.key());
        let value = json.value.as_deref().map(|json| json.get().as_bytes()).or(record.value());
        // As kcat has it: -1 where there is none.
        let length = |bytes: Option<&[u8]>| bytes.map_or(-1, |bytes| bytes.len() as i64);
        for part in &self.0 {
            match part {
                Part::Text(text) => out.write_all(text)?,
                Part::Value => out.write_all(value.unwrap_or_default())?,
                Part::ValueLength => write!(out, "{}", length(record.value().and(value)))?,
                Part::Key => out.write_all(key.unwrap_or_default())?,
                Part::KeyLength => write!(out, "{}", length(key))?,
                Part::Topic => out.write_all(record.topic().as_bytes())?,
                Part::Partition => write!(out, "{}", record.partition())?,
                Part::Offset => write!(out, "{}", record.offset())?,
                Part::Time => write!(out, "{}", record.timestamp())?,
                Part::Headers => {
                    for (number, header) in record.headers().enumerate() {
                        if number > 0 {
                            out.write_all(b",")?;
                        }
                        out.write_all(header.key)?;
                        out.write_all(b"=")?;
                        out.write_all(header.value.unwrap_or(b"NULL"))?;
                    }
                }
            }
        }
        Ok(())
    }
}

/// A record as a program reads it.
#[derive(Serialize)]
struct Row<'a> {
    topic: &'a str,
    partition: i32,
    offset: i64,
    timestamp: i64,
    key: Option<Payload<'a>>,
    value: Option<Payload<'a>>,
    headers: Vec<(Blob, Option<Blob>)>,
}

#[derive(Serialize)]
#[serde(untagged)]
enum Payload<'a> {
    Json(&'a RawValue),
    Bytes(Blob),
}

impl<'a> Payload<'a> {
    fn of(json: Option<&'a RawValue>, bytes: Option<&[u8]>) -> Option<Self> {
        json.map(Self::Json).or_else(|| bytes.map(|bytes| Self::Bytes(bytes.into())))
    }
}

/// Writes a record as one line of JSON.
///
/// # Errors
/// When `out` cannot be written.
pub fn write_json(record: &Record, json: &Converted, out: &mut dyn Write) -> io::Result<()> {
    let headers = record.headers().map(|header| (header.key.into(), header.value.map(Into::into)));
    let row = Row {
        topic: record.topic(),
        partition: record.partition(),
        offset: record.offset(),
        timestamp: record.timestamp(),
        key: Payload::of(json.key.as_deref(), record.key()),
        value: Payload::of(json.value.as_deref(), record.value()),
        headers: headers.collect(),
    };
    serde_json::to_writer(&mut *out, &row).map_err(io::Error::from)?;
    out.write_all(b"\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn templates_are_read() {
        let template: Template = r"%t-%p\t%k=%s\x41%%\n".parse().unwrap();
        let expected = [
            Part::Topic,
            Part::Text(b"-".to_vec()),
            Part::Partition,
            Part::Text(b"\t".to_vec()),
            Part::Key,
            Part::Text(b"=".to_vec()),
            Part::Value,
            Part::Text(b"A%\n".to_vec()),
        ];
        assert_eq!(template.0, expected);
        for text in ["%", "%x", r"\", r"\q", r"\xg0"] {
            assert!(text.parse::<Template>().is_err(), "{text}");
        }
    }
}
