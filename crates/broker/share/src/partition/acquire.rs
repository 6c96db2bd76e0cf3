//! Chooses the records for a ShareFetch, and takes their acquisition locks.

use super::runs::{Lock, Runs, State};
use super::{RUNS_MAX, SharePartition, signed};
use headwater_types::Offset;
use std::ops::Range;
use std::sync::Arc;

/// A batch of the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LogBatch {
    /// The first offset.
    pub first: Offset,
    /// The last offset, inclusive.
    pub last: Offset,
    /// Whether the batch must not be delivered, for example because it is aborted or empty.
    pub is_skipped: bool,
}

/// The parameters of a ShareFetch for one partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AcquireRequest<'a> {
    /// The owner of the new locks.
    pub member: &'a Arc<str>,
    /// How many more records fit into the response.
    pub max_records: usize,
    /// A range of new records ends at the first batch boundary after this many records, unless `is_strict` is set.
    pub batch_size: usize,
    /// Whether `max_records` is a strict limit, even if that splits a batch (KIP-1206).
    pub is_strict: bool,
    /// Whether the response has no records yet. Records that are near or at their delivery limit are delivered in
    /// smaller sets, and such a set must be alone in its response.
    pub is_response_empty: bool,
}

/// A range of records that a member has acquired.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Acquired {
    /// The first offset.
    pub first: Offset,
    /// The last offset, inclusive.
    pub last: Offset,
    /// 1 for the first delivery.
    pub delivery_count: i16,
}

/// The result of [`SharePartition::acquire`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Acquisition {
    /// The acquired offset ranges, in ascending order.
    pub ranges: Vec<Acquired>,
    /// The total number of offsets in the ranges.
    pub records: usize,
    /// Whether no more records may be added to the response, because the acquired ones are near or at their delivery
    /// limit.
    pub ends_response: bool,
}

/// How many more offsets may be acquired before the in-flight window is full (`window`), or before the limit on tracked
/// offset ranges, `RUNS_MAX`, is reached (`runs`). Both values may be negative.
#[derive(Clone, Copy)]
pub(super) struct Capacity {
    window: i64,
    runs: i64,
}

impl Capacity {
    pub(super) fn is_full(self) -> bool {
        self.window <= 0 || self.runs <= 0
    }
}

impl SharePartition {
    /// The first offset that a fetch could acquire. Returns `None` if the last state write failed, or if the in-flight
    /// window is full and has no available record.
    pub fn next_offset(&self) -> Option<Offset> {
        if self.writes.has_failed {
            return None;
        }
        match self.runs.iter().find(|run| run.is_available()) {
            Some(run) => Some(Offset(run.offsets.start)),
            None => (!self.capacity().is_full()).then(|| Offset(self.runs.end())),
        }
    }

    /// Locks the available records with the lowest offsets in `batches`, which are the consecutive batches of a log
    /// read at `from`. The first batch may begin before `from`.
    ///
    /// It also archives available offsets that are missing from `batches` or belong to a skipped batch, but only up to
    /// the first record that it does not acquire. If `batches` is empty, nothing changes.
    pub fn acquire(
        &mut self,
        request: &AcquireRequest<'_>,
        from: Offset,
        batches: &[LogBatch],
        now_ms: u64,
    ) -> Acquisition {
        let Some(head) = batches.first() else { return Acquisition::default() };
        let first = from.0.min(head.first.0).max(self.runs.start());
        if self.writes.has_failed || first > self.runs.end() {
            return Acquisition::default();
        }
        let mut plan = Plan {
            runs: &self.runs,
            request,
            delivery_limit: self.limits.delivery_count,
            capacity: self.capacity(),
            steps: Vec::new(),
            records: 0,
            cap: None,
        };
        plan.walk(first, batches);
        let Plan { steps, records, cap, .. } = plan;
        self.apply_steps(&steps, request.member, now_ms);
        let ranges = steps.iter().filter_map(|(offsets, step)| match *step {
            Step::Skip => None,
            Step::Acquire { count } => Some(Acquired {
                first: Offset(offsets.start),
                last: Offset(offsets.end - 1),
                delivery_count: count + 1,
            }),
        });
        Acquisition {
            ranges: ranges.collect(),
            records: usize::try_from(records).unwrap_or(usize::MAX),
            ends_response: records > 0 && cap.is_some(),
        }
    }

    fn apply_steps(&mut self, steps: &[(Range<i64>, Step)], member: &Arc<str>, now_ms: u64) {
        let Some((last, _)) = steps.last() else { return };
        self.runs.extend_to(last.end);
        let deadline_ms = now_ms.saturating_add(self.limits.lock_ms);
        let steps = steps.iter().map(|(range, step)| (range.clone(), (*step, length(range))));
        self.runs.change(steps, |run, (step, size)| {
            let State::Available { delivery_size, .. } = run.state else { return };
            if step == Step::Skip {
                run.state = State::Skipped;
                self.writes.is_due = true;
                return;
            }
            self.counts.acquired += run.records();
            if run.count > 0 {
                self.counts.redelivered += run.records();
            }
            run.state = State::Acquired(Lock {
                member: Arc::clone(member),
                acquired_ms: now_ms,
                deadline_ms,
                delivery_size: if run.count == 0 { size } else { delivery_size },
            });
            run.count += 1;
        });
        self.archive_and_advance();
    }

