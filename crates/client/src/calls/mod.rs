//! Sends a client's request to the right broker and returns the response. This code is shared by all shells (the I/O
//! layers).
//!
//! The cores (state machines without I/O) decide what to request, and the shells provide connections and time. This
//! module sits between them: it chooses a broker and a version, fetches missing metadata, and updates the cached
//! metadata from responses. It awaits only [`Brokers`] and [`Link`], and uses no runtime, socket or clock directly, so
//! it runs both on tokio and in the simulation.

pub(crate) mod erased;
pub(crate) mod in_flight;
mod routing;
mod run;

pub(crate) use in_flight::BoxFuture;
pub use in_flight::InFlightCalls;
pub use routing::{
    call, connection, connection_to, find_coordinators, mark_suspect, mark_suspect_after, refresh,
};
pub use run::run;
#[cfg(feature = "net")]
pub(crate) use run::run_erased;

use crate::core::{
    Address, Broker, BrokerVersions, CallError, ClientConfig, Cluster, Repeats, SendError,
};
use headwater_protocol::Request;
use headwater_types::BrokerId;
use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

/// The target of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Peer {
    // The variant order matters: `Broker` sorts first, so a request that may go to any broker prefers a connected
    // broker to a bootstrap server.
    /// A broker from a Metadata response.
    Broker(BrokerId),
    /// A bootstrap address, by its index in the configuration.
    Bootstrap(usize),
}

/// The connections to a cluster's brokers, a clock, and the cached metadata. Clones share the same state.
pub trait Brokers: Clone + Send + Sync + 'static {
    /// An open connection.
    type Link: Link;

    /// The client's configuration.
    fn config(&self) -> &ClientConfig;

    /// The seed for random choices.
    fn seed(&self) -> u64;

    /// The current cached metadata.
    fn cluster(&self) -> Arc<Cluster>;

    /// Updates the cached metadata. If `change` returns `None`, nothing changes.
    fn update_cluster(&self, change: impl FnOnce(&Cluster) -> Option<Cluster>);

    /// Calls `act` with the count of responses that left the cached metadata unchanged. The client uses that count to
    /// decide when to ask a different broker. The default implementation keeps no count.
    fn with_repeats<T>(&self, act: impl FnOnce(&mut Repeats) -> T) -> T {
        act(&mut Repeats::default())
    }

    /// Drops the connections to brokers that have left the cluster.
    fn forget_gone_brokers(&self);

    /// Discards the cached metadata and all connections, so that the client starts again from the bootstrap addresses
    /// (KIP-1102).
    fn rebootstrap(&self);

    /// Any connection that is already open.
    fn connected(&self) -> Option<Self::Link>;

    /// Returns the connection to `peer`, and opens one if there is none to this address. Concurrent callers share one
    /// connection. After a failure the next attempt backs off.
    fn open(
        &self,
        peer: Peer,
        address: &Address,
    ) -> impl Future<Output = Result<Self::Link, CallError>> + Send;

    /// The time since the client was created, in ms.
    fn now_ms(&self) -> u64;

    /// Waits until `now_ms` reaches `ms`.
    fn sleep_until(&self, ms: u64) -> impl Future<Output = ()> + Send;
}

/// An open connection to a broker whose API versions are known.
pub trait Link: Clone + Send + Sync + 'static {
    /// The future response to an in-flight request.
    type Pending<R: Request>: Future<Output = Result<R::Response, CallError>> + Send;

    /// The broker at the other end.
    fn broker(&self) -> &Broker;

    /// The API versions that the broker supports.
    fn versions(&self) -> &Arc<BrokerVersions>;

    /// Queues a request. Waits for queue space, but not for the response. Requests are sent in the order in which these
    /// calls complete.
    fn send<R: Request + Sync>(
        &self,
        request: &R,
        version: i16,
        timeout: Duration,
    ) -> impl Future<Output = Result<Self::Pending<R>, CallError>> + Send;

    /// Queues a request to which the broker sends no response.
    fn send_unanswered<R: Request + Sync>(
        &self,
        request: &R,
        version: i16,
    ) -> impl Future<Output = Result<(), CallError>> + Send;

    /// Delays later requests by the broker's throttle time (KIP-219).
    fn throttled(&self, throttle: Duration);

    /// The highest version of a request that both the client and the broker support.
    ///
    /// # Errors
    /// If the client and the broker have no version in common.
    fn version<R: Request>(&self) -> Result<i16, CallError> {
        self.versions().best::<R>().map_err(|cause| CallError::Send {
            broker: self.broker().clone(),
            api: R::KEY,
            cause: SendError::Unsupported(cause),
        })
    }

    /// Sends a request and waits for its response.
    fn call<R: Request + Sync>(
        &self,
        request: &R,
        version: i16,
        timeout: Duration,
    ) -> impl Future<Output = Result<R::Response, CallError>> + Send {
        async move { self.send(request, version, timeout).await?.await }
    }
}
