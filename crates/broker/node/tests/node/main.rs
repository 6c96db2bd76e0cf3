//! Tests a node through encoded frames, on an in-memory disk and with a fake controller.

#![allow(
    clippy::expect_used,
    clippy::indexing_slicing,
    clippy::panic,
    reason = "a test that cannot continue has failed"
)]

mod admin;
mod data;
mod groups;
mod support;
