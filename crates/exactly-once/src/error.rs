//! The reasons why the loop ends, and the failures that it gets over.

use headwater_consumer::ConsumerError;
use headwater_producer::{Disposition, ErrorCode, ProduceError};

/// An error of the program's closure.
pub type ProcessError = Box<dyn std::error::Error + Send + Sync>;

/// Why the loop has ended. The consumer stands at the first record that is not committed.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ExactlyOnceError {
    /// The consumer's settings would break the guarantee.
    #[error(
        "exactly once needs enable.auto.commit=false and isolation.level=read_committed; ConsumerConfig::for_transactions sets both"
    )]
    Settings,
    /// The consumer cannot read.
    #[error("{0}")]
    Consume(#[from] ConsumerError),
    /// The producer has ended, or a transaction has failed for a reason that stays.
    #[error("{0}")]
    Produce(#[from] ProduceError),
    /// The closure has failed.
    #[error("{0}")]
    Process(ProcessError),
}

impl ExactlyOnceError {
    /// Tells a failure of the transaction from one of the closure's own.
    pub(crate) fn of_closure(error: ProcessError) -> Self {
        error.downcast().map_or_else(Self::Process, |error| Self::Produce(*error))
    }

    /// Whether the same records may get through in the next transaction.
    pub(crate) fn is_passing(&self) -> bool {
        match self {
            Self::Consume(ConsumerError::Rebalanced) | Self::Produce(ProduceError::Full { .. }) => {
                true
            }
            Self::Produce(ProduceError::Abortable { cause }) => {
                let is_refused_with_others = matches!(**cause, ProduceError::RefusedWithOthers(_));
                cause.disposition() != Disposition::Fatal && !is_refused_with_others
                    || cause.error_code().is_some_and(is_cured_by_abort)
            }
            _ => false,
        }
    }
}

/// Whether an error is about an epoch or a generation. The abort brings a new one, or shows that the producer is fenced.
fn is_cured_by_abort(code: ErrorCode) -> bool {
    matches!(
        code,
        ErrorCode::IllegalGeneration
            | ErrorCode::UnknownMemberId
            | ErrorCode::RebalanceInProgress
            | ErrorCode::StaleMemberEpoch
            | ErrorCode::OutOfOrderSequenceNumber
            | ErrorCode::UnknownProducerId
            | ErrorCode::InvalidProducerEpoch
            | ErrorCode::ProducerFenced
            | ErrorCode::InvalidTxnState
    )
}
