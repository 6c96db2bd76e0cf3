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
    /// For fetches that bring records. The leader may hold them until there are some.
    Records,
    /// For fetches that only say how far this broker holds the leader's records. They are answered at once.
    Reports,
    /// For questions to coordinators of transactions. These may wait for markers.
    Verifications,
    /// For the markers that end transactions.
    Markers,
    /// For the transactional ids that a warning names.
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

/// The answer to a [`PeerRequest`] of the same name.
#[derive(Debug)]
#[expect(missing_docs, reason = "each variant is the API of its name")]
pub enum PeerResponse {
    Fetch(FetchResponse),
    AddPartitionsToTxn(AddPartitionsToTxnResponse),
    WriteTxnMarkers(WriteTxnMarkersResponse),
    ListTransactions(ListTransactionsResponse),
}

/// A request for another broker. [`Node::answered`] takes its answer. If another request is
/// under way over the same connection, this one takes its place: the answer to the other one is not wanted any more.
#[derive(Debug)]
pub struct Ask {
    /// The other broker.
    pub broker: BrokerId,
    /// Over which connection.
    pub connection: PeerConnection,
    /// Names the request when the answer comes.
    pub number: u64,
    /// How long the answer may take, in ms.
    pub timeout_ms: u64,
    /// Bytes of the largest answer to take.
    pub answer_bytes_max: usize,
    /// The shell sends it in the newest version that both brokers know.
    pub request: PeerRequest,
}

impl Node {
    /// Another broker has answered an [`Ask`], or cannot be reached for the reason given. May write to disk, and therefore
    /// block for a while.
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
                // The warning comes without the id.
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
