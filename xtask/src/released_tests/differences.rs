//! The list of expected differences from the last release.

use super::replacement::Replacement;
use anyhow::{Context, Result, ensure};
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Component, Path};
use toml::{Table, Value};

const KINDS: [&str; 3] = ["wording", "internal detail", "corrected wrong result"];

/// One program's failing tests and the files that do not compile, each with its kind and reason.
pub type Listed = BTreeMap<String, String>;

pub struct Differences {
    pub commit: String,
    pub programs: BTreeMap<String, Listed>,
    pub replacements: Vec<Replacement>,
}

impl Differences {
    pub fn parse(list: &str) -> Result<Self> {
        let list = Value::Table(list.parse::<Table>()?);
        let mut programs = BTreeMap::<String, Listed>::new();
        let entries = |key: &str| list.get(key).and_then(Value::as_array).into_iter().flatten();
        for entry in entries("difference") {
            let (name, kind) = (text(entry, "name")?, text(entry, "kind")?);
            ensure!(KINDS.contains(&kind), "{name}: the kind must be one of {KINDS:?}");
            let reason = format!("{kind}: {}", text(entry, "reason")?);
            let listed = programs.entry(text(entry, "program")?.to_owned()).or_default();
            ensure!(listed.insert(name.to_owned(), reason).is_none(), "{name} is listed twice");
        }
        let replacements = entries("replacement").map(replacement).collect::<Result<_>>()?;
        Ok(Self { commit: text(&list, "commit")?.to_owned(), programs, replacements })
    }

    pub fn print(&self) {
        println!("\nreplacements: {}", self.replacements.len());
        for Replacement { path, from, to, reason } in &self.replacements {
            println!("  {path}: {from:?} -> {to:?}\n    {reason}");
        }
        println!("\nexpected differences: {}", self.programs.values().flatten().count());
        for (program, listed) in &self.programs {
            for (name, reason) in listed {
                println!("  {program}: {name}\n    {reason}");
            }
        }
    }
}

/// A message for each failure that is not listed, and for each entry that did not fail.
pub fn compare(program: &str, listed: &Listed, failed: &BTreeSet<String>) -> Vec<String> {
    let unlisted = failed.iter().filter(|name| !listed.contains_key(*name));
    let stale = listed.keys().filter(|name| !failed.contains(*name));
    let stale = stale.map(|name| format!("{program}: stale entry: {name} did not fail"));
    unlisted.map(|name| format!("{program}: {name} fails")).chain(stale).collect()
}

fn replacement(entry: &Value) -> Result<Replacement> {
    let path = text(entry, "path")?;
    let is_inside = Path::new(path).components().all(|it| matches!(it, Component::Normal(_)));
    ensure!(is_inside, "{path}: the path must be inside the release");
    Ok(Replacement {
        path: path.to_owned(),
        from: text(entry, "from")?.to_owned(),
        to: entry.get("to").and_then(Value::as_str).context("`to` is missing")?.to_owned(),
        reason: text(entry, "reason")?.to_owned(),
    })
}

fn text<'a>(table: &'a Value, key: &str) -> Result<&'a str> {
    let text = table.get(key).and_then(Value::as_str).filter(|text| !text.trim().is_empty());
    text.with_context(|| format!("`{key}` is missing"))
}