    pub(super) fn capacity(&self) -> Capacity {
        let mut capacity =
            Capacity { window: signed(self.limits.record_locks), runs: signed(RUNS_MAX) };
        for run in self.runs.iter() {
            capacity.window -= if run.state == State::Skipped { 0 } else { run.size() };
            // An unfinished range counts toward `RUNS_MAX` once per offset, because acknowledgements can split it into
            // single offsets.
            capacity.runs -= if run.is_done() { 1 } else { run.size() };
        }
        capacity
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Step {
    /// Archive the available offsets.
    Skip,
    /// Acquire the offsets. Each has been delivered `count` times so far.
    Acquire { count: i16 },
}

/// Limits how many records a fetch acquires if they have already been delivered many times.
#[derive(Clone, Copy)]
struct DeliveryCap {
    /// The fetch acquires only records with this delivery count.
    count: i16,
    records_max: i64,
}

/// The offsets that one fetch will lock or archive, collected before any state changes.
struct Plan<'a> {
    runs: &'a Runs,
    request: &'a AcquireRequest<'a>,
    delivery_limit: i16,
    capacity: Capacity,
    /// The planned action for each offset range, in ascending order. Beyond the end of `runs`, the ranges are
    /// contiguous.
    steps: Vec<(Range<i64>, Step)>,
    records: i64,
    cap: Option<DeliveryCap>,
}

impl Plan<'_> {
    fn walk(&mut self, mut next: i64, batches: &[LogBatch]) {
        for batch in batches {
            let first = batch.first.0.max(next);
            let end = batch.last.0.saturating_add(1).max(first);
            self.skip(next..if batch.is_skipped { end } else { first });
            if !batch.is_skipped && !self.take_batch(first..end) {
                return;
            }
            next = end;
        }
    }

    fn skip(&mut self, offsets: Range<i64>) {
        if offsets.is_empty() {
            return;
        }
        match self.steps.last_mut() {
            Some((before, Step::Skip)) if before.end == offsets.start => before.end = offsets.end,
            _ => {
                self.capacity.runs -= i64::from(offsets.end > self.runs.end());
                self.steps.push((offsets, Step::Skip));
            }
        }
    }

    /// Takes a batch's available records, as far as the limits allow. Returns whether it took all of them.
    fn take_batch(&mut self, batch: Range<i64>) -> bool {
        let runs = self.runs;
        let records_before = self.records;
        for run in runs.overlapping(batch.clone()) {
            let State::Available { delivery_size, is_released } = run.state else { continue };
            let offsets = run.offsets.start.max(batch.start)..run.offsets.end.min(batch.end);
            let cap = self.delivery_cap(run.count, delivery_size, is_released);
            let rounds_up = !self.request.is_strict && self.records > records_before;
            let wanted = if rounds_up { i64::MAX } else { self.round_up(self.remaining()) };
            if !self.take(offsets, run.count, cap, wanted) {
                return false;
            }
        }
        let new = batch.start.max(runs.end())..batch.end;
        let wanted =
            self.round_up(self.remaining().min(self.capacity.window)).min(self.capacity.runs);
        let records_before = self.records;
        let has_all = self.take(new, 0, None, wanted);
        self.capacity.window -= self.records - records_before;
        self.capacity.runs -= self.records - records_before;
        has_all
    }

    fn remaining(&self) -> i64 {
        signed(self.request.max_records) - self.records
    }

    /// Turns a positive record limit into `i64::MAX`, so that a fetch that acquires part of a batch acquires all of it.
    /// With `is_strict`, returns the limit unchanged.
    fn round_up(&self, records: i64) -> i64 {
        if records > 0 && !self.request.is_strict { i64::MAX } else { records }
    }

    /// Limits how many records are redelivered together, so that a poison record does not cause others to be dropped.
    /// Once the delivery count reaches half the delivery limit, each attempt carries half as many records as the one
    /// before. The final attempt carries a single record.
    fn delivery_cap(
        &self,
        count: i16,
        delivery_size: i64,
        is_released: bool,
    ) -> Option<DeliveryCap> {
        let limit = i32::from(self.delivery_limit);
        // A record is normally delivered alone on its final attempt. Kafka skips that rule if the delivery limit is 2.
        // Headwater skips it at that limit only for explicitly released records, where skipping is harmless.
        let is_exempt = limit == 2 && count == 1 && is_released;
        if i32::from(count) + 1 >= limit && !is_exempt {
            return Some(DeliveryCap { count, records_max: 1 });
        }
        let threshold = ((limit + 1) / 2).max(2);
        let halvings = u32::try_from(i32::from(count) - threshold).ok()? + 1;
        Some(DeliveryCap {
            count,
            records_max: delivery_size.checked_shr(halvings).unwrap_or(0).max(1),
        })
    }

    /// Takes at most `wanted` of these available offsets of one batch. Returns whether it took all of them.
    fn take(
        &mut self,
        offsets: Range<i64>,
        count: i16,
        cap: Option<DeliveryCap>,
        wanted: i64,
    ) -> bool {
        if offsets.is_empty() {
            return true;
        }
        if self.records == 0 {
            if cap.is_some() && !self.request.is_response_empty {
                return false;
            }
            self.cap = cap;
        } else if self.cap.map(|one| one.count) != cap.map(|one| one.count) {
            return false;
        }
        let allowed = self.cap.map_or(i64::MAX, |one| one.records_max - self.records);
        let size = length(&offsets).min(wanted).min(allowed);
        if size <= 0 {
            return false;
        }
        self.records += size;
        let (end, step) = (offsets.start + size, Step::Acquire { count });
        let splits = count == 0 && !self.request.is_strict;
        let range_max = if splits { signed(self.request.batch_size) } else { i64::MAX };
        match self.steps.last_mut() {
            Some((before, kind))
                if *kind == step
                    && before.end == offsets.start
                    && before.end - before.start < range_max =>
            {
                before.end = end;
            }
            _ => self.steps.push((offsets.start..end, step)),
        }
        end == offsets.end
    }
}

fn length(offsets: &Range<i64>) -> i64 {
    offsets.end - offsets.start
}
