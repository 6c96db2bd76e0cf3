//! The simulated clients, of which there are two kinds. A [`RawClient`] has one connection to each machine that it
//! needs and builds raw requests, so it can send requests that no well-behaved client would. [`cores`] runs the state
//! machines of the producer and consumer crates, with as many connections as the real clients open.

mod administrator;
mod bank;
pub mod cores;
pub(crate) mod jobs;
mod member;
mod operator;
mod producer;
mod producer_id;
mod raw;
mod reader;
mod records;
mod tables;
mod workload;

pub use administrator::{AdminPlan, Administrator};
pub(crate) use bank::{Auditor, Ledger, OneShotProducer, Teller};
pub use member::{Member, MemberPlan, Protocol, SESSION_MS};
pub(crate) use operator::Operator;
pub use producer::{Producer, ProducerPlan};
pub(crate) use producer_id::ProducerIdClient;
pub use raw::RawClient;
pub use reader::{Reader, ReaderPlan};
pub use records::RECORD_KEYS;
pub(crate) use tables::{TableWriter, UNCLEAN_TABLE};
pub use workload::{Role, Workload};

use crate::agenda::{MS, Micros, SECOND};
use crate::network::{MachineId, PipeId};
use crate::oracle::Oracle;
use bytes::Bytes;
use headwater_client::ConnectionError;

/// The connect timeout.
const CONNECT_TIME_MAX: Micros = 10 * SECOND;

/// How long a client waits before it connects again.
const BACKOFF: Micros = 50 * MS;

/// A network action that a client requests.
#[derive(Debug)]
pub enum NetworkAction {
    /// Connects to a broker. The connection's id is passed to `Client::connecting` at once.
    Connect(MachineId),
    /// Sends bytes on a connection.
    Send(PipeId, Bytes),
    /// Closes a connection.
    Close(PipeId),
}

/// The simulation's interface to a client. The client receives connection events and the time, and returns network
/// actions.
pub trait Client {
    /// A short name.
    fn name(&self) -> String;

    /// The client's role.
    fn role(&self) -> Role;

    /// Describes the unfinished work, or returns `None` when all is done.
    fn missing(&self) -> Option<String>;

    /// Stops starting new work, and finishes the work in progress.
    fn wind_down(&mut self);

    /// The time of the client's next timer.
    fn wakes_at(&self) -> Option<Micros>;

    /// Handles the timers that are due.
    fn wake(&mut self, now: Micros, oracle: &mut Oracle) -> Vec<NetworkAction>;

    /// Assigns `pipe` to the oldest requested connection that has no id yet.
    fn connecting(&mut self, pipe: PipeId, now: Micros);

    /// The machine has accepted the connection.
    fn connected(&mut self, pipe: PipeId, now: Micros, oracle: &mut Oracle) -> Vec<NetworkAction>;

    /// Handles received bytes.
    fn receive(
        &mut self,
        pipe: PipeId,
        bytes: &[u8],
        now: Micros,
        oracle: &mut Oracle,
    ) -> Vec<NetworkAction>;

    /// Handles a connection that was closed or could not be established.
    fn closed(&mut self, pipe: PipeId, now: Micros, oracle: &mut Oracle) -> Vec<NetworkAction>;
}

/// Concatenates a connection's pending output.
fn bytes_of(output: Vec<Bytes>) -> Option<Bytes> {
    (!output.is_empty()).then(|| output.concat().into())
}

/// Checks why a connection ended. A broker or network fault may end it, but a malformed response must not. `machine` is
/// the peer, if the client knows it.
fn check_disconnect(
    error: &ConnectionError,
    machine: Option<MachineId>,
    name: impl Fn() -> String,
    oracle: &mut Oracle,
) {
    match error {
        ConnectionError::ClosedByPeer | ConnectionError::Closed => {}
        ConnectionError::TimedOut { waited_ms, .. } => {
            let waited = waited_ms.saturating_mul(MS);
            if oracle.is_calm_for(waited)
                || machine.is_some_and(|id| oracle.is_settled_for(id, waited))
            {
                let what = format!("{}: {error}", name());
                oracle.violated("every request is answered while nothing is wrong", what);
            }
        }
        _ => oracle.violated("answers are well-formed", format!("{}: {error}", name())),
    }
}
