//! The fields by which a follower identifies itself in a Fetch request.
//!
//! A follower fetches with Kafka's own request, and adds tagged fields (KIP-482) that only Headwater knows:
//!
//! * The request carries the incarnation id of the broker's registration. Only the controller and the brokers know it,
//!   so a client cannot pose as a replica.
//! * The request carries a sequence number. A follower sends fetches over two connections, and the leader must know
//!   which fetch is newer.
//! * Each partition carries the offset up to which the follower's log is on stable storage. Kafka has no such field,
//!   because there a record counts as replicated once it is in the page cache.
//! * A per-partition flag reports that the follower's log is damaged, so that the leader directs no consumer to it.
//! * A per-partition flag reports that the follower uses `durability=fsync`. A flag in the response reports that only
//!   the leader uses it. Leader and follower may learn of a config change at different times, so the stronger
//!   durability applies.
//! * A per-partition flag reports that the follower's disk is full, so that producers do not wait for that follower.
//! * A per-partition flag reports that the follower refuses to truncate, because the leader lacks committed records.
//!   The leader then gives up its leadership.
//! * Each partition of the response says which tombstones compaction may have removed.
//! * For a follower that is catching up, it also says when the records arrived. Otherwise each new replica would begin
//!   their retention again.

use bytes::Bytes;
use headwater_metadata::image::Image;
use headwater_protocol::messages::fetch::{FetchPartition, FetchRequest, PartitionData};
use headwater_replication::RemovedMarkers;
use headwater_types::{BrokerId, EndOffset, Now, Uuid};

/// Tag of the incarnation id in a request: 16 bytes.
const INCARNATION_TAG: u32 = 10_000;
/// The tagged field for a fetch request's sequence number, a big-endian int64.
const NUMBER_TAG: u32 = 10_001;
/// The tag of the per-partition field with the follower's durable end offset: an int64, big endian.
const DURABLE_END_TAG: u32 = 10_000;
/// Tag that marks a partition as damaged. It has no payload.
const DAMAGED_TAG: u32 = 10_001;
/// Tag of a partition whose records are committed only once they are synced to disk. It has no payload, and appears in
/// requests and responses.
const SYNC_TAG: u32 = 10_002;
/// The tagged field which reports that a partition's disk is full. It has no payload.
const FULL_TAG: u32 = 10_003;
/// The tagged field with which a follower refuses the truncation that its leader requires. It has no payload.
const REFUSES_TRUNCATION_TAG: u32 = 10_004;
/// The tag of a response partition's `RemovedMarkers`, which tracks the tombstones and transaction markers that
/// compaction may have removed. The payload is `end` and then `count`, each a big-endian int64.
const REMOVED_MARKERS_TAG: u32 = 10_000;
/// The tag of the time by which a response partition's records had arrived, and the leader's current time. Each is a
/// big-endian int64.
const ARRIVAL_TAG: u32 = 10_001;

/// One incarnation of a broker, as the controller has registered it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReplicaIdentity {
    /// The broker.
    pub broker: BrokerId,
    /// The broker epoch.
    pub epoch: i64,
    /// The incarnation id: a random id that the broker process chose at startup.
    pub incarnation: Uuid,
}

impl ReplicaIdentity {
    /// Names this broker as the sender of a fetch.
    pub fn write_to(&self, request: &mut FetchRequest) {
        request.replica_state.replica_id = self.broker.0;
        request.replica_state.replica_epoch = self.epoch;
        let incarnation = Bytes::copy_from_slice(&self.incarnation.0);
        request.unknown_tagged_fields.insert(INCARNATION_TAG, incarnation);
    }

    /// Reads the sender's identity from a follower's fetch. `None` if the replica id or incarnation id is missing. The
    /// identity is unverified: see [`is_registered`](Self::is_registered).
    pub fn read_from(request: &FetchRequest) -> Option<Self> {
        let incarnation = request.unknown_tagged_fields.get(INCARNATION_TAG)?;
        let state = &request.replica_state;
        (state.replica_id >= 0).then_some(Self {
            broker: BrokerId(state.replica_id),
            epoch: state.replica_epoch,
            incarnation: Uuid(incarnation.as_ref().try_into().ok()?),
        })
    }

