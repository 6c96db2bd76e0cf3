//! A follower of one partition: what it fetches, and what it does with the answer.
//!
//! A follower repeats three steps: it sends [`Follower::next_fetch`], gives the answer to
//! [`Follower::answered`], and carries out the [`Step`] that comes back.
//!
//! Rules that keep committed records:
//!
//! * The follower never cuts its log by its own high watermark, because that one lags behind the leader's
//!   (KIP-101). It goes back to the last epoch that both logs have, in several fetches if need be (KIP-279).
//! * Leader and follower name the epoch. An answer counts only if the follower still is in the epoch in
//!   which it asked, and its log still ends where it did (KIP-320).
//! * The follower appends nothing newer than the epoch in which it asked (KAFKA-18723). Its log refuses
//!   epochs that fall.
//! * A cut also removes the epochs that begin at the new end and have no records (KAFKA-10706).

use crate::markers::RemovedMarkers;
use headwater_types::{EndOffset, LeaderEpoch, Offset};
use std::ops::Range;

/// An epoch as one of the logs knows it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EpochEnd {
    /// The largest epoch in that log that is not above the one asked for.
    pub epoch: LeaderEpoch,
    /// Where it ends: the start of the next epoch, or the end of the log.
    pub end: EndOffset,
}

impl EpochEnd {
    /// Where a reader's log has left this one (KIP-320). `self` is what this log knows of the latest
    /// epoch in the reader's log, which ends at `end`.
    pub fn divergence(self, end: EndOffset, latest_epoch: LeaderEpoch) -> Option<Self> {
        (self.epoch < latest_epoch || self.end < end).then_some(self)
    }
}

/// What a replica must know of its own log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LogPosition {
    /// The records before it are deleted, and a power cut does not bring them back.
    pub log_start: Offset,
    /// End of what was written.
    pub log_end: EndOffset,
    /// End of what is on stable storage.
    pub durable_end: EndOffset,
    /// The latest epoch in the log, with or without records; [`LeaderEpoch::NONE`] if there is none.
    pub latest_epoch: LeaderEpoch,
    /// Whether the replica syncs all that it appends. Then only its synced records count, whatever the leader's durability.
    pub syncs: bool,
    /// Whether its disk has had no room for a while.
    pub is_full: bool,
    /// Whether some of its records cannot be read.
    pub is_damaged: bool,
}

/// What a follower asks of the leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FollowerFetch {
    /// The epoch in which the leader must lead.
    pub epoch: LeaderEpoch,
    /// Where the follower's log ends: records from there on are wanted.
    pub log: LogPosition,
}

/// What a leader answers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FetchAnswer {
    /// Records that continue the follower's log, if there are any.
    Records {
        /// Everything before it is committed.
        high_watermark: EndOffset,
        /// The first offset of the leader's log.
        log_start: Offset,
    },
    /// The follower's log has left the leader's.
    Diverged(EpochEnd),
    /// The leader has deleted the records that the follower needs next.
    StartsLater {
        /// The first offset of the leader's log.
        log_start: Offset,
    },
}

/// What a follower does with its log next.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    /// Nothing: the answer belongs to another epoch, or to an earlier state of the log.
    Ignore,
    /// Append the records up to an epoch, then call [`Follower::appended`].
    Append {
        /// Batches of later epochs are left out.
        epoch_max: LeaderEpoch,
        /// Records before it may be deleted, because the leader has deleted them.
        log_start: Offset,
    },
    /// Cut off the records at and behind an offset, and the epochs that begin there.
    Truncate {
        /// The new end. It may be the present one, if only epochs are to go.
        end: EndOffset,
    },
    /// Remove all records and continue at an offset.
    StartAt {
        /// The new start and end.
        start: Offset,
    },
}

/// The follower's view of one partition.
#[derive(Clone, Debug)]
pub struct Follower {
    epoch: LeaderEpoch,
    high_watermark: EndOffset,
    /// As of the last answer. The follower may not have all records before it yet.
    leaders_high_watermark: EndOffset,
    /// The leader's count of removals when this log was last known to have missed no marker.
    safe_removals: Option<u64>,
    was_answered: bool,
}

