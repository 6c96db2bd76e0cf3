//! The topics in which the registry, Connect and SQL keep their state.

mod growth;
mod topics;

pub use growth::{GROWTH_INTERVAL, Grower, Grown};
pub(crate) use topics::{KSQLDB_PREFIX, SQL_PREFIX};
pub use topics::{ServiceTopics, TopicKind};

/// In the details of a connector's status: the names of its settings that take no effect.
pub const INEFFECTIVE: &str = "ineffective_settings";

/// In the details of a sink task's status: its topics that do not exist.
pub const MISSING_TOPICS: &str = "missing_topics";
