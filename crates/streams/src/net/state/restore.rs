//! Brings a state up to the end of its changelogs.

use super::{Changelog, Last, State};
use crate::Header;
use crate::internal::RawRecord;
use crate::net::application::Application;
use crate::net::header_name::header_name;
use crate::net::{StreamsError, wall_ms};
use headwater_client::admin::{ListOffsets, OffsetSpec, PartitionKey};
use headwater_client::{AdminClient, Client};
use headwater_consumer::{
    Batch, Checkpoint, Consumer, ConsumerError, Isolation, OffsetReset, Record, Settings, StartAt,
    TopicPartition, Verdict,
};
use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Poll};

/// Kafka's default of `delete.retention.ms`. A state that is older may have missed tombstones.
const TOMBSTONE_MS: i64 = 86_400_000;

/// No cluster is restored from a backup in less time. After a longer silence a changelog may have another history.
const SILENCE_MS_MAX: u64 = 10_000;

/// The changelogs that do not confirm their checkpoints.
pub(crate) type Verdicts = BTreeMap<TopicPartition, Verdict>;

/// The first offset and the end of each changelog of a state.
pub(crate) type Bounds = Vec<(i64, i64)>;

/// A consumer for changelogs.
pub(crate) fn consumer(application: &Application, client: &Client) -> Consumer {
    let settings = Settings {
        isolation: Isolation::ReadCommitted,
        offset_reset: OffsetReset::None,
        prefetch_bytes: application.memory().buffer_bytes(),
        ..application.settings.consumer.clone()
    };
    Consumer::on(client.clone(), settings)
}

/// The consumer's next batch, if it has one now.
pub(crate) fn poll_batch(
    consumer: &mut Consumer,
    cx: &mut Context<'_>,
) -> Result<Option<Batch>, StreamsError> {
    match pin!(consumer.poll_batch()).poll(cx) {
        Poll::Pending | Poll::Ready(Err(ConsumerError::NothingToRead)) => Ok(None),
        Poll::Ready(batch) => Ok(Some(batch?)),
    }
}

/// The partition that no longer has the offset which was to be read.
pub(crate) fn out_of_range(error: &StreamsError) -> Option<&TopicPartition> {
    let StreamsError::Consume(error) = error else { return None };
    match &**error {
        ConsumerError::OffsetOutOfRange { partition, .. }
        | ConsumerError::TopicRecreated { partition, .. }
        | ConsumerError::Truncated { partition, .. } => Some(partition),
        _ => None,
    }
}

/// The end is the high watermark, because committed records may lie behind a transaction that is still open.
pub(crate) async fn bounds(
    client: &Client,
    changelogs: &[PartitionKey],
) -> Result<Bounds, StreamsError> {
    let starts =
        list_offsets(client, changelogs, OffsetSpec::Earliest, Isolation::ReadUncommitted).await?;
    Ok(starts
        .into_iter()
        .zip(
            list_offsets(client, changelogs, OffsetSpec::Latest, Isolation::ReadUncommitted)
                .await?,
        )
        .collect())
}

pub(crate) async fn verify(
    client: &Client,
    checkpoints: &[(TopicPartition, Checkpoint)],
) -> Result<Verdicts, StreamsError> {
    let mut verdicts = Verdicts::new();
    for (partition, checkpoint) in checkpoints {
        match checkpoint.verify(client, partition, Isolation::ReadCommitted).await? {
            Verdict::Valid => {}
            verdict => _ = verdicts.insert(partition.clone(), verdict),
        }
    }
    Ok(verdicts)
}

pub(crate) async fn list_offsets(
    client: &Client,
    partitions: &[PartitionKey],
    which: OffsetSpec,
    isolation: Isolation,
) -> Result<Vec<i64>, StreamsError> {
    let call = ListOffsets {
        partitions: partitions.iter().map(|key| (key.clone(), which)).collect(),
        read_committed: isolation == Isolation::ReadCommitted,
        ..Default::default()
    };
    let listed = AdminClient::on(client.clone()).list_offsets(call).await;
    // No record may be as young as a time.
    let beyond = matches!(which, OffsetSpec::Timestamp(_)).then_some(i64::MAX);
    let offset =
        |key| {
            listed.get(key).cloned().transpose()?.and_then(|it| it.offset.or(beyond)).ok_or_else(
                || StreamsError::system(format!("the broker names no offset of {key:?}")),
            )
        };
    partitions.iter().map(offset).collect()
}

/// Inlined, because most records have no headers, and then the call costs more than the work.
#[inline]
pub(crate) fn headers_of(record: &Record) -> Vec<Header> {
    let mut headers = Vec::new();
    for header in record.headers() {
        let name = header_name(header.key);
        headers.push(Header { name, value: header.value.map(<[u8]>::to_vec) });
    }
    headers
}

pub(crate) fn raw<'a>(record: &'a Record, headers: &'a [Header]) -> RawRecord<'a> {
    RawRecord { key: record.key(), value: record.value(), timestamp: record.timestamp(), headers }
}

impl Changelog {
    fn checkpoint(&self) -> Option<(TopicPartition, Checkpoint)> {
        let Last::Record(checkpoint) = self.last else { return None };
        Some((self.partition.clone(), checkpoint))
    }
}

