//! Packages as `cargo metadata` describes them, cut down to what the rules look at.

use anyhow::{Context, Result};
use serde_json::Value;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

/// One package.
#[derive(Debug, Clone)]
pub struct Package {
    pub name: String,
    /// From the workspace's root; empty for a foreign package.
    pub folder: String,
    /// Whether it has a library.
    pub library: bool,
    /// Whether it may go to a registry.
    pub published: bool,
    pub description: Option<String>,
    pub license: Option<String>,
    /// The registry or repository it came from; none for our own.
    pub source: Option<String>,
    pub dependencies: Vec<Dependency>,
    pub features: Vec<String>,
    /// Empty for a foreign package.
    pub targets: Vec<Target>,
    /// The text of its `Cargo.toml`; empty for a foreign package.
    pub manifest: String,
    /// The text of its `lib.rs` or `main.rs`; empty for a foreign package.
    pub crate_docs: String,
}

impl Package {
    /// The name without `headwater-`.
    pub fn short_name(&self) -> &str {
        self.name.strip_prefix("headwater-").unwrap_or(&self.name)
    }

    /// Whether users build it, from a registry or from git.
    pub fn is_product(&self) -> bool {
        let is_tool = self.folder.starts_with("crates/tests/")
            || matches!(self.short_name(), "demo-features" | "protobuf-build");
        (self.folder.starts_with("bins/") || self.folder.starts_with("crates/")) && !is_tool
    }

    /// The packages among `all` that a registry must have before it accepts this one, by name.
    pub fn published_before<'a>(&self, all: &'a [Self]) -> BTreeMap<&'a str, &'a Self> {
        let mut found = BTreeMap::new();
        let mut waiting: Vec<&Dependency> = self.dependencies.iter().collect();
        while let Some(dependency) = waiting.pop() {
            if dependency.is_packaged
                && let Some(package) = all.iter().find(|it| it.name == dependency.name)
                && found.insert(package.name.as_str(), package).is_none()
            {
                waiting.extend(&package.dependencies);
            }
        }
        found
    }
}

/// A library, program, test program, example or benchmark.
#[derive(Debug, Clone, Default)]
pub struct Target {
    /// As cargo names it: `lib`, `bin`, `test` and so on.
    pub kind: String,
    /// Its first file, from the workspace's root.
    pub path: PathBuf,
    pub required_features: Vec<String>,
    pub runs_tests: bool,
    pub runs_doctests: bool,
}

/// One line of a package's dependencies.
#[derive(Debug, Clone)]
pub struct Dependency {
    pub name: String,
    pub kind: Kind,
    pub optional: bool,
    /// False for a dev-dependency without a version, which `cargo package` removes.
    pub is_packaged: bool,
}

/// When a dependency is built.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    Normal,
    Build,
    Development,
}

/// The workspace's own packages, with their manifests' text.
///
/// # Errors
///
/// The description lacks a field that cargo always writes, or a manifest cannot be read.
pub fn own(metadata: &Value, root: &Path) -> Result<Vec<Package>> {
    let mut own = Vec::new();
    for (value, mut package) in parsed(metadata)? {
        let path = Path::new(text(value, "manifest_path")?);
        let folder = path.parent().context("a manifest lies in a folder")?;
        package.folder = folder.strip_prefix(root)?.to_string_lossy().into_owned();
        package.manifest = std::fs::read_to_string(path)?;
        let first = value.pointer("/targets/0/src_path").and_then(Value::as_str);
        let library = targets(value).find(|(kinds, _)| is_library(kinds)).map(|(_, path)| path);
        if let Some(path) = library.or(first) {
            package.crate_docs = std::fs::read_to_string(path)?;
        }
        package.targets =
            list(value, "targets").map(|it| target(it, root)).collect::<Result<_>>()?;
        own.push(package);
    }
    Ok(own)
}

