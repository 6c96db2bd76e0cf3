//! One partition's batches, oldest first: which may go now, under which number, and what becomes
//! of it when the order is in danger.
//!
//! With idempotence each batch carries the producer's id and epoch and the number of its first
//! record; the broker takes only the one that continues its count, and knows a repeated one. So:
//!
//! * A batch gets its number when it is first sent and keeps it, whatever happens.
//! * One that was sent before goes only when it is the oldest, and nothing new goes meanwhile.
//! * The first one of a count goes alone: a broker that knows nothing of a producer takes whatever
//!   comes, and would begin with the second where the first failed.
//! * A batch may have been lost in front of others (refused, or given up). Nobody here reckons out
//!   whether: the broker says so of the oldest one. Then, once nothing is under way, the partition
//!   *begins anew*: the next epoch, counted from 0 (KIP-360). What is still in a socket with the
//!   old epoch is refused by the broker, so nothing can be written twice.
//! * A partition that was forgotten, having been idle, counts with another epoch when it is back: the
//!   broker remembers its last batches, and would take new ones for repeats of them.
//! * A transactional producer never raises an epoch itself. A lost batch fails its transaction, and the coordinator gives
//!   the next one a new epoch.

use super::batch::{Batch, BatchKey, Content, advance};
use super::limits::FIRST_BATCH_BYTES;
use super::producer::Identity;
use bytes::BytesMut;
use headwater_client::core::{Backoff, BackoffPolicy};
use headwater_protocol::records::{Compression, HEADER_BYTES, ProducerStamp};
use headwater_types::BrokerId;
use std::collections::VecDeque;

/// Why a partition must count anew.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Anew {
    /// The broker misses batches, or knows nothing of the producer.
    NextEpoch,
    /// The broker knows a higher epoch of the producer: only another id helps.
    NextId,
}

/// What the partitions of a producer have in common.
#[derive(Clone, Copy, Debug)]
pub(super) struct Rules {
    pub linger_ms: u64,
    /// Batches before this number do not linger: somebody flushes, or needs their memory.
    pub hurried: u64,
    pub delivery_timeout_ms: u64,
    /// A partition whose oldest batch waits longer for its broker lags; `u64::MAX` where none does.
    pub availability_timeout_ms: u64,
    pub in_flight_max: usize,
    pub idempotent: bool,
    pub transactional: bool,
    pub compression: Compression,
}

#[derive(Debug)]
pub(super) struct Partition<T> {
    /// Who takes its batches; `None` while it is not known.
    pub leader: Option<BrokerId>,
    /// Oldest first; only the last one may be open.
    pub batches: VecDeque<Batch<T>>,
    /// In whose list of partitions to be served it stands.
    pub listed_at: Option<BrokerId>,
    /// Its entry in the producer's agenda.
    pub reminder_ms: Option<u64>,
    /// Whether its broker keeps it waiting: others take its records, if they can.
    pub lags: bool,
    /// Nothing is sent before.
    pub resume_ms: u64,
    pub backoff: Backoff,
    identity: Option<Identity>,
    next_sequence: i32,
    /// Set when the broker's count does not continue with the oldest batch.
    pub anew: Option<Anew>,
    /// Whether the broker has taken a batch of this count.
    pub established: bool,
    /// Whether its batches wait until the coordinator has added it to the transaction.
    pub awaits_coordinator: bool,
    /// Batches with a request.
    under_way: usize,
    /// Who has them.
    sent_to: Option<BrokerId>,
    /// What the last batch took, rounded up: the next one will hardly take more.
    capacity_bytes: usize,
}

impl<T> Partition<T> {
    pub fn new(policy: BackoffPolicy, seed: u64) -> Self {
        Self {
            leader: None,
            batches: VecDeque::new(),
            listed_at: None,
            reminder_ms: None,
            lags: false,
            resume_ms: 0,
            backoff: Backoff::new(policy, seed),
            identity: None,
            next_sequence: 0,
            anew: None,
            established: false,
            awaits_coordinator: false,
            under_way: 0,
            sent_to: None,
            capacity_bytes: FIRST_BATCH_BYTES,
        }
    }

    /// With what it counts its records, if it has begun to.
    pub fn identity(&self) -> Option<Identity> {
        self.identity
    }

    /// Whether a record fits the batch that is open.
    pub fn has_room(&self, bytes: usize, batch_bytes: usize) -> bool {
        self.batches.back().is_some_and(|batch| batch.has_room(bytes, batch_bytes))
    }

    /// Closes the batch that is open, if there is one.
    pub fn close_last(&mut self) -> bool {
        let Some(last) = self.batches.back_mut().filter(|last| !last.closed) else { return false };
        last.closed = true;
        self.capacity_bytes = last.size_bytes().next_power_of_two();
        true
    }

    /// Bytes that a batch will want which begins with a record of so many.
    pub fn wanted_bytes(&self, bytes: usize) -> usize {
        self.capacity_bytes.max(HEADER_BYTES + bytes)
    }

