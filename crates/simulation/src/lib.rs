//! Whole brokers and their clients on virtual time, in one thread, from one seed.
//!
//! To test your own programs, turn on the feature `cluster` and start at `Cluster` or the module `guide`.
//!
//! A [`Plan`] is generated from a seed: machines and their brokers' settings, clients and their loads, a network, and a
//! list of [faults](faults::Fault). A [`Simulation`] runs it. The node, the controller's driver, the log and the
//! client's core are the production code, called in the same order as by the shells. Disk, network, clocks and threads
//! are adversarial models. `headwater-history` checks what the clients saw, and the [`invariants`] check the state that
//! each step touched.
//!
//! The same seed gives the same run, byte for byte, which [`Outcome::hash`] confirms. `docs/contributing/simulation.md`
//! describes the coverage and its limits, and how to debug a failing seed.
//!
//! ```
//! use headwater_simulation::{Plan, Simulation, Trace};
//!
//! let plan = Plan::draw(7)?.shortened(20);
//! let (outcome, _) = Simulation::new(plan, Trace::default()).run();
//! assert_eq!(outcome.violations, []);
//! assert!(outcome.tally.acknowledged > 0);
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```
//!
//! # Internals
//!
//! Start reading at `simulation.rs`. The crate does not know the broker's shell or real sockets, and no product
//! crate depends on it.
//!
//! Its only shell, `cluster/mod.rs`, runs users' programs. Each has a tokio runtime with a paused clock, and gets
//! its network, wall clock and seeds through `headwater_client::environment`. Only the watchdog of these programs
//! reads a real clock.

#![warn(missing_docs)]

pub mod agenda;
pub mod claims;
pub mod client;
#[cfg(feature = "cluster")]
mod cluster;
mod compat;
pub mod faults;
pub mod invariants;
pub mod machine;
pub mod network;
pub mod oracle;
mod plan;
mod progress;
pub mod random;
mod shrink;
mod simulation;
mod trace;

#[cfg(feature = "cluster")]
pub use cluster::{Cluster, Problem, ProgramResult, Report, Scenario};
pub use plan::{ClusterPlan, MachinePlan, Plan};
pub use shrink::{shrink, shrink_plan, shrink_plan_with};
pub use simulation::{Outcome, Simulation};
pub use trace::Trace;

#[cfg(feature = "cluster")]
#[doc = include_str!("../manual/simulating.md")]
pub mod guide {}

/// Items for Headwater's own tests. Any release may change them.
#[doc(hidden)]
#[cfg(feature = "cluster")]
pub mod internal {
    pub use crate::cluster::process::{Exit, Process};
    pub use crate::cluster::sockets::System;
}
