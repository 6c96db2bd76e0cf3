//! Lets a restored backup, or a log that has lost its end, continue behind the end of the store. A former
//! owner takes the store back in the same way, but keeps its logs.

use super::{Tier, stopping};
use crate::admin::partition_count;
use headwater_metadata::command::{Command, CreatePartitions, MorePartitions};
use headwater_metadata::extension::{MirrorTopic, TierChange, TierTopic};
use headwater_metadata::image::{Image, TopicImage};
use headwater_protocol::extension::tier::store_tag;
use headwater_protocol::messages::tier::TierRequest;
use headwater_tier::{
    Error, ErrorKind, FormerOwners, Loss, Manifest, Precedence, RemoteLocation, SavedOffset,
    keep_backup, load, newer_store, partition_locations, recreate_manifest, resume_store,
};
use headwater_types::{LeaderEpoch, PartitionIndex};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The store's ends, by topic id and partition.
type Ends = BTreeMap<String, BTreeMap<i32, i64>>;

impl Tier {
    /// Lets the request's topics continue behind the store's end. If this cluster is not current, it resumes all topics,
    /// and only then becomes current, because its partitions take writes from then on. Returns the partitions whose
    /// uploaded records are gone.
    pub(super) fn resume(
        &self,
        image: &Image,
        request: &TierRequest,
    ) -> Result<Vec<String>, Error> {
        let (store, mut lost) = (&**self.store()?, Vec::new());
        let permit = &mut || {
            self.check_losses(request)?;
            self.permit_take_over(request)
        };
        resume_store(store, self, request.takes_over, permit, &mut |precedence| {
            let (mut ends, owners) = (Ends::new(), FormerOwners::read(store, self)?);
            for tier in image.tier_topics() {
                let Some(topic) = image.topic(tier.topic_id) else { continue };
                if precedence.is_some() || request.topics.iter().any(|name| **name == *topic.name) {
                    // The manifests come first, because a leader reads its own as soon as the topic resumes.
                    let manifests =
                        self.prepare_manifests(topic, tier, precedence, &owners, &mut lost)?;
                    self.resume_topic(image, topic, &manifests)?;
                    let stored = manifests.iter().map(|it| (it.location.partition.0, it.end().0));
                    ends.insert(topic.id.to_string(), stored.collect());
                }
            }
            // The uploaded records need the schemas that were registered after this cluster's state. Those of a
            // cluster that took the store from this one are cut.
            match newer_store(store, self)?.filter(|_| precedence != Some(Precedence::LocalLog)) {
                Some(id) => keep_backup(store, id, |offset| clamp_to_store_end(offset, &ends)),
                None => Ok(()),
            }
        })?;
        self.become_original();
        self.check_store_now().map(|()| lost)
    }

    /// The stored records that this cluster's retention would delete sooner than that of the store's last owner.
    pub(super) fn losses(&self) -> Result<Vec<Loss>, Error> {
        let (topics, now_ms) = self
            .with_node(|shared| (shared.node.tier_retentions(), shared.runtime.now().wall_ms))
            .ok_or_else(stopping)?;
        let (store, mut losses) = (&**self.store()?, Vec::new());
        for (name, tier_id, retention) in topics {
            let mut manifests = Vec::new();
            for location in partition_locations(store, &name, tier_id)? {
                match load(store, &location) {
                    Ok(manifest) => manifests.push(manifest),
                    // No leader deletes anything without its manifest.
                    Err(error)
                        if matches!(error.kind, ErrorKind::NotFound | ErrorKind::Damaged) => {}
                    Err(error) => return Err(error),
                }
            }
            losses.extend(retention.losses(&manifests, now_ms));
        }
        losses.sort_by(|one, other| one.topic.cmp(&other.topic));
        Ok(losses)
    }

    /// Fails if the resume would lose records, unless the request accepts that.
    fn check_losses(&self, request: &TierRequest) -> Result<(), Error> {
        if request.unknown_tagged_fields.get(store_tag::LOSSES).is_some() {
            return Ok(());
        }
        let losses = self.losses()?;
        let Some(first) = losses.first() else { return Ok(()) };
        let text = format!(
            "This cluster's retention would delete stored records early, so nothing was changed: {first}. \
             `headwater tier resume` lists all losses. Raise the retention, or give --accept-losses."
        );
        Err(Error::new(ErrorKind::Misconfigured, text))
    }

    /// Returns the topic's readable manifests. With a `precedence`, it makes them this cluster's.
    fn prepare_manifests(
        &self,
        topic: &TopicImage,
        tier: &TierTopic,
        precedence: Option<Precedence>,
        owners: &FormerOwners,
        lost: &mut Vec<String>,
    ) -> Result<Vec<Manifest>, Error> {
        let (store, cluster_id, mut manifests) = (&**self.store()?, self.cluster_id(), Vec::new());
        let location = |partition: PartitionIndex| RemoteLocation {
            topic: Arc::clone(&topic.name),
            tier_id: tier.tier_id,
            partition,
        };
        let mut locations =
            BTreeSet::from_iter(partition_locations(store, &topic.name, tier.tier_id)?);
        locations.extend(topic.partitions().map(|(partition, _)| location(partition)));
        for location in locations {
            let found = match precedence {
                Some(precedence) => owners.prepare(store, cluster_id, &location, precedence),
                None => load(store, &location),
            };
            let (partition, keeps_log) =
                (location.partition, precedence.filter(|it| *it != Precedence::Store));
            match (found, keeps_log.zip(topic.partition(partition))) {
                (Ok(manifest), _) => manifests.push(manifest),
                (Err(error), Some((precedence, own))) if error.kind == ErrorKind::NotFound => {
                    if recreate_manifest(
                        store,
                        cluster_id,
                        &location,
                        own.leader_epoch,
                        precedence,
                    )? && tier.uploaded.contains(&partition.0)
                    {
                        let name = format!("{}-{partition}", topic.name);
                        tracing::error!(
                            partition = name,
                            "the store has lost a partition's uploaded records"
                        );
                        lost.push(name);
                    }
                }
                // The partition's leader reports it.
                (Err(error), _)
                    if matches!(error.kind, ErrorKind::NotFound | ErrorKind::Damaged) => {}
                (Err(error), _) => return Err(error),
            }
        }
        Ok(manifests)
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
        tracing::warn!(topic = &*topic.name, "a topic resumes its tiered storage");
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
