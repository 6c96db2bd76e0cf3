//! Runs rustdoc on a workspace, and loads the JSON of each published library.

use super::text::{at, list, mentioned_ids, word};
use crate::commands;
use anyhow::{Context, Result, ensure};
use serde_json::Value;
use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::path::Path;
use std::process::Command;

/// The format is unstable, and a renamed member would read as an absent one.
const FORMAT_VERSION: u64 = 57;

/// The published libraries by their crate names.
pub type Libraries = BTreeMap<String, Library>;

/// The crate and its compatible version, such as `axum 0.8`, by the stem of each compiled file.
type Versions = BTreeMap<String, String>;

pub struct Library {
    /// Its entry in `cargo metadata`.
    pub package: Value,
    pub json: Value,
    /// The ids of its own items, by [`identity`].
    pub definitions: BTreeMap<String, Value>,
    /// The ids of the trait implementations that name an item, by [`identity`].
    pub implementations: BTreeMap<String, Vec<Value>>,
    /// The crates outside the workspace with their versions, by crate id. It omits the standard library.
    pub foreign: BTreeMap<String, String>,
}

/// Documents the workspace in which `cargo` runs. A warning is an error.
pub fn document(cargo: impl Fn() -> Result<Command>, targets: &[&str]) -> Result<Libraries> {
    let metadata = output(cargo()?.args(["metadata", "--format-version=1", "--no-deps"]))?;
    let metadata: Value = serde_json::from_str(&metadata)?;
    let directory = Path::new(word(&metadata, "/target_directory")).join("doc");
    // Cargo now calls our rustdoc for each crate, so each file in the directory is from this run.
    match std::fs::remove_dir_all(&directory) {
        Err(error) if error.kind() == ErrorKind::NotFound => {}
        outcome => outcome.with_context(|| format!("removing {}", directory.display()))?,
    }
    let mut doc = cargo()?;
    doc.args(["doc", "--workspace", "--no-deps", "--all-features", "--locked"]).args(targets);
    doc.args(["--quiet", "--keep-going", "--message-format=json-render-diagnostics"]);
    doc.env("RUSTDOC", commands::root()?.join("xtask/api/rustdoc"));
    doc.env("RUSTDOCFLAGS", "-Zunstable-options --output-format=json -Dwarnings");
    println!("+ {}", commands::show(&doc));
    let versions = foreign_versions(&output(&mut doc)?, list(&metadata, "/workspace_members"))?;

    let mut libraries = Libraries::new();
    for package in list(&metadata, "/packages") {
        let is_library =
            |kind: &Value| ["lib", "rlib", "dylib", "proc-macro"].contains(&word(kind, ""));
        let mut targets = list(package, "/targets").iter();
        let target = targets.find(|one| list(one, "/kind").iter().any(is_library));
        let is_published = !at(package, "/publish").as_array().is_some_and(Vec::is_empty);
        let Some(target) = target.filter(|_| is_published) else { continue };
        let name = word(target, "/name");
        let file = directory.join(format!("{name}.json"));
        let read = || Library::parse(&std::fs::read_to_string(&file)?, package, &versions);
        let library = read().with_context(|| format!("reading {}", file.display()))?;
        libraries.insert(name.to_owned(), library);
    }
    Ok(libraries)
}

fn output(command: &mut Command) -> Result<String> {
    let output = command.output().context("starting cargo")?;
    let errors = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "`{}`: {}\n{errors}", commands::show(command), output.status);
    Ok(String::from_utf8(output.stdout)?)
}

/// Reads cargo's messages. A name would not do as the key, because a build has some crates in two versions.
fn foreign_versions(messages: &str, members: &[Value]) -> Result<Versions> {
    let mut versions = Versions::new();
    for line in messages.lines() {
        let message: Value = serde_json::from_str(line)?;
        if members.contains(at(&message, "/package_id")) {
            continue;
        }
        let version = word(&message, "/package_id").rsplit(['#', '@']).next().unwrap_or_default();
        let named = format!("{} {}", word(&message, "/target/name"), compatible(version));
        versions.extend(list(&message, "/filenames").iter().map(|it| (stem(it), named.clone())));
    }
    Ok(versions)
}

fn stem(file: &Value) -> String {
    Path::new(word(file, "")).file_stem().unwrap_or_default().to_string_lossy().into_owned()
}

/// A version up to its first number that is not zero.
fn compatible(version: &str) -> String {
    let zeros = version.split('.').take_while(|number| *number == "0").count();
    version.split('.').take(zeros + 1).collect::<Vec<_>>().join(".")
}

impl Library {
    pub fn parse(text: &str, package: &Value, versions: &Versions) -> Result<Self> {
        let mut json: Value = serde_json::from_str(text)?;
        let format = at(&json, "/format_version");
        ensure!(
            *format == FORMAT_VERSION,
            "rustdoc wrote format {format}, but the check reads format {FORMAT_VERSION} of Rust 1.95. \
             Use that toolchain, or adapt xtask/src/api to the changelog of rustdoc-types"
        );
        // Blanket implementations promise nothing new, and would take most of the memory.
        let index = json.get_mut("index").and_then(Value::as_object_mut).context("no index")?;
        index.retain(|_, item| at(item, "/inner/impl/blanket_impl").is_null());

        let entries = |pointer| at(&json, pointer).as_object().into_iter().flatten();
        let mut definitions = BTreeMap::new();
        let mut implementations = BTreeMap::<_, Vec<_>>::new();
        for (_, item) in entries("/index") {
            let (id, block) = (at(item, "/id"), at(item, "/inner/impl"));
            if block.is_null() {
                definitions.extend(identity(&json, id).map(|it| (it, id.clone())));
            } else if at(block, "/is_synthetic") == false && !at(block, "/trait").is_null() {
                for named in mentioned_ids(block).iter().filter_map(|id| identity(&json, id)) {
                    implementations.entry(named).or_default().push(id.clone());
                }
            }
        }
        let foreign = entries("/external_crates")
            .filter_map(|(id, it)| {
                Some((id.clone(), versions.get(&stem(at(it, "/path")))?.clone()))
            })
            .collect();
        Ok(Self { package: package.clone(), json, definitions, implementations, foreign })
    }

    /// The name of its package.
    pub fn name(&self) -> &str {
        word(&self.package, "/name")
    }

    /// The name of the crate that defines an item.
    pub fn crate_of(&self, id: &Value) -> &str {
        word(&self.json, &format!("/paths/{id}/path/0"))
    }

    /// Null for an item that is private, hidden or of another crate.
    pub fn find(&self, id: &Value) -> &Value {
        at(&self.json, &format!("/index/{id}"))
    }
}

/// The definition of the item that has this id in `from`, if one of our libraries documents it.
pub fn follow<'j>(
    libraries: &'j Libraries,
    from: &Library,
    id: &Value,
) -> Option<(&'j Library, &'j Value)> {
    let library = libraries.get(from.crate_of(id))?;
    Some((library, library.find(library.definitions.get(&identity(&from.json, id)?)?)))
}

/// The kind of an item and the path of its definition. Unlike the id, they are the same in each crate's JSON.
pub fn identity(json: &Value, id: &Value) -> Option<String> {
    let summary = json.get("paths")?.get(id.to_string())?;
    Some(format!("{} {}", at(summary, "/kind"), at(summary, "/path")))
}
