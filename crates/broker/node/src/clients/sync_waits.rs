//! Finds producers whose throughput is limited by disk syncs.
//!
//! A producer that keeps one request in flight sends nothing while that request waits for its disk sync. It would be
//! faster on a broker that does not sync, and its owner cannot see why. So the broker reports such producers in a
//! metric and in `cluster health`.

use crate::context::RequestContext;
use headwater_protocol::extension::WaitingProducer;
use headwater_types::Now;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::net::IpAddr;

/// The minimum period over which a connection's waits for disk syncs are measured, in ms.
const WINDOW_MS: u64 = 5_000;
/// A producer is reported only if it sent at least this many requests in a window. A few very long waits suggest an
/// outage, not a producer that is limited by fsyncs.
const REQUESTS_MIN: u32 = 50;
/// A producer is reported only if it spent at least this percentage of a time window waiting for disk syncs.
const WAITED_PERCENT_MIN: u64 = 50;
/// How long a producer stays reported after the last time window that it mostly spent waiting for disk syncs.
const REPORTED_MS: u64 = 60_000;
/// The maximum number of producers that a broker reports as slowed down by disk syncs.
const REPORTED_MAX: usize = 20;

/// Measures how long a connection's Produce requests wait for disk syncs while no other request is in flight.
///
/// Most waits are shorter than the clock's resolution. Their sum is still accurate, because each is randomly rounded up
/// or down.
#[derive(Debug, Default)]
pub(crate) struct SyncWaits {
    /// When the only request in flight began to wait, and its size in bytes.
    waiting: Option<(u64, usize)>,
    window: Option<WaitWindow>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct WaitWindow {
    began_ms: u64,
    waited_ms: u64,
    requests: u32,
    bytes: u64,
}

impl SyncWaits {
    /// Records a new request. Pass its size in `bytes` only if it waits for an fsync and is the connection's only
    /// request in flight.
    pub fn begin(&mut self, bytes: Option<usize>, now: Now) {
        self.waiting = bytes.map(|bytes| (now.monotonic_ms, bytes));
    }

    /// Records a response. If this completes a measurement window that the producer mostly spent waiting for disk
    /// syncs, returns that window.
    pub fn end(&mut self, now: Now) -> Option<WaitWindow> {
        let (since_ms, bytes) = self.waiting.take()?;
        let window =
            self.window.get_or_insert(WaitWindow { began_ms: since_ms, ..WaitWindow::default() });
        window.waited_ms += now.monotonic_ms.saturating_sub(since_ms);
        window.requests = window.requests.saturating_add(1);
        window.bytes += bytes as u64;
        let length_ms = now.monotonic_ms.saturating_sub(window.began_ms);
        let window = self.window.take_if(|_| length_ms >= WINDOW_MS)?;
        let has_waited = window.waited_ms * 100 >= length_ms * WAITED_PERCENT_MIN;
        (has_waited && window.requests >= REQUESTS_MIN).then_some(window)
    }
}

/// The producers that recently spent most of their time waiting for fsyncs, by client id and address. Each value holds
/// the end time and statistics of the last window in which that happened.
#[derive(Default)]
pub(crate) struct WaitingProducers(Mutex<BTreeMap<(String, IpAddr), (u64, WaitWindow)>>);

impl WaitingProducers {
    pub fn record(&self, context: &RequestContext, window: WaitWindow, now: Now) {
        let mut named = self.0.lock();
        named.retain(|_, (at_ms, _)| is_recent(*at_ms, now));
        let key = (context.client_id.as_deref().unwrap_or_default().to_owned(), context.peer);
        if named.len() < REPORTED_MAX || named.contains_key(&key) {
            named.insert(key, (now.monotonic_ms, window));
        }
    }

    pub fn all(&self, now: Now) -> Vec<WaitingProducer> {
        let named = self.0.lock();
        let recent = named.iter().filter(|(_, (at_ms, _))| is_recent(*at_ms, now));
        let reported = recent.map(|((client_id, address), (_, window))| {
            let each = |sum: u64| sum / u64::from(window.requests.max(1));
            let (bytes, wait_us) = (each(window.bytes), each(window.waited_ms * 1_000));
            WaitingProducer::new(client_id.clone(), address.to_string(), bytes, wait_us)
        });
        reported.collect()
    }
}

fn is_recent(at_ms: u64, now: Now) -> bool {
    now.monotonic_ms.saturating_sub(at_ms) <= REPORTED_MS
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(monotonic_ms: u64) -> Now {
        Now { wall_ms: 0, monotonic_ms }
    }

    /// Simulates a producer that alternately waits for an fsync and pauses. Returns the first time window in which
    /// `SyncWaits` reports that the producer mostly waits.
    fn first_window(wait_ms: u64, pause_ms: u64, is_alone: bool) -> Option<WaitWindow> {
        let mut waits = SyncWaits::default();
        (0..2 * WINDOW_MS).step_by((wait_ms + pause_ms) as usize).find_map(|now_ms| {
            waits.begin(Some(16_000), at(now_ms));
            if !is_alone {
                waits.begin(None, at(now_ms));
            }
            waits.end(at(now_ms + wait_ms))
        })
    }

    #[test]
    fn only_a_producer_that_mostly_waits_with_one_request_in_flight_is_reported() {
        assert!(first_window(2, 1, true).is_some());
        assert_eq!(first_window(2, 3, true), None, "it has little to send");
        assert_eq!(first_window(2, 1, false), None, "it has other requests in flight");
        assert_eq!(first_window(1_000, 1, true), None, "something has failed");
    }

    #[test]
    fn reported_producers_are_limited_in_number_and_expire() {
        let (named, mut context) = (WaitingProducers::default(), RequestContext::for_tests());
        for number in 0..2 * REPORTED_MAX {
            context.set_client_id(Some(&format!("p{number}")));
            named.record(&context, first_window(2, 1, true).unwrap(), at(0));
        }
        let all = named.all(at(REPORTED_MS));
        assert_eq!(all.len(), REPORTED_MAX);
        assert_eq!(all[0], WaitingProducer::new("p0".into(), "127.0.0.1".into(), 16_000, 2_000));
        assert_eq!(named.all(at(REPORTED_MS + 1)), []);
    }
}
