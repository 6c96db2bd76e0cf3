//! Finds the connector's last snapshot on its branch after other writers have expired it.
//!
//! Without it, a rollback and a few foreign commits look like these commits alone. Earlier versions of the table's
//! metadata still have the expired snapshots.

use crate::metadata::{Metadata, Snapshot};
use crate::offsets::{Offsets, Scope};
use crate::table::Table;
use headwater_connector::Error;

/// So many earlier metadata files are read at most. Iceberg keeps as many by default.
const FILES_MAX: usize = 100;

fn is_ours(snapshot: &Snapshot, scope: &Scope) -> bool {
    snapshot.summary.contains_key(&scope.key)
}

/// The sequence number of the branch's oldest known snapshot, if the connector's last one may be an expired ancestor of it.
fn gap(table: &Metadata, scope: &Scope) -> Option<i64> {
    if table.ancestors(&scope.branch).any(|it| is_ours(it, scope)) {
        return None;
    }
    let first = Offsets::first_sequence(table, scope)?;
    Some(table.ancestors(&scope.branch).last()?.sequence_number).filter(|it| *it > first)
}

/// Follows the branch's ancestry into an earlier version. Returns false if the two do not meet.
fn follow(table: &mut Metadata, earlier: &Metadata, scope: &Scope) -> bool {
    let Some(oldest) = table.ancestors(&scope.branch).last() else { return false };
    let (id, parent) = (oldest.snapshot_id, oldest.parent_snapshot_id);
    let is_unrelated = |it: &&Snapshot| it.snapshot_id != id && Some(it.snapshot_id) != parent;
    let chain = Vec::from_iter(earlier.ancestors(&scope.branch).skip_while(is_unrelated));
    let found = chain.iter().find(|it| is_ours(it, scope)).or(chain.last()).copied();
    if let Some(found) = found.filter(|it| it.snapshot_id != id) {
        table.expired = Some(found.clone());
    }
    found.is_some()
}

impl Table {
    /// Sets [`Metadata::expired`]. `previous` is the version that the task had before, whose search is not repeated.
    pub async fn trace_history(&mut self, previous: Option<&Metadata>) -> Result<(), Error> {
        let log = self.metadata.metadata_log.take().unwrap_or_default();
        let (table, scope) = (&mut self.metadata, &self.scope);
        let (mut files, mut read_up_to) = (log.into_iter().rev().take(FILES_MAX), i64::MAX);
        while let Some(oldest) = gap(table, scope) {
            if let Some(previous) = previous
                && follow(table, previous, scope)
                && (gap(table, scope).is_none() || gap(previous, scope).is_some())
            {
                return Ok(());
            }
            // A version from before the oldest snapshot lacks its parent, so all earlier ones do.
            let Some(entry) = files.next().filter(|_| read_up_to >= oldest) else { break };
            let bytes = match self.store.find(&entry.metadata_file).await {
                Ok(Some(bytes)) => bytes,
                Ok(None) => continue,
                Err(error) if error.is_transient() => return Err(error),
                // A catalog that keeps one file to itself, or compresses it, does so with all.
                Err(_) => break,
            };
            let Ok(earlier) = serde_json::from_slice::<Metadata>(&bytes) else { break };
            follow(table, &earlier, scope);
            read_up_to = earlier.last_sequence_number;
        }
        if gap(table, scope).is_some() {
            tracing::warn!(
                table = &*self.name,
                "the branch's history has no snapshot of the connector, so a rollback may go unnoticed"
            );
        }
        Ok(())
    }
}
