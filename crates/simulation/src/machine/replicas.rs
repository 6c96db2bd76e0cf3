//! Reads the replicas on a machine's disk, so that they can be compared with the others.

use super::Machine;
use crate::agenda::Micros;
use bytes::Bytes;
use headwater_log::{
    AbortedTransaction, Disk, Fate, Log, LogConfig, LogDir, LogDirError, LogDirOptions,
    LogIdentity, ReadLimit, ReadSlice,
};
use headwater_node::TRANSACTIONS_TOPIC;
use headwater_protocol::records::{ControlType, ReceivedBatches, RecordView};
use headwater_transaction::{Record, State};
use headwater_types::{
    EndOffset, LeaderEpoch, Offset, ProducerEpoch, ProducerId, SplitMix64, TopicId, TopicPartition,
    Uuid,
};
use std::collections::BTreeMap;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// The size of each log read, in bytes.
const READ_BYTES: usize = 1 << 20;
/// The size limit for decoding a batch's records. Simulated batches are far smaller.
pub(crate) const RECORDS_BYTES_MAX: usize = 1 << 24;

/// One replica of a partition, as the broker would find it after a restart.
#[derive(Debug, Default)]
pub struct Replica {
    /// Its topic's name.
    pub topic: String,
    /// The log start offset.
    pub start: Offset,
    /// The log end offset.
    pub end: EndOffset,
    /// The running broker's high watermark, or 0 if no broker runs.
    pub high_watermark: EndOffset,
    /// A digest of each record, by offset.
    pub records: BTreeMap<i64, u64>,
    /// A digest of each record's key and value, by offset. Empty unless [`Reading::with_contents`] is set.
    pub contents: BTreeMap<i64, u64>,
    /// The offset of each key's newest record, keyed by a digest of the key. Keys whose newest record is a tombstone
    /// are absent. Transactional records count only once they are committed.
    pub table: BTreeMap<u64, i64>,
    /// The leader epochs of its batches, in their order and without repeats.
    pub epochs: Vec<LeaderEpoch>,
    /// The offset of a batch whose epoch differs from the one in the leader epoch cache.
    pub wrong_epoch: Option<Offset>,
    /// The producer and the range of sequence numbers of each idempotent batch, in log order.
    pub sequences: Vec<((ProducerId, ProducerEpoch), Range<i32>)>,
    /// The running broker's last stable offset, or 0 if no broker runs.
    pub last_stable: EndOffset,
    /// The offset of the newest producer snapshot. A snapshot does not record which transaction markers were below the
    /// high watermark, so all markers before this offset count as replicated.
    pub snapshot: i64,
    /// Maps the first offset of each non-empty transaction to the offset of its commit or abort marker, if it has one.
    pub transactions: BTreeMap<i64, Option<i64>>,
    /// The transaction markers by offset. The flag is true if the marker has a higher producer epoch than the
    /// transaction's records.
    pub markers: BTreeMap<i64, (TxnMarker, bool)>,
    /// The entries of the replica's transaction index.
    pub aborted: Vec<AbortedTransaction>,
    /// The PrepareCommit and PrepareAbort records of `__transaction_state`, by offset.
    pub decisions: BTreeMap<i64, TxnMarker>,
}

/// Options for reading a topic's replicas from disk.
#[derive(Clone, Copy, Debug)]
pub struct Reading {
    /// Whether a compaction may have rewritten the batches.
    pub is_compacted: bool,
    /// Whether to compute [`Replica::contents`], which is slow.
    pub with_contents: bool,
}

/// A transaction marker: the producer id, the producer epoch, and `true` for a commit or `false` for an abort.
pub type TxnMarker = (ProducerId, ProducerEpoch, bool);

impl Machine {
    /// Opens a log directory on a copy of the disk, as the broker would after a restart.
    pub(super) fn open_copy(
        &self,
        copy: &Arc<dyn Disk>,
        path: &Path,
    ) -> Result<LogDir, LogDirError> {
        let options = LogDirOptions {
            journal_bytes: self.config.journal_bytes,
            ..LogDirOptions::new(self.config.server.node_id, None, Uuid::ZERO)
        };
        LogDir::open(Arc::clone(copy), path, options)
    }

