//! The constants of mirrors, which the brokers, the tools and the registry share.

/// The amount added to a topic's leader epochs when its mirroring stops. A source that keeps running must not reach the
/// same epochs, or a reverse mirror would not see where the logs diverge.
pub const STOP_EPOCH_JUMP: i32 = 1_000;

/// The failure reason of a topic that the source has deleted. It is stored, so it must not change.
pub const DELETED_AT_SOURCE: &str = "the topic was deleted at the source";

/// The start of the failure reason of a compacted partition that fell too far behind. It is stored too.
pub const MISSED_TOMBSTONES: &str =
    "The copy was behind for longer than delete.retention.ms, so it may have missed tombstones.";

/// The failure reason of a frozen topic. It is stored too, and keeps older brokers from fetching into the topic.
pub const FROZEN: &str = "the unused local topic is being replaced by a copy";
