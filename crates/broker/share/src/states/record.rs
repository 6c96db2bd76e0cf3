//! Kafka's records of `__share_group_state`. Snapshots and updates are read, and only snapshots are written.

use super::merge::{are_valid, merge};
use crate::state::{DeliveryState, ShareKey, ShareState, StateBatch};
use bytes::Bytes;
use headwater_coordinator::LogRecord;
use headwater_protocol::Message;
use headwater_protocol::extension::share::{Fence, add_fence, find_fence};
use headwater_protocol::messages::share_state_records::{
    self as wire, ShareSnapshotValue, ShareStateKey, ShareUpdateValue,
};
use headwater_protocol::wire::{DecodeError, EncodeError, Reader, Str, Writer};
use headwater_types::{LeaderEpoch, Offset, PartitionIndex, TopicPartition};
use std::sync::Arc;

const SNAPSHOT_KIND: i16 = 0;
const UPDATE_KIND: i16 = 1;
const VERSION: i16 = 0;

/// An upper bound on a share state record's size in bytes, excluding its group id and state batches.
const RECORD_BYTES: usize = 100;
const BATCH_BYTES: usize = 20;

/// A record of `__share_group_state`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StateRecord {
    pub(super) key: ShareKey,
    /// `None` deletes the state.
    pub(super) snapshot: Option<Snapshot>,
    /// Whether this is a ShareUpdate rather than a ShareSnapshot record. An update is merged into the stored state, and
    /// has no state epoch or timestamps of its own.
    pub(super) is_update: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Snapshot {
    pub state: ShareState,
    /// The snapshot epoch, which increases with each snapshot of this share partition.
    pub epoch: i32,
    /// When the state last changed, by the wall clock.
    pub created_ms: i64,
    pub written_ms: i64,
    /// The greatest fencing token that an initialisation request has carried.
    pub fence: Option<Fence>,
}

/// Returns a newly initialised share partition state, which no partition leader has read yet.
pub(super) fn initial_state(state_epoch: i32, start: Offset) -> ShareState {
    ShareState {
        state_epoch,
        leader_epoch: LeaderEpoch::NONE,
        start,
        delivery_complete_count: 0,
        batches: Vec::new(),
    }
}

impl StateRecord {
    pub(super) fn new(key: ShareKey, snapshot: Option<Snapshot>) -> Self {
        Self { key, snapshot, is_update: false }
    }

    /// An upper bound on the record's size in the log.
    pub(super) fn bytes(&self) -> usize {
        let batches = self.snapshot.as_ref().map_or(0, |one| one.state.batches.len());
        RECORD_BYTES + self.key.group.len() + batches * BATCH_BYTES
    }

    /// Decodes a log record. The result shares no memory with the arguments.
    pub(super) fn decode(key: Bytes, value: Option<Bytes>) -> Result<Self, DecodeError> {
        let mut reader = Reader::new(key);
        let kind = reader.i16()?;
        if kind != SNAPSHOT_KIND && kind != UPDATE_KIND {
            return Err(DecodeError::Version { message: "share state record", version: kind });
        }
        let key = ShareStateKey::decode(&mut reader, VERSION)?;
        let partition =
            TopicPartition { topic: key.topic_id, partition: PartitionIndex(key.partition) };
        let key = ShareKey { group: Arc::from(&*key.group_id), partition };
        let Some(value) = value else { return Ok(Self::new(key, None)) };
        let is_update = kind == UPDATE_KIND;
        let value: ShareSnapshotValue = if is_update {
            let update: ShareUpdateValue = decode(value)?;
            ShareSnapshotValue {
                snapshot_epoch: update.snapshot_epoch,
                leader_epoch: update.leader_epoch,
                start_offset: update.start_offset,
                state_batches: update.state_batches,
                ..ShareSnapshotValue::default()
            }
        } else {
            decode(value)?
        };
        Ok(Self { key, snapshot: Some(snapshot_of(&value)?), is_update })
    }

    pub(super) fn encode(&self) -> Result<LogRecord, EncodeError> {
        let key = ShareStateKey {
            group_id: Str::from(&*self.key.group),
            topic_id: self.key.partition.topic,
            partition: self.key.partition.partition.0,
            ..ShareStateKey::default()
        };
        let value = self.snapshot.as_ref().map(|one| encode(VERSION, &value_of(one)));
        Ok(LogRecord { key: encode(SNAPSHOT_KIND, &key)?, value: value.transpose()? })
    }
}

fn snapshot_of(value: &ShareSnapshotValue) -> Result<Snapshot, DecodeError> {
    let mut batches = Vec::with_capacity(value.state_batches.len());
    for batch in &value.state_batches {
        let code = batch.delivery_state;
        let unknown = DecodeError::Version { message: "delivery state", version: code.into() };
        batches.push(StateBatch {
            first: Offset(batch.first_offset),
            last: Offset(batch.last_offset),
            state: DeliveryState::from_code(code).ok_or(unknown)?,
            delivery_count: batch.delivery_count,
        });
    }
    if !are_valid(&batches) {
        return Err(DecodeError::Version { message: "unordered share state", version: VERSION });
    }
    let mut empty = initial_state(value.state_epoch, Offset(-1));
    empty.leader_epoch = LeaderEpoch(value.leader_epoch);
    Ok(Snapshot {
        state: merge(&empty, Offset(value.start_offset), &batches),
        epoch: value.snapshot_epoch,
        created_ms: value.create_timestamp,
        written_ms: value.write_timestamp,
        fence: find_fence(&value.unknown_tagged_fields),
    })
}

fn value_of(snapshot: &Snapshot) -> ShareSnapshotValue {
    let state = &snapshot.state;
    let batches = state.batches.iter().map(|batch| wire::StateBatch {
        first_offset: batch.first.0,
        last_offset: batch.last.0,
        delivery_state: batch.state.code(),
        delivery_count: batch.delivery_count,
        ..wire::StateBatch::default()
    });
    let mut value = ShareSnapshotValue {
        snapshot_epoch: snapshot.epoch,
        state_epoch: state.state_epoch,
        leader_epoch: state.leader_epoch.0,
        start_offset: state.start.0,
        delivery_complete_count: state.delivery_complete_count,
        create_timestamp: snapshot.created_ms,
        write_timestamp: snapshot.written_ms,
        state_batches: batches.collect(),
        ..ShareSnapshotValue::default()
    };
    add_fence(&mut value.unknown_tagged_fields, snapshot.fence);
    value
}

fn decode<M: Message>(bytes: Bytes) -> Result<M, DecodeError> {
    let mut reader = Reader::new(bytes);
    let version = reader.i16()?;
    M::decode(&mut reader, version)
}

/// Encodes `message` after `prefix`, which is the record type for a key and the version for a value.
fn encode<M: Message>(prefix: i16, message: &M) -> Result<Bytes, EncodeError> {
    let mut writer = Writer::new();
    writer.i16(prefix);
    message.encode(&mut writer, VERSION)?;
    writer.into_bytes()
}
