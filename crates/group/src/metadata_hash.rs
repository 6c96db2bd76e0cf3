//! The hash by which a group notices that one of its topics has changed (KIP-1101).
//!
//! The hash is stored in the group's record, so it is computed as in Apache Kafka: XXH3 over the same bytes. Headwater
//! and Apache Kafka can then load each other's logs without rebalancing any group.

use crate::ClusterView;
use headwater_protocol::wire::Str;
use headwater_types::TopicId;
use std::collections::BTreeSet;
use twox_hash::XxHash3_64;

/// The format version with which Kafka prefixes the hashed bytes.
const FORMAT_VERSION: u8 = 0;

/// Hashes the metadata of the named topics, skipping those that do not exist.
pub(crate) fn hash_of_topics(names: BTreeSet<&Str>, cluster: &(impl ClusterView + ?Sized)) -> i64 {
    let topics = names.into_iter().filter_map(|name| Some((name, cluster.topic(name)?)));
    hash_group(topics.map(|(name, topic)| {
        let racks =
            (0..topic.partitions).map(|partition| cluster.racks(topic.id, partition)).collect();
        hash_topic(HashedTopic { id: topic.id, name, racks })
    }))
}

/// The hashed parts of a topic.
struct HashedTopic<'a> {
    /// The topic id.
    id: TopicId,
    /// The topic name.
    name: &'a str,
    /// The racks of each partition's replicas, where known.
    racks: Vec<Vec<Str>>,
}

/// The hash of one topic.
fn hash_topic(mut topic: HashedTopic<'_>) -> u64 {
    let mut bytes = vec![FORMAT_VERSION];
    let (high, low) = topic.id.0.split_at(8);
    bytes.extend(high.iter().rev().chain(low.iter().rev()));
    put_text(&mut bytes, topic.name);
    put_number(&mut bytes, topic.racks.len());
    for (index, racks) in topic.racks.iter_mut().enumerate() {
        put_number(&mut bytes, index);
        racks.sort_unstable();
        for rack in racks {
            put_number(&mut bytes, rack.encode_utf16().count());
            put_text(&mut bytes, rack);
        }
    }
    XxHash3_64::oneshot(&bytes)
}

/// Combines the hashes of a group's existing subscribed topics, given in name order. Returns 0 if there are none.
fn hash_group(topics: impl IntoIterator<Item = u64>) -> i64 {
    let bytes: Vec<u8> = topics.into_iter().flat_map(u64::to_le_bytes).collect();
    if bytes.is_empty() { 0 } else { XxHash3_64::oneshot(&bytes).cast_signed() }
}

/// Appends the UTF-16 code units of `text`, followed by their count.
fn put_text(bytes: &mut Vec<u8>, text: &str) {
    bytes.extend(text.encode_utf16().flat_map(u16::to_le_bytes));
    put_number(bytes, text.encode_utf16().count());
}

fn put_number(bytes: &mut Vec<u8>, number: usize) {
    // Partition counts and name lengths always fit into a `u32`.
    bytes.extend(u32::try_from(number).unwrap_or(u32::MAX).to_le_bytes());
}

#[cfg(test)]
mod tests {
    use super::*;
    use headwater_types::Uuid;

    /// The expected hashes come from Apache Kafka 4.3.1 (`Utils.computeTopicHash`, `computeGroupHash`).
    #[test]
    fn the_hash_matches_kafka() {
        let orders = hash_topic(HashedTopic {
            id: Uuid(((1_u128 << 64) | 2).to_be_bytes()),
            name: "orders",
            racks: vec![vec![], vec![]],
        });
        let payments = hash_topic(HashedTopic {
            id: Uuid(0x0123_4567_89ab_cdef_fedc_ba98_7654_3210_u128.to_be_bytes()),
            name: "payments",
            racks: vec![vec!["b".into(), "a".into()], vec!["rack-2".into()]],
        });
        assert_eq!(orders.cast_signed(), -7_695_923_353_701_371_081);
        assert_eq!(payments.cast_signed(), 6_675_732_302_916_262_453);
        assert_eq!(hash_group([orders, payments]), 6_735_148_710_871_683_030);
        assert_eq!(hash_group([orders]), -3_606_193_654_843_869_190);
        assert_eq!(hash_group([]), 0);
    }
}
