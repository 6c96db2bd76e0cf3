//! Sends requests to other brokers, like the real broker's `peers` module: one connection for each purpose, and one
//! request at a time. A newer request replaces one that has no response yet.

use super::process::{Line, Output, Step};
use crate::network::{MachineId, PipeId, Port};
use headwater_client::ConnectionConfig;
use headwater_client::internal::core::{Connection, Event, RawResponse, SendOptions};
use headwater_node::{ConnectionKey, OutboundRequest, PeerRequest, PeerResponse};
use headwater_protocol::Request;
use headwater_protocol::wire::Reader;
use std::collections::BTreeMap;

/// The timeout for connecting to another broker, as in the real broker.
const CONNECT_TIMEOUT_MS: u64 = 2_000;

/// A request with its response, or with the error that prevented one.
pub type Completed = (Box<OutboundRequest>, Result<PeerResponse, String>);

/// All connections to other brokers.
#[derive(Default)]
pub struct Peers {
    connections: BTreeMap<ConnectionKey, PeerSlot>,
}

/// One connection to a broker, with its pending request.
#[derive(Default)]
struct PeerSlot {
    /// The request that has no response yet.
    request: Option<Box<OutboundRequest>>,
    state: State,
}

#[derive(Default)]
enum State {
    #[default]
    Idle,
    Requested {
        until_ms: u64,
    },
    Opening {
        pipe: PipeId,
        until_ms: u64,
    },
    Open {
        pipe: PipeId,
        to: MachineId,
        connection: Box<Connection<()>>,
        /// The deadline for the connection to become ready for requests.
        until_ms: u64,
        /// Whether the pending request is in flight.
        is_sent: bool,
    },
}

impl Peers {
    /// Queues a request. [`Peers::poll`] sends it.
    pub fn enqueue(&mut self, request: Box<OutboundRequest>, step: &mut Step) -> ConnectionKey {
        let key = request.id.key();
        let slot = self.connections.entry(key).or_default();
        if let Some(replaced) = slot.request.replace(request) {
            let may_replace = !replaced.id.connection.is_for_share_groups();
            assert!(may_replace, "a connection of share groups has two requests");
            slot.abandon(step);
        }
        key
    }

    /// Drives a connection to another broker. `address` is that broker's machine according to the metadata. After each
    /// returned response, call `poll` again.
    pub fn poll(
        &mut self,
        key: ConnectionKey,
        address: Option<MachineId>,
        now_ms: u64,
        step: &mut Step,
    ) -> Option<Completed> {
        let slot = self.connections.get_mut(&key)?;
        let outcome = slot.poll(key, address, now_ms, step)?;
        let request = slot.request.take()?;
        let response = outcome.and_then(|RawResponse { body, version, .. }| {
            let decoded = request.body.decode_response(&mut Reader::new(body), version);
            decoded.map_err(|error| error.to_string())
        });
        Some((request, response))
    }

    /// When [`Peers::poll`] is due, by the machine's clock.
    pub fn deadline_ms(&self, key: ConnectionKey) -> Option<u64> {
        match &self.connections.get(&key)?.state {
            State::Idle => None,
            State::Requested { until_ms } | State::Opening { until_ms, .. } => Some(*until_ms),
            State::Open { connection, until_ms, is_sent, .. } => {
                let ready = (!is_sent && connection.versions().is_none()).then_some(*until_ms);
                [connection.deadline_ms(), ready].into_iter().flatten().min()
            }
        }
    }

    /// Records that a requested connection attempt has started on the simulated connection `pipe`.
    pub fn connecting(&mut self, key: ConnectionKey, pipe: PipeId) {
        if let Some(slot) = self.connections.get_mut(&key)
            && let State::Requested { until_ms } = slot.state
        {
            slot.state = State::Opening { pipe, until_ms };
        }
    }

    /// The connection that uses this pipe.
    pub fn key_of(&self, pipe: PipeId) -> Option<ConnectionKey> {
        let has = |slot: &PeerSlot| match &slot.state {
            State::Opening { pipe: own, .. } | State::Open { pipe: own, .. } => *own == pipe,
            State::Idle | State::Requested { .. } => false,
        };
        self.connections.iter().find(|(_, slot)| has(slot)).map(|(key, _)| *key)
    }

    /// Handles an established connection.
    pub fn connected(&mut self, key: ConnectionKey, to: MachineId, now_ms: u64) {
        let Some(slot) = self.connections.get_mut(&key) else { return };
        if let State::Opening { pipe, until_ms } = slot.state {
            // Disable the idle timeout. The connection is idle while the node processes a response, and must stay open
            // for the next request.
            let config = ConnectionConfig { idle_ms_max: u64::MAX, ..ConnectionConfig::default() };
            let connection = Box::new(Connection::new(config, now_ms));
            slot.state = State::Open { pipe, to, connection, until_ms, is_sent: false };
        }
    }

    /// Handles received bytes.
    pub fn receive(&mut self, key: ConnectionKey, bytes: &[u8], now_ms: u64) {
        if let Some(PeerSlot { state: State::Open { connection, .. }, .. }) =
            self.connections.get_mut(&key)
        {
            connection.received_bytes(now_ms, bytes);
        }
    }

    /// Handles a connection that was closed or refused.
    pub fn closed(&mut self, key: ConnectionKey) -> Option<Completed> {
        let slot = self.connections.get_mut(&key)?;
        slot.state = State::Idle;
        Some((slot.request.take()?, Err("the connection is closed".to_owned())))
    }

