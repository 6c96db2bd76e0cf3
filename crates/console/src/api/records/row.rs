//! A record as the page gets it. The server cuts long texts, so that no record can freeze the page.

use super::decode::{Content, Decoder, Piece, RecordFormat};
use super::record::Record;
use crate::calls::Long;
use headwater_formats::framing::SchemaId;
use headwater_formats::internal::show::to_hex;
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
    pub async fn new(record: &Record, decoder: &mut Decoder, room: Room) -> RecordRow {
        let formats = decoder.formats;
        let (mut headers, mut lacks_headers) =
            (Vec::new(), record.headers().nth(room.headers).is_some());
        for (name, piece) in formats.headers(record).take(room.headers) {
            lacks_headers |= name.len() > room.header_bytes;
            let name = String::from_utf8_lossy(name.get(..room.header_bytes).unwrap_or(name));
            headers.push((name.into_owned(), text(piece, decoder, room.header_bytes).await));
        }
        RecordRow {
            partition: record.partition(),
            offset: Long(record.offset()),
            timestamp: Long(record.timestamp()),
            key: text(formats.key(record), decoder, room.text_bytes).await,
            value: text(formats.value(record), decoder, room.text_bytes).await,
            headers,
            lacks_headers,
        }
    }
}

async fn text(
    piece: Option<Piece<'_>>,
    decoder: &mut Decoder,
    bytes_max: usize,
) -> Option<RecordText> {
    let piece = piece?;
    let decoded = decoder.decode(piece).await;
    let (format, text, is_cut) = match &decoded.content {
        Content::Json(text) => (RecordFormat::Json, cut(text, bytes_max), text.len() > bytes_max),
        Content::Text(text) => (RecordFormat::Text, cut(text, bytes_max), text.len() > bytes_max),
        Content::Bytes(bytes) => {
            let shown = bytes.get(..bytes_max / 2).unwrap_or(bytes);
            (RecordFormat::Hex, to_hex(shown), shown.len() < bytes.len())
        }
    };
    let schema = decoded.framed.map(|framed| RecordSchema {
        id: if let SchemaId::Id(id) = framed.id() { Some(id) } else { None },
        name: framed.schema().name().map(str::to_owned),
        kind: Some(framed.schema_type().to_string()),
    });
    let problem = decoded.fault.map(|fault| cut(fault.reason(), REASON_BYTES_MAX));
    Some(RecordText { format, text, is_cut, bytes: piece.bytes.len(), problem, schema })
}

fn cut(text: &str, bytes_max: usize) -> String {
    (0..=bytes_max.min(text.len()))
        .rev()
        .find_map(|end| text.get(..end))
        .unwrap_or_default()
        .to_owned()
}
