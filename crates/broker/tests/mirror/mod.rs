//! Tests cluster mirroring, with source and target brokers that run inside the test process.

#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::indexing_slicing,
    clippy::panic,
    reason = "tests"
)]

mod comparison;
mod cut_over;
mod failback;
mod failures;
mod groups;
mod jobs;
mod log_start;
mod metadata;
mod protection;
mod records;
mod security;
mod settings;
mod shares;
pub mod support;
mod unused;
mod visibility;
