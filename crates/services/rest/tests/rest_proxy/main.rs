//! The proxy as its clients meet it, with a broker and a registry in the process. Every listener is on a free loopback port.

#![allow(clippy::unwrap_used, clippy::indexing_slicing, clippy::panic, reason = "helpers of tests")]

mod admin;
mod confluent;
mod consumers;
mod permissions;
mod produce;
mod reading;
mod registry;
mod schemas;
mod secured;
mod settings;
mod streams;
mod support;
