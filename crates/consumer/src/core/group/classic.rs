//! Membership in the classic protocol: all members join, the leader assigns the partitions, and all rejoin whenever
//! something changes.
//!
//! With an *eager* assignor, a member revokes all partitions before it joins. With a *cooperative* one it keeps them,
//! revokes the reassigned ones afterwards, and rejoins so that others can get them (KIP-429). A member is cooperative
//! only if all its assignors are.
//!
//! The module `membership` implements the classic group protocol. This module adds the consumer's
//! subscriptions and partition assignments.

use super::assignor::{self, Members, Subscription};
use super::{Assignor, GroupCall, GroupResponse, Member, Step, Topics, refused, user_data};
use crate::core::error::ConsumerError;
use crate::core::offsets::Identity;
use crate::core::partition::TopicPartition;
use crate::core::settings::{GroupSettings, Settings};
use crate::membership::core::{self as classic, Candidate, Change};
use bytes::Bytes;
use headwater_client::internal::core::Backoff;
use headwater_client::{AdminError, CallError, Cluster, MetadataRequestFor};
use headwater_protocol::ApiKey;
use headwater_protocol::wire::Str;
use headwater_types::ErrorCode;
use std::collections::BTreeSet;
use std::sync::Arc;

/// The protocol type of consumer groups.
const PROTOCOL_TYPE: &str = "consumer";

/// The longest pause after a side heartbeat that has not renewed the session, in ms.
const SIDE_RETRY_MS_MAX: u64 = 250;

/// A member that uses the classic protocol.
#[derive(Debug)]
pub(crate) struct ClassicMember {
    group: GroupSettings,
    rack: Option<String>,
    member: classic::Member,
    phase: Phase,
    in_flight: bool,
    /// When the last request was sent.
    sent_ms: u64,
    session_ends_ms: u64,
    rebalance_timeout_ms: u64,
    /// When the side heartbeat in flight was sent.
    side_sent_ms: Option<u64>,
    /// The earliest time for the next side heartbeat.
    side_due_ms: u64,
    /// The earliest time at which the member may send a JoinGroup after a failed heartbeat.
    resume_ms: u64,
    assignor: Assignor,
    owned: BTreeSet<TopicPartition>,
    /// The member's previous assignment and its generation. The `sticky` assignor reports them in JoinGroup, by which
    /// time `owned` is already empty.
    previous: (BTreeSet<TopicPartition>, i32),
    /// The topics that the member subscribed to in its last JoinGroup.
    subscribed: BTreeSet<Arc<str>>,
    /// The topics' partition counts when this member, as group leader, computed the assignment. If they change, it
    /// triggers a rebalance.
    assignment_snapshot: Option<assignor::Topics>,
    /// Whether the metadata for a pattern subscription has been fetched.
    knows_topics: bool,
}

#[derive(Debug)]
enum Phase {
    /// The member has not joined, and sends JoinGroup as soon as it can.
    Unjoined,
    /// Under the eager rebalance protocol, the member waits for the consumer to revoke all partitions before rejoining.
    Revoking,
    Joining,
    /// This member is the group's leader, and has yet to compute the assignment.
    Leading {
        members: Members,
        /// Whether the leader has requested the metadata of all members' topics.
        metadata_requested: bool,
        /// Whether the leader must skip computing an assignment, because all members keep their existing ones.
        skip_assignment: bool,
    },
    /// The assignments are ready to be sent in SyncGroup.
    ReadyToSync(Vec<(Str, Bytes)>),
    Syncing,
    /// The member has received its assignment, but not applied it yet.
    AssignmentReceived(BTreeSet<TopicPartition>),
    /// The consumer is applying the assignment. If `rejoin` is set, the member rejoins afterwards.
    Reconciling {
        rejoin: bool,
    },
    Stable,
    /// The member was fenced and has lost its partitions. The consumer has yet to be notified.
    Fenced,
    Failed(Option<Box<ConsumerError>>),
}

