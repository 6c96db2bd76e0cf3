//! The first start of a quorum, which decides the metadata directories that become its voters.
//!
//! A voter that lost its disk has forgotten its votes, so it must never vote again. But its empty directory looks like
//! one at a first start. Therefore the nodes agree on the directories before the first vote, as in a two-phase commit:
//!
//! 1. Each metadata directory gets a random id, which is stored when the directory is first used.
//! 2. A node asks every listed voter for its record. If no listed voter has a cluster yet, the node stores the set of
//!    all directory ids. It is then *prepared*.
//! 3. When every voter of the set is prepared for the same set, the node stores the set as committed, and may vote.
//!
//! If the settings list addresses instead of voters, the nodes at these addresses are the listed voters. Any other node
//! takes no part in this. It waits until the leader of an existing quorum has added it.
//!
//! A directory is prepared for at most one set. So two complete sets share no directory, and a second cluster can only
//! form after every disk of the first one was replaced.
//!
//! [`FirstStart`] does no I/O. It returns the record to write, and does not use it until [`FirstStart::written`] is
//! called.

mod metadata_dir;
mod record;
mod report;
#[cfg(test)]
mod tests;

pub use metadata_dir::{MetadataDir, MetadataDirError};
pub use record::{MetadataDirRecord, RecordError, Stage, Voter, VoterSet};
pub(crate) use report::REFUSALS_MAX;
pub use report::{Profile, Report, View};

use crate::core::{MEMBERS_MAX, Refusal, raft_id_of_directory};
use crate::driver::Membership;
use headwater_metadata::command::InitializeCluster;
use headwater_metadata::image::Endpoint;
use headwater_metadata::version;
use headwater_types::BrokerId;
use std::collections::{BTreeMap, BTreeSet};

/// The initial voters with which this node may bootstrap a new cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum FirstVoters {
    /// The nodes listed in `controller.quorum.voters`, plus this node.
    Nodes(BTreeSet<BrokerId>),
    /// The nodes at the addresses in `controller.quorum.bootstrap.servers`. Applies only if this node is among them.
    At(BTreeSet<String>),
    /// The node has no initial voters, so it can only join an existing cluster.
    None,
}

/// The next action for a node that is forming or joining a quorum.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Next {
    /// The caller must write this record durably, then call [`FirstStart::written`].
    Write(MetadataDirRecord),
    /// The node votes in this voter set, now and after every restart.
    Vote(VoterSet),
    /// The caller must query the configured voters again. The map says why this node is still waiting for each of them.
    Wait(BTreeMap<BrokerId, Obstacle>),
}

/// Why a node waits for a listed voter.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Obstacle {
    /// The voter has not responded.
    #[error("it does not answer")]
    Silent,
    /// That voter's `controller.quorum.voters` differs from this node's.
    #[error("its controller.quorum.voters lists {}", list(.0))]
    OtherList(BTreeSet<BrokerId>),
    /// The other voter already belongs to a cluster, in which this node's empty metadata directory is not a voter.
    #[error("it belongs to cluster {0:?} already, whose active controller has to add this node")]
    HasCluster(String),
    /// The voter has not stored the voter set yet.
    #[error("it is not ready yet")]
    NotReady,
    /// The voter's metadata directory was replaced during the first start.
    #[error("its metadata directory was replaced during the first start; {ADVICE}")]
    Replaced,
    /// The voter has stored a different set of metadata directories as the initial voters.
    #[error("it is prepared for metadata directories that have been replaced since; {ADVICE}")]
    OtherSet,
}

/// The advice for the operator when a metadata directory was replaced before the cluster's first start completed.
const ADVICE: &str = "once every voter answers and none of them belongs to a cluster, remove the metadata \
                      directories of all voters and start again";

const ONLY_JOINS: &str =
    "this node only joins a cluster that exists, and no active controller answers";

/// Formats node ids for an error message.
pub(crate) fn list(nodes: &BTreeSet<BrokerId>) -> String {
    nodes.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ")
}

/// One node's state machine for forming a new quorum or joining an existing one.
#[derive(Clone, Debug)]
pub struct FirstStart {
    node: BrokerId,
    /// The initial voters of a new cluster. Empty if this node only joins an existing cluster, or does not know the
    /// voters yet.
    listed: BTreeSet<BrokerId>,
    /// The addresses of the initial voters, each with the id of the node that has responded there, if any.
    addresses: BTreeMap<String, Option<BrokerId>>,
    /// The addresses at which another node with this node's id has responded.
    duplicate_id_addresses: BTreeSet<String>,
    /// Whether the only bootstrap address is known to resolve to this machine alone.
    is_address_local: bool,
    profile: Profile,
    /// The leader's last rejection, and the number of consecutive times it was received.
    refusal: Option<(Refusal, usize)>,
    record: MetadataDirRecord,
    /// The latest report from each of the other voters.
    reports: BTreeMap<BrokerId, Report>,
}

