//! A record as the page gets it. The server cuts long texts, so that no record can freeze the page.

use super::columns;
use super::decode::{Content, Decoded, Decoder, Piece, RecordFormat};
use super::record::Record;
use super::resend::ERROR_TOPIC;
use crate::calls::Long;
use headwater_formats::framing::SchemaId;
use headwater_formats::json::scan::Scanner;
use serde::Serialize;
use ts_rs::TS;

/// The bounds on one row.
#[derive(Clone, Copy)]
pub(super) struct Room {
    /// Bytes of the text of a key or a value.
    text_bytes: usize,
    headers: usize,
    /// Bytes of a header's name or text.
    header_bytes: usize,
}

pub(super) const IN_LIST: Room = Room { text_bytes: 400, headers: 0, header_bytes: 0 };
pub(super) const IN_DETAIL: Room =
    Room { text_bytes: 128 << 10, headers: 100, header_bytes: 4 << 10 };
/// A reason may quote a record.
const REASON_BYTES_MAX: usize = 400;
const TOPIC_BYTES_MAX: usize = 249;

#[derive(Clone, Serialize, TS)]
pub(super) struct RecordRow {
    partition: i32,
    offset: Long,
    timestamp: Long,
    pub key: Option<RecordText>,
    pub value: Option<RecordText>,
    headers: Vec<(String, Option<RecordText>)>,
    /// Whether `headers` lacks a header or a part of a name.
    lacks_headers: bool,
    /// The field of each of the query's columns, if the record has it.
    fields: Vec<Option<RecordText>>,
    /// The original topic of a dead letter.
    origin: Option<String>,
}

#[derive(Clone, Serialize, TS)]
pub(super) struct RecordText {
    /// `Json`, `Text` or `Hex`.
    format: RecordFormat,
    text: String,
    is_cut: bool,
    /// The size in the record.
    #[ts(type = "number")]
    bytes: usize,
    /// The reason why the text is hex.
    problem: Option<String>,
    pub schema: Option<RecordSchema>,
    /// The format from which a decoder without a registry has made the JSON.
    source: Option<RecordFormat>,
}

#[derive(Clone, Serialize, TS)]
pub(super) struct RecordSchema {
    /// A record that names its schema by a GUID has none.
    pub id: Option<i32>,
    /// The name of the Avro record or the Protobuf message.
    name: Option<String>,
    /// `AVRO`, `PROTOBUF` or `JSON`.
    kind: Option<String>,
}

impl RecordRow {
    pub async fn new(
        record: &Record,
        decoder: &mut Decoder,
        room: Room,
        columns: &[String],
    ) -> RecordRow {
        let formats = decoder.formats;
        let (mut headers, mut lacks_headers) =
            (Vec::new(), record.headers().nth(room.headers).is_some());
        for (name, piece) in formats.headers(record).take(room.headers) {
            lacks_headers |= name.len() > room.header_bytes;
            let name = String::from_utf8_lossy(name.get(..room.header_bytes).unwrap_or(name));
            headers.push((name.into_owned(), text(piece, decoder, room.header_bytes).await));
        }
        let mut fields = vec![None; columns.len()];
        let mut texts = [None, None];
        let pieces = [("key.", formats.key(record)), ("value.", formats.value(record))];
        for ((prefix, piece), text) in pieces.into_iter().zip(&mut texts) {
            let Some(piece) = piece else { continue };
            let decoded = decoder.decode(piece).await;
            for (column, field) in columns.iter().zip(&mut fields) {
                if let (Some(path), Content::Json(json)) =
                    (column.strip_prefix(prefix), &decoded.content)
                {
                    *field =
                        columns::find(json, path).map(|it| RecordText::field(it, room.text_bytes));
                }
            }
            *text = Some(RecordText::new(piece, decoded, room.text_bytes));
        }
        for (column, field) in columns.iter().zip(&mut fields) {
            if let Some(name) = column.strip_prefix("headers.") {
                let last = formats.headers(record).filter(|it| it.0 == name.as_bytes()).last();
                *field = text(last.and_then(|it| it.1), decoder, room.text_bytes).await;
            }
        }
        let [key, value] = texts;
        RecordRow {
            partition: record.partition(),
            offset: Long(record.offset()),
            timestamp: Long(record.timestamp()),
            key,
            value,
            headers,
            lacks_headers,
            fields,
            origin: record
                .last_text(ERROR_TOPIC)
                .filter(|it| (1..=TOPIC_BYTES_MAX).contains(&it.len()))
                .map(str::to_owned),
        }
    }
}

async fn text(
    piece: Option<Piece<'_>>,
    decoder: &mut Decoder,
    bytes_max: usize,
) -> Option<RecordText> {
    let piece = piece?;
    Some(RecordText::new(piece, decoder.decode(piece).await, bytes_max))
}

impl RecordText {
    fn new(piece: Piece<'_>, decoded: Decoded<'_>, bytes_max: usize) -> RecordText {
        let (format, text, is_cut) = match &decoded.content {
            Content::Json(text) => {
                (RecordFormat::Json, cut(text, bytes_max), text.len() > bytes_max)
            }
            Content::Text(text) => {
                (RecordFormat::Text, cut(text, bytes_max), text.len() > bytes_max)
            }
            Content::Bytes(bytes) => {
                let shown = bytes.get(..bytes_max / 2).unwrap_or(bytes);
                (RecordFormat::Hex, hex::encode(shown), shown.len() < bytes.len())
            }
        };
        let schema = decoded.framed.map(|framed| RecordSchema {
            id: if let SchemaId::Id(id) = framed.id() { Some(id) } else { None },
            name: framed.schema().name().map(str::to_owned),
            kind: Some(framed.schema_type().to_string()),
        });
        let problem = decoded.fault.map(|fault| cut(fault.reason(), REASON_BYTES_MAX));
        RecordText {
            format,
            text,
            is_cut,
            bytes: piece.bytes.len(),
            problem,
            schema,
            source: decoded.source,
        }
    }

    /// A part of valid JSON. A string loses its quotes.
    fn field(json: &str, bytes_max: usize) -> RecordText {
        let string = json.starts_with('"').then(|| Scanner::new(json).string().ok()).flatten();
        let format = if string.is_some() { RecordFormat::Text } else { RecordFormat::Json };
        let text = string.as_deref().unwrap_or(json);
        let (is_cut, bytes) = (text.len() > bytes_max, text.len());
        RecordText {
            format,
            text: cut(text, bytes_max),
            is_cut,
            bytes,
            problem: None,
            schema: None,
            source: None,
        }
    }
}

fn cut(text: &str, bytes_max: usize) -> String {
    (0..=bytes_max.min(text.len()))
        .rev()
        .find_map(|end| text.get(..end))
        .unwrap_or_default()
        .to_owned()
}
