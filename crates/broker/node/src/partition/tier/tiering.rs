//! A replica's state in tiered storage. `uploading.rs` serves the leader's uploader, and `remote_reads.rs` serves clients.
//!
//! A tiered partition has two start offsets. The log and the other replicas use the local start offset, while clients
//! see the manifest's. Only the leader has the manifest, once its uploader has run its first step.

use crate::partition::phase::OpenLog;
use crate::partition::{FollowError, Partition, PartitionError};
use crate::storage::remote_tier::{Ownership, RemoteLookup, TierSlot};
use bytes::Bytes;
use headwater_log::{Log, ReadError};
use headwater_metadata::config::TopicConfig;
use headwater_metadata::image::PartitionImage;
use headwater_replication::{FollowerFetch, Leader};
use headwater_tier::{Manifest, RemoteLocation, Standing};
use headwater_types::{BrokerId, EndOffset, LeaderEpoch, Now, Offset, TopicPartition};
use std::sync::Arc;

/// How long the new replicas of a reassignment may try to skip the uploaded records. They need the store for that, so
/// after this time they copy the whole local log.
const SKIP_UPLOADED_TIMEOUT_MS: u64 = 15_000;

/// A replica's in-memory tier state. It is valid for one tier id and one leader epoch.
pub(in crate::partition) struct TierState {
    pub slot: Arc<TierSlot>,
    pub location: RemoteLocation,
    /// The leader epoch, or `None` if this broker is not the leader.
    pub leader_epoch: Option<LeaderEpoch>,
    /// Whether, according to the metadata, a segment of this partition has been uploaded to remote storage.
    pub has_uploads: bool,
    /// The latest manifest that is confirmed to be in the store. `None` until it is loaded.
    pub manifest: Option<Arc<Manifest>>,
    /// The result of the uploader's last comparison of the log with the manifest.
    pub standing: Standing,
    /// The leader epoch that began when the operator last resumed the topic.
    pub resume_epoch: Option<LeaderEpoch>,
    /// The requested log start offset. Earlier records are to be deleted from both tiers.
    pub requested_start: Offset,
    /// A partition epoch, and the time when an empty new replica first fetched in it.
    new_replica_since: Option<(i32, u64)>,
}

impl TierState {
    /// The log start offset that clients see, if it is known.
    pub fn start(&self, log: &Log) -> Option<Offset> {
        match &self.manifest {
            // Take the higher start offset. If the local log start has jumped ahead, the manifest reflects that only
            // after its next write.
            Some(manifest) if manifest.segments.is_empty() => {
                Some(manifest.start.max(log.log_start()))
            }
            Some(manifest) => Some(manifest.start),
            None => (log.log_start() == Offset(0)).then_some(Offset(0)),
        }
    }

    /// Whether the partition has uploaded segments, but this replica has not loaded the manifest.
    pub fn lacks_manifest(&self) -> bool {
        self.has_uploads && self.manifest.is_none()
    }

    fn is_held(&self) -> bool {
        matches!(self.standing, Standing::Waiting | Standing::Behind(_))
    }

    /// Whether the topic was resumed, and this leader's log may still have to restart behind the manifest.
    fn awaits_resume(&self, log: &Log) -> bool {
        self.resume_epoch.is_some_and(|resumed| {
            let mut with_records = log.epoch_starts().filter(|(_, at)| log.log_end().covers(*at));
            self.leader_epoch >= Some(resumed)
                && (self.is_held() || self.standing == Standing::Unknown)
                && log.epoch_before_start() < Some(resumed)
                && with_records.all(|(epoch, _)| epoch < resumed)
        })
    }

    /// Asks the uploader to delete the records before an offset.
    pub fn request_start(&mut self, start: Offset, partition: TopicPartition) {
        if start > self.requested_start {
            self.requested_start = start;
            self.slot.wake_uploader(partition);
        }
    }

