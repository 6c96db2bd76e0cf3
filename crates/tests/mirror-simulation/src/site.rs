//! A client's view of one cluster. It reads the cluster with plain requests, and uses no code of mirrors.

use crate::context::{self, Checked, pause, violation};
use crate::{addresses, topics};
use headwater_client::admin::{
    AlterConfigs, ConfigChange, ConfigOperation, ConfigResource, CreateTopics, DeleteTopics,
    ListGroupOffsets, ListOffsets, NewTopic, OffsetSpec, PartitionKey, TopicKey,
};
use headwater_client::{
    Address, AdminClient, AdminError, ClientConfig, Destination, MetadataRequestFor, Outcomes,
};
use headwater_protocol::messages::fetch::{FetchPartition, FetchRequest, FetchTopic};
use headwater_protocol::records::ReceivedBatches;
use headwater_protocol::wire::Records;
use headwater_simulation::Micros;
use headwater_simulation::internal::{MS, SECOND};
use headwater_types::ErrorCode;
use std::collections::BTreeMap;
use std::error::Error;
use std::fmt::Display;
use std::time::Duration;

/// Random faults end if a request has failed for this long.
const PATIENCE: Micros = 20 * SECOND;
/// The run fails if a request has failed for this long.
const RECOVERY_TIME_MAX: Micros = 120 * SECOND;
/// The last version of Fetch with topic names.
const FETCH_VERSION: i16 = 12;
const BYTES_MAX: usize = 1 << 20;

pub type Attempt<T = ()> = Result<T, Box<dyn Error>>;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Entry {
    /// A record, whose value is a number that no other record has, or a tombstone.
    Record { key: u8, value: Option<u64> },
    /// A transaction marker, with its control type.
    Marker(u8),
}

pub type Entries = BTreeMap<i64, Entry>;

/// The committed part of a partition.
#[derive(Clone, Debug, Default)]
pub struct Log {
    pub start: i64,
    pub end: i64,
    pub entries: Entries,
}

pub type Logs = BTreeMap<PartitionKey, Log>;

/// Repeats a request until it succeeds.
pub async fn retry<T, E: Display>(
    what: &str,
    mut attempt: impl AsyncFnMut() -> Result<T, E>,
) -> Checked<T> {
    let began = context::now();
    loop {
        let error = match attempt().await {
            Ok(value) => return Ok(value),
            Err(error) => error,
        };
        tracing::debug!("RETRY {what}: {error}");
        match context::now() - began {
            RECOVERY_TIME_MAX.. => {
                return Err(violation("a cluster recovers", format!("cannot {what}: {error}")));
            }
            PATIENCE.. => context::calm(PATIENCE),
            _ => {}
        }
        pause(500 * MS).await;
    }
}

/// Returns the first error of a call, except for errors with the code `tolerated`.
pub fn all_ok<K, V>(
    outcomes: Outcomes<K, V>,
    tolerated: Option<ErrorCode>,
) -> Result<(), AdminError> {
    let mut errors = outcomes.into_values().filter_map(Result::err);
    errors.find(|error| tolerated.is_none() || error.error_code() != tolerated).map_or(Ok(()), Err)
}

#[derive(Clone, Copy, Debug)]
pub struct Site {
    pub index: usize,
    /// The number of brokers.
    pub size: usize,
}

impl Site {
    fn addresses(self) -> impl Iterator<Item = Address> {
        let hosts = (0..self.size).map(move |index| addresses::service(self.index, index).host());
        hosts.map(|host| Address { host, port: 9092 })
    }

    pub fn bootstrap(self) -> String {
        let addresses = self.addresses().map(|it| format!("{}:{}", it.host, it.port));
        addresses.collect::<Vec<_>>().join(",")
    }

    /// A new client, as each run of the command line has.
    pub fn admin(self) -> AdminClient {
        let config = ClientConfig::new(self.addresses().collect());
        AdminClient::new(config.call_timeout(Duration::from_secs(15)))
    }

    pub async fn cluster_id(self) -> Checked<String> {
        let describe = async || self.admin().describe_cluster(Default::default()).await;
        Ok(retry("describe the cluster", describe).await?.cluster_id.unwrap_or_default())
    }

    /// Waits until the broker with this index answers.
    pub async fn wait_for_broker(self, index: usize) -> Checked {
        let describe = async || {
            let config = ClientConfig::new(self.addresses().skip(index).take(1).collect());
            let admin = AdminClient::new(config.call_timeout(Duration::from_secs(15)));
            admin.describe_cluster(Default::default()).await
        };
        retry("reach a broker", describe).await.map(drop)
    }

    /// Creates a topic, unless it exists.
    pub async fn create_topic(self, name: &str) -> Checked {
        let topic = NewTopic {
            partitions: Some(topics::PARTITIONS),
            // An unclean election needs a quorum while a replica is down.
            replication_factor: (name == topics::LOSSY && self.size > 2).then_some(2),
            configs: topics::configs(name),
            ..NewTopic::default()
        };
        let call = CreateTopics { topics: [(name.to_owned(), topic)].into(), ..Default::default() };
        let exists = Some(ErrorCode::TopicAlreadyExists);
        let create = async || all_ok(self.admin().create_topics(call.clone()).await, exists);
        retry("create a topic", create).await
    }