impl FirstStart {
    /// Resumes the quorum's bootstrap from `record`, the state stored in the metadata directory. `listed` holds the
    /// configured voters.
    pub fn new(node: BrokerId, listed: BTreeSet<BrokerId>, record: MetadataDirRecord) -> Self {
        Self::with_profile(node, FirstVoters::Nodes(listed), record, Profile::default())
    }

    /// Like `new`, with any kind of initial voters and an explicit profile.
    pub fn with_profile(
        node: BrokerId,
        first: FirstVoters,
        mut record: MetadataDirRecord,
        profile: Profile,
    ) -> Self {
        if let (Stage::Empty, Some(id)) = (&record.stage, &profile.cluster_id) {
            // Prefer the configured `cluster.id`, because the operator may have corrected it since the record was
            // written.
            record.cluster_id.clone_from(id);
        }
        let (listed, addresses) = match first {
            FirstVoters::Nodes(nodes) => {
                (nodes.into_iter().chain([node]).collect(), BTreeMap::new())
            }
            FirstVoters::At(all) => {
                (BTreeSet::new(), all.into_iter().map(|one| (one, None)).collect())
            }
            FirstVoters::None => Default::default(),
        };
        Self {
            node,
            listed,
            addresses,
            duplicate_id_addresses: BTreeSet::new(),
            is_address_local: false,
            profile,
            refusal: None,
            record,
            reports: BTreeMap::new(),
        }
    }

    /// The report with which this node introduces itself to the other nodes.
    pub fn report(&self) -> Report {
        let listed = match &self.record.stage {
            Stage::Prepared(set) => set.voters.iter().map(|voter| voter.node).collect(),
            Stage::Empty | Stage::Committed(_) => self.listed.clone(),
        };
        Report { listed, ..Report::new(self.node, self.record.clone(), self.profile.clone()) }
    }

    /// This node's membership in `set`, the voter set from [`Next::Vote`].
    pub fn membership(&self, set: &VoterSet) -> Membership {
        Membership { report: Some(self.report()), ..set.membership(self.node, self.record.folder) }
    }

    /// Lowers a new cluster's `headwater.version` to the first level if another voter runs an older release. The cluster
    /// then rises like an upgraded one.
    pub fn fit_level(&self, initialize: &mut InitializeCluster) {
        for (name, level) in &mut initialize.features {
            if name == version::FEATURE
                && self.reports.values().any(|other| other.profile.version_max < *level)
            {
                *level = version::FIRST;
            }
        }
    }

    /// Returns the controller addresses that other nodes have reported. The caller must query these too, because one of
    /// them may be the leader.
    pub fn controllers(&self) -> BTreeMap<BrokerId, String> {
        let current = self.reports.values().filter(|report| report.lists_itself());
        let newest = current.max_by_key(|report| report.view.applied);
        newest.map(|report| report.view.controllers.clone()).unwrap_or_default()
    }

    /// Returns the other initial voters, which the caller must query for their reports.
    pub fn others(&self) -> impl Iterator<Item = BrokerId> {
        self.listed.iter().copied().filter(|&node| node != self.node)
    }

    /// Handles a voter's response. The caller must pass responses in request order, or an old report could replace a
    /// newer one.
    pub fn take(&mut self, report: Report) {
        if report.is_leader() {
            let same =
                self.refusal.take().filter(|(last, _)| Some(last) == report.refusal.as_ref());
            let count = same.map_or(1, |(_, count)| count + 1);
            self.refusal = report.refusal.clone().map(|refusal| (refusal, count));
        }
        let has_room = self.reports.len() < MEMBERS_MAX || self.reports.contains_key(&report.node);
        if has_room && (report.node != self.node || report.quorum().is_some()) {
            self.reports.insert(report.node, report);
        }
    }

    /// Declares that the only address in [`FirstVoters::At`] resolves to this machine alone, even though it is not this
    /// node's advertised address. The node may then form a cluster by itself.
    pub fn trust_single_address(&mut self) {
        self.is_address_local = true;
    }

