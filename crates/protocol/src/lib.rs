//! Kafka's wire protocol without I/O.
//!
#![doc = include_str!("../README.md")]
//!
//! # Main modules
//!
//! [`messages`] has one module for each API, with plain structs for its request and response. [`header`] and [`frame`]
//! wrap a message, and [`wire`] has the primitive types. [`records`] has the batches that Produce and Fetch carry.
//! [`extension`] has Headwater's additions to the protocol.
//!
//! The crate never panics on a peer's bytes, and allocates at most a fixed multiple of their size
//! ([`wire::MEMORY_FACTOR`]). It does not copy record bytes that it can pass on as a slice.
//!
//! # Internals
//!
//! `cargo xtask codegen` generates the messages from `proto/kafka`, and its output is committed. The decoder checks
//! each count and length against the available bytes before it allocates. The crate does not know about sockets,
//! files or the leaders of partitions.

#![warn(missing_docs)]

mod api_key;
pub mod extension;
pub mod frame;
pub mod header;
mod message;
pub mod messages;
pub mod records;
pub mod wire;

#[cfg(test)]
mod tests;

/// Offsets, epochs, ids and Kafka's error codes.
pub use headwater_types as types;
pub use message::{Message, Refuse, Request};
pub use messages::ApiKey;
