//! What the clients of one topic did and were told, kept as the history that
//! `headwater-history` judges: one operation for each batch that was sent, one poll for each
//! partition that was read back.

use super::chapters::{Kept, RECORD_KEYS};
use super::clients::{Client, Reading};
use anyhow::{Context, Result};
use headwater_history::{
    Anomaly, History, Key, Kind, Operation, OperationId, Options, Outcome, Process, Record, Report,
    Seen, Start, Value, check,
};
use headwater_types::Offset;
use std::collections::BTreeMap;
use std::fmt;

/// Values of one producer are numbered from so much of its own number.
pub const VALUES_EACH: u64 = 1_000_000_000;

/// librdkafka's offset for a record whose own answer was an error, and which counts as written because the broker has
/// acknowledged a later batch.
const OFFSET_UNTOLD: i64 = -1001;

/// Readers are processes too, with numbers that no producer has.
const READERS_FROM: u32 = 1 << 30;

/// The same for the members of the group.
const MEMBERS_FROM: u32 = 1 << 29;

/// What a reader makes of a value that is not as it was written: nobody has sent it.
const DAMAGED: Value = Value(u64::MAX);

/// One written value.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Name {
    pub producer: u32,
    /// Counts what the producer wrote to the partition, from 0.
    pub sequence: u64,
}

impl Name {
    fn value(self) -> Value {
        Value(u64::from(self.producer) * VALUES_EACH + self.sequence)
    }
}

/// One topic, from its creation on. Its partitions are the keys.
pub struct Book {
    pub topic: String,
    pub partitions: i32,
    kept: Kept,
    history: History,
    /// What is on its way, by partition and first value.
    pending: BTreeMap<(i32, Name), OperationId>,
    /// Counts events: the order is all that matters.
    now: u64,
    readers: u32,
}

impl Book {
    pub fn new(topic: &str, partitions: i32, kept: Kept) -> Self {
        let mut history = History::new();
        for partition in 0..partitions {
            match kept {
                Kept::LastOfEachKey => history.compacted(key(partition), RECORD_KEYS),
                // Nobody writes transactions here.
                Kept::All | Kept::Newest => history.contiguous(key(partition)),
            }
        }
        Self {
            topic: topic.to_owned(),
            partitions,
            kept,
            history,
            pending: BTreeMap::new(),
            now: 0,
            readers: 0,
        }
    }

    fn tick(&mut self) -> u64 {
        self.now += 1;
        self.now
    }

    /// A client is about to send these in one batch.
    pub fn sent(&mut self, client: Client, partition: i32, names: &[Name]) -> Result<()> {
        let first = names.first().context("a batch of nothing")?;
        let mut operation = Operation::batch(key(partition), names.iter().map(|name| name.value()));
        operation.flags.idempotent = client.is_idempotent();
        let now = self.tick();
        let id = self.history.invoke(Process(first.producer), now, operation);
        self.pending.insert((partition, *first), id);
        Ok(())
    }

    /// It was told that the batch with this first value stands at these offsets.
    pub fn acknowledged(&mut self, partition: i32, first: Name, offsets: &[i64]) -> Result<()> {
        let id = self.pending.remove(&(partition, first));
        let id = id.with_context(|| format!("{first:?} was acknowledged, and nobody sent it"))?;
        let told = |offset: i64| (offset != OFFSET_UNTOLD).then_some(Offset(offset));
        let seen = offsets.iter().map(|offset| Seen::Sent(told(*offset))).collect();
        let now = self.tick();
        Ok(self.history.complete(id, now, Outcome::ok(seen))?)
    }

    /// A member of the group has read a record while the brokers were struck.
    pub fn consumed(
        &mut self,
        member: Client,
        partition: i32,
        offset: i64,
        name: Option<Name>,
    ) -> Result<()> {
        let (process, now) = (Process(MEMBERS_FROM + member as u32), self.tick());
        let poll = self.history.invoke(process, now, Operation::poll().subscribed());
        let value = name.map_or(DAMAGED, Name::value);
        let record = Record { key: key(partition), offset: Offset(offset), value };
        let now = self.tick();
        Ok(self.history.complete(poll, now, Outcome::polled(vec![record]))?)
    }

    /// Takes what a client has read of each partition from its beginning, while nobody wrote, and
    /// judges all that is known.
    pub fn judge(&mut self, readings: &[Reading]) -> Result<Verdict> {
        let reader = Process(READERS_FROM + self.readers);
        self.readers += 1;
        self.history.final_phase();
        self.history.assign(reader, (0..self.partitions).map(key), Start::Beginning);
        let mut wrong_ends = Vec::new();
        for (reading, partition) in readings.iter().zip(0..) {
            wrong_ends.extend(reading.wrong_end().map(|what| (partition, what)));
            if self.kept == Kept::Newest {
                let start = reading.records.first().map_or(reading.end, |(offset, _)| *offset);
                self.history.deleted_below(key(partition), Offset(start));
            }
            let now = self.tick();
            let poll = self.history.invoke(reader, now, Operation::poll());
            let records = reading.records.iter().map(|(offset, name)| Record {
                key: key(partition),
                offset: Offset(*offset),
                value: name.map_or(DAMAGED, Name::value),
            });
            let now = self.tick();
            self.history.complete(poll, now, Outcome::polled(records.collect()))?;
        }
        Ok(Verdict { report: check(&self.history, &Options::default()), wrong_ends })
    }

