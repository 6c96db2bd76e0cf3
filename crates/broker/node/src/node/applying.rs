//! Applies a new metadata image: creates, updates and removes partitions.

use super::{Node, View, identity_of};
use crate::groups;
use crate::outbox::Outbox;
use crate::partition::{BrokerHandles, Metadata, Partition, PartitionInit};
use crate::settings::{layers, topic_config};
use crate::storage::log_dir::BrokerLogDir;
use crate::storage::placement::PartitionCounts;
use headwater_metadata::config::BrokerConfig;
use headwater_metadata::image::{ConfigResource, ConfigResourceKind, Delta, Image, TopicImage};
use headwater_metadata::limits::RECOVERY_EPOCH_JUMP;
use headwater_types::{DirectoryId, TopicPartition};
use rpds::RedBlackTreeMapSync;
use std::cell::LazyCell;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

/// How long the broker waits for a partition's lock when it applies new metadata.
const LOCK_TIMEOUT: Duration = Duration::from_millis(250);

/// The context for applying an image while new partitions are opened.
struct ApplyContext<'a> {
    image: &'a Image,
    settings: &'a BrokerConfig,
    /// Counted when the first replica is created, because most changes create none.
    counts: Option<PartitionCounts>,
    /// Whether the previous image had this broker's current registration.
    was_registered: bool,
    /// Whether this is the first image with this broker's current registration.
    has_just_registered: bool,
}

impl Node {
    /// Applies a newly committed image: creates, updates and removes partitions. `delta` is its difference from the
    /// previous one.
    pub fn apply_image(&self, image: Arc<Image>, delta: &Delta, out: &mut Outbox) {
        let _guard = self.applying.lock();
        let old = self.view.load_full();
        let [was, is] = [&old.image, &image].map(|image| layers(&self.server, image, self.me));
        let settings = match (was.cluster_default, was.broker) == (is.cluster_default, is.broker) {
            true => Arc::clone(&old.settings),
            false => Arc::new(BrokerConfig::resolve(is)),
        };
        self.storage.unread_cache.set_limit(settings.log_unread_cache_bytes);
        if settings.log_dir_reserved_bytes != old.settings.log_dir_reserved_bytes {
            self.storage.log_dirs.measure(&settings);
        }
        let mut partitions = old.partitions.clone();
        for topic in &delta.topics_deleted {
            for (index, _) in topic.partitions() {
                let key = TopicPartition { topic: topic.id, partition: index };
                if let Some(partition) = partitions.get(&key).map(Arc::clone) {
                    partitions.remove_mut(&key);
                    partition.delete(out);
                }
            }
        }
        self.remove_orphaned_logs(&old, &image, out);
        let mut context = ApplyContext {
            image: &image,
            settings: &settings,
            counts: None,
            was_registered: self.is_registered(&old.image),
            has_just_registered: self.is_registered(&image) && !self.is_registered(&old.image),
        };
        for topic in &delta.topics_created {
            self.create_replicas(topic, &mut partitions, &mut context, out);
        }
        for change in &delta.topics_changed {
            self.create_replicas(&change.new, &mut partitions, &mut context, out);
        }
        if context.has_just_registered {
            image
                .topics()
                .for_each(|topic| self.create_replicas(topic, &mut partitions, &mut context, out));
        }
        let changed: Vec<_> = match broker_configs_changed(delta) {
            true => image.topics().collect(),
            false => delta.topics_changed.iter().map(|change| &change.new).collect(),
        };
        let mut lock_timeout = LOCK_TIMEOUT;
        for topic in changed {
            let config = topic_config(&self.server, &image, self.me, topic);
            for (index, partition_image) in topic.partitions() {
                if let Some(partition) =
                    partitions.get(&TopicPartition { topic: topic.id, partition: index })
                {
                    partition
                        .producer_id_expiration_ms
                        .store(settings.producer_id_expiration_ms, Ordering::Relaxed);
                    let (next_leader, config) = (topic.next_leader(index), Arc::clone(&config));
                    partition.update(partition_image, next_leader, config, &mut lock_timeout, out);
                }
            }
        }
        let group_settings = groups::settings(&settings);
        let has_caught_up = old.has_caught_up || self.is_registered(&image);
        let clock = Arc::clone(&self.clock);
        let view =
            Arc::new(View { clock, image, partitions, settings, group_settings, has_caught_up });
        self.view.store(Arc::clone(&view));
        // Update the coordinators only once the metadata has this broker's current registration. Older metadata may
        // wrongly name it as a leader, and the coordinators would then write as that leader.
        if self.is_registered(&view.image) {
            self.groups.apply_metadata(self.me, &old.image, &view, delta, out);
            self.transactions.coordinator.apply_metadata(self.me, &view, delta, out);
            self.shares.apply_metadata(self.me, &view, delta, out);
        }
        self.replication.fetchers.apply_metadata(self.me, &view, delta, out);
        self.apply_mirror_metadata(&old.image, &view.image);
        self.apply_tier_metadata(&old.image, &view);
        self.end_round(out);
    }

