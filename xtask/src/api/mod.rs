//! Checks the promise that a program which compiled with a release still compiles.
//!
//! `xtask/api/CRATE.txt` lists what the releases have made public. Each line must still be true of today's source.
//! A closed type stands on one line with all its members, so an added variant or field makes that line false.

mod boundary;
mod items;
mod names;
mod pattern;
mod rustdoc;
#[cfg(test)]
mod tests;
pub(crate) mod text;

use crate::arguments::Arguments;
use crate::commands;
use anyhow::{Result, ensure};
use items::{Promise, Purpose};
use names::Names;
use rustdoc::Libraries;
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

const HELP: &str = "\
cargo xtask api [OPTIONS]

Fails if a public item of a release has changed or is gone, if a published library has no listing
in xtask/api, or if rustdoc warns. A library that is not released yet has an empty listing.
It also fails on a new documented item, unless the architecture page names its crate as one for users.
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
    let page = std::fs::read_to_string(commands::root()?.join(boundary::PAGE))?;
    let for_users = boundary::crates_for_users(&page, &listings)?;
    let new_items = boundary::new_items(&listings, &libraries, &for_users);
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
    ensure!(
        new_items.is_empty(),
        "{}\nThese documented items are new, but {} does not name their crates as crates for users.\n{}",
        new_items.join("\n"),
        boundary::PAGE,
        boundary::ADVICE
    );
    let kept: usize = listings.values().map(BTreeSet::len).sum();
    ensure!(kept > 0, "{} lists no item", directory.display());
    println!("  {kept} released items of {} libraries are unchanged", listings.len());
    for (name, lines) in listings.iter().filter(|_| record) {
        std::fs::write(directory.join(format!("{name}.txt")), print(lines))?;
    }
    Ok(())
}

/// The released lines of one package.
type Listing = BTreeSet<String>;

type Listings = BTreeMap<String, Listing>;

/// The item, field or `[feature]` that a line is about.
fn path_of(line: &str) -> &str {
    line.split(' ').next().unwrap_or(line).trim_end_matches(':')
}

fn lines_of<'l>(listing: &'l Listing, path: &str) -> impl Iterator<Item = &'l String> {
    let near = listing.range(path.to_owned()..).take_while(move |line| line.starts_with(path));
    near.filter(move |line| path_of(line) == path)
}

fn has_path(listing: &Listing, path: &str) -> bool {
    lines_of(listing, path).next().is_some()
}

fn is_listed(listing: &Listing, promise: &Promise) -> bool {
    lines_of(listing, promise.path()).any(|line| promise.matches(line))
}

fn released_names<'j>(listings: &Listings, libraries: &'j Libraries) -> Names<'j> {
    Names::new(libraries, |package, path| {
        listings.get(package).is_some_and(|it| has_path(it, path))
    })
}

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
    let names = Names::new(libraries, |_, _| true);
    for library in libraries.values() {
        let listing = listings.entry(library.name().to_owned()).or_default();
        let mut new = items::promises(&names, library, Purpose::Record);
        new.retain(|promise| !is_listed(listing, promise));
        listing.extend(new.iter().map(Promise::line));
    }
}

fn faults(listings: &Listings, libraries: &Libraries) -> Vec<String> {
    let names = released_names(listings, libraries);
    let packages: BTreeMap<_, _> = libraries.values().map(|it| (it.name(), it)).collect();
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
        let now = items::promises(&names, library, Purpose::Check);
        let kept: BTreeSet<_> = now
            .iter()
            .flat_map(|it| lines_of(promised, it.path()).filter(|line| it.matches(line)))
            .collect();
        for line in promised.iter().filter(|line| !kept.contains(line)) {
            let mut fault = format!("{name}\n  released: {line}");
            for new in
                now.iter().filter(|it| it.path() == path_of(line) && !is_listed(promised, it))
            {
                fault += &format!("\n  now:      {}", new.line());
            }
            faults.push(fault);
        }
    }
    faults
}

fn parse(listing: &str) -> Listing {
    let promises = |line: &str| match line.split_once(IMPLEMENTS) {
        Some((path, traits)) => {
            traits.split(AND).map(|one| format!("{path}{IMPLEMENTS}{one}")).collect()
        }
        None => vec![line.to_owned()],
    };
    listing.lines().filter(|line| !line.is_empty()).flat_map(promises).collect()
}

fn print(promises: &Listing) -> String {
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
