//! Handles partitions whose only replica is assigned to a log directory that is missing on this broker.
//!
//! The broker must not replace the missing replica with an empty or outdated log.

use crate::events::{NodeEvent, Replica};
use crate::node::{Node, identity_of};
use crate::storage::log_dir::BrokerLogDir;
use headwater_log::LogDirError;
use headwater_metadata::image::{PartitionImage, TopicImage};
use headwater_types::{DirectoryId, PartitionIndex, TopicPartition};
use std::sync::Arc;

impl Node {
    /// Whether this broker should hold the partition's only copy, but the assigned log directory is missing and no
    /// other log directory has the files.
    pub(crate) fn misses_only_copy(&self, topic: &TopicImage, partition: PartitionIndex) -> bool {
        topic.partition(partition).is_some_and(|image| self.lacks_log_dir_of_only_copy(image))
            && !self.was_found_at_startup(TopicPartition { topic: topic.id, partition })
    }

    fn lacks_log_dir_of_only_copy(&self, image: &PartitionImage) -> bool {
        let is_missing = |assigned: DirectoryId| {
            ![DirectoryId::ZERO, DirectoryId::LOST].contains(&assigned)
                && self.log_dirs().iter().all(|log_dir| log_dir.id() != assigned)
        };
        image.directory_of(self.me()).is_some_and(is_missing) && image.has_only_copy_on(self.me())
    }

    /// Renames outdated logs as strays in a log directory that has returned after the broker ran without it. A log is
    /// outdated if the metadata now assigns the partition's only replica to another, missing log directory. Call this
    /// with current metadata, before the broker registers.
    pub(crate) fn set_aside_abandoned_logs(
        &self,
        log_dir: &BrokerLogDir,
    ) -> Result<(), LogDirError> {
        let view = self.view();
        for found in log_dir.storage().found() {
            let Some(topic) = found.topic_id.and_then(|id| view.image.topic(id)) else { continue };
            let partition = found.partition;
            if topic.partition(partition).is_some_and(|one| self.lacks_log_dir_of_only_copy(one)) {
                log_dir.storage().set_aside(
                    &identity_of(topic, partition),
                    self.storage.moves.next_unique_id(),
                )?;
                self.storage
                    .log_dirs
                    .mark_set_aside(TopicPartition { topic: topic.id, partition }, log_dir);
                let (topic, log_dir) = (Arc::clone(&topic.name), log_dir.path().to_owned());
                self.events().record(NodeEvent::StrayReplica {
                    replica: Replica { topic, partition, folder: log_dir },
                });
            }
        }
        Ok(())
    }
}
