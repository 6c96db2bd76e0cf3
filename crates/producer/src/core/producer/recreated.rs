//! Repartitions queued records after their topic was recreated with a different partition count.
//!
//! Otherwise one key would end up in two partitions, or records would wait for a partition that no longer exists.

use super::super::batch::{Batch, Content};
use super::super::error::ProduceError;
use super::super::partition::SequenceReset;
use super::super::record::Record;
use super::super::topics::{PartitionSlot, Partitioner};
use super::{Action, Producer, index_of};
use bytes::BytesMut;
use headwater_protocol::records::{BatchError, NewRecord};
use std::ops::Range;
use std::sync::Arc;

impl<T: Clone> Producer<T> {
    /// Moves the topic's queued records to their new partitions. No batch of the topic may be in flight.
    pub(super) fn repartition(&mut self, topic: usize) {
        let Some(known) = self.topics.get_mut(topic) else { return };
        if known.partitions.iter().all(|partition| partition.batches.is_empty()) {
            return;
        }
        let error = ProduceError::TopicRecreated { topic: known.name.to_string() };
        if self.settings.transactional {
            // Fail the transaction instead of moving its records to the recreated topic. They would need new sequence
            // numbers and so a new producer epoch, which only the coordinator can assign.
            return self.fail_transaction(ProduceError::Abortable { cause: Arc::new(error) });
        }
        let mut batches = Vec::new();
        for (index, partition) in known.partitions.iter_mut().enumerate() {
            if partition.identity().is_some() {
                partition.sequence_reset.get_or_insert(SequenceReset::BumpEpoch);
            }
            let from = PartitionSlot { topic, partition: index };
            batches.extend(partition.batches.drain(..).map(|batch| (from, batch)));
        }
        batches.sort_by_key(|(_, batch)| batch.key);
        for (from, mut batch) in batches {
            self.used_bytes = self.used_bytes.saturating_sub(batch.charged_bytes);
            self.incomplete.remove(&batch.key);
            let Some(token) = batch.token.take() else { continue };
            let mut records = batch.range();
            // Fail a batch whose earlier attempt has an unknown outcome. It may already be in the new topic, because
            // older Produce versions identify topics by name only.
            if batch.is_in_doubt || self.move_records(from, batch, &token, &mut records).is_err() {
                self.actions.push(Action::Settle { token, records, outcome: Err(error.clone()) });
            }
        }
    }

    /// Moves a batch's records to their new partitions. Consecutive records for the same partition share a batch. After
    /// an error, `left` has the records that were not moved.
    fn move_records(
        &mut self,
        from: PartitionSlot,
        batch: Batch<T>,
        token: &T,
        left: &mut Range<u32>,
    ) -> Result<(), BatchError> {
        let Some(topic) = self.topics.get_mut(from.topic) else { return Ok(()) };
        let sealed = match batch.content {
            Content::Records(builder) => builder.finish()?,
            Content::Sealed(sealed) => sealed,
            Content::Broken(error) => return Err(error),
            Content::InFlight => return Ok(()),
        };
        let records = sealed.records(usize::MAX)?;
        let mut previous = None;
        for view in records.views() {
            let (view, number) = (view?, left.start);
            let (key, value, headers) = (view.key, view.value, Vec::from_iter(view.headers()));
            let is_pinned = batch.pinned.iter().any(|run| run.contains(&number));
            let partition = is_pinned.then_some(index_of(from));
            let record = Record { partition, key, value, ..Record::default() };
            let partitioner = Partitioner { config: &self.config, random: &mut self.random };
            let chosen = topic.choose_partition(&record, record.bytes_max(), partitioner);
            let continues = previous.replace(chosen) == Some(chosen);
            match chosen.map(|index| topic.partitions.get_mut(index)) {
                Ok(Some(to)) => {
                    if !continues {
                        let key = (batch.key.0, number);
                        to.open(
                            key,
                            token.clone(),
                            batch.opened_ms,
                            BytesMut::new(),
                            &self.settings,
                        );
                        self.incomplete.insert(key);
                    }
                    if let Some(part) = to.batches.back_mut() {
                        part.closed = true;
                        let timestamp = view.timestamp;
                        self.used_bytes +=
                            part.push(NewRecord { timestamp, key, value, headers: &headers })?;
                        if is_pinned {
                            part.pin(number);
                        }
                    }
                }
                Ok(None) | Err(_) => self.actions.push(Action::Settle {
                    token: token.clone(),
                    records: number..number + 1,
                    outcome: Err(ProduceError::UnknownPartition {
                        topic: topic.name.to_string(),
                        partition: chosen.err().unwrap_or(-1),
                        partitions: topic.count,
                    }),
                }),
            }
            left.start += 1;
        }
        Ok(())
    }
}
