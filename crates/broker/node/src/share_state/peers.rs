//! Sends dead letter writes and offset queries of share groups to other brokers, and the lag queries of all groups.
//! Each connection has one request in flight at a time.

use super::{PeerCallback, PollTimer, RESPONSE_BYTES_MAX, schedule_poll_now};
use crate::node::Node;
use crate::outbox::Outbox;
use crate::peers::{
    ConnectionKey, InFlight, OutboundRequest, PeerRequest, PeerResponse, RequestId,
};
use headwater_types::Now;
use parking_lot::Mutex;
use std::collections::{BTreeMap, VecDeque};

/// A request's timeout, including its time in the queue, in ms.
const TIMEOUT_MS: u64 = 10_000;

/// The maximum number of queued requests for one connection.
const QUEUED_MAX: usize = 1_000;

const TOO_LATE: &str = "the broker has not answered in time";
const TOO_MANY: &str = "too many requests wait for the broker";

/// Sends the inter-broker requests of share groups that do not go through the persister.
#[derive(Default)]
pub(crate) struct SharePeers(Mutex<Inner>);

#[derive(Default)]
struct Inner {
    /// New requests that have no deadline yet.
    fresh: Vec<(ConnectionKey, PeerRequest, PeerCallback)>,
    /// The waiting requests, in order of their deadlines.
    queued: BTreeMap<ConnectionKey, VecDeque<(PeerRequest, Caller)>>,
    /// The caller of each request in flight, or `None` once the request has timed out. The connection stays busy until
    /// the shell reports the request's outcome.
    in_flight: InFlight<Option<Caller>>,
    timer: PollTimer,
}

struct Caller {
    deadline_ms: u64,
    done: PeerCallback,
}

impl SharePeers {
    /// Sends a request without retries, with a timeout of 10 s. This call only queues the request, so the caller may
    /// hold any lock. `done` is called exactly once, later, with no lock held.
    pub fn send(
        &self,
        to: ConnectionKey,
        request: PeerRequest,
        out: &mut Outbox,
        done: PeerCallback,
    ) {
        self.0.lock().fresh.push((to, request, done));
        schedule_poll_now(out);
    }

    /// Fails expired requests, and sends the next request on each free connection.
    pub fn poll(&self, node: &Node, now: Now, out: &mut Outbox) {
        let failed = self.0.lock().advance(now, out);
        for (done, problem) in failed {
            done(node, Err(problem.to_owned()), now, out);
        }
    }

    /// Handles another broker's response, or the failure to reach it.
    pub fn handle_response(
        &self,
        node: &Node,
        id: RequestId,
        response: Result<PeerResponse, String>,
        now: Now,
        out: &mut Outbox,
    ) {
        let caller = self.0.lock().in_flight.complete(id).flatten();
        if let Some(Caller { done, .. }) = caller {
            done(node, response, now, out);
        }
        self.poll(node, now, out);
    }
}

impl Inner {
    /// Queues new requests, expires old ones, and sends on free connections. Returns the callback and error message of
    /// each failed request.
    fn advance(&mut self, now: Now, out: &mut Outbox) -> Vec<(PeerCallback, &'static str)> {
        let (mut failed, now_ms) = (Vec::new(), now.monotonic_ms);
        for (key, request, done) in std::mem::take(&mut self.fresh) {
            let queued = self.queued.entry(key).or_default();
            if queued.len() < QUEUED_MAX {
                let deadline_ms = now_ms.saturating_add(TIMEOUT_MS);
                queued.push_back((request, Caller { deadline_ms, done }));
            } else {
                failed.push((done, TOO_MANY));
            }
        }
        for sent in self.in_flight.values_mut() {
            let expired = sent.take_if(|caller| caller.deadline_ms <= now_ms);
            failed.extend(expired.map(|caller| (caller.done, TOO_LATE)));
        }
        for (&key, queued) in &mut self.queued {
            let late = queued.iter().take_while(|(_, caller)| caller.deadline_ms <= now_ms).count();
            failed.extend(queued.drain(..late).map(|(_, caller)| (caller.done, TOO_LATE)));
            if !self.in_flight.is_busy(key)
                && let Some((body, caller)) = queued.pop_front()
            {
                out.send(OutboundRequest {
                    timeout_ms: caller.deadline_ms.saturating_sub(now_ms),
                    id: self.in_flight.start(key, Some(caller)),
                    response_bytes_max: RESPONSE_BYTES_MAX,
                    body,
                });
            }
        }
        let sent = self.in_flight.values_mut().filter_map(|sent| sent.as_ref());
        let next = self.queued.values().filter_map(VecDeque::front).map(|(_, caller)| caller);
        self.timer.set(sent.chain(next).map(|caller| caller.deadline_ms).min(), now, out);
        failed
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::outbox::Effect;
    use crate::peers::PeerConnection;
    use headwater_types::BrokerId;

    #[test]
    fn a_connection_stays_busy_until_the_shell_responds_even_after_a_timeout() {
        let (peers, mut out) = (SharePeers::default(), Outbox::new());
        let key = (BrokerId(2), PeerConnection::DeadLetters);
        let mut advance = |monotonic_ms, requests| {
            for _ in 0..requests {
                let request = PeerRequest::Produce(Default::default());
                peers.send(key, request, &mut out, Box::new(|_, _, _, _| {}));
            }
            let failed = peers.0.lock().advance(Now { wall_ms: 0, monotonic_ms }, &mut out);
            let sent = out.take_effects().filter_map(|effect| match effect {
                Effect::Request(request) => Some(*request),
                _ => None,
            });
            (failed.len(), sent.collect::<Vec<_>>())
        };
        let (failed, first) = advance(0, QUEUED_MAX + 3);
        assert_eq!((failed, first.len(), first[0].id.key()), (3, 1, key));
        assert_eq!(advance(9_999, 0).0, 0);
        assert_eq!(advance(10_000, 0).0, QUEUED_MAX);
        assert!(advance(11_000, 1).1.is_empty());
        let caller = peers.0.lock().in_flight.complete(first[0].id).unwrap();
        assert!(caller.is_none(), "its callback has run");
        let (_, second) = advance(12_000, 0);
        assert_eq!((second[0].id.number, second[0].timeout_ms), (2, 9_000));
    }
}
