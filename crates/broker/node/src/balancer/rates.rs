//! Turns the brokers' byte counters into a moving average for each partition.
//!
//! The average belongs to the partition, so a change of leader does not disturb it.

use headwater_protocol::extension::balancer::Traffic;
use headwater_types::{BrokerId, TopicPartition};
use std::collections::BTreeMap;

/// All rates are 0 until the samples cover this share of the window, because a shorter time shows only bursts.
const WARM_UP_SHARE: f64 = 0.2;

/// The counters of one broker's replicas. A missing counter is 0.
pub(super) type Counters = BTreeMap<TopicPartition, Traffic>;

#[derive(Default)]
pub(super) struct Rates {
    /// Each broker's last report.
    counters: BTreeMap<BrokerId, Counters>,
    /// The bytes in and out. Older bytes weigh less.
    bytes: BTreeMap<TopicPartition, [f64; 2]>,
    /// The observed time, with the same weights.
    observed_ms: f64,
    last_ms: Option<u64>,
    is_warm: bool,
}

impl Rates {
    /// Adds the reports of a round. A broker counts only if it has also reported in the previous one.
    pub fn update(&mut self, reports: BTreeMap<BrokerId, Counters>, now_ms: u64, window_ms: u64) {
        let passed_ms =
            now_ms.saturating_sub(self.last_ms.replace(now_ms).unwrap_or(now_ms)) as f64;
        let weight = window_ms as f64 / (window_ms as f64 + passed_ms);
        self.observed_ms = self.observed_ms * weight + passed_ms;
        self.is_warm |= self.observed_ms >= window_ms as f64 * WARM_UP_SHARE;
        for bytes in self.bytes.values_mut().flatten() {
            *bytes *= weight;
        }
        for (broker, counters) in &reports {
            let Some(previous) = self.counters.get(broker) else { continue };
            for (id, new) in counters {
                let old = previous.get(id).copied().unwrap_or_default();
                // A counter that has fallen has begun again at 0.
                let added = |new: u64, old| new.checked_sub(old).unwrap_or(new) as f64;
                let [bytes_in, bytes_out] = self.bytes.entry(*id).or_default();
                *bytes_in += added(new.bytes_in, old.bytes_in);
                *bytes_out += added(new.bytes_out, old.bytes_out);
            }
        }
        // Forget a partition below one byte a second, and so also each deleted one.
        self.bytes
            .retain(|_, [bytes_in, bytes_out]| (*bytes_in + *bytes_out) * 1e3 > self.observed_ms);
        self.counters = reports;
    }

    /// A partition's bytes in and out per second.
    pub fn of(&self, id: TopicPartition) -> [u64; 2] {
        let bytes = self.bytes.get(&id).filter(|_| self.is_warm);
        bytes.map_or([0; 2], |both| both.map(|one| (one * 1e3 / self.observed_ms).round() as u64))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use headwater_types::{PartitionIndex, Uuid};

    const ID: TopicPartition =
        TopicPartition { topic: Uuid([7; 16]), partition: PartitionIndex(0) };

    /// Reports the counters of two brokers, and returns the rate. The window is 10 s.
    fn report(rates: &mut Rates, second: u64, counters: [u64; 2]) -> u64 {
        let counters = counters.map(|bytes_in| [(ID, Traffic { bytes_in, bytes_out: 0 })].into());
        rates.update((1..).map(BrokerId).zip(counters).collect(), second * 1_000, 10_000);
        rates.of(ID)[0]
    }

    #[test]
    fn a_steady_rate_survives_a_new_leader_and_a_restart() {
        let rates = &mut Rates::default();
        assert_eq!(report(rates, 0, [9_000, 0]), 0, "earlier bytes do not count");
        assert_eq!(report(rates, 1, [9_100, 0]), 0, "one second is too short");
        assert_eq!(report(rates, 5, [9_500, 0]), 100);
        assert_eq!(report(rates, 9, [9_600, 300]), 100);
        assert_eq!(report(rates, 10, [0, 400]), 100);
    }

    #[test]
    fn a_burst_is_spread_over_the_window_and_then_forgotten() {
        let rates = &mut Rates::default();
        let seen =
            (0..300).map(|second| report(rates, second, [11_000 * u64::from(second > 99), 0]));
        assert_eq!(seen.max(), Some(1_000));
        assert!(rates.bytes.is_empty());
    }
}
