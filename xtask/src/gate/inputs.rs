//! Hashes the files that can change a step's result, so that the gate can skip a step whose files are unchanged.
//!
//! A file of a package counts for the steps that use the package. Any file that no rule here knows counts for every step.

use crate::commands;
use crate::tidy::packages::{self, Kind, Package};
use anyhow::{Context, Result, ensure};
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::process::Command;

/// Paths that count only for a step that names them. Apart from that, only steps that always run read them.
const COUNTED_IF_NAMED: &[&str] = &[
    "CHANGELOG.md",
    "README.md",
    "deny.toml",
    "docs/",
    "packaging/",
    "xtask/api/",
    // The gate only lints these rounds.
    "xtask/interop/round_balancer.py",
    "xtask/interop/round_failback.py",
    "xtask/interop/round_mirror_costs.py",
    "xtask/lint/",
    "xtask/released-tests.toml",
    "xtask/src/api/",
    "xtask/src/dist/",
    "xtask/src/features.rs",
    "xtask/src/fuzz.rs",
    // A step's command is part of its key.
    "xtask/src/gate/list.rs",
    "xtask/src/old_data/",
    "xtask/src/old_data.rs",
    "xtask/src/packages.rs",
    "xtask/src/release.rs",
    "xtask/src/released_tests/",
    "xtask/src/tidy/",
    "xtask/tools/cross-check",
    "xtask/tools/installed",
];

/// Something that a step reads. A package is named without `headwater-`.
#[derive(Clone, Copy, Debug)]
pub enum Input {
    /// A package and its dependencies, without their `tests` directories.
    Built(&'static str),
    /// The same, and the package's own tests and dev-dependencies.
    Tested(&'static str),
    /// The files whose path begins with this.
    Files(&'static str),
}

/// Our packages and files.
pub struct Workspace {
    packages: Vec<Package>,
    /// The mode and the hash of each file, by its path.
    files: BTreeMap<String, String>,
}

impl Workspace {
    /// Takes the hashes from git's index, which `.ci/mirror` has computed from the files' contents.
    ///
    /// # Errors
    ///
    /// The files differ from the index.
    pub fn read() -> Result<Self> {
        let list = |options: &[&str]| {
            let mut git = Command::new("git");
            commands::output(git.arg("ls-files").args(options).current_dir(commands::root()?))
        };
        let changed = list(&["--modified", "--others", "--exclude-standard"])?;
        ensure!(changed.is_empty(), "these files differ from git's index; use .ci/run:\n{changed}");
        let index = list(&["--stage", "-z"])?;
        let files = index.split('\0').filter_map(|entry| entry.split_once('\t'));
        let files = files.map(|(hash, path)| (path.to_owned(), hash.to_owned())).collect();
        Self::new(&commands::metadata(false)?, files)
    }

    pub fn new(metadata: &Value, files: BTreeMap<String, String>) -> Result<Self> {
        let mut packages = packages::own(metadata, &commands::root()?)?;
        // Every step runs through these, so their files count for all.
        packages.retain(|package| !["xtask", "headwater-harness"].contains(&&*package.name));
        Ok(Self { packages, files })
    }

    /// The hash of a command and of the files that it reads.
    ///
    /// # Errors
    ///
    /// An input does not exist.
    pub fn key(&self, command: &str, inputs: &[Input]) -> Result<String> {
        let (mut built, mut named) = (BTreeSet::new(), Vec::new());
        for input in inputs {
            match *input {
                Input::Built(name) => self.add_with_dependencies(self.find(name)?, &mut built),
                Input::Tested(name) => {
                    let package = self.find(name)?;
                    named.push(format!("{}/tests/", package.folder));
                    for used in self.dependencies(package, |_| true).chain([package]) {
                        self.add_with_dependencies(used, &mut built);
                    }
                }
                Input::Files(path) => {
                    ensure!(commands::root()?.join(path).exists(), "no input {path}");
                    named.push(path.to_owned());
                }
            }
        }
        let mut hasher = DefaultHasher::new();
        command.hash(&mut hasher);
        for (path, hash) in &self.files {
            let counts = match self.owner(path) {
                // The workspace is built as a whole, so each manifest can change the features of all.
                Some((_, "Cargo.toml")) => true,
                Some((package, within)) => built.contains(package) && !within.starts_with("tests/"),
                None => !COUNTED_IF_NAMED.iter().any(|known| path.starts_with(known)),
            };
            if counts || named.iter().any(|named| path.starts_with(named)) {
                (path, hash).hash(&mut hasher);
            }
        }
        Ok(format!("{:016x}", hasher.finish()))
    }

    fn find(&self, name: &str) -> Result<&Package> {
        let name = format!("headwater-{name}");
        let found = self.packages.iter().find(|package| package.name == name);
        found.with_context(|| format!("no package {name}"))
    }

    /// The name of the innermost package that holds a file, and the path within it.
    fn owner<'p>(&self, path: &'p str) -> Option<(&str, &'p str)> {
        let holders = self.packages.iter().filter_map(|package| {
            Some((package.name.as_str(), path.strip_prefix(&package.folder)?.strip_prefix('/')?))
        });
        holders.min_by_key(|(_, within)| within.len())
    }

    fn dependencies<'w>(
        &'w self,
        of: &'w Package,
        keep: fn(Kind) -> bool,
    ) -> impl Iterator<Item = &'w Package> {
        self.packages.iter().filter(move |package| {
            of.dependencies.iter().any(|it| it.name == package.name && keep(it.kind))
        })
    }

    fn add_with_dependencies<'w>(&'w self, package: &'w Package, names: &mut BTreeSet<&'w str>) {
        if names.insert(&package.name) {
            for dependency in self.dependencies(package, |kind| kind != Kind::Development) {
                self.add_with_dependencies(dependency, names);
            }
        }
    }
}
