//! Tracks the high watermark on a partition's leader.
//!
//! The high watermark is the lowest end offset of the replicas that are, or may be, in the ISR (see `in_sync.rs`).
//! [`Durability`] decides whether the synced or the written end counts. The high watermark does not advance while the
//! ISR is smaller than the topic's minimum (KIP-966).
//!
//! Invariants, checked in debug builds after every step: the high watermark never moves back and
//! never passes the leader's own log end.

mod hand_over;
mod transfer;

use crate::follower::{EpochEnd, FollowerFetch, LogPosition};
use crate::in_sync::{IsrLimits, IsrMetadata, IsrProposal, IsrResponse, IsrState};
use headwater_types::{BrokerId, EndOffset, LeaderEpoch, Offset};
use std::collections::BTreeMap;

/// Whether a record must be synced to disk on every in-sync replica before it counts as committed, or need only be in
/// their page caches.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum Durability {
    /// On stable storage, so the record survives a power cut of all replicas at once.
    #[default]
    Fsync,
    /// In the page cache, as in Apache Kafka. A record survives as long as one in-sync replica keeps running.
    Replicated,
}

/// A leader's initial state.
#[derive(Clone, Debug)]
pub struct LeaderStart {
    /// This broker.
    pub me: BrokerId,
    /// The epoch in which this broker leads.
    pub epoch: LeaderEpoch,
    /// When a record counts toward the high watermark: as soon as it is written, or only after an fsync.
    pub durability: Durability,
    /// The ISR that the controller confirmed. It contains `me`.
    pub in_sync: Vec<BrokerId>,
    /// End of the local log.
    pub log_end: EndOffset,
    /// The offset up to which the local log is synced to disk.
    pub durable_end: EndOffset,
    /// The highest high watermark that this replica knew before it became leader.
    pub high_watermark: EndOffset,
}

/// The log position that a follower reports in its fetch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FollowerReport {
    /// The follower.
    pub replica: BrokerId,
    /// The follower's log end offset.
    pub log_end: EndOffset,
    /// The offset up to which the follower's log is on stable storage.
    pub durable_end: EndOffset,
}

/// The sender of a follower fetch, and the fetch's sequence number.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FollowerRun {
    /// The follower.
    pub replica: BrokerId,
    /// The follower's broker epoch, which increases each time that broker starts.
    pub broker_epoch: i64,
    /// Increases with each fetch within one broker epoch. A follower fetches over several connections, so fetches may
    /// arrive out of order.
    pub fetch_number: u64,
}

/// The result of the leader's check of a fetch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fetched {
    /// The follower's log is a prefix of the leader's, so the leader accepts its reported position.
    InStep {
        /// The new high watermark, if the follower's reported position advanced it.
        moved: Option<EndOffset>,
    },
    /// The follower must truncate its log first.
    Diverged(EpochEnd),
}

/// Why a leader rejects a fetch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FetchRefused {
    /// The fetch has an older leader epoch than the leader's.
    Fenced,
    /// The follower is in a later epoch than this broker knows.
    UnknownEpoch,
    /// The leader's log has not recorded the start of the current leader epoch yet, so it cannot look up where the
    /// follower's latest epoch ends.
    NotBegun,
    /// The follower's broker has restarted since it sent the fetch.
    Restarted,
}

/// One replica's log end offset, and the offset up to which its log is fsynced.
#[derive(Clone, Copy, Debug, Default)]
struct EndOffsets {
    log: EndOffset,
    durable: EndOffset,
    /// Whether the replica fsyncs everything that it appends: see [`LogPosition::syncs`].
    syncs: bool,
}

impl EndOffsets {
    fn effective_end(self, durability: Durability) -> EndOffset {
        match durability {
            Durability::Fsync => self.durable,
            Durability::Replicated if self.syncs => self.durable,
            Durability::Replicated => self.log,
        }
    }
}

/// The leader's log end offset at time `at_ms`. A follower that reaches it counts as having been caught up at that
/// time.
#[derive(Clone, Copy, Debug)]
struct CatchUpTarget {
    end: EndOffset,
    at_ms: u64,
}