    /// Whether this incarnation of the broker is the currently registered one.
    pub fn is_registered(&self, image: &Image) -> bool {
        image.broker(self.broker).is_some_and(|broker| {
            broker.epoch == self.epoch
                && broker.incarnation_id == self.incarnation
                && !self.incarnation.is_zero()
        })
    }
}

/// Sets a fetch's sequence number within this incarnation of the broker.
pub(crate) fn set_number(request: &mut FetchRequest, number: u64) {
    let number = Bytes::copy_from_slice(&number.to_be_bytes());
    request.unknown_tagged_fields.insert(NUMBER_TAG, number);
}

/// The fetch's sequence number, or 0 if the tagged field is missing. If a follower never sends the field, none of its
/// fetches is treated as stale.
pub fn number(request: &FetchRequest) -> u64 {
    let number = request.unknown_tagged_fields.get(NUMBER_TAG);
    let number = number.and_then(|number| number.as_ref().try_into().ok());
    number.map_or(0, u64::from_be_bytes)
}

/// Tells the leader how far the follower's log is on stable storage.
pub fn set_durable_end(partition: &mut FetchPartition, end: EndOffset) {
    let end = Bytes::copy_from_slice(&end.0.to_be_bytes());
    partition.unknown_tagged_fields.insert(DURABLE_END_TAG, end);
}

/// The offset up to which the follower's log is synced to disk. `None` if the tagged field is missing or malformed.
pub fn durable_end(partition: &FetchPartition) -> Option<EndOffset> {
    let end = partition.unknown_tagged_fields.get(DURABLE_END_TAG)?;
    Some(EndOffset(i64::from_be_bytes(end.as_ref().try_into().ok()?)))
}

/// Tells the leader that the follower's log is damaged.
pub fn set_damaged(partition: &mut FetchPartition) {
    partition.unknown_tagged_fields.insert(DAMAGED_TAG, Bytes::new());
}

/// Whether the follower's log is damaged.
pub fn is_damaged(partition: &FetchPartition) -> bool {
    partition.unknown_tagged_fields.get(DAMAGED_TAG).is_some()
}

/// Tells the leader that the follower's disk is full.
pub fn set_full(partition: &mut FetchPartition) {
    partition.unknown_tagged_fields.insert(FULL_TAG, Bytes::new());
}

/// Whether the follower's disk is full.
pub fn is_full(partition: &FetchPartition) -> bool {
    partition.unknown_tagged_fields.get(FULL_TAG).is_some()
}

/// Tells the leader that it lacks records which the follower knows to be committed.
pub fn set_refuses_truncation(partition: &mut FetchPartition) {
    partition.unknown_tagged_fields.insert(REFUSES_TRUNCATION_TAG, Bytes::new());
}

/// Whether the follower refuses to truncate its log, because it has committed records that the leader lacks.
pub fn refuses_truncation(partition: &FetchPartition) -> bool {
    partition.unknown_tagged_fields.get(REFUSES_TRUNCATION_TAG).is_some()
}

/// Notifies the leader that this follower's records count as replicated only once they are synced to disk.
pub fn set_syncs(partition: &mut FetchPartition) {
    partition.unknown_tagged_fields.insert(SYNC_TAG, Bytes::new());
}

/// Whether the follower's records count as replicated only once they are synced to disk.
pub fn syncs(partition: &FetchPartition) -> bool {
    partition.unknown_tagged_fields.get(SYNC_TAG).is_some()
}

/// Notifies the follower that the leader is waiting for it to fsync its log.
pub fn set_wants_sync(data: &mut PartitionData) {
    data.unknown_tagged_fields.insert(SYNC_TAG, Bytes::new());
}

/// Whether the leader is waiting for the follower to fsync its log.
pub fn wants_sync(data: &PartitionData) -> bool {
    data.unknown_tagged_fields.get(SYNC_TAG).is_some()
}

