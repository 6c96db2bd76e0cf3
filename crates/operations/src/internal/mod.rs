//! The topics of the platform's services, Iceberg tables, groups' offsets, and counts of records. Only the other crates of Headwater use this module.

pub mod balancer;
mod coverage;
mod growth;
pub mod iceberg;
mod offsets;
pub mod removal;
mod topics;

pub use coverage::{COUNTED_OFFSETS_MAX, Count, Coverage, Lag, read_coverage};
pub use growth::{GROWTH_INTERVAL, Grower, Grown};
pub use offsets::StoredOffsets;
pub use topics::{ServiceTopics, TopicKind};
