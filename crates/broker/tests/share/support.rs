//! A test fixture: a cluster with the single-partition topic `jobs` and the share group `workers`.

use crate::share::member::Member;
use bytes::Bytes;
use headwater_broker::testing::TestCluster;
use headwater_client::internal::http::Call;
use headwater_client::{Connection, ConnectionConfig, TcpTransport, parse_bootstrap};
use headwater_harness::wait::until_value;
use headwater_protocol::Request;
use headwater_protocol::extension::share::ShareProgress;
use headwater_protocol::header::encode_response;
use headwater_protocol::messages::*;
use headwater_protocol::records::{
    BatchBuilder, BatchLimits, BatchOptions, NewRecord, ReceivedBatches, Record,
};
use headwater_protocol::wire::{Records, Writer};
use headwater_types::{ErrorCode, TopicId};
use std::fmt::Debug;
use std::net::SocketAddr;
use std::ops::Range;
use std::time::Duration;

pub const GROUP: &str = "workers";
pub const TOPIC: &str = "jobs";
pub const OFFSETS_TOPIC: &str = "__consumer_offsets";
pub const STATE_TOPIC: &str = "__share_group_state";

/// The timeout for waits. It is generous, so that only a failing test reaches it.
pub const WAIT_MAX: Duration = Duration::from_secs(120);
pub const TIMEOUT_MS: i32 = 120_000;
/// The broker settings. Record acquisition locks last an hour, so they expire only when a test advances the clock.
const SETTINGS: [(&str, &str); 11] = [
    ("auto.create.topics.enable", "false"),
    ("broker.heartbeat.interval.ms", "250"),
    ("broker.session.timeout.ms", "6000"),
    ("group.share.assignment.interval.ms", "0"),
    ("group.share.max.record.lock.duration.ms", "3600000"),
    ("group.share.record.lock.duration.ms", "3600000"),
    ("metrics.listener", "127.0.0.1:0"),
    ("offsets.topic.num.partitions", "1"),
    ("share.coordinator.state.topic.num.partitions", "1"),
    ("share.coordinator.write.timeout.ms", "60000"),
    ("transaction.state.log.num.partitions", "1"),
];

/// The transient errors that occur until a leader or coordinator is ready.
const PASSING: [ErrorCode; 6] = [
    ErrorCode::CoordinatorLoadInProgress,
    ErrorCode::CoordinatorNotAvailable,
    ErrorCode::LeaderNotAvailable,
    ErrorCode::NotCoordinator,
    ErrorCode::NotEnoughReplicas,
    ErrorCode::NotLeaderOrFollower,
];

pub type Settings<'a> = &'a [(&'a str, &'a str)];

/// The first error in a response.
pub fn error_in<R: Request>(response: &R::Response, version: i16) -> ErrorCode {
    let mut writer = Writer::new();
    encode_response::<R>(&mut writer, response, version, 0).unwrap();
    let code = writer.error_codes().map(|(code, _)| code).find(|code| *code != 0);
    ErrorCode::from_code(code.unwrap_or(0)).unwrap()
}

/// Decodes the records of all batches, skipping control batches.
pub fn records_in(records: Records) -> Vec<Record> {
    let bytes: Bytes = records.into_memory().unwrap_or_default();
    let mut all = Vec::new();
    if bytes.is_empty() {
        return all;
    }
    for batch in ReceivedBatches::parse(bytes, BatchLimits::NONE).unwrap() {
        let batch = batch.validate().unwrap();
        if !batch.header().attributes.is_control() {
            all.extend(batch.records(1 << 20).unwrap().into_iter().map(Result::unwrap));
        }
    }
    all
}

pub struct Fixture {
    pub cluster: TestCluster,
    pub topic_id: TopicId,
    addresses: Vec<String>,
}

impl Fixture {
    /// Starts the cluster. With three brokers, broker 1 leads the topic, broker 2 is the share coordinator and broker 3
    /// is the group coordinator.
    pub async fn start(brokers: usize) -> Self {
        let mut cluster = TestCluster::start_with(brokers, SETTINGS);
        let addresses = (1..=brokers).map(|id| cluster.broker(id).bootstrap().to_owned()).collect();
        let mut fixture = Self { cluster, topic_id: TopicId::ZERO, addresses };
        fixture.topic_id = fixture.create(TOPIC, 1, &[]).await;
        fixture.create(OFFSETS_TOPIC, 3, &[]).await;
        if brokers > 1 {
            fixture.create(STATE_TOPIC, 2, &[]).await;
        }
        fixture.configure_group(&[("share.auto.offset.reset", "earliest")]).await;
        fixture
    }

    pub async fn connect(&self, broker: usize) -> Connection {
        let address = parse_bootstrap(&self.addresses[broker - 1]).unwrap().remove(0);
        let config = ConnectionConfig::default();
        Connection::open(&TcpTransport, &address, None, config, WAIT_MAX).await.unwrap()
    }

