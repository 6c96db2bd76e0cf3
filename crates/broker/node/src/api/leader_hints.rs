//! Leader hints (KIP-951). An error such as NOT_LEADER_OR_FOLLOWER also names the current leader and its address, so
//! that the client can retry there without a Metadata request.

use crate::call::Call;
use headwater_metadata::image::{BrokerImage, Endpoint, TopicImage};
use headwater_types::{BrokerId, PartitionIndex};
use std::collections::BTreeSet;

/// The partition leaders to which a response redirects the client.
#[derive(Default)]
pub(super) struct LeaderHints(BTreeSet<BrokerId>);

impl LeaderHints {
    /// Returns a partition's leader id and leader epoch, or -1 for each that is unknown. Also adds the leader to the
    /// hints.
    pub fn leader_of(&mut self, topic: Option<&TopicImage>, partition: i32) -> (i32, i32) {
        let Some(image) = topic.and_then(|topic| topic.partition(PartitionIndex(partition))) else {
            return (-1, -1);
        };
        self.0.extend(image.leader);
        (image.leader.map_or(-1, |leader| leader.0), image.leader_epoch.0)
    }

    /// The hinted leaders that are not fenced, with their addresses on the client's listener.
    pub fn endpoints<'a>(
        &'a self,
        call: &'a Call<'_>,
    ) -> impl Iterator<Item = (&'a BrokerImage, &'a Endpoint)> {
        let leaders = self.0.iter().filter_map(|leader| call.view.image.broker(*leader));
        leaders
            .filter(|leader| !leader.fenced)
            .filter_map(|leader| Some((&**leader, leader.endpoint(&call.context.listener)?)))
    }
}

/// Converts [`LeaderHints::endpoints`] to a response's `NodeEndpoint` list. It is a macro because each API has its own
/// `NodeEndpoint` type with the same fields.
macro_rules! node_endpoints {
    ($endpoint:ident, $hints:ident, $call:ident) => {
        $hints
            .endpoints($call)
            .map(|(broker, endpoint)| $endpoint {
                node_id: broker.id.0,
                host: headwater_protocol::wire::Str::from(&*endpoint.host),
                port: i32::from(endpoint.port),
                rack: broker.rack.as_deref().map(headwater_protocol::wire::Str::from),
                ..$endpoint::default()
            })
            .collect::<Vec<$endpoint>>()
    };
}
pub(super) use node_endpoints;
