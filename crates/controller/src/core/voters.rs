//! Changes the quorum's membership. Each change is committed before the next is proposed.
//!
//! One log entry holds both Raft's membership change and the member's metadata record, so they take effect together. A
//! new member starts as an observer, and becomes a voter only after it has caught up.

use super::{Core, node_of, not_controller, overloaded, raft_id_of};
use crate::generated::controller::VoterChange;
use headwater_metadata::command::{CommandError, VoterKey};
use headwater_metadata::image::{self, MemberImage, Vote};
use headwater_metadata::record::{Kind, MetadataRecord, RemoveMemberRecord};
use headwater_types::{BrokerId, ErrorCode, Uuid};
use prost::Message as _;
use raft::eraftpb::{ConfChange, ConfChangeType};

/// The leader removes a controller-only observer from the quorum after this many ticks without a response: five
/// minutes, as in Kafka.
const OBSERVER_TICKS_MAX: usize = 3_000;

/// Derives the Raft id of a node that joins an existing quorum from its node id and its metadata directory's id.
pub(crate) fn raft_id_of_directory(node: BrokerId, directory_id: Uuid) -> u64 {
    let directory_id = crc32fast::hash(&directory_id.0).max(1);
    u64::from(directory_id) << 32 | raft_id_of(node)
}

/// Decodes a membership change from an entry, if it is valid for both the Raft library and the image.
pub(super) fn decode(data: &[u8]) -> Option<(ConfChange, Option<MetadataRecord>)> {
    let VoterChange { kind, member, record } = VoterChange::decode(data).ok()?;
    let kinds =
        [ConfChangeType::AddNode, ConfChangeType::RemoveNode, ConfChangeType::AddLearnerNode];
    let kind = kinds.into_iter().find(|known| *known as u32 == kind)?;
    let mut change = ConfChange { node_id: member, ..ConfChange::default() };
    change.set_change_type(kind);
    let record = match record.is_empty() {
        true => None,
        false => Some(MetadataRecord::decode(record).ok().filter(is_member_record)?),
    };
    (member != 0).then_some((change, record))
}

fn is_member_record(record: &MetadataRecord) -> bool {
    match &record.kind {
        Some(Kind::Member(member)) => {
            member.raft_id != 0 && MemberImage::from_record(member).is_ok()
        }
        kind => matches!(kind, Some(Kind::RemoveMember(_))),
    }
}

impl<T> Core<T> {
    /// Proposes to promote an observer to a voter.
    pub(super) fn add_voter(&mut self, key: VoterKey) -> Result<(), CommandError> {
        let VoterKey { node, directory } = key;
        let invalid = |text| Err(CommandError::new(ErrorCode::InvalidRequest, text));
        if self.member_of(node).is_some_and(|id| self.is_voter(id)) {
            return Err(CommandError::new(
                ErrorCode::DuplicateVoter,
                format!("Node {node} is a voter already."),
            ));
        }
        let Some(member) = self.committed.member(node).cloned() else {
            return invalid(format!("Node {node} does not observe the quorum. Start it first."));
        };
        if member.directory != directory {
            let known = member.directory;
            return invalid(format!("Node {node} has the directory id {known}, not {directory}."));
        }
        if member.vote == Vote::Never {
            return invalid(format!(
                "Node {node} cannot vote, because its process.roles lacks controller."
            ));
        }
        if !self.can_vote(member.raft_id) {
            let text = format!("Node {node} was not added, because it is silent or lags behind.");
            return Err(CommandError::new(ErrorCode::RequestTimedOut, text));
        }
        self.set_member(ConfChangeType::AddNode, &MemberImage { vote: Vote::Wanted, ..member })
    }

