//! The requests of share groups to other brokers.

use super::{ANSWER_BYTES_MAX, PeerDone, Timer, attend_now, wire};
use crate::node::Node;
use crate::outbox::Outbox;
use headwater_protocol::messages::{
    delete_share_group_state as delete, describe_share_group_offsets as progress,
    initialize_share_group_state as initialize, produce, read_share_group_state as read,
    read_share_group_state_summary as summary, write_share_group_state as write,
};
use headwater_types::{BrokerId, ErrorCode, Now};
use parking_lot::Mutex;
use std::collections::{BTreeMap, VecDeque};

/// The lanes (connections to a broker) below this number belong to the persister.
pub(super) const STATE_LANES: u8 = 8;
const PROGRESS_LANE: u8 = STATE_LANES;
const PRODUCE_LANE: u8 = STATE_LANES + 1;

/// A request's timeout, including its time in the queue, in ms.
const TIMEOUT_MS: u64 = 10_000;

/// Requests that may wait in one lane.
const QUEUED_MAX: usize = 1_000;

const TOO_LATE: &str = "the broker has not answered in time";
const TOO_MANY: &str = "too many requests wait for the broker";

/// A request of share groups to another broker.
#[derive(Debug)]
pub enum ShareRequest {
    /// To a share coordinator.
    Initialize(initialize::InitializeShareGroupStateRequest),
    /// To a share coordinator.
    Read(read::ReadShareGroupStateRequest),
    /// To a share coordinator.
    Write(write::WriteShareGroupStateRequest),
    /// To a share coordinator.
    Delete(delete::DeleteShareGroupStateRequest),
    /// To a share coordinator.
    Summary(summary::ReadShareGroupStateSummaryRequest),
    /// To the leader of the partitions.
    Progress(progress::DescribeShareGroupOffsetsRequest),
    /// Dead letters.
    Produce(produce::ProduceRequest),
}

/// The response to the [`ShareRequest`] of the same name.
#[derive(Debug)]
#[allow(missing_docs, reason = "each variant answers the request of its name")]
pub enum ShareResponse {
    Initialize(initialize::InitializeShareGroupStateResponse),
    Read(read::ReadShareGroupStateResponse),
    Write(write::WriteShareGroupStateResponse),
    Delete(delete::DeleteShareGroupStateResponse),
    Summary(summary::ReadShareGroupStateSummaryResponse),
    Progress(progress::DescribeShareGroupOffsetsResponse),
    Produce(produce::ProduceResponse),
}

impl ShareResponse {
    /// Whether the sender lacks CLUSTER_ACTION.
    pub fn is_denied(&self) -> bool {
        let denied = ErrorCode::ClusterAuthorizationFailed;
        match self {
            Self::Progress(it) => it.groups.iter().any(|group| group.error_code == denied.code()),
            _ => wire::results(self).iter().any(|(_, result)| *result == Err(denied)),
        }
    }
}

/// A request for another broker. Pass its response to [`Node::share_answered`].
#[derive(Debug)]
pub struct ShareAsk {
    /// The other broker.
    pub broker: BrokerId,
    /// Each lane is one connection. It gets no further request until this one is answered.
    pub lane: u8,
    /// Matches the response to this request.
    pub number: u64,
    /// The timeout for the response, in ms.
    pub timeout_ms: u64,
    /// The maximum size of the response, in bytes.
    pub answer_bytes_max: usize,
    /// The shell sends it in the newest version that both brokers know.
    pub request: ShareRequest,
}

/// Sends the inter-broker requests of share groups that do not go through the persister.
#[derive(Default)]
pub(crate) struct SharePeers(Mutex<Inner>);

#[derive(Default)]
struct Inner {
    /// New requests that have no deadline yet.
    fresh: Vec<(BrokerId, ShareRequest, PeerDone)>,
    lanes: BTreeMap<(BrokerId, u8), Lane>,
    timer: Timer,
}

#[derive(Default)]
struct Lane {
    /// The waiting requests, in order of their deadlines.
    queued: VecDeque<(u64, ShareRequest, PeerDone)>,
    /// Whether the shell has yet to return a response.
    is_busy: bool,
    /// Deadline and callback of the request in flight, until that deadline.
    sent: Option<(u64, PeerDone)>,
    number: u64,
}

impl SharePeers {
    /// Sends a request once, with a timeout of 10 s. It only queues, so any lock may be held. `done` is called exactly
    /// once, later, with no lock held.
    pub fn send(&self, broker: BrokerId, request: ShareRequest, out: &mut Outbox, done: PeerDone) {
        self.0.lock().fresh.push((broker, request, done));
        attend_now(out);
    }

