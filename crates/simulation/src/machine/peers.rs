//! Sends requests to other brokers, like the shell's `peers`: one connection for each purpose, and one request at a
//! time. A newer request replaces one that has no response yet.

use super::process::{Line, Output, Step};
use super::share_asks;
use crate::network::{MachineId, PipeId, Port};
use headwater_client::core::{Answer, Connection, ConnectionConfig, Event, SendOptions};
use headwater_node::internal::{ShareAsk, ShareResponse};
use headwater_node::{Ask, PeerConnection, PeerRequest, PeerResponse};
use headwater_protocol::wire::Reader;
use headwater_protocol::{Message, Request};
use headwater_types::BrokerId;
use std::collections::BTreeMap;

/// How long it may take to connect to another broker, as in the shell.
const CONNECT_TIMEOUT_MS: u64 = 2_000;

/// A broker and one of the connections to it.
pub type Lane = (BrokerId, PeerConnection);

/// A request of the node.
pub enum Asked {
    /// For replication or transactions.
    Peer(Box<Ask>),
    /// For share groups.
    Share(Box<ShareAsk>),
}

/// A response for the node, or the error that prevented it.
pub enum Answered {
    /// The response to [`Asked::Peer`].
    Peer(Box<Ask>, Result<PeerResponse, String>),
    /// The response to [`Asked::Share`].
    Share(Box<ShareAsk>, Result<ShareResponse, String>),
}

impl Asked {
    fn lane(&self) -> Lane {
        match self {
            Self::Peer(ask) => (ask.broker, ask.connection),
            Self::Share(ask) => share_asks::lane_of(ask),
        }
    }

    fn send(&self, connection: &mut Connection<()>, now_ms: u64) -> Result<(), String> {
        let ask = match self {
            Self::Peer(ask) => ask,
            Self::Share(ask) => return share_asks::send_ask(connection, ask, now_ms),
        };
        match &ask.request {
            PeerRequest::Fetch(it) => send(connection, it, ask.timeout_ms, now_ms),
            PeerRequest::AddPartitionsToTxn(it) => send(connection, it, ask.timeout_ms, now_ms),
            PeerRequest::ListTransactions(it) => send(connection, it, ask.timeout_ms, now_ms),
            PeerRequest::WriteTxnMarkers(it) => send(connection, it, ask.timeout_ms, now_ms),
        }
    }

    fn answered(self, outcome: Result<Answer, String>) -> Answered {
        match self {
            Self::Peer(ask) => {
                let response = outcome.and_then(|answer| read(answer, ask.connection));
                Answered::Peer(ask, response)
            }
            Self::Share(ask) => {
                let response = outcome.and_then(|answer| share_asks::read(answer, &ask.request));
                Answered::Share(ask, response)
            }
        }
    }
}

/// All connections to other brokers.
#[derive(Default)]
pub struct Peers {
    lanes: BTreeMap<Lane, Way>,
}

/// One connection to a broker, with its pending request.
#[derive(Default)]
struct Way {
    /// The request that has no response yet.
    ask: Option<Asked>,
    state: State,
}

#[derive(Default)]
enum State {
    #[default]
    Idle,
    Asked {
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
    /// Queues a request. [`Peers::go_on`] sends it.
    pub fn take(&mut self, ask: Asked, step: &mut Step) -> Lane {
        let lane = ask.lane();
        let way = self.lanes.entry(lane).or_default();
        if let Some(replaced) = way.ask.replace(ask) {
            assert!(matches!(replaced, Asked::Peer(_)), "a lane of share groups has two requests");
            way.leave(step);
        }
        lane
    }

    /// Advances a connection. `address` is the broker's machine according to the metadata. If this returns a response,
    /// the caller must call it again.
    pub fn go_on(
        &mut self,
        lane: Lane,
        address: Option<MachineId>,
        now_ms: u64,
        step: &mut Step,
    ) -> Option<Answered> {
        let way = self.lanes.get_mut(&lane)?;
        let outcome = way.go_on(lane, address, now_ms, step)?;
        Some(way.ask.take()?.answered(outcome))
    }

    /// When [`Peers::go_on`] is due, by the machine's clock.
    pub fn deadline_ms(&self, lane: Lane) -> Option<u64> {
        match &self.lanes.get(&lane)?.state {
            State::Idle => None,
            State::Asked { until_ms } | State::Opening { until_ms, .. } => Some(*until_ms),
            State::Open { connection, until_ms, is_sent, .. } => {
                let ready = (!is_sent && connection.versions().is_none()).then_some(*until_ms);
                [connection.deadline_ms(), ready].into_iter().flatten().min()
            }
        }
    }

    /// Records the pipe of a connection attempt that has started.
    pub fn connecting(&mut self, lane: Lane, pipe: PipeId) {
        if let Some(way) = self.lanes.get_mut(&lane)
            && let State::Asked { until_ms } = way.state
        {
            way.state = State::Opening { pipe, until_ms };
        }
    }

    /// The lane that uses this pipe.
    pub fn lane_of(&self, pipe: PipeId) -> Option<Lane> {
        let has = |way: &Way| match &way.state {
            State::Opening { pipe: own, .. } | State::Open { pipe: own, .. } => *own == pipe,
            State::Idle | State::Asked { .. } => false,
        };
        self.lanes.iter().find(|(_, way)| has(way)).map(|(lane, _)| *lane)
    }

    /// Handles an established connection.
    pub fn connected(&mut self, lane: Lane, to: MachineId, now_ms: u64) {
        let Some(way) = self.lanes.get_mut(&lane) else { return };
        if let State::Opening { pipe, until_ms } = way.state {
            // The node sends the next request once it has processed the previous response.
            let config = ConnectionConfig { idle_ms_max: u64::MAX, ..ConnectionConfig::default() };
            let connection = Box::new(Connection::new(config, now_ms));
            way.state = State::Open { pipe, to, connection, until_ms, is_sent: false };
        }
    }

    /// Handles received bytes.
    pub fn receive(&mut self, lane: Lane, bytes: &[u8], now_ms: u64) {
        if let Some(Way { state: State::Open { connection, .. }, .. }) = self.lanes.get_mut(&lane) {
            connection.received_bytes(now_ms, bytes);
        }
    }

    /// Handles a connection that was closed or refused.
    pub fn closed(&mut self, lane: Lane) -> Option<Answered> {
        let way = self.lanes.get_mut(&lane)?;
        way.state = State::Idle;
        Some(way.ask.take()?.answered(Err("the connection is closed".to_owned())))
    }

    /// All connections.
    pub fn pipes(&self) -> Vec<PipeId> {
        let pipe = |way: &Way| match &way.state {
            State::Opening { pipe, .. } | State::Open { pipe, .. } => Some(*pipe),
            State::Idle | State::Asked { .. } => None,
        };
        self.lanes.values().filter_map(pipe).collect()
    }
}

impl Way {
    /// Closes the connection of an abandoned request, so that its response cannot arrive.
    fn leave(&mut self, step: &mut Step) {
        if let State::Opening { pipe, .. } | State::Open { pipe, .. } = self.state {
            step.outputs.push(Output::Close(pipe));
            self.state = State::Idle;
        }
    }

