//! Reads the records of a consumer instance.
//!
//! The consumer goes back to each record that the answer does not carry, so no commit can cover that record. This
//! holds for a full answer, for a record that cannot be decoded, for a removed ACL, and for a client that leaves early.

use super::instances::{Instance, missing};
use crate::call::{Call, typed, write};
use crate::caller::Caller;
use crate::decode::{Undecoded, has_text_key};
use crate::format::Format;
use crate::limits::{FETCH_WAIT_MAX, GATHER_WAIT};
use crate::refusal::{Outcome, Refusal, code};
use axum::http::Method;
use headwater_consumer::{Batch, ConsumerHandle, Part, Record, StartAt, TopicPartition};
use headwater_http::Receipt;
use headwater_settings::full_name;
use serde::Deserialize;
use std::collections::BTreeMap;
use std::io::Write;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep_until, timeout_at};

const ACTION: &str = "consume";

/// Zero or a negative number means the default.
#[derive(Deserialize)]
struct Wishes {
    timeout: Option<i64>,
    max_bytes: Option<i64>,
}

/// The first undelivered offset of each partition. The consumer seeks there when this is dropped.
struct Rewind(ConsumerHandle, BTreeMap<TopicPartition, i64>);

impl Drop for Rewind {
    fn drop(&mut self) {
        for (partition, offset) in &self.1 {
            // The next owner of a lost partition begins at the group's offset.
            let _ = self.0.seek(partition, StartAt::Offset(*offset));
        }
    }
}

/// An answer that grows.
struct Page {
    format: Format,
    key_format: Option<Format>,
    /// The records so far, each with a comma behind it, behind a bracket.
    text: Vec<u8>,
    text_bytes_max: usize,
    count: usize,
    /// The bytes of the keys and values in Kafka.
    bytes: usize,
    bytes_max: usize,
}

pub(crate) async fn records(mut call: Call) -> Outcome {
    check_sender(&call)?;
    let (wishes, mut turn) = (call.query::<Wishes>()?, call.instance().await?);
    let (instance, shared): (&mut Instance, _) = (&mut turn, Arc::clone(&call.shared));
    check_accept(&call, instance.format)?;
    call.caller.renew(ACTION).await?;
    instance.authorize(&call)?;
    if let Some(refusal) = instance.unreported.take() {
        return Err(refusal);
    }
    if instance.commits {
        // A client that asks for more has received the last answer. Partitions go to other members only in a poll.
        instance.commit(&call.caller).in_background();
    }
    instance.follow_permissions(&call).await?;
    let wait = positive(wishes.timeout).map(Duration::from_millis);
    let deadline = Instant::now() + wait.unwrap_or(instance.fetch_wait).min(FETCH_WAIT_MAX);
    let mut page = Page {
        format: instance.format,
        key_format: instance.key_format,
        text: vec![b'['],
        text_bytes_max: shared.config.answer_bytes_max,
        count: 0,
        bytes: 0,
        bytes_max: positive(wishes.max_bytes).unwrap_or(usize::MAX),
    };
    let mut rewind = Rewind(instance.consumer.handle(), BTreeMap::new());
    let mut rest = None;
    let failure = loop {
        let has_enough = page.count > 0 && page.bytes >= instance.fetch_bytes_min;
        let until = if has_enough { deadline.min(Instant::now() + GATHER_WAIT) } else { deadline };
        let is_idle = instance.source.is_idle();
        let polled = tokio::select! {
            biased;
            // A client that has sent `DELETE` reads no more answers, and the deletion commits.
            _ = instance.listed.changed() => return Err(missing()),
            () = shared.stopped() => None,
            () = sleep_until(call.caller.expiry) => {
                call.caller.renew(ACTION).await?;
                instance.authorize(&call)?;
                if !rewind.1.keys().all(|it| call.caller.may_read(&it.topic)) {
                    // A pattern has lost a topic of this page. The other records come again.
                    return Ok(typed(page.format.media_type(), "[]"));
                }
                instance.follow_permissions(&call).await?;
                continue;
            }
            () = sleep_until(until), if is_idle => None,
            polled = timeout_at(until, instance.consumer.poll_batch()), if !is_idle => polled.ok(),
        };
        let batch = match polled {
            Some(Ok(batch)) => batch,
            Some(Err(error)) => match instance.note(error) {
                Some(refusal) if page.count == 0 => return Err(refusal),
                Some(refusal) => {
                    instance.unreported = Some(refusal);
                    break None;
                }
                None => continue,
            },
            // An empty answer would hide a stopped partition.
            None => break instance.obstacle(),
        };
        if !call.caller.may_read(&batch.source().topic) {
            instance.withhold(&batch);
            continue;
        }
        if let Some(first) = batch.first() {
            rewind.1.entry(batch.source().clone()).or_insert(first.offset());
        }
        if let Some((offset, failure)) = page.add_all(&call.caller, &batch).await {
            rest = Some((batch.source().clone(), offset));
            break failure;
        }
    };
    let firsts = std::mem::replace(&mut rewind.1, rest.into_iter().collect());
    // Behind other records a bad one waits for the next request, which meets it again.
    if let Some(refusal) = failure.filter(|_| page.count == 0) {
        return Err(refusal);
    }
    page.text.pop_if(|last| *last == b',');
    page.text.push(b']');
    let mut response = typed(page.format.media_type(), page.text);
    if let Some((receipt, sent)) = Receipt::under_limit().filter(|_| page.count > 0) {
        response.extensions_mut().insert(receipt);
        instance.last_page = Some((sent, firsts));
    }
    Ok(response)
}

