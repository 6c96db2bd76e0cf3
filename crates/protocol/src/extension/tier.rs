//! The constants of the `Tier` API.

use crate::wire::TaggedFields;

/// The tag of an empty field in a response or in one of its partitions. It says that the cluster or the log is behind
/// the store.
const NEEDS_RESUME_TAG: u32 = 0;

/// The tagged fields of a response or a partition, with or without the mark that it is behind the store.
pub fn resume_fields(needs_resume: bool) -> TaggedFields {
    let mut fields = TaggedFields::default();
    if needs_resume {
        fields.insert(NEEDS_RESUME_TAG, bytes::Bytes::new());
    }
    fields
}

/// Whether a response or a partition is marked as behind the store.
pub fn needs_resume(fields: &TaggedFields) -> bool {
    fields.get(NEEDS_RESUME_TAG).is_some()
}

/// The tagged fields that concern backups and restores.
pub mod backup_tag {
    /// In a listed backup, its index. In the response itself, the page that was read.
    pub const CONTENT: u32 = 10;
    /// In a listed topic, the text of the id that it gets or has.
    pub const TOPIC_ID: u32 = 11;
    /// In a status, the reason why the broker cannot save the backup.
    pub const PROBLEM: u32 = 12;
    /// In a request to restore a topic, the name of a stored config that the client sets later.
    pub const DEFERRED_CONFIG: u32 = 13;
}

/// The tagged fields that concern the store's owner, and the records that the store lacks.
pub mod store_tag {
    /// In the response to `DESCRIBE_OWNER`, the description as JSON.
    pub const OWNER: u32 = 14;
    /// An empty field in a request to restore or resume. The take-over then stops an owner that still runs.
    pub const FORCE: u32 = 15;
    /// Lines of text. In a listed topic they name the offsets whose objects are missing, and in the response to
    /// `RESUME` the partitions that have lost their uploaded records.
    pub const MISSING: u32 = 16;
    /// In a partition's status, the age of the oldest record that is not in the store, in decimal milliseconds.
    pub const UNSAVED_AGE_MS: u32 = 17;
    /// In the response to `DESCRIBE_OWNER`, the stored records that this cluster's retention would delete early, as
    /// JSON. In a request to resume, an empty field that accepts these losses.
    pub const LOSSES: u32 = 18;
}

/// The `Mirror` API names this as the mirror of a topic that was restored from the store. No mirror can have the name.
pub const RESTORE_ORIGIN: &str = "(restore)";

/// The values of a request's `action`.
pub mod action {
    /// Describes the store, and the tiered partitions that the broker leads.
    pub const STATUS: i8 = 0;
    /// Reads and checks the first remote segment of a partition that ends after `offset`.
    pub const VERIFY: i8 = 1;
    /// Lists the topics in the store.
    pub const LIST: i8 = 2;
    /// Creates a topic from its data in the store.
    pub const RESTORE: i8 = 3;
    /// Lets the named topics continue behind the end of their data in the store. If the cluster is not current, it
    /// resumes all topics, and makes this cluster the current one.
    pub const RESUME: i8 = 4;
    /// Copies the next cut segment of a partition of the first topic to a stored topic with the second name.
    pub const COPY_CUT: i8 = 5;
    /// Lists the backups of other clusters in the store. Each is a topic of the response, with its id in `tier_id`.
    /// `is_in_use` says that it is restored already.
    pub const LIST_BACKUPS: i8 = 10;
    /// Reads a page of the backup `tier_id`. The page's name is the only one in `topics`.
    pub const READ_BACKUP: i8 = 11;
    /// Records that this cluster has restored the backup `tier_id`.
    pub const MARK_RESTORED: i8 = 12;
    /// Describes the store's owner. With `takes_over` it also watches whether that owner runs, and the client repeats
    /// the request until the answer says so.
    pub const DESCRIBE_OWNER: i8 = 13;
}