impl Follower {
    /// A follower of the leader of `epoch`. `high_watermark` is the highest one known from before.
    pub fn new(epoch: LeaderEpoch, high_watermark: EndOffset) -> Self {
        Self {
            epoch,
            high_watermark,
            leaders_high_watermark: high_watermark,
            safe_removals: None,
            was_answered: false,
        }
    }

    /// The epoch in which it follows.
    pub fn epoch(&self) -> LeaderEpoch {
        self.epoch
    }

    /// Everything before it is committed. The leader may know a later one.
    pub fn high_watermark(&self) -> EndOffset {
        self.high_watermark
    }

    /// Whether the leader has answered, and this replica has all records that were committed then.
    pub fn has_caught_up(&self) -> bool {
        self.was_answered && self.high_watermark >= self.leaders_high_watermark
    }

    /// How many offsets this replica's high watermark is behind the one that the leader has told last.
    pub fn lag(&self) -> u64 {
        u64::try_from(self.leaders_high_watermark.0.saturating_sub(self.high_watermark.0))
            .unwrap_or(0)
    }

    /// The entry for the next fetch. The same fetch reports how far this replica holds the log.
    pub fn next_fetch(&self, log: LogPosition) -> FollowerFetch {
        FollowerFetch { epoch: self.epoch, log }
    }

    /// The leader has answered `fetch`. `log` is where the follower's log ends now, and `end_of` what it
    /// knows of an epoch.
    pub fn answered(
        &mut self,
        fetch: &FollowerFetch,
        answer: FetchAnswer,
        log: LogPosition,
        end_of: impl FnOnce(LeaderEpoch) -> Option<EpochEnd>,
    ) -> Step {
        let is_late =
            fetch.log.log_end != log.log_end || fetch.log.latest_epoch != log.latest_epoch;
        if fetch.epoch != self.epoch || is_late {
            return Step::Ignore;
        }
        match answer {
            FetchAnswer::Records { high_watermark, log_start } => {
                self.leaders_high_watermark = self.leaders_high_watermark.max(high_watermark);
                self.was_answered = true;
                Step::Append { epoch_max: self.epoch, log_start }
            }
            FetchAnswer::Diverged(theirs) => {
                let own = end_of(theirs.epoch).map_or(log.log_end, |own| own.end);
                self.cut(own.min(theirs.end).min(log.log_end))
            }
            FetchAnswer::StartsLater { log_start } => {
                self.high_watermark = log_start.as_end();
                Step::StartAt { start: log_start }
            }
        }
    }

    /// Whether the leader may have removed a marker that makes records of this log void: see [`RemovedMarkers`]. Then
    /// the follower must not append batches that compaction has changed. To be called for each [`Step::Append`], with the
    /// offsets that the log holds before it.
    pub fn may_miss_markers(&mut self, held: Range<EndOffset>, removed: RemovedMarkers) -> bool {
        if held.is_empty() || held.end >= removed.end {
            self.safe_removals = Some(removed.count);
        }
        self.safe_removals != Some(removed.count)
    }

    /// An unclean election may have committed other records than this replica holds.
    fn cut(&mut self, end: EndOffset) -> Step {
        self.high_watermark = self.high_watermark.min(end);
        self.leaders_high_watermark = self.leaders_high_watermark.min(end);
        Step::Truncate { end }
    }

    /// A [`Step::StartAt`] has failed, and the log ends at `end`.
    pub fn start_failed(&mut self, end: EndOffset) {
        self.high_watermark = self.high_watermark.min(end);
    }

    /// The log was appended to and ends at `end` now, or the answer held no records. Returns the new high watermark if it moved.
    pub fn appended(&mut self, end: EndOffset) -> Option<EndOffset> {
        let known = self.leaders_high_watermark.min(end);
        if known <= self.high_watermark {
            return None;
        }
        self.high_watermark = known;
        Some(known)
    }
}
