//! The way from a worker's tasks to the brokers: one producer, with or without transactions.

use crate::Header;
use crate::core::{RawRecord, Route, TopicKind};
use crate::net::StreamsError;
use crate::net::application::Application;
use crate::net::state::Changelog;
use crate::runtime::layout::Layout;
use headwater_client::Client;
use headwater_consumer::core::{CommitOffsets, Identity};
use headwater_consumer::{Checkpoint, CommittedOffset, Fingerprint, GroupMember};
use headwater_producer::{
    self as producer, Delivery, OwnedTransaction, PartitionKey, ProduceError, Producer, Record,
    TransactionalConfig, TransactionalProducer, TrySendError, murmur2,
};
use std::collections::{BTreeMap, VecDeque};

/// Kafka's partition for a key; `None` if there are no partitions.
pub(crate) fn partition_of(key: &[u8], partitions: i32) -> Option<i32> {
    (murmur2(key) & i32::MAX).checked_rem(partitions)
}

enum Writer {
    Transactional(Box<OwnedTransaction>),
    /// With the records whose outcome nobody has looked at.
    Plain(Producer, VecDeque<Delivery>),
}

struct Topic {
    name: String,
    partitions: i32,
    /// For each partition of a changelog: its last record since the last commit.
    last: Vec<Option<(Delivery, Fingerprint)>>,
}

/// A record for which the producer had no room. Tasks get no input while there is one.
struct Waiting {
    topic: usize,
    partition: Option<i32>,
    key: Option<Vec<u8>>,
    value: Option<Vec<u8>>,
    timestamp: i64,
    headers: Vec<Header>,
}

pub(super) struct Output {
    writer: Writer,
    topics: Vec<Topic>,
    waiting: VecDeque<Waiting>,
    failure: Option<ProduceError>,
}

impl Output {
    /// With transactions this also ends the open one of the worker's last producer, even that of a process that was killed.
    pub async fn open(
        application: &Application,
        layout: &Layout,
        client: Client,
        worker: usize,
    ) -> Result<Self, StreamsError> {
        let Application { id, settings, folder, plan, .. } = application;
        let mut config = settings.producer.clone();
        config.buffer_bytes = config
            .buffer_bytes
            .min(application.memory().buffer_bytes().max(config.request_bytes_max));
        let writer = if settings.exactly_once {
            let config =
                TransactionalConfig::new(config, format!("{id}-{}-{worker}", folder.process_id))
                    .timeout(settings.transaction_timeout);
            let producer = TransactionalProducer::on(client, config).await?;
            producer.disable_topic_creation();
            Writer::Transactional(Box::new(producer.begin_owned()))
        } else {
            let producer = Producer::on(client, config)?;
            producer.disable_topic_creation();
            Writer::Plain(producer, VecDeque::new())
        };
        let topics = plan.topics.iter().map(|topic| {
            let partitions = layout.count(&topic.name);
            let last = (0..partitions)
                .filter(|_| topic.kind == TopicKind::Changelog)
                .map(|_| None)
                .collect();
            Topic { name: topic.name.clone(), partitions, last }
        });
        Ok(Self { writer, topics: topics.collect(), waiting: VecDeque::new(), failure: None })
    }

    /// Takes a record without waiting. [`Output::drain`] tells of an error.
    pub fn send(&mut self, index: usize, route: Route<'_>, raw: RawRecord<'_>) {
        let Some(topic) = self.topics.get_mut(index) else { return };
        let partition = match route {
            Route::Partition(partition) => Some(partition),
            Route::Key(key) => partition_of(key, topic.partitions),
            Route::Any => None,
        };
        let RawRecord { key, value, timestamp, headers } = raw;
        let record = Record {
            topic: &topic.name,
            partition,
            key,
            value,
            headers: &borrowed(headers),
            timestamp_ms: Some(timestamp).filter(|time| *time >= 0),
        };
        let sent = match &mut self.writer {
            _ if !self.waiting.is_empty() => Err(TrySendError::NotNow),
            Writer::Transactional(transaction) => transaction.try_send(record),
            Writer::Plain(producer, _) => producer.try_send(record),
        };
        match sent {
            Ok(delivery) => topic.note(partition, (key, value), delivery, &mut self.writer),
            Err(TrySendError::Failed(error)) => _ = self.failure.get_or_insert(error),
            Err(TrySendError::NotNow) => self.waiting.push_back(Waiting {
                topic: index,
                partition,
                key: key.map(Vec::from),
                value: value.map(Vec::from),
                timestamp,
                headers: headers.to_vec(),
            }),
        }
    }

