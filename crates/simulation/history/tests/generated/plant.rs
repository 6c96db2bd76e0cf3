//! One anomaly, planted in a valid history that two readers have read to its end.

use super::random::Random;
use super::script::Line;
use headwater_history::{End, Flags, Key, Kind, Micro, Operation, Process, Record, Seen, Value};
use headwater_types::Offset;
use std::collections::{BTreeMap, BTreeSet};

/// What can be planted: a name, how, and what a checker must say of it (one of these).
pub struct Plant {
    pub name: &'static str,
    pub how: fn(&mut Planter) -> Option<()>,
    pub kinds: &'static [Kind],
}

pub const PLANTS: [Plant; 20] = [
    Plant { name: "lost", how: lost, kinds: &[Kind::LostWrite, Kind::Unseen] },
    // Of a value that was repeated only the copy that was acknowledged may be in the suffix.
    Plant { name: "lost suffix", how: lost_suffix, kinds: &[Kind::Unseen, Kind::Misplaced] },
    Plant { name: "read and gone", how: read_and_gone, kinds: &[Kind::Unseen] },
    Plant { name: "torn transaction", how: torn, kinds: &[Kind::LostWrite, Kind::Unseen] },
    Plant { name: "two values", how: two_values, kinds: &[Kind::InconsistentOffset] },
    Plant { name: "duplicate", how: duplicate, kinds: &[Kind::Duplicate] },
    Plant { name: "misplaced", how: misplaced, kinds: &[Kind::Misplaced] },
    Plant { name: "invented", how: invented, kinds: &[Kind::Invented] },
    Plant { name: "sent twice", how: sent_twice, kinds: &[Kind::SentTwice] },
    Plant { name: "aborted read", how: aborted, kinds: &[Kind::AbortedRead] },
    Plant { name: "own read", how: own_read, kinds: &[Kind::PrecommittedRead] },
    Plant { name: "skip", how: skip, kinds: &[Kind::PollSkip] },
    Plant { name: "front skip", how: front_skip, kinds: &[Kind::PollSkip] },
    Plant { name: "skip inside", how: skip_inside, kinds: &[Kind::InternalPollSkip] },
    Plant { name: "back", how: back, kinds: &[Kind::NonmonotonicPoll] },
    Plant { name: "back inside", how: back_inside, kinds: &[Kind::InternalNonmonotonicPoll] },
    Plant { name: "hole", how: hole, kinds: &[Kind::Hole] },
    Plant {
        name: "sends swapped",
        how: swapped,
        kinds: &[Kind::NonmonotonicSend, Kind::InternalNonmonotonicSend],
    },
    Plant { name: "cycle", how: cycle, kinds: &[Kind::ReadCycle] },
    Plant { name: "commit", how: commit, kinds: &[Kind::CommittedTooFar] },
];

/// A history that is changed.
pub struct Planter {
    pub lines: Vec<Line>,
    pub random: Random,
    operations: Vec<Known>,
    /// The first line of the final phase.
    last: usize,
}

/// What is known of an operation.
struct Known {
    process: Process,
    operation: Operation,
    invoked: usize,
    completed: Option<usize>,
    end: End,
}

/// A send, and where it was told to stand.
#[derive(Clone, Copy)]
struct Sent {
    operation: usize,
    part: usize,
    key: Key,
    value: Value,
    told: Option<Offset>,
    weak: bool,
}

/// Where a record was read.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Site {
    line: usize,
    part: usize,
    at: usize,
    record: Record,
}

impl Planter {
    pub fn new(lines: Vec<Line>, random: Random) -> Self {
        let mut operations: Vec<Known> = Vec::new();
        let mut last = lines.len();
        for (number, line) in lines.iter().enumerate() {
            match line {
                Line::Invoke { process, operation } => operations.push(Known {
                    process: *process,
                    operation: operation.clone(),
                    invoked: number,
                    completed: None,
                    end: End::Info,
                }),
                Line::Complete { operation, outcome } => {
                    operations[*operation].completed = Some(number);
                    operations[*operation].end = outcome.end;
                }
                Line::Final => last = number,
                _ => {}
            }
        }
        Self { lines, random, operations, last }
    }

