//! The clients against our broker and, with `--ignored`, against Apache Kafka.

#![allow(clippy::unwrap_used, clippy::indexing_slicing, reason = "tests")]

mod cuts;
mod delivery;
mod disturbances;
mod exactly_once;
mod given_up;
mod group_safety;
mod leaders;
mod outages;
mod rights;
mod secured;
mod share;
mod three_nodes;
mod transactions;
mod worker;
