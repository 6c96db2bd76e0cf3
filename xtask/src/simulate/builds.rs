//! Whether two builds of the same sources do the same: what depends on the optimiser, on debug
//! assertions or on addresses is no replay.

use super::{EXAMPLE, example_of};
use crate::commands;
use anyhow::{Context, Result, bail};
use std::path::Path;
use std::process::Command;

/// Seeds that are compared: a debug build takes a second or two for each.
const SEEDS: u64 = 4;

/// Runs a few seeds in the debug build and in the optimised build.
///
/// # Errors
///
/// They differ, or one of them cannot be run.
pub fn compare(optimised: &Path, from: u64, words: &[String]) -> Result<()> {
    let mut build = commands::cargo(&["build"])?;
    commands::run(build.args(EXAMPLE).arg(example_of(words)))?;
    let debug = commands::target_folder()?.join("debug/examples").join(example_of(words));
    let (debug, optimised) = (hashes(&debug, from, words)?, hashes(optimised, from, words)?);
    for (debug, optimised) in debug.iter().zip(&optimised) {
        if debug != optimised {
            bail!("two builds differ: in debug `{debug}`, in optimised `{optimised}`");
        }
    }
    if debug.len() != optimised.len() || debug.is_empty() {
        bail!("{} seeds were run in debug, {} in optimised", debug.len(), optimised.len());
    }
    println!("{} seeds from {from} on: the same in debug and in optimised", debug.len());
    Ok(())
}

fn hashes(program: &Path, from: u64, words: &[String]) -> Result<Vec<String>> {
    let mut command = Command::new(program);
    command.args(["--hashes", "--seeds", &SEEDS.to_string(), "--from", &from.to_string()]);
    let output =
        command.args(words).output().with_context(|| format!("starting {}", program.display()))?;
    // That a seed fails is told by whoever runs it in earnest.
    let text = String::from_utf8_lossy(&output.stdout).into_owned();
    Ok(text.lines().filter(|line| line.contains(" hash ")).map(str::to_owned).collect())
}
