//! A fetch's work on one share partition: it reads the log, and acquires records.
//!
//! A fetch acquires only after the success of a state write that began after the fetch arrived. That write's number is
//! the fetch's *mark*. Otherwise a deposed leader could deliver a record whose acceptance the new leader has confirmed.

use super::Env;
use super::batches::{Place, ReadSize, is_aborted, walk};
use super::entry::{Entry, FIRST_WRITE, State};
use super::sessions::Session;
use crate::node::Node;
use crate::partition::{Isolation, PartitionError, PartitionRead, ReadRequest};
use headwater_log::{ReadError, ReadSlice};
use headwater_share::internal::{Acquired, LogBatch, Want};
use headwater_types::{EndOffset, ErrorCode, LeaderEpoch, Offset, Ticket};
use std::sync::Arc;

/// The maximum number of reads in one attempt. If they yield nothing to deliver, the fetch is woken again.
const READS_MAX: u32 = 16;
/// The maximum number of batches that one read passes to the core.
const BATCHES_MAX: usize = 16_384;

/// The rest of a fetch that is still to be filled.
pub(crate) struct Demand<'a> {
    pub ticket: Ticket,
    pub session: &'a Session,
    pub member: &'a Arc<str>,
    pub records_max: usize,
    pub bytes_max: usize,
    pub batch_size: usize,
    pub is_strict: bool,
    pub is_response_empty: bool,
    /// Whether the fetch's wait is over.
    pub is_late: bool,
}

/// The records that a fetch has acquired in a partition.
#[derive(Default)]
pub(crate) struct Delivery {
    pub ranges: Vec<Acquired>,
    /// The whole batches that hold them.
    pub slices: Vec<ReadSlice>,
    pub records: usize,
    pub bytes: usize,
    /// Whether the response must hold nothing more.
    pub ends_response: bool,
    /// The end of the last batch.
    end: EndOffset,
}

/// Why a fetch got no records from a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Outcome {
    /// The fetch is woken when there may be records.
    Waits,
    /// A state read or write is in flight. Its completion wakes the fetch, so even an expired fetch waits.
    Soon,
    /// There are records, but the state write that must precede acquiring is still in flight. Its completion wakes the
    /// fetch.
    Unconfirmed,
    /// The log is not open.
    Unopened,
    /// The fetch needs a new entry.
    Dropped,
    Failed(ErrorCode),
}

impl From<PartitionError> for Outcome {
    fn from(error: PartitionError) -> Self {
        match error {
            PartitionError::Opening => Self::Unopened,
            // The log or the entry has not applied the new metadata yet.
            PartitionError::FencedEpoch { .. } | PartitionError::UnknownEpoch { .. } => Self::Waits,
            error => Self::Failed(error.code_for_reader()),
        }
    }
}

impl Entry {
    /// Registers a new fetch. Returns its mark: the number of the state write that it must wait for, or 0 for none.
    pub fn arrive(self: &Arc<Self>, env: &mut Env<'_>, is_added: bool) -> u64 {
        let state = &mut *self.lock(env);
        state.used_ms = env.now.monotonic_ms;
        let Some(core) = state.core.as_mut().filter(|_| !state.is_dropped) else {
            // No mark is needed, because loading ends with a write.
            if !state.is_dropped {
                self.begin_load(state, env);
            }
            return 0;
        };
        if is_added {
            state.writes.for_new_member = core.mark();
            core.request_write();
        }
        let mark = if state.is_alone { state.writes.for_new_member } else { core.mark() };
        let mark = if mark == 0 || core.is_written(mark) { 0 } else { mark };
        if is_added {
            self.settle(state, env);
        }
        mark
    }

    /// Requests the state write `mark` if there are records, so that the writes of several partitions run concurrently.
    /// Returns an upper bound on the number of records.
    pub fn prepare(self: &Arc<Self>, env: &mut Env<'_>, mark: u64) -> usize {
        self.change(env, |state, env| {
            let Ok(Some(next)) = self.next_offset(state, env) else { return 0 };
            request_write(state, mark);
            usize::try_from(state.end.0 - next.0).unwrap_or(usize::MAX)
        })
    }

