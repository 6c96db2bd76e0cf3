//! The leader of one partition: how far its log is committed.
//!
//! The high watermark is the least end over the replicas that are in sync, or may be (see `in_sync.rs`). Which
//! end counts depends on [`Durability`]: the synced one, or the written one. While fewer replicas are in sync
//! than the topic asks for, the high watermark stands still (KIP-966).
//!
//! Invariants, checked in debug builds after every step: the high watermark never moves back and
//! never passes the leader's own log end.

use crate::follower::{EpochEnd, FollowerFetch, LogPosition};
use crate::in_sync::{InSync, InSyncAnswer, InSyncLimits, InSyncTerms, InSyncWish};
use headwater_types::{BrokerId, EndOffset, LeaderEpoch, Offset};
use std::collections::BTreeMap;

/// What a record must have reached on every in-sync replica before it counts as committed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum Durability {
    /// Stable storage: survives a power cut of all replicas at once.
    #[default]
    Fsync,
    /// The page cache, as in Apache Kafka: survives as long as one in-sync replica keeps running.
    Replicated,
}

/// What a leader starts from.
#[derive(Clone, Debug)]
pub struct LeaderStart {
    /// This broker.
    pub me: BrokerId,
    /// The epoch in which this broker leads.
    pub epoch: LeaderEpoch,
    /// Which end counts.
    pub durability: Durability,
    /// The in-sync set that the controller confirmed; contains `me`.
    pub in_sync: Vec<BrokerId>,
    /// End of the local log.
    pub log_end: EndOffset,
    /// How far the local log is on stable storage.
    pub durable_end: EndOffset,
    /// The highest high watermark known from before.
    pub high_watermark: EndOffset,
}

/// What a follower says it holds, taken from its fetch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FollowerReport {
    /// Who reports.
    pub replica: BrokerId,
    /// End of its log.
    pub log_end: EndOffset,
    /// How far its log is on stable storage.
    pub durable_end: EndOffset,
}

/// The sender of a follower's fetch, and the fetch's place among all of that sender.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FollowerRun {
    /// The follower.
    pub replica: BrokerId,
    /// The epoch of its broker's registration, which rises with each start of the broker.
    pub broker_epoch: i64,
    /// Rises with each fetch of that run. A follower fetches over several connections, so a fetch may arrive behind
    /// a later one.
    pub fetch_number: u64,
}

/// What a leader makes of a fetch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fetched {
    /// The follower's log is a part of this one, so its report counts.
    InStep {
        /// The new high watermark, if the report moved it.
        moved: Option<EndOffset>,
    },
    /// The follower has to cut its log first.
    Diverged(EpochEnd),
}

/// Why a leader does not answer a fetch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FetchRefused {
    /// The follower is in an earlier epoch.
    Fenced,
    /// The follower is in a later epoch than this broker knows.
    UnknownEpoch,
    /// This leader's log does not know the follower's latest epoch, though it is not a later one. The log was
    /// not told that the leader's epoch has begun.
    NotBegun,
    /// The follower's broker has started again since it sent the fetch.
    Restarted,
}

/// The two ends of one replica's log.
#[derive(Clone, Copy, Debug, Default)]
struct Ends {
    log: EndOffset,
    durable: EndOffset,
    /// [`LogPosition::syncs`].
    syncs: bool,
}

impl Ends {
    fn counted(self, durability: Durability) -> EndOffset {
        match durability {
            Durability::Fsync => self.durable,
            Durability::Replicated if self.syncs => self.durable,
            Durability::Replicated => self.log,
        }
    }
}

/// An end of the leader's log, and when it was reached.
#[derive(Clone, Copy, Debug)]
struct Goal {
    end: EndOffset,
    at_ms: u64,
}

/// What the leader knows of a follower in its epoch.
#[derive(Clone, Copy, Debug, Default)]
struct Follower {
    ends: Ends,
    /// It has deleted the records before this offset for good.
    log_start: Offset,
    is_damaged: bool,
    is_full: bool,
    /// Of the run of the broker that has fetched; `None` if it has not.
    broker_epoch: Option<i64>,
    /// The highest number of its fetches.
    fetch_number: u64,
    /// When it last fetched.
    fetched_ms: Option<u64>,
    /// What it has to reach to have caught up again.
    goal: Option<Goal>,
    /// The last time of which the leader knows that the follower has got all records from before it.
    caught_up_ms: Option<u64>,
}

