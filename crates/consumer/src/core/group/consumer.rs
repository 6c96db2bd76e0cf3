//! Membership by KIP-848: one request, the heartbeat, in which the member says what has changed
//! and the coordinator what the member is to have.
//!
//! The member gives up what it must before it says so, and has what it was given before it says
//! that. An epoch that the coordinator does not know any more means that everything was given away
//! already: the member begins anew.

use super::{GroupAnswer, GroupCall, Member, Step, Topics, refused};
use crate::core::error::ConsumerError;
use crate::core::offsets::Identity;
use crate::core::partition::TopicPartition;
use crate::core::settings::{GroupSettings, Settings};
use headwater_client::core::{Backoff, CallError, Cluster, Disposition, SendError};
use headwater_protocol::Request;
use headwater_protocol::messages::consumer_group_heartbeat::{
    Assignment, ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse, TopicPartitions,
};
use headwater_protocol::wire::Str;
use headwater_types::{ErrorCode, TopicId};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The epoch of a member that is about to join.
const JOINING: i32 = 0;
/// The epoch that says farewell.
const LEAVING: i32 = -1;
/// The same of a static member, who is expected back.
const LEAVING_FOR_A_WHILE: i32 = -2;

/// A member by KIP-848.
#[derive(Debug)]
pub(crate) struct ConsumerMember {
    group: GroupSettings,
    rack: Option<Str>,
    rebalance_timeout_ms: i32,
    /// Made here (KIP-1082), so that a heartbeat that is sent twice joins once.
    member_id: Str,
    epoch: i32,
    phase: Phase,
    under_way: bool,
    next_ms: u64,
    interval_ms: u64,
    backoff: Backoff,
    /// What the coordinator knows of this member; `None` where it must be told everything.
    told: Option<Told>,
    /// What the last request said, until it is answered.
    telling: Option<Told>,
    /// What the member is to have, by the ids of topics.
    target: Option<Assignment>,
    /// The consumer is taking up the last [`Step::Own`].
    settling: bool,
    owned: BTreeSet<TopicPartition>,
    /// The ids of the topics that it has partitions of.
    ids: BTreeMap<Arc<str>, TopicId>,
    /// Metadata is not asked for again before then.
    refresh_ms: u64,
    /// The pattern for which all topics were asked for.
    looked_up: Option<Topics>,
}

#[derive(Debug)]
enum Phase {
    Member,
    /// The coordinator has given the partitions away; the consumer must hear of it.
    Fenced,
    Unsupported,
    Failed(Option<Box<ConsumerError>>),
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct Told {
    topics: Topics,
    /// The names behind the topics, as the last heartbeat found them.
    names: BTreeSet<Arc<str>>,
    owned: BTreeSet<TopicPartition>,
}

impl ConsumerMember {
    pub(crate) fn new(group: GroupSettings, settings: &Settings, member_id: &str) -> Self {
        Self {
            rack: settings.rack.as_deref().map(Str::from),
            rebalance_timeout_ms: i32::try_from(settings.poll_interval_max_ms).unwrap_or(i32::MAX),
            member_id: Str::from(member_id),
            epoch: JOINING,
            phase: Phase::Member,
            under_way: false,
            next_ms: 0,
            interval_ms: 0,
            backoff: Backoff::new(settings.backoff, settings.seed),
            told: None,
            telling: None,
            target: None,
            settling: false,
            owned: BTreeSet::new(),
            ids: BTreeMap::new(),
            refresh_ms: 0,
            looked_up: None,
            group,
        }
    }

    fn heartbeat(&mut self, topics: &Topics, cluster: &Cluster) -> GroupCall {
        let told = self.told.as_ref();
        let mut request = ConsumerGroupHeartbeatRequest {
            group_id: Str::from(self.group.id.as_str()),
            member_id: self.member_id.clone(),
            member_epoch: self.epoch,
            instance_id: self.group.instance_id.as_deref().map(Str::from),
            ..Default::default()
        };
        if told.is_none() {
            request.rack_id = self.rack.clone();
            request.rebalance_timeout_ms = self.rebalance_timeout_ms;
            request.server_assignor = self.group.remote_assignor.as_deref().map(Str::from);
        }
        // The coordinator would match a pattern against internal topics, too: a group that reads its
        // own commits never comes to an end. So it gets names.
        let names = topics.names(cluster);
        if told.is_none_or(|told| told.names != names) {
            let names = names.iter().map(|name| Str::from(&**name)).collect();
            request.subscribed_topic_names = Some(names);
        }
        // What is being given up is still had until the consumer says otherwise.
        if told.is_none_or(|told| told.owned != self.owned) {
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
        self.telling = Some(Told { topics: topics.clone(), names, owned: self.owned.clone() });
        self.under_way = true;
        GroupCall::ConsumerHeartbeat(request)
    }

    /// The target in names; `None` where the metadata does not name a topic yet.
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
        // Those that go are named until they have gone.
        self.ids.extend(ids);
        Some(wanted)
    }