    /// Proposes to demote a voter to an observer. A leader that demotes itself transfers its leadership once the change
    /// is committed.
    pub(super) fn remove_voter(&mut self, key: VoterKey) -> Result<(), CommandError> {
        let VoterKey { node, directory } = key;
        let member = self.committed.member(node).cloned();
        let is_named = member.as_ref().is_none_or(|member| member.directory == directory);
        let Some(raft_id) = self.member_of(node).filter(|id| is_named && self.is_voter(*id)) else {
            let text = format!("Node {node} with the directory id {directory} is no voter.");
            return Err(CommandError::new(ErrorCode::VoterNotFound, text));
        };
        if !self.has_majority_without(raft_id) {
            let text = format!(
                "Node {node} was not removed, because the quorum would have no living majority without it."
            );
            return Err(CommandError::new(ErrorCode::InvalidRequest, text));
        }
        match member {
            Some(member) => {
                let member = MemberImage { vote: Vote::Removed, ..member };
                self.set_member(ConfChangeType::AddLearnerNode, &member)
            }
            None => self.remove_member(raft_id),
        }
    }

    /// Proposes to remove a stopped controller that no longer votes, so that it holds back no feature level (KIP-1312).
    ///
    /// A running node stays an observer, as a running controller of Kafka registers again. So does a registered broker.
    pub(super) fn unregister_controller(&mut self, node: BrokerId) -> Result<(), CommandError> {
        if self.member_of(node).is_some_and(|id| self.is_voter(id)) {
            let text = format!(
                "Node {node} is a voter. Remove it first, with `headwater quorum remove {node}`."
            );
            return Err(CommandError::new(ErrorCode::InvalidRequest, text));
        }
        let raft_id = match self.committed.member(node) {
            Some(member) if member.vote != Vote::Never => member.raft_id,
            Some(_) | None => {
                let text = format!("Controller ID {node} is not currently registered.");
                return Err(CommandError::new(ErrorCode::ControllerIdNotRegistered, text));
            }
        };
        if self.is_alive(raft_id) || self.committed.broker(node).is_some() {
            return Ok(());
        }
        // A new leader has not heard from any member yet. Clients retry after this error.
        if self.contacts.silent_ticks(raft_id) < self.timeouts.lease_ticks() {
            let text = format!("The active controller does not know yet whether node {node} runs.");
            return Err(CommandError::new(ErrorCode::RequestTimedOut, text));
        }
        self.remove_member(raft_id)
    }

    /// Proposes the next automatic membership change, if one is due.
    pub(super) fn reconcile_members(&mut self) {
        if !self.can_change_members() {
            return;
        }
        let image = std::sync::Arc::clone(&self.committed);
        for member in image.members() {
            let id = member.raft_id;
            let proposed = if !self.is_member(id) {
                // The node's previous metadata directory has left the quorum, so add its new one as an observer.
                self.set_member(ConfChangeType::AddLearnerNode, member)
            } else if self.is_voter(id) {
                continue;
            } else if member.vote == Vote::Wanted && self.can_vote(id) {
                self.set_member(ConfChangeType::AddNode, member)
            } else if self.has_left(member) {
                self.remove_member(id)
            } else {
                continue;
            };
            // Ignore a failed proposal, because the next tick proposes the change again.
            return drop(proposed);
        }
    }

    /// Whether an observer has been silent long enough to be removed from the quorum. Never true for a registered
    /// broker, which is expected to return.
    fn has_left(&self, member: &MemberImage) -> bool {
        let is_unregistered_broker = member.is_broker && member.vote != Vote::Wanted;
        let limit =
            if is_unregistered_broker { self.timeouts.gone_ticks() } else { OBSERVER_TICKS_MAX };
        self.committed.broker(member.node).is_none()
            && self.contacts.silent_ticks(member.raft_id) > limit
    }

    /// Whether a Raft id is that of a voter or an observer.
    pub(crate) fn is_member(&self, raft_id: u64) -> bool {
        self.node.raft.prs().get(raft_id).is_some()
    }

    /// Whether a Raft id is that of a voter.
    pub(crate) fn is_voter(&self, raft_id: u64) -> bool {
        self.node.raft.prs().conf().voters().contains(raft_id)
    }

    /// Returns the node's Raft id, if the node is a quorum member.
    pub(crate) fn member_of(&self, node: BrokerId) -> Option<u64> {
        self.node.raft.prs().iter().map(|(id, _)| *id).find(|id| node_of(*id) == node)
    }