    /// Like [`FirstStart::take`], for a response from a known address.
    pub fn take_from(&mut self, address: &str, report: Report) {
        // A single bootstrap address may form a cluster only if it is known to resolve to this node alone. If several
        // nodes shared the address, each could reach itself and form a separate cluster.
        let is_unique = self.addresses.len() > 1
            || self.is_address_local
            || self.profile.endpoint.as_ref().map(Endpoint::address).as_deref() == Some(address);
        if let Some(found) = self.addresses.get_mut(address) {
            let has_own_id = report.node == self.node && report.record.folder != self.record.folder;
            *found = Some(report.node).filter(|_| !has_own_id);
            match has_own_id {
                true => self.duplicate_id_addresses.insert(address.to_owned()),
                false => self.duplicate_id_addresses.remove(address),
            };
            let nodes: BTreeSet<_> = self.addresses.values().flatten().copied().collect();
            let is_first =
                is_unique && nodes.len() == self.addresses.len() && nodes.contains(&self.node);
            self.listed = if is_first { nodes } else { BTreeSet::new() };
        }
        self.take(report);
    }

    /// The reason why this node cannot form or join the quorum, if any. Check it before carrying out
    /// [`FirstStart::next`].
    pub fn failure(&self) -> Option<String> {
        if let Some((Refusal::Unfit(reason), _) | (Refusal::InUse(reason), REFUSALS_MAX..)) =
            &self.refusal
        {
            return Some(reason.clone());
        }
        let own = self.profile.cluster_id.as_ref()?;
        let other = match self.next() {
            Next::Vote(set)
            | Next::Write(MetadataDirRecord {
                stage: Stage::Prepared(set) | Stage::Committed(set),
                ..
            }) => set.cluster_id,
            _ => self.reports.values().find_map(Report::quorum)?.cluster_id.clone(),
        };
        (*own != other).then(|| format!(
            "this node belongs to cluster {own} by its log directories or its cluster.id, and its controllers belong to \
             cluster {other}: correct controller.quorum.*, or give this node new directories and cluster.id={other}"
        ))
    }

    /// Explains why this node waits. `obstacles` are those of [`Next::Wait`].
    pub fn describe(&self, obstacles: &BTreeMap<BrokerId, Obstacle>) -> String {
        self.describe_with(obstacles, &BTreeMap::new())
    }

    /// Like `describe`, but also says why each address in `unreached` could not be reached.
    pub(crate) fn describe_with(
        &self,
        obstacles: &BTreeMap<BrokerId, Obstacle>,
        unreached: &BTreeMap<String, String>,
    ) -> String {
        if let Some((refusal, _)) = &self.refusal {
            return refusal.to_string();
        }
        let mut problems = unreached.clone();
        for (address, node) in &self.addresses {
            let problem = match node {
                None if self.duplicate_id_addresses.contains(address) => {
                    format!(
                        "another node with node.id={} answers there: give each node its own id",
                        self.node
                    )
                }
                None => "no answer has come yet".to_owned(),
                Some(id) if self.addresses.values().filter(|other| *other == node).count() > 1 => {
                    format!(
                        "node.id={id} answers at another address too: give each node its own id, and list it once"
                    )
                }
                Some(_) => continue,
            };
            problems.entry(address.clone()).or_insert(problem);
        }
        let silent = problems.iter().map(|(address, problem)| format!("{address}: {problem}"));
        let voters = obstacles.iter().map(|(node, obstacle)| format!("voter {node}: {obstacle}"));
        let reasons: Vec<_> = voters.chain(silent).collect();
        let only_joins =
            self.listed.is_empty() && self.addresses.is_empty() && obstacles.is_empty();
        match (reasons.is_empty(), self.addresses.is_empty()) {
            (false, _) if only_joins => format!("{ONLY_JOINS}; {}", reasons.join("; ")),
            (false, _) => reasons.join("; "),
            (true, true) => ONLY_JOINS.to_owned(),
            (true, false) => "no active controller answers; this node begins a cluster only if controller.quorum.bootstrap.servers \
                names each first voter once, and this node by its advertised address".to_owned(),
        }
    }

    /// Reports that the record of [`Next::Write`] is durable.
    pub fn written(&mut self, record: MetadataDirRecord) {
        debug_assert_eq!(record.folder, self.record.folder);
        debug_assert!(self.record.stage.may_become(&record.stage));
        self.record = record;
    }

