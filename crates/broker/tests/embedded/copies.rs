//! Tests a cluster that starts from a plain copy of another one's directories.

#![allow(clippy::unwrap_used, clippy::indexing_slicing, reason = "tests")]

use super::cluster::{Ports, wait_until};
use headwater_broker::testing::TestCluster;
use headwater_broker::{Broker, ServerConfig};
use headwater_client::admin::{
    ConfigResource, DeleteTopics, DescribeCluster, DescribeConfigs, TopicKey,
};
use headwater_client::{AdminClient, ClientConfig, parse_bootstrap};
use headwater_operations::cluster::health;
use headwater_producer::{Producer, ProducerConfig, Record};
use headwater_types::BrokerId;
use std::io::{ErrorKind, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::process::Command;

const PARTITIONS: i32 = 3;

fn admin(bootstrap: &str) -> AdminClient {
    AdminClient::new(ClientConfig::new(parse_bootstrap(bootstrap).unwrap()))
}

/// Writes a record with acks=all to each partition, and returns their offsets.
async fn write(bootstrap: &str) -> Vec<i64> {
    let producer = Producer::new(ProducerConfig::new(bootstrap)).unwrap();
    let mut offsets = Vec::new();
    for partition in 0..PARTITIONS {
        let record = Record::to("orders").partition(partition).value("v");
        offsets.push(producer.send(record).await.unwrap().await.unwrap().offset.unwrap().0);
    }
    offsets
}

async fn controller_addresses(admin: &AdminClient) -> Vec<String> {
    let names = ["controller.quorum.voters".to_owned()];
    let resources = [(ConfigResource::broker(BrokerId(1)), Some(names.into()))].into();
    let described = admin.describe_configs(DescribeConfigs { resources, ..Default::default() });
    let voters = described.await.into_values().flatten().flatten().next().unwrap().value.unwrap();
    voters.split(',').map(|voter| voter.split_once('@').unwrap().1.to_owned()).collect()
}

fn refused_inputs(metrics: SocketAddr) -> u64 {
    let mut stream = TcpStream::connect(metrics).unwrap();
    stream.write_all(b"GET /metrics HTTP/1.0\r\n\r\n").unwrap();
    let page = std::io::read_to_string(stream).unwrap();
    let name = "headwater_controller_refused_inputs_total ";
    page.lines().find_map(|line| line.strip_prefix(name)).unwrap().parse().unwrap()
}

#[tokio::test]
async fn a_copy_never_connects_to_the_original_and_is_ignored_if_it_does() {
    let mut original = TestCluster::start_with(3, [("metrics.listener", "127.0.0.1:0")]);
    original.broker(1).create_topic("orders", PARTITIONS);
    assert_eq!(write(&original.bootstrap()).await, [0; 3]);
    original.wait_until_in_sync();
    let controllers = controller_addresses(&admin(&original.bootstrap())).await;
    // Kill the nodes, so that the copy has their unfenced registrations.
    [3, 2, 1].into_iter().for_each(|node| original.broker(node).kill());
    let dirs = [1, 2].map(|node| {
        let (dir, source) =
            (tempfile::tempdir().unwrap(), original.broker(node).log_dir().join("."));
        assert!(
            Command::new("cp").arg("-a").arg(source).arg(dir.path()).status().unwrap().success()
        );
        dir
    });

    // Listen on all of the original's ports, and run the copy without its third node.
    let brokers = original.bootstrap();
    let addresses = brokers.split(',').chain(controllers.iter().map(String::as_str));
    let listeners = Vec::from_iter(addresses.map(|address| TcpListener::bind(address).unwrap()));
    let ports = Ports::take();
    let config = |node: usize| ports.dynamic(node as i32, "broker,controller", 3, &dirs[node - 1]);
    let start = async |config: ServerConfig| {
        let broker = Broker::start(config).await.unwrap();
        let cluster = admin(&broker.bootstrap()).describe_cluster(DescribeCluster::default()).await;
        for listed in cluster.unwrap().brokers {
            let address = format!("{}:{}", listed.host, listed.port);
            assert!(!brokers.split(',').any(|one| one == address), "clients are sent to {address}");
        }
        broker
    };
    let (one, two) = tokio::join!(start(config(1)), start(config(2)));
    assert_eq!(write(&one.bootstrap()).await, [1; 3]);
    tokio::try_join!(one.shutdown(), two.shutdown()).unwrap();
    for listener in listeners {
        listener.set_nonblocking(true).unwrap();
        let accepted = listener.accept().map(drop).map_err(|error| error.kind());
        assert_eq!(accepted, Err(ErrorKind::WouldBlock), "{listener:?}");
    }

    // Now the copy's settings send its Raft messages to the original's third node.
    let own = [1, 2].map(|node| format!("{node}@127.0.0.1:{}", ports.0[&node].0));
    let voters = format!("{},3@{}", own.join(","), controllers[2]);
    let mistaken = |node| {
        let usual = config(node);
        let lines = usual.given().iter();
        let builder = lines.fold(ServerConfig::builder(), |all, (name, text)| all.set(name, text));
        builder.set("controller.quorum.voters", &voters).build().unwrap()
    };
    let (one, two) = tokio::join!(start(mistaken(1)), start(mistaken(2)));
    original.start_stopped();
    let key = TopicKey::Name("orders".to_owned());
    let call = DeleteTopics { topics: [key.clone()].into(), ..Default::default() };
    admin(&one.bootstrap()).delete_topics(call).await.remove(&key).unwrap().unwrap();
    let metrics = original.broker(3).metrics_address().unwrap();
    let before = refused_inputs(metrics);
    wait_until("refused messages", async || refused_inputs(metrics), |now| *now > before).await;
    assert_eq!(write(&original.bootstrap()).await, [1; 3]);
    original.wait_until_in_sync();
    assert!(original.broker(3).log_dir().join("orders-0").exists());

    // The copy's fenced third broker has the address of the original's, which answers.
    let report = health::check(&admin(&one.bootstrap()), &health::Options::default()).await;
    let findings = report.unwrap().findings;
    let has = |kind| findings.iter().any(|finding| finding.kind == kind);
    assert!(has("broker_down") && !has("broker_fenced"), "{findings:?}");
    tokio::try_join!(one.shutdown(), two.shutdown()).unwrap();
}
