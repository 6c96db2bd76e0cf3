//! The stable public types for requests to other brokers.

use crate::node::Node;
use crate::outbox::Outbox;
use crate::peers::{self, OutboundRequest, RequestId};
use headwater_protocol::messages::add_partitions_to_txn::{
    AddPartitionsToTxnRequest, AddPartitionsToTxnResponse,
};
use headwater_protocol::messages::fetch::{FetchRequest, FetchResponse};
use headwater_protocol::messages::list_transactions::{
    ListTransactionsRequest, ListTransactionsResponse,
};
use headwater_protocol::messages::write_txn_markers::{
    WriteTxnMarkersRequest, WriteTxnMarkersResponse,
};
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
    /// For WriteTxnMarkers requests.
    Markers,
    /// For looking up the transactional id of a producer whose open transaction blocks a partition, so that the warning
    /// can name it.
    TransactionalIds,
}

/// A request of one broker to another.
#[derive(Debug)]
#[expect(missing_docs, reason = "each variant is the API of its name")]
pub enum PeerRequest {
    Fetch(FetchRequest),
    AddPartitionsToTxn(AddPartitionsToTxnRequest),
    WriteTxnMarkers(WriteTxnMarkersRequest),
    ListTransactions(ListTransactionsRequest),
}

/// The response to the [`PeerRequest`] of the same name.
#[derive(Debug)]
#[expect(missing_docs, reason = "each variant is the API of its name")]
pub enum PeerResponse {
    Fetch(FetchResponse),
    AddPartitionsToTxn(AddPartitionsToTxnResponse),
    WriteTxnMarkers(WriteTxnMarkersResponse),
    ListTransactions(ListTransactionsResponse),
}

/// A request for another broker. Pass its response to [`Node::answered`]. It replaces any request in flight on the same
/// connection, whose response is no longer needed.
#[derive(Debug)]
pub struct Ask {
    /// The other broker.
    pub broker: BrokerId,
    /// The connection to use.
    pub connection: PeerConnection,
    /// The request's number, which is used to match its response.
    pub number: u64,
    /// The timeout for the response, in ms.
    pub timeout_ms: u64,
    /// The maximum size of the response, in bytes.
    pub answer_bytes_max: usize,
    /// The request, which the shell sends in the newest version that both brokers support.
    pub request: PeerRequest,
}

impl Node {
    /// Handles the response to an [`Ask`], or the reason why the other broker is unreachable. May write to disk, and
    /// therefore block for a while.
    pub fn answered(
        &self,
        ask: &Ask,
        answer: Result<PeerResponse, String>,
        now: Now,
        out: &mut Outbox,
    ) {
        let response = answer.map(|response| match response {
            PeerResponse::Fetch(it) => peers::PeerResponse::Fetch(it),
            PeerResponse::AddPartitionsToTxn(it) => peers::PeerResponse::AddPartitionsToTxn(it),
            PeerResponse::WriteTxnMarkers(it) => peers::PeerResponse::WriteTxnMarkers(it),
            PeerResponse::ListTransactions(it) => peers::PeerResponse::ListTransactions(it),
        });
        self.handle_peer_response(ask.id(), response, now, out);
    }
}

impl PeerConnection {
    /// Converts the internal connection type. `None` if this public enum has no variant for it.
    #[doc(hidden)]
    pub fn from_internal(connection: peers::PeerConnection) -> Option<Self> {
        match connection {
            peers::PeerConnection::Records => Some(Self::Records),
            peers::PeerConnection::Reports => Some(Self::Reports),
            peers::PeerConnection::Verifications => Some(Self::Verifications),
            peers::PeerConnection::Markers => Some(Self::Markers),
            peers::PeerConnection::TransactionalIds => Some(Self::TransactionalIds),
            _ => None,
        }
    }
}

impl Ask {
    /// Converts an internal request. Fails with the request's id if the released public types cannot express it.
    pub(super) fn from_internal(request: OutboundRequest) -> Result<Box<Self>, RequestId> {
        let OutboundRequest { id, timeout_ms, response_bytes_max, body } = request;
        let request = match body {
            peers::PeerRequest::Fetch(it) => PeerRequest::Fetch(it),
            peers::PeerRequest::AddPartitionsToTxn(it) => PeerRequest::AddPartitionsToTxn(it),
            peers::PeerRequest::WriteTxnMarkers(it) => PeerRequest::WriteTxnMarkers(it),
            peers::PeerRequest::ListTransactions(it) => PeerRequest::ListTransactions(it),
            _ => return Err(id),
        };
        Ok(Box::new(Self {
            broker: id.broker,
            connection: PeerConnection::from_internal(id.connection).ok_or(id)?,
            number: id.number,
            timeout_ms,
            answer_bytes_max: response_bytes_max,
            request,
        }))
    }

    pub(super) fn into_internal(self) -> OutboundRequest {
        OutboundRequest {
            id: self.id(),
            timeout_ms: self.timeout_ms,
            response_bytes_max: self.answer_bytes_max,
            body: match self.request {
                PeerRequest::Fetch(it) => peers::PeerRequest::Fetch(it),
                PeerRequest::AddPartitionsToTxn(it) => peers::PeerRequest::AddPartitionsToTxn(it),
                PeerRequest::WriteTxnMarkers(it) => peers::PeerRequest::WriteTxnMarkers(it),
                PeerRequest::ListTransactions(it) => peers::PeerRequest::ListTransactions(it),
            },
        }
    }

    fn id(&self) -> RequestId {
        let connection = match self.connection {
            PeerConnection::Records => peers::PeerConnection::Records,
            PeerConnection::Reports => peers::PeerConnection::Reports,
            PeerConnection::Verifications => peers::PeerConnection::Verifications,
            PeerConnection::Markers => peers::PeerConnection::Markers,
            PeerConnection::TransactionalIds => peers::PeerConnection::TransactionalIds,
        };
        RequestId { broker: self.broker, connection, number: self.number }
    }
}
