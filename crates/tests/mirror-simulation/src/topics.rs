//! The topics of a run.

use crate::context;
use std::collections::BTreeMap;

/// It keeps all records, and has transactions and groups.
pub const PLAIN: &str = "plain";
/// Like `PLAIN`, but most of its records are only in the bucket.
pub const TIERED: &str = "tiered";
/// It has a short retention.
pub const AGING: &str = "aging";
/// It is compacted, and has tombstones.
pub const TABLE: &str = "table";
/// It has unclean elections.
pub const LOSSY: &str = "lossy";
/// It is created and deleted again and again.
pub const PASSING: &str = "passing";

/// The topics that always exist at the active site.
pub const LASTING: [&str; 5] = [PLAIN, TIERED, AGING, TABLE, LOSSY];
/// The topics that groups read.
pub const CONSUMED: [&str; 2] = [PLAIN, TIERED];
/// The number of partitions of a new topic.
pub const PARTITIONS: i32 = 2;

/// The configs that make a topic tiered.
pub const TIERING: [(&str, &str); 2] =
    [("remote.storage.enable", "true"), ("local.retention.ms", "1000")];

pub fn is_known(topic: &str) -> bool {
    topic == PASSING || LASTING.contains(&topic)
}

pub fn may_be_tiered(topic: &str) -> bool {
    ![PLAIN, TABLE].contains(&topic)
}

/// Draws the configs of a new topic.
pub fn configs(topic: &str) -> BTreeMap<String, String> {
    let retention_ms = if topic == AGING { "5000" } else { "-1" };
    let mut configs = vec![("segment.ms", "2000"), ("retention.ms", retention_ms)];
    if topic == TABLE {
        configs.extend([("cleanup.policy", "compact"), ("min.cleanable.dirty.ratio", "0.01")]);
        configs.extend(context::chance(300).then_some(("delete.retention.ms", "4000")));
    } else if topic == TIERED || (topic != PLAIN && context::chance(400)) {
        configs.extend(TIERING);
    }
    configs.into_iter().map(|(name, value)| (name.to_owned(), value.to_owned())).collect()
}
