//! What a machine's disk holds of the partitions of a cluster, to be compared with the other replicas.

use super::Machine;
use crate::agenda::Micros;
use headwater_log::{
    Disk, Fate, FolderOptions, Log, LogConfig, LogFolder, LogIdentity, ReadLimit, ReadSlice,
};
use headwater_protocol::records::{ControlType, ReceivedBatches};
use headwater_types::{
    EndOffset, LeaderEpoch, Offset, ProducerEpoch, ProducerId, SplitMix64, TopicPartition, Uuid,
};
use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

/// Bytes of a log that are read at once.
const READ_BYTES: usize = 1 << 20;
/// Bytes of a batch's records that are read at most; those of a simulation are far smaller.
const RECORDS_BYTES_MAX: usize = 1 << 24;

/// One replica of a partition, as the next broker would find it.
#[derive(Debug, Default)]
pub struct Replica {
    /// Its topic's name.
    pub topic: String,
    /// The first offset.
    pub start: Offset,
    /// Just behind the last record.
    pub end: EndOffset,
    /// Everything before it is committed, as the running broker knows. 0 if none runs.
    pub high_watermark: EndOffset,
    /// By offset, a number that differs where records do.
    pub records: BTreeMap<i64, u64>,
    /// By a digest of each key, the offset of its newest record, unless that is a tombstone. Records of a transaction count
    /// from its commit on.
    pub table: BTreeMap<u64, i64>,
    /// The leader epochs of its batches, in their order and without repeats.
    pub epochs: Vec<LeaderEpoch>,
    /// The sequences of each batch of an idempotent producer, in the order of the log.
    pub sequences: Vec<((ProducerId, ProducerEpoch), Range<i32>)>,
}

impl Machine {
    /// Reads all replicas from the disk, topics apart that `spared` names. If `power_is_lost`, they are as a power
    /// cut would leave them now, without all that is not synced. `None` if the disk cannot be trusted.
    pub fn replicas(
        &self,
        spared: impl Fn(&str) -> bool,
        power_is_lost: bool,
        now: Micros,
    ) -> Option<BTreeMap<TopicPartition, Result<Replica, String>>> {
        if self.lies {
            return None;
        }
        let fate = if power_is_lost { Fate::Lost } else { Fate::Kept };
        let disk: Arc<dyn Disk> = Arc::new(self.disk.crash(|_| fate));
        let now_ms = self.clock.now(now).wall_ms;
        let mut replicas = BTreeMap::new();
        for path in &self.config.server.log_dirs {
            let options = FolderOptions {
                journal_bytes: self.config.journal_bytes,
                ..FolderOptions::new(self.config.server.node_id, None, Uuid::ZERO)
            };
            // A folder that cannot be opened is told by the sweep.
            let Ok(folder) = LogFolder::open(Arc::clone(&disk), path, options) else { continue };
            for found in folder.found() {
                let Some(topic_id) = found.topic_id.filter(|_| !spared(&found.topic)) else {
                    continue;
                };
                let (topic, partition) = (found.topic.clone(), found.partition);
                let identity = LogIdentity { topic: topic.clone(), topic_id, partition };
                let opened = folder.open_log(identity, Arc::new(LogConfig::default()), now_ms);
                let replica =
                    opened.map_err(|error| error.to_string()).and_then(|log| read(topic, &log));
                replicas.insert(TopicPartition { topic: topic_id, partition }, replica);
            }
        }
        if let Some(process) = &self.process {
            for (id, partition) in &process.node().view().partitions {
                if let Some(Ok(replica)) = replicas.get_mut(id)
                    && let Some(ends) = partition.status().ends
                {
                    replica.high_watermark = ends.high_watermark;
                }
            }
        }
        Some(replicas)
    }
}

/// All records of a log.
fn read(topic: String, log: &Log) -> Result<Replica, String> {
    let (start, end) = (log.log_start(), log.log_end());
    let mut replica = Replica { topic, start, end, ..Replica::default() };
    let mut from = log.log_start();
    let limit = ReadLimit { max_bytes: READ_BYTES, at_least_one: true, upper: log.log_end() };
    // Keys and offsets of the transactions that have not ended.
    let mut open = BTreeMap::<ProducerId, Vec<(u64, i64)>>::new();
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
                if header.base_sequence >= 0 {
                    let end = header.base_sequence.saturating_add(header.records_count);
                    let producer = (header.producer_id, header.producer_epoch);
                    replica.sequences.push((producer, header.base_sequence..end));
                }
                let epoch = u64::from(batch.header().leader_epoch.0.unsigned_abs());
                let held = batch.records(RECORDS_BYTES_MAX).map_err(|error| error.to_string())?;
                for record in held.views() {
                    let record = record.map_err(|error| error.to_string())?;
                    let key = digest(0, record.key);
                    replica.records.insert(record.offset.0, digest(key ^ epoch, record.value));
                    if header.attributes.is_control() {
                        let is_commit =
                            record.key.and_then(ControlType::from_key) == Some(ControlType::Commit);
                        let written = open.remove(&header.producer_id).filter(|_| is_commit);
                        for (key, offset) in written.unwrap_or_default() {
                            let newest = replica.table.entry(key).or_insert(offset);
                            *newest = offset.max(*newest);
                        }
                    } else if header.attributes.is_transactional() {
                        open.entry(header.producer_id).or_default().push((key, record.offset.0));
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
    replica.epochs.dedup();
    Ok(replica)
}

fn digest(before: u64, bytes: Option<&[u8]>) -> u64 {
    let Some(bytes) = bytes else { return SplitMix64::mix(before) };
    let (words, rest) = bytes.as_chunks::<8>();
    let words = words.iter().map(|word| u64::from_le_bytes(*word));
    let all = words.chain(rest.iter().copied().map(u64::from));
    let begun = SplitMix64::mix(before ^ (bytes.len() as u64 + 1));
    all.fold(begun, |hash, word| SplitMix64::mix(hash ^ word))
}
