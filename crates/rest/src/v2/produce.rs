//! Produces the records of a request of version 2. If one of them cannot be encoded, it sends none.

use super::MEDIA_TYPE;
use crate::call::{Call, JSON, answer};
use crate::encode::{Choice, Encoder};
use crate::format::Format;
use crate::lenient;
use crate::limits::{Bounded, ENCODED_BYTES_MAX};
use crate::refusal::{Outcome, Refusal, code};
use crate::send::{Sender, delivered};
use axum::http::StatusCode;
use axum::response::IntoResponse;
use headwater_producer::{Part, Record};
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use std::ops::Range;
use std::sync::Arc;

/// These content types name no format, and mean `binary`.
const GENERIC: [&str; 4] =
    [MEDIA_TYPE, "application/vnd.kafka+json", JSON, "application/octet-stream"];

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Request<'a> {
    key_schema: Option<String>,
    #[serde(default, deserialize_with = "lenient::optional")]
    key_schema_id: Option<i32>,
    value_schema: Option<String>,
    #[serde(default, deserialize_with = "lenient::optional")]
    value_schema_id: Option<i32>,
    #[serde(borrow)]
    records: Bounded<Item<'a>>,
}

/// A misspelt `value` must not become a tombstone, so other fields are errors.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Item<'a> {
    #[serde(borrow)]
    key: Option<&'a RawValue>,
    #[serde(borrow)]
    value: Option<&'a RawValue>,
    #[serde(default, deserialize_with = "lenient::optional")]
    partition: Option<i32>,
}

#[derive(Serialize)]
struct Report {
    offsets: Vec<Place>,
    key_schema_id: Option<i32>,
    value_schema_id: Option<i32>,
}

#[derive(Default, Serialize)]
struct Place {
    partition: Option<i32>,
    offset: Option<i64>,
    error_code: Option<u32>,
    error: Option<String>,
}

pub(crate) async fn produce(call: Call) -> Outcome {
    let format = format(&call)?;
    let request: Request<'_> = serde_json::from_slice(&call.body)?;
    let items = request.records.0;
    if items.is_empty() {
        return Err(Refusal::new(422, "The request has no records"));
    }
    let fixed = call.param("partition").map(|_| call.number("partition")).transpose()?;
    let mut sender = Sender::new(&call).await?;
    for partition in items.iter().filter_map(|item| fixed.or(item.partition)) {
        sender.check(partition).await?;
    }

    let (has_keys, has_values) =
        (items.iter().any(|it| it.key.is_some()), items.iter().any(|it| it.value.is_some()));
    let keys = choice(format, request.key_schema_id, request.key_schema);
    let values = choice(format, request.value_schema_id, request.value_schema);
    for (is_missing, code, part) in [
        (has_keys && keys.is_none(), code::NO_KEY_SCHEMA, Part::Key),
        (has_values && values.is_none(), code::NO_VALUE_SCHEMA, Part::Value),
    ] {
        if is_missing {
            let message =
                format!("The request has {part}s, but no {part}_schema or {part}_schema_id");
            return Err(Refusal::new(code, message));
        }
    }
    let keys = encoder(&call, Part::Key, keys).await?;
    let values = encoder(&call, Part::Value, values).await?;

    let (mut bytes, mut spans) = (Vec::new(), Vec::with_capacity(items.len()));
    for (index, item) in items.iter().enumerate() {
        tokio::task::coop::consume_budget().await;
        let at = |part| move |error: Refusal| error.at(format_args!("records[{index}].{part}"));
        let key = append(keys.as_deref(), item.key, &mut bytes).map_err(at(Part::Key))?;
        let value = append(values.as_deref(), item.value, &mut bytes).map_err(at(Part::Value))?;
        spans.push((fixed.or(item.partition), key, value));
    }

    let mut sent = Vec::with_capacity(spans.len());
    for (partition, key, value) in spans {
        let [key, value] = [key, value].map(|span| bytes.get(span?));
        sent.push(sender.send(Record { partition, key, value, ..Record::default() }).await);
    }
    sender.finish();
    drop(bytes);

    let (mut status, mut offsets) = (StatusCode::OK, Vec::with_capacity(sent.len()));
    for one in sent {
        offsets.push(match delivered(&call, one).await {
            Ok(place) => Place {
                partition: Some(place.partition),
                offset: Some(place.offset.map_or(-1, |offset| offset.0)),
                ..Place::default()
            },
            Err(refusal) => {
                let code = match refusal.error_code {
                    code::UNAUTHENTICATED | code::UNAUTHORIZED => {
                        status = refusal.status();
                        refusal.error_code
                    }
                    code::KAFKA_RETRIABLE => code::KAFKA_RETRIABLE,
                    _ => code::KAFKA,
                };
                Place { error_code: Some(code), error: Some(refusal.message), ..Place::default() }
            }
        });
    }
    let [key_schema_id, value_schema_id] = [keys, values].map(|encoder| encoder?.schema_id);
    Ok((status, answer(&Report { offsets, key_schema_id, value_schema_id })).into_response())
}

fn format(call: &Call) -> Outcome<Format> {
    let given = call.media_types("content-type").next().unwrap_or(MEDIA_TYPE);
    let is_generic = GENERIC.iter().any(|generic| generic.eq_ignore_ascii_case(given));
    Format::of_media_type(given).or(is_generic.then_some(Format::Binary)).ok_or_else(|| {
        let example = Format::Json.media_type();
        Refusal::new(415, format_args!("The Content-Type must name a format, as {example} does"))
    })
}

/// `None` if the format needs a schema and the request names none. An id wins over a text.
fn choice(format: Format, id: Option<i32>, text: Option<String>) -> Option<Choice> {
    let plain = Choice { format: Some(format), ..Choice::default() };
    match format.schema_type() {
        None => Some(plain),
        Some(_) if id.is_some() => Some(Choice { id, ..plain }),
        Some(_) => Some(Choice { text: Some(text?), ..plain }),
    }
}

async fn encoder(call: &Call, part: Part, choice: Option<Choice>) -> Outcome<Option<Arc<Encoder>>> {
    let Some(choice) = choice else { return Ok(None) };
    let encoder = call.caller.encoder(call.name("topic"), part, &choice).await;
    encoder.map(Some).map_err(|error| error.at(format_args!("{part}_schema")))
}

fn append(
    encoder: Option<&Encoder>,
    data: Option<&RawValue>,
    bytes: &mut Vec<u8>,
) -> Outcome<Option<Range<usize>>> {
    let Some((encoder, data)) = encoder.zip(data) else { return Ok(None) };
    let start = bytes.len();
    encoder.append(data, bytes)?;
    if bytes.len() > ENCODED_BYTES_MAX {
        let message = format!("the records of one request may have {ENCODED_BYTES_MAX} bytes");
        return Err(Refusal::new(413, message));
    }
    Ok(Some(start..bytes.len()))
}
