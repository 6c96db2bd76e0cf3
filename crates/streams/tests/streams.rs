//! Tests of topologies alone, and of applications that run on brokers.

#![cfg(test)]

mod running;
mod topologies;