    /// The history, for whoever looks into a failure.
    pub fn text(&self) -> impl fmt::Display {
        &self.history
    }
}

fn key(partition: i32) -> Key {
    Key(partition.unsigned_abs())
}

/// The verdict on one topic.
pub struct Verdict {
    pub report: Report,
    /// Readings that do not reach from one end of the log to the other.
    pub wrong_ends: Vec<(i32, String)>,
}

impl Verdict {
    /// How often one of these was met where it must not be.
    pub fn count(&self, kinds: &[Kind]) -> u64 {
        kinds.iter().map(|kind| self.report.illegal(*kind)).sum()
    }

    pub fn faults(&self) -> u64 {
        self.count(&Kind::ALL) + self.wrong_ends.len() as u64
    }

    /// Some of what is wrong, for a person. A value is named by its producer and its number.
    pub fn shown(&self) -> impl Iterator<Item = String> {
        let ends = self.wrong_ends.iter().map(|(partition, what)| format!("{partition}: {what}"));
        let anomalies: &[Anomaly] = &self.report.anomalies;
        anomalies.iter().map(ToString::to_string).chain(ends)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The producer, its sequences, and the offsets that it was told.
    type Batch<'a> = (u32, &'a [u64], Option<&'a [i64]>);

    fn name(producer: u32, sequence: u64) -> Name {
        Name { producer, sequence }
    }

    /// A topic of one partition: producer 1 is librdkafka's, producer 2 rskafka's; each batch with
    /// its offsets, if they were told.
    fn book(batches: &[Batch<'_>], kept: Kept) -> Book {
        let mut book = Book::new("topic", 1, kept);
        for (producer, sequences, offsets) in batches {
            let client = if *producer == 1 { Client::Librdkafka } else { Client::Rskafka };
            let names: Vec<_> = sequences.iter().map(|at| name(*producer, *at)).collect();
            book.sent(client, 0, &names).unwrap();
            if let Some(offsets) = offsets {
                book.acknowledged(0, names[0], offsets).unwrap();
            }
        }
        book
    }

    /// A log whose offsets begin at `start`.
    fn log(start: i64, values: &[(u32, u64)]) -> Reading {
        let records: Vec<_> =
            values.iter().zip(start..).map(|(one, at)| (at, Some(name(one.0, one.1)))).collect();
        Reading { start, end: start + records.len() as i64, records }
    }

    fn kinds(mut book: Book, reading: &Reading) -> Vec<Kind> {
        let verdict = book.judge(std::slice::from_ref(reading)).unwrap();
        let counts = verdict.report.counts.iter();
        counts.filter(|(_, counts)| counts.illegal > 0).map(|(kind, _)| *kind).collect()
    }

    const TOLD: [Batch<'_>; 3] =
        [(1, &[0], Some(&[0])), (2, &[0, 1], Some(&[1, 2])), (1, &[1], Some(&[3]))];

    #[test]
    fn a_record_that_was_acknowledged_without_its_offset_must_be_there() {
        let told: [Batch<'_>; 2] = [(1, &[0], Some(&[OFFSET_UNTOLD])), (1, &[1], Some(&[1]))];
        assert_eq!(kinds(book(&told, Kept::All), &log(0, &[(1, 0), (1, 1)])), []);
        assert_ne!(kinds(book(&told[..1], Kept::All), &log(0, &[])), []);
    }

    #[test]
    fn what_is_as_it_was_told_is_well() {
        let reading = log(0, &[(1, 0), (2, 0), (2, 1), (1, 1)]);
        assert_eq!(kinds(book(&TOLD, Kept::All), &reading), []);
        assert_eq!(kinds(book(&[], Kept::All), &log(0, &[])), []);
    }

    #[test]
    fn a_lost_value_is_flagged_in_the_middle_and_at_the_end() {
        let reading = log(0, &[(1, 0), (2, 0), (2, 1)]);
        assert_eq!(kinds(book(&TOLD, Kept::All), &reading), [Kind::Unseen]);
        let mut holed = log(0, &[(1, 0), (2, 0), (2, 1), (1, 1)]);
        holed.records.remove(1);
        let found = kinds(book(&TOLD, Kept::All), &holed);
        assert_eq!(found, [Kind::LostWrite, Kind::InternalPollSkip]);
    }

    #[test]
    fn what_nobody_was_told_of_may_be_there_or_not_but_a_batch_is_whole() {
        let batches: [Batch<'_>; 2] = [(1, &[0], None), (2, &[0, 1], None)];
        let none = book(&batches, Kept::All);
        assert_eq!(kinds(none, &log(0, &[])), []);
        let all = kinds(book(&batches, Kept::All), &log(0, &[(1, 0), (2, 0), (2, 1)]));
        assert_eq!(all, []);
        let torn = kinds(book(&batches, Kept::All), &log(0, &[(1, 0), (2, 0)]));
        assert_eq!(torn, [Kind::Unseen]);
    }

    #[test]
    fn what_was_read_once_stays() {
        let mut book = book(&[(1, &[0], None)], Kept::All);
        assert_eq!(book.judge(&[log(0, &[(1, 0)])]).unwrap().faults(), 0);
        assert_eq!(kinds(book, &log(0, &[])), [Kind::Unseen]);
    }

    #[test]
    fn a_record_that_the_group_has_read_must_stay() {
        let mut book = book(&[(1, &[0], None)], Kept::All);
        book.consumed(Client::Headwater, 0, 0, Some(name(1, 0))).unwrap();
        assert_eq!(kinds(book, &log(0, &[])), [Kind::Unseen]);
    }

    #[test]
    fn a_second_copy_is_flagged_unless_its_producer_repeats() {
        let exact = book(&[(1, &[0], Some(&[0]))], Kept::All);
        assert_eq!(kinds(exact, &log(0, &[(1, 0), (1, 0)])), [Kind::Duplicate]);
        let mut repeats = book(&[(2, &[0], Some(&[1]))], Kept::All);
        let verdict = repeats.judge(&[log(0, &[(2, 0), (2, 0)])]).unwrap();
        assert_eq!((verdict.faults(), verdict.report.copies), (0, 1));
    }

    #[test]
    fn a_value_elsewhere_and_values_out_of_order_are_flagged() {
        let batches: [Batch<'_>; 2] = [(2, &[0], Some(&[0])), (1, &[0], None)];
        let found = kinds(book(&batches, Kept::All), &log(0, &[(1, 0), (2, 0)]));
        assert_eq!(found, [Kind::InconsistentOffset, Kind::Misplaced]);
        let batches: [Batch<'_>; 2] = [(1, &[0], None), (1, &[1], None)];
        let found = kinds(book(&batches, Kept::All), &log(0, &[(1, 1), (1, 0)]));
        assert_eq!(found, [Kind::NonmonotonicSend]);
    }

    #[test]
    fn what_nobody_wrote_is_flagged() {
        let found = kinds(book(&[], Kept::All), &log(0, &[(77, 0)]));
        assert_eq!(found, [Kind::Invented]);
        let damaged = Reading { start: 0, end: 1, records: vec![(0, None)] };
        assert_eq!(kinds(book(&[], Kept::All), &damaged), [Kind::Invented]);
    }

    #[test]
    fn a_missing_front_is_flagged_unless_it_may_be_gone() {
        let batches: [Batch<'_>; 2] = [(1, &[0], None), (1, &[1], None)];
        let found = kinds(book(&batches, Kept::All), &log(1, &[(1, 1)]));
        assert_eq!(found, [Kind::Hole]);
        assert_eq!(kinds(book(&batches, Kept::Newest), &log(1, &[(1, 1)])), []);
        let mut expired = book(&TOLD, Kept::Newest);
        let verdict = expired.judge(&[log(2, &[(2, 1), (1, 1)])]).unwrap();
        assert_eq!((verdict.faults(), verdict.report.excused), (0, 2));
    }

    #[test]
    fn compaction_may_take_all_but_the_last_value_of_a_key() {
        let batches: [Batch<'_>; 3] =
            [(1, &[0], Some(&[0])), (1, &[1], Some(&[1])), (1, &[RECORD_KEYS], Some(&[2]))];
        let left = |offsets: &[i64]| {
            let mut reading = log(0, &[(1, 0), (1, 1), (1, RECORD_KEYS)]);
            reading.records.retain(|(offset, _)| offsets.contains(offset));
            reading
        };
        assert_eq!(kinds(book(&batches, Kept::LastOfEachKey), &left(&[1, 2])), []);
        let found = kinds(book(&batches, Kept::LastOfEachKey), &left(&[0, 2]));
        assert_eq!(found, [Kind::LostWrite, Kind::InternalPollSkip]);
    }

    #[test]
    fn a_reading_goes_from_one_end_to_the_other() {
        let mut short = log(0, &[(1, 0)]);
        short.end = 2;
        let verdict = book(&[(1, &[0], None)], Kept::All).judge(&[short]).unwrap();
        assert_eq!(verdict.wrong_ends.len(), 1);
        let mut early = log(3, &[(1, 0)]);
        early.start = 4;
        let verdict = book(&[(1, &[0], None)], Kept::Newest).judge(&[early]).unwrap();
        assert_eq!(verdict.wrong_ends.len(), 1);
    }

    #[test]
    fn an_acknowledgement_of_what_nobody_sent_is_refused() {
        assert!(book(&[], Kept::All).acknowledged(0, name(1, 0), &[0]).is_err());
    }
}
