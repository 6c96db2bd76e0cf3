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
//! # Internals
//!
//! Only a part's first start can end the program. Parts stop in reverse order. The crate does not know a part's
//! work: only `demo.rs` calls one, through its public API.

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
mod options;
mod part;
mod program;
#[cfg(feature = "registry")]
mod registry;
#[cfg(feature = "rest")]
mod rest;
#[cfg(feature = "sql")]
mod sql;
mod supervisor;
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
