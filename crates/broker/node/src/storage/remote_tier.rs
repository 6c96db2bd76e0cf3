//! The interface between the node and the shell's tiered storage. The per-partition logic is in `partition/tier/tiering.rs`.

use crate::node::{Node, View};
use crate::settings::{retentions, topic_config};
use bytes::Bytes;
use headwater_metadata::extension::TierPartition;
use headwater_metadata::image::Image;
use headwater_protocol::messages::tier::TierRequest;
use headwater_tier::{AbortedTxn, Error, Manifest, RemoteLocation, TopicRetention};
use headwater_types::{EndOffset, LeaderEpoch, Offset, Ticket, TopicPartition, Uuid};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};

/// The result of a call to the remote tier.
#[derive(Debug)]
pub enum RemoteLookup<T> {
    /// The call has completed with this value.
    Ready(T),
    /// The lookup is running or queued. The caller's parked request is woken when it completes, or when a retry may
    /// succeed.
    Pending,
    /// The lookup has failed. A later call retries it.
    Failed(Error),
}

/// Whole batches from the remote tier.
#[derive(Debug)]
pub struct RemoteRead {
    /// The batches.
    pub bytes: Bytes,
    /// The next read begins here.
    pub next: Offset,
    /// The aborted transactions that overlap the batches.
    pub aborted: Vec<AbortedTxn>,
}

/// A broker's knowledge of whether its cluster is the store's current owner.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ownership {
    /// The broker has just started. A partition takes writes once its log was compared with its manifest.
    Unverified,
    /// The cluster is current, or the store cannot be asked.
    Assumed,
    /// The cluster is an older copy, so its tiered partitions take no writes.
    Outdated,
}

/// The shell's tiered storage. No method may block or lock a partition, because the node calls them under a partition's lock.
pub trait RemoteTier: Send + Sync {
    /// Reads records from one chunk, stopping at `upper` or the segment's end. Skips chunks and segments without
    /// records, and fails at a gap. In an empty result, `next` is `from` if no batch fit the size limit, and otherwise
    /// the lower of `upper` and the manifest's end. If `bytes_max` is 0 and `at_least_one` is false, this only loads
    /// the chunk.
    fn read(
        &self,
        manifest: &Arc<Manifest>,
        from: Offset,
        upper: EndOffset,
        bytes_max: usize,
        at_least_one: bool,
        ticket: Option<Ticket>,
    ) -> RemoteLookup<RemoteRead>;

    /// Finds the first record between the manifest's start and `upper` whose timestamp is at least `timestamp_ms`.
    /// Returns its offset, timestamp and leader epoch.
    fn find_time(
        &self,
        manifest: &Arc<Manifest>,
        timestamp_ms: i64,
        upper: EndOffset,
        ticket: Option<Ticket>,
    ) -> RemoteLookup<Option<(Offset, i64, LeaderEpoch)>>;

    /// Looks up the offset at which a new replica starts, at or after `leaders_start`, and the producer snapshot at
    /// that offset. While the lookup is pending, the follower calls this again after each fetch response. The result is
    /// returned only once.
    fn replica_start(
        &self,
        location: &RemoteLocation,
        leaders_start: Offset,
    ) -> RemoteLookup<(Offset, Option<Bytes>)>;

    /// Runs this partition's uploader soon, because this broker became the leader, the log has opened, or the requested
    /// start offset or the config has changed.
    fn wake_uploader(&self, partition: TopicPartition);

    /// Called when the metadata image changes, if the old or the new image has tiered topics or pending tier deletions.
    fn image_changed(&self);

    /// Returns the remote store's configuration problem, if the last check found one that only the operator can fix.
    fn misconfiguration(&self) -> Option<String> {
        None
    }

    /// Whether this cluster is the store's current owner. Each write to a tiered partition asks this.
    fn ownership(&self) -> Ownership {
        Ownership::Assumed
    }

    /// Handles a tiered storage request that the node has authorized and copied out of its frame. The shell resumes the
    /// ticket with `Wake::Tier`.
    fn request(&self, request: TierRequest, ticket: Ticket);
}

