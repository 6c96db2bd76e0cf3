//! Tests clusters whose nodes all run in one process.

#![allow(clippy::unwrap_used, clippy::expect_used, clippy::indexing_slicing, reason = "tests")]

use headwater_broker::testing::{DiskState, TestBroker, TestCluster};
use headwater_broker::{Broker, ServerConfig};
use headwater_client::admin::{
    AddRaftVoter, AlterPartitionReassignments, CreateTopics, DeleteTopics, DescribeCluster,
    NewTopic, PartitionDescription, PartitionKey, QuorumDescription, RemoveRaftVoter, TopicKey,
    UpdateFeatures, UpgradeType,
};
use headwater_client::{AdminClient, Client, ClientConfig, parse_bootstrap};
use headwater_consumer::{Consumer, ConsumerConfig, OffsetReset};
use headwater_harness::wait::wait_for;
use headwater_metadata::version;
use headwater_producer::{Producer, ProducerConfig, Record};
use headwater_types::{BrokerId, ErrorCode};
use socket2::{Domain, Protocol, Socket, Type};
use std::collections::BTreeMap;
use std::io::{Read, Write};
use std::net::{Ipv4Addr, SocketAddr, TcpStream};
use std::time::Duration;
use tempfile::TempDir;

/// A test fails after waiting this long for its cluster.
pub(crate) const WAIT_MAX: Duration = Duration::from_secs(300);

/// Reserves a port for each controller. Each socket is bound with `SO_REUSEADDR` but does not listen, so the OS does
/// not assign its port to anyone else, yet a broker can still listen on it.
pub(crate) struct Ports(pub(crate) BTreeMap<i32, (u16, Socket)>);

impl Ports {
    pub(crate) fn take() -> Self {
        let take = |node| {
            let socket = Socket::new(Domain::IPV4, Type::STREAM, Some(Protocol::TCP)).unwrap();
            socket.set_reuse_address(true).unwrap();
            socket.bind(&SocketAddr::from((Ipv4Addr::LOCALHOST, 0)).into()).unwrap();
            let port = socket.local_addr().unwrap().as_socket().unwrap().port();
            (node, (port, socket))
        };
        Self((1..=3).map(take).collect())
    }

    /// Returns the config of a node that discovers its quorum through the addresses of the first `servers` controllers.
    pub(crate) fn dynamic(
        &self,
        node: i32,
        roles: &str,
        servers: i32,
        dir: &TempDir,
    ) -> ServerConfig {
        let address = |node| format!("127.0.0.1:{}", self.0[&node].0);
        let listeners = roles.split(',').map(|role| match role {
            "broker" => "PLAINTEXT://127.0.0.1:0".to_owned(),
            _ => format!("CONTROLLER://{}", address(node)),
        });
        let servers: Vec<_> = (1..=servers).map(address).collect();
        ServerConfig::embedded()
            .set("node.id", &node.to_string())
            .set("process.roles", roles)
            .set("listeners", &listeners.collect::<Vec<_>>().join(","))
            .set("controller.listener.names", "CONTROLLER")
            .set("controller.quorum.bootstrap.servers", &servers.join(","))
            .set("controller.quorum.auto.join.enable", "true")
            .set("metrics.listener", "127.0.0.1:0")
            .set("log.dirs", dir.path().to_str().unwrap())
            .set("worker.threads", "1")
            .build()
            .unwrap()
    }

    /// Builds a node's config by parsing a Kafka-style `server.properties`.
    fn config(&self, node: i32, dir: &TempDir) -> ServerConfig {
        let voter = |(id, (port, _)): (&i32, &(u16, Socket))| format!("{id}@127.0.0.1:{port}");
        let voters: Vec<String> = self.0.iter().map(voter).collect();
        let text = format!(
            "node.id={node}\n\
             process.roles=broker,controller\n\
             listeners=PLAINTEXT://127.0.0.1:0,CONTROLLER://127.0.0.1:{}\n\
             controller.listener.names=CONTROLLER\n\
             controller.quorum.voters={}\n\
             log.dirs={}\n\
             worker.threads=1\n",
            self.0[&node].0,
            voters.join(","),
            dir.path().display(),
        );
        ServerConfig::embedded().properties("server.properties", &text).unwrap().build().unwrap()
    }
}

