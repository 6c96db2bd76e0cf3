//! Keeps a partition's writes out of its log directory's reserve, and tracks whether the replica is full.
//!
//! Other replicas take over from a leader that stays full, but not from one that was full for a moment.

use super::phase::OpenLog;
use super::{Partition, PartitionError, State};
use crate::topic_name::is_internal;
use headwater_log::{AppendError, Appended, DiskError, Log, SpaceUse};
use headwater_metadata::image::PartitionImage;
use headwater_protocol::records::ValidBatch;
use headwater_replication::Leader;
use headwater_types::Now;
use std::io;
use std::path::Path;

/// How long appends must keep failing before the disk counts as persistently full, in ms.
const PERSISTENT_AFTER_MS: u64 = 2_000;

#[derive(Clone, Copy, Debug, Default)]
pub(super) struct FullDisk {
    /// When a full disk first and last rejected an append, on the monotonic clock.
    rejected_ms: Option<(u64, u64)>,
    /// Since when the log directory has had no room for this partition.
    no_room_ms: Option<u64>,
    /// Whether the replica counts as full. A follower reports this to its leader.
    pub is_full: bool,
}

impl FullDisk {
    /// Records the outcome of an append. Only new records in the log prove that there is room: another error, a
    /// duplicate or a marker does not.
    pub fn record<T>(&mut self, outcome: &Result<T, AppendError>, added_records: bool, now: Now) {
        if matches!(outcome, Err(AppendError::Full(_))) {
            let first_ms = self.rejected_ms.map_or(now.monotonic_ms, |(first_ms, _)| first_ms);
            self.rejected_ms = Some((first_ms, now.monotonic_ms));
        } else if added_records {
            self.rejected_ms = None;
        }
    }

    /// Whether the disk has been full for at least `PERSISTENT_AFTER_MS`, and an append was rejected within the last
    /// `PERSISTENT_AFTER_MS`.
    fn is_still_full(self, now: Now) -> bool {
        self.rejected_ms.is_some_and(|(first_ms, last_ms)| {
            last_ms.saturating_sub(first_ms) >= PERSISTENT_AFTER_MS
                && now.monotonic_ms.saturating_sub(last_ms) < PERSISTENT_AFTER_MS
        })
    }

    /// Whether a leader should hand over. It does not wait until a producer has failed.
    pub fn is_persistent(self, now: Now) -> bool {
        let lasts = |since_ms| now.monotonic_ms.saturating_sub(since_ms) >= PERSISTENT_AFTER_MS;
        self.is_still_full(now) || self.no_room_ms.is_some_and(lasts)
    }
}

impl Partition {
    fn space_use(&self) -> SpaceUse {
        if is_internal(&self.name) { SpaceUse::Coordinator } else { SpaceUse::Records }
    }

    /// Runs a leader's `write` of `bytes` of records, or of a marker. The log rejects it if this disk or that of a
    /// required follower is full, but still recognises a duplicate.
    pub(super) fn write_if_room(
        &self,
        State { phase, image, .. }: &mut State,
        bytes: Option<usize>,
        write: impl FnOnce(&mut Log) -> Result<Appended, AppendError>,
        now: Now,
    ) -> Result<Appended, PartitionError> {
        let (serving, log_dir) = (phase.serving()?, self.log_dir.load());
        let usage = bytes.map_or(SpaceUse::Marker, |_| self.space_use());
        let own_error = log_dir.admit(usage, bytes.unwrap_or(0)).err();
        let leader = serving.role.leader().filter(|_| bytes.is_some() && own_error.is_none());
        let follower_error = leader.and_then(|leader| self.full_follower_error(leader));
        let (is_follower_full, end) = (follower_error.is_some(), serving.log.log_end());
        let appended = match serving.log.rejecting(own_error.or(follower_error), write) {
            Err(error @ AppendError::Full(_)) if is_follower_full => return Err(error.into()),
            appended => appended,
        };
        serving.full_disk.record(&appended, bytes.is_some() && serving.log.log_end() > end, now);
        match &appended {
            Ok(_) if log_dir.is_full() => {}
            Ok(_) => self.broker.events.record_has_space(log_dir.path(), now),
            Err(AppendError::Full(error)) => {
                self.broker.events.record_full(error, log_dir.path(), now)
            }
            // Mark the whole log directory as failed, so that another replica takes over as leader.
            Err(AppendError::Offline(error)) if image.replicas.len() > 1 => {
                log_dir.mark_failed(error)
            }
            Err(_) => {}
        }
        Ok(appended?)
    }

    /// The error for new records, if their commit would need a follower that is full.
    fn full_follower_error(&self, leader: &Leader) -> Option<DiskError> {
        let follower = leader.required_full_follower()?;
        let text = format!(
            "the disk of broker {follower} is full, and min.insync.replicas needs its replica"
        );
        let cause = io::Error::new(io::ErrorKind::StorageFull, text);
        Some(DiskError::new("replicate", Path::new(&*self.name), cause))
    }

    /// Checks that a follower has room for fetched batches.
    pub(super) fn admit_fetched(
        &self,
        batches: &[ValidBatch],
        image: &PartitionImage,
    ) -> Result<(), AppendError> {
        let is_complete = image.isr.contains(&self.me) || image.elr.contains(&self.me);
        let usage = match self.space_use() {
            _ if batches.iter().all(|batch| batch.header().attributes.is_control()) => {
                SpaceUse::Marker
            }
            SpaceUse::Records if is_complete => SpaceUse::AcceptedRecords,
            _ if !is_complete && image.adding_replicas.contains(&self.me) => SpaceUse::Records,
            usage => usage,
        };
        let bytes = batches.iter().map(ValidBatch::size_bytes).sum();
        self.log_dir.load().admit(usage, bytes).map_err(AppendError::Full)
    }

    /// Updates whether the replica counts as full, and notifies its leader of a change.
    pub(super) fn update_fullness(&self, serving: &mut OpenLog, now: Now) {
        let has_room = self.log_dir.load().storage().reserve().has_room(self.space_use());
        let no_room_ms = &mut serving.full_disk.no_room_ms;
        *no_room_ms = no_room_ms.or(Some(now.monotonic_ms)).filter(|_| !has_room);
        let is_full = serving.full_disk.is_still_full(now) || !has_room;
        let was_full = std::mem::replace(&mut serving.full_disk.is_full, is_full);
        match serving.role.leader_mut() {
            Some(leader) => leader.set_full(is_full),
            None if was_full != is_full => self.notify_fetcher(),
            None => {}
        }
    }
}
