//! Sends a source's records to Kafka within the worker's memory budget, and follows their acknowledgements.

use super::budget::{Credit, Share};
use super::clients::{is_too_large, produce_error};
use super::creation::{create_missing, need_to_write};
use super::guard::Requirement;
use super::ledger::Ledger;
use super::pipeline::{Encoded, Fault, Pipeline};
use super::retention::Tables;
use super::supervisor::Usage;
use super::tolerance::{Retries, Tolerance};
use futures_util::future::try_join_all;
use headwater_client::{AdminClient, Refusal, Subject};
use headwater_connector::{ByteString, Data, Error, Record};
use headwater_producer::{Delivery, ProduceError, Producer, Transaction, murmur2};
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep, timeout};

/// A record counts for so many bytes more, for its frame and its delivery.
const RECORD_OVERHEAD_BYTES: usize = 96;

/// The status shows an error when a record has waited so long for its acknowledgement.
const PATIENCE: Duration = Duration::from_secs(10);

/// The pause before a record is offered again to a producer that is full.
const FULL_PAUSE: Duration = Duration::from_millis(10);

/// The outlet asks so often for a topic's number of partitions. In a transaction that costs a request.
const COUNT_AGE_MAX: Duration = Duration::from_secs(1);

/// Records that wait for Kafka, with their share of the budget.
pub(super) struct Flight<'a> {
    /// The number of the first record in the ledger.
    first: u64,
    /// Each with the bytes of its record.
    deliveries: Vec<(Delivery, usize)>,
    _memory: Credit<'a>,
}

/// The records that a broker has rejected in a transaction, by topic and size. Such a record aborts its transaction,
/// so the next run skips it.
#[derive(Default)]
pub(super) struct Oversized(Mutex<BTreeMap<(ByteString, usize), (Skip, ProduceError)>>);

#[derive(Clone, Copy, PartialEq, Eq)]
enum Skip {
    Due,
    /// The open transaction has skipped the record.
    Done,
    /// Another record of this size is sent, because the topic's limit may have been raised.
    Committed,
}

impl Oversized {
    pub fn committed(&self) {
        for (skip, _) in self.0.lock().values_mut().filter(|it| it.0 == Skip::Done) {
            *skip = Skip::Committed;
        }
    }

    fn skip(&self, topic: &ByteString, bytes: usize) -> Option<ProduceError> {
        let mut known = self.0.lock();
        if known.is_empty() {
            return None;
        }
        let found = known.get_mut(&(topic.clone(), bytes));
        let (skip, error) = found.filter(|it| it.0 != Skip::Committed)?;
        *skip = Skip::Done;
        Some(error.clone())
    }

    /// Notes the rejected records of a flight, and returns whether it has any.
    fn learn(&self, flight: &Flight<'_>) -> bool {
        let rejected = flight.deliveries.iter().filter_map(|(delivery, bytes)| {
            let error = delivery.try_metadata()?.err()?;
            Some((oversized_topic(&error)?.into(), *bytes, error))
        });
        let mut has_any = false;
        for (topic, bytes, error) in rejected {
            self.note(topic, bytes, error);
            has_any = true;
        }
        has_any
    }

    /// The restart may repeat a snapshot, so all earlier records are due again. Otherwise each such record would double
    /// the number of restarts.
    fn note(&self, topic: ByteString, bytes: usize, error: ProduceError) {
        let mut known = self.0.lock();
        known.values_mut().for_each(|(skip, _)| *skip = Skip::Due);
        known.insert((topic, bytes), (Skip::Due, error));
    }
}

/// The topic of a record that a broker has found too large. The producer splits a batch until one record is left.
fn oversized_topic(error: &ProduceError) -> Option<&str> {
    match error {
        ProduceError::Refused(Refusal { subject: Subject::Partition { topic, .. }, .. }) => {
            is_too_large(error).then_some(topic)
        }
        _ => None,
    }
}

fn too_large(error: &ProduceError) -> Fault {
    let (class, message) = ("producer".to_owned(), produce_error(error).to_string());
    Fault { stage: "KAFKA_PRODUCE", class, message, is_transient: false }
}

#[derive(Clone, Copy)]
pub(super) enum Way<'a> {
    Plain(&'a Producer),
    Transaction(&'a Transaction<'a>),
}

