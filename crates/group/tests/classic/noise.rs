//! Tests the coordinator with random requests that use existing group and member ids. It must not panic, and must
//! respond to each request exactly once.

use crate::classic::Random;
use crate::harness::{Cluster, Coordinator};
use headwater_group::{Api, Response};
use headwater_protocol::Message;
use headwater_protocol::messages::consumer_group_describe::ConsumerGroupDescribeRequest;
use headwater_protocol::messages::consumer_group_heartbeat::ConsumerGroupHeartbeatRequest;
use headwater_protocol::messages::delete_groups::DeleteGroupsRequest;
use headwater_protocol::messages::describe_groups::DescribeGroupsRequest;
use headwater_protocol::messages::heartbeat::HeartbeatRequest;
use headwater_protocol::messages::join_group::JoinGroupRequest;
use headwater_protocol::messages::leave_group::LeaveGroupRequest;
use headwater_protocol::messages::offset_commit::OffsetCommitRequest;
use headwater_protocol::messages::offset_delete::OffsetDeleteRequest;
use headwater_protocol::messages::sync_group::SyncGroupRequest;
use headwater_protocol::wire::{Reader, Str};
use headwater_types::ErrorCode;

/// Generates random requests. Some carry the id of a real member, which a hostile client could have learned.
struct RequestGenerator {
    random: Random,
    members: Vec<Str>,
}

impl RequestGenerator {
    /// Generates a message by leniently decoding random bytes with a random version.
    fn random_message<T: Message>(&mut self) -> T {
        let bytes: Vec<u8> =
            (0..self.random.below(300)).map(|_| self.random.below(256) as u8).collect();
        let versions = T::VERSIONS;
        let count = usize::from(versions.end().abs_diff(*versions.start())) + 1;
        let version = versions.start() + self.random.below(count) as i16;
        T::decode(&mut Reader::lenient(bytes.into()), version).expect("any bytes will do")
    }

    fn group(&mut self) -> Str {
        ["g", "h", "", "a group that nobody has"][self.random.below(4)].into()
    }

    fn member(&mut self) -> Str {
        let place = self.random.below(self.members.len() + 2);
        self.members.get(place).cloned().unwrap_or_default()
    }

    /// A random generation or epoch close to the real ones.
    fn generation(&mut self) -> i32 {
        self.random.below(8) as i32 - 2
    }

    fn instance(&mut self) -> Option<Str> {
        [None, None, Some("i".into())][self.random.below(3)].clone()
    }

    fn request(&mut self) -> Api {
        match self.random.below(14) {
            0..=2 => Api::JoinGroup(JoinGroupRequest {
                group_id: self.group(),
                member_id: self.member(),
                group_instance_id: self.instance(),
                session_timeout_ms: 6_000,
                protocol_type: "consumer".into(),
                ..self.random_message()
            }),
            3 => Api::SyncGroup(SyncGroupRequest {
                group_id: self.group(),
                member_id: self.member(),
                group_instance_id: self.instance(),
                generation_id: self.generation(),
                protocol_type: None,
                protocol_name: None,
                ..self.random_message()
            }),
            4 => Api::Heartbeat(HeartbeatRequest {
                group_id: self.group(),
                member_id: self.member(),
                generation_id: self.generation(),
                ..self.random_message()
            }),
            5 => Api::LeaveGroup(LeaveGroupRequest {
                group_id: self.group(),
                ..self.random_message()
            }),
            6 => Api::OffsetCommit(OffsetCommitRequest {
                group_id: self.group(),
                member_id: self.member(),
                generation_id_or_member_epoch: self.generation(),
                ..self.random_message()
            }),
            7 => Api::OffsetFetch(self.random_message()),
            8 => Api::OffsetDelete(OffsetDeleteRequest {
                group_id: self.group(),
                ..self.random_message()
            }),
            9 => Api::ListGroups(self.random_message()),
            10 => Api::DescribeGroups(DescribeGroupsRequest {
                groups: vec![self.group(), self.group()],
                ..self.random_message()
            }),
            11 => Api::ConsumerGroupDescribe(ConsumerGroupDescribeRequest {
                group_ids: vec![self.group()],
                ..self.random_message()
            }),
            12 => Api::DeleteGroups(DeleteGroupsRequest {
                groups_names: vec![self.group(), self.group()],
                ..self.random_message()
            }),
            _ => Api::ConsumerGroupHeartbeat(ConsumerGroupHeartbeatRequest {
                group_id: self.group(),
                member_id: self.member(),
                member_epoch: self.generation(),
                instance_id: self.instance(),
                ..self.random_message()
            }),
        }
    }

    fn record_member_id(&mut self, answer: Response) {
        let named = match answer {
            Response::JoinGroup(it) => it.member_id,
            Response::ConsumerGroupHeartbeat(it) => it.member_id.unwrap_or_default(),
            _ => return,
        };
        if !named.is_empty() && !self.members.contains(&named) {
            self.members.push(named);
        }
        if self.members.len() > 8 {
            self.members.remove(0);
        }
    }
}

#[test]
fn random_requests_get_one_response_and_cause_no_panic() {
    for seed in 0..40 {
        let mut generator =
            RequestGenerator { random: Random::from_seed(seed), members: Vec::new() };
        let mut coordinator = Coordinator::new(Cluster::with(&[("orders", 3)]));
        coordinator.commits_at_once = true;
        for _ in 0..500 {
            let version = generator.random.below(11) as i16;
            let api = generator.request();
            let ticket = coordinator.send_at(version, api);
            if let Some(answer) = coordinator.take_response(ticket) {
                generator.record_member_id(answer);
            }
            if generator.random.one_in(5) {
                coordinator.advance_time(generator.random.below(4_000) as u64);
            }
            if generator.random.one_in(50) {
                let fails = coordinator.append_error.is_none();
                coordinator.append_error = fails.then_some(ErrorCode::NotEnoughReplicas);
            }
        }
        coordinator.append_error = None;
        // Advance past the longest timeout that a member may have requested. By then every request must have a
        // response.
        coordinator.advance_time(1 << 32);
        assert_eq!(coordinator.waiting(), 0, "seed {seed}: somebody was never answered");
    }
}