    async fn connect_to_leader(&self, topic: &str) -> Connection {
        let leader = until_value(async || self.cluster.leader(topic, 0), Option::is_some).await;
        self.connect(leader.unwrap()).await
    }

    /// Sends a request to a topic's leader, and retries until the leader is ready.
    pub async fn send<R: Request<Response: Debug>>(
        &self,
        topic: &str,
        version: i16,
        request: &R,
    ) -> R::Response {
        let call = async || {
            self.connect_to_leader(topic).await.call(request, version, WAIT_MAX).await.unwrap()
        };
        until_value(call, |response| !PASSING.contains(&error_in::<R>(response, version))).await
    }

    /// Like `send`, for a request that must succeed.
    pub async fn send_ok<R: Request<Response: Debug>>(
        &self,
        topic: &str,
        version: i16,
        request: &R,
    ) -> R::Response {
        let response = self.send(topic, version, request).await;
        assert_eq!(error_in::<R>(&response, version), ErrorCode::None, "{response:?}");
        response
    }

    /// Changes the metadata, and waits until all brokers have applied the change.
    pub async fn change<R: Request<Response: Debug>>(
        &self,
        version: i16,
        request: &R,
    ) -> R::Response {
        let response = self.connect(1).await.call(request, version, WAIT_MAX).await.unwrap();
        assert_eq!(error_in::<R>(&response, version), ErrorCode::None, "{response:?}");
        self.cluster.wait_until_active();
        response
    }

    /// Creates a topic with a replica on each broker.
    pub async fn create(&self, name: &str, leader: usize, configs: Settings<'_>) -> TopicId {
        let brokers = self.addresses.len();
        let ids =
            (0..brokers).map(|step| i32::try_from((leader - 1 + step) % brokers + 1).unwrap());
        let broker_ids = ids.collect();
        let configs = configs.iter().map(|&(name, value)| create_topics::CreatableTopicConfig {
            name: name.into(),
            value: Some(value.into()),
            ..Default::default()
        });
        let topics = vec![create_topics::CreatableTopic {
            name: name.into(),
            num_partitions: -1,
            replication_factor: -1,
            assignments: vec![create_topics::CreatableReplicaAssignment {
                broker_ids,
                ..Default::default()
            }],
            configs: configs.collect(),
            ..Default::default()
        }];
        let request = create_topics::CreateTopicsRequest {
            topics,
            timeout_ms: TIMEOUT_MS,
            ..Default::default()
        };
        self.change(7, &request).await.topics[0].topic_id
    }

    pub async fn configure_group(&self, settings: Settings<'_>) {
        self.configure(32, GROUP, settings).await;
    }

    pub async fn configure_topic(&self, settings: Settings<'_>) {
        self.configure(2, TOPIC, settings).await;
    }

    async fn configure(&self, resource_type: i8, name: &str, settings: Settings<'_>) {
        use incremental_alter_configs::*;
        let configs = settings.iter().map(|&(name, value)| AlterableConfig {
            name: name.into(),
            value: Some(value.into()),
            ..Default::default()
        });
        let resources = vec![AlterConfigsResource {
            resource_type,
            resource_name: name.into(),
            configs: configs.collect(),
            ..Default::default()
        }];
        self.change(1, &IncrementalAlterConfigsRequest { resources, ..Default::default() }).await;
    }

    /// Writes one batch. Each record's value is its offset, and its key is that modulo 3.
    pub async fn produce(&self, offsets: Range<i64>) {
        let mut batch = BatchBuilder::new(BatchOptions::default());
        let timestamp = std::time::UNIX_EPOCH.elapsed().unwrap().as_millis().try_into().unwrap();
        for offset in offsets.clone() {
            let (key, value) = ((offset % 3).to_string(), offset.to_string());
            let (key, value) = (Some(key.as_bytes()), Some(value.as_bytes()));
            batch.push(NewRecord { timestamp, key, value, ..NewRecord::default() }).unwrap();
        }
        let records = Some(Records::in_memory(batch.finish().unwrap().into_bytes()));
        let topic_data = vec![produce::TopicProduceData {
            name: TOPIC.into(),
            partition_data: vec![produce::PartitionProduceData { records, ..Default::default() }],
            ..Default::default()
        }];
        let request = produce::ProduceRequest {
            acks: -1,
            timeout_ms: TIMEOUT_MS,
            topic_data,
            ..Default::default()
        };
        let response = self.send_ok(TOPIC, 12, &request).await;
        assert_eq!(response.responses[0].partition_responses[0].base_offset, offsets.start);
    }

