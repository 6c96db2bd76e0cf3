//! Truncates logs in a crash-safe order. Logs in one log directory can be truncated together, and then share each
//! step's fsyncs:
//!
//! 1. The journal records the truncations, so that a replay does not restore the records.
//! 2. The segments after each truncation point are removed. This comes first, so that a crash leaves no log with a gap.
//! 3. The segment that holds the truncation point is shortened.
//! 4. The leader epochs and producer snapshots are updated.
//! 5. If the logs have other replicas, the journal records the offset up to which each log is durable.

use super::Log;
use super::truncate::TruncationPoint;
use crate::disk::{DiskError, DiskFile, DiskTask};
use crate::error::{ChangeError, OpenError};
use crate::journal::{Commit, LogEvent, SEPARATE_SYNCS_MAX, sync_file_system};
use headwater_types::EndOffset;
use std::path::PathBuf;
use std::sync::Arc;

/// A log and its truncation point; `None` if only epochs without records are dropped.
type LogTruncation<'a> = (&'a mut Log, Option<TruncationPoint>);

impl Log {
    /// [`Log::truncate_to`] for many logs at once, as after a failover.
    ///
    /// # Errors
    /// The first error of any log. The other logs are still truncated.
    pub fn truncate_all<'a>(
        logs: impl IntoIterator<Item = (&'a mut Log, EndOffset)>,
        now_ms: i64,
    ) -> Result<(), ChangeError> {
        let (mut members, mut outcome) = (Vec::new(), Ok(()));
        for (log, end) in logs {
            match log.plan_truncation(end, now_ms) {
                // Nothing to write: the epochs are unchanged, or the log has no files yet and its first append writes
                // them.
                Ok(None) if !log.epochs_dirty || log.active.is_none() => {}
                Ok(cut) => members.push((log, cut)),
                Err(error) => outcome = outcome.and(Err(error)),
            }
        }
        members.sort_by(|(one, _), (other, _)| one.dir.cmp(&other.dir));
        for together in members.chunk_by_mut(|(one, _), (other, _)| share_journal(one, other)) {
            match journal_truncations(together) {
                // Nothing has changed, so the caller may try again.
                Err(error) if error.is_retriable_full() => {
                    outcome = outcome.and(Err(ChangeError::Offline(error)));
                }
                recorded => {
                    if let Err(error) = recorded.and_then(|()| truncate_together(together, now_ms))
                    {
                        together.iter_mut().for_each(|(log, _)| drop(log.fail(error.clone())));
                    }
                }
            }
        }
        let failure = members.iter().find_map(|(log, _)| log.failure.clone());
        outcome.and(failure.map_or(Ok(()), |failure| Err(ChangeError::Offline(failure))))
    }
}

fn share_journal(one: &Log, other: &Log) -> bool {
    matches!((&one.journal, &other.journal), (Some(one), Some(other)) if Arc::ptr_eq(one, other))
}

fn journal_truncations(members: &[LogTruncation<'_>]) -> Result<(), DiskError> {
    let events = members.iter().filter_map(|(log, cut)| {
        let TruncationPoint { segment, size, end } = (*cut)?;
        Some((&log.identity, LogEvent::Truncated { base: segment, position: size, end }))
    });
    let events: Vec<_> = events.collect();
    match members.first().and_then(|(log, _)| log.journal.as_ref()) {
        Some(journal) if !events.is_empty() => journal.truncate(&events),
        _ => Ok(()),
    }
}

/// Truncates logs that share a journal. A returned error applies to all of them. An error of a single log takes only
/// that log offline.
fn truncate_together(members: &mut [LogTruncation<'_>], now_ms: i64) -> Result<(), DiskError> {
    let Some((first, _)) = members.first() else { return Ok(()) };
    let (disk, journal) = (Arc::clone(&first.disk), first.journal.clone());
    let place = first.dir.parent().unwrap_or(&first.dir).to_owned();
    let sync = |files: Vec<Arc<dyn DiskFile>>, dirs: Vec<PathBuf>| {
        let count = files.len() + dirs.len();
        if count == 0 || count > SEPARATE_SYNCS_MAX && sync_file_system(&*disk, &place)? {
            return Ok(());
        }
        disk.run(&DiskTask::Sync { files, folders: dirs })
    };
    sync(Vec::new(), for_each_truncation(members, |log, cut| Ok(log.drop_segments_after(cut))))?;
    sync(for_each_truncation(members, |log, cut| log.truncate_file(cut)), Vec::new())?;
    for_each_truncation(members, |log, cut| log.finish_truncation(cut, now_ms));
    let mut syncing = Vec::new();
    for (log, _) in members.iter_mut().filter(|(log, _)| log.failure.is_none()) {
        match log.write_epochs() {
            Err(error) if !error.is_retriable_full() => drop(log.fail(error)),
            // Sync even if the disk was too full for the epoch checkpoint. The recovery point then does not advance, so
            // recovery rebuilds the epochs from the batches.
            _ => syncing.extend(log.begin_last_sync().map(|plan| (log, plan))),
        }
    }
    let mut plans = syncing.iter().map(|(_, plan)| plan.clone());
    let synced = match &journal {
        Some(journal) => disk.run(&DiskTask::Commit(Commit::closing(journal, plans.collect()))),
        None => plans.try_for_each(|plan| plan.run(&*disk)),
    };
    for (log, plan) in syncing {
        // The result can be ignored, because the log records any error in its `failure` field.
        let _ = log.complete_sync(plan, synced.clone());
    }
    Ok(())
}

/// Runs one truncation step on each log that has not failed, and collects the results.
fn for_each_truncation<T>(
    members: &mut [LogTruncation<'_>],
    step: impl Fn(&mut Log, TruncationPoint) -> Result<T, OpenError>,
) -> Vec<T> {
    let sound = members.iter_mut().filter(|(log, _)| log.failure.is_none());
    sound
        .filter_map(|(log, cut)| {
            step(log, (*cut)?).map_err(|error| log.handle_change_error(error)).ok()
        })
        .collect()
}
