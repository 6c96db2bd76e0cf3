//! Decides whether a replica's records may be committed before they are fsynced: see [`crate::storage::unsynced`].

use super::phase::Phase;
use super::{Partition, State};
use crate::outbox::Outbox;
use crate::settings;
use headwater_metadata::config::TopicConfig;
use headwater_metadata::image::PartitionImage;
use headwater_replication::Durability;
use headwater_types::EndOffset;
use std::sync::Arc;

/// Whether a replica's topic is on the list in `.headwater-unsynced`. Only listed topics may commit records before they
/// are synced to disk.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum UnsyncedListing {
    /// The replica does not need its topic on the list of unsynced topics.
    #[default]
    Unneeded,
    /// The replica has asked for its topic to be listed as unsynced. Until the topic is listed, records are synced to
    /// disk before they are committed.
    Requested,
    /// The topic is listed as unsynced, so records may be committed before they are synced.
    Listed,
    /// The topic must stay on the list of unsynced topics until the log is synced up to this offset.
    Ending(EndOffset),
}

impl UnsyncedListing {
    /// The replica's effective durability.
    pub fn durability(self, image: &PartitionImage, config: &TopicConfig) -> Durability {
        match self == Self::Listed || image.replicas.len() == 1 {
            true => settings::durability(config),
            false => Durability::Fsync,
        }
    }
}

impl State {
    pub(super) fn durability(&self) -> Durability {
        self.listing.durability(&self.image, &self.config)
    }

    fn next_listing(&self, is_listed: bool) -> UnsyncedListing {
        let has_others = self.image.replicas.len() > 1;
        if has_others && settings::durability(&self.config) == Durability::Replicated {
            return if is_listed { UnsyncedListing::Listed } else { UnsyncedListing::Requested };
        }
        match (self.listing, &self.phase) {
            (UnsyncedListing::Unneeded | UnsyncedListing::Requested, _)
            | (_, Phase::Closed { .. }) => UnsyncedListing::Unneeded,
            (UnsyncedListing::Listed, Phase::Serving(serving)) => {
                UnsyncedListing::Ending(serving.log.log_end())
            }
            (UnsyncedListing::Ending(end), Phase::Serving(serving))
                if serving.log.durable_end() >= end.min(serving.log.log_end()) =>
            {
                UnsyncedListing::Unneeded
            }
            (listing, _) => listing,
        }
    }
}

impl Partition {
    /// Whether records are committed only after they have been fsynced.
    pub(crate) fn commits_by_sync(&self) -> bool {
        self.state.lock().durability() == Durability::Fsync
    }

    /// Records whether the topic is on the list of topics that commit records without an fsync. Returns `true` if this
    /// partition needs the topic on that list.
    pub(super) fn update_listing(
        self: &Arc<Self>,
        state: &mut State,
        is_listed: bool,
        out: &mut Outbox,
    ) -> bool {
        let before = state.durability();
        state.listing = state.next_listing(is_listed);
        let after = state.durability();
        if let Phase::Serving(serving) = &mut state.phase {
            if let UnsyncedListing::Ending(_) = state.listing {
                self.queue_sync_if_dirty(serving);
            }
            if let Some(leader) = serving.role.leader_mut().filter(|_| before != after)
                && let Some(high_watermark) = leader.durability_changed(after)
            {
                state.waiters.high_watermark_moved(high_watermark, out);
            }
        }
        state.listing != UnsyncedListing::Unneeded
    }
}