impl State {
    pub fn checkpoints(&self) -> Vec<(TopicPartition, Checkpoint)> {
        self.changelogs.iter().filter_map(Changelog::checkpoint).collect()
    }

    /// The checkpoint that the caller must verify before it restores this batch, if the batch ends a silence.
    pub fn checkpoint_in_doubt(
        &mut self,
        batch: &Batch,
        now_ms: u64,
    ) -> Option<(TopicPartition, Checkpoint)> {
        let log = self.changelogs.iter_mut().find(|log| log.partition == *batch.source())?;
        let silence_ms = now_ms.saturating_sub(std::mem::replace(&mut log.heard_ms, now_ms));
        let is_new = batch.first()?.offset() >= log.end;
        log.checkpoint().filter(|_| is_new && silence_ms > SILENCE_MS_MAX)
    }

    pub fn changelog_keys(&self) -> Vec<PartitionKey> {
        self.changelogs
            .iter()
            .map(|log| PartitionKey::new(&*log.partition.topic, log.partition.partition))
            .collect()
    }

    pub fn has_changelog(&self, partition: &TopicPartition) -> bool {
        self.changelogs.iter().any(|log| log.partition == *partition)
    }

    /// Has the consumer read the changelogs from where the stores stand. Stores that do not fit them begin anew.
    pub fn follow(
        &mut self,
        application: &Application,
        bounds: &Bounds,
        verdicts: &Verdicts,
        consumer: &mut Consumer,
    ) -> Result<(), StreamsError> {
        let tombstone_ms = application
            .settings
            .topic_configs
            .get("delete.retention.ms")
            .and_then(|it| it.parse().ok());
        let is_old =
            wall_ms().saturating_sub(self.current_ms) > tombstone_ms.unwrap_or(TOMBSTONE_MS);
        // The marker of the state's own last transaction follows its last record.
        let markers = i64::from(application.settings.exactly_once && !self.is_global());
        let fits = |next: i64, &(start, end): &(i64, i64)| {
            (start..=end).contains(&next) && (!is_old || next + markers >= end)
        };
        let mismatch = self.changelogs.iter().zip(bounds).find_map(|(log, &(start, _))| {
            let verdict = verdicts.get(&log.partition)?;
            // Retention has emptied a quiet log exactly up to the position. A rebuild would only lose rows.
            let is_expired = *verdict == Verdict::Unknown && log.next == Some(start);
            (!is_expired).then(|| format!("{}: {verdict}", log.partition))
        });
        if let Some(reason) = mismatch {
            self.wipe(&reason)?;
        } else if !self
            .changelogs
            .iter()
            .zip(bounds)
            .all(|(log, bounds)| log.next.is_none_or(|next| fits(next, bounds)))
        {
            self.wipe("the state is too old or too new for its changelogs")?;
        }
        for (log, &(start, end)) in self.changelogs.iter_mut().zip(bounds) {
            let next = match log.last {
                Last::Nothing => start,
                Last::Unrecorded => log.next.unwrap_or(start),
                Last::Record(checkpoint) => checkpoint.next_offset().max(start),
            };
            (log.next, log.end, log.heard_ms) = (Some(next), end, consumer.client().now_ms());
            consumer.assign_more([(log.partition.clone(), StartAt::Offset(next))]);
        }
        Ok(())
    }

    pub fn unfollow(&self, consumer: &mut Consumer) {
        self.changelogs.iter().for_each(|log| consumer.unassign(&log.partition));
    }

    pub fn restore(&mut self, batch: &Batch) -> Result<(), StreamsError> {
        let Some(index) = self
            .changelogs
            .iter()
            .find(|log| log.partition == *batch.source())
            .map(|log| log.store)
        else {
            return Ok(());
        };
        let (plan, headers): (_, Vec<_>) =
            (Arc::clone(&self.plan), batch.iter().map(headers_of).collect());
        if let Some((spec, store)) = plan.stores.get(index).zip(self.store(index)) {
            spec.restore(
                store,
                &mut batch.iter().zip(&headers).map(|(record, headers)| raw(record, headers)),
            )?;
        }
        let log = self.changelogs.iter_mut().find(|log| log.partition == *batch.source());
        if let Some((log, record)) = log.zip(batch.last()) {
            log.reach(Checkpoint::after(log.identity, record));
        }
        Ok(())
    }

    /// Takes the consumer's positions, which also pass markers. The stores must have all batches that it gave.
    pub fn advance(&mut self, consumer: &Consumer) {
        let consumer = consumer.handle();
        for log in &mut self.changelogs {
            log.next = log.next.max(consumer.position(&log.partition));
        }
        self.has_caught_up |= self.remaining() == 0;
        if self.changelogs.iter().all(|log| consumer.lag(&log.partition) == Some(0)) {
            self.mark_current(wall_ms());
        }
    }

    /// The offsets up to the ends that the changelogs had when the state began to follow them.
    pub fn remaining(&self) -> u64 {
        self.changelogs
            .iter()
            .map(|log| u64::try_from(log.end - log.next.unwrap_or(0)).unwrap_or(0))
            .sum()
    }

    fn is_global(&self) -> bool {
        self.stores
            .iter()
            .any(|entry| self.plan.stores.get(entry.index).is_some_and(|spec| spec.global))
    }
}
