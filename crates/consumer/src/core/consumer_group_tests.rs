//! Tests how a group member commits offsets when partitions are revoked or lost.

use super::*;
use crate::core::GroupResponse;
use headwater_client::AdminError;
use headwater_protocol::messages::consumer_group_heartbeat::{
    Assignment, ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse, TopicPartitions,
};

const TOPIC_ID: Uuid = Uuid([7; 16]);

fn named_cluster() -> Cluster {
    Cluster::default().after_all_topics(&MetadataResponse {
        topics: vec![MetadataResponseTopic {
            name: Some(Str::from_static("t")),
            topic_id: TOPIC_ID,
            ..Default::default()
        }],
        ..Default::default()
    })
}

fn accepted(epoch: i32, given: Option<&[i32]>) -> ConsumerGroupHeartbeatResponse {
    let assignment = given.map(|partitions| {
        let partitions = partitions.to_vec();
        let topic = TopicPartitions { topic_id: TOPIC_ID, partitions, ..Default::default() };
        Assignment { topic_partitions: vec![topic], ..Default::default() }
    });
    ConsumerGroupHeartbeatResponse {
        member_epoch: epoch,
        heartbeat_interval_ms: 5_000,
        assignment,
        ..Default::default()
    }
}

/// Builds a group member at epoch 1 that owns `partitions`, with the rebalance already confirmed. Auto-commit is off.
fn member_with(partitions: &[i32]) -> Harness {
    let settings = Settings { auto_commit_ms: None, poll_interval_max_ms: 20_000, ..settings() };
    let mut harness = Harness::new(settings);
    harness.cluster = named_cluster();
    harness.core.subscribe(0, Topics::Names([std::sync::Arc::from("t")].into())).unwrap();
    harness.respond_to_heartbeat(accepted(1, Some(partitions)));
    harness.confirm_rebalance();
    harness.respond_to_heartbeat(accepted(1, None));
    harness
}

impl Harness {
    fn heartbeat(&mut self) -> Option<(u64, ConsumerGroupHeartbeatRequest)> {
        self.pump();
        let is_heartbeat = |call: &Call| matches!(call, Call::Group { .. });
        let at = self.in_flight.iter().position(is_heartbeat)?;
        match self.in_flight.remove(at) {
            Call::Group { member, call: GroupCall::ConsumerHeartbeat(request) } => {
                Some((member, request))
            }
            other => panic!("{other:?}"),
        }
    }

    /// Answers the next heartbeat with `answer`, and returns the request.
    fn respond_to_heartbeat(
        &mut self,
        answer: ConsumerGroupHeartbeatResponse,
    ) -> ConsumerGroupHeartbeatRequest {
        let (member, request) = self.heartbeat().unwrap();
        let answer = GroupResponse::ConsumerHeartbeat(answer);
        self.core.handle_response(self.now_ms, Outcome::Group(member, Ok(answer)));
        self.pump();
        request
    }

    /// Polls as the application, and confirms the next rebalance event.
    fn confirm_rebalance(&mut self) -> Rebalance {
        self.core.begin_poll();
        let Next::Rebalance(event) = self.core.take_next() else { panic!("no news") };
        self.core.confirm_rebalance();
        self.core.end_poll(self.now_ms);
        event
    }

    fn commit(&mut self, offset: i64) -> CommitId {
        let offset = CommittedOffset { offset, ..Default::default() };
        let id = self.core.commit_offsets([(at(0), offset)].into()).unwrap();
        self.pump();
        id
    }

    /// Answers the commit in flight with `code`.
    fn committed(&mut self, code: ErrorCode) -> CommitOffsets {
        let is_commit = |call: &Call| matches!(call, Call::Commit(_));
        let at = self.in_flight.iter().position(is_commit).unwrap();
        let Call::Commit(call) = self.in_flight.remove(at) else { panic!() };
        let outcome = || match code {
            ErrorCode::None => Ok(()),
            code => Err(AdminError::from(headwater_client::Refusal {
                api: ApiKey::OffsetCommit,
                broker: None,
                subject: headwater_client::Subject::Request,
                code: code.code(),
                message: None,
            })),
        };
        let outcomes = call.offsets.keys().map(|key| (key.clone(), outcome())).collect();
        self.core.handle_response(self.now_ms, Outcome::Committed(outcomes));
        self.pump();
        call
    }
}

