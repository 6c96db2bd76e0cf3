//! When a future replica replaces a log, it inherits the old log's start offset, leader epochs, arrival times and
//! producer state.

use super::Log;
use crate::error::OpenError;

impl Log {
    /// Takes over the log start offset, the epochs and the producer state of `from`, including producers whose records
    /// are gone. All records must already be copied. Nothing is durable before [`close_clean`](Self::close_clean).
    ///
    /// # Errors
    /// This log's end offset differs from that of `from`, or a file cannot be written.
    pub(crate) fn take_over(&mut self, from: &Log, now_ms: i64) -> Result<(), OpenError> {
        if self.log_end < from.log_end && from.log_end.0 <= from.log_start.0 {
            // The source has no records left, so restart the copy at the source's end.
            self.restart_at(from.log_end.next(), now_ms)?;
        }
        if self.log_end != from.log_end {
            let problem = format!("the copy ends at {}, not at {}", self.log_end, from.log_end);
            return Err(OpenError::Damaged { file: self.dir.clone(), problem });
        }
        if self.active.is_none() {
            // Create a segment, because its name records the offset at which the log continues.
            self.begin_segment(self.log_end.0, now_ms)?;
        }
        self.log_start = self.log_start.max(from.log_start);
        self.cleaned_to = from.cleaned_to;
        self.arrivals = from.arrivals.copy();
        self.producers = from.producers.copy();
        self.epochs = from.epochs.clone();
        self.epochs_dirty = true;
        self.epoch_before_start = from.epoch_before_start;
        Ok(())
    }
}
