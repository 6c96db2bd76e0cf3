//! The requests of the careless tenant. Each makes the node keep something under a new name.

use super::any_api::{Api, Filling};
use super::client::{Client, Outcome, check, unless_short, when_ready};
use super::{ASKED_BYTES_MAX, Shape};
use headwater_client::Str;
use headwater_client::protocol::messages::consumer_group_heartbeat::ConsumerGroupHeartbeatRequest;
use headwater_client::protocol::messages::delete_groups::DeleteGroupsRequest;
use headwater_client::protocol::messages::delete_topics::DeleteTopicsRequest;
use headwater_client::protocol::messages::fetch::{FetchPartition, FetchRequest, FetchTopic};
use headwater_client::protocol::messages::incremental_alter_configs::{
    AlterConfigsResource, AlterableConfig, IncrementalAlterConfigsRequest,
};
use headwater_client::protocol::messages::join_group::{
    JoinGroupRequest, JoinGroupRequestProtocol,
};
use headwater_client::protocol::messages::leave_group::LeaveGroupRequest;
use headwater_client::protocol::messages::metadata::{MetadataRequest, MetadataRequestTopic};
use headwater_client::protocol::messages::share_fetch::{self, ShareFetchRequest};
use headwater_client::protocol::messages::share_group_heartbeat::ShareGroupHeartbeatRequest;
use headwater_client::protocol::messages::streams_group_heartbeat::{
    KeyValue, StreamsGroupHeartbeatRequest, Subtopology, Topology,
};
use headwater_client::protocol::types::{ErrorCode, TopicId};

/// The topic that the tenant uses, and its partitions.
pub const TOPIC: &str = "team";
const PARTITIONS: usize = 200;
/// The group that has offsets for them.
pub const GROUP: &str = "team";
/// The topic of share groups with long ids. An unoptimised broker needs 2 ms to hash such an id for each partition.
const NARROW_TOPIC: &str = "team.narrow";
/// A coordinator writes the records of one request as one batch, which has at most 1 MiB.
const BATCH_BYTES: usize = 700 << 10;
/// The memory that the test assumes for an item without its name, and for a replica.
const ITEM_BYTES: usize = 400;
const REPLICA_BYTES: usize = 2_000;
/// A broker without a memory limit accepts a batch that decompresses to this size.
const DECOMPRESSED_BYTES_MAX: usize = 250 << 20;
const GROUP_RESOURCE: i8 = 32;
/// The tenant keeps this many connections open.
const ABANDONED_MAX: usize = 2_000;
/// It sends a request at most this often without reading the response.
const UNREAD_MAX: usize = 40;

/// The tenant reads the response, leaves it unread, or disconnects.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Delivery {
    Read,
    Unread,
    Disconnected,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    Topics,
    GroupConfigs,
    Metadata,
    FetchSessions,
    ShareSessions,
    ProducerIds,
    TransactionalIds,
    Connections,
    CompressedBatches,
    Offsets,
    ClassicMembers,
    ConsumerMembers,
    ShareMembers,
    StreamsMembers,
}

pub const KINDS: [Kind; 14] = [
    Kind::Topics,
    Kind::GroupConfigs,
    Kind::Metadata,
    Kind::FetchSessions,
    Kind::ShareSessions,
    Kind::ProducerIds,
    Kind::TransactionalIds,
    Kind::Connections,
    Kind::CompressedBatches,
    Kind::Offsets,
    Kind::ClassicMembers,
    Kind::ConsumerMembers,
    Kind::ShareMembers,
    Kind::StreamsMembers,
];

pub struct Tenant {
    client: Client,
    abandoned: Vec<Client>,
    topic_id: TopicId,
    names_count: usize,
    requests_count: usize,
    /// Each group with its kind and its member.
    groups: Vec<(Kind, Str, Str)>,
}

impl Tenant {
    pub fn new(broker: &str) -> Tenant {
        super::allow_all_files();
        let mut client = Client::log_in(broker, "team");
        client.find_coordinators();
        let topic_id = client.create_topic_with_id(TOPIC, PARTITIONS).unwrap();
        client.create_topic(NARROW_TOPIC, 2).unwrap();
        when_ready(|| client.commit(GROUP.into(), TOPIC, PARTITIONS, &Str::new())).unwrap();
        let (abandoned, groups) = Default::default();
        Tenant { client, abandoned, topic_id, names_count: 0, requests_count: 0, groups }
    }