/// The leader's state for one follower in the current epoch.
#[derive(Clone, Copy, Debug, Default)]
struct FollowerState {
    ends: EndOffsets,
    /// The follower has durably deleted the records before this offset.
    log_start: Offset,
    is_damaged: bool,
    is_full: bool,
    /// The broker epoch in the follower's last fetch, or `None` if it has not fetched.
    broker_epoch: Option<i64>,
    /// The highest sequence number among this follower's fetches.
    fetch_number: u64,
    /// When the follower last fetched.
    fetched_ms: Option<u64>,
    /// The log end that the follower must reach to count as caught up again.
    catch_up_target: Option<CatchUpTarget>,
    /// The last caught-up time: the follower has all records that the leader had then.
    caught_up_ms: Option<u64>,
}

impl FollowerState {
    /// Updates the follower's last caught-up time. Under load a follower never reaches the leader's current log end, so
    /// reaching an earlier log end counts as being caught up at that earlier time.
    fn update_caught_up_time(
        &mut self,
        durability: Durability,
        leaders_end: EndOffset,
        now_ms: u64,
    ) {
        let end = self.ends.effective_end(durability);
        let now = CatchUpTarget { end: leaders_end, at_ms: now_ms };
        self.fetched_ms = Some(now_ms);
        if end >= leaders_end {
            self.caught_up_ms = Some(now_ms);
        } else if let Some(reached) = self.catch_up_target.filter(|target| end >= target.end) {
            self.caught_up_ms = self.caught_up_ms.max(Some(reached.at_ms));
        } else if self.catch_up_target.is_some() {
            return;
        }
        self.catch_up_target = Some(now);
    }

    /// Whether the follower has fetched and caught up recently enough for the limits in `max`. If it has not done
    /// either of these yet, that time is measured from `since_ms`.
    fn is_caught_up(
        &self,
        has_all: bool,
        now_ms: u64,
        since_ms: Option<u64>,
        max: &IsrLimits,
    ) -> bool {
        let is_within = |at_ms: Option<u64>, max_ms: u64| {
            at_ms.or(since_ms).is_some_and(|at_ms| now_ms.saturating_sub(at_ms) <= max_ms)
        };
        is_within(self.fetched_ms, max.silence_max_ms)
            && (has_all || !self.is_full && is_within(self.caught_up_ms, max.lag_max_ms))
    }

    /// Whether the follower's lag is small enough that adding it to the ISR would not stall `acks=all` producers.
    fn is_nearly_caught_up(&self, has_all: bool, now_ms: u64, max: &IsrLimits) -> bool {
        let max = IsrLimits {
            silence_max_ms: max.silence_max_ms.min(max.join_lag_max_ms),
            lag_max_ms: max.lag_max_ms.min(max.join_lag_max_ms),
            ..*max
        };
        self.is_caught_up(has_all, now_ms, None, &max)
    }
}

/// The leader's view of one partition.
#[derive(Clone, Debug)]
pub struct Leader {
    broker_id: BrokerId,
    epoch: LeaderEpoch,
    /// The log end offset when this broker became leader. Earlier records may have the same leader epoch, so this is
    /// not always the epoch's start offset.
    start: EndOffset,
    /// A client may have been told that the records before this offset are deleted. So a replica cannot join the ISR
    /// until its log start offset reaches this offset.
    deleted_before: Offset,
    durability: Durability,
    local: EndOffsets,
    /// The followers that have reported their progress in this leader epoch.
    followers: BTreeMap<BrokerId, FollowerState>,
    isr: IsrState,
    /// The time of the first ISR check. A follower's inactivity counts only from then on.
    first_isr_check_ms: Option<u64>,
    hand_over: Box<hand_over::HandOverState>,
    high_watermark: EndOffset,
}

impl Leader {
    /// Creates the leader state for a replica that was just elected, or that is already the leader when the broker
    /// starts.
    pub fn new(start: LeaderStart) -> Self {
        Self::with_isr_metadata(start, IsrMetadata::default())
    }

