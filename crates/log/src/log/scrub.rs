//! The scrubber slowly rechecks cold data.
//!
//! Bit rot goes unnoticed in data that is never read. The scrubber reads closed segments sequentially in small steps,
//! with the same checks as a batch's first read (see [`verified`](super::verified)). It reads through the page cache,
//! so corruption under cached pages is found only after their eviction, which is also the first moment at which it
//! could be served. Indexes are not scrubbed, because they are only hints.

use super::Log;
use super::damage::Damage;
use super::verified::VerifyCursor;
use crate::error::ReadError;
use headwater_types::Offset;
use std::sync::Arc;

/// The position at which scrubbing a log continues.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ScrubCursor {
    segment: i64,
    /// The segment's size when the cursor was made. It changes if the segment is compacted, or truncated and refilled,
    /// and `at` may then be inside a batch.
    size: u64,
    at: VerifyCursor,
}

impl ScrubCursor {
    /// The start of the log.
    pub const START: ScrubCursor = ScrubCursor::segment_start(i64::MIN);

    const fn segment_start(segment: i64) -> Self {
        Self { segment, size: 0, at: VerifyCursor::start(segment) }
    }
}

/// The result of one scrub step.
#[derive(Clone, Debug)]
pub struct ScrubStep {
    /// Bytes that were checked.
    pub bytes: u64,
    /// Where to continue; `None` once all closed segments are checked.
    pub next: Option<ScrubCursor>,
    /// The damage that this scrub step found, if any.
    pub damage: Option<Arc<Damage>>,
}

impl Log {
    /// Checks the closed segment that holds `offset`, and stops serving its damaged parts. Also checks the previous
    /// segment, because damage in one batch can make the next batch look wrong.
    ///
    /// # Errors
    /// When a file cannot be read.
    pub fn check_around(&self, offset: Offset) -> Result<(), ReadError> {
        for (&segment, _) in self.sealed.range(..=offset.0).rev().take(2) {
            self.verify_segment(segment)?;
        }
        Ok(())
    }

    /// Checks the next part of the closed segments, about `budget_bytes` at most. A batch is always checked whole, and
    /// one step never crosses a segment boundary.
    ///
    /// # Errors
    /// A file cannot be read, so its state is unknown. Restart from the beginning later.
    pub fn scrub(&self, cursor: ScrubCursor, budget_bytes: u64) -> Result<ScrubStep, ReadError> {
        let done = ScrubStep { bytes: 0, next: None, damage: None };
        // Skip segments that lie entirely before the log start offset and are only waiting to be removed.
        let mut left = self
            .sealed
            .range(cursor.segment..)
            .filter(|(base, _)| self.log_start < self.segment_end(**base).next());
        let Some((&segment, closed)) = left.next() else { return Ok(done) };
        let behind = left.next().map(|(base, _)| ScrubCursor::segment_start(*base));
        let is_same = segment == cursor.segment && closed.size == cursor.size;
        let from = if is_same { cursor.at } else { VerifyCursor::start(segment) };
        let until = from.position.saturating_add(budget_bytes.max(1));
        match self.verify_range(segment, from, until)? {
            Ok(at) => {
                // Check the index too, because readers trust the entries that point into a verified range.
                let range = from.position..at.position;
                if !self.index_leads_to_batches(segment, Some(from), range)? {
                    self.rebuild_offset_index(segment)?;
                }
                closed.verified.extend_prefix(from.position, at.position);
                let is_through = at.position >= closed.size;
                let here = ScrubCursor { segment, size: closed.size, at };
                let next = if is_through { behind } else { Some(here) };
                Ok(ScrubStep { bytes: at.position - from.position, next, damage: None })
            }
            // Check the whole segment to find where the damage begins.
            Err(_) => {
                let damage = self.verify_segment(segment)?;
                Ok(ScrubStep { bytes: closed.size, next: behind, damage })
            }
        }
    }
}
