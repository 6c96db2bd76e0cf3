//! Lets ListOffsets wait for tiered storage. Each partition's result is saved as soon as it is known, because the
//! download cache may not hold the data of all partitions at once.

use super::{Isolation, find_in, response};
use crate::call::{Call, HandlerResult};
use crate::node::Node;
use crate::outbox::Wake;
use crate::parked::{Parked, Progress};
use crate::partition::Partition;
use headwater_protocol::messages::list_offsets::{ListOffsetsPartition, ListOffsetsResponse};
use headwater_types::Ticket;
use std::sync::Arc;

/// One partition's offset lookup that must wait for a download from tiered storage.
pub(super) struct Search {
    /// Where the result goes in the response, as indexes into the topic list and that topic's partition list.
    pub position: (usize, usize),
    pub partition: Arc<Partition>,
    pub requested: ListOffsetsPartition,
}

/// A request with pending remote searches.
pub(super) struct PendingSearches {
    /// The response so far, with a timeout error for each pending search.
    pub response: ListOffsetsResponse,
    pub pending: Vec<Search>,
    pub isolation: Isolation,
}

impl PendingSearches {
    pub fn respond_or_wait(
        mut self,
        call: &mut Call<'_>,
        timeout_ms: i32,
    ) -> HandlerResult<ListOffsetsResponse> {
        if self.pending.is_empty() || !self.search(call) {
            return HandlerResult::Now(self.response);
        }
        let wait_ms = match timeout_ms {
            1.. => i64::from(timeout_ms),
            _ => call.view.settings.remote_list_offsets_timeout_ms,
        };
        let deadline_ms = Some(call.now.deadline_after(wait_ms));
        HandlerResult::Later { parked: Box::new(self), deadline_ms }
    }

    /// Tries the pending searches again. Returns whether the request has to wait for any.
    fn search(&mut self, call: &mut Call<'_>) -> bool {
        let Some(ticket) = call.ticket() else { return false };
        self.pending.retain(|Search { position: at, partition, requested }| {
            let found = find_in(call, partition, requested, self.isolation, Some(ticket));
            let Some(found) = found.transpose() else { return true };
            partition.stop_waiting(ticket);
            let topic = self.response.topics.get_mut(at.0);
            if let Some(result) = topic.and_then(|topic| topic.partitions.get_mut(at.1)) {
                *result = response(call.api_version, requested.partition_index, found);
            }
            false
        });
        !self.pending.is_empty()
    }
}

impl Parked for PendingSearches {
    type Response = ListOffsetsResponse;

    fn resume(&mut self, call: &mut Call<'_>, wake: Wake) -> Progress<ListOffsetsResponse> {
        match !matches!(wake, Wake::Deadline) && self.search(call) {
            true => Progress::Pending,
            false => Progress::Done(std::mem::take(&mut self.response)),
        }
    }

    fn unregister(&mut self, _node: &Node, ticket: Ticket) {
        self.pending.drain(..).for_each(|search| search.partition.stop_waiting(ticket));
    }
}
