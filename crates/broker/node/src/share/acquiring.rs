//! A fetch's work on one share partition: it reads the log, and acquires records.
//!
//! Before a fetch acquires records, a share state write that started after its arrival must succeed. This proves that
//! the broker is still the leader: a deposed one could deliver a record that was already accepted at the new leader.
//! `required_write` is that write's sequence number.

use super::Env;
use super::batches::{BatchRange, ReadSize, is_aborted, walk};
use super::entry::{Entry, FIRST_WRITE, State};
use super::sessions::Session;
use crate::node::Node;
use crate::partition::{Isolation, PartitionError, PartitionRead, ReadRequest};
use headwater_log::{ReadError, ReadSlice};
use headwater_share::{AcquireRequest, Acquired, LogBatch};
use headwater_types::{EndOffset, ErrorCode, LeaderEpoch, Offset, Ticket};
use std::sync::Arc;

/// The maximum number of log reads in one attempt to acquire records. If they yield nothing to deliver, the fetch is
/// woken for another attempt.
const READS_MAX: u32 = 16;
/// The maximum number of batches that one log read offers to the `SharePartition` for acquisition.
const BATCHES_MAX: usize = 16_384;

/// A share fetch's parameters, and how many more records and bytes it can take.
pub(crate) struct Demand<'a> {
    pub ticket: Ticket,
    pub session: &'a Session,
    pub member: &'a Arc<str>,
    pub records_max: usize,
    pub bytes_max: usize,
    pub batch_size: usize,
    pub is_strict: bool,
    pub is_response_empty: bool,
    /// Whether the fetch's maximum wait time has passed.
    pub is_expired: bool,
}

/// The records that a fetch has acquired in a partition.
#[derive(Default)]
pub(crate) struct Delivery {
    pub ranges: Vec<Acquired>,
    /// The whole batches that contain the acquired records.
    pub slices: Vec<ReadSlice>,
    pub records: usize,
    pub bytes: usize,
    /// Whether no more records may be added to the fetch response after these.
    pub ends_response: bool,
    /// The end of the last batch.
    end: EndOffset,
}

/// Why a fetch got no records from a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum NoRecords {
    /// No records are available yet. The fetch is woken when there may be some.
    AwaitingRecords,
    /// A read or write of the share state is in flight. The fetch waits even past its deadline, and is woken when that
    /// operation completes.
    AwaitingState,
    /// Records are available, but cannot be acquired until an in-flight state write completes. Its completion wakes the
    /// fetch.
    Unconfirmed,
    /// The log is not open.
    Unopened,
    /// The share partition's `Entry` was dropped, so the fetch must open a new one.
    Dropped,
    Failed(ErrorCode),
}

impl From<PartitionError> for NoRecords {
    fn from(error: PartitionError) -> Self {
        match error {
            PartitionError::Opening => Self::Unopened,
            // The log and this share partition have different leader epochs. Wait until both have applied the new
            // metadata.
            PartitionError::FencedEpoch { .. } | PartitionError::UnknownEpoch { .. } => {
                Self::AwaitingRecords
            }
            error => Self::Failed(error.code_for_reader()),
        }
    }
}

impl Entry {
    /// Registers a new fetch. Returns the sequence number of the share state write that the fetch must wait for, or 0
    /// for none.
    pub fn register_fetch(self: &Arc<Self>, env: &mut Env<'_>, is_added: bool) -> u64 {
        let state = &mut *self.lock(env);
        state.used_ms = env.now.monotonic_ms;
        let Some(core) = state.core.as_mut().filter(|_| !state.is_dropped) else {
            // The share state is not loaded yet. The fetch needs no state write of its own, because loading ends with a
            // write.
            if !state.is_dropped {
                self.begin_load(state, env);
            }
            return 0;
        };
        if is_added {
            state.writes.for_new_member = core.next_write_number();
            core.request_write();
        }
        let required_write = if state.is_only_replica {
            state.writes.for_new_member
        } else {
            core.next_write_number()
        };
        let required_write =
            if required_write == 0 || core.is_written(required_write) { 0 } else { required_write };
        if is_added {
            self.after_change(state, env);
        }
        required_write
    }

