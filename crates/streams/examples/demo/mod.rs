//! The frame of the examples: a cluster, topics with some records, and a run until the results are there.
//!
//! Without arguments an example starts a broker in its own process. With `BOOTSTRAP [CLIENT_FILE]` it uses that cluster. Its
//! topics and its group have names of their own for each run, and it deletes them at its end.

#![allow(clippy::print_stdout, reason = "an example talks to its reader")]

use headwater_broker::{Broker, BrokerOptions};
use headwater_client::admin::{CreateTopics, DeleteGroups, DeleteTopics, NewTopic, TopicKey};
use headwater_client::typed::Serialize;
use headwater_client::{AdminClient, Client, environment};
use headwater_consumer::{Consumer, Isolation, Settings, StartAt};
use headwater_producer::{Producer, ProducerConfig, Record};
use headwater_streams::{Streams, StreamsConfig, Topology};
use std::collections::BTreeMap;
use std::time::Duration;

pub type Outcome<T = ()> = Result<T, Box<dyn std::error::Error>>;

const PARTITIONS: i32 = 2;
const PATIENCE: Duration = Duration::from_secs(180);

pub struct Demo {
    /// The application id, and the start of each topic's name.
    pub id: String,
    config: StreamsConfig,
    client: Client,
    broker: Option<Broker>,
    /// The start of the last full hour. The records' times count from here.
    start_ms: i64,
}

impl Demo {
    pub async fn start(name: &str) -> Outcome<Self> {
        // A test runs the example with arguments of its own.
        let mut arguments = std::env::args().skip(1).filter(|_| !cfg!(test));
        let (bootstrap, broker) = match arguments.next() {
            Some(bootstrap) => (bootstrap, None),
            None => Broker::start(BrokerOptions::ephemeral()?)
                .await
                .map(|it| (it.bootstrap().to_string(), Some(it)))?,
        };
        let file = arguments
            .next()
            .map(headwater_client::read_properties)
            .transpose()?
            .unwrap_or_default();
        let config = StreamsConfig::from_properties(file).set("bootstrap.servers", bootstrap);
        let start_ms = (i64::try_from(environment::wall_time().as_secs())? / 3600 - 1) * 3_600_000;
        Ok(Self {
            id: format!("{name}-{:08x}", environment::seed() as u32),
            client: config.client()?,
            config,
            broker,
            start_ms,
        })
    }

    /// Creates an empty topic, and returns its full name.
    pub async fn topic(&self, name: &str) -> Outcome<String> {
        let name = format!("{}-{name}", self.id);
        let topics =
            [(name.clone(), NewTopic { partitions: Some(PARTITIONS), ..Default::default() })]
                .into();
        let created = AdminClient::on(self.client.clone())
            .create_topics(CreateTopics { topics, ..Default::default() })
            .await;
        created.into_values().try_for_each(|outcome| outcome.map(drop))?;
        Ok(name)
    }

    /// The same with records, each as its second, key and value.
    pub async fn topic_with(
        &self,
        name: &str,
        records: &[(i64, &str, impl Serialize)],
    ) -> Outcome<String> {
        let (name, producer) =
            (self.topic(name).await?, Producer::on(self.client.clone(), ProducerConfig::new(""))?);
        for (second, key, value) in records {
            let record = Record::to(&name).key(key).timestamp_ms(self.start_ms + second * 1000);
            producer.send(Record { value: value.serialize()?.as_bytes(), ..record }).await?.await?;
        }
        Ok(name)
    }

    /// Runs the topology and prints the records of a topic, until these are the newest values of its keys.
    pub async fn run(self, topology: Topology, topic: &str, expected: &[(&str, &str)]) -> Outcome {
        let folder = tempfile::tempdir()?;
        let streams = Streams::new(topology, self.config.clone().state_dir(folder.path()))?;
        let mut printed = Ok(Ok(()));
        streams
            .run_until(async {
                printed = tokio::time::timeout(PATIENCE, self.print(topic, expected)).await
            })
            .await?;
        printed??;
        self.clean_up().await
    }

    async fn print(&self, topic: &str, expected: &[(&str, &str)]) -> Outcome {
        let mut results = Consumer::on(
            self.client.clone(),
            Settings { isolation: Isolation::ReadCommitted, ..Default::default() },
        );
        results.assign((0..PARTITIONS).map(|partition| ((topic, partition), StartAt::Offset(0))));
        let expected: BTreeMap<String, String> =
            expected.iter().map(|&(key, value)| (key.into(), value.into())).collect();
        let mut newest = BTreeMap::new();
        while newest != expected {
            let record = results.poll_one().await?;
            let (key, value): (String, String) = (record.key_as()?, record.value_as()?);
            println!("{key}: {value}");
            newest.insert(key, value);
        }
        Ok(())
    }

    async fn clean_up(self) -> Outcome {
        if let Some(broker) = self.broker {
            return Ok(broker.shutdown().await?);
        }
        let admin = AdminClient::on(self.client);
        let own = admin
            .list_topics()
            .await?
            .into_iter()
            .map(|topic| topic.name)
            .filter(|name| name.starts_with(&self.id));
        let deleted = admin
            .delete_topics(DeleteTopics {
                topics: own.map(TopicKey::Name).collect(),
                timeout_ms: 0,
            })
            .await;
        deleted.into_values().try_for_each(|outcome| outcome.map(drop))?;
        Ok(admin
            .delete_groups(DeleteGroups { groups: vec![self.id] })
            .await
            .into_values()
            .collect::<Result<(), _>>()?)
    }
}
