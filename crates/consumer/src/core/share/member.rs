//! Membership in a share group. An assignment takes effect at once: nothing is revoked first.

use super::Key;
use super::action::Output;
use crate::core::{ConsumerError, Settings};
use headwater_client::internal::core::Backoff;
use headwater_client::{CallError, Refusal, SendError, Subject};
use headwater_protocol::ApiKey;
use headwater_protocol::messages::share_group_heartbeat::{
    ShareGroupHeartbeatRequest, ShareGroupHeartbeatResponse,
};
use headwater_protocol::wire::Str;
use headwater_types::ErrorCode;
use std::collections::BTreeSet;

const JOIN_EPOCH: i32 = 0;
const LEAVE_EPOCH: i32 = -1;

const NO_SHARE_GROUPS: ConsumerError = ConsumerError::Unsupported {
    feature: "share groups",
    needs: "Headwater or Apache Kafka 4.1, with the feature share.version enabled",
};

#[derive(Debug)]
pub(super) struct Member {
    pub group: Str,
    pub id: Str,
    pub topics: BTreeSet<String>,
    pub assignment: BTreeSet<Key>,
    rack: Option<Str>,
    epoch: i32,
    /// Whether the member has sent a heartbeat to join and none to leave since, so the coordinator might list it.
    has_joined: bool,
    /// The member epoch of the heartbeat in flight.
    in_flight: Option<i32>,
    /// The subscription as of the last heartbeat. `None` if that heartbeat failed.
    sent_topics: Option<BTreeSet<String>>,
    next_ms: u64,
    backoff: Backoff,
}

impl Member {
    pub fn new(group: &str, id: &str, settings: &Settings) -> Self {
        Self {
            group: Str::from(group),
            id: Str::from(id),
            topics: BTreeSet::new(),
            assignment: BTreeSet::new(),
            rack: settings.rack.as_deref().map(Str::from),
            epoch: JOIN_EPOCH,
            has_joined: false,
            in_flight: None,
            sent_topics: None,
            next_ms: 0,
            backoff: Backoff::new(settings.backoff, settings.seed),
        }
    }

    pub fn has_left(&self) -> bool {
        !self.has_joined && self.in_flight.is_none()
    }

    /// The heartbeat that is due, if any. If `stays` is false, the member leaves and may rejoin later.
    pub fn poll(&mut self, now_ms: u64, stays: bool) -> Option<ShareGroupHeartbeatRequest> {
        let has_changed = self.sent_topics.as_ref().is_some_and(|told| *told != self.topics);
        let is_due = if stays { has_changed || self.next_ms <= now_ms } else { self.has_joined };
        if self.in_flight.is_some() || !is_due {
            return None;
        }
        let mut request = ShareGroupHeartbeatRequest {
            group_id: self.group.clone(),
            member_id: self.id.clone(),
            member_epoch: if stays { self.epoch } else { LEAVE_EPOCH },
            ..Default::default()
        };
        if !stays {
            self.reset(now_ms);
        } else if has_changed || self.sent_topics.is_none() {
            request.rack_id = self.rack.clone();
            let names = self.topics.iter().map(|name| Str::from(name.as_str()));
            request.subscribed_topic_names = Some(names.collect());
            self.sent_topics = Some(self.topics.clone());
        }
        self.has_joined = stays;
        self.in_flight = Some(request.member_epoch);
        Some(request)
    }

    pub fn wait_ms(&self, stays: bool) -> Option<u64> {
        (stays && self.in_flight.is_none()).then_some(self.next_ms)
    }

    pub fn handle_response(
        &mut self,
        now_ms: u64,
        outcome: Result<ShareGroupHeartbeatResponse, CallError>,
        out: &mut Output,
    ) {
        // A leave request is not retried. If the coordinator misses it, the member's session times out.
        if self.in_flight.take().is_none_or(|epoch| epoch == LEAVE_EPOCH) {
            return;
        }
        match outcome {
            Ok(response) => {
                let refusal = Refusal::from_code(
                    ApiKey::ShareGroupHeartbeat,
                    || Subject::Group(self.group.to_string()),
                    response.error_code,
                    response.error_message.as_deref(),
                );
                match refusal {
                    Some(refusal) => self.handle_refusal(now_ms, refusal, out),
                    None => return self.handle_success(now_ms, response),
                }
            }
            Err(CallError::Send { cause: SendError::Unsupported(_), .. }) => {
                out.handle_failure(NO_SHARE_GROUPS);
            }
            Err(error) => out.handle_failure(error.into()),
        }
        self.sent_topics = None;
        self.next_ms = now_ms.saturating_add(self.backoff.failed());
    }

    fn handle_success(&mut self, now_ms: u64, response: ShareGroupHeartbeatResponse) {
        self.backoff.succeeded();
        self.epoch = response.member_epoch;
        let interval_ms = u64::try_from(response.heartbeat_interval_ms).unwrap_or(0);
        self.next_ms = now_ms.saturating_add(interval_ms.max(1));
        if let Some(assignment) = response.assignment {
            self.assignment.clear();
            for topic in assignment.topic_partitions {
                self.assignment.extend(topic.partitions.iter().map(|&at| (topic.topic_id, at)));
            }
        }
    }

    fn handle_refusal(&mut self, now_ms: u64, refusal: Refusal, out: &mut Output) {
        match refusal.error_code() {
            // On a join, this error means that the group id belongs to a group that is not a share group.
            Some(ErrorCode::GroupIdNotFound) if self.epoch == JOIN_EPOCH => {
                out.handle_failure(refusal.into())
            }
            Some(
                ErrorCode::UnknownMemberId
                | ErrorCode::FencedMemberEpoch
                | ErrorCode::GroupIdNotFound,
            ) => {
                self.reset(now_ms);
                out.warn(refusal.into());
            }
            Some(ErrorCode::UnsupportedVersion) => out.handle_failure(NO_SHARE_GROUPS),
            _ => out.handle_failure(refusal.into()),
        }
    }

    fn reset(&mut self, now_ms: u64) {
        (self.epoch, self.sent_topics, self.next_ms) = (JOIN_EPOCH, None, now_ms);
        self.assignment.clear();
    }
}
