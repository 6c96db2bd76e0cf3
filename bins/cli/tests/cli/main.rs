//! Tests of the `headwater` program. They share one test program, because each further one costs build time.

mod admin_client;
mod against_broker;
mod against_cluster;
#[path = "../shared/child.rs"]
mod child;
mod command_line;
mod connectors;
mod dev_cluster;
mod ending;
mod generated;
mod log_dump;
mod log_offline;
mod mirrors;
mod process;
mod producing;
mod quorum;
mod schemas;
mod services;
mod share_groups;
mod sql;
mod streams;
mod tiers;
mod transactions;
