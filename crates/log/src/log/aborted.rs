//! Finds the aborted transactions of an offset range. If a segment's index is damaged, they are rebuilt from its
//! batches.

use super::head::crc32c;
use super::names::FileKind;
use super::producer_state::ProducerStateManager;
use super::read::Walk;
use super::recovery::replay;
use super::txn_summary::{BLOCK_ENTRIES, TxnSummary};
use super::types::AbortedTransaction;
use super::{INDEX_BYTES_MAX, Log, txn_index};
use crate::disk::{DiskError, read_whole};
use crate::error::ReadError;
use bytes::Bytes;
use headwater_types::{EndOffset, Offset};
use std::borrow::Cow;
use std::ops::Range;
use std::sync::OnceLock;

const BLOCK_BYTES: usize = BLOCK_ENTRIES * txn_index::ENTRY_BYTES;

/// The aborted transactions of a closed segment. The first reader checks the whole index, and later ones read single blocks.
#[derive(Debug, Default)]
pub(crate) struct AbortedTxnCache {
    /// If the transaction index is intact: its summary, and the checksum of each block.
    in_file: OnceLock<(TxnSummary, Vec<u32>)>,
    /// All entries, held in memory. Used instead of the index file if that file is damaged or the segment has no
    /// aborted transactions.
    in_memory: OnceLock<(TxnSummary, Vec<AbortedTransaction>)>,
}

impl AbortedTxnCache {
    fn cache(&self, entries: Vec<AbortedTransaction>) -> &(TxnSummary, Vec<AbortedTransaction>) {
        self.in_memory.get_or_init(|| (TxnSummary::of(&entries), entries))
    }
}

fn block(entries: &[AbortedTransaction], number: usize) -> &[AbortedTransaction] {
    entries.chunks(BLOCK_ENTRIES).nth(number).unwrap_or_default()
}

impl Log {
    /// Aborted transactions that have records in a range, as a read-committed fetch of that range
    /// needs them.
    ///
    /// # Errors
    /// A transaction index cannot be read, or it is damaged and so are the records needed to rebuild it.
    pub fn aborted_transactions(
        &self,
        range: Range<Offset>,
    ) -> Result<Vec<AbortedTransaction>, ReadError> {
        let mut aborted = Vec::new();
        let mut take = |entries: &[AbortedTransaction]| {
            let overlaps =
                |one: &&AbortedTransaction| range.start <= one.last && one.first < range.end;
            aborted.extend(entries.iter().filter(overlaps));
        };
        // Also search the segments after the range, because a transaction is indexed in the segment that holds its
        // abort marker.
        let holding = self.sealed.range(..=range.start.0).next_back().map_or(0, |(base, _)| *base);
        for (&base, segment) in self.sealed.range(holding..) {
            if self.segment_end(base).0 > range.start.0
                && self.search_closed(base, &segment.aborted, &range, &mut take)?.0 >= range.end.0
            {
                return Ok(aborted);
            }
        }
        if let Some(active) = &self.active {
            let mut summary = active.aborted_summary.lock();
            summary.catch_up(&active.aborted);
            summary.blocks_for(&range).for_each(|number| take(block(&active.aborted, number)));
        }
        Ok(aborted)
    }

    /// Calls `take` with each block of a closed segment's transaction index that `range` needs. Returns
    /// [`TxnSummary::last_stable`].
    fn search_closed(
        &self,
        base: i64,
        known: &AbortedTxnCache,
        range: &Range<Offset>,
        take: &mut impl FnMut(&[AbortedTransaction]),
    ) -> Result<EndOffset, ReadError> {
        if known.in_memory.get().is_none()
            && known.in_file.get().is_none()
            && let Cow::Owned(entries) = self.aborted_in(base)?
        {
            let checksums =
                entries.chunks(BLOCK_ENTRIES).map(|block| crc32c(&txn_index::to_bytes(block)));
            known.in_file.get_or_init(|| (TxnSummary::of(&entries), checksums.collect()));
        }
        if let (None, Some((summary, checksums))) = (known.in_memory.get(), known.in_file.get()) {
            let blocks =
                summary.blocks_for(range).map(|number| self.read_block(base, number, checksums));
            if let Some(blocks) = blocks.collect::<Result<Option<Vec<_>>, _>>()? {
                blocks.iter().for_each(|block| take(block));
                return Ok(summary.last_stable);
            }
        }
        let (summary, entries) = match known.in_memory.get() {
            Some(in_memory) => in_memory,
            // The index file no longer matches its cached checksums, so rebuild the aborted transactions from the
            // batches.
            None => known.cache(self.replay_aborted(base)?),
        };
        summary.blocks_for(range).for_each(|number| take(block(entries, number)));
        Ok(summary.last_stable)
    }

