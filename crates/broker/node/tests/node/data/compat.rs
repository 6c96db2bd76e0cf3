//! Tests that a program that uses only the public API of earlier releases can still drive a node.

use super::follower::{LEADER, follower, take};
use crate::support::Broker;
use headwater_metadata::command::Command;
use headwater_node::{
    Ask, Effect, Outbox, PeerConnection, PeerResponse, Pool, Requester, Shell, Task, Ticket, Timer,
    Wake, internal,
};
use headwater_protocol::header::encode_request;
use headwater_protocol::messages::alter_client_quotas::{
    AlterClientQuotasRequest, EntityData, EntryData, OpData,
};
use headwater_protocol::messages::fetch::FetchResponse;
use headwater_protocol::wire::Writer;

type TakeEffects = fn(&mut Outbox) -> Vec<Effect>;

/// The two ways to take the effects from an outbox in the public API of earlier releases.
pub(super) const RELEASED_WAYS: [TakeEffects; 2] = [drain, deliver];

fn drain(out: &mut Outbox) -> Vec<Effect> {
    out.drain().collect()
}

fn deliver(out: &mut Outbox) -> Vec<Effect> {
    let mut shell = Recorder(Vec::new());
    out.deliver(&mut shell);
    shell.0
}

struct Recorder(Vec<Effect>);

impl Shell for Recorder {
    fn wake(&mut self, ticket: Ticket, wake: Wake) {
        self.0.push(Effect::Wake(ticket, wake));
    }

    fn submit(&mut self, command: Command, asker: Option<Requester>) {
        let reply_to =
            if let Some(Requester::Request(ticket)) = asker { Some(ticket) } else { None };
        self.0.push(Effect::Command { reply_to, command });
    }

    fn run(&mut self, pool: Option<Pool>, task: Task) {
        self.0.push(Effect::Task { pool: pool.unwrap_or(Pool::Background), task });
    }

    fn schedule(&mut self, due: Timer, at_ms: Option<u64>) {
        self.0.push(Effect::Schedule { due, at_ms });
    }

    fn ask(&mut self, ask: Box<Ask>) {
        self.0.push(Effect::Ask(ask));
    }
}

#[test]
fn a_follower_fetches_through_the_released_types() {
    let empty = || FetchResponse { session_id: 5, ..FetchResponse::default() };
    for take_effects in RELEASED_WAYS {
        let (mut broker, mut out) = (follower(), Outbox::new());
        let first = take(&mut broker, internal::PeerConnection::Records);
        let response = internal::PeerResponse::Fetch(empty());
        broker.node.handle_peer_response(first.id, Ok(response), broker.now, &mut out);
        let Some(Effect::Ask(second)) = take_effects(&mut out).pop() else { panic!("no fetch") };
        assert_eq!((second.broker, second.connection), (LEADER, PeerConnection::Records));

        broker.node.answered(&second, Ok(PeerResponse::Fetch(empty())), broker.now, &mut out);
        take_effects(&mut out).into_iter().for_each(|effect| out.push(effect));
        out.deliver_to(&mut broker);
        let third = take(&mut broker, internal::PeerConnection::Records);
        assert_eq!(third.id.number, second.number + 1);
        assert_eq!(third.response_bytes_max, first.response_bytes_max);
    }
}

#[test]
fn a_newer_command_and_its_reply_pass_through_the_released_types() {
    let entity = EntityData {
        entity_type: "user".into(),
        entity_name: Some("u".into()),
        ..Default::default()
    };
    let op = OpData { key: "producer_byte_rate".into(), value: 1_000.0, ..Default::default() };
    let entry = EntryData { entity: vec![entity], ops: vec![op], ..Default::default() };
    let request = AlterClientQuotasRequest { entries: vec![entry], ..Default::default() };
    for take_effects in RELEASED_WAYS {
        let (mut broker, mut out, mut writer) = (Broker::start(), Outbox::new(), Writer::new());
        encode_request(&mut writer, &request, 1, 1, None).unwrap();
        let (client, frame) = (broker.connect(), writer.into_bytes().unwrap());
        broker.worker.handle_frame(&broker.node, client, frame, broker.now, &mut out).unwrap();
        let Some(Effect::Command { reply_to, command }) = take_effects(&mut out).pop() else {
            panic!("no command")
        };

        let reply = broker.command(command);
        broker.node.decided(Requester::Request(reply_to.unwrap()), Ok(reply), &mut out);
        let Some(Effect::Wake(ticket, wake)) = take_effects(&mut out).pop() else {
            panic!("no wake")
        };
        broker.worker.resume(&broker.node, ticket, wake, broker.now, &mut out);
        let response = broker.response_on::<AlterClientQuotasRequest>(client, 1).unwrap();
        assert_eq!(response.entries[0].error_code, 0);
    }
}
