//! Copies chosen records to a topic, byte for byte. It reads all of them before it sends the first.

use super::leaders::{Leaders, created_again};
use super::produce::{producer, refusal};
use super::query::{Ranges, RecordQuery};
use super::record::Record;
use super::scan::{Pace, Scan};
use super::worker::{self, Length, Out};
use crate::api::internal_topics;
use crate::calls::Long;
use crate::failure::{Failure, Outcome};
use crate::request::Request;
use crate::session::Session;
use headwater_client::acl::Operation;
use headwater_http::Resource;
use headwater_producer::Header;
use headwater_settings::{Budget, Memory};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use ts_rs::TS;

const RECORDS_MAX: usize = 500;
/// The keys, values and headers of all records together.
const BYTES_MAX: usize = 16 << 20;
/// One read covers the chosen records within so many offsets.
const READ_OFFSETS_MAX: i64 = 200;

/// The beginning of the headers that Connect adds to a dead letter.
const ERROR_PREFIX: &str = "__connect.errors.";
pub(super) const ERROR_TOPIC: &str = "__connect.errors.topic";
const ERROR_PARTITION: &str = "__connect.errors.partition";
/// Our worker marks a dead letter whose value was too large to keep.
const ERROR_OMITTED: &str = "__connect.errors.omitted.value.bytes";

#[derive(Deserialize, TS)]
pub(super) struct Resend {
    topic: String,
    /// The ID that the topic had when the records were selected.
    topic_id: Option<String>,
    /// Partitions and offsets.
    records: Vec<(i32, Long)>,
    is_committed_only: bool,
    target: String,
    /// Removes Connect's error headers, and takes the partition to keep from them.
    is_dead_letter: bool,
    /// Otherwise the key chooses.
    keeps_partition: bool,
    keeps_timestamp: bool,
}

#[derive(Serialize, TS)]
pub(super) struct Resent {
    /// The records that the brokers have not acknowledged, and the first reason.
    failed: Vec<(i32, Long)>,
    problem: Option<String>,
}

/// A record to send. It owns its bytes, so that it keeps no fetched batch alive.
struct Outgoing {
    source: (i32, Long),
    partition: Option<i32>,
    timestamp_ms: Option<i64>,
    key: Option<Vec<u8>>,
    value: Option<Vec<u8>>,
    headers: Vec<(Vec<u8>, Option<Vec<u8>>)>,
}

pub(super) async fn resend(request: Arc<Request>, input: Resend) -> Outcome<Resent> {
    let (session, target) = (Arc::clone(request.session()), input.target.clone());
    session.need(Operation::Write, Resource::Topic(&target)).await?;
    if !(1..=RECORDS_MAX).contains(&input.records.len()) {
        return Err(Failure::bad(format!("Select 1 to {RECORDS_MAX} records")));
    }
    let partitions = Leaders::of(&session.admin, &target, None).await?.partitions;
    internal_topics::refuse(&session, &target, "headwater produce").await?;
    let work = async move |session: &Arc<Session>, out: Out<Vec<Outgoing>>| {
        out.send(read(session, &input).await?).await
    };
    let items = worker::start(Arc::clone(&session), Length::Short, work).await?;
    let records = worker::only(items).await?;
    // The producer copies each record.
    request.grow_to(2 * records.iter().map(Outgoing::bytes).sum::<usize>())?;
    let absent = records.iter().find_map(|it| it.partition.filter(|it| !partitions.contains(it)));
    if let Some(absent) = absent {
        return Err(Failure::bad(format!("The topic {target} has no partition {absent}"))
            .remedy("Nothing was sent. Choose the partitioning by key."));
    }

    let (producer, mut deliveries, mut first_error) = (producer(&session)?, Vec::new(), None);
    for outgoing in &records {
        let headers = outgoing.headers();
        let record = headwater_producer::Record {
            topic: &target,
            partition: outgoing.partition,
            key: outgoing.key.as_deref(),
            value: outgoing.value.as_deref(),
            headers: &headers,
            timestamp_ms: outgoing.timestamp_ms,
        };
        match producer.send(record).await {
            Ok(delivery) => deliveries.push(delivery),
            Err(error) => {
                first_error = Some(refusal(error));
                break;
            }
        }
    }
    let (mut deliveries, mut failed) = (deliveries.into_iter(), Vec::new());
    for outgoing in &records {
        if let Some(delivery) = deliveries.next() {
            let Err(error) = delivery.await else { continue };
            first_error.get_or_insert_with(|| refusal(error));
        }
        failed.push(outgoing.source);
    }
    match first_error {
        Some(failure) if failed.len() == records.len() => Err(failure),
        Some(failure) => {
            request.note_rejection("partly failed");
            Ok(Resent { failed, problem: Some(failure.message) })
        }
        None => Ok(Resent { failed, problem: None }),
    }
}

