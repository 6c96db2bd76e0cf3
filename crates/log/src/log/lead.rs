//! Records the new leader epoch when the broker becomes the log's leader.

use super::Log;
use crate::error::LeadError;
use headwater_types::LeaderEpoch;

impl Log {
    /// Records that a leader epoch starts at the log end. Call it whenever leadership begins or a leader opens its log,
    /// before serving any follower. This lets [`epoch_end`](Self::epoch_end) tell followers where to truncate even
    /// before the new epoch has records.
    ///
    /// A new epoch costs one small write, which the log's next sync makes durable. Losing it in a crash is harmless,
    /// because the leader calls this again after reopening the log. If the process is close to its limit of open files,
    /// this call syncs and closes the log's files.
    ///
    /// # Errors
    /// The log has a later epoch, or the leader epoch checkpoint cannot be written. The caller should retry later.
    /// A failed sync is final, and takes the log offline.
    pub fn begin_leadership(&mut self, epoch: LeaderEpoch) -> Result<(), LeadError> {
        if let Some(failure) = &self.failure {
            return Err(LeadError::Disk(failure.clone()));
        }
        if let Some(latest) = self.epochs.latest().filter(|latest| *latest > epoch) {
            return Err(LeadError::OlderEpoch { epoch, latest });
        }
        self.epochs_dirty |= self.epochs.assign(epoch.0, self.log_end.0);
        // A log without files gets its directory and its epoch checkpoint with the first append.
        if self.active.is_some() {
            self.write_epochs()?;
            // After a restart or a failover, very many logs begin an epoch before the next sync.
            if self.disk.spare_handles() == 0 {
                self.sync_and_close_files()?;
            }
        }
        Ok(())
    }
}
