//! Checks whether a consumer position that is stored outside Kafka still refers to the same log.
//!
//! An offset alone proves nothing. A recreated topic and another cluster have the same offsets, and a cluster that was
//! restored from a backup reuses even its leader epochs. So a [`Checkpoint`] also has a fingerprint of the last record.
//! The fingerprint shows that the log has diverged, and the record's leader epoch shows where (KIP-320).

use crate::core::{AtOffset, ConsumerError, Fetched, Isolation, Record, TopicPartition};
use headwater_client::admin::{ListOffsets, OffsetSpec};
use headwater_client::{
    AdminClient, AdminError, CallError, Client, Destination, Disposition, MetadataRequestFor,
    Refusal, SendError, Subject, TopicId,
};
use headwater_protocol::ApiKey;
use headwater_protocol::messages::fetch::{FetchPartition, FetchRequest, FetchTopic};
use headwater_protocol::records::crc32c;
use headwater_types::ErrorCode;
use std::fmt;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// The text of a checkpoint without a leader epoch, and of one with it.
const VERSION: &str = "1";
const EPOCH_VERSION: &str = "2";

const RETRY_PAUSE: Duration = Duration::from_millis(100);

/// Identifies a topic by its cluster and topic id. A recreated topic has a different identity.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TopicIdentity {
    /// A checksum of the cluster's id.
    cluster: u32,
    /// The topic id. Zero on brokers before Kafka 2.8.
    topic: TopicId,
}

impl TopicIdentity {
    /// The identity for these ids.
    pub fn new(cluster_id: &str, topic: TopicId) -> Self {
        Self { cluster: crc32c(cluster_id.as_bytes()), topic }
    }

    /// Looks up the topic's identity with one metadata refresh. Cancel-safe.
    ///
    /// # Errors
    /// The topic does not exist, the user may not describe it, or no broker answers.
    pub async fn fetch(client: &Client, topic: &str) -> Result<Self, ConsumerError> {
        let wanted = MetadataRequestFor::Topics(vec![topic.to_owned()]);
        client.refresh(&wanted).await.map_err(AdminError::from)?;
        let (cluster, api) = (client.cluster(), ApiKey::Metadata);
        let subject = Subject::Topic(topic.to_owned());
        check(api, &subject, cluster.topic_error(topic).unwrap_or(0))?;
        let found = cluster.topic(topic).ok_or(AdminError::NotAnswered { api, subject })?;
        Ok(Self::new(cluster.cluster_id().unwrap_or_default(), found.id))
    }

    /// If the topic in `stored` was mirrored or restored into this cluster, returns this identity with the stored
    /// cluster's id, so that its checkpoints still match. The topic id proves that over any number of clusters.
    async fn or_source(
        self,
        stored: Self,
        client: &Client,
        topic: &str,
    ) -> Result<Self, AdminError> {
        if self.cluster == stored.cluster {
            return Ok(self);
        }
        let admin = AdminClient::on(client.clone());
        let origins = admin.mirror_origins(&[topic.to_owned()]).await?;
        let is_copy = origins.get(topic).is_some_and(|it| {
            Self::new(&it.source_cluster_id, self.topic).cluster == stored.cluster
                || (self.topic == stored.topic && !self.topic.is_zero())
        });
        Ok(if is_copy { Self { cluster: stored.cluster, ..self } } else { self })
    }

    fn mismatch(self, now: Self) -> Option<Verdict> {
        if self.cluster != now.cluster {
            return Some(Verdict::OtherCluster);
        }
        let has_ids = !self.topic.is_zero() && !now.topic.is_zero();
        (has_ids && self.topic != now.topic).then_some(Verdict::OtherTopic)
    }
}

/// A checksum of a record's key and value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Fingerprint(u64);

impl Fingerprint {
    /// The fingerprint of a record with this key and value.
    pub fn of(key: Option<&[u8]>, value: Option<&[u8]>) -> Self {
        let sum = |part: Option<&[u8]>| u64::from(part.map_or(u32::MAX, crc32c));
        Self(sum(key) << 32 | sum(value))
    }
}

