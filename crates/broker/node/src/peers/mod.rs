//! Requests that this broker sends to other brokers, for replication, transactions, share groups and consumer lag.
//!
//! A request leaves through [`Outbox::send`]. Its outcome returns through [`Node::handle_peer_response`], which passes
//! it to the subsystem that owns the connection.

mod in_flight;
mod messages;

pub(crate) use in_flight::InFlight;
pub use messages::{PeerRequest, PeerResponse};

use crate::node::Node;
use crate::outbox::Outbox;
use crate::shell::Timer;
use headwater_types::{BrokerId, Now};

/// One of the connections to another broker. Requests on different ones do not wait for each other.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum PeerConnection {
    /// For fetches of records. The leader may delay the response until it has some.
    Records,
    /// For fetches that only report this follower's position. The leader responds at once.
    Reports,
    /// For verification requests to transaction coordinators. A response may be delayed until transaction markers are
    /// written.
    Verifications,
    /// For WriteTxnMarkers requests, which commit or abort transactions.
    Markers,
    /// For looking up the transactional id of a producer whose open transaction blocks a partition, so that the warning
    /// can name it.
    TransactionalIds,
    /// For requests to share coordinators. There are several such connections, and the value is this connection's
    /// index.
    ShareState(u8),
    /// For asking partition leaders about a share group's offsets.
    ShareOffsets,
    /// For producing the dead letters of share groups.
    DeadLetters,
    /// For asking partition leaders for the offsets behind the consumer lag metrics.
    ConsumerLag,
    /// For the balancer's requests for sizes and traffic.
    Loads,
    /// For finding out whether a broker can be reached again.
    Probes,
    /// For asking leaders whether they have the records of a replica that was assigned away.
    Comparisons,
    /// For comparing the brokers' clocks.
    Clocks,
}

impl PeerConnection {
    /// Whether the connection serves share groups.
    pub fn is_for_share_groups(self) -> bool {
        matches!(self, Self::ShareState(_) | Self::ShareOffsets | Self::DeadLetters)
    }
}

/// Another broker, and one of the connections to it.
pub type ConnectionKey = (BrokerId, PeerConnection);

/// The id by which a response is matched to its request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct RequestId {
    /// The other broker.
    pub broker: BrokerId,
    /// The connection to use.
    pub connection: PeerConnection,
    /// The request's sequence number. It is positive, and increases with each request on the connection.
    pub number: u64,
}

impl RequestId {
    /// The request's broker and connection.
    pub fn key(self) -> ConnectionKey {
        (self.broker, self.connection)
    }
}

/// A request for the shell to send. It replaces any request in flight on the same connection, whose response is no
/// longer needed.
#[derive(Debug)]
pub struct OutboundRequest {
    /// The request's id, which the shell passes back with the response.
    pub id: RequestId,
    /// The timeout for the response, in ms.
    pub timeout_ms: u64,
    /// The maximum size of the response, in bytes.
    pub response_bytes_max: usize,
    /// The request. The shell sends it in the newest API version that both brokers support.
    pub body: PeerRequest,
}

impl Node {
    /// Handles another broker's response, or the reason why there is none. May write to disk, and so block for a while.
    pub fn handle_peer_response(
        &self,
        id: RequestId,
        response: Result<PeerResponse, String>,
        now: Now,
        out: &mut Outbox,
    ) {
        let claimed = self.handle_response_and_claim_commit(id, response, now, out);
        if let Some(log_dir) = claimed.and_then(|token| self.log_dir_with_token(token)) {
            log_dir.submit(out);
        }
    }

    /// Like `handle_peer_response`. If the next fetch waits for a commit that has not begun, this returns the token of
    /// its log directory. The caller must then run [`Node::next_commit`], which saves waking a disk thread.
    #[must_use]
    pub fn handle_response_and_claim_commit(
        &self,
        id: RequestId,
        response: Result<PeerResponse, String>,
        now: Now,
        out: &mut Outbox,
    ) -> Option<u64> {
        self.replication.reachability.record(id, response.is_ok(), now);
        match id.connection {
            PeerConnection::Probes => {}
            PeerConnection::Clocks => self.clock.handle_response(id, typed(response).ok(), now),
            PeerConnection::Comparisons => {
                self.replication.comparisons.handle_response(id, typed(response).ok());
            }
            PeerConnection::Records | PeerConnection::Reports => {
                let awaited = self.handle_fetch_response(id, typed(response), now, out);
                // Claim last. Another directory may hang, and nobody else could start a claimed commit.
                let others = self.log_dirs().iter().filter(|one| Some(one.token()) != awaited);
                others.for_each(|log_dir| log_dir.begin_sync(out));
                let log_dir = self.log_dir_with_token(awaited?)?;
                if log_dir.claim_sync(Timer::Replication(id.broker)) {
                    return awaited;
                }
                log_dir.begin_sync(out);
            }
            PeerConnection::Verifications => {
                self.transactions.verifications.handle_response(id, typed(response).ok(), now, out);
            }
            PeerConnection::Markers => {
                self.transactions.markers.handle_response(self, id, typed(response).ok(), now, out);
            }
            PeerConnection::TransactionalIds => {
                // Ignore a failed lookup. The warning about the blocked partition is then logged without the
                // transactional id.
                if let Ok(response) = typed(response) {
                    self.transactions.blocked.handle_response(&response, self.events());
                }
            }
            PeerConnection::Loads => {
                self.balancer.handle_response(self, id, typed(response).ok(), now, out);
            }
            PeerConnection::ShareState(_) => {
                self.shares.persister.handle_response(self, id, response.ok(), now, out);
                self.end_round(out);
            }
            PeerConnection::ShareOffsets
            | PeerConnection::DeadLetters
            | PeerConnection::ConsumerLag => {
                self.shares.peers.handle_response(self, id, response, now, out);
                self.end_round(out);
            }
        }
        None
    }
}

/// Converts a peer's response to the expected type `R`. Fails if the response belongs to another API.
fn typed<R: TryFrom<PeerResponse>>(response: Result<PeerResponse, String>) -> Result<R, String> {
    response?.try_into().map_err(|_| "the response belongs to another API".to_owned())
}
