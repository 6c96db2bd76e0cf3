//! The server as its clients meet it, with a broker in the process. Every listener is on a free loopback port.

#![allow(clippy::unwrap_used, clippy::indexing_slicing, clippy::panic, reason = "helpers of tests")]

mod changes;
mod completeness;
mod contexts;
mod failures;
mod keys;
mod losses;
mod mirrored;
mod operations;
mod permissions;
mod processing_log;
mod rejected;
mod replay;
mod servers;
mod settings;
mod support;
mod tools;
mod transient;
