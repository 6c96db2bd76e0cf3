//! Membership by the classic protocol: everybody joins, one member shares out the partitions, and
//! everybody joins again whenever something changes.
//!
//! With an *eager* strategy a member gives up all partitions before it joins; with a *cooperative*
//! one it keeps them, gives up what it lost afterwards, and joins once more so that others can have
//! that (KIP-429). A group is cooperative when all of the member's strategies are.

use super::assignor::{self, Claim, Members};
use super::{Assignor, Farewell, GroupAnswer, GroupCall, Member, Step, Topics, refused, user_data};
use crate::core::error::ConsumerError;
use crate::core::offsets::Identity;
use crate::core::partition::TopicPartition;
use crate::core::settings::{GroupSettings, Settings};
use bytes::Bytes;
use headwater_client::core::{Backoff, CallError, Cluster, Disposition, MetadataRequestFor};
use headwater_protocol::messages::heartbeat::{HeartbeatRequest, HeartbeatResponse};
use headwater_protocol::messages::join_group::{
    JoinGroupRequest, JoinGroupRequestProtocol, JoinGroupResponse,
};
use headwater_protocol::messages::sync_group::{
    SyncGroupRequest, SyncGroupRequestAssignment, SyncGroupResponse,
};
use headwater_protocol::wire::Str;
use headwater_protocol::{ApiKey, Request};
use headwater_types::ErrorCode;
use std::collections::BTreeSet;
use std::sync::Arc;

/// The kind of group that consumers form.
const PROTOCOL_TYPE: &str = "consumer";

/// How much longer than the coordinator may take an answer is waited for.
const JOIN_GRACE_MS: u64 = 5_000;

/// A member by the classic protocol.
#[derive(Debug)]
pub(crate) struct ClassicMember {
    group: GroupSettings,
    rack: Option<String>,
    rebalance_timeout_ms: i32,
    phase: Phase,
    under_way: bool,
    /// Nothing is sent before that time.
    resume_ms: u64,
    beat_ms: u64,
    /// When the first JoinGroup of this rebalance was sent.
    joining_since_ms: Option<u64>,
    backoff: Backoff,
    /// Empty until the coordinator has given one.
    member_id: Str,
    /// -1 while this is no member.
    generation: i32,
    assignor: Assignor,
    owned: BTreeSet<TopicPartition>,
    /// What it had last, for the sticky strategy, which gives everything up before it joins.
    previous: (BTreeSet<TopicPartition>, i32),
    /// What it said to subscribe to.
    subscribed: BTreeSet<Arc<str>>,
    /// The partitions that this leader has shared out: when there are others, all join again.
    shared: Option<assignor::Topics>,
    /// Whether the metadata behind a pattern is there.
    knows_topics: bool,
}

#[derive(Debug)]
enum Phase {
    /// To join as soon as may be.
    Outside,
    /// An eager member waits until the consumer has given up everything.
    Releasing,
    Joining,
    /// This member leads.
    Leading {
        members: Members,
        /// It has asked for the metadata of all topics.
        asked: bool,
        /// Everybody has partitions already and keeps them.
        skip_assignment: bool,
    },
    /// What the others are told must still be sent.
    Shared(Vec<SyncGroupRequestAssignment>),
    Syncing,
    /// What it got must still be taken up.
    Given(BTreeSet<TopicPartition>),
    /// The consumer is taking it up; the group joins again afterwards, or not.
    Settling {
        again: bool,
    },
    Stable,
    /// The partitions are others' already; the consumer must hear of it.
    Fenced,
    Failed(Option<Box<ConsumerError>>),
}

impl ClassicMember {
    pub(crate) fn new(group: GroupSettings, settings: &Settings) -> Self {
        Self {
            rack: settings.rack.clone(),
            rebalance_timeout_ms: i32::try_from(settings.poll_interval_max_ms).unwrap_or(i32::MAX),
            phase: Phase::Outside,
            under_way: false,
            resume_ms: 0,
            beat_ms: 0,
            joining_since_ms: None,
            backoff: Backoff::new(settings.backoff, settings.seed),
            member_id: Str::new(),
            generation: -1,
            assignor: group.assignors.first().copied().unwrap_or(Assignor::Range),
            owned: BTreeSet::new(),
            previous: (BTreeSet::new(), -1),
            subscribed: BTreeSet::new(),
            shared: None,
            knows_topics: false,
            group,
        }
    }

    fn is_cooperative(&self) -> bool {
        self.group.assignors.iter().all(|assignor| assignor.is_cooperative())
    }

    /// The coordinator answers when all members have come, or their time is up.
    fn wait_ms(&self) -> u64 {
        let rebalance_ms = u64::try_from(self.rebalance_timeout_ms).unwrap_or(0);
        rebalance_ms.saturating_add(JOIN_GRACE_MS)
    }