    /// The partition directories that have no readable topic id, because a power cut interrupted its write, and that
    /// match no partition on this broker. The broker reports such directories but does not delete them.
    pub(crate) fn strays_without_topic_id(&self) -> Vec<PathBuf> {
        let Some(node) = self.node() else { return Vec::new() };
        let view = node.view();
        let found = node.log_dirs().iter().flat_map(|log_dir| log_dir.storage().found());
        let strays = found.filter(|one| {
            let held =
                view.image.topic_id(&one.topic).and_then(|id| view.partition(id, one.partition.0));
            one.topic_id.is_none() && held.is_none()
        });
        strays.map(|one| one.folder.clone()).collect()
    }

    /// Reads all replicas from the disk, skipping topics for which `spared` returns true. If `power_is_lost`, unsynced
    /// data is left out, as after a power cut. Returns `None` while an fsync failure is injected.
    pub fn replicas(
        &self,
        spared: impl Fn(&str) -> bool,
        reading: impl Fn(TopicId) -> Reading,
        power_is_lost: bool,
        now: Micros,
    ) -> Option<BTreeMap<TopicPartition, Result<Replica, String>>> {
        if self.has_failing_sync() {
            return None;
        }
        let fate = if power_is_lost { Fate::Lost } else { Fate::Kept };
        let disk: Arc<dyn Disk> = Arc::new(self.disk.crash(|_| fate));
        let now_ms = self.clock.now(now).wall_ms;
        let mut replicas = BTreeMap::new();
        for path in &self.config.server.log_dirs {
            // Skip a log directory that cannot be opened, so that its replicas count as empty. The `CommittedIsHeld`
            // invariant then reports any missing records.
            let Ok(log_dir) = self.open_copy(&disk, path) else { continue };
            for found in log_dir.found() {
                let Some(topic_id) = found.topic_id.filter(|_| !spared(&found.topic)) else {
                    continue;
                };
                let (topic, partition) = (found.topic.clone(), found.partition);
                let identity = LogIdentity { topic: topic.clone(), topic_id, partition };
                let files = disk.list(&path.join(identity.dir_name())).unwrap_or_default();
                let snapshots = files
                    .iter()
                    .filter_map(|file| file.name.strip_suffix(".snapshot")?.parse().ok());
                let snapshot = snapshots.max().unwrap_or(0);
                let opened = log_dir.open_log(identity, Arc::new(LogConfig::default()), now_ms);
                let replica = opened
                    .map_err(|error| error.to_string())
                    .and_then(|log| read(topic, reading(topic_id), &log));
                let replica = replica.map(|replica| Replica { snapshot, ..replica });
                replicas.insert(TopicPartition { topic: topic_id, partition }, replica);
            }
        }
        if let Some(process) = &self.process {
            for (id, partition) in &process.node().view().partitions {
                if let Some(Ok(replica)) = replicas.get_mut(id)
                    && let Some(ends) = partition.status().ends
                {
                    replica.high_watermark = ends.high_watermark;
                    replica.last_stable = ends.last_stable;
                }
            }
        }
        Some(replicas)
    }
}

/// Each producer's open transaction: its producer epoch, and the keys and offsets of its records.
type OpenTransactions = BTreeMap<ProducerId, (ProducerEpoch, Vec<(u64, i64)>)>;

impl Replica {
    fn end_transaction(&mut self, open: &mut OpenTransactions, ending: TxnMarker, marker: i64) {
        let (producer, epoch, is_commit) = ending;
        let (written_in, written) = open.remove(&producer).unwrap_or((epoch, Vec::new()));
        self.markers.insert(marker, (ending, written_in < epoch));
        self.transactions.extend(written.first().map(|(_, first)| (*first, Some(marker))));
        for (key, offset) in written.into_iter().filter(|_| is_commit) {
            let newest = self.table.entry(key).or_insert(offset);
            *newest = offset.max(*newest);
        }
    }
}

/// Returns the transaction marker that a `__transaction_state` record calls for, if it is a PrepareCommit or
/// PrepareAbort record.
fn decision(key: Option<&[u8]>, value: Option<&[u8]>) -> Option<TxnMarker> {
    let (key, value) = (Bytes::copy_from_slice(key?), value.map(Bytes::copy_from_slice));
    let known = Record::decode(key, value).ok()?.transaction?;
    let ending = (known.producer.id, known.producer.epoch, known.state == State::PrepareCommit);
    matches!(known.state, State::PrepareCommit | State::PrepareAbort).then_some(ending)
}

