//! Kafka's records of share groups in `__consumer_offsets`. All have version 0.

use crate::keep::kept_bytes;
use crate::record::{decode_value, encode_at};
use headwater_coordinator::LogRecord;
use headwater_protocol::Message;
use headwater_protocol::messages::consumer_group_records::{
    ConsumerGroupTargetAssignmentMemberValue, ConsumerGroupTargetAssignmentMetadataValue,
};
use headwater_protocol::messages::group_record_keys::{ConsumerGroupKey, ConsumerGroupMemberKey};
use headwater_protocol::messages::share_group_records::{
    ShareGroupCurrentMemberAssignmentValue, ShareGroupMemberMetadataValue, ShareGroupMetadataValue,
    ShareGroupStatePartitionMetadataValue,
};
use headwater_protocol::wire::{DecodeError, EncodeError, Reader, Str};

/// Declares the enum and its codec: `variant(key, value) = kind`.
macro_rules! records {
    ($($(#[doc = $doc:literal])* $variant:ident($key:ty, $value:ty) = $kind:literal,)*) => {
        /// A key with its newest value; `None` for a tombstone.
        #[derive(Clone, Debug, PartialEq, Eq)]
        pub enum ShareRecord {
            $($(#[doc = $doc])* $variant($key, Option<$value>),)*
        }

        impl ShareRecord {
            /// `None` for a record of another kind. The result shares no memory with the arguments.
            pub(crate) fn decode(key: &[u8], value: Option<&[u8]>) -> Result<Option<Self>, DecodeError> {
                let Some((kind, key)) = key.split_first_chunk::<2>() else { return Ok(None) };
                Ok(Some(match i16::from_be_bytes(*kind) {
                    $($kind => Self::$variant(
                        Message::decode(&mut Reader::new(kept_bytes(key)), 0)?,
                        decode_value(value.map(kept_bytes))?,
                    ),)*
                    _ => return Ok(None),
                }))
            }

            pub(crate) fn encode(&self) -> Result<LogRecord, EncodeError> {
                match self {
                    $(Self::$variant(key, value) => Ok(LogRecord {
                        key: encode_at($kind, 0, key)?,
                        value: value.as_ref().map(|value| encode_at(0, 0, value)).transpose()?,
                    }),)*
                }
            }

            pub(crate) fn group_id(&self) -> &Str {
                match self {
                    $(Self::$variant(key, _) => &key.group_id,)*
                }
            }
        }
    };
}

records! {
    /// A member and its subscription.
    Member(ConsumerGroupMemberKey, ShareGroupMemberMetadataValue) = 10,
    /// The group's epoch.
    Group(ConsumerGroupKey, ShareGroupMetadataValue) = 11,
    /// The epoch of the target assignment.
    TargetEpoch(ConsumerGroupKey, ConsumerGroupTargetAssignmentMetadataValue) = 12,
    /// A member's target assignment.
    Target(ConsumerGroupMemberKey, ConsumerGroupTargetAssignmentMemberValue) = 13,
    /// The epoch and the partitions that were sent to a member.
    Current(ConsumerGroupMemberKey, ShareGroupCurrentMemberAssignmentValue) = 14,
    /// The partitions that have a state at the share coordinator.
    Partitions(ConsumerGroupKey, ShareGroupStatePartitionMetadataValue) = 15,
}
