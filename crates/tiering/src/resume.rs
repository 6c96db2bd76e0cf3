//! Lets a restored backup, or a log that has lost its end, continue behind the end of the store.

use super::Tier;
use headwater_metadata::extension::TierChange;
use headwater_metadata::image::{Image, TopicImage};
use headwater_tier::internal::{Error, ErrorKind, RemoteLocation, Store, load, resume_store};
use headwater_types::{LeaderEpoch, Uuid};
use std::sync::Arc;

impl Tier {
    /// Lets the `named` topics continue behind the store's end. If this cluster is not current, it resumes all topics,
    /// and only then becomes current, because its partitions take writes from then on.
    pub(super) fn resume(
        &self,
        image: &Image,
        named: &[&str],
        takes_over: bool,
    ) -> Result<(), Error> {
        let store = &**self.store()?;
        resume_store(store, self, takes_over, &mut |is_current| {
            for tier in image.tier_topics() {
                let Some(topic) = image.topic(tier.topic_id) else { continue };
                if !is_current || named.contains(&&*topic.name) {
                    let epoch = highest_stored_epoch(store, topic, tier.tier_id)?;
                    self.require(TierChange::Resume { topic: topic.id, epoch })?;
                    tracing::warn!(
                        topic = &*topic.name,
                        "a topic continues behind the end of the store"
                    );
                }
            }
            Ok(())
        })?;
        self.check_store_now()
    }
}

fn highest_stored_epoch(
    store: &dyn Store,
    topic: &TopicImage,
    tier_id: Uuid,
) -> Result<LeaderEpoch, Error> {
    let mut highest = LeaderEpoch(0);
    for (partition, _) in topic.partitions() {
        match load(store, &RemoteLocation { topic: Arc::clone(&topic.name), tier_id, partition }) {
            Ok(manifest) => highest = highest.max(manifest.leader_epoch),
            // The partition's leader reports it.
            Err(error) if matches!(error.kind, ErrorKind::NotFound | ErrorKind::Damaged) => {}
            Err(error) => return Err(error),
        }
    }
    Ok(highest)
}