impl Follower {
    /// The end of a busy leader is always ahead. So the follower is measured by where the leader was earlier.
    fn note_fetch(&mut self, durability: Durability, leaders_end: EndOffset, now_ms: u64) {
        let end = self.ends.counted(durability);
        let now = Goal { end: leaders_end, at_ms: now_ms };
        self.fetched_ms = Some(now_ms);
        if end >= leaders_end {
            self.caught_up_ms = Some(now_ms);
        } else if let Some(reached) = self.goal.filter(|goal| end >= goal.end) {
            self.caught_up_ms = self.caught_up_ms.max(Some(reached.at_ms));
        } else if self.goal.is_some() {
            return;
        }
        self.goal = Some(now);
    }

    /// Whether it is neither silent nor slow. `since_ms` stands in for times that are not known.
    fn keeps_up(
        &self,
        has_all: bool,
        now_ms: u64,
        since_ms: Option<u64>,
        max: &InSyncLimits,
    ) -> bool {
        let is_within = |at_ms: Option<u64>, max_ms: u64| {
            at_ms.or(since_ms).is_some_and(|at_ms| now_ms.saturating_sub(at_ms) <= max_ms)
        };
        is_within(self.fetched_ms, max.silence_max_ms)
            && (has_all || !self.is_full && is_within(self.caught_up_ms, max.lag_max_ms))
    }

    /// Whether it is so close to the leader that producers may wait for it until it has joined.
    fn is_close(&self, has_all: bool, now_ms: u64, max: &InSyncLimits) -> bool {
        let max = InSyncLimits {
            silence_max_ms: max.silence_max_ms.min(max.join_lag_max_ms),
            lag_max_ms: max.lag_max_ms.min(max.join_lag_max_ms),
            ..*max
        };
        self.keeps_up(has_all, now_ms, None, &max)
    }
}

/// The leader's view of one partition.
#[derive(Clone, Debug)]
pub struct Leader {
    me: BrokerId,
    epoch: LeaderEpoch,
    /// Where the log ended when this leader began. It may have records of its epoch before that.
    start: EndOffset,
    /// A client may have been told that the records before it are deleted.
    deleted_before: Offset,
    durability: Durability,
    own: Ends,
    /// Followers that have reported in this epoch.
    followers: BTreeMap<BrokerId, Follower>,
    in_sync: InSync,
    /// When the followers were first reviewed. Before that, silence proves nothing.
    reviewed_since_ms: Option<u64>,
    high_watermark: EndOffset,
}

impl Leader {
    /// A leader that has just been elected (or found itself elected at start).
    pub fn new(start: LeaderStart) -> Self {
        Self::with_terms(start, InSyncTerms::default())
    }

    /// The same, with what the metadata says of the in-sync set.
    pub fn with_terms(start: LeaderStart, terms: InSyncTerms) -> Self {
        let mut leader = Self {
            me: start.me,
            epoch: start.epoch,
            start: start.log_end,
            deleted_before: Offset(0),
            durability: start.durability,
            own: Ends { log: start.log_end, durable: start.durable_end, syncs: false },
            followers: BTreeMap::new(),
            in_sync: InSync::new(start.me, &start.in_sync, terms),
            reviewed_since_ms: None,
            high_watermark: start.high_watermark.min(start.log_end),
        };
        leader.advance();
        leader
    }

    /// The epoch in which this broker leads.
    pub fn epoch(&self) -> LeaderEpoch {
        self.epoch
    }

    /// Everything before it is committed.
    pub fn high_watermark(&self) -> EndOffset {
        self.high_watermark
    }

    /// Whether the high watermark is still before the start of this leader. Then an earlier leader may have told
    /// of a later one (KIP-207).
    pub fn lags_behind_its_start(&self) -> bool {
        self.high_watermark < self.start
    }

