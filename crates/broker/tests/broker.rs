//! Tests of brokers that run inside the test process. `connections.rs` is a program of its own, because it changes the
//! process's limit of open files.

mod embedded;
mod mirror;
mod security;
mod share;
mod tier;
