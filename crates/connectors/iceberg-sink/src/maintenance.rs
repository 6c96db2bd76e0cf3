//! Maintains a table of the built-in catalog: it merges small files, removes old rows and unused files, and notices
//! missing ones.
//!
//! The long work runs in the background, so the task goes on with its records. The task makes the commits itself, between
//! its own, so its appends cannot starve a merge. No failure here fails the task.

mod cleanup;
mod damage;
mod entries;
mod levels;
mod merge;
mod old_rows;
mod plan;
mod removal;
mod replace;
mod report;
mod rewrite;

pub(crate) use old_rows::REMOVED_BEFORE;
pub(crate) use report::report;

use crate::append::ATTEMPTS_MAX;
use crate::metadata::Snapshot;
use crate::now_ms;
use crate::table::{Shared, Table};
use cleanup::{Cleanup, Findings};
use damage::Damage;
use entries::List;
use headwater_connector::Error;
use merge::Round;
use old_rows::{Cutoff, RowRetention};
use replace::{Attempt, Replacement};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::mem::take;
use tokio::sync::Semaphore;
use tokio::task::JoinSet;

/// A process runs one merge and one cleanup at a time, so their memory does not grow with the count of tables.
static MERGE_TURN: Semaphore = Semaphore::const_new(1);
static CLEANUP_TURN: Semaphore = Semaphore::const_new(1);

/// So often a table is planned without new files, for its cold partitions and the files that could not be read.
const PLAN_INTERVAL_MS: i64 = 1_800_000;
/// A short retention makes searches for old rows more frequent than plans, down to this interval.
const SEARCH_INTERVAL_MS_MIN: i64 = 1000;
/// So often the files of a table are listed if no cleanup does it, and so often while some are damaged.
const CHECK_INTERVAL_MS: i64 = 3_600_000;
const RECHECK_INTERVAL_MS: i64 = 20_000;
/// With so many unreadable files, merging pauses until the next interval.
const SKIPPED_MAX: usize = 1000;
/// After so many conflicts the task returns to its records until the next tick.
const CONFLICTS_MAX: usize = 3;

/// A part of the table's entry in the fact `tables`.
#[derive(Default, Deserialize, Serialize)]
pub(crate) struct Work {
    /// The files that merges have committed, the files that these replaced, and the bytes written.
    merges: u64,
    merged_files: u64,
    merged_bytes: i64,
    removed_files: u64,
    /// The rows that the topic's retention has removed.
    #[serde(default)]
    expired_rows: i64,
    maintenance_failures: u64,
    pub maintaining: bool,
}

/// A drop cancels the work in the background.
#[derive(Default)]
pub(crate) struct Maintenance {
    /// It has at most one job, so a cleanup never fences this task's merge.
    job: JoinSet<Finished>,
    /// Merged files that wait for their commit, and the ticks that have tried it.
    uncommitted: Option<(Replacement, usize)>,
    may_clean: bool,
    may_merge: bool,
    may_check: bool,
    /// The table's count of files after the last plan and its merges, unless they have left work.
    planned_files: Option<i64>,
    interval_start_ms: Option<i64>,
    /// The time of the last search for old rows, unless it has left some.
    searched_ms: Option<i64>,
    /// The last round has finished a search. Merges come next, so that slow searches cannot starve them.
    has_searched: bool,
    /// The time of the last listing of the files, and the table's sequence number then.
    checked_ms: Option<i64>,
    checked_sequence: i64,
    skipped: BTreeSet<String>,
    damage: Damage,
    merge_warning: Option<String>,
    retention_warning: Option<String>,
    cleanup_warning: Option<String>,
}

enum Finished {
    Merge(Box<Round>),
    Cleanup { findings: Findings, outcome: Result<(), Error> },
}

fn has_passed(since_ms: Option<i64>, interval_ms: i64) -> bool {
    since_ms.is_none_or(|it| now_ms().abs_diff(it) >= interval_ms.unsigned_abs())
}

impl Maintenance {
    /// The task has just committed, or found its offsets in the table. Failed work waits for this call too.
    pub fn wake(&mut self) {
        (self.may_clean, self.may_merge, self.may_check) = (true, true, true);
    }

    /// The last failure that may still hold.
    pub fn warning(&self) -> Option<String> {
        [&self.retention_warning, &self.merge_warning, &self.cleanup_warning]
            .into_iter()
            .find_map(Clone::clone)
    }

