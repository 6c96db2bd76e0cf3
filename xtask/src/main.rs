//! Chores of the project: `cargo xtask <chore>`; without one, the list.
//!
//! A chore is a module with one `run`. Chores start other programs and wait for them; they are
//! the only code here that may print, and they never end up in a library.

#![allow(clippy::print_stdout, clippy::print_stderr, reason = "chores talk to a person")]

mod api;
mod arguments;
mod bench;
mod brokers;
mod chaos;
mod codegen;
mod codegen_grpc;
mod commands;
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
mod release;
mod released_tests;
mod simulate;
mod steps;
mod tidy;
mod verify;

use anyhow::Result;
use arguments::Arguments;
use std::process::ExitCode;

const HELP: &str = "\
cargo xtask CHORE [OPTIONS]

  codegen [--check]     write the code generated from proto/ (--check: fail where it is stale)
  tidy                  the style test: layering, banned calls, headers, manifests, licences
  api [--record]        fail if a released public item has changed; --help says more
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
  gate                  everything that a change must pass, with a table of times; --help says more
  ci                    the same without the foreign clients
  explore --minutes M   new seeds for property tests, simulation, crash states and chaos
  dist                  the release archive with the three programs; --help says more
  packages              build the crates' archives outside the workspace; --help says more
  released-tests        the last release's tests against today's code; --help says more
  release [NAME...]     every check at full length; --help says more
";

fn main() -> ExitCode {
    let mut arguments = Arguments::from_environment();
    match run(&mut arguments) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("xtask: {error:#}");
            ExitCode::FAILURE
        }
    }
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
        "ci" => {
            arguments.finish()?;
            gate::run_own()
        }
        "api" => api::run(arguments),
        "bench" => bench::run(arguments),
        "chaos" => chaos::run(arguments),
        "crash" => crash::run(arguments),
        "dist" => dist::run(arguments),
        "explore" => explore::run(arguments),
        "features" => features::run(arguments),
        "fuzz" => fuzz::run(arguments),
        "gate" => gate::run(arguments),
        "ignored-tests" => gate::ignored::run(arguments),
        "instructions" => bench::instructions::run(arguments),
        "interop" => interop::run(arguments),
        "old-data" => old_data::run(arguments),
        "packages" => packages::run(arguments),
        "released-tests" => released_tests::run(arguments),
        "release" => release::run(arguments),
        "simulate" => simulate::run(arguments),
        "help" | "--help" | "-h" => {
            print!("{HELP}");
            Ok(())
        }
        other => anyhow::bail!("no chore `{other}`\n\n{HELP}"),
    }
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
    for place in [
        ["-p", "headwater-metadata", "--lib"],
        ["-p", "headwater-sql-expr", "--lib"],
        ["--package=headwater-parts", "--all-features", "--test=reference"],
    ] {
        let mut command = commands::cargo(&[&["test", "--quiet"][..], &place, &[page]].concat())?;
        commands::run(command.env("HEADWATER_UPDATE_DOCS", "1"))?;
    }
    Ok(())
}
