//! The topics in which the registry, Connect and SQL keep their state.

mod growth;
mod topics;

pub use growth::{GROWTH_INTERVAL, Grower, Grown};
pub(crate) use topics::{KSQLDB_PREFIX, SQL_PREFIX};
pub use topics::{ServiceTopics, TopicKind};