    fn seen(&self, line: usize) -> &[Seen] {
        match &self.lines[line] {
            Line::Complete { outcome, .. } => &outcome.seen,
            _ => &[],
        }
    }

    fn seen_mut(&mut self, line: usize) -> &mut Vec<Seen> {
        match &mut self.lines[line] {
            Line::Complete { outcome, .. } => &mut outcome.seen,
            other => panic!("{other:?} has seen nothing"),
        }
    }

    fn operation_at(&self, line: usize) -> usize {
        match &self.lines[line] {
            Line::Complete { operation, .. } => *operation,
            other => panic!("{other:?} completes nothing"),
        }
    }

    fn flags_at(&self, line: usize) -> Flags {
        self.operations[self.operation_at(line)].operation.flags
    }

    fn sends(&self) -> Vec<Sent> {
        let mut sends = Vec::new();
        for (operation, known) in self.operations.iter().enumerate() {
            for (part, micro) in known.operation.micros.iter().enumerate() {
                let Micro::Send { key, value, weak } = *micro else { continue };
                let seen = known.completed.and_then(|line| self.seen(line).get(part));
                let told = match seen {
                    Some(Seen::Sent(told)) => *told,
                    _ => None,
                };
                sends.push(Sent { operation, part, key, value, told, weak });
            }
        }
        sends
    }

    fn reads(&self) -> Vec<Site> {
        let mut sites = Vec::new();
        for line in 0..self.lines.len() {
            for (part, seen) in self.seen(line).iter().enumerate() {
                if let Seen::Polled(records) = seen {
                    let records = records.iter().enumerate();
                    sites.extend(records.map(|(at, record)| Site {
                        line,
                        part,
                        at,
                        record: *record,
                    }));
                }
            }
        }
        sites
    }

    /// Reads of the two final readers that mind what was not committed.
    fn last_reads(&self) -> Vec<Site> {
        let strict = |site: &Site| self.flags_at(site.line).read_committed;
        self.reads().into_iter().filter(|site| site.line > self.last && strict(site)).collect()
    }

    /// Keys of which something may be gone.
    fn shaken(&self) -> BTreeSet<Key> {
        let gone = |line: &Line| match line {
            Line::Deleted(key, _) | Line::Damaged(key, _) => Some(*key),
            _ => None,
        };
        self.lines.iter().filter_map(gone).collect()
    }

    fn pick<T: Copy>(&mut self, from: &[T]) -> Option<T> {
        self.random.pick(from).copied()
    }

    fn drop_reads(&mut self, unwanted: impl Fn(usize, &Record) -> bool) {
        for line in 0..self.lines.len() {
            if let Line::Complete { outcome, .. } = &mut self.lines[line] {
                for seen in &mut outcome.seen {
                    if let Seen::Polled(records) = seen {
                        records.retain(|record| !unwanted(line, record));
                    }
                }
            }
        }
    }

    fn change_records(&mut self, change: impl Fn(&mut Record)) {
        for line in &mut self.lines {
            if let Line::Complete { outcome, .. } = line {
                for seen in &mut outcome.seen {
                    if let Seen::Polled(records) = seen {
                        records.iter_mut().for_each(&change);
                    }
                }
            }
        }
    }

    fn tell(&mut self, sent: &Sent, told: Option<Offset>) {
        if let Some(line) = self.operations[sent.operation].completed
            && let Some(seen) = self.seen_mut(line).get_mut(sent.part)
        {
            *seen = Seen::Sent(told);
        }
    }

    fn insert(&mut self, site: &Site, record: Record) {
        if let Seen::Polled(records) = &mut self.seen_mut(site.line)[site.part] {
            records.insert(site.at, record);
        }
    }

    fn remove(&mut self, site: &Site) {
        if let Seen::Polled(records) = &mut self.seen_mut(site.line)[site.part] {
            records.remove(site.at);
        }
    }

    /// Acknowledged for good: nothing excuses its loss.
    fn promised(&self) -> Vec<Sent> {
        let shaken = self.shaken();
        let promised = |one: &Sent| {
            self.operations[one.operation].end == End::Ok && !one.weak && !shaken.contains(&one.key)
        };
        self.sends().into_iter().filter(promised).collect()
    }

