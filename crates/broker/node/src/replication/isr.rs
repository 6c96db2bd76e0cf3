//! Maintains the ISRs of the partitions that this broker leads.
//!
//! Leaders check their followers at each tick, or at every fourth tick for idle partitions. The proposed ISR changes
//! are batched, with one command in flight to the controller at a time. A lost response is safe: the leader retries,
//! and its high watermark waits for both the old and the new ISR until the outcome is known.

use crate::events::NodeEvent;
use crate::node::{Node, View};
use crate::outbox::Outbox;
use crate::partition::Partition;
use headwater_metadata::command::{
    AlterPartition, AlteredPartition, CommandOutcome, CommandReply, ItemResult, PartitionAlteration,
};
use headwater_metadata::image::Image;
use headwater_metadata::limits::RECORDS_PER_COMMAND_MAX;
use headwater_replication::{IsrLimits, IsrResponse};
use headwater_types::{ErrorCode, Now, TopicPartition};
use parking_lot::Mutex;
use std::collections::BTreeSet;

/// The maximum gap between two ISR checks, in ms. After a longer gap one check is skipped, because this process may
/// have been paused, and followers whose fetches are still unread would look dead.
const CHECK_GAP_MAX_MS: u64 = 3_000;

/// The maximum lag of a replica that joins the ISR, in ms.
const JOIN_LAG_MAX_MS: u64 = 2_000;

/// The timeout for the controller's response, in ms. After it the outcome is unknown, and the leaders retry.
const RESPONSE_TIMEOUT_MS: u64 = 30_000;

/// How long a broker that was cut off from its followers does not ask for its leaderships back, in ms. As a follower,
/// it cannot tell whether the others reach it again.
const CUT_OFF_BACKOFF_MS: u64 = 1_800_000;

/// When the ISRs were last checked, on the monotonic clock.
#[derive(Default)]
pub(crate) struct IsrCheckSchedule(Mutex<Times>);

#[derive(Default)]
struct Times {
    checked_ms: Option<u64>,
    /// When the in-flight AlterPartition command was sent.
    sent_ms: Option<u64>,
    /// When this broker last handed a partition over, because its followers did not reach it.
    cut_off_ms: Option<u64>,
    /// The partitions with such a hand-over in the in-flight command.
    cut_off_in_flight: BTreeSet<TopicPartition>,
}

impl IsrCheckSchedule {
    /// Whether an ISR check may run now. If so, it has acquired the right to send.
    fn begin(&self, now_ms: u64) -> bool {
        let before_ms = self.0.lock().checked_ms.replace(now_ms);
        before_ms.is_some_and(|at_ms| now_ms.saturating_sub(at_ms) <= CHECK_GAP_MAX_MS)
            && self.acquire(now_ms)
    }

    /// Takes the right to send the one command in flight. The response or [`Self::release`] returns it.
    pub fn acquire(&self, now_ms: u64) -> bool {
        let sent_ms = &mut self.0.lock().sent_ms;
        let is_free =
            sent_ms.is_none_or(|at_ms| now_ms.saturating_sub(at_ms) > RESPONSE_TIMEOUT_MS);
        if is_free {
            *sent_ms = Some(now_ms);
        }
        is_free
    }

    pub fn release(&self) {
        self.0.lock().sent_ms = None;
    }

    /// Records the controller's response. `results` is empty if it was lost. Returns the number of partitions that this
    /// broker has handed over, because their followers did not reach it.
    fn end(&self, results: &[(TopicPartition, ItemResult<AlteredPartition>)]) -> usize {
        let times = &mut *self.0.lock();
        times.sent_ms = None;
        let cut_off = std::mem::take(&mut times.cut_off_in_flight);
        let moved = results.iter().filter(|(id, result)| {
            cut_off.contains(id)
                && result.as_ref().is_err_and(|error| error.code == ErrorCode::NewLeaderElected)
        });
        let count = moved.count();
        if count > 0 || (results.is_empty() && !cut_off.is_empty()) {
            times.cut_off_ms = times.checked_ms;
        }
        count
    }
}

/// One ISR check, which collects proposed changes while a tick visits the partitions.
pub(crate) struct IsrCheck<'a> {
    image: &'a Image,
    limits: IsrLimits,
    command: AlterPartition,
}

