//! `cargo xtask released-tests`: runs the last release's integration tests against today's code.
//!
//! The tests run in a copy of the release's tree, so they find their own fixtures and pages wherever those are today.
//! Cargo never builds in that copy: it compares only modification times, and could mistake one tree's build for the
//! other's. Instead rustc links each old test program against the libraries of `cargo test --workspace`.

mod build;
mod differences;
mod program;
mod replacement;
#[cfg(test)]
mod tests;

use crate::arguments::Arguments;
use crate::commands;
use crate::tidy::packages::{self, Package};
use anyhow::{Context, Result, ensure};
use build::Build;
use differences::Differences;
use program::Program;
use serde_json::Value;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

const HELP: &str = "\
cargo xtask released-tests [PACKAGE...]

Runs the last release's integration tests, from git, against the libraries and programs that
`cargo test --workspace` builds. xtask/released-tests.toml names the release and the expected
differences.

  PACKAGE  only the tests of this package, such as `producer`
";

const LIST: &str = "xtask/released-tests.toml";

/// A test program that takes longer hangs.
const PROGRAM_LIMIT: Duration = Duration::from_secs(30 * 60);

/// Runs the command.
///
/// # Errors
///
/// The results differ from the list, a test program hangs or crashes, or no test ran.
pub fn run(arguments: &mut Arguments) -> Result<()> {
    if arguments.flag("--help") {
        print!("{HELP}");
        return Ok(());
    }
    let names: Vec<_> = std::iter::from_fn(|| arguments.next_word()).collect();
    let workspace = Workspace { root: commands::root()?, target: commands::target_folder()? };
    let list = std::fs::read_to_string(workspace.root.join(LIST)).context(LIST)?;
    workspace.check(&Differences::parse(&list).context(LIST)?, &names, PROGRAM_LIMIT)
}

/// Today's checkout.
struct Workspace {
    root: PathBuf,
    target: PathBuf,
}

impl Workspace {
    fn check(&self, expected: &Differences, names: &[String], limit: Duration) -> Result<()> {
        let logs = self.target.join("released-tests");
        std::fs::create_dir_all(&logs)?;
        let tree = tempfile::tempdir_in(logs.canonicalize()?)?;
        let released = self.unpack(&expected.commit, tree.path())?;
        for replacement in &expected.replacements {
            replacement.apply(tree.path()).context(LIST)?;
        }
        let selected = packages::select(&released, names)?;
        let build = Build::run(self)?;

        let (mut passed, mut problems) = (0, Vec::new());
        // The entries that remain in the end belong to no program that ran.
        let mut unused = expected.programs.clone();
        for package in &released {
            for target in package.targets.iter().filter(|it| it.kind == "test" && it.runs_tests) {
                let program = Program { package, target, tree: tree.path() };
                let name = program.name();
                if !selected.iter().any(|it| it.name == package.name) {
                    unused.remove(&name);
                } else if let Some(feature) = build.disabled_feature(package, target) {
                    println!("=== {name}: left out, because it needs the feature {feature}");
                } else {
                    let listed = unused.remove(&name).unwrap_or_default();
                    match program.test(&build, &listed, &logs, limit) {
                        Ok(outcome) => {
                            passed += outcome.passed;
                            problems.extend(differences::compare(&name, &listed, &outcome.failed));
                        }
                        Err(error) => problems.push(format!("{name}: {error:#}")),
                    }
                }
            }
        }
        problems
            .extend(unused.keys().map(|name| format!("{name}: stale entry: no such program ran")));
        expected.print();
        println!(
            "{passed} tests of {} pass; their output is in {}",
            expected.commit,
            logs.display()
        );
        ensure!(
            problems.is_empty(),
            "{}\nRestore the released behaviour, or update {LIST}",
            problems.join("\n")
        );
        ensure!(passed > 0, "no test ran");
        Ok(())
    }

    /// Writes the files of a commit into `tree`, and returns its packages.
    fn unpack(&self, commit: &str, tree: &Path) -> Result<Vec<Package>> {
        let archive = tree.join("release.tar");
        let mut git = Command::new("git");
        git.args(["archive", "--output"]).arg(&archive).arg(commit).current_dir(&self.root);
        commands::output(&mut git)
            .context("reading the release, which a shallow clone may lack")?;
        commands::output(Command::new("tar").arg("-xf").arg(&archive).current_dir(tree))?;
        packages::own(&metadata(tree, "--no-deps")?, tree)
    }
}

fn metadata(root: &Path, option: &str) -> Result<Value> {
    let mut cargo = commands::cargo(&["metadata", "--format-version=1", option])?;
    Ok(serde_json::from_str(&commands::output(cargo.current_dir(root))?)?)
}