/// Reads all records of a log into a `Replica`.
fn read(topic: String, reading: Reading, log: &Log) -> Result<Replica, String> {
    let Reading { is_compacted, with_contents } = reading;
    let (start, end) = (log.log_start(), log.log_end());
    let mut replica = Replica { topic, start, end, ..Replica::default() };
    let mut from = log.log_start();
    let limit = ReadLimit { max_bytes: READ_BYTES, at_least_one: true, upper: log.log_end() };
    let (mut open, mut records) = (OpenTransactions::new(), Vec::new());
    while from.0 < log.log_end().0 {
        let read = log.read(from, limit).map_err(|error| error.to_string())?;
        for slice in read.slices {
            let bytes = match slice {
                ReadSlice::Memory(bytes) => bytes,
                ReadSlice::File(slice) => {
                    slice.read(slice.length as usize).map_err(|error| error.to_string())?
                }
            };
            for batch in ReceivedBatches::parse_fetched(bytes).batches {
                let batch = batch.validate().map_err(|error| error.to_string())?;
                let header = batch.header();
                replica.epochs.push(header.leader_epoch);
                let first = header.base_offset.max(start);
                if log.epoch_of(first) != Some(header.leader_epoch) {
                    replica.wrong_epoch.get_or_insert(first);
                }
                if header.base_sequence >= 0 {
                    let end = header.base_sequence.saturating_add(header.records_count);
                    let producer = (header.producer_id, header.producer_epoch);
                    replica.sequences.push((producer, header.base_sequence..end));
                }
                let epoch = u64::from(batch.header().leader_epoch.0.unsigned_abs());
                // Include the batch's CRC in each record's digest, which is cheaper than hashing the values. For
                // compacted topics, hash the values instead, because compaction changes the CRC.
                let of_batch = epoch << 32 | if is_compacted { 0 } else { u64::from(header.crc) };
                let held = batch.records(RECORDS_BYTES_MAX).map_err(|error| error.to_string())?;
                for record in held.views() {
                    let record = record.map_err(|error| error.to_string())?;
                    let key = digest(0, record.key);
                    records.push((
                        record.offset.0,
                        digest(key ^ of_batch, record.value.filter(|_| is_compacted)),
                    ));
                    if with_contents {
                        replica.contents.insert(record.offset.0, content_of(&record));
                    }
                    if replica.topic == TRANSACTIONS_TOPIC {
                        let decision = decision(record.key, record.value);
                        replica.decisions.extend(decision.map(|ending| (record.offset.0, ending)));
                    }
                    if header.attributes.is_control() {
                        let is_commit =
                            record.key.and_then(ControlType::from_key) == Some(ControlType::Commit);
                        let ending = (header.producer_id, header.producer_epoch, is_commit);
                        replica.end_transaction(&mut open, ending, record.offset.0);
                    } else if header.attributes.is_transactional() {
                        let (_, written) = open.entry(header.producer_id).or_insert_with(|| {
                            replica.transactions.insert(record.offset.0, None);
                            (header.producer_epoch, Vec::new())
                        });
                        written.push((key, record.offset.0));
                    } else if record.value.is_some() {
                        replica.table.insert(key, record.offset.0);
                    } else {
                        replica.table.remove(&key);
                    }
                }
            }
        }
        if read.next <= from {
            return Err(format!("nothing can be read at {from}"));
        }
        from = read.next;
    }
    if let Some(damage) = log.damage() {
        return Err(format!("{damage:?}"));
    }
    if !replica.markers.is_empty() {
        replica.aborted =
            log.aborted_transactions(start..end.next()).map_err(|error| error.to_string())?;
    }
    replica.epochs.dedup();
    replica.records = records.into_iter().collect();
    Ok(replica)
}

/// A digest of only a record's key and value, because a broker may change the timestamp and the compression.
pub(crate) fn content_of(record: &RecordView<'_>) -> u64 {
    digest(digest(0, record.key), record.value)
}

fn digest(before: u64, bytes: Option<&[u8]>) -> u64 {
    let Some(bytes) = bytes else { return SplitMix64::mix(before) };
    let (words, rest) = bytes.as_chunks::<8>();
    let words = words.iter().map(|word| u64::from_le_bytes(*word));
    let all = words.chain(rest.iter().copied().map(u64::from));
    let begun = SplitMix64::mix(before ^ (bytes.len() as u64 + 1));
    all.fold(begun, |hash, word| SplitMix64::mix(hash ^ word))
}
