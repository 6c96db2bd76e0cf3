//! Collects the rows and records of a round, sorts them by key, and hands each key to the comparer.

use super::compare::{Comparer, Truncations};
use super::digest::{self, Digester, Event};
use super::entry::{Entry, Order, Side, State};
use super::report::{Report, Topic};
use super::sorter::Sorter;
use super::transforms::Transforms;
use super::{Phase, show};
use crate::convert::ConvertError;
use crate::task::Pipeline;
use headwater_connector::Difference::{Different, Extra, Missing};
use headwater_connector::{ByteString, Data, Error, Progress, Record, ScanTable};
use headwater_consumer::TopicPartition;
use std::collections::{BTreeMap, BTreeSet};
use std::hash::{BuildHasher, RandomState};
use std::io;
use std::sync::Arc;

/// The entries in memory. More go to temporary files.
const MEMORY_BYTES: usize = 12 << 20;
/// A round knows the truncations of so many tables.
const TRUNCATIONS_MAX: usize = 100_000;
/// The progress is updated after so many entries.
const PROGRESS_STEP: u64 = 4096;

pub(super) struct Comparison {
    pub report: Report,
    pub digester: Digester,
    pipeline: Pipeline,
    /// The numbers of the report's topics by their names, and by their names before the transforms.
    numbers: BTreeMap<ByteString, u32>,
    origins: BTreeSet<ByteString>,
    sorter: Sorter,
    truncations: Truncations,
    /// The records have no envelopes, so only their timestamps order them across partitions.
    is_unwrapped: bool,
    /// The time of the last record of each partition.
    times: BTreeMap<TopicPartition, u64>,
    /// The sorter's thread stops when this is dropped.
    _alive: Arc<()>,
}

impl Comparison {
    /// Groups the tables by topic. Without `chosen` names, all topics are compared.
    pub fn new(
        pipeline: Pipeline,
        mut transforms: Result<Transforms, String>,
        tables: Vec<ScanTable>,
        chosen: &[String],
    ) -> Result<Self, Error> {
        if let Some(name) = chosen.iter().find(|name| !tables.iter().any(|it| it.name == **name)) {
            return Err(Error::fatal(format_args!("the connector captures no table {name}")));
        }
        let (mut topics, mut digester) = (BTreeMap::new(), Digester::default());
        let mut origins = BTreeSet::new();
        for table in tables {
            let name =
                transforms.as_mut().map_or(Some(table.topic.clone()), |it| it.route(&table.topic));
            let name = name.unwrap_or_default();
            let topic = topics.entry(name.clone()).or_insert_with(|| Topic::new(name));
            match (&transforms, &table.unreadable) {
                (Err(reason), _) => topic.give_up(reason),
                _ if topic.name.is_empty() => topic.give_up("a transform drops the records"),
                (_, Some(reason)) => topic.give_up(&format!("{}: {reason}", table.name)),
                (Ok(it), _) if it.drops_deletes => {
                    topic.explain(&[Extra], "a transform drops deletes")
                }
                _ => {}
            }
            table.expected.iter().for_each(|(it, reason)| topic.explain(&[*it], reason));
            table.placeholder.iter().for_each(|it| digester.add_placeholder(it));
            origins.insert(table.topic.clone());
            topic.tables.push(table);
        }
        let is_unwrapped = transforms.as_ref().is_ok_and(|it| it.unwraps);
        digester.ignored = transforms.map(|it| it.added).unwrap_or_default();
        let is_chosen = |table: &ScanTable| chosen.is_empty() || chosen.contains(&table.name);
        topics.retain(|_, topic| topic.tables.iter().any(is_chosen));
        let (mut report, alive) = (Report::default(), Arc::new(()));
        let numbers = topics.keys().cloned().zip(0..).collect();
        report.topics.extend(topics.into_values());
        Ok(Self {
            report,
            digester,
            pipeline,
            numbers,
            origins,
            sorter: Sorter::new(crate::memory::buffer_bytes(MEMORY_BYTES), Arc::downgrade(&alive)),
            truncations: Truncations::default(),
            is_unwrapped,
            times: BTreeMap::new(),
            _alive: alive,
        })
    }

    /// Takes a row of the scan, as the connector would have sent it.
    pub async fn add_row(&mut self, row: Record) -> Result<(), Error> {
        // A snapshot may also send records of DDL or heartbeats.
        if !self.origins.contains(&row.topic) {
            return Ok(());
        }
        // The text of a transform's error may quote a value that a later transform masks.
        let origin = row.topic.clone();
        let Ok(Some(row)) = self.pipeline.transform(row) else {
            let has = |it: &Topic| it.tables.iter().any(|table| table.topic == origin);
            let number = self.report.topics.iter().position(has);
            number.into_iter().for_each(|it| self.reject_row(it as u32));
            return Ok(());
        };
        let number = *self.numbers.get(&row.topic).ok_or_else(|| {
            Error::fatal(format_args!(
                "a row of {origin} goes to the unexpected topic {}",
                row.topic
            ))
        })?;
        let [keys, values] = self.pipeline.converters();
        let Some(key) = readable(keys.preview(&row.topic, &row.key).await)? else {
            self.reject_row(number);
            return Ok(());
        };
        let Some(key) = digest::key(&key) else {
            self.skip(number, "the row has no key");
            return Ok(());
        };
        if !self.report.looks_at(key_digest(&self.digester.hasher, number, &key)) {
            return Ok(());
        }
        let value = readable(values.preview(&row.topic, &row.value).await)?;
        let mut state = match self.event(value.as_ref()).state {
            State::Absent => State::Unreadable,
            state => state,
        };
        self.digester.restore_nulls(&row.value, &mut state);
        let order = Order::default();
        self.push(&Entry { topic: number, key, side: Side::Row, order, table: 0, state }).await
    }