    fn go_on(
        &mut self,
        lane: Lane,
        address: Option<MachineId>,
        now_ms: u64,
        step: &mut Step,
    ) -> Option<Result<Answer, String>> {
        if let State::Open { pipe, to, connection, is_sent, until_ms } = &mut self.state {
            let pipe = *pipe;
            connection.tick(now_ms);
            let mut answer = None;
            let mut is_over = !*is_sent && connection.versions().is_none() && *until_ms <= now_ms;
            while let Some(event) = connection.poll_event() {
                match event {
                    Event::Ready(_) => {}
                    Event::Answered { answer: came, .. } => answer = Some(Ok(came)),
                    Event::Failed { error, .. } => answer = Some(Err(error.to_string())),
                    Event::Closed(error) => {
                        is_over = true;
                        answer = answer.or(Some(Err(error.to_string())));
                    }
                }
            }
            let has_moved = !*is_sent && address.is_some_and(|address| address != *to);
            if is_over || has_moved {
                step.outputs.push(Output::Close(pipe));
                self.state = State::Idle;
            }
            if let Some(answer) = answer {
                if let State::Open { is_sent, .. } = &mut self.state {
                    *is_sent = false;
                }
                return Some(answer);
            }
            if is_over {
                return Some(Err("no connection in time".to_owned()));
            }
        }
        let ask = self.ask.as_ref()?;
        match &mut self.state {
            State::Idle => match address {
                None => return Some(Err("the metadata names no address of it".to_owned())),
                Some(to) => {
                    self.state = State::Asked { until_ms: now_ms + CONNECT_TIMEOUT_MS };
                    step.outputs.push(Output::Connect(Line::Broker(lane), to, Port::Broker));
                }
            },
            State::Opening { pipe, until_ms } if *until_ms <= now_ms => {
                step.outputs.push(Output::Close(*pipe));
                self.state = State::Idle;
                return Some(Err("no connection in time".to_owned()));
            }
            State::Asked { .. } | State::Opening { .. } => {}
            State::Open { connection, is_sent, pipe, .. } => {
                if !*is_sent && connection.versions().is_some() {
                    if let Err(error) = ask.send(connection, now_ms) {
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

/// Sends a request in the newest version that both brokers know.
pub(super) fn send<R: Request>(
    connection: &mut Connection<()>,
    request: &R,
    timeout_ms: u64,
    now_ms: u64,
) -> Result<(), String> {
    let version = connection.version::<R>().map_err(|error| error.to_string())?;
    let sent = connection.send(now_ms, request, SendOptions { version, timeout_ms }, ());
    sent.map(drop).map_err(|error| error.to_string())
}

fn read(answer: Answer, connection: PeerConnection) -> Result<PeerResponse, String> {
    let (reader, version) = (&mut Reader::new(answer.body), answer.version);
    let read = match connection {
        PeerConnection::Records | PeerConnection::Reports => {
            Message::decode(reader, version).map(PeerResponse::Fetch)
        }
        PeerConnection::Verifications => {
            Message::decode(reader, version).map(PeerResponse::AddPartitionsToTxn)
        }
        PeerConnection::TransactionalIds => {
            Message::decode(reader, version).map(PeerResponse::ListTransactions)
        }
        PeerConnection::Markers => {
            Message::decode(reader, version).map(PeerResponse::WriteTxnMarkers)
        }
    };
    read.map_err(|error| error.to_string())
}
