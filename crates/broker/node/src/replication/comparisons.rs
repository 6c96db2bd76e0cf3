//! Asks the leaders whether they have the records of replicas that were assigned away, so that their logs can go.

use crate::node::Node;
use crate::outbox::Outbox;
use crate::partition::{EpochQuery, Partition};
use crate::peers::{InFlight, OutboundRequest, PeerConnection, PeerRequest, RequestId};
use headwater_protocol::messages::offset_for_leader_epoch::{
    OffsetForLeaderEpochRequest, OffsetForLeaderEpochResponse, OffsetForLeaderPartition,
    OffsetForLeaderTopic,
};
use headwater_protocol::wire::Str;
use headwater_replication::EpochEnd;
use headwater_types::{EndOffset, LeaderEpoch, Now};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;

/// The most logs that are compared at a time. Each has to be open.
const LOGS_MAX: usize = 1_000;
const TIMEOUT_MS: u64 = 20_000;
const RESPONSE_BYTES_MAX: usize = 1 << 20;

type Queries = Vec<(Arc<Partition>, EpochQuery)>;

#[derive(Default)]
pub(crate) struct Comparisons(Mutex<InFlight<Queries>>);

impl Comparisons {
    /// Sends the partitions' questions. Those without an answer come again at the next tick.
    pub fn start(&self, node: &Node, partitions: &[&Arc<Partition>], now: Now, out: &mut Outbox) {
        let mut by_leader: BTreeMap<_, Queries> = BTreeMap::new();
        for partition in partitions.iter().take(LOGS_MAX) {
            if let Some(query) = partition.epoch_query(now, out) {
                by_leader.entry(query.leader).or_default().push((Arc::clone(partition), query));
            }
        }
        let in_flight = &mut *self.0.lock();
        for (leader, queries) in by_leader {
            let key = (leader, PeerConnection::Comparisons);
            if in_flight.is_busy(key) {
                continue;
            }
            let request = OffsetForLeaderEpochRequest {
                replica_id: node.me().0,
                topics: queries.iter().map(|(partition, query)| topic(partition, *query)).collect(),
                ..Default::default()
            };
            out.send(OutboundRequest {
                id: in_flight.start(key, queries),
                timeout_ms: TIMEOUT_MS,
                response_bytes_max: RESPONSE_BYTES_MAX,
                body: PeerRequest::OffsetForLeaderEpoch(request),
            });
        }
    }

    pub fn handle_response(&self, id: RequestId, response: Option<OffsetForLeaderEpochResponse>) {
        let queries = self.0.lock().complete(id).unwrap_or_default();
        let topics = response.map(|response| response.topics).unwrap_or_default();
        for ((partition, query), topic) in queries.into_iter().zip(topics) {
            if let [one] = topic.partitions.as_slice()
                && one.error_code == 0
                && (&*topic.topic, one.partition)
                    == (&**partition.name(), partition.id().partition.0)
            {
                let (epoch, end) = (LeaderEpoch(one.leader_epoch), EndOffset(one.end_offset));
                partition.handle_epoch_end(query, (end.0 >= 0).then_some(EpochEnd { epoch, end }));
            }
        }
    }
}

fn topic(partition: &Partition, query: EpochQuery) -> OffsetForLeaderTopic {
    let partitions = vec![OffsetForLeaderPartition {
        partition: partition.id().partition.0,
        current_leader_epoch: query.leader_epoch.0,
        leader_epoch: query.epoch.0,
        ..Default::default()
    }];
    OffsetForLeaderTopic { topic: Str::from(&**partition.name()), partitions, ..Default::default() }
}
