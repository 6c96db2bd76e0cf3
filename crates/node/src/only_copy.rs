//! Partitions whose only copy belongs in a log directory that this broker lacks.
//!
//! Neither an empty log nor an outdated one may take the place of that copy.

use crate::facts::{Fact, Replica};
use crate::folder::Folder;
use crate::node::{Node, identity_of};
use headwater_log::FolderError;
use headwater_metadata::image::{PartitionImage, TopicImage};
use headwater_types::{DirectoryId, PartitionIndex, TopicPartition};
use std::sync::Arc;

impl Node {
    /// Whether the log directory with the only copy is missing, and the files were not moved to another one.
    pub(crate) fn misses_only_copy(&self, topic: &TopicImage, partition: PartitionIndex) -> bool {
        topic.partition(partition).is_some_and(|image| self.lacks_folder_of_only_copy(image))
            && !self.was_found(TopicPartition { topic: topic.id, partition })
    }

    fn lacks_folder_of_only_copy(&self, image: &PartitionImage) -> bool {
        let is_missing = |told: DirectoryId| {
            ![DirectoryId::ZERO, DirectoryId::LOST].contains(&told)
                && self.folders().iter().all(|folder| folder.id() != told)
        };
        image.directory_of(self.me()).is_some_and(is_missing) && image.has_only_copy_on(self.me())
    }

    /// Handles a log directory that is back after a run without it. Keeps its logs as strays if they were abandoned
    /// meanwhile, and the log directory with the newer records is now missing. Call it with current metadata, before
    /// the broker registers.
    pub(crate) fn put_given_up_aside(&self, folder: &Folder) -> Result<(), FolderError> {
        let view = self.view();
        for found in folder.log_folder().found() {
            let Some(topic) = found.topic_id.and_then(|id| view.image.topic(id)) else { continue };
            let partition = found.partition;
            if topic.partition(partition).is_some_and(|one| self.lacks_folder_of_only_copy(one)) {
                folder
                    .log_folder()
                    .set_aside(&identity_of(topic, partition), self.storage.moves.unique())?;
                self.storage
                    .log_dirs
                    .note_put_aside(TopicPartition { topic: topic.id, partition }, folder);
                let (topic, folder) = (Arc::clone(&topic.name), folder.path().to_owned());
                self.facts()
                    .note(Fact::StrayReplica { replica: Replica { topic, partition, folder } });
            }
        }
        Ok(())
    }
}
