//! The way from a worker's tasks to the brokers: one producer, with or without transactions.

use crate::Header;
use crate::internal::{RawRecord, Route, TopicKind};
use crate::net::application::Application;
use crate::net::state::Changelog;
use crate::net::{StreamsError, wall_ms};
use crate::runtime::layout::Layout;
use crate::runtime::topic_limits::{Outline, Rejection, TopicLimits};
use headwater_client::admin::{ConfigResource, DescribeConfigs};
use headwater_client::{Client, ErrorCode};
use headwater_consumer::internal::core::{CommitOffsets, Identity};
use headwater_consumer::{Checkpoint, CommittedOffset, Fingerprint, GroupMember};
use headwater_producer::{
    self as producer, Codec, Delivery, OwnedTransaction, PartitionKey, ProduceError, Producer,
    Record, TransactionalConfig, TransactionalProducer, TrySendError, murmur2,
};
use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, VecDeque};

/// Kafka's partition for a key; `None` if there are no partitions.
pub(crate) fn partition_of(key: &[u8], partitions: i32) -> Option<i32> {
    (murmur2(key) & i32::MAX).checked_rem(partitions)
}

enum Writer {
    Transactional(Box<OwnedTransaction>),
    Plain(Producer),
}

/// A record that the producer has taken.
struct Sent {
    delivery: Delivery,
    topic: usize,
    record: Outline,
}