    /// Returns the start offset and producer snapshot for a follower whose log ends before its leader's local log start
    /// offset.
    ///
    /// # Errors
    /// The object store has not responded yet, or has failed.
    pub fn replica_start(
        &self,
        leaders_start: Offset,
    ) -> Result<(Offset, Option<Bytes>), FollowError> {
        let Some(remote) = self.slot.remote().filter(|_| self.has_uploads) else {
            return Ok((leaders_start, None));
        };
        match remote.replica_start(&self.location, leaders_start) {
            RemoteLookup::Ready(start) => Ok(start),
            RemoteLookup::Pending => Err(FollowError::AwaitsSnapshot),
            RemoteLookup::Failed(error) => Err(FollowError::NoSnapshot(error)),
        }
    }

    /// Fails if the leader must not send its local log start to a follower yet, because it has not reconciled the
    /// manifest with its log. After an unclean election the follower might otherwise start at a segment that is about
    /// to be truncated.
    pub fn check_start_for_replica(&self) -> Result<(), PartitionError> {
        let differs = self.is_held() || self.standing == Standing::Unclaimed;
        match (self.lacks_manifest() || differs) && self.slot.remote().is_some() {
            true => Err(PartitionError::Offline(Arc::from("its manifest is not loaded yet"))),
            false => Ok(()),
        }
    }
}

impl Partition {
    /// Call this when the role or the config may have changed. Returns whether the tier state was created, reset or
    /// removed.
    pub(in crate::partition) fn update_tier(
        &self,
        serving: &mut OpenLog,
        config: &TopicConfig,
    ) -> bool {
        let Some(topic) = &config.tier else { return serving.tier.take().is_some() };
        let leader_epoch = serving.role.leader().map(Leader::epoch);
        let has_uploads = topic.uploaded.contains(&self.id.partition.0);
        if let Some(tier) = &mut serving.tier
            && (tier.location.tier_id, tier.leader_epoch) == (topic.tier_id, leader_epoch)
        {
            (tier.has_uploads, tier.resume_epoch) = (has_uploads, topic.resume_epoch);
            return false;
        }
        serving.tier = Some(Box::new(TierState {
            slot: Arc::clone(&self.broker.tier_slot),
            location: RemoteLocation {
                topic: Arc::clone(&self.name),
                tier_id: topic.tier_id,
                partition: self.id.partition,
            },
            leader_epoch,
            has_uploads,
            manifest: None,
            standing: Standing::Unknown,
            resume_epoch: topic.resume_epoch,
            requested_start: Offset(0),
            new_replica_since: None,
        }));
        true
    }

    /// Like `update_tier`, for a log that has just opened. On the leader it also wakes the uploader, which may be
    /// waiting for the log.
    pub(in crate::partition) fn resume_tier(&self, serving: &mut OpenLog, config: &TopicConfig) {
        self.update_tier(serving, config);
        if serving.tier.is_some() && serving.role.leader().is_some() {
            self.broker.tier_slot.wake_uploader(self.id);
        }
    }
}

impl OpenLog {
    /// The log start offset that clients see. It is 0 while unknown, so that no valid position looks out of range.
    pub fn log_start(&self) -> Offset {
        match &self.tier {
            None => self.log.log_start(),
            Some(tier) => tier.start(&self.log).unwrap_or(Offset(0)),
        }
    }

    /// Whether only the remote tier can have this offset.
    pub fn is_remote(&self, offset: Offset) -> bool {
        self.tier.is_some() && offset < self.log.log_start()
    }

    /// Whether this offset is already in the remote tier, so that followers may delete their local copy at any time.
    pub fn is_uploaded(&self, offset: Offset) -> bool {
        let manifest = self.tier.as_ref().and_then(|tier| tier.manifest.as_ref());
        self.is_remote(offset) || manifest.is_some_and(|manifest| manifest.end().covers(offset))
    }

