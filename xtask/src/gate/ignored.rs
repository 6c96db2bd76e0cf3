//! Runs the tests that `cargo test --workspace` leaves out, package by package.
//!
//! It starts the test programs itself, because `cargo test -p` would build them again with other features.

use crate::arguments::Arguments;
use crate::commands;
use crate::tidy::packages;
use anyhow::{Context, Result, ensure};
use serde_json::Value;
use std::fs::File;
use std::path::Path;
use std::process::Command;

const HELP: &str = "\
cargo xtask ignored-tests [OPTIONS] [PACKAGE...]

Runs the ignored tests of these packages, or of all. Leave out `headwater-`: s3-sink.
xtask/interop/install installs what they need.

  --except       run those of all other packages
  --build-only   only build all test programs and examples
  --no-build     use the last build
";

/// All tests of this package count as ignored, because only a feature builds them.
const FOREIGN_CLIENTS: &str = "foreign-clients";

/// This test needs a cluster that a person has prepared.
const MANUAL_TEST: &str = "responses_match_apache_kafka";

/// Runs the chore.
///
/// # Errors
///
/// The build or a test fails, or a package does not exist.
pub fn run(arguments: &mut Arguments) -> Result<()> {
    if arguments.flag("--help") {
        print!("{HELP}");
        return Ok(());
    }
    let [is_inverted, only_builds, is_built] =
        ["--except", "--build-only", "--no-build"].map(|flag| arguments.flag(flag));
    let names: Vec<_> = std::iter::from_fn(|| arguments.next_word()).collect();
    let root = commands::root()?;
    let mut chosen = packages::own(&commands::metadata(false)?, &root)?;
    for name in &names {
        ensure!(chosen.iter().any(|it| it.short_name() == name), "no package `{name}`\n\n{HELP}");
    }
    chosen.retain(|it| {
        names.is_empty() || names.iter().any(|name| name == it.short_name()) != is_inverted
    });

    let artifacts = commands::target_folder()?.join("test-programs.jsonl");
    if !is_built {
        let mut build = commands::cargo(&["test", "--workspace", "--locked", "--no-run"])?;
        build.args([commands::FOREIGN_CLIENTS, "--message-format=json-render-diagnostics"]);
        commands::run(build.stdout(File::create(&artifacts)?))?;
    }
    if only_builds {
        return Ok(());
    }
    let artifacts = std::fs::read_to_string(artifacts).context("reading the last build's list")?;
    let artifacts: Vec<Value> =
        artifacts.lines().map(serde_json::from_str).collect::<Result<_, _>>()?;
    let mut results = Vec::new();
    for package in &chosen {
        let directory = root.join(&package.folder);
        let which =
            if package.short_name() == FOREIGN_CLIENTS { "--include-ignored" } else { "--ignored" };
        for program in artifacts.iter().filter_map(|artifact| test_program(artifact, &directory)) {
            let command = || {
                let mut command = Command::new(program);
                command.args([which, "--skip", MANUAL_TEST]);
                // Many of these tests start a server, so they run one for each core.
                command.env_remove("RUST_TEST_THREADS");
                command.current_dir(&directory).env("CARGO_MANIFEST_DIR", &directory);
                command
            };
            if commands::output(command().arg("--list"))?.contains(": test") {
                results.push(commands::run(&mut command()));
            }
        }
    }
    ensure!(!results.is_empty(), "these packages have no ignored test");
    results.into_iter().collect()
}

/// The program in one of cargo's messages, if it has tests of the package in `directory`.
fn test_program<'a>(artifact: &'a Value, directory: &Path) -> Option<&'a str> {
    let manifest = Path::new(artifact.get("manifest_path")?.as_str()?);
    let is_wanted = artifact.pointer("/profile/test")? == true && manifest.parent()? == directory;
    artifact.get("executable")?.as_str().filter(|_| is_wanted)
}
