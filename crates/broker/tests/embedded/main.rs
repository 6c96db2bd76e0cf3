//! Tests of brokers that run inside the test process.

mod application;
mod cluster;
mod ends;
mod examples;
mod latencies;
mod setup;
mod slow_reader;
mod testing;