impl Way<'_> {
    /// Waits for room as long as it takes.
    pub async fn send(
        self,
        record: headwater_producer::Record<'_>,
    ) -> Result<Delivery, ProduceError> {
        loop {
            let sent = match self {
                Self::Plain(producer) => producer.send(record).await,
                Self::Transaction(transaction) => transaction.send(record).await,
            };
            match sent {
                Err(ProduceError::Full { .. }) => sleep(FULL_PAUSE).await,
                sent => return sent,
            }
        }
    }

    /// Waits until the producer knows the topic. The brokers create it if their settings allow that.
    async fn partitions(self, topic: &str) -> Result<usize, ProduceError> {
        if let Self::Plain(producer) = self {
            return producer.partitions(topic).await;
        }
        // A transaction has no such call. It rejects this record as soon as it knows the topic.
        let probe = headwater_producer::Record::to(topic);
        match self.send(headwater_producer::Record { partition: Some(-1), ..probe }).await {
            Err(ProduceError::UnknownPartition { partitions, .. }) => Ok(partitions),
            sent => sent.map(|_| 1),
        }
    }
}

pub(super) struct Outlet<'a> {
    tolerance: Tolerance<'a>,
    pipeline: Pipeline,
    encoded: Encoded,
    admin: AdminClient,
    tables: &'a Tables<'a>,
    usage: Usage,
    /// The topics that the producer has seen.
    known: BTreeSet<ByteString>,
    /// The number of partitions of each topic with former keys, and the time of that answer.
    counts: BTreeMap<ByteString, (i32, Instant)>,
    /// The topics with a former key that has failed.
    moved: BTreeSet<ByteString>,
    /// The topics that have got a record without a key.
    keyless: BTreeSet<ByteString>,
    oversized: &'a Oversized,
    ledger: &'a Mutex<Ledger>,
    share: &'a Share<'a>,
    flights: mpsc::UnboundedSender<Flight<'a>>,
}

impl<'a> Outlet<'a> {
    pub fn new(
        tolerance: Tolerance<'a>,
        (pipeline, tables): (Pipeline, &'a Tables<'a>),
        (ledger, oversized): (&'a Mutex<Ledger>, &'a Oversized),
        share: &'a Share<'a>,
        flights: mpsc::UnboundedSender<Flight<'a>>,
    ) -> Self {
        let (admin, usage) = (tolerance.config.clients.admin(), Usage::new());
        let (encoded, known, counts, moved, keyless) = Default::default();
        Self {
            tolerance,
            pipeline,
            encoded,
            admin,
            tables,
            usage,
            known,
            counts,
            moved,
            keyless,
            oversized,
            ledger,
            share,
            flights,
        }
    }

