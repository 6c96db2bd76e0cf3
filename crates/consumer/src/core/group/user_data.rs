//! Encodes the subscriptions and assignments of a classic group: Kafka's `ConsumerProtocol`, with a version before each
//! message, and the user data of the sticky assignors.

use super::assignor::{Assignor, Subscription};
use crate::core::partition::TopicPartition;
use bytes::{Buf, BufMut, Bytes, BytesMut};
use headwater_protocol::Message;
use headwater_protocol::messages::consumer_protocol::{
    AssignedTopicPartition, ConsumerProtocolAssignment, ConsumerProtocolSubscription,
    SubscribedTopicPartition,
};
use headwater_protocol::wire::{DecodeError, EncodeError, Reader, Str, Writer};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The `ConsumerProtocol` version that this client writes. It is the first version that carries the member's rack.
const VERSION: i16 = 3;

/// Encodes a member's subscription and owned partitions for one assignor.
pub(super) fn encode_subscription(
    assignor: Assignor,
    subscription: &Subscription,
) -> Result<Bytes, EncodeError> {
    let owned = by_topic(&subscription.owned);
    let user_data = match assignor {
        Assignor::Range | Assignor::RoundRobin => None,
        Assignor::Sticky => Some(encode_sticky_data(&owned, subscription.generation)),
        Assignor::CooperativeSticky => {
            Some(Bytes::copy_from_slice(&subscription.generation.to_be_bytes()))
        }
    };
    let message = ConsumerProtocolSubscription {
        topics: subscription.topics.iter().map(|topic| Str::from(&**topic)).collect(),
        user_data,
        owned_partitions: owned
            .into_iter()
            .map(|(topic, partitions)| SubscribedTopicPartition {
                topic: Str::from(topic),
                partitions,
            })
            .collect(),
        generation_id: subscription.generation,
        rack_id: subscription.rack.clone(),
    };
    encode(&message)
}

/// Decodes a member's subscription. If its schema version is newer than `VERSION`, only the fields of `VERSION` are
/// read.
pub(super) fn decode_subscription(
    assignor: Assignor,
    metadata: Bytes,
    instance_id: Option<Str>,
) -> Result<Subscription, DecodeError> {
    let message: ConsumerProtocolSubscription = decode(metadata)?;
    let topics = message.topics.iter().map(|topic| Arc::from(&**topic)).collect();
    let mut owned = BTreeSet::new();
    for topic in message.owned_partitions {
        let name: Arc<str> = Arc::from(&*topic.topic);
        let partitions = topic.partitions.into_iter();
        owned.extend(partitions.map(|at| TopicPartition::new(Arc::clone(&name), at)));
    }
    let mut generation = message.generation_id;
    // Older clients send the owned partitions and the generation in the assignor's user data. Unreadable user data is
    // ignored.
    if let Some(notes) = message.user_data {
        match assignor {
            Assignor::Sticky if owned.is_empty() => {
                (owned, generation) = decode_sticky_data(notes).unwrap_or((owned, generation));
            }
            Assignor::CooperativeSticky if generation < 0 => {
                generation = notes.clone().try_get_i32().unwrap_or(generation);
            }
            _ => {}
        }
    }
    Ok(Subscription { topics, owned, generation, instance_id, rack: message.rack_id })
}

/// Encodes a member's assignment.
pub(super) fn encode_assignment(share: &BTreeSet<TopicPartition>) -> Result<Bytes, EncodeError> {
    let assigned = by_topic(share).into_iter().map(|(topic, partitions)| {
        let topic = Str::from(topic);
        AssignedTopicPartition { topic, partitions }
    });
    encode(&ConsumerProtocolAssignment {
        assigned_partitions: assigned.collect(),
        ..Default::default()
    })
}

/// Decodes an assignment. Empty bytes mean no partitions.
pub(super) fn decode_assignment(
    assignment: Bytes,
) -> Result<BTreeSet<TopicPartition>, DecodeError> {
    if assignment.is_empty() {
        return Ok(BTreeSet::new());
    }
    let message: ConsumerProtocolAssignment = decode(assignment)?;
    let mut share = BTreeSet::new();
    for topic in message.assigned_partitions {
        let name: Arc<str> = Arc::from(&*topic.topic);
        let partitions = topic.partitions.into_iter();
        share.extend(partitions.map(|at| TopicPartition::new(Arc::clone(&name), at)));
    }
    Ok(share)
}

