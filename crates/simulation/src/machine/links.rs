//! The connections between the controllers of a cluster. Each controller connects to every other one, and uses that
//! connection for its requests and their responses. It reconnects when the connection breaks. A refused connection
//! shows that the other process is gone.

use super::envelope::{Body, Envelope};
use super::process::{Line, Output, Step};
use crate::agenda::{MS, Micros, SECOND};
use crate::network::{MachineId, PipeId, Port};
use bytes::{Bytes, BytesMut};
use std::collections::BTreeMap;

/// The initial and the maximum reconnect backoff, as in the real controller.
const BACKOFF_MIN: Micros = 50 * MS;
const BACKOFF_MAX: Micros = 500 * MS;
/// A connection that has lasted this long is reopened without backoff, as in the real controller.
const STABLE_AFTER: Micros = 2 * SECOND;
/// The connect timeout, as in the real controller.
const CONNECT_TIME_MAX: Micros = 5 * SECOND;
/// The maximum number of messages queued for a connection.
const WAITING_MAX: usize = 1_024;

/// All connections of one controller.
#[derive(Debug, Default)]
pub struct Links {
    /// The outbound connections, keyed by the other controller's Raft id.
    peers: BTreeMap<u64, Link>,
    /// The inbound connections, each with its partly received message.
    accepted: BTreeMap<PipeId, BytesMut>,
}

#[derive(Debug)]
struct Link {
    machine: MachineId,
    state: State,
    /// The messages to send once the connection is open.
    waiting: Vec<Bytes>,
    received: BytesMut,
    backoff: Micros,
    started_at: Micros,
    /// Whether a message was ever queued for this peer. The connection is not opened before that.
    is_used: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    Idle { not_before: Micros },
    Requested,
    Opening { pipe: PipeId, until: Micros },
    Open { pipe: PipeId },
}

/// A connection to another controller has ended, and its in-flight requests have failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Broken {
    /// The other controller's Raft id.
    pub peer: u64,
    /// Whether the other controller refused the connection.
    pub is_refused: bool,
}

impl Links {
    /// Creates an idle link to each of the other controllers. `peers` yields their Raft ids and machines.
    pub fn new(peers: impl Iterator<Item = (u64, MachineId)>) -> Self {
        let link = |(peer, machine)| {
            let state = State::Idle { not_before: 0 };
            let received = BytesMut::new();
            let waiting = Vec::new();
            let (pause, begun) = (BACKOFF_MIN, 0);
            (
                peer,
                Link {
                    machine,
                    state,
                    waiting,
                    received,
                    backoff: pause,
                    started_at: begun,
                    is_used: false,
                },
            )
        };
        Self { peers: peers.map(link).collect(), accepted: BTreeMap::new() }
    }

    /// The Raft ids of the other controllers.
    pub fn peers(&self) -> Vec<u64> {
        self.peers.keys().copied().collect()
    }

    /// Queues a message for another controller, or drops it if the queue is full.
    pub fn send(&mut self, to: u64, number: u64, body: Body) {
        let Some(link) = self.peers.get_mut(&to) else { return };
        link.is_used = true;
        if link.waiting.len() < WAITING_MAX {
            link.waiting.push(Envelope { correlation_id: number, body }.encode());
        }
    }

    /// Sends the queued messages, and opens the connections that are due.
    pub fn flush(&mut self, now: Micros, step: &mut Step) {
        for (&peer, link) in &mut self.peers {
            match link.state {
                State::Open { pipe } if !link.waiting.is_empty() => {
                    let bytes = std::mem::take(&mut link.waiting).concat();
                    step.outputs.push(Output::Send(pipe, bytes.into()));
                }
                State::Idle { not_before } if link.is_used && not_before <= now => {
                    link.state = State::Requested;
                    link.started_at = now;
                    let line = Line::Controller(peer);
                    step.outputs.push(Output::Connect(line, link.machine, Port::Controller));
                }
                _ => {}
            }
        }
    }

    /// Times out overdue connection attempts.
    pub fn tick(&mut self, now: Micros, step: &mut Step) -> Vec<Broken> {
        let mut broken = Vec::new();
        for (&peer, link) in &mut self.peers {
            if let State::Opening { pipe, until } = link.state
                && until <= now
            {
                step.outputs.push(Output::Close(pipe));
                link.end(now);
                broken.push(Broken { peer, is_refused: false });
            }
        }
        broken
    }

    /// Records that a connection attempt to `peer` has started on the simulated socket `pipe`.
    pub fn connecting(&mut self, peer: u64, pipe: PipeId, now: Micros) {
        if let Some(link) = self.peers.get_mut(&peer) {
            link.state = State::Opening { pipe, until: now + CONNECT_TIME_MAX };
        }
    }

    /// Handles an established connection.
    pub fn connected(&mut self, pipe: PipeId) {
        let opening = |link: &&mut Link| link.pipe() == Some(pipe);
        if let Some(link) = self.peers.values_mut().find(opening) {
            link.state = State::Open { pipe };
        }
    }

    /// Registers an incoming connection from another controller.
    pub fn accept(&mut self, pipe: PipeId) {
        self.accepted.insert(pipe, BytesMut::new());
    }

    /// Handles received bytes. Returns the complete messages, with the sender's Raft id if this controller opened the
    /// connection.
    pub fn receive(&mut self, pipe: PipeId, bytes: &[u8]) -> Vec<(Option<u64>, Envelope)> {
        let (peer, received) = match self.accepted.get_mut(&pipe) {
            Some(received) => (None, received),
            None => match self.peers.iter_mut().find(|(_, link)| link.pipe() == Some(pipe)) {
                Some((&peer, link)) => (Some(peer), &mut link.received),
                None => return Vec::new(),
            },
        };
        received.extend_from_slice(bytes);
        let envelopes = std::iter::from_fn(|| Envelope::take(received));
        envelopes.flatten().map(|envelope| (peer, envelope)).collect()
    }

    /// Handles a closed or refused connection. Returns the broken link if this node opened the connection.
    pub fn closed(&mut self, pipe: PipeId, now: Micros) -> Option<Broken> {
        if self.accepted.remove(&pipe).is_some() {
            return None;
        }
        let mut links = self.peers.iter_mut();
        let (&peer, link) = links.find(|(_, link)| link.pipe() == Some(pipe))?;
        let is_refused = matches!(link.state, State::Opening { .. });
        link.end(now);
        Some(Broken { peer, is_refused })
    }

    /// All connections.
    pub fn pipes(&self) -> Vec<PipeId> {
        let own = self.peers.values().filter_map(Link::pipe);
        self.accepted.keys().copied().chain(own).collect()
    }
}

impl Link {
    fn pipe(&self) -> Option<PipeId> {
        match self.state {
            State::Opening { pipe, .. } | State::Open { pipe } => Some(pipe),
            State::Idle { .. } | State::Requested => None,
        }
    }

    fn end(&mut self, now: Micros) {
        self.received.clear();
        // Drop the unsent messages. Raft retransmits its own, and all other requests fail with the connection.
        self.waiting.clear();
        if now.saturating_sub(self.started_at) > STABLE_AFTER {
            self.backoff = BACKOFF_MIN;
            self.state = State::Idle { not_before: now };
        } else {
            self.state = State::Idle { not_before: now + self.backoff };
            self.backoff = (self.backoff * 2).min(BACKOFF_MAX);
        }
    }
}