struct Topic {
    name: String,
    partitions: i32,
    /// For each partition of a changelog: its last record since the last commit.
    last: Vec<Option<(Sent, Fingerprint)>>,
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
    /// The records whose outcome nobody has looked at.
    open: VecDeque<Sent>,
    failure: Option<ProduceError>,
    /// The largest record that the producer takes.
    bytes_max: usize,
    is_compressed: bool,
    /// By topic. The worker hands them on to its next producer.
    pub limits: BTreeMap<usize, TopicLimits>,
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
        let bytes_max = config.request_bytes_max.min(config.buffer_bytes);
        let is_compressed = config.compression.codec != Codec::None;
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
            Writer::Plain(producer)
        };
        let topics = plan.topics.iter().map(|topic| {
            let partitions = layout.count(&topic.name);
            let last = (0..partitions)
                .filter(|_| topic.kind == TopicKind::Changelog)
                .map(|_| None)
                .collect();
            Topic { name: topic.name.clone(), partitions, last }
        });
        Ok(Self {
            writer,
            topics: topics.collect(),
            waiting: VecDeque::new(),
            open: VecDeque::new(),
            failure: None,
            bytes_max,
            is_compressed,
            limits: BTreeMap::new(),
        })
    }

    /// Gives the reason if the producer would reject the record, or the topic is known to.
    pub fn check(&self, topic: usize, record: Outline) -> Result<(), String> {
        let (bytes, max) = (record.estimated_bytes(), self.bytes_max);
        if bytes > max {
            return Err(format!(
                "it has {bytes} bytes, and the producer takes {max}; raise max.request.size and the topic's max.message.bytes"
            ));
        }
        self.limits.get(&topic).map_or(Ok(()), |limits| limits.check(record, wall_ms()))
    }

    /// After an abort: learns from the rejected records. Returns whether [`Output::check`] now stops one of them.
    pub async fn learn_limits(&mut self, client: &Client) -> bool {
        let (now_ms, mut configured, mut has_learned) = (wall_ms(), BTreeMap::new(), false);
        for (index, rejection) in self.rejections() {
            let Some(Topic { name, .. }) = self.topics.get(index) else { continue };
            if rejection.code == ErrorCode::MessageTooLarge
                && let Entry::Vacant(entry) = configured.entry(index)
            {
                entry.insert(message_bytes_max(client, name).await);
            }
            let bytes = configured.get(&index).copied().flatten();
            if self.limits.entry(index).or_default().learn(&rejection, bytes, now_ms)
                && !std::mem::replace(&mut has_learned, true)
            {
                tracing::warn!(topic = name, code = ?rejection.code, "the broker rejected a record; going back to the last commit");
            }
        }
        has_learned
    }

    fn rejections(&self) -> Vec<(usize, Rejection)> {
        let rejection = |sent: &Sent| {
            let Err(ProduceError::Refused(refusal)) = sent.delivery.try_metadata()? else {
                return None;
            };
            let (code, message) = (refusal.error_code()?, refusal.message.unwrap_or_default());
            Some((
                sent.topic,
                Rejection { record: sent.record, code, message, is_compressed: self.is_compressed },
            ))
        };
        self.unchecked().filter_map(rejection).collect()
    }

    fn unchecked(&self) -> impl Iterator<Item = &Sent> {
        let last = self.topics.iter().flat_map(|topic| &topic.last).flatten();
        self.open.iter().chain(last.map(|it| &it.0))
    }

    pub fn partitions(&self, topic: usize) -> usize {
        self.topics.get(topic).map_or(0, |topic| topic.partitions.unsigned_abs() as usize)
    }

    /// Takes a record without waiting. [`Output::drain`] tells of an error.
    pub fn send(&mut self, index: usize, route: Route<'_>, raw: RawRecord<'_>) {
        let Some(topic) = self.topics.get_mut(index) else { return };
        let partition = match route {
            Route::Partition(partition) => Some(partition),
            Route::Key(key) => partition_of(key, topic.partitions),
            Route::Any | Route::Own(_) => None,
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
            Writer::Plain(producer) => producer.try_send(record),
        };
        match sent {
            Ok(delivery) => {
                let sent = Sent { delivery, topic: index, record: Outline::of(raw, None) };
                self.open.extend(topic.note(partition, raw, sent));
            }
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
        for Waiting { topic: index, partition, key, value, timestamp, headers } in
            std::mem::take(&mut self.waiting)
        {
            let Some(topic) = self.topics.get_mut(index) else { continue };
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
                Writer::Plain(producer) => producer.send(record).await?,
            };
            let raw = RawRecord {
                key: key.as_deref(),
                value: value.as_deref(),
                timestamp,
                headers: &headers,
            };
            let sent = Sent { delivery, topic: index, record: Outline::of(raw, None) };
            self.open.extend(topic.note(partition, raw, sent));
        }
        while let Some(outcome) = self.open.front().and_then(|sent| sent.delivery.try_metadata()) {
            match (outcome, &self.writer) {
                (Ok(_), _) => drop(self.open.pop_front()),
                (Err(error), Writer::Plain(_)) => return Err(error.into()),
                // The transaction reports its own failure.
                (Err(_), Writer::Transactional(_)) => break,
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
        let producer = match &mut self.writer {
            Writer::Plain(producer) => producer.clone(),
            Writer::Transactional(transaction) => {
                transaction.commit_offsets(member, offsets).await?;
                return Ok(transaction.commit().await?);
            }
        };
        producer.flush().await;
        for Sent { delivery, .. } in self.unchecked() {
            delivery.try_metadata().unwrap_or(Err(ProduceError::Closed))?;
        }
        self.open.clear();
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
        let place = last.delivery.try_metadata()?.ok()?;
        Some(Checkpoint::after_write(
            log.identity,
            place.offset?.0,
            fingerprint,
            place.timestamp_ms,
        ))
    }

    /// Gives up all that is not committed. If the abort fails, the next producer or the timeout repeats it.
    pub async fn abort(&mut self) {
        match &mut self.writer {
            Writer::Transactional(transaction) => drop(transaction.abort().await),
            Writer::Plain(producer) => {
                // Nothing is lost, because the input is processed again.
                producer.disable_close_warning();
                drop(producer.close(std::time::Duration::ZERO).await);
            }
        }
    }
}

impl Topic {
    /// Keeps the last record of a changelog's partition. Returns the record that it does not keep.
    fn note(&mut self, partition: Option<i32>, raw: RawRecord<'_>, sent: Sent) -> Option<Sent> {
        match partition.and_then(|partition| self.last.get_mut(partition as usize)) {
            Some(last) => last.replace((sent, Fingerprint::of(raw.key, raw.value))).map(|it| it.0),
            None => Some(sent),
        }
    }
}

/// `None` without the permission to ask. Then each smaller rejected record costs another rollback.
async fn message_bytes_max(client: &Client, topic: &str) -> Option<usize> {
    let names = Some(vec!["max.message.bytes".to_owned()]);
    let resources = [(ConfigResource::topic(topic), names)].into();
    let call = DescribeConfigs { resources, synonyms: false, documentation: false };
    client.run(call).await.into_values().next()?.ok()?.pop()?.value?.parse().ok()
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
