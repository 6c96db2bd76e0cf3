//! Reads a topic as JSON lines or as server-sent events. Confluent's API has no such request.
//!
//! A stream has no group and commits nothing. It skips no record: bytes that do not fit their format come as base64,
//! and so do those whose schema the caller may not use.

use super::cursor::{Cursor, Ends};
use super::time;
use crate::call::{Call, typed, write};
use crate::caller::Caller;
use crate::decode::{Undecoded, append_base64, bytes_of};
use crate::format::Format;
use crate::limits::{CHUNK_BYTES, KEEP_ALIVE, PARTITIONS_IN_EACH_ID_MAX, TOPIC_WAIT};
use crate::lookup::only;
use crate::refusal::{Outcome, Refusal, code};
use axum::body::Body;
use axum::http::header;
use axum::response::IntoResponse;
use futures_util::FutureExt;
use headwater_client::admin::TopicDescription;
use headwater_consumer::{Batch, Consumer, OffsetReset, Part, Record, StartAt};
use headwater_registry_client::formats::framing::SchemaId;
use headwater_registry_client::formats::lossy_utf8;
use headwater_settings::full_name;
use serde::Deserialize;
use std::io::{self, Write};
use std::sync::Arc;
use tokio::sync::mpsc;
use tokio::time::timeout;

const EVENTS: &str = "text/event-stream";
const LINES: &str = "application/x-ndjson";
/// The header with the offsets from which open transactions hide the records.
const OPEN_TRANSACTIONS: &str = "headwater-open-transactions";

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Wishes {
    from: Option<String>,
    partition: Option<i32>,
    limit: Option<u64>,
    follow: Option<bool>,
    key_format: Option<Format>,
    value_format: Option<Format>,
}

/// The writing side of a stream. Its queue has one place, so a slow client slows the consumer down.
struct Stream {
    caller: Caller,
    topic: TopicDescription,
    wishes: Wishes,
    has_events: bool,
    cursor: Cursor,
    /// The records that `limit` still allows.
    left: u64,
    text: Vec<u8>,
    queue: mpsc::Sender<io::Result<Vec<u8>>>,
}

pub(crate) async fn records(call: Call) -> Outcome {
    let (wishes, shared) = (call.query::<Wishes>()?, Arc::clone(&call.shared));
    let place = Arc::clone(&shared.readers).try_acquire_owned().map_err(|_| {
        let most = shared.config.readers_max;
        let setting = full_name("rest", "stream.readers.max");
        Refusal::new(429, format_args!("The proxy serves {most} streams ({setting})"))
    })?;
    let place = (place, call.charge_consumer(shared.config.has_readers_max)?);
    if [wishes.key_format, wishes.value_format]
        .iter()
        .flatten()
        .any(|it| it.schema_type().is_some())
    {
        shared.registry()?;
    }
    let topic = call.topic().await?;
    let mut partitions: Vec<_> = topic.partitions.iter().map(|it| it.index).collect();
    if let Some(index) = wishes.partition {
        partitions.retain(|it| *it == index);
        partitions.first().ok_or_else(|| call.no_partition(index))?;
    }
    let from = call.header("last-event-id").filter(|id| !id.is_empty()).or(wishes.from.as_deref());
    let ends = Ends::look_up(&call, &partitions).await?;
    let open = ends.open_transactions();
    let cursor = Cursor::resolve(&call, ends, from.unwrap_or("earliest")).await?;

    let (security, mut config) = shared.config.consumer.clone();
    (config.settings.group, config.settings.offset_reset) = (None, OffsetReset::None);
    let consumer = Consumer::with_security(config, security);
    let mut consumer = consumer.map_err(|error| Refusal::new(code::KAFKA, error))?;
    consumer
        .assign(cursor.0.iter().map(|(at, next)| ((&*topic.name, *at), StartAt::Offset(*next))));

    let has_events = call.media_types("accept").any(|it| it.eq_ignore_ascii_case(EVENTS));
    let ((queue, mut pieces), left) = (mpsc::channel(1), wishes.limit.unwrap_or(u64::MAX));
    let stream = Stream {
        caller: call.caller,
        topic,
        wishes,
        has_events,
        cursor,
        left,
        text: Vec::new(),
        queue,
    };
    tokio::spawn(stream.run(consumer).boxed());
    // The body holds the place, because a slow client keeps the last pieces in memory.
    let body = Body::from_stream(futures_util::stream::poll_fn(move |context| {
        let _held = &place;
        pieces.poll_recv(context)
    }));
    let answer = typed(if has_events { EVENTS } else { LINES }, body);
    let open = (!open.0.is_empty()).then(|| [(OPEN_TRANSACTIONS, open.to_string())]);
    Ok(([(header::CACHE_CONTROL, "no-store")], open, answer).into_response())
}

impl Stream {
    async fn run(mut self, consumer: Consumer) {
        let (shared, queue) = (Arc::clone(&self.caller.shared), self.queue.clone());
        let outcome = tokio::select! {
            outcome = self.read(consumer) => outcome,
            () = shared.stopped() => Err(Refusal::new(503, "The proxy stops")),
            () = queue.closed() => return,
        };
        // The text may end with half a record.
        let whole = self.text.iter().rposition(|byte| *byte == b'\n').map_or(0, |at| at + 1);
        self.text.truncate(whole);
        match (outcome, self.has_events) {
            (Ok(()), false) => {}
            (Ok(()), true) => self.text.extend_from_slice(b"event: end\ndata: {}\n\n"),
            (Err(refusal), false) => {
                write(&refusal, &mut self.text);
                self.text.push(b'\n');
            }
            (Err(refusal), true) => {
                self.text.extend_from_slice(b"event: error\ndata: ");
                write(&refusal, &mut self.text);
                self.text.push(b'\n');
                self.end_event();
            }
        }
        self.flush().await;
    }

