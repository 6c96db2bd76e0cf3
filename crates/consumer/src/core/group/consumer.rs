//! Membership in the KIP-848 protocol. Its only request is the heartbeat, in which the member reports its changes and
//! the coordinator returns the target assignment.
//!
//! The member acknowledges a revocation or an assignment only after applying it. If the coordinator no longer knows its
//! epoch, its partitions have already been reassigned, and it rejoins from scratch.

use super::{GroupCall, GroupResponse, Member, Step, Topics, refused};
use crate::core::error::ConsumerError;
use crate::core::offsets::Identity;
use crate::core::partition::TopicPartition;
use crate::core::settings::{GroupSettings, Settings};
use headwater_client::internal::core::Backoff;
use headwater_client::{CallError, Cluster, Disposition, SendError};
use headwater_protocol::Request;
use headwater_protocol::extension::group::session_timeout_ms;
use headwater_protocol::messages::consumer_group_heartbeat::{
    Assignment, ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse, TopicPartitions,
};
use headwater_protocol::wire::Str;
use headwater_types::{ErrorCode, TopicId};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The epoch of a member that is about to join.
const JOIN_EPOCH: i32 = 0;
/// The epoch that a member sends to leave the group.
const LEAVE_EPOCH: i32 = -1;
/// The epoch that a static member sends to leave temporarily.
const STATIC_LEAVE_EPOCH: i32 = -2;

/// A member that uses the KIP-848 protocol.
#[derive(Debug)]
pub(crate) struct ConsumerMember {
    group: GroupSettings,
    rack: Option<Str>,
    rebalance_timeout_ms: i32,
    /// The member id. The client generates it (KIP-1082), so that a retried joining heartbeat does not create a second
    /// member.
    member_id: Str,
    epoch: i32,
    phase: Phase,
    in_flight: bool,
    next_ms: u64,
    interval_ms: u64,
    /// When the last heartbeat was sent.
    sent_ms: u64,
    /// The coordinator's session timeout, if it has told it.
    session_ms: Option<u64>,
    session_ends_ms: u64,
    backoff: Backoff,
    /// The subscription and owned partitions that the coordinator is known to have received. `None` if the next
    /// heartbeat must send all fields.
    confirmed_fields: Option<SentFields>,
    /// The subscription and owned partitions as of the heartbeat in flight.
    in_flight_fields: Option<SentFields>,
    /// The target assignment, by topic id.
    target: Option<Assignment>,
    /// The target that the consumer was given last.
    applied: Option<Assignment>,
    /// The consumer is applying the last [`Step::Reconcile`].
    reconciling: bool,
    owned: BTreeSet<TopicPartition>,
    /// The topic ids of the member's partitions.
    ids: BTreeMap<Arc<str>, TopicId>,
    /// The earliest time for the next metadata request.
    refresh_ms: u64,
    /// The pattern subscription for which the member last requested the metadata of all topics, in order to find the
    /// matching ones.
    looked_up: Option<Topics>,
}

#[derive(Debug)]
enum Phase {
    Member,
    /// The coordinator has fenced this member. The consumer must be told that it has lost its partitions.
    Fenced,
    Unsupported,
    Failed(Option<Box<ConsumerError>>),
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct SentFields {
    topics: Topics,
    /// The topic names that `topics` resolved to when the heartbeat was built.
    names: BTreeSet<Arc<str>>,
    owned: BTreeSet<TopicPartition>,
}

impl ConsumerMember {
    pub(crate) fn new(group: GroupSettings, settings: &Settings, member_id: &str) -> Self {
        Self {
            rack: settings.rack.as_deref().map(Str::from),
            rebalance_timeout_ms: i32::try_from(settings.poll_interval_max_ms).unwrap_or(i32::MAX),
            member_id: Str::from(member_id),
            epoch: JOIN_EPOCH,
            phase: Phase::Member,
            in_flight: false,
            next_ms: 0,
            interval_ms: 0,
            sent_ms: 0,
            session_ms: None,
            session_ends_ms: 0,
            backoff: Backoff::new(settings.backoff, settings.seed),
            confirmed_fields: None,
            in_flight_fields: None,
            target: None,
            applied: None,
            reconciling: false,
            owned: BTreeSet::new(),
            ids: BTreeMap::new(),
            refresh_ms: 0,
            looked_up: None,
            group,
        }
    }