    /// Like `new`, with the ISR's metadata.
    pub(crate) fn with_isr_metadata(start: LeaderStart, isr_metadata: IsrMetadata) -> Self {
        let mut leader = Self {
            broker_id: start.me,
            epoch: start.epoch,
            start: start.log_end,
            deleted_before: Offset(0),
            durability: start.durability,
            local: EndOffsets { log: start.log_end, durable: start.durable_end, syncs: false },
            followers: BTreeMap::new(),
            isr: IsrState::new(start.me, &start.in_sync, isr_metadata),
            first_isr_check_ms: None,
            hand_over: Box::default(),
            high_watermark: start.high_watermark.min(start.log_end),
        };
        leader.advance_high_watermark();
        leader
    }

    /// The epoch in which this broker leads.
    pub fn epoch(&self) -> LeaderEpoch {
        self.epoch
    }

    /// The high watermark. All records before it are committed.
    pub fn high_watermark(&self) -> EndOffset {
        self.high_watermark
    }

    /// Whether the high watermark is still below the offset at which this leader started. Then an earlier leader may
    /// have reported a higher one (KIP-207).
    pub fn lags_behind_its_start(&self) -> bool {
        self.high_watermark < self.start
    }

    /// Whether another replica may have been elected without this leader knowing: true if any replica that could win a
    /// clean election has not fetched from this leader since `since_ms`. `eligible` lists such replicas outside the
    /// ISR.
    pub fn may_be_replaced(&self, eligible: &[BrokerId], since_ms: u64) -> bool {
        let is_silent = |id: BrokerId| {
            self.followers.get(&id).is_none_or(|one| one.fetched_ms < Some(since_ms))
        };
        self.maximal_isr()
            .chain(eligible.iter().copied())
            .any(|id| id != self.broker_id && is_silent(id))
    }

    /// The size of the committed ISR, including the leader.
    pub fn in_sync_count(&self) -> usize {
        self.isr.committed().len()
    }

    /// The maximal ISR, which the high watermark waits for: the committed ISR, plus replicas whose addition is pending
    /// or has an unknown outcome.
    pub fn maximal_isr(&self) -> impl Iterator<Item = BrokerId> {
        self.isr.maximal().iter().copied()
    }

    /// Whether the leader can advance the high watermark without waiting for any other replica.
    pub fn is_alone(&self) -> bool {
        self.isr.maximal().len() == 1 && !self.isr.is_under_min_isr()
    }

    /// Records that the local log grew to `end`. Returns the new high watermark if it moved.
    pub fn appended(&mut self, end: EndOffset) -> Option<EndOffset> {
        self.local.log = self.local.log.max(end);
        self.advance_high_watermark()
    }

    /// Records that the local log is on stable storage up to `end`. Returns the new high watermark if it moved.
    pub fn synced(&mut self, end: EndOffset) -> Option<EndOffset> {
        self.local.durable = self.local.durable.max(end.min(self.local.log));
        self.advance_high_watermark()
    }

    /// Records a follower's reported log position. Returns the new high watermark if it moved.
    ///
    /// The position may move back, because the follower may have truncated its log.
    pub fn reported(&mut self, report: FollowerReport) -> Option<EndOffset> {
        self.update_follower_position(report, false)
    }

    fn update_follower_position(
        &mut self,
        report: FollowerReport,
        syncs: bool,
    ) -> Option<EndOffset> {
        let ends = EndOffsets {
            syncs,
            log: report.log_end.min(self.local.log),
            durable: report.durable_end.min(report.log_end).min(self.local.log),
        };
        self.followers.entry(report.replica).or_default().ends = ends;
        self.advance_high_watermark()
    }

    /// Handles a follower's fetch. `known` is where the follower's latest epoch ends in the leader's log.
    ///
    /// # Errors
    /// Leader and follower are in different epochs. The follower retries once it has newer metadata.
    pub fn handle_fetch(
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
        if !self.check_fetcher(by)? {
            return Ok(Fetched::InStep { moved: None });
        }
        let FollowerRun { replica, .. } = by;
        let report = FollowerReport { replica, log_end: log.log_end, durable_end: log.durable_end };
        let moved = self.update_follower_position(report, log.syncs);
        if let Some(follower) = self.followers.get_mut(&replica) {
            (follower.log_start, follower.is_damaged) = (log.log_start, log.is_damaged);
            follower.is_full = log.is_full;
            follower.update_caught_up_time(self.durability, self.local.log, now_ms);
        }
        Ok(Fetched::InStep { moved })
    }

