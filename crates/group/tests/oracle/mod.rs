//! Sends the same requests to this coordinator and to Apache Kafka, and compares the responses.
//!
//! It needs a broker of its own, with `group.initial.rebalance.delay.ms=0`, a topic `orders` of three
//! partitions and some committed offset (so that the offsets topic exists):
//!
//! ```text
//! HEADWATER_ORACLE=127.0.0.1:9092 cargo test --workspace --test group -- --ignored oracle::
//! ```

use crate::harness::{Cluster, Coordinator};
use bytes::Bytes;
use headwater_group::{Api, Response};
use headwater_protocol::Request;
use headwater_protocol::header::{decode_response, encode_request};
use headwater_protocol::messages::delete_groups::DeleteGroupsRequest;
use headwater_protocol::messages::describe_groups::DescribeGroupsRequest;
use headwater_protocol::messages::heartbeat::HeartbeatRequest;
use headwater_protocol::messages::join_group::{JoinGroupRequest, JoinGroupRequestProtocol};
use headwater_protocol::messages::leave_group::{LeaveGroupRequest, MemberIdentity};
use headwater_protocol::messages::offset_commit::{
    OffsetCommitRequest, OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use headwater_protocol::messages::offset_delete::{
    OffsetDeleteRequest, OffsetDeleteRequestPartition, OffsetDeleteRequestTopic,
};
use headwater_protocol::messages::offset_fetch::{OffsetFetchRequest, OffsetFetchRequestGroup};
use headwater_protocol::messages::sync_group::{SyncGroupRequest, SyncGroupRequestAssignment};
use headwater_protocol::wire::{Reader, Str, Writer};
use headwater_types::{ErrorCode, SplitMix64, Ticket};
use std::io::{Read, Write};
use std::net::TcpStream;
use std::time::{Duration, SystemTime};

/// How long to wait for Apache Kafka's response to a request that Headwater's coordinator has already answered.
const PATIENCE: Duration = Duration::from_secs(1);

/// How long to wait for Kafka's response if our coordinator has not responded. It must be long enough for Kafka to
/// process the request.
const PAUSE: Duration = Duration::from_millis(60);

/// The encoded subscription of a consumer of `orders`.
const SUBSCRIPTION: &[u8] = b"\0\x01\0\0\0\x01\0\x06orders\xff\xff\xff\xff\0\0\0\0";

/// Member ids in the order in which they were issued. Kafka and our coordinator generate different ids, so the test
/// matches them by position.
#[derive(Default)]
struct Ids(Vec<Str>);

impl Ids {
    fn record(&mut self, id: &Str) {
        if !id.is_empty() && !self.0.contains(id) {
            self.0.push(id.clone());
        }
    }

    fn get(&self, place: usize) -> Str {
        self.0.get(place).cloned().unwrap_or_default()
    }

    /// Formats the response for comparison with Kafka's. It omits the parts that may differ: ids, the order of members,
    /// and fields that do not exist in this version.
    fn normalize(&mut self, answer: &Response, version: i16) -> String {
        let mut answer = answer.clone();
        match &mut answer {
            Response::JoinGroup(it) => {
                self.record(&it.member_id);
                self.record(&it.leader);
                it.members.iter().for_each(|member| self.record(&member.member_id));
                it.members
                    .sort_by_key(|member| self.0.iter().position(|id| *id == member.member_id));
                it.protocol_type = it.protocol_type.take().filter(|_| version >= 7);
                it.protocol_name = it.protocol_name.take().filter(|name| !name.is_empty());
            }
            Response::SyncGroup(it) if version < 5 => {
                (it.protocol_type, it.protocol_name) = (None, None);
            }
            Response::DescribeGroups(it) => {
                for group in &mut it.groups {
                    group.members.iter().for_each(|member| self.record(&member.member_id));
                    let place = |id: &Str| self.0.iter().position(|known| known == id);
                    group.members.sort_by_key(|member| place(&member.member_id));
                    group.error_message = group.error_message.take().filter(|_| version >= 6);
                }
            }
            _ => {}
        }
        let names = self.0.iter().enumerate();
        names.fold(format!("{answer:?}"), |text, (place, id)| {
            text.replace(&**id, &format!("member {place}"))
        })
    }
}

fn write<T: Request>(stream: &mut TcpStream, request: &T, version: i16) {
    let mut writer = Writer::new();
    encode_request(&mut writer, request, version, 1, Some("test".into())).expect("encoded");
    let frame = writer.into_bytes().expect("in memory");
    let length = (frame.len() as i32).to_be_bytes();
    stream.write_all(&[&length, &*frame].concat()).expect("sent");
}

/// The next frame, if it starts to arrive within `patience`.
fn read(stream: &mut TcpStream, patience: Duration) -> Option<Bytes> {
    stream.set_read_timeout(Some(patience)).expect("a timeout");
    let mut length = [0; 4];
    stream.peek(&mut length).ok()?;
    stream.set_read_timeout(None).expect("a timeout");
    stream.read_exact(&mut length).expect("a length");
    let mut frame = vec![0; i32::from_be_bytes(length) as usize];
    stream.read_exact(&mut frame).expect("a frame");
    Some(frame.into())
}

fn decode<T: Request>(frame: Bytes, version: i16) -> T::Response {
    decode_response::<T>(&mut Reader::new(frame), version).expect("an answer").1
}

macro_rules! apis {
    ($($api:ident($request:ty),)*) => {
        fn ask(stream: &mut TcpStream, api: &Api, version: i16) {
            match api {
                $(Api::$api(request) => write(stream, request, version),)*
                other => panic!("{other:?}"),
            }
        }

        fn answer(frame: Bytes, api: &Api, version: i16) -> Response {
            match api {
                $(Api::$api(_) => Response::$api(decode::<$request>(frame, version)),)*
                other => panic!("{other:?}"),
            }
        }
    };
}

apis! {
    JoinGroup(JoinGroupRequest),
    SyncGroup(SyncGroupRequest),
    Heartbeat(HeartbeatRequest),
    LeaveGroup(LeaveGroupRequest),
    OffsetCommit(OffsetCommitRequest),
    OffsetFetch(OffsetFetchRequest),
    OffsetDelete(OffsetDeleteRequest),
    DescribeGroups(DescribeGroupsRequest),
    DeleteGroups(DeleteGroupsRequest),
}

struct Random(SplitMix64);

impl Random {
    fn below(&mut self, end: usize) -> usize {
        (self.0.draw() % end as u64) as usize
    }
}

/// Builds a mostly valid random request, and returns it with its version. It is called twice with the same random
/// numbers: once with Kafka's member `ids`, and once with ours.
fn request(random: &mut Random, group: &Str, ids: &Ids, generation: i32) -> (i16, Api) {
    let known = ids.0.len();
    let own = random.below(known + 1);
    let member_id = ids.get(if random.below(4) == 0 { own } else { known.saturating_sub(1) });
    let generation_id = if random.below(6) == 0 { random.below(4) as i32 - 1 } else { generation };
    let group_instance_id = (random.below(8) == 0).then(|| Str::from("instance"));
    let group_id = group.clone();
    let newer = random.below(3) as i16;
    match random.below(18) {
        0..=5 => {
            let spoken: &[&str] =
                [&["range"][..], &["range", "sticky"], &["other"]][random.below(3)];
            let protocols = spoken.iter().map(|name| JoinGroupRequestProtocol {
                name: (*name).into(),
                metadata: Bytes::from_static(SUBSCRIPTION),
                ..Default::default()
            });
            let request = JoinGroupRequest {
                group_id,
                member_id,
                group_instance_id,
                session_timeout_ms: if random.below(12) == 0 { 5 } else { 1_500_000 },
                rebalance_timeout_ms: 1_500_000,
                protocol_type: "consumer".into(),
                protocols: protocols.collect(),
                ..Default::default()
            };
            (7 + newer, Api::JoinGroup(request))
        }
        6..=9 => {
            let assignments =
                ids.0.iter().enumerate().map(|(place, id)| SyncGroupRequestAssignment {
                    member_id: id.clone(),
                    assignment: vec![place as u8].into(),
                    ..Default::default()
                });
            let request = SyncGroupRequest {
                group_id,
                member_id,
                group_instance_id,
                generation_id,
                protocol_type: (newer == 2).then(|| "consumer".into()),
                protocol_name: (newer == 2).then(|| "range".into()),
                assignments: assignments.collect(),
                ..Default::default()
            };
            (3 + newer, Api::SyncGroup(request))
        }
        10 | 11 => {
            let request = HeartbeatRequest {
                group_id,
                member_id,
                group_instance_id,
                generation_id,
                ..Default::default()
            };
            (4, Api::Heartbeat(request))
        }
        12 => {
            let members =
                vec![MemberIdentity { member_id, group_instance_id, ..Default::default() }];
            (
                3 + newer,
                Api::LeaveGroup(LeaveGroupRequest { group_id, members, ..Default::default() }),
            )
        }
        13 => {
            let partition = OffsetCommitRequestPartition {
                committed_offset: random.below(100) as i64,
                committed_metadata: Some("said".into()),
                ..Default::default()
            };
            let topic = OffsetCommitRequestTopic {
                name: "orders".into(),
                partitions: vec![partition],
                ..Default::default()
            };
            let request = OffsetCommitRequest {
                group_id,
                member_id,
                group_instance_id,
                generation_id_or_member_epoch: generation_id,
                topics: vec![topic],
                ..Default::default()
            };
            (7 + newer, Api::OffsetCommit(request))
        }
        14 => {
            let groups =
                vec![OffsetFetchRequestGroup { group_id, topics: None, ..Default::default() }];
            // Set `require_stable`, because otherwise the fetch may miss an offset that was just committed.
            let request = OffsetFetchRequest { groups, require_stable: true, ..Default::default() };
            (8 + newer.min(1), Api::OffsetFetch(request))
        }
        15 => {
            let topic = OffsetDeleteRequestTopic {
                name: "orders".into(),
                partitions: vec![OffsetDeleteRequestPartition { partition_index: 0 }],
            };
            (0, Api::OffsetDelete(OffsetDeleteRequest { group_id, topics: vec![topic] }))
        }
        16 => {
            let request = DescribeGroupsRequest { groups: vec![group_id], ..Default::default() };
            (4 + newer, Api::DescribeGroups(request))
        }
        _ => {
            let request =
                DeleteGroupsRequest { groups_names: vec![group_id], ..Default::default() };
            (2, Api::DeleteGroups(request))
        }
    }
}

/// A client's connection and its request in flight. A connection carries one request at a time.
struct Client {
    stream: TcpStream,
    asked: Option<(Ticket, Api, i16)>,
}

/// Sends one random sequence of requests to both Kafka and our coordinator. Returns how many responses matched.
fn play(oracle: &str, group: &Str, seed: u64) -> usize {
    let mut random = Random(SplitMix64::new(seed));
    let mut cluster = Cluster::with(&[("orders", 3)]);
    cluster.settings.group_initial_rebalance_delay_ms = 0;
    let mut coordinator = Coordinator::new(cluster);
    coordinator.commits_at_once = true;
    let connect = |_| Client { stream: TcpStream::connect(oracle).expect("a broker"), asked: None };
    let mut clients: Vec<Client> = (0..2).map(connect).collect();
    let (mut ours, mut theirs) = (Ids::default(), Ids::default());
    let (mut generation, mut alike) = (0, 0);
    for _ in 0..80 {
        let free = clients.iter().position(|client| client.asked.is_none());
        let Some(speaker) = free else { return alike };
        let same = Random(random.0.clone());
        let (version, for_kafka) = request(&mut random, group, &theirs, generation);
        let (_, for_us) = request(&mut { same }, group, &ours, generation);
        ask(&mut clients[speaker].stream, &for_kafka, version);
        let ticket = coordinator.send_at(version, for_us);
        coordinator.advance_time(0);
        clients[speaker].asked = Some((ticket, for_kafka, version));

        for (number, client) in clients.iter_mut().enumerate() {
            let Some((ticket, api, version)) = client.asked.take() else { continue };
            let our = coordinator.take_response(ticket);
            let patience = match &our {
                Some(_) => PATIENCE,
                None if number == speaker => PAUSE,
                None => Duration::from_millis(1),
            };
            let frame = read(&mut client.stream, patience);
            let their = frame.map(|frame| answer(frame, &api, version));
            let (Some(our), Some(their)) = (&our, &their) else {
                // Kafka may stay silent where we respond: it never answers a waiting request that was superseded, or
                // whose member was removed. The reverse is a failure.
                assert!(their.is_none(), "seed {seed}: {api:?}\nKafka: {their:?}");
                if our.is_some() {
                    return alike;
                }
                client.asked = Some((ticket, api, version));
                continue;
            };
            if let Response::JoinGroup(it) = their {
                // Stop comparing here. Kafka returns UNKNOWN_SERVER_ERROR for a join that combines an instance id with
                // a pending member id.
                if it.error_code == ErrorCode::UnknownServerError.code() {
                    return alike;
                }
                generation = generation.max(it.generation_id);
            }
            let (our, their) = (ours.normalize(our, version), theirs.normalize(their, version));
            assert_eq!(our, their, "seed {seed}, here and from Kafka: {api:?}");
            alike += 1;
        }
    }
    alike
}

#[test]
#[ignore = "needs an Apache Kafka, named by HEADWATER_ORACLE"]
fn responses_match_apache_kafka() {
    let oracle = std::env::var("HEADWATER_ORACLE").expect("HEADWATER_ORACLE=host:port");
    let begun = SystemTime::UNIX_EPOCH.elapsed().expect("a clock").as_secs();
    let alike: usize =
        (0..40).map(|seed| play(&oracle, &format!("oracle-{begun}-{seed}").into(), seed)).sum();
    assert!(alike > 1_000, "only {alike} answers were compared");
}
