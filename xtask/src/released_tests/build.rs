//! Finds the libraries and programs of `cargo test --workspace`, and passes them to rustc.

use super::{Workspace, metadata};
use crate::commands;
use crate::tidy::packages::{Kind, Package, Target, list, text, texts};
use anyhow::{Context, Result};
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::process::Command;

/// Today's build.
#[derive(Default)]
pub struct Build {
    members: BTreeMap<String, Member>,
    /// The path of each program, by the variable that gives it to a test.
    programs: BTreeMap<String, String>,
    /// The values of rustc's `-L`.
    search_paths: BTreeSet<String>,
}

/// A package of today's workspace.
struct Member {
    version: String,
    /// Each feature, and whether it is enabled.
    features: BTreeMap<String, bool>,
    /// Its own library and its dependencies, by their names in Rust code.
    libraries: BTreeMap<String, PathBuf>,
}

/// A library or program that cargo has built.
struct Artifact {
    package_id: String,
    features: Vec<String>,
    library: Option<PathBuf>,
}

impl Build {
    /// Builds the workspace's tests, unless they are fresh.
    pub fn run(workspace: &Workspace) -> Result<Self> {
        let mut cargo = commands::cargo(&["test", "--workspace", "--locked", "--no-run"])?;
        cargo.arg("--message-format=json-render-diagnostics").current_dir(&workspace.root);
        let messages = tempfile::NamedTempFile::new()?;
        cargo.arg("--target-dir").arg(&workspace.target).stdout(messages.reopen()?);
        commands::run(&mut cargo)?;

        let (mut build, mut artifacts) = (Self::default(), Vec::new());
        for line in std::fs::read_to_string(messages)?.lines() {
            artifacts.extend(build.read_message(&serde_json::from_str(line)?)?);
        }
        build.add_members(&metadata(&workspace.root, "--locked")?, &artifacts)?;
        Ok(build)
    }

    fn read_message(&mut self, message: &Value) -> Result<Option<Artifact>> {
        self.search_paths.extend(texts(message, "linked_paths"));
        let Some(target) = message.get("target") else { return Ok(None) };
        let is_test = message.pointer("/profile/test") == Some(&Value::Bool(true));
        let mut files = texts(message, "filenames");
        let library = match texts(target, "kind").next().as_deref() {
            _ if is_test => None,
            Some("bin") => {
                let variable = format!("CARGO_BIN_EXE_{}", text(target, "name")?);
                self.programs.insert(variable, text(message, "executable")?.to_owned());
                None
            }
            Some("proc-macro") => files.next(),
            _ => files.find(|file| file.ends_with(".rlib")),
        };
        let library = library.map(PathBuf::from);
        let directory = library.as_deref().and_then(Path::parent);
        self.search_paths.extend(directory.map(|it| format!("dependency={}", it.display())));
        let package_id = text(message, "package_id")?.to_owned();
        Ok(Some(Artifact { package_id, features: texts(message, "features").collect(), library }))
    }

    fn add_members(&mut self, metadata: &Value, artifacts: &[Artifact]) -> Result<()> {
        let members = || list(metadata, "packages").filter(|it| text(it, "source").is_err());
        let built = |id| artifacts.iter().filter(move |it| it.package_id == id);
        let mut linked = String::new();
        for member in members().filter(|it| it.get("publish").is_none_or(Value::is_null)) {
            for library in built(text(member, "id")?).filter_map(|it| it.library.as_ref()) {
                linked += &linked_libraries(library)?;
            }
        }
        // Cargo may build a library a second time for build scripts. The types of that copy do not fit ours.
        let library = |id| {
            let copies = built(id).filter_map(|artifact| {
                let path = artifact.library.as_ref()?;
                let name = path.file_stem()?.to_str()?.strip_prefix("lib")?;
                Some((linked.contains(name), artifact.features.len(), path))
            });
            copies.max().map(|(.., path)| path.clone())
        };
        let graph = metadata.get("resolve").context("cargo gives no dependency graph")?;
        for member in members() {
            let (id, name) = (text(member, "id")?, text(member, "name")?);
            let mut libraries =
                BTreeMap::from_iter(library(id).map(|it| (name.replace('-', "_"), it)));
            let node = list(graph, "nodes").filter(|node| node.get("id") == member.get("id"));
            for dependency in node.flat_map(|node| list(node, "deps")) {
                let name = text(dependency, "name")?.to_owned();
                libraries.extend(library(text(dependency, "pkg")?).map(|it| (name, it)));
            }
            let declared = member.get("features").and_then(Value::as_object).into_iter().flatten();
            let is_enabled = |feature| built(id).any(|it| it.features.contains(feature));
            let features = declared.map(|(it, _)| (it.clone(), is_enabled(it))).collect();
            let version = text(member, "version")?.to_owned();
            self.members.insert(name.to_owned(), Member { version, features, libraries });
        }
        Ok(())
    }

    /// The feature for whose lack `cargo test --workspace` leaves this test program out.
    pub fn disabled_feature<'a>(
        &self,
        package: &Package,
        target: &'a Target,
    ) -> Option<&'a String> {
        let features = &self.members.get(&package.name)?.features;
        target.required_features.iter().find(|it| features.get(*it) == Some(&false))
    }

    /// Rustc with today's libraries, features, version and programs for a test of a released package.
    pub fn rustc(&self, package: &Package) -> Command {
        let mut rustc = rustc();
        rustc.args(self.search_paths.iter().flat_map(|path| ["-L", path])).envs(&self.programs);
        // A dependency may have moved to another package, along with the tests.
        let released = package.dependencies.iter().filter(|it| it.kind != Kind::Build);
        let released: Vec<_> = released.map(|it| it.name.replace('-', "_")).collect();
        let all = self.members.values().flat_map(|member| &member.libraries);
        let mut libraries: BTreeMap<_, _> =
            all.filter(|(name, _)| released.contains(name)).collect();
        if let Some(member) = self.members.get(&package.name) {
            libraries.extend(&member.libraries);
            let enabled = member.features.iter().filter(|(_, is_enabled)| **is_enabled);
            rustc.args(enabled.map(|(name, _)| format!("--cfg=feature={name:?}")));
            rustc.env("CARGO_PKG_VERSION", &member.version);
        }
        rustc.args(
            libraries.iter().map(|(name, path)| format!("--extern={name}={}", path.display())),
        );
        rustc
    }
}

/// A text that names each direct and indirect dependency of a library as `NAME-HASH`.
fn linked_libraries(library: &Path) -> Result<String> {
    commands::output(rustc().env("RUSTC_BOOTSTRAP", "1").arg("-Zls=root").arg(library))
}

fn rustc() -> Command {
    Command::new(std::env::var_os("RUSTC").unwrap_or_else(|| "rustc".into()))
}
