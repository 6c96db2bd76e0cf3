//! Group commit: makes the appends of several logs durable together.

use super::replay::{SYNCS_FEW, sync_file_system};
use super::unsynced::{Extent, Journalable};
use super::{
    Entry, Fact, JOURNALED_ALONE_BYTES_MAX, JOURNALED_ALONE_SETS_MIN, Journal, Sync, Vouch, key_of,
    sync_folders,
};
use crate::disk::{DiskError, DiskFile, DiskTask, NO_TOKEN};
use crate::log::SyncPlan;
use bytes::Bytes;
use headwater_types::EndOffset;
use std::borrow::Borrow;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::Ordering;

/// Journaled bytes of one segment after which it is synced in the background.
const WRITE_BACK_BYTES: u64 = 2 << 20;

/// Where a commit makes data durable.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Choice {
    /// In the journal or the logs' own files, whichever takes fewer syncs.
    Cheapest,
    /// In the logs' own files.
    OwnFiles,
    /// In the logs' own files, with one file system sync if there are many.
    FileSystem,
}

/// A group commit, to be run on any thread.
#[derive(Clone, Debug)]
pub struct Commit {
    journal: Arc<Journal>,
    plans: Vec<SyncPlan>,
    choice: Choice,
}

/// A background sync of the files that the inactive journal file covers, or of one busy log's files.
#[derive(Clone, Debug)]
pub struct Reclaim {
    journal: Arc<Journal>,
    part: Part,
}

/// The files that a [`Reclaim`] syncs.
#[derive(Clone, Debug)]
enum Part {
    All,
    /// The files that are due, see [`pacing`](super::pacing).
    Step,
    BusyLog(Vec<Arc<dyn DiskFile>>),
}

impl Reclaim {
    pub(super) fn of(journal: &Arc<Journal>) -> Self {
        Self { journal: Arc::clone(journal), part: Part::All }
    }

    pub(super) fn step(journal: &Arc<Journal>) -> Self {
        Self { journal: Arc::clone(journal), part: Part::Step }
    }

    /// Runs the syncs on the calling thread.
    ///
    /// # Errors
    /// A sync failed. The journal then rejects all further writes.
    pub(crate) fn run(&self) -> Result<(), DiskError> {
        let files = match &self.part {
            Part::All => return self.journal.reclaim(),
            Part::Step => return self.journal.reclaim_step(),
            Part::BusyLog(files) => files,
        };
        let synced = self.journal.sync(files.clone(), &[]);
        self.journal.is_writing_back.store(false, Ordering::Relaxed);
        synced
    }
}

impl Commit {
    /// Makes plans durable where it takes the fewest syncs.
    pub(crate) fn cheapest(journal: &Arc<Journal>, plans: Vec<SyncPlan>) -> Self {
        Self { journal: Arc::clone(journal), plans, choice: Choice::Cheapest }
    }

    /// Makes a plan durable in its log's own files.
    pub(crate) fn in_own_files(journal: &Arc<Journal>, plan: SyncPlan) -> Self {
        Self { journal: Arc::clone(journal), plans: vec![plan], choice: Choice::OwnFiles }
    }

    /// Makes plans durable in their logs' own files, so that they no longer depend on the journal.
    pub(crate) fn closing(journal: &Arc<Journal>, plans: Vec<SyncPlan>) -> Self {
        Self { journal: Arc::clone(journal), plans, choice: Choice::FileSystem }
    }

    /// Runs the commit on the calling thread.
    ///
    /// # Errors
    /// When anything could not be made durable: none of the plans has succeeded then.
    pub(crate) fn run(&self) -> Result<(), DiskError> {
        self.journal.check_not_failed()?;
        self.run_once().inspect_err(|error| self.journal.fail(error))
    }

    fn run_once(&self) -> Result<(), DiskError> {
        let (journaled, own) = self.divide();
        // If journaled frames follow, their sync also covers the `Known` frames written here.
        let is_last = journaled.is_empty();
        self.sync_own(&own, if is_last { proof_for(&own) } else { Sync::Later })?;
        match self.write_journal(&journaled) {
            // The disk is too full for the journal, so sync the logs' own files, whose space is already allocated.
            Err(error) if error.lacks_only_room() => {
                self.sync_own(&journaled, proof_for(&self.plans))
            }
            other => other,
        }
    }

    /// Decides what is journaled and what is synced in its own files.
    fn divide(&self) -> (Vec<&SyncPlan>, Vec<&SyncPlan>) {
        let of_proof = usize::from(proof_for(&self.plans) == Sync::Now);
        let syncs = of_proof + self.plans.iter().map(SyncPlan::syncs_count).sum::<usize>();
        let file_bytes = usize::try_from(self.journal.file_bytes).unwrap_or(usize::MAX);
        let alone_max = JOURNALED_ALONE_BYTES_MAX.min(file_bytes / JOURNALED_ALONE_SETS_MIN);
        let mut room = file_bytes / 2;
        self.plans.iter().partition(|plan| {
            let Some(bytes) = plan.journaled_bytes() else { return false };
            let is_cheaper = syncs > 1 || (1..=alone_max).contains(&bytes);
            let journal = self.choice == Choice::Cheapest && is_cheaper && bytes <= room;
            if journal {
                room -= bytes;
            }
            journal
        })
    }

