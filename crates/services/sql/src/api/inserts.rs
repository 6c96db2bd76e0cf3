//! `/inserts-stream`: a line that names the target, and then one object for each row.
//!
//! The server writes the rows in their order, and stops at the first one that it cannot read.

use super::{Server, read, refusal};
use crate::access::Caller;
use crate::limits::{INSERTS_COST_MAX, INSERTS_UNDER_WAY_MAX, READ_TIME_MAX, TOPICS_INTERVAL};
use crate::memory::{RowCost, rejected};
use crate::refusal::{Outcome, Refusal};
use crate::shared::{Shared, blocking, now_ms};
use crate::statements::borrowed;
use crate::topics;
use crate::transient::{Layout, Reply};
use axum::Extension;
use axum::extract::State;
use axum::http::StatusCode;
use axum::http::request::Parts;
use axum::response::Response;
use bytes::Bytes;
use headwater_http::{Memory, Operation, Pieces, Tier};
use headwater_sql_formats::rest::ObjectReader;
use headwater_sql_plan::pull::Form;
use headwater_sql_plan::{Inserter, NewRecord};
use headwater_sql_syntax::{Name, parse_name};
use serde_json::json;
use serde_json::value::RawValue;
use std::pin::pin;
use std::sync::Arc;
use tokio::time::{Instant, timeout};

#[derive(serde::Deserialize)]
struct Head {
    target: String,
}

pub(super) async fn handle(
    State(shared): Server,
    Extension(memory): Extension<Memory>,
    mut caller: Caller,
    head: Parts,
    mut body: Bytes,
) -> Outcome<Response> {
    if !shared.config.guards.allows_inserts {
        return Err(Refusal::bad_statement("ksql.insert.into.values.enabled is false"));
    }
    let Head { target } = read(&next(&mut body).transpose()?.unwrap_or_default())?;
    let name = Name::new(parse_name(&target)?);
    if shared.catalogue.now().catalog.source(&name).is_err() {
        shared.catalogue.catch_up().await;
    }
    let source = shared.catalogue.now().catalog.source(&name)?.clone();
    caller.begin("insert rows");
    caller.need_on_source(Operation::Write, &source.topic)?;
    shared.config.guards.check_writable(&source.topic)?;
    check_topic(&shared, &source.topic).await?;
    let known = source.clone();
    let registry = Arc::clone(&shared.registry);
    let inserter = Arc::new(blocking(move || Ok(Inserter::new(&source, &registry)?)).await?);
    let (mut reply, response) =
        Reply::new(Layout { form: Form::QueryStream, ..super::layout(&head) });
    let rest = head.extensions.get::<Pieces>().cloned();
    tokio::spawn(async move {
        let mut done = 0;
        let all = async {
            let (mut checked, topics) = (Instant::now(), std::slice::from_ref(&known.topic));
            let mut revoked = pin!(caller.revoked(&shared, Operation::Write, topics));
            loop {
                insert(&shared, &memory, &inserter, body, &mut reply, rest.as_ref(), &mut done)
                    .await?;
                let Some(rest) = &rest else { return Ok(()) };
                // A client may wait for the head of the answer before it sends a row.
                flush(&mut reply, Some(rest)).await?;
                // The request ends only between two pieces, so that each written row is acknowledged.
                let piece = tokio::select! {
                    biased;
                    denial = &mut revoked => return Err(denial),
                    piece = next_piece(&shared, rest) => piece?,
                };
                let Some(piece) = piece else { return Ok(()) };
                body = piece;
                let is_same =
                    shared.catalogue.now().catalog.source(&name).is_ok_and(|it| *it == known);
                if !is_same {
                    return Err(Refusal::bad_statement(format_args!(
                        "{name} was changed or dropped"
                    )));
                }
                if checked.elapsed() >= TOPICS_INTERVAL {
                    check_topic(&shared, &known.topic).await?;
                    checked = Instant::now();
                }
            }
        };
        let outcome = tokio::select! {
            outcome = all => outcome,
            () = shared.stopped() => Err(Refusal::unavailable("the server stops")),
        };
        if let Err(Refusal { code, message }) = outcome {
            let line =
                json!({"status": "error", "seq": done, "error_code": code, "message": message});
            reply.add(line.to_string());
        }
        // The server then discards the rest of the body, so that its client gets to the answer.
        drop(rest);
        reply.end(Ok(None)).await;
    });
    response.await
}