    async fn read(&mut self, mut consumer: Consumer) -> Outcome<()> {
        if self.has_events {
            self.end_event();
            self.flush().await;
        }
        if self.wishes.follow.unwrap_or(self.has_events) {
            while self.left > 0 {
                match timeout(KEEP_ALIVE, consumer.poll_batch()).await {
                    Ok(batch) => self.add_all(&batch?).await?,
                    Err(_) => self.after_silence().await?,
                }
                self.flush().await;
            }
            return Ok(());
        }
        let mut present = consumer.until_end().await?;
        while self.left > 0 {
            match timeout(KEEP_ALIVE, present.next_batch()).await {
                Ok(Ok(Some(batch))) => self.add_all(&batch).await?,
                Ok(Ok(None)) => break,
                Ok(Err(error)) => return Err(error.into()),
                Err(_) => self.after_silence().await?,
            }
            self.flush().await;
        }
        Ok(())
    }

    /// Adds a sign of life, unless the topic was deleted. The consumer would wait for a new topic of that name.
    async fn after_silence(&mut self) -> Outcome<()> {
        self.authorize().await?;
        let name = &self.topic.name;
        let lookup = timeout(TOPIC_WAIT, self.caller.shared.admin.describe_topics([name.clone()]));
        let is_deleted = match lookup.await.map(only) {
            Ok(Ok(now)) => now.id != self.topic.id,
            Ok(Err(refusal)) => refusal.error_code == code::UNKNOWN_TOPIC_OR_PARTITION,
            Err(_) => false,
        };
        if is_deleted {
            let message = format!("The topic {name} was deleted");
            return Err(Refusal::new(code::UNKNOWN_TOPIC_OR_PARTITION, message));
        }
        self.text.extend_from_slice(if self.has_events { b":\n" } else { b"\n" });
        Ok(())
    }

    /// The caller may have lost its permission since the last batch.
    async fn authorize(&mut self) -> Outcome<()> {
        self.caller.renew("consume").await?;
        self.caller.need_to_read([&self.topic.name])
    }

    async fn add_all(&mut self, batch: &Batch) -> Outcome<()> {
        self.authorize().await?;
        let count = batch.len().min(usize::try_from(self.left).unwrap_or(usize::MAX));
        for (index, record) in batch.iter().take(count).enumerate() {
            if self.has_events {
                self.text.extend_from_slice(b"data: ");
            }
            self.add(record).await?;
            self.left -= 1;
            self.cursor.0.insert(record.partition(), record.offset().saturating_add(1));
            let is_full = self.text.len() >= CHUNK_BYTES;
            if self.has_events {
                match is_full
                    || index + 1 == count
                    || self.cursor.0.len() <= PARTITIONS_IN_EACH_ID_MAX
                {
                    true => self.end_event(),
                    false => self.text.push(b'\n'),
                }
            }
            if is_full {
                self.flush().await;
            }
        }
        Ok(())
    }

    /// Appends one line. Writing to a vector cannot fail.
    async fn add(&mut self, record: &Record) -> Outcome<()> {
        let (text, partition, offset) = (&mut self.text, record.partition(), record.offset());
        text.extend_from_slice(br#"{"topic_name":"#);
        write(record.topic(), text);
        let _ = write!(text, r#","partition_id":{partition},"offset":{offset},"timestamp":"#);
        write(&time::text(record.timestamp()), text);
        text.extend_from_slice(br#","headers":["#);
        for header in record.headers() {
            text.extend_from_slice(br#"{"name":"#);
            write(&lossy_utf8(header.key), text);
            text.extend_from_slice(br#","value":"#);
            match header.value {
                Some(bytes) => append_base64(bytes, text),
                None => text.extend_from_slice(b"null"),
            }
            text.extend_from_slice(b"},");
        }
        text.pop_if(|last| *last == b',');
        text.push(b']');
        for (part, format) in
            [(Part::Key, self.wishes.key_format), (Part::Value, self.wishes.value_format)]
        {
            let Some(bytes) = bytes_of(record, part) else {
                let _ = write!(text, r#","{part}":null"#);
                continue;
            };
            let _ = write!(text, r#","{part}":{{"data":"#);
            let (caller, decoders) = (&self.caller, &self.caller.shared.decoders);
            let format = match decoders.append(caller, record, part, format, text).await {
                Ok((format, schema)) => {
                    if let Some(SchemaId::Id(id)) = schema {
                        let _ = write!(text, r#","schema_id":{id}"#);
                    }
                    format
                }
                Err(Undecoded::Record(reason) | Undecoded::Denied(reason)) => {
                    append_base64(bytes, text);
                    text.extend_from_slice(br#","error":"#);
                    write(&reason, text);
                    Format::Binary
                }
                Err(Undecoded::Registry(why)) => {
                    return Err(Refusal::new(code::KAFKA_RETRIABLE, why));
                }
            };
            text.extend_from_slice(br#","type":"#);
            write(&format, text);
            text.push(b'}');
        }
        text.extend_from_slice(b"}\n");
        Ok(())
    }

    fn end_event(&mut self) {
        // Writing to a vector cannot fail.
        let _ = writeln!(self.text, "id: {}\n", self.cursor);
    }

    /// Cancel-safe: the text stays until the queue has room.
    async fn flush(&mut self) {
        if !self.text.is_empty()
            && let Ok(room) = self.queue.reserve().await
        {
            room.send(Ok(std::mem::take(&mut self.text)));
        }
    }
}
