//! Records the new leader epoch when the broker becomes the log's leader.

use super::Log;
use crate::error::LeadError;
use headwater_types::LeaderEpoch;

impl Log {
    /// Notes that an epoch begins at the end of the log. The leader calls this whenever its leadership
    /// begins, also for a log that it has just opened, and before it answers a follower: without it
    /// [`epoch_end`](Self::epoch_end) could not tell a follower with records of an older epoch where to
    /// truncate, as long as the new epoch has no records.
    ///
    /// It costs a small write if the epoch is new, and nothing otherwise. The next sync of the log makes it
    /// durable. A power cut before that loses nothing, because the leader calls this again.
    ///
    /// # Errors
    /// When the log has a later epoch, or the file of epochs cannot be written. Call it again then.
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
        }
        Ok(())
    }

    /// Notes that an epoch begins at the end of the log.
    #[deprecated(note = "use `begin_leadership`, which tells of an epoch that is too old")]
    pub fn begin_epoch(&mut self, epoch: LeaderEpoch) {
        // Ignore errors, because the next sync retries the write.
        let _ = self.begin_leadership(epoch);
    }
}
