//! Writes records, and waits until the state has them.
//!
//! The caller decides each write from the state. So a writer takes a write only if the state has all its earlier writes, and
//! none of them can still arrive.

use crate::fencing::{Plain, Sender};
use crate::follower::Follower;
use crate::limits::{BATCH_OVERHEAD_BYTES, RECORD_BYTES_MAX};
use crate::{Error, Fencing, WriteError};
use bytes::Bytes;
use headwater_client::{ErrorCode, LeaderEpoch};
use headwater_producer::{
    Delivery, ProduceError, Producer, Record, TransactionalProducer, murmur2,
};
use std::ops::Range;
use std::sync::Arc;

type Records = [(Bytes, Option<Bytes>)];

/// The offsets of a write, by partition.
type Spans = Vec<Option<Range<i64>>>;

#[derive(Clone, Copy, Debug, PartialEq)]
enum Standing {
    Settled,
    /// A write is under way, or its outcome is unknown.
    InDoubt,
    Fenced,
}

/// The facts of one partition when a writer caught up.
///
/// A broker that has lost the partition without knowing it names an old end, and the state then lacks records. Such a broker
/// cannot acknowledge a write. So the first write to the partition shows the true end before it is committed.
#[derive(Clone, Copy, Debug)]
struct Baseline {
    leader_epoch: Option<LeaderEpoch>,
    applied: u64,
}

/// Writes to a state topic. It comes from [`StateTopic::writer`](crate::StateTopic::writer).
#[derive(Debug)]
pub struct Writer {
    follower: Arc<Follower>,
    sender: Sender,
    standing: Standing,
    /// By partition, until a write has proved the partition's end.
    baselines: Vec<Option<Baseline>>,
    /// The topic's `max.message.bytes`, as last read.
    bytes_max: usize,
}

impl Writer {
    pub(crate) async fn start(follower: Arc<Follower>, fencing: Fencing) -> Result<Self, Error> {
        follower.check()?;
        let admin = &follower.admin;
        let bytes_max = bytes_max(&follower).await;
        let sender = Sender::start(admin, fencing, bytes_max).await?;
        let baselines = admin.within(admin.spec.timeout, "catch up with", catch_up(&follower));
        let baselines = baselines.await??;
        Ok(Self { follower, sender, standing: Standing::Settled, baselines, bytes_max })
    }

    /// Writes keys with their values, and returns when the state has them. A missing value is a tombstone. A key's partition is
    /// the one that Java's producer chooses.
    ///
    /// With a transactional id the write is atomic. A failed write may then leave aborted records in the log, which consumers
    /// with `read_uncommitted` see until compaction removes them.
    ///
    /// If the future is dropped, the write is in doubt.
    ///
    /// # Errors
    /// See [`WriteError`]. After [`WriteError::Fenced`] the write is not committed.
    pub async fn write(&mut self, records: Vec<(Bytes, Option<Bytes>)>) -> Result<(), WriteError> {
        match self.standing {
            Standing::Settled => {}
            Standing::InDoubt => return Err(WriteError::Refused(Error::Unsettled)),
            Standing::Fenced => return Err(WriteError::Fenced),
        }
        self.follower.check().map_err(WriteError::Refused)?;
        self.check_sizes(&records).await.map_err(WriteError::Refused)?;
        self.standing = Standing::InDoubt;
        let (follower, admin) = (&*self.follower, &self.follower.admin);
        let work = async {
            let spans = match &mut self.sender {
                Sender::Fenced(producer) => {
                    commit(producer, follower, &records, &mut self.baselines).await?
                }
                Sender::Plain(Plain(producer)) => produce(producer, follower, &records).await?,
            };
            follower.reach(&edges(&spans, |span| span.end)).await.map_err(WriteError::InDoubt)
        };
        let outcome = admin.within(admin.spec.timeout, "write to", work).await;
        self.conclude(outcome.map_err(WriteError::InDoubt)?)
    }

    /// Whether the writer takes writes: no write is in doubt, and it does not know of a newer writer.
    pub fn is_settled(&self) -> bool {
        self.standing == Standing::Settled
    }

    /// Waits until a write in doubt is in the state or can never reach it. The state then tells which. It returns at once if no
    /// write is in doubt. It never fences another writer.
    ///
    /// A new writer with the same transactional id also settles the write. A new writer without fencing does not.
    ///
    /// Cancel-safe.
    ///
    /// # Errors
    /// After [`WriteError::InDoubt`], call it again. After [`WriteError::Fenced`], only a new writer knows the outcome.
    pub async fn settle(&mut self) -> Result<(), WriteError> {
        match self.standing {
            Standing::Settled => return Ok(()),
            Standing::InDoubt => {}
            Standing::Fenced => return Err(WriteError::Fenced),
        }
        let (follower, admin) = (&*self.follower, &self.follower.admin);
        let work = async {
            match &mut self.sender {
                Sender::Fenced(producer) => end_transactions(producer).await?,
                // The producer retries until it has an answer. Brokers drop a late copy of an acknowledged batch.
                Sender::Plain(Plain(producer)) => producer.flush().await,
            }
            self.baselines = catch_up(follower).await.map_err(WriteError::InDoubt)?;
            Ok(())
        };
        let outcome = admin.within(admin.spec.timeout, "settle a write to", work).await;
        self.conclude(outcome.map_err(WriteError::InDoubt)?)
    }

