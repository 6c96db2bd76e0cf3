//! Finds lost segments by comparing the existing ones with [`Coverage`](crate::log::parts::Coverage), the stored record
//! of which offsets the log must hold.

use super::PartitionCheck;
use crate::check::finding::{Finding, Meaning};
use crate::log::FileKind;
use crate::log::parts::file_path;
use headwater_types::EndOffset;

impl PartitionCheck<'_> {
    /// Checks for lost records before the segment at `base`. The preceding batches end at `expected`.
    pub(super) fn check_nothing_is_missing(&mut self, base: i64, expected: i64) {
        let Some(coverage) = &self.inventory.coverage else { return };
        let before = self.inventory.logs.range(..base).next_back();
        let gap = match before.map(|(before, _)| self.edits.get(before)) {
            None if self.epochs.as_ref().is_some_and(|epochs| epochs.begins_at(base)) => return,
            None => coverage.first..base,
            // The gap is not a loss: a running broker deleted the previous segment after the directory was listed.
            Some(None) => return,
            Some(Some((length, edits))) => {
                // Do not report the gap if the previous segment ends in damage, which is already reported.
                if edits.last().is_some_and(|edit| edit.head.is_none() && edit.end == *length) {
                    return;
                }
                expected..base
            }
        };
        let first = gap.start.max(self.checkpointed_state.log_start.0);
        // The gap is not a loss if the journal may still hold its records, or if a compacted segment still awaits its
        // rename from `.swap`.
        if first >= base || !self.was_durable(first) || self.inventory.has_swap {
            return;
        }
        self.report.end = self.report.end.max(EndOffset(base));
        if !coverage.allows(before.map_or(gap.start, |(before, _)| *before), &gap) {
            let file = file_path(&self.dir, gap.start, FileKind::Log);
            let problem = format!("records up to offset {base} are missing");
            let finding = Finding::of(file, Meaning::Missing, problem).offsets(first, Some(base));
            self.missing.push((gap, finding.clone()));
            self.add_finding(finding);
        }
    }
}
