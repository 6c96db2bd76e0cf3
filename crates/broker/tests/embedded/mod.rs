//! Tests of embedding: a broker in an application, and the test cluster.

mod application;
mod balancer;
mod cluster;
mod copies;
mod ends;
mod examples;
mod faults;
mod full_disks;
mod latencies;
mod modes;
mod replication;
mod setup;
mod slow_reader;
mod testing;
