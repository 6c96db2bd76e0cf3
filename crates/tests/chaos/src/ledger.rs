//! Judges transactions. Writers make transfers of two records each, and a group copies what they have committed.
//!
//! `crates/tests/foreign-clients/examples/chaos_transactions.rs` explains the lines that they print.

use anyhow::{Context, Result, bail};
use headwater_history::{
    History, Key, Micro, Operation, Options, Outcome, Process, Record, Seen, Start, Value, check,
};
use headwater_types::Offset;
use std::collections::BTreeMap;

/// Of the ledger and of its copy.
pub const PARTITIONS: u32 = 4;

/// Each process numbers its transfers from a multiple of this.
pub const TRANSFERS_EACH: u64 = 1_000_000_000;

/// The records that a reader has printed, by partition. `None` if it has not read to the end.
pub fn parse_reading(text: &str) -> Option<Vec<Record>> {
    let record = |line: &str| {
        let mut words = line.split(' ');
        let (key, offset) = (Key(words.next()?.parse().ok()?), Offset(words.next()?.parse().ok()?));
        Some(Record { key, offset, value: Value(words.next()?.parse().ok()?) })
    };
    let mut records: Vec<_> =
        text.strip_suffix("done\n")?.lines().map(record).collect::<Option<_>>()?;
    records.sort_by_key(|record| record.key);
    Some(records)
}

/// The first fault of a ledger and its copy, given the lines of the writers.
///
/// # Errors
///
/// A line tells of a failure.
pub fn find_fault(lines: &str, ledger: &[Record], copy: &[Record]) -> Result<Option<String>> {
    let (mut history, mut open) = (History::new(), BTreeMap::new());
    for (now, line) in (0..).zip(lines.lines()) {
        let (word, number) = line.split_once(' ').unwrap_or_default();
        let number: u64 = number.parse().with_context(|| line.to_owned())?;
        let outcome = match word {
            "begins" => {
                let send = |side| Micro::Send {
                    key: Key(((number + side) % u64::from(PARTITIONS)) as u32),
                    value: Value(2 * number + side),
                    weak: false,
                };
                let process = Process(u32::try_from(number / TRANSFERS_EACH)?);
                open.insert(
                    number,
                    history.invoke(process, now, Operation::transaction(vec![send(0), send(1)])),
                );
                continue;
            }
            "committed" => Outcome::ok(vec![Seen::Sent(None); 2]),
            "aborted" => Outcome::fail(),
            _ => bail!("{line}"),
        };
        history.complete(open.remove(&number).with_context(|| line.to_owned())?, now, outcome)?;
    }
    let (reader, now) = (Process(u32::MAX), lines.len() as u64);
    history.final_phase();
    history.assign(reader, (0..PARTITIONS).map(Key), Start::Beginning);
    let poll = history.invoke(reader, now, Operation::poll().read_committed());
    history.complete(poll, now, Outcome::polled(ledger.to_vec()))?;
    if let Some(anomaly) = check(&history, &Options::default()).anomalies.first() {
        return Ok(Some(anomaly.to_string()));
    }
    let entry =
        |records: &[Record], at: usize| records.get(at).map(|record| (record.key, record.value));
    let differs = (0..=ledger.len()).find(|at| entry(ledger, *at) != entry(copy, *at));
    Ok(differs.map(|at| {
        format!("the ledger has {:?} where its copy has {:?}", ledger.get(at), copy.get(at))
    }))
}

#[cfg(test)]
mod tests {
    use super::*;

    const LINES: &str = "begins 4\ncommitted 4\nbegins 8\naborted 8\nbegins 12\n";
    const COMMITTED: &str = "0 0 8\n1 0 9\n";

    fn is_faulty(ledger: &str, copy: &str) -> bool {
        let [ledger, copy] =
            [ledger, copy].map(|text| parse_reading(&format!("{text}done\n")).unwrap());
        find_fault(LINES, &ledger, &copy).unwrap().is_some()
    }

    #[test]
    fn aborted_torn_lost_and_doubled_transfers_are_flagged() {
        for (more, is_wrong) in [
            ("", false),
            ("0 4 24\n1 4 25\n", false),
            ("0 4 24\n", true),
            ("0 2 16\n1 2 17\n", true),
            ("0 2 8\n", true),
        ] {
            let ledger = format!("{COMMITTED}{more}");
            assert_eq!(is_faulty(&ledger, &ledger), is_wrong, "{more}");
        }
        assert!(is_faulty("", ""));
    }

    #[test]
    fn the_copy_has_each_record_once() {
        assert!(!is_faulty(COMMITTED, "1 7 9\n0 5 8\n"));
        assert!(is_faulty(COMMITTED, "0 0 8\n"));
        assert!(is_faulty(COMMITTED, "0 0 8\n1 0 9\n1 1 9\n"));
    }
}
