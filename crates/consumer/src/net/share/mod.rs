//! The share consumer's async I/O layer, and the worker loop that runs a handler for each record.

mod config;
mod consumer;
mod engine;
mod meter;
mod worker;

pub use config::ShareConfig;
pub use consumer::{ShareCommit, ShareConsumer, TypedShareRecord};
pub use meter::ShareMeter;
pub use worker::JobError;
