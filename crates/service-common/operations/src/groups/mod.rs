//! The offsets of consumer groups, share groups and Kafka Streams applications.

mod deliveries;
pub mod lag;
pub(crate) mod places;
pub mod reset;
pub(crate) mod selection;
pub mod streams;
mod target;

pub use selection::{ParseSelectionError, TopicPartitions};
