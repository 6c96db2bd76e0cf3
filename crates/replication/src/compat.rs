//! The former names of renamed methods, kept for compatibility with earlier releases.

use crate::{
    EpochEnd, FetchRefused, Fetched, Follower, FollowerFetch, FollowerRun, IsrLimits, IsrMetadata,
    IsrProposal, IsrResponse, Leader, LeaderResponse, LeaderStart, LogPosition, Step,
};
use headwater_types::{BrokerId, EndOffset, LeaderEpoch};

impl Follower {
    /// The former name of [`Self::handle_response`].
    pub fn answered(
        &mut self,
        fetch: &FollowerFetch,
        response: LeaderResponse,
        log: LogPosition,
        end_of: impl FnOnce(LeaderEpoch) -> Option<EpochEnd>,
    ) -> Step {
        self.handle_response(fetch, response, log, end_of)
    }
}

impl Leader {
    /// The former name of [`Self::with_isr_metadata`].
    pub fn with_terms(start: LeaderStart, isr_metadata: IsrMetadata) -> Self {
        Self::with_isr_metadata(start, isr_metadata)
    }

    /// The former name of [`Self::maximal_isr`].
    pub fn counted(&self) -> impl Iterator<Item = BrokerId> {
        self.maximal_isr()
    }

    /// The former name of [`Self::handle_fetch`].
    ///
    /// # Errors
    /// As [`Self::handle_fetch`].
    pub fn fetched(
        &mut self,
        by: FollowerRun,
        fetch: &FollowerFetch,
        known: Option<EpochEnd>,
        now_ms: u64,
    ) -> Result<Fetched, FetchRefused> {
        self.handle_fetch(by, fetch, known, now_ms)
    }

    /// The former name of [`Self::record_idle_fetch`].
    pub fn heard(&mut self, by: FollowerRun, at_ms: u64) {
        self.record_idle_fetch(by, at_ms)
    }

    /// The former name of [`Self::propose_isr_change`].
    pub fn review_in_sync(
        &mut self,
        now_ms: u64,
        limits: &IsrLimits,
        may_join: impl Fn(BrokerId, i64) -> bool,
    ) -> Option<IsrProposal> {
        self.propose_isr_change(now_ms, limits, may_join)
    }

    /// The former name of [`Self::handle_isr_response`].
    pub fn in_sync_answered(
        &mut self,
        leader_epoch: LeaderEpoch,
        partition_epoch: i32,
        response: &IsrResponse,
    ) -> Option<EndOffset> {
        self.handle_isr_response(leader_epoch, partition_epoch, response)
    }
}
