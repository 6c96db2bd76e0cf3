//! Calls that only this crate's tokio shell makes.

use super::{Closing, Consumer};
use crate::core::TopicPartition;
use crate::core::incidents::Incidents;

/// The most time that a closing consumer reserves for leaving its group, in ms.
const LEAVE_MS_MAX: u64 = 1_000;

impl Consumer {
    pub(crate) fn take_incidents(&mut self) -> Incidents {
        std::mem::take(&mut self.fetcher.incidents)
    }

    /// Whether records or errors may be waiting, with no rebalance event before them.
    pub(crate) fn has_backlog(&self) -> bool {
        !self.ownership.has_events() && self.fetcher.has_records_or_errors()
    }

    /// Whether partitions were lost and the application has not been notified yet.
    pub(crate) fn has_lost(&self) -> bool {
        self.ownership.has_lost()
    }

    /// Whether `take_partition_end` has a result for an application that uses it.
    pub(crate) fn has_partition_end(&self) -> bool {
        self.fetcher.tracks_ends && self.positions.iter().any(|(_, it)| it.new_end().is_some())
    }

    /// A partition whose end the application has reached, and its position. Each end is returned once.
    pub(crate) fn take_partition_end(&mut self) -> Option<(TopicPartition, i64)> {
        self.fetcher.tracks_ends = true;
        if self.ownership.has_events() {
            return None;
        }
        let (partition, offset) =
            self.positions.iter().find_map(|(at, it)| it.new_end().map(|end| (at.clone(), end)))?;
        self.positions.get_mut(&partition)?.reported_end = Some(offset);
        Some((partition, offset))
    }

    /// Stops enforcing `max.poll.interval.ms`, because the application is shutting down.
    pub(crate) fn stop_poll_timer(&mut self) {
        self.last_poll_ms = None;
    }

    /// Like [`Consumer::close`], but finishes at the deadline even if no broker responds.
    pub(crate) fn close_by(&mut self, now_ms: u64, deadline_ms: u64) {
        self.close();
        self.close_deadline_ms = deadline_ms;
        if let Closing::Committing { until_ms } = &mut self.closing {
            let leave_ms = (deadline_ms.saturating_sub(now_ms) / 4).min(LEAVE_MS_MAX);
            *until_ms = Some(deadline_ms - leave_ms);
        }
    }

    /// Whether the consumer has closed without a response to its last commit.
    pub(crate) fn has_close_timed_out(&self) -> bool {
        self.closing == Closing::Finished && !self.commits.is_idle()
    }
}
