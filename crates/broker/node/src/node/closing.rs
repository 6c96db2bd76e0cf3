//! Clean shutdown: syncs and closes every log.

use super::{Node, View, partitions_in};
use crate::partition::{CloseStep, Partition};
use crate::storage::log_dir::BrokerLogDir;
use headwater_log::{CleanShutdown, DiskError, LogDirError, LogIdentity, PartitionCheckpoint};
use std::sync::Arc;

/// The maximum number of partitions that share one disk sync during a clean shutdown. Each keeps a few files open until
/// that sync ends.
const CLOSE_BATCH_MAX: usize = 2_000;
/// During a clean shutdown, at least this many partitions share one disk sync, even if file handles are scarce.
const CLOSE_BATCH_MIN: usize = 8;

const _: () = assert!(0 < CLOSE_BATCH_MIN && CLOSE_BATCH_MIN < CLOSE_BATCH_MAX);

impl Node {
    /// Syncs and closes every log, and writes the clean shutdown markers. A log directory gets none if it has failed or
    /// holds an offline partition.
    ///
    /// # Errors
    /// Returns the error of the first log directory that fails to close cleanly. A failure does not stop the others
    /// from being closed.
    pub fn close(&self) -> Result<(), LogDirError> {
        self.clock.save(self.log_dirs());
        self.close_log_dirs(|_| Some(CleanShutdown { broker_epoch: self.broker_epoch() }))
    }

    /// [`Node::close`] for a broker whose start was rejected. Only a log directory that had a clean shutdown marker at
    /// startup gets one again, because unopened logs have not been recovered.
    ///
    /// # Errors
    /// The same as for `close`.
    pub fn close_refused(&self) -> Result<(), LogDirError> {
        self.close_log_dirs(|log_dir| log_dir.storage().clean_shutdown())
    }

    fn close_log_dirs(
        &self,
        proof_for: impl Fn(&BrokerLogDir) -> Option<CleanShutdown>,
    ) -> Result<(), LogDirError> {
        let view = self.view();
        let mut outcome = Ok(());
        for log_dir in self.log_dirs() {
            outcome = outcome.and(close_log_dir(&view, log_dir, proof_for(log_dir)));
        }
        outcome
    }
}

/// Closes the logs in a log directory, and writes the clean shutdown marker if `clean_shutdown` is set.
fn close_log_dir(
    view: &View,
    log_dir: &Arc<BrokerLogDir>,
    clean_shutdown: Option<CleanShutdown>,
) -> Result<(), LogDirError> {
    let checkpoint_guard = log_dir.storage().lock_checkpoints();
    let mut logs = Vec::new();
    let mut outcome = Ok(());
    if !log_dir.has_failed() {
        let partitions: Vec<_> = partitions_in(view, log_dir).collect();
        for step in [CloseStep::Indexes, CloseStep::Rest] {
            let mut left = partitions.as_slice();
            while !left.is_empty() {
                let (closed, count) = close_together(log_dir, left, step, &mut logs);
                outcome = outcome.and(closed);
                left = left.get(count..).unwrap_or_default();
            }
        }
    }
    // Check for a log directory failure again, because a sync may have failed while the logs were being closed.
    if let Some(failure) = log_dir.failure() {
        return Err(failure.clone().into());
    }
    if let Err(error) = outcome {
        checkpoint_guard.write(&logs)?;
        return Err(error.into());
    }
    match clean_shutdown {
        Some(CleanShutdown { broker_epoch }) => checkpoint_guard.close_clean(&logs, broker_epoch),
        // If the log directory has no logs, write no checkpoints, so that it still looks new at the next startup. See
        // `start::check_log_dirs`.
        None if logs.is_empty() => Ok(()),
        None => checkpoint_guard.write(&logs),
    }
}

/// Cleanly closes a prefix of `partitions` with one shared disk sync, and adds their checkpoints to `logs`. One failure
/// does not stop the others. Returns the prefix's length: as many partitions as the file handles allow, and at least
/// one.
fn close_together(
    log_dir: &BrokerLogDir,
    partitions: &[&Arc<Partition>],
    step: CloseStep,
    logs: &mut Vec<(LogIdentity, PartitionCheckpoint)>,
) -> (Result<(), DiskError>, usize) {
    let mut outcome = Ok(());
    let mut begun = Vec::new();
    let mut count = 0;
    for partition in partitions.iter().take(CLOSE_BATCH_MAX) {
        if begun.len() >= CLOSE_BATCH_MIN && log_dir.disk().handles_are_scarce() {
            break;
        }
        match partition.begin_close(step) {
            Ok(closing) => begun.extend(closing.map(|closing| (partition, closing))),
            // `is_full` may mean that file handles have run out. The partitions in `begun` release their handles after
            // the fsync, so leave this partition for the next call.
            Err(error) if error.is_full() && !begun.is_empty() => break,
            // Ignore the error, because the later pass with `CloseStep::Rest` retries this log, and frees file handles
            // as it goes.
            Err(error) if step == CloseStep::Indexes && error.is_retriable_full() => {}
            Err(error) => outcome = outcome.and(Err(error)),
        }
        count += 1;
    }
    if begun.is_empty() {
        return (outcome, count);
    }
    let plans = begun.iter().filter_map(|(_, closing)| closing.plan.as_ref());
    let synced = log_dir.disk().run(&log_dir.storage().closing_task(plans));
    for (partition, closing) in begun {
        match partition.end_close(closing, synced.clone()) {
            Ok(closed) => logs.extend(closed),
            Err(error) => outcome = outcome.and(Err(error)),
        }
    }
    (outcome, count)
}
