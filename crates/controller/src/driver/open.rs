//! Opens the metadata directory at startup, and rejects it if voting with its contents would be unsafe.

use super::{ControllerOptions, Membership, OpenError};
use crate::core::{CoreError, Restored};
use crate::first_start::Report;
use crate::storage::{Opened, Storage, salvage};
use std::sync::Arc;

pub(super) fn open_storage(
    options: &ControllerOptions,
    membership: &Membership,
    now_ms: i64,
) -> Result<(Storage, Restored), OpenError> {
    if let Some(lost) = salvage(&*options.disk, &options.log_folder)? {
        return Err(CoreError::Inconsistent(lost.to_string()).into());
    }
    let Opened { storage, restored, damaged_snapshots } =
        Storage::open(Arc::clone(&options.disk), &options.log_folder, now_ms)?;
    for snapshot in damaged_snapshots {
        tracing::warn!(snapshot, "a metadata snapshot cannot be read, an older one is used");
    }
    let set = membership.report.as_ref().and_then(Report::quorum);
    if membership.voters == [membership.raft_id]
        && set.is_some_and(|set| set.recovered_term > restored.snapshot.term)
    {
        let text = "`headwater quorum recover` was interrupted; run it again";
        return Err(CoreError::Inconsistent(text.to_owned()).into());
    }
    Ok((storage, restored))
}