    /// Syncs the logs' own files, including those that only the journal has covered so far.
    fn sync_own(&self, plans: &[&SyncPlan], note: Sync) -> Result<(), DiskError> {
        if plans.is_empty() {
            return Ok(());
        }
        let mut files: Vec<Arc<dyn DiskFile>> = Vec::new();
        let mut folders: Vec<PathBuf> = Vec::new();
        let mut pending = Vec::new();
        for plan in plans {
            files.extend(plan.files.iter().cloned());
            folders.extend(plan.folders.iter().cloned());
            if let Some(of) = &plan.journalable {
                let within = self.journal.vouched_within(&of.folder);
                files.extend(within.files.iter().cloned());
                pending.push(within);
            }
        }
        files.sort_by(|a, b| a.path().cmp(b.path()));
        files.dedup_by(|a, b| Arc::ptr_eq(a, b));
        folders.sort();
        folders.dedup();
        let disk = &*self.journal.disk;
        let is_many = files.len() + folders.len() > SYNCS_FEW;
        let at_once = self.choice == Choice::FileSystem && is_many;
        let latest = self.journal.books.lock().additions;
        if at_once && sync_file_system(disk, &self.journal.folder)? {
            self.journal.note_all_synced(latest);
        } else {
            disk.run(&DiskTask::Sync { files, folders: folders.clone() })?;
            let mut names: Vec<PathBuf> =
                pending.iter().flat_map(|within| within.folders.iter().cloned()).collect();
            names.sort();
            names.dedup();
            names.retain(|name| !folders.contains(name));
            sync_folders(disk, &names)?;
        }
        for within in &pending {
            self.journal.note_synced(within);
        }
        self.note_known(plans, note)
    }

    /// Records the logs' durable ends in the journal. If a crash loses these frames, recovery reads more of each log.
    fn note_known(&self, plans: &[&SyncPlan], sync: Sync) -> Result<(), DiskError> {
        let mut writer = self.journal.writer.lock();
        let mut entries = Vec::new();
        for plan in plans {
            let Some(of) = plan.journalable.as_deref() else { continue };
            if !self.is_current(of, plan.truncations) {
                continue;
            }
            let recovery_point = if plan.moves_recovery_point { plan.end } else { EndOffset(0) };
            let fact = Fact::Known { end: plan.end, recovery_point };
            let entry = Entry { identity: &of.identity, fact, data: &[] };
            entries.push((entry, Vouch::default()));
        }
        if entries.is_empty() {
            return Ok(());
        }
        let written = self.journal.write(&mut writer, &entries, sync);
        drop(writer);
        match written {
            Err(error) if error.lacks_only_room() => Ok(()),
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
        let mut entries = Vec::new();
        for plan in plans {
            let of = plan.journalable.as_deref();
            let Some((of, extents)) = of.and_then(|of| Some((of, of.extents.as_ref()?))) else {
                // Fail rather than skip the plan, because it would then count as durable.
                let cause = io::Error::other("a log has kept nothing for the journal");
                return Err(DiskError::new("commit", &self.journal.folder, cause));
            };
            // Skip a log that was truncated meanwhile, because the removed data must not follow its `Truncated` frame.
            if !self.is_current(of, plan.truncations) {
                continue;
            }
            let mut vouch = Vouch { files: &plan.files, folders: &plan.folders };
            for extent in extents {
                entries.push((entry_of(of, extent), vouch));
                vouch = Vouch::default();
            }
            if extents.is_empty() {
                // Only directory entries and small files have changed, so just record the durable end and let the
                // journal cover them.
                let fact = Fact::Known { end: plan.end, recovery_point: EndOffset(0) };
                entries
                    .push((Entry { identity: &of.identity, fact, data: &[] as &[Bytes] }, vouch));
            }
        }
        let written = self.journal.write(&mut writer, &entries, Sync::Now);
        drop(writer);
        self.journal.after_write(written?);
        self.write_back(&entries);
        Ok(())
    }

    /// Has another thread sync a log whose segment has grown by [`WRITE_BACK_BYTES`]. Otherwise producers would wait for all
    /// those bytes at the log's next checkpoint. One such task runs at a time, so that commits find a free thread.
    fn write_back(&self, entries: &[(Entry<'_>, Vouch<'_>)]) {
        let is_busy = |entry: &Entry<'_>| {
            let bytes: usize = entry.data.iter().map(Bytes::len).sum();
            matches!(entry.fact, Fact::Appended { position, .. }
                if position % WRITE_BACK_BYTES + bytes as u64 >= WRITE_BACK_BYTES)
        };
        let is_writing_back = &self.journal.is_writing_back;
        if let Some((_, vouch)) = entries.iter().find(|(entry, _)| is_busy(entry))
            && !is_writing_back.swap(true, Ordering::Relaxed)
        {
            let task =
                Reclaim { part: Part::BusyLog(vouch.files.to_vec()), ..Reclaim::of(&self.journal) };
            if self.journal.disk.submit(NO_TOKEN, DiskTask::Reclaim(task)).is_err() {
                is_writing_back.store(false, Ordering::Relaxed);
            }
        }
    }

    /// Whether a log has been neither truncated nor removed since its sync began.
    fn is_current(&self, of: &Journalable, truncations: u64) -> bool {
        let key = key_of(&of.identity);
        of.truncations.load(Ordering::SeqCst) == truncations
            && !self.journal.books.lock().forgotten.contains(&key)
    }
}

/// When the journal must sync the `Known` frames of plans that were synced in their own files.
fn proof_for(plans: &[impl Borrow<SyncPlan>]) -> Sync {
    let mut logs = plans.iter().filter_map(|plan| plan.borrow().journalable.as_deref());
    if logs.any(|log| log.needs_proof) { Sync::Now } else { Sync::Later }
}

fn entry_of<'a>(of: &'a Journalable, extent: &'a Extent) -> Entry<'a> {
    Entry {
        identity: &of.identity,
        fact: Fact::Appended { base: extent.base, position: extent.position, end: extent.end },
        data: &extent.pieces,
    }
}
