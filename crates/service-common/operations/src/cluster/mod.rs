//! Judges a cluster, and takes nodes out of it.

pub mod brokers;
mod causes;
mod certificates;
pub(crate) mod checks;
mod disks;
pub mod drain;
mod findings;
pub mod health;
pub(crate) mod identity;
mod leaders;
mod links;
pub mod members;
mod mirrors;
mod quorum;
mod racks;
pub mod remove;
mod reports;
mod rules;
mod services;
mod shares;
mod sites;
mod survey;
#[doc(hidden)]
pub mod tables;
mod tiers;