    /// Deletes a topic, if it exists and is no read-only copy.
    pub async fn delete_topic(self, name: &str) -> Checked {
        tracing::info!("OPERATOR deletes {name} at site {}", self.index);
        if name == topics::TIERED {
            crate::store::with_bucket(self.index, |bucket| bucket.may_delete = true);
        }
        let call = DeleteTopics { topics: vec![TopicKey::Name(name.to_owned())], timeout_ms: 0 };
        let delete = async || {
            let outcomes = self.admin().delete_topics(call.clone()).await;
            match all_ok(outcomes, Some(ErrorCode::UnknownTopicOrPartition)) {
                Err(error) if error.error_code() == Some(ErrorCode::PolicyViolation) => Ok(()),
                outcome => outcome,
            }
        };
        retry("delete a topic", delete).await
    }

    pub async fn set_configs(
        self,
        topic: &str,
        configs: &[(&str, &str)],
    ) -> Result<(), AdminError> {
        let changes = configs.iter().map(|(name, value)| ConfigChange {
            name: (*name).to_owned(),
            operation: ConfigOperation::Set((*value).to_owned()),
        });
        let resources = [(ConfigResource::topic(topic), changes.collect())].into();
        all_ok(
            self.admin().alter_configs(AlterConfigs { resources, validate_only: false }).await,
            None,
        )
    }

    /// Reads all records of the run's topics.
    pub async fn read_all(self) -> Checked<Logs> {
        self.read_topics(topics::is_known).await
    }

    pub async fn read_topics(self, is_wanted: impl Fn(&str) -> bool) -> Checked<Logs> {
        let attempt = async || -> Attempt<Logs> {
            let (mut logs, admin) = (Logs::new(), self.admin());
            for topic in admin.list_topics().await?.iter().filter(|topic| is_wanted(&topic.name)) {
                for index in 0..i32::try_from(topic.partitions)? {
                    let key = PartitionKey::new(&topic.name, index);
                    let log =
                        read(&admin, &key, 0).await.map_err(|error| format!("{key}: {error}"))?;
                    logs.insert(key, log);
                }
            }
            Ok(logs)
        };
        retry(&format!("read site {}", self.index), attempt).await
    }

    pub async fn offsets(self, group: &str) -> Checked<BTreeMap<PartitionKey, i64>> {
        retry("read offsets", async || offsets(&self.admin(), group).await).await
    }
}

/// Reads a group's committed offsets.
pub async fn offsets(admin: &AdminClient, group: &str) -> Attempt<BTreeMap<PartitionKey, i64>> {
    let call = ListGroupOffsets { groups: vec![group.to_owned()], require_stable: false };
    match admin.list_group_offsets(call).await.remove(group).ok_or("no answer")? {
        Ok(offsets) => Ok(offsets.into_iter().map(|(key, it)| (key, it.offset)).collect()),
        Err(error) if error.error_code() == Some(ErrorCode::GroupIdNotFound) => Ok(BTreeMap::new()),
        Err(error) => Err(error.into()),
    }
}

async fn list_offset(admin: &AdminClient, key: &PartitionKey, spec: OffsetSpec) -> Attempt<i64> {
    let call = ListOffsets { partitions: [(key.clone(), spec)].into(), ..ListOffsets::default() };
    let listed = admin.list_offsets(call).await.remove(key).ok_or("no answer")??;
    Ok(listed.offset.ok_or("no offset")?)
}

/// Reads a partition from the offset `from`, or from its start if that is later.
pub async fn read(admin: &AdminClient, key: &PartitionKey, from: i64) -> Attempt<Log> {
    let client = admin.client();
    client.refresh(&MetadataRequestFor::Topics(vec![key.topic.clone()])).await?;
    let start = list_offset(admin, key, OffsetSpec::Earliest).await?;
    let end = list_offset(admin, key, OffsetSpec::Latest).await?;
    let leader = Destination::Leader { topic: key.topic.clone(), partition: key.partition };
    let connection = client.connection_to(&leader).await?;
    let (mut entries, mut next) = (Entries::new(), from.max(start));
    while next < end {
        let partition = FetchPartition {
            partition: key.partition,
            fetch_offset: next,
            partition_max_bytes: 1 << 20,
            ..FetchPartition::default()
        };
        let topic = FetchTopic {
            topic: key.topic.as_str().into(),
            partitions: vec![partition],
            ..FetchTopic::default()
        };
        let request = FetchRequest {
            replica_id: -1,
            max_wait_ms: 1_000,
            min_bytes: 1,
            max_bytes: 1 << 20,
            session_epoch: -1,
            topics: vec![topic],
            ..FetchRequest::default()
        };
        let response = connection.call(&request, FETCH_VERSION, Duration::from_secs(10)).await?;
        let mut answers = response.responses.into_iter().flat_map(|topic| topic.partitions);
        let answer = answers.next().ok_or("no partition")?;
        let (position, bytes) = (next, answer.records.and_then(Records::into_memory));
        for batch in ReceivedBatches::parse_fetched(bytes.unwrap_or_default()).batches {
            let batch = batch.validate()?;
            let (header, records) = (batch.header(), batch.records(BYTES_MAX)?);
            for record in records.views() {
                let record = record?;
                let key = record.key.and_then(<[u8]>::last).copied().unwrap_or(0);
                let value = record.value.and_then(<[u8]>::first_chunk).copied();
                let entry = match header.attributes.is_control() {
                    true => Entry::Marker(key),
                    false => Entry::Record { key, value: value.map(u64::from_be_bytes) },
                };
                if (position..end).contains(&record.offset.0) {
                    entries.insert(record.offset.0, entry);
                }
            }
            next = next.max(header.base_offset.0 + i64::from(header.last_offset_delta) + 1);
        }
        if next == position {
            return Err(format!(
                "no record at {next} of {start}..{end}, error {}",
                answer.error_code
            )
            .into());
        }
    }
    Ok(Log { start, end, entries })
}
