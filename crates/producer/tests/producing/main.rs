//! Tests the producer against an embedded broker. Tests that install a `tracing` subscriber are in separate test
//! binaries.

#![allow(clippy::unwrap_used, clippy::indexing_slicing, reason = "tests")]

mod broker;
mod common;
mod cut_off;
mod examples;
mod recreated;
mod seen;
mod waiting;