    fn instance_id(&self) -> Option<Str> {
        self.group.instance_id.as_deref().map(Str::from)
    }

    fn join(&mut self, topics: &Topics, cluster: &Cluster) -> Step {
        self.subscribed = topics.names(cluster);
        let mut protocols = Vec::new();
        for &assignor in &self.group.assignors {
            let (owned, generation) = match assignor {
                Assignor::Sticky => self.previous.clone(),
                _ => (self.owned.clone(), self.previous.1),
            };
            let topics = self.subscribed.clone();
            let rack = self.rack.as_deref().map(Str::from);
            let claim = Claim { topics, owned, generation, instance_id: None, rack };
            match user_data::subscription(assignor, &claim) {
                Ok(metadata) => protocols.push(JoinGroupRequestProtocol {
                    name: Str::from_static(assignor.name()),
                    metadata,
                    ..Default::default()
                }),
                Err(error) => return self.fail_with(JoinGroupRequest::KEY, &error.to_string()),
            }
        }
        let request = JoinGroupRequest {
            group_id: Str::from(self.group.id.as_str()),
            session_timeout_ms: self.group.session_timeout_ms,
            rebalance_timeout_ms: self.rebalance_timeout_ms,
            member_id: self.member_id.clone(),
            group_instance_id: self.instance_id(),
            protocol_type: Str::from_static(PROTOCOL_TYPE),
            protocols,
            ..Default::default()
        };
        self.phase = Phase::Joining;
        self.under_way = true;
        Step::Send(GroupCall::Join { request, wait_ms: self.wait_ms() })
    }

    fn joined(&mut self, now_ms: u64, response: JoinGroupResponse) {
        match ErrorCode::from_code(response.error_code) {
            Some(ErrorCode::None) => {}
            // The first round only hands out the id (KIP-394).
            Some(ErrorCode::MemberIdRequired) => {
                self.member_id = response.member_id;
                self.phase = Phase::Outside;
                return;
            }
            _ => return self.refused(now_ms, ApiKey::JoinGroup, response.error_code),
        }
        self.backoff.succeeded();
        self.joining_since_ms = None;
        self.member_id = response.member_id;
        self.generation = response.generation_id;
        self.beat_ms = now_ms.saturating_add(self.group.heartbeat_interval_ms);
        let chosen = response.protocol_name.as_deref().and_then(Assignor::from_name);
        let Some(chosen) = chosen.filter(|chosen| self.group.assignors.contains(chosen)) else {
            let code = ErrorCode::InconsistentGroupProtocol.code();
            let error = refused(ApiKey::JoinGroup, &self.group.id, code, None);
            return self.phase = Phase::Failed(Some(Box::new(error)));
        };
        self.assignor = chosen;
        self.shared = None;
        if response.leader != self.member_id {
            return self.phase = Phase::Shared(Vec::new());
        }
        let mut members = Members::new();
        for member in response.members {
            match user_data::claim(chosen, member.metadata, member.group_instance_id) {
                Ok(claim) => {
                    members.insert(member.member_id, claim);
                }
                // It gets nothing; the others must not suffer for it.
                Err(_) => {
                    members.insert(member.member_id, Claim::default());
                }
            }
        }
        // A static leader that returns finds everything shared out (KIP-814). It is still the one who
        // looks out for new partitions.
        let skip_assignment = response.skip_assignment;
        self.phase = Phase::Leading { members, asked: false, skip_assignment };
    }

    /// Shares out all partitions, as far as the cluster is known, or only notes which there are.
    fn lead(&mut self, members: &Members, skip_assignment: bool, cluster: &Cluster) -> Phase {
        let wanted: BTreeSet<_> = members.values().flat_map(|claim| &claim.topics).collect();
        let topics: assignor::Topics = wanted
            .into_iter()
            .map(|topic| (Arc::clone(topic), partitions_of(cluster, topic)))
            .collect();
        if skip_assignment {
            self.shared = Some(topics);
            return Phase::Shared(Vec::new());
        }
        let shares = self.assignor.share(&topics, members, &racks_of(cluster, &topics));
        self.shared = Some(topics);
        let mut assignments = Vec::with_capacity(shares.len());
        for (member_id, share) in shares {
            // What cannot be written is no partition of a topic that exists.
            let assignment = user_data::assignment(&share).unwrap_or_else(|_| Bytes::new());
            let told = SyncGroupRequestAssignment { member_id, assignment, ..Default::default() };
            assignments.push(told);
        }
        Phase::Shared(assignments)
    }