    fn heartbeat(&mut self, topics: &Topics, cluster: &Cluster) -> GroupCall {
        let confirmed = self.confirmed_fields.as_ref();
        let mut request = ConsumerGroupHeartbeatRequest {
            group_id: Str::from(self.group.id.as_str()),
            member_id: self.member_id.clone(),
            member_epoch: self.epoch,
            instance_id: self.group.instance_id.as_deref().map(Str::from),
            ..Default::default()
        };
        if confirmed.is_none() {
            request.rack_id = self.rack.clone();
            request.rebalance_timeout_ms = self.rebalance_timeout_ms;
            request.server_assignor = self.group.remote_assignor.as_deref().map(Str::from);
        }
        // Resolve a pattern subscription here, and send the topic names. The coordinator would also match the pattern
        // against internal topics, and a group that consumes its own commits would loop forever.
        let names = topics.names(cluster);
        if confirmed.is_none_or(|confirmed| confirmed.names != names) {
            let names = names.iter().map(|name| Str::from(&**name)).collect();
            request.subscribed_topic_names = Some(names);
        }
        // Partitions under revocation count as owned until the consumer has released them.
        if confirmed.is_none_or(|confirmed| confirmed.owned != self.owned) {
            let mut by_topic: BTreeMap<TopicId, Vec<i32>> = BTreeMap::new();
            for partition in &self.owned {
                if let Some(&id) = self.ids.get(&partition.topic) {
                    by_topic.entry(id).or_default().push(partition.partition);
                }
            }
            let owned = by_topic.into_iter().map(|(topic_id, partitions)| TopicPartitions {
                topic_id,
                partitions,
                ..Default::default()
            });
            request.topic_partitions = Some(owned.collect());
        }
        self.in_flight_fields =
            Some(SentFields { topics: topics.clone(), names, owned: self.owned.clone() });
        self.in_flight = true;
        GroupCall::ConsumerHeartbeat(request)
    }

    /// Resolves the target's topic ids to names. Returns `None` if the metadata lacks one of them.
    fn resolve(
        &mut self,
        target: &Assignment,
        cluster: &Cluster,
    ) -> Option<BTreeSet<TopicPartition>> {
        let mut wanted = BTreeSet::new();
        let mut ids = BTreeMap::new();
        for topic in &target.topic_partitions {
            let name: Arc<str> = Arc::from(cluster.topic_name(topic.topic_id)?);
            ids.insert(Arc::clone(&name), topic.topic_id);
            let partitions = topic.partitions.iter();
            wanted.extend(partitions.map(|&at| TopicPartition::new(Arc::clone(&name), at)));
        }
        // Add to the known topic ids instead of replacing them. Heartbeats need the ids of revoked topics until their
        // partitions are released.
        self.ids.extend(ids);
        Some(wanted)
    }

    fn handle_success(&mut self, now_ms: u64, response: ConsumerGroupHeartbeatResponse) {
        self.backoff.succeeded();
        if let Some(id) = response.member_id.filter(|id| !id.is_empty()) {
            self.member_id = id;
        }
        self.epoch = response.member_epoch;
        self.interval_ms = u64::try_from(response.heartbeat_interval_ms).unwrap_or(0).max(1);
        self.session_ms = session_timeout_ms(&response.unknown_tagged_fields).or(self.session_ms);
        let assumed_ms = u64::try_from(self.group.session_timeout_ms).unwrap_or(0);
        let session_ms = self.session_ms.unwrap_or(assumed_ms.max(self.interval_ms * 2));
        let rebalance_ms = self.rebalance_timeout_ms.unsigned_abs().into();
        let session_ms = super::silence_ms_max(session_ms, rebalance_ms, self.interval_ms);
        self.session_ends_ms = self.sent_ms.saturating_add(session_ms);
        // After a slow response, the session ends sooner than the interval suggests.
        let latest_ms = self.sent_ms.saturating_add(self.interval_ms.max(session_ms / 2));
        self.next_ms = now_ms.saturating_add(self.interval_ms).min(latest_ms);
        self.confirmed_fields = self.in_flight_fields.take();
        if let Some(assignment) = response.assignment {
            self.target = Some(assignment);
        }
    }

    fn handle_refusal(&mut self, now_ms: u64, response: &ConsumerGroupHeartbeatResponse) {
        let code = response.error_code;
        match ErrorCode::from_code(code) {
            // A join creates a missing group. So this error means that the group exists but cannot use this protocol:
            // it has another type, or its members may not migrate.
            Some(ErrorCode::GroupIdNotFound) if self.epoch == JOIN_EPOCH => {
                self.phase = Phase::Unsupported;
            }
            Some(
                ErrorCode::UnknownMemberId
                | ErrorCode::FencedMemberEpoch
                | ErrorCode::GroupIdNotFound,
            ) => {
                self.epoch = JOIN_EPOCH;
                self.confirmed_fields = None;
                (self.target, self.applied) = (None, None);
                self.reconciling = false;
                self.next_ms = now_ms;
                // Enter the fenced phase even if the member has no partitions, because pending commits must still be
                // failed.
                self.phase = Phase::Fenced;
            }
            Some(ErrorCode::UnsupportedVersion) => self.phase = Phase::Unsupported,
            Some(
                ErrorCode::CoordinatorLoadInProgress
                | ErrorCode::CoordinatorNotAvailable
                | ErrorCode::NotCoordinator
                | ErrorCode::RequestTimedOut
                | ErrorCode::UnknownTopicOrPartition,
            ) => self.back_off(now_ms),
            _ => {
                let message = response.error_message.as_ref();
                let api = ConsumerGroupHeartbeatRequest::KEY;
                let error = refused(api, &self.group.id, code, message);
                self.phase = Phase::Failed(Some(Box::new(error)));
            }
        }
    }