    fn end_of(&self, key: Key) -> Offset {
        let read = self.reads().into_iter().filter(|site| site.record.key == key);
        let told = self.sends().into_iter().filter(|sent| sent.key == key);
        let all = read.map(|site| site.record.offset).chain(told.filter_map(|sent| sent.told));
        Offset(all.max().map_or(0, |offset| offset.0 + 1))
    }
}

fn lost(planter: &mut Planter) -> Option<()> {
    let promised = planter.promised();
    let gone = planter.pick(&promised)?;
    planter.drop_reads(|_, record| (record.key, record.value) == (gone.key, gone.value));
    Some(())
}

/// The last that was acknowledged in its partition, and all behind it.
fn lost_suffix(planter: &mut Planter) -> Option<()> {
    let mut promised = planter.promised();
    promised.retain(|sent| sent.told.is_some());
    let gone = planter.pick(&promised)?;
    planter.drop_reads(|_, record| record.key == gone.key && Some(record.offset) >= gone.told);
    Some(())
}

fn read_and_gone(planter: &mut Planter) -> Option<()> {
    let promised = planter.promised();
    let last = planter.last;
    let reads = planter.reads();
    let read = |sent: &&Sent| {
        reads.iter().any(|site| {
            site.line < last && (site.record.key, site.record.value) == (sent.key, sent.value)
        })
    };
    let before: Vec<Sent> = promised.iter().filter(read).copied().collect();
    let gone = planter.pick(&before)?;
    planter.drop_reads(|line, record| {
        line > last && (record.key, record.value) == (gone.key, gone.value)
    });
    Some(())
}

/// Half of a transaction of which the other half was read.
fn torn(planter: &mut Planter) -> Option<()> {
    let shaken = planter.shaken();
    let read: BTreeSet<(Key, Value)> =
        planter.last_reads().iter().map(|site| (site.record.key, site.record.value)).collect();
    let mut torn: BTreeMap<usize, Vec<Sent>> = BTreeMap::new();
    for sent in planter.sends() {
        if read.contains(&(sent.key, sent.value)) && !shaken.contains(&sent.key) {
            torn.entry(sent.operation).or_default().push(sent);
        }
    }
    let torn: Vec<Sent> = torn.into_values().filter(|sent| sent.len() > 1).flatten().collect();
    let gone = planter.pick(&torn)?;
    planter.drop_reads(|_, record| (record.key, record.value) == (gone.key, gone.value));
    Some(())
}

/// Two readers read another thing at the same place.
fn two_values(planter: &mut Planter) -> Option<()> {
    let reads = planter.last_reads();
    let site = planter.pick(&reads)?;
    let same = |other: &&Site| {
        (other.record.key, other.record.offset) == (site.record.key, site.record.offset)
    };
    if reads.iter().filter(same).count() < 2 {
        return None;
    }
    planter.remove(&site);
    planter.insert(&site, Record { value: Value(1 << 40), ..site.record });
    Some(())
}

fn duplicate(planter: &mut Planter) -> Option<()> {
    let operations = &planter.operations;
    let exact: BTreeSet<(Key, Value)> = planter
        .sends()
        .iter()
        .filter(|sent| operations[sent.operation].operation.flags.idempotent)
        .map(|sent| (sent.key, sent.value))
        .collect();
    let mut reads = planter.last_reads();
    reads.retain(|site| exact.contains(&(site.record.key, site.record.value)));
    let site = planter.pick(&reads)?;
    let offset = planter.end_of(site.record.key);
    planter.insert(&site, Record { offset, ..site.record });
    Some(())
}

fn misplaced(planter: &mut Planter) -> Option<()> {
    let mut promised = planter.promised();
    let reads = planter.last_reads();
    promised.retain(|sent| {
        sent.told.is_some() && reads.iter().any(|site| site.record.value == sent.value)
    });
    let sent = planter.pick(&promised)?;
    let end = planter.end_of(sent.key);
    planter.change_records(|record| {
        if record.value == sent.value {
            record.offset = end;
        }
    });
    Some(())
}

fn invented(planter: &mut Planter) -> Option<()> {
    let reads = planter.reads();
    let site = planter.pick(&reads)?;
    let offset = planter.end_of(site.record.key);
    planter.insert(&site, Record { key: site.record.key, offset, value: Value(1 << 40) });
    Some(())
}

