//! Requests that this broker sends to other brokers.

use crate::node::Node;
use crate::outbox::Outbox;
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
    /// For verification requests to transaction coordinators. These may wait for markers.
    Verifications,
    /// For the markers that end transactions.
    Markers,
    /// For looking up the transactional ids in warnings about blocked partitions.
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
    /// Matches the response to this request.
    pub number: u64,
    /// The timeout for the response, in ms.
    pub timeout_ms: u64,
    /// The maximum size of the response, in bytes.
    pub answer_bytes_max: usize,
    /// The shell sends it in the newest version that both brokers know.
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
        let Ask { broker, connection, number, .. } = *ask;
        match answer {
            Ok(PeerResponse::Fetch(response)) => {
                self.fetch_answered(broker, connection, number, Ok(response), now, out)
            }
            Ok(PeerResponse::AddPartitionsToTxn(response)) => {
                self.verifications.answered(broker, number, Some(response), now, out)
            }
            Ok(PeerResponse::WriteTxnMarkers(response)) => {
                self.markers.answered(self, (broker, number), Some(response), now, out)
            }
            Ok(PeerResponse::ListTransactions(response)) => {
                self.blocked.answered(&response, self.facts())
            }
            Err(problem) => match ask.request {
                // The warning is logged without the transactional id.
                PeerRequest::ListTransactions(_) => {}
                PeerRequest::Fetch(_) => {
                    self.fetch_answered(broker, connection, number, Err(problem), now, out)
                }
                PeerRequest::AddPartitionsToTxn(_) => {
                    self.verifications.answered(broker, number, None, now, out)
                }
                PeerRequest::WriteTxnMarkers(_) => {
                    self.markers.answered(self, (broker, number), None, now, out)
                }
            },
        }
    }
}
