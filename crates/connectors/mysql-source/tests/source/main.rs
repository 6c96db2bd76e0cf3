//! The connector against real servers, with a small stand-in for the worker.

#![allow(clippy::unwrap_used, clippy::indexing_slicing, clippy::panic, clippy::print_stdout)]

mod context;
mod definitions;
mod format;
mod harness;
mod masks;
mod refusals;
mod restarts;
mod seeded;
mod signals;
mod snapshots;
mod undelivered;
