//! The records of `__consumer_offsets`, `__transaction_state` and `__share_group_state` as JSON. The key tells the type of the value.

use bytes::Bytes;
use headwater_protocol::Message;
use headwater_protocol::messages::{
    classic_group_records as classic, consumer_group_records as consumer,
    consumer_protocol as embedded, group_record_keys as keys, share_group_records as share,
    share_state_records as state, streams_group_records as streams,
    transaction_records as transaction,
};
use headwater_protocol::wire::{DecodeError, Reader, Str};
use headwater_schemas::json::write_string;
use headwater_types::TopicId;

/// Converts a record by the type in its key.
macro_rules! types {
    ($key:ident, $value:ident; $($kind:pat => $name:literal, $of_key:ty, $of_value:ty;)*) => {
        match $key.first_chunk().map(|it| i16::from_be_bytes(*it)) {
            $(Some($kind) => convert::<$of_key, $of_value>($name, $key, $value).map_err(|it| it.to_string()),)*
            Some(kind) => Err(format!("the console does not know the record type {kind}")),
            None => Err("the key has no record type".to_owned()),
        }
    };
}

/// Converts the value of a record of `__consumer_offsets`. Without a value it converts the key.
pub fn consumer_offsets(key: &[u8], value: Option<&[u8]>) -> Result<String, String> {
    use keys::{ConsumerGroupKey as Group, ConsumerGroupMemberKey as Member};
    let json = types! {
        key, value;
        0 | 1 => "OffsetCommit", keys::OffsetCommitKey, classic::OffsetCommitValue;
        2 => "GroupMetadata", keys::GroupMetadataKey, classic::GroupMetadataValue;
        3 => "ConsumerGroupMetadata", Group, consumer::ConsumerGroupMetadataValue;
        4 => "ConsumerGroupPartitionMetadata", Group, consumer::ConsumerGroupPartitionMetadataValue;
        5 => "ConsumerGroupMemberMetadata", Member, consumer::ConsumerGroupMemberMetadataValue;
        6 => "ConsumerGroupTargetAssignmentMetadata", Group, consumer::ConsumerGroupTargetAssignmentMetadataValue;
        7 => "ConsumerGroupTargetAssignmentMember", Member, consumer::ConsumerGroupTargetAssignmentMemberValue;
        8 => "ConsumerGroupCurrentMemberAssignment", Member, consumer::ConsumerGroupCurrentMemberAssignmentValue;
        10 => "ShareGroupMemberMetadata", Member, share::ShareGroupMemberMetadataValue;
        11 => "ShareGroupMetadata", Group, share::ShareGroupMetadataValue;
        12 => "ShareGroupTargetAssignmentMetadata", Group, consumer::ConsumerGroupTargetAssignmentMetadataValue;
        13 => "ShareGroupTargetAssignmentMember", Member, consumer::ConsumerGroupTargetAssignmentMemberValue;
        14 => "ShareGroupCurrentMemberAssignment", Member, share::ShareGroupCurrentMemberAssignmentValue;
        15 => "ShareGroupStatePartitionMetadata", Group, share::ShareGroupStatePartitionMetadataValue;
        16 => "ConsumerGroupRegularExpression", keys::ConsumerGroupRegularExpressionKey, consumer::ConsumerGroupRegularExpressionValue;
        17 => "StreamsGroupMetadata", Group, streams::StreamsGroupMetadataValue;
        19 => "StreamsGroupMemberMetadata", Member, streams::StreamsGroupMemberMetadataValue;
        20 => "StreamsGroupTargetAssignmentMetadata", Group, streams::StreamsGroupTargetAssignmentMetadataValue;
        21 => "StreamsGroupTargetAssignmentMember", Member, streams::StreamsGroupTargetAssignmentMemberValue;
        22 => "StreamsGroupCurrentMemberAssignment", Member, streams::StreamsGroupCurrentMemberAssignmentValue;
        23 => "StreamsGroupTopology", Group, streams::StreamsGroupTopologyValue;
    };
    json.map_err(|reason| format!("Cannot read this as a record of __consumer_offsets: {reason}"))
}

