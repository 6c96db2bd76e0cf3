//! The delivery state of share groups (KIP-932), without I/O or clock.
//!
//! A share partition is one group's delivery state in one partition. The partition leader keeps the acquisition locks
//! in memory, and the share coordinator stores the remaining state in `__share_group_state`. Group membership is
//! handled in `headwater-group`.
//!
//! Only Headwater's own crates use this one. Any release may change it.
//!
//! ```
//! use headwater_share::DeliveryState;
//!
//! assert_eq!(DeliveryState::from_code(2), Some(DeliveryState::Acknowledged));
//! ```
//!
#![doc = include_str!("../manual/delivery.md")]
//!
//! # Internals
//!
//! `partition/` is the leader's side, `sessions.rs` has the share sessions, and `states/` is the coordinator's machine.
//!
//! - The leader updates its in-memory state before it writes it to the coordinator, and never rolls back. Only
//!   responses and dead letters wait for that write.
//! - Each write holds the whole state. The coordinator merges it monotonically, so the order of writes does not matter.
//! - The coordinator accepts writes only from the partition leader that most recently read the state.

mod partition;
mod sessions;
mod state;
mod states;
#[cfg(test)]
mod tests;

pub use partition::{
    Ack, AcquireRequest, Acquired, Acquisition, Cause, Counts, Limits, LogBatch, RUNS_MAX, Refusal,
    SharePartition, Undeliverable,
};
pub use sessions::{ConnectionKey, SESSION_PARTITIONS_MAX, SessionRequest, SessionStep, Sessions};
pub use state::{
    DeliveryState, ShareKey, ShareState, StateBatch, StateOp, StateResult, StateWrite,
};
pub use states::{ShareStates, StateClusterView, StateEvent, StateNotification, StateRecord};
