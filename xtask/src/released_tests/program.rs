//! Compiles and runs one test program of the release.

use super::build::Build;
use super::differences::Listed;
use crate::steps::{self, Lane, Step};
use crate::tidy::packages::{Package, Target};
use anyhow::{Context, Result, ensure};
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;
use toml::{Table, Value};

pub struct Program<'a> {
    pub package: &'a Package,
    pub target: &'a Target,
    /// The root of the release's files.
    pub tree: &'a Path,
}

pub struct Outcome {
    pub passed: usize,
    /// The tests that failed, and the listed files that did not compile.
    pub failed: BTreeSet<String>,
}

impl Program<'_> {
    /// Such as `producer/settings`.
    pub fn name(&self) -> String {
        format!("{}/{}", self.package.short_name(), self.target.name)
    }

    pub fn test(
        &self,
        build: &Build,
        listed: &Listed,
        logs: &Path,
        limit: Duration,
    ) -> Result<Outcome> {
        let mut emptied = BTreeMap::new();
        let compiled = self.compile(build, listed, &mut emptied);
        // Other programs may share these files.
        for (file, text) in &emptied {
            std::fs::write(self.tree.join(file), text)?;
        }
        compiled?;
        let mut outcome = self.run(logs, limit)?;
        outcome.failed.extend(emptied.into_keys());
        Ok(outcome)
    }

    /// Empties each listed file that has an error, so that the other files' tests still run.
    fn compile(
        &self,
        build: &Build,
        listed: &Listed,
        emptied: &mut BTreeMap<String, Vec<u8>>,
    ) -> Result<()> {
        let scratch = self.tree.join("target/tmp");
        std::fs::create_dir_all(&scratch)?;
        let mut rustc = build.rustc(self.package);
        rustc.current_dir(self.tree).arg(&self.target.path).arg("-o").arg(self.executable());
        rustc.args(["--crate-name", &self.target.name.replace('-', "_")]);
        rustc.args(["--edition", &self.target.edition, "--error-format=short"]);
        rustc.args(["--cap-lints=allow", "-Cembed-bitcode=no", "-Cstrip=debuginfo"]);
        rustc.arg(if self.has_harness()? { "--test" } else { "--cfg=test" });
        rustc.env("CARGO_MANIFEST_DIR", self.directory()).env("CARGO_TARGET_TMPDIR", scratch);
        loop {
            let output = rustc.output().context("starting rustc")?;
            if output.status.success() {
                return Ok(());
            }
            let errors = String::from_utf8_lossy(&output.stderr);
            let mut files = errors.lines().filter_map(|line| line.split(':').next());
            let file = files.find(|it| listed.contains_key(*it) && !emptied.contains_key(*it));
            let file = file.with_context(|| format!("it does not compile:\n{errors}"))?;
            emptied.insert(file.to_owned(), std::fs::read(self.tree.join(file))?);
            // A program without a harness needs this function.
            std::fs::write(self.tree.join(file), "fn main() {}")?;
        }
    }

    fn run(&self, logs: &Path, limit: Duration) -> Result<Outcome> {
        let has_harness = self.has_harness()?;
        let mut command = Command::new(self.executable());
        command.current_dir(self.directory()).env("CARGO_MANIFEST_DIR", self.directory());
        let name: &str = self.name().replace('/', ".").leak();
        let step = Step { name, lane: Lane::Tests, after: &[], command, limit: Some(limit) };
        let row = steps::run_one(step, logs)?;
        ensure!(row.wall < limit, "it hangs, and was killed after {}", steps::clock(limit));
        if !has_harness {
            let failed = (!row.has_passed()).then(|| "main".to_owned()).into_iter().collect();
            return Ok(Outcome { passed: row.has_passed().into(), failed });
        }
        let output = std::fs::read(steps::log_path(logs, name))?;
        let outcome = summary(&String::from_utf8_lossy(&output));
        outcome
            .filter(|it| it.failed.is_empty() == row.has_passed())
            .context("it ended without a result")
    }

    /// `cargo metadata` does not tell.
    fn has_harness(&self) -> Result<bool> {
        let manifest: Table = self.package.manifest.parse()?;
        let mut tests = manifest.get("test").and_then(Value::as_array).into_iter().flatten();
        let test =
            tests.find(|it| it.get("name").and_then(Value::as_str) == Some(&self.target.name));
        Ok(test.and_then(|it| it.get("harness")?.as_bool()).unwrap_or(true))
    }

    fn directory(&self) -> PathBuf {
        self.tree.join(&self.package.folder)
    }

    /// Each program replaces the last, because together they take gigabytes.
    fn executable(&self) -> PathBuf {
        self.tree.join("target/released-test")
    }
}

/// Reads the end of the harness's output. Child processes may have written into the earlier lines.
fn summary(output: &str) -> Option<Outcome> {
    let (before, result) = output.rsplit_once("\ntest result: ")?;
    let count = |label| result.split_once(label)?.0.rsplit(' ').next()?.parse::<usize>().ok();
    let names = before.trim_end().lines().rev().take(count(" failed;")?);
    Some(Outcome {
        passed: count(" passed;")?,
        failed: names.map(|it| it.trim().to_owned()).collect(),
    })
}