/// The position after one record, for a program that stores positions with its own data.
///
/// ```no_run
/// use headwater_consumer::{Checkpoint, Consumer, StartAt, TopicIdentity, Verdict};
///
/// # async fn example(mut consumer: Consumer) -> Result<(), Box<dyn std::error::Error>> {
/// let topic = TopicIdentity::fetch(consumer.client(), "orders").await?;
/// let stored: String = Checkpoint::after(topic, &consumer.poll_one().await?).encode();
///
/// // After a restart:
/// let (checkpoint, partition) = (Checkpoint::decode(&stored).ok_or("damaged")?, ("orders", 0).into());
/// match checkpoint.verify(consumer.client(), &partition, consumer.isolation()).await? {
///     Verdict::Valid => consumer.handle().seek_after(&partition, &checkpoint)?,
///     Verdict::Diverged => match checkpoint.divergence(consumer.client(), &partition).await? {
///         Some(at) if at.is_certain => consumer.seek(&partition, StartAt::Offset(at.offset))?,
///         _ => println!("the stored data must be rebuilt"),
///     },
///     other => println!("the stored data must be rebuilt, because {other}"),
/// }
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Copy, Debug, Eq)]
pub struct Checkpoint {
    identity: TopicIdentity,
    /// The offset of the last record that was read or written, not of the next one.
    offset: i64,
    timestamp: i64,
    fingerprint: Fingerprint,
    /// The record's leader epoch, or -1.
    epoch: i32,
}

/// It ignores the leader epoch, because the checkpoint of a written record has none.
impl PartialEq for Checkpoint {
    fn eq(&self, other: &Self) -> bool {
        let key = |it: &Self| (it.identity, it.offset, it.timestamp, it.fingerprint);
        key(self) == key(other)
    }
}

/// The result of [`Checkpoint::divergence`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Divergence {
    /// The log has lost the records that the program read from this offset on. It may have new ones there.
    pub offset: i64,
    /// Whether the cluster has recorded the cause: a forced stop of a mirror, a failback, or a restore from tiered
    /// storage. Otherwise the log may diverge earlier, because a cluster that starts from a backup reuses leader epochs.
    pub is_certain: bool,
}

/// The result of [`Checkpoint::verify`]. Its `Display` text gives the reason, for use in a log line or an error.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Verdict {
    /// The log still has the checkpointed record at the same offset.
    Valid,
    /// The cluster and topic match, but retention or compaction has removed the record, so the position cannot be
    /// verified. A program that can rebuild its data should do so; a sink may continue.
    Unknown,
    /// The checkpoint comes from another cluster.
    OtherCluster,
    /// The topic was deleted and created again.
    OtherTopic,
    /// The log has diverged from the one that the checkpoint was taken on, as after a restore from a backup or an
    /// unclean leader election.
    Diverged,
}

impl Checkpoint {
    /// The position after a record that the program has read.
    pub fn after(identity: TopicIdentity, record: &Record) -> Self {
        let fingerprint = Fingerprint::of(record.key(), record.value());
        let written = Self::after_write(identity, record.offset(), fingerprint, record.timestamp());
        Self { epoch: record.leader_epoch().max(-1), ..written }
    }

    /// The position after a record that the program has written. The offset and timestamp come from the producer's
    /// result for that record.
    pub fn after_write(
        identity: TopicIdentity,
        offset: i64,
        fingerprint: Fingerprint,
        timestamp: i64,
    ) -> Self {
        Self { identity, offset, timestamp, fingerprint, epoch: -1 }
    }

    /// The offset at which to resume, directly after the checkpoint's record. Do not skip any transaction markers that
    /// followed it, because a restored log may have records at their offsets.
    pub fn next_offset(&self) -> i64 {
        self.offset.saturating_add(1)
    }

    /// The record's leader epoch. A written record has none, nor has a checkpoint of release 0.1.2 or earlier.
    pub fn leader_epoch(&self) -> Option<i32> {
        (self.epoch >= 0).then_some(self.epoch)
    }

    /// The topic that the checkpoint was taken on.
    pub fn identity(&self) -> TopicIdentity {
        self.identity
    }

    /// Encodes the checkpoint in at most 100 ASCII characters, which later releases can decode too.
    pub fn encode(&self) -> String {
        let Self { identity: TopicIdentity { cluster, topic }, offset, timestamp, .. } = self;
        let record = format!("{cluster:x}:{topic}:{offset}:{timestamp}:{:x}", self.fingerprint.0);
        match self.leader_epoch() {
            Some(epoch) => format!("{EPOCH_VERSION}:{record}:{epoch:x}"),
            None => format!("{VERSION}:{record}"),
        }
    }

