//! Maintains the ISRs of the partitions that this broker leads.
//!
//! Leaders check their followers at each tick, or at every fourth for idle partitions. The proposed ISR changes go to
//! the controller together, one command at a time. A leader does not depend on a response: it counts both the old and
//! the new ISR until it knows which is in force, and retries.

use crate::node::{Node, View};
use crate::outbox::Outbox;
use crate::partition::Partition;
use headwater_metadata::command::{
    AlterPartition, AlteredPartition, CommandReply, ItemResult, PartitionAlteration,
};
use headwater_metadata::image::Image;
use headwater_metadata::internal::{OpenOutcome, OpenReply};
use headwater_metadata::limits::RECORDS_PER_COMMAND_MAX;
use headwater_replication::{InSyncAnswer, InSyncLimits};
use headwater_types::{ErrorCode, Now};
use parking_lot::Mutex;

/// The longest gap between two reviews for which a follower's silence counts, in ms. After a longer gap this process
/// may have been paused, with the followers' fetches still unread.
const REVIEW_GAP_MAX_MS: u64 = 3_000;

/// The maximum lag of a replica that joins the ISR, in ms.
const JOIN_LAG_MAX_MS: u64 = 2_000;

/// The timeout for the controller's response, in ms. After it the outcome is unknown, and the leaders retry.
const ANSWER_MAX_MS: u64 = 30_000;

/// When the ISRs were last reviewed, on the monotonic clock.
#[derive(Default)]
pub(crate) struct InSyncReviews(Mutex<Times>);

#[derive(Default)]
struct Times {
    reviewed_ms: Option<u64>,
    /// When the command in flight was sent.
    asked_ms: Option<u64>,
}

impl InSyncReviews {
    /// Whether a review may take place now.
    fn begin(&self, now_ms: u64) -> bool {
        let times = &mut *self.0.lock();
        let is_within = |at_ms: u64, max_ms: u64| now_ms.saturating_sub(at_ms) <= max_ms;
        let before_ms = times.reviewed_ms.replace(now_ms);
        times.asked_ms = times.asked_ms.filter(|asked_ms| is_within(*asked_ms, ANSWER_MAX_MS));
        times.asked_ms.is_none()
            && before_ms.is_some_and(|before_ms| is_within(before_ms, REVIEW_GAP_MAX_MS))
    }
}

/// One review of the in-sync sets, while a tick visits the partitions.
pub(crate) struct InSyncReview<'a> {
    image: &'a Image,
    limits: InSyncLimits,
    command: AlterPartition,
}

impl InSyncReview<'_> {
    /// Adds a partition's proposed ISR change, if this broker leads it and the command has room.
    pub fn visit(&mut self, partition: &Partition, now: Now, out: &mut Outbox) {
        let wishes = &mut self.command.partitions;
        if wishes.len() < RECORDS_PER_COMMAND_MAX {
            wishes.extend(partition.review_in_sync(now, &self.limits, self.image, out));
        }
    }
}

impl Node {
    /// Begins a review, if one is allowed now.
    pub(crate) fn begin_review<'a>(&self, view: &'a View, now: Now) -> Option<InSyncReview<'a>> {
        let image = &view.image;
        let is_alone = image.brokers().nth(1).is_none();
        // The controller rejects ISR changes from a broker that is fenced or about to stop.
        let me = image.broker(self.me()).filter(|me| me.is_active() && !is_alone);
        let me = me.filter(|_| self.replication.isr_checks.begin(now.monotonic_ms))?;
        let limits = InSyncLimits {
            silence_max_ms: view.settings.broker_session_timeout_ms,
            lag_max_ms: view.settings.replica_lag_time_max_ms,
            join_lag_max_ms: JOIN_LAG_MAX_MS,
        };
        let command =
            AlterPartition { broker: me.id, broker_epoch: me.epoch, partitions: Vec::new() };
        Some(InSyncReview { image, limits, command })
    }

    /// Sends the proposed ISR changes to the controller.
    pub(crate) fn end_review(&self, review: InSyncReview<'_>, now: Now, out: &mut Outbox) {
        if !review.command.partitions.is_empty() {
            self.replication.isr_checks.0.lock().asked_ms = Some(now.monotonic_ms);
            out.alter_partition(review.command);
        }
    }

    /// Handles the controller's response to proposed ISR changes, or its loss. This broker's metadata
    /// includes the decision by now, unless it lags.
    pub(crate) fn handle_alter_partition_reply(
        &self,
        asked: &AlterPartition,
        outcome: OpenOutcome,
        out: &mut Outbox,
    ) {
        self.replication.isr_checks.0.lock().asked_ms = None;
        let results = match outcome {
            Ok(OpenReply::Plain(CommandReply::PartitionsAltered(results))) => results,
            Ok(_) | Err(_) => Vec::new(),
        };
        let view = self.view();
        let mut results = results.into_iter().map(|(_, result)| result);
        for wish in &asked.partitions {
            let answer = results.next().map_or(InSyncAnswer::Unknown, |one| answer_of(wish, one));
            if let Some(partition) = view.partitions.get(&wish.partition) {
                partition.in_sync_answered(wish, &answer, out);
            }
        }
    }
}

fn answer_of(wish: &PartitionAlteration, result: ItemResult<AlteredPartition>) -> InSyncAnswer {
    match result {
        Ok(now) if now.leader_epoch == wish.leader_epoch => {
            InSyncAnswer::Decided { in_sync: now.isr, partition_epoch: now.partition_epoch }
        }
        // A member of the proposed ISR is fenced or has restarted. All other errors mean that the controller and this
        // broker have different metadata, so an earlier proposal may have been accepted.
        Err(error) if error.code == ErrorCode::IneligibleReplica => InSyncAnswer::Refused,
        Ok(_) | Err(_) => InSyncAnswer::Unknown,
    }
}
