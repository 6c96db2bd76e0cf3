//! Scans a partition's log for corruption and reports it.

use crate::events::NodeEvent;
use crate::partition::Partition;
use crate::partition::phase::Phase;
use headwater_log::{Log, ScrubCursor, ScrubStep};

impl Partition {
    /// Checks the next part of the log's closed segments for corruption, starting at `cursor`. Returns `None` if the
    /// log is not open or cannot be read.
    pub(crate) fn scrub(&self, cursor: ScrubCursor, budget_bytes: u64) -> Option<ScrubStep> {
        let state = self.state.lock();
        let Phase::Serving(serving) = &state.phase else { return None };
        let step = serving.log.scrub(cursor, budget_bytes).ok()?;
        self.report_damage(&serving.log);
        Some(step)
    }

    /// Reports newly found damage in the log, each damaged part once.
    pub(in crate::partition) fn report_damage(&self, log: &Log) {
        for damage in log.take_new_damage() {
            self.broker.events.record(NodeEvent::LogDamaged { replica: self.replica(), damage });
            self.notify_fetcher();
        }
    }
}