    /// Backs off and makes the next heartbeat a full one, because the last one may not have arrived.
    fn back_off(&mut self, now_ms: u64) {
        self.confirmed_fields = None;
        self.next_ms = now_ms.saturating_add(self.backoff.failed());
    }
}

impl Member for ConsumerMember {
    fn poll(&mut self, now_ms: u64, topics: &Topics, cluster: &Cluster) -> Step {
        match &mut self.phase {
            Phase::Member => {}
            Phase::Fenced => {
                self.phase = Phase::Member;
                self.owned.clear();
                return Step::PartitionsLost;
            }
            Phase::Unsupported => return Step::Unsupported,
            Phase::Failed(error) => {
                return error.take().map_or(Step::Wait(u64::MAX), |error| Step::Failed(*error));
            }
        }
        let has_session = now_ms < self.session_ends_ms;
        if !self.reconciling
            && has_session
            && let Some(target) = self.target.take()
        {
            if let Some(wanted) = self.resolve(&target, cluster) {
                (self.reconciling, self.applied) = (true, Some(target));
                return Step::Reconcile(wanted);
            }
            self.target = Some(target);
            if self.refresh_ms <= now_ms {
                self.refresh_ms = now_ms.saturating_add(self.backoff.failed());
                return Step::Refresh(topics.metadata());
            }
        }
        if matches!(topics, Topics::Pattern(_)) && self.looked_up.as_ref() != Some(topics) {
            self.looked_up = Some(topics.clone());
            return Step::Refresh(topics.metadata());
        }
        let changed = self.confirmed_fields.as_ref().is_some_and(|confirmed| {
            confirmed.topics != *topics || (!self.reconciling && confirmed.owned != self.owned)
        });
        if !self.in_flight && (self.next_ms <= now_ms || changed) {
            self.sent_ms = now_ms;
            return Step::Send(self.heartbeat(topics, cluster));
        }
        let next_ms = if self.in_flight { u64::MAX } else { self.next_ms };
        let refresh_ms =
            if self.target.is_some() && has_session { self.refresh_ms } else { u64::MAX };
        Step::Wait(next_ms.min(refresh_ms.max(now_ms + 1)))
    }

    fn handle_response(&mut self, now_ms: u64, outcome: Result<GroupResponse, CallError>) {
        self.in_flight = false;
        match outcome {
            Ok(GroupResponse::ConsumerHeartbeat(response)) => {
                if response.error_code == ErrorCode::None.code() {
                    self.handle_success(now_ms, response);
                } else {
                    self.handle_refusal(now_ms, &response);
                }
            }
            // Treat a response of another API as no response.
            Ok(_) => self.back_off(now_ms),
            Err(CallError::Send { cause: SendError::Unsupported(unsupported), .. })
                if unsupported.api == ConsumerGroupHeartbeatRequest::KEY =>
            {
                self.phase = Phase::Unsupported;
            }
            Err(error) if error.disposition() == Disposition::Fatal => {
                self.phase = Phase::Failed(Some(Box::new(error.into())));
            }
            Err(_) => self.back_off(now_ms),
        }
    }

    fn set_owned(&mut self, _now_ms: u64, owned: &BTreeSet<TopicPartition>) {
        self.reconciling = false;
        self.owned = owned.clone();
        self.ids.retain(|topic, _| owned.iter().any(|partition| partition.topic == *topic));
    }

    fn session_ends_ms(&self) -> u64 {
        self.session_ends_ms
    }

    /// The member keeps its epoch. If a later heartbeat succeeds, the coordinator has not removed it, and its assignment
    /// still holds. A new join would be refused for a static member then.
    fn expire(&mut self) {
        self.owned.clear();
        self.reconciling = false;
        self.target = self.target.take().or(self.applied.take());
    }

    fn identity(&self) -> Option<Identity> {
        (self.epoch > JOIN_EPOCH).then(|| Identity {
            member_id: self.member_id.clone(),
            epoch: self.epoch,
            instance_id: self.group.instance_id.as_deref().map(Str::from),
        })
    }

    fn leave(&mut self) -> Option<GroupCall> {
        if self.epoch <= JOIN_EPOCH && !self.in_flight {
            return None;
        }
        let is_static = self.group.instance_id.is_some();
        self.epoch = if is_static { STATIC_LEAVE_EPOCH } else { LEAVE_EPOCH };
        Some(GroupCall::ConsumerHeartbeat(ConsumerGroupHeartbeatRequest {
            group_id: Str::from(self.group.id.as_str()),
            member_id: self.member_id.clone(),
            member_epoch: self.epoch,
            instance_id: self.group.instance_id.as_deref().map(Str::from),
            ..Default::default()
        }))
    }
}

#[cfg(test)]
#[path = "consumer_tests.rs"]
mod tests;
