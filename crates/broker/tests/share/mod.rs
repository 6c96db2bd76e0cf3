//! Tests share groups by sending raw protocol requests to in-process brokers.

#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::indexing_slicing,
    clippy::panic,
    reason = "tests"
)]

mod administration;
mod delivery;
mod failures;
mod member;
mod support;
