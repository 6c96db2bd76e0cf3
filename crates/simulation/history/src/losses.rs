//! Finds values that are missing from the log, and values that should not be in it.

use crate::anomaly::{Anomaly, Kind};
use crate::history::{History, slice};
use crate::log::{Entry, KeyLog, Log, NONE, writer};
use crate::operation::{End, OperationId};
use crate::report::Report;

/// Checks every send and every value at every offset.
pub(crate) fn check(log: &Log<'_>, report: &mut Report) {
    sent_twice(log, report);
    for key in &log.keys {
        let entries = slice(&log.entries, &key.entries);
        for pair in entries.windows(2) {
            if let [one, other] = pair
                && one.rank == other.rank
            {
                inconsistent(log, key, one, other, report);
            }
        }
        for entry in entries {
            wrongly_read(log, key, entry, report);
        }
    }
    sends(log, report);
    own_reads(log, report);
}

fn sent_twice(log: &Log<'_>, report: &mut Report) {
    for &(first, second) in &log.twice {
        let sends = &log.history.sends;
        if let (Some(one), Some(other)) = (sends.get(first as usize), sends.get(second as usize)) {
            report.met_illegally(Kind::SentTwice, || Anomaly::SentTwice {
                key: one.key,
                value: one.value,
                writers: [one.operation, other.operation],
            });
        }
    }
}

fn inconsistent(log: &Log<'_>, key: &KeyLog, one: &Entry, other: &Entry, report: &mut Report) {
    let by = |entry: &Entry| {
        let told = writer(log.history, entry.send).map(|(_, id)| id);
        entry.reader.or(told).unwrap_or_default()
    };
    report.met_illegally(Kind::InconsistentOffset, || Anomaly::InconsistentOffset {
        key: key.key,
        offset: one.offset,
        values: [one.value, other.value],
        by: [by(one), by(other)],
    });
}

/// Reports a read value that was never sent, or whose operation failed.
fn wrongly_read(log: &Log<'_>, key: &KeyLog, entry: &Entry, report: &mut Report) {
    let Some(reader) = entry.reader else { return };
    let (key, offset, value) = (key.key, entry.offset, entry.value);
    let Some((row, writer)) = writer(log.history, entry.send) else {
        report.met_illegally(Kind::Invented, || Anomaly::Invented { key, offset, value, reader });
        return;
    };
    if row.end != End::Fail {
        return;
    }
    let strict = if row.flags.transactional { entry.strict_reader } else { Some(reader) };
    report.met(Kind::AbortedRead, strict.is_none(), || {
        let reader = strict.unwrap_or(reader);
        Anomaly::AbortedRead { key, offset, value, writer, reader }
    });
}

fn sends(log: &Log<'_>, report: &mut Report) {
    let read_to = read_to(log);
    for (send, facts) in log.history.sends.iter().zip(&log.sends) {
        let (key, value, writer) = (send.key, send.value, send.operation);
        let Some(row) = log.history.row(writer) else { continue };
        if facts.read && row.end == End::Info {
            report.unknown_visible += 1;
        }
        let bounds = log.index_of(key).and_then(|index| read_to.get(index as usize).copied());
        // Until consumers have reached the acknowledged offset, they may still find a copy there.
        let past = log.final_from.is_some()
            || bounds.is_some_and(|bounds| bounds.last != NONE && facts.told_rank <= bounds.last);
        let misplaced = past
            && row.end == End::Ok
            && facts.read
            && facts.told_rank != NONE
            && !facts.read_where_told
            && !log.may_be_gone(key, value, send.offset, writer);
        if misplaced {
            report.met_illegally(Kind::Misplaced, || {
                // The value is at the acknowledged offset and at another one. Report the other one.
                let elsewhere = match facts.told_rank == facts.first_rank {
                    true => facts.last_rank,
                    false => facts.first_rank,
                };
                Anomaly::Misplaced {
                    key,
                    value,
                    told: send.offset.unwrap_or_default(),
                    found: log.offset_of(elsewhere).unwrap_or_default(),
                    writer,
                }
            });
        } else if facts.places > 1 {
            if !row.flags.idempotent {
                report.copies += u64::from(facts.places - 1);
            }
            report.met(Kind::Duplicate, !row.flags.idempotent, || Anomaly::Duplicate {
                key,
                value,
                offsets: [facts.first_rank, facts.last_rank]
                    .map(|rank| log.offset_of(rank).unwrap_or_default()),
                writer,
            });
        }
        if !log.is_committed(writer) || facts.read_at_last {
            continue;
        }
        let offset = log.offset_of(facts.last_rank).or(send.offset);
        if send.weak || log.may_be_gone(key, value, offset, writer) {
            report.excused += u64::from(!facts.read || log.final_from.is_some());
            continue;
        }
        let read_to = bounds.map(|bounds| bounds.proven).filter(|rank| *rank != NONE);
        let lost = !facts.read
            && facts.last_rank != NONE
            && read_to.is_some_and(|bound| facts.last_rank <= bound);
        if lost {
            report.met_illegally(Kind::LostWrite, || Anomaly::LostWrite {
                key,
                value,
                offset: offset.unwrap_or_default(),
                writer,
                read_to: read_to.and_then(|rank| log.offset_of(rank)).unwrap_or_default(),
            });
        } else if log.final_from.is_some() {
            report.met_illegally(Kind::Unseen, || Anomaly::Unseen { key, value, offset, writer });
        }
    }
}

/// How far a key was read.
#[derive(Clone, Copy)]
struct Bounds {
    /// The highest first rank among all values that were read. For a duplicated value, only its first position proves
    /// how far the log was read.
    proven: u32,
    /// The highest rank that was read.
    last: u32,
}

fn read_to(log: &Log<'_>) -> Vec<Bounds> {
    let first_rank = |entry: &Entry| match log.sends.get(entry.send as usize) {
        Some(facts) => facts.first_rank,
        None => entry.rank,
    };
    let of_key = |key: &KeyLog| {
        let entries = slice(&log.entries, &key.entries).iter();
        let read = entries.filter(|entry| entry.reader.is_some());
        Bounds {
            proven: read.clone().map(first_rank).max().unwrap_or(NONE),
            last: read.map(|entry| entry.rank).next_back().unwrap_or(NONE),
        }
    };
    log.keys.iter().map(of_key).collect()
}

/// Reports transactions that read their own writes.
fn own_reads(log: &Log<'_>, report: &mut Report) {
    let history: &History = log.history;
    for (row, id) in history.operations.iter().zip(0..) {
        if row.sends.is_empty() || row.reads.is_empty() {
            continue;
        }
        let id = OperationId(id);
        let reads = slice(&history.reads, &row.reads).iter();
        for (read, place) in reads.zip(slice(&log.reads, &row.reads)) {
            let entry = log.entries.get(place.entry as usize);
            let own = entry.and_then(|entry| writer(history, entry.send));
            if own.is_some_and(|(_, writer)| writer == id) {
                report.met(Kind::PrecommittedRead, !row.flags.read_committed, || {
                    Anomaly::PrecommittedRead {
                        key: read.key,
                        offset: read.offset,
                        value: read.value,
                        operation: id,
                    }
                });
            }
        }
    }
}
