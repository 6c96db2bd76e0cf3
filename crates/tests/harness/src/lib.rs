//! The code that `xtask`, the chaos runs and the broker's benchmarks share: it parses their options, and starts cargo and brokers.
//!
//! It uses none of our libraries, so `cargo xtask` compiles quickly, and also while they are broken.

#![allow(clippy::print_stdout, clippy::print_stderr, reason = "these tools report to a person")]

pub mod arguments;
pub mod brokers;
pub mod commands;
pub mod ports;
pub mod verify;

use arguments::Arguments;
use std::process::ExitCode;

/// Runs a command of `cargo xtask` with the process's arguments, and prints its error.
pub fn run(command: fn(&mut Arguments) -> anyhow::Result<()>) -> ExitCode {
    match command(&mut Arguments::from_environment()) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("xtask: {error:#}");
            ExitCode::FAILURE
        }
    }
}