impl ClassicMember {
    pub(crate) fn new(group: GroupSettings, settings: &Settings) -> Self {
        let mut options = classic::Settings::new(&group.id, PROTOCOL_TYPE);
        options.instance_id = group.instance_id.as_deref().map(Str::from);
        options.session_timeout_ms = group.session_timeout_ms;
        options.rebalance_timeout_ms =
            i32::try_from(settings.poll_interval_max_ms).unwrap_or(i32::MAX);
        options.heartbeat_interval_ms = group.heartbeat_interval_ms;
        options.repeats_early = false;
        Self {
            rack: settings.rack.clone(),
            member: classic::Member::new(options, Backoff::new(settings.backoff, settings.seed)),
            phase: Phase::Unjoined,
            in_flight: false,
            sent_ms: 0,
            session_ends_ms: 0,
            rebalance_timeout_ms: settings.poll_interval_max_ms,
            side_sent_ms: None,
            side_due_ms: 0,
            resume_ms: 0,
            assignor: group.assignors.first().copied().unwrap_or(Assignor::Range),
            owned: BTreeSet::new(),
            previous: (BTreeSet::new(), -1),
            subscribed: BTreeSet::new(),
            assignment_snapshot: None,
            knows_topics: false,
            group,
        }
    }

    fn is_cooperative(&self) -> bool {
        self.group.assignors.iter().all(|assignor| assignor.is_cooperative())
    }

    fn join(&mut self, now_ms: u64, topics: &Topics, cluster: &Cluster) -> Step {
        self.subscribed = topics.names(cluster);
        let mut protocols = Vec::new();
        for &assignor in &self.group.assignors {
            let (owned, generation) = match assignor {
                Assignor::Sticky => self.previous.clone(),
                _ => (self.owned.clone(), self.previous.1),
            };
            let topics = self.subscribed.clone();
            let rack = self.rack.as_deref().map(Str::from);
            let subscription = Subscription { topics, owned, generation, instance_id: None, rack };
            match user_data::encode_subscription(assignor, &subscription) {
                Ok(metadata) => protocols.push((Str::from_static(assignor.name()), metadata)),
                Err(error) => return self.fail_with(ApiKey::JoinGroup, &error.to_string()),
            }
        }
        self.member.join(now_ms, protocols);
        self.phase = Phase::Joining;
        self.send(now_ms)
    }

    fn session_ms(&self) -> u64 {
        let session_ms = u64::try_from(self.group.session_timeout_ms).unwrap_or(0);
        super::silence_ms_max(
            session_ms,
            self.rebalance_timeout_ms,
            self.group.heartbeat_interval_ms,
        )
    }

    /// Renews the session if this is a successful outcome of a request from `sent_ms`.
    fn renew(&mut self, sent_ms: u64, outcome: &Result<GroupResponse, CallError>) {
        let code = outcome.as_ref().ok().and_then(|it| ErrorCode::from_code(it.code()));
        if matches!(code, Some(ErrorCode::None | ErrorCode::RebalanceInProgress)) {
            let after = |ms: u64| sent_ms.saturating_add(ms);
            self.session_ends_ms = self.session_ends_ms.max(after(self.session_ms()));
            self.side_due_ms = self.side_due_ms.max(after(self.group.heartbeat_interval_ms));
        }
    }

    fn poll_heartbeat(&mut self, now_ms: u64) -> Step {
        let due_ms = if self.member.is_assigned() { self.member.due_ms() } else { u64::MAX };
        // After a slow response, the session ends sooner than the heartbeat interval suggests.
        let half_ms = self.session_ends_ms.saturating_sub(self.session_ms() / 2);
        let is_first = self.member.is_assigned() && self.sent_ms < half_ms;
        let due_ms = if is_first { due_ms.min(half_ms) } else { due_ms };
        if due_ms <= now_ms { self.send(now_ms) } else { Step::Wait(due_ms) }
    }

    fn send(&mut self, now_ms: u64) -> Step {
        let mut call = self.member.request();
        // Side heartbeats keep a member with partitions in the group, so the group would wait for a request that a
        // failed coordinator has lost. Repeating the request does no harm.
        if let Some(classic::Call::Join { wait_ms, .. } | classic::Call::Sync { wait_ms, .. }) =
            &mut call
            && !self.owned.is_empty()
        {
            *wait_ms = self.session_ms().min(*wait_ms);
        }
        (self.in_flight, self.sent_ms) = (call.is_some(), now_ms);
        call.map_or(Step::Wait(u64::MAX), |call| Step::Send(GroupCall::classic(call)))
    }

