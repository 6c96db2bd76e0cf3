//! The internal topics and the changelogs of stream topologies.

#![no_main]
#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::indexing_slicing,
    clippy::panic,
    reason = "a panic reports a finding"
)]

#[path = "../../../crates/streams/tests/topologies/garbage.rs"]
mod garbage;
#[path = "../../../crates/streams/tests/topologies/random.rs"]
mod random;

libfuzzer_sys::fuzz_target!(|input: (u8, Vec<garbage::Garbage>)| {
    garbage::feed(input.0.into(), &input.1);
});