/// The same for `__transaction_state`.
pub fn transaction_state(key: &[u8], value: Option<&[u8]>) -> Result<String, String> {
    use transaction::{TransactionLogKey, TransactionLogValue};
    convert::<TransactionLogKey, TransactionLogValue>("TransactionLog", key, value)
        .map_err(|reason| format!("Cannot read this as a record of __transaction_state: {reason}"))
}

/// The same for `__share_group_state`.
pub fn share_group_state(key: &[u8], value: Option<&[u8]>) -> Result<String, String> {
    let json = types! {
        key, value;
        0 => "ShareSnapshot", state::ShareStateKey, state::ShareSnapshotValue;
        1 => "ShareUpdate", state::ShareStateKey, state::ShareUpdateValue;
    };
    json.map_err(|reason| format!("Cannot read this as a record of __share_group_state: {reason}"))
}

fn convert<K: Message + Members, V: Message + Members>(
    name: &str,
    key: &[u8],
    value: Option<&[u8]>,
) -> Result<String, DecodeError> {
    let mut reader = Reader::new(Bytes::copy_from_slice(key));
    reader.i16()?;
    let key = K::decode(&mut reader, 0)?;
    reader.finish()?;
    let mut out = String::from("{");
    match value {
        Some(value) => versioned::<V>(value)?.members(&mut out),
        None => {
            member("type", &name, &mut out);
            key.members(&mut out);
        }
    }
    out.push('}');
    Ok(out)
}

/// Reads a message that has its version in front.
fn versioned<M: Message>(bytes: &[u8]) -> Result<M, DecodeError> {
    let mut reader = Reader::new(Bytes::copy_from_slice(bytes));
    let version = reader.i16()?;
    M::decode(&mut reader, version)
}

trait ToJson {
    fn put(&self, out: &mut String);
}

/// A JSON object without its braces.
trait Members {
    fn members(&self, out: &mut String);
}

fn member(name: &str, value: &impl ToJson, out: &mut String) {
    out.push_str(if out.ends_with('{') { "" } else { "," });
    write_string(name, out);
    out.push(':');
    value.put(out);
}

impl<T: Members> ToJson for T {
    fn put(&self, out: &mut String) {
        out.push('{');
        self.members(out);
        out.push('}');
    }
}

impl<T: ToJson> ToJson for Option<T> {
    fn put(&self, out: &mut String) {
        match self {
            Some(value) => value.put(out),
            None => out.push_str("null"),
        }
    }
}

impl<T: ToJson> ToJson for Vec<T> {
    fn put(&self, out: &mut String) {
        out.push('[');
        for (index, item) in self.iter().enumerate() {
            out.push_str(if index == 0 { "" } else { "," });
            item.put(out);
        }
        out.push(']');
    }
}

macro_rules! scalars {
    ($($($scalar:ty),* => $put:expr;)*) => {
        $($(impl ToJson for $scalar {
            fn put(&self, out: &mut String) {
                let put: fn(&Self, &mut String) = $put;
                put(self, out);
            }
        })*)*
    };
}

scalars! {
    i8, i16, u16, i32, i64 => |number, out| out.push_str(&number.to_string());
    &str, Str => |text, out| write_string(text, out);
    TopicId => |id, out| write_string(&id.to_string(), out);
    Bytes => |bytes, out| write_string(&hex::encode(bytes), out);
}

macro_rules! objects {
    ($($object:ty => $($field:ident)*;)*) => {
        $(impl Members for $object {
            fn members(&self, out: &mut String) {
                $(member(stringify!($field), &self.$field, out);)*
            }
        })*
    };
}