    fn on_joined(&mut self) {
        // The lookup succeeds, because `classic::Member` accepts only a protocol that this member offered.
        self.assignor = Assignor::from_name(self.member.protocol()).unwrap_or(self.assignor);
        self.assignment_snapshot = None;
    }

    fn subscriptions(&self, members: Vec<Candidate>) -> Members {
        let subscriptions = members.into_iter().map(|member| {
            let instance_id = member.instance_id.map(Str::from);
            // A member with an invalid subscription gets no partitions, without affecting the others.
            let subscription =
                user_data::decode_subscription(self.assignor, member.metadata, instance_id);
            (Str::from(member.id), subscription.unwrap_or_default())
        });
        subscriptions.collect()
    }

    fn handle_change(&mut self, change: Option<Change>) {
        match (change, &mut self.phase) {
            // A static member that rejoins as the group leader computes no new assignment (KIP-814), but still watches
            // for new partitions.
            (Some(Change::Lead { members, skip_assignment, .. }), _) => {
                self.on_joined();
                let members = self.subscriptions(members);
                self.phase = Phase::Leading { members, metadata_requested: false, skip_assignment };
            }
            (Some(Change::Assigned(assignment)), _) => {
                match user_data::decode_assignment(assignment) {
                    Ok(share) => self.phase = Phase::AssignmentReceived(share),
                    Err(error) => {
                        let error = self.inconsistent(ApiKey::SyncGroup, &error.to_string());
                        self.phase = Phase::Failed(Some(Box::new(error)));
                    }
                }
            }
            (Some(Change::Lost), _) if self.owned.is_empty() => self.phase = Phase::Unjoined,
            (Some(Change::Lost), _) => self.phase = Phase::Fenced,
            (Some(Change::Rebalancing), Phase::Reconciling { rejoin: again }) => *again = true,
            (Some(Change::Rebalancing), Phase::Stable | Phase::AssignmentReceived(_)) => {
                self.phase = Phase::Unjoined
            }
            (None, Phase::Joining) if self.member.is_syncing() => {
                self.on_joined();
                self.phase = Phase::ReadyToSync(Vec::new());
            }
            // Build a new JoinGroup instead of repeating the last request, so that it carries the current topics and
            // owned partitions.
            (None, Phase::Joining | Phase::Syncing) => self.phase = Phase::Unjoined,
            _ => {}
        }
    }

    /// Assigns the partitions of all subscribed topics to the members. With `skip_assignment`, only records the topics'
    /// partition counts.
    fn perform_assignment(
        &mut self,
        members: &Members,
        skip_assignment: bool,
        cluster: &Cluster,
    ) -> Phase {
        let wanted: BTreeSet<_> =
            members.values().flat_map(|subscription| &subscription.topics).collect();
        let topics: assignor::Topics = wanted
            .into_iter()
            .map(|topic| (Arc::clone(topic), partitions_of(cluster, topic)))
            .collect();
        if skip_assignment {
            self.assignment_snapshot = Some(topics);
            return Phase::ReadyToSync(Vec::new());
        }
        let shares = self.assignor.assign(&topics, members, &racks_of(cluster, &topics));
        self.assignment_snapshot = Some(topics);
        let mut assignments = Vec::with_capacity(shares.len());
        for (member_id, share) in shares {
            // Encoding cannot fail for the partitions of an existing topic.
            let assignment = user_data::encode_assignment(&share).unwrap_or_else(|_| Bytes::new());
            assignments.push((member_id, assignment));
        }
        Phase::ReadyToSync(assignments)
    }

    fn fail_with(&mut self, api: ApiKey, reason: &str) -> Step {
        self.phase = Phase::Failed(None);
        Step::Failed(self.inconsistent(api, reason))
    }

    fn inconsistent(&self, api: ApiKey, reason: &str) -> ConsumerError {
        let code = ErrorCode::InconsistentGroupProtocol.code();
        refused(api, &self.group.id, code, Some(&Str::from(reason)))
    }

