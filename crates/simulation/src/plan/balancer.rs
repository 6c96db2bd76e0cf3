//! Turns the balancer on, with times so short that ordinary faults make it move replicas.

use super::Plan;
use crate::random::Random;
use headwater_metadata::config::ServerConfigError;

/// The values from which a seed chooses.
const SETTINGS: [(&str, &[&str]); 5] = [
    ("confluent.balancer.enable", &["true"]),
    ("confluent.balancer.heal.broker.failure.threshold.ms", &["0", "1000", "5000"]),
    ("confluent.balancer.throttle.bytes.per.second", &["300000", "10000000"]),
    ("balancer.interval.ms", &["500", "2000"]),
    ("balancer.max.moves.per.broker", &["1", "5"]),
];

impl Plan {
    /// The same machines, clients and faults, with the balancer on.
    ///
    /// # Errors
    /// A broker's configuration is refused, which is a bug.
    pub fn with_balancer(self) -> Result<Self, ServerConfigError> {
        let mut random = Random::named(self.seed, "balancer");
        let drawn =
            SETTINGS.map(|(name, values)| (name, random.pick(values).copied().unwrap_or_default()));
        self.with_settings(&drawn)
    }
}
