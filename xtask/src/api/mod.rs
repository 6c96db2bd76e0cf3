//! Checks the promise that a program which compiled with a release still compiles.
//!
//! `xtask/api/CRATE.txt` lists what the releases have made public. Each line must still be true of today's source.
//! A closed type stands on one line with all its members, so an added variant or field makes that line false.

mod items;
mod rustdoc;
#[cfg(test)]
mod tests;
pub(crate) mod text;

use crate::arguments::Arguments;
use crate::commands;
use anyhow::{Result, ensure};
use items::Purpose;
use rustdoc::Libraries;
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use text::word;

const HELP: &str = "\
cargo xtask api [OPTIONS]

Fails if a public item of a release has changed or is gone, if a published library has no listing
in xtask/api, or if rustdoc warns. A library that is not released yet has an empty listing.
It replaces the contents of target/doc.

  --record            also add today's items to the listings; do that when you release
  --source DIRECTORY  read the libraries of this checkout
";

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
    let source = arguments.value("--source")?.map(PathBuf::from);
    arguments.finish()?;
    let cargo = || {
        let mut cargo = commands::cargo(&[])?;
        cargo.current_dir(source.clone().unwrap_or(commands::root()?));
        Ok(cargo)
    };
    // The programs have no API, but their documentation must be free of warnings too.
    let libraries = rustdoc::document(cargo, if source.is_some() { &["--lib"] } else { &[] })?;
    let directory = commands::root()?.join("xtask/api");
    let mut listings = read_listings(&directory)?;
    if record {
        add_items(&mut listings, &libraries);
    }
    let faults = faults(&listings, &libraries);
    ensure!(
        faults.is_empty(),
        "{}\n{} faults. A released item must stay as it is: add the new one beside it",
        faults.join("\n"),
        faults.len()
    );
    let kept: usize = listings.values().map(BTreeSet::len).sum();
    ensure!(kept > 0, "{} lists no item", directory.display());
    println!("  {kept} released items of {} libraries are unchanged", listings.len());
    for (name, lines) in listings.iter().filter(|_| record) {
        std::fs::write(directory.join(format!("{name}.txt")), print(lines))?;
    }
    Ok(())
}

/// The promises of each package.
type Listings = BTreeMap<String, BTreeSet<String>>;

fn read_listings(directory: &Path) -> Result<Listings> {
    let mut listings = Listings::new();
    for entry in std::fs::read_dir(directory)? {
        let file = entry?.file_name().to_string_lossy().into_owned();
        let Some(name) = file.strip_suffix(".txt") else { continue };
        listings.insert(name.to_owned(), parse(&std::fs::read_to_string(directory.join(&file))?));
    }
    Ok(listings)
}

/// The lines of older releases stay.
fn add_items(listings: &mut Listings, libraries: &Libraries) {
    for library in libraries.values() {
        let listing = listings.entry(word(&library.package, "/name").to_owned()).or_default();
        listing.extend(items::promises(libraries, library, Purpose::Record));
    }
}

fn faults(listings: &Listings, libraries: &Libraries) -> Vec<String> {
    let packages: BTreeMap<_, _> =
        libraries.values().map(|it| (word(&it.package, "/name"), it)).collect();
    let gone = listings.keys().filter(|name| !packages.contains_key(name.as_str()));
    let mut faults: Vec<_> =
        gone.map(|name| format!("the released crate {name} is gone")).collect();
    for (name, library) in packages {
        let Some(promised) = listings.get(name) else {
            faults.push(format!(
                "{name} has no listing. If it is not released yet, commit an empty xtask/api/{name}.txt"
            ));
            continue;
        };
        let now = items::promises(libraries, library, Purpose::Check);
        for line in promised.difference(&now) {
            let mut fault = format!("{name}\n  released: {line}");
            let path = line.split(' ').next();
            for new in now.difference(promised).filter(|new| new.split(' ').next() == path) {
                fault += &format!("\n  now:      {new}");
            }
            faults.push(fault);
        }
    }
    faults
}

fn parse(listing: &str) -> BTreeSet<String> {
    let promises = |line: &str| match line.split_once(IMPLEMENTS) {
        Some((path, traits)) => {
            traits.split(AND).map(|one| format!("{path}{IMPLEMENTS}{one}")).collect()
        }
        None => vec![line.to_owned()],
    };
    listing.lines().filter(|line| !line.is_empty()).flat_map(promises).collect()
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
