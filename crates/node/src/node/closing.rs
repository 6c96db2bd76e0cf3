//! The clean stop: syncs and closes every log.

use super::{Node, View, partitions_in};
use crate::folder::Folder;
use crate::partition::{CloseStep, Partition};
use headwater_log::{CleanStop, DiskError, FolderError, LogIdentity, PartitionCheckpoint};
use std::sync::Arc;

/// The maximum number of partitions that a clean stop closes with one sync. Each holds a few open files until then.
const CLOSED_AT_ONCE: usize = 2_000;
/// The number of partitions that share one sync even if file handles are scarce.
const CLOSED_AT_LEAST: usize = 8;

const _: () = assert!(0 < CLOSED_AT_LEAST && CLOSED_AT_LEAST < CLOSED_AT_ONCE);

impl Node {
    /// Syncs and closes every log, and writes the clean shutdown markers. A log directory gets none if it has failed or
    /// holds an offline partition.
    ///
    /// # Errors
    /// The first log directory that could not be closed cleanly. The others are still closed.
    pub fn close(&self) -> Result<(), FolderError> {
        self.close_folders(|_| Some(CleanStop { broker_epoch: self.broker_epoch() }))
    }

    /// [`Node::close`] for a broker whose start was rejected. A log directory gets its clean shutdown marker back only
    /// if it had one, because unopened logs are still as they were left.
    ///
    /// # Errors
    /// The same as for `close`.
    pub fn close_refused(&self) -> Result<(), FolderError> {
        self.close_folders(|folder| folder.log_folder().clean_stop())
    }

    fn close_folders(
        &self,
        proof_for: impl Fn(&Folder) -> Option<CleanStop>,
    ) -> Result<(), FolderError> {
        let view = self.view();
        let mut outcome = Ok(());
        for folder in self.folders() {
            outcome = outcome.and(close_folder(&view, folder, proof_for(folder)));
        }
        outcome
    }
}

/// Closes the logs in a log directory, and writes the clean shutdown marker if `proof` is set.
fn close_folder(
    view: &View,
    folder: &Arc<Folder>,
    proof: Option<CleanStop>,
) -> Result<(), FolderError> {
    let turn = folder.log_folder().take_checkpoint_turn();
    let mut logs = Vec::new();
    let mut outcome = Ok(());
    if !folder.has_failed() {
        let partitions: Vec<_> = partitions_in(view, folder).collect();
        for step in [CloseStep::Indexes, CloseStep::Rest] {
            let mut left = partitions.as_slice();
            while !left.is_empty() {
                let (closed, count) = close_together(folder, left, step, &mut logs);
                outcome = outcome.and(closed);
                left = left.get(count..).unwrap_or_default();
            }
        }
    }
    // This also catches a sync that failed just now.
    if let Some(failure) = folder.failure() {
        return Err(failure.clone().into());
    }
    if let Err(error) = outcome {
        turn.write(&logs)?;
        return Err(error.into());
    }
    match proof {
        Some(CleanStop { broker_epoch }) => turn.close_clean(&logs, broker_epoch),
        // A log directory that has no log yet must still look new: see `start::check_folders`.
        None if logs.is_empty() => Ok(()),
        None => turn.write(&logs),
    }
}

/// Cleanly closes the first partitions with one sync, and adds their checkpoints to `logs`. One failure does not stop
/// the others. Returns how many were handled: as many as the file handles allow, and at least one.
fn close_together(
    folder: &Folder,
    partitions: &[&Arc<Partition>],
    step: CloseStep,
    logs: &mut Vec<(LogIdentity, PartitionCheckpoint)>,
) -> (Result<(), DiskError>, usize) {
    let mut outcome = Ok(());
    let mut begun = Vec::new();
    let mut count = 0;
    for partition in partitions.iter().take(CLOSED_AT_ONCE) {
        if begun.len() >= CLOSED_AT_LEAST && folder.disk().handles_are_scarce() {
            break;
        }
        match partition.begin_close(step) {
            Ok(closing) => begun.extend(closing.map(|closing| (partition, closing))),
            // File handles may have run out. The other partitions free theirs after the sync, so retry in the next
            // group.
            Err(error) if error.is_full() && !begun.is_empty() => break,
            // The next step tries again, and frees handles as it goes.
            Err(error) if step == CloseStep::Indexes && error.lacks_only_room() => {}
            Err(error) => outcome = outcome.and(Err(error)),
        }
        count += 1;
    }
    if begun.is_empty() {
        return (outcome, count);
    }
    let plans = begun.iter().filter_map(|(_, closing)| closing.plan.as_ref());
    let synced = folder.disk().run(&folder.log_folder().closing_task(plans));
    for (partition, closing) in begun {
        match partition.end_close(closing, synced.clone()) {
            Ok(closed) => logs.extend(closed),
            Err(error) => outcome = outcome.and(Err(error)),
        }
    }
    (outcome, count)
}