fn by_topic(partitions: &BTreeSet<TopicPartition>) -> BTreeMap<&str, Vec<i32>> {
    let mut topics: BTreeMap<&str, Vec<i32>> = BTreeMap::new();
    for partition in partitions {
        topics.entry(&partition.topic).or_default().push(partition.partition);
    }
    topics
}

fn encode<M: Message>(message: &M) -> Result<Bytes, EncodeError> {
    let mut writer = Writer::new();
    writer.i16(VERSION);
    message.encode(&mut writer, VERSION)?;
    writer.into_bytes()
}

fn decode<M: Message>(bytes: Bytes) -> Result<M, DecodeError> {
    let mut reader = Reader::new(bytes);
    let version = reader.i16()?;
    M::decode(&mut reader, version.clamp(0, VERSION))
}

/// The user data of Java's `StickyAssignor`: the member's previous assignment and its generation.
fn encode_sticky_data(owned: &BTreeMap<&str, Vec<i32>>, generation: i32) -> Bytes {
    let count = |length: usize| i32::try_from(length).unwrap_or(i32::MAX);
    let mut notes = BytesMut::new();
    notes.put_i32(count(owned.len()));
    for (topic, partitions) in owned {
        // The length always fits an `i16`, because topic names have at most 249 characters.
        notes.put_i16(i16::try_from(topic.len()).unwrap_or(i16::MAX));
        notes.put_slice(topic.as_bytes());
        notes.put_i32(count(partitions.len()));
        partitions.iter().for_each(|&partition| notes.put_i32(partition));
    }
    notes.put_i32(generation);
    notes.freeze()
}

fn decode_sticky_data(mut notes: Bytes) -> Option<(BTreeSet<TopicPartition>, i32)> {
    let mut owned = BTreeSet::new();
    for _ in 0..notes.try_get_i32().ok()? {
        let length = usize::try_from(notes.try_get_i16().ok()?).ok()?;
        if length > notes.len() {
            return None;
        }
        let topic: Arc<str> = Arc::from(std::str::from_utf8(&notes.split_to(length)).ok()?);
        for _ in 0..notes.try_get_i32().ok()? {
            owned.insert(TopicPartition::new(Arc::clone(&topic), notes.try_get_i32().ok()?));
        }
    }
    // The first version of the user data has no generation.
    let generation = notes.try_get_i32().unwrap_or(-1);
    Some((owned, generation))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sample_subscription() -> Subscription {
        Subscription {
            topics: [Arc::from("t"), Arc::from("u")].into(),
            owned: [TopicPartition::new("t", 1), TopicPartition::new("u", 0)].into(),
            generation: 7,
            instance_id: None,
            rack: Some(Str::from_static("r")),
        }
    }

    #[test]
    fn subscriptions_round_trip() {
        for assignor in Assignor::ALL {
            let bytes = encode_subscription(assignor, &sample_subscription()).unwrap();
            assert_eq!(
                decode_subscription(assignor, bytes, None).unwrap(),
                sample_subscription(),
                "{assignor:?}"
            );
        }
    }

    #[test]
    fn the_user_data_of_javas_sticky_assignor_is_read() {
        // Version 0 of the subscription has only topics and user data.
        let owned = Subscription { rack: None, ..sample_subscription() };
        let notes = encode_sticky_data(&by_topic(&owned.owned), 7);
        let mut bytes = BytesMut::from(&b"\0\0\0\0\0\x02\0\x01t\0\x01u"[..]);
        bytes.put_i32(i32::try_from(notes.len()).unwrap());
        bytes.put_slice(&notes);
        assert_eq!(decode_subscription(Assignor::Sticky, bytes.freeze(), None).unwrap(), owned);
    }

    #[test]
    fn truncated_subscriptions_and_assignments_do_not_panic() {
        let whole = encode_subscription(Assignor::Sticky, &sample_subscription()).unwrap();
        for end in 0..whole.len() {
            let _ = decode_subscription(Assignor::Sticky, whole.slice(..end), None);
            let _ = decode_sticky_data(whole.slice(end..));
            let _ = decode_assignment(whole.slice(..end));
        }
        assert_eq!(decode_assignment(Bytes::new()).unwrap(), BTreeSet::new());
        let told = encode_assignment(&sample_subscription().owned).unwrap();
        assert_eq!(decode_assignment(told).unwrap(), sample_subscription().owned);
    }
}
