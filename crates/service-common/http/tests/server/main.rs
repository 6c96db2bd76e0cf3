//! The server as its clients meet it, on loopback ports.

#![allow(clippy::unwrap_used, clippy::indexing_slicing, clippy::panic, reason = "helpers of tests")]

mod access;
mod browsers;
mod forwarding;
mod http2;
mod limits;
mod login;
mod pieces;
mod ports;
mod serving;
mod settings;
mod support;
mod tls;
