//! The program as its user meets it. Every listener is on a free loopback port.

#![cfg(all(feature = "broker", feature = "registry", feature = "connect", feature = "sql"))]
#![cfg(all(feature = "rest", feature = "console"))]
#![allow(clippy::unwrap_used, clippy::indexing_slicing, clippy::panic, reason = "helpers of tests")]

mod alerts;
mod backup;
mod cdc_tables;
mod connect;
mod demo;
// It shares the tenant's requests, and needs all connectors.
#[cfg(all(target_os = "linux", feature = "default"))]
mod markers;
#[cfg(target_os = "linux")]
mod memory;
mod node_file;
mod oidc;
mod old_data;
mod packaging;
mod production;
mod running;
mod settings;
mod sql;
mod support;
mod tables;
// It measures resident memory, which only jemalloc returns.
#[cfg(all(target_os = "linux", feature = "jemalloc"))]
mod tenant;
mod test_cluster;
mod validation;
mod verify;
