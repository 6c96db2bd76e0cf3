//! How a running member finds its leader and stays known to it.
//!
//! In each term, a member introduces itself to the controllers until the leader confirms it. So the leader learns of
//! new nodes, metadata directories, addresses and versions, and the member learns of controllers that its own metadata
//! lacks.

use super::Driver;
use super::health::Standing;
use super::rivals::{Came, LogEnd};
use crate::core::{MEMBERS_MAX, MessageError, Refusal};
use crate::first_start::{REFUSALS_MAX, Report, View, VoterSet};
use headwater_metadata::image::{Image, Vote};
use headwater_types::BrokerId;
use std::collections::BTreeMap;

/// The state of a member's introductions.
#[derive(Debug, Default)]
pub(super) struct Introductions {
    /// This node's report without its view. A lone voter without a listener has none.
    own: Option<Report>,
    /// Why this node cannot go on.
    pub(super) failure: Option<String>,
    pub(super) addresses: Addresses,
    pub(super) standing: Standing,
    /// The last term whose leader has confirmed this node.
    confirmed: Option<u64>,
    /// The number of consecutive responses that reject this node as a member.
    refusals: usize,
    /// Heartbeats in a row that commit entries which this node lacks.
    heartbeats_ahead: usize,
    /// Whether a response from another cluster's controller has been logged.
    told_stranger: bool,
}

/// `host:port` of the controllers.
#[derive(Debug, Default)]
pub(super) struct Addresses {
    /// The addresses in the newest metadata that any node has reported, and that metadata's last index.
    recorded: (BTreeMap<BrokerId, String>, u64),
    /// The addresses that the nodes reported themselves. Each is valid until the metadata changes the node's address.
    told: BTreeMap<BrokerId, String>,
}

impl Addresses {
    /// Updates the addresses from this node's own metadata.
    pub(super) fn follow(&mut self, image: &Image) {
        let controllers =
            image.members().filter_map(|one| Some((one.node, one.endpoint.as_ref()?.address())));
        self.record(controllers.collect(), u64::try_from(image.position().end.0).unwrap_or(0));
    }

    fn record(&mut self, controllers: BTreeMap<BrokerId, String>, applied: u64) {
        if applied > self.recorded.1 {
            self.told.retain(|node, _| controllers.get(node) == self.recorded.0.get(node));
            self.recorded = (controllers, applied);
        }
    }

    /// Updates the addresses from a report. The sender's own address replaces a known one only if `is_trusted`, because
    /// the sender may run on a copied metadata directory.
    fn learn(&mut self, report: &Report, is_trusted: bool) {
        self.record(report.view.controllers.clone(), report.view.applied);
        let is_known =
            self.recorded.0.contains_key(&report.node) || self.told.contains_key(&report.node);
        if let Some(endpoint) = &report.profile.endpoint
            && (is_trusted || !is_known)
            && self.told.len() < MEMBERS_MAX
        {
            self.told.insert(report.node, endpoint.address());
        }
    }
}

impl<T> Driver<T> {
    /// `host:port` of all controllers that this node knows.
    pub fn controllers(&self) -> BTreeMap<BrokerId, String> {
        let Addresses { recorded, told } = &self.introductions.addresses;
        recorded.0.iter().chain(told).map(|(node, address)| (*node, address.clone())).collect()
    }

    /// The report that this node must send to all controllers, if any. Call this every second tick, and pass the
    /// responses to [`Driver::take_report`].
    pub fn question(&self) -> Option<Report> {
        let is_settled = match self.core.leadership() {
            // A leader without peers keeps asking, because it may have formed a separate cluster from the one in its
            // settings.
            (_, Some(leader)) if leader == self.raft_id => self.has_peers(),
            (term, leader) => leader.is_some() && self.introductions.confirmed == Some(term),
        };
        if is_settled { None } else { self.report() }
    }

    fn report(&self) -> Option<Report> {
        let (term, leader) = self.core.leadership();
        let (controllers, applied) = self.introductions.addresses.recorded.clone();
        let view =
            View { term, leader, applied, members: self.quorum().members().collect(), controllers };
        Some(Report { view, ..self.introductions.own.clone()? })
    }

    /// Responds to a node that introduces itself. A leader also proposes the next step towards the node's membership,
    /// which [`Driver::work`] carries out. A driver from [`Driver::open`] returns `None`.
    pub fn answer_to(&mut self, asking: &Report) -> Option<Report> {
        let mut answer = self.report()?;
        let own = answer.quorum()?;
        let belongs = match asking.quorum() {
            Some(_) => self.is_same_quorum(own, asking, Came::AsQuestion),
            None => asking.profile.cluster_id.as_ref().is_none_or(|id| *id == own.cluster_id),
        };
        let Some(raft_id) = asking.raft_id().filter(|_| belongs) else {
            // Tell the node to wait. It may be a voter when the response arrives, and would mistake a response without
            // a rejection for its confirmation.
            let is_early = belongs && answer.leads();
            answer.refusal = is_early
                .then(|| Refusal::Wait("the first start is not over on this node".to_owned()));
            self.rivals.answer_former(asking, &mut answer);
            return Some(answer);
        };
        if asking.quorum().is_some() {
            self.introductions.addresses.learn(asking, false);
        }
        let hears_leader = asking.view.leader == Some(self.raft_id);
        let is_itself = raft_id == self.raft_id && hears_leader;
        if answer.leads() && !is_itself {
            let admitted = self
                .admit_itself()
                .and_then(|()| self.core.admit(&asking.member(raft_id), hears_leader));
            answer.refusal = admitted.err();
        }
        Some(answer)
    }

