//! Workers on real brokers, over HTTP.

mod access;
mod catalog;
mod cluster;
mod drill;
mod iceberg;
mod ineffective;
mod memory;
mod mirrored;
mod rest;
mod secrets;
mod secured;
mod signals;
mod support;
mod takeover;
mod verify;