    fn sync(&mut self, assignments: Vec<SyncGroupRequestAssignment>) -> Step {
        self.phase = Phase::Syncing;
        self.under_way = true;
        let request = SyncGroupRequest {
            group_id: Str::from(self.group.id.as_str()),
            generation_id: self.generation,
            member_id: self.member_id.clone(),
            group_instance_id: self.instance_id(),
            protocol_type: Some(Str::from_static(PROTOCOL_TYPE)),
            protocol_name: Some(Str::from_static(self.assignor.name())),
            assignments,
            ..Default::default()
        };
        Step::Send(GroupCall::Sync { request, wait_ms: self.wait_ms() })
    }

    fn synced(&mut self, now_ms: u64, response: SyncGroupResponse) {
        if response.error_code != ErrorCode::None.code() {
            return self.refused(now_ms, ApiKey::SyncGroup, response.error_code);
        }
        match user_data::share(response.assignment) {
            Ok(share) => self.phase = Phase::Given(share),
            Err(error) => {
                self.fail_with(SyncGroupRequest::KEY, &error.to_string());
            }
        }
    }

    fn beat(&mut self) -> Step {
        self.under_way = true;
        Step::Send(GroupCall::Heartbeat(HeartbeatRequest {
            group_id: Str::from(self.group.id.as_str()),
            generation_id: self.generation,
            member_id: self.member_id.clone(),
            group_instance_id: self.instance_id(),
            ..Default::default()
        }))
    }

    fn beaten(&mut self, now_ms: u64, response: &HeartbeatResponse) {
        self.beat_ms = now_ms.saturating_add(self.group.heartbeat_interval_ms);
        match ErrorCode::from_code(response.error_code) {
            Some(ErrorCode::None) => self.backoff.succeeded(),
            Some(ErrorCode::RebalanceInProgress) => match &mut self.phase {
                Phase::Settling { again } => *again = true,
                Phase::Stable => self.phase = Phase::Outside,
                // It is on its way to join already.
                _ => {}
            },
            Some(
                ErrorCode::CoordinatorLoadInProgress
                | ErrorCode::CoordinatorNotAvailable
                | ErrorCode::NotCoordinator,
            ) => self.beat_ms = now_ms.saturating_add(self.backoff.failed()),
            _ => self.refused(now_ms, ApiKey::Heartbeat, response.error_code),
        }
    }

    fn refused(&mut self, now_ms: u64, api: ApiKey, code: i16) {
        let known = ErrorCode::from_code(code);
        match known {
            Some(ErrorCode::UnknownMemberId | ErrorCode::IllegalGeneration) => {
                if known == Some(ErrorCode::UnknownMemberId) {
                    self.member_id = Str::new();
                }
                self.generation = -1;
                self.resume_ms = now_ms.saturating_add(self.backoff.failed());
                self.phase = if self.owned.is_empty() { Phase::Outside } else { Phase::Fenced };
            }
            Some(
                ErrorCode::RebalanceInProgress
                | ErrorCode::CoordinatorLoadInProgress
                | ErrorCode::CoordinatorNotAvailable
                | ErrorCode::NotCoordinator
                | ErrorCode::RequestTimedOut,
            ) => self.try_later(now_ms),
            _ => {
                let error = refused(api, &self.group.id, code, None);
                self.phase = Phase::Failed(Some(Box::new(error)));
            }
        }
    }

    fn try_later(&mut self, now_ms: u64) {
        let wait_ms = self.backoff.failed();
        match self.phase {
            // A heartbeat was lost: the next one may arrive.
            Phase::Stable | Phase::Settling { .. } | Phase::Releasing => {
                self.beat_ms = now_ms.saturating_add(wait_ms);
            }
            _ => {
                self.resume_ms = now_ms.saturating_add(wait_ms);
                // No rebalance takes so long, so others have the partitions by now. In Apache Kafka a group of the newer
                // protocol does not say so: it takes a removed member back under its old id.
                let is_late = |since_ms| now_ms.saturating_sub(since_ms) >= self.wait_ms();
                let has_lost = self.joining_since_ms.is_some_and(is_late) && !self.owned.is_empty();
                self.phase = if has_lost { Phase::Fenced } else { Phase::Outside };
            }
        }
    }

    fn fail_with(&mut self, api: ApiKey, reason: &str) -> Step {
        let code = ErrorCode::InconsistentGroupProtocol.code();
        let error = refused(api, &self.group.id, code, Some(&Str::from(reason)));
        self.phase = Phase::Failed(None);
        Step::Failed(error)
    }

