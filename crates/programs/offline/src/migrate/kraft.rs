//! Reads the state of an Apache Kafka cluster from a node's metadata log: the newest snapshot, and the records after it.

use crate::Error;
use crate::error::Cause;
use bytes::Bytes;
use headwater_log::Disk;
use headwater_log::dump::{FileKind, LogDump, LogRow, file_kind};
use headwater_metadata::image::{ConfigResource, ConfigResourceKind, Configs};
use headwater_protocol::Message;
use headwater_protocol::messages::kraft_records::{
    AccessControlEntryRecord, ClientQuotaRecord, ConfigRecord, DelegationTokenRecord,
    PartitionChangeRecord, PartitionRecord, ProducerIdsRecord, RemoveAccessControlEntryRecord,
    RemoveDelegationTokenRecord, RemoveTopicRecord, RemoveUserScramCredentialRecord, TopicRecord,
    UserScramCredentialRecord,
};
use headwater_protocol::records::{BatchLimits, ReceivedBatches};
use headwater_protocol::wire::Reader;
use headwater_types::{TopicId, Uuid};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

/// The `Leader` of a change that keeps the leader.
const SAME_LEADER: i32 = -2;
/// The bytes before the level in the `FeatureLevelRecord` of `metadata.version`: the record's version, and the name.
const VERSION_FEATURE: &[u8] = b"\x00\x11metadata.version";
const BATCH_BYTES_MAX: usize = 1 << 30;

/// The types of a quota's entity, each with its name. No name means the default.
pub type Entity = BTreeMap<String, Option<String>>;

#[derive(Clone)]
pub struct Topic {
    pub name: String,
    pub partitions: BTreeMap<i32, PartitionRecord>,
}

/// Kafka's metadata. It has no `Debug`, because it holds credentials.
#[derive(Clone, Default)]
pub struct Metadata {
    pub topics: BTreeMap<TopicId, Topic>,
    pub configs: BTreeMap<ConfigResource, Configs>,
    pub acls: BTreeMap<Uuid, AccessControlEntryRecord>,
    /// By user and mechanism.
    pub credentials: BTreeMap<(String, i8), UserScramCredentialRecord>,
    pub quotas: BTreeMap<(Entity, String), f64>,
    /// The expiry of each delegation token.
    pub tokens: BTreeMap<String, i64>,
    pub next_producer_id: i64,
    /// The level of `metadata.version`.
    pub version: i16,
}

/// One node's copy of the metadata.
#[derive(Default)]
pub struct Log {
    pub metadata: Metadata,
    /// The last epoch and the end offset. As in an election, the copy with the highest ones is the newest.
    pub position: (i32, i64),
    /// The state at the beginning of the controller's open transaction.
    before_transaction: Option<Metadata>,
}

impl Log {
    /// Reads a directory `__cluster_metadata-0`. Kafka may be running.
    pub fn read(disk: &dyn Disk, folder: &Path) -> Result<Self, Error> {
        let mut log = Self::default();
        log.load(disk, folder).map_err(|cause| Error::KafkaLog(folder.to_owned(), cause))?;
        log.abort_transaction();
        Ok(log)
    }

    fn load(&mut self, disk: &dyn Disk, folder: &Path) -> Result<(), Cause> {
        let entries = disk.list(folder)?;
        let snapshots = entries.iter().filter_map(|one| Some((snapshot_id(&one.name)?, &one.name)));
        if let Some(((end, epoch), name)) = snapshots.max() {
            self.apply_batches(std::fs::read(folder.join(name))?.into(), 0)?;
            self.position = (epoch, end);
        }
        let mut segments = segments(disk, folder)?;
        // The last segment that begins within the snapshot may have newer records.
        let first = segments.iter().rposition(|(base, _)| *base <= self.position.1);
        segments.drain(..first.unwrap_or(0));
        for (index, (_, path)) in segments.iter().enumerate() {
            let mut rows = LogDump::open(disk, path)?.peekable();
            while let Some(row) = rows.next() {
                let end = self.position.1;
                match row? {
                    LogRow::Batch(batch) if batch.is_valid && batch.last_offset < end => {}
                    LogRow::Batch(batch) if batch.is_valid && batch.base_offset <= end => {
                        self.apply_batches(batch.bytes, end)?;
                        self.position =
                            (batch.partition_leader_epoch, batch.last_offset.saturating_add(1));
                    }
                    LogRow::Batch(batch) if batch.is_valid => {
                        return Err(format!("the records from offset {end} are missing").into());
                    }
                    // A write that is in progress, or that a crash has torn, was never committed.
                    _ if index + 1 == segments.len() && rows.peek().is_none() => {}
                    _ => return Err(format!("it is damaged at offset {end}").into()),
                }
            }
        }
        Ok(())
    }

