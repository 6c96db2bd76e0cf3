//! Periodic work that runs on a thread that may block.

use crate::node::Node;
use crate::outbox::Outbox;
use crate::partition::PartitionError;
use headwater_log::LogDirError;
use headwater_types::Now;

/// The shortest time between two housekeeping runs, in ms, whatever the settings say.
const INTERVAL_MS_MIN: u64 = 100;

/// The longest time between two runs while a log directory is full, in ms. Producers wait for the freed space.
const INTERVAL_WHEN_FULL_MS: u64 = 5_000;

/// The failures of one housekeeping round. A failure does not stop the round's other work.
#[derive(Debug, Default)]
pub struct HousekeepingFailures {
    /// Partitions to which retention could not be applied.
    pub retention: Vec<PartitionError>,
    /// Log directories that could not be cleaned up or checkpointed.
    pub folders: Vec<HousekeepingError>,
}

/// The errors that housekeeping met in the log directories.
#[derive(Debug, thiserror::Error)]
#[error("{}", joined(.0))]
pub struct HousekeepingError(pub Vec<LogDirError>);

impl HousekeepingError {
    pub(crate) fn of(errors: Vec<LogDirError>) -> Result<(), Self> {
        if errors.is_empty() { Ok(()) } else { Err(Self(errors)) }
    }
}

fn joined(errors: &[LogDirError]) -> String {
    errors.iter().map(ToString::to_string).collect::<Vec<_>>().join("; ")
}

impl Node {
    /// How long to wait before the first housekeeping run, in ms.
    pub fn housekeeping_delay_ms(&self) -> u64 {
        self.view().settings.log_initial_task_delay_ms
    }

    /// How long to wait between two housekeeping runs, in ms.
    pub fn housekeeping_every_ms(&self) -> u64 {
        let view = self.view();
        let settings = &view.settings;
        let is_full = self.log_dirs().iter().any(|log_dir| log_dir.is_full());
        settings
            .log_retention_check_interval_ms
            .min(settings.producer_id_expiration_check_interval_ms)
            .min(settings.log_flush_offset_checkpoint_interval_ms)
            .min(settings.log_flush_start_offset_checkpoint_interval_ms)
            .min(settings.replica_high_watermark_checkpoint_interval_set_ms.unwrap_or(u64::MAX))
            .min(if is_full { INTERVAL_WHEN_FULL_MS } else { u64::MAX })
            .max(INTERVAL_MS_MIN)
    }

    /// Runs one round: retention, checkpoints and the removal of deleted files. May block for a long time.
    pub fn run_housekeeping(&self, now: Now, out: &mut Outbox) -> HousekeepingFailures {
        let retention = self.apply_retention(now, out);
        // Write the checkpoints before removing the directories of deleted partitions. Otherwise a checkpoint could
        // list a partition that has no directory, which looks like data loss. Each step runs even if another fails.
        let outcomes = [
            self.write_checkpoints(),
            self.remove_deleted(),
            self.clean_up_leftovers(),
            self.release_idle_files(),
        ];
        let log_dirs = outcomes.into_iter().filter_map(Result::err).collect();
        HousekeepingFailures { retention, folders: log_dirs }
    }

    fn release_idle_files(&self) -> Result<(), HousekeepingError> {
        let outcomes = self.log_dirs().iter().map(|log_dir| log_dir.storage().release_idle_files());
        HousekeepingError::of(outcomes.filter_map(Result::err).collect())
    }
}