objects! {
    keys::OffsetCommitKey => group topic partition;
    keys::GroupMetadataKey => group;
    keys::ConsumerGroupKey => group_id;
    keys::ConsumerGroupMemberKey => group_id member_id;
    keys::ConsumerGroupRegularExpressionKey => group_id regular_expression;
    classic::OffsetCommitValue => offset leader_epoch metadata commit_timestamp expire_timestamp topic_id;
    embedded::ConsumerProtocolSubscription => topics owned_partitions generation_id rack_id user_data;
    embedded::SubscribedTopicPartition => topic partitions;
    embedded::ConsumerProtocolAssignment => assigned_partitions user_data;
    embedded::AssignedTopicPartition => topic partitions;
    consumer::ConsumerGroupMetadataValue => epoch metadata_hash;
    consumer::ConsumerGroupPartitionMetadataValue => topics;
    consumer::TopicMetadata => topic_id topic_name num_partitions partition_metadata;
    consumer::PartitionMetadata => partition racks;
    consumer::ConsumerGroupMemberMetadataValue => instance_id rack_id client_id client_host subscribed_topic_names
        subscribed_topic_regex rebalance_timeout_ms server_assignor classic_member_metadata;
    consumer::ClassicMemberMetadata => session_timeout_ms supported_protocols;
    consumer::ClassicProtocol => name metadata;
    consumer::ConsumerGroupTargetAssignmentMetadataValue => assignment_epoch assignment_timestamp;
    consumer::ConsumerGroupTargetAssignmentMemberValue => topic_partitions;
    consumer::TargetTopicPartitions => topic_id partitions;
    consumer::ConsumerGroupCurrentMemberAssignmentValue => member_epoch previous_member_epoch state assigned_partitions
        partitions_pending_revocation;
    consumer::CurrentTopicPartitions => topic_id partitions assignment_epochs;
    consumer::ConsumerGroupRegularExpressionValue => topics version timestamp;
    streams::StreamsGroupMetadataValue => epoch metadata_hash validated_topology_epoch last_assignment_configs
        stored_description_topology_epoch failed_description_topology_epoch;
    streams::StreamsGroupMemberMetadataValue => instance_id rack_id client_id client_host rebalance_timeout_ms
        topology_epoch process_id user_endpoint client_tags;
    streams::Endpoint => host port;
    streams::KeyValue => key value;
    streams::StreamsGroupTargetAssignmentMetadataValue => assignment_epoch assignment_timestamp;
    streams::StreamsGroupTargetAssignmentMemberValue => active_tasks standby_tasks warmup_tasks;
    streams::StreamsGroupCurrentMemberAssignmentValue => member_epoch previous_member_epoch state active_tasks
        standby_tasks warmup_tasks active_tasks_pending_revocation standby_tasks_pending_revocation
        warmup_tasks_pending_revocation;
    streams::TaskIds => subtopology_id partitions assignment_epochs;
    streams::StreamsGroupTopologyValue => epoch subtopologies;
    streams::Subtopology => subtopology_id source_topics source_topic_regex state_changelog_topics
        repartition_sink_topics repartition_source_topics copartition_groups;
    streams::CopartitionGroup => source_topics source_topic_regex repartition_source_topics;
    streams::TopicInfo => name partitions replication_factor topic_configs;
    share::ShareGroupMemberMetadataValue => rack_id client_id client_host subscribed_topic_names;
    share::ShareGroupMetadataValue => epoch metadata_hash;
    share::ShareGroupCurrentMemberAssignmentValue => member_epoch previous_member_epoch state assigned_partitions;
    share::TopicPartitions => topic_id partitions;
    share::ShareGroupStatePartitionMetadataValue => initializing_topics initialized_topics deleting_topics;
    share::TopicPartitionsInfo => topic_id topic_name partitions;
    share::TopicInfo => topic_id topic_name;
    state::ShareStateKey => group_id topic_id partition;
    state::ShareSnapshotValue => snapshot_epoch state_epoch leader_epoch start_offset delivery_complete_count
        create_timestamp write_timestamp state_batches;
    state::ShareUpdateValue => snapshot_epoch leader_epoch start_offset delivery_complete_count state_batches;
    state::StateBatch => first_offset last_offset delivery_state delivery_count;
    transaction::TransactionLogKey => transactional_id;
    transaction::PartitionsSchema => topic partition_ids;
}