#[test]
fn offsets_of_a_lost_membership_are_not_committed_by_the_next_one() {
    let mut harness = member_with(&[0]);
    let first = harness.commit(5);
    let second = harness.commit(6);
    harness.now_ms = 5_000;
    let error_code = ErrorCode::UnknownMemberId.code();
    harness
        .respond_to_heartbeat(ConsumerGroupHeartbeatResponse { error_code, ..Default::default() });
    assert_eq!(harness.committed(ErrorCode::StaleMemberEpoch).identity.epoch, 1);
    assert_eq!(harness.respond_to_heartbeat(accepted(2, None)).member_epoch, 0, "it joins again");
    harness.now_ms = 9_000;
    harness.pump();
    assert!(!harness.in_flight.iter().any(|call| matches!(call, Call::Commit(_))));
    let rebalanced = || Err(ConsumerError::Rebalanced);
    assert_eq!(harness.core.take_committed(), [(second, rebalanced()), (first, rebalanced())]);
}

#[test]
fn a_fenced_member_joins_again_only_after_its_last_commit_has_ended() {
    use ErrorCode::{FencedMemberEpoch, GroupIdNotFound, UnknownMemberId};
    for code in [FencedMemberEpoch, UnknownMemberId, GroupIdNotFound] {
        for has_given_up in [false, true] {
            let mut harness = member_with(&[0]);
            harness.now_ms = 5_000;
            if has_given_up {
                harness.respond_to_heartbeat(accepted(1, Some(&[])));
                harness.commit(4);
                harness.confirm_rebalance();
                harness.commit(5);
                harness.committed(ErrorCode::None);
            }
            harness.commit(6);
            let error_code = code.code();
            harness.respond_to_heartbeat(ConsumerGroupHeartbeatResponse {
                error_code,
                ..Default::default()
            });
            assert_eq!(harness.core.reading(&at(0)), None, "the reading ends at once");
            assert!(harness.heartbeat().is_none(), "a new group would give it epoch 1 again");
            harness.committed(UnknownMemberId);
            assert_eq!(harness.respond_to_heartbeat(accepted(1, Some(&[0]))).member_epoch, 0);
        }
    }
}

#[test]
fn a_member_leaves_only_after_its_commits_complete() {
    let mut harness = member_with(&[0]);
    harness.commit(5);
    harness.commit(6);
    harness.core.unsubscribe();
    assert!(harness.heartbeat().is_none());
    for _ in 0..2 {
        assert_eq!(harness.committed(ErrorCode::None).identity.epoch, 1);
    }
    assert_eq!(harness.heartbeat().unwrap().1.member_epoch, -1);
}

#[test]
fn a_joining_member_leaves_only_after_its_first_heartbeat_completes() {
    let answer = || GroupResponse::ConsumerHeartbeat(accepted(1, None));
    let lost = || CallError::NoBootstrap { reasons: String::new() };
    for (closes, outcome) in [(false, Ok(answer())), (true, Ok(answer())), (true, Err(lost()))] {
        let mut harness = Harness::new(settings());
        harness.cluster = named_cluster();
        harness.core.subscribe(0, Topics::Names([std::sync::Arc::from("t")].into())).unwrap();
        let (member, joining) = harness.heartbeat().unwrap();
        assert_eq!(joining.member_epoch, 0);
        if closes {
            harness.core.close()
        } else {
            harness.core.unsubscribe()
        }
        assert!(harness.heartbeat().is_none(), "it could come before the other one");
        harness.core.handle_response(0, Outcome::Group(member, outcome));
        assert_eq!(harness.heartbeat().unwrap().1.member_epoch, -1, "closes: {closes}");
    }
}

#[test]
fn later_commits_do_not_delay_a_revocation() {
    let mut harness = member_with(&[0, 1]);
    harness.commit(0);
    harness.commit(1);
    harness.now_ms = 5_000;
    harness.respond_to_heartbeat(accepted(2, Some(&[0])));
    assert_eq!(harness.confirm_rebalance(), Rebalance::Revoked(vec![at(1)]));
    harness.committed(ErrorCode::None);
    assert!(harness.heartbeat().is_none(), "what was committed before may be of that partition");
    harness.commit(2);
    harness.committed(ErrorCode::None);
    let told = harness.heartbeat().unwrap().1.topic_partitions.unwrap();
    assert_eq!(told[0].partitions, [0]);
}

#[test]
fn a_read_generation_ends_when_the_application_confirms_the_revocation() {
    let mut harness = member_with(&[0, 1]);
    let before = [harness.core.reading(&at(0)), harness.core.reading(&at(1))];
    assert!(before.iter().all(Option::is_some));
    harness.now_ms = 5_000;
    harness.respond_to_heartbeat(accepted(2, Some(&[0])));
    assert_eq!(harness.core.reading(&at(1)), before[1], "a seek still counts for the last commit");
    assert_eq!(harness.confirm_rebalance(), Rebalance::Revoked(vec![at(1)]));
    assert_eq!(harness.core.reading(&at(1)), None);
    assert_eq!(harness.core.reading(&at(0)), before[0], "the other one stays");
    harness.core.seek(&at(0), StartAt::Offset(9)).unwrap();
    assert_ne!(harness.core.reading(&at(0)), before[0]);
}

