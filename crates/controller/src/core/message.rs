//! The wire form of Raft messages, and their validation.
//!
//! The crate `raft` trusts its peers and aborts the process on impossible input. So messages are decoded from our own
//! format, never by the crate's protobuf code. [`check`] and [`check_offer`] ensure that a message is safe to pass to
//! the crate.

use super::entry::{EntryKind, LogEntry, NUMBER_MAX, SnapshotMark};
use super::voters;
use crate::generated::controller as wire;
use headwater_metadata::record::MetadataEntry;
use prost::Message as _;
use raft::CAMPAIGN_TRANSFER;
use raft::eraftpb::{Message, MessageType};

/// The node's state, against which a message is validated.
pub(super) struct LocalState<'a> {
    /// Its own Raft id.
    pub(super) raft_id: u64,
    /// Whether a Raft id belongs to the quorum.
    pub(super) is_peer: &'a dyn Fn(u64) -> bool,
    /// The cluster id, once known.
    pub(super) cluster_id: Option<&'a str>,
    /// Whether all members knew the cluster id before their first message.
    pub(super) is_cluster_agreed: bool,
    /// The receiving node's term.
    pub(super) term: u64,
    /// The index of the last entry in this node's log.
    pub(super) last_index: u64,
    /// This node's commit index.
    pub(super) committed: u64,
    /// Whether a peer can legitimately grant this node a vote now. False for a candidate whose log is not durable yet,
    /// because it has not sent its vote requests.
    pub(super) can_be_elected: bool,
    /// Returns the term of the entry at an index in this node's log.
    pub(super) term_of: &'a dyn Fn(u64) -> Option<u64>,
}

/// The reason why a message was rejected.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum MessageError {
    /// The message belongs to another cluster.
    #[error("a message of cluster {found:?}")]
    OtherCluster {
        /// The cluster id in the message.
        found: String,
    },
    /// The message is addressed to another node.
    #[error("a message for Raft node {to}")]
    NotForUs {
        /// The Raft id that the message is addressed to.
        to: u64,
    },
    /// The sender is not a member of the quorum.
    #[error("a message from Raft node {from}, which is no peer")]
    NoPeer {
        /// The sender's Raft id, as given in the message.
        from: u64,
    },
    /// The message type is unknown, or is never sent between nodes.
    #[error("a message of kind {kind}")]
    Kind {
        /// The numeric message type.
        kind: u32,
    },
    /// A field has a value that a correct peer never sends.
    #[error("a {kind:?} message with an impossible {field}")]
    Impossible {
        /// The Raft message type.
        kind: MessageType,
        /// The invalid field.
        field: &'static str,
    },
}

/// The field name in the error for a heartbeat whose commit index is beyond this node's log.
const COMMIT_INDEX: &str = "commit index";

impl MessageError {
    /// Whether the leader's commit index for this node is beyond this node's log. That means the node has lost entries
    /// that it had acknowledged.
    pub(crate) fn shows_lost_entries(&self) -> bool {
        matches!(self, Self::Impossible { field: COMMIT_INDEX, .. })
    }
}

/// Checks that a message is addressed to this node, and comes from a quorum peer in the same cluster.
fn check_address(message: &wire::RaftMessage, local: &LocalState<'_>) -> Result<(), MessageError> {
    // Accept an empty cluster id unless the id was agreed in advance, because a new voter does not know it until the
    // first leader has set it.
    if let Some(cluster_id) = local.cluster_id
        && (local.is_cluster_agreed || !message.cluster_id.is_empty())
        && message.cluster_id != cluster_id
    {
        return Err(MessageError::OtherCluster { found: message.cluster_id.clone() });
    }
    if message.to != local.raft_id {
        return Err(MessageError::NotForUs { to: message.to });
    }
    if message.from == local.raft_id || !(local.is_peer)(message.from) {
        return Err(MessageError::NoPeer { from: message.from });
    }
    Ok(())
}