fn positive<T: TryFrom<i64>>(number: Option<i64>) -> Option<T> {
    number.filter(|it| *it > 0)?.try_into().ok()
}

/// This `GET` changes positions. So it must not be a `HEAD`, which drops the answer, or come from a foreign page.
fn check_sender(call: &Call) -> Outcome<()> {
    if !call.shared.config.http.allows_sender(&call.head.headers) {
        let setting = full_name("rest", "access.control.allow.origin");
        return Err(Refusal::new(403, format!("A page of another site needs {setting}")));
    }
    match call.head.method == Method::GET {
        true => Ok(()),
        false => Err(Refusal::new(405, "Only GET reads records")),
    }
}

fn check_accept(call: &Call, format: Format) -> Outcome<()> {
    let named: Vec<_> = call.media_types("accept").filter_map(Format::of_media_type).collect();
    if named.is_empty() || named.contains(&format) {
        return Ok(());
    }
    let message = format!("The format of this instance needs Accept: {}", format.media_type());
    Err(Refusal::new(code::FORMAT_MISMATCH, message))
}

impl Page {
    /// Gives the offset of the first record that it has left out, with the error if that record has one.
    ///
    /// An empty page takes a record of any size, because the consumer could never pass it otherwise.
    async fn add_all(&mut self, caller: &Caller, batch: &Batch) -> Option<(i64, Option<Refusal>)> {
        for record in batch {
            let bytes =
                [record.key(), record.value()].iter().flatten().map(|it| it.len()).sum::<usize>();
            let is_full = self.bytes + bytes > self.bytes_max
                || self.text.len() + bytes > self.text_bytes_max;
            if is_full && self.count > 0 {
                return Some((record.offset(), None));
            }
            let start = self.text.len();
            if let Err(error) = self.add(caller, record).await {
                self.text.truncate(start);
                let refusal = match error {
                    Undecoded::Record(why) => Refusal::new(
                        code::DESERIALIZATION,
                        format_args!("{why}. To skip the record, set the position behind it"),
                    ),
                    Undecoded::Denied(why) => Refusal::new(code::UNAUTHORIZED, why),
                    Undecoded::Registry(why) => Refusal::new(code::KAFKA_RETRIABLE, why),
                };
                let (source, offset) = (record.source(), record.offset());
                return Some((
                    offset,
                    Some(refusal.at(format_args!("{source} at offset {offset}"))),
                ));
            }
            self.count += 1;
            self.bytes += bytes;
        }
        None
    }

    async fn add(&mut self, caller: &Caller, record: &Record) -> Result<(), Undecoded> {
        // Many producers write a plain string as the key of a value that has a schema.
        let is_text = self.format.schema_type().is_some() && has_text_key(record);
        let key_format =
            self.key_format.or(Some(if is_text { Format::String } else { self.format }));
        let (text, format) = (&mut self.text, Some(self.format));
        text.extend_from_slice(br#"{"topic":"#);
        write(record.topic(), text);
        text.extend_from_slice(br#","key":"#);
        caller.shared.decoders.append(caller, record, Part::Key, key_format, text).await?;
        text.extend_from_slice(br#","value":"#);
        caller.shared.decoders.append(caller, record, Part::Value, format, text).await?;
        // Writing to a vector cannot fail.
        let _ =
            write!(text, r#","partition":{},"offset":{}}},"#, record.partition(), record.offset());
        Ok(())
    }
}
