//! Guesses the format of records that no statement describes, for PRINT.

use crate::{Registry, derive, kafka, scalar};
use bytes::Bytes;
use headwater_formats::framing::{self, BodyForm};
use headwater_formats::json::compact;
use headwater_formats::show::readable;
use headwater_schemas::SchemaType;
use headwater_sql_syntax::SqlType;
use std::sync::Arc;

/// The latest time that the guess accepts as a bound of a window: the start of the year 2200.
const WINDOW_MS_MAX: i64 = 7_258_118_400_000;

/// A format's name for a plain key, for a key with a window's start, and for one with a session.
type Names = [&'static str; 3];

macro_rules! names {
    ($name:literal) => {
        [$name, concat!("WINDOW(", $name, ")"), concat!("SESSION(", $name, ")")]
    };
}

/// Guesses the format of the keys or of the values of one topic. Each record narrows the guess.
pub struct Guesser {
    registry: Arc<dyn Registry>,
    subject: String,
    formats: Vec<&'static str>,
}

impl Guesser {
    /// A guesser that has seen no record.
    pub fn new(registry: Arc<dyn Registry>) -> Self {
        Self { registry, subject: String::new(), formats: Vec::new() }
    }

    /// Looks ids up in the context of this subject.
    #[must_use]
    pub fn with_subject(self, subject: String) -> Self {
        Self { subject, ..self }
    }

    /// The formats that fit the records so far, from the likeliest. If a record fits none of them,
    /// the guess starts anew with that record.
    pub fn formats(&self) -> Vec<&'static str> {
        self.formats.clone()
    }

    /// The only schema that [`Self::text`] may fetch for these bytes.
    pub fn schema_id(bytes: &Bytes) -> Option<framing::SchemaId> {
        split_id(bytes).map(|(id, _)| id)
    }

    /// The text of a key or a value in the likeliest format. Bytes of no known format are in hex.
    pub fn text(&mut self, bytes: Option<&Bytes>) -> String {
        let Some(bytes) = bytes else { return "<null>".to_owned() };
        let mut readings = self.readings(bytes);
        if readings.iter().any(|(name, _)| self.formats.contains(name)) {
            readings.retain(|(name, _)| self.formats.contains(name));
        }
        self.formats = readings.iter().map(|(name, _)| *name).collect();
        let first = readings.into_iter().next();
        first.map_or_else(|| format!("0x{}", hex::encode_upper(bytes)), |(_, text)| text)
    }

    /// Each format that fits, with its text.
    fn readings(&self, bytes: &Bytes) -> Vec<(&'static str, String)> {
        let plain = self.plain(bytes).into_iter().map(|([name, ..], text)| (name, text));
        let mut readings: Vec<_> = plain.collect();
        // The key of a window ends with the start. That of a session ends with the end and the start.
        if let Some((rest, start)) = split_time(bytes) {
            if let Some((key, end)) = split_time(&rest).filter(|(_, end)| *end >= start) {
                let session =
                    |([_, _, name], key): (Names, _)| (name, format!("[{key}@{start}/{end}]"));
                readings.extend(self.plain(&key).into_iter().map(session));
            }
            let window = |([_, name, _], key): (Names, _)| (name, format!("[{key}@{start}/-]"));
            readings.extend(self.plain(&rest).into_iter().map(window));
        }
        readings
    }

    fn plain(&self, bytes: &Bytes) -> Vec<(Names, String)> {
        let mut json = Vec::new();
        let json = compact(bytes, &mut json).ok().and_then(|()| String::from_utf8(json).ok());
        let text = readable(bytes, char::is_whitespace);
        let number = |ty| kafka::read(bytes, &ty).and_then(|value| scalar::text(&value)).ok();
        let others = [
            (names!("JSON"), json),
            (names!("KAFKA_STRING"), text.map(str::to_owned)),
            (names!("KAFKA_INT"), number(SqlType::Integer)),
            (names!("KAFKA_BIGINT"), number(SqlType::BigInt)),
            (names!("KAFKA_DOUBLE"), number(SqlType::Double)),
        ];
        let others = others.into_iter().filter_map(|(names, text)| Some((names, text?)));
        self.framed(bytes).into_iter().chain(others).collect()
    }

    /// The record as JSON, if it starts with the id of a schema that reads it.
    fn framed(&self, bytes: &Bytes) -> Option<(Names, String)> {
        let (id, rest) = split_id(bytes)?;
        let schema = self.registry.schema_in(&self.subject, id).ok()??;
        let (names, (indexes, body)) = match schema.schema_type() {
            SchemaType::Protobuf => (names!("PROTOBUF"), framing::read_indexes(&rest).ok()?),
            SchemaType::Json => (names!("JSON_SR"), (Vec::new(), rest)),
            _ => (names!("AVRO"), (Vec::new(), BodyForm::of(&schema).for_codec(rest))),
        };
        let mut json = Vec::new();
        derive::codec_at(&schema, &indexes).ok()?.to_json(&body, &mut json).ok()?;
        Some((names, String::from_utf8(json).ok()?))
    }
}

/// A small BIGINT starts like a record with the id 0, which no registry gives out.
fn split_id(bytes: &Bytes) -> Option<(framing::SchemaId, Bytes)> {
    framing::read(bytes).ok().filter(|it| it.0 != framing::SchemaId::Id(0))
}

/// Splits a plausible time off the end of bytes that hold more than the time.
fn split_time(bytes: &Bytes) -> Option<(Bytes, i64)> {
    let (rest, time) = bytes.split_last_chunk().filter(|(rest, _)| !rest.is_empty())?;
    let time = Some(i64::from_be_bytes(*time)).filter(|ms| (0..WINDOW_MS_MAX).contains(ms))?;
    Some((bytes.slice(..rest.len()), time))
}
