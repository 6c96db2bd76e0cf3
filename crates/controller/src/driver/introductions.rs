//! How a running member finds its leader and stays known to it.
//!
//! In each term, a member introduces itself to the controllers until the leader confirms it. So the leader learns of
//! new nodes, metadata directories, addresses and versions, and the member learns of controllers that its own metadata
//! lacks.

use super::Driver;
use super::addresses::{AddressList, Addresses};
use super::health::Readiness;
use super::peers::Incarnation;
use super::split_brain::{LogEnd, ReportKind};
use crate::core::{MessageError, Refusal};
use crate::first_start::{REFUSALS_MAX, Report, View, VoterSet};
use headwater_metadata::image::{Image, Vote};
use headwater_types::BrokerId;
use std::collections::BTreeMap;

/// The state of the handshake in which this node introduces itself to the controllers until the leader confirms its
/// quorum membership.
#[derive(Debug, Default)]
pub(super) struct Introductions {
    /// The `Report` with which this node introduces itself, with `view` left unset. `None` for a sole voter without a
    /// listener.
    pub(super) own: Option<Report>,
    /// The fatal error that stops this node, if any.
    pub(super) failure: Option<String>,
    pub(super) addresses: Addresses,
    pub(super) readiness: Readiness,
    /// The last term in which the leader confirmed that this node is a quorum member.
    confirmed: Option<u64>,
    /// The number of consecutive responses that reject this node as a member.
    refusals: usize,
    /// The number of consecutive Raft heartbeats whose commit index is beyond the end of this node's log.
    heartbeats_ahead: usize,
    /// Whether a response from another cluster's controller has been logged.
    logged_foreign_quorum: bool,
}

impl<T> Driver<T> {
    /// The `host:port` address of each controller that this node knows of.
    pub fn controllers(&self) -> BTreeMap<BrokerId, String> {
        self.introductions.addresses.routes()
    }

    /// The report with which this node introduces itself to all controllers, or `None` if no introduction is needed.
    /// Call this once every two ticks, and pass the responses to [`Driver::take_report`].
    pub fn introduction(&self) -> Option<Report> {
        let is_settled = match self.core.leadership() {
            // A leader without peers keeps introducing itself, because it may have formed a cluster separate from the
            // one that its settings name.
            (_, Some(leader)) if leader == self.raft_id => self.has_peers(),
            (term, leader) => leader.is_some() && self.introductions.confirmed == Some(term),
        };
        if is_settled { None } else { self.report() }
    }

    pub(super) fn report(&self) -> Option<Report> {
        let (term, leader) = self.core.leadership();
        let AddressList { controllers, applied } = self.introductions.addresses.newest().clone();
        let view =
            View { term, leader, applied, members: self.quorum().members().collect(), controllers };
        Some(Report { view, ..self.introductions.own.clone()? })
    }

    /// Responds to a node that introduces itself. A leader also proposes the next step towards the node's membership,
    /// which [`Driver::work`] carries out. A driver from [`Driver::open`] returns `None`.
    pub fn handle_introduction(&mut self, sender: Incarnation, request: &Report) -> Option<Report> {
        let mut response = self.report()?;
        let own = response.quorum()?;
        let belongs = match request.quorum() {
            Some(_) => self.is_same_quorum(own, request, ReportKind::Request),
            None => request.profile.cluster_id.as_ref().is_none_or(|id| *id == own.cluster_id),
        };
        let Some(raft_id) = request.raft_id().filter(|_| belongs) else {
            // A leader responds with `Wait` if the sender is still forming the initial quorum. Otherwise the sender,
            // which may be a voter by the time the response arrives, would take it as confirmation of its membership.
            let is_early = belongs && response.is_leader();
            response.refusal = is_early
                .then(|| Refusal::Wait("the first start is not over on this node".to_owned()));
            self.split_brain.add_former_log_end(request, &mut response);
            return Some(response);
        };
        let is_verified = self.is_verified(raft_id, sender);
        let mut checked = Ok(());
        if request.quorum().is_some() {
            self.check_reported_leader(request);
            checked = self.check_move(request);
            if checked.is_ok() {
                self.introductions.addresses.update_from_request(request);
                self.follow_move(request, raft_id);
            }
            if !is_verified || checked.is_err() {
                self.request_check(request.node);
            }
        }
        let names_leader = request.view.leader == Some(self.raft_id);
        let is_itself = raft_id == self.raft_id && names_leader;
        if response.is_leader() && !is_itself {
            // The leader of a copy may have this leader's Raft id.
            let hears_leader = names_leader && is_verified;
            let admitted = checked
                .and_then(|()| self.admit_itself())
                .and_then(|()| self.core.admit(&request.member(raft_id), hears_leader));
            response.refusal = admitted.err();
        }
        Some(response)
    }