    pub fn is_blocked(&self) -> bool {
        !self.waiting.is_empty() || self.failure.is_some()
    }

    /// Waits until the producer has taken all records.
    pub async fn drain(&mut self) -> Result<(), StreamsError> {
        self.failure.clone().map_or(Ok(()), Err)?;
        for Waiting { topic, partition, key, value, timestamp, headers } in
            std::mem::take(&mut self.waiting)
        {
            let Some(topic) = self.topics.get_mut(topic) else { continue };
            let record = Record {
                topic: &topic.name,
                partition,
                key: key.as_deref(),
                value: value.as_deref(),
                headers: &borrowed(&headers),
                timestamp_ms: Some(timestamp).filter(|time| *time >= 0),
            };
            let delivery = match &mut self.writer {
                Writer::Transactional(transaction) => transaction.send(record).await?,
                Writer::Plain(producer, _) => producer.send(record).await?,
            };
            topic.note(partition, (key.as_deref(), value.as_deref()), delivery, &mut self.writer);
        }
        if let Writer::Plain(_, open) = &mut self.writer {
            while open.front().and_then(Delivery::try_place).transpose()?.is_some() {
                open.pop_front();
            }
        }
        Ok(())
    }

    /// Commits all records that were drained, with these offsets.
    pub async fn commit(
        &mut self,
        member: &GroupMember,
        offsets: BTreeMap<PartitionKey, i64>,
    ) -> Result<(), StreamsError> {
        let (producer, open) = match &mut self.writer {
            Writer::Plain(producer, open) => (producer, open),
            Writer::Transactional(transaction) => {
                transaction.commit_offsets(member, offsets).await?;
                return Ok(transaction.commit().await?);
            }
        };
        producer.flush().await;
        for delivery in open
            .iter()
            .chain(self.topics.iter().flat_map(|topic| &topic.last).flatten().map(|it| &it.0))
        {
            delivery.try_place().unwrap_or(Err(ProduceError::Closed))?;
        }
        open.clear();
        let with_time = |(key, offset)| {
            let metadata = member.metadata(&key).unwrap_or_default().to_owned();
            (key, CommittedOffset { offset, leader_epoch: -1, metadata })
        };
        let identity = Identity {
            member_id: member.member_id.as_str().into(),
            epoch: member.epoch,
            instance_id: None,
        };
        let call = CommitOffsets {
            group: member.group.clone(),
            identity,
            offsets: offsets.into_iter().map(with_time).collect(),
        };
        Ok(producer.client().run(call).await.into_values().collect::<Result<(), _>>()?)
    }

    /// After a commit: the position after its last record in a changelog.
    pub fn take_checkpoint(&mut self, log: &Changelog) -> Option<Checkpoint> {
        let partition = usize::try_from(log.partition.partition).ok()?;
        let (last, fingerprint) =
            self.topics.get_mut(log.topic)?.last.get_mut(partition)?.take()?;
        let place = last.try_place()?.ok()?;
        Some(Checkpoint::after_write(
            log.identity,
            place.offset?.0,
            fingerprint,
            place.timestamp_ms,
        ))
    }

    /// Gives up all that is not committed. If the abort fails, the next producer or the timeout repeats it.
    pub async fn abort(self) {
        match self.writer {
            Writer::Transactional(mut transaction) => drop(transaction.abort().await),
            Writer::Plain(producer, _) => drop(producer.close(std::time::Duration::ZERO).await),
        }
    }
}

impl Topic {
    fn note(
        &mut self,
        partition: Option<i32>,
        (key, value): (Option<&[u8]>, Option<&[u8]>),
        delivery: Delivery,
        writer: &mut Writer,
    ) {
        let unchecked = match partition.and_then(|partition| self.last.get_mut(partition as usize))
        {
            Some(last) => last.replace((delivery, Fingerprint::of(key, value))).map(|it| it.0),
            None => Some(delivery),
        };
        if let Writer::Plain(_, open) = writer {
            open.extend(unchecked);
        }
    }
}

fn borrowed(headers: &[Header]) -> Vec<producer::Header<'_>> {
    headers
        .iter()
        .map(|header| producer::Header {
            key: header.name.as_bytes(),
            value: header.value.as_deref(),
        })
        .collect()
}
