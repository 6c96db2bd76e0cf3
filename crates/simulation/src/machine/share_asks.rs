//! The requests of share groups to other brokers. [`peers`](super::peers) carries them on connections of their own.

use super::peers::{Asked, Lane, send};
use headwater_client::core::{Answer, Connection};
use headwater_metadata::command::Command;
use headwater_node::internal::{ShareAsk, ShareRequest, ShareResponse};
use headwater_node::{Ask, Asker, Due, Outbox, PeerConnection, Pool, Shell, Task, Ticket, Wake};
use headwater_protocol::Message;
use headwater_protocol::wire::Reader;
use headwater_types::BrokerId;

/// [`Lane`] is part of released types, and has no room for another purpose. So each lane of share groups adds its own
/// multiple of this to the broker's id. No simulated broker has such an id.
const LANE_STEP: i32 = 1 << 16;

/// The connection of a request.
pub(super) fn lane_of(ask: &ShareAsk) -> Lane {
    (BrokerId(ask.broker.0 + (i32::from(ask.lane) + 1) * LANE_STEP), PeerConnection::Markers)
}

/// The broker at the other end of any lane.
pub(super) fn broker_of((name, _): Lane) -> BrokerId {
    BrokerId(name.0 % LANE_STEP)
}

/// Takes the requests out of an outbox whose effects are drained.
pub(super) fn take(out: &mut Outbox) -> Vec<Asked> {
    let mut collector = Collector(Vec::new());
    out.deliver(&mut collector);
    collector.0
}

/// Collects share requests, which an outbox delivers only to a `Shell`. It receives no other effects.
struct Collector(Vec<Asked>);

impl Shell for Collector {
    fn wake(&mut self, _: Ticket, _: Wake) {}

    fn submit(&mut self, _: Command, _: Option<Asker>) {}

    fn run(&mut self, _: Option<Pool>, _: Task) {}

    fn schedule(&mut self, _: Due, _: Option<u64>) {}

    fn ask(&mut self, _: Box<Ask>) {}

    fn ask_share(&mut self, ask: Box<ShareAsk>) {
        self.0.push(Asked::Share(ask));
    }
}

pub(super) fn send_ask(to: &mut Connection<()>, ask: &ShareAsk, now_ms: u64) -> Result<(), String> {
    match &ask.request {
        ShareRequest::Initialize(it) => send(to, it, ask.timeout_ms, now_ms),
        ShareRequest::Read(it) => send(to, it, ask.timeout_ms, now_ms),
        ShareRequest::Write(it) => send(to, it, ask.timeout_ms, now_ms),
        ShareRequest::Delete(it) => send(to, it, ask.timeout_ms, now_ms),
        ShareRequest::Summary(it) => send(to, it, ask.timeout_ms, now_ms),
        ShareRequest::Progress(it) => send(to, it, ask.timeout_ms, now_ms),
        ShareRequest::Produce(it) => send(to, it, ask.timeout_ms, now_ms),
    }
}

pub(super) fn read(answer: Answer, request: &ShareRequest) -> Result<ShareResponse, String> {
    let (body, version) = (&mut Reader::new(answer.body), answer.version);
    let read = match request {
        ShareRequest::Initialize(_) => {
            Message::decode(body, version).map(ShareResponse::Initialize)
        }
        ShareRequest::Read(_) => Message::decode(body, version).map(ShareResponse::Read),
        ShareRequest::Write(_) => Message::decode(body, version).map(ShareResponse::Write),
        ShareRequest::Delete(_) => Message::decode(body, version).map(ShareResponse::Delete),
        ShareRequest::Summary(_) => Message::decode(body, version).map(ShareResponse::Summary),
        ShareRequest::Progress(_) => Message::decode(body, version).map(ShareResponse::Progress),
        ShareRequest::Produce(_) => Message::decode(body, version).map(ShareResponse::Produce),
    };
    read.map_err(|error| error.to_string())
}
