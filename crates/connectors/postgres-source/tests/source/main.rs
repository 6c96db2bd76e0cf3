//! The connector against a real server, with a small stand-in for the worker.

#![allow(clippy::unwrap_used, clippy::indexing_slicing, clippy::panic)]

mod format;
mod harness;
mod refusals;
mod restarts;
mod signals;
mod visibility;