    /// Creates the topic's local replicas that do not exist yet.
    fn create_replicas(
        &self,
        topic: &Arc<TopicImage>,
        partitions: &mut RedBlackTreeMapSync<TopicPartition, Arc<Partition>>,
        context: &mut ApplyContext<'_>,
        out: &mut Outbox,
    ) {
        let image = context.image;
        // Resolve the topic's config lazily, because most topic changes add no local replica.
        let config = LazyCell::new(|| topic_config(&self.server, image, self.me, topic));
        for (index, partition_image) in topic.partitions() {
            let key = TopicPartition { topic: topic.id, partition: index };
            // If the only copy of the log is missing, do not replace it with an empty one. Also drop a partition that
            // older metadata placed in another log directory.
            if (!context.was_registered || !partitions.contains_key(&key))
                && self.misses_only_copy(topic, index)
            {
                partitions.remove_mut(&key);
                continue;
            }
            // If several log directories hold a copy of this log, wait until the metadata is current. Stale metadata
            // could select the abandoned copy, and the newer copy would then be treated as a stray.
            if !self.is_registered(image)
                && self.storage.log_dirs.found(key).nth(1).is_some()
                && partition_image.has_only_copy_on(self.me)
            {
                continue;
            }
            // Load a replica that was reassigned while the broker was down, so that it can be discarded. Do not do so
            // after a quorum recovery, because the recovered metadata may be older than the replica.
            let is_left_over = context.has_just_registered
                && partition_image.leader_epoch.0 < RECOVERY_EPOCH_JUMP
                && self.was_found_at_startup(key);
            if !(partition_image.replicas.contains(&self.me) || is_left_over)
                || partitions.contains_key(&key)
            {
                continue;
            }
            let assigned = partition_image.directory_of(self.me).unwrap_or(DirectoryId::ZERO);
            let identity = identity_of(topic, index);
            let is_copied = partition_image.adding_replicas.contains(&self.me);
            // A replica that a move brings back is copied anew, if its old files are in a failed log directory.
            let is_lost =
                |dir: &Arc<BrokerLogDir>| is_copied && dir.has_failed() && dir.id() != assigned;
            let home =
                self.storage.log_dirs.locate(&identity, assigned).filter(|dir| !is_lost(dir));
            let counts = context.counts.get_or_insert_with(|| {
                self.storage.log_dirs.partition_counts(partitions.values(), image, self.me)
            });
            let chosen = home.or_else(|| {
                self.storage.log_dirs.choose(assigned, is_copied, counts, context.settings)
            });
            let Some(log_dir) = chosen else { continue };
            counts.add(&self.storage.log_dirs, log_dir, is_copied);
            let init = PartitionInit {
                id: key,
                name: Arc::clone(&topic.name),
                me: self.me,
                log_dir: Arc::clone(log_dir),
                has_files: home.is_some(),
                broker: BrokerHandles {
                    events: Arc::clone(&self.events),
                    clock: Arc::clone(&self.clock),
                    transfers: Arc::clone(&self.replication.transfers),
                    fetchers: Arc::downgrade(&self.replication.fetchers),
                    replica_fetch_wait_ms: context
                        .settings
                        .replica_fetch_wait_max_ms
                        .unsigned_abs(),
                    unread_cache: Arc::clone(&self.storage.unread_cache),
                    batch_memory: self.storage.batch_memory.clone(),
                    tier_slot: Arc::clone(&self.storage.tier),
                },
            };
            let metadata = Metadata {
                image: partition_image.clone(),
                next_leader: topic.next_leader(index),
                config: Arc::clone(&config),
            };
            let partition = Partition::new(init, metadata, context.settings);
            for other in
                self.storage.log_dirs.with_leftovers(&identity, log_dir).filter(|dir| !is_lost(dir))
            {
                partition.set_aside(Arc::clone(other), self.storage.moves.next_unique_id(), out);
            }
            partitions.insert_mut(key, Arc::new(partition));
        }
    }

    /// Removes from the view those replicas that were reassigned to other brokers and have no files left.
    pub(crate) fn remove_partitions(&self, partitions: &[&Arc<Partition>]) {
        // If an image is being applied, leave the removal to the next tick.
        let Some(_guard) = self.applying.try_lock().filter(|_| !partitions.is_empty()) else {
            return;
        };
        let mut view = View::clone(&self.view());
        for partition in partitions.iter().filter(|partition| partition.mark_removed()) {
            view.partitions.remove_mut(&partition.id());
        }
        self.view.store(Arc::new(view));
    }
}

fn broker_configs_changed(delta: &Delta) -> bool {
    delta.configs.iter().any(|resource| {
        resource.kind == ConfigResourceKind::Broker
            && *resource != ConfigResource::controller_state()
    })
}