    /// Keeps this leader's own record up to date.
    pub(super) fn admit_itself(&mut self) -> Result<(), Refusal> {
        let own = self.introductions.own.as_ref().filter(|_| self.core.is_active());
        let changing = || Refusal::Wait("the active controller is changing".to_owned());
        match self.core.admit(&own.ok_or_else(changing)?.member(self.raft_id), true) {
            Err(Refusal::Unfit(reason)) => {
                self.introductions.failure = Some(reason);
                Err(changing())
            }
            outcome => outcome.inspect(|()| self.introductions.standing.confirm(0)),
        }
    }

    /// Handles a controller's response to [`Driver::question`]. If it excludes this node, [`Driver::work`] fails.
    pub fn take_report(&mut self, answer: Report) {
        let own = self.introductions.own.as_ref().and_then(Report::quorum).cloned();
        let (Some(own), Some(theirs)) = (own, answer.quorum()) else { return };
        if !self.is_same_quorum(&own, &answer, Came::AsAnswer) {
            return self.meet_stranger(&own, theirs, &answer);
        }
        let is_leaderless = self.core.leadership().1.is_none();
        let is_member = answer.raft_id().is_some_and(|id| self.core.is_member(id));
        let state = &mut self.introductions;
        state.addresses.learn(&answer, answer.leads() || (is_leaderless && is_member));
        if !answer.leads() || (answer.view.leader == Some(self.raft_id) && !is_leaderless) {
            return;
        }
        match answer.refusal {
            None => {
                (state.confirmed, state.refusals) = (Some(answer.view.term), 0);
                state.standing.confirm(answer.view.applied);
            }
            Some(Refusal::InUse(reason)) if is_leaderless => state.count_refusal(reason),
            Some(Refusal::InUse(_) | Refusal::Wait(_)) => state.refusals = 0,
            Some(Refusal::Unfit(reason)) => state.failure = Some(reason),
        }
    }

    /// Compares this node's quorum with another node's. If a recovery has replaced one by the other, this node may stop.
    fn is_same_quorum(&mut self, own: &VoterSet, other: &Report, came: Came) -> bool {
        let is_same = other.quorum() == Some(own);
        if !is_same && let Some(report) = self.report() {
            let log = self.core.metrics();
            let end = LogEnd {
                term: u64::try_from(log.log_end_epoch.0).unwrap_or(0),
                index: u64::try_from(log.log_end.0).unwrap_or(0),
            };
            if let Some(reason) = self.rivals.meet(&report, end, other, came) {
                self.introductions.failure = Some(reason);
            }
        }
        is_same
    }

    /// Handles a response from another quorum's controller. This node stops if that quorum works and its own does not.
    fn meet_stranger(&mut self, own: &VoterSet, theirs: &VoterSet, answer: &Report) {
        if theirs.cluster_id == own.cluster_id && theirs.recovered_term != own.recovered_term {
            return;
        }
        let (id, node) = (&own.cluster_id, answer.node);
        let reason = match &theirs.cluster_id {
            other if other == id => format!(
                "controller {node} has other metadata than this node under the same cluster id {id}, because one of \
                 them has started with empty metadata: keep all directories, and look for a metadata directory that is lost or not mounted"
            ),
            other => format!(
                "this node's metadata belongs to cluster {id}, and controller {node} belongs to cluster {other}: \
                 correct controller.quorum.* or log.dirs on the node that is in the wrong cluster"
            ),
        };
        let is_isolated = self.core.leadership().1.is_none() || !self.has_peers();
        let state = &mut self.introductions;
        state.standing.meet_stranger(&reason);
        if !std::mem::replace(&mut state.told_stranger, true) {
            tracing::error!(reason, "a controller of another cluster answers");
        }
        let only_observes = state.own.as_ref().is_some_and(|own| own.profile.vote == Vote::Never);
        let works = answer.leads() && (answer.view.members.len() > 1 || only_observes);
        if works && is_isolated && state.confirmed.is_none() {
            state.count_refusal(reason);
        }
    }
}

impl Introductions {
    pub(super) fn new(own: Option<Report>, image: &Image) -> Self {
        let mut addresses = Addresses::default();
        addresses.follow(image);
        Self { own, addresses, ..Self::default() }
    }

    /// Detects a metadata directory that was rolled back. It has lost entries and perhaps votes, so this node must not
    /// vote. A single message proves nothing, because it may be malformed.
    pub(super) fn note_heartbeat(&mut self, outcome: &Result<(), MessageError>) {
        match outcome {
            Ok(()) => self.heartbeats_ahead = 0,
            Err(error) => self.heartbeats_ahead += usize::from(error.shows_lost_entries()),
        }
        if self.heartbeats_ahead >= REFUSALS_MAX {
            let text = "the metadata log lacks entries that this node has acknowledged, as a backup would: move the \
                        directory __cluster_metadata-0 away, and this node copies the metadata from the others";
            self.failure = Some(text.to_owned());
        }
    }

    fn count_refusal(&mut self, reason: String) {
        self.refusals += 1;
        if self.refusals >= REFUSALS_MAX {
            self.failure = Some(reason);
        }
    }
}
