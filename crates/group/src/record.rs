//! Kafka's records of `__consumer_offsets`.
//!
//! A key begins with the record type, and a value with its version. We read every version that Kafka ever wrote, and
//! write those that Apache Kafka 4.3.1 writes.

use crate::copy::copy_bytes;
use bytes::Bytes;
use headwater_coordinator::LogRecord;
use headwater_protocol::Message;
use headwater_protocol::messages::classic_group_records::{GroupMetadataValue, OffsetCommitValue};
use headwater_protocol::messages::consumer_group_records::{
    ConsumerGroupCurrentMemberAssignmentValue, ConsumerGroupMemberMetadataValue,
    ConsumerGroupMetadataValue, ConsumerGroupPartitionMetadataValue,
    ConsumerGroupRegularExpressionValue, ConsumerGroupTargetAssignmentMemberValue,
    ConsumerGroupTargetAssignmentMetadataValue,
};
use headwater_protocol::messages::group_record_keys::{
    ConsumerGroupKey, ConsumerGroupMemberKey, ConsumerGroupRegularExpressionKey, GroupMetadataKey,
    OffsetCommitKey,
};
use headwater_protocol::messages::share_group_records::{
    ShareGroupCurrentMemberAssignmentValue, ShareGroupMemberMetadataValue, ShareGroupMetadataValue,
    ShareGroupStatePartitionMetadataValue,
};
use headwater_protocol::messages::streams_group_records::{
    StreamsGroupCurrentMemberAssignmentValue, StreamsGroupMemberMetadataValue,
    StreamsGroupMetadataValue, StreamsGroupTargetAssignmentMemberValue,
    StreamsGroupTargetAssignmentMetadataValue, StreamsGroupTopologyValue,
};
use headwater_protocol::wire::{DecodeError, EncodeError, Reader, Writer};

/// The record types that the coordinator skips when loading: an unused share group type and an unused streams group
/// type.
const IGNORED_TYPES: [i16; 2] = [9, 18];

