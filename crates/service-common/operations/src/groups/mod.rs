//! The offsets of consumer groups, share groups and Kafka Streams applications.

mod coverage;
mod deliveries;
mod kind;
pub mod lag;
mod offsets;
pub(crate) mod places;
pub mod reset;
pub(crate) mod selection;
pub mod streams;
mod target;

pub use coverage::{COUNTED_OFFSETS_MAX, Count, Coverage, Lag, read_coverage};
pub use kind::GroupKind;
pub(crate) use kind::{CONNECT_PROTOCOL, REGISTRY_PROTOCOL};
pub use offsets::StoredOffsets;
pub use selection::{ParseSelectionError, TopicPartitions};
