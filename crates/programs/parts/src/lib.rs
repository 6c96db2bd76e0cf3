//! The parts of the Headwater platform in one process: options, start and restart.
//!
//! `part` says what a part is, `program` reads the command line, and `supervisor` keeps the parts running. A new
//! part needs a Cargo feature, a module like `registry`, and its entry in `KINDS`.
//!
//! ```no_run
//! fn main() -> std::process::ExitCode {
//!     headwater_parts::main()
//! }
//! ```
//!
#![doc = include_str!("../manual/platform.md")]
//!
//! # Internals
//!
//! The broker starts first, and then all services at once. Beside other parts, a service ends the program only if it
//! cannot get its ports. Parts stop in reverse order. The crate does not know a part's work: only `demo.rs` calls one,
//! through its public API.
//!
//! A service inherits from the node only through its own settings. `options` gathers them, and `inherit`, `serving`
//! and `links` add the defaults.

#![cfg_attr(
    not(all(feature = "broker", feature = "registry", feature = "connect", feature = "sql")),
    allow(dead_code, reason = "the missing parts would use it")
)]

#[cfg(feature = "broker")]
mod broker;
#[cfg(feature = "connect")]
mod connect;
#[cfg(feature = "connect")]
mod connectors;
#[cfg(feature = "console")]
mod console;
mod demo;
#[cfg(feature = "broker")]
mod describe;
mod growth;
mod inherit;
mod links;
mod node;
mod options;
mod part;
mod program;
mod properties;
#[cfg(feature = "registry")]
mod registry;
mod renewal;
#[cfg(feature = "rest")]
mod rest;
mod service;
mod serving;
#[cfg(feature = "sql")]
mod sql;
mod status;
mod supervisor;
#[cfg(feature = "broker")]
mod test_cluster;
mod variables;

pub use program::main;

/// The parts of this build, in the order of their start.
const KINDS: &[part::Kind] = &[
    #[cfg(feature = "broker")]
    broker::KIND,
    #[cfg(feature = "registry")]
    registry::KIND,
    #[cfg(feature = "connect")]
    connect::KIND,
    #[cfg(feature = "sql")]
    sql::KIND,
    #[cfg(feature = "rest")]
    rest::KIND,
    #[cfg(feature = "console")]
    console::KIND,
];
