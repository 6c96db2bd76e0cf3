//! The topics of the platform's services, Iceberg tables, groups' offsets, and counts of records. Only the other crates of Headwater use this module.

pub mod balancer;
mod coverage;
pub mod drill;
mod groups;
mod growth;
pub mod iceberg;
mod offsets;
pub mod removal;
pub mod rules;
pub mod table_gaps;
mod topics;
pub mod trim;

pub use crate::cluster::checks::{CHECKS, Check};
pub use crate::tier::schemas::reserve_schema_ids;
pub use coverage::{COUNTED_OFFSETS_MAX, Count, Coverage, Lag, read_coverage};
pub use groups::GroupKind;
pub(crate) use groups::{CONNECT_PROTOCOL, REGISTRY_PROTOCOL};
pub use growth::{GROWTH_INTERVAL, Grower, Grown};
pub use offsets::StoredOffsets;
pub use topics::{ServiceTopics, TopicKind};
