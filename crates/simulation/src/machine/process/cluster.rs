//! A process's communication with other machines: its controller's quorum, and the brokers that it follows.

use super::{Controller, Line, Process, Step};
use crate::agenda::{MS, Micros};
use crate::machine::ScheduledTask;
use crate::machine::clock::Clock;
use crate::machine::member::{Member, MemberContext, MemberStart};
use crate::machine::observed::{AnsweredFetch, Observed};
use crate::machine::peers::Completed;
use crate::network::{MachineId, PipeId};
use headwater_controller::ControllerOptions;
use headwater_controller::core::raft_id_of;
use headwater_controller::first_start::{FirstVoters, Profile};
use headwater_metadata::config::{BrokerConfig, Layers, VoterAddress};
use headwater_metadata::image::{Endpoint, SecurityProtocol};
use headwater_metadata::version;
use headwater_node::{ConnectionKey, PeerConnection, PeerRequest, PeerResponse, Wake, start};
use headwater_types::Uuid;

impl Process {
    /// Opens the controller of a machine whose quorum has other voters. The broker joins their cluster later.
    pub(super) fn join(
        machine: MachineId,
        mut options: ControllerOptions,
        endpoints: Vec<Endpoint>,
        context: &mut MemberContext<'_>,
    ) -> Result<Member, String> {
        // Choose the initial `headwater.version` at random. A cluster that starts at `version::FIRST` upgrades this
        // feature when it records its quorum members, and waits for the automatic raise.
        let level = context.random.pick(&[version::FIRST, version::SUPPORTED.max_level]).copied();
        let own = options.initialize.features.iter_mut().find(|(name, _)| name == version::FEATURE);
        if let Some(((_, own), level)) = own.zip(level) {
            *own = level;
        }
        let node = context.node;
        let server = node.server();
        let mut registration =
            start::registration(node, endpoints, Uuid::from_random(context.random.bytes()));
        registration.fenced = true;
        let settings = BrokerConfig::resolve(Layers::at_start(server));
        let peer = |(id, address): (_, &VoterAddress)| {
            Some((raft_id_of(id), MachineId::of_host(&address.host)?))
        };
        let servers = &server.bootstrap_controllers;
        let first = match server.other_voters().next() {
            Some(_) => FirstVoters::Nodes(server.voters.keys().copied().collect()),
            None => FirstVoters::At(servers.iter().map(ToString::to_string).collect()),
        };
        let endpoint = Endpoint {
            name: "CONTROLLER".into(),
            host: machine.host().into(),
            port: 9093,
            security_protocol: SecurityProtocol::Plaintext,
        };
        let start = MemberStart {
            options,
            machine,
            voters: server.other_voters().filter_map(peer).collect(),
            bootstrap: servers.iter().filter_map(|it| MachineId::of_host(&it.host)).collect(),
            first,
            profile: Profile { endpoint: Some(endpoint), ..Profile::default() },
            registration,
            heartbeat_interval: settings.broker_heartbeat_interval_ms.saturating_mul(MS),
            session: settings.broker_session_timeout_ms.saturating_mul(MS),
        };
        Member::open(start, context)
    }

    /// Whether the broker has joined its cluster. The real broker starts its timers only after that.
    pub fn serves(&self) -> bool {
        match &self.controller {
            Controller::Alone(_) => true,
            Controller::Member(member) => member.serves(),
        }
    }

    /// Whether the controller knows that it is a voter.
    pub fn is_voter(&self) -> bool {
        match &self.controller {
            Controller::Alone(_) => true,
            Controller::Member(member) => member.is_voter(),
        }
    }

    /// The controller, if its quorum has other voters.
    pub(in crate::machine) fn member(&mut self) -> Option<&mut Member> {
        match &mut self.controller {
            Controller::Alone(_) => None,
            Controller::Member(member) => Some(member),
        }
    }

    /// Delays this broker's AlterPartition commands until `until`.
    pub fn delay_alter_partition(&mut self, until: Micros) {
        if let Controller::Member(member) = &mut self.controller {
            member.delay_alter_partition(until);
        }
    }