#[test]
fn a_lost_and_reassigned_partition_gets_a_new_read_generation() {
    let mut harness = member_with(&[0]);
    let before = harness.core.reading(&at(0));
    harness.now_ms = 5_000;
    let error_code = ErrorCode::UnknownMemberId.code();
    harness
        .respond_to_heartbeat(ConsumerGroupHeartbeatResponse { error_code, ..Default::default() });
    assert_eq!(harness.core.reading(&at(0)), None);
    harness.respond_to_heartbeat(accepted(2, Some(&[0])));
    let after = harness.core.reading(&at(0));
    assert!(after.is_some() && after != before, "{before:?} {after:?}");
}

#[test]
fn a_commit_after_the_partitions_were_lost_is_refused() {
    let mut harness = member_with(&[0]);
    harness.now_ms = 20_000;
    harness.pump();
    let id = harness.core.commit().unwrap();
    assert_eq!(harness.core.take_committed(), [(id, Err(ConsumerError::Rebalanced))]);
    assert_eq!(harness.confirm_rebalance(), Rebalance::Lost(vec![at(0)]));
    harness.core.commit().unwrap();
}

#[test]
fn a_revocation_waits_for_an_ack_for_half_of_the_poll_interval() {
    let mut harness = member_with(&[0]);
    harness.core.seek(&at(0), StartAt::Offset(0)).unwrap();
    harness.core.hold(&at(0), 0).unwrap();
    harness.core.begin_poll();
    harness.now_ms += 5_000;
    harness.respond_to_heartbeat(accepted(1, Some(&[])));
    assert!(matches!(harness.core.take_next(), Next::Rebalance(Rebalance::Revoked(_))));
    harness.core.confirm_after_acks();
    for (step_ms, partitions) in [(9_999, 1), (1, 0)] {
        harness.now_ms += step_ms;
        harness.pump();
        assert_eq!(harness.core.assignment().len(), partitions);
    }
    let incident = harness.core.fetcher.incidents.pop().unwrap().0;
    assert_eq!(incident, crate::core::incidents::Incident::Unfinished);
}

#[test]
fn an_ack_from_an_earlier_membership_does_not_rewind_offsets() {
    let mut harness = member_with(&[0]);
    assert_eq!(harness.core.hold(&at(0), 3), None, "nobody knows yet where the group is");
    assert_eq!(harness.core.hold(&at(1), 3), None, "it is another member's");
    harness.core.seek(&at(0), StartAt::Offset(9)).unwrap();
    assert_eq!(harness.core.hold(&at(0), 8), None, "it was read before");
    assert!(harness.core.hold(&at(0), 9).is_some());
}

#[test]
fn a_removed_member_does_not_commit_as_a_non_member() {
    let mut harness = member_with(&[0]);
    harness.now_ms = 20_000;
    harness.pump();
    let offset = || [(at(0), CommittedOffset { offset: 5, ..Default::default() })].into();
    let id = harness.core.commit_offsets(offset()).unwrap();
    assert_eq!(harness.core.take_committed(), [(id, Err(ConsumerError::Rebalanced))]);
    assert_eq!(harness.confirm_rebalance(), Rebalance::Lost(vec![at(0)]));
    // Later commits wait until the consumer has rejoined.
    harness.core.commit_offsets(offset()).unwrap();
    harness.now_ms = 40_001;
    harness.pump();
    assert!(!harness.in_flight.iter().any(|call| matches!(call, Call::Commit(_))));
}

#[test]
fn a_commit_waits_until_the_member_has_joined() {
    for protocol in [GroupProtocol::Consumer, GroupProtocol::Classic] {
        let mut settings = settings();
        settings.group.as_mut().unwrap().protocol = protocol;
        let mut harness = Harness::new(settings);
        harness.cluster = named_cluster();
        harness.core.subscribe(0, Topics::Names([std::sync::Arc::from("t")].into())).unwrap();
        harness.commit(5);
        assert!(harness.in_flight.iter().any(|call| matches!(call, Call::Group { .. })));
        assert!(
            !harness.in_flight.iter().any(|call| matches!(call, Call::Commit(_))),
            "{protocol:?}"
        );
        // If the consumer unsubscribes before it has joined the group, the queued commit must still not be sent.
        harness.core.unsubscribe();
        harness.pump();
        assert!(
            !harness.in_flight.iter().any(|call| matches!(call, Call::Commit(_))),
            "{protocol:?}"
        );
    }
}
