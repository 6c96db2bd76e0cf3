//! A follower of one partition: what it fetches, and how it handles the response.
//!
//! A follower repeats three steps: it sends [`Follower::next_fetch`], passes the response to [`Follower::handle_response`],
//! and carries out the returned [`Step`].
//!
//! These rules protect committed records:
//!
//! * The follower never truncates to its own high watermark, because that lags behind the leader's (KIP-101). It
//!   truncates to the last epoch that both logs have, over several fetches if needed (KIP-279).
//! * Leader and follower both check the epoch. The follower uses a response only if its epoch and its log end have not
//!   changed since the request (KIP-320).
//! * The follower appends no batch with a higher epoch than that of its request (KAFKA-18723). Its log rejects
//!   decreasing epochs.
//! * Truncation also removes the epochs that begin at the new end and have no records (KAFKA-10706).

use crate::markers::RemovedMarkers;
use headwater_types::{EndOffset, LeaderEpoch, Offset};
use std::ops::Range;

/// A leader epoch and its end offset in one replica's log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EpochEnd {
    /// The largest leader epoch in the replica's log that does not exceed the requested epoch.
    pub epoch: LeaderEpoch,
    /// The epoch's end offset: the start of the next epoch, or the end of the log.
    pub end: EndOffset,
}

impl EpochEnd {
    /// The point where a fetcher's log diverges from the local log, if it does (KIP-320). `self` is the result of
    /// looking up the fetcher's `latest_epoch` in the local log, and `end` is the fetcher's log end offset.
    pub fn divergence(self, end: EndOffset, latest_epoch: LeaderEpoch) -> Option<Self> {
        (self.epoch < latest_epoch || self.end < end).then_some(self)
    }
}

/// The state of a replica's own log, as replication needs it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LogPosition {
    /// The durable log start offset. A power cut does not bring back the records before it.
    pub log_start: Offset,
    /// The log end offset.
    pub log_end: EndOffset,
    /// The end of the records on stable storage.
    pub durable_end: EndOffset,
    /// The latest epoch in the log, with or without records; [`LeaderEpoch::NONE`] if there is none.
    pub latest_epoch: LeaderEpoch,
    /// Whether the replica fsyncs everything that it appends. If so, only its fsynced records count toward the high
    /// watermark, regardless of the leader's durability setting.
    pub syncs: bool,
    /// Whether the replica's disk has been full for a while.
    pub is_full: bool,
    /// Whether some of the replica's records are unreadable.
    pub is_damaged: bool,
}

/// A follower's fetch request for one partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FollowerFetch {
    /// The leader epoch that the follower expects.
    pub epoch: LeaderEpoch,
    /// The state of the follower's log. The fetch offset is the log end offset.
    pub log: LogPosition,
}

/// The leader's response to a fetch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LeaderResponse {
    /// The fetch succeeded. Any returned records follow on from the follower's log end.
    Records {
        /// The leader's high watermark.
        high_watermark: EndOffset,
        /// The first offset of the leader's log.
        log_start: Offset,
    },
    /// The follower's log has diverged from the leader's.
    Diverged(EpochEnd),
    /// The leader has deleted the records that the follower needs next.
    StartsLater {
        /// The first offset of the leader's log.
        log_start: Offset,
    },
}

/// The follower's next action on its log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    /// Do nothing: the response belongs to another epoch, or to an earlier state of the log.
    Ignore,
    /// Append the fetched batches whose leader epoch is at most `epoch_max`, then call [`Follower::appended`].
    Append {
        /// The highest leader epoch to append. Batches of later epochs are left out.
        epoch_max: LeaderEpoch,
        /// The leader's log start offset. The follower may delete the records before it.
        log_start: Offset,
    },
    /// Truncate the log at an offset, and remove the epochs that begin there.
    Truncate {
        /// The new log end offset. It equals the current one if only leader epochs without records must be removed.
        end: EndOffset,
    },
    /// Remove all records and restart the log at offset `start`.
    StartAt {
        /// The offset at which the emptied log starts and ends.
        start: Offset,
    },
}

/// The follower's view of one partition.
#[derive(Clone, Debug)]
pub struct Follower {
    epoch: LeaderEpoch,
    high_watermark: EndOffset,
    /// The leader's high watermark in the last response. The follower may not have all records before it yet.
    leaders_high_watermark: EndOffset,
    /// The leader's `RemovedMarkers::count` when this follower last confirmed that it had missed no tombstone or
    /// transaction marker. A different count means that the leader's compaction has removed more since then.
    safe_removals: Option<u64>,
    has_response: bool,
}