    /// Whether another replica may lead by now, without this leader's knowledge. That is so unless each replica that a
    /// clean election may choose has fetched in this epoch since a time. `eligible` are those outside the in-sync set.
    pub fn may_be_replaced(&self, eligible: &[BrokerId], since_ms: u64) -> bool {
        let is_silent = |id: BrokerId| {
            self.followers.get(&id).is_none_or(|one| one.fetched_ms < Some(since_ms))
        };
        self.counted().chain(eligible.iter().copied()).any(|id| id != self.me && is_silent(id))
    }

    /// How many replicas are in sync, this one included.
    pub fn in_sync_count(&self) -> usize {
        self.in_sync.confirmed().len()
    }

    /// The replicas that the high watermark waits for: those that are in sync, may be, or are about to be.
    pub fn counted(&self) -> impl Iterator<Item = BrokerId> {
        self.in_sync.counted().iter().copied()
    }

    /// Whether the high watermark waits for no other replica.
    pub fn is_alone(&self) -> bool {
        self.in_sync.counted().len() == 1 && !self.in_sync.is_below_min()
    }

    /// The local log grew to `end`. Gives the new high watermark if it moved.
    pub fn appended(&mut self, end: EndOffset) -> Option<EndOffset> {
        self.own.log = self.own.log.max(end);
        self.advance()
    }

    /// The local log is on stable storage up to `end`. Gives the new high watermark if it moved.
    pub fn synced(&mut self, end: EndOffset) -> Option<EndOffset> {
        self.own.durable = self.own.durable.max(end.min(self.own.log));
        self.advance()
    }

    /// A follower has told how far it holds the log. Gives the new high watermark if it moved.
    ///
    /// A report may go back: a follower that was truncated holds less than it did.
    pub fn reported(&mut self, report: FollowerReport) -> Option<EndOffset> {
        self.take_report(report, false)
    }

    fn take_report(&mut self, report: FollowerReport, syncs: bool) -> Option<EndOffset> {
        let ends = Ends {
            syncs,
            log: report.log_end.min(self.own.log),
            durable: report.durable_end.min(report.log_end).min(self.own.log),
        };
        self.followers.entry(report.replica).or_default().ends = ends;
        self.advance()
    }

    /// A follower fetches. `known` is what the leader's log knows of the latest epoch in the follower's log.
    ///
    /// # Errors
    /// Both are not in the same epoch. The follower asks again once it has newer metadata.
    pub fn fetched(
        &mut self,
        by: FollowerRun,
        fetch: &FollowerFetch,
        known: Option<EpochEnd>,
        now_ms: u64,
    ) -> Result<Fetched, FetchRefused> {
        if fetch.epoch < self.epoch {
            return Err(FetchRefused::Fenced);
        }
        if fetch.epoch > self.epoch {
            return Err(FetchRefused::UnknownEpoch);
        }
        let log = fetch.log;
        if log.latest_epoch != LeaderEpoch::NONE {
            let known = known.ok_or(FetchRefused::NotBegun)?;
            if let Some(divergence) = known.divergence(log.log_end, log.latest_epoch) {
                return Ok(Fetched::Diverged(divergence));
            }
        }
        if !self.meet(by)? {
            return Ok(Fetched::InStep { moved: None });
        }
        let FollowerRun { replica, .. } = by;
        let report = FollowerReport { replica, log_end: log.log_end, durable_end: log.durable_end };
        let moved = self.take_report(report, log.syncs);
        if let Some(follower) = self.followers.get_mut(&replica) {
            (follower.log_start, follower.is_damaged) = (log.log_start, log.is_damaged);
            follower.is_full = log.is_full;
            follower.note_fetch(self.durability, self.own.log, now_ms);
        }
        Ok(Fetched::InStep { moved })
    }

    /// A follower has fetched at `at_ms` and not named this partition, because its last report still holds.
    pub fn heard(&mut self, by: FollowerRun, at_ms: u64) {
        if let Some(follower) = self.followers.get_mut(&by.replica)
            && follower.broker_epoch == Some(by.broker_epoch)
            && follower.fetched_ms < Some(at_ms)
        {
            follower.note_fetch(self.durability, self.own.log, at_ms);
        }
    }