    fn accepted(&mut self, now_ms: u64, response: ConsumerGroupHeartbeatResponse) {
        self.backoff.succeeded();
        if let Some(id) = response.member_id.filter(|id| !id.is_empty()) {
            self.member_id = id;
        }
        self.epoch = response.member_epoch;
        self.interval_ms = u64::try_from(response.heartbeat_interval_ms).unwrap_or(0).max(1);
        self.next_ms = now_ms.saturating_add(self.interval_ms);
        self.told = self.telling.take();
        if let Some(assignment) = response.assignment {
            self.target = Some(assignment);
        }
    }

    fn refused(&mut self, now_ms: u64, response: &ConsumerGroupHeartbeatResponse) {
        let code = response.error_code;
        match ErrorCode::from_code(code) {
            // Whoever joins makes the group, unless there is one by that name that cannot be had
            // by this protocol: one of another kind, or one whose members may not change over.
            Some(ErrorCode::GroupIdNotFound) if self.epoch == JOINING => {
                self.phase = Phase::Unsupported;
            }
            Some(
                ErrorCode::UnknownMemberId
                | ErrorCode::FencedMemberEpoch
                | ErrorCode::GroupIdNotFound,
            ) => {
                self.epoch = JOINING;
                self.told = None;
                self.target = None;
                self.settling = false;
                self.next_ms = now_ms;
                // A member without partitions may still have commits to lose.
                self.phase = Phase::Fenced;
            }
            Some(ErrorCode::UnsupportedVersion) => self.phase = Phase::Unsupported,
            Some(
                ErrorCode::CoordinatorLoadInProgress
                | ErrorCode::CoordinatorNotAvailable
                | ErrorCode::NotCoordinator
                | ErrorCode::RequestTimedOut
                | ErrorCode::UnknownTopicOrPartition,
            ) => self.try_later(now_ms),
            _ => {
                let message = response.error_message.as_ref();
                let api = ConsumerGroupHeartbeatRequest::KEY;
                let error = refused(api, &self.group.id, code, message);
                self.phase = Phase::Failed(Some(Box::new(error)));
            }
        }
    }

    /// Whether the request arrived is not known: the next one says everything.
    fn try_later(&mut self, now_ms: u64) {
        self.told = None;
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
                return Step::Lose;
            }
            Phase::Unsupported => return Step::Unsupported,
            Phase::Failed(error) => {
                return error.take().map_or(Step::Wait(u64::MAX), |error| Step::Failed(*error));
            }
        }
        if !self.settling
            && let Some(target) = self.target.take()
        {
            if let Some(wanted) = self.resolve(&target, cluster) {
                self.settling = true;
                return Step::Own(wanted);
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
        let changed = self.told.as_ref().is_some_and(|told| {
            told.topics != *topics || (!self.settling && told.owned != self.owned)
        });
        if !self.under_way && (self.next_ms <= now_ms || changed) {
            return Step::Send(self.heartbeat(topics, cluster));
        }
        let next_ms = if self.under_way { u64::MAX } else { self.next_ms };
        let refresh_ms = if self.target.is_some() { self.refresh_ms } else { u64::MAX };
        Step::Wait(next_ms.min(refresh_ms.max(now_ms + 1)))
    }

    fn answered(&mut self, now_ms: u64, outcome: Result<GroupAnswer, CallError>) {
        self.under_way = false;
        match outcome {
            Ok(GroupAnswer::ConsumerHeartbeat(response)) => {
                if response.error_code == ErrorCode::None.code() {
                    self.accepted(now_ms, response);
                } else {
                    self.refused(now_ms, &response);
                }
            }
            // Another request's answer is no answer.
            Ok(_) => self.try_later(now_ms),
            Err(CallError::Send { cause: SendError::Unsupported(unsupported), .. })
                if unsupported.api == ConsumerGroupHeartbeatRequest::KEY =>
            {
                self.phase = Phase::Unsupported;
            }
            Err(error) if error.disposition() == Disposition::Fatal => {
                self.phase = Phase::Failed(Some(Box::new(error.into())));
            }
            Err(_) => self.try_later(now_ms),
        }
    }

    fn owns(&mut self, _now_ms: u64, owned: &BTreeSet<TopicPartition>) {
        self.settling = false;
        self.owned = owned.clone();
        self.ids.retain(|topic, _| owned.iter().any(|partition| partition.topic == *topic));
    }

    fn identity(&self) -> Option<Identity> {
        (self.epoch > JOINING).then(|| Identity {
            member_id: self.member_id.clone(),
            epoch: self.epoch,
            instance_id: self.group.instance_id.as_deref().map(Str::from),
        })
    }

    fn leave(&mut self) -> Option<GroupCall> {
        if self.epoch <= JOINING && !self.under_way {
            return None;
        }
        let is_static = self.group.instance_id.is_some();
        self.epoch = if is_static { LEAVING_FOR_A_WHILE } else { LEAVING };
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
