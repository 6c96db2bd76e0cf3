//! Transaction metrics.

use crate::node::Node;
use headwater_types::Now;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

/// One broker's transaction metrics. Counts begin at its startup.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct TransactionMetrics {
    /// The number of transactional ids that this broker coordinates.
    pub ids: usize,
    /// The number of incomplete transactions that this broker coordinates.
    pub open: usize,
    /// The age of the oldest open transaction, in ms.
    pub oldest_age_ms: i64,
    /// Transactions whose Complete record could not be appended yet.
    pub awaiting_log: usize,
    /// The number of transaction markers whose partition has no leader.
    pub leaderless_markers: u64,
    /// Committed transactions, each timed from the decision to commit until all markers are committed.
    pub commits: Timed,
    /// Aborted transactions, each timed from the decision to abort until all markers are committed.
    pub aborts: Timed,
    /// Verification requests from this broker's partitions to coordinators.
    pub verifications: Timed,
    /// Verifications that a coordinator has rejected or not answered.
    pub failed_verifications: u64,
    /// The number of partitions led by this broker with a late transaction: the oldest open one has been idle for over
    /// 5 minutes longer than the maximum transaction timeout.
    pub late_partitions: usize,
}

/// The count and total duration of one kind of operation.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Timed {
    /// The number of occurrences.
    pub count: u64,
    /// The total duration of all occurrences, in ms.
    pub sum_ms: u64,
}

/// The metrics that are updated as events happen.
#[derive(Default)]
pub(crate) struct TransactionCounters {
    pub(super) leaderless_markers: AtomicU64,
    pub(super) commits: LatencyCounter,
    pub(super) aborts: LatencyCounter,
    pub(super) verifications: LatencyCounter,
    pub(super) failed_verifications: AtomicU64,
}

#[derive(Default)]
pub(super) struct LatencyCounter {
    count: AtomicU64,
    sum_ms: AtomicU64,
}

impl LatencyCounter {
    pub fn add(&self, took_ms: u64) {
        self.count.fetch_add(1, Relaxed);
        self.sum_ms.fetch_add(took_ms, Relaxed);
    }

    fn read(&self) -> Timed {
        Timed { count: self.count.load(Relaxed), sum_ms: self.sum_ms.load(Relaxed) }
    }
}

impl Node {
    /// This broker's transaction metrics.
    pub fn transaction_metrics(&self, now: Now) -> TransactionMetrics {
        let counters = &self.transactions.counters;
        let mut all = TransactionMetrics {
            leaderless_markers: counters.leaderless_markers.load(Relaxed),
            commits: counters.commits.read(),
            aborts: counters.aborts.read(),
            verifications: counters.verifications.read(),
            failed_verifications: counters.failed_verifications.load(Relaxed),
            late_partitions: self.transactions.blocked.late_count(),
            ..TransactionMetrics::default()
        };
        for hosted in self.transactions.coordinator.all() {
            hosted.with_machine(|transactions| {
                all.ids += transactions.count();
                for (_, known) in transactions.open() {
                    all.open += 1;
                    all.awaiting_log += usize::from(known.lacks_complete_record());
                    // A transaction without partitions never began, so it has no age. This happens with
                    // `transaction.version` 2, where a producer may abort before it has written anything.
                    if !known.partitions.is_empty() {
                        let age_ms = now.wall_ms.saturating_sub(known.started_ms);
                        all.oldest_age_ms = all.oldest_age_ms.max(age_ms);
                    }
                }
            });
        }
        all
    }
}
