//! Tracks the usage of one quota with a leaky bucket, which drains at the quota's rate.
//!
//! Kafka sums samples over a window, and throttles for `(rate - limit) / limit * window`. That equals the time in which
//! the excess drains from the bucket, so both treat a client's first burst alike. Afterwards Kafka allows another burst
//! whenever a large sample expires, while the bucket keeps the client steadily at its limit.

use headwater_metadata::config::BrokerConfig;
use headwater_metadata::extension::QuotaKey;

/// The maximum throttle time. Without this cap, a tiny quota could mute a connection for days, and so keep a dead
/// client's socket open. Usage beyond the cap is not counted.
const DELAY_MS_MAX: f64 = 300_000.0;

/// A quota's rate, with the burst and throttle limits that follow from the broker's quota window settings.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Limit {
    per_ms: f64,
    /// An idle client may use this many ms of quota in one burst.
    burst_ms: f64,
    sample_ms: f64,
    /// The maximum usage that is recorded beyond the allowed burst, in ms of quota.
    excess_ms_max: f64,
    delay_ms_max: f64,
}

impl Limit {
    pub fn new(key: QuotaKey, per_second: f64, settings: &BrokerConfig) -> Self {
        let (samples, seconds) = match key {
            QuotaKey::Mutation => (
                settings.controller_quota_window_num,
                settings.controller_quota_window_size_seconds,
            ),
            // Allow a burst of one sample fewer than `quota.window.num`, because Kafka's newest sample has only just
            // begun.
            _ => (settings.quota_window_num.saturating_sub(1), settings.quota_window_size_seconds),
        };
        let sample_ms = seconds as f64 * 1000.0;
        let burst_ms = samples.max(1) as f64 * sample_ms;
        let (excess_ms_max, delay_ms_max) = match key {
            QuotaKey::Request | QuotaKey::Connection => (burst_ms, sample_ms.min(DELAY_MS_MAX)),
            _ => (DELAY_MS_MAX, DELAY_MS_MAX),
        };
        Self {
            per_ms: (per_second / 1000.0).max(f64::MIN_POSITIVE),
            burst_ms,
            sample_ms,
            excess_ms_max,
            delay_ms_max,
        }
    }
}

/// The recent use of a quota.
#[derive(Clone, Copy, Debug)]
pub struct QuotaUsage {
    /// The recent usage rate, in the quota's unit.
    pub rate: f64,
    /// The mean throttle time per request.
    pub delay_ms: f64,
}

#[derive(Debug, Default)]
pub(super) struct Bucket {
    limit: Limit,
    level: f64,
    at_ms: u64,
    /// These sums are for metrics. They decay exponentially, with `burst_ms` as the time constant.
    recent_amount: f64,
    recent_delay_ms: f64,
    recent_requests: f64,
}

impl Bucket {
    /// Drains the bucket up to `now_ms`. It does nothing if another worker has already drained it up to a later time.
    pub fn drain(&mut self, now_ms: u64) {
        if now_ms <= self.at_ms {
            return;
        }
        let passed_ms = (now_ms - std::mem::replace(&mut self.at_ms, now_ms)) as f64;
        self.level = (self.level - passed_ms * self.limit.per_ms).max(0.0);
        let kept = (-passed_ms / self.limit.burst_ms).exp();
        self.recent_amount *= kept;
        self.recent_delay_ms *= kept;
        self.recent_requests *= kept;
    }

    /// Sets the limit. Lowering it does not penalize usage that the old limit allowed.
    pub fn set_limit(&mut self, limit: Limit) {
        if limit.per_ms < self.limit.per_ms {
            self.level *= limit.per_ms / self.limit.per_ms;
        }
        self.limit = limit;
    }

    pub fn add(&mut self, amount: f64) {
        let Limit { per_ms, burst_ms, excess_ms_max, .. } = self.limit;
        self.level = (self.level + amount).min(per_ms * (burst_ms + excess_ms_max));
        self.recent_amount += amount;
    }

    /// Returns the throttle time needed to bring the client back within its quota, and records that time for the
    /// metrics.
    pub fn delay_ms(&mut self) -> u64 {
        let Limit { per_ms, burst_ms, delay_ms_max, .. } = self.limit;
        let delay_ms = (self.level / per_ms - burst_ms).clamp(0.0, delay_ms_max).round();
        self.recent_delay_ms += delay_ms;
        self.recent_requests += 1.0;
        delay_ms as u64
    }

    /// Adds the amount if the client is currently within its quota. Otherwise returns the throttle time.
    pub fn try_add(&mut self, amount: f64) -> Result<(), u64> {
        match self.delay_ms() {
            0 => self.add(amount),
            delay_ms => return Err(delay_ms),
        }
        Ok(())
    }

    /// How much the client may use now: its remaining burst allowance, but at least the quota for one sample window.
    pub fn capacity(&self) -> f64 {
        let Limit { per_ms, burst_ms, sample_ms, .. } = self.limit;
        (per_ms * burst_ms - self.level).max(per_ms * sample_ms)
    }

    pub fn is_empty(&self) -> bool {
        self.level <= 0.0
    }

    pub fn usage(&self) -> QuotaUsage {
        QuotaUsage {
            rate: self.recent_amount * 1000.0 / self.limit.burst_ms,
            delay_ms: self.recent_delay_ms / self.recent_requests.max(1.0),
        }
    }
}
