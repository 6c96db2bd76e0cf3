//! Produces the records of version 3. A body holds one JSON request or several in a row.
//!
//! Each request gets a report of its own, in the same order. A bad one does not stop the others. A body without a
//! length comes in pieces, and the reports of each piece go out at once.

use super::time;
use crate::call::{Call, JSON, typed, write};
use crate::encode::{Choice, Encoder, Strategy, decode_base64};
use crate::encoders::Renewal;
use crate::format::Format;
use crate::lenient;
use crate::limits::{Bounded, ITEMS_MAX};
use crate::members::NAME_AND_VALUE;
use crate::refusal::{Outcome, Refusal};
use crate::send::{Sender, delivered};
use axum::body::Body;
use axum::http::StatusCode;
use futures_util::{FutureExt, StreamExt, stream};
use headwater_http::{Operation, Pieces};
use headwater_producer::{Delivery, Header, Part, Record};
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use std::convert::Infallible;
use std::sync::Arc;
use tokio::sync::mpsc;

const LINE_END: &[u8] = b"\r\n";

/// A misspelt `value` or `data` must not become a tombstone, so other fields are errors.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Request<'a> {
    #[serde(default, deserialize_with = "lenient::optional")]
    partition_id: Option<i32>,
    #[serde(borrow)]
    headers: Option<Bounded<&'a RawValue>>,
    #[serde(borrow)]
    key: Option<Data<'a>>,
    #[serde(borrow)]
    value: Option<Data<'a>>,
    #[serde(borrow)]
    timestamp: Option<&'a RawValue>,
}

#[derive(Deserialize)]
struct NamedBytes {
    name: String,
    value: Option<String>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Data<'a> {
    #[serde(rename = "type")]
    format: Option<Format>,
    subject: Option<String>,
    subject_name_strategy: Option<Strategy>,
    #[serde(default, deserialize_with = "lenient::optional")]
    schema_id: Option<i32>,
    #[serde(default, deserialize_with = "lenient::optional")]
    schema_version: Option<i32>,
    schema: Option<String>,
    #[serde(borrow)]
    data: Option<&'a RawValue>,
}

#[derive(Serialize)]
struct Report<'a> {
    error_code: u32,
    cluster_id: &'a str,
    topic_name: &'a str,
    partition_id: i32,
    offset: i64,
    timestamp: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    key: Option<Encoded>,
    #[serde(skip_serializing_if = "Option::is_none")]
    value: Option<Encoded>,
}

/// The report on a key or a value. It must not keep the encoder, because each record may bring another large schema.
#[derive(Serialize)]
struct Encoded {
    #[serde(rename = "type")]
    format: Format,
    #[serde(skip_serializing_if = "Option::is_none")]
    subject: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    schema_id: Option<i32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    schema_version: Option<i32>,
    size: usize,
}

impl Encoded {
    fn new(encoder: &Encoder, size: usize) -> Self {
        let Encoder { format, schema_id, schema_version, .. } = *encoder;
        Self { format, subject: encoder.subject.clone(), schema_id, schema_version, size }
    }
}

/// `None` if the request has no such part.
type Used = Option<Encoded>;

/// Encodes the keys or the values of one body.
struct Half {
    part: Part,
    /// The records of a body mostly make the same choice, and a failed one must not cost a call for each of them.
    last: Option<(Choice, Outcome<Arc<Encoder>>)>,
    /// Whether the encoder of `last` is a cached latest schema, which may lack a version of the last second.
    may_be_old: bool,
    bytes: Vec<u8>,
}

pub(crate) async fn produce(mut call: Call) -> Outcome {
    // A long request must not keep its first piece.
    let body = std::mem::take(&mut call.body);
    let (first, is_last) = reports(&call, &body).await?;
    let Some(pieces) = call.head.extensions.get::<Pieces>().filter(|_| !is_last).cloned() else {
        return Ok(typed(JSON, first));
    };
    let (answer, mut further) = mpsc::channel(1);
    tokio::spawn(async move { produce_rest(&mut call, &pieces, &answer).await }.boxed());
    let all = stream::iter([first]).chain(stream::poll_fn(move |it| further.poll_recv(it)));
    Ok(typed(JSON, Body::from_stream(all.map(Ok::<_, Infallible>))))
}

/// A client that leaves does not stop the work on the pieces that have arrived.
async fn produce_rest(call: &mut Call, pieces: &Pieces, answer: &mpsc::Sender<Vec<u8>>) {
    loop {
        let outcome = match pieces.next().await {
            Ok(Some(piece)) => further_reports(call, &piece).await,
            Ok(None) => return,
            Err((status, text)) => Err(Refusal::new(status.as_u16().into(), text)),
        };
        let (text, is_last) = outcome.unwrap_or_else(|refusal| {
            let mut text = Vec::new();
            write(&refusal, &mut text);
            ([&text, LINE_END].concat(), true)
        });
        let _ = pieces.answering(answer.send(text)).await;
        if is_last {
            return;
        }
    }
}

/// The caller may have lost its permission since the last piece.
async fn further_reports(call: &mut Call, piece: &[u8]) -> Outcome<(Vec<u8>, bool)> {
    call.caller.renew("produce").await?;
    call.caller.need_topic(Operation::Write, call.name("topic"))?;
    reports(call, piece).await
}