    /// Whether what the group shared out is not what there is any more.
    fn is_outdated(&self, topics: &Topics, cluster: &Cluster) -> bool {
        if topics.names(cluster) != self.subscribed {
            return true;
        }
        self.shared.as_ref().is_some_and(|shared| {
            shared.iter().any(|(topic, &count)| {
                // A topic that is not known now may be a broker that does not know it yet.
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
        if self.under_way {
            return Step::Wait(u64::MAX);
        }
        if matches!(self.phase, Phase::Stable) && self.is_outdated(topics, cluster) {
            self.phase = Phase::Outside;
        }
        loop {
            match &mut self.phase {
                Phase::Outside if self.resume_ms > now_ms => return Step::Wait(self.resume_ms),
                Phase::Outside => {
                    if !self.knows_topics && matches!(topics, Topics::Pattern(_)) {
                        self.knows_topics = true;
                        return Step::Refresh(topics.metadata());
                    }
                    if !self.is_cooperative() && !self.owned.is_empty() {
                        self.phase = Phase::Releasing;
                        return Step::Own(BTreeSet::new());
                    }
                    self.joining_since_ms.get_or_insert(now_ms);
                    return self.join(topics, cluster);
                }
                Phase::Leading { members, asked, skip_assignment } => {
                    if !std::mem::replace(asked, true) {
                        let wanted: BTreeSet<_> =
                            members.values().flat_map(|claim| &claim.topics).collect();
                        let names = wanted.into_iter().map(|name| name.to_string()).collect();
                        return Step::Refresh(MetadataRequestFor::Topics(names));
                    }
                    let (members, skip_assignment) = (std::mem::take(members), *skip_assignment);
                    self.phase = self.lead(&members, skip_assignment, cluster);
                }
                Phase::Shared(assignments) => {
                    let assignments = std::mem::take(assignments);
                    return self.sync(assignments);
                }
                Phase::Given(share) => {
                    let share = std::mem::take(share);
                    // Others wait for what is given up.
                    let again = self.is_cooperative() && !self.owned.is_subset(&share);
                    self.phase = Phase::Settling { again };
                    return Step::Own(share);
                }
                Phase::Stable | Phase::Settling { .. } | Phase::Releasing => {
                    if self.beat_ms <= now_ms && self.generation >= 0 {
                        return self.beat();
                    }
                    let is_member = self.generation >= 0;
                    return Step::Wait(if is_member { self.beat_ms } else { u64::MAX });
                }
                Phase::Fenced => {
                    self.phase = Phase::Outside;
                    self.owned.clear();
                    return Step::Lose;
                }
                Phase::Failed(error) => {
                    let error = error.take();
                    return error.map_or(Step::Wait(u64::MAX), |error| Step::Failed(*error));
                }
                Phase::Joining | Phase::Syncing => return Step::Wait(u64::MAX),
            }
        }
    }

    fn answered(&mut self, now_ms: u64, outcome: Result<GroupAnswer, CallError>) {
        self.under_way = false;
        match outcome {
            Ok(GroupAnswer::Join(response)) => self.joined(now_ms, response),
            Ok(GroupAnswer::Sync(response)) => self.synced(now_ms, response),
            Ok(GroupAnswer::Heartbeat(response)) => self.beaten(now_ms, &response),
            Ok(GroupAnswer::Leave(_) | GroupAnswer::ConsumerHeartbeat(_)) => {
                self.try_later(now_ms);
            }
            Err(error) if error.disposition() == Disposition::Fatal => {
                self.phase = Phase::Failed(Some(Box::new(error.into())));
            }
            Err(_) => self.try_later(now_ms),
        }
    }

    fn owns(&mut self, _now_ms: u64, owned: &BTreeSet<TopicPartition>) {
        self.owned = owned.clone();
        match self.phase {
            Phase::Releasing => self.phase = Phase::Outside,
            Phase::Settling { again } => {
                self.previous = (owned.clone(), self.generation);
                self.phase = if again { Phase::Outside } else { Phase::Stable };
            }
            _ => {}
        }
    }

    fn missing(&self, cluster: &Cluster) -> Vec<String> {
        let shared = self.shared.iter().flatten().map(|(topic, _)| topic);
        let missing = shared.filter(|topic| partitions_of(cluster, topic) == 0);
        missing.map(|topic| topic.to_string()).collect()
    }

    fn identity(&self) -> Option<Identity> {
        let is_sharing = match self.phase {
            Phase::Joining | Phase::Leading { .. } | Phase::Shared(_) | Phase::Syncing => true,
            Phase::Outside
            | Phase::Releasing
            | Phase::Given(_)
            | Phase::Settling { .. }
            | Phase::Stable
            | Phase::Fenced
            | Phase::Failed(_) => false,
        };
        (!is_sharing && self.generation >= 0).then(|| Identity {
            member_id: self.member_id.clone(),
            epoch: self.generation,
            instance_id: self.instance_id(),
        })
    }

    fn leave(&mut self) -> Option<GroupCall> {
        // A static member is expected back within the session timeout.
        if self.member_id.is_empty() || self.group.instance_id.is_some() {
            return None;
        }
        let member_id = std::mem::take(&mut self.member_id);
        let group = Str::from(self.group.id.as_str());
        self.generation = -1;
        Some(GroupCall::Leave(Farewell { group, member_id }))
    }
}

#[cfg(test)]
#[path = "classic_tests.rs"]
mod tests;
