//! Group commit: makes the appends of several logs durable together.

use super::replay::{SEPARATE_SYNCS_MAX, sync_file_system};
use super::unsynced::{Extent, JournalPlan};
use super::{
    DeferredSyncs, Entry, JOURNALED_ALONE_BYTES_MAX, JOURNALED_ALONE_SETS_MIN, Journal, LogEvent,
    SyncMode, key_of, sync_dirs,
};
use crate::disk::{DiskError, DiskFile, DiskTask, NO_TOKEN};
use crate::log::SyncPlan;
use bytes::Bytes;
use headwater_types::EndOffset;
use std::borrow::Borrow;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::Ordering;

/// A segment is synced in the background each time that journaled appends grow it by this many bytes.
const WRITE_BACK_BYTES: u64 = 2 << 20;

/// Selects the files in which a group commit makes appends durable.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum SyncStrategy {
    /// In the journal or the logs' own files, whichever takes fewer syncs.
    Cheapest,
    /// Syncs the logs' own files, bypassing the journal.
    OwnFiles,
    /// Syncs the logs' own files. If there are many, it syncs the whole file system at once.
    FileSystem,
}

/// A group commit, to be run on any thread.
#[derive(Clone, Debug)]
pub struct Commit {
    journal: Arc<Journal>,
    plans: Vec<SyncPlan>,
    strategy: SyncStrategy,
}

/// A background sync task. It either syncs the log files whose writes the inactive journal file holds, so that the
/// journal file can be reused, or it syncs one busy log's files.
#[derive(Clone, Debug)]
pub struct Reclaim {
    journal: Arc<Journal>,
    scope: ReclaimScope,
}

/// The files that a [`Reclaim`] syncs.
#[derive(Clone, Debug)]
enum ReclaimScope {
    All,
    /// Only the next few files, when the syncs are spread over time. See [`pacing`](super::pacing).
    Step,
    BusyLog(Vec<Arc<dyn DiskFile>>),
}

impl Reclaim {
    pub(super) fn all(journal: &Arc<Journal>) -> Self {
        Self { journal: Arc::clone(journal), scope: ReclaimScope::All }
    }

    pub(super) fn step(journal: &Arc<Journal>) -> Self {
        Self { journal: Arc::clone(journal), scope: ReclaimScope::Step }
    }

    /// Runs the syncs on the calling thread.
    ///
    /// # Errors
    /// A sync failed. The journal then rejects all further writes.
    pub(crate) fn run(&self) -> Result<(), DiskError> {
        let files = match &self.scope {
            ReclaimScope::All => return self.journal.reclaim(),
            ReclaimScope::Step => return self.journal.reclaim_step(),
            ReclaimScope::BusyLog(files) => files,
        };
        let synced = self.journal.sync(files.clone(), &[]);
        self.journal.is_writing_back.store(false, Ordering::Relaxed);
        synced
    }
}

impl Commit {
    /// Creates a commit that uses the journal or the logs' own files, whichever takes fewer syncs.
    pub(crate) fn cheapest(journal: &Arc<Journal>, plans: Vec<SyncPlan>) -> Self {
        Self { journal: Arc::clone(journal), plans, strategy: SyncStrategy::Cheapest }
    }

    /// Creates a commit that makes one log's appends durable by syncing the log's own files instead of copying the
    /// appends to the journal.
    pub(crate) fn in_own_files(journal: &Arc<Journal>, plan: SyncPlan) -> Self {
        Self { journal: Arc::clone(journal), plans: vec![plan], strategy: SyncStrategy::OwnFiles }
    }

    /// Creates a commit that syncs the logs' own files, so that the logs no longer depend on the journal.
    pub(crate) fn closing(journal: &Arc<Journal>, plans: Vec<SyncPlan>) -> Self {
        Self { journal: Arc::clone(journal), plans, strategy: SyncStrategy::FileSystem }
    }

    pub(crate) fn log_dir(&self) -> &Path {
        &self.journal.log_dir
    }

    /// Runs the commit on the calling thread.
    ///
    /// # Errors
    /// Something could not be made durable. All sync plans of the commit then count as failed.
    pub(crate) fn run(&self) -> Result<(), DiskError> {
        self.journal.check_not_failed()?;
        self.run_once().inspect_err(|error| self.journal.fail(error))
    }

