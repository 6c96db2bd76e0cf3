//! The names and limits of topics, which the brokers and the tools share.

/// The internal topics. Changing their partition counts would map existing keys to different partitions.
pub const INTERNAL_TOPICS: [&str; 3] = [OFFSETS_TOPIC, TRANSACTIONS_TOPIC, SHARE_STATE_TOPIC];

/// The topic that keeps the delivery state of share groups.
pub const SHARE_STATE_TOPIC: &str = "__share_group_state";

/// The topic in which groups keep their members and committed offsets.
pub const OFFSETS_TOPIC: &str = "__consumer_offsets";

/// The topic in which coordinators keep their transactions.
pub const TRANSACTIONS_TOPIC: &str = "__transaction_state";

/// The topic config that protects a topic from DeleteTopics and DeleteRecords.
pub const DELETION_PROTECTION: &str = "deletion.protection";

/// The level of `headwater.version` whose nodes enforce [`DELETION_PROTECTION`].
pub const PROTECTION_LEVEL: i16 = 7;

/// The topic config that makes the topic's own `retention.ms` count from the records' arrival too.
pub const RETENTION_FROM_ARRIVAL: &str = "headwater.retention.from.arrival";

/// The upper limit on the replication factor used when `default.replication.factor` is not set.
pub const DEFAULT_REPLICATION_FACTOR_MAX: usize = 3;

/// The maximum size of a config value. It is the string limit of Kafka's older request versions, so that any value can
/// be described to any client.
pub const CONFIG_VALUE_BYTES_MAX: usize = 32_767;

/// The maximum length of a topic name (Kafka's limit: the directory name `name-partition` must fit in 255 bytes).
pub const NAME_CHARS_MAX: usize = 249;

/// An error quotes at most this much of a name.
const QUOTED_CHARS_MAX: usize = 300;

/// Whether this is the usual name of a topic with a service's only copy of its state. Such a topic is protected from
/// deletion by default.
pub fn is_service_state(name: &str) -> bool {
    // Confluent's examples put these in front of Connect's names.
    let bare = name.strip_prefix('_').or_else(|| name.strip_prefix("docker-")).unwrap_or(name);
    matches!(name, "_schemas" | "_schema_encoders")
        || matches!(bare, "connect-configs" | "connect-offsets" | "connect-status")
        || (name.starts_with("_headwater-sql-") && name.ends_with("_catalog"))
}

/// Checks a topic name by Kafka's rule.
///
/// # Errors
///
/// The name is illegal. The text is Kafka's reason.
pub fn check_name(name: &str) -> Result<(), String> {
    let fits = |c: char| c.is_ascii_alphanumeric() || matches!(c, '.' | '_' | '-');
    let reason = if name.is_empty() {
        "the empty string is not allowed".to_owned()
    } else if matches!(name, "." | "..") {
        format!("'{name}' is not allowed")
    } else if name.chars().count() > NAME_CHARS_MAX {
        // Responses repeat this message for each partition.
        let start: String = name.chars().take(QUOTED_CHARS_MAX).collect();
        let more = if start.len() < name.len() { "..." } else { "" };
        format!(
            "the length of '{start}{more}' is longer than the max allowed length {NAME_CHARS_MAX}"
        )
    } else if !name.chars().all(fits) {
        format!(
            "'{name}' contains one or more characters other than ASCII alphanumerics, '.', '_' \
             and '-'"
        )
    } else {
        return Ok(());
    };
    Err(reason)
}
