//! Downloads of all records that match, and of one record's bytes. Nothing in them is cut.
//!
//! A failure midway breaks the answer off without its last chunk, so a browser marks the download as failed.

use super::decode::{Content, Decoder, Piece};
use super::filter::Filter;
use super::pages::first;
use super::query::RecordQuery;
use super::record::Record;
use super::scan::{Pace, Scan};
use super::worker::{self, Length, Out};
use crate::calls::parse;
use crate::failure::{Failure, Outcome};
use crate::request::{Caller, Request};
use crate::session::Session;
use axum::body::{Body, Bytes};
use axum::extract::Query;
use axum::http::header;
use axum::response::{IntoResponse, Response};
use futures_util::stream::{self, StreamExt};
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use std::borrow::Cow;
use std::sync::Arc;

pub(super) const NAME: &str = "records/download";
pub(super) const EXPORT: &str = "records/export";
/// The reader hands its text on once it has so many bytes.
const CHUNK_BYTES: usize = 64 << 10;
/// The mark tells spreadsheets that the file is UTF-8.
const CSV_HEAD: &str = "\u{feff}partition,offset,timestamp,key,value,headers,error\r\n";

#[derive(Deserialize)]
pub(super) struct Download {
    /// A [`RecordQuery`] as JSON.
    query: String,
    kind: Kind,
}

#[derive(Deserialize)]
struct Export {
    query: RecordQuery,
    kind: Kind,
}

#[derive(Clone, Copy, PartialEq, Deserialize)]
#[serde(rename_all = "lowercase")]
enum Kind {
    Jsonl,
    Csv,
    /// The bytes of the first record's key.
    Key,
    Value,
}

pub(super) async fn download(caller: Caller, Query(input): Query<Download>) -> Outcome<Response> {
    let request = Request::new(caller, NAME, input.query.as_bytes())?;
    let export = Export { query: parse(input.query.as_bytes())?, kind: input.kind };
    request.read(answer(&request, export)).await
}

/// The same for a query with `.proto` files, which fit no URL. A form sends `export=JSON` as `text/plain`.
pub(super) async fn export(caller: Caller, body: Bytes) -> Outcome<Response> {
    let json = body.strip_prefix(b"export=").unwrap_or(&body[..]);
    let request = Request::new(caller, EXPORT, json)?;
    let export: Export = parse(json)?;
    request.read(answer(&request, export)).await
}

async fn answer(request: &Arc<Request>, export: Export) -> Outcome<Response> {
    let Export { query, kind } = export;
    let (media, ending) = match kind {
        Kind::Jsonl => ("application/x-ndjson", "jsonl"),
        Kind::Csv => ("text/csv; charset=utf-8", "csv"),
        Kind::Key => ("application/octet-stream", "key.bin"),
        Kind::Value => ("application/octet-stream", "value.bin"),
    };
    let name =
        query.topic.replace(|it: char| !it.is_ascii_alphanumeric() && !"._-".contains(it), "_");
    let work = async move |session: &Arc<Session>, out: Out<Vec<u8>>| {
        if matches!(kind, Kind::Jsonl | Kind::Csv) {
            return write_all(session, &query, kind, out).await;
        }
        let record = first(session, &query).await?;
        let bytes = if kind == Kind::Key { record.key() } else { record.value() };
        send_in_chunks(&out, bytes.unwrap_or_default()).await
    };
    let chunks = worker::start(Arc::clone(request.session()), Length::Long, work).await?;
    let mut chunks = Arc::clone(request).watch(chunks);
    // A failure at the start gets its own status.
    let first = chunks.next().await.transpose()?;
    let chunks = stream::iter(first.map(Ok)).chain(chunks);
    let body =
        Body::from_stream(chunks.map(|it| it.map_err(|it| std::io::Error::other(it.message))));
    let headers = [
        (header::CONTENT_TYPE, media),
        (header::CONTENT_DISPOSITION, &format!("attachment; filename=\"{name}.{ending}\"")),
        (header::CACHE_CONTROL, "no-store"),
        (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
    ];
    Ok((headers, body).into_response())
}

async fn write_all(
    session: &Arc<Session>,
    query: &RecordQuery,
    kind: Kind,
    out: Out<Vec<u8>>,
) -> Outcome<()> {
    let mut filter = Filter::new(query.filter.as_ref())?;
    let mut decoder = Decoder::new(session, query);
    let mut scan = Scan::of_all(session, query, Pace::Bulk).await?;
    let mut chunk = Vec::from(if kind == Kind::Csv { CSV_HEAD } else { "" });
    let mut has_begun = false;
    while let Some(records) = scan.next_of_all().await? {
        for record in filter.keep(&records, &mut decoder).await? {
            let line = Line::new(record, &mut decoder).await?;
            let written = if kind == Kind::Csv {
                line.write_csv(&mut chunk)
            } else {
                line.write_json(&mut chunk)
            };
            written.map_err(Failure::unavailable)?;
            if chunk.len() >= CHUNK_BYTES {
                send_in_chunks(&out, &std::mem::take(&mut chunk)).await?;
            }
        }
        // The answer begins once a broker has given records, however long the first match takes.
        if !records.is_empty() && !std::mem::replace(&mut has_begun, true) {
            out.send(std::mem::take(&mut chunk)).await?;
        }
    }
    out.send(chunk).await
}

/// Each chunk has its own time limit, so a slow client also gets a large record.
async fn send_in_chunks(out: &Out<Vec<u8>>, bytes: &[u8]) -> Outcome<()> {
    for chunk in bytes.chunks(CHUNK_BYTES) {
        out.send(chunk.to_vec()).await?;
    }
    Ok(())
}

/// A record in the form of `headwater consume --output json`.
#[derive(Serialize)]
struct Line<'a> {
    topic: &'a str,
    partition: i32,
    offset: i64,
    timestamp: i64,
    key: Option<Cell<'a>>,
    value: Option<Cell<'a>>,
    headers: Vec<(Cow<'a, str>, Option<Cell<'a>>)>,
    #[serde(skip_serializing_if = "Option::is_none")]
    error: Option<String>,
}