    /// Opens a batch behind the others.
    pub fn open(
        &mut self,
        key: BatchKey,
        token: T,
        opened_ms: u64,
        buffer: BytesMut,
        rules: &Rules,
    ) {
        self.batches.push_back(Batch::open(key, token, opened_ms, buffer, rules));
    }

    /// The batch that may go now.
    pub fn next(&self, now_ms: u64, rules: &Rules) -> Option<usize> {
        let elsewhere = self.under_way > 0 && self.sent_to != self.leader;
        let in_flight_max =
            if rules.idempotent && !self.established { 1 } else { rules.in_flight_max };
        if self.leader.is_none()
            || elsewhere
            || now_ms < self.resume_ms
            || self.anew.is_some()
            || self.awaits_coordinator
            || self.under_way >= in_flight_max
        {
            return None;
        }
        // The broker remembers the last five batches of a producer. One that is sent again may be one
        // of them, and those behind it must not push it out.
        let repeats = |batch: &Batch<T>| batch.is_under_way() && batch.attempts > 1;
        if rules.idempotent && self.batches.front().is_some_and(repeats) {
            return None;
        }
        let index = self.batches.iter().position(|batch| !batch.is_under_way())?;
        let batch = self.batches.get(index)?;
        let may = if batch.attempts > 0 { index == 0 } else { batch.due_ms(rules) <= now_ms };
        may.then_some(index)
    }

    /// Takes the records of a batch away, numbered. `identity` is what a partition begins with that
    /// has none; without one an idempotent batch cannot go.
    pub fn take(
        &mut self,
        index: usize,
        identity: Option<Identity>,
        rules: &Rules,
    ) -> Option<(BatchKey, Option<ProducerStamp>, Content)> {
        let is_outdated = rules.transactional && self.identity != identity;
        if rules.idempotent && (self.identity.is_none() || is_outdated) {
            self.identity = Some(identity?);
            self.next_sequence = 0;
            self.established = false;
        }
        let batch = self.batches.get_mut(index)?;
        if !batch.closed {
            batch.closed = true;
            self.capacity_bytes = batch.size_bytes().next_power_of_two();
        }
        if let Some(Identity { id, epoch }) = self.identity
            && batch.stamp.is_none()
        {
            batch.stamp = Some(ProducerStamp { id, epoch, base_sequence: self.next_sequence });
            self.next_sequence = advance(self.next_sequence, batch.records);
        }
        batch.attempts += 1;
        self.under_way += 1;
        self.sent_to = self.leader;
        Some((batch.key, batch.stamp, std::mem::replace(&mut batch.content, Content::Away)))
    }

    /// The records of a batch are back; says where it stands.
    pub fn back(&mut self, key: BatchKey, content: Content) -> Option<usize> {
        let index = self.batches.iter().position(|batch| batch.key == key)?;
        let batch = self.batches.get_mut(index)?;
        if batch.is_under_way() {
            batch.content = content;
            self.under_way -= 1;
        }
        Some(index)
    }

    /// Counts anew if it must and nothing is under way. Says whether the producer needs another id.
    pub fn begin_anew(&mut self) -> bool {
        if self.under_way > 0 {
            return false;
        }
        let Some(anew) = self.anew.take() else { return false };
        self.identity = match anew {
            Anew::NextEpoch => self.identity.and_then(Identity::next),
            Anew::NextId => None,
        };
        self.next_sequence = 0;
        self.established = false;
        for batch in &mut self.batches {
            batch.stamp = None;
        }
        self.identity.is_none()
    }

    /// From when on it lags, if nothing happens before.
    fn lags_from_ms(&self, rules: &Rules) -> u64 {
        let lingered = |batch: &Batch<T>| batch.opened_ms.saturating_add(rules.linger_ms);
        let due_ms = self.batches.front().map_or(u64::MAX, lingered);
        due_ms.saturating_add(rules.availability_timeout_ms)
    }

    /// Sees whether it lags.
    pub fn note_lag(&mut self, now_ms: u64, rules: &Rules) {
        self.lags = self.lags_from_ms(rules) <= now_ms;
    }

    /// When it must be looked at again, if nothing happens before.
    pub fn next_look_ms(&self, now_ms: u64, rules: &Rules) -> Option<u64> {
        let untold = self.batches.iter().find(|batch| batch.token.is_some())?;
        let given_up = untold.opened_ms.saturating_add(rules.delivery_timeout_ms);
        let waiting = self.batches.iter().find(|batch| !batch.is_under_way());
        let due = waiting.and_then(|batch| {
            let due = batch.due_ms(rules).max(self.resume_ms);
            // What is due already waits for something else than time.
            (due > now_ms).then_some(due)
        });
        let lags_from = self.lags_from_ms(rules);
        let lags = if lags_from > now_ms { lags_from } else { u64::MAX };
        Some(due.unwrap_or(u64::MAX).min(given_up).min(lags))
    }
}
