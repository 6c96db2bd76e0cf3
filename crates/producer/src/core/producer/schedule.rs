//! Schedules sending. A partition is checked after an event or when its timer fires. If it has a sendable batch, it
//! joins its leader's ready queue, which is served round-robin.

use super::super::dispatch::{Dispatch, OutgoingBatch, Sealed};
use super::super::limits::REQUEST_FRAME_BYTES;
use super::super::topics::PartitionSlot;
use super::{Action, Producer, ProducerIdAndEpoch, index_of, millis};
use headwater_types::BrokerId;
use std::collections::VecDeque;

impl<T: Clone> Producer<T> {
    /// Makes all open batches sendable without lingering.
    pub(super) fn skip_linger(&mut self) {
        if self.settings.flush_before_serial == self.next_serial {
            return;
        }
        self.settings.flush_before_serial = self.next_serial;
        for slot in self.topics.slots() {
            if self.topics.partition_mut(slot).is_some_and(|p| !p.batches.is_empty()) {
                self.set_timer(slot, 0);
            }
        }
    }

    pub(super) fn set_timer(&mut self, slot: PartitionSlot, at_ms: u64) {
        let Some(partition) = self.topics.partition_mut(slot) else { return };
        if partition.timer_ms.is_some_and(|known| known <= at_ms) {
            return;
        }
        if let Some(later) = partition.timer_ms.replace(at_ms) {
            self.timers.remove(&(later, slot));
        }
        self.timers.insert((at_ms, slot));
    }

    /// Checks a partition: expires old batches, adds it to its leader's ready queue if it can send, and sets its next
    /// timer.
    pub(super) fn check_partition(&mut self, now_ms: u64, slot: PartitionSlot) {
        self.expire_batches(now_ms, slot);
        let Some(partition) = self.topics.partition_mut(slot) else { return };
        if partition.reset_sequence() {
            self.identity = None;
        }
        partition.update_lag(now_ms, &self.settings);
        if partition.batches.is_empty() {
            return;
        }
        self.refresh_wanted |= partition.leader.is_none();
        if let Some(leader) = partition.leader
            && partition.queued_at != Some(leader)
            && partition.next_sendable(now_ms, &self.settings).is_some()
        {
            partition.queued_at = Some(leader);
            self.queues.entry(leader).or_default().ready.push_back(slot);
        }
        self.schedule_check(now_ms, slot);
    }

    pub(super) fn schedule_check(&mut self, now_ms: u64, slot: PartitionSlot) {
        let Some(partition) = self.topics.partition_mut(slot) else { return };
        if let Some(at_ms) = partition.next_check_ms(now_ms, &self.settings) {
            self.set_timer(slot, at_ms);
        }
    }

    /// Sends a broker its ready batches, up to the limit on requests in flight.
    pub(super) fn send_ready(&mut self, now_ms: u64, broker: BrokerId) {
        if self.settings.idempotent && self.identity.is_none() {
            return;
        }
        let Some(mut queue) = self.queues.remove(&broker) else { return };
        while queue.requests < self.settings.in_flight_max {
            let batches = self.drain_batches(now_ms, broker, &mut queue.ready);
            if batches.is_empty() {
                break;
            }
            queue.requests += 1;
            let waited_ms = batches.iter().map(|batch| batch.waited_ms).max().unwrap_or(0);
            let opened_ms = now_ms.saturating_sub(waited_ms);
            self.actions.push(Action::Send(Dispatch {
                broker,
                acks: self.config.acks,
                timeout_ms: millis(self.config.request_timeout),
                expires_ms: opened_ms.saturating_add(self.settings.delivery_timeout_ms),
                batches,
                sealed: Sealed::default(),
                transaction: self.transaction.as_ref().map(|open| (open.id.clone(), open.protocol)),
            }));
        }
        self.queues.insert(broker, queue);
    }