/// Decodes a leader's snapshot offer, and checks that the snapshot may be installed.
pub(super) fn check_offer(
    message: &wire::RaftMessage,
    local: &LocalState<'_>,
) -> Result<SnapshotMark, MessageError> {
    check_address(message, local)?;
    let impossible = |field| MessageError::Impossible { kind: MessageType::MsgSnapshot, field };
    if message.kind != MessageType::MsgSnapshot as u32 {
        return Err(MessageError::Kind { kind: message.kind });
    }
    let wire::SnapshotMark { index, term, voters, learners } =
        message.snapshot.clone().unwrap_or_default();
    let mark = SnapshotMark { index, term, voters, learners };
    if message.term == 0 || message.term > NUMBER_MAX || mark.term > message.term {
        return Err(impossible("term"));
    }
    if !mark.is_valid() {
        return Err(impossible("snapshot"));
    }
    if !mark.voters.contains(&local.raft_id) && !mark.learners.contains(&local.raft_id) {
        return Err(impossible("snapshot, which does not name this node"));
    }
    if mark.index <= local.committed
        && (local.term_of)(mark.index).is_some_and(|own| own != 0 && own != mark.term)
    {
        return Err(impossible("snapshot, which contradicts a committed entry"));
    }
    Ok(mark)
}

/// Decodes a message, and checks that it is safe to pass to Raft.
pub(super) fn check(
    message: wire::RaftMessage,
    local: &LocalState<'_>,
) -> Result<Message, MessageError> {
    check_address(&message, local)?;
    let kind = kind(message.kind).ok_or(MessageError::Kind { kind: message.kind })?;
    let impossible = |field| MessageError::Impossible { kind, field };
    let numbers = [
        message.term,
        message.log_term,
        message.index,
        message.commit,
        message.commit_term,
        message.reject_hint,
    ];
    if message.term == 0 || numbers.iter().any(|&number| number > NUMBER_MAX) {
        return Err(impossible("number"));
    }
    match kind {
        MessageType::MsgAppend => check_entries(&message, kind, local)?,
        _ if !message.entries.is_empty() => return Err(impossible("entry")),
        // Reject a commit index beyond this node's log. A leader's heartbeat never commits more than this follower has
        // acknowledged.
        MessageType::MsgHeartbeat if message.commit > local.last_index => {
            return Err(impossible(COMMIT_INDEX));
        }
        // Do not validate a message from an earlier term, because the log may have changed since. The Raft library
        // ignores such responses.
        _ if message.term < local.term => {}
        MessageType::MsgAppendResponse if !message.reject && message.index > local.last_index => {
            return Err(impossible("index"));
        }
        // Reject a vote that this candidate cannot have requested yet, because the `raft` crate would fail an assertion
        // on it.
        MessageType::MsgRequestVoteResponse if !message.reject && !local.can_be_elected => {
            return Err(impossible("vote"));
        }
        _ => {}
    }
    let mut checked = Message::default();
    checked.set_msg_type(kind);
    checked.to = message.to;
    checked.from = message.from;
    checked.term = message.term;
    checked.log_term = message.log_term;
    checked.index = message.index;
    checked.commit = message.commit;
    checked.commit_term = message.commit_term;
    checked.reject = message.reject;
    checked.reject_hint = message.reject_hint;
    checked.priority = message.priority;
    // Keep the context only if it marks a leadership transfer, which lets voters ignore the leader's lease. Drop any
    // other context: those belong to Raft read requests, which we never send and a peer must not inject.
    if kind == MessageType::MsgRequestVote && message.context == CAMPAIGN_TRANSFER {
        checked.context = bytes::Bytes::from_static(CAMPAIGN_TRANSFER);
    }
    for entry in message.entries {
        let kind = EntryKind::from_code(entry.kind)
            .filter(|&kind| match kind {
                // Reject an entry that cannot be decoded. Once committed, it would stop this node at every startup.
                EntryKind::Metadata => MetadataEntry::decode(entry.data.clone()).is_ok(),
                EntryKind::Voters => voters::decode(&entry.data).is_some(),
                EntryKind::VotersJoint => false,
            })
            .ok_or(impossible("kind of an entry"))?;
        let entry = LogEntry { index: entry.index, term: entry.term, kind, data: entry.data };
        checked.mut_entries().push(entry.to_raft());
    }
    Ok(checked)
}

/// The message types accepted from peers. Proposals, transfer requests and read requests are only created locally, and
/// snapshots use a separate path.
fn kind(code: u32) -> Option<MessageType> {
    use MessageType::{
        MsgAppend, MsgAppendResponse, MsgHeartbeat, MsgHeartbeatResponse, MsgRequestPreVote,
        MsgRequestPreVoteResponse, MsgRequestVote, MsgRequestVoteResponse, MsgTimeoutNow,
    };
    let kinds = [
        MsgAppend,
        MsgAppendResponse,
        MsgRequestVote,
        MsgRequestVoteResponse,
        MsgHeartbeat,
        MsgHeartbeatResponse,
        MsgTimeoutNow,
        MsgRequestPreVote,
        MsgRequestPreVoteResponse,
    ];
    kinds.into_iter().find(|kind| *kind as u32 == code)
}