/// Writes fields under their own names.
macro_rules! fields {
    ($of:expr, $out:expr, $($field:ident)*) => { $(member(stringify!($field), &$of.$field, $out);)* };
}

impl Members for classic::GroupMetadataValue {
    fn members(&self, out: &mut String) {
        fields!(self, out, protocol_type generation protocol leader current_state_timestamp);
        let is_consumer = &*self.protocol_type == "consumer";
        let members = self.members.iter().map(|of| ClassicMember { of, is_consumer });
        member("members", &members.collect::<Vec<_>>(), out);
    }
}

/// Other protocols than the consumer's, such as Connect's, keep their bytes.
struct ClassicMember<'a> {
    of: &'a classic::MemberMetadata,
    is_consumer: bool,
}

impl ClassicMember<'_> {
    fn embedded<M: Message + Members>(&self, name: &str, bytes: &Bytes, out: &mut String) {
        match self.is_consumer.then(|| versioned::<M>(bytes)) {
            Some(Ok(message)) => member(name, &message, out),
            _ => member(name, bytes, out),
        }
    }
}

impl Members for ClassicMember<'_> {
    fn members(&self, out: &mut String) {
        let of = self.of;
        fields!(of, out, member_id group_instance_id client_id client_host rebalance_timeout session_timeout);
        self.embedded::<embedded::ConsumerProtocolSubscription>(
            "subscription",
            &of.subscription,
            out,
        );
        self.embedded::<embedded::ConsumerProtocolAssignment>("assignment", &of.assignment, out);
    }
}

impl Members for transaction::TransactionLogValue {
    fn members(&self, out: &mut String) {
        const STATES: &str = "Empty Ongoing PrepareCommit PrepareAbort CompleteCommit CompleteAbort Dead PrepareEpochFence";
        let status = self.transaction_status;
        match usize::try_from(status).ok().and_then(|it| STATES.split(' ').nth(it)) {
            Some(name) => member("transaction_status", &name, out),
            None => member("transaction_status", &status, out),
        }
        fields!(self, out, producer_id producer_epoch transaction_partitions transaction_timeout_ms
            transaction_start_timestamp_ms transaction_last_update_timestamp_ms previous_producer_id next_producer_id
            next_producer_epoch client_transaction_version);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_records_of_share_groups_are_read() {
        let value = b"\0\0\0\0\0\x03\0\0\0\0\0\0\0\x09\0";
        let json = consumer_offsets(b"\0\x0b\0\x01g", Some(value));
        assert_eq!(json.unwrap(), r#"{"epoch":3,"metadata_hash":9}"#);
        let key = [&b"\0\x01\0\x01g"[..], &[0; 16], b"\0\0\0\x02"].concat();
        assert_eq!(
            share_group_state(&key, None).unwrap(),
            r#"{"type":"ShareUpdate","group_id":"g","topic_id":"AAAAAAAAAAAAAAAAAAAAAA","partition":2}"#
        );
        assert!(share_group_state(b"\0\x02", None).is_err());
    }

    #[test]
    fn the_key_tells_the_type_of_the_value() {
        let key = b"\0\x01\0\x01g\0\x01t\0\0\0\x02";
        let value = b"\0\x03\0\0\0\0\0\0\0\x2a\0\0\0\x05\0\0\0\0\0\0\0\0\0\x09";
        assert_eq!(
            consumer_offsets(key, None).unwrap(),
            r#"{"type":"OffsetCommit","group":"g","topic":"t","partition":2}"#
        );
        let json = consumer_offsets(key, Some(value)).unwrap();
        assert!(
            json.starts_with(
                r#"{"offset":42,"leader_epoch":5,"metadata":"","commit_timestamp":9,"#
            )
        );
        for end in 0..value.len() {
            assert!(consumer_offsets(key, Some(&value[..end])).is_err(), "{end}");
        }
        for key in [&b""[..], b"order-7", b"\0\x02\0\x01gx"] {
            assert!(consumer_offsets(key, None).is_err() && transaction_state(key, None).is_err());
        }
    }
}