    /// The followers in sync from which a consumer can read at an offset.
    pub fn followers_with(&self, offset: Offset) -> impl Iterator<Item = BrokerId> {
        let has = move |one: &Follower| {
            !one.is_damaged && one.log_start <= offset && offset.as_end() <= one.ends.log
        };
        let in_sync = self.in_sync.confirmed().iter().copied();
        in_sync.filter(move |id| self.followers.get(id).is_some_and(has))
    }

    /// Whether a follower that lacks committed records has fetched since a time.
    pub fn has_follower_behind(&self, since_ms: u64) -> bool {
        let mut alive = self.followers.values().filter(|one| one.fetched_ms >= Some(since_ms));
        alive.any(|follower| follower.ends.log < self.high_watermark)
    }

    /// The records before an offset are deleted. A replica that still has them does not join the in-sync set,
    /// because it would serve them again if it were elected.
    pub fn records_deleted(&mut self, before: Offset) {
        self.deleted_before = self.deleted_before.max(before);
    }

    /// The least log start of these followers and of all that the high watermark waits for. `None` if there are none.
    pub fn least_log_start(&self, also: impl Iterator<Item = BrokerId>) -> Option<Offset> {
        let others = self.in_sync.counted().iter().copied().chain(also).filter(|id| *id != self.me);
        others.map(|id| self.followers.get(&id).map_or(Offset(0), |one| one.log_start)).min()
    }

    /// Forgets what an earlier run of the follower's broker has told: a power cut may have shortened its log.
    /// Returns whether the fetch has news, which it has not if a later one has overtaken it.
    fn meet(&mut self, by: FollowerRun) -> Result<bool, FetchRefused> {
        let follower = self.followers.entry(by.replica).or_default();
        if Some(by.broker_epoch) < follower.broker_epoch {
            return Err(FetchRefused::Restarted);
        }
        if Some(by.broker_epoch) > follower.broker_epoch {
            *follower = Follower { broker_epoch: Some(by.broker_epoch), ..Follower::default() };
            self.in_sync.set_joining(by.replica, false);
        }
        let has_news = by.fetch_number >= follower.fetch_number;
        follower.fetch_number = follower.fetch_number.max(by.fetch_number);
        Ok(has_news)
    }

    /// The controller decided on the in-sync set. Gives the new high watermark if it moved.
    pub fn in_sync_changed(&mut self, in_sync: &[BrokerId]) -> Option<EndOffset> {
        self.in_sync.confirm(in_sync);
        self.advance()
    }

    /// The metadata of the partition has changed, or its configuration. Gives the new high watermark if it
    /// moved.
    pub fn follow_metadata(
        &mut self,
        in_sync: &[BrokerId],
        terms: InSyncTerms,
    ) -> Option<EndOffset> {
        self.in_sync.follow(in_sync, terms);
        self.advance()
    }

