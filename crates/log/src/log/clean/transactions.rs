//! Tracks which records belong to aborted transactions, and when compaction may remove a commit or abort marker.
//!
//! Records of an aborted transaction are removed immediately. An abort or commit marker must stay while any batch of
//! its transaction exists, and then for another `delete.retention.ms`, because a consumer may have read the records but
//! not the marker.

use crate::log::head::ParsedHeader;
use crate::log::marker::Marker;
use crate::log::types::AbortedTransaction;
use headwater_types::{EndOffset, Offset, ProducerId};
use std::collections::{BTreeMap, BTreeSet};

/// Tracks the state of transactions while compaction reads the log's batches in offset order.
#[derive(Debug, Default)]
pub(super) struct Transactions {
    /// The first offset of each aborted transaction, keyed by producer id and the offset of its abort marker.
    aborted: BTreeMap<(i64, i64), i64>,
    /// The producers for which compaction has read a transactional batch since their last transaction marker.
    with_batches: BTreeSet<i64>,
    written: OutputTransactions,
}

/// The open transactions in the output, from which the new transaction index is built, just as recovery would build it
/// from the remaining batches. The old index must not be copied: it may list a transaction whose marker was removed,
/// and a consumer would then skip all later records of that producer.
#[derive(Debug, Default)]
struct OutputTransactions {
    /// The first offset of each open transaction, by producer id. `producer` is the reverse map.
    first: BTreeMap<i64, i64>,
    producer: BTreeMap<i64, i64>,
}

impl Transactions {
    pub fn new(aborted: impl IntoIterator<Item = AbortedTransaction>) -> Self {
        let entry = |one: AbortedTransaction| ((one.producer.0, one.last.0), one.first.0);
        Self { aborted: aborted.into_iter().map(entry).collect(), ..Self::default() }
    }

    /// Whether the records of a batch were aborted.
    pub fn is_aborted(&self, head: &ParsedHeader) -> bool {
        let from = (head.producer, head.last);
        head.is_transactional()
            && self.aborted.range(from..=(head.producer, i64::MAX)).next().is_some_and(
                // Check that the aborted transaction began at or before this batch, because the producer's next abort
                // marker may belong to a later transaction.
                |(_, first)| *first <= head.base,
            )
    }

    /// Records that compaction has read a data batch, so that the commit or abort marker of its transaction is kept.
    pub fn on_batch_read(&mut self, head: &ParsedHeader) {
        if head.is_transactional() {
            self.with_batches.insert(head.producer);
        }
    }

    /// Processes a control batch. Returns whether it may be removed, because no batch of its transaction remains. An
    /// already emptied control batch, kept only for producer state, may be removed too.
    pub fn on_control_batch_read(&mut self, head: &ParsedHeader, marker: Option<&Marker>) -> bool {
        match marker {
            Some(marker) if marker.ends_transaction().is_none() => false,
            Some(_) => !self.with_batches.remove(&head.producer),
            None => head.count == 0,
        }
    }

    /// Records a retained batch. For an abort marker, returns the transaction's index entry.
    pub fn on_batch_written(
        &mut self,
        head: &ParsedHeader,
        marker: Option<&Marker>,
    ) -> Option<AbortedTransaction> {
        let OutputTransactions { first, producer } = &mut self.written;
        if !head.is_control() {
            if head.is_transactional() && !first.contains_key(&head.producer) {
                first.insert(head.producer, head.base);
                producer.insert(head.base, head.producer);
            }
            return None;
        }
        let aborts = marker?.ends_transaction()?;
        let began = first.remove(&head.producer)?;
        producer.remove(&began);
        let stable = producer.keys().next().map_or(head.base + 1, |first| *first);
        aborts.then_some(AbortedTransaction {
            producer: ProducerId(head.producer),
            first: Offset(began),
            last: Offset(head.base),
            last_stable: EndOffset(stable),
        })
    }
}
