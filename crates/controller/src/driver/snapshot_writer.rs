//! Writes this node's snapshots, and prunes the part of the log that they cover.

use super::jobs::{Job, JobResult};
use super::{Driver, DriverEnvironment, SNAPSHOT_INLINE_PARTITIONS};
use crate::storage::{SnapshotJob, StorageError, WrittenSnapshot};

impl<T> Driver<T> {
    /// Makes [`Driver::work`] write a snapshot, if the metadata has changed since the last one.
    pub fn request_snapshot(&mut self) {
        self.core.request_snapshot();
    }

    /// Writes a snapshot. A sole voter writes a small one on the calling thread. Otherwise the job is handed to `env`.
    pub(super) fn write_snapshot(
        &mut self,
        prepared: Result<SnapshotJob, StorageError>,
        env: &mut dyn DriverEnvironment<Ticket = T>,
    ) {
        let small = self.image().partition_count() <= SNAPSHOT_INLINE_PARTITIONS;
        match prepared {
            Ok(job) if small && !self.has_peers() => {
                let now_ms = env.now_ms();
                self.snapshot_ended(job.run(), now_ms);
            }
            Ok(job) => env.write_snapshot(job),
            Err(error) => self.snapshot_failed(error),
        }
    }

    /// Handles the result of a snapshot job. After a failure, the log continues without the snapshot, unless a sync
    /// failed or the metadata directory is gone. Call [`Driver::work`] afterwards.
    pub fn snapshot_ended(&mut self, outcome: Result<WrittenSnapshot, StorageError>, now_ms: i64) {
        let written = match outcome {
            Ok(written) => written,
            Err(error) => return self.snapshot_failed(error),
        };
        let keep_from = self.core.handle_snapshot_written(written.mark.clone());
        match self.storage.take_if(|_| !self.core.has_peers()) {
            Some(storage) => {
                let job = Job::Prune { storage, written, keep_from, now_ms };
                if let JobResult::Pruned(storage, outcome) = job.run() {
                    self.storage = Some(storage);
                    if let Err(error) = outcome {
                        self.snapshot_failed(error);
                    }
                }
            }
            None => self.pending_prune = Some((written, keep_from)),
        }
    }

    pub(super) fn snapshot_failed(&mut self, error: StorageError) {
        // The log keeps growing until the next snapshot.
        tracing::warn!(%error, "a metadata snapshot was not written");
        self.core.handle_snapshot_failed();
        if error.is_fatal() {
            self.failure.get_or_insert(error);
        }
    }
}