    /// Shows that the broker can decode what `any_api` builds.
    pub fn check_small_request(&mut self, api: &Api) {
        let shape = Shape { name_bytes: 12, count: 2, frame_bytes: 1 << 10 };
        for version in [*api.versions.start(), *api.versions.end()] {
            let filling = Filling { version, long_array: 0, is_known: false, shape };
            let frame = self.frame(api, filling);
            assert!(self.client.again().exchange(&frame).is_some(), "{} v{version}", api.name);
        }
    }

    /// Sends a request on a new connection. Returns the memory that it asks for.
    pub fn send_any(&mut self, api: &Api, filling: Filling, delivery: Delivery) -> usize {
        let (frame, mut client) = (self.frame(api, filling), self.client.again());
        if delivery == Delivery::Read {
            client.exchange(&frame);
            return ASKED_BYTES_MAX;
        }
        // The broker may close the connection at any time.
        let _ = client.write(&frame);
        self.abandoned.extend((delivery == Delivery::Unread).then_some(client));
        frame.len().max(ASKED_BYTES_MAX / UNREAD_MAX)
    }

    fn frame(&mut self, api: &Api, filling: Filling) -> Vec<u8> {
        self.requests_count += 1;
        api.frame(filling, self.topic_id, self.requests_count % 10_000)
    }

    /// Makes room for another kind of group, which a full budget would refuse at once.
    pub fn prepare(&mut self, kind: Kind) {
        // The broker may have closed the connection for its memory.
        self.client = self.client.again();
        if !KINDS.iter().take_while(|one| **one != Kind::Offsets).any(|one| *one == kind) {
            self.delete_groups();
        }
    }

    /// Sends one request. Returns the memory that it asks for, and its first error.
    pub fn send(&mut self, kind: Kind, shape: Shape) -> (usize, Outcome) {
        let Shape { name_bytes, count, frame_bytes } = shape;
        let fitting =
            |item_bytes: usize, all_bytes: usize| count.min(all_bytes / item_bytes).max(1);
        let (in_frame, in_batch) =
            (fitting(name_bytes, frame_bytes), fitting(name_bytes, BATCH_BYTES));
        let named = |items: usize| items * (ITEM_BYTES + name_bytes);
        let name = self.name(name_bytes);
        match kind {
            Kind::Topics => {
                let name = self.name(name_bytes.min(249));
                (count * REPLICA_BYTES, self.client.create_topic(&name, count))
            }
            Kind::GroupConfigs => (named(in_frame), self.configure_groups(in_frame, name_bytes)),
            Kind::Metadata => {
                let topic = |name| MetadataRequestTopic { name: Some(name), ..Default::default() };
                let topics = Some(self.names(in_frame, name_bytes).map(topic).collect());
                let request = MetadataRequest { topics, ..Default::default() };
                let response = self.client.call(9, &request);
                // The broker creates the topics, so the tenant learns of no error.
                (named(in_frame) + count * REPLICA_BYTES, response.map(drop))
            }
            Kind::FetchSessions => {
                (named(in_frame), self.abandon_fetch_session(in_frame, name_bytes))
            }
            Kind::ShareSessions => (count * ITEM_BYTES, self.open_share_session(name, count)),
            Kind::ProducerIds => {
                let (client, partitions) = (&mut self.client, count.min(PARTITIONS));
                let outcome = unless_short(|| {
                    let id = client.init_producer(None)?;
                    client.produce(TOPIC, partitions, Some(id), b"v")
                });
                (partitions * ITEM_BYTES, outcome)
            }
            Kind::TransactionalIds => {
                (named(1), unless_short(|| self.client.init_producer(Some(name.clone()))).map(drop))
            }
            Kind::Connections => {
                let count = count.min(ABANDONED_MAX.saturating_sub(self.abandoned.len()));
                self.abandoned.extend((0..count).map(|_| self.client.again()));
                (ASKED_BYTES_MAX, Ok(()))
            }
            Kind::CompressedBatches => {
                let bytes = (count * name_bytes).min(DECOMPRESSED_BYTES_MAX);
                let outcome = self.client.produce_and_look_up(NARROW_TOPIC, bytes);
                // The broker keeps nothing of it, so one request is enough.
                (ASKED_BYTES_MAX, outcome)
            }
            Kind::Offsets => {
                let (metadata, group) =
                    (self.name(name_bytes.min(4_096)), self.name(name_bytes.min(249)));
                let partitions = count.min(PARTITIONS);
                self.groups.push((kind, group.clone(), Str::new()));
                let outcome = unless_short(|| {
                    self.client.commit(group.clone(), TOPIC, partitions, &metadata)
                });
                (partitions * (ITEM_BYTES + metadata.len()), outcome)
            }
            Kind::ClassicMembers
            | Kind::ConsumerMembers
            | Kind::ShareMembers
            | Kind::StreamsMembers => {
                // A share group allows a smaller subscription.
                let in_batch =
                    if kind == Kind::ShareMembers { in_batch.div_ceil(2) } else { in_batch };
                let mut texts: Vec<Str> = self.names(in_batch - 1, name_bytes).collect();
                let is_slow = kind == Kind::ShareMembers && name_bytes > 249;
                texts.push(if is_slow { NARROW_TOPIC } else { TOPIC }.into());
                let member = unless_short(|| self.join(kind, name.clone(), texts.clone()));
                self.groups.push((kind, name, member.clone().unwrap_or_default()));
                (named(in_batch), member.map(drop))
            }
        }
    }