fn admin(broker: &Broker) -> AdminClient {
    AdminClient::on(Client::new(ClientConfig::new(parse_bootstrap(&broker.bootstrap()).unwrap())))
}

async fn partition(admin: &AdminClient, topic: &str) -> PartitionDescription {
    let mut described = admin.describe_topics([topic.to_owned()]).await;
    described.remove(topic).unwrap().unwrap().partitions.remove(0)
}

/// Polls `look` until `is_reached` accepts the result, and returns that result.
pub(crate) async fn wait_until<T: std::fmt::Debug>(
    goal: &str,
    look: impl AsyncFn() -> T,
    is_reached: impl Fn(&T) -> bool,
) -> T {
    wait_for(goal, async || match look().await {
        seen if is_reached(&seen) => Ok(seen),
        seen => Err(format!("{seen:?}")),
    })
    .await
}

/// Waits until DescribeCluster lists exactly the `expected` brokers.
async fn wait_for_active(admin: &AdminClient, expected: &[i32]) {
    let active = async || {
        let cluster = admin.describe_cluster(DescribeCluster::default()).await.unwrap();
        cluster.brokers.iter().map(|broker| broker.id.0).collect::<Vec<_>>()
    };
    wait_until("the active brokers", active, |active| active == expected).await;
}

#[tokio::test]
async fn three_brokers_form_a_cluster_and_one_can_leave_and_return() {
    let ports = Ports::take();
    let dirs: Vec<TempDir> = (0..3).map(|_| tempfile::tempdir().unwrap()).collect();
    let start = |node: usize| Broker::start(ports.config(node as i32 + 1, &dirs[node]));
    let (one, two, three) = tokio::join!(start(0), start(1), start(2));
    let (one, two, three) = (one.unwrap(), two.unwrap(), three.unwrap());
    assert_eq!([one.cluster_id(), two.cluster_id()], [three.cluster_id(); 2]);
    let (first, last) = (admin(&one), admin(&three));
    wait_for_active(&first, &[1, 2, 3]).await;

    let topic = NewTopic { replication_factor: Some(3), ..Default::default() };
    let call = CreateTopics { topics: [("t".to_owned(), topic)].into(), ..Default::default() };
    first.create_topics(call).await.remove("t").unwrap().unwrap();
    let replicas = partition(&first, "t").await.replicas;
    assert_eq!(replicas.len(), 3, "the broker that has answered knows the topic");
    let quorum = last.describe_quorum().await.unwrap();
    assert_eq!(quorum.voters.iter().map(|voter| voter.id.0).collect::<Vec<_>>(), [1, 2, 3]);

    two.shutdown().await.unwrap();
    wait_for_active(&last, &[1, 3]).await;
    let partition = partition(&last, "t").await;
    assert!(partition.leader.is_some_and(|leader| leader != BrokerId(2)), "{partition:?}");
    assert!(!partition.in_sync.contains(&BrokerId(2)), "{partition:?}");
    let two = start(1).await.unwrap();
    wait_for_active(&last, &[1, 2, 3]).await;
    let stopped = tokio::join!(one.shutdown(), two.shutdown(), three.shutdown());
    assert!(matches!(stopped, (Ok(()), Ok(()), Ok(()))), "{stopped:?}");
}

#[tokio::test]
async fn a_broker_that_waits_for_the_others_can_be_stopped() {
    let (ports, dir) = (Ports::take(), tempfile::tempdir().unwrap());
    for _ in 0..2 {
        // The second iteration checks that the broker can reuse the directory of an interrupted startup.
        let started = Broker::start_until(ports.config(1, &dir), std::future::ready(())).await;
        assert!(started.unwrap().is_none());
    }
}