    fn run_once(&self) -> Result<(), DiskError> {
        let (journaled, own) = self.split_plans();
        // `sync_own_files` also records each log's durable end in the journal. It need not sync the journal if
        // `write_journal` is about to do so.
        let is_last = journaled.is_empty();
        self.sync_own_files(&own, if is_last { sync_mode_for(&own) } else { SyncMode::Later })?;
        match self.write_journal(&journaled) {
            // The disk is too full for the journal, so sync the logs' own files, whose space is already allocated.
            Err(error) if error.is_retriable_full() => {
                self.sync_own_files(&journaled, sync_mode_for(&self.plans))
            }
            other => other,
        }
    }

    /// Splits the sync plans into those that are written to the journal and those that fsync the log's own files.
    fn split_plans(&self) -> (Vec<&SyncPlan>, Vec<&SyncPlan>) {
        let of_proof = usize::from(sync_mode_for(&self.plans) == SyncMode::Now);
        let syncs = of_proof + self.plans.iter().map(SyncPlan::syncs_count).sum::<usize>();
        let file_bytes = usize::try_from(self.journal.file_bytes).unwrap_or(usize::MAX);
        let alone_max = JOURNALED_ALONE_BYTES_MAX.min(file_bytes / JOURNALED_ALONE_SETS_MIN);
        let mut room = file_bytes / 2;
        self.plans.iter().partition(|plan| {
            let Some(bytes) = plan.journaled_bytes() else { return false };
            let is_cheaper = syncs > 1 || (1..=alone_max).contains(&bytes);
            let journal = self.strategy == SyncStrategy::Cheapest && is_cheaper && bytes <= room;
            if journal {
                room -= bytes;
            }
            journal
        })
    }

    /// Syncs the logs' own files, including files whose earlier writes are durable only in the journal.
    fn sync_own_files(&self, plans: &[&SyncPlan], note: SyncMode) -> Result<(), DiskError> {
        if plans.is_empty() {
            return Ok(());
        }
        let mut files: Vec<Arc<dyn DiskFile>> = Vec::new();
        let mut dirs: Vec<PathBuf> = Vec::new();
        let mut pending = Vec::new();
        for plan in plans {
            files.extend(plan.files.iter().cloned());
            dirs.extend(plan.dirs.iter().cloned());
            if let Some(of) = &plan.journal_plan {
                let within = self.journal.pending_syncs_in(&of.dir);
                files.extend(within.files.iter().cloned());
                pending.push(within);
            }
        }
        files.sort_by(|a, b| a.path().cmp(b.path()));
        files.dedup_by(|a, b| Arc::ptr_eq(a, b));
        dirs.sort();
        dirs.dedup();
        let disk = &*self.journal.disk;
        let is_many = files.len() + dirs.len() > SEPARATE_SYNCS_MAX;
        let at_once = self.strategy == SyncStrategy::FileSystem && is_many;
        let latest = self.journal.state.lock().additions;
        if at_once && sync_file_system(disk, &self.journal.log_dir)? {
            self.journal.mark_all_synced(latest);
        } else {
            disk.run(&DiskTask::Sync { files, folders: dirs.clone() })?;
            let mut names: Vec<PathBuf> =
                pending.iter().flat_map(|within| within.dirs.iter().cloned()).collect();
            names.sort();
            names.dedup();
            names.retain(|name| !dirs.contains(name));
            sync_dirs(disk, &names)?;
        }
        for within in &pending {
            self.journal.mark_synced(within);
        }
        self.write_durable_ends(plans, note)
    }

    /// Records the logs' durable ends in the journal. If a crash loses these frames, recovery reads more of each log.
    fn write_durable_ends(&self, plans: &[&SyncPlan], sync: SyncMode) -> Result<(), DiskError> {
        let mut writer = self.journal.writer.lock();
        let mut entries = Vec::new();
        for plan in plans {
            let Some(of) = plan.journal_plan.as_deref() else { continue };
            if !self.is_current(of, plan.truncations) {
                continue;
            }
            let recovery_point = if plan.moves_recovery_point { plan.end } else { EndOffset(0) };
            let event = LogEvent::Durable { end: plan.end, recovery_point };
            let entry = Entry { identity: &of.identity, event, data: &[] };
            entries.push((entry, DeferredSyncs::default()));
        }
        if entries.is_empty() {
            return Ok(());
        }
        let written = self.journal.write(&mut writer, &entries, sync);
        drop(writer);
        match written {
            Err(error) if error.is_retriable_full() => Ok(()),
            Err(error) => Err(error),
            Ok(began) => {
                self.journal.after_write(began);
                Ok(())
            }
        }
    }

