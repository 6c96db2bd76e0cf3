//! Sends each API of the broker, with each of its lists empty or null in turn, because that often means "all".

use super::{ADMIN, Site, Texts, User};
use crate::tenant::Shape;
use crate::tenant::any_api::{self, Filling};
use crate::tenant::client::{Client, check, when_ready};
use headwater_client::protocol::extension::balancer::BalancerState;
use headwater_client::protocol::extension::hidden;
use headwater_client::protocol::extension::memory::NodeMemory;
use headwater_client::protocol::messages::add_partitions_to_txn::{
    AddPartitionsToTxnRequest, AddPartitionsToTxnTopic,
};
use headwater_client::protocol::messages::consumer_protocol::{
    AssignedTopicPartition, ConsumerProtocolAssignment, ConsumerProtocolSubscription,
};
use headwater_client::protocol::messages::describe_groups::DescribeGroupsRequest;
use headwater_client::protocol::messages::describe_log_dirs::DescribeLogDirsRequest;
use headwater_client::protocol::messages::join_group::{
    JoinGroupRequest, JoinGroupRequestProtocol,
};
use headwater_client::protocol::messages::metadata::MetadataRequest;
use headwater_client::protocol::messages::mirror::MirrorRequest;
use headwater_client::protocol::messages::sync_group::{
    SyncGroupRequest, SyncGroupRequestAssignment,
};
use headwater_client::protocol::messages::tier::TierRequest;
use headwater_client::protocol::wire::Writer;
use headwater_client::protocol::{Message, extension};
use headwater_client::{Request, Str};
use std::collections::BTreeSet;
use std::fmt::Debug;

const TOPICS: [&str; 2] = ["team", "hr.vault"];
const LIVE_GROUP: &str = "team-live";
const LONG_MS: i32 = 900_000;

/// The raw client's password is its name.
fn connect(site: &Site, user: User) -> Client {
    Client::log_in(site.variable("BROKER"), if user == ADMIN { "root" } else { user.0 })
}

/// Gives a classic group a member, and opens a transaction. Both use a visible and a hidden topic.
pub fn prepare(site: &Site) {
    let mut client = connect(site, ADMIN);
    client.find_coordinators();
    let (topics, user_data) = (TOPICS.map(Str::from), Some(TOPICS.concat().into()));
    let subscription =
        ConsumerProtocolSubscription { topics: topics.to_vec(), user_data, ..Default::default() };
    let metadata = versioned(&subscription).into();
    let join = JoinGroupRequest {
        group_id: LIVE_GROUP.into(),
        session_timeout_ms: LONG_MS,
        protocol_type: "consumer".into(),
        protocols: vec![JoinGroupRequestProtocol {
            name: "range".into(),
            metadata,
            ..Default::default()
        }],
        ..Default::default()
    };
    let joined =
        when_ready(|| client.call(2, &join).and_then(|it| check(it.error_code).map(|()| it)))
            .unwrap();
    let assigned =
        topics.clone().map(|topic| AssignedTopicPartition { topic, partitions: vec![0] });
    let assignment =
        ConsumerProtocolAssignment { assigned_partitions: assigned.into(), user_data: None };
    let (member_id, assignment) = (joined.member_id, versioned(&assignment).into());
    let sync = SyncGroupRequest {
        group_id: LIVE_GROUP.into(),
        generation_id: joined.generation_id,
        member_id: member_id.clone(),
        assignments: vec![SyncGroupRequestAssignment {
            member_id,
            assignment,
            ..Default::default()
        }],
        ..Default::default()
    };
    check(client.call(2, &sync).unwrap().error_code).unwrap();

    let producer_id = when_ready(|| client.init_producer(Some("team-payer".into()))).unwrap();
    let topics = topics.map(|name| AddPartitionsToTxnTopic {
        name,
        partitions: vec![0],
        ..Default::default()
    });
    let add = AddPartitionsToTxnRequest {
        v3_and_below_transactional_id: "team-payer".into(),
        v3_and_below_producer_id: producer_id,
        v3_and_below_topics: topics.into(),
        ..Default::default()
    };
    let added = client.call(3, &add).unwrap().results_by_topic_v3_and_below;
    check(added[0].results_by_partition[0].partition_error_code).unwrap();
}

fn versioned(message: &impl Message) -> Vec<u8> {
    let mut writer = Writer::new();
    writer.i16(0);
    message.encode(&mut writer, 0).unwrap();
    writer.into_bytes().unwrap().into()
}

pub fn ask_all(site: &Site, user: User) -> Texts {
    let (mut texts, mut client) = (Texts::default(), connect(site, user));
    ask_extensions(&mut client, &mut texts);
    let all = MetadataRequest { topics: None, ..Default::default() };
    let topics = connect(site, ADMIN).call(12, &all).unwrap().topics;
    let hidden_id =
        topics.iter().find(|it| it.name.as_deref() == Some(TOPICS[1])).unwrap().topic_id;
    for api in client.served(any_api::all()) {
        for version in [*api.versions.start(), *api.versions.end()] {
            // The last number is that of no list.
            for long_array in 0..=api.array_count(version) {
                let shape = Shape { name_bytes: 12, count: 0, frame_bytes: 1 << 10 };
                // A second member of a group would wait for the first.
                let (is_known, serial) = (api.name != "JoinGroup", texts.0.len());
                let filling = Filling { version, long_array, is_known, shape };
                let frames =
                    [false, true].map(|it| api.frame_with_null(filling, hidden_id, serial, it));
                for frame in BTreeSet::from(frames) {
                    let response = client.again().exchange(&frame).unwrap_or_default();
                    let origin = format!("{}: {} v{version}, list {long_array}", user.0, api.name);
                    texts.add(origin, String::from_utf8_lossy(&response));
                }
            }
        }
    }
    texts
}

/// The requests that need a tagged field, an action or a name.
fn ask_extensions(client: &mut Client, texts: &mut Texts) {
    let mut dirs = DescribeLogDirsRequest { topics: None, ..Default::default() };
    BalancerState::request(&mut dirs.unknown_tagged_fields);
    NodeMemory::request(&mut dirs.unknown_tagged_fields);
    ask(client, texts, 4, &dirs);
    let mut metadata = MetadataRequest { topics: None, ..Default::default() };
    hidden::request(&mut metadata.unknown_tagged_fields);
    ask(client, texts, 12, &metadata);
    ask(
        client,
        texts,
        5,
        &DescribeGroupsRequest { groups: vec![LIVE_GROUP.into()], ..Default::default() },
    );
    use extension::mirror::action::{
        DELETE, DESCRIBE, DESCRIBE_CUTS, DESCRIBE_TOPICS, PLAN_RECOVERY,
    };
    for action in [DESCRIBE, DESCRIBE_TOPICS, DELETE, PLAN_RECOVERY, DESCRIBE_CUTS] {
        ask(client, texts, 0, &MirrorRequest { action, name: "old".into(), ..Default::default() });
    }
    use extension::tier::action::{DESCRIBE_OWNER, LIST, LIST_BACKUPS, READ_BACKUP, STATUS};
    for action in [STATUS, LIST, LIST_BACKUPS, READ_BACKUP, DESCRIBE_OWNER] {
        ask(client, texts, 0, &TierRequest { action, ..Default::default() });
    }
}

fn ask<R: Request<Response: Debug>>(
    client: &mut Client,
    texts: &mut Texts,
    version: i16,
    request: &R,
) {
    texts.add(format!("{:?}", R::KEY), format!("{:?}", client.call(version, request).unwrap()));
}