/// Waits until the quorum's voters are exactly `expected`, and one of them is the leader.
async fn wait_for_voters(admin: &AdminClient, expected: &[i32]) -> QuorumDescription {
    let is_reached = |quorum: &QuorumDescription| {
        let voters: Vec<i32> = quorum.voters.iter().map(|voter| voter.id.0).collect();
        voters == expected && voters.contains(&quorum.leader.0)
    };
    wait_until("the voters", async || admin.describe_quorum().await.unwrap(), is_reached).await
}

async fn create(admin: &AdminClient, name: &str) {
    let call = CreateTopics {
        topics: [(name.to_owned(), NewTopic::default())].into(),
        ..Default::default()
    };
    admin.create_topics(call).await.remove(name).unwrap().unwrap();
}

/// Produces a record to topic `old`, then consumes and commits the next record as group `g`. Returns the consumed
/// record's offset.
async fn write_and_read_on(broker: &Broker) -> i64 {
    let producer = Producer::new(ProducerConfig::new(broker.bootstrap())).unwrap();
    producer.send(Record::to("old").value("v")).await.unwrap().await.unwrap();
    let config = ConsumerConfig::new(&broker.bootstrap()).unwrap().group("g");
    let mut member = Consumer::new(config.offset_reset(OffsetReset::Earliest)).unwrap();
    member.subscribe(["old"]).unwrap();
    let offset = member.poll_one().await.unwrap().offset();
    member.commit().await.unwrap();
    member.close().await.unwrap();
    offset
}

/// Waits until the response of `/readyz` contains `words`.
async fn wait_for_readyz(metrics: Option<SocketAddr>, words: &str) {
    let ask = async || {
        let mut stream = TcpStream::connect(metrics.unwrap()).unwrap();
        stream.write_all(b"GET /readyz HTTP/1.0\r\n\r\n").unwrap();
        std::io::read_to_string(stream).unwrap()
    };
    wait_until(words, ask, |response| response.contains(words)).await;
}

#[tokio::test]
async fn an_active_controller_whose_disk_hangs_hands_over_and_returns() {
    // Set the other timeouts to a day, so that only the hung disk can cause the hand-over.
    let never = "86400000";
    let settings = [
        ("metrics.listener", "127.0.0.1:0"),
        ("broker.session.timeout.ms", never),
        ("replica.lag.time.max.ms", never),
    ];
    let mut cluster = TestCluster::start_with(3, settings);
    let connect = |to: &str| AdminClient::new(ClientConfig::new(parse_bootstrap(to).unwrap()));
    let first = connect(&cluster.bootstrap());
    create(&first, "t").await;
    cluster.wait_until_in_sync();
    let id = wait_for_voters(&first, &[1, 2, 3]).await.leader;
    let sick = usize::try_from(id.0).unwrap();
    let sound = cluster.broker(sick % 3 + 1).bootstrap().to_owned();
    let sick = cluster.broker(sick);
    let mut client = TcpStream::connect(sick.bootstrap()).unwrap();
    client.set_read_timeout(Some(WAIT_MAX)).unwrap();

    sick.hang_disk();
    wait_for_readyz(sick.metrics_address(), "a disk hangs").await;
    assert_eq!(client.read(&mut [0]).unwrap(), 0, "its clients must ask another broker");
    let admin = connect(&sound);
    let check = async || partition(&admin, "t").await;
    wait_until("the hand-over", check, |seen| !seen.in_sync.contains(&id)).await;
    assert_ne!(wait_for_voters(&admin, &[1, 2, 3]).await.leader, id);
    let producer = Producer::new(ProducerConfig::new(sound)).unwrap();
    producer.send(Record::to("t").value("v")).await.unwrap().await.unwrap();

    sick.set_disk(DiskState::Working);
    wait_for_readyz(sick.metrics_address(), "200 OK").await;
    cluster.wait_until_in_sync();
}