    fn name(&mut self, bytes: usize) -> Str {
        self.names_count += 1;
        format!("t{:07}{}", self.names_count, "n".repeat(bytes - 8)).into()
    }

    fn names(&mut self, count: usize, bytes: usize) -> impl Iterator<Item = Str> {
        (0..count).map(move |_| self.name(bytes))
    }

    fn configure_groups(&mut self, count: usize, name_bytes: usize) -> Outcome {
        let config = AlterableConfig {
            name: "consumer.session.timeout.ms".into(),
            value: Some("20000".into()),
            ..Default::default()
        };
        let resource = |resource_name| AlterConfigsResource {
            resource_type: GROUP_RESOURCE,
            resource_name,
            configs: vec![config.clone()],
            ..Default::default()
        };
        let resources = self.names(count, name_bytes).map(resource).collect();
        let request = IncrementalAlterConfigsRequest { resources, ..Default::default() };
        check(self.client.call(1, &request)?.responses[0].error_code)
    }

    fn abandon_fetch_session(&mut self, count: usize, name_bytes: usize) -> Outcome {
        let topic = |topic| FetchTopic {
            topic,
            partitions: vec![FetchPartition::default()],
            ..Default::default()
        };
        let topics = self.names(count, name_bytes).map(topic).collect();
        let request = FetchRequest { session_epoch: 0, topics, ..Default::default() };
        let response = self.client.again().call(12, &request)?;
        // The tenant goes on without a session too, if the cache had room for it.
        let is_full = response.session_id == 0 && name_bytes < 250;
        if is_full { Err(ErrorCode::FetchSessionIdNotFound) } else { check(response.error_code) }
    }

    fn open_share_session(&mut self, group: Str, count: usize) -> Outcome {
        let partition =
            |partition_index| share_fetch::FetchPartition { partition_index, ..Default::default() };
        let partitions = (0..).take(count).map(partition).collect();
        let request = ShareFetchRequest {
            group_id: Some(group),
            member_id: Some(self.name(22)),
            max_records: 1,
            topics: vec![share_fetch::FetchTopic {
                topic_id: self.topic_id,
                partitions,
                ..Default::default()
            }],
            ..Default::default()
        };
        check(self.client.call(1, &request)?.error_code)
    }

