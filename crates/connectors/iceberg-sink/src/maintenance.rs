//! Maintains a table of the built-in catalog: it merges small files and removes unused ones.
//!
//! The long work runs in the background, so the task goes on with its records. The task makes the commits itself, between
//! its own, so its appends cannot starve a merge. No failure here fails the task.

mod cleanup;
mod entries;
mod levels;
mod merge;
mod plan;
mod replace;
mod rewrite;

use crate::append::ATTEMPTS_MAX;
use crate::now_ms;
use crate::table::{Shared, Table};
use cleanup::Cleanup;
use entries::List;
use headwater_connector::Error;
use merge::Round;
use replace::{Attempt, Replacement};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::mem::take;
use std::time::{Duration, Instant};
use tokio::sync::Semaphore;
use tokio::task::JoinSet;

/// A process runs one merge and one cleanup at a time, so their memory does not grow with the count of tables.
static MERGE_TURN: Semaphore = Semaphore::const_new(1);
static CLEANUP_TURN: Semaphore = Semaphore::const_new(1);

/// So often a table is planned without new files, for its cold partitions and the files that could not be read.
const PLAN_INTERVAL: Duration = Duration::from_secs(1800);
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
    /// The table's count of files at the last plan, if that found nothing to do.
    planned_files: Option<i64>,
    interval_start: Option<Instant>,
    skipped: BTreeSet<String>,
    merge_warning: Option<String>,
    cleanup_warning: Option<String>,
}

enum Finished {
    Merge(Box<Round>),
    Cleanup { removed: u64, outcome: Result<(), Error> },
}

impl Maintenance {
    /// The task has just committed, or found its offsets in the table. Failed work waits for this call too.
    pub fn wake(&mut self) {
        (self.may_clean, self.may_merge) = (true, true);
    }

    /// The last failure that may still hold.
    pub fn warning(&self) -> Option<String> {
        self.merge_warning.clone().or_else(|| self.cleanup_warning.clone())
    }

    /// Takes the result of the job, and starts the next one. It never waits for a job.
    pub async fn step(&mut self, table: &mut Table, shared: &Shared, work: &mut Work) {
        match self.job.try_join_next() {
            Some(Ok(Finished::Merge(round))) => self.end_round(*round, table, work),
            Some(Ok(Finished::Cleanup { removed, outcome })) => {
                // Cleanups that take longer than their interval must leave time for merges.
                self.may_clean = false;
                work.removed_files += removed;
                if removed > 0 {
                    tracing::info!(
                        table = &*table.name,
                        files = removed,
                        "unused files are removed"
                    );
                }
                self.cleanup_warning = outcome.err().map(|it| work.fail(table, "cleanup", &it));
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
            && let Err(error) = self.start_round(table)
        {
            self.merge_warning = Some(work.fail(table, "merge", &error));
        }
        work.maintaining = !self.job.is_empty() || self.may_merge;
    }

    fn is_idle(&self) -> bool {
        self.job.is_empty() && self.uncommitted.is_none()
    }

    async fn start_cleanup(&mut self, table: &mut Table, shared: &Shared) -> Result<(), Error> {
        let Some(cleanup) = Cleanup::start(table, shared, now_ms()).await? else { return Ok(()) };
        self.job.spawn(async move {
            let (_turn, mut removed) = (CLEANUP_TURN.acquire().await, 0);
            let outcome = cleanup.run(&mut removed).await;
            Finished::Cleanup { removed, outcome }
        });
        Ok(())
    }

    fn start_round(&mut self, table: &Table) -> Result<(), Error> {
        if self.interval_start.is_none_or(|it| it.elapsed() >= PLAN_INTERVAL) {
            (self.interval_start, self.planned_files) = (Some(Instant::now()), None);
            self.skipped.clear();
        }
        let Some(head) = table.metadata.head(&table.scope.branch) else { return Ok(()) };
        let files = List::of(head).files;
        if self.planned_files.is_some_and(|it| !plan::is_due(it, files))
            || self.skipped.len() >= SKIPPED_MAX
        {
            return Ok(());
        }
        self.planned_files = Some(files);
        let mut round = Box::new(Round::new(table, head, self.skipped.clone())?);
        self.job.spawn(async move {
            let _turn = MERGE_TURN.acquire().await;
            let outcome = round.run().await;
            round.failures.extend(outcome.err());
            Finished::Merge(round)
        });
        Ok(())
    }

    fn end_round(&mut self, round: Round, table: &Table, work: &mut Work) {
        let Round { skipped, replacement, failures, .. } = round;
        if skipped.is_empty() {
            self.merge_warning = None;
        }
        for error in &failures {
            (self.merge_warning, self.planned_files) =
                (Some(work.fail(table, "merge", error)), None);
        }
        // The next plan does without a damaged file, so it need not wait.
        self.may_merge |=
            skipped.len() > self.skipped.len() && !failures.iter().any(Error::is_transient);
        self.skipped = skipped;
        if !replacement.outputs.is_empty() {
            (self.uncommitted, self.planned_files, self.may_merge) =
                (Some((replacement, 0)), None, true);
        }
    }

    async fn commit(
        &mut self,
        table: &mut Table,
        shared: &Shared,
        work: &mut Work,
    ) -> Result<(), Error> {
        if self.uncommitted.take_if(|it| it.1 >= ATTEMPTS_MAX).is_some() {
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
                    (self.may_clean, self.may_merge) = (false, false);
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