    fn apply_batches(&mut self, bytes: Bytes, from: i64) -> Result<(), Cause> {
        for batch in ReceivedBatches::parse(bytes, BatchLimits::NONE)? {
            let batch = batch.validate()?;
            if batch.header().attributes.is_control() {
                continue;
            }
            let records = batch.records(BATCH_BYTES_MAX)?;
            for record in records.views() {
                let record = record?;
                if record.offset.0 >= from {
                    self.apply(Bytes::copy_from_slice(record.value.unwrap_or_default()))?;
                }
            }
        }
        Ok(())
    }

    fn abort_transaction(&mut self) {
        if let Some(before) = self.before_transaction.take() {
            self.metadata = before;
        }
    }

    fn apply(&mut self, value: Bytes) -> Result<(), Cause> {
        let mut reader = Reader::new(value);
        let (_frame_version, kind) = (reader.uvarint()?, reader.uvarint()?);
        let state = &mut self.metadata;
        match kind {
            2 => {
                let TopicRecord { name, topic_id, .. } = decode(reader)?;
                let topic = Topic { name: name.to_string(), partitions: BTreeMap::new() };
                state.topics.insert(topic_id, topic);
            }
            3 => {
                let record: PartitionRecord = decode(reader)?;
                let topic = state.topics.get_mut(&record.topic_id).ok_or("a topic is unknown")?;
                topic.partitions.insert(record.partition_id, record);
            }
            4 => state.set_config(decode(reader)?)?,
            5 => state.change_partition(decode(reader)?)?,
            9 => {
                let RemoveTopicRecord { topic_id, .. } = decode(reader)?;
                if let Some(topic) = state.topics.remove(&topic_id) {
                    state.configs.remove(&ConfigResource::topic(topic.name));
                }
            }
            10 => {
                let record: DelegationTokenRecord = decode(reader)?;
                state.tokens.insert(record.token_id.to_string(), record.expiration_timestamp);
            }
            11 => {
                let record: UserScramCredentialRecord = decode(reader)?;
                state.credentials.insert((record.name.to_string(), record.mechanism), record);
            }
            12 => {
                if let Some([high, low, ..]) = reader.into_rest().strip_prefix(VERSION_FEATURE) {
                    state.version = i16::from_be_bytes([*high, *low]);
                }
            }
            14 => state.set_quota(decode(reader)?),
            15 => state.next_producer_id = decode::<ProducerIdsRecord>(reader)?.next_producer_id,
            18 => {
                let record: AccessControlEntryRecord = decode(reader)?;
                state.acls.insert(record.id, record);
            }
            19 => drop(state.acls.remove(&decode::<RemoveAccessControlEntryRecord>(reader)?.id)),
            22 => {
                let RemoveUserScramCredentialRecord { name, mechanism, .. } = decode(reader)?;
                state.credentials.remove(&(name.to_string(), mechanism));
            }
            23 => self.before_transaction = Some(state.clone()),
            24 => self.before_transaction = None,
            25 => self.abort_transaction(),
            26 => {
                state.tokens.remove(&*decode::<RemoveDelegationTokenRecord>(reader)?.token_id);
            }
            // These are about Kafka's own nodes.
            0 | 1 | 7 | 8 | 17 | 20 | 21 | 27..=29 => {}
            _ => return Err(format!("Kafka 4.4 has no record of the type {kind}").into()),
        }
        Ok(())
    }
}

impl Metadata {
    fn set_config(&mut self, record: ConfigRecord) -> Result<(), Cause> {
        let kind = ConfigResourceKind::from_code(record.resource_type);
        let kind = kind.ok_or("a config belongs to an unknown type of resource")?;
        let resource = ConfigResource { kind, name: (*record.resource_name).into() };
        let configs = self.configs.entry(resource).or_default();
        match record.value {
            Some(value) => configs.insert((*record.name).into(), (*value).into()),
            None => configs.remove(&*record.name),
        };
        Ok(())
    }