    /// Decides which replicas should be in sync. Gives the set to ask the controller for, if it is another one
    /// or if the answer to an earlier wish was lost. Call it every second or two, and not while a wish is on its
    /// way.
    ///
    /// `may_join` says whether the metadata lets a broker join that has registered with this epoch, -1 for any.
    /// The high watermark may have moved afterwards.
    pub fn review_in_sync(
        &mut self,
        now_ms: u64,
        limits: &InSyncLimits,
        may_join: impl Fn(BrokerId, i64) -> bool,
    ) -> Option<InSyncWish> {
        let since_ms = Some(*self.reviewed_since_ms.get_or_insert(now_ms));
        let mut joins = Vec::new();
        for (replica, follower) in &self.followers {
            if self.in_sync.confirmed().contains(replica) {
                continue;
            }
            let end = follower.ends.counted(self.durability);
            let is_close = may_join(*replica, follower.broker_epoch.unwrap_or(-1))
                && follower.is_close(end >= self.own.log, now_ms, limits);
            self.in_sync.set_joining(*replica, is_close);
            let has_deleted = follower.log_start >= self.deleted_before;
            if is_close && has_deleted && end >= self.high_watermark.max(self.start) {
                joins.push((*replica, follower.broker_epoch.unwrap_or(-1)));
            }
        }
        let stays = |replica: BrokerId| {
            let follower = self.followers.get(&replica).copied().unwrap_or_default();
            let has_all = follower.ends.counted(self.durability) >= self.own.log;
            let broker_epoch = follower.broker_epoch.unwrap_or(-1);
            let keeps_up = || {
                may_join(replica, broker_epoch)
                    && follower.keeps_up(has_all, now_ms, since_ms, limits)
            };
            (replica == self.me || keeps_up()).then_some((replica, broker_epoch))
        };
        let confirmed = self.in_sync.confirmed().iter();
        let is_news = self.in_sync.is_open()
            || !joins.is_empty()
            || confirmed.clone().any(|replica| stays(*replica).is_none());
        let wish = is_news.then(|| InSyncWish {
            leader_epoch: self.epoch,
            partition_epoch: self.in_sync.partition_epoch(),
            members: confirmed.filter_map(|replica| stays(*replica)).chain(joins).collect(),
        });
        if let Some(wish) = &wish {
            self.in_sync.request(wish.members.iter().map(|(replica, _)| *replica));
        }
        self.advance();
        wish
    }

    /// The set to ask the controller for if this leader's disk is full: the followers in sync that have room. `None` if they
    /// are too few to commit.
    pub fn hand_over(&self) -> Option<InSyncWish> {
        let with_room = |id: &BrokerId| {
            Some((*id, self.followers.get(id).filter(|one| !one.is_full)?.broker_epoch?))
        };
        let members: Vec<_> = self.in_sync.confirmed().iter().filter_map(with_room).collect();
        (members.len() >= self.in_sync.min().max(1)).then(|| InSyncWish {
            leader_epoch: self.epoch,
            partition_epoch: self.in_sync.partition_epoch(),
            members,
        })
    }

    /// The controller has answered a wish that named these epochs, or the answer is lost. Gives the new high
    /// watermark if it moved.
    pub fn in_sync_answered(
        &mut self,
        leader_epoch: LeaderEpoch,
        partition_epoch: i32,
        answer: &InSyncAnswer,
    ) -> Option<EndOffset> {
        if leader_epoch == self.epoch {
            self.in_sync.answered(partition_epoch, answer);
        }
        self.advance()
    }

    /// The topic's durability was changed. Gives the new high watermark if it moved; it never
    /// moves back, since what was answered stays answered.
    pub fn durability_changed(&mut self, durability: Durability) -> Option<EndOffset> {
        self.durability = durability;
        self.advance()
    }

    /// Which end counts.
    pub fn durability(&self) -> Durability {
        self.durability
    }

    /// Whether a follower has to be told to sync, because it works with a lower durability than this leader.
    pub fn wants_sync_of(&self, follower: &LogPosition) -> bool {
        self.durability == Durability::Fsync && !follower.syncs
    }

    /// Whether the high watermark cannot reach `end` before another replica has, or has joined.
    pub fn waits_for_others(&self, end: EndOffset) -> bool {
        let mut others = self.in_sync.counted().iter().filter(|replica| **replica != self.me);
        self.in_sync.is_below_min() || others.any(|replica| self.end_of(*replica) < end)
    }

    /// The end that counts of a replica.
    fn end_of(&self, replica: BrokerId) -> EndOffset {
        let ends = match replica == self.me {
            true => self.own,
            false => self.followers.get(&replica).map(|one| one.ends).unwrap_or_default(),
        };
        ends.counted(self.durability)
    }

    fn advance(&mut self) -> Option<EndOffset> {
        debug_assert!(self.high_watermark <= self.own.log, "committed more than was written");
        if self.in_sync.is_below_min() {
            return None;
        }
        let ends = self.in_sync.counted().iter().map(|replica| self.end_of(*replica));
        let least = ends.min().unwrap_or(self.high_watermark);
        if least <= self.high_watermark {
            return None;
        }
        self.high_watermark = least;
        Some(least)
    }
}

#[cfg(test)]
mod tests;