    /// Fails expired requests, and sends the next request of each free lane.
    pub fn attend(&self, node: &Node, now: Now, out: &mut Outbox) {
        let failed = self.0.lock().advance(now, out);
        for (done, problem) in failed {
            done(node, Err(problem.to_owned()), now, out);
        }
    }

    /// Frees the lane of a request, and returns its callback unless it has timed out.
    fn take_sent(&self, ask: &ShareAsk) -> Option<PeerDone> {
        let mut inner = self.0.lock();
        let lane = inner.lanes.get_mut(&(ask.broker, ask.lane));
        let lane = lane.filter(|lane| lane.number == ask.number)?;
        lane.is_busy = false;
        lane.sent.take().map(|(_, done)| done)
    }
}

impl Inner {
    /// Returns the requests that have failed.
    fn advance(&mut self, now: Now, out: &mut Outbox) -> Vec<(PeerDone, &'static str)> {
        let (mut failed, now_ms) = (Vec::new(), now.monotonic_ms);
        for (broker, request, done) in std::mem::take(&mut self.fresh) {
            let is_produce = matches!(request, ShareRequest::Produce(_));
            let lane = if is_produce { PRODUCE_LANE } else { PROGRESS_LANE };
            let queued = &mut self.lanes.entry((broker, lane)).or_default().queued;
            if queued.len() < QUEUED_MAX {
                queued.push_back((now_ms.saturating_add(TIMEOUT_MS), request, done));
            } else {
                failed.push((done, TOO_MANY));
            }
        }
        for (&(broker, index), lane) in &mut self.lanes {
            let late = lane.queued.iter().take_while(|(until_ms, ..)| *until_ms <= now_ms).count();
            let sent = lane.sent.take_if(|(until_ms, _)| *until_ms <= now_ms);
            failed.extend(sent.map(|(_, done)| (done, TOO_LATE)));
            failed.extend(lane.queued.drain(..late).map(|(_, _, done)| (done, TOO_LATE)));
            if !lane.is_busy
                && let Some((until_ms, request, done)) = lane.queued.pop_front()
            {
                (lane.is_busy, lane.sent) = (true, Some((until_ms, done)));
                lane.number += 1;
                out.ask_share(ShareAsk {
                    broker,
                    lane: index,
                    number: lane.number,
                    timeout_ms: until_ms.saturating_sub(now_ms),
                    answer_bytes_max: ANSWER_BYTES_MAX,
                    request,
                });
            }
        }
        let deadlines = self.lanes.values().filter_map(|lane| {
            let sent = lane.sent.as_ref().map(|(until_ms, _)| *until_ms);
            sent.or(lane.queued.front().map(|(until_ms, ..)| *until_ms))
        });
        self.timer.set(deadlines.min(), now, out);
        failed
    }
}

impl Node {
    /// Handles the response to a [`ShareAsk`], or the reason why the other broker is unreachable. May write to disk.
    #[doc(hidden)]
    pub fn share_answered(
        &self,
        ask: &ShareAsk,
        answer: Result<ShareResponse, String>,
        now: Now,
        out: &mut Outbox,
    ) {
        if ask.lane < STATE_LANES {
            self.persister.answered(self, ask, answer.ok(), now, out);
        } else {
            if let Some(done) = self.share_peers.take_sent(ask) {
                done(self, answer, now, out);
            }
            self.share_peers.attend(self, now, out);
        }
        self.end_round(out);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lane_stays_busy_until_the_shell_responds_even_after_a_timeout() {
        let (peers, mut out) = (SharePeers::default(), Outbox::new());
        let mut advance = |monotonic_ms, requests| {
            for _ in 0..requests {
                let request = ShareRequest::Produce(produce::ProduceRequest::default());
                peers.send(BrokerId(2), request, &mut out, Box::new(|_, _, _, _| {}));
            }
            let failed = peers.0.lock().advance(Now { wall_ms: 0, monotonic_ms }, &mut out);
            (failed.len(), out.take_share_asks())
        };
        let (failed, first) = advance(0, QUEUED_MAX + 3);
        assert_eq!((failed, first.len(), first[0].lane), (3, 1, 9));
        assert_eq!(advance(9_999, 0).0, 0);
        assert_eq!(advance(10_000, 0).0, QUEUED_MAX);
        assert!(advance(11_000, 1).1.is_empty());
        assert!(peers.take_sent(&first[0]).is_none(), "its callback has run");
        let (_, second) = advance(12_000, 0);
        assert_eq!((second[0].number, second[0].timeout_ms), (2, 9_000));
    }
}
