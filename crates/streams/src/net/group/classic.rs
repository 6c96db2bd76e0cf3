//! Membership in an ordinary consumer group, for brokers without streams groups.
//!
//! In a rebalance each worker commits and keeps its tasks as standbys. So a task that comes back restores nothing.

use super::{Farewell, Member};
use crate::net::StreamsError;
use crate::runtime::assignor::{self, Tasks, from_wire, to_wire};
use crate::runtime::layout::{differences, sources};
use headwater_client::protocol::Message;
use headwater_client::protocol::messages::consumer_protocol::{
    AssignedTopicPartition, ConsumerProtocolAssignment, ConsumerProtocolSubscription,
};
use headwater_client::protocol::messages::streams_group_heartbeat::{
    StreamsGroupHeartbeatRequest as Claim, StreamsGroupHeartbeatResponse as Share, Subtopology,
};
use headwater_client::protocol::wire::{Reader, Writer};
use headwater_client::{AdminError, GroupMember, Str};
use headwater_consumer::internal::core::membership::unless_transient;
use headwater_consumer::internal::membership::calls::coordinate;
use headwater_consumer::internal::membership::core::{self as classic, Candidate, Change};
use headwater_consumer::{Bytes, ConsumerError};
use std::convert::Infallible;
use std::sync::Arc;

const PROTOCOL: &str = "headwater-streams";

/// The version of the consumer protocol's messages, and of ours inside them.
const VERSION: i16 = 0;

impl Member {
    pub(super) async fn stay_in_classic_group(&mut self) -> Result<Infallible, StreamsError> {
        let application = Arc::clone(&self.application);
        let mut claim = self.introduction(application.wire.clone());
        let group = &application.settings.group;
        let mut settings = classic::Settings::new(&group.id, "consumer");
        settings.instance_id = group.instance_id.as_deref().map(Str::from);
        settings.session_timeout_ms = group.session_timeout_ms;
        settings.rebalance_timeout_ms = claim.rebalance_timeout_ms;
        settings.heartbeat_interval_ms = group.heartbeat_interval_ms;
        let session_ms = group.session_timeout_ms.unsigned_abs().into();
        self.set_session(session_ms, group.heartbeat_interval_ms);
        let mut member = classic::Member::new(settings, self.backoff());
        let (mut must_join, mut layout) = (true, application.layout());
        loop {
            if must_join && self.link.is_confirmed() {
                let topics = application.wire.iter().flat_map(sources).cloned().collect();
                let metadata = encode(&ConsumerProtocolSubscription {
                    topics,
                    user_data: Some(encode(&claim)?),
                    ..Default::default()
                })?;
                member.join(self.client.now_ms(), [(PROTOCOL.into(), metadata)]);
                (must_join, layout) = (false, application.layout());
            }
            let is_due = self.is_due(member.due_ms()).await;
            let Some(call) = member.request().filter(|_| is_due) else { continue };
            let call = coordinate(&self.client, &application.id, call);
            let outcome = self.link.call(self.client.now_ms(), call, |it| it.code()).await;
            let event = member
                .answered(self.client.now_ms(), outcome)
                .or_else(|error| match error {
                    AdminError::Refused(refusal) => {
                        unless_transient(ConsumerError::Refused(refusal))
                    }
                    error => unless_transient(error.into()),
                })
                .or_else(|error| self.refused(error).map(|()| None))?;
            self.farewell = member.farewell().map(|call| Farewell::Classic(Box::new(call)));
            let has_grown = !must_join && layout != application.layout();
            match event.or(has_grown.then_some(Change::Rebalancing)) {
                Some(Change::Rebalancing) => {
                    self.link.suspend();
                    must_join = true;
                }
                Some(Change::Lost) => {
                    self.link.lose();
                    must_join = true;
                }
                Some(Change::Lead { skip_assignment: true, .. }) => member.assign([]),
                Some(Change::Lead { members, .. }) => member.assign(self.lead(members)?),
                Some(Change::Assigned(bytes)) => {
                    let share = decode::<ConsumerProtocolAssignment>(bytes)
                        .and_then(|it| decode::<Share>(it.user_data?));
                    let share = share.ok_or_else(|| StreamsError::Group {
                        reason: "the leader's assignment cannot be read".into(),
                    })?;
                    if let Some(text) = share.error_message {
                        return Err(StreamsError::OtherTopology {
                            differences: text.lines().map(str::to_owned).collect(),
                        });
                    }
                    *application.endpoints.lock() =
                        share.partitions_by_user_endpoint.unwrap_or_default();
                    self.link.assign(
                        from_wire(&share.active_tasks),
                        from_wire(&share.standby_tasks),
                        Some(identity(&member)),
                    );
                    claim.member_epoch = member.generation();
                    (claim.active_tasks, claim.standby_tasks) =
                        (share.active_tasks, share.standby_tasks);
                }
                _ => {}
            }
        }
    }

