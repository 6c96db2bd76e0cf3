//! Finds the aborted transactions of a range. If the index of a segment is damaged, its batches tell them.

use super::names::FileKind;
use super::producer_state::Producers;
use super::read::Walk;
use super::recovery::replay;
use super::types::AbortedTransaction;
use super::{INDEX_BYTES_MAX, Log, txn_index};
use crate::disk::{DiskError, read_whole};
use crate::error::ReadError;
use bytes::Bytes;
use headwater_types::Offset;
use std::borrow::Cow;
use std::ops::Range;

impl Log {
    /// Aborted transactions that have records in a range, as a read-committed fetch of that range
    /// needs them.
    ///
    /// # Errors
    /// When an index cannot be read, or both it and records before it are damaged.
    pub fn aborted_transactions(
        &self,
        range: Range<Offset>,
    ) -> Result<Vec<AbortedTransaction>, ReadError> {
        let mut aborted = Vec::new();
        for (base, _) in self.segments() {
            // A transaction stands in the index of the segment that holds its marker.
            if self.segment_end(base).0 <= range.start.0 {
                continue;
            }
            let entries = self.aborted_in(base)?;
            let behind =
                entries.iter().skip(entries.partition_point(|entry| entry.last < range.start));
            for entry in behind {
                aborted.extend(Some(entry).filter(|entry| entry.first < range.end));
                // Followers of earlier releases wrote too high a last stable offset in the middle of a fetch.
                let is_right =
                    !self.end_at_open.covers(entry.last) || entries.last() == Some(entry);
                // A transaction that was aborted later did not begin before this last stable offset.
                if is_right && entry.last_stable.0 >= range.end.0 {
                    return Ok(aborted);
                }
            }
        }
        Ok(aborted)
    }

    /// The transactions whose abort markers are in a segment, in the order of these.
    pub(super) fn aborted_in(&self, base: i64) -> Result<Cow<'_, [AbortedTransaction]>, ReadError> {
        let Some(segment) = self.sealed.get(&base) else {
            return Ok(Cow::Borrowed(self.active.as_ref().map_or(&[], |active| &active.aborted)));
        };
        if let Some(known) = segment.aborted.get() {
            return Ok(Cow::Borrowed(known));
        }
        let entries = match self.read_txn_index(base)?.and_then(|bytes| txn_index::parse(&bytes)) {
            Some(entries) if !entries.is_empty() => return Ok(Cow::Owned(entries)),
            Some(none) => none,
            None => self.replay_aborted(base)?,
        };
        Ok(Cow::Borrowed(segment.aborted.get_or_init(|| entries)))
    }

    /// The bytes of a segment's index. `None` if they do not fit its checksum. The indexes of Apache Kafka and of earlier
    /// releases have none, and are trusted.
    pub(super) fn read_txn_index(&self, base: i64) -> Result<Option<Bytes>, DiskError> {
        let read = |kind| read_whole(&*self.disk, &self.path(base, kind), INDEX_BYTES_MAX);
        let index = read(FileKind::TxnIndex)?.unwrap_or_default();
        let fits =
            read(FileKind::TxnChecksum)?.is_none_or(|stored| txn_index::fits(&index, &stored));
        Ok(fits.then_some(index))
    }

    /// Walks a closed segment, from the newest snapshot of producers before it.
    fn replay_aborted(&self, base: i64) -> Result<Vec<AbortedTransaction>, ReadError> {
        let (mut producers, mut from) = (Producers::default(), base);
        for (&earlier, _) in self.sealed.range(..=base).rev() {
            from = earlier;
            if let Some(lines) = self.read_snapshot(earlier)? {
                producers = Producers::from_lines(&lines);
                break;
            }
        }
        let mut aborted = Vec::new();
        for (&segment, _) in self.sealed.range(from..=base) {
            aborted.clear();
            self.walk(segment, 0, |batch, scanner| {
                aborted.extend(replay(&mut producers, batch, scanner)?);
                Ok(Walk::On)
            })?;
        }
        // A walk passes over damage, which may have held a marker.
        match self.damage().filter(|damage| damage.offset.0 < self.segment_end(base).0) {
            Some(damage) => Err(ReadError::Damaged(damage)),
            None => Ok(aborted),
        }
    }
}