    fn conclude(&mut self, outcome: Result<(), WriteError>) -> Result<(), WriteError> {
        self.standing = match outcome {
            Ok(()) | Err(WriteError::Refused(_)) => Standing::Settled,
            Err(WriteError::InDoubt(_)) => Standing::InDoubt,
            Err(WriteError::Fenced) => Standing::Fenced,
        };
        outcome
    }

    /// The broker would refuse the record too, but the write's other records might be in the log by then.
    async fn check_sizes(&mut self, records: &Records) -> Result<(), Error> {
        let sizes =
            records.iter().map(|(key, value)| key.len() + value.as_ref().map_or(0, Bytes::len));
        let bytes = sizes.max().unwrap_or(0) + BATCH_OVERHEAD_BYTES;
        if bytes > self.bytes_max {
            // An operator may have raised the limit.
            self.bytes_max = bytes_max(&self.follower).await;
        }
        if bytes > self.bytes_max {
            let topic = self.follower.admin.name().to_owned();
            return Err(Error::TooLarge { topic, bytes, bytes_max: self.bytes_max });
        }
        Ok(())
    }
}

/// If the topic's limit cannot be read, only the broker applies it.
async fn bytes_max(follower: &Follower) -> usize {
    let admin = &follower.admin;
    let read = tokio::time::timeout(admin.spec.timeout, admin.config("max.message.bytes")).await;
    let limit = read.ok().and_then(|text| text.ok()??.parse().ok());
    limit.unwrap_or(RECORD_BYTES_MAX).min(RECORD_BYTES_MAX)
}

async fn catch_up(follower: &Follower) -> Result<Vec<Option<Baseline>>, Error> {
    let epochs = leader_epochs(follower);
    follower.catch_up().await?;
    let each = epochs.into_iter().zip(follower.places());
    Ok(each
        .map(|(leader_epoch, at)| Some(Baseline { leader_epoch, applied: at.applied }))
        .collect())
}

fn leader_epochs(follower: &Follower) -> Vec<Option<LeaderEpoch>> {
    let cluster = follower.admin.client.cluster();
    let leaders = (0..).map(|index| cluster.leader(follower.admin.name(), index));
    leaders.take(follower.partitions).map(|leader| Some(leader?.1)).collect()
}

async fn commit(
    producer: &mut TransactionalProducer,
    follower: &Follower,
    records: &Records,
    baselines: &mut [Option<Baseline>],
) -> Result<Spans, WriteError> {
    let transaction = producer.begin();
    let sent = async {
        let mut deliveries = Vec::with_capacity(records.len());
        for (key, value) in records {
            let delivery = transaction.send(record(follower, key, value.as_deref())).await;
            deliveries.push(delivery.map_err(|cause| Error::produce(&cause))?);
        }
        let (spans, failure) = acknowledged(follower, deliveries).await;
        failure.map_or(Ok(()), |cause| Err(Error::produce(&cause)))?;
        check_baselines(follower, &spans, baselines).await?;
        Ok(spans)
    };
    let spans = match sent.await {
        Ok(spans) => spans,
        Err(cause) => {
            return Err(match transaction.abort().await {
                Err(cause @ ProduceError::Fenced { .. }) => ended(&cause),
                // The producer repeats a failed abort before its next transaction.
                _ => WriteError::Refused(cause),
            });
        }
    };
    match transaction.commit().await {
        Ok(()) => Ok(spans),
        Err(cause @ ProduceError::Fenced { .. }) => Err(ended(&cause)),
        Err(cause @ ProduceError::Abortable { .. }) => {
            Err(WriteError::Refused(Error::produce(&cause)))
        }
        Err(cause) => Err(WriteError::InDoubt(Error::produce(&cause))),
    }
}

/// Fails if the state lacked records of a written partition when the writer caught up. See [`Baseline`].
async fn check_baselines(
    follower: &Follower,
    spans: &Spans,
    baselines: &mut [Option<Baseline>],
) -> Result<(), Error> {
    let mut doubted = Vec::new();
    let each = baselines.iter_mut().zip(spans).zip(leader_epochs(follower));
    for ((baseline, span), leader_epoch) in each {
        let baseline = baseline.take_if(|_| span.is_some());
        doubted
            .push(baseline.filter(|it| it.leader_epoch != leader_epoch || leader_epoch.is_none()));
    }
    if doubted.iter().all(Option::is_none) {
        return Ok(());
    }
    follower.reach(&edges(spans, |span| span.start)).await?;
    let mut each = doubted.into_iter().zip(follower.places());
    if each.any(|(baseline, place)| baseline.is_some_and(|it| it.applied != place.applied)) {
        return Err(Error::Outdated { topic: follower.admin.name().to_owned() });
    }
    Ok(())
}