/// Adds a tagged field to the fetch response. It tells the follower which tombstones and transaction markers compaction
/// may have removed from the leader's log.
pub fn set_removed_markers(data: &mut PartitionData, removed: RemovedMarkers) {
    if removed != RemovedMarkers::default() {
        let field = [removed.end.0.to_be_bytes(), removed.count.to_be_bytes()].concat();
        data.unknown_tagged_fields.insert(REMOVED_MARKERS_TAG, Bytes::from(field));
    }
}

/// Reads from a fetch response which tombstones and transaction markers compaction may have removed from the leader's
/// log. If the tagged field is absent, none were removed.
pub fn removed_markers(data: &PartitionData) -> RemovedMarkers {
    match data.unknown_tagged_fields.get(REMOVED_MARKERS_TAG).map(|field| field.as_chunks().0) {
        Some(&[end, count]) => RemovedMarkers {
            end: EndOffset(i64::from_be_bytes(end)),
            count: u64::from_be_bytes(count),
        },
        _ => RemovedMarkers::default(),
    }
}

/// Tells the follower that the leader has had the response's records since `arrived_ms`.
pub fn set_arrival(data: &mut PartitionData, arrived_ms: i64, now: Now) {
    let field = [arrived_ms.to_be_bytes(), now.wall_ms.to_be_bytes()].concat();
    data.unknown_tagged_fields.insert(ARRIVAL_TAG, Bytes::from(field));
}

/// When a response's records arrived in the cluster, or `now` if the leader does not say. If the two brokers' clocks
/// differ, the one that makes the records younger counts.
pub fn arrived_ms(data: &PartitionData, now: Now) -> i64 {
    match data.unknown_tagged_fields.get(ARRIVAL_TAG).map(|field| field.as_chunks().0) {
        Some(&[arrived, sent]) => {
            let (arrived_ms, sent_ms) = (i64::from_be_bytes(arrived), i64::from_be_bytes(sent));
            let age_ms = sent_ms.min(now.wall_ms).saturating_sub(arrived_ms);
            now.wall_ms.saturating_sub(age_ms.max(0))
        }
        _ => now.wall_ms,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use headwater_protocol::Message;
    use headwater_protocol::messages::fetch::FetchTopic;
    use headwater_protocol::wire::{Reader, Writer};

    /// The first Fetch version that has all the fields that a follower sends.
    const REPLICA_FETCH_FROM: i16 = 18;

    const ME: ReplicaIdentity =
        ReplicaIdentity { broker: BrokerId(2), epoch: 40, incarnation: Uuid([7; 16]) };

    fn through_the_codec(request: &FetchRequest, version: i16) -> FetchRequest {
        let mut writer = Writer::new();
        request.encode(&mut writer, version).expect("it has nothing that the version lacks");
        let mut reader = Reader::new(writer.into_bytes().expect("it is small"));
        FetchRequest::decode(&mut reader, version).expect("it was just written")
    }

    #[test]
    fn a_fetch_carries_the_identity_of_its_replica() {
        let mut partition = FetchPartition::default();
        set_durable_end(&mut partition, EndOffset(1 << 40));
        let topic = FetchTopic { partitions: vec![partition], ..FetchTopic::default() };
        let mut request = FetchRequest { topics: vec![topic], ..FetchRequest::default() };
        ME.write_to(&mut request);
        set_number(&mut request, 1 << 40);
        for version in REPLICA_FETCH_FROM..=*<FetchRequest as Message>::VERSIONS.end() {
            let received = through_the_codec(&request, version);
            assert_eq!(ReplicaIdentity::read_from(&received), Some(ME));
            assert_eq!(number(&received), 1 << 40);
            assert_eq!(durable_end(&received.topics[0].partitions[0]), Some(EndOffset(1 << 40)));
        }
    }

    #[test]
    fn a_consumer_fetch_or_a_malformed_field_has_no_replica_identity() {
        let mut request = FetchRequest::default();
        assert_eq!(ReplicaIdentity::read_from(&request), None);
        ME.write_to(&mut request);
        request.unknown_tagged_fields.insert(INCARNATION_TAG, Bytes::from_static(&[7; 15]));
        assert_eq!(ReplicaIdentity::read_from(&request), None);
        assert_eq!(durable_end(&FetchPartition::default()), None);
    }
}
