//! Produces the records of a request of version 2. If one of them cannot be encoded, it sends none.

use super::MEDIA_TYPE;
use crate::call::{Call, JSON, answer};
use crate::encode::{Choice, Encoder, check_encoded};
use crate::encoders::Renewal;
use crate::format::{BASE64, Format};
use crate::lenient;
use crate::limits::Bounded;
use crate::refusal::{Outcome, Refusal, code};
use crate::send::{Sender, delivered};
use axum::http::StatusCode;
use axum::response::IntoResponse;
use base64::Engine;
use headwater_producer::{Part, Record};
use headwater_registry_client::formats::show;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use std::ops::Range;
use std::sync::Arc;

/// These content types name no format. They mean `binary` if the records are plainly in base64.
const GENERIC: [&str; 4] =
    [MEDIA_TYPE, "application/vnd.kafka+json", JSON, "application/octet-stream"];
/// A word can be the base64 of a shorter text by chance, as `Site` is that of `J+^`.
const PLAIN_TEXT_BYTES_MIN: usize = 6;
/// A shorter name can have as many capitals as base64 has.
const MIXED_CASE_BYTES_MIN: usize = 16;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Request<'a> {
    /// Without it keys have the format of the content type. Only Headwater has it.
    key_format: Option<Format>,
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
    let named = named_format(&call)?;
    let request: Request<'_> = serde_json::from_slice(&call.body)?;
    let items = request.records.0;
    if items.is_empty() {
        return Err(Refusal::new(422, "The request has no records"));
    }
    if named.is_none() && !is_plainly_base64(&items) {
        return Err(no_format());
    }
    let format = named.unwrap_or(Format::Binary);
    let of_path = call.param("partition").map(|_| call.number("partition")).transpose()?;
    let mut sender = Sender::new(&call).await?;
    for partition in items.iter().filter_map(|item| item.partition.or(of_path)) {
        sender.check(partition).await?;
    }

    let (has_keys, has_values) =
        (items.iter().any(|it| it.key.is_some()), items.iter().any(|it| it.value.is_some()));
    let keys =
        choice(request.key_format.unwrap_or(format), request.key_schema_id, request.key_schema);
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
        // A record that is too large fails alone, as it would in the producer.
        let fits = [(&keys, item.key), (&values, item.value)].into_iter().try_for_each(|part| {
            let given = part.0.as_deref().zip(part.1);
            given.map_or(Ok(()), |(encoder, data)| call.check_fits_record(encoder, data))
        });
        if let Err(refusal) = fits {
            spans.push(Err(refusal));
            continue;
        }
        let at = |part| {
            move |mut error: Refusal| {
                if error.status() == StatusCode::UNPROCESSABLE_ENTITY {
                    error.error_code = 400;
                }
                error.at(format_args!("records[{index}].{part}"))
            }
        };
        let key =
            append(&call, keys.as_deref(), item.key, &mut bytes).await.map_err(at(Part::Key))?;
        let value = append(&call, values.as_deref(), item.value, &mut bytes)
            .await
            .map_err(at(Part::Value))?;
        spans.push(Ok((item.partition.or(of_path), key, value)));
    }
    // The request must not keep large schemas while it waits for the brokers.
    let [key_schema_id, value_schema_id] = [keys, values].map(|encoder| encoder?.schema_id);

    let mut sent = Vec::with_capacity(spans.len());
    for span in spans {
        sent.push(match span {
            Ok((partition, key, value)) => {
                let [key, value] = [key, value].map(|span| bytes.get(span?));
                sender.send(Record { partition, key, value, ..Record::default() }).await
            }
            Err(refusal) => Err(refusal),
        });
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
    Ok((status, answer(&Report { offsets, key_schema_id, value_schema_id })).into_response())
}

/// `None` for a generic content type.
fn named_format(call: &Call) -> Outcome<Option<Format>> {
    let given = call.media_types("content-type").next().unwrap_or(MEDIA_TYPE);
    match GENERIC.iter().any(|generic| generic.eq_ignore_ascii_case(given)) {
        true => Ok(None),
        false => Format::of_media_type(given).map(Some).ok_or_else(no_format),
    }
}

fn no_format() -> Refusal {
    let [json, binary] = [Format::Json, Format::Binary].map(Format::media_type);
    Refusal::new(
        415,
        format_args!("The Content-Type must name a format, such as {json} or {binary}"),
    )
}

/// Whether all keys and values are base64, and not by chance as the word `test` is.
///
/// One of them must show that: it has padding or mixed case, or its bytes begin with zeros or are a text.
fn is_plainly_base64(items: &[Item<'_>]) -> bool {
    let (mut is_empty, mut is_plain) = (true, false);
    for data in items.iter().flat_map(|item| [item.key, item.value]).flatten() {
        let Ok(text) = serde_json::from_str::<String>(data.get()) else { return false };
        let Ok(bytes) = BASE64.decode(&text) else { return false };
        is_empty &= text.is_empty();
        is_plain |= text.ends_with('=')
            || has_mixed_case(&text)
            || bytes.starts_with(&[0, 0])
            || (bytes.len() >= PLAIN_TEXT_BYTES_MIN && show::readable(&bytes, |_| false).is_some());
    }
    is_empty || is_plain
}

/// About two in five characters of base64 are capitals. A name has fewer, or no small letters.
fn has_mixed_case(text: &str) -> bool {
    text.len() >= MIXED_CASE_BYTES_MIN
        && text.bytes().filter(u8::is_ascii_uppercase).count() * 5 > text.len()
        && text.bytes().any(|byte| byte.is_ascii_lowercase())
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
    let encoder = call.encoder(call.name("topic"), part, &choice, Renewal::WhenDue).await;
    encoder.map(Some).map_err(|error| error.at(format_args!("{part}_schema")))
}

async fn append(
    call: &Call,
    encoder: Option<&Encoder>,
    data: Option<&RawValue>,
    bytes: &mut Vec<u8>,
) -> Outcome<Option<Range<usize>>> {
    let Some((encoder, data)) = encoder.zip(data) else { return Ok(None) };
    let start = bytes.len();
    let _memory = call.reserve_for_data(encoder, data).await?;
    encoder.append(data, bytes)?;
    check_encoded(bytes.len())?;
    call.keep_encoded(data, bytes)?;
    Ok(Some(start..bytes.len()))
}