    /// Returns the next step.
    pub fn next(&self) -> Next {
        if let (Stage::Empty, Some(set)) = (&self.record.stage, self.joined()) {
            let cluster_id = set.cluster_id.clone();
            let dir = self.record.folder;
            return Next::Write(MetadataDirRecord {
                folder: dir,
                cluster_id,
                stage: Stage::Committed(set),
            });
        }
        let (obstacles, stage) = match &self.record.stage {
            Stage::Committed(set) => return Next::Vote(set.clone()),
            Stage::Prepared(set) => (self.obstacles_to_commit(set), Stage::Committed(set.clone())),
            Stage::Empty
                if self.listed.is_empty()
                    || self.reports.values().any(|one| one.quorum().is_some()) =>
            {
                let cluster =
                    |one: &Report| Some(Obstacle::HasCluster(one.quorum()?.cluster_id.clone()));
                return Next::Wait(self.obstacles(self.reports.keys().copied(), cluster));
            }
            Stage::Empty => {
                let set = self.proposal();
                (self.obstacles_to_prepare(&set), Stage::Prepared(set))
            }
        };
        if obstacles.is_empty() {
            Next::Write(MetadataDirRecord { stage, ..self.record.clone() })
        } else {
            Next::Wait(obstacles)
        }
    }

    /// The initial voters of the quorum that has admitted this node's new metadata directory, if any.
    fn joined(&self) -> Option<VoterSet> {
        let own = raft_id_of_directory(self.node, self.record.folder);
        let mut quorums = self.reports.values().filter(|report| report.view.members.contains(&own));
        quorums.find_map(Report::quorum).cloned()
    }

    /// The voter set derived from the reports so far. Nodes with the same reports propose the same set.
    fn proposal(&self) -> VoterSet {
        let own = self.report();
        let all: BTreeMap<_, _> = self
            .reports
            .values()
            .filter(|report| self.listed.contains(&report.node))
            .chain([&own])
            .map(|report| (report.node, &report.record))
            .collect();
        let cluster_id = all.values().next().map(|first| first.cluster_id.clone());
        let voters = all.iter().map(|(&node, record)| Voter { node, folder: record.folder });
        VoterSet {
            cluster_id: cluster_id.unwrap_or_default(),
            voters: voters.collect(),
            recovered_term: 0,
        }
    }

    fn obstacles_to_prepare(&self, proposal: &VoterSet) -> BTreeMap<BrokerId, Obstacle> {
        // This node's proposal is incomplete until all listed voters have responded. Until then, another node's voter
        // set may have extra voters without contradicting it.
        let is_complete = proposal.voters.len() == self.listed.len();
        let contradicts = |set: &VoterSet| match is_complete {
            true => set != proposal,
            false => proposal.voters.iter().any(|voter| !set.voters.contains(voter)),
        };
        self.obstacles(self.others(), |report| match &report.record.stage {
            _ if report.listed.is_empty() => Some(Obstacle::NotReady),
            _ if report.listed != self.listed => Some(Obstacle::OtherList(report.listed.clone())),
            Stage::Committed(set) => Some(Obstacle::HasCluster(set.cluster_id.clone())),
            Stage::Prepared(set) if contradicts(set) => Some(Obstacle::OtherSet),
            Stage::Prepared(_) | Stage::Empty => None,
        })
    }

    fn obstacles_to_commit(&self, set: &VoterSet) -> BTreeMap<BrokerId, Obstacle> {
        let is_committed = |report: &Report| matches!(&report.record.stage, Stage::Committed(theirs) if theirs == set);
        if self.reports.values().any(is_committed) {
            // Another voter has committed this set, which proves that all voters were prepared. So this node need not
            // wait.
            return BTreeMap::new();
        }
        let others = set.voters.iter().filter(|voter| voter.node != self.node);
        self.obstacles(others.map(|voter| voter.node), |report| {
            let voter = Voter { node: report.node, folder: report.record.folder };
            match &report.record.stage {
                _ if !set.voters.contains(&voter) => Some(Obstacle::Replaced),
                Stage::Empty => Some(Obstacle::NotReady),
                Stage::Prepared(theirs) | Stage::Committed(theirs) if theirs != set => {
                    Some(Obstacle::OtherSet)
                }
                Stage::Prepared(_) | Stage::Committed(_) => None,
            }
        })
    }

    fn obstacles(
        &self,
        nodes: impl Iterator<Item = BrokerId>,
        judge: impl Fn(&Report) -> Option<Obstacle>,
    ) -> BTreeMap<BrokerId, Obstacle> {
        let judged = nodes
            .map(|node| (node, self.reports.get(&node).map_or(Some(Obstacle::Silent), &judge)));
        judged.filter_map(|(node, obstacle)| Some((node, obstacle?))).collect()
    }
}
