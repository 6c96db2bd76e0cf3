//! Chooses the records' timestamps, and checks by the true time that no record expires early.

use super::{Oracle, TopicKind};
use crate::agenda::{MS, Micros};
use crate::machine::Clock;
use crate::plan::Plan;
use crate::random::Random;
use headwater_history::Key;
use headwater_types::TopicPartition;
use std::collections::BTreeMap;

/// Brokers treat clocks that differ by this much as equal, so a record may expire so much early.
const CLOCK_TOLERANCE: Micros = 5_000 * MS;

const DAY_MS: i64 = 86_400_000;
const DEFAULT_RETENTION: Micros = 7 * DAY_MS.unsigned_abs() * MS;
/// How far a partition's timestamps are from the true time: on time, beyond a producer's expiry, beyond the default
/// retention, or in the future. The last stays valid on a clock that is half an hour behind.
const SHIFTS_MS: [i64; 8] =
    [0, 0, 0, -60_000, -2 * DAY_MS, -30 * DAY_MS, -30 * DAY_MS, 20 * 60_000];
/// The share of batches, per mille, whose timestamp is out of order.
const OUTLIERS_PER_MILLE: u64 = 20;

#[derive(Default)]
pub(super) struct Times {
    /// `None` if all timestamps are the true time.
    timestamps_seed: Option<u64>,
    /// The broker's retention, if it is short enough for records to expire.
    retention: Option<Micros>,
    do_producers_expire: bool,
    /// The acknowledged batches of expiring topics by their first offsets, with the time before which none had arrived.
    sent_at: BTreeMap<Key, BTreeMap<i64, Micros>>,
}

impl Oracle {
    pub(crate) fn record_time_plan(&mut self, plan: &Plan) {
        self.times.timestamps_seed = Some(plan.seed).filter(|_| plan.has_odd_timestamps);
        self.times.retention = plan.short_retention_ms().map(|ms| ms * MS);
        self.times.do_producers_expire = plan.expires_producers();
    }

    /// Whether idle producers expire during the run.
    pub(crate) fn do_producers_expire(&self) -> bool {
        self.times.do_producers_expire
    }

    /// The topic config with which a topic keeps its records although the broker's retention is short.
    pub(crate) fn endless_retention(&self) -> Option<(&'static str, String)> {
        self.times.retention.map(|_| ("retention.ms", "-1".to_owned()))
    }

    /// The timestamp for a batch that begins with `value`. All producers of a partition share its shift, because
    /// retention looks only at a segment's newest timestamp.
    pub(crate) fn timestamp_ms(&self, key: Key, value: u64) -> i64 {
        let true_ms = Clock::default().now(self.now).wall_ms;
        let Some(seed) = self.times.timestamps_seed else { return true_ms };
        let shift_ms = Random::named(seed ^ u64::from(key.0) << 32, "timestamps").pick(&SHIFTS_MS);
        let mut random = Random::named(seed ^ value << 32, "outliers");
        let outlier_ms = match random.per_mille(OUTLIERS_PER_MILLE) {
            true => random.pick(&[-400 * DAY_MS, -3_600_000, 10_000]),
            false => None,
        };
        true_ms + shift_ms.unwrap_or(&0) + outlier_ms.unwrap_or(&0)
    }

    /// Records an acknowledged batch, and the time of its first send.
    pub(crate) fn record_arrival(&mut self, key: Key, kind: TopicKind, base: i64, sent_at: Micros) {
        if kind == TopicKind::Expiring {
            self.times.sent_at.entry(key).or_default().insert(base, sent_at);
        }
    }

    /// Checks the start of a replica's log. A follower's early deletion would reach clients only after an election.
    pub(crate) fn check_replica_start(&mut self, id: TopicPartition, start: i64) {
        if let Some(partition) = self.partition(id.topic, id.partition.0) {
            self.check_expired(partition.key, start);
        }
    }

    /// Checks that the acknowledged records before `start` have had their retention.
    pub(super) fn check_expired(&mut self, key: Key, start: i64) {
        let retention = self.times.retention.unwrap_or(DEFAULT_RETENTION);
        let Some(batches) = self.times.sent_at.get_mut(&key) else { return };
        if batches.first_key_value().is_none_or(|(base, _)| *base >= start) {
            return;
        }
        let kept = batches.split_off(&start);
        let gone = std::mem::replace(batches, kept);
        self.count_many("batches expired by age", gone.len() as u64);
        let Some((base, sent_at)) = gone.into_iter().max_by_key(|(_, sent_at)| *sent_at) else {
            return;
        };
        let age = self.now.saturating_sub(sent_at);
        if age + CLOCK_TOLERANCE < retention && !self.is_rotten(key) {
            let (name, age_ms, retention_ms) = (self.describe(key), age / MS, retention / MS);
            let what = format!("{name}: offset {base} is gone after {age_ms} of {retention_ms} ms");
            self.violated("no record expires before its retention has passed", what);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::agenda::SECOND;

    #[test]
    fn only_a_record_that_is_gone_before_its_retention_is_a_violation() {
        let mut oracle = Oracle::new(1);
        oracle.times.retention = Some(20 * SECOND);
        oracle.record_arrival(Key(0), TopicKind::Expiring, 0, 0);
        oracle.record_arrival(Key(0), TopicKind::Expiring, 5, 10 * SECOND);
        oracle.set_now(20 * SECOND);
        oracle.trimmed(Key(0), 5);
        assert_eq!(oracle.violations(), []);
        oracle.trimmed(Key(0), 6);
        assert_eq!(oracle.violations().len(), 1);
    }
}
