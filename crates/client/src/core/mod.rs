//! The client without I/O. Bytes, responses and the time go in; frames, events and decisions come out. Nothing here
//! opens a socket, reads a clock or draws a random number, so the same code runs in the tokio shell, inside the broker
//! (which reaches other brokers with it) and in simulation.
//!
//! Applications need only [`admin`] and the types at the crate's root. In the source, start with `Connection`, which is
//! one connection's protocol. [`Cluster`] is the cached metadata, and [`Destination`] says which broker must get a
//! request. `Progress` drives an [`Operation`] (one admin call over many topics, partitions or resources) through routing,
//! retries and backoff.

mod address;
pub mod admin;
mod cluster;
mod codec;
mod config;
mod config_error;
mod connection;
mod coordinator;
mod error;
mod expiring;
pub(crate) mod exports;
mod group_member;
mod inbox;
pub(crate) mod limits;
pub(crate) mod log_limiter;
mod metadata;
pub(crate) mod mirror;
mod negotiation;
mod operation;
pub(crate) mod progress;
mod properties;
mod repeats;
mod retry;
mod route;
pub(crate) mod schema_ids;
mod setting_names;
mod trace;
mod versions;
mod window;

pub(crate) use coordinator::{coordinator_requests, coordinators_found};
pub(crate) use exports::*;
#[cfg(feature = "net")]
pub(crate) use negotiation::ExpectedBroker;
pub(crate) use operation::{Action, CallId, RunPolicy};
#[cfg(feature = "net")]
pub(crate) use operation::{controller_advice, key_result, single_key};
pub(crate) use repeats::suspect;
