//! Tests of brokers that run inside the test process.

mod application;
mod balancer;
#[allow(dead_code, reason = "the tests of mirrors use the rest")]
#[allow(clippy::unwrap_used, clippy::indexing_slicing, clippy::panic, reason = "tests")]
#[path = "../mirror/support.rs"]
mod clients;
mod cluster;
mod ends;
mod examples;
mod faults;
mod full_disks;
mod latencies;
mod setup;
mod slow_reader;
mod testing;
