//! What a run has counted, and how it is told.

use super::book::Verdict;
use super::clients::Client;
use super::faults::{Fault, Target};
use headwater_history::Kind;
use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

/// Everything that the end of a run reports.
#[derive(Debug, Default)]
pub struct Tally {
    pub rounds: u64,
    pub second_kills: u64,
    pub chapters: u64,
    pub acknowledged: BTreeMap<Client, u64>,
    /// Batches that a client without idempotence gave up on.
    pub given_up: u64,
    pub topics_made: u64,
    pub topics_deleted: u64,
    /// Values that were read and compared, every reading counted.
    pub compared: u64,
    pub groups: u64,
    /// Records that groups have read, offsets that they have committed, and partitions that members were given.
    pub consumed: u64,
    pub committed: u64,
    pub assigned: u64,
    /// Ledgers, the processes that have worked on them, and the transactions that their writers have committed.
    pub ledgers: u64,
    pub transactional_clients: u64,
    pub transfers: u64,
    /// Share groups, and the events of their clients by kind.
    pub share_groups: u64,
    pub share_events: BTreeMap<&'static str, u64>,
    /// The verdicts of `cluster health` that were checked.
    pub healthy: u64,
    pub unhealthy: u64,
    pub wrong: Wrong,
    pub copies: u64,
    pub unacknowledged: u64,
    pub expired: u64,
    pub listening: Vec<Duration>,
    pub first_acknowledged: Vec<Duration>,
    /// For each fault to a cluster, the longest time in which a partition acknowledged nothing.
    pub outages: BTreeMap<(Fault, Target), Vec<Duration>>,
}

/// Anomalies, grouped.
#[derive(Debug, Default)]
pub struct Wrong {
    pub lost: u64,
    pub duplicated: u64,
    pub elsewhere: u64,
    pub reordered: u64,
    pub other: u64,
}

/// Values, or reads of them, that are not in the order in which they were sent.
const ORDER: [Kind; 4] = [
    Kind::NonmonotonicSend,
    Kind::InternalNonmonotonicSend,
    Kind::NonmonotonicPoll,
    Kind::InternalNonmonotonicPoll,
];

impl Tally {
    /// Adds what a verdict found wrong; what is no fault is counted by [`Tally::settle`].
    pub fn add(&mut self, verdict: &Verdict) {
        let wrong = &mut self.wrong;
        let counts = [
            (&mut wrong.lost, verdict.count(&[Kind::LostWrite, Kind::Unseen])),
            (&mut wrong.duplicated, verdict.count(&[Kind::Duplicate])),
            (&mut wrong.elsewhere, verdict.count(&[Kind::Misplaced])),
            (&mut wrong.reordered, verdict.count(&ORDER)),
        ];
        let mut grouped = 0;
        for (sum, count) in counts {
            *sum += count;
            grouped += count;
        }
        wrong.other += verdict.faults() - grouped;
    }

    /// Counts what a topic's last reading in its chapter found besides.
    pub fn settle(&mut self, verdict: &Verdict) {
        self.copies += verdict.report.copies;
        self.unacknowledged += verdict.report.unknown_visible;
        self.expired += verdict.report.excused;
    }

    pub fn acknowledged_in_all(&self) -> u64 {
        self.acknowledged.values().sum()
    }
}

impl fmt::Display for Tally {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(
            f,
            "{} rounds in {} chapters; {} with a second kill during recovery",
            self.rounds, self.chapters, self.second_kills
        )?;
        writeln!(
            f,
            "acknowledged {} {:?}, compared {} times",
            self.acknowledged_in_all(),
            self.acknowledged,
            self.compared
        )?;
        writeln!(
            f,
            "health was checked: {} times healthy, {} times not",
            self.healthy, self.unhealthy
        )?;
        let Wrong { lost, duplicated, elsewhere, reordered, other } = &self.wrong;
        writeln!(
            f,
            "lost {lost}, duplicated {duplicated}, at another offset {elsewhere}, out of order \
             {reordered}, other faults {other}"
        )?;
        writeln!(
            f,
            "no fault: {} there though nobody was told, {} copies by a producer without \
             idempotence, {} taken by retention or compaction, {} batches given up by it",
            self.unacknowledged, self.copies, self.expired, self.given_up
        )?;
        writeln!(
            f,
            "besides {} topics created and {} deleted, kills between",
            self.topics_made, self.topics_deleted
        )?;
        if self.ledgers > 0 {
            writeln!(
                f,
                "{} transfers committed and copied by {} processes",
                self.transfers, self.transactional_clients
            )?;
        }
        if self.share_groups > 0 {
            let events = self.share_events.iter().map(|(name, count)| format!("{count} {name}"));
            let events = events.collect::<Vec<_>>().join(", ");
            writeln!(f, "{} share groups: {events}", self.share_groups)?;
        }
        if self.listening.is_empty() {
            writeln!(
                f,
                "{} groups read {} records, committed {} offsets and assigned {} partitions",
                self.groups, self.consumed, self.committed, self.assigned
            )?;
            write!(f, "the longest time in which a partition took no write (number of faults):")?;
            for ((fault, target), durations) in &self.outages {
                let count = durations.len();
                write!(f, "\n  {fault:?} {target:?}: {} ({count})", Spread::of(durations))?;
            }
            return Ok(());
        }
        writeln!(f, "from the kill to listening: {}", Spread::of(&self.listening))?;
        write!(
            f,
            "from the kill to the first acknowledgement: {}",
            Spread::of(&self.first_acknowledged)
        )
    }
}

/// How durations are spread.
struct Spread(Vec<Duration>);

impl Spread {
    fn of(durations: &[Duration]) -> Self {
        let mut sorted = durations.to_vec();
        sorted.sort_unstable();
        Self(sorted)
    }

    fn at(&self, percent: usize) -> u128 {
        let index = (self.0.len() * percent).div_ceil(100).saturating_sub(1);
        self.0.get(index).map_or(0, Duration::as_millis)
    }
}

impl fmt::Display for Spread {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (median, late, worst) = (self.at(50), self.at(99), self.at(100));
        write!(f, "median {median} ms, 99 % {late} ms, worst {worst} ms")
    }
}
