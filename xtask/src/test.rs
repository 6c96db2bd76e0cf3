//! `cargo xtask test`: runs one package's tests with the libraries that the workspace's tests use.
//!
//! `cargo test --package` alone chooses other features, and so compiles most dependencies again.

use crate::arguments::Arguments;
use crate::commands;
use crate::tidy::packages;
use anyhow::{Context, Result};
use std::os::unix::process::CommandExt;
use std::process::Command;

const HELP: &str = "\
cargo xtask test PACKAGE [OPTIONS OF CARGO TEST] [FILTER]

Tests one package, and reuses the libraries of the demo and of `cargo test --workspace`.
Leave out `headwater-`. To compile least, name one test program:

  cargo xtask test node --lib             the unit tests
  cargo xtask test node --test node fetch::
  cargo xtask test sql -- --nocapture

Export CARGO_INCREMENTAL=1 before your first build, so that an edit compiles only what it changes.
";

/// Replaces this process with cargo.
///
/// # Errors
///
/// The package does not exist, or cargo does not start.
pub fn run(arguments: &mut Arguments) -> Result<()> {
    let Some(name) = arguments.next_word().filter(|word| word != "--help") else {
        print!("{HELP}");
        return Ok(());
    };
    let own = packages::own(&commands::metadata(false)?, &commands::root()?)?;
    let chosen = packages::select(&own, &[name])?;
    let package = chosen.first().context("no package")?;
    if package.folder.starts_with("bins/") {
        // The tests of one program also start the others, which cargo does not build for them.
        let mut build = commands::cargo(&["build", "--locked", "--features=shared-build"])?;
        commands::run(build.arg("--bins"))?;
    }
    let mut command = command(&package.name)?;
    Err(command.args(std::iter::from_fn(|| arguments.next_word())).exec()).context("starting cargo")
}

/// `cargo test` for one package, with the features of the whole workspace.
pub fn command(package: &str) -> Result<Command> {
    let mut command = commands::cargo(&["test", "--locked", "--package", package])?;
    command.arg("--package=headwater-demo-features");
    command.arg("--features=headwater-demo-features/whole-workspace");
    Ok(command)
}