#[tokio::test]
#[should_panic(expected = "within log.dir.failure.timeout.ms")]
async fn a_broker_stops_if_no_controller_learns_of_its_failed_log_directory() {
    let ports = Ports::take();
    let [own, first, second] = [(); 3].map(|()| tempfile::tempdir().unwrap());
    let one = Broker::start(ports.dynamic(1, "broker,controller", 1, &own)).await.unwrap();
    let mut two = TestBroker::start_with([
        ("node.id", "2"),
        ("process.roles", "broker"),
        ("controller.quorum.bootstrap.servers", &format!("127.0.0.1:{}", ports.0[&1].0)),
        ("log.dirs", &format!("{},{}", first.path().display(), second.path().display())),
        ("log.dir.failure.timeout.ms", "1"),
    ]);
    wait_for_active(&admin(&one), &[1, 2]).await;
    let topic = NewTopic { replication_factor: Some(2), ..Default::default() };
    let call = CreateTopics { topics: [("t".to_owned(), topic)].into(), ..Default::default() };
    admin(&one).create_topics(call).await.remove("t").unwrap().unwrap();
    let producer = Producer::new(ProducerConfig::new(two.bootstrap())).unwrap();
    let record = || Record::to("t").value("v");
    producer.send(record()).await.unwrap().await.unwrap();
    one.shutdown().await.unwrap();

    // Broker 2 is now the leader. Make a write fail on it. Only the partition's log directory fails, and the broker
    // must stop even though its other one is still online.
    two.set_disk(DiskState::Broken);
    let _refused = producer.send(record()).await.unwrap();
    let is_open = async || TcpStream::connect(two.bootstrap()).is_ok();
    wait_until("the stop", is_open, |is_open| !is_open).await;
    // The broker has already stopped itself, so `stop` panics with the broker's error.
    two.stop();
}

#[tokio::test]
async fn nodes_that_bootstrapped_separate_clusters_are_not_ready_in_one_quorum() {
    let ports = Ports::take();
    let dirs: Vec<TempDir> = (0..3).map(|_| tempfile::tempdir().unwrap()).collect();
    for (node, dir) in ["1", "2"].into_iter().zip(&dirs) {
        let alone = ServerConfig::embedded()
            .set("node.id", node)
            .set("log.dirs", dir.path().to_str().unwrap());
        Broker::start(alone.build().unwrap()).await.unwrap().shutdown().await.unwrap();
    }
    let start =
        |node, dir: usize| Broker::start(ports.dynamic(node, "broker,controller", 2, &dirs[dir]));
    // Each directory now has a different cluster id. Node 1 cannot see the conflict until node 2 starts, so it first
    // reports ready.
    let one = start(1, 0).await.unwrap();
    wait_for_readyz(one.metrics_address(), "200 OK").await;
    let two = start(2, 1).await.unwrap();
    wait_for_readyz(one.metrics_address(), two.cluster_id()).await;
    wait_for_readyz(two.metrics_address(), one.cluster_id()).await;
    two.shutdown().await.unwrap();
    let two = start(2, 2).await.unwrap();
    wait_for_readyz(one.metrics_address(), "200 OK").await;
    wait_for_readyz(two.metrics_address(), "200 OK").await;
    tokio::try_join!(one.shutdown(), two.shutdown()).unwrap();
}

