//! The node's support for mirroring topics from other clusters. The shell fetches from the source clusters, and
//! `partition/mirror/mirroring.rs` appends the fetched batches.

use crate::node::Node;
use crate::replication::mirror_state::SharedMirrorState;
use headwater_metadata::config::Mirroring;
use headwater_metadata::extension::MirrorTopic;
use headwater_metadata::image::Image;

impl Node {
    /// The state that the shell's mirror tasks share with requests.
    pub fn mirror_state(&self) -> &SharedMirrorState {
        &self.replication.mirrors
    }

    /// Applies a new metadata image.
    pub(crate) fn apply_mirror_metadata(&self, old: &Image, new: &Image) {
        self.clients.producer_ids.drop_block_below(new.early_producer_ids_end());
        if old.mirrors().chain(new.mirrors()).next().is_some() {
            self.replication.mirrors.notify();
        }
    }
}

/// A topic's mirror metadata, if the topic is a read-only mirror.
pub(crate) fn read_only<'a>(image: &'a Image, topic: &str) -> Option<&'a MirrorTopic> {
    image.mirror_topic(topic).filter(|entry| entry.is_read_only())
}

pub(crate) fn mode_of(image: &Image, topic: &str) -> Mirroring {
    match image.mirror_topic(topic) {
        None => Mirroring::No,
        Some(entry) if entry.is_read_only() => Mirroring::ReadOnly,
        Some(entry) => Mirroring::Stopped {
            epoch: entry.stop_epoch,
            early_ids_end: image.early_producer_ids_end(),
        },
    }
}
