//! The offsets of consumer groups and of Kafka Streams applications.

pub mod lag;
pub(crate) mod places;
pub mod reset;
pub(crate) mod selection;
pub mod streams;
mod target;

pub use selection::{ParseSelectionError, TopicPartitions};
