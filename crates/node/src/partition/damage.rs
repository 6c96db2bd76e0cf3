//! Looks for damage in a partition's log, and reports it.

use super::Partition;
use super::phase::Phase;
use crate::facts::Fact;
use headwater_log::{Log, ScrubCursor, ScrubStep};

impl Partition {
    /// Checks a little more of its closed segments; `None` where its log is not open or cannot be
    /// read.
    pub(crate) fn scrub(&self, cursor: ScrubCursor, budget_bytes: u64) -> Option<ScrubStep> {
        let state = self.state.lock();
        let Phase::Serving(serving) = &state.phase else { return None };
        let step = serving.log.scrub(cursor, budget_bytes).ok()?;
        self.note_damage(&serving.log);
        Some(step)
    }

    /// Notes what was found damaged in its log, each part once.
    pub(super) fn note_damage(&self, log: &Log) {
        for damage in log.take_new_damage() {
            self.facts.note(Fact::LogDamaged { replica: self.replica(), damage });
            self.notify_fetcher();
        }
    }
}
