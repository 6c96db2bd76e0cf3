//! A test broker without the delays that Kafka's defaults add to groups.

use super::{TestBroker, must};
use std::time::Instant;

/// A member learns of a new topic or assignment with its next heartbeat.
const HEARTBEAT_INTERVAL_MS: &str = "50";

const SETTINGS: [(&str, &str); 15] = [
    ("group.initial.rebalance.delay.ms", "0"),
    ("group.consumer.assignment.interval.ms", "0"),
    ("group.consumer.heartbeat.interval.ms", HEARTBEAT_INTERVAL_MS),
    ("group.consumer.min.heartbeat.interval.ms", HEARTBEAT_INTERVAL_MS),
    ("group.share.assignment.interval.ms", "0"),
    ("group.share.heartbeat.interval.ms", HEARTBEAT_INTERVAL_MS),
    ("group.share.min.heartbeat.interval.ms", HEARTBEAT_INTERVAL_MS),
    ("group.share.min.record.lock.duration.ms", "1000"),
    ("group.streams.initial.rebalance.delay.ms", "0"),
    ("group.streams.assignment.interval.ms", "0"),
    ("group.streams.heartbeat.interval.ms", HEARTBEAT_INTERVAL_MS),
    ("group.streams.min.heartbeat.interval.ms", HEARTBEAT_INTERVAL_MS),
    ("offsets.topic.num.partitions", "1"),
    ("share.coordinator.state.topic.num.partitions", "1"),
    ("transaction.state.log.num.partitions", "1"),
];

const PAUSED_CLOCK: &str = "tokio's clock is paused, so clients time out before the broker can respond: remove \
    `start_paused`, and use `TestBroker::advance` or the crate headwater-simulation to skip time";

impl TestBroker {
    /// Starts a broker for an application's tests. It differs from Kafka's defaults in these ways:
    ///
    /// - Groups rebalance without a delay, and their members send a heartbeat every 50 ms. Members of a classic group
    ///   keep their own `heartbeat.interval.ms`.
    /// - A share group starts at the earliest offset, unless it has `share.auto.offset.reset`. It may set a lock
    ///   duration as short as one second.
    /// - Each internal topic has one partition.
    ///
    /// ```
    /// use headwater_broker::testing::TestBroker;
    ///
    /// let broker = TestBroker::start_fast();
    /// broker.create_topic("jobs", 3);
    /// broker.set_group_config("workers", "share.delivery.count.limit", "3");
    /// ```
    ///
    /// # Panics
    /// The broker cannot be started, or tokio's clock is paused.
    #[track_caller]
    pub fn start_fast() -> Self {
        Self::start_fast_with([])
    }

    /// As [`TestBroker::start_fast`], with your own settings on top.
    ///
    /// # Panics
    /// As [`TestBroker::start_fast`].
    #[track_caller]
    pub fn start_fast_with<'s>(settings: impl IntoIterator<Item = (&'s str, &'s str)>) -> Self {
        assert!(!is_tokio_paused(), "{PAUSED_CLOCK}");
        let mut broker = must("be created", Self::new(SETTINGS));
        for (name, value) in settings {
            broker.set(name, value);
        }
        broker.share_groups_start_earliest = true;
        broker.restart();
        broker
    }
}

/// Explains a paused clock without failing, because a test whose clients do not use tokio works with one.
#[allow(clippy::print_stderr, reason = "the test harness shows it if the test fails")]
pub(super) fn warn_if_tokio_is_paused() {
    if is_tokio_paused() {
        eprintln!("warning: {PAUSED_CLOCK}");
    }
}

/// Whether tokio's clock stands still while the real one moves. Tokio has no call that tells.
fn is_tokio_paused() -> bool {
    let before = tokio::time::Instant::now();
    let real = Instant::now();
    while real.elapsed().is_zero() {
        std::hint::spin_loop();
    }
    tokio::time::Instant::now() == before
}
