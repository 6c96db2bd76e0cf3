//! The record type of earlier releases, kept for API compatibility. It has no share group records.

use crate::record::Record as AnyRecord;
use bytes::Bytes;
use headwater_coordinator::LogRecord;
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
use headwater_protocol::messages::streams_group_records::{
    StreamsGroupCurrentMemberAssignmentValue, StreamsGroupMemberMetadataValue,
    StreamsGroupMetadataValue, StreamsGroupTargetAssignmentMemberValue,
    StreamsGroupTargetAssignmentMetadataValue, StreamsGroupTopologyValue,
};
use headwater_protocol::wire::{DecodeError, EncodeError};
use std::ops::RangeInclusive;

/// The record types of share groups. This module skips them without decoding, so a corrupt one causes no error.
const SHARE_GROUP_TYPES: RangeInclusive<i16> = 9..=15;

/// Declares the enum, and the conversions between variants of the same name.
macro_rules! records {
    ($($(#[doc = $doc:literal])* $variant:ident($key:ty, $value:ty),)*) => {
        /// A key with its latest value; `None` for a tombstone.
        #[derive(Clone, Debug, PartialEq, Eq)]
        pub enum Record {
            $($(#[doc = $doc])* $variant($key, Option<$value>),)*
        }

        impl From<Record> for AnyRecord {
            fn from(record: Record) -> Self {
                match record {
                    $(Record::$variant(key, value) => Self::$variant(key, value),)*
                }
            }
        }

        impl Record {
            /// Converts from the internal record type. Returns `None` if this enum has no matching variant.
            pub(super) fn try_from_internal(record: AnyRecord) -> Option<Self> {
                match record {
                    $(AnyRecord::$variant(key, value) => Some(Self::$variant(key, value)),)*
                    _ => None,
                }
            }
        }
    };
}

records! {
    /// A group's committed offset for a partition.
    OffsetCommit(OffsetCommitKey, OffsetCommitValue),
    /// A classic group with its members.
    GroupMetadata(GroupMetadataKey, GroupMetadataValue),
    /// The epoch of a consumer group.
    ConsumerGroupMetadata(ConsumerGroupKey, ConsumerGroupMetadataValue),
    /// The topic metadata of a consumer group, written by Kafka before 4.1. Headwater writes only tombstones for it.
    ConsumerGroupPartitionMetadata(ConsumerGroupKey, ConsumerGroupPartitionMetadataValue),
    /// A consumer group member's identity and subscription.
    ConsumerGroupMemberMetadata(ConsumerGroupMemberKey, ConsumerGroupMemberMetadataValue),
    /// The epoch of a consumer group's target assignment.
    ConsumerGroupTargetAssignmentMetadata(
        ConsumerGroupKey,
        ConsumerGroupTargetAssignmentMetadataValue
    ),
    /// A member's target assignment.
    ConsumerGroupTargetAssignmentMember(
        ConsumerGroupMemberKey,
        ConsumerGroupTargetAssignmentMemberValue
    ),
    /// A member's current assignment.
    ConsumerGroupCurrentMemberAssignment(
        ConsumerGroupMemberKey,
        ConsumerGroupCurrentMemberAssignmentValue
    ),
    /// The topics that match a regular expression.
    ConsumerGroupRegularExpression(
        ConsumerGroupRegularExpressionKey,
        ConsumerGroupRegularExpressionValue
    ),
    /// The epoch of a streams group.
    StreamsGroupMetadata(ConsumerGroupKey, StreamsGroupMetadataValue),
    /// A member of a streams group.
    StreamsGroupMemberMetadata(ConsumerGroupMemberKey, StreamsGroupMemberMetadataValue),
    /// The epoch of a streams group's target assignment.
    StreamsGroupTargetAssignmentMetadata(
        ConsumerGroupKey,
        StreamsGroupTargetAssignmentMetadataValue
    ),
    /// A member's target tasks.
    StreamsGroupTargetAssignmentMember(
        ConsumerGroupMemberKey,
        StreamsGroupTargetAssignmentMemberValue
    ),
    /// A member's current tasks.
    StreamsGroupCurrentMemberAssignment(
        ConsumerGroupMemberKey,
        StreamsGroupCurrentMemberAssignmentValue
    ),
    /// The topology of a streams group.
    StreamsGroupTopology(ConsumerGroupKey, StreamsGroupTopologyValue),
}

impl Record {
    /// Decodes a `__consumer_offsets` record. Returns `None` for record types that this enum lacks, such as those of
    /// share groups.
    ///
    /// # Errors
    ///
    /// The record's format is not one that Apache Kafka 4.3.1 or earlier writes.
    pub fn decode(key: Bytes, value: Option<Bytes>) -> Result<Option<Self>, DecodeError> {
        let record_type = key.first_chunk().copied().map(i16::from_be_bytes);
        if record_type.is_some_and(|it| SHARE_GROUP_TYPES.contains(&it)) {
            return Ok(None);
        }
        Ok(AnyRecord::decode(key, value)?.and_then(Self::try_from_internal))
    }

    /// Encodes the record for the log.
    ///
    /// # Errors
    ///
    /// A string is too long for its length field.
    pub fn encode(&self) -> Result<LogRecord, EncodeError> {
        self.to_internal().encode()
    }

    pub(super) fn to_internal(&self) -> AnyRecord {
        self.clone().into()
    }

    /// Converts a record of the inner coordinator. It is never a share group record, because `Groups` accepts no share
    /// group input.
    pub(super) fn from_internal(record: AnyRecord) -> Self {
        Self::try_from_internal(record)
            .unwrap_or_else(|| unreachable!("released requests write only released records"))
    }
}