    /// Takes the result of the job, and starts the next one. It never waits for a job.
    pub async fn step(&mut self, table: &mut Table, shared: &Shared, work: &mut Work) {
        match self.job.try_join_next() {
            Some(Ok(Finished::Merge(round))) => self.end_round(*round, table, work),
            Some(Ok(Finished::Cleanup { findings, outcome })) => {
                self.end_cleanup(findings, table, work);
                let warning = outcome.err().map(|it| work.fail(table, "cleanup", &it));
                // A missing data file stops the cleanup, and has its own warning.
                self.cleanup_warning = warning.filter(|_| self.damage.count() == 0);
            }
            Some(Err(error)) => {
                self.merge_warning = Some(work.fail(table, "job", &Error::fatal(error)))
            }
            None => {}
        }
        if self.may_merge
            && let Err(error) = self.commit(table, shared, work).await
        {
            (self.merge_warning, self.may_merge) = (Some(work.fail(table, "merge", &error)), false);
        }
        if self.is_idle()
            && take(&mut self.may_clean)
            && let Err(error) = self.start_cleanup(table, shared).await
        {
            self.cleanup_warning = Some(work.fail(table, "cleanup", &error));
        }
        if self.is_idle()
            && take(&mut self.may_merge)
            && let Err(error) = self.start_round(table, shared)
        {
            self.merge_warning = Some(work.fail(table, "merge", &error));
        }
        if self.is_idle()
            && take(&mut self.may_check)
            && let Err(error) = self.start_check(table)
        {
            self.cleanup_warning = Some(work.fail(table, "cleanup", &error));
        }
        work.maintaining = !self.job.is_empty() || self.may_merge;
    }

    fn is_idle(&self) -> bool {
        self.job.is_empty() && self.uncommitted.is_none()
    }

    async fn start_cleanup(&mut self, table: &mut Table, shared: &Shared) -> Result<(), Error> {
        if let Some(cleanup) = Cleanup::start(table, shared, now_ms()).await? {
            self.spawn_cleanup(cleanup, table);
        }
        Ok(())
    }

    fn start_check(&mut self, table: &Table) -> Result<(), Error> {
        let is_unchecked = |it: &&Snapshot| it.sequence_number > self.checked_sequence;
        let mut unchecked = table.metadata.snapshots.iter().rev().take_while(is_unchecked);
        let is_due = match self.damage.count() {
            0 => has_passed(self.checked_ms, CHECK_INTERVAL_MS),
            _ => {
                has_passed(self.checked_ms, RECHECK_INTERVAL_MS)
                    || unchecked.any(Snapshot::is_removal)
            }
        };
        if is_due {
            self.spawn_cleanup(Cleanup::check(table)?, table);
        }
        Ok(())
    }

    fn spawn_cleanup(&mut self, cleanup: Cleanup, table: &Table) {
        (self.checked_ms, self.checked_sequence) =
            (Some(now_ms()), table.metadata.last_sequence_number);
        let suspects = self.damage.names.clone();
        self.job.spawn(async move {
            let (_turn, mut findings) = (CLEANUP_TURN.acquire().await, Findings::default());
            let outcome = cleanup.run(&suspects, &mut findings).await;
            Finished::Cleanup { findings, outcome }
        });
    }

    fn end_cleanup(
        &mut self,
        Findings { removed, damage }: Findings,
        table: &Table,
        work: &mut Work,
    ) {
        // Cleanups that take longer than their interval must leave time for merges.
        self.may_clean = false;
        work.removed_files += removed;
        if removed > 0 {
            tracing::info!(table = &*table.name, files = removed, "unused files are removed");
        }
        let Some(damage) = damage else { return };
        if damage.count() < self.damage.count() {
            // The next rounds try the skipped files again.
            (self.interval_start_ms, self.searched_ms) = (None, None);
            (self.merge_warning, self.retention_warning) = (None, None);
        }
        self.damage = damage;
    }

    fn start_round(&mut self, table: &Table, shared: &Shared) -> Result<(), Error> {
        if has_passed(self.interval_start_ms, PLAN_INTERVAL_MS) {
            (self.interval_start_ms, self.planned_files) = (Some(now_ms()), None);
            self.skipped.clear();
        }
        let Some(head) = table.metadata.head(&table.scope.branch) else { return Ok(()) };
        let (files, cutoff) = (List::of(head).files, self.take_cutoff(table, shared));
        if cutoff.is_some() {
            // The merges follow it.
            self.may_merge = true;
        } else if self.planned_files.is_some_and(|it| !plan::is_due(it, files))
            || self.skipped.len() >= SKIPPED_MAX
        {
            return Ok(());
        } else {
            self.planned_files = Some(files);
            if self.skipped.is_empty() {
                // This plan also finds the cold partitions.
                self.interval_start_ms = Some(now_ms());
            }
        }
        let mut round = Box::new(Round::new(table, head, self.skipped.clone(), cutoff)?);
        self.job.spawn(async move {
            let _turn = MERGE_TURN.acquire().await;
            let outcome = round.run().await;
            round.failures.extend(outcome.err());
            Finished::Merge(round)
        });
        Ok(())
    }

