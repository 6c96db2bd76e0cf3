//! The last stage of a Produce: with acks=all, holds the response back until every appended batch is committed or has
//! failed. A request that is parked here keeps no records in memory.

use super::append::AppendResults;
use super::response::{self, refused_response};
use crate::call::{Call, HandlerResult};
use crate::error::code_of;
use crate::node::Node;
use crate::outbox::Wake;
use crate::parked::{Parked, Progress};
use headwater_protocol::ApiKey;
use headwater_protocol::messages::produce::ProduceResponse;
use headwater_protocol::wire::Str;
use headwater_types::{ErrorCode, Ticket};

/// Responds at once if no appended batch still waits to be committed. Otherwise parks the request.
pub(super) fn start(
    call: &mut Call<'_>,
    results: AppendResults,
    timeout_ms: i32,
) -> HandlerResult<ProduceResponse> {
    if results.uncommitted.is_empty() {
        return HandlerResult::Now(response::build(call, results.topics));
    }
    let Some(ticket) = call.ticket() else { return HandlerResult::Close };
    for batch in &results.uncommitted {
        batch.partition.wait_for_commit(batch.pending_append.end(), ticket);
    }
    let mut wait = AwaitCommit { results, timed_out: false };
    if wait.poll() {
        return HandlerResult::Now(wait.respond(call));
    }
    // Copy the topic names, because they are slices that would keep the whole request buffer in memory while the
    // response waits.
    for topic in &mut wait.results.topics {
        topic.name = Str::from(&*topic.name);
    }
    // The connection's next Produce requests may start now. They cannot overtake these records, whose offsets are
    // already assigned.
    call.allow_pipelining(ApiKey::Produce);
    call.waits_for_sync =
        wait.results.uncommitted.iter().any(|batch| batch.partition.commits_by_sync());
    let deadline_ms = Some(call.now.deadline_after(i64::from(timeout_ms)));
    HandlerResult::Later { parked: Box::new(wait), deadline_ms }
}

struct AwaitCommit {
    results: AppendResults,
    /// Whether the request's timeout has passed.
    timed_out: bool,
}

impl AwaitCommit {
    /// Removes the batches that are committed or have failed, and returns true if none is left.
    ///
    /// After the request's timeout, no batch waits for other replicas. The request still waits for the leader's own
    /// disk sync, because the records stay in the log, and a timeout error would make the producer send them again.
    fn poll(&mut self) -> bool {
        let AppendResults { topics, uncommitted } = &mut self.results;
        uncommitted.retain(|batch| {
            let error = match batch.partition.is_append_committed(batch.pending_append) {
                Ok(false)
                    if self.timed_out
                        && batch.partition.waits_for_others(batch.pending_append.end()) =>
                {
                    ErrorCode::RequestTimedOut
                }
                Ok(is_committed) => return !is_committed,
                Err(error) => code_of(&error),
            };
            let (topic_index, partition_index) = batch.position;
            if let Some(topic) = topics.get_mut(topic_index)
                && let Some(response) = topic.partition_responses.get_mut(partition_index)
            {
                *response = refused_response(response.index, error.into());
            }
            false
        });
        uncommitted.is_empty()
    }

    fn respond(&mut self, call: &Call<'_>) -> ProduceResponse {
        response::build(call, std::mem::take(&mut self.results.topics))
    }
}

impl Parked for AwaitCommit {
    type Response = ProduceResponse;

    fn resume(&mut self, call: &mut Call<'_>, wake: Wake) -> Progress<ProduceResponse> {
        // Remember the timeout, because the deadline fires only once. The request may go on waiting for the local
        // fsync, but not for a replica that joins the ISR meanwhile.
        self.timed_out |= matches!(wake, Wake::Deadline);
        if self.poll() {
            return Progress::Done(self.respond(call));
        }
        // Waking has removed this request from the partitions' waiters. Register it again before the second `poll`, so
        // that no commit is missed.
        if let Some(ticket) = call.ticket() {
            for batch in &self.results.uncommitted {
                batch.partition.keep_waiting_for_commit(batch.pending_append.end(), ticket);
            }
        }
        if self.poll() { Progress::Done(self.respond(call)) } else { Progress::Pending }
    }

    fn unregister(&mut self, _node: &Node, ticket: Ticket) {
        for batch in self.results.uncommitted.drain(..) {
            batch.partition.stop_waiting(ticket);
        }
    }
}