    /// Takes one batch from each ready partition, up to the maximum request size.
    pub(super) fn drain_batches(
        &mut self,
        now_ms: u64,
        broker: BrokerId,
        ready: &mut VecDeque<PartitionSlot>,
    ) -> Vec<OutgoingBatch> {
        let mut batches = Vec::new();
        let mut more = Vec::new();
        let mut bytes = REQUEST_FRAME_BYTES;
        while let Some(slot) = ready.pop_front() {
            let Some(topic) = self.topics.get_mut(slot.topic) else { continue };
            let (name, topic_id) = (topic.name.clone(), topic.id);
            let Some(partition) = topic.partitions.get_mut(slot.partition) else { continue };
            // Skip a partition that has moved to another leader's queue.
            if partition.queued_at != Some(broker) {
                continue;
            }
            partition.queued_at = None;
            if partition.leader != Some(broker) {
                continue;
            }
            let Some(index) = partition.next_sendable(now_ms, &self.settings) else { continue };
            let Some(batch) = partition.batches.get(index) else { continue };
            let (size, waited_ms) = (batch.size_bytes(), now_ms.saturating_sub(batch.opened_ms));
            if !batches.is_empty() && bytes + size > self.config.request_bytes_max {
                partition.queued_at = Some(broker);
                ready.push_front(slot);
                break;
            }
            let is_in_doubt = batch.is_in_doubt;
            let taken = partition.take(index, self.identity, &self.settings);
            let Some((key, stamp, content)) = taken else { continue };
            bytes += size;
            if partition.next_sendable(now_ms, &self.settings).is_some() {
                more.push(slot);
            }
            batches.push(OutgoingBatch {
                slot,
                key,
                topic: name,
                topic_id,
                partition: index_of(slot),
                waited_ms,
                is_in_doubt,
                stamp,
                content,
            });
        }
        for slot in more {
            if let Some(partition) = self.topics.partition_mut(slot) {
                partition.queued_at = Some(broker);
                ready.push_back(slot);
            }
        }
        batches.sort_by_key(|batch: &OutgoingBatch| batch.slot);
        for batch in &batches {
            // Set a timer, because the partition's next batch may be lingering.
            self.schedule_check(now_ms, batch.slot);
        }
        batches
    }

    /// Requests metadata and a producer id if they are needed. Returns the time of the next attempt.
    pub(super) fn request_metadata_and_id(&mut self, now_ms: u64) -> u64 {
        let mut next_ms = u64::MAX;
        if !self.metadata_request.in_flight && !self.topics.is_empty() {
            let due_ms = if self.new_topic {
                0
            } else if self.refresh_wanted {
                self.metadata_request.not_before_ms
            } else {
                self.refresh_due_ms
            };
            if due_ms <= now_ms {
                let idle_ms = millis(self.config.metadata_max_idle);
                // A transactional producer never forgets idle topics. Dropping their sequence numbers would require an
                // epoch bump, which it cannot do on its own.
                let names = if self.settings.transactional {
                    self.topics.in_use(now_ms, idle_ms)
                } else {
                    for used in self.topics.forget_idle(now_ms, idle_ms) {
                        self.bump_epoch_past(used);
                    }
                    self.topics.names().map(|name| name.to_string()).collect()
                };
                if self.topics.is_empty() {
                    return u64::MAX;
                }
                self.metadata_request.in_flight = true;
                (self.new_topic, self.refresh_wanted) = (false, false);
                self.actions.push(Action::Refresh(names));
            } else {
                next_ms = due_ms;
            }
        }
        let nobody =
            self.settings.idempotent && !self.settings.transactional && self.identity.is_none();
        if nobody && !self.producer_id_request.in_flight && !self.topics.is_empty() {
            if self.producer_id_request.not_before_ms <= now_ms {
                self.producer_id_request.in_flight = true;
                self.actions.push(Action::Identify);
            } else {
                next_ms = next_ms.min(self.producer_id_request.not_before_ms);
            }
        }
        next_ms
    }

    /// Raises the producer's epoch above `used`, the epoch of an idle partition whose state was dropped. If that
    /// partition is used again, it restarts at sequence 0, which needs a new id or epoch.
    fn bump_epoch_past(&mut self, used: ProducerIdAndEpoch) {
        let is_outgrown =
            |current: &ProducerIdAndEpoch| current.id != used.id || current.epoch > used.epoch;
        if !self.identity.as_ref().is_none_or(is_outgrown) {
            self.identity = used.bump_epoch();
        }
    }
}