    /// The topology of the last generation counts. Members with another one get its differences instead of tasks.
    fn lead(&self, members: Vec<Candidate>) -> Result<Vec<(Str, Bytes)>, StreamsError> {
        fn topology(claim: &Claim) -> &[Subtopology] {
            claim.topology.as_ref().map_or(&[], |it| &it.subtopologies)
        }
        let (ours, layout) = (&self.application.wire, self.application.layout());
        let read = |member: Candidate| Some((Str::from(member.id), claim_in(member.metadata)?));
        let (same, others): (Vec<_>, Vec<_>) = members
            .into_iter()
            .filter_map(read)
            .partition(|(_, claim)| differences(ours, topology(claim)).is_empty());
        let newest = same.iter().map(|(_, claim)| claim.member_epoch).max();
        if let Some((_, claim)) = others.iter().find(|(_, claim)| Some(claim.member_epoch) > newest)
        {
            return Err(StreamsError::OtherTopology {
                differences: differences(ours, topology(claim)),
            });
        }
        let claims: Vec<_> = same.iter().map(|(_, claim)| claim).collect();
        let mut shares =
            assignor::assign(ours, &layout, self.application.settings.standbys, &claims);
        shares.extend(others.iter().map(|(_, claim)| Share {
            error_message: Some(differences(topology(claim), ours).join("\n").into()),
            active_tasks: to_wire(&Tasks::new()),
            ..Default::default()
        }));
        let each = same.into_iter().chain(others).zip(shares).map(|((id, _), share)| {
            // Tools show these partitions.
            let partitions = assignor::partitions(ours, &layout, &from_wire(&share.active_tasks));
            let assigned_partitions = partitions
                .into_iter()
                .map(|it| AssignedTopicPartition { topic: it.topic, partitions: it.partitions })
                .collect();
            Ok((
                id,
                encode(&ConsumerProtocolAssignment {
                    assigned_partitions,
                    user_data: Some(encode(&share)?),
                })?,
            ))
        });
        each.collect()
    }
}

pub(super) fn claim_in(metadata: Bytes) -> Option<Claim> {
    decode(decode::<ConsumerProtocolSubscription>(metadata)?.user_data?)
}

/// The name under which the member commits offsets.
fn identity(member: &classic::Member) -> GroupMember {
    let mut identity = GroupMember::outside(&*member.settings().group_id);
    (identity.member_id, identity.epoch) = (member.id().to_string(), member.generation());
    identity.instance_id = member.settings().instance_id.as_deref().map(str::to_owned);
    identity
}

fn encode(message: &impl Message) -> Result<Bytes, StreamsError> {
    let mut writer = Writer::new();
    writer.i16(VERSION);
    message
        .encode(&mut writer, VERSION)
        .and_then(|()| writer.into_bytes())
        .map_err(|cause| StreamsError::Group { reason: cause.to_string() })
}

/// A later version may only add to the end.
fn decode<M: Message>(bytes: Bytes) -> Option<M> {
    let mut reader = Reader::new(bytes);
    reader.i16().and_then(|_| M::decode(&mut reader, VERSION)).ok()
}
