//! Schedules sending. A partition is checked after an event or when its timer fires. If it has a sendable batch, it
//! joins its leader's ready queue, which is served round-robin.

use super::super::dispatch::{Dispatch, Outgoing, Sealed};
use super::super::limits::REQUEST_FRAME_BYTES;
use super::super::topics::Place;
use super::{Action, Identity, Producer, index_of, millis};
use headwater_types::BrokerId;
use std::collections::VecDeque;

impl<T: Clone> Producer<T> {
    /// Makes all open batches sendable without lingering.
    pub(super) fn hurry(&mut self) {
        if self.rules.hurried == self.next_serial {
            return;
        }
        self.rules.hurried = self.next_serial;
        for place in self.topics.places() {
            if self.topics.partition_mut(place).is_some_and(|p| !p.batches.is_empty()) {
                self.remind(place, 0);
            }
        }
    }

    pub(super) fn remind(&mut self, place: Place, at_ms: u64) {
        let Some(partition) = self.topics.partition_mut(place) else { return };
        if partition.reminder_ms.is_some_and(|known| known <= at_ms) {
            return;
        }
        if let Some(later) = partition.reminder_ms.replace(at_ms) {
            self.agenda.remove(&(later, place));
        }
        self.agenda.insert((at_ms, place));
    }

    /// Checks a partition: expires old batches, adds it to its leader's ready queue if it can send, and sets its next
    /// timer.
    pub(super) fn look(&mut self, now_ms: u64, place: Place) {
        self.give_up_old(now_ms, place);
        let Some(partition) = self.topics.partition_mut(place) else { return };
        if partition.begin_anew() {
            self.identity = None;
        }
        partition.note_lag(now_ms, &self.rules);
        if partition.batches.is_empty() {
            return;
        }
        self.refresh_wanted |= partition.leader.is_none();
        if let Some(leader) = partition.leader
            && partition.listed_at != Some(leader)
            && partition.next(now_ms, &self.rules).is_some()
        {
            partition.listed_at = Some(leader);
            self.lanes.entry(leader).or_default().ready.push_back(place);
        }
        self.note_next_look(now_ms, place);
    }

    pub(super) fn note_next_look(&mut self, now_ms: u64, place: Place) {
        let Some(partition) = self.topics.partition_mut(place) else { return };
        if let Some(at_ms) = partition.next_look_ms(now_ms, &self.rules) {
            self.remind(place, at_ms);
        }
    }

    /// Sends a broker its ready batches, up to the limit on requests in flight.
    pub(super) fn serve(&mut self, now_ms: u64, broker: BrokerId) {
        if self.rules.idempotent && self.identity.is_none() {
            return;
        }
        let Some(mut lane) = self.lanes.remove(&broker) else { return };
        while lane.requests < self.rules.in_flight_max {
            let batches = self.collect(now_ms, broker, &mut lane.ready);
            if batches.is_empty() {
                break;
            }
            lane.requests += 1;
            self.actions.push(Action::Send(Dispatch {
                broker,
                acks: self.config.acks,
                timeout_ms: millis(self.config.request_timeout),
                batches,
                sealed: Sealed::default(),
                transaction: self.transaction.as_ref().map(|open| (open.id.clone(), open.protocol)),
            }));
        }
        self.lanes.insert(broker, lane);
    }

    /// Takes one batch from each ready partition, up to the maximum request size.
    pub(super) fn collect(
        &mut self,
        now_ms: u64,
        broker: BrokerId,
        ready: &mut VecDeque<Place>,
    ) -> Vec<Outgoing> {
        let mut batches = Vec::new();
        let mut more = Vec::new();
        let mut bytes = REQUEST_FRAME_BYTES;
        while let Some(place) = ready.pop_front() {
            let Some(topic) = self.topics.get_mut(place.topic) else { continue };
            let (name, topic_id) = (topic.name.clone(), topic.id);
            let Some(partition) = topic.partitions.get_mut(place.partition) else { continue };
            // Skip a partition that has moved to another leader's queue.
            if partition.listed_at != Some(broker) {
                continue;
            }
            partition.listed_at = None;
            if partition.leader != Some(broker) {
                continue;
            }
            let Some(index) = partition.next(now_ms, &self.rules) else { continue };
            let Some(batch) = partition.batches.get(index) else { continue };
            let (size, waited_ms) = (batch.size_bytes(), now_ms.saturating_sub(batch.opened_ms));
            if !batches.is_empty() && bytes + size > self.config.request_bytes_max {
                partition.listed_at = Some(broker);
                ready.push_front(place);
                break;
            }
            let taken = partition.take(index, self.identity, &self.rules);
            let Some((key, stamp, content)) = taken else { continue };
            bytes += size;
            if partition.next(now_ms, &self.rules).is_some() {
                more.push(place);
            }
            batches.push(Outgoing {
                place,
                key,
                topic: name,
                topic_id,
                partition: index_of(place),
                waited_ms,
                stamp,
                content,
            });
        }
        for place in more {
            if let Some(partition) = self.topics.partition_mut(place) {
                partition.listed_at = Some(broker);
                ready.push_back(place);
            }
        }
        batches.sort_by_key(|batch: &Outgoing| batch.place);
        for batch in &batches {
            // Set a timer, because the partition's next batch may be lingering.
            self.note_next_look(now_ms, batch.place);
        }
        batches
    }

    /// Requests metadata and a producer id if they are needed. Returns the time of the next attempt.
    pub(super) fn ask(&mut self, now_ms: u64) -> u64 {
        let mut next_ms = u64::MAX;
        if !self.refreshing.under_way && !self.topics.is_empty() {
            let due_ms = if self.new_topic {
                0
            } else if self.refresh_wanted {
                self.refreshing.not_before_ms
            } else {
                self.refresh_due_ms
            };
            if due_ms <= now_ms {
                let idle_ms = millis(self.config.metadata_max_idle);
                // A transactional producer keeps the sequence numbers of idle topics, because it cannot bump its epoch.
                let names = if self.rules.transactional {
                    self.topics.in_use(now_ms, idle_ms)
                } else {
                    for used in self.topics.forget_idle(now_ms, idle_ms) {
                        self.outgrow(used);
                    }
                    self.topics.names().map(|name| name.to_string()).collect()
                };
                if self.topics.is_empty() {
                    return u64::MAX;
                }
                self.refreshing.under_way = true;
                (self.new_topic, self.refresh_wanted) = (false, false);
                self.actions.push(Action::Refresh(names));
            } else {
                next_ms = due_ms;
            }
        }
        let nobody = self.rules.idempotent && !self.rules.transactional && self.identity.is_none();
        if nobody && !self.identifying.under_way && !self.topics.is_empty() {
            if self.identifying.not_before_ms <= now_ms {
                self.identifying.under_way = true;
                self.actions.push(Action::Identify);
            } else {
                next_ms = next_ms.min(self.identifying.not_before_ms);
            }
        }
        next_ms
    }

    /// Bumps the epoch past `used`, so that a forgotten partition never restarts its sequence with the same id and
    /// epoch.
    fn outgrow(&mut self, used: Identity) {
        let is_outgrown = |current: &Identity| current.id != used.id || current.epoch > used.epoch;
        if !self.identity.as_ref().is_none_or(is_outgrown) {
            self.identity = used.next();
        }
    }
}
