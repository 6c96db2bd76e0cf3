//! The transaction coordinator's requests and responses, in a form that is independent of the Kafka API and version.

use crate::{Filter, Partitions, Producer, Protocol, State, Transaction};
use headwater_protocol::wire::Str;
use headwater_types::{ErrorCode, ProducerId};
use std::sync::Arc;

/// A request to the coordinator of one `__transaction_state` partition.
#[derive(Clone, Debug)]
pub enum Request {
    /// A producer's operation on a transactional id.
    Change(Str, Change),
    /// DescribeTransactions, for one id.
    Describe(Str),
    /// ListTransactions.
    List(Arc<Filter>),
    /// DeleteTransactionalIds, for one id.
    Delete(Str, Deletion),
}

/// The conditions for deleting a transactional id. An id with an open transaction is never deleted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Deletion {
    /// The id must have been unchanged for this long, in ms.
    pub idle_ms: i64,
    /// Whether to check the conditions only.
    pub validate_only: bool,
}

/// The result of a [`Deletion`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DeletionOutcome {
    /// The id's state before the request.
    pub state: State,
    /// How long the id had been unchanged, in ms.
    pub idle_ms: i64,
    /// Whether the id meets the conditions. It is then deleted, unless the request only checks them.
    pub is_deletable: bool,
}

/// A change to a transactional id's state, requested by the producer or by a partition leader on the producer's behalf.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Change {
    /// InitProducerId: the sender takes over the transactional id, and fences the previous producer.
    Init {
        /// The producer's transaction timeout, in ms.
        timeout_ms: i32,
        /// The sender's current producer id and epoch, if it only wants to bump the epoch (KIP-360).
        expected: Option<Producer>,
    },
    /// Adds partitions to the transaction. Adding the first ones begins it.
    Add {
        /// The producer id and epoch of the request's sender.
        producer: Producer,
        /// The partitions to add.
        partitions: Partitions,
        /// The transaction protocol that the sender uses.
        protocol: Protocol,
    },
    /// A leader asks whether partitions belong to the open transaction.
    Verify {
        /// The producer that wants to write.
        producer: Producer,
        /// The partitions.
        partitions: Partitions,
    },
    /// An EndTxn request, which commits or aborts the transaction.
    End {
        /// The producer id and epoch in the request.
        producer: Producer,
        /// Whether to commit rather than abort.
        commit: bool,
        /// The transaction protocol that the sender uses.
        protocol: Protocol,
    },
}

/// The response to a [`Request`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Response {
    /// The request's transactional id; empty for ListTransactions.
    pub id: Str,
    /// The result. Its error code is the one for the newest version of the API.
    pub outcome: Result<Answer, ErrorCode>,
}

/// The result of a successful request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Answer {
    /// The change succeeded. The sender continues with this producer id and epoch.
    Changed(Producer),
    /// The state of the requested transactional id.
    Described(Box<Transaction>),
    /// The transactional ids that pass the ListTransactions filter, each with its producer id and state.
    Listed(Vec<(Str, ProducerId, State)>),
    /// Whether the requested transactional id is idle enough for its deletion.
    Deleted(DeletionOutcome),
}

impl Request {
    /// The error response for a request that had no effect.
    pub fn refuse(&self, error: ErrorCode) -> Response {
        let id = match self {
            Self::Change(id, _) | Self::Describe(id) | Self::Delete(id, _) => id.clone(),
            Self::List(_) => Str::new(),
        };
        Response { id, outcome: Err(error) }
    }
}

impl Response {
    /// The outcome of a [`Change`].
    ///
    /// # Errors
    /// The change was rejected, or the request was not a change.
    pub fn producer(&self) -> Result<Producer, ErrorCode> {
        match &self.outcome {
            Ok(Answer::Changed(producer)) => Ok(*producer),
            Ok(Answer::Described(_) | Answer::Listed(_) | Answer::Deleted(_)) => {
                Err(ErrorCode::UnknownServerError)
            }
            Err(error) => Err(*error),
        }
    }
}
