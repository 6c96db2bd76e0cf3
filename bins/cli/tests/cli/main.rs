//! Tests of the `headwater` program. They share one test program, because each further one costs build time.

mod addresses;
mod admin_client;
mod administration;
mod against_broker;
mod against_cluster;
#[path = "../shared/child.rs"]
mod child;
mod command_line;
mod connectors;
mod desk;
mod dev_cluster;
mod drills;
mod ending;
mod generated;
mod iceberg;
mod input_files;
mod log_dump;
mod log_offline;
mod mirrors;
mod monitoring;
mod process;
mod producing;
mod quorum;
mod rules;
mod schemas;
mod service_state;
mod services;
mod set_aside;
mod share_groups;
mod spellings;
mod sql;
mod streams;
mod tiers;
mod transactions;
