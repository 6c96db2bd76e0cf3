//! The offsets of consumer groups and of Kafka Streams applications.

pub mod lag;
mod places;
pub mod reset;
mod selection;
pub mod streams;
mod target;

pub use selection::{ParseSelectionError, TopicPartitions};