fn sent_twice(planter: &mut Planter) -> Option<()> {
    let sends = planter.sends();
    let sent = planter.pick(&sends)?;
    let operation = Operation::send(sent.key, sent.value);
    planter.lines.push(Line::Invoke { process: Process(500), operation });
    Some(())
}

/// What was read turns out to have failed.
fn aborted(planter: &mut Planter) -> Option<()> {
    let read: BTreeSet<Value> = planter.last_reads().iter().map(|site| site.record.value).collect();
    let mut sends = planter.sends();
    sends.retain(|sent| {
        read.contains(&sent.value) && planter.operations[sent.operation].completed.is_some()
    });
    let sent = planter.pick(&sends)?;
    let line = planter.operations[sent.operation].completed?;
    if let Line::Complete { outcome, .. } = &mut planter.lines[line] {
        outcome.end = End::Fail;
    }
    Some(())
}

/// Where an ok transaction has a poll; the records go to its end.
fn poll_of(planter: &Planter, operation: usize) -> Option<Site> {
    let known = &planter.operations[operation];
    let line = known.completed.filter(|_| known.end == End::Ok)?;
    let part = planter.seen(line).iter().position(|seen| matches!(seen, Seen::Polled(_)))?;
    let Seen::Polled(records) = &planter.seen(line)[part] else { return None };
    let record = Record { key: Key(0), offset: Offset(0), value: Value(0) };
    Some(Site { line, part, at: records.len(), record })
}

fn own_read(planter: &mut Planter) -> Option<()> {
    let mut sends = planter.sends();
    sends.retain(|sent| sent.told.is_some() && poll_of(planter, sent.operation).is_some());
    let sent = planter.pick(&sends)?;
    let site = poll_of(planter, sent.operation)?;
    planter.insert(&site, Record { key: sent.key, offset: sent.told?, value: sent.value });
    Some(())
}

/// The place of a record among its operation's of the same key, and whether another comes.
fn within(planter: &Planter, site: &Site) -> (usize, bool) {
    let Seen::Polled(records) = &planter.seen(site.line)[site.part] else { return (0, false) };
    let same = |record: &&Record| record.key == site.record.key;
    (
        records[..site.at].iter().filter(same).count(),
        records[site.at + 1..].iter().any(|record| same(&record)),
    )
}

/// Final reads of keys of which nothing may be gone; the place within the operation, and whether
/// the same reader has read the key before and will after, in other operations.
fn skippable(planter: &Planter) -> Vec<(Site, usize, bool, bool, bool)> {
    let shaken = planter.shaken();
    let reads = planter.last_reads();
    let process = |site: &Site| planter.operations[planter.operation_at(site.line)].process;
    let mut found = Vec::new();
    for site in reads.iter().filter(|site| !shaken.contains(&site.record.key)) {
        let mine =
            |other: &&Site| process(other) == process(site) && other.record.key == site.record.key;
        let before = reads.iter().filter(mine).any(|other| other.line < site.line);
        let after = reads.iter().filter(mine).any(|other| other.line > site.line);
        let (place, more) = within(planter, site);
        found.push((*site, place, more, before, after));
    }
    found
}

fn skip(planter: &mut Planter) -> Option<()> {
    let mut sites = skippable(planter);
    // The first of its operation, so that the gap is between two.
    sites.retain(|(_, place, more, before, after)| *place == 0 && *before && (*more || *after));
    let (site, ..) = planter.pick(&sites)?;
    planter.remove(&site);
    Some(())
}

fn front_skip(planter: &mut Planter) -> Option<()> {
    let mut sites = skippable(planter);
    sites.retain(|(_, place, more, before, after)| *place == 0 && !*before && (*more || *after));
    let (site, ..) = planter.pick(&sites)?;
    planter.remove(&site);
    Some(())
}

fn skip_inside(planter: &mut Planter) -> Option<()> {
    let mut sites = skippable(planter);
    sites.retain(|(_, place, more, ..)| *place > 0 && *more);
    let (site, ..) = planter.pick(&sites)?;
    planter.remove(&site);
    Some(())
}

