//! The result of a check.

use crate::anomaly::{Anomaly, Kind};
use crate::operation::{Key, OperationId, Process};
use std::collections::BTreeMap;
use std::fmt;

/// How often an anomaly occurred.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    /// The number of illegal occurrences.
    pub illegal: u64,
    /// The number of legal occurrences.
    pub legal: u64,
}

/// A consumer's lag in time: at one of its polls, how long some client had known of a record that the consumer had not
/// received.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Lag {
    /// A lower bound of the lag, in the history's time unit.
    pub time: u64,
    /// The consumer.
    pub process: Process,
    /// The partition.
    pub key: Key,
    /// The time of the poll, in the same unit.
    pub at: u64,
}

/// The verdict on a history.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Report {
    /// The illegal anomalies: at most the first [`crate::Options::evidence_max`] of each kind.
    pub anomalies: Vec<Anomaly>,
    /// The counts of all anomalies, by kind.
    pub counts: BTreeMap<Kind, Counts>,
    /// The worst lag of any consumer.
    pub worst_lag: Option<Lag>,
    /// The number of operations checked.
    pub operations: u64,
    /// Values sent.
    pub sends: u64,
    /// The number of records read, including repeated reads.
    pub reads: u64,
    /// The number of values that were read although their operation's outcome is unknown.
    pub unknown_visible: u64,
    /// The number of duplicates written by non-idempotent producers.
    pub copies: u64,
    /// The number of committed values that are missing but exempt, because they were deleted, damaged or weak sends.
    pub excused: u64,
    /// How many anomalies of each kind are kept with evidence.
    pub(crate) evidence_max: u64,
}

impl Report {
    /// Whether the history has no illegal anomaly.
    pub fn is_valid(&self) -> bool {
        self.counts.values().all(|counts| counts.illegal == 0)
    }

    /// The number of illegal anomalies of this kind.
    pub fn illegal(&self, kind: Kind) -> u64 {
        self.counts.get(&kind).map_or(0, |counts| counts.illegal)
    }

    /// The number of legal anomalies of this kind.
    pub fn legal(&self, kind: Kind) -> u64 {
        self.counts.get(&kind).map_or(0, |counts| counts.legal)
    }

    /// Counts an illegal anomaly, and stores its evidence unless `evidence_max` is exceeded.
    pub(crate) fn met_illegally(&mut self, kind: Kind, evidence: impl FnOnce() -> Anomaly) {
        let counts = self.counts.entry(kind).or_default();
        counts.illegal += 1;
        if counts.illegal <= self.evidence_max {
            self.anomalies.push(evidence());
        }
    }

    /// Counts an anomaly as legal or illegal.
    pub(crate) fn met(&mut self, kind: Kind, legal: bool, evidence: impl FnOnce() -> Anomaly) {
        if legal {
            self.met_legally(kind);
        } else {
            self.met_illegally(kind, evidence);
        }
    }

    pub(crate) fn met_legally(&mut self, kind: Kind) {
        self.counts.entry(kind).or_default().legal += 1;
    }

    pub(crate) fn lagged(&mut self, lag: Lag) {
        if lag.time > 0 && self.worst_lag.is_none_or(|worst| worst.time < lag.time) {
            self.worst_lag = Some(lag);
        }
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let verdict = if self.is_valid() { "valid" } else { "INVALID" };
        writeln!(
            f,
            "{verdict}: {} operations, {} values sent, {} read ({} of unknown operations), {} \
             copies, {} excused",
            self.operations,
            self.sends,
            self.reads,
            self.unknown_visible,
            self.copies,
            self.excused
        )?;
        for (kind, Counts { illegal, legal }) in &self.counts {
            writeln!(f, "{kind}: {illegal} illegal, {legal} legal")?;
        }
        for anomaly in &self.anomalies {
            writeln!(f, "{anomaly}")?;
        }
        match &self.worst_lag {
            Some(Lag { time, process, key, at }) => {
                write!(f, "worst realtime lag {time}: {process} of {key} at {at}")
            }
            None => write!(f, "no realtime lag"),
        }
    }
}

/// Sorts the anomalies so that the most important come first.
pub(crate) fn sorted(mut report: Report) -> Report {
    report.anomalies.sort_by_key(Anomaly::kind);
    report
}

/// An operation's number as an index.
pub(crate) fn at(id: OperationId) -> usize {
    id.0 as usize
}