    /// Whether the subscribed topics or their partition counts have changed since the last assignment.
    fn is_outdated(&self, topics: &Topics, cluster: &Cluster) -> bool {
        if topics.names(cluster) != self.subscribed {
            return true;
        }
        self.assignment_snapshot.as_ref().is_some_and(|shared| {
            shared.iter().any(|(topic, &count)| {
                // A missing topic does not count as a change, because the broker that supplied the metadata may not
                // know it yet.
                let now = partitions_of(cluster, topic);
                now != count && now != 0
            })
        })
    }
}

fn partitions_of(cluster: &Cluster, topic: &str) -> i32 {
    let count = cluster.topic(topic).map_or(0, |topic| topic.partitions.len());
    i32::try_from(count).unwrap_or(i32::MAX)
}

fn racks_of(cluster: &Cluster, topics: &assignor::Topics) -> assignor::Racks {
    let mut racks = assignor::Racks::new();
    for name in topics.keys() {
        let partitions =
            cluster.topic(name).into_iter().flat_map(|topic| topic.partitions.values());
        for partition in partitions {
            let replicas = partition.replicas.iter();
            let rack = |&id| cluster.broker(id)?.rack.as_deref().map(Str::from);
            let here: BTreeSet<_> = replicas.filter_map(rack).collect();
            if !here.is_empty() {
                racks.insert(TopicPartition::new(Arc::clone(name), partition.index), here);
            }
        }
    }
    racks
}

impl Member for ClassicMember {
    fn poll(&mut self, now_ms: u64, topics: &Topics, cluster: &Cluster) -> Step {
        if self.in_flight {
            return Step::Wait(u64::MAX);
        }
        if matches!(self.phase, Phase::Stable) && self.is_outdated(topics, cluster) {
            self.phase = Phase::Unjoined;
        }
        let resume_ms = self.resume_ms.max(self.member.resume_ms());
        loop {
            match &mut self.phase {
                Phase::Unjoined if resume_ms > now_ms => return Step::Wait(resume_ms),
                Phase::Unjoined => {
                    if !self.knows_topics && matches!(topics, Topics::Pattern(_)) {
                        self.knows_topics = true;
                        return Step::Refresh(topics.metadata());
                    }
                    if !self.is_cooperative() && !self.owned.is_empty() {
                        self.phase = Phase::Revoking;
                        return Step::Reconcile(BTreeSet::new());
                    }
                    return self.join(now_ms, topics, cluster);
                }
                Phase::Leading { members, metadata_requested: asked, skip_assignment } => {
                    if !std::mem::replace(asked, true) {
                        let wanted: BTreeSet<_> = members
                            .values()
                            .flat_map(|subscription| &subscription.topics)
                            .collect();
                        let names = wanted.into_iter().map(|name| name.to_string()).collect();
                        return Step::Refresh(MetadataRequestFor::Topics(names));
                    }
                    let (members, skip_assignment) = (std::mem::take(members), *skip_assignment);
                    self.phase = self.perform_assignment(&members, skip_assignment, cluster);
                }
                Phase::ReadyToSync(assignments) => {
                    self.member.assign(std::mem::take(assignments));
                    self.phase = Phase::Syncing;
                    return self.send(now_ms);
                }
                // The assignment took so long that other members may have it by now.
                Phase::AssignmentReceived(_) if self.session_ends_ms <= now_ms => {
                    return self.poll_heartbeat(now_ms);
                }
                Phase::AssignmentReceived(share) => {
                    let share = std::mem::take(share);
                    // If the new assignment revokes partitions from a cooperative member, it rejoins afterwards. That
                    // second rebalance gives them to their new owners.
                    let again = self.is_cooperative() && !self.owned.is_subset(&share);
                    self.phase = Phase::Reconciling { rejoin: again };
                    return Step::Reconcile(share);
                }
                Phase::Stable | Phase::Reconciling { .. } | Phase::Revoking => {
                    return self.poll_heartbeat(now_ms);
                }
                Phase::Fenced => {
                    self.phase = Phase::Unjoined;
                    self.owned.clear();
                    return Step::PartitionsLost;
                }
                Phase::Failed(error) => {
                    let error = error.take();
                    return error.map_or(Step::Wait(u64::MAX), |error| Step::Failed(*error));
                }
                Phase::Joining | Phase::Syncing => return Step::Wait(u64::MAX),
            }
        }
    }