fn back(planter: &mut Planter) -> Option<()> {
    let mut sites = skippable(planter);
    sites.retain(|(_, place, _, before, _)| *place == 0 && *before);
    let (site, ..) = planter.pick(&sites)?;
    // What the same reader has read before, at the head of this operation.
    let process = planter.operations[planter.operation_at(site.line)].process;
    let mut earlier = planter.last_reads();
    earlier.retain(|other| {
        other.line < site.line
            && other.record.key == site.record.key
            && planter.operations[planter.operation_at(other.line)].process == process
    });
    let again = planter.pick(&earlier)?;
    planter.insert(&site, again.record);
    Some(())
}

fn back_inside(planter: &mut Planter) -> Option<()> {
    let reads = planter.last_reads();
    let site = planter.pick(&reads)?;
    planter.insert(&site, site.record);
    Some(())
}

/// Everything from an offset on stands one later.
fn hole(planter: &mut Planter) -> Option<()> {
    let contiguous: BTreeSet<Key> = planter
        .lines
        .iter()
        .filter_map(|line| if let Line::Contiguous(key) = line { Some(*key) } else { None })
        .collect();
    let shaken = planter.shaken();
    let mut reads = planter.last_reads();
    reads
        .retain(|site| contiguous.contains(&site.record.key) && !shaken.contains(&site.record.key));
    let Record { key, offset: from, .. } = planter.pick(&reads)?.record;
    planter.change_records(|record| {
        if record.key == key && record.offset >= from {
            record.offset.0 += 1;
        }
    });
    for sent in planter.sends() {
        if sent.key == key && sent.told >= Some(from) {
            planter.tell(&sent, sent.told.map(|told| Offset(told.0 + 1)));
        }
    }
    Some(())
}

/// Two that an idempotent producer sent one after the other change places.
fn swapped(planter: &mut Planter) -> Option<()> {
    let mut latest: BTreeMap<(Process, Key), Sent> = BTreeMap::new();
    let mut pairs = Vec::new();
    let shaken = planter.shaken();
    for sent in planter.sends() {
        let known = &planter.operations[sent.operation];
        if shaken.contains(&sent.key) || !known.operation.flags.idempotent {
            continue;
        }
        let place = (known.process, sent.key);
        let before = latest.insert(place, sent);
        if let Some(before) = before
            && known.end == End::Ok
            && planter.operations[before.operation].end == End::Ok
            && sent.told.is_some()
            && before.told.is_some()
        {
            let from = planter.operations[before.operation].invoked;
            let between = &planter.lines[from..known.invoked.max(from)];
            let crashed = between
                .iter()
                .any(|line| matches!(line, Line::Crash(process) if *process == known.process));
            if !crashed {
                pairs.push((before, sent));
            }
        }
    }
    let (one, other) = planter.pick(&pairs)?;
    planter.change_records(|record| {
        if record.key == one.key && record.value == one.value {
            record.value = other.value;
        } else if record.key == one.key && record.value == other.value {
            record.value = one.value;
        }
    });
    planter.tell(&one, other.told);
    planter.tell(&other, one.told);
    Some(())
}

/// Two transactions read each other.
fn cycle(planter: &mut Planter) -> Option<()> {
    let mut sends = planter.sends();
    sends.retain(|sent| sent.told.is_some() && poll_of(planter, sent.operation).is_some());
    let one = planter.pick(&sends)?;
    sends.retain(|other| other.operation != one.operation);
    let other = planter.pick(&sends)?;
    let (first, second) = (poll_of(planter, one.operation)?, poll_of(planter, other.operation)?);
    let record =
        |sent: &Sent| Some(Record { key: sent.key, offset: sent.told?, value: sent.value });
    planter.insert(&first, record(&other)?);
    planter.insert(&second, record(&one)?);
    Some(())
}

fn commit(planter: &mut Planter) -> Option<()> {
    let commits: Vec<usize> = (0..planter.lines.len())
        .filter(|line| matches!(planter.lines[*line], Line::Commit { .. }))
        .collect();
    let line = planter.pick(&commits)?;
    if let Line::Commit { next, unfinished, .. } = &mut planter.lines[line] {
        *next = Offset(unfinished.0 + 1);
    }
    Some(())
}