/// Declares the `Record` enum with its encoder and decoder. Each entry has the form
/// `variant(key, value) = record type`.
macro_rules! records {
    ($($(#[doc = $doc:literal])* $variant:ident($key:ty, $value:ty) = $kind:literal,)*) => {
        /// A key with its latest value; `None` for a tombstone.
        #[derive(Clone, Debug, PartialEq, Eq)]
        pub enum Record {
            $($(#[doc = $doc])* $variant($key, Option<$value>),)*
        }

        impl Record {
            /// Decodes a `__consumer_offsets` record. Returns `None` for a record type that the coordinator ignores.
            ///
            /// # Errors
            ///
            /// The record is not in any format that Apache Kafka 4.3.1 or earlier writes.
            pub fn decode(key: Bytes, value: Option<Bytes>) -> Result<Option<Self>, DecodeError> {
                let mut key = Reader::new(key);
                let kind = key.i16()?;
                let (mut key, value) = match kind {
                    // Offset records need no copy here, because their fields are copied when they are stored.
                    0 | 1 => (key, value),
                    // Copy the bytes of all other record types, because a stored slice would keep the whole batch in
                    // memory.
                    _ => (Reader::new(copy_bytes(&key.into_rest())), value.as_deref().map(copy_bytes)),
                };
                Ok(Some(match kind {
                    // Record type 0 is the offset commit format from before Kafka 0.9.
                    0 => Self::OffsetCommit(Message::decode(&mut key, 0)?, decode_value(value)?),
                    $($kind => Self::$variant(Message::decode(&mut key, 0)?, decode_value(value)?),)*
                    kind if IGNORED_TYPES.contains(&kind) => return Ok(None),
                    version => return Err(DecodeError::Version { message: "record key", version }),
                }))
            }

            /// Encodes the record for the log.
            ///
            /// # Errors
            ///
            /// A string is too long for its length field.
            pub fn encode(&self) -> Result<LogRecord, EncodeError> {
                match self {
                    $(Self::$variant(key, value) => Ok(LogRecord {
                        key: encode_at($kind, 0, key)?,
                        value: match value {
                            Some(value) => {
                                let version = value.written_version();
                                Some(encode_at(version, version, value)?)
                            }
                            None => None,
                        },
                    }),)*
                }
            }
        }
    };
}

records! {
    /// A group's committed offset for a partition.
    OffsetCommit(OffsetCommitKey, OffsetCommitValue) = 1,
    /// A classic group with its members.
    GroupMetadata(GroupMetadataKey, GroupMetadataValue) = 2,
    /// The epoch of a consumer group.
    ConsumerGroupMetadata(ConsumerGroupKey, ConsumerGroupMetadataValue) = 3,
    /// The topics of a consumer group. Kafka wrote this record before 4.1. This coordinator writes only its tombstone.
    ConsumerGroupPartitionMetadata(ConsumerGroupKey, ConsumerGroupPartitionMetadataValue) = 4,
    /// A consumer group member's identity and subscription.
    ConsumerGroupMemberMetadata(ConsumerGroupMemberKey, ConsumerGroupMemberMetadataValue) = 5,
    /// The epoch of a consumer group's target assignment.
    ConsumerGroupTargetAssignmentMetadata(
        ConsumerGroupKey,
        ConsumerGroupTargetAssignmentMetadataValue
    ) = 6,
    /// A member's target assignment.
    ConsumerGroupTargetAssignmentMember(
        ConsumerGroupMemberKey,
        ConsumerGroupTargetAssignmentMemberValue
    ) = 7,
    /// A member's current assignment.
    ConsumerGroupCurrentMemberAssignment(
        ConsumerGroupMemberKey,
        ConsumerGroupCurrentMemberAssignmentValue
    ) = 8,
    /// The topics that match a regular expression.
    ConsumerGroupRegularExpression(
        ConsumerGroupRegularExpressionKey,
        ConsumerGroupRegularExpressionValue
    ) = 16,
    /// The epoch of a streams group.
    StreamsGroupMetadata(ConsumerGroupKey, StreamsGroupMetadataValue) = 17,
    /// A member of a streams group.
    StreamsGroupMemberMetadata(ConsumerGroupMemberKey, StreamsGroupMemberMetadataValue) = 19,
    /// The epoch of a streams group's target assignment.
    StreamsGroupTargetAssignmentMetadata(
        ConsumerGroupKey,
        StreamsGroupTargetAssignmentMetadataValue
    ) = 20,
    /// A member's target tasks.
    StreamsGroupTargetAssignmentMember(
        ConsumerGroupMemberKey,
        StreamsGroupTargetAssignmentMemberValue
    ) = 21,
    /// A member's current tasks.
    StreamsGroupCurrentMemberAssignment(
        ConsumerGroupMemberKey,
        StreamsGroupCurrentMemberAssignmentValue
    ) = 22,
    /// The topology of a streams group.
    StreamsGroupTopology(ConsumerGroupKey, StreamsGroupTopologyValue) = 23,
    /// A share group member and its subscription.
    ShareGroupMemberMetadata(ConsumerGroupMemberKey, ShareGroupMemberMetadataValue) = 10,
    /// The epoch of a share group.
    ShareGroupMetadata(ConsumerGroupKey, ShareGroupMetadataValue) = 11,
    /// The epoch of a share group's target assignment.
    ShareGroupTargetAssignmentMetadata(
        ConsumerGroupKey,
        ConsumerGroupTargetAssignmentMetadataValue
    ) = 12,
    /// A member's target assignment.
    ShareGroupTargetAssignmentMember(
        ConsumerGroupMemberKey,
        ConsumerGroupTargetAssignmentMemberValue
    ) = 13,
    /// The epoch and the partitions that were sent to a member.
    ShareGroupCurrentMemberAssignment(
        ConsumerGroupMemberKey,
        ShareGroupCurrentMemberAssignmentValue
    ) = 14,
    /// The partitions that have a state at the share coordinator.
    ShareGroupStatePartitionMetadata(ConsumerGroupKey, ShareGroupStatePartitionMetadataValue) = 15,
}

/// Chooses the version in which a value is written.
trait RecordValue: Message {
    fn written_version(&self) -> i16 {
        *Self::VERSIONS.end()
    }
}

impl RecordValue for OffsetCommitValue {
    /// Uses version 1 if the client set its own retention time, because only that version stores an expiry timestamp.
    fn written_version(&self) -> i16 {
        if self.expire_timestamp == -1 { 4 } else { 1 }
    }
}

impl RecordValue for GroupMetadataValue {
    /// Uses version 3, as Kafka does. Kafka has been able to read version 4 since 3.5, but does not write it yet.
    fn written_version(&self) -> i16 {
        3
    }
}

impl RecordValue for ConsumerGroupMetadataValue {}
impl RecordValue for ConsumerGroupPartitionMetadataValue {}
impl RecordValue for ConsumerGroupMemberMetadataValue {}
impl RecordValue for ConsumerGroupTargetAssignmentMetadataValue {}
impl RecordValue for ConsumerGroupTargetAssignmentMemberValue {}
impl RecordValue for ConsumerGroupCurrentMemberAssignmentValue {}
impl RecordValue for ConsumerGroupRegularExpressionValue {}
impl RecordValue for StreamsGroupMetadataValue {}
impl RecordValue for StreamsGroupMemberMetadataValue {}
impl RecordValue for StreamsGroupTargetAssignmentMetadataValue {}
impl RecordValue for StreamsGroupTargetAssignmentMemberValue {}
impl RecordValue for StreamsGroupCurrentMemberAssignmentValue {}
impl RecordValue for StreamsGroupTopologyValue {}
impl RecordValue for ShareGroupMemberMetadataValue {}
impl RecordValue for ShareGroupMetadataValue {}
impl RecordValue for ShareGroupCurrentMemberAssignmentValue {}
impl RecordValue for ShareGroupStatePartitionMetadataValue {}

/// Decodes a record's value. As in Kafka, bytes that a newer version adds after the known fields are ignored.
fn decode_value<V: Message>(value: Option<Bytes>) -> Result<Option<V>, DecodeError> {
    let Some(value) = value else { return Ok(None) };
    let mut value = Reader::new(value);
    let version = value.i16()?;
    Ok(Some(V::decode(&mut value, version)?))
}

fn encode_at<T: Message>(prefix: i16, version: i16, message: &T) -> Result<Bytes, EncodeError> {
    let mut writer = Writer::new();
    writer.i16(prefix);
    message.encode(&mut writer, version)?;
    writer.into_bytes()
}
