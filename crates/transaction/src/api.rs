//! The requests to a coordinator, whichever API and version they came in.

use crate::{Filter, Partitions, Producer, Protocol, State, Transaction};
use headwater_protocol::wire::Str;
use headwater_types::{ErrorCode, ProducerId};
use std::sync::Arc;

/// A request to the coordinator of one partition.
#[derive(Clone, Debug)]
pub enum Request {
    /// A producer acts under a transactional id.
    Change(Str, Change),
    /// DescribeTransactions, for one id.
    Describe(Str),
    /// ListTransactions.
    List(Arc<Filter>),
}

/// An act of a producer, or of a partition's leader on its behalf.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Change {
    /// InitProducerId: the sender takes the id over, and fences the producer before it.
    Init {
        /// How long its transactions may stay open, in ms.
        timeout_ms: i32,
        /// The sender's present identity, if it only wants a new epoch (KIP-360).
        expected: Option<Producer>,
    },
    /// Partitions join the transaction. The first ones begin it.
    Add {
        /// The sender.
        producer: Producer,
        /// The partitions.
        partitions: Partitions,
        /// The sender's protocol.
        protocol: Protocol,
    },
    /// A leader asks whether partitions belong to the open transaction.
    Verify {
        /// The producer that wants to write.
        producer: Producer,
        /// The partitions.
        partitions: Partitions,
    },
    /// EndTxn.
    End {
        /// The sender.
        producer: Producer,
        /// Otherwise the transaction is aborted.
        commit: bool,
        /// The sender's protocol.
        protocol: Protocol,
    },
}

/// The answer to a [`Request`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Response {
    /// The transactional id of the request; empty for a list.
    pub id: Str,
    /// Errors are those of the newest versions of the APIs.
    pub outcome: Result<Answer, ErrorCode>,
}

/// The result of a request that was not refused.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Answer {
    /// A change is made. The sender goes on as this producer.
    Changed(Producer),
    /// The state of the id.
    Described(Box<Transaction>),
    /// The ids that pass the filter.
    Listed(Vec<(Str, ProducerId, State)>),
}

impl Request {
    /// The answer that nothing came of the request.
    pub fn refuse(&self, error: ErrorCode) -> Response {
        let id = match self {
            Self::Change(id, _) | Self::Describe(id) => id.clone(),
            Self::List(_) => Str::new(),
        };
        Response { id, outcome: Err(error) }
    }
}

impl Response {
    /// The outcome of a [`Change`].
    ///
    /// # Errors
    /// The change was refused, or the request was none.
    pub fn producer(&self) -> Result<Producer, ErrorCode> {
        match &self.outcome {
            Ok(Answer::Changed(producer)) => Ok(*producer),
            Ok(Answer::Described(_) | Answer::Listed(_)) => Err(ErrorCode::UnknownServerError),
            Err(error) => Err(*error),
        }
    }
}
