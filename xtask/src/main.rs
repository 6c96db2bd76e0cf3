//! Chores of the project: `cargo xtask <chore>`; without one, the list.
//!
//! A chore is a module with one `run`. The chaos runs (`crates/tests/chaos`) and the benchmarks (`benches/broker`) are
//! programs of their own, which this one builds and starts.

#![allow(clippy::print_stdout, clippy::print_stderr, reason = "chores talk to a person")]

mod codegen;
mod codegen_grpc;
mod crash;
mod dist;
mod explore;
mod features;
mod fuzz;
mod gate;
mod interop;
mod mutants;
mod old_data;
mod packages;
mod promise;
mod release;
mod simulate;
mod steps;
mod test;
mod tidy;

use anyhow::{Context, Result};
use arguments::Arguments;
use headwater_harness::{arguments, brokers, commands, verify};
use std::os::unix::process::CommandExt;
use std::process::{Command, ExitCode};

const HELP: &str = "\
cargo xtask CHORE [OPTIONS]

  test PACKAGE [FILTER] one package's tests, with the libraries of the workspace's build; --help says more
  codegen [--check]     write the code generated from proto/ (--check: fail where it is stale)
  tidy                  the style test: layering, banned calls, headers, manifests, licences
  promise               fail if something in the last release's user docs no longer works; --help says more
  features [--each]     check the builds that users make (--each: also each feature alone)
  ignored-tests         the tests that need servers, Java, OpenSSL or C++; --help says more
  interop [--bounded]   foreign clients against the broker; --help says more
  bench                 what the same work costs ours and Apache Kafka; --help says more
  instructions          fail if produce or fetch takes more instructions than recorded; --help says more
  crash                 power cuts, failing syncs and flipped bits on the log; --help says more
  simulate              a broker and its clients on virtual time, seed by seed; --help says more
  chaos                 brokers under real clients' load, killed again and again; --help says more
  old-data FORMAT       the data folders that tests of later versions open; --help says more
  fuzz [--seconds 60]   every fuzz target for a while (--target NAME: one)
  gate [AREA...]        the steps of .ci/run, with a table of times; --help says more
  explore --minutes M   new seeds for property tests, simulation, crash states and chaos
  dist                  the release archive with the three programs; --help says more
  packages              build the crates' archives outside the workspace; --help says more
  release [NAME...]     every check at full length; --help says more
";

fn main() -> ExitCode {
    headwater_harness::run(run)
}

fn run(arguments: &mut Arguments) -> Result<()> {
    let Some(chore) = arguments.next_word() else {
        print!("{HELP}");
        return Ok(());
    };
    match chore.as_str() {
        "codegen" => {
            let check = arguments.flag("--check");
            arguments.finish()?;
            generate(check)
        }
        "tidy" => {
            arguments.finish()?;
            tidy::run()
        }
        "bench" | "instructions" => delegate("headwater-broker-bench", &[&chore], arguments),
        "chaos" => delegate("headwater-chaos", &[], arguments),
        "crash" => crash::run(arguments),
        "dist" => dist::run(arguments),
        "explore" => explore::run(arguments),
        "features" => features::run(arguments),
        "fuzz" => fuzz::run(arguments),
        "gate" => gate::run(arguments),
        "ignored-tests" => gate::ignored::run(arguments),
        "interop" => interop::run(arguments),
        "old-data" => old_data::run(arguments),
        "packages" => packages::run(arguments),
        "promise" => promise::run(arguments),
        "release" => release::run(arguments),
        "simulate" => simulate::run(arguments),
        "test" => test::run(arguments),
        "help" | "--help" | "-h" => {
            print!("{HELP}");
            Ok(())
        }
        other => anyhow::bail!("no chore `{other}`\n\n{HELP}"),
    }
}

/// Builds a program of the workspace, and replaces this process with it.
fn delegate(program: &str, first: &[&str], rest: &mut Arguments) -> Result<()> {
    // These options give its dependencies the features that they have in the tests, so cargo builds them only once.
    let mut build =
        commands::cargo(&["build", "--locked", "--workspace", "--features=shared-build"])?;
    commands::output(build.args(["--quiet", "--bin", program]))?;
    let mut command = Command::new(commands::target_folder()?.join("debug").join(program));
    let error = command.args(first).args(std::iter::from_fn(|| rest.next_word())).exec();
    Err(error).with_context(|| format!("starting {program}"))
}

/// Everything that is generated and committed.
fn generate(check: bool) -> Result<()> {
    codegen::run(check)?;
    codegen_grpc::run(check)?;
    if check {
        // Tests compare the pages of settings with the tables that they are made from.
        return Ok(());
    }
    let page = "the_reference_page_is_fresh";
    for (package, target) in [
        ("metadata", "--lib"),
        ("sql-expr", "--lib"),
        ("parts", "--test=reference"),
        ("commands", "--lib"),
        ("cli", "--test=cli"),
    ] {
        let mut command = test::command(&format!("headwater-{package}"))?;
        commands::run(command.args(["--quiet", target, page]).env("HEADWATER_UPDATE_DOCS", "1"))?;
    }
    Ok(())
}