    fn write_journal(&self, plans: &[&SyncPlan]) -> Result<(), DiskError> {
        if plans.is_empty() {
            return Ok(());
        }
        let mut writer = self.journal.writer.lock();
        let mut entries = Vec::with_capacity(plans.len());
        for plan in plans {
            let of = plan.journal_plan.as_deref();
            let Some((of, extents)) = of.and_then(|of| Some((of, of.extents.as_ref()?))) else {
                // This log kept no data to write to the journal. Fail the commit, because skipping the log would report
                // its appends as durable.
                let cause = io::Error::other("a log has kept nothing for the journal");
                return Err(DiskError::new("commit", &self.journal.log_dir, cause));
            };
            // Skip a log that was truncated meanwhile, because the removed data must not follow its `Truncated` frame.
            if !self.is_current(of, plan.truncations) {
                continue;
            }
            let mut deferred = DeferredSyncs { files: &plan.files, dirs: &plan.dirs };
            for extent in extents {
                entries.push((entry_of(of, extent), deferred));
                deferred = DeferredSyncs::default();
            }
            if extents.is_empty() {
                // No records were appended; only directory entries and small files changed. Journal just the durable
                // end, and defer the fsyncs of those files and directories until this journal file is reused.
                let event = LogEvent::Durable { end: plan.end, recovery_point: EndOffset(0) };
                entries.push((
                    Entry { identity: &of.identity, event, data: &[] as &[Bytes] },
                    deferred,
                ));
            }
        }
        let written = self.journal.write(&mut writer, &entries, SyncMode::Now);
        drop(writer);
        self.journal.after_write(written?);
        self.write_back(&entries);
        Ok(())
    }

    /// Starts a background sync of a log whose segment has grown by [`WRITE_BACK_BYTES`]. Otherwise producers would
    /// wait for all those bytes at the log's next checkpoint. Only one such task runs at a time, so that commits find a
    /// free thread.
    fn write_back(&self, entries: &[(Entry<'_>, DeferredSyncs<'_>)]) {
        let is_busy = |entry: &Entry<'_>| {
            let bytes: usize = entry.data.iter().map(Bytes::len).sum();
            matches!(entry.event, LogEvent::Appended { position, .. }
                if position % WRITE_BACK_BYTES + bytes as u64 >= WRITE_BACK_BYTES)
        };
        let is_writing_back = &self.journal.is_writing_back;
        if let Some((_, deferred)) = entries.iter().find(|(entry, _)| is_busy(entry))
            && !is_writing_back.swap(true, Ordering::Relaxed)
        {
            let task = Reclaim {
                scope: ReclaimScope::BusyLog(deferred.files.to_vec()),
                ..Reclaim::all(&self.journal)
            };
            if self.journal.disk.submit(NO_TOKEN, DiskTask::Reclaim(task)).is_err() {
                is_writing_back.store(false, Ordering::Relaxed);
            }
        }
    }

    /// Whether a log has been neither truncated nor removed since its sync began.
    fn is_current(&self, of: &JournalPlan, truncations: u64) -> bool {
        let key = key_of(&of.identity);
        of.truncations.load(Ordering::SeqCst) == truncations
            && !self.journal.state.lock().removed.contains(&key)
    }
}

/// After logs are synced in their own files, a `Durable` frame records each new durable end in the journal. Returns
/// `Now` if any log needs that frame synced before the commit completes, and `Later` otherwise.
fn sync_mode_for(plans: &[impl Borrow<SyncPlan>]) -> SyncMode {
    let mut logs = plans.iter().filter_map(|plan| plan.borrow().journal_plan.as_deref());
    if logs.any(|log| log.must_journal_end) { SyncMode::Now } else { SyncMode::Later }
}

fn entry_of<'a>(of: &'a JournalPlan, extent: &'a Extent) -> Entry<'a> {
    Entry {
        identity: &of.identity,
        event: LogEvent::Appended { base: extent.base, position: extent.position, end: extent.end },
        data: &extent.pieces,
    }
}
