//! The reasons why a controller does not start, or cannot go on.

use crate::core::CoreError;
use crate::first_start::{RecordError, list};
use crate::storage::StorageError;
use headwater_types::BrokerId;
use std::collections::BTreeSet;
use std::path::PathBuf;

/// A controller did not start.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    /// The metadata directory cannot be used.
    #[error(transparent)]
    Storage(#[from] StorageError),
    /// The metadata directory's record of its voters cannot be read.
    #[error(transparent)]
    Record(#[from] RecordError),
    /// The metadata directory belongs to a larger quorum, but the node was started as the only voter.
    #[error(
        "the metadata directory {} belongs to a quorum with nodes {}, and this node was started without \
         them: set controller.quorum.voters or controller.quorum.bootstrap.servers again", path.display(), list(others)
    )]
    OtherVoters {
        /// The metadata directory.
        path: PathBuf,
        /// The other voters.
        others: BTreeSet<BrokerId>,
    },
    /// The disk is full, so this node cannot persist its election as leader.
    #[error("{0}")]
    Full(String),
    /// The state on disk cannot be used.
    #[error(transparent)]
    Core(#[from] CoreError),
}

/// Why a running controller cannot go on.
#[derive(Debug, thiserror::Error)]
pub enum DriveError {
    /// A write failed.
    #[error(transparent)]
    Storage(#[from] StorageError),
    /// A committed entry cannot be applied.
    #[error(transparent)]
    Core(#[from] CoreError),
}