    /// Calls `act` on the controller if it has peers. Then carries out the resulting effects, and passes command
    /// results to their parked requests.
    pub(super) fn with_member(
        &mut self,
        clock: &Clock,
        now: Micros,
        step: &mut Step,
        act: impl FnOnce(&mut Member, &mut MemberContext<'_>),
    ) {
        let Controller::Member(member) = &mut self.controller else { return };
        let (node, told, random, out) =
            (&*self.node, clock.steady(&self.node, now), &mut self.random, &mut self.out);
        act(member, &mut MemberContext { node, now, local_now: told, random, out, step });
        self.metadata_lag.update(member);
        let answers = member.take_results();
        // Carry out the effects of the new metadata image before sending the responses that depend on it.
        self.deliver(clock, now, step);
        for (ticket, outcome) in answers {
            self.post_wake(ticket, Wake::Command(Box::new(outcome)), step);
        }
    }

    /// Starts a controlled shutdown. Returns false for a single node, which needs none.
    pub fn begin_controlled_shutdown(
        &mut self,
        clock: &Clock,
        now: Micros,
        step: &mut Step,
    ) -> bool {
        if matches!(self.controller, Controller::Alone(_)) {
            return false;
        }
        self.with_member(clock, now, step, Member::begin_controlled_shutdown);
        self.end_step(clock, now, step);
        true
    }

    /// Records the pipe of a connection attempt that has started.
    pub fn connecting(&mut self, line: Line, pipe: PipeId, now: Micros) {
        match (line, &mut self.controller) {
            (Line::Broker(key), _) => self.peers.connecting(key, pipe),
            (Line::Controller(peer), Controller::Member(member)) => {
                member.links().connecting(peer, pipe, now);
            }
            (Line::Controller(_), Controller::Alone(_)) => {}
        }
    }

    /// Whether a delay on this connection to another broker can delay the requests that this broker serves. False for
    /// the `Reports` connection: if a message on it is lost, the follower's next fetch carries the same information.
    /// No request waits for `Clocks`.
    pub(crate) fn waits_on(&self, pipe: PipeId) -> bool {
        self.peers.key_of(pipe).is_some_and(|(_, purpose)| {
            !matches!(purpose, PeerConnection::Reports | PeerConnection::Clocks)
        })
    }

    /// Handles an established connection to another machine.
    pub fn connected(
        &mut self,
        pipe: PipeId,
        to: MachineId,
        clock: &Clock,
        now: Micros,
        step: &mut Step,
    ) {
        if let Some(key) = self.peers.key_of(pipe) {
            self.peers.connected(key, to, clock.now(now).monotonic_ms);
            self.poll_peer(key, clock, now, step);
        } else {
            self.with_member(clock, now, step, |member, context| {
                member.links().connected(pipe);
                member.process_pending(context);
            });
        }
        self.end_step(clock, now, step);
    }

    /// Advances the request on a connection to another broker, and passes any response to the node.
    pub(super) fn poll_peer(
        &mut self,
        key: ConnectionKey,
        clock: &Clock,
        now: Micros,
        step: &mut Step,
    ) {
        let now_ms = clock.now(now).monotonic_ms;
        let (broker, _) = key;
        loop {
            let address = self.node.address_of(broker);
            let address = address.and_then(|(host, _)| MachineId::of_host(&host));
            let Some(completed) = self.peers.poll(key, address, now_ms, step) else { break };
            let mut stale = Vec::new();
            if let (sent, Ok(PeerResponse::Fetch(response))) = &completed
                && let PeerRequest::Fetch(request) = &sent.body
            {
                let sent_at = self.requested_at.get(&key).copied().unwrap_or(0);
                for fetch in AnsweredFetch::all(broker, request, response, sent_at) {
                    step.observed.push(Observed::Fetch(fetch));
                    stale.extend(fetch.end_if_stale(&self.node).map(|end| (fetch, end)));
                }
            }
            self.handle_response(completed, clock, now);
            stale.retain(|(fetch, end)| fetch.end_if_stale(&self.node) > Some(*end));
            step.observed.extend(stale.into_iter().map(|(fetch, _)| Observed::StaleAppend(fetch)));
        }
        if let Some(at) = self.peers.deadline_ms(key).map(|at_ms| clock.when(at_ms).max(now))
            && self.peer_timers.get(&key).is_none_or(|asked| *asked > at)
        {
            self.peer_timers.insert(key, at);
            step.tasks.push((at - now, ScheduledTask::Peer(key)));
        }
    }

    fn handle_response(&mut self, (request, response): Completed, clock: &Clock, now: Micros) {
        self.node.handle_peer_response(
            request.id,
            response,
            clock.steady(&self.node, now),
            &mut self.out,
        );
    }

    /// Handles a connection that the peer has closed or refused.
    pub fn ended(&mut self, pipe: PipeId, clock: &Clock, now: Micros, step: &mut Step) {
        if self.accepted.contains_key(&pipe) {
            self.closed(pipe);
            return self.deliver(clock, now, step);
        }
        if let Some(key) = self.peers.key_of(pipe) {
            if let Some(completed) = self.peers.closed(key) {
                self.handle_response(completed, clock, now);
            }
            self.poll_peer(key, clock, now, step);
        } else {
            self.with_member(clock, now, step, |member, context| {
                if let Some(broken) = member.links().closed(pipe, now) {
                    member.handle_disconnect(broken, now);
                }
                member.process_pending(context);
            });
        }
        self.end_step(clock, now, step);
    }
}
