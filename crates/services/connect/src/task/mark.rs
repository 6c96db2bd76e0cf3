//! The worker's note beside a sink's offset. It is the checkpoint that a sink stores, and the metadata of the group's
//! offset.
//!
//! The worker commits a mark before the sink gets any record. Kafka's tools commit none, so a group's offset without
//! a mark shows a reset.

use headwater_client::TopicId;
use headwater_connector::StartReason;
use headwater_consumer::Checkpoint;
use headwater_operations::iceberg::MARK_PARTS;

const VERSION: &str = "hw1";

/// A reader's name holds at most so many characters of the cluster's id.
const CLUSTER_CHARS_MAX: usize = 40;

const CAUSES: [(StartReason, &str); 5] = [
    (StartReason::Continued, "c"),
    (StartReason::Reset, "g"),
    (StartReason::Recreated, "t"),
    (StartReason::OtherCluster, "o"),
    (StartReason::Restored, "r"),
];

/// FNV-1a. Stored marks and keys depend on it, so it must never change.
fn hash(text: &str) -> u64 {
    let step = |hash: u64, byte| (hash ^ u64::from(byte)).wrapping_mul(0x100_0000_01b3);
    text.bytes().fold(0xcbf2_9ce4_8422_2325, step)
}

/// The value of `SinkContext::reader`.
pub(super) fn reader_name(cluster_id: &str, group: &str) -> String {
    let plain = cluster_id.chars().filter(|it| it.is_ascii_alphanumeric() || "-_".contains(*it));
    let plain: String = plain.take(CLUSTER_CHARS_MAX).collect();
    format!("{plain}-{:016x}", hash(&format!("{cluster_id}\0{group}")))
}

/// One group's view of one topic of one cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Scope {
    pub cluster: u32,
    pub group: u32,
    /// Zero on brokers before Kafka 2.8.
    pub topic: TopicId,
}

impl Scope {
    pub fn new(cluster_id: &str, group: &str, topic: TopicId) -> Self {
        Self { cluster: hash(cluster_id) as u32, group: hash(group) as u32, topic }
    }

    /// The reason why offsets of this scope mean other records in `now`.
    pub fn change(self, now: Self) -> Option<StartReason> {
        if self.cluster != now.cluster {
            return Some(StartReason::OtherCluster);
        }
        let has_ids = !self.topic.is_zero() && !now.topic.is_zero();
        (has_ids && self.topic != now.topic).then_some(StartReason::Recreated)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Mark {
    pub scope: Scope,
    /// It grows with each start that does not continue the sink's position. So the decision outlives a crash before
    /// the sink has stored it.
    pub generation: u64,
    /// The reason for this generation.
    pub cause: StartReason,
    /// Milliseconds since 1970.
    pub time_ms: u64,
    /// The offset that the mark belongs to.
    pub next: i64,
    /// The sink has taken no record between this offset and `next`. `taken <= next`.
    pub taken: i64,
    /// The last record that was read. It lies after `next` while the sink buffers.
    pub record: Option<Checkpoint>,
}

impl Mark {
    /// At most 255 ASCII characters.
    pub fn encode(&self) -> String {
        let Self { scope: Scope { cluster, group, topic }, generation, time_ms, .. } = self;
        let cause = CAUSES.iter().find(|it| it.0 == self.cause).map_or("g", |it| it.1);
        let record = self.record.map(|it| it.encode()).unwrap_or_default();
        let Self { next, taken, .. } = self;
        format!(
            "{VERSION};{cluster:x};{group:x};{topic};{generation:x};{cause};{time_ms:x};{next};{taken};{record}"
        )
    }

    /// Gives `None` for other text, and if somebody has changed the offset beside the mark.
    pub fn decode(text: &str, offset: i64) -> Option<Self> {
        Self::parse(text).filter(|it| it.next == offset)
    }

    /// Reads a mark, whatever the offset beside it is.
    pub fn parse(text: &str) -> Option<Self> {
        let parts: Vec<_> = text.split(';').take(MARK_PARTS).collect();
        let &[VERSION, cluster, group, topic, generation, cause, time_ms, next, taken, record] =
            parts.as_slice()
        else {
            return None;
        };
        Some(Self {
            scope: Scope {
                cluster: u32::from_str_radix(cluster, 16).ok()?,
                group: u32::from_str_radix(group, 16).ok()?,
                topic: topic.parse().ok()?,
            },
            generation: u64::from_str_radix(generation, 16).ok()?,
            cause: CAUSES.iter().find(|it| it.1 == cause)?.0,
            time_ms: u64::from_str_radix(time_ms, 16).ok()?,
            next: next.parse().ok()?,
            taken: taken.parse().ok()?,
            record: if record.is_empty() { None } else { Some(Checkpoint::decode(record)?) },
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use headwater_consumer::{Fingerprint, TopicIdentity};
    use headwater_operations::iceberg::inherited_id;

    #[test]
    fn the_longest_mark_fits_and_belongs_to_one_offset() {
        let topic = headwater_client::Uuid([0xab; 16]);
        let identity = TopicIdentity::new("cluster", topic);
        let record =
            Checkpoint::after_write(identity, i64::MAX, Fingerprint::of(None, None), i64::MIN);
        let mark = Mark {
            scope: Scope { cluster: u32::MAX, group: u32::MAX, topic },
            generation: u64::MAX,
            cause: StartReason::Restored,
            time_ms: u64::MAX,
            next: i64::MAX,
            taken: i64::MAX,
            record: Some(record),
        };
        let text = mark.encode();
        assert!(text.len() <= 255, "{text}");
        assert_eq!((Mark::decode(&text, i64::MAX), Mark::decode(&text, 0)), (Some(mark), None));
        assert_eq!(Mark::decode(&text.replace(VERSION, "hw2"), i64::MAX), None);
    }

    #[test]
    fn stored_forms_stay_readable() {
        // The published test vector of FNV-1a.
        assert_eq!(hash("foobar"), 0x8594_4171_f739_67e8);
        assert_eq!(reader_name("a/b", "g"), "ab-9f33fdbc436e04dc");
        assert!(reader_name(&"x".repeat(99), "g").len() <= 64);
        let mark = Mark::decode("hw1;1;2;AAAAAAAAAAAAAAAAAAAAAA;a;t;ff;7;5;", 7).unwrap();
        assert_eq!((mark.generation, mark.cause, mark.taken), (10, StartReason::Recreated, 5));
        let inherited = format!("{};a;b", mark.encode());
        assert_eq!(Mark::decode(&inherited, 7), Some(mark));
        assert_eq!([&inherited, &mark.encode()].map(|it| inherited_id(it)), [Some("a;b"), None]);
    }
}
