//! Buffers a log's appends since its last sync began, so that they can be written to the journal. Buffering stops once
//! they are too large for that.

use super::{JOURNALED_BYTES_MAX, Journal, MemoryReservation};
use crate::log::LogIdentity;
use bytes::Bytes;
use headwater_types::EndOffset;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize};

/// Contiguous bytes appended to one segment.
#[derive(Clone, Debug)]
pub(crate) struct Extent {
    /// The segment's base offset.
    pub base: i64,
    /// The position in the segment at which the bytes start.
    pub position: u64,
    /// The end offset of the records in these bytes.
    pub end: EndOffset,
    pub pieces: Vec<Bytes>,
    pub bytes: usize,
}

/// A log's unsynced appends.
#[derive(Debug, Default)]
pub(crate) struct UnsyncedAppends {
    extents: Vec<Extent>,
    reservation: Option<MemoryReservation>,
    bytes: usize,
    /// Whether some appended bytes were not buffered for the journal. If so, the log's own files must be fsynced.
    incomplete: bool,
}

impl UnsyncedAppends {
    /// Records an append, and keeps its bytes (`pieces`) for the journal until [`take`](Self::take) is called.
    pub fn push(
        &mut self,
        segment: i64,
        position: u64,
        end: EndOffset,
        pieces: impl Iterator<Item = Bytes>,
        bytes: usize,
        budget: &Arc<AtomicUsize>,
    ) {
        let fits = !self.incomplete && self.bytes.saturating_add(bytes) <= JOURNALED_BYTES_MAX;
        let Some(retained) = fits.then(|| MemoryReservation::try_acquire(bytes, budget)).flatten()
        else {
            return self.discard();
        };
        self.bytes += bytes;
        match &mut self.reservation {
            Some(reservation) => reservation.merge(retained),
            None => self.reservation = Some(retained),
        }
        match self.extents.last_mut() {
            Some(last) if last.base == segment => {
                last.pieces.extend(pieces);
                last.bytes += bytes;
                last.end = end;
            }
            _ => {
                let pieces = pieces.collect();
                self.extents.push(Extent { base: segment, position, end, pieces, bytes });
            }
        }
    }

    /// Drops the appends that were buffered for the journal, so that the next sync fsyncs the log's own files instead.
    pub fn discard(&mut self) {
        *self = Self { incomplete: true, ..Self::default() };
    }

    /// Takes the data to journal; `None` if the log's own files must be synced.
    pub fn take(&mut self) -> Option<(Vec<Extent>, Option<MemoryReservation>)> {
        let taken = std::mem::take(self);
        (!taken.incomplete).then_some((taken.extents, taken.reservation))
    }
}

/// The part of a sync plan that the journal needs.
#[derive(Debug)]
pub(crate) struct JournalPlan {
    pub journal: Arc<Journal>,
    pub identity: Arc<LogIdentity>,
    /// The log's directory.
    pub dir: PathBuf,
    /// Counts the log's truncations.
    pub truncations: Arc<AtomicU64>,
    /// The appended data; `None` if the log's own files must be synced.
    pub extents: Option<Vec<Extent>>,
    /// Whether the sync is complete only once the journal has also durably recorded the log's new durable end.
    pub must_journal_end: bool,
    /// The memory reservation for `extents`.
    pub _reservation: Option<MemoryReservation>,
}
