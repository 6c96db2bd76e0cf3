//! A broker, and random changes to it that a consumer may notice. The test plays broker 2.

use crate::data::follower::{LEADER as OTHER, leader_batch, records, requested_partition, respond};
use crate::data::leader::{all, delete_before};
use crate::data::tiering::fake::{self, Fake, Mode, TIERED};
use crate::data::{create, create_on, leader, moves, nearest};
use crate::support::acls::{allowing, naming};
use crate::support::{Broker, ME, Options};
use headwater_metadata::command::Command;
use headwater_metadata::image::PartitionImage;
use headwater_node::authorizer::{self, Authorizer, Verdict};
use headwater_node::{Outbox, Partition, PeerConnection, PeerRequest, RequestContext};
use headwater_protocol::Request;
use headwater_protocol::messages::create_acls::{AclCreation, CreateAclsRequest};
use headwater_protocol::messages::delete_acls::{DeleteAclsFilter, DeleteAclsRequest};
use headwater_protocol::messages::fetch::{FetchPartition, PartitionData};
use headwater_protocol::messages::write_txn_markers::{
    WritableTxnMarker, WritableTxnMarkerTopic, WriteTxnMarkersRequest,
};
use headwater_protocol::records::{BatchBuilder, BatchOptions, NewRecord, ProducerStamp};
use headwater_security::acl::{Operation, Resource, ResourceType};
use headwater_types::{PartitionIndex, ProducerEpoch, ProducerId, SplitMix64, TopicId, Uuid};
use parking_lot::Mutex;
use std::sync::Arc;

pub const ALICE: &str = "User:alice";

