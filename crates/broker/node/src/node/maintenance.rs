//! Background work on the logs: the tick, moves, compaction, retention and checkpoints.

use super::{Node, partitions_in};
use crate::outbox::Outbox;
use crate::partition::{Partition, PartitionError};
use crate::settings::{layers, topic_config};
use crate::storage::cleaning::{CleanerMetrics, CompactError};
use crate::storage::housekeeping::HousekeepingError;
use crate::storage::log_dir::BrokerLogDir;
use headwater_metadata::config::TopicConfig;
use headwater_metadata::image::Configs;
use headwater_types::Now;
use std::sync::Arc;
use std::sync::atomic::Ordering;

impl Node {
    /// Does the periodic work: expires old state, and starts the syncs that are due. Called about once a second. Long
    /// work is done partition by partition, so that none is locked for long.
    pub fn tick(&self, now: Now, out: &mut Outbox) {
        let view = self.view();
        self.clock.tick(self, &view, now, out);
        self.tick_partitions(&view, now, out);
        self.storage.tick(&view, now, out);
        self.clients.tick(&view, now);
        self.transactions.tick(self, &view, now, out);
        self.shares.tick(self, &view, now, out);
        self.security.tick(self, &view, now, out);
        self.storage.start_background_tasks(self.events(), &view, now, out);
        self.replication.tick(self, &view, now, out);
        self.balancer.tick(self, &view, now, out);
        self.memory.tick(self, &view, now, out);
        self.groups.tick(self, &view, now, out);
        self.end_round(out);
    }

    /// Moves a replica to a log directory of this broker, at once or in the background (KIP-113).
    pub(crate) fn move_replica(
        &self,
        partition: &Arc<Partition>,
        to: &Arc<BrokerLogDir>,
        now: Now,
        out: &mut Outbox,
    ) -> Result<(), PartitionError> {
        if let Some(new) = partition.request_move(to, &self.storage.moves)? {
            let rate = self.view.load().settings.replica_alter_log_dirs_bytes_per_second;
            self.storage.moves.begin(&new, rate, now, out);
        }
        Ok(())
    }

    /// Requests the compaction of a topic's partitions, whatever their dirty ratio. Returns how many of them this
    /// broker hosts.
    ///
    /// # Errors
    /// The topic does not exist or is not compacted, or the cleaner is disabled.
    pub fn compact_now(
        &self,
        topic: &str,
        now: Now,
        out: &mut Outbox,
    ) -> Result<usize, CompactError> {
        let view = self.view();
        let topic = view.image.topic_named(topic).ok_or(CompactError::UnknownTopic)?;
        if !topic_config(&self.server, &view.image, self.me, topic).cleanup_policy.compact {
            return Err(CompactError::NotCompacted);
        }
        if !view.settings.log_cleaner_enable {
            return Err(CompactError::Disabled);
        }
        let held = topic.partitions().filter_map(|(index, _)| view.partition(topic.id, index.0));
        let held: Vec<_> = held.map(Arc::clone).collect();
        let count = held.len();
        self.storage.cleaners.request_compaction(held, now, out);
        Ok(count)
    }

    /// The current compaction metrics.
    pub fn cleaner_metrics(&self) -> CleanerMetrics {
        self.storage.cleaners.metrics()
    }

    /// Stops the background work, because the broker is about to stop.
    pub fn stop_background(&self) {
        self.storage.moves.stop();
        self.storage.cleaners.stop();
    }

    /// Applies retention to every partition; called every `log.retention.check.interval.ms` on a
    /// thread that may block.
    pub fn apply_retention(&self, now: Now, out: &mut Outbox) -> Vec<PartitionError> {
        let view = self.view();
        self.storage.record_time(&view, now);
        view.partitions.values().filter_map(|one| one.apply_retention(now, out).err()).collect()
    }

    /// Removes the directories of deleted topics once `file.delete.delay.ms` has passed. Uses the time of the last
    /// [`Node::tick`] or [`Node::apply_retention`]. May block.
    ///
    /// # Errors
    /// A directory could not be removed. The others are still removed.
    pub fn remove_deleted(&self) -> Result<(), HousekeepingError> {
        // The delay begins at the time of this call, which is not known yet.
        if !self.clock.has_compared() {
            return Ok(());
        }
        let view = self.view();
        let default =
            TopicConfig::resolve(layers(&self.server, &view.image, self.me), &Configs::new());
        let now_ms = self.storage.trash_expiry_ms.load(Ordering::Relaxed);
        let errors = self.log_dirs().iter().flat_map(|log_dir| {
            log_dir.storage().remove_deleted_after(now_ms, default.file_delete_delay_ms)
        });
        HousekeepingError::of(errors.collect())
    }

    /// Checkpoints how far each log is on stable storage, so that crash recovery has little to read.
    ///
    /// # Errors
    /// The log directories whose checkpoints could not be written. The others are still written.
    pub fn write_checkpoints(&self) -> Result<(), HousekeepingError> {
        let view = self.view();
        let errors = self.log_dirs().iter().filter_map(|log_dir| {
            let checkpoint_guard = log_dir.storage().lock_checkpoints();
            let logs: Vec<_> =
                partitions_in(&view, log_dir).filter_map(|one| one.checkpoint(log_dir)).collect();
            checkpoint_guard.write(&logs).err()
        });
        HousekeepingError::of(errors.collect())
    }
}
