//! Checks the promise that a program which compiled with a release still compiles.
//!
//! `xtask/api/CRATE.txt` lists what the releases have made public. Each line must still be true of today's source.
//! A closed type stands on one line with all its members, so an added variant or field makes that line false.

mod items;
#[cfg(test)]
mod tests;
mod text;

use crate::arguments::Arguments;
use crate::commands;
use anyhow::{Context, Result, bail, ensure};
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use text::{at, list, word};

const HELP: &str = "\
cargo xtask api [OPTIONS]

Fails if a public item of a release has changed or is gone.

  --record         also add today's items to the lists in xtask/api; do that when you release
  --source FOLDER  read this checkout in place of the own one
";

const JSON: [&str; 3] = ["-Zunstable-options", "--output-format=json", "--cap-lints=allow"];

/// Parts a type from its traits. All traits of a type share a line of the list, but each is a promise of its own.
const IMPLEMENTS: &str = " implements ";
const AND: &str = " | ";

/// Runs the chore.
///
/// # Errors
///
/// A promise is broken, or rustdoc fails.
pub fn run(arguments: &mut Arguments) -> Result<()> {
    if arguments.flag("--help") {
        print!("{HELP}");
        return Ok(());
    }
    let record = arguments.flag("--record");
    let source = arguments.value("--source")?.map_or(commands::root()?, PathBuf::from);
    arguments.finish()?;
    let today = public_items(&source)?;
    let folder = commands::root()?.join("xtask/api");
    let (mut kept, mut broken) = (0, 0);
    for entry in std::fs::read_dir(&folder)? {
        let file = entry?.file_name().to_string_lossy().into_owned();
        let Some(name) = file.strip_suffix(".txt") else { continue };
        let now = today.get(name).with_context(|| format!("the released crate {name} is gone"))?;
        let promised = parse(&std::fs::read_to_string(folder.join(&file))?);
        kept += promised.len();
        for line in promised.difference(now) {
            broken += 1;
            let path = line.split(' ').next();
            println!("{name}\n  released: {line}");
            for new in now.difference(&promised).filter(|new| new.split(' ').next() == path) {
                println!("  now:      {new}");
            }
        }
    }
    if broken > 0 {
        bail!(
            "{broken} released items have changed. Restore them, and add the new thing beside them"
        );
    }
    ensure!(record || kept > 0, "{} lists no item", folder.display());
    println!("  {kept} released items are unchanged");
    for (name, lines) in today.iter().filter(|_| record) {
        std::fs::write(folder.join(format!("{name}.txt")), print(lines))?;
    }
    Ok(())
}

/// The public items and the features of each published library.
fn public_items(source: &Path) -> Result<BTreeMap<String, BTreeSet<String>>> {
    let mut rustdoc =
        commands::cargo(&["doc", "--workspace", "--lib", "--no-deps", "--all-features"])?;
    rustdoc.args(["--locked", "--quiet"]).current_dir(source);
    rustdoc.env("RUSTDOC", commands::root()?.join("xtask/api/rustdoc"));
    commands::run(rustdoc.env("RUSTDOCFLAGS", JSON.join(" ")))?;

    let mut metadata = commands::cargo(&["metadata", "--format-version=1", "--no-deps"])?;
    let metadata: Value = serde_json::from_slice(&metadata.current_dir(source).output()?.stdout)?;
    let mut crates = BTreeMap::new();
    for package in list(&metadata, "/packages") {
        let library = list(package, "/targets").iter().find(|one| word(one, "/kind/0") == "lib");
        let Some(library) = library.filter(|_| at(package, "/publish").is_null()) else { continue };
        let file =
            format!("{}/doc/{}.json", word(&metadata, "/target_directory"), word(library, "/name"));
        let mut lines = items::read(Path::new(&file))?;
        let features = at(package, "/features").as_object().into_iter().flatten();
        lines.extend(features.map(|(name, _)| format!("[feature] {name}")));
        let defaults = list(package, "/features/default").iter();
        lines.extend(defaults.map(|name| format!("[default] {}", word(name, ""))));
        crates.insert(word(package, "/name").to_owned(), lines);
    }
    Ok(crates)
}

fn parse(listing: &str) -> BTreeSet<String> {
    let promises = |line: &str| match line.split_once(IMPLEMENTS) {
        Some((path, traits)) => {
            traits.split(AND).map(|one| format!("{path}{IMPLEMENTS}{one}")).collect()
        }
        None => vec![line.to_owned()],
    };
    listing.lines().flat_map(promises).collect()
}

fn print(promises: &BTreeSet<String>) -> String {
    let mut lines: Vec<String> = Vec::new();
    for promise in promises {
        match (promise.split_once(IMPLEMENTS), lines.last_mut()) {
            (Some((path, one)), Some(last)) if last.starts_with(&format!("{path}{IMPLEMENTS}")) => {
                last.extend([AND, one]);
            }
            _ => lines.push(promise.clone()),
        }
    }
    lines.join("\n") + "\n"
}
