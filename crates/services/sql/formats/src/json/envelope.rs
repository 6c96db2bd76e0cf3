//! Reads the payload of Connect's default JSON, `{"schema": ..., "payload": ...}`.

use super::JsonReader;
use super::read::{Fields, Node, Root};
use crate::scalar::Outcome;
use crate::watch::{Bits, Presence};
use headwater_formats::json::scan::{Scanner, Token};
use headwater_formats::json::{EnvelopeReader, JsonOptions};
use headwater_formats::{Schema, Value};
use headwater_sql_syntax::SqlType;
use parking_lot::RwLock;
use std::collections::VecDeque;

/// The most schemas whose readers are kept. The oldest one makes room.
const SCHEMAS_MAX: usize = 32;

const MEMBERS: [&str; 2] = ["schema", "payload"];

/// The readers of payloads, by the text of their schema. A schema has none if the columns take the whole record.
#[derive(Default)]
pub(crate) struct Envelopes {
    readers: RwLock<VecDeque<(String, Option<Payload>)>>,
}

/// Reads the payloads of one schema.
struct Payload {
    reader: JsonReader,
    /// The watched fields that the schema has. `None` if the schema is null.
    declared: Option<Bits>,
}

impl Envelopes {
    /// As [`JsonReader::read`]. `plain` reads all records that are no envelopes.
    #[inline]
    pub fn read(
        &self,
        plain: &JsonReader,
        json: &[u8],
        row: &mut Vec<Value>,
    ) -> Outcome<Option<Presence>> {
        let may_be = match plain.fields() {
            Some(fields) => fields.may_unwrap(json),
            None => first_member(json).is_some(),
        };
        match may_be.then(|| self.read_payload(plain, json, row)).flatten() {
            Some(outcome) => outcome,
            None => plain.read(json, row),
        }
    }

    fn read_payload(
        &self,
        plain: &JsonReader,
        json: &[u8],
        row: &mut Vec<Value>,
    ) -> Option<Outcome<Option<Presence>>> {
        let readers = self.readers.read();
        let last = readers.back().map(|(text, _)| text.as_str());
        let (schema, payload) = split(str::from_utf8(json).ok()?, last)?;
        let mut read = |known: &Option<Payload>| {
            let Payload { reader, declared } = known.as_ref()?;
            let with_schema = |record: Presence| Presence {
                found: record.found | (declared.unwrap_or(0) & record.expected),
                has_schema: declared.is_some(),
                ..record
            };
            Some(reader.read(payload.as_bytes(), row).map(|found| found.map(with_schema)))
        };
        if let Some((_, reader)) = readers.iter().rev().find(|(text, _)| text == schema) {
            return read(reader);
        }
        drop(readers);
        let reader = Payload::new(plain, schema);
        let outcome = read(&reader);
        let mut readers = self.readers.write();
        if readers.len() >= SCHEMAS_MAX {
            readers.pop_front();
        }
        readers.push_back((schema.to_owned(), reader));
        outcome
    }
}

impl Payload {
    fn new(plain: &JsonReader, text: &str) -> Option<Self> {
        let schema = if text == "null" { None } else { Some(parse_schema(text)?) };
        let unwraps = match (plain.fields(), &plain.root) {
            // A table may have a column named `payload` itself.
            (Some(fields), _) => fields.own_members().all(|name| {
                schema
                    .iter()
                    .flat_map(Schema::fields)
                    .any(|it| it.name().eq_ignore_ascii_case(name))
            }),
            // A text or a map holds the whole record. The keys of stored tables rely on that.
            (_, root) => !matches!(root, Root::Bare(Node::Scalar(SqlType::String) | Node::Map(..))),
        };
        unwraps.then(|| Self {
            reader: schema.as_ref().map_or_else(|| plain.clone(), |it| plain.for_schema(it)),
            declared: schema.map(|it| plain.fields().map_or(0, |fields| fields.bits_in(&it))),
        })
    }
}

impl Fields {
    /// The members of an envelope that are columns themselves.
    fn own_members(&self) -> impl Iterator<Item = &'static str> {
        MEMBERS.into_iter().filter(|name| self.find(name, 0).is_some())
    }

    /// Whether `json` starts as an envelope whose payload may hold these columns.
    #[inline]
    pub(super) fn may_unwrap(&self, json: &[u8]) -> bool {
        first_member(json).is_some_and(|first| {
            self.list.len() > self.own_members().count()
                && (first == "schema" || self.find(first, 0).is_none())
        })
    }
}

/// The first key of an object, if an envelope has that member.
#[inline]
fn first_member(json: &[u8]) -> Option<&'static str> {
    let key = json.trim_ascii_start().strip_prefix(b"{")?.trim_ascii_start();
    if key.starts_with(br#""schema""#) {
        return Some("schema");
    }
    key.starts_with(br#""payload""#).then_some("payload")
}

/// The schema and the payload of an object that has no other members. Most records have the schema `likely`.
fn split<'a>(json: &'a str, likely: Option<&str>) -> Option<(&'a str, &'a str)> {
    let (mut scanner, mut schema, mut payload) = (Scanner::new(json), None, None);
    let mut more = scanner.peek().ok()? == Token::Object && scanner.open(b'}', 0).ok()?;
    while more {
        let (key, token) = (scanner.key().ok()?, scanner.peek().ok()?);
        match (&*key, token) {
            ("schema", Token::Object | Token::Null) if schema.is_none() => {
                let start = scanner.position();
                if !likely.is_some_and(|text| scanner.take(text.as_bytes())) {
                    scanner.skip(1).ok()?;
                }
                schema = json.get(start..scanner.position());
            }
            ("payload", _) if payload.is_none() => payload = Some(scanner.skip(1).ok()?),
            _ => return None,
        }
        more = scanner.more(b'}').ok()?;
    }
    scanner.end().ok()?;
    schema.zip(payload)
}

/// Connect's reader gives a schema only with a value that fits it, and an empty array fits all items.
pub(crate) fn parse_schema(text: &str) -> Option<Schema> {
    let record = format!(r#"{{"schema":{{"type":"array","items":{text}}},"payload":[]}}"#);
    let (array, _) = EnvelopeReader::new(JsonOptions::default()).decode(&record.into()).ok()?;
    Some(array?.value_schema()?.into_owned())
}