    /// Requests the share state write numbered `required_write` if records are available. Requesting it before
    /// acquiring lets the writes of a fetch's partitions run concurrently. Returns an upper bound on the number of
    /// available records.
    pub fn prepare(self: &Arc<Self>, env: &mut Env<'_>, required_write: u64) -> usize {
        self.change(env, |state, env| {
            let Ok(Some(next)) = self.next_offset(state, env) else { return 0 };
            request_write(state, required_write);
            usize::try_from(state.end.0 - next.0).unwrap_or(usize::MAX)
        })
    }

    /// Returns how many available bytes count toward the fetch's `MinBytes`, up to `bytes_max`. The fetch is woken when
    /// that number changes.
    pub fn available_bytes(
        self: &Arc<Self>,
        env: &mut Env<'_>,
        demand: &Demand<'_>,
    ) -> Result<usize, NoRecords> {
        self.with_loaded_state(env, demand, |state, env| {
            self.refresh(state, env)?;
            let next = self.next_offset(state, env)?.ok_or(NoRecords::AwaitingRecords)?;
            // As in Kafka, treat `MinBytes` as met if the next record is old data that must be loaded from disk.
            if self.log.is_cold(next, 1) {
                return Ok(demand.bytes_max);
            }
            let read = self.read(state, env, next, demand.bytes_max, true)?;
            let position = state.position();
            state.queue.wait(demand.ticket, position);
            let all = read.map(|read| read.records).filter(|read| !state.end.covers(read.next));
            Ok(all.map_or(demand.bytes_max, |read| read.bytes))
        })
    }

    /// Acquires records for a share fetch. The caller must deliver them to the member.
    pub fn acquire(
        self: &Arc<Self>,
        env: &mut Env<'_>,
        demand: &Demand<'_>,
        required_write: u64,
    ) -> Result<Delivery, NoRecords> {
        self.with_loaded_state(env, demand, |state, env| {
            let next = self.next_offset(state, env)?;
            confirm(state, demand, required_write, next.is_some())?;
            let from =
                next.filter(|_| !demand.session.has_ended()).ok_or(NoRecords::AwaitingRecords)?;
            let mut delivery = Delivery::default();
            let ended = self.fill(state, env, demand, from, &mut delivery);
            if !delivery.ranges.is_empty() {
                state.queue.remove(demand.ticket);
                return Ok(delivery);
            }
            ended?;
            if !demand.is_response_empty || state.position().is_none_or(|(next, _)| next == from) {
                return Err(NoRecords::AwaitingRecords);
            }
            // All records that were read had to be skipped. Join the wait queue, so that a fetch is woken to read past
            // them.
            state.queue.wait(demand.ticket, None);
            Ok(delivery)
        })
    }

    /// Whether a fetch waits here for records, and nothing has offered it any. The log may have grown meanwhile.
    pub fn is_idle_for(&self, ticket: Ticket) -> bool {
        let state = self.state.lock();
        state.queue.is_asleep(ticket)
            && state.position().is_some_and(|(next, end)| !end.covers(next))
    }

    /// Removes a fetch from this share partition's wait queue, because it has completed or now uses another `Entry`.
    /// The next waiting fetch moves up.
    pub fn unregister_fetch(self: &Arc<Self>, env: &mut Env<'_>, ticket: Ticket) {
        let state = &mut *self.state.lock();
        state.used_ms = env.now.monotonic_ms;
        self.log.stop_waiting(ticket);
        if state.queue.remove(ticket) {
            self.after_change(state, env);
        }
    }

    /// Like `unregister_fetch`, for a fetch whose connection has closed.
    pub fn abandon_fetch(&self, node: &Node, ticket: Ticket) {
        if self.state.lock().queue.remove(ticket) {
            node.shares.partitions.watch(&self.key);
        }
        self.log.stop_waiting(ticket);
    }

