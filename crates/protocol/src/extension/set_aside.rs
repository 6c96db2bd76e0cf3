//! The constants of the `SetAside` API, which lists and reads records that were taken out of their logs.

/// The values of a request's `action`.
pub mod action {
    /// Lists the items in the broker's log directories, and those of the partitions that it leads. A non-empty `id` or
    /// `topic` narrows the list.
    pub const LIST: i8 = 0;
    /// Reads intact batches of the item `id` of `topic`. The first request has the part 0 and the position 0, and each
    /// response names the next ones.
    pub const READ: i8 = 1;
    /// Like `READ`, but returns a file's bytes as they are.
    pub const READ_RAW: i8 = 2;
}

/// The values of an item's `reason`.
pub mod reason {
    /// The records were truncated from their log.
    pub const TRUNCATED: &str = "truncated";
    /// The source of a mirror lacks the records.
    pub const DIVERGED: &str = "diverged";
    /// The metadata does not assign the replica to its broker.
    pub const STRAY: &str = "stray";
    /// The replica is damaged, and its broker copies the partition again.
    pub const DAMAGED: &str = "damaged";
    /// A repair has taken the bytes out of a segment.
    pub const REPAIRED: &str = "repaired";
}

/// The values of an item's `medium`.
pub mod medium {
    /// The item is in a broker's log directory.
    pub const DISK: &str = "disk";
    /// The item is in tiered storage.
    pub const STORE: &str = "store";
    /// The item's id is the topic's name. A consumer reads it.
    pub const TOPIC: &str = "topic";
}

/// A response ends with the batch that reaches this size.
pub const PAGE_BYTES: usize = 1 << 20;

/// The action of the `Tier` API that reads a page of truncated segments from `offset` on. `topics` has the topic and
/// the item's id.
pub const TIER_READ_ACTION: i8 = 30;
/// The tag of that page in the response.
pub const TIER_PAGE_TAG: u32 = 30;

/// The id of the item at a place. A broker finds an item by comparing ids, so no request names a path or a key.
pub fn item_id(place: &str) -> String {
    format!("{:012x}", crc_fast::crc64_nvme(place.as_bytes()) >> 16)
}
