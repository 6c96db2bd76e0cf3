//! The types that all Headwater crates share: offsets, epochs, ids and Kafka's error codes.
//!
//! Only [`private`] does I/O, and nothing depends on another Headwater crate. Inclusive and exclusive positions
//! are different types ([`Offset`] and [`EndOffset`]), since mixing them up has cost other systems
//! their isolation guarantees.
//!
//! ```
//! use headwater_types::{EndOffset, Offset};
//!
//! let end = EndOffset::after(Offset(41));
//! assert_eq!(end, EndOffset(42));
//! assert!(end.covers(Offset(41)) && !end.covers(Offset(42)));
//! ```
//!
//! # Internals
//!
//! Start reading at `offset.rs`.

pub mod buggify;
pub mod drill;
pub mod duration;
mod error_code;
pub mod hidden;
mod ids;
pub mod java;
pub mod mirrors;
mod nearest;
mod offset;
pub mod private;
pub mod properties;
mod split_mix;
pub mod text;
mod ticket;
mod time;
pub mod topics;
mod uuid;

pub use error_code::{ErrorCode, Retry};
pub use ids::{BrokerId, LeaderEpoch, PartitionIndex, ProducerEpoch, ProducerId, TopicPartition};
pub use nearest::nearest;
pub use offset::{EndOffset, Offset};
pub use split_mix::SplitMix64;
pub use ticket::{Ticket, WorkerId};
pub use time::Now;
pub use uuid::{DirectoryId, TopicId, Uuid, UuidParseError};
