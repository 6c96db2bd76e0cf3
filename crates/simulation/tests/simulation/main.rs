//! Tests that run simulated clusters.

mod consumer_calls;
mod copier;
mod order_service;
mod programs;
mod records;
mod seeds;
mod shares;