    fn handle_response(&mut self, now_ms: u64, outcome: Result<GroupResponse, CallError>) {
        self.in_flight = false;
        self.renew(self.sent_ms, &outcome);
        let Some(outcome) = outcome.map(GroupResponse::into_classic).transpose() else {
            return self.handle_change(None);
        };
        let has_failed = outcome.is_err();
        match self.member.answered(now_ms, outcome) {
            Ok(change) => self.handle_change(change),
            Err(AdminError::Refused(refusal)) => {
                self.phase = Phase::Failed(Some(Box::new(refusal.into())))
            }
            Err(error) => self.phase = Phase::Failed(Some(Box::new(error.into()))),
        }
        if has_failed && matches!(self.phase, Phase::Unjoined) && self.member.is_assigned() {
            self.resume_ms = self.member.due_ms();
        }
    }

    fn set_owned(&mut self, _now_ms: u64, owned: &BTreeSet<TopicPartition>) {
        self.owned = owned.clone();
        match self.phase {
            Phase::Revoking => self.phase = Phase::Unjoined,
            Phase::Reconciling { rejoin: again } => {
                self.previous = (owned.clone(), self.member.generation());
                self.phase = if again { Phase::Unjoined } else { Phase::Stable };
            }
            _ => {}
        }
    }

    fn session_ends_ms(&self) -> u64 {
        self.session_ends_ms
    }

    fn expire(&mut self) {
        self.owned.clear();
        if matches!(
            self.phase,
            Phase::Unjoined | Phase::Revoking | Phase::Reconciling { .. } | Phase::Stable
        ) {
            self.member.lose();
            self.phase = Phase::Unjoined;
        }
    }

    /// The coordinator may hold a JoinGroup for the whole rebalance timeout. A cooperative member keeps its partitions
    /// meanwhile, and only a heartbeat shows that it is not cut off.
    fn poll_side_heartbeat(&mut self, now_ms: u64) -> Step {
        if self.identity().is_some() || self.side_sent_ms.is_some() {
            return Step::Wait(u64::MAX);
        }
        if self.side_due_ms > now_ms {
            return Step::Wait(self.side_due_ms);
        }
        self.side_sent_ms = Some(now_ms);
        Step::Send(GroupCall::classic(self.member.heartbeat().1))
    }

    fn handle_side_response(&mut self, now_ms: u64, outcome: Result<GroupResponse, CallError>) {
        let Some(sent_ms) = self.side_sent_ms.take() else { return };
        let pause_ms = self.group.heartbeat_interval_ms.min(SIDE_RETRY_MS_MAX);
        self.side_due_ms = self.side_due_ms.max(now_ms.saturating_add(pause_ms));
        self.renew(sent_ms, &outcome);
        if outcome.is_ok_and(|it| it.code() == ErrorCode::UnknownMemberId.code())
            && sent_ms >= self.sent_ms
        {
            self.session_ends_ms = 0;
        }
    }

    fn missing_topics(&self, cluster: &Cluster) -> Vec<String> {
        let shared = self.assignment_snapshot.iter().flatten().map(|(topic, _)| topic);
        let missing = shared.filter(|topic| partitions_of(cluster, topic) == 0);
        missing.map(|topic| topic.to_string()).collect()
    }

    fn identity(&self) -> Option<Identity> {
        let is_sharing = match self.phase {
            Phase::Joining | Phase::Leading { .. } | Phase::ReadyToSync(_) | Phase::Syncing => true,
            Phase::Unjoined
            | Phase::Revoking
            | Phase::AssignmentReceived(_)
            | Phase::Reconciling { .. }
            | Phase::Stable
            | Phase::Fenced
            | Phase::Failed(_) => false,
        };
        (!is_sharing && self.member.generation() >= 0).then(|| Identity {
            member_id: self.member.id().clone(),
            epoch: self.member.generation(),
            instance_id: self.member.settings().instance_id.clone(),
        })
    }

    fn leave(&mut self) -> Option<GroupCall> {
        // A static member sends no LeaveGroup, because it is expected to return within the session timeout.
        if self.group.instance_id.is_some() {
            return None;
        }
        self.member.leave().map(GroupCall::classic)
    }
}

#[cfg(test)]
#[path = "classic_tests.rs"]
mod tests;