    fn change_partition(&mut self, change: PartitionChangeRecord) -> Result<(), Cause> {
        let topic = self.topics.get_mut(&change.topic_id);
        let partition = topic.and_then(|topic| topic.partitions.get_mut(&change.partition_id));
        let partition = partition.ok_or("a partition is unknown")?;
        if change.leader != SAME_LEADER {
            partition.leader = change.leader;
            partition.leader_epoch = partition.leader_epoch.saturating_add(1);
        }
        if let Some(isr) = change.isr {
            partition.isr = isr;
        }
        if change.eligible_leader_replicas.is_some() {
            partition.eligible_leader_replicas = change.eligible_leader_replicas;
        }
        if change.last_known_elr.is_some() {
            partition.last_known_elr = change.last_known_elr;
        }
        Ok(())
    }

    fn set_quota(&mut self, record: ClientQuotaRecord) {
        let parts = record.entity.iter().map(|part| {
            (part.entity_type.to_string(), part.entity_name.as_deref().map(str::to_owned))
        });
        let key = (parts.collect(), record.key.to_string());
        match record.remove {
            true => self.quotas.remove(&key),
            false => self.quotas.insert(key, record.value),
        };
    }
}

fn decode<M: Message>(mut reader: Reader) -> Result<M, Cause> {
    let version = i16::try_from(reader.uvarint()?)?;
    Ok(M::decode(&mut reader, version)?)
}

/// The end offset and the epoch in the name of a snapshot.
fn snapshot_id(name: &str) -> Option<(i64, i32)> {
    let (end, epoch) = name.strip_suffix(".checkpoint")?.split_once('-')?;
    Some((end.parse().ok()?, epoch.parse().ok()?))
}

/// The segments of a log with their base offsets, oldest first.
pub fn segments(disk: &dyn Disk, folder: &Path) -> Result<Vec<(i64, PathBuf)>, Error> {
    let mut segments = Vec::new();
    for entry in disk.list(folder)? {
        let path = folder.join(entry.name);
        if let Some((FileKind::Log, base)) = file_kind(&path) {
            segments.push((base, path));
        }
    }
    segments.sort();
    Ok(segments)
}

#[cfg(test)]
mod tests {
    use super::*;
    use headwater_protocol::records::{BatchBuilder, BatchOptions, NewRecord};
    use headwater_types::{LeaderEpoch, Offset};

    const BEGIN: &[u8] = &[1, 23, 0, 0];
    const END: &[u8] = &[1, 24, 0, 0];
    const ABORT: &[u8] = &[1, 25, 0, 0];

    /// A `TopicRecord` whose name is one letter.
    fn topic(letter: u8) -> Vec<u8> {
        [&[1, 2, 0, 2, letter][..], &[letter; 16], &[0]].concat()
    }

    /// One batch for each record.
    fn batches(base: i64, values: &[&[u8]]) -> Vec<u8> {
        let each = (base..).zip(values).flat_map(|(offset, value)| {
            let mut builder = BatchBuilder::new(BatchOptions::default());
            builder.push(NewRecord { value: Some(value), ..NewRecord::default() }).unwrap();
            builder.finish().unwrap().with_place(Offset(offset), LeaderEpoch(1)).to_bytes()
        });
        each.collect()
    }

    fn topics_in(files: &[(&str, &[u8])]) -> Result<String, String> {
        let folder = tempfile::tempdir().unwrap();
        for (name, bytes) in files {
            std::fs::write(folder.path().join(format!("0000000000000000000{name}")), bytes)
                .unwrap();
        }
        let log = Log::read(&*crate::system::disk().unwrap(), folder.path());
        let topics = log.map_err(|error| error.to_string())?.metadata.topics;
        Ok(topics.into_values().map(|topic| topic.name).collect())
    }

    #[test]
    fn only_finished_transactions_and_whole_batches_count() {
        let [a, b, c, d] = b"abcd".map(topic);
        let log = batches(0, &[BEGIN, &a, END, BEGIN, &b, ABORT, &c, BEGIN, &d, END]);
        assert_eq!(topics_in(&[("0.log", &log)]).unwrap(), "acd");
        assert_eq!(topics_in(&[("0.log", &log[..log.len() - 1])]).unwrap(), "ac");
    }

    #[test]
    fn the_log_continues_the_newest_snapshot_without_a_gap() {
        let [a, b, c] = b"abc".map(topic);
        let snapshot = ("2-0000000001.checkpoint", &*batches(0, &[&a]));
        assert_eq!(topics_in(&[snapshot, ("1.log", &batches(1, &[&b, &c]))]).unwrap(), "ac");
        let error = topics_in(&[snapshot, ("3.log", &batches(3, &[&c]))]).unwrap_err();
        assert!(error.ends_with("the records from offset 2 are missing"), "{error}");
    }
}
