//! A member of a classic group.

use crate::api::{Response, refused_join};
use crate::copy::{copy_bytes, copy_str};
use crate::memory::{protocols_bytes, texts_bytes};
use bytes::Bytes;
use headwater_protocol::messages::join_group::JoinGroupRequestProtocol;
use headwater_protocol::messages::sync_group::SyncGroupResponse;
use headwater_protocol::wire::Str;
use headwater_types::{ErrorCode, Ticket};

/// The state of one member.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct ClassicMember {
    /// `group.instance.id` of a static member, which may come back under another member id.
    pub instance_id: Option<Str>,
    pub client_id: Str,
    /// The client's address, as Java prints it.
    pub client_host: Str,
    pub rebalance_timeout_ms: i32,
    pub session_timeout_ms: i32,
    /// The supported protocols with their metadata, in order of preference.
    pub protocols: Vec<(Str, Bytes)>,
    /// The opaque assignment from the leader.
    pub assignment: Bytes,
    /// The member's pending JoinGroup request, which waits for the other members to join.
    pub awaiting_join: Option<Ticket>,
    /// The member's pending SyncGroup request, which waits for the leader's assignment.
    pub awaiting_sync: Option<Ticket>,
    /// Whether the member has sent SyncGroup in this generation.
    pub synced: bool,
    /// Whether the member has not been in a generation yet, and so cannot send heartbeats.
    pub is_new: bool,
    /// When its session expires, on the monotonic clock.
    pub deadline_ms: u64,
}

impl ClassicMember {
    /// The estimated memory of the texts that the member has sent.
    pub fn subscription_bytes(&self) -> usize {
        let protocols = self.protocols.iter().map(|(name, metadata)| (name, metadata.len()));
        protocols_bytes(protocols) + texts_bytes(&self.instance_id)
    }

    /// The member's metadata for a protocol.
    pub fn metadata(&self, protocol: &str) -> Bytes {
        let known = self.protocols.iter().find(|(name, _)| name == protocol);
        known.map(|(_, metadata)| metadata.clone()).unwrap_or_default()
    }

    /// Whether `protocols` matches the member's protocols and metadata.
    pub fn matches_protocols(&self, protocols: &[JoinGroupRequestProtocol]) -> bool {
        self.protocols.len() == protocols.len()
            && self.protocols.iter().zip(protocols).all(|((name, metadata), protocol)| {
                *name == protocol.name && *metadata == protocol.metadata
            })
    }

    /// Whether the member is exempt from heartbeats because it waits for a JoinGroup or SyncGroup response. The code
    /// that sends that response must restart the member's session timer, or a static member that died meanwhile would
    /// never expire.
    pub fn is_exempt_from_heartbeats(&self) -> bool {
        !self.is_new && (self.awaiting_join.is_some() || self.awaiting_sync.is_some())
    }

    /// Fails the member's waiting requests with `error`. A JoinGroup response carries `member_id` as the member id.
    pub fn fail_waiting(
        &mut self,
        member_id: Str,
        error: ErrorCode,
    ) -> impl Iterator<Item = (Ticket, Response)> + use<> {
        let join = self.awaiting_join.take();
        let join = join.map(|ticket| (ticket, Response::JoinGroup(refused_join(member_id, error))));
        let sync = self.awaiting_sync.take();
        let sync = sync.map(|ticket| (ticket, Response::SyncGroup(refused_sync(error))));
        join.into_iter().chain(sync)
    }
}

/// Builds a SyncGroup error response.
pub(super) fn refused_sync(error: ErrorCode) -> SyncGroupResponse {
    SyncGroupResponse { error_code: error.code(), ..Default::default() }
}

/// Copies a request's protocols out of its buffer. If a name repeats, the first one wins.
pub(super) fn copy_protocols(protocols: &[JoinGroupRequestProtocol]) -> Vec<(Str, Bytes)> {
    let mut known: Vec<(Str, Bytes)> = Vec::with_capacity(protocols.len());
    for protocol in protocols {
        if !known.iter().any(|(name, _)| *name == protocol.name) {
            known.push((copy_str(&protocol.name), copy_bytes(&protocol.metadata)));
        }
    }
    known
}