    /// Runs `step` if the share partition's state is loaded. A fetch that has no records yet and must wait is added to
    /// the wait queue.
    fn with_loaded_state<T>(
        self: &Arc<Self>,
        env: &mut Env<'_>,
        demand: &Demand<'_>,
        step: impl FnOnce(&mut State, &mut Env<'_>) -> Result<T, NoRecords>,
    ) -> Result<T, NoRecords> {
        self.change(env, |state, env| {
            if state.is_dropped {
                return Err(NoRecords::Dropped);
            }
            let result = self.load(state, env, demand.ticket).and_then(|()| step(state, env));
            if demand.is_response_empty
                && matches!(result, Err(NoRecords::AwaitingRecords | NoRecords::AwaitingState))
            {
                let position = state.position();
                state.queue.wait(demand.ticket, position);
            }
            result
        })
    }

    /// The next offset to acquire, or `None` if no record is readable there yet.
    fn next_offset(
        &self,
        state: &mut State,
        env: &Env<'_>,
    ) -> Result<Option<Offset>, PartitionError> {
        let Some((next, end)) = state.position() else { return Ok(None) };
        if end.covers(next) {
            return Ok(Some(next));
        }
        self.refresh(state, env)?;
        Ok(state.position().filter(|(next, end)| end.covers(*next)).map(|(next, _)| next))
    }

    /// Reads the log and acquires records until the fetch's limits in `demand` are reached, or no more records are
    /// available.
    fn fill(
        &self,
        state: &mut State,
        env: &mut Env<'_>,
        demand: &Demand<'_>,
        mut from: Offset,
        delivery: &mut Delivery,
    ) -> Result<(), NoRecords> {
        // The number of reads that yielded nothing to deliver. Each doubles the size of the next one.
        let mut misses = 0;
        for _ in 0..READS_MAX {
            let is_empty = demand.is_response_empty && delivery.ranges.is_empty();
            let records = demand.records_max.saturating_sub(delivery.records);
            let capacity = demand.bytes_max.saturating_sub(delivery.bytes);
            let bytes =
                state.read_size.bytes_for(records).saturating_mul(1 << misses).min(capacity);
            if records == 0 || capacity == 0 || delivery.ends_response {
                break;
            }
            if self.log.is_cold(from, bytes)
                && self.log.wait_for_warm(from, bytes, demand.ticket, env.out)
            {
                return Err(NoRecords::AwaitingRecords);
            }
            let had = delivery.ranges.len();
            // The end of the batches that were offered for acquisition. If an earlier offset is still available
            // afterwards, the `SharePartition` has stopped on purpose, so the loop ends.
            let mut offered_end = from.as_end();
            let mut is_unread = false;
            match self.read(state, env, from, bytes, is_empty)? {
                None => {}
                Some(read) if read.records.bytes > 0 => {
                    let request = AcquireRequest {
                        member: demand.member,
                        max_records: records,
                        batch_size: demand.batch_size,
                        is_strict: demand.is_strict,
                        is_response_empty: is_empty,
                    };
                    offered_end = acquire_from_read(
                        state,
                        &request,
                        from,
                        &read,
                        env.now.monotonic_ms,
                        delivery,
                    )?;
                }
                Some(_) if self.log.wait_for_remote(from, demand.ticket, env.now, env.out) => {
                    return Err(NoRecords::AwaitingRecords);
                }
                // The read returned nothing. Retry if that can help: a tiered storage download may just have ended, or
                // the next batch may exceed the estimated read size.
                Some(_) => is_unread = is_empty || bytes < capacity,
            }
            misses += u32::from(delivery.ranges.len() == had);
            let Some((next, end)) = state.position() else { break };
            if !end.covers(next) || offered_end.covers(next) || (next == from && !is_unread) {
                break;
            }
            from = next;
        }
        Ok(())
    }

    /// Reads the log at `from`. Returns `None` if the log start has moved past `from`, and then passes the new start to
    /// the `SharePartition`.
    fn read(
        &self,
        state: &mut State,
        env: &Env<'_>,
        from: Offset,
        bytes_max: usize,
        at_least_one: bool,
    ) -> Result<Option<PartitionRead>, PartitionError> {
        let request = ReadRequest {
            offset: from,
            bytes_max,
            at_least_one,
            isolation: match state.config.is_read_committed {
                true => Isolation::ReadCommitted,
                false => Isolation::ReadUncommitted,
            },
            current_epoch: self.epoch,
            last_fetched_epoch: LeaderEpoch::NONE,
        };
        match self.log.read(&request, env.now) {
            Ok(read) => {
                state.update_offsets(read.log_start, read.high_watermark, read.last_stable);
                Ok(Some(read))
            }
            Err(PartitionError::Read(ReadError::OutOfRange { .. })) => {
                self.refresh(state, env).map(|()| None)
            }
            Err(error) => Err(error),
        }
    }
}

/// Requests the share state write with sequence number `number`, unless that write has already started.
fn request_write(state: &mut State, number: u64) {
    if let Some(core) = state.core.as_mut().filter(|core| core.next_write_number() <= number) {
        core.request_write();
    }
}

/// Returns `Ok` once the state write `required_write` has succeeded, so that the fetch may acquire records. Otherwise
/// the error says what the fetch waits for.
fn confirm(
    state: &mut State,
    demand: &Demand<'_>,
    required_write: u64,
    has_records: bool,
) -> Result<(), NoRecords> {
    let number = required_write.max(FIRST_WRITE);
    if state.core.as_ref().is_some_and(|core| core.is_written(number)) {
        return Ok(());
    }
    let is_requested = number <= FIRST_WRITE.max(state.writes.for_new_member);
    let outcome = if !demand.is_response_empty || state.writes.is_failing {
        return Err(NoRecords::AwaitingRecords);
    } else if has_records {
        request_write(state, number);
        NoRecords::Unconfirmed
    } else if is_requested && demand.is_expired {
        // Wait for the pending state write although the fetch has expired. The write may detect an offset reset, which
        // may make records available.
        NoRecords::AwaitingState
    } else {
        return Err(NoRecords::AwaitingRecords);
    };
    state.writes.listen(number, demand.ticket);
    Err(outcome)
}

/// Acquires records from a read at `from`, and adds them and their batches to `delivery`. Returns the end offset of the
/// batches that were offered to the `SharePartition` for acquisition.
fn acquire_from_read(
    state: &mut State,
    request: &AcquireRequest<'_>,
    from: Offset,
    read: &PartitionRead,
    now_ms: u64,
    delivery: &mut Delivery,
) -> Result<EndOffset, NoRecords> {
    let mut batches: Vec<LogBatch> = Vec::new();
    let mut batch_ranges: Vec<BatchRange> = Vec::new();
    let (mut size, mut offered) = (ReadSize::default(), 0_usize);
    let walked = walk(&read.records.slices, |header, batch_range| {
        let (first, last) = (header.base_offset, header.last_offset());
        // Skip empty and aborted batches. Transaction markers are delivered, because clients expect them and
        // acknowledge them as gaps. They are not redelivered, so that they never reach the delivery limit.
        let is_skipped = header.records_count <= 0
            || match header.attributes.is_control() {
                true => state.delivered_end.covers(first),
                false => is_aborted(header, &read.aborted),
            };
        if !is_skipped {
            let count = usize::try_from(last.0 - first.max(from).0 + 1).unwrap_or(0);
            offered = offered.saturating_add(count);
        }
        size.bytes += batch_range.bytes.len();
        size.records += usize::try_from(header.records_count).unwrap_or(0);
        size.batches += 1;
        batches.push(LogBatch { first, last, is_skipped });
        batch_ranges.push(batch_range);
        offered < request.max_records && batches.len() < BATCHES_MAX
    });
    // Report an error from `walk` only if it found no batch. Batches before the error are still delivered.
    let Some((last, core)) = batches.last().zip(state.core.as_mut()) else {
        return Err(walked.err().map_or(NoRecords::AwaitingRecords, NoRecords::Failed));
    };
    state.read_size = size;
    let acquired = core.acquire(request, from, &batches, now_ms);
    let mut sent: Vec<BatchRange> = Vec::new();
    let mut ranges = acquired.ranges.iter().peekable();
    for (batch, batch_range) in batches.iter().zip(&batch_ranges) {
        while ranges.next_if(|range| range.last < batch.first).is_some() {}
        let is_acquired = ranges.peek().is_some_and(|range| range.first <= batch.last);
        if is_acquired && !batch.is_skipped && !delivery.end.covers(batch.last) {
            batch_range.add_to(&mut sent);
            delivery.bytes += batch_range.bytes.len();
            delivery.end = EndOffset::after(batch.last);
        }
    }
    delivery
        .slices
        .extend(sent.iter().filter_map(|batch_range| batch_range.extract(&read.records.slices)));
    state.delivered_end = state.delivered_end.max(delivery.end);
    delivery.records += acquired.records;
    delivery.ends_response = acquired.ends_response;
    delivery.ranges.extend(acquired.ranges);
    Ok(EndOffset::after(last.last))
}