    /// Makes the new replica of a reassignment start after the uploaded records (KIP-1023).
    ///
    /// # Errors
    /// The fetch is out of range, and the error has the offset to start at.
    pub fn skip_uploaded(
        &mut self,
        replica: BrokerId,
        fetch: &FollowerFetch,
        image: &PartitionImage,
        config: &TopicConfig,
        now: Now,
    ) -> Result<(), ReadError> {
        let is_new = fetch.log.log_end == EndOffset(0) && image.adding_replicas.contains(&replica);
        // Without uploads, the operator may be about to leave tiered storage, and then needs all local records.
        if !is_new || config.remote_log_copy_disable || self.check_writable().is_err() {
            return Ok(());
        }
        let committed = self.high_watermark();
        let Some(tier) = self.tier.as_mut().filter(|tier| {
            tier.leader_epoch == Some(fetch.epoch)
                && tier.has_uploads
                && tier.standing == Standing::Settled
        }) else {
            return Ok(());
        };
        tier.new_replica_since.take_if(|(epoch, _)| *epoch != image.partition_epoch);
        let (_, since_ms) =
            *tier.new_replica_since.get_or_insert((image.partition_epoch, now.monotonic_ms));
        let mut segments = tier.manifest.iter().flat_map(|manifest| &manifest.segments);
        let last = segments.rfind(|one| one.snapshot.is_some() && one.end <= committed);
        match last.map(|one| one.end.next()).filter(|start| *start > self.log.log_start()) {
            Some(start) if now.monotonic_ms < since_ms + SKIP_UPLOADED_TIMEOUT_MS => {
                Err(ReadError::OutOfRange { offset: Offset(0), start, end: self.log.log_end() })
            }
            _ => Ok(()),
        }
    }

    /// Fails while the log may have to restart at the end of the uploaded records, which only the manifest knows. That
    /// is so if the log is empty, or if the topic was just resumed.
    ///
    /// # Errors
    /// The manifest is not loaded yet. Clients and followers retry.
    pub fn check_restored(&self) -> Result<(), PartitionError> {
        let Some(tier) = &self.tier else { return Ok(()) };
        let is_blank = tier.has_uploads && self.log.log_end() == EndOffset(0);
        if (is_blank && (tier.manifest.is_none() || tier.is_held()))
            || (tier.resume_epoch == tier.leader_epoch && tier.awaits_resume(&self.log))
        {
            return Err(PartitionError::NotLeader);
        }
        Ok(())
    }

    /// Like `check_restored`, and also fails if the store may have records at the log's next offsets.
    ///
    /// # Errors
    /// The log is behind the store, or has not been compared with it yet. Clients retry.
    pub fn check_writable(&self) -> Result<(), PartitionError> {
        let Some(tier) = self.tier.as_ref().filter(|tier| tier.leader_epoch.is_some()) else {
            return self.check_restored();
        };
        let ownership = tier.slot.remote().map_or(Ownership::Assumed, |remote| remote.ownership());
        if ownership == Ownership::Outdated || matches!(tier.standing, Standing::Behind(_)) {
            let text = "the log is behind tiered storage; see `headwater tier status`";
            return Err(PartitionError::Offline(Arc::from(text)));
        }
        let is_unverified =
            ownership == Ownership::Unverified && tier.standing == Standing::Unknown;
        if is_unverified || tier.is_held() || tier.awaits_resume(&self.log) {
            return Err(PartitionError::NotLeader);
        }
        self.check_restored()
    }
}

/// Rolls a follower's active segment if it begins before the leader's start offset, because only closed segments can be
/// deleted.
pub(in crate::partition) fn roll_behind_leader(log: &mut Log, leaders_start: Offset, now: Now) {
    if log.last_segment().is_some_and(|(base, _)| base < leaders_start.0) {
        // Ignore a failed roll. The next fetch response triggers a retry, and the next append reports a full or failed
        // disk.
        let _ = log.roll(now.wall_ms);
    }
}