/// The chosen records. Those of one partition keep their order, and partitions are merged by time.
async fn read(session: &Session, input: &Resend) -> Outcome<Vec<Outgoing>> {
    let query = RecordQuery::whole(&input.topic, input.is_committed_only);
    let span = query.span(session).await?;
    if input.topic_id.as_ref().is_some_and(|it| *it != span.id.to_string()) {
        return Err(created_again().remedy("Nothing was sent. Reload the page, and select again."));
    }
    let mut left: BTreeSet<_> = input.records.iter().map(|(at, it)| (*at, it.0)).collect();
    let mut scan = Scan::new(session, &query, span.id, Pace::Glance);
    scan.offline.extend(span.offline.keys().filter(|at| left.iter().any(|it| it.0 == **at)));
    let (mut found, mut bytes, mut latest) = (BTreeMap::new(), 0, BTreeMap::new());
    while let Some((partition, first)) = left.first().copied() {
        let near = (partition, first)..=(partition, first.saturating_add(READ_OFFSETS_MAX));
        let last = left.range(near).next_back().map_or(first, |it| it.1);
        let log = span.online.get(&partition).filter(|log| log.contains(&first));
        let range = log.map(|log| (partition, first..log.end.min(last.saturating_add(1))));
        scan.begin(Ranges::from_iter(range));
        while let Some(records) = scan.next_of_all().await? {
            for record in records.iter().filter(|it| left.remove(&(partition, it.offset()))) {
                let outgoing = Outgoing::new(record, input)?;
                bytes += outgoing.bytes();
                let bytes_max = Memory::of_process().cap(Budget::ConsoleReads, BYTES_MAX);
                if bytes > bytes_max {
                    let mib = bytes_max >> 20;
                    return Err(Failure::bad(format!("The records have more than {mib} MiB"))
                        .remedy("Nothing was sent. Select fewer records."));
                }
                // A timestamp that goes back must not reorder its partition.
                let time = latest.entry(partition).or_insert(i64::MIN);
                *time = record.timestamp().max(*time);
                found.insert((*time, partition, record.offset()), outgoing);
            }
        }
        if let Some((_, offset)) = left.range((partition, first)..=(partition, last)).next() {
            return Err(Failure::missing(format!(
                "Partition {partition} has no record at offset {offset}"
            ))
            .remedy("Nothing was sent. Retention or compaction may have removed the record."));
        }
    }
    Ok(found.into_values().collect())
}

impl Outgoing {
    fn new(record: &Record, input: &Resend) -> Outcome<Outgoing> {
        let (partition, offset) = (record.partition(), record.offset());
        let reject = |reason: &str| {
            Failure::bad(format!("The record at offset {offset} of partition {partition} {reason}"))
                .remedy("Nothing was sent. Remove it from the selection.")
        };
        // A masked copy would be wrong, and a true one could show the secret in another topic.
        if record.has_secrets() {
            return Err(reject("holds a service's secrets"));
        }
        if input.is_dead_letter && record.header(ERROR_OMITTED).is_some() {
            return Err(reject("lacks its value, which was too large for the dead letter queue"));
        }
        let kept = match (input.keeps_partition, input.is_dead_letter) {
            (false, _) => None,
            (true, false) => Some(partition),
            (true, true) => {
                let original = record.last_text(ERROR_PARTITION).and_then(|it| it.parse().ok());
                Some(original.ok_or_else(|| reject("does not name its original partition"))?)
            }
        };
        let is_error =
            |name: &[u8]| input.is_dead_letter && name.starts_with(ERROR_PREFIX.as_bytes());
        let headers = record.headers().filter(|it| !is_error(it.key));
        Ok(Outgoing {
            source: (partition, Long(offset)),
            partition: kept,
            timestamp_ms: Some(record.timestamp()).filter(|it| input.keeps_timestamp && *it >= 0),
            key: record.key().map(<[u8]>::to_vec),
            value: record.value().map(<[u8]>::to_vec),
            headers: headers.map(|it| (it.key.to_vec(), it.value.map(<[u8]>::to_vec))).collect(),
        })
    }

    fn headers(&self) -> Vec<Header<'_>> {
        self.headers.iter().map(|(key, value)| Header { key, value: value.as_deref() }).collect()
    }

    /// The memory that it takes. An empty header takes some too.
    fn bytes(&self) -> usize {
        let length = |bytes: &Option<Vec<u8>>| bytes.as_ref().map_or(0, Vec::len);
        let headers = self.headers.iter().map(|it| size_of_val(it) + it.0.len() + length(&it.1));
        length(&self.key) + length(&self.value) + headers.sum::<usize>()
    }
}
