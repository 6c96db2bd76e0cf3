//! The code that the tests, `xtask`, the chaos runs and the benchmarks share. It starts programs, waits for conditions and
//! finds ports.
//!
//! It uses none of our libraries, so `cargo xtask` compiles quickly, and also while they are broken.

#![allow(clippy::print_stdout, clippy::print_stderr, reason = "these tools report to a person")]

pub mod arguments;
pub mod brokers;
pub mod child;
pub mod commands;
pub mod ports;
pub mod verify;
pub mod wait;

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
