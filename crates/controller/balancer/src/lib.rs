//! Plans the replica moves that heal and balance a cluster. Only the other crates of Headwater use it.
//!
//! The goals, in order. A lower one never harms a higher one.
//!
//! 1. Replace the replicas of dead brokers and failed log directories.
//! 2. Add replicas to the topics that took the default number. Only this goal runs while the balancer is off.
//! 3. Return pinned partitions to their placement, and spread each partition over the racks.
//! 4. Keep each log directory below the disk limit.
//! 5. Even out traffic by changing preferred leaders. Replicas never move for traffic.
//! 6. Even out bytes, and then the numbers of replicas and leaders.
//!
//! ```
//! use headwater_balancer::{Balancer, Cluster, Settings};
//! use std::time::Duration;
//!
//! let round = Balancer::default().step(&Cluster::default(), &Settings::default(), Duration::ZERO);
//! assert!(round.moves.is_empty());
//! ```
//!
#![doc = include_str!("../manual/rules.md")]
//!
//! # Internals
//!
//! Start reading at `rounds.rs` for the automatic balancer, or at `manual.rs` for an operator's plans. Both run the
//! goals of `repair.rs`, `growth.rs` and `even.rs` on the model of `model.rs`. Nothing here does I/O or reads a clock.

#![allow(
    clippy::indexing_slicing,
    reason = "the model makes all its indices, and checks the one in the input"
)]

mod cluster;
mod disk;
mod downtime;
mod even;
mod growth;
mod history;
mod manual;
mod model;
mod peaks;
mod problems;
mod repair;
mod rounds;
mod status;
#[cfg(test)]
mod tests;

pub use cluster::{
    Broker, Cluster, Directory, Log, Partition, Reassignment, Replica, Retention, Settings, Topic,
};
pub use downtime::Downtime;
pub use manual::{Refusal, balance, check_room, drain, preview_loss, resize};
pub use rounds::{Balancer, Round};
pub use status::{BrokerLoad, Move, Problem, ProblemKind, Reason, Status};
