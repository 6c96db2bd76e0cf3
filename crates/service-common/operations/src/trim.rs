//! Deletes the records before an offset.

use crate::Error;
use crate::delete_records::{Plan, deletable_logs};
use crate::groups::TopicPartitions;
use headwater_client::AdminClient;
use headwater_client::admin::PartitionKey;

/// The reason why records cannot be deleted up to an offset.
#[derive(Debug)]
pub enum TrimError {
    /// The offset lies beyond this end of this partition.
    BeyondEnd(PartitionKey, i64),
    /// Any error of [`crate::delete_records::plan`].
    Plan(Error),
}

/// Plans to delete the records before `offset`. A log that starts at or after it stays as it is.
///
/// # Errors
/// The offset is beyond the end of a log, so it may be a typing error. Also the errors of
/// [`crate::delete_records::plan`].
pub async fn plan(
    admin: &AdminClient,
    topic: &TopicPartitions,
    offset: i64,
) -> Result<Plan, TrimError> {
    let mut logs = deletable_logs(admin, topic).await.map_err(TrimError::Plan)?;
    for (key, log) in &mut logs {
        if offset > log.end {
            return Err(TrimError::BeyondEnd(key.clone(), log.end));
        }
        log.end = offset;
    }
    Ok(Plan::deleting(logs))
}
