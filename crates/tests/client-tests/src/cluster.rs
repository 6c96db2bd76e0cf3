//! A cluster to prove a client against, whoever made it.

use crate::kafka::Kafka;
use headwater_broker::testing::{TestBroker, TestCluster};
use headwater_client::admin::{CreateTopics, ListOffsets, NewTopic, OffsetSpec, PartitionKey};
use headwater_client::{AdminClient, Client, ClientConfig, parse_bootstrap};
use headwater_harness::wait::until;
use std::time::Duration;

/// A cluster of our broker, or of Apache Kafka.
pub enum Cluster {
    /// Ours, in this process.
    Headwater(TestBroker),
    /// Three of ours, in this process.
    Replicated(TestCluster),
    /// Apache Kafka.
    Kafka(Kafka),
}

impl Cluster {
    /// Our broker.
    pub fn headwater() -> Self {
        Self::Headwater(TestBroker::start_with([("group.initial.rebalance.delay.ms", "0")]))
    }

    /// Apache Kafka with so many nodes, as [`Kafka::start`] has it.
    pub fn kafka(nodes: usize) -> Self {
        Self::Kafka(Kafka::start(nodes))
    }

    /// Where clients find it.
    pub fn bootstrap(&self) -> String {
        match self {
            Self::Headwater(broker) => broker.bootstrap().to_owned(),
            Self::Replicated(cluster) => cluster.bootstrap(),
            Self::Kafka(kafka) => kafka.bootstrap().to_owned(),
        }
    }

    /// A client of it.
    pub fn client(&self) -> Client {
        Client::new(ClientConfig::new(parse_bootstrap(&self.bootstrap()).unwrap()))
    }

    /// Creates a topic that each node has a replica of.
    pub async fn create_topic(&self, name: &str, partitions: i32) {
        let replicas = match self {
            Self::Headwater(_) => 1,
            Self::Replicated(_) => 3,
            Self::Kafka(kafka) => i16::try_from(kafka.nodes()).unwrap(),
        };
        let new = NewTopic {
            partitions: Some(partitions),
            replication_factor: Some(replicas),
            ..Default::default()
        };
        let call = CreateTopics { topics: [(name.to_owned(), new)].into(), ..Default::default() };
        let created = AdminClient::on(self.client()).create_topics(call).await;
        assert!(created.values().all(Result::is_ok), "{created:?}");
        if let Self::Kafka(kafka) = self {
            await_topic(kafka.bootstrap(), name, partitions).await;
        }
    }

    /// Has our broker hang for a moment.
    pub async fn hang(&self) {
        if let Self::Headwater(broker) = self {
            broker.pause();
            tokio::time::sleep(Duration::from_millis(20)).await;
            broker.resume();
        }
    }

    /// Ends all of it as `kill -9` does, and starts it again.
    pub async fn kill_and_restart(&mut self) {
        match self {
            Self::Headwater(broker) => {
                broker.kill();
                broker.restart();
            }
            Self::Replicated(cluster) => {
                (1..=3).for_each(|node| cluster.broker(node).kill());
                cluster.start_stopped();
            }
            Self::Kafka(kafka) => {
                let nodes = 0..kafka.nodes();
                nodes.clone().for_each(|node| kafka.kill(node));
                for node in nodes {
                    kafka.start_again(node).await;
                }
            }
        }
    }
}

/// Waits until each partition of a new topic has a leader that answers.
///
/// The controller of Apache Kafka confirms a topic before the brokers know it. An admin call gives an unknown topic up
/// after a few attempts, and a busy broker may need longer.
pub async fn await_topic(bootstrap: &str, name: &str, partitions: i32) {
    let admin = AdminClient::new(ClientConfig::new(parse_bootstrap(bootstrap).unwrap()));
    until(async || {
        let ends = (0..partitions).map(|it| (PartitionKey::new(name, it), OffsetSpec::Latest));
        let call = ListOffsets { partitions: ends.collect(), ..Default::default() };
        admin.list_offsets(call).await.values().all(Result::is_ok)
    })
    .await;
}