#[tokio::test]
async fn a_single_node_grows_to_three() {
    let ports = Ports::take();
    let dirs: Vec<TempDir> = (0..3).map(|_| tempfile::tempdir().unwrap()).collect();
    let alone = ServerConfig::embedded()
        .set("log.dirs", dirs[0].path().to_str().unwrap())
        .set("offsets.topic.num.partitions", "1")
        .build()
        .unwrap();
    let one = Broker::start(alone.clone()).await.unwrap();
    create(&admin(&one), "old").await;
    assert_eq!(write_and_read_on(&one).await, 0);
    let cluster_id = one.cluster_id().to_owned();
    one.shutdown().await.unwrap();

    let start = |node: usize| {
        Broker::start(ports.dynamic(node as i32 + 1, "broker,controller", 3, &dirs[node]))
    };
    let (one, two, three) = tokio::join!(start(0), start(1), start(2));
    let (one, two, three) = (one.unwrap(), two.unwrap(), three.unwrap());
    assert_eq!([two.cluster_id(), three.cluster_id()], [&cluster_id; 2]);
    wait_for_voters(&admin(&three), &[1, 2, 3]).await;
    let last = admin(&three);
    wait_for_active(&last, &[1, 2, 3]).await;
    assert_eq!(partition(&last, "old").await.replicas, [BrokerId(1)]);
    let key = PartitionKey::new("old", 0);
    let partitions = [(key.clone(), Some([1, 2, 3].map(BrokerId).into()))].into();
    let widen = AlterPartitionReassignments { partitions, ..Default::default() };
    last.alter_partition_reassignments(widen).await.remove(&key).unwrap().unwrap();
    assert_eq!(write_and_read_on(&three).await, 1);
    for topic in ["old", "__consumer_offsets"] {
        let check = async || partition(&last, topic).await;
        wait_until("three replicas in sync", check, |seen| seen.in_sync.len() == 3).await;
    }
    one.shutdown().await.unwrap();
    assert_eq!(write_and_read_on(&three).await, 2, "records and commits outlive the first node");
    assert_ne!(wait_for_voters(&last, &[1, 2, 3]).await.leader, BrokerId(1));
    let error = Broker::start(alone).await.unwrap_err().to_string();
    assert!(error.contains("a quorum with nodes 2, 3"), "{error}");
    tokio::try_join!(two.shutdown(), three.shutdown()).unwrap();
}

#[tokio::test]
async fn controllers_and_brokers_are_separate_nodes_with_ids_of_their_own() {
    let ports = Ports::take();
    let dirs: Vec<TempDir> = (0..4).map(|_| tempfile::tempdir().unwrap()).collect();
    let start = |node, roles, dir: usize| Broker::start(ports.dynamic(node, roles, 2, &dirs[dir]));
    let (one, two, broker) = tokio::try_join!(
        start(1, "controller", 0),
        start(2, "controller", 1),
        start(7, "broker", 2)
    )
    .unwrap();
    assert!(one.addresses().is_empty());
    let client = admin(&broker);
    wait_for_active(&client, &[7]).await;
    assert_eq!(wait_for_voters(&client, &[1, 2]).await.observers[0].id, BrokerId(7));
    let error = start(7, "broker", 3).await.unwrap_err().to_string();
    assert!(error.contains("node.id=7 is in use"), "{error}");
    create(&client, "t").await;
    assert_eq!(partition(&client, "t").await.replicas, [BrokerId(7)]);
    broker.shutdown().await.unwrap();
    tokio::try_join!(one.shutdown(), two.shutdown()).unwrap();
}

