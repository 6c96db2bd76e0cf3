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
    /// The folder cannot be used.
    #[error(transparent)]
    Storage(#[from] StorageError),
    /// The folder's record of its voters cannot be read.
    #[error(transparent)]
    Record(#[from] RecordError),
    /// The folder belongs to a larger quorum, and the node was started as the only voter.
    #[error(
        "the metadata directory {} belongs to a quorum with nodes {}, and this node was started without \
         them: set controller.quorum.voters or controller.quorum.bootstrap.servers again", path.display(), list(others)
    )]
    OtherVoters {
        /// The folder.
        path: PathBuf,
        /// The other voters.
        others: BTreeSet<BrokerId>,
    },
    /// The disk is full: what says that this node leads cannot be written.
    #[error("{0}")]
    Full(String),
    /// What was found cannot be used.
    #[error(transparent)]
    Core(#[from] CoreError),
}

/// Why a running controller cannot go on.
#[derive(Debug, thiserror::Error)]
pub enum DriveError {
    /// Something could not be written.
    #[error(transparent)]
    Storage(#[from] StorageError),
    /// What was committed cannot be applied.
    #[error(transparent)]
    Core(#[from] CoreError),
}
