//! Membership in an ordinary consumer group, for brokers without streams groups.
//!
//! In a rebalance each worker commits and keeps its tasks as standbys. So a task that comes back restores nothing.

use super::{Farewell, Member};
use crate::net::StreamsError;
use crate::runtime::assignor::{self, Tasks, from_wire, to_wire};
use crate::runtime::layout::{differences, sources};
use headwater_client::Str;
use headwater_client::protocol::Message;
use headwater_client::protocol::messages::consumer_protocol::{
    AssignedTopicPartition, ConsumerProtocolAssignment, ConsumerProtocolSubscription,
};
use headwater_client::protocol::messages::streams_group_heartbeat::{
    StreamsGroupHeartbeatRequest as Claim, StreamsGroupHeartbeatResponse as Share, Subtopology,
};
use headwater_client::protocol::wire::{Reader, Writer};
use headwater_consumer::Bytes;
use headwater_consumer::calls::coordinate;
use headwater_consumer::core::membership::{OpaqueEvent, OpaqueMember};
use std::convert::Infallible;
use std::sync::Arc;

const PROTOCOL: &str = "headwater-streams";

/// The version of the consumer protocol's messages, and of ours inside them.
const VERSION: i16 = 0;

impl Member {
    pub(super) async fn stay_in_classic_group(&mut self) -> Result<Infallible, StreamsError> {
        let application = Arc::clone(&self.application);
        let mut claim = self.introduction(application.wire.clone());
        let mut member = OpaqueMember::new(
            &application.settings.group,
            "consumer",
            claim.rebalance_timeout_ms,
            self.backoff(),
        );
        let (mut must_join, mut layout) = (true, application.layout());
        loop {
            if must_join && self.link.is_confirmed() {
                let topics = application.wire.iter().flat_map(sources).cloned().collect();
                member.join(
                    PROTOCOL,
                    encode(&ConsumerProtocolSubscription {
                        topics,
                        user_data: Some(encode(&claim)?),
                        ..Default::default()
                    })?,
                );
                (must_join, layout) = (false, application.layout());
            }
            let is_due = self.is_due(member.due_ms()).await;
            let Some(call) = member.request().filter(|_| is_due) else { continue };
            let outcome = coordinate(&self.client, &application.id, call).await;
            let event = member
                .answered(self.client.now_ms(), outcome)
                .or_else(|error| self.refused(error).map(|()| None))?;
            self.farewell = member.farewell().map(|call| Farewell::Classic(Box::new(call)));
            let has_grown = !must_join && layout != application.layout();
            match event.or(has_grown.then_some(OpaqueEvent::Rebalancing)) {
                Some(OpaqueEvent::Rebalancing) => {
                    self.link.suspend();
                    must_join = true;
                }
                Some(OpaqueEvent::Lost) => {
                    self.link.lose();
                    must_join = true;
                }
                Some(OpaqueEvent::Lead(members)) => member.assign(self.lead(members)?),
                Some(OpaqueEvent::Assigned(bytes)) => {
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
                        member.identity(),
                    );
                    claim.member_epoch = member.identity().map_or(0, |it| it.epoch);
                    (claim.active_tasks, claim.standby_tasks) =
                        (share.active_tasks, share.standby_tasks);
                }
                _ => {}
            }
        }
    }

    /// The topology of the last generation counts. Members with another one get its differences instead of tasks.
    fn lead(&self, members: Vec<(Str, Bytes)>) -> Result<Vec<(Str, Bytes)>, StreamsError> {
        fn topology(claim: &Claim) -> &[Subtopology] {
            claim.topology.as_ref().map_or(&[], |it| &it.subtopologies)
        }
        let (ours, layout) = (&self.application.wire, self.application.layout());
        let read = |(id, bytes)| {
            Some((id, decode::<Claim>(decode::<ConsumerProtocolSubscription>(bytes)?.user_data?)?))
        };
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
