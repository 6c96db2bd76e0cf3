//! Checks the leader epoch checkpoint and the producer snapshots against the batches.

use super::PartitionCheck;
use crate::check::derived_state::DerivedState;
use crate::check::finding::{Finding, Meaning};
use crate::checkpoint::{FILE_BYTES_MAX, parse_epochs};
use crate::disk::{DiskError, read_whole};
use crate::log::parts::{EPOCHS, EpochCache, ParsedHeader, file_path};
use crate::log::{FileKind, parse_snapshot};
use headwater_types::{Offset, ProducerId};

/// Largest producer snapshot that is read.
const SNAPSHOT_BYTES_MAX: u64 = 1 << 30;

impl PartitionCheck<'_> {
    pub(super) fn record_producer(&mut self, producer: i64) {
        let producer = Some(ProducerId(producer)).filter(|_| producer >= 0);
        self.report.last_producer = self.report.last_producer.max(producer);
    }

    pub(super) fn load_epochs(&mut self) -> Result<(), DiskError> {
        let path = self.dir.join(EPOCHS);
        let bytes = read_whole(self.disk, &path, FILE_BYTES_MAX)?;
        match bytes.map(|bytes| parse_epochs(&String::from_utf8_lossy(&bytes))) {
            Some(Ok(entries)) => self.epochs = Some(EpochCache::new(entries)),
            Some(Err(problem)) => self.epochs_problem = Some(problem),
            None => {}
        }
        Ok(())
    }

    pub(super) fn compare_epoch(&mut self, head: &ParsedHeader) {
        let Some(epochs) = self.epochs.as_ref().filter(|_| head.epoch >= 0) else { return };
        // Skip batches before the log start offset. DeleteRecords leaves them in the first segment, but the leader
        // epoch checkpoint no longer covers them.
        let start = self.checkpointed_state.log_start.0;
        if head.last < start {
            return;
        }
        let known = epochs.epoch_of(Offset(head.base.max(start))).map(|epoch| epoch.0);
        // Tolerate a newer epoch in a batch that is not yet durable, because the broker may not have added it to the
        // epoch checkpoint yet.
        let fresh = !self.checkpointed_state.clean_stop && !self.was_durable(head.base);
        if known != Some(head.epoch) && !(fresh && known.is_none_or(|known| known < head.epoch)) {
            let known = known.map_or("none".to_owned(), |known| known.to_string());
            self.epochs_problem.get_or_insert_with(|| {
                format!(
                    "at offset {} it says epoch {known}, the batch says {}",
                    head.base, head.epoch
                )
            });
        }
    }

    pub(super) fn finish_epochs(&mut self) {
        let path = self.dir.join(EPOCHS);
        if let Some(problem) = self.epochs_problem.take() {
            self.add_finding(Finding::of(path, Meaning::Rebuildable, problem));
        } else if self.epochs.is_none()
            && self.checkpointed_state.clean_stop
            && self.report.epoch.is_some()
        {
            self.add_finding(Finding::of(path, Meaning::Rebuildable, "it is missing"));
        }
    }

    pub(super) fn load_snapshots(&mut self) -> Result<(), DiskError> {
        for at in self.inventory.snapshots.clone() {
            let path = file_path(&self.dir, at, FileKind::Snapshot);
            let Some(bytes) = read_whole(self.disk, &path, SNAPSHOT_BYTES_MAX)? else { continue };
            match parse_snapshot(&bytes) {
                Ok(lines) => {
                    lines.iter().for_each(|line| self.record_producer(line.producer));
                    self.unchecked_snapshots.insert(at, lines);
                }
                Err(problem) => self.add_finding(Finding::of(path, Meaning::Rebuildable, problem)),
            }
        }
        let base = self.inventory.logs.keys().next().copied().unwrap_or(0);
        // Start from the newest snapshot at or before the first segment, because only a snapshot has the producer state
        // from before the log's first batch.
        let first = self.unchecked_snapshots.range(..=base).next_back().map(|(at, _)| *at);
        if let Some(lines) = first.and_then(|at| self.unchecked_snapshots.get(&at)) {
            self.derived = DerivedState::new(lines, 4096);
        }
        self.known_from = if first == Some(base) || base == 0 { 0 } else { base };
        let early: Vec<i64> = self.unchecked_snapshots.range(..=base).map(|(at, _)| *at).collect();
        for at in early {
            self.unchecked_snapshots.remove(&at);
            self.valid_snapshots.insert(at);
        }
        Ok(())
    }

    /// Compares each snapshot at or before `up_to` with the producer state derived from the batches.
    pub(super) fn compare_snapshots(&mut self, up_to: i64) {
        while let Some(entry) =
            self.unchecked_snapshots.first_entry().filter(|one| *one.key() <= up_to)
        {
            let (at, lines) = entry.remove_entry();
            // Compare only from the first segment on. After a move to another log directory, the first snapshot lacks
            // the producers whose records were deleted earlier.
            let from = self.inventory.logs.keys().next().copied().unwrap_or(0);
            let wrong = lines
                .iter()
                .find(|line| self.is_contiguous && !self.derived.agrees_with(line, from, at));
            match wrong {
                Some(line) => {
                    let problem = format!(
                        "its state of producer {} differs from the log before offset {at}",
                        line.producer
                    );
                    let path = file_path(&self.dir, at, FileKind::Snapshot);
                    self.add_finding(Finding::of(path, Meaning::Rebuildable, problem));
                }
                None => {
                    self.valid_snapshots.insert(at);
                }
            }
        }
    }

    pub(super) fn finish_snapshots(&mut self) {
        let end = self.report.end.0;
        self.compare_snapshots(end);
        for at in std::mem::take(&mut self.unchecked_snapshots).into_keys() {
            // Report a snapshot beyond the log end only after a clean shutdown, or if the log ends below its recovery
            // point. Otherwise a running broker may have written the snapshot after this check read the last segment.
            if self.checkpointed_state.clean_stop || self.was_durable(end) {
                let path = file_path(&self.dir, at, FileKind::Snapshot);
                let problem = format!("it is of offset {at}, the log ends at {end}");
                self.add_finding(Finding::of(path, Meaning::Rebuildable, problem));
            }
        }
    }
}
