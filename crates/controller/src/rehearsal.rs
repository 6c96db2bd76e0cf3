//! A dry run of startup: opens a member's metadata directory without contacting the other members.

use crate::core::{Committed, QuorumStatus};
use crate::driver::{ControllerOptions, Driver, DriverEnvironment, OpenError};
use crate::first_start::{FirstStart, FirstVoters, MetadataDir, MetadataDirError, Profile, Stage};
use crate::storage::SnapshotJob;
use headwater_metadata::command::{CommandError, CommandReply};
use headwater_metadata::image::{Image, Vote};
use headwater_types::Uuid;
use std::sync::Arc;

/// The last cluster state stored in a quorum member's metadata directory.
#[derive(Debug)]
#[non_exhaustive]
pub struct LastKnown {
    /// The committed metadata.
    pub image: Arc<Image>,
    /// The voters and observers.
    pub quorum: QuorumStatus,
    /// Whether the node is a voter with this metadata directory.
    pub is_voter: bool,
}

/// Opens the metadata directory as startup would. This modifies the directory, so `options` should point at a copy.
/// Returns `None` if the node has not joined a quorum.
///
/// # Errors
/// Startup would reject the metadata directory.
pub fn dry_run(mut options: ControllerOptions) -> Result<Option<LastKnown>, DryRunError> {
    let new =
        (Uuid::from_random(NoopEnvironment.random_id()), options.initialize.cluster_id.clone());
    let (_, record) =
        MetadataDir::open(Arc::clone(&options.disk), &options.log_folder, options.node, new)?;
    let Stage::Committed(set) = record.stage.clone() else { return Ok(None) };
    options.initialize.cluster_id = set.cluster_id.clone();
    let start = FirstStart::with_profile(
        options.node,
        FirstVoters::None,
        record,
        Profile { vote: Vote::OnRequest, ..Profile::default() },
    );
    let driver = Driver::open_member(options, start.membership(&set), 0, &mut NoopEnvironment)?;
    let quorum = driver.quorum();
    let is_voter = quorum.voters.iter().any(|voter| voter.raft_id == driver.raft_id());
    Ok(Some(LastKnown { image: Arc::clone(driver.image()), quorum, is_voter }))
}

/// The reason why startup would reject a metadata directory.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum DryRunError {
    /// The metadata directory's record of its quorum cannot be used.
    #[error(transparent)]
    Folder(#[from] MetadataDirError),
    /// The metadata log cannot be used.
    #[error(transparent)]
    Open(#[from] OpenError),
}

/// An environment that ignores all of the driver's effects.
struct NoopEnvironment;

impl DriverEnvironment for NoopEnvironment {
    type Ticket = ();

    fn now_ms(&mut self) -> i64 {
        0
    }

    fn random_id(&mut self) -> [u8; 16] {
        [1; 16]
    }

    fn committed(&mut self, _: &Committed) {}

    fn respond(&mut self, (): (), _: Result<CommandReply, CommandError>) {}

    fn stalled(&mut self, _: Option<&str>) {}

    fn write_snapshot(&mut self, _: SnapshotJob) {}
}