    /// Records a fetch at `at_ms` that omitted this partition, because the follower's position has not changed.
    pub fn record_idle_fetch(&mut self, by: FollowerRun, at_ms: u64) {
        if let Some(follower) = self.followers.get_mut(&by.replica)
            && follower.broker_epoch == Some(by.broker_epoch)
            && follower.fetched_ms < Some(at_ms)
        {
            follower.update_caught_up_time(self.durability, self.local.log, at_ms);
        }
    }

    /// The in-sync followers that can serve a consumer's fetch at `offset`.
    pub fn followers_with(&self, offset: Offset) -> impl Iterator<Item = BrokerId> {
        let has = move |one: &FollowerState| {
            !one.is_damaged && one.log_start <= offset && offset.as_end() <= one.ends.log
        };
        let in_sync = self.isr.committed().iter().copied();
        in_sync.filter(move |id| self.followers.get(id).is_some_and(has))
    }

    /// Whether a follower that lacks committed records has fetched since `since_ms`.
    pub fn has_follower_behind(&self, since_ms: u64) -> bool {
        let mut alive = self.followers.values().filter(|one| one.fetched_ms >= Some(since_ms));
        alive.any(|follower| follower.ends.log < self.high_watermark)
    }

    /// Notes that the records below `before` were deleted. A replica that still has them cannot join the ISR, because
    /// it would serve them again if it were elected.
    pub fn records_deleted(&mut self, before: Offset) {
        self.deleted_before = self.deleted_before.max(before);
    }

    /// The lowest log start offset among the followers in the maximal ISR or in `also`. `None` if there are no such
    /// followers.
    pub fn least_log_start(&self, also: impl Iterator<Item = BrokerId>) -> Option<Offset> {
        let others =
            self.isr.maximal().iter().copied().chain(also).filter(|id| *id != self.broker_id);
        others.map(|id| self.followers.get(&id).map_or(Offset(0), |one| one.log_start)).min()
    }

    /// Resets the follower's state if its broker has restarted, because a power cut may have shortened its log. Returns
    /// `false` if the fetch is stale because a later one arrived first.
    fn check_fetcher(&mut self, by: FollowerRun) -> Result<bool, FetchRefused> {
        let follower = self.followers.entry(by.replica).or_default();
        if Some(by.broker_epoch) < follower.broker_epoch {
            return Err(FetchRefused::Restarted);
        }
        if Some(by.broker_epoch) > follower.broker_epoch {
            *follower =
                FollowerState { broker_epoch: Some(by.broker_epoch), ..FollowerState::default() };
            self.isr.set_joining(by.replica, false);
        }
        let has_news = by.fetch_number >= follower.fetch_number;
        follower.fetch_number = follower.fetch_number.max(by.fetch_number);
        Ok(has_news)
    }

    /// Applies a change of the partition's metadata or configuration. Returns the new high watermark if it moved.
    pub fn follow_metadata(
        &mut self,
        in_sync: &[BrokerId],
        isr_metadata: IsrMetadata,
    ) -> Option<EndOffset> {
        self.isr.apply_metadata(in_sync, isr_metadata);
        self.advance_high_watermark()
    }