    /// Whether messages from a Raft id are accepted. Once a cluster id is agreed, any sender with that cluster id is
    /// accepted, because a lagging node does not know all members.
    pub(super) fn is_peer(&self, raft_id: u64) -> bool {
        self.is_member(raft_id) || (raft_id != 0 && self.agreed_cluster.is_some())
    }

    /// Whether a quorum member has recently responded to this leader. Always true for this node itself.
    pub(super) fn is_alive(&self, raft_id: u64) -> bool {
        let is_recent = |ticks| ticks < self.timeouts.lease_ticks();
        raft_id == self.options.raft_id
            || self.contacts.since_last_response(raft_id).is_some_and(is_recent)
    }

    pub(super) fn can_vote(&self, raft_id: u64) -> bool {
        self.contacts
            .since_caught_up(raft_id)
            .is_some_and(|ticks| ticks < self.timeouts.lease_ticks())
    }

    /// Whether a majority of the other voters is alive.
    pub(super) fn has_majority_without(&self, raft_id: u64) -> bool {
        let voters = self.node.raft.prs().conf().voters().ids();
        let others: Vec<u64> = voters.iter().filter(|id| *id != raft_id).collect();
        others.iter().filter(|id| self.is_alive(**id)).count() * 2 > others.len()
    }

    /// Whether this node leads and no membership change is in flight. An earlier leader may have proposed one that this
    /// leader lacks, so this leader's first entry must be committed too.
    pub(crate) fn can_change_members(&self) -> bool {
        let raft = &self.node.raft;
        self.is_active() && !raft.has_pending_conf() && raft.commit_to_current_term()
    }

    pub(super) fn set_member(
        &mut self,
        kind: ConfChangeType,
        member: &MemberImage,
    ) -> Result<(), CommandError> {
        self.change_members(kind, member.raft_id, Kind::Member(member.to_record()))
    }

    fn remove_member(&mut self, raft_id: u64) -> Result<(), CommandError> {
        let record = Kind::RemoveMember(RemoveMemberRecord { node_id: node_of(raft_id).0 });
        self.change_members(ConfChangeType::RemoveNode, raft_id, record)
    }

    /// Proposes a Raft membership change and the matching metadata record in one log entry.
    pub(super) fn change_members(
        &mut self,
        kind: ConfChangeType,
        raft_id: u64,
        record: Kind,
    ) -> Result<(), CommandError> {
        if !self.can_change_members() {
            let text = "Another change of the quorum is not committed yet.";
            return Err(CommandError::new(ErrorCode::RequestTimedOut, text));
        }
        self.allow_member_records()?;
        let proposed = self.proposed.as_mut().ok_or_else(not_controller)?;
        let record = MetadataRecord::from(record);
        let after = image::apply(&proposed.image, &record)
            .map_err(|error| CommandError::new(ErrorCode::InvalidRequest, error.to_string()))?;
        let context = record.encode_to_vec().into();
        let mut change = ConfChange { node_id: raft_id, context, ..ConfChange::default() };
        change.set_change_type(kind);
        self.node.propose_conf_change(Vec::new(), change).map_err(|_| overloaded())?;
        proposed.index = self.node.raft.raft_log.last_index();
        proposed.image = after;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_raft_id_of_each_metadata_directory_contains_the_node_id() {
        for node in [0, 7, i32::MAX].map(BrokerId) {
            assert_eq!(node_of(raft_id_of(node)), node);
            let ids =
                [1, 2].map(|directory_id| raft_id_of_directory(node, Uuid([directory_id; 16])));
            assert!(ids[0] != ids[1] && !ids.contains(&raft_id_of(node)));
            assert_eq!(ids.map(node_of), [node; 2]);
        }
    }

    #[test]
    fn only_changes_that_are_valid_for_the_library_are_decoded() {
        let change = |kind, member| {
            decode(&VoterChange { kind, member, ..Default::default() }.encode_to_vec())
        };
        assert_eq!(change(1, 5).map(|(change, _)| change.node_id), Some(5));
        assert_eq!(change(1, 0), None);
        assert_eq!(change(3, 5), None);
        assert_eq!(decode(&[0xff]), None);
    }
}