#[tokio::test]
async fn an_auto_created_topic_gets_the_defaults_of_the_broker_that_was_asked() {
    let ports = Ports::take();
    let dirs: Vec<TempDir> = (0..2).map(|_| tempfile::tempdir().unwrap()).collect();
    let first = Broker::start(ports.dynamic(1, "broker,controller", 1, &dirs[0])).await.unwrap();
    let usual = ports.dynamic(2, "broker", 1, &dirs[1]);
    let own =
        usual.given().iter().fold(ServerConfig::builder(), |all, (name, text)| all.set(name, text));
    let own = own.set("num.partitions", "6").set("default.replication.factor", "1");
    let second = Broker::start(own.build().unwrap()).await.unwrap();
    // Make the second broker auto-create topic `t` by sending it a raw Metadata v0 request. A client might send the
    // request to the other broker.
    let request = [0, 0, 0, 17, 0, 3, 0, 0, 0, 0, 0, 1, 0, 0, 0, 0, 0, 1, 0, 1, b't'];
    let mut connection = std::net::TcpStream::connect(second.bootstrap()).unwrap();
    std::io::Write::write_all(&mut connection, &request).unwrap();
    let client = admin(&second);
    let check = async || client.describe_topics(["t".to_owned()]).await.remove("t").unwrap();
    let topic = wait_until("the topic", check, Result::is_ok).await.unwrap();
    assert_eq!((topic.partitions.len(), topic.partitions[0].replicas.len()), (6, 1));
    second.shutdown().await.unwrap();
    first.shutdown().await.unwrap();
}

#[tokio::test]
async fn the_only_voter_is_replaced_through_a_broker_only_node() {
    let mut cluster = TestCluster::start(1);
    assert_eq!((cluster.add_broker(), cluster.add_combined()), (2, 3));
    let config = ClientConfig::new(parse_bootstrap(cluster.broker(2).bootstrap()).unwrap());
    let admin = AdminClient::on(Client::new(config));
    let quorum = wait_for_voters(&admin, &[1]).await;
    let (old, new) = (&quorum.voters[0], &quorum.observers[1]);
    admin
        .add_raft_voter(AddRaftVoter {
            id: new.id,
            directory: new.directory,
            endpoints: Vec::new(),
        })
        .await
        .unwrap();
    admin
        .remove_raft_voter(RemoveRaftVoter { id: old.id, directory: old.directory })
        .await
        .unwrap();
    wait_for_voters(&admin, &[3]).await;
    // Broker 2's settings name only node 1 as a controller, but it must still find the new voter after node 1 is gone.
    cluster.broker(1).kill();
    cluster.broker(2).restart();
    cluster.wait_until_active();
    admin.unregister_broker(old.id).await.unwrap();
    let levels = [("headwater.version".to_owned(), 1)].into();
    let downgrade =
        UpdateFeatures { levels, upgrade_type: UpgradeType::UnsafeDowngrade, validate_only: false };
    let error = admin.update_features(downgrade).await.unwrap_err();
    assert_eq!(error.error_code(), Some(ErrorCode::InvalidUpdateVersion));
}

#[tokio::test]
async fn a_single_node_with_a_controller_listener_serves_right_after_startup() {
    let (ports, dir) = (Ports::take(), tempfile::tempdir().unwrap());
    for round in 0..10 {
        let broker = Broker::start(ports.dynamic(1, "broker,controller", 1, &dir)).await.unwrap();
        let client = admin(&broker);
        create(&client, &format!("t{round}")).await;
        assert_eq!(partition(&client, "t0").await.leader, Some(BrokerId(1)));
        let versions = client.broker_versions().await.unwrap();
        let own =
            versions.finalized_features().0.iter().find(|one| &*one.name == "headwater.version");
        assert_eq!(own.unwrap().max, version::SUPPORTED.max_level);
        broker.shutdown().await.unwrap();
    }
}

#[tokio::test]
async fn a_single_node_raises_its_level_by_itself_once_the_setting_allows_it() {
    let level = async |broker: &TestBroker| {
        let config = ClientConfig::new(parse_bootstrap(broker.bootstrap()).unwrap());
        let versions = AdminClient::on(Client::new(config)).broker_versions().await.unwrap();
        let features = versions.finalized_features().0;
        features.iter().find(|one| &*one.name == version::FEATURE).unwrap().max
    };
    let mut broker = TestBroker::start_with([(version::RAISE_DELAY, "-1")]);
    assert_eq!(level(&broker).await, version::FIRST);
    broker.set(version::RAISE_DELAY, "1000");
    broker.restart();
    wait_for("the raise", async || match level(&broker).await {
        level if level == version::SUPPORTED.max_level => Ok(()),
        level => Err(format!("level {level}")),
    })
    .await;
}

