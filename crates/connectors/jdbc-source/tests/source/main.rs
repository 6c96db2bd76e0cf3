//! The source against real servers. The tables are the oracle.

#![allow(clippy::unwrap_used, clippy::indexing_slicing, clippy::panic, clippy::print_stdout)]

mod formats;
mod harness;
mod history;
mod late;
mod modes;
mod permissions;
