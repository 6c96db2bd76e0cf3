//! Tests the consumer against an embedded broker. Tests that install a `tracing` subscriber are in separate test
//! binaries.

#![allow(clippy::unwrap_used, clippy::panic, clippy::indexing_slicing, reason = "tests")]

mod assigned;
mod checkpoints;
#[path = "../common/mod.rs"]
mod common;
mod examples;
mod groups;
mod membership;
mod recreated;
mod typed;