/// The packages with these names, with or without `headwater-`. No name selects all.
///
/// # Errors
///
/// A name is unknown.
pub fn select<'a>(all: &'a [Package], names: &[String]) -> Result<Vec<&'a Package>> {
    let find = |name: &String| {
        let found = all.iter().find(|it| it.name == *name || it.short_name() == name);
        found.with_context(|| format!("no package `{name}`"))
    };
    if names.is_empty() { Ok(all.iter().collect()) } else { names.iter().map(find).collect() }
}

/// Everything that is built, ours and others'.
///
/// # Errors
///
/// The description lacks a field that cargo always writes.
pub fn all(metadata: &Value) -> Result<Vec<Package>> {
    Ok(parsed(metadata)?.into_iter().map(|(_, package)| package).collect())
}

fn parsed(metadata: &Value) -> Result<Vec<(&Value, Package)>> {
    let packages = metadata.get("packages").and_then(Value::as_array);
    let packages = packages.context("`cargo metadata` lists no packages")?;
    packages.iter().map(|value| Ok((value, parse(value)?))).collect()
}

fn parse(value: &Value) -> Result<Package> {
    let dependencies = value.get("dependencies").and_then(Value::as_array);
    let features = value.get("features").and_then(Value::as_object);
    Ok(Package {
        name: text(value, "name")?.to_owned(),
        folder: String::new(),
        library: targets(value).any(|(kinds, _)| is_library(&kinds)),
        published: value.get("publish").and_then(Value::as_array).is_none_or(|to| !to.is_empty()),
        description: optional(value, "description"),
        license: optional(value, "license"),
        source: optional(value, "source"),
        dependencies: dependencies
            .context("a package lists its dependencies")?
            .iter()
            .map(dependency)
            .collect::<Result<_>>()?,
        features: features.into_iter().flatten().map(|(name, _)| name.clone()).collect(),
        targets: Vec::new(),
        manifest: String::new(),
        crate_docs: String::new(),
    })
}

fn dependency(value: &Value) -> Result<Dependency> {
    Ok(Dependency {
        name: text(value, "name")?.to_owned(),
        kind: match value.get("kind").and_then(Value::as_str) {
            Some("dev") => Kind::Development,
            Some("build") => Kind::Build,
            _ => Kind::Normal,
        },
        optional: value.get("optional").and_then(Value::as_bool).unwrap_or(false),
        is_packaged: value["kind"] != "dev" || value["req"] != "*",
    })
}

fn target(value: &Value, root: &Path) -> Result<Target> {
    Ok(Target {
        kind: texts(value, "kind").next().context("a target has no kind")?,
        path: Path::new(text(value, "src_path")?).strip_prefix(root)?.to_owned(),
        required_features: texts(value, "required-features").collect(),
        runs_tests: value["test"] == true,
        runs_doctests: value["doctest"] == true,
    })
}

/// Each target's kinds and the file it starts in.
fn targets(value: &Value) -> impl Iterator<Item = (Vec<&str>, &str)> {
    list(value, "targets").filter_map(|target| {
        let kinds = target.get("kind")?.as_array()?.iter().filter_map(Value::as_str).collect();
        Some((kinds, target.get("src_path")?.as_str()?))
    })
}

fn is_library(kinds: &[&str]) -> bool {
    kinds.iter().any(|kind| matches!(*kind, "lib" | "rlib" | "proc-macro"))
}

/// The elements of an array field, which may be absent.
pub fn list<'a>(value: &'a Value, key: &str) -> impl Iterator<Item = &'a Value> {
    value.get(key).and_then(Value::as_array).into_iter().flatten()
}

/// The strings of an array field, which may be absent.
pub fn texts(value: &Value, key: &str) -> impl Iterator<Item = String> {
    list(value, key).filter_map(Value::as_str).map(str::to_owned)
}

/// A string field that must be present.
pub fn text<'a>(value: &'a Value, key: &str) -> Result<&'a str> {
    value.get(key).and_then(Value::as_str).with_context(|| format!("no `{key}` in a package"))
}

fn optional(value: &Value, key: &str) -> Option<String> {
    value.get(key).and_then(Value::as_str).map(str::to_owned)
}
