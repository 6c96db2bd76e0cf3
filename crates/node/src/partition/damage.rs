//! Scans a partition's log for corruption and reports it. Also keeps a damaged log from misjudging producers' sequence
//! numbers.

use super::phase::Phase;
use super::{Partition, PartitionError, State};
use crate::events::NodeEvent;
use headwater_log::{AppendError, Appended, Log, ScrubCursor, ScrubStep};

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

    /// Runs `append`, but fails with `NotLeader` if the batches have sequence numbers, the log is damaged, and another
    /// replica is about to take over. A damaged log may have lost a producer's last batch, and would then reject the
    /// next batch or store a duplicate.
    pub(super) fn guard_sequences(
        &self,
        state: &mut State,
        has_sequences: bool,
        append: impl FnOnce(&mut State) -> Result<Appended, PartitionError>,
    ) -> Result<Appended, PartitionError> {
        if has_sequences && state.hands_over_for_repair(self.me) {
            return Err(PartitionError::NotLeader);
        }
        match append(state) {
            // The append discovered damage while it searched for a duplicate batch. Redirect the producer to the next
            // leader instead of reporting a sequence error.
            Err(PartitionError::Append(AppendError::OutOfOrderSequence { .. }))
                if state.hands_over_for_repair(self.me) =>
            {
                Err(PartitionError::NotLeader)
            }
            appended => appended,
        }
    }

    /// Reports newly found damage in the log, each damaged part once.
    pub(super) fn report_damage(&self, log: &Log) {
        for damage in log.take_new_damage() {
            self.events.record(NodeEvent::LogDamaged { replica: self.replica(), damage });
            self.notify_fetcher();
        }
    }
}
