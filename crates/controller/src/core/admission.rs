//! How the leader handles a node that introduces itself to the quorum.
//!
//! A node id belongs to one metadata directory at a time. A node with a new directory is admitted only once the old
//! process has stopped responding. That node has lost its earlier votes, so it gets a new Raft id and starts as an
//! observer.

use super::timeouts::HEARTBEAT_TICKS;
use super::{Core, Environment, MEMBERS_MAX, not_controller};
use headwater_metadata::command::{
    Command, CommandError, FeatureUpdate, UpdateFeatures, UpgradeType,
};
use headwater_metadata::image::{MemberImage, Vote};
use headwater_metadata::record::Kind;
use headwater_metadata::version;
use headwater_types::BrokerId;
use raft::eraftpb::ConfChangeType;

/// The number of ticks within which a running quorum member responds to a Raft heartbeat.
const RESPONSE_TICKS: usize = 2 * HEARTBEAT_TICKS;

/// The reason why the leader does not admit a node to the quorum.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    /// The node should ask again.
    #[error("{0}")]
    Wait(String),
    /// Another running process has the same node id. The node gives up if this persists.
    #[error("{0}")]
    InUse(String),
    /// The node's settings or version are incompatible with the quorum.
    #[error("{0}")]
    Unfit(String),
}

impl<T> Core<T> {
    /// Handles a node's request to join the quorum. Succeeds if the metadata already matches `requested`, and otherwise
    /// proposes the next membership change needed. `hears_leader` is true if the requesting node receives this leader's
    /// messages.
    pub(crate) fn admit(
        &mut self,
        requested: &MemberImage,
        hears_leader: bool,
    ) -> Result<(), Refusal> {
        let holder = self.member_of(requested.node);
        let is_member = holder == Some(requested.raft_id);
        let was_voter = holder.is_some_and(|id| self.is_voter(id));
        if let Some(holder) = holder.filter(|_| !(is_member && hears_leader)) {
            self.check_holder_gone(holder, requested)?;
        }
        self.check_admissible(requested, holder)?;
        let known = self.committed.member(requested.node);
        let vote = match (requested.vote, known.map(|known| known.vote)) {
            (Vote::Never, _) => Vote::Never,
            (_, known) if was_voter || known == Some(Vote::Wanted) => Vote::Wanted,
            (_, Some(Vote::Removed)) if is_member => Vote::Removed,
            (requested, _) => requested,
        };
        let member = MemberImage { vote, ..requested.clone() };
        if is_member && known == Some(&member) {
            return Ok(());
        }
        let proposed = match holder {
            Some(old) if !is_member && !self.has_majority_without(old) => {
                return Err(Refusal::Wait("most of the other voters do not answer".to_owned()));
            }
            Some(old) if !is_member => self.change_members(
                ConfChangeType::RemoveNode,
                old,
                Kind::Member(member.to_record()),
            ),
            _ if was_voter => self.set_member(ConfChangeType::AddNode, &member),
            _ => self.set_member(ConfChangeType::AddLearnerNode, &member),
        };
        let obstacle = proposed.err().and_then(|error| error.message);
        Err(Refusal::Wait(obstacle.unwrap_or_else(|| "the quorum is adding this node".to_owned())))
    }

    /// Proposes to remove a member's address from the metadata. The member reports it again when it introduces itself.
    pub(crate) fn erase_address(&mut self, node: BrokerId) {
        let Some(known) = self.committed.member(node) else { return };
        let member = MemberImage { endpoint: None, ..known.clone() };
        let kind = match self.is_voter(member.raft_id) {
            true => ConfChangeType::AddNode,
            false => ConfChangeType::AddLearnerNode,
        };
        // Ignore a failed proposal, because the caller repeats it until it is committed.
        let _ = self.set_member(kind, &member);
    }

    /// Checks that the process which holds a node id is gone.
    fn check_holder_gone(&self, holder: u64, requested: &MemberImage) -> Result<(), Refusal> {
        let node = requested.node;
        let answers =
            self.contacts.since_last_response(holder).is_some_and(|ticks| ticks <= RESPONSE_TICKS);
        if answers || holder == self.options.raft_id {
            let advice = match holder == requested.raft_id {
                true => {
                    "this node's metadata directory is a copy of that node's; start with empty directories and another node.id"
                }
                false => "give this node another node.id, or stop that one",
            };
            return Err(Refusal::InUse(format!(
                "node.id={node} is in use by a running node: {advice}"
            )));
        }
        let known = self.committed.member(node).and_then(|known| known.endpoint.as_ref());
        // The old process with this node id must be silent for a while before it is replaced. Shorten that wait if the
        // new process has the same address, because both cannot be listening on it.
        let has_its_port = known.is_some() && known == requested.endpoint.as_ref();
        let needed = match (holder == requested.raft_id, has_its_port) {
            (true, true) => 0,
            (true, false) | (false, true) => self.timeouts.lease_ticks(),
            (false, false) => self.timeouts.gone_ticks(),
        };
        if self.contacts.silent_ticks(holder) < needed {
            return Err(Refusal::Wait(format!(
                "an earlier process with node.id={node} may still run"
            )));
        }
        Ok(())
    }

    fn check_admissible(
        &self,
        requested: &MemberImage,
        holder: Option<u64>,
    ) -> Result<(), Refusal> {
        let MemberImage { node, version_max, .. } = requested;
        let image = self.proposed.as_ref().map_or(&*self.committed, |proposed| &proposed.image);
        let level = image.feature_level(version::FEATURE).max(version::MEMBERS);
        let reason = if *version_max < level {
            format!(
                "the cluster needs headwater.version {level}, and this node supports up to {version_max}: start a newer Headwater"
            )
        } else if requested.vote == Vote::Never && holder.is_some_and(|id| self.is_voter(id)) {
            format!(
                "node {node} is a voter, and process.roles lacks controller: run `headwater quorum remove {node}` first"
            )
        } else if holder.is_none() && self.node.raft.prs().iter().len() >= MEMBERS_MAX {
            format!("the cluster has {MEMBERS_MAX} nodes, which is the limit")
        } else {
            return Ok(());
        };
        Err(Refusal::Unfit(reason))
    }

    /// Upgrades `headwater.version` to the level that allows quorum member records in the metadata log. Call it before
    /// proposing such a record.
    pub(super) fn allow_member_records(&mut self) -> Result<(), CommandError> {
        let proposed = self.proposed.as_ref().ok_or_else(not_controller)?;
        // Upgrade only from the first level. The level is 0 if a program that embeds the controller runs it without
        // `headwater.version`.
        if proposed.image.feature_level(version::FEATURE) != version::FIRST {
            return Ok(());
        }
        let update = FeatureUpdate {
            name: version::FEATURE.to_owned(),
            level: version::MEMBERS,
            upgrade_type: UpgradeType::Upgrade,
        };
        let command =
            Command::UpdateFeatures(UpdateFeatures { updates: vec![update], validate_only: false });
        let mut env = Environment { now_ms: 0, ids: &mut || [0; 16] };
        let (_, outcome) = self.decide_and_propose(&command, &mut env)?;
        outcome.map(drop)
    }
}