    /// Keeps this leader's own member record in the metadata up to date. It first erases the addresses that may be
    /// copied, because a recorded address makes its node trust all others.
    pub(super) fn admit_itself(&mut self) -> Result<(), Refusal> {
        let own = self.introductions.own.as_ref().filter(|_| self.core.is_active());
        let changing = || Refusal::Wait("the active controller is changing".to_owned());
        let own = own.ok_or_else(changing)?.member(self.raft_id);
        let unconfirmed = self.introductions.addresses.unconfirmed().next().map(|(node, _)| node);
        if let Some(node) = unconfirmed {
            self.core.erase_address(node);
            return Err(changing());
        }
        match self.core.admit(&own, true) {
            Err(Refusal::Unfit(reason)) => {
                self.introductions.failure = Some(reason);
                Err(changing())
            }
            outcome => outcome.inspect(|()| self.introductions.readiness.confirm(0)),
        }
    }

    /// Handles the response to [`Driver::introduction`] of the process `responder` at `address`. If the response shows
    /// that this node must not run in the quorum, the next [`Driver::work`] fails.
    pub fn take_report(&mut self, address: &str, responder: Incarnation, response: Report) {
        let own = self.introductions.own.as_ref().and_then(Report::quorum).cloned();
        let (Some(own), Some(theirs)) = (own, response.quorum()) else { return };
        if !self.is_same_quorum(&own, &response, ReportKind::Response) {
            return self.handle_foreign_quorum(&own, theirs, &response);
        }
        let is_leaderless = self.core.leadership().1.is_none();
        let is_member = response.raft_id().is_some_and(|id| self.core.is_member(id));
        self.check_reported_leader(&response);
        let state = &mut self.introductions;
        let was_expected = state.addresses.route(response.node) == Some(address);
        let may_move = was_expected || response.is_leader() || (is_leaderless && is_member);
        state.addresses.update_from_response(&response, may_move);
        if was_expected || state.addresses.route(response.node) == response.address().as_deref() {
            self.peers.record_controller(response.node, responder);
        }
        if !response.is_leader() || (response.view.leader == Some(self.raft_id) && !is_leaderless) {
            return;
        }
        match response.refusal {
            None => {
                (state.confirmed, state.refusals) = (Some(response.view.term), 0);
                state.readiness.confirm(response.view.applied);
            }
            Some(Refusal::InUse(reason)) if is_leaderless => state.count_refusal(reason),
            Some(Refusal::InUse(_) | Refusal::Wait(_)) => state.refusals = 0,
            Some(Refusal::Unfit(reason)) => state.failure = Some(reason),
        }
    }

    /// Whether the other node belongs to this node's quorum. If one quorum replaced the other through
    /// `headwater quorum recover`, this may also record a failure that stops this node.
    fn is_same_quorum(&mut self, own: &VoterSet, other: &Report, kind: ReportKind) -> bool {
        let is_same = other.quorum() == Some(own);
        if !is_same && let Some(report) = self.report() {
            let log = self.core.metrics();
            let end = LogEnd {
                term: u64::try_from(log.log_end_epoch.0).unwrap_or(0),
                index: u64::try_from(log.log_end.0).unwrap_or(0),
            };
            if let Some(reason) = self.split_brain.check_report(&report, end, other, kind) {
                self.introductions.failure = Some(reason);
            }
        }
        is_same
    }

    /// Handles a response from another quorum's controller. This node stops if it is isolated while the other quorum
    /// has a leader.
    fn handle_foreign_quorum(&mut self, own: &VoterSet, theirs: &VoterSet, response: &Report) {
        if theirs.cluster_id == own.cluster_id && theirs.recovered_term != own.recovered_term {
            return;
        }
        let (id, node) = (&own.cluster_id, response.node);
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
        state.readiness.record_foreign_quorum(&reason);
        if !std::mem::replace(&mut state.logged_foreign_quorum, true) {
            tracing::error!(reason, "a controller of another cluster answers");
        }
        let only_observes = state.own.as_ref().is_some_and(|own| own.profile.vote == Vote::Never);
        let works = response.is_leader() && (response.view.members.len() > 1 || only_observes);
        if works && is_isolated && state.confirmed.is_none() {
            state.count_refusal(reason);
        }
    }
}

impl Introductions {
    pub(super) fn new(own: Option<Report>, image: &Image) -> Self {
        let addresses = Addresses::new(own.as_ref(), None, image);
        Self { own, addresses, ..Self::default() }
    }

    /// Counts Raft heartbeats that show that this node has lost log entries, as after a restore from a backup. The node
    /// may also have lost votes, so it must stop. It takes several such heartbeats in a row, because a single one may
    /// be malformed.
    pub(super) fn record_heartbeat(&mut self, outcome: &Result<(), MessageError>) {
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