    /// Reads a block of a closed segment's transaction index. `None` if the file is missing or the block fails its
    /// checksum.
    fn read_block(
        &self,
        base: i64,
        number: usize,
        checksums: &[u32],
    ) -> Result<Option<Vec<AbortedTransaction>>, DiskError> {
        let file = match self.disk.open_shared(&self.path(base, FileKind::TxnIndex)) {
            Err(error) if error.is_not_found() => return Ok(None),
            file => file?,
        };
        let mut buffer = [0; BLOCK_BYTES];
        let read = file.read_at(&mut buffer, (number * BLOCK_BYTES) as u64)?;
        let bytes =
            buffer.get(..read).filter(|bytes| checksums.get(number) == Some(&crc32c(bytes)));
        Ok(bytes.and_then(txn_index::parse))
    }

    /// The transactions whose abort markers are in a segment, in marker order.
    pub(super) fn aborted_in(&self, base: i64) -> Result<Cow<'_, [AbortedTransaction]>, ReadError> {
        let Some(segment) = self.sealed.get(&base) else {
            return Ok(Cow::Borrowed(self.active.as_ref().map_or(&[], |active| &active.aborted)));
        };
        if let Some((_, known)) = segment.aborted.in_memory.get() {
            return Ok(Cow::Borrowed(known));
        }
        let entries = match self.read_txn_index(base)?.and_then(|bytes| txn_index::parse(&bytes)) {
            Some(entries) if !entries.is_empty() => return Ok(Cow::Owned(entries)),
            Some(none) => none,
            None => self.replay_aborted(base)?,
        };
        Ok(Cow::Borrowed(&segment.aborted.cache(entries).1))
    }

    /// Reads a segment's transaction index. `None` if it fails its checksum. Indexes from Apache Kafka and earlier
    /// releases have no checksum, and are trusted.
    pub(super) fn read_txn_index(&self, base: i64) -> Result<Option<Bytes>, DiskError> {
        let read = |kind| read_whole(&*self.disk, &self.path(base, kind), INDEX_BYTES_MAX);
        let index = read(FileKind::TxnIndex)?.unwrap_or_default();
        let fits = read(FileKind::TxnChecksum)?
            .is_none_or(|stored| txn_index::matches_checksum(&index, &stored));
        Ok(fits.then_some(index))
    }

    /// Rebuilds a closed segment's aborted transactions by replaying from the newest producer snapshot before it.
    fn replay_aborted(&self, base: i64) -> Result<Vec<AbortedTransaction>, ReadError> {
        let (mut producers, mut from) = (ProducerStateManager::default(), base);
        for (&earlier, _) in self.sealed.range(..=base).rev() {
            from = earlier;
            if let Some(lines) = self.read_snapshot(earlier)? {
                producers = ProducerStateManager::from_snapshot(&lines);
                break;
            }
        }
        let mut aborted = Vec::new();
        for (&segment, _) in self.sealed.range(from..=base) {
            aborted.clear();
            self.walk(segment, 0, |batch, scanner| {
                aborted.extend(replay(&mut producers, batch, scanner)?);
                Ok(Walk::Continue)
            })?;
        }
        // Fail if there is damage in or before this segment. The scan skips damaged data, so it may have missed a
        // transaction marker.
        match self.damage().filter(|damage| damage.offset.0 < self.segment_end(base).0) {
            Some(damage) => Err(ReadError::Damaged(damage)),
            None => Ok(aborted),
        }
    }
}
