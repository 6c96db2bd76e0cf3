//! The context of a workload: the time, randomness, its connections and the oracle.

use super::raw::Sessions;
use crate::agenda::{MS, Micros};
use crate::network::MachineId;
use crate::oracle::{Oracle, Partition};
use crate::random::Random;
use headwater_client::ConnectionError;
use headwater_client::internal::core::{RawResponse, SendOptions};
use headwater_protocol::wire::Reader;
use headwater_protocol::{Message, Request};
use headwater_types::TopicId;

/// The client's request timeout, in ms. It is longer than any wait that a request asks of the broker.
const REQUEST_TIMEOUT_MS: u64 = 7_000;

/// A client's role, which determines when it must finish.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    /// The client changes the cluster's state, and finishes its work when it winds down.
    Changes,
    /// The client keeps reading new records, and never finishes.
    Follows,
    /// The client reads all partitions once, at the end of the simulation.
    ReadsAll,
}

/// The behaviour of a client. Each request carries a token that identifies its response.
pub trait Workload {
    /// A short name.
    fn name(&self) -> String;

    /// The workload's role.
    fn role(&self) -> Role;

    /// Called when a connection is established and its API versions are known.
    fn ready(&mut self, context: &mut WorkloadContext<'_>);

    /// Called when the response to the request with this `token` arrives.
    fn answered(&mut self, token: u64, response: RawResponse, context: &mut WorkloadContext<'_>);

    /// Called when a request will never get a response. The broker may still have executed it.
    fn failed(&mut self, token: u64, context: &mut WorkloadContext<'_>);

    /// Called at the requested wake-up time.
    fn wake(&mut self, context: &mut WorkloadContext<'_>);

    /// Stops starting new work.
    fn wind_down(&mut self);

    /// Whether the workload has nothing left to do.
    fn is_done(&self) -> bool {
        self.missing().is_none()
    }

    /// Describes the unfinished work, or returns `None` when all is done.
    fn missing(&self) -> Option<String>;
}

/// The context in which a workload runs.
pub struct WorkloadContext<'a> {
    now: Micros,
    /// The random number generator.
    pub random: &'a mut Random,
    /// The oracle, which observes and checks the whole run.
    pub oracle: &'a mut Oracle,
    sessions: &'a mut Sessions,
    /// The machine to which requests are currently sent.
    to: MachineId,
    wake_at: Option<Micros>,
}

impl<'a> WorkloadContext<'a> {
    pub(super) fn new(
        now: Micros,
        random: &'a mut Random,
        oracle: &'a mut Oracle,
        sessions: &'a mut Sessions,
    ) -> Self {
        let to = sessions.home();
        Self { now, random, oracle, sessions, to, wake_at: None }
    }

    /// Directs the following requests to a machine, and connects to it if necessary.
    pub fn route_to(&mut self, machine: MachineId) {
        self.to = machine;
        self.sessions.ensure_connection(machine, self.now);
    }

    /// Directs the following requests to the client's default machine.
    pub fn route_to_default(&mut self) {
        self.route_to(self.sessions.home());
    }

    /// Directs the following requests to a partition's leader, or to the default machine if there is no leader.
    pub fn route_to_leader(&mut self, partition: &Partition) {
        match self.oracle.leader(partition.id, partition.index) {
            Some(leader) => self.route_to(leader),
            None => self.route_to_default(),
        }
    }

    /// Like `route_to_leader`, for a topic that the oracle does not track. Returns `None` if the partition has no
    /// leader.
    pub(super) fn route_to_leader_of(&mut self, topic: &str, partition: i32) -> Option<()> {
        let id = self.oracle.image().and_then(|image| image.topic_id(topic));
        self.route_to(self.oracle.leader(id.unwrap_or(TopicId::ZERO), partition)?);
        Some(())
    }

    /// Closes the connection to a machine, which fails the requests in flight on it.
    pub(super) fn disconnect(&mut self, machine: MachineId) {
        if let Some(connection) = self.sessions.connection(machine) {
            connection.close(ConnectionError::Closed);
        }
    }

    pub(super) fn wake_at(&self) -> Option<Micros> {
        self.wake_at
    }

    /// The current time.
    pub fn now(&self) -> Micros {
        self.now
    }

    /// Requests a wake-up in at most `ms` milliseconds.
    pub fn wake_after_ms(&mut self, ms: u64) {
        let at = self.now.saturating_add(ms.saturating_mul(MS));
        self.wake_at = Some(self.wake_at.map_or(at, |known| known.min(at)));
    }

    /// The highest version of a request that can be sent; `None` without a connection.
    pub fn version<R: Request>(&mut self) -> Option<i16> {
        self.sessions.connection(self.to)?.version::<R>().ok()
    }

    /// Sends a request. Returns false if it cannot be sent now.
    pub fn send<R: Request>(&mut self, request: &R, version: i16, token: u64) -> bool {
        let Some(connection) = self.sessions.connection(self.to) else { return false };
        let options = SendOptions { version, timeout_ms: REQUEST_TIMEOUT_MS };
        match connection.send(self.now / MS, request, options, token) {
            Ok(()) => true,
            Err(error) => {
                if error_is_ours(&error) {
                    self.oracle.violated("the simulation is sound", error.to_string());
                }
                false
            }
        }
    }

    /// Sends a request that gets no response. Returns false if it cannot be sent now.
    pub fn send_unanswered<R: Request>(&mut self, request: &R, version: i16) -> bool {
        let connection = self.sessions.connection(self.to);
        connection.is_some_and(|one| one.send_unanswered(request, version).is_ok())
    }

    /// Decodes a response.
    pub fn read<M: Message>(&mut self, response: RawResponse) -> Option<M> {
        let mut reader = Reader::new(response.body);
        match M::decode(&mut reader, response.version) {
            Ok(message) => Some(message),
            Err(error) => {
                self.oracle.violated("answers are well-formed", format!("{}: {error}", M::NAME));
                None
            }
        }
    }
}

fn error_is_ours(error: &headwater_client::SendError) -> bool {
    use headwater_client::SendError;
    matches!(error, SendError::Encode { .. } | SendError::Unsupported(_))
}
