//! Reads and writes offsets in Debezium's form.

use crate::event::{Start, token_time};
use crate::history::History;
use crate::reader::Stored;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use headwater_connector::{Error, Json, json};
use mongodb::bson::{RawDocument, RawDocumentBuf, Timestamp, rawdoc};

pub(super) fn write(token: &RawDocument, is_in_snapshot: bool) -> Json {
    let (sec, ord) =
        token_time(token).map_or((-1, -1), |it| (i64::from(it.time), i64::from(it.increment)));
    let token = STANDARD.encode(token.as_bytes());
    match is_in_snapshot {
        true => json!({"sec": sec, "ord": ord, "resume_token": token, "initsync": true}),
        false => json!({"sec": sec, "ord": ord, "resume_token": token}),
    }
}

pub(super) fn parse(offset: Option<&Json>) -> Result<Stored, Error> {
    let Some(offset) = offset.filter(|it| !it.is_null()) else { return Ok(Stored::default()) };
    let field = |name| offset.get(name).filter(|it| !it.is_null());
    let number = |name| field(name).and_then(Json::as_u64).and_then(|it| u32::try_from(it).ok());
    let is_in_snapshot = field("initsync").is_some_and(|it| it == true || it == "true");
    let history = History::parse(offset)?;
    let start = match field("resume_token") {
        Some(text) => text.as_str().and_then(token).map(Start::After),
        None if is_in_snapshot && number("sec").unwrap_or(0) == 0 => {
            return Ok(Stored { start: None, is_in_snapshot, history });
        }
        None => {
            let time = number("sec").filter(|it| *it > 0).zip(number("ord"));
            time.map(|(time, increment)| Start::At(Timestamp { time, increment }))
        }
    };
    let invalid =
        "the offset has neither a valid resume_token nor sec and ord: correct it, or reset it";
    Ok(Stored { start: Some(start.ok_or_else(|| Error::fatal(invalid))?), is_in_snapshot, history })
}

/// The token is BSON in Base64. Before Debezium 2.6 it was the hex digits of the field `_data`.
fn token(text: &str) -> Option<RawDocumentBuf> {
    if !text.is_empty() && text.bytes().all(|it| it.is_ascii_hexdigit()) {
        return Some(rawdoc! {"_data": text});
    }
    let token = RawDocumentBuf::from_bytes(STANDARD.decode(text).ok()?).ok()?;
    matches!(token.get("_data"), Ok(Some(_))).then_some(token)
}