impl IsrCheck<'_> {
    /// Adds a partition's proposed ISR change, if this broker leads it and the command has room.
    pub fn visit(&mut self, partition: &Partition, now: Now, out: &mut Outbox) {
        let proposals = &mut self.command.partitions;
        if proposals.len() < RECORDS_PER_COMMAND_MAX {
            proposals.extend(partition.propose_isr_change(now, &self.limits, self.image, out));
        }
    }
}

impl Node {
    /// Begins an ISR check, if one is allowed now.
    pub(crate) fn begin_isr_check<'a>(&self, view: &'a View, now: Now) -> Option<IsrCheck<'a>> {
        let image = &view.image;
        let is_alone = image.brokers().nth(1).is_none();
        // The controller rejects ISR changes from a broker that is fenced or about to stop.
        let me = image.broker(self.me()).filter(|me| me.is_active() && !is_alone);
        let me = me.filter(|_| self.replication.isr_checks.begin(now.monotonic_ms))?;
        let limits = IsrLimits {
            silence_max_ms: view.settings.broker_session_timeout_ms,
            lag_max_ms: view.settings.replica_lag_time_max_ms,
            join_lag_max_ms: JOIN_LAG_MAX_MS,
        };
        let command =
            AlterPartition { broker: me.id, broker_epoch: me.epoch, partitions: Vec::new() };
        Some(IsrCheck { image, limits, command })
    }

    /// Sends the proposed ISR changes to the controller.
    pub(crate) fn end_isr_check(&self, isr_check: IsrCheck<'_>, out: &mut Outbox) {
        if isr_check.command.partitions.is_empty() {
            self.replication.isr_checks.release();
            self.replication.transfers.poll_soon(out);
        } else {
            let times = &mut *self.replication.isr_checks.0.lock();
            let proposals = isr_check.command.partitions.iter();
            let cut_off = proposals.filter(|one| names_eligible(isr_check.image, one));
            times.cut_off_in_flight = cut_off.map(|one| one.partition).collect();
            out.alter_partition(isr_check.command);
        }
    }

    /// Whether this broker has recently handed over partitions, because its followers did not reach it.
    pub(crate) fn was_cut_off(&self, now: Now) -> bool {
        let cut_off_ms = self.replication.isr_checks.0.lock().cut_off_ms;
        cut_off_ms.is_some_and(|at_ms| now.monotonic_ms.saturating_sub(at_ms) < CUT_OFF_BACKOFF_MS)
    }

    /// Handles the outcome of an AlterPartition request, including a lost response. This broker's metadata normally
    /// includes the controller's decision by now, but may lag.
    pub(crate) fn handle_alter_partition_reply(
        &self,
        requested: &AlterPartition,
        outcome: CommandOutcome,
        out: &mut Outbox,
    ) {
        let results = match outcome {
            Ok(CommandReply::PartitionsAltered(results)) => results,
            Ok(_) | Err(_) => Vec::new(),
        };
        let partitions = self.replication.isr_checks.end(&results);
        if partitions > 0 {
            self.events().record(NodeEvent::CutOff { partitions });
        }
        self.replication.transfers.poll_soon(out);
        let view = self.view();
        let mut results = results.into_iter().map(|(_, result)| result);
        for proposal in &requested.partitions {
            let response =
                results.next().map_or(IsrResponse::Unknown, |one| isr_response(proposal, one));
            if let Some(partition) = view.partitions.get(&proposal.partition) {
                partition.handle_isr_response(proposal, &response, out);
            }
        }
    }
}

/// Whether a proposal hands the partition to an eligible replica outside the ISR.
fn names_eligible(image: &Image, proposal: &PartitionAlteration) -> bool {
    let id = proposal.partition;
    let partition = image.topic(id.topic).and_then(|topic| topic.partition(id.partition));
    partition.is_some_and(|one| proposal.new_isr.iter().all(|(id, _)| one.elr.contains(id)))
}

fn isr_response(
    proposal: &PartitionAlteration,
    result: ItemResult<AlteredPartition>,
) -> IsrResponse {
    match result {
        Ok(now) if now.leader_epoch == proposal.leader_epoch => {
            IsrResponse::Decided { in_sync: now.isr, partition_epoch: now.partition_epoch }
        }
        // Only this error is a definite rejection: a member of the proposed ISR is fenced or has restarted. All other
        // errors mean that the controller and this broker have different metadata, so an earlier proposal may have been
        // accepted.
        Err(error) if error.code == ErrorCode::IneligibleReplica => IsrResponse::Refused,
        Ok(_) | Err(_) => IsrResponse::Unknown,
    }
}