    /// Decides which replicas should be in the ISR. Returns a request for the controller if the ISR should change, or
    /// if the response to an earlier request was lost. Call it every second or two, but not while a request is in
    /// flight.
    ///
    /// `may_join` returns whether the metadata allows a broker with the given broker epoch (-1 for any) to join the
    /// ISR. This method may also advance the high watermark.
    pub fn propose_isr_change(
        &mut self,
        now_ms: u64,
        limits: &IsrLimits,
        may_join: impl Fn(BrokerId, i64) -> bool,
    ) -> Option<IsrProposal> {
        let since_ms = Some(*self.first_isr_check_ms.get_or_insert(now_ms));
        let mut joins = Vec::new();
        for (replica, follower) in &self.followers {
            if self.isr.committed().contains(replica) {
                continue;
            }
            let end = follower.ends.effective_end(self.durability);
            let is_close = may_join(*replica, follower.broker_epoch.unwrap_or(-1))
                && follower.is_nearly_caught_up(end >= self.local.log, now_ms, limits)
                && !self.lags_at_stop(*replica, now_ms);
            self.isr.set_joining(*replica, is_close);
            let has_deleted = follower.log_start >= self.deleted_before;
            if is_close && has_deleted && end >= self.high_watermark.max(self.start) {
                joins.push((*replica, follower.broker_epoch.unwrap_or(-1)));
            }
        }
        let stays = |replica: BrokerId| {
            let mut follower = self.followers.get(&replica).copied().unwrap_or_default();
            follower.is_full = self.drops_as_full(replica);
            let has_all = follower.ends.effective_end(self.durability) >= self.local.log;
            let broker_epoch = follower.broker_epoch.unwrap_or(-1);
            let keeps_up = || {
                may_join(replica, broker_epoch)
                    && follower.is_caught_up(has_all, now_ms, since_ms, limits)
                    && !self.lags_at_stop(replica, now_ms)
            };
            (replica == self.broker_id || keeps_up()).then_some((replica, broker_epoch))
        };
        let confirmed = self.isr.committed().iter();
        let is_news = self.isr.is_in_flight()
            || !joins.is_empty()
            || confirmed.clone().any(|replica| stays(*replica).is_none());
        let proposal = is_news.then(|| IsrProposal {
            leader_epoch: self.epoch,
            partition_epoch: self.isr.partition_epoch(),
            members: confirmed.filter_map(|replica| stays(*replica)).chain(joins).collect(),
        });
        if let Some(proposal) = &proposal {
            self.isr.propose(proposal.members.iter().map(|(replica, _)| *replica));
        }
        self.advance_high_watermark();
        proposal
    }

    /// Handles the controller's response to an ISR change request with these epochs, or the loss of that response.
    /// Returns the new high watermark if it moved.
    pub fn handle_isr_response(
        &mut self,
        leader_epoch: LeaderEpoch,
        partition_epoch: i32,
        response: &IsrResponse,
    ) -> Option<EndOffset> {
        if leader_epoch == self.epoch {
            self.isr.handle_response(partition_epoch, response);
        }
        self.advance_high_watermark()
    }

    /// Applies a change of the topic's durability. Returns the new high watermark if it advanced. A stricter mode never
    /// lowers the high watermark, because acknowledgements cannot be revoked.
    pub fn durability_changed(&mut self, durability: Durability) -> Option<EndOffset> {
        self.durability = durability;
        self.advance_high_watermark()
    }

    /// Returns the durability mode, which decides whether written or only fsynced records count toward the high
    /// watermark.
    pub fn durability(&self) -> Durability {
        self.durability
    }

    /// Whether the leader must ask a follower to fsync its log: the leader requires fsync, but the follower reports
    /// that it does not fsync its appends.
    pub fn wants_sync_of(&self, follower: &LogPosition) -> bool {
        self.durability == Durability::Fsync && !follower.syncs
    }

    /// Whether the high watermark cannot reach `end` until another replica reaches it or joins the ISR.
    pub fn waits_for_others(&self, end: EndOffset) -> bool {
        let mut others = self.isr.maximal().iter().filter(|replica| **replica != self.broker_id);
        self.isr.is_under_min_isr() || others.any(|replica| self.end_of(*replica) < end)
    }

    /// The replica's offset that counts toward the high watermark: its log end offset, or its synced end offset if the
    /// topic requires fsync.
    fn end_of(&self, replica: BrokerId) -> EndOffset {
        let ends = match replica == self.broker_id {
            true => self.local,
            false => self.followers.get(&replica).map(|one| one.ends).unwrap_or_default(),
        };
        ends.effective_end(self.durability)
    }

    fn advance_high_watermark(&mut self) -> Option<EndOffset> {
        debug_assert!(self.high_watermark <= self.local.log, "committed more than was written");
        if self.isr.is_under_min_isr() {
            return None;
        }
        let ends = self.isr.maximal().iter().map(|replica| self.end_of(*replica));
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
