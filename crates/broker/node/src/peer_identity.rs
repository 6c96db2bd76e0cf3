//! The DescribeCluster tagged field with which a broker identifies itself to a connecting broker.
//!
//! Kafka's DescribeCluster identifies the cluster, but not the responding broker. So a broker marks its request with a
//! tagged field (KIP-482), and the response has one too.
//!
//! A copy of the cluster has the same ids, so the connecting broker also names its registration. Only its own cluster
//! knows that.

use crate::node::Node;
use crate::replica_fetch::ReplicaIdentity;
use bytes::Bytes;
use headwater_metadata::image::Image;
use headwater_protocol::messages::describe_cluster::{
    DescribeClusterRequest, DescribeClusterResponse,
};
use headwater_types::{BrokerId, DirectoryId, Uuid};

/// The tagged field for a broker's identity. It is empty in a request. In a response it holds the node id as a
/// big-endian int32, then a 16-byte id for each log directory.
const IDENTITY_TAG: u32 = 10_000;

/// The request's tagged field for the sender's registration: the node id as a big-endian int32, the broker epoch as an
/// int64, and the incarnation id.
const SENDER_TAG: u32 = 10_001;

/// The broker at the other end of a connection.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PeerIdentity {
    /// The broker's node id.
    pub broker: BrokerId,
    /// The ids of the broker's log directories. They tell two brokers apart even if operators have given their clusters
    /// the same cluster id.
    pub folders: Vec<DirectoryId>,
}

impl PeerIdentity {
    /// The request that asks a broker for its cluster and its identity.
    pub fn request() -> DescribeClusterRequest {
        let mut request = DescribeClusterRequest::default();
        request.unknown_tagged_fields.insert(IDENTITY_TAG, Bytes::new());
        request
    }

    /// Like [`PeerIdentity::request`]. The response has the error STALE_BROKER_EPOCH unless `sender` is registered in the
    /// responding broker's cluster.
    pub fn request_from(sender: &ReplicaIdentity) -> DescribeClusterRequest {
        let ReplicaIdentity { broker, epoch, incarnation } = sender;
        let field =
            broker.0.to_be_bytes().into_iter().chain(epoch.to_be_bytes()).chain(incarnation.0);
        let mut request = Self::request();
        request.unknown_tagged_fields.insert(SENDER_TAG, field.collect());
        request
    }

    /// Whether the request's sender is registered, if it names one.
    pub(crate) fn has_known_sender(
        request: &DescribeClusterRequest,
        image: &Image,
    ) -> Option<bool> {
        let sender = request.unknown_tagged_fields.get(SENDER_TAG).and_then(|field| {
            let (broker, rest) = field.split_first_chunk()?;
            let (epoch, rest) = rest.split_first_chunk()?;
            Some(ReplicaIdentity {
                broker: BrokerId(i32::from_be_bytes(*broker)),
                epoch: i64::from_be_bytes(*epoch),
                incarnation: Uuid(*rest.first_chunk()?),
            })
        });
        sender.map(|sender| sender.is_registered(image))
    }

    /// Adds this broker's identity to the response, if the request asks for it.
    pub(crate) fn add_to_response(
        node: &Node,
        request: &DescribeClusterRequest,
        response: &mut DescribeClusterResponse,
    ) {
        if request.unknown_tagged_fields.get(IDENTITY_TAG).is_some() {
            let folders = node.log_dirs().iter().map(|log_dir| log_dir.id()).collect();
            Self { broker: node.me(), folders }.write_to(response);
        }
    }

    /// Adds this identity to a response.
    pub fn write_to(&self, response: &mut DescribeClusterResponse) {
        let log_dirs = self.folders.iter().flat_map(|id| id.0);
        let field: Bytes = self.broker.0.to_be_bytes().into_iter().chain(log_dirs).collect();
        response.unknown_tagged_fields.insert(IDENTITY_TAG, field);
    }

    /// Reads the broker's identity from its response to [`PeerIdentity::request`]. Returns `None` if the response has
    /// no identity.
    pub fn read_from(response: &DescribeClusterResponse) -> Option<Self> {
        let (broker, log_dirs) =
            response.unknown_tagged_fields.get(IDENTITY_TAG)?.split_first_chunk()?;
        let log_dirs = log_dirs.as_chunks().0.iter().copied().map(Uuid).collect();
        Some(Self { broker: BrokerId(i32::from_be_bytes(*broker)), folders: log_dirs })
    }
}