    /// Joins a group with these texts as the subscription or the tags, and returns the member id.
    fn join(&mut self, kind: Kind, group_id: Str, texts: Vec<Str>) -> Outcome<Str> {
        let member_id = self.name(22);
        if kind != Kind::ClassicMembers {
            return self
                .heartbeat(kind, (group_id, member_id.clone()), 0, Some(texts))
                .map(|()| member_id);
        }
        let metadata = texts.iter().map(|text| &**text).collect::<String>().into();
        let request = JoinGroupRequest {
            group_id,
            session_timeout_ms: 1_800_000,
            rebalance_timeout_ms: 1_800_000,
            protocol_type: "team".into(),
            protocols: vec![JoinGroupRequestProtocol {
                name: "any".into(),
                metadata,
                ..Default::default()
            }],
            ..Default::default()
        };
        let response = self.client.call(3, &request)?;
        check(response.error_code).map(|()| response.member_id)
    }

    fn heartbeat(
        &mut self,
        kind: Kind,
        (group_id, member_id): (Str, Str),
        member_epoch: i32,
        texts: Option<Vec<Str>>,
    ) -> Outcome {
        let joins = member_epoch == 0;
        let rebalance_timeout_ms = if joins { 60_000 } else { -1 };
        check(match kind {
            Kind::ConsumerMembers => {
                let request = ConsumerGroupHeartbeatRequest {
                    group_id,
                    member_id,
                    member_epoch,
                    rebalance_timeout_ms,
                    subscribed_topic_names: texts,
                    topic_partitions: joins.then(Vec::new),
                    ..Default::default()
                };
                self.client.call(1, &request)?.error_code
            }
            Kind::ShareMembers => {
                let request = ShareGroupHeartbeatRequest {
                    group_id,
                    member_id,
                    member_epoch,
                    subscribed_topic_names: texts,
                    ..Default::default()
                };
                self.client.call(1, &request)?.error_code
            }
            _ => {
                let reader = Subtopology {
                    subtopology_id: "0".into(),
                    source_topics: vec![TOPIC.into()],
                    ..Default::default()
                };
                let tag = |key| KeyValue { key, ..Default::default() };
                let request = StreamsGroupHeartbeatRequest {
                    process_id: Some(member_id.clone()),
                    group_id,
                    member_id,
                    member_epoch,
                    rebalance_timeout_ms,
                    topology: joins
                        .then(|| Topology { subtopologies: vec![reader], ..Default::default() }),
                    active_tasks: joins.then(Vec::new),
                    standby_tasks: joins.then(Vec::new),
                    warmup_tasks: joins.then(Vec::new),
                    client_tags: texts.map(|texts| texts.into_iter().map(tag).collect()),
                    ..Default::default()
                };
                self.client.call(0, &request)?.error_code
            }
        })
    }

    /// Closes the tenant's connections, and deletes its groups and topics.
    pub fn clean_up(mut self) {
        self.abandoned.clear();
        self.client = self.client.again();
        self.delete_groups();
        let all = MetadataRequest { topics: None, ..Default::default() };
        loop {
            let topics = self.client.call(9, &all).unwrap().topics.into_iter();
            let topic_names: Vec<_> = topics.filter_map(|topic| topic.name).take(2_000).collect();
            if topic_names.is_empty() {
                return;
            }
            let request =
                DeleteTopicsRequest { topic_names, timeout_ms: 60_000, ..Default::default() };
            self.client.call(5, &request).unwrap();
        }
    }

    fn delete_groups(&mut self) {
        for (kind, group_id, member_id) in std::mem::take(&mut self.groups) {
            if kind == Kind::ClassicMembers {
                let request = LeaveGroupRequest {
                    group_id: group_id.clone(),
                    member_id,
                    ..Default::default()
                };
                self.client.call(2, &request).unwrap();
            } else if !member_id.is_empty() {
                // The member's session may have expired.
                let _ = self.heartbeat(kind, (group_id.clone(), member_id), -1, None);
            }
            let request =
                DeleteGroupsRequest { groups_names: vec![group_id], ..Default::default() };
            let outcome =
                when_ready(|| check(self.client.call(2, &request)?.results[0].error_code));
            assert!(
                matches!(outcome, Ok(()) | Err(ErrorCode::GroupIdNotFound)),
                "{kind:?}: {outcome:?}"
            );
        }
    }
}
