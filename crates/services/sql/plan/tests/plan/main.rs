//! Tests of the planner. `service` carries out decisions as a server does, but in memory.

#![allow(clippy::unwrap_used, clippy::indexing_slicing, clippy::panic, reason = "a test may panic")]

mod cdc;
mod changes;
mod definitions;
mod keys;
mod nulls;
mod problems;
mod pull;
mod queries;
mod service;
mod shortcut;
mod state;
mod stored;
mod views;
mod warnings;
