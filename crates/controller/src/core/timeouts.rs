//! Seeded election timeouts, so that a simulated quorum is deterministic.
//!
//! At each state change, the `raft` crate picks an unseeded random timeout. This module replaces it with a seeded one
//! before it can expire.

use headwater_types::SplitMix64;
use raft::{RawNode, StateRole, Storage};
use std::time::Duration;

/// The length of a tick. All timeouts are rounded up to whole ticks.
pub const TICK: Duration = Duration::from_millis(100);

/// The `controller.quorum.*` timeouts. The defaults are Kafka's.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct QuorumTimeouts {
    /// `fetch.timeout.ms`: a voter that does not hear from a leader starts an election after 50 to 100 % of this time.
    pub fetch: Duration,
    /// `election.timeout.ms`: how long a candidate waits for votes.
    pub election: Duration,
    /// `election.backoff.max.ms`: the maximum random delay that a candidate adds before it retries an election.
    pub election_backoff_max: Duration,
    /// `request.timeout.ms`: how long a node waits for a response that needs no commit.
    pub request: Duration,
    /// `retry.backoff.ms`: the initial backoff before a node reconnects.
    pub retry_backoff: Duration,
}

impl Default for QuorumTimeouts {
    fn default() -> Self {
        let ms = Duration::from_millis;
        Self {
            fetch: ms(2_000),
            election: ms(1_000),
            election_backoff_max: ms(1_000),
            request: ms(2_000),
            retry_backoff: ms(20),
        }
    }
}

/// The shortest leader lease, in ticks. The lease is the time after a leader's last message in which its followers vote
/// for no other node. It must outlast one lost heartbeat.
const LEASE_TICKS_MIN: usize = 5;

/// The minimum width, in ticks, of the range from which an election timeout is picked. Voters with equal timeouts would
/// split their votes.
const SPREAD_TICKS_MIN: usize = 3;

/// A member's process counts as gone once it has been silent for this many times the leader lease (`lease_ticks`).
const GONE_LEASES: usize = 9;

/// Ticks between two heartbeats of a leader.
pub(super) const HEARTBEAT_TICKS: usize = 2;

const _: () = assert!(HEARTBEAT_TICKS * 2 < LEASE_TICKS_MIN);

/// The half-open range of ticks between election attempts while the leader's process is known to be gone.
const EARLY_ELECTION_TICKS: (usize, usize) = (1, 5);

/// Generates random election timeouts.
#[derive(Debug)]
pub(super) struct Timeouts {
    random: SplitMix64,
    /// The range of a follower's election timeout, in ticks. The upper bound is exclusive.
    follower: (usize, usize),
    /// The half-open range of ticks until a candidate starts another election.
    candidate: (usize, usize),
    current: usize,
    drawn_for: (u64, StateRole),
}

impl Timeouts {
    pub(super) fn new(seed: u64, set: &QuorumTimeouts) -> Self {
        let ticks = |time: Duration| {
            u32::try_from(time.as_millis().div_ceil(TICK.as_millis())).unwrap_or(u32::MAX) as usize
        };
        let lease = ticks(set.fetch / 2).max(LEASE_TICKS_MIN);
        let election = ticks(set.election).max(HEARTBEAT_TICKS);
        let follower = (lease, 2 * lease);
        let candidate =
            (election, election + ticks(set.election_backoff_max).max(SPREAD_TICKS_MIN));
        let random = SplitMix64::new(seed);
        let mut timeouts =
            Self { random, follower, candidate, current: 0, drawn_for: (0, StateRole::Follower) };
        timeouts.draw();
        timeouts
    }

    /// Applies the current timeout to the Raft node. Picks a new one if the term or role has changed.
    pub(super) fn set<S: Storage>(&mut self, node: &mut RawNode<S>) {
        let now = (node.raft.term, node.raft.state);
        if now != self.drawn_for {
            self.drawn_for = now;
            self.draw();
        }
        node.raft.set_randomized_election_timeout(self.current.max(self.lease_ticks()));
    }

    /// The leader lease: the number of ticks after a leader's last message during which its followers vote for no other
    /// node.
    pub(super) fn lease_ticks(&self) -> usize {
        self.follower.0
    }

    /// After this many ticks without a message from a member, its process is presumed dead.
    pub(super) fn gone_ticks(&self) -> usize {
        GONE_LEASES * self.lease_ticks()
    }

    /// Whether the current timeout has expired after `ticks`.
    pub(super) fn has_expired(&self, ticks: usize) -> bool {
        ticks >= self.current
    }

    /// Picks the ticks until the next election attempt when the leader is known to be gone.
    pub(super) fn draw_early_election(&mut self) -> usize {
        self.draw_from(EARLY_ELECTION_TICKS)
    }

    fn draw(&mut self) {
        self.current = self.draw_from(match self.drawn_for.1 {
            StateRole::Candidate | StateRole::PreCandidate => self.candidate,
            StateRole::Follower | StateRole::Leader => self.follower,
        });
    }

    fn draw_from(&mut self, (least, most): (usize, usize)) -> usize {
        let span = (most - least) as u64;
        least + usize::try_from(self.random.draw() % span).unwrap_or(0)
    }
}