    /// After `Ok` the ledger knows all these records.
    pub async fn send(&mut self, records: Vec<Record>, way: Way<'_>) -> Result<(), Error> {
        self.tolerance.task.status.read.fetch_add(records.len() as u64, Ordering::Relaxed);
        let mut records = self.transform(records)?;
        self.introduce_topics(&records, way).await?;
        if records.iter().any(|it| !it.former_keys.is_empty()) {
            records = Box::pin(self.follow_former_keys(records, way)).await?;
        }
        let (mut credit, mut used, mut deliveries) = (None::<Credit<'a>>, 0, Vec::new());
        for mut record in records {
            if self.pipeline.encode_template(&record, &mut self.encoded).is_none() {
                record.complete();
                if !self.encode(&record).await? {
                    continue;
                }
            }
            let bytes = self.encoded.bytes() + RECORD_OVERHEAD_BYTES;
            if let Some(error) = self.oversized.skip(&record.topic, bytes) {
                self.tolerance.judge(&too_large(&error), &record.topic)?;
                continue;
            }
            if credit.as_ref().is_none_or(|it| used + bytes > it.bytes()) {
                // The task waits for its own records, so they must be on their way first.
                self.launch(credit.take(), std::mem::take(&mut used), &mut deliveries);
                credit = Some(self.share.take(bytes).await);
            }
            let headers = self.encoded.headers();
            let outgoing = self.encoded.record(&record, &headers);
            if outgoing.key.is_none() && !self.keyless.contains(&record.topic) {
                Box::pin(self.tables.admit_keyless(&record.topic)).await?;
                self.keyless.insert(record.topic.clone());
            }
            match way.send(outgoing).await {
                Ok(delivery) => {
                    used += bytes;
                    deliveries.push((delivery, bytes));
                }
                Err(error @ ProduceError::RecordTooLarge { .. }) => {
                    self.tolerance.judge(&too_large(&error), &record.topic)?;
                }
                Err(error) => {
                    // One of the earlier records may be the cause.
                    self.launch(credit, used, &mut deliveries);
                    return Err(produce_error(&error));
                }
            }
        }
        self.launch(credit, used, &mut deliveries);
        Ok(())
    }

    /// Leaves out the records that are filtered or skipped.
    fn transform(&mut self, records: Vec<Record>) -> Result<Vec<Record>, Error> {
        if !self.pipeline.has_transforms() {
            return Ok(records);
        }
        let transform = |mut record: Record| {
            let (mut former_keys, topic) = (Vec::new(), record.topic.clone());
            for key in std::mem::take(&mut record.former_keys) {
                let mut former = record.clone();
                former.key = key;
                match self.pipeline.transform(former) {
                    Ok(former) => former_keys.extend(former.map(|it| it.key)),
                    // The record's own fault has its own report.
                    Err(_) if self.pipeline.transform(record.clone()).is_err() => {}
                    Err(fault) => self.warn_of_former_key(&topic, &fault),
                }
            }
            let judge = |fault| self.tolerance.judge(&fault, &topic).map(|()| None);
            let transformed = self.pipeline.transform(record).or_else(judge).transpose()?;
            Some(transformed.map(|mut record| {
                record.former_keys = former_keys;
                record
            }))
        };
        records.into_iter().filter_map(transform).collect()
    }

    /// Keeps each row in the partition of its first key. Compaction compares bytes, so each former key gets a tombstone too.
    async fn follow_former_keys(
        &mut self,
        records: Vec<Record>,
        way: Way<'_>,
    ) -> Result<Vec<Record>, Error> {
        let mut placed = Vec::with_capacity(records.len());
        for mut record in records {
            let (mut seen, mut tombstones) = (Vec::new(), Vec::new());
            let (keys, is_tombstone) =
                (std::mem::take(&mut record.former_keys), record.value.value.is_null());
            if is_tombstone && !keys.is_empty() {
                seen.extend(self.key_bytes(&record.topic, &record.key).await?);
            }
            for key in keys {
                let Some(bytes) = self.key_bytes(&record.topic, &key).await? else { continue };
                if record.partition.is_none() {
                    let count = self.partitions(&record.topic, way).await?;
                    record.partition = (murmur2(&bytes) & i32::MAX).checked_rem(count);
                }
                if is_tombstone && !seen.contains(&bytes) {
                    seen.push(bytes);
                    let mut tombstone = record.clone();
                    tombstone.key = key;
                    tombstones.push(tombstone);
                }
            }
            placed.push(record);
            placed.append(&mut tombstones);
        }
        Ok(placed)
    }

    async fn partitions(&mut self, topic: &ByteString, way: Way<'_>) -> Result<i32, Error> {
        if let Some((count, _)) = self.counts.get(topic).filter(|it| it.1.elapsed() < COUNT_AGE_MAX)
        {
            return Ok(*count);
        }
        let count = way.partitions(topic).await.map_err(|error| produce_error(&error))?;
        let count = i32::try_from(count).unwrap_or(i32::MAX);
        self.counts.insert(topic.clone(), (count, Instant::now()));
        Ok(count)
    }

    /// A key that the converter rejects has no bytes.
    async fn key_bytes(
        &mut self,
        topic: &ByteString,
        key: &Data,
    ) -> Result<Option<Vec<u8>>, Error> {
        let mut retries = Retries::default();
        loop {
            match self.pipeline.encode_key(topic, key).await {
                Ok(bytes) => return Ok(bytes),
                Err(fault) if fault.is_transient => {
                    self.tolerance.retry(&fault, &mut retries).await?
                }
                Err(fault) => {
                    self.warn_of_former_key(topic, &fault);
                    return Ok(None);
                }
            }
        }
    }

    fn warn_of_former_key(&mut self, topic: &ByteString, Fault { message, .. }: &Fault) {
        if self.moved.insert(topic.clone()) {
            let warning = format!(
                "rows of {topic} may move to another partition, and a sink may keep the older row, because their key \
                 fails under one of its schemas: {message}; correct that, or refill the topic and set \
                 partition.by.first.key.schema=false"
            );
            let warning = self.tolerance.config.secrets.hide(&warning);
            tracing::warn!("{warning}");
            self.tolerance.task.status.progress.set("key_warning", warning);
        }
    }

    /// Prepares all new topics of a batch together. One at a time, each would cost a round trip and the producer's
    /// `retry.backoff.ms`.
    async fn introduce_topics(&mut self, records: &[Record], way: Way<'_>) -> Result<(), Error> {
        let (Tolerance { task, config }, mut new) = (self.tolerance, Vec::new());
        // A topic is checked again in each period in which it gets records.
        let mut used_again = Vec::new();
        self.usage.age();
        for Record { topic, .. } in records {
            if !self.usage.note(task, topic) {
                continue;
            }
            match self.known.insert(topic.clone()) {
                true => new.push(topic.to_string()),
                false => used_again.push(Requirement::WriteTopic(topic.to_string())),
            }
        }
        task.guard.need_now(&used_again).await?;
        if new.is_empty() {
            return Ok(());
        }
        Box::pin(need_to_write(&task.guard, &self.admin, &new)).await?;
        if task.shared.worker.creates_topics {
            Box::pin(self.tables.create(&new)).await?;
        }
        if config.creation.has_rules() {
            let rule = |topic: &str| config.creation.rule(topic).cloned();
            Box::pin(create_missing(&self.admin, new.clone(), rule)).await?;
        }
        let introductions: Vec<_> = new.iter().map(|topic| way.partitions(topic)).collect();
        try_join_all(introductions).await.map_err(|error| produce_error(&error))?;
        self.tables.check_soon();
        Ok(())
    }

    fn launch(
        &mut self,
        credit: Option<Credit<'a>>,
        used: usize,
        deliveries: &mut Vec<(Delivery, usize)>,
    ) {
        let Some(mut memory) = credit else { return };
        memory.keep(used);
        let deliveries = std::mem::take(deliveries);
        let first = self.ledger.lock().send(deliveries.len() as u64);
        // The receiver has ended only if the run is ending.
        drop(self.flights.send(Flight { first, deliveries, _memory: memory }));
    }

    /// Fills `encoded`. It returns false if the record is skipped.
    async fn encode(&mut self, record: &Record) -> Result<bool, Error> {
        let mut retries = Retries::default();
        while let Err(fault) = self.pipeline.encode(record, &mut self.encoded).await {
            if !fault.is_transient {
                return self.tolerance.judge(&fault, &record.topic).map(|()| false);
            }
            self.tolerance.retry(&fault, &mut retries).await?;
        }
        Ok(true)
    }
}

/// Tells the ledger of each acknowledged flight. It ends at the first record that fails and is not skipped, or after
/// the outlet's last flight.
pub(super) async fn acknowledge(
    tolerance: Tolerance<'_>,
    mut flights: mpsc::UnboundedReceiver<Flight<'_>>,
    (ledger, oversized): (&Mutex<Ledger>, &Oversized),
) -> Result<(), Error> {
    let (status, is_transactional) =
        (&tolerance.task.status, tolerance.task.shared.worker.is_exactly_once);
    while let Some(mut flight) = flights.recv().await {
        let (mut written, mut failure) = (0, None);
        for (delivery, _) in &mut flight.deliveries {
            let mut outcome = delivery.try_metadata();
            while outcome.is_none() {
                outcome = timeout(PATIENCE, &mut *delivery).await.ok();
                if outcome.is_none() {
                    status.note(&Error::transient("Kafka is not acknowledging records"));
                }
            }
            let Some(Err(error)) = outcome else {
                written += 1;
                continue;
            };
            let Some(topic) = oversized_topic(&error).filter(|_| !is_transactional) else {
                failure = Some(error);
                break;
            };
            tolerance.judge(&too_large(&error), topic)?;
        }
        let Some(error) = failure else {
            ledger.lock().acknowledge(flight.first, flight.deliveries.len() as u64);
            status.records.fetch_add(written, Ordering::Relaxed);
            continue;
        };
        if is_transactional && tolerance.skips() {
            let all = std::iter::once(flight).chain(std::iter::from_fn(|| flights.try_recv().ok()));
            if all.filter(|it| oversized.learn(it)).count() > 0 || is_too_large(&error) {
                let text = "a record that is too large for its topic has aborted the transaction; the next one skips it";
                return Err(Error::transient(text));
            }
        }
        // If the task has aborted the transaction itself, it knows why.
        return if error == ProduceError::Aborted { Ok(()) } else { Err(produce_error(&error)) };
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_oversized_row_of_a_snapshot_costs_one_restart() {
        let (oversized, topic) = (Oversized::default(), ByteString::from("t"));
        // Each row has a transaction of its own, and a restart begins with the first row.
        let is_rejected = |bytes: &usize| {
            let is_skipped = oversized.skip(&topic, *bytes).is_some();
            oversized.committed();
            !is_skipped
        };
        let mut restarts = 0;
        while let Some(bytes) = (1..=5).find(is_rejected) {
            oversized.note(topic.clone(), bytes, ProduceError::Aborted);
            restarts += 1;
        }
        assert_eq!((restarts, oversized.skip(&topic, 1)), (5, None));
    }
}
