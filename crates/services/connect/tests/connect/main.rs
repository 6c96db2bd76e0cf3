//! Workers on real brokers, over HTTP.

mod access;
mod catalog;
mod cluster;
mod drill;
mod iceberg;
mod memory;
mod mirrored;
mod rest;
mod secured;
mod signals;
mod support;
mod takeover;
mod verify;