    pub async fn add_record(
        &mut self,
        raw: headwater_consumer::Record,
        side: Side,
    ) -> Result<(), Error> {
        let Some(&number) = self.numbers.get(raw.topic()) else { return Ok(()) };
        let [keys, values] = self.pipeline.converters();
        for converter in [&mut *keys, &mut *values] {
            converter.read_headers(raw.headers().map(|it| (it.key, it.value)));
        }
        let (key, value) = raw.clone().into_parts();
        let Some(key) = readable(keys.decode_exactly(raw.topic(), key.as_ref()).await)? else {
            self.skip(number, "the converter cannot read the record's key");
            let reason = "the topic has records with unreadable keys";
            self.with_topic(number, |it| it.explain(&[Missing, Extra, Different], reason));
            return Ok(());
        };
        let key = digest::key(&key);
        let digest = key.as_ref().map(|key| key_digest(&self.digester.hasher, number, key));
        if digest.is_some_and(|it| !self.report.looks_at(it)) {
            return Ok(());
        }
        let value = readable(values.decode_exactly(raw.topic(), value.as_ref()).await)?;
        let Event { state, is_truncation, table, time } = self.event(value.as_ref());
        // The producer stamps a tombstone later than the connector stamps the envelopes that follow it.
        let has_stamp = self.is_unwrapped || state != State::Absent;
        let stamp = u64::try_from(raw.timestamp()).ok().filter(|_| has_stamp);
        let time = time.or(stamp.map(|it| it.saturating_mul(1_000_000))).unwrap_or(0);
        let last = self.times.entry(raw.source().clone()).or_default();
        *last = time.max(*last);
        let (partition, offset) = (raw.partition().unsigned_abs(), raw.offset().unsigned_abs());
        let order = Order { time: *last, partition, offset };
        match key {
            _ if is_truncation && self.truncations.len() >= TRUNCATIONS_MAX => {
                return Err(Error::fatal("the topics have truncations of too many tables"));
            }
            _ if is_truncation => self.truncations.add(number, table, side, order),
            None => self.skip(number, "the record has no key"),
            Some(key) => {
                self.push(&Entry { topic: number, key, side, order, table, state }).await?
            }
        }
        Ok(())
    }

    /// Compares the keys that the round has collected.
    pub async fn end_round(&mut self, progress: &Progress) -> Result<(), Error> {
        let (sorter, progress) = (self.sorter.take(), progress.clone());
        let (mut report, hasher) = (std::mem::take(&mut self.report), self.digester.hasher.clone());
        let truncations = std::mem::take(&mut self.truncations);
        self.times.clear();
        let compare = move || {
            let (total, mut done) = (sorter.count(), 0);
            let mut end = |(topic, key, comparer): (u32, Vec<u8>, Comparer<'_>)| {
                report.add(topic, (&key, key_digest(&hasher, topic, &key)), comparer.finish());
            };
            let mut current: Option<(u32, Vec<u8>, Comparer<'_>)> = None;
            sorter.finish(|bytes| {
                let entry = Entry::decode(bytes).ok_or(io::ErrorKind::InvalidData)?;
                if let Some(last) = current.take_if(|it| (it.0, &it.1) != (entry.topic, &entry.key))
                {
                    end(last);
                }
                let new = || (entry.topic, entry.key.clone(), Comparer::new(&truncations));
                current.get_or_insert_with(new).2.push(entry);
                if done % PROGRESS_STEP == 0 {
                    show(&progress, Phase::Comparing, done, total);
                }
                done += 1;
                Ok(())
            })?;
            current.into_iter().for_each(end);
            report.end_round();
            Ok(report)
        };
        self.report = blocking(compare).await?;
        Ok(())
    }

    fn with_topic(&mut self, number: u32, change: impl FnOnce(&mut Topic)) {
        self.report.topics.get_mut(number as usize).map(change);
    }

    fn event(&mut self, value: Option<&Data>) -> Event {
        let unreadable = || Event { state: State::Unreadable, ..Event::default() };
        value.map_or_else(unreadable, |it| self.digester.event(it))
    }

    /// Only the first round counts, because later ones meet the same rows and records.
    fn skip(&mut self, number: u32, reason: &str) {
        let count = self.report.is_first_round().into();
        self.with_topic(number, |it| it.skip(reason, count));
    }

    fn reject_row(&mut self, number: u32) {
        self.skip(number, "a transform or the key's converter rejects the row");
        self.with_topic(number, |it| it.explain(&[Extra], "the keys of some rows are unknown"));
    }

    async fn push(&mut self, entry: &Entry) -> Result<(), Error> {
        self.sorter.push(|out| entry.encode(out));
        if self.sorter.is_full() {
            let mut sorter = self.sorter.take();
            self.sorter = blocking(move || sorter.spill().map(|()| sorter)).await?;
        }
        Ok(())
    }
}

fn key_digest(hasher: &RandomState, topic: u32, key: &[u8]) -> u64 {
    hasher.hash_one((topic, key))
}

/// Drops an error about the record, whose text may quote a value. An error of the registry ends the verification.
fn readable(outcome: Result<Data, ConvertError>) -> Result<Option<Data>, Error> {
    match outcome {
        Err(error) if error.is_transient() => Err(Error::transient(error)),
        outcome => Ok(outcome.ok()),
    }
}

async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> Result<T, Error> {
    tokio::task::spawn_blocking(work).await.map_err(Error::fatal)?.map_err(|error| {
        Error::fatal(format_args!(
            "the worker cannot use temporary files in {}: {error}; set its TMPDIR, or verify fewer tables at once",
            std::env::temp_dir().display()
        ))
    })
}
