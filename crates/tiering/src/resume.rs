//! Lets a restored backup, or a log that has lost its end, continue behind the end of the store.

use super::Tier;
use crate::admin::partition_count;
use headwater_metadata::command::{Command, CreatePartitions, MorePartitions};
use headwater_metadata::extension::{MirrorTopic, TierChange};
use headwater_metadata::image::{Image, TopicImage};
use headwater_tier::internal::{
    Error, ErrorKind, Manifest, SavedOffset, Store, keep_backup, load, newer_store,
    partition_locations, resume_store,
};
use headwater_types::{LeaderEpoch, Uuid};
use std::collections::BTreeMap;

/// The store's ends, by topic id and partition.
type Ends = BTreeMap<String, BTreeMap<i32, i64>>;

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
            let mut ends = Ends::new();
            for tier in image.tier_topics() {
                let Some(topic) = image.topic(tier.topic_id) else { continue };
                if !is_current || named.contains(&&*topic.name) {
                    let manifests = readable_manifests(store, &topic.name, tier.tier_id)?;
                    self.resume_topic(image, topic, &manifests)?;
                    let stored = manifests.iter().map(|it| (it.location.partition.0, it.end().0));
                    ends.insert(topic.id.to_string(), stored.collect());
                }
            }
            // The uploaded records need the schemas that were registered after this cluster's state.
            match newer_store(store, self)? {
                Some(id) => keep_backup(store, id, |offset| clamp_to_store_end(offset, &ends)),
                None => Ok(()),
            }
        })?;
        self.check_store_now()
    }

    fn resume_topic(
        &self,
        image: &Image,
        topic: &TopicImage,
        manifests: &[Manifest],
    ) -> Result<(), Error> {
        // Only its mirror can add partitions to a read-only copy.
        if !image.mirror_topic(&topic.name).is_some_and(MirrorTopic::is_read_only) {
            self.add_partitions(topic, partition_count(manifests))?;
        }
        let epoch = manifests.iter().map(|it| it.leader_epoch).fold(LeaderEpoch(0), Ord::max);
        self.require(TierChange::Resume { topic: topic.id, epoch })?;
        tracing::warn!(topic = &*topic.name, "a topic continues behind the end of the store");
        Ok(())
    }

    /// Adds the partitions that the topic got after the backup.
    fn add_partitions(&self, topic: &TopicImage, count: i32) -> Result<(), Error> {
        let has_all = |it: &TopicImage| it.partition_count() >= usize::try_from(count).unwrap_or(0);
        if has_all(topic) {
            return Ok(());
        }
        let name = &topic.name;
        let topics = vec![MorePartitions { name: name.to_string(), count, assignments: None }];
        let command = Command::CreatePartitions(CreatePartitions { topics, validate_only: false });
        let image = self.image_after(command);
        if image.is_some_and(|image| image.topic(topic.id).is_some_and(|it| has_all(it))) {
            return Ok(());
        }
        let text = format!(
            "the store has {count} partitions of topic {name}, and the controller has not added the missing ones"
        );
        Err(Error::new(ErrorKind::Unavailable, text))
    }
}

/// New records will take the offsets beyond the store's end, and no restored group may skip them.
fn clamp_to_store_end(saved: &mut SavedOffset, ends: &Ends) {
    let end =
        ends.get(&saved.topic_id).map(|ends| ends.get(&saved.partition).copied().unwrap_or(0));
    if let Some(end) = end.filter(|end| *end < saved.offset) {
        (saved.offset, saved.epoch) = (end, None);
    }
}

fn readable_manifests(
    store: &dyn Store,
    topic: &str,
    tier_id: Uuid,
) -> Result<Vec<Manifest>, Error> {
    let mut manifests = Vec::new();
    for location in partition_locations(store, topic, tier_id)? {
        match load(store, &location) {
            Ok(manifest) => manifests.push(manifest),
            // The partition's leader reports it.
            Err(error) if matches!(error.kind, ErrorKind::NotFound | ErrorKind::Damaged) => {}
            Err(error) => return Err(error),
        }
    }
    Ok(manifests)
}
