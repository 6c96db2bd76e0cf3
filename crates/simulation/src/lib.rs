//! Whole brokers and their clients on virtual time, in one thread, from one seed.
//!
//! To test your own programs, turn on the feature `cluster` and start at `Cluster` or the module `guide`.
//!
//! # Internals
//!
//! A `Plan` is generated from a seed: machines and their brokers' settings, clients and their loads, a network, and a
//! list of [faults](faults::Fault). A `Simulation` runs it. The node, the controller's driver, the log and the
//! client's core are the production code, called in the same order as by the shells. Disk, network, clocks and threads
//! are adversarial models. `headwater-history` checks what the clients saw, and the `invariants` check the state that
//! each step touched.
//!
//! The same seed gives the same run, byte for byte, which [`Outcome::hash`] confirms. `docs/contributing/simulation.md`
//! describes the coverage and its limits, and how to debug a failing seed.
//!
//! ```
//! use headwater_simulation::internal::{Plan, Simulation, Trace};
//!
//! let plan = Plan::draw(7)?.shortened(20);
//! let (outcome, _) = Simulation::new(plan, Trace::default()).run();
//! assert_eq!(outcome.violations, []);
//! assert!(outcome.tally.acknowledged > 0);
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```
//!
//! Start reading at `simulation.rs`. The crate does not know the broker's shell or real sockets, and no product
//! crate depends on it.
//!
//! Its only shell, `cluster/mod.rs`, runs users' programs. Each has a tokio runtime with a paused clock, and gets
//! its network, wall clock and seeds through `headwater_client::environment`. Only the watchdog of these programs
//! reads a real clock.

#![warn(missing_docs)]

mod agenda;
mod claims;
mod client;
#[cfg(feature = "cluster")]
mod cluster;
pub mod faults;
mod invariants;
mod machine;
mod network;
mod oracle;
mod plan;
mod progress;
mod random;
mod shrink;
mod simulation;
mod trace;

pub use agenda::Micros;
#[cfg(feature = "cluster")]
pub use cluster::{Cluster, Problem, ProgramResult, Report, Scenario};
pub use oracle::{Tally, Violation};
pub use simulation::Outcome;

use plan::Plan;
use simulation::Simulation;
use trace::Trace;

#[cfg(feature = "cluster")]
#[doc = include_str!("../manual/simulating.md")]
pub mod guide {}

/// Items for Headwater's own tests. Any release may change them.
#[doc(hidden)]
pub mod internal {
    pub use crate::agenda::{EventQueue, MS, SECOND};
    pub use crate::client::NetworkAction;
    #[cfg(feature = "cluster")]
    pub use crate::cluster::{process::Process, sockets::System};
    pub use crate::machine::{
        Clock, End, Machine, MachineConfig, Observed, Output, StepEffects, Timer,
    };
    pub use crate::network::{
        Arrival, ClientId, Ends, MachineId, Network, Party, Piece, PipeId, Port, Speed,
    };
    pub use crate::plan::Plan;
    pub use crate::random::Random;
    pub use crate::shrink::shrink_plan;
    pub use crate::simulation::Simulation;
    pub use crate::trace::Trace;
}
