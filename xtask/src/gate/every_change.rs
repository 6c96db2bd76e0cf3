//! The steps that each change must pass. They need no foreign client, no server and no optimised build.

use super::{chore, script, step};
use crate::commands::{self, cargo};
use crate::steps::{Lane, Step};
use anyhow::Result;
use std::path::Path;
use std::process::Command;

/// The seed of all property tests.
const PROPERTY_SEED: &str = "20241223";

/// If one of these fails, nothing is built.
const FAST: &[&str] = &["format", "style", "generated code"];

/// The README's commands run in their order, and the demo builds alone to show its time.
///
/// Cargo builds one thing at a time, and running tests leave the cores partly idle. So rustdoc stands where it gets its turn
/// while the smoke tests run, and clippy while the other tests do.
pub fn steps() -> Result<Vec<Step>> {
    let mut tests = cargo(&["test", "--workspace", "--locked", "--no-fail-fast"])?;
    tests.env("PROPTEST_RNG_SEED", PROPERTY_SEED);
    Ok(vec![
        step("format", Lane::Cores, &[], cargo(&["fmt", "--all", "--check"])?),
        step("style", Lane::Cores, &[], chore(&["tidy"])?),
        step("generated code", Lane::Cores, &[], chore(&["codegen", "--check"])?),
        step("linters", Lane::Clients, &[], script("xtask/interop/install", &["linters"])?),
        step("demo build", Lane::Tests, FAST, cargo(&["demo", "--version"])?),
        step("smoke tests", Lane::Tests, FAST, cargo(&["smoke"])?),
        step("tests", Lane::Tests, FAST, tests),
        step("scripts", Lane::Cores, &["linters", "demo build"], script("xtask/lint/run", &[])?),
        step("docs", Lane::Cores, FAST, docs()?),
        step("clippy", Lane::Cores, FAST, clippy(&[])?),
        step("promise", Lane::Cores, &["clippy"], chore(&["promise"])?),
    ])
}

/// The step "clippy", with more `options` for cargo.
pub fn clippy(options: &[&str]) -> Result<Command> {
    // The features add the fuzz targets and the foreign clients.
    let mut clippy = cargo(&["clippy", "--workspace", "--all-targets", "--all-features"])?;
    clippy.args(options).args(["--locked", "--keep-going", "--", "-D", "warnings"]);
    Ok(clippy)
}

/// rustdoc needs a type check of each library. With the variables that `cargo clippy -- -D warnings` sets, that check is clippy's,
/// so the step "clippy" need not repeat it.
fn docs() -> Result<Command> {
    let sysroot = commands::output(Command::new("rustc").args(["--print", "sysroot"]))?;
    let mut docs = cargo(&["doc", "--workspace", "--no-deps", "--all-features"])?;
    docs.args(["--locked", "--keep-going"]).env("RUSTDOCFLAGS", "-D warnings");
    docs.env("RUSTC_WORKSPACE_WRAPPER", Path::new(sysroot.trim()).join("bin/clippy-driver"));
    docs.env("CLIPPY_ARGS", "-D__CLIPPY_HACKERY__warnings__CLIPPY_HACKERY__");
    Ok(docs)
}