/// The producer would wait for a missing topic. A long request asks again from time to time.
async fn check_topic(shared: &Shared, topic: &str) -> Outcome {
    let found = topics::find(&shared.admin, vec![topic.to_owned()]).await?;
    topics::existing(&found, topic).map(drop)
}

/// A producer may be quiet for long between two rows, but not within one.
async fn next_piece(shared: &Shared, rest: &Pieces) -> Outcome<Option<Bytes>> {
    let piece = async {
        loop {
            // A row that begins just before a timeout must get its full time.
            let has_begun = rest.is_within_object().await;
            let piece = rest.next().await;
            if has_begun || !matches!(piece, Err((StatusCode::REQUEST_TIMEOUT, _))) {
                return piece.map_err(|(status, text)| refusal(status, &text));
            }
        }
    };
    timeout(shared.config.guards.inserts_idle_time_max, piece).await.map_err(|_| {
        let reason = "no row arrived within ksql.idle.connection.timeout.seconds";
        refusal(StatusCode::REQUEST_TIMEOUT, reason)
    })?
}

async fn flush(reply: &mut Reply, rest: Option<&Pieces>) -> Outcome {
    let taken = timeout(READ_TIME_MAX, reply.flush());
    let taken = match rest {
        Some(rest) => rest.answering(taken).await,
        None => taken.await,
    };
    taken.map_err(|_| Refusal::bad_request("the client does not read the answer"))
}

/// Cuts the first JSON value off the body.
fn next(body: &mut Bytes) -> Option<Outcome<Bytes>> {
    let mut values = serde_json::Deserializer::from_slice(body).into_iter::<&RawValue>();
    let outcome = values.next()?.map(drop).map_err(Refusal::bad_request);
    let end = values.byte_offset();
    Some(outcome.map(|()| body.split_to(end)))
}

/// `done` counts the rows that the brokers have acknowledged. A client that leaves does not stop the work on this piece.
async fn insert(
    shared: &Shared,
    memory: &Memory,
    inserter: &Arc<Inserter>,
    mut body: Bytes,
    reply: &mut Reply,
    pieces: Option<&Pieces>,
    done: &mut u64,
) -> Outcome {
    let row_cost = RowCost::new(inserter.columns());
    while !body.trim_ascii_start().is_empty() {
        let (rows, cost) = next_rows(&mut body, &row_cost);
        let reservation = memory.reserve(Tier::Middle, cost).await.map_err(rejected)?;
        let inserter = Arc::clone(inserter);
        let (records, outcome) = blocking(move || Ok(encode(&inserter, rows))).await?;
        let (mut deliveries, mut sent) = (Vec::new(), Ok(()));
        for record in &records {
            match shared.producer.send(borrowed(record)).await {
                Ok(delivery) => deliveries.push(delivery),
                Err(error) => {
                    sent = Err(Refusal::failed(error));
                    break;
                }
            }
        }
        for delivery in deliveries {
            delivery.await.map_err(Refusal::failed)?;
            reply.add(json!({"status": "ok", "seq": *done}).to_string());
            *done += 1;
        }
        sent.and(outcome)?;
        // A client that reads slowly must not keep the memory.
        drop((records, reservation));
        flush(reply, pieces).await?;
    }
    Ok(())
}

/// Cuts the next rows off the body, and estimates their memory. Only the last one may be malformed.
fn next_rows(body: &mut Bytes, row_cost: &RowCost) -> (Vec<Outcome<Bytes>>, usize) {
    let (mut rows, mut sum, mut rest) = (Vec::new(), 0_usize, body.clone());
    while rows.len() < INSERTS_UNDER_WAY_MAX && !matches!(rows.last(), Some(Err(_))) {
        let Some(row) = next(&mut rest) else {
            body.clear();
            break;
        };
        let with_row = sum.saturating_add(row.as_ref().map_or(0, |json| row_cost.of(json)));
        if with_row > INSERTS_COST_MAX && !rows.is_empty() {
            break;
        }
        rows.push(row);
        (sum, *body) = (with_row, rest.clone());
    }
    (rows, sum)
}

/// The records of the rows, and the reason if a bad row follows them.
fn encode(inserter: &Inserter, rows: Vec<Outcome<Bytes>>) -> (Vec<NewRecord>, Outcome) {
    let (reader, mut records) = (ObjectReader::new(inserter.columns()), Vec::new());
    let outcome = rows.into_iter().try_for_each(|json| {
        let row = reader.read(&json?).map_err(Refusal::bad_request)?;
        records.push(inserter.record(&row, now_ms())?);
        Ok(())
    });
    (records, outcome)
}
