//! Checking cold data again, slowly.
//!
//! Bits rot where nobody looks. The scrubber reads closed segments from front to back, a little at a
//! time, and checks every batch as it is checked before it is served first (see
//! [`verified`](super::verified)). It reads through the page cache: what is cached there is not read
//! from the medium, so that rot under it is found when the pages have been dropped, which is also
//! the first moment at which it could be served. Indexes are not scrubbed; they are hints.

use super::Log;
use super::damage::Damage;
use super::verified::Footing;
use crate::error::ReadError;
use headwater_types::Offset;
use std::sync::Arc;

/// Where scrubbing a log goes on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ScrubCursor {
    segment: i64,
    /// Bytes that the segment had. One that was compacted, or cut and filled again, has others: there
    /// `at` may be in the middle of a batch.
    size: u64,
    at: Footing,
}

impl ScrubCursor {
    /// At the front of the log.
    pub const START: ScrubCursor = ScrubCursor::front(i64::MIN);

    const fn front(segment: i64) -> Self {
        Self { segment, size: 0, at: Footing::start(segment) }
    }
}

/// What a step of scrubbing came to.
#[derive(Clone, Debug)]
pub struct ScrubStep {
    /// Bytes that were checked.
    pub bytes: u64,
    /// Where to go on; `None` when every closed segment was checked.
    pub next: Option<ScrubCursor>,
    /// Damage that was found just now.
    pub damage: Option<Arc<Damage>>,
}

impl Log {
    /// Checks the closed segment that holds an offset, and takes its damaged parts out of service. It checks the segment before
    /// too, because a batch may only seem wrong beside a damaged predecessor.
    ///
    /// # Errors
    /// When a file cannot be read.
    pub fn check_around(&self, offset: Offset) -> Result<(), ReadError> {
        for (&segment, _) in self.sealed.range(..=offset.0).rev().take(2) {
            self.examine(segment)?;
        }
        Ok(())
    }

    /// Checks at most about `budget_bytes` more of the closed segments: a batch is checked whole, and
    /// one step stays within a segment.
    ///
    /// # Errors
    /// When a file cannot be read: what is there is not known then. Go on at the front another time.
    pub fn scrub(&self, cursor: ScrubCursor, budget_bytes: u64) -> Result<ScrubStep, ReadError> {
        let done = ScrubStep { bytes: 0, next: None, damage: None };
        // Deleted segments that are not gone yet are skipped.
        let mut left = self
            .sealed
            .range(cursor.segment..)
            .filter(|(base, _)| self.log_start < self.segment_end(**base).next());
        let Some((&segment, closed)) = left.next() else { return Ok(done) };
        let behind = left.next().map(|(base, _)| ScrubCursor::front(*base));
        let is_same = segment == cursor.segment && closed.size == cursor.size;
        let from = if is_same { cursor.at } else { Footing::start(segment) };
        let until = from.position.saturating_add(budget_bytes.max(1));
        match self.check_on(segment, from, until)? {
            Ok(at) => {
                // A reader of a checked range believes the index that leads into it.
                let range = from.position..at.position;
                if !self.index_leads_to_batches(segment, Some(from), range)? {
                    self.make_index_anew(segment)?;
                }
                closed.verified.extend_prefix(from.position, at.position);
                let is_through = at.position >= closed.size;
                let here = ScrubCursor { segment, size: closed.size, at };
                let next = if is_through { behind } else { Some(here) };
                Ok(ScrubStep { bytes: at.position - from.position, next, damage: None })
            }
            // Where it begins, only the whole segment can tell.
            Err(_) => {
                let damage = self.examine(segment)?;
                Ok(ScrubStep { bytes: closed.size, next: behind, damage })
            }
        }
    }
}
