//! Decides when a client requests metadata from a different broker.
//!
//! A broker that is isolated from the controllers keeps reporting itself as leader and coordinator. A client with no
//! other connection would keep asking it for as long as the isolation lasts, although other brokers have taken over.
//!
//! A request that needs the other nodes fails at such a broker, often only after the request timeout. The client then
//! marks the broker as suspect (`mark_suspect`): for a while, requests that may go to any broker go to another one.

use super::error::{AdminError, Broker, CallError, ConnectionError};
use headwater_types::{BrokerId, ErrorCode};

/// The client switches to another broker for metadata only after at least this many consecutive unchanged responses.
const REPEATS_MIN: u32 = 2;

/// How long the metadata must stay unchanged before the client asks another broker for it, in ms. Switching must stay
/// rare, because the other broker may itself have failed.
const REPEATS_MS_MIN: u64 = 2_000;

/// How long a client avoids a suspect broker, in ms. This is longer than the default retry backoff.
const SUSPECT_MS: u64 = 5_000;

/// How long a broker may leave a connection attempt unanswered before later calls start with the next broker, in ms.
const SILENCE_MS_MAX: u64 = 1_000;

/// Counts consecutive responses that left the cached metadata unchanged.
#[derive(Clone, Copy, Debug, Default)]
pub struct Repeats {
    count: u32,
    since_ms: u64,
    /// A round-robin counter for choosing another broker. It grows each time the client switches brokers.
    rotations: usize,
    /// The broker to avoid until `suspect_until_ms`, because it may be isolated. `None` for a bootstrap server, whose
    /// id the client does not know.
    suspect: Option<BrokerId>,
    suspect_until_ms: u64,
    /// The unfinished search for any broker: the position of the address that it tries, and since when.
    attempt: Option<(usize, u64)>,
}

impl Repeats {
    /// Records a response, and whether it changed the metadata.
    pub fn note(&mut self, is_news: bool, now_ms: u64) {
        if self.count == 0 {
            self.since_ms = now_ms;
        }
        self.count = if is_news { 0 } else { self.count.saturating_add(1) };
    }

    /// If the next metadata request should go to another broker, returns a round-robin counter that selects it.
    pub fn take_turn(&mut self, now_ms: u64) -> Option<usize> {
        if self.count < REPEATS_MIN || now_ms.saturating_sub(self.since_ms) < REPEATS_MS_MIN {
            return None;
        }
        (self.count, self.rotations) = (0, self.rotations.wrapping_add(1));
        Some(self.rotations)
    }

    /// The position of the address that a search for any broker tries first. A call can time out before its connection
    /// attempt does, so the next call must not start with the same silent address.
    pub(crate) fn first_candidate(&self, now_ms: u64) -> usize {
        self.attempt.map_or(0, |(position, since_ms)| {
            position.saturating_add(usize::from(now_ms.saturating_sub(since_ms) >= SILENCE_MS_MAX))
        })
    }

    /// Records the position of the address that a search tries now, or `None` when the search ends.
    pub(crate) fn note_attempt(&mut self, position: Option<usize>, now_ms: u64) {
        if self.attempt.map(|(known, _)| known) != position {
            self.attempt = position.map(|position| (position, now_ms));
        }
    }

    /// Marks a broker as possibly isolated.
    pub(crate) fn mark_suspect(&mut self, broker: Option<BrokerId>, now_ms: u64) {
        (self.suspect, self.suspect_until_ms) = (broker, now_ms.saturating_add(SUSPECT_MS));
    }

    /// Whether the client should avoid `broker` as possibly isolated. While any broker is suspect, so is a bootstrap
    /// server (`None`), because its id is unknown.
    pub(crate) fn is_suspect(&self, broker: Option<BrokerId>, now_ms: u64) -> bool {
        now_ms < self.suspect_until_ms && (broker.is_none() || broker == self.suspect)
    }

    /// If this broker is suspect, returns a round-robin counter that selects another one.
    pub(crate) fn avoid(&mut self, broker: Option<BrokerId>, now_ms: u64) -> Option<usize> {
        self.is_suspect(broker, now_ms).then(|| {
            self.rotations = self.rotations.wrapping_add(1);
            self.rotations
        })
    }
}

/// Returns the broker that caused `error`, if the error is typical of a broker that is isolated from the cluster.
pub(crate) fn suspect(error: &AdminError) -> Option<&Broker> {
    match (error, error.error_code()) {
        (
            AdminError::Refused(refusal),
            Some(ErrorCode::RequestTimedOut | ErrorCode::CoordinatorNotAvailable),
        ) => refusal.broker.as_ref(),
        (
            AdminError::Call(CallError::Connection {
                broker,
                cause: ConnectionError::TimedOut { .. },
                ..
            }),
            _,
        ) => Some(broker),
        _ => None,
    }
}
