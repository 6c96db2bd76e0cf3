//! Plans what a run does with time: a short retention, a short expiry of producers, and one machine's wrong clock.
//!
//! Each choice has its own random stream, so it changes no other part of a seed's plan.

use super::Plan;
use crate::agenda::{MS, Micros, SECOND};
use crate::faults::{Fault, FaultKind};
use crate::oracle::TopicKind;
use crate::random::Random;
use headwater_metadata::config::ServerConfigError;
use std::collections::BTreeSet;
use std::ops::Range;

/// The share of runs, per mille, in which records expire. In the others, the broker's retention is a week.
const SHORT_RETENTION_PER_MILLE: u64 = 400;
/// The share of runs, per mille, in which idle producers expire.
const PRODUCER_EXPIRY_PER_MILLE: u64 = 80;
/// The share of runs, per mille, with a wrong clock.
const WRONG_CLOCK_PER_MILLE: u64 = 500;

const RETENTION: &str = "log.retention.ms";
const PRODUCER_EXPIRATION: &str = "producer.id.expiration.ms";
const TIMESTAMP_AFTER_MAX: &str = "log.message.timestamp.after.max.ms";

/// With the default of [`TIMESTAMP_AFTER_MAX`], a clock that is this far behind accepts all of the clients' timestamps.
const HARMLESS_LAG_MS: i64 = 30 * 60_000;
const DAY_MS: u64 = 86_400_000;
/// The ranges of a jump's size, in ms: around a short retention, around a producer's expiry, and beyond a week.
const JUMPS_MS: [(u64, u64); 4] = [
    (2_000, 120_000),
    (DAY_MS / 2, 3 * DAY_MS),
    (8 * DAY_MS, 60 * DAY_MS),
    (400 * DAY_MS, 4_000 * DAY_MS),
];

/// The brokers' settings for a run with [`wrong_clock`].
pub(super) fn clock_settings(machines: usize) -> Vec<(String, String)> {
    // A single broker has only its system clock to judge timestamps by. If that is behind, all are in the future.
    let any_timestamp = (TIMESTAMP_AFTER_MAX.to_owned(), i64::MAX.to_string());
    if machines == 1 { vec![any_timestamp] } else { Vec::new() }
}

/// The brokers' settings for an ordinary run.
pub(super) fn settings(seed: u64, machines: usize) -> Vec<(String, String)> {
    let (mut random, mut settings) = (Random::named(seed, "time"), clock_settings(machines));
    if random.per_mille(PRODUCER_EXPIRY_PER_MILLE) {
        settings.push((PRODUCER_EXPIRATION.to_owned(), "1000".to_owned()));
    }
    if random.per_mille(SHORT_RETENTION_PER_MILLE) {
        settings.push((RETENTION.to_owned(), random.between(12_000, 40_000).to_string()));
    }
    settings
}

/// Jumps of one machine's clock during `times`. Some happen while the broker is down, and the last may stay.
pub(super) fn wrong_clock(seed: u64, machines: usize, times: Range<Micros>) -> Vec<Fault> {
    let (mut random, mut faults) = (Random::named(seed, "wrong clock"), Vec::new());
    if !random.per_mille(WRONG_CLOCK_PER_MILLE) {
        return faults;
    }
    let machine = usize::try_from(random.below(machines as u64)).unwrap_or(0);
    let span = times.end.saturating_sub(times.start);
    let (mut at, mut offset_ms) = (times.start + random.below(span / 2), 0);
    while at < times.end {
        let (least_ms, end_ms) = random.pick(&JUMPS_MS).copied().unwrap_or_default();
        let size_ms = i64::try_from(random.between(least_ms, end_ms)).unwrap_or(0);
        offset_ms = match random.below(10) {
            0..7 if offset_ms != 0 => 0,
            _ if random.per_mille(600) => size_ms,
            _ => -size_ms,
        };
        let down = random.between(100 * MS, 3 * SECOND);
        let restart = match random.below(5) {
            0 => Some(FaultKind::Stop { down }),
            1 => Some(FaultKind::Kill { operations: None, down, again: None }),
            _ => None,
        };
        faults.extend(restart.map(|kind| Fault { at, machine, kind }));
        faults.push(Fault { at: at + 50 * MS, machine, kind: FaultKind::Clock { offset_ms } });
        at += random.between(SECOND, span / 2);
    }
    faults.retain(|fault| fault.at < times.end);
    faults
}

impl Plan {
    /// The broker's retention in ms, if records expire during the run.
    pub(crate) fn short_retention_ms(&self) -> Option<u64> {
        let has_topics = self.admin.topics.iter().any(|(kind, _)| *kind == TopicKind::Expiring);
        if has_topics { self.setting(RETENTION)?.parse().ok() } else { None }
    }

    /// Whether idle producers expire during the run.
    pub(crate) fn expires_producers(&self) -> bool {
        self.setting(PRODUCER_EXPIRATION).is_some()
    }

    /// Lets the brokers accept any timestamp if several clocks are far behind at once, because a broker may then reach no
    /// clock that is right. Records must still not expire early.
    pub(super) fn with_settings_for_wrong_clocks(self) -> Result<Self, ServerConfigError> {
        let mut behind = BTreeSet::new();
        for fault in &self.faults {
            let FaultKind::Clock { offset_ms } = fault.kind else { continue };
            if offset_ms < -HARMLESS_LAG_MS {
                behind.insert(fault.machine);
            } else {
                behind.remove(&fault.machine);
            }
            if behind.len() > 1 {
                return self.with_settings(&[(TIMESTAMP_AFTER_MAX, &i64::MAX.to_string())]);
            }
        }
        Ok(self)
    }

    /// Fits the topics and the clients to [`settings`].
    pub(super) fn with_time(mut self) -> Self {
        self.has_odd_timestamps = true;
        self.admin.topics.push((TopicKind::Expiring, 2));
        if self.expires_producers() {
            // An expired producer's retry is rightly stored again. Only an open transaction protects it.
            self.producers.iter_mut().for_each(|producer| producer.idempotent = false);
            (self.producer_programs, self.tellers) = (Vec::new(), 3);
        }
        self
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clocks_jump_both_ways_on_each_machine_and_also_across_a_restart() {
        let runs: Vec<_> = (0..40).map(|seed| wrong_clock(seed, 3, 0..80 * SECOND)).collect();
        for (machine, sign) in
            [0, 1, 2].into_iter().flat_map(|machine| [(machine, -1), (machine, 1)])
        {
            let is_wanted = |fault: &Fault| match fault.kind {
                FaultKind::Clock { offset_ms } => {
                    fault.machine == machine && sign * offset_ms > 7 * 86_400_000
                }
                _ => false,
            };
            assert!(runs.iter().flatten().any(is_wanted), "{machine} {sign}");
        }
        assert!(runs.iter().flatten().any(|fault| matches!(fault.kind, FaultKind::Kill { .. })));
        assert!(
            runs.iter().all(|faults| faults.iter().all(|fault| fault.machine == faults[0].machine))
        );
    }
}
