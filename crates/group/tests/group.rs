//! Tests of the group coordinator, with a module for each kind of group.

#![allow(
    clippy::expect_used,
    clippy::unwrap_used,
    clippy::panic,
    clippy::indexing_slicing,
    reason = "helpers of tests"
)]

mod classic;
mod consumer;
mod harness;
mod oracle;
mod share;
mod streams;