    /// Decodes a checkpoint. Returns `None` for damaged text, or for a version that this release does not know.
    pub fn decode(text: &str) -> Option<Self> {
        let parts: Vec<_> = text.split(':').collect();
        let (record, epoch) = match parts.as_slice() {
            [VERSION, record @ ..] => (record, -1),
            [EPOCH_VERSION, record @ .., epoch] => {
                (record, i32::from_str_radix(epoch, 16).ok().filter(|it| *it >= 0)?)
            }
            _ => return None,
        };
        let &[cluster, topic, offset, timestamp, fingerprint] = record else { return None };
        let cluster = u32::from_str_radix(cluster, 16).ok()?;
        Some(Self {
            identity: TopicIdentity { cluster, topic: topic.parse().ok()? },
            offset: offset.parse().ok().filter(|offset| *offset >= 0)?,
            timestamp: timestamp.parse().ok()?,
            fingerprint: Fingerprint(u64::from_str_radix(fingerprint, 16).ok()?),
            epoch,
        })
    }

    /// Compares the checkpoint with the log. It fetches one batch, and needs only READ on the topic. Cancel-safe.
    ///
    /// A checkpoint is also valid in a cluster that has mirrored the topic, or restored it from tiered storage.
    ///
    /// With [`Isolation::ReadCommitted`] the record's transaction must also be committed, because restoring the log
    /// from a backup can leave that transaction aborted.
    ///
    /// # Errors
    /// The partition cannot be read, or a transaction before the record stays open for the client's call timeout.
    pub async fn verify(
        &self,
        client: &Client,
        partition: &TopicPartition,
        isolation: Isolation,
    ) -> Result<Verdict, ConsumerError> {
        let began = Instant::now();
        loop {
            match self.try_verify(client, partition, isolation).await {
                Err(error)
                    if error.disposition() != Disposition::Fatal
                        && began.elapsed() < client.config().call_timeout => {}
                outcome => return outcome,
            }
            sleep(RETRY_PAUSE).await;
        }
    }

    /// Finds the offset at which to continue after [`Verdict::Diverged`]. Gives `None` if the checkpoint has no leader
    /// epoch, or if that shows no divergence. It needs DESCRIBE on the topic. Cancel-safe.
    ///
    /// # Errors
    /// No leader answers. The error is also retriable while a mirror may still copy the records before the checkpoint.
    pub async fn divergence(
        &self,
        client: &Client,
        partition: &TopicPartition,
    ) -> Result<Option<Divergence>, ConsumerError> {
        self.divergence_before(client, partition, self.next_offset()).await
    }

    /// As [`Checkpoint::divergence`], for a position that may lie behind transaction markers after the record.
    pub async fn divergence_before(
        &self,
        client: &Client,
        at: &TopicPartition,
        position: i64,
    ) -> Result<Option<Divergence>, ConsumerError> {
        if self.leader_epoch().is_none() {
            return Ok(None);
        }
        // The origin comes first, because the end of an epoch may still grow while the topic is read-only.
        let admin = AdminClient::on(client.clone());
        let origin = match admin.mirror_origins(&[at.topic.to_string()]).await {
            Err(error) if error.disposition() == Disposition::Fatal => None,
            origins => origins?.into_values().next(),
        };
        let may_grow = origin.as_ref().is_some_and(|it| it.is_read_only);
        let log_end = if may_grow { high_watermark(client, at).await? } else { i64::MAX };
        let end = self.epoch_end(client, at).await?;
        let Some(offset) = end.filter(|end| *end < position.max(self.next_offset())) else {
            return Ok(None);
        };
        if offset >= log_end {
            let (api, code) = (ApiKey::OffsetForLeaderEpoch, ErrorCode::OffsetNotAvailable.code());
            let text = "the mirror has not copied the records before the stored position yet";
            if let Some(refusal) = Refusal::from_code(api, || subject_of(at), code, Some(text)) {
                return Err(AdminError::from(refusal).into());
            }
        }
        let is_certain = origin.is_some_and(|it| it.is_inherited(self.epoch));
        Ok(Some(Divergence { offset, is_certain }))
    }

    async fn epoch_end(
        &self,
        client: &Client,
        at: &TopicPartition,
    ) -> Result<Option<i64>, AdminError> {
        let Some(epoch) = self.leader_epoch() else { return Ok(None) };
        let ends = AdminClient::on(client.clone()).epoch_ends([(at.key(), epoch)].into()).await;
        match ends.into_values().next() {
            // Some brokers of other vendors lack the API.
            Some(Err(AdminError::Call(CallError::Send {
                cause: SendError::Unsupported(_),
                ..
            }))) => Ok(None),
            end => Ok(end.transpose()?.flatten()),
        }
    }