/// A topic and a partition index.
pub type Key = (&'static str, i32);

/// `t` is tiered. `led` and `followed` have a replica on broker 2, and their names tell this broker's first role.
pub const PARTITIONS: [Key; 6] =
    [("t", 0), ("plain", 0), ("plain", 1), ("recreated", 0), ("led", 0), ("followed", 0)];

/// The partitions of the topic `idle`, which never changes. They are enough for an implicit session.
pub const IDLE_PARTITIONS: i32 = 16;

#[derive(PartialEq, Eq)]
pub enum Permissions {
    MayHaveGrown,
    NotGrown,
}

/// An embedding program's authorizer, which hides one topic from Alice.
#[derive(Default)]
struct Hiding(Mutex<&'static str>);

impl Authorizer for Hiding {
    fn authorize(
        &self,
        context: &RequestContext,
        _: authorizer::Operation,
        resource: authorizer::Resource<'_>,
    ) -> Verdict {
        let is_hidden = resource == authorizer::Resource::Topic(*self.0.lock());
        if is_hidden && *context.principal == *ALICE { Verdict::Denied } else { Verdict::Allowed }
    }
}

pub struct Cluster {
    pub broker: Broker,
    random: SplitMix64,
    hiding: Arc<Hiding>,
    tier: Arc<Fake>,
    manifest: headwater_tier::Manifest,
    /// The open transactions. Each has its own producer id.
    transactions: Vec<(Key, i64)>,
    next_producer: i64,
}

impl Cluster {
    pub fn new(seed: u64) -> Self {
        let hiding = Arc::new(Hiding::default());
        let mut options = Options { authorizer: hiding.clone(), ..Options::with_acls() };
        options.settings.extend(nearest::BY_RACK);
        let (mut broker, tier) = fake::start_with(options);
        create(&mut broker, "t", 1, &TIERED);
        create(&mut broker, "plain", 2, &[("retention.ms", "1000")]);
        create(&mut broker, "recreated", 1, &[]);
        // The broker removes duplicates from a request that lists more partitions than exist.
        create(&mut broker, "idle", IDLE_PARTITIONS + 3, &[]);
        broker.register(OTHER, vec![Uuid([200; 16])]);
        create_on(&mut broker, "led", &[ME.0, OTHER.0], &[]);
        create_on(&mut broker, "followed", &[OTHER.0, ME.0], &[]);
        for _ in 0..3 {
            crate::support::produce(&mut broker, "t", 0, 1);
        }
        let manifest = fake::upload(&mut broker, &tier, None);
        let (random, transactions) = (SplitMix64::new(seed), Vec::new());
        let mut cluster =
            Self { broker, random, hiding, tier, manifest, transactions, next_producer: 0 };
        cluster.grant_all();
        cluster
    }

    pub fn below(&mut self, limit: usize) -> usize {
        usize::try_from(self.random.draw() % limit as u64).expect("below the limit")
    }

    pub fn pick<T: Copy>(&mut self, choices: &[T]) -> T {
        choices[self.below(choices.len())]
    }

    /// Makes one change. Few change the metadata, because a session then reads all its partitions.
    pub fn change(&mut self) -> Permissions {
        let key = self.pick(&PARTITIONS);
        match self.below(50) {
            0..6 => self.end_transaction(),
            6..11 => self.fetch_as_follower(),
            11..16 => self.respond_as_leader(),
            16..20 => {
                let mut request = delete_before(-1);
                request.topics[0].name = key.0.into();
                request.topics[0].partitions[0].partition_index = key.1;
                self.send(2, &request);
            }
            20..22 => drop(self.broker.apply_retention()),
            22 => self.broker.tick(),
            23..25 => self.step_uploader(),
            25..27 => {
                let mode = self.pick(&[Mode::Ready, Mode::Pending, Mode::Failed]);
                self.tier.set(&mut self.broker, mode);
            }
            27..30 => {
                let topic = self.pick(&["", key.0]);
                *self.hiding.0.lock() = topic;
                return Permissions::MayHaveGrown;
            }
            30..32 => {
                self.grant_all();
                return Permissions::MayHaveGrown;
            }
            32 => {
                let filter =
                    DeleteAclsFilter { resource_name_filter: Some(key.0.into()), ..naming(ALICE) };
                self.send(3, &DeleteAclsRequest { filters: vec![filter], ..Default::default() });
            }
            33..35 => match self.broker.image.topic_id("recreated") {
                Some(_) => self.broker.delete_topic("recreated"),
                None => create_on(&mut self.broker, "recreated", &[ME.0], &[]),
            },
            35 => {
                let id = self.pick(&[ME, OTHER]);
                self.broker
                    .commands_at_once(&[Command::FenceBroker(id), Command::UnfenceBroker(id)]);
            }
            36 => {
                let path = self.pick(&["/logs-0", "/logs-1"]);
                moves::request_move_of(&mut self.broker, path, key.0, key.1);
            }
            37 if self.below(4) == 0 => {
                self.broker.fail_syncs(true);
                self.produce();
                self.broker.fail_syncs(false);
            }
            _ => self.produce(),
        }
        Permissions::NotGrown
    }

    /// After a restart the logs are closed and their data is cold. The broker also has no embedded authorizer.
    pub fn restart(&mut self) {
        // This fails if a log directory is offline.
        let _ = self.broker.node.close();
        self.broker.asks.clear();
        self.broker.kill_and_restart();
        self.broker.node.set_remote_tier(self.tier.clone());
    }

    /// The position of a consumer that begins to read a partition.
    pub fn start_of(&mut self, key: Key) -> (TopicId, FetchPartition) {
        let epoch = self.image(key).map_or(-1, |image| image.leader_epoch.0);
        let ends = self.partition(key).and_then(|one| one.status().ends);
        let fetch = FetchPartition {
            partition: key.1,
            fetch_offset: ends.map_or(0, |ends| ends.log_start.0),
            current_leader_epoch: self.pick(&[-1, epoch]),
            partition_max_bytes: 1 << 20,
            ..Default::default()
        };
        (self.broker.image.topic_id(key.0).unwrap_or(Uuid([250; 16])), fetch)
    }

    pub fn produce(&mut self) {
        let key = self.pick(&PARTITIONS);
        let Some(partition) = self.partition(key) else { return };
        self.next_producer += 1;
        let (id, transactional) = (ProducerId(self.next_producer), self.below(4) == 0);
        let producer = transactional.then_some(ProducerStamp {
            id,
            epoch: ProducerEpoch(0),
            base_sequence: 0,
        });
        let mut batch =
            BatchBuilder::new(BatchOptions { producer, transactional, ..Default::default() });
        let value = vec![b'a'; if self.below(100) == 0 { 200_000 } else { 1 }];
        let (now, mut out) = (self.broker.now, Outbox::new());
        let record =
            NewRecord { timestamp: now.wall_ms, value: Some(&value), ..Default::default() };
        batch.push(record).expect("it fits");
        let appended =
            partition.append(vec![batch.finish().expect("a batch")], None, now, &mut out);
        self.transactions.extend((transactional && appended.is_ok()).then_some((key, id.0)));
        out.deliver(&mut self.broker);
        self.broker.advance_time(0);
    }

    fn end_transaction(&mut self) {
        let Some(((name, index), producer_id)) = self.transactions.pop() else { return };
        let topic = WritableTxnMarkerTopic {
            name: name.into(),
            partition_indexes: vec![index],
            ..Default::default()
        };
        let marker = WritableTxnMarker {
            producer_id,
            transaction_result: self.below(2) == 0,
            topics: vec![topic],
            ..Default::default()
        };
        self.send(1, &WriteTxnMarkersRequest { markers: vec![marker], ..Default::default() });
    }

    fn fetch_as_follower(&mut self) {
        let key = self.pick(&[("led", 0), ("led", 0), ("followed", 0)]);
        let Some(ends) = self.partition(key).and_then(|one| one.status().ends) else { return };
        let mut request = leader::fetch(&self.broker, OTHER.0, all(ends.log_end.0));
        request.topics[0].topic_id = self.broker.image.topic_id(key.0).expect("created");
        let fetch = &mut request.topics[0].partitions[0];
        fetch.current_leader_epoch = self.image(key).expect("created").leader_epoch.0;
        (fetch.last_fetched_epoch, fetch.log_start_offset) =
            (fetch.current_leader_epoch, ends.log_start.0);
        if self.below(4) == 0 {
            headwater_node::replica_fetch::set_damaged(fetch);
        }
        self.send(18, &request);
    }

    fn respond_as_leader(&mut self) {
        let asks = &mut self.broker.asks;
        let Some(index) = asks.iter().rposition(|ask| ask.id.connection == PeerConnection::Records)
        else {
            return;
        };
        let ask = asks.remove(index);
        if !matches!(&ask.body, PeerRequest::Fetch(request) if !request.topics.is_empty()) {
            return self.broker.leader_responds(&ask, Err("disconnected".into()));
        }
        let FetchPartition { fetch_offset: end, current_leader_epoch: epoch, .. } =
            *requested_partition(&ask);
        let data = records(leader_batch(&self.broker, "a", end, epoch), end + self.pick(&[0, 1]));
        let data = PartitionData { log_start_offset: self.pick(&[0, end]), ..data };
        respond(&mut self.broker, &ask, data);
    }

    /// Loads the manifest, and may advance its start as retention does.
    fn step_uploader(&mut self) {
        let (now, end) = (self.broker.now, self.manifest.end().0);
        let partition = self.partition(("t", 0)).filter(|one| one.status().ends.is_some());
        if partition.is_some_and(|one| one.tier_leadership(now, &mut Outbox::new()).is_some()) {
            self.manifest.start.0 = (self.manifest.start.0 + self.pick(&[0, 1])).min(end - 1);
            self.manifest.revision += 1;
            fake::record(&mut self.broker, &self.manifest, end);
        }
    }

    /// Lets Alice read each topic, but `plain` only from one host.
    fn grant_all(&mut self) {
        let creations = PARTITIONS.into_iter().chain([("idle", 0)]).map(|(topic, _)| AclCreation {
            host: if topic == "plain" { "127.0.0.1" } else { "*" }.into(),
            ..allowing(ALICE, Operation::Read, Resource::literal(ResourceType::Topic, topic))
        });
        self.send(3, &CreateAclsRequest { creations: creations.collect(), ..Default::default() });
    }

    /// Sends a request as a super user, and ignores its outcome.
    fn send<R: Request + 'static>(&mut self, version: i16, request: &R) {
        let connection = self.broker.connect();
        self.broker.send_on(connection, version, request);
        self.broker.disconnect(connection);
    }

    pub fn is_closed(&self, key: Key) -> bool {
        self.partition(key).is_some_and(|one| one.needs_opening())
    }

    fn partition(&self, (topic, index): Key) -> Option<Arc<Partition>> {
        self.broker.node.view().partition(self.broker.image.topic_id(topic)?, index).cloned()
    }

    fn image(&self, (topic, index): Key) -> Option<&PartitionImage> {
        self.broker.image.topic_named(topic)?.partition(PartitionIndex(index))
    }
}
