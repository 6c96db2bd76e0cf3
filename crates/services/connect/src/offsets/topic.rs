//! The offsets of sources in a compacted topic, with Java's bytes.

use super::{Offsets, Partition, parse_key};
use crate::task::{OwnProducer, admin_error, produce_error};
use bytes::Bytes;
use futures_util::FutureExt;
use headwater_client::{AdminClient, Disposition};
use headwater_connector::{Error, Json};
use headwater_producer::{Producer, ProducerConfig, Record, murmur2};
use headwater_state_topic::{self as state_topic, Connect, Entry, State, StateTopic, TopicSpec};
use std::collections::BTreeMap;
use std::time::Duration;

/// The keys that mean one partition, each with its timestamp and value. Java orders the fields of a key by their hashes.
type Spellings = BTreeMap<Bytes, (i64, Bytes)>;

#[derive(Default)]
struct Table(BTreeMap<String, BTreeMap<Partition, Spellings>>);

impl State for Table {
    fn apply(&mut self, record: &Entry<'_>) {
        let Some(key) = record.key else { return };
        let Some((connector, partition)) = parse_key(key) else { return };
        let partitions = self.0.entry(connector.clone()).or_default();
        let spellings = partitions.entry(partition.clone()).or_default();
        match record.value {
            Some(value) => {
                let value = (record.timestamp, Bytes::copy_from_slice(value));
                spellings.insert(Bytes::copy_from_slice(key), value)
            }
            None => spellings.remove(key),
        };
        if spellings.is_empty() {
            partitions.remove(&partition);
        }
        if partitions.is_empty() {
            self.0.remove(&connector);
        }
    }
}

/// A record for the offsets topic.
pub(crate) struct OffsetRecord<'a> {
    topic: &'a str,
    partition: i32,
    key: Bytes,
    value: Option<String>,
}

impl OffsetRecord<'_> {
    pub fn record(&self) -> Record<'_> {
        let value = self.value.as_ref().map(String::as_bytes);
        Record { value, ..Record::to(self.topic).key(&self.key).partition(self.partition) }
    }
}

pub(crate) struct OffsetTopic {
    name: String,
    partitions: i32,
    table: StateTopic<Table>,
    producer: OwnProducer,
    admin: AdminClient,
}

impl OffsetTopic {
    /// As in Java, an existing topic keeps its own number of partitions.
    pub async fn open(connect: &Connect, spec: &TopicSpec, name: &str) -> Result<Self, Error> {
        let open = |spec| StateTopic::open(connect.clone(), spec, Table::default());
        let table = match open(spec.clone()).await {
            Err(state_topic::Error::Partitions { found, .. }) => {
                open(spec.clone().partitions(i32::try_from(found).unwrap_or(i32::MAX))).await
            }
            outcome => outcome,
        };
        let table = table.map_err(|error| classified(&error))?;
        let config = ProducerConfig::new("").linger(Duration::ZERO);
        let producer = OwnProducer(Producer::on(connect.client(), config).map_err(Error::fatal)?);
        let partitions = producer.0.partitions(name).await.map_err(|it| produce_error(&it))?;
        let partitions = i32::try_from(partitions).unwrap_or(i32::MAX);
        let admin = AdminClient::on(producer.0.client().clone());
        Ok(Self { name: name.to_owned(), partitions, table, producer, admin })
    }

    /// Fails while a mirror keeps the topic read-only. The mirror's source runs the connectors then.
    pub async fn check_is_writable(&self) -> Result<(), Error> {
        let origins = match self.admin.mirror_origins(std::slice::from_ref(&self.name)).await {
            Err(error) if error.disposition() == Disposition::Fatal => return Ok(()),
            outcome => outcome.map_err(|error| admin_error(&error))?,
        };
        match origins.into_values().find(|it| it.is_read_only) {
            Some(origin) => Err(Error::transient(format_args!(
                "the offsets topic {} is read-only until `headwater mirror stop {}`",
                self.name, origin.mirror
            ))),
            None => Ok(()),
        }
    }

    pub(super) async fn read(&self, connector: &str) -> Result<Offsets, Error> {
        self.table.catch_up().await.map_err(|error| classified(&error))?;
        self.table.read(|table| {
            let mut offsets = Offsets::new();
            for (partition, spellings) in table.0.get(connector).into_iter().flatten() {
                let Some((_, value)) = spellings.values().max() else { continue };
                let offset: Json = serde_json::from_slice(value).map_err(|_| {
                    Error::fatal(format_args!(
                        "the offset of {} in topic {} is not JSON; replace it with PATCH /connectors/NAME/offsets",
                        partition.0, self.name
                    ))
                })?;
                if !offset.is_null() {
                    offsets.insert(partition.clone(), offset);
                }
            }
            Ok(offsets)
        })
    }

    pub(super) async fn write(&self, connector: &str, offsets: &Offsets) -> Result<(), Error> {
        let mut deliveries = Vec::new();
        for record in self.records(connector, offsets)? {
            let sent = self.producer.0.send(record.record()).await;
            deliveries.push(sent.map_err(|error| produce_error(&error))?);
        }
        for delivery in deliveries {
            delivery.await.map_err(|error| produce_error(&error))?;
        }
        Ok(())
    }

    /// The records that store `offsets`. A partition keeps the keys that it has, so that compaction and Java find it.
    pub fn records(
        &self,
        connector: &str,
        offsets: &Offsets,
    ) -> Result<Vec<OffsetRecord<'_>>, Error> {
        // The brokers would create a deleted topic again, with settings that lose offsets.
        if let Some(error) = self.table.failed().now_or_never() {
            return Err(Error::fatal(error));
        }
        let mut records = Vec::new();
        for (partition, offset) in offsets {
            let known = self.table.read(|table| {
                Some(table.0.get(connector)?.get(partition)?.keys().cloned().collect())
            });
            let keys: Vec<Bytes> = known.unwrap_or_else(|| {
                vec![format!("[{},{}]", Json::from(connector), partition.0).into()]
            });
            records.extend(keys.into_iter().map(|key| OffsetRecord {
                topic: &self.name,
                partition: (murmur2(&key) & i32::MAX).checked_rem(self.partitions).unwrap_or(0),
                key,
                value: (!offset.is_null()).then(|| offset.to_string()),
            }));
        }
        Ok(records)
    }
}

fn classified(error: &state_topic::Error) -> Error {
    match error {
        state_topic::Error::Cluster { cause, .. } if cause.disposition() != Disposition::Fatal => {
            Error::transient(error)
        }
        _ if error.is_timeout() => Error::transient(error),
        _ => Error::fatal(error),
    }
}
