//! The connector against a real server, with a small stand-in for the worker.

#![allow(clippy::unwrap_used, clippy::indexing_slicing, clippy::panic, clippy::print_stdout)]

mod blocking;
mod failover;
mod format;
mod gaps;
mod harness;
mod masks;
mod refusals;
mod restarts;
mod seeded;
mod signals;
mod takeover;
mod undelivered;
mod visibility;