/// Produces the requests of a body or of one piece. Gives their reports, and whether no further piece may follow.
async fn reports(call: &Call, body: &[u8]) -> Outcome<(Vec<u8>, bool)> {
    let (mut requests, mut is_torn) = (Vec::new(), false);
    for request in serde_json::Deserializer::from_slice(body).into_iter::<&RawValue>() {
        if requests.len() == ITEMS_MAX {
            return Err(Refusal::new(413, format_args!("A body may have {ITEMS_MAX} records")));
        }
        is_torn = request.is_err();
        requests.push(request.map_err(Refusal::from));
        if is_torn {
            break;
        }
    }
    if let Some(Err(torn)) = requests.first() {
        return Err(torn.clone());
    }
    if requests.is_empty() {
        return Err(Refusal::new(422, "The body has no record"));
    }

    let mut sender = Sender::new(call).await?;
    let mut halves = [Part::Key, Part::Value].map(|part| Half {
        part,
        last: None,
        may_be_old: false,
        bytes: Vec::new(),
    });
    let mut sent = Vec::with_capacity(requests.len());
    for request in requests {
        sent.push(send(call, &mut sender, &mut halves, request).await);
    }
    drop(halves);
    let is_last = is_torn || sender.is_stuck();
    sender.finish();

    let mut text = Vec::new();
    for one in sent {
        if let Err(mut refusal) = report(call, one, &mut text).await {
            // Version 3 has one code for all faults of a request.
            if refusal.status() == StatusCode::UNPROCESSABLE_ENTITY {
                refusal.error_code = 400;
            }
            write(&refusal, &mut text);
        }
        text.extend_from_slice(LINE_END);
    }
    Ok((text, is_last))
}

async fn send(
    call: &Call,
    sender: &mut Sender<'_>,
    [keys, values]: &mut [Half; 2],
    request: Outcome<&RawValue>,
) -> Outcome<(Delivery, [Used; 2])> {
    tokio::task::coop::consume_budget().await;
    let request: Request<'_> = serde_json::from_str(request?.get())?;
    match request.partition_id {
        Some(..0) => return Err(Refusal::new(400, "partition_id is negative")),
        // The producer would wait for new metadata, for each record.
        Some(partition) => sender.check(partition).await?,
        None => {}
    }
    let timestamp_ms = request.timestamp.map(milliseconds).transpose()?;
    let mut decoded = Vec::new();
    for header in request.headers.into_iter().flat_map(|all| all.0) {
        let NamedBytes { name, value } = serde_json::from_str(header.get())?;
        if value.is_none() {
            NAME_AND_VALUE.check(header.get().as_bytes())?;
        }
        let mut bytes = Vec::new();
        let text = value.as_deref().unwrap_or_default();
        decode_base64(text, &mut bytes).map_err(|it| it.at(format_args!("the header {name}")))?;
        decoded.push((name, value.map(|_| bytes)));
    }
    let headers =
        decoded.iter().map(|(name, it)| Header { key: name.as_bytes(), value: it.as_deref() });
    let headers: Vec<_> = headers.collect();
    let (key_used, key) = keys.encode(call, request.key).await?;
    let (value_used, value) = values.encode(call, request.value).await?;
    let partition = request.partition_id;
    let record =
        Record { partition, key, value, headers: &headers, timestamp_ms, ..Record::default() };
    Ok((sender.send(record).await?, [key_used, value_used]))
}

fn milliseconds(timestamp: &RawValue) -> Outcome<i64> {
    let message =
        "timestamp must be the seconds since 1970, or a time such as 2024-05-01T12:00:00Z";
    let parsed = time::parse(timestamp.get().trim_matches('"'));
    parsed.ok_or_else(|| Refusal::new(400, message))
}

impl Half {
    async fn encode(
        &mut self,
        call: &Call,
        given: Option<Data<'_>>,
    ) -> Outcome<(Used, Option<&[u8]>)> {
        let Some((data, given)) = given.and_then(|given| Some((given.data?, given))) else {
            return Ok((None, None));
        };
        let choice = Choice {
            format: given.format,
            subject: given.subject,
            strategy: given.subject_name_strategy,
            id: given.schema_id,
            version: given.schema_version,
            text: given.schema,
        };
        let (topic, part) = (call.name("topic"), self.part);
        let (choice, current) = match &mut self.last {
            Some(last) if last.0 == choice => last,
            last => {
                *last = None;
                self.may_be_old = choice.is_latest();
                let encoder = call.encoder(topic, part, &choice, Renewal::WhenDue).await;
                last.insert((choice, encoder))
            }
        };
        self.bytes.clear();
        if let Some(encoder) = current.as_ref().ok().filter(|_| self.may_be_old) {
            let memory = call.reserve_for_data(encoder, data).await.map_err(|it| it.at(part))?;
            if encoder.append(data, &mut self.bytes).is_ok() {
                call.keep_encoded(data, &mut self.bytes)?;
                return Ok((Some(Encoded::new(encoder, self.bytes.len())), Some(&self.bytes)));
            }
            drop(memory);
            // A client may register a version and use its new field at once.
            *current = call.encoder(topic, part, choice, Renewal::Now).await;
            self.may_be_old = false;
        }
        let encoder = current.clone().map_err(|error| error.at(part))?;
        let _memory = call.reserve_for_data(&encoder, data).await.map_err(|it| it.at(part))?;
        encoder.append(data, &mut self.bytes).map_err(|error| error.at(part))?;
        call.keep_encoded(data, &mut self.bytes)?;
        Ok((Some(Encoded::new(&encoder, self.bytes.len())), Some(&self.bytes)))
    }
}

async fn report(
    call: &Call,
    sent: Outcome<(Delivery, [Used; 2])>,
    text: &mut Vec<u8>,
) -> Outcome<()> {
    let (delivery, [key, value]) = sent?;
    let place = delivered(call, Ok(delivery)).await?;
    let report = Report {
        error_code: 200,
        cluster_id: &call.shared.cluster_id,
        topic_name: call.name("topic"),
        partition_id: place.partition,
        offset: place.offset.map_or(-1, |offset| offset.0),
        timestamp: time::text(place.timestamp_ms),
        key,
        value,
    };
    write(&report, text);
    Ok(())
}