/// Waits until the producer has committed or aborted all its transactions.
async fn end_transactions(producer: &mut TransactionalProducer) -> Result<(), WriteError> {
    // Both errors mean here that the producer has ended.
    if let Err(cause @ (ProduceError::Fenced { .. } | ProduceError::CommitInDoubt { .. })) =
        producer.settle_commit().await
    {
        return Err(ended(&cause));
    }
    // An empty transaction sends no request, and ends after the abort of a dropped one.
    producer.begin().commit().await.map_err(|cause| match cause {
        ProduceError::Fenced { .. } => ended(&cause),
        cause => WriteError::InDoubt(Error::produce(&cause)),
    })
}

async fn produce(
    producer: &Producer,
    follower: &Follower,
    records: &Records,
) -> Result<Spans, WriteError> {
    let mut deliveries = Vec::with_capacity(records.len());
    for (key, value) in records {
        match producer.send(record(follower, key, value.as_deref())).await {
            Ok(delivery) => deliveries.push(delivery),
            Err(cause) if deliveries.is_empty() => {
                return Err(WriteError::Refused(Error::produce(&cause)));
            }
            Err(cause) => return Err(WriteError::InDoubt(Error::produce(&cause))),
        }
    }
    let (spans, failure) = acknowledged(follower, deliveries).await;
    let Some(cause) = failure else { return Ok(spans) };
    // An earlier attempt may have been stored, unless the records themselves are at fault.
    let cause = Error::produce(&cause);
    match cause.is_too_large() && spans.iter().all(Option::is_none) {
        true => Err(WriteError::Refused(cause)),
        false => Err(WriteError::InDoubt(cause)),
    }
}

/// A newer writer is the usual cause, and the caller decides whether that is a fault: SQL servers take turns this way.
/// The log names the other causes, such as an expired transactional id.
fn ended(cause: &ProduceError) -> WriteError {
    if is_superseded(cause) {
        tracing::debug!(%cause, "a newer epoch has fenced the writer");
    } else {
        tracing::warn!(%cause, "the writer has ended");
    }
    WriteError::Fenced
}

/// Brokers before KIP-588 answer INVALID_PRODUCER_EPOCH.
fn is_superseded(cause: &ProduceError) -> bool {
    matches!(cause.error_code(), Some(ErrorCode::ProducerFenced | ErrorCode::InvalidProducerEpoch))
}

/// The offsets of the acknowledged records, and the first failure.
async fn acknowledged(
    follower: &Follower,
    deliveries: Vec<Delivery>,
) -> (Spans, Option<ProduceError>) {
    let (mut spans, mut failure): (Spans, _) = (vec![None; follower.partitions], None);
    for delivery in deliveries {
        let place = match delivery.await {
            Ok(place) => place,
            Err(cause) => {
                failure.get_or_insert(cause);
                continue;
            }
        };
        let span = usize::try_from(place.partition).ok().and_then(|index| spans.get_mut(index));
        match span.zip(place.offset) {
            Some((span, offset)) => {
                span.get_or_insert(offset.0..offset.0).end = offset.0.saturating_add(1);
            }
            None => {
                let (topic, partition) = (place.topic.to_string(), place.partition);
                failure.get_or_insert(ProduceError::NotAnswered { topic, partition });
            }
        }
    }
    (spans, failure)
}

fn edges(spans: &Spans, edge: impl Fn(&Range<i64>) -> i64) -> Vec<i64> {
    spans.iter().map(|span| span.as_ref().map_or(0, &edge)).collect()
}

/// The writer chooses the partition itself, because the follower does not read partitions that were added later.
fn record<'a>(follower: &'a Follower, key: &'a [u8], value: Option<&'a [u8]>) -> Record<'a> {
    let partitions = i32::try_from(follower.partitions).unwrap_or(i32::MAX);
    let partition = (murmur2(key) & i32::MAX).checked_rem(partitions).unwrap_or(0);
    Record { value, ..Record::to(follower.admin.name()).key(key).partition(partition) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use headwater_client::{ApiKey, Refusal, Subject};

    #[test]
    fn only_a_newer_epoch_ends_a_writer_without_a_warning() {
        for (code, expected) in [
            (ErrorCode::ProducerFenced, true),
            (ErrorCode::InvalidProducerEpoch, true),
            (ErrorCode::InvalidProducerIdMapping, false),
            (ErrorCode::TransactionalIdAuthorizationFailed, false),
        ] {
            let refusal =
                Refusal::from_code(ApiKey::EndTxn, || Subject::Cluster, code.code(), None);
            let cause = ProduceError::Fenced { cause: refusal.unwrap().into() };
            assert_eq!(is_superseded(&cause), expected, "{cause}");
        }
    }
}
