//! Aliases that keep the method names of earlier releases available.

use crate::{
    BrokerLogDir, CleanerMetrics, ConnectionId, FrameError, HousekeepingFailures, LogOffsets, Node,
    NodeEvent, Outbox, Partition, PartitionError, PeerIdentity, PendingAppend, Reply, Timer,
    TransactionMetrics, Worker,
};
use headwater_log::LogDir;
use headwater_protocol::messages::describe_cluster::DescribeClusterRequest;
use headwater_types::{BrokerId, LeaderEpoch, Now, Ticket};
use std::sync::Arc;

impl BrokerLogDir {
    /// The former name of [`Self::storage`].
    pub fn log_folder(&self) -> &LogDir {
        self.storage()
    }
}

impl Node {
    /// The former name of [`Self::run_housekeeping`].
    pub fn keep_house(&self, now: Now, out: &mut Outbox) -> HousekeepingFailures {
        self.run_housekeeping(now, out)
    }

    /// The former name of [`Self::log_dirs`].
    pub fn folders(&self) -> &[Arc<BrokerLogDir>] {
        self.log_dirs()
    }

    /// The former name of [`Self::take_events`].
    pub fn take_facts(&self) -> Vec<NodeEvent> {
        self.take_events()
    }

    /// The former name of [`Self::take_truncations`].
    pub fn take_cuts(&self) -> Vec<crate::TruncatedRecords> {
        self.take_truncations()
    }

    /// The former name of [`Self::poll_groups`].
    pub fn attend(&self, partition: i32, now: Now, out: &mut Outbox) {
        self.poll_groups(partition, now, out)
    }

    /// The former name of [`Self::cleaner_metrics`].
    pub fn cleaning_figures(&self) -> CleanerMetrics {
        self.cleaner_metrics()
    }

    /// The former name of [`Self::run_timer`].
    pub fn run_due(&self, timer: Timer, now: Now, out: &mut Outbox) {
        self.run_timer(timer, now, out)
    }

    /// The former name of [`Self::transaction_metrics`].
    pub fn transaction_figures(&self, now: Now) -> TransactionMetrics {
        self.transaction_metrics(now)
    }
}

impl Partition {
    /// The former name of [`Self::log_dir`].
    pub fn folder(&self) -> Arc<BrokerLogDir> {
        self.log_dir()
    }

    /// The former name of [`Self::is_append_committed`].
    ///
    /// # Errors
    /// As [`Self::is_append_committed`].
    pub fn is_kept(&self, pending_append: PendingAppend) -> Result<bool, PartitionError> {
        self.is_append_committed(pending_append)
    }

    /// The former name of [`Self::maximal_isr`].
    pub fn counted_replicas(&self) -> Vec<BrokerId> {
        self.maximal_isr()
    }

    /// The former name of [`Self::wait_for_high_watermark`].
    pub fn wait_for_move(&self, ticket: Ticket) {
        self.wait_for_high_watermark(ticket)
    }

    /// The former name of [`Self::offsets`].
    ///
    /// # Errors
    /// As [`Self::offsets`].
    pub fn ends(&self, current_epoch: LeaderEpoch, now: Now) -> Result<LogOffsets, PartitionError> {
        self.offsets(current_epoch, now)
    }
}

impl PeerIdentity {
    /// The former name of [`Self::request`].
    pub fn question() -> DescribeClusterRequest {
        Self::request()
    }
}

impl Worker {
    /// The former name of [`Self::respond`].
    ///
    /// # Errors
    /// As [`Self::respond`].
    pub fn answer(&mut self, id: ConnectionId, reply: Reply) -> Result<(), FrameError> {
        self.respond(id, reply)
    }
}
