//! Judges a cluster, and takes nodes out of it.

pub mod balancer;
pub mod brokers;
mod causes;
mod certificates;
pub mod checks;
mod disks;
pub mod drain;
mod findings;
pub mod health;
pub(crate) mod identity;
mod leaders;
mod links;
pub mod members;
pub mod memory;
mod mirrors;
mod quorum;
mod racks;
pub mod removal;
pub mod remove;
mod reports;
mod rules;
mod services;
mod shares;
mod sites;
mod survey;
pub mod tables;
mod tiers;
