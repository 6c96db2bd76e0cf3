//! The records of producers' transactions that have not ended yet.
//!
//! A transactional record takes effect when its transaction commits, unless a later record with the same key has been
//! applied by then. Compaction also keeps the later record, so reloading gives the same state.

use bytes::Bytes;
use headwater_types::ProducerId;
use std::collections::BTreeMap;

/// The records of open transactions. Only the newest record for each producer and key is kept.
pub(crate) struct OpenTransactions<R> {
    /// The uncommitted records by producer and key, each with a sequence number that gives its order in the log.
    by_producer: BTreeMap<ProducerId, BTreeMap<Bytes, (u64, R)>>,
    count: u64,
}

impl<R> Default for OpenTransactions<R> {
    fn default() -> Self {
        Self { by_producer: BTreeMap::new(), count: 0 }
    }
}

impl<R> OpenTransactions<R> {
    pub fn is_empty(&self) -> bool {
        self.by_producer.is_empty()
    }

    /// The records of open transactions, which take effect if their transaction commits.
    pub fn records(&self) -> impl Iterator<Item = &R> {
        self.by_producer.values().flat_map(BTreeMap::values).map(|(_, record)| record)
    }

    /// Tracks a transactional record that was appended to the log.
    pub fn add(&mut self, producer: ProducerId, key: Bytes, record: R) {
        self.count += 1;
        self.by_producer.entry(producer).or_default().insert(key, (self.count, record));
    }

    /// Handles a non-transactional record, which supersedes all pending records with its key.
    pub fn overwrite(&mut self, key: &Bytes) {
        self.remove_older(key, u64::MAX);
    }

    /// Ends the producer's transaction. Returns its records on commit, and none on abort.
    pub fn end(&mut self, producer: ProducerId, commit: bool) -> Vec<R> {
        let written = self.by_producer.remove(&producer).filter(|_| commit).unwrap_or_default();
        let take = |(key, (number, record))| {
            self.remove_older(&key, number);
            record
        };
        written.into_iter().map(take).collect()
    }

    fn remove_older(&mut self, key: &Bytes, number: u64) {
        for written in self.by_producer.values_mut() {
            if written.get(key).is_some_and(|(own, _)| *own < number) {
                written.remove(key);
            }
        }
    }
}
