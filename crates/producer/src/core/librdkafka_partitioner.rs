//! librdkafka's partitioners, so that each key stays in its partition when a program changes clients.

use super::{CustomPartitioner, ProducerConfig, murmur2};
use std::sync::Arc;

/// The values of librdkafka's setting `partitioner`, for [`ProducerConfig::librdkafka_partitioner`]. Where librdkafka
/// chooses at random, the producer uses its sticky partitioner.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum LibrdkafkaPartitioner {
    /// Ignores keys.
    Random,
    /// CRC32. All records without a key go to one partition.
    Consistent,
    /// CRC32. Records without a key or with an empty one are spread. This is librdkafka's default.
    #[default]
    ConsistentRandom,
    /// Murmur2. All records without a key go to one partition.
    Murmur2,
    /// Murmur2, as in Java's client. Records without a key are spread.
    Murmur2Random,
    /// FNV-1a. All records without a key go to one partition.
    Fnv1a,
    /// FNV-1a. Records without a key are spread.
    Fnv1aRandom,
}

impl ProducerConfig {
    /// Sends each key to the same partition as librdkafka does with this partitioner.
    #[must_use]
    pub fn librdkafka_partitioner(self, partitioner: LibrdkafkaPartitioner) -> Self {
        // Without `ignore_keys`, the producer would hash the keys that the partitioner wants to spread.
        Self { partitioner: Some(Arc::new(KeyHash(partitioner))), ignore_keys: true, ..self }
    }
}

impl LibrdkafkaPartitioner {
    /// The partitioner with this name in librdkafka, such as `consistent_random`.
    pub fn from_name(name: &str) -> Option<Self> {
        Some(match name {
            "random" => Self::Random,
            "consistent" => Self::Consistent,
            "consistent_random" => Self::ConsistentRandom,
            "murmur2" => Self::Murmur2,
            "murmur2_random" => Self::Murmur2Random,
            "fnv1a" => Self::Fnv1a,
            "fnv1a_random" => Self::Fnv1aRandom,
            _ => return None,
        })
    }

    fn hash(self, key: Option<&[u8]>) -> Option<u32> {
        let positive_murmur2 = |key| (murmur2(key) & i32::MAX).unsigned_abs();
        match self {
            Self::Random => None,
            Self::Consistent => Some(crc32fast::hash(key.unwrap_or_default())),
            Self::ConsistentRandom => key.filter(|key| !key.is_empty()).map(crc32fast::hash),
            Self::Murmur2 => Some(positive_murmur2(key.unwrap_or_default())),
            Self::Murmur2Random => key.map(positive_murmur2),
            Self::Fnv1a => Some(fnv1a(key.unwrap_or_default())),
            Self::Fnv1aRandom => key.map(fnv1a),
        }
    }
}

struct KeyHash(LibrdkafkaPartitioner);

impl CustomPartitioner for KeyHash {
    fn partition(
        &self,
        _topic: &str,
        key: Option<&[u8]>,
        _value: Option<&[u8]>,
        partitions: i32,
    ) -> Option<i32> {
        self.0.hash(key)?.checked_rem(partitions.unsigned_abs())?.try_into().ok()
    }
}

/// 32-bit FNV-1a. librdkafka reads the hash as a signed number, and takes its absolute value.
fn fnv1a(key: &[u8]) -> u32 {
    const OFFSET_BASIS: u32 = 0x811c_9dc5;
    const PRIME: u32 = 0x0100_0193;
    let hash =
        key.iter().fold(OFFSET_BASIS, |hash, &byte| (hash ^ u32::from(byte)).wrapping_mul(PRIME));
    hash.cast_signed().unsigned_abs()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn partition(name: &str, key: Option<&str>) -> Option<i32> {
        KeyHash(LibrdkafkaPartitioner::from_name(name).unwrap()).partition(
            "t",
            key.map(str::as_bytes),
            None,
            997,
        )
    }

    /// The expected partitions come from `rd_kafka_msg_partitioner_*` of librdkafka 2.0.2.
    #[test]
    fn keys_go_to_the_same_partitions_as_with_librdkafka() {
        let keys = ["", "a", "42", "kafka", "customer-7", "größe", "a-little-bit-longer-string"];
        for (name, expected) in [
            ("consistent", [0, 219, 676, 523, 187, 852, 907]),
            ("murmur2", [109, 104, 843, 697, 864, 883, 323]),
            ("fnv1a", [743, 204, 870, 34, 28, 786, 346]),
        ] {
            let mut expected = expected.map(Some);
            assert_eq!(keys.map(|key| partition(name, Some(key))), expected, "{name}");
            assert_eq!(partition(name, None), expected[0], "{name}");
            if name == "consistent" {
                expected[0] = None;
            }
            let name = format!("{name}_random");
            assert_eq!(keys.map(|key| partition(&name, Some(key))), expected, "{name}");
            assert_eq!(partition(&name, None), None, "{name}");
        }
        assert_eq!(partition("random", Some("a")), None);
    }
}