    /// How many bytes there are for `MinBytes`, up to `bytes_max`. The fetch is woken when that changes.
    pub fn measure(
        self: &Arc<Self>,
        env: &mut Env<'_>,
        demand: &Demand<'_>,
    ) -> Result<usize, Outcome> {
        self.visit(env, demand, |state, env| {
            self.refresh(state, env)?;
            let next = self.next_offset(state, env)?.ok_or(Outcome::Waits)?;
            // As in Kafka, older data is enough for any minimum.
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

    /// Acquires records. The caller has to send them.
    pub fn acquire(
        self: &Arc<Self>,
        env: &mut Env<'_>,
        demand: &Demand<'_>,
        mark: u64,
    ) -> Result<Delivery, Outcome> {
        self.visit(env, demand, |state, env| {
            let next = self.next_offset(state, env)?;
            confirm(state, demand, mark, next.is_some())?;
            let from = next.filter(|_| !demand.session.has_ended()).ok_or(Outcome::Waits)?;
            let mut delivery = Delivery::default();
            let ended = self.fill(state, env, demand, from, &mut delivery);
            if !delivery.ranges.is_empty() {
                state.queue.remove(demand.ticket);
                return Ok(delivery);
            }
            ended?;
            if !demand.is_response_empty || state.position().is_none_or(|(next, _)| next == from) {
                return Err(Outcome::Waits);
            }
            // Every record so far was skipped. The queue wakes a fetch to continue reading.
            state.queue.wait(demand.ticket, None);
            Ok(delivery)
        })
    }

    /// Removes a fetch that is answered or uses another entry. The next waiting fetch takes its place.
    pub fn leave(self: &Arc<Self>, env: &mut Env<'_>, ticket: Ticket) {
        let state = &mut *self.state.lock();
        state.used_ms = env.now.monotonic_ms;
        self.log.stop_waiting(ticket);
        if state.queue.remove(ticket) {
            self.settle(state, env);
        }
    }

    /// Like `leave`, for a fetch whose connection has closed.
    pub fn forget(&self, node: &Node, ticket: Ticket) {
        if self.state.lock().queue.remove(ticket) {
            node.shares.partitions.watch(&self.key);
        }
        self.log.stop_waiting(ticket);
    }

    /// Runs `step` once the entry is loaded, and queues a fetch that has to wait.
    fn visit<T>(
        self: &Arc<Self>,
        env: &mut Env<'_>,
        demand: &Demand<'_>,
        step: impl FnOnce(&mut State, &mut Env<'_>) -> Result<T, Outcome>,
    ) -> Result<T, Outcome> {
        self.change(env, |state, env| {
            if state.is_dropped {
                return Err(Outcome::Dropped);
            }
            let result = self.load(state, env, demand.ticket).and_then(|()| step(state, env));
            if demand.is_response_empty && matches!(result, Err(Outcome::Waits | Outcome::Soon)) {
                let position = state.position();
                state.queue.wait(demand.ticket, position);
            }
            result
        })
    }

    /// The first offset that can be acquired, if the log has it.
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

    /// Reads and acquires until the demand is met or nothing more can be had.
    fn fill(
        &self,
        state: &mut State,
        env: &mut Env<'_>,
        demand: &Demand<'_>,
        mut from: Offset,
        delivery: &mut Delivery,
    ) -> Result<(), Outcome> {
        // The number of reads that yielded nothing to deliver. Each doubles the size of the next one.
        let mut misses = 0;
        for _ in 0..READS_MAX {
            let is_empty = demand.is_response_empty && delivery.ranges.is_empty();
            let records = demand.records_max.saturating_sub(delivery.records);
            let room = demand.bytes_max.saturating_sub(delivery.bytes);
            let bytes = state.read_size.bytes_for(records).saturating_mul(1 << misses).min(room);
            if records == 0 || room == 0 || delivery.ends_response {
                break;
            }
            if self.log.is_cold(from, bytes)
                && self.log.wait_for_warm(from, bytes, demand.ticket, env.out)
            {
                return Err(Outcome::Waits);
            }
            let had = delivery.ranges.len();
            // If the core leaves an offset before this end unacquired, it has stopped on purpose.
            let mut offered_end = from.as_end();
            let mut is_unread = false;
            match self.read(state, env, from, bytes, is_empty)? {
                None => {}
                Some(read) if read.records.bytes > 0 => {
                    let want = Want {
                        member: demand.member,
                        max_records: records,
                        batch_size: demand.batch_size,
                        is_strict: demand.is_strict,
                        is_response_empty: is_empty,
                    };
                    offered_end = take(state, &want, from, &read, env.now.monotonic_ms, delivery)?;
                }
                Some(_) if self.log.wait_for_remote(from, demand.ticket, env.now, env.out) => {
                    return Err(Outcome::Waits);
                }
                // A download may just have ended, or the next batch is larger than the last ones.
                Some(_) => is_unread = is_empty || bytes < room,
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

    /// `None` if the log start has moved past `from`. The core is then updated with the new start.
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
                state.note_ends(read.log_start, read.high_watermark, read.last_stable);
                Ok(Some(read))
            }
            Err(PartitionError::Read(ReadError::OutOfRange { .. })) => {
                self.refresh(state, env).map(|()| None)
            }
            Err(error) => Err(error),
        }
    }
}

/// Requests the state write with this number, unless it has already begun.
fn request_write(state: &mut State, number: u64) {
    if let Some(core) = state.core.as_mut().filter(|core| core.mark() <= number) {
        core.request_write();
    }
}

/// Succeeds if the fetch may acquire.
fn confirm(
    state: &mut State,
    demand: &Demand<'_>,
    mark: u64,
    has_records: bool,
) -> Result<(), Outcome> {
    let number = mark.max(FIRST_WRITE);
    if state.core.as_ref().is_some_and(|core| core.is_written(number)) {
        return Ok(());
    }
    let is_requested = number <= FIRST_WRITE.max(state.writes.for_new_member);
    let outcome = if !demand.is_response_empty || state.writes.is_failing {
        return Err(Outcome::Waits);
    } else if has_records {
        request_write(state, number);
        Outcome::Unconfirmed
    } else if is_requested && demand.is_late {
        // That write may detect an offset reset, which may make records available.
        Outcome::Soon
    } else {
        return Err(Outcome::Waits);
    };
    state.writes.listen(number, demand.ticket);
    Err(outcome)
}

/// Acquires records of a read at `from`, and adds them to a delivery with their batches. Returns the end of the batches
/// that the core has seen.
fn take(
    state: &mut State,
    want: &Want<'_>,
    from: Offset,
    read: &PartitionRead,
    now_ms: u64,
    delivery: &mut Delivery,
) -> Result<EndOffset, Outcome> {
    let mut batches: Vec<LogBatch> = Vec::new();
    let mut places: Vec<Place> = Vec::new();
    let (mut size, mut offered) = (ReadSize::default(), 0_usize);
    let walked = walk(&read.records.slices, |header, place| {
        let (first, last) = (header.base_offset, header.last_offset());
        // Clients expect transaction markers, and acknowledge them as gaps. None is delivered twice, so none reaches
        // the delivery limit.
        let is_skipped = header.records_count <= 0
            || match header.attributes.is_control() {
                true => state.delivered_end.covers(first),
                false => is_aborted(header, &read.aborted),
            };
        if !is_skipped {
            let count = usize::try_from(last.0 - first.max(from).0 + 1).unwrap_or(0);
            offered = offered.saturating_add(count);
        }
        size.bytes += place.bytes.len();
        size.records += usize::try_from(header.records_count).unwrap_or(0);
        size.batches += 1;
        batches.push(LogBatch { first, last, is_skipped });
        places.push(place);
        offered < want.max_records && batches.len() < BATCHES_MAX
    });
    // Records before an error are still delivered.
    let Some((last, core)) = batches.last().zip(state.core.as_mut()) else {
        return Err(walked.err().map_or(Outcome::Waits, Outcome::Failed));
    };
    state.read_size = size;
    let acquired = core.acquire(want, from, &batches, now_ms);
    let mut sent: Vec<Place> = Vec::new();
    let mut ranges = acquired.ranges.iter().peekable();
    for (batch, place) in batches.iter().zip(&places) {
        while ranges.next_if(|range| range.last < batch.first).is_some() {}
        let is_acquired = ranges.peek().is_some_and(|range| range.first <= batch.last);
        if is_acquired && !batch.is_skipped && !delivery.end.covers(batch.last) {
            place.add_to(&mut sent);
            delivery.bytes += place.bytes.len();
            delivery.end = EndOffset::after(batch.last);
        }
    }
    delivery.slices.extend(sent.iter().filter_map(|place| place.cut(&read.records.slices)));
    state.delivered_end = state.delivered_end.max(delivery.end);
    delivery.records += acquired.records;
    delivery.ends_response = acquired.ends_response;
    delivery.ranges.extend(acquired.ranges);
    Ok(EndOffset::after(last.last))
}