    /// Gives the cutoff of a search for old rows, if one is due.
    fn take_cutoff(&mut self, table: &Table, shared: &Shared) -> Option<Cutoff> {
        if take(&mut self.has_searched) {
            return None;
        }
        let retention = RowRetention::of(&shared.config, &table.layout).ok()??;
        let interval_ms = retention.grace_ms().clamp(SEARCH_INTERVAL_MS_MIN, PLAN_INTERVAL_MS);
        has_passed(self.searched_ms, interval_ms)
            .then(|| retention.at(*self.searched_ms.insert(now_ms())))
    }

    fn end_round(&mut self, round: Round, table: &Table, work: &mut Work) {
        let is_full = round.is_full();
        let Round { skipped, replacement, failures, damage, .. } = round;
        let (job, warning) = match replacement.cutoff {
            Some(_) => ("removal of old rows", &mut self.retention_warning),
            None => ("merge", &mut self.merge_warning),
        };
        if skipped.is_empty() {
            *warning = None;
        }
        for error in &failures {
            (*warning, self.planned_files) = (Some(work.fail(table, job, error)), None);
        }
        // The next plan does without a damaged file, so it need not wait.
        let may_retry =
            skipped.len() > self.skipped.len() && !failures.iter().any(Error::is_transient);
        self.may_merge |= may_retry;
        let (inputs, outputs) = (replacement.inputs.len() as i64, replacement.outputs.len() as i64);
        let has_more = may_retry || is_full && inputs > 0;
        if replacement.cutoff.is_some() {
            (self.searched_ms, self.has_searched) =
                (self.searched_ms.filter(|_| !has_more), !has_more);
        }
        self.skipped = skipped;
        self.damage.include(&damage);
        if inputs > 0 {
            // A plan reads all manifests, so the next one waits for new files.
            self.planned_files =
                self.planned_files.filter(|_| !has_more).map(|it| it - inputs + outputs);
            (self.uncommitted, self.may_merge) = (Some((replacement, 0)), true);
        }
    }

    async fn commit(
        &mut self,
        table: &mut Table,
        shared: &Shared,
        work: &mut Work,
    ) -> Result<(), Error> {
        if self.uncommitted.take_if(|it| it.1 >= ATTEMPTS_MAX).is_some() {
            self.planned_files = None;
            return Err(Error::transient(format_args!(
                "its commit has failed {ATTEMPTS_MAX} times"
            )));
        }
        let Some((replacement, ticks)) = &mut self.uncommitted else { return Ok(()) };
        *ticks += 1;
        for _ in 0..CONFLICTS_MAX {
            match replacement.attempt(table, shared).await? {
                Attempt::Conflict => continue,
                Attempt::Outdated => {
                    tracing::info!(
                        table = &*table.name,
                        "a merge is dropped, because another task has changed the table"
                    );
                    (self.may_clean, self.may_merge, self.planned_files) = (false, false, None);
                }
                Attempt::Committed if replacement.cutoff.is_some() => {
                    let (rows, before_ms) =
                        (replacement.removed_rows, replacement.cutoff.map(|it| it.before_ms));
                    tracing::info!(table = &*table.name, rows, before_ms, "old rows are removed");
                    work.expired_rows += rows;
                }
                Attempt::Committed => {
                    let (inputs, outputs) = (replacement.inputs.len(), replacement.outputs.len());
                    let bytes = replacement.written_bytes();
                    tracing::info!(
                        table = &*table.name,
                        inputs,
                        outputs,
                        bytes,
                        "small files are merged"
                    );
                    work.merges += outputs as u64;
                    work.merged_files += inputs as u64;
                    work.merged_bytes += bytes;
                }
            }
            if self.planned_files.is_some() && self.skipped.is_empty() {
                // Only an earlier attempt at this commit can have failed.
                self.merge_warning = None;
            }
            self.uncommitted = None;
            break;
        }
        Ok(())
    }
}

impl Work {
    /// Counts and logs a failure, and returns the warning for the task's status.
    fn fail(&mut self, table: &Table, job: &str, error: &Error) -> String {
        self.maintenance_failures += 1;
        tracing::warn!(table = &*table.name, job, %error, "the maintenance of a table has failed");
        format!("a {job} of the table {} has failed: {error}", table.name)
    }
}