/// Checks that the entries are consecutive and do not contradict this node's committed entries.
fn check_entries(
    message: &wire::RaftMessage,
    kind: MessageType,
    local: &LocalState<'_>,
) -> Result<(), MessageError> {
    let impossible = |field| MessageError::Impossible { kind, field };
    let mut index = message.index;
    let mut term = message.log_term;
    // Only index 0 may have term 0. The `raft` crate treats term 0 as a match for any index outside its log, and would
    // abort the process when it commits such an index.
    if message.log_term > message.term || (message.index == 0) != (message.log_term == 0) {
        return Err(impossible("log term"));
    }
    for entry in &message.entries {
        index += 1;
        if entry.index != index {
            return Err(impossible("index of an entry"));
        }
        if entry.term < term || entry.term > message.term || entry.term == 0 {
            return Err(impossible("term of an entry"));
        }
        term = entry.term;
        // Compare with the committed entries only if the sender's term is not stale. A deposed leader may still send
        // entries that its successor has replaced, and the `raft` crate ignores those.
        if index <= local.committed && message.term >= local.term {
            // `term_of` returns 0 if a snapshot has replaced the entry.
            let own = (local.term_of)(index);
            if own.is_some_and(|own| own != 0 && own != entry.term) {
                return Err(impossible("entry, which contradicts a committed one"));
            }
        }
    }
    Ok(())
}

/// Converts a message to its wire form.
pub(super) fn to_wire(message: Message, cluster_id: &str) -> wire::RaftMessage {
    let snapshot = message.snapshot.as_ref().map(|snapshot| {
        let metadata = snapshot.get_metadata();
        wire::SnapshotMark {
            index: metadata.index,
            term: metadata.term,
            voters: metadata.get_conf_state().voters.clone(),
            learners: metadata.get_conf_state().learners.clone(),
        }
    });
    let is_vote = message.get_msg_type() == MessageType::MsgRequestVote;
    wire::RaftMessage {
        cluster_id: cluster_id.to_owned(),
        kind: message.get_msg_type() as u32,
        to: message.to,
        from: message.from,
        term: message.term,
        log_term: message.log_term,
        index: message.index,
        entries: message
            .entries
            .iter()
            .map(LogEntry::from_raft)
            .map(|entry| wire::RaftEntry {
                kind: entry.kind as u32,
                term: entry.term,
                index: entry.index,
                data: entry.data,
            })
            .collect(),
        commit: message.commit,
        commit_term: message.commit_term,
        snapshot,
        reject: message.reject,
        reject_hint: message.reject_hint,
        context: if is_vote { message.context.clone() } else { bytes::Bytes::new() },
        priority: message.priority,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_leader_may_repeat_entries_that_a_snapshot_has_replaced() {
        // Entries up to 50 are in a snapshot, and entry 60 is the last one.
        let term_of = |index| Some(if (50..=60).contains(&index) { 3 } else { 0 });
        let local = LocalState {
            raft_id: 1,
            is_peer: &|id| id == 2,
            cluster_id: None,
            is_cluster_agreed: false,
            term: 3,
            last_index: 60,
            committed: 60,
            can_be_elected: true,
            term_of: &term_of,
        };
        let append_in = |leader_term, index, term| {
            let kind = EntryKind::Metadata as u32;
            let entry = wire::RaftEntry { kind, term, index: index + 1, ..Default::default() };
            let message = wire::RaftMessage {
                kind: MessageType::MsgAppend as u32,
                to: 1,
                from: 2,
                term: leader_term,
                index,
                log_term: term,
                entries: vec![entry],
                ..Default::default()
            };
            check(message, &local).map(|_| ())
        };
        assert_eq!(append_in(2, 55, 2), Ok(()), "a deposed leader is not to blame");
        let append = |index, term| append_in(3, index, term);
        assert_eq!(append(10, 2), Ok(()));
        assert_eq!(append(55, 3), Ok(()));
        let kind = MessageType::MsgAppend;
        let field = "entry, which contradicts a committed one";
        assert_eq!(append(55, 2), Err(MessageError::Impossible { kind, field }));
    }
}