#[tokio::test]
async fn a_node_that_has_lost_its_metadata_never_bootstraps_a_cluster() {
    let (ports, dir) = (Ports::take(), tempfile::tempdir().unwrap());
    let config = |servers| ports.dynamic(1, "broker,controller", servers, &dir);
    Broker::start(config(1)).await.unwrap().shutdown().await.unwrap();
    std::fs::remove_dir_all(dir.path().join("__cluster_metadata-0")).unwrap();
    // Cancel a startup while it waits for the other voters. This leaves a `voter-set` file behind, which must not let
    // the next startup bootstrap a cluster.
    assert!(Broker::start_until(config(3), std::future::ready(())).await.unwrap().is_none());
    let error = Broker::start(config(1)).await.unwrap_err().to_string();
    assert!(error.contains("there is no metadata log"), "{error}");
}

#[test]
fn a_killed_broker_only_node_is_fenced_long_before_its_session_expires() {
    let mut cluster = TestCluster::start_with(1, [("broker.session.timeout.ms", "86400000")]);
    let node = cluster.add_broker();
    cluster.broker(node).kill();
    // This wait is the assertion: it panics unless the killed broker gets fenced.
    cluster.wait_until_active();
}

#[tokio::test]
async fn a_node_with_another_clusters_metadata_reports_both_cluster_ids() {
    let dirs: Vec<TempDir> = (0..3).map(|_| tempfile::tempdir().unwrap()).collect();
    let (old, new) = (Ports::take(), Ports::take());
    let start = |ports: &Ports, node, roles, dir: usize| {
        Broker::start(ports.dynamic(node, roles, 1, &dirs[dir]))
    };
    let (first, second, broker) = tokio::try_join!(
        start(&old, 1, "controller", 0),
        start(&new, 1, "controller", 1),
        start(&old, 7, "broker", 2)
    )
    .unwrap();
    let ids = [&first, &second].map(|one| one.cluster_id().to_owned());
    broker.shutdown().await.unwrap();
    first.shutdown().await.unwrap();
    let error = start(&new, 7, "broker", 2).await.unwrap_err().to_string();
    assert!(ids.iter().all(|id| error.contains(id)), "{error}");
    second.shutdown().await.unwrap();
}

#[tokio::test]
async fn a_broker_without_a_controller_gives_up_if_it_has_a_time_limit() {
    let (ports, dir) = (Ports::take(), tempfile::tempdir().unwrap());
    let config = ServerConfig::embedded()
        .set("process.roles", "broker")
        .set("node.id", "7")
        .set("log.dirs", dir.path().to_str().unwrap())
        .set("controller.quorum.bootstrap.servers", &format!("127.0.0.1:{}", ports.0[&1].0))
        .set("initial.broker.registration.timeout.ms", "1");
    let error = Broker::start(config.build().unwrap()).await.unwrap_err().to_string();
    assert!(error.contains("initial.broker.registration.timeout.ms=1"), "{error}");
}