    /// The pipes of all connections that are open or being opened.
    pub fn pipes(&self) -> Vec<PipeId> {
        let pipe = |slot: &PeerSlot| match &slot.state {
            State::Opening { pipe, .. } | State::Open { pipe, .. } => Some(*pipe),
            State::Idle | State::Requested { .. } => None,
        };
        self.connections.values().filter_map(pipe).collect()
    }
}

impl PeerSlot {
    /// Closes the connection of an abandoned request, so that its response cannot arrive.
    fn abandon(&mut self, step: &mut Step) {
        if let State::Opening { pipe, .. } | State::Open { pipe, .. } = self.state {
            step.outputs.push(Output::Close(pipe));
            self.state = State::Idle;
        }
    }

    fn poll(
        &mut self,
        key: ConnectionKey,
        address: Option<MachineId>,
        now_ms: u64,
        step: &mut Step,
    ) -> Option<Result<RawResponse, String>> {
        if let State::Open { pipe, to, connection, is_sent, until_ms } = &mut self.state {
            let pipe = *pipe;
            connection.tick(now_ms);
            let mut response = None;
            let mut is_over = !*is_sent && connection.versions().is_none() && *until_ms <= now_ms;
            while let Some(event) = connection.poll_event() {
                match event {
                    Event::Ready(_) => {}
                    Event::Answered { answer: came, .. } => response = Some(Ok(came)),
                    Event::Failed { error, .. } => response = Some(Err(error.to_string())),
                    Event::Closed(error) => {
                        is_over = true;
                        response = response.or(Some(Err(error.to_string())));
                    }
                }
            }
            let has_moved = !*is_sent && address.is_some_and(|address| address != *to);
            if is_over || has_moved {
                step.outputs.push(Output::Close(pipe));
                self.state = State::Idle;
            }
            if let Some(response) = response {
                if let State::Open { is_sent, .. } = &mut self.state {
                    *is_sent = false;
                }
                return Some(response);
            }
            if is_over {
                return Some(Err("no connection in time".to_owned()));
            }
        }
        let request = self.request.as_ref()?;
        match &mut self.state {
            State::Idle => match address {
                None => return Some(Err("the metadata names no address of it".to_owned())),
                Some(to) => {
                    self.state = State::Requested { until_ms: now_ms + CONNECT_TIMEOUT_MS };
                    step.outputs.push(Output::Connect(Line::Broker(key), to, Port::Broker));
                }
            },
            State::Opening { pipe, until_ms } if *until_ms <= now_ms => {
                step.outputs.push(Output::Close(*pipe));
                self.state = State::Idle;
                return Some(Err("no connection in time".to_owned()));
            }
            State::Requested { .. } | State::Opening { .. } => {}
            State::Open { connection, is_sent, pipe, .. } => {
                if !*is_sent && connection.versions().is_some() {
                    if let Err(error) = send_request(connection, request, now_ms) {
                        return Some(Err(error));
                    }
                    *is_sent = true;
                }
                let output = connection.take_output();
                if !output.is_empty() {
                    step.outputs.push(Output::Send(*pipe, output.concat().into()));
                }
            }
        }
        None
    }
}

fn send_request(
    to: &mut Connection<()>,
    request: &OutboundRequest,
    now_ms: u64,
) -> Result<(), String> {
    let timeout_ms = request.timeout_ms;
    match &request.body {
        PeerRequest::Fetch(it) => send(to, it, timeout_ms, now_ms),
        PeerRequest::AddPartitionsToTxn(it) => send(to, it, timeout_ms, now_ms),
        PeerRequest::WriteTxnMarkers(it) => send(to, it, timeout_ms, now_ms),
        PeerRequest::ListTransactions(it) => send(to, it, timeout_ms, now_ms),
        PeerRequest::InitializeShareGroupState(it) => send(to, it, timeout_ms, now_ms),
        PeerRequest::ReadShareGroupState(it) => send(to, it, timeout_ms, now_ms),
        PeerRequest::WriteShareGroupState(it) => send(to, it, timeout_ms, now_ms),
        PeerRequest::DeleteShareGroupState(it) => send(to, it, timeout_ms, now_ms),
        PeerRequest::ReadShareGroupStateSummary(it) => send(to, it, timeout_ms, now_ms),
        PeerRequest::DescribeShareGroupOffsets(it) => send(to, it, timeout_ms, now_ms),
        PeerRequest::ListOffsets(it) => send(to, it, timeout_ms, now_ms),
        PeerRequest::Produce(it) => send(to, it, timeout_ms, now_ms),
        PeerRequest::OffsetForLeaderEpoch(it) => send(to, it, timeout_ms, now_ms),
        PeerRequest::DescribeLogDirs(it) => send(to, it, timeout_ms, now_ms),
    }
}

/// Sends a request in the newest version that both brokers know.
fn send<R: Request>(
    connection: &mut Connection<()>,
    request: &R,
    timeout_ms: u64,
    now_ms: u64,
) -> Result<(), String> {
    let version = connection.version::<R>().map_err(|error| error.to_string())?;
    let sent = connection.send(now_ms, request, SendOptions { version, timeout_ms }, ());
    sent.map(drop).map_err(|error| error.to_string())
}
