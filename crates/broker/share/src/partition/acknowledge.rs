//! Ends record locks when a member acknowledges the records, its share session ends, or the locks expire.

use super::runs::{Lock, Run, State};
use super::{Cause, SharePartition};
use headwater_types::ErrorCode;
use std::ops::Range;

const GAP: i8 = 0;
const ACCEPT: i8 = 1;
const RELEASE: i8 = 2;
const REJECT: i8 = 3;
const RENEW: i8 = 4;

/// An acknowledgement batch, as the client has sent it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Ack<'a> {
    /// The first offset.
    pub first: i64,
    /// The last offset, inclusive.
    pub last: i64,
    /// The acknowledgement types: either a single one for the whole range, or one per offset.
    pub types: &'a [i8],
}

/// The error for acknowledgements that were rejected.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Refusal {
    /// The Kafka error code.
    pub code: ErrorCode,
    /// The reason, for the client.
    pub message: &'static str,
}

impl SharePartition {
    /// Applies all acknowledgements or none. Requests a state write to the share coordinator and returns its number;
    /// the response must wait for that write. Offsets before the start offset are ignored. Overdue locks expire first,
    /// even if the call fails.
    ///
    /// # Errors
    /// `INVALID_REQUEST` for malformed or unordered batches and for offsets beyond all acquired ones.
    /// `INVALID_RECORD_STATE` if the member does not hold a record.
    pub fn acknowledge(
        &mut self,
        member: &str,
        acks: &[Ack<'_>],
        now_ms: u64,
    ) -> Result<u64, Refusal> {
        self.expire(now_ms);
        validate_batches(acks)?;
        self.check_locks(member, acks)?;
        let write = self.next_write_number();
        let ranges = acks.iter().flat_map(|ack| ranges_of(*ack));
        self.runs.change(ranges, |run, kind| match kind {
            GAP => run.state = State::Skipped,
            ACCEPT => {
                run.state = State::Accepted;
                self.counts.accepted += run.records();
            }
            RELEASE => {
                run.unlock(true, self.limits.delivery_count, write);
                self.counts.released += run.records();
            }
            REJECT => {
                run.state = if self.limits.has_dead_letters {
                    State::Archiving { cause: Cause::Rejected, write }
                } else {
                    State::Archived
                };
                self.counts.rejected += run.records();
            }
            _ => {
                if let State::Acquired(lock) = &mut run.state {
                    lock.deadline_ms = now_ms.saturating_add(self.limits.lock_ms);
                }
                self.counts.renewed += run.records();
            }
        });
        self.request_write();
        self.archive_and_advance();
        Ok(write)
    }

    fn check_locks(&self, member: &str, acks: &[Ack<'_>]) -> Result<(), Refusal> {
        let bad_state = |message| Err(Refusal { code: ErrorCode::InvalidRecordState, message });
        let (start, end) = (self.runs.start(), self.runs.end());
        let mut last = None;
        for ack in acks.iter().filter(|ack| ack.last >= start) {
            if start == end {
                return bad_state("The partition has no acquired records.");
            }
            if ack.last >= end {
                let message = "The batch ends after the acquired records.";
                return Err(Refusal { code: ErrorCode::InvalidRequest, message });
            }
            if last == Some(ack.first) {
                return bad_state("Two batches acknowledge the same record.");
            }
            for run in self.runs.overlapping(ack.first..ack.last + 1) {
                match run.lock() {
                    None => {
                        return bad_state("The record is not acquired. Its lock may have expired.");
                    }
                    Some(lock) if *lock.member != *member => {
                        return bad_state("Another member holds the record.");
                    }
                    Some(_) => {}
                }
            }
            last = Some(ack.last);
        }
        Ok(())
    }

    /// Releases all locks of a member. The delivery counts are not decremented.
    pub fn release_member(&mut self, member: &str) {
        let records = self.unlock(|lock| *lock.member == *member);
        self.counts.released += records;
    }

    /// Releases the locks whose deadline has come.
    pub fn expire(&mut self, now_ms: u64) {
        let records = self.unlock(|lock| lock.deadline_ms <= now_ms);
        self.counts.expired += records;
    }

    /// When the next lock expires.
    pub fn next_deadline_ms(&self) -> Option<u64> {
        self.runs.iter().filter_map(Run::lock).map(|lock| lock.deadline_ms).min()
    }

    /// Releases the locks for which `has_ended` is true, and returns how many records were released.
    fn unlock(&mut self, has_ended: impl Fn(&Lock) -> bool) -> u64 {
        let (mut records, write) = (0, self.next_write_number());
        for run in self.runs.iter_mut() {
            if run.lock().is_some_and(&has_ended) {
                run.unlock(false, self.limits.delivery_count, write);
                records += run.records();
            }
        }
        if records > 0 {
            self.request_write();
            self.archive_and_advance();
        }
        records
    }
}

/// Validates the structure of the acknowledgement batches. As in Kafka, a batch that begins at the previous one's last
/// offset passes here, but fails later when the record locks are checked.
fn validate_batches(acks: &[Ack<'_>]) -> Result<(), Refusal> {
    let mut last = -1;
    for ack in acks {
        let types = ack.types.len() as u64;
        let message = if ack.first > ack.last {
            "The batch ends before it begins."
        } else if ack.first < last {
            "The batches overlap or are out of order."
        } else if types == 0 || (types > 1 && ack.last.abs_diff(ack.first) != types - 1) {
            "A batch needs one acknowledge type, or one for each offset."
        } else if ack.types.iter().any(|kind| !(GAP..=RENEW).contains(kind)) {
            "The acknowledge type is unknown."
        } else {
            last = ack.last;
            continue;
        };
        return Err(Refusal { code: ErrorCode::InvalidRequest, message });
    }
    Ok(())
}

/// Splits a validated batch into ranges of offsets with the same acknowledge type.
fn ranges_of(ack: Ack<'_>) -> impl Iterator<Item = (Range<i64>, i8)> {
    let mut end = ack.first;
    ack.types.chunk_by(|one, next| one == next).filter_map(move |equal| {
        let first = end;
        end = if ack.types.len() == 1 { ack.last + 1 } else { first + equal.len() as i64 };
        equal.first().map(|kind| (first..end, *kind))
    })
}