#[derive(Serialize)]
#[serde(untagged)]
enum Cell<'a> {
    Json(Box<RawValue>),
    Text(&'a str),
    Bytes { hex: String },
}

impl<'a> Line<'a> {
    async fn new(record: &'a Record, decoder: &mut Decoder) -> Outcome<Line<'a>> {
        let (formats, mut error) = (decoder.formats, None);
        let mut cell = async |piece: Option<Piece<'a>>| {
            let Some(piece) = piece else { return Ok::<_, Failure>(None) };
            let decoded = decoder.decode(piece).await.or_fail()?;
            error = error.take().or(decoded.fault.map(|it| it.reason().to_owned()));
            Ok(Some(match decoded.content {
                // JSON has line breaks only between its tokens.
                Content::Json(json) => Cell::Json(
                    RawValue::from_string(json.replace(['\r', '\n'], " "))
                        .map_err(Failure::unavailable)?,
                ),
                Content::Text(text) => Cell::Text(text),
                Content::Bytes(bytes) => Cell::Bytes { hex: hex::encode(bytes) },
            }))
        };
        let (key, value) = (cell(formats.key(record)).await?, cell(formats.value(record)).await?);
        let mut headers = Vec::new();
        for (name, piece) in formats.headers(record) {
            headers.push((String::from_utf8_lossy(name), cell(piece).await?));
        }
        let (partition, offset, timestamp) =
            (record.partition(), record.offset(), record.timestamp());
        Ok(Line { topic: record.topic(), partition, offset, timestamp, key, value, headers, error })
    }

    fn write_json(&self, out: &mut Vec<u8>) -> serde_json::Result<()> {
        serde_json::to_writer(&mut *out, self).map(|()| out.push(b'\n'))
    }

    /// Null is a cell without quotes, and an empty text is `""`.
    fn write_csv(&self, out: &mut Vec<u8>) -> serde_json::Result<()> {
        let text = |cell: &'_ Cell<'_>| match cell {
            Cell::Json(json) => json.get().to_owned(),
            Cell::Text(text) => (*text).to_owned(),
            Cell::Bytes { hex } => format!("0x{hex}"),
        };
        let headers =
            (!self.headers.is_empty()).then(|| serde_json::to_string(&self.headers)).transpose()?;
        out.extend(format!("{},{},{}", self.partition, self.offset, self.timestamp).bytes());
        for cell in [
            self.key.as_ref().map(text),
            self.value.as_ref().map(text),
            headers,
            self.error.clone(),
        ] {
            out.push(b',');
            if let Some(text) = cell {
                let guard = if may_be_formula(&text) { "'" } else { "" };
                out.extend(format!("\"{guard}{}\"", text.replace('"', "\"\"")).bytes());
            }
        }
        out.extend(b"\r\n");
        Ok(())
    }
}

/// Whether a spreadsheet could take a cell for a formula. Some also take the full-width signs.
fn may_be_formula(text: &str) -> bool {
    let signs = ['=', '+', '-', '@', '＝', '＋', '－', '＠'];
    let visible = text.trim_start_matches(|it: char| it.is_whitespace() || it.is_control());
    (text.starts_with(['\t', '\r', '\n']) || visible.starts_with(signs)) && !is_number(text)
}

/// Rust also parses `-inf` and `-NaN`, which a spreadsheet takes for formulas.
fn is_number(text: &str) -> bool {
    text.parse::<f64>().is_ok() && !text.ends_with(char::is_alphabetic)
}