impl Follower {
    /// A follower of the leader of `epoch`. `high_watermark` is the highest one that this replica already knows.
    pub fn new(epoch: LeaderEpoch, high_watermark: EndOffset) -> Self {
        Self {
            epoch,
            high_watermark,
            leaders_high_watermark: high_watermark,
            safe_removals: None,
            has_response: false,
        }
    }

    /// The leader epoch that this replica follows.
    pub fn epoch(&self) -> LeaderEpoch {
        self.epoch
    }

    /// The follower's high watermark. The leader's may be higher.
    pub fn high_watermark(&self) -> EndOffset {
        self.high_watermark
    }

    /// Whether this replica has reached the high watermark that the leader last reported. False before the leader's
    /// first response.
    pub fn has_caught_up(&self) -> bool {
        self.has_response && self.high_watermark >= self.leaders_high_watermark
    }

    /// How many offsets this replica's high watermark is behind the one that the leader last reported.
    pub fn lag(&self) -> u64 {
        u64::try_from(self.leaders_high_watermark.0.saturating_sub(self.high_watermark.0))
            .unwrap_or(0)
    }

    /// This partition's entry in the next fetch, which also reports the replica's log position.
    pub fn next_fetch(&self, log: LogPosition) -> FollowerFetch {
        FollowerFetch { epoch: self.epoch, log }
    }

    /// Handles the leader's response to `fetch`. `log` is the current state of the follower's log, and `end_of` looks
    /// up an epoch's end offset in it.
    pub fn handle_response(
        &mut self,
        fetch: &FollowerFetch,
        response: LeaderResponse,
        log: LogPosition,
        end_of: impl FnOnce(LeaderEpoch) -> Option<EpochEnd>,
    ) -> Step {
        let is_late =
            fetch.log.log_end != log.log_end || fetch.log.latest_epoch != log.latest_epoch;
        if fetch.epoch != self.epoch || is_late {
            return Step::Ignore;
        }
        match response {
            LeaderResponse::Records { high_watermark, log_start } => {
                self.leaders_high_watermark = self.leaders_high_watermark.max(high_watermark);
                self.has_response = true;
                Step::Append { epoch_max: self.epoch, log_start }
            }
            LeaderResponse::Diverged(theirs) => {
                let own = end_of(theirs.epoch).map_or(log.log_end, |own| own.end);
                self.truncate(own.min(theirs.end).min(log.log_end))
            }
            LeaderResponse::StartsLater { log_start } => {
                self.high_watermark = log_start.as_end();
                Step::StartAt { start: log_start }
            }
        }
    }

    /// Whether the leader's compaction may have removed a tombstone or transaction marker that invalidates records in
    /// this log: see [`RemovedMarkers`]. If so, the follower must not append batches that compaction has changed. Call
    /// this before each [`Step::Append`], with the offsets that the log holds.
    pub fn may_miss_markers(&mut self, held: Range<EndOffset>, removed: RemovedMarkers) -> bool {
        if held.is_empty() || held.end >= removed.end {
            self.safe_removals = Some(removed.count);
        }
        self.safe_removals != Some(removed.count)
    }

    /// Returns the step that truncates the log to `end`. Also caps both high watermarks at `end`, because after an
    /// unclean election the leader may have committed different records than this replica holds.
    fn truncate(&mut self, end: EndOffset) -> Step {
        self.high_watermark = self.high_watermark.min(end);
        self.leaders_high_watermark = self.leaders_high_watermark.min(end);
        Step::Truncate { end }
    }

    /// Reports that a [`Step::StartAt`] failed and left the log ending at `end`. Caps the high watermark there.
    pub fn start_failed(&mut self, end: EndOffset) {
        self.high_watermark = self.high_watermark.min(end);
    }

    /// Advances the high watermark to the leader's, capped at the local log end offset `end`. Call it after an append
    /// or a response without records. Returns the new high watermark if it moved.
    pub fn appended(&mut self, end: EndOffset) -> Option<EndOffset> {
        let known = self.leaders_high_watermark.min(end);
        if known <= self.high_watermark {
            return None;
        }
        self.high_watermark = known;
        Some(known)
    }
}