/// Holds the remote tier. The node shares it with its partitions, which may be created before the tier is set.
pub(crate) struct TierSlot {
    remote: OnceLock<Arc<dyn RemoteTier>>,
    /// `remote.log.manager.task.interval.ms`.
    pub interval_ms: u64,
    has_caught_up: AtomicBool,
    /// The unclean elections that this broker has seen while its cluster could not record them, in a rolling upgrade.
    unclean_epochs: Mutex<BTreeMap<TopicPartition, LeaderEpoch>>,
}

impl TierSlot {
    pub fn new(interval_ms: u64) -> Self {
        Self {
            remote: OnceLock::new(),
            interval_ms,
            has_caught_up: AtomicBool::new(false),
            unclean_epochs: Mutex::default(),
        }
    }

    pub fn unclean_epoch(&self, partition: TopicPartition) -> Option<LeaderEpoch> {
        self.unclean_epochs.lock().get(&partition).copied()
    }

    fn note_unclean_elections(&self, old: &Image, new: &Image) {
        let mut epochs = self.unclean_epochs.lock();
        epochs.retain(|key, _| new.tier_topic(key.topic).is_some());
        let unrecorded = new.tier_topics().filter(|_| old.tier_store().is_none());
        let topics = unrecorded.filter_map(|it| old.topic(it.topic_id).zip(new.topic(it.topic_id)));
        for (before, after) in topics.filter(|(before, after)| !Arc::ptr_eq(before, after)) {
            for (partition, now) in after.partitions() {
                let was = before.partition(partition);
                if was.is_some_and(|was| TierPartition::is_unclean_election(was, now)) {
                    epochs.insert(TopicPartition { topic: after.id, partition }, now.leader_epoch);
                }
            }
        }
    }

    pub fn remote(&self) -> Option<&Arc<dyn RemoteTier>> {
        self.remote.get()
    }

    pub fn wake_uploader(&self, partition: TopicPartition) {
        if let Some(remote) = self.remote() {
            remote.wake_uploader(partition);
        }
    }

    /// Whether the metadata includes everything committed before this broker started. See [`View::has_caught_up`].
    pub fn has_caught_up(&self) -> bool {
        self.has_caught_up.load(Ordering::Acquire)
    }
}

impl Node {
    /// Sets the tiered storage implementation. Call it before the listeners open. Later calls are ignored.
    pub fn set_remote_tier(&self, tier: Arc<dyn RemoteTier>) {
        self.storage.tier.remote.get_or_init(|| tier);
    }

    /// The name, the tier id and the total retention of each tiered topic.
    pub fn tier_retentions(&self) -> Vec<(Arc<str>, Uuid, TopicRetention)> {
        let view = self.view();
        let each = view.image.tier_topics().filter_map(|tier| {
            let topic = view.image.topic(tier.topic_id)?;
            let retention = TopicRetention {
                limits: retentions(&topic_config(self.server(), &view.image, self.me(), topic)).0,
                has_own_ms: topic.configs.contains_key("retention.ms"),
                has_own_bytes: topic.configs.contains_key("retention.bytes"),
            };
            Some((Arc::clone(&topic.name), tier.tier_id, retention))
        });
        each.collect()
    }

    /// Returns the tiered storage implementation, if one was set.
    pub(crate) fn remote_tier(&self) -> Option<&Arc<dyn RemoteTier>> {
        self.storage.tier.remote()
    }

    /// Notifies tiered storage of a new metadata image.
    pub(crate) fn apply_tier_metadata(&self, old: &Image, view: &View) {
        self.storage.tier.has_caught_up.store(view.has_caught_up, Ordering::Release);
        self.storage.tier.note_unclean_elections(old, &view.image);
        let has_tiers = |image: &Image| {
            image.tier_topics().next().is_some() || image.tier_deletions().next().is_some()
        };
        if let Some(remote) = self.remote_tier()
            && (has_tiers(old) || has_tiers(&view.image))
        {
            remote.image_changed();
        }
    }
}