#[tokio::test]
async fn a_broker_that_catches_up_from_a_snapshot_removes_a_topic_that_was_deleted_meanwhile() {
    let settings = [("metadata.log.max.record.bytes.between.snapshots", "1")];
    let mut cluster = TestCluster::start_with(3, settings);
    let bootstrap = cluster.broker(1).bootstrap().to_owned();
    let admin = AdminClient::new(ClientConfig::new(parse_bootstrap(&bootstrap).unwrap()));
    create(&admin, "gone").await;
    cluster.wait_until_in_sync();
    let producer = Producer::new(ProducerConfig::new(bootstrap)).unwrap();
    producer.send(Record::to("gone").value("v")).await.unwrap().await.unwrap();
    drop(producer);
    let replica = cluster.broker(3).log_dir().join("gone-0");
    wait_until("the replica", async || replica.exists(), |exists| *exists).await;
    cluster.broker(3).stop();
    cluster.wait_until_active();

    let key = TopicKey::Name("gone".to_owned());
    let call = DeleteTopics { topics: [key.clone()].into(), ..Default::default() };
    admin.delete_topics(call).await.remove(&key).unwrap().unwrap();
    // Force more snapshots, until neither voter's log has the topic's deletion record. A voter keeps two snapshots, and
    // only the log entries after the older one.
    for node in [1, 2] {
        let dir = cluster.broker(node).log_dir().join("__cluster_metadata-0");
        let newest_snapshot = || {
            let names = std::fs::read_dir(&dir).unwrap().map(|entry| entry.unwrap().file_name());
            names.filter(|name| name.to_string_lossy().ends_with(".checkpoint")).max()
        };
        for round in 0..4 {
            let before = newest_snapshot();
            let topic = NewTopic { replication_factor: Some(1), ..Default::default() };
            let name = format!("t{node}-{round}");
            let call =
                CreateTopics { topics: [(name.clone(), topic)].into(), ..Default::default() };
            admin.create_topics(call).await.remove(&name).unwrap().unwrap();
            wait_until("a snapshot", async || newest_snapshot(), |newest| *newest > before).await;
        }
    }
    assert!(replica.exists());
    cluster.start_stopped();
    wait_until("the removal", async || replica.exists(), |exists| !exists).await;
}

/// Starts a node from the lines of a properties file.
async fn start_from(lines: &str, dir: &TempDir) -> Result<Broker, headwater_broker::StartError> {
    let server = ServerConfig::embedded().properties("server.properties", lines).unwrap();
    Broker::start(server.set("log.dirs", dir.path().to_str().unwrap()).build().unwrap()).await
}

#[tokio::test]
async fn an_empty_node_joins_only_the_cluster_of_its_cluster_id() {
    let (ports, dirs) = (Ports::take(), [(); 3].map(|()| tempfile::tempdir().unwrap()));
    let first = Broker::start(ports.dynamic(1, "broker,controller", 1, &dirs[0])).await.unwrap();
    let mut joined = Vec::new();
    for (node, roles) in [(2, "broker"), (3, "controller")] {
        let mut server = ports.dynamic(node, roles, 1, &dirs[node as usize - 1]);
        server.cluster_id = Some("staging".to_owned());
        let error = Broker::start(server.clone()).await.unwrap_err().to_string();
        assert!(error.contains("cluster staging"), "{error}");
        server.cluster_id = error.rsplit_once("cluster.id=").map(|(_, advised)| advised.to_owned());
        joined.push(Broker::start(server).await.unwrap());
    }
    assert!(joined.iter().all(|node| node.cluster_id() == first.cluster_id()));
}

#[tokio::test]
async fn a_broker_joins_through_the_second_controller_listener() {
    let (ports, dirs) = (Ports::take(), [(); 2].map(|()| tempfile::tempdir().unwrap()));
    let [old, new] = [1, 2].map(|place| format!("127.0.0.1:{}", ports.0[&place].0));
    let first = format!(
        "listeners=PLAINTEXT://127.0.0.1:0,OLD://{old},NEW://{new}\n\
         controller.listener.names=OLD,NEW\ncontroller.quorum.voters=1@{old}"
    );
    let second = format!(
        "node.id=2\nprocess.roles=broker\ninitial.broker.registration.timeout.ms=300000\n\
         controller.listener.names=NEW\ncontroller.quorum.voters=1@{new}"
    );
    let first = start_from(&first, &dirs[0]).await.unwrap();
    let _second = start_from(&second, &dirs[1]).await.unwrap();
    wait_for_active(&admin(&first), &[1, 2]).await;
}