    /// Reads partition 0 of a topic from offset 0 with a single regular Fetch request, bypassing the share group.
    pub async fn read(&self, topic: &str) -> Vec<Record> {
        let partitions =
            vec![fetch::FetchPartition { partition_max_bytes: 1 << 20, ..Default::default() }];
        let topics =
            vec![fetch::FetchTopic { topic: topic.into(), partitions, ..Default::default() }];
        let request = fetch::FetchRequest { max_bytes: 1 << 20, topics, ..Default::default() };
        let mut response = self.send_ok(topic, 12, &request).await;
        records_in(response.responses.remove(0).partitions.remove(0).records.unwrap_or_default())
    }

    /// Sends ListOffsets. Returns the earliest offset for timestamp -2, and the latest offset for -1.
    pub async fn list_offset(&self, topic: &str, timestamp: i64) -> i64 {
        use list_offsets::*;
        let partitions = vec![ListOffsetsPartition { timestamp, ..Default::default() }];
        let topics =
            vec![ListOffsetsTopic { name: topic.into(), partitions, ..Default::default() }];
        let request = ListOffsetsRequest { replica_id: -1, topics, ..Default::default() };
        self.send_ok(topic, 4, &request).await.topics[0].partitions[0].offset
    }

    pub async fn heartbeat(
        &self,
        member: &str,
        member_epoch: i32,
    ) -> share_group_heartbeat::ShareGroupHeartbeatResponse {
        let request = share_group_heartbeat::ShareGroupHeartbeatRequest {
            group_id: GROUP.into(),
            member_id: member.into(),
            member_epoch,
            subscribed_topic_names: (member_epoch == 0).then(|| vec![TOPIC.into()]),
            ..Default::default()
        };
        self.send(OFFSETS_TOPIC, 1, &request).await
    }

    /// Joins the share group, waits until partition 0 is assigned, and connects to that partition's leader.
    pub async fn join(&self, id: &'static str) -> Member {
        let assigned = async || {
            let response = self.heartbeat(id, 0).await;
            assert_eq!(response.error_code, 0, "{response:?}");
            let topics = response.assignment.unwrap_or_default().topic_partitions;
            topics.into_iter().map(|one| (one.topic_id, one.partitions)).collect::<Vec<_>>()
        };
        until_value(assigned, |topics| *topics == [(self.topic_id, vec![0])]).await;
        Member::new(self.connect_to_leader(TOPIC).await, id, self.topic_id)
    }

    pub async fn leave(&self, member: &Member) {
        assert_eq!(self.heartbeat(member.id, -1).await.error_code, 0);
    }

    pub async fn reset(&self, start_offset: i64) -> ErrorCode {
        use alter_share_group_offsets::*;
        let partitions =
            vec![AlterShareGroupOffsetsRequestPartition { start_offset, ..Default::default() }];
        let topics = vec![AlterShareGroupOffsetsRequestTopic {
            topic_name: TOPIC.into(),
            partitions,
            ..Default::default()
        }];
        let request =
            AlterShareGroupOffsetsRequest { group_id: GROUP.into(), topics, ..Default::default() };
        error_in::<AlterShareGroupOffsetsRequest>(&self.send(OFFSETS_TOPIC, 0, &request).await, 0)
    }

    /// Waits until the group has this start offset and lag. Returns the progress that the partition's leader reports,
    /// if any.
    pub async fn until_at(&self, start: i64, lag: i64) -> ShareProgress {
        use describe_share_group_offsets::*;
        let topic = DescribeShareGroupOffsetsRequestTopic {
            topic_name: TOPIC.into(),
            partitions: vec![0],
            ..Default::default()
        };
        let groups = vec![DescribeShareGroupOffsetsRequestGroup {
            group_id: GROUP.into(),
            topics: Some(vec![topic]),
            ..Default::default()
        }];
        let request = DescribeShareGroupOffsetsRequest { groups, ..Default::default() };
        let describe = async || {
            let mut response = self.send_ok(OFFSETS_TOPIC, 1, &request).await;
            response.groups.remove(0).topics.remove(0).partitions.remove(0)
        };
        let found = until_value(describe, |it: &DescribeShareGroupOffsetsResponsePartition| {
            (it.start_offset, it.lag) == (start, lag)
        })
        .await;
        ShareProgress::find_in(&found.unknown_tagged_fields).unwrap_or_default()
    }

    pub fn admin_port(&mut self, broker: usize) -> SocketAddr {
        self.cluster.broker(broker).metrics_address().unwrap()
    }
}

/// Fetches a metric's value from `/metrics`. `sample` is the metric's name and labels, exactly as they appear there.
pub async fn metric(port: SocketAddr, sample: &str) -> Option<i64> {
    let page = Call::get(&format!("http://{port}/metrics")).send().await.unwrap().body;
    let page = String::from_utf8_lossy(&page);
    page.lines().find_map(|line| line.strip_prefix(sample)?.strip_prefix(' ')?.parse().ok())
}
