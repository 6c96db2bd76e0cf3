//! Judges a cluster, and takes nodes out of it.

pub mod drain;
mod findings;
pub mod health;
pub mod remove;
