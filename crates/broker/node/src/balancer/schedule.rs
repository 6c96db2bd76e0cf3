//! Decides when the next round is due. A round's cost grows with the number of partitions, and so do the pauses.

use crate::node::View;
use headwater_metadata::config::BrokerConfig;
use headwater_metadata::image::{BrokerImage, Position};
use std::sync::Arc;

/// Above this many partitions, the interval grows in proportion.
const PARTITIONS_PER_INTERVAL: u64 = 10_000;

/// Any two rounds are 1 ms apart for this many partitions. Planning takes about a tenth of that time.
const PARTITIONS_PER_PAUSE_MS: u64 = 10;

/// The rounds in each interval while the balancer is not idle.
const ROUNDS_PER_BUSY_INTERVAL: u64 = 6;

/// The outcome of the last round.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Activity {
    /// Nothing is left to do.
    #[default]
    Idle,
    /// The balancer waits for something that passes by itself.
    Waiting,
    /// Moves are running. Any change of the metadata may be the end of one.
    Moving,
}

#[derive(Default)]
pub(super) struct Schedule {
    pub activity: Activity,
    last: Option<LastRound>,
}

struct LastRound {
    at_ms: u64,
    position: Position,
    brokers: Vec<Arc<BrokerImage>>,
    settings: Arc<BrokerConfig>,
}

impl Schedule {
    pub fn is_due(&self, view: &View, now_ms: u64) -> bool {
        let Some(last) = &self.last else { return true };
        let has_news = view.image.position() != last.position
            && (self.activity == Activity::Moving
                || !Arc::ptr_eq(&view.settings, &last.settings)
                || !view.image.brokers().eq(&last.brokers));
        let pause_ms = match self.activity {
            _ if has_news => 0,
            Activity::Idle => interval_ms(view),
            Activity::Waiting | Activity::Moving => interval_ms(view) / ROUNDS_PER_BUSY_INTERVAL,
        };
        let pause_ms_min = view.image.partition_count() as u64 / PARTITIONS_PER_PAUSE_MS;
        now_ms.saturating_sub(last.at_ms) >= pause_ms.max(pause_ms_min)
    }

    pub fn record_round(&mut self, view: &View, at_ms: u64) {
        self.last = Some(LastRound {
            at_ms,
            position: view.image.position(),
            brokers: view.image.brokers().cloned().collect(),
            settings: Arc::clone(&view.settings),
        });
    }
}

/// The time between the rounds of an idle balancer.
pub(super) fn interval_ms(view: &View) -> u64 {
    let partitions = (view.image.partition_count() as u64).max(PARTITIONS_PER_INTERVAL);
    view.settings.balancer_interval_ms.saturating_mul(partitions) / PARTITIONS_PER_INTERVAL
}