    async fn try_verify(
        &self,
        client: &Client,
        at: &TopicPartition,
        isolation: Isolation,
    ) -> Result<Verdict, ConsumerError> {
        let now = TopicIdentity::fetch(client, &at.topic).await?;
        let now = now.or_source(self.identity, client, &at.topic).await?;
        if let Some(verdict) = self.identity.mismatch(now) {
            return Ok(verdict);
        }
        let (topic, partition) = (at.topic.to_string(), at.partition);
        let subject = subject_of(at);
        if high_watermark(client, at).await? <= self.offset {
            return Ok(Verdict::Diverged);
        }
        let (leader, request) =
            (Destination::Leader { topic, partition }, self.request(at, now.topic, isolation));
        let response = client.call(&leader, &request).await.map_err(AdminError::from)?;
        check(ApiKey::Fetch, &subject, response.error_code)?;
        let data = response.responses.into_iter().flat_map(|topic| topic.partitions).next();
        // Treat a missing partition as a retriable error, because a broker that throttles the client leaves it out of
        // the response.
        let unavailable = || check(ApiKey::Fetch, &subject, ErrorCode::OffsetNotAvailable.code());
        let Some(data) = data else { return unavailable().map(|()| Verdict::Unknown) };
        if data.error_code == ErrorCode::OffsetOutOfRange.code() {
            return Ok(Verdict::Unknown);
        }
        check(ApiKey::Fetch, &subject, data.error_code)?;
        let (readable_end, aborted) = match isolation {
            Isolation::ReadCommitted => (data.last_stable_offset, data.aborted_transactions),
            Isolation::ReadUncommitted => (data.high_watermark, None),
        };
        if readable_end <= self.offset {
            unavailable()?;
        }
        let records = data.records.and_then(|records| records.into_memory()).unwrap_or_default();
        let (offset, identity) = (self.offset, self.identity);
        let found = Fetched::find(at.clone(), offset, records, aborted)
            .map_err(|cause| ConsumerError::Damaged { partition: at.clone(), offset, cause })?;
        let is_same = |found: Self| {
            let epochs = found.leader_epoch().zip(self.leader_epoch());
            found == *self && epochs.is_none_or(|(found, stored)| found == stored)
        };
        Ok(match found {
            AtOffset::Record(record) if is_same(Self::after(identity, &record)) => Verdict::Valid,
            AtOffset::Record(_) | AtOffset::Hidden => Verdict::Diverged,
            // Compaction may have removed a new record that had taken the offset.
            AtOffset::Removed => match self.epoch_end(client, at).await? {
                Some(end) if end <= offset => Verdict::Diverged,
                _ => Verdict::Unknown,
            },
        })
    }

    fn request(&self, at: &TopicPartition, id: TopicId, isolation: Isolation) -> FetchRequest {
        // A limit of 1 byte fetches exactly one batch, because a broker always sends the first batch whole (KIP-74).
        let partition = FetchPartition {
            partition: at.partition,
            fetch_offset: self.offset,
            partition_max_bytes: 1,
            ..Default::default()
        };
        let topic = FetchTopic {
            topic: (&*at.topic).into(),
            topic_id: id,
            partitions: vec![partition],
            ..Default::default()
        };
        FetchRequest {
            isolation_level: i8::from(isolation == Isolation::ReadCommitted),
            topics: vec![topic],
            ..Default::default()
        }
    }
}

fn subject_of(at: &TopicPartition) -> Subject {
    Subject::Partition { topic: at.topic.to_string(), partition: at.partition }
}

/// It uses ListOffsets because that, unlike Fetch, never returns a new leader's stale high watermark.
async fn high_watermark(client: &Client, at: &TopicPartition) -> Result<i64, AdminError> {
    let partitions = [(at.key(), OffsetSpec::Latest)].into();
    let listed = client.run(ListOffsets { partitions, ..Default::default() }).await;
    let end = listed.into_values().next().transpose()?.and_then(|it| it.offset);
    end.ok_or_else(|| AdminError::NotAnswered { api: ApiKey::ListOffsets, subject: subject_of(at) })
}

fn check(api: ApiKey, subject: &Subject, code: i16) -> Result<(), ConsumerError> {
    let refusal = Refusal::from_code(api, || subject.clone(), code, None);
    refusal.map_or(Ok(()), |refusal| Err(AdminError::from(refusal).into()))
}

impl fmt::Display for Verdict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Valid => "the position belongs to the log",
            Self::Unknown => "retention or compaction has removed the record before the position",
            Self::OtherCluster => "the position belongs to another cluster",
            Self::OtherTopic => "the topic was deleted and created again",
            Self::Diverged => "the log was restored from a backup or has lost records",
        })
    }
}
