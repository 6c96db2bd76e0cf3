//! Keeps the directories of topics apart whose names differ only in case, on a file system that ignores case.
//!
//! The first such name keeps its directory. Any other gets an alias with a checksum of its exact name, such as
//! `ORDERS-0+1c291ca3`. Only the file system sees aliases, and they also work after a copy to another one.

use crate::log_dir::parts::{DirName, LOCK};
use parking_lot::Mutex;
use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};

/// No topic's name has this character.
const SEPARATOR: char = '+';

/// The log directories that ignore case, or have aliases.
#[derive(Debug, Default)]
pub(super) struct Aliases {
    /// Whether there is any, so that other systems take no lock.
    has_any: AtomicBool,
    log_dirs: Mutex<BTreeMap<PathBuf, Names>>,
}

#[derive(Debug, Default)]
struct Names {
    /// The name without an alias, by its lower case. A name keeps it from its first use on, because two threads could
    /// otherwise both find the directory missing.
    owners: BTreeMap<String, String>,
    aliased: BTreeSet<String>,
}

impl Aliases {
    /// The path that the file system knows.
    pub fn resolve<'p>(&self, path: &'p Path) -> Cow<'p, Path> {
        if !self.has_any.load(Ordering::Acquire) {
            return Cow::Borrowed(path);
        }
        let aliased = self.log_dirs.lock().iter_mut().find_map(|(log_dir, names)| {
            let mut rest = path.strip_prefix(log_dir).ok()?.iter();
            let name = rest.next()?.to_str().filter(|name| names.needs_alias(name))?;
            Some(rest.fold(log_dir.join(alias_of(name)), |path, part| path.join(part)))
        });
        aliased.map_or(Cow::Borrowed(path), Cow::Owned)
    }

    /// Takes note of the listing of a directory, and replaces its aliases with their names.
    pub fn observe<'n>(&self, dir: &Path, listed: impl Iterator<Item = &'n mut String>) {
        let mut listed: Vec<_> = listed.collect();
        let has = |name: &str| listed.iter().any(|one| **one == name);
        let ignores_case = has(LOCK) && !has(".LOCK") && dir.join(".LOCK").exists();
        if ignores_case || listed.iter().any(|one| name_of(one).is_some()) {
            self.add(dir, &mut listed);
        }
    }

    fn add(&self, dir: &Path, listed: &mut [&mut String]) {
        let mut log_dirs = self.log_dirs.lock();
        let names = log_dirs.entry(dir.to_owned()).or_default();
        for entry in listed {
            match name_of(entry).map(str::to_owned) {
                Some(name) => {
                    names.aliased.insert(name.clone());
                    **entry = name;
                }
                None => _ = names.needs_alias(entry),
            }
        }
        self.has_any.store(true, Ordering::Release);
    }
}

impl Names {
    fn needs_alias(&mut self, name: &str) -> bool {
        // The names of all other directories contain a unique id.
        matches!(DirName::parse(name), DirName::Partition { .. })
            && (self.aliased.contains(name)
                || self.owners.entry(name.to_lowercase()).or_insert_with(|| name.to_owned())
                    != name)
    }
}

fn alias_of(name: &str) -> String {
    format!("{name}{SEPARATOR}{:08x}", crc32fast::hash(name.as_bytes()))
}

/// The name that a directory on disk stands for.
pub fn without_alias(name: &str) -> &str {
    name_of(name).unwrap_or(name)
}

fn name_of(alias: &str) -> Option<&str> {
    alias.rsplit_once(SEPARATOR).map(|(name, _)| name).filter(|name| alias_of(name) == alias)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn with_listing(listing: &[&str]) -> (Aliases, Vec<String>) {
        let aliases = Aliases::default();
        let mut names: Vec<_> = listing.iter().map(|name| name.to_string()).collect();
        aliases.add(Path::new("/d"), &mut names.iter_mut().collect::<Vec<_>>());
        (aliases, names)
    }

    fn resolve(aliases: &Aliases, path: &str) -> String {
        aliases.resolve(Path::new(path)).display().to_string()
    }

    #[test]
    fn names_that_differ_in_case_get_different_directories() {
        let (aliases, _) = with_listing(&["Orders-0"]);
        let paths = ["/d/Orders-0/a", "/d/ORDERS-0/a", "/d/orders-0/a", "/d/ORDERS-1"];
        let resolved = paths.map(|path| resolve(&aliases, path));
        assert_eq!(BTreeSet::from_iter(resolved.iter().map(|it| it.to_lowercase())).len(), 4);
        assert_eq!([&resolved[0], &resolved[3]], [paths[0], paths[3]]);
        assert_ne!(resolve(&aliases, "/d/orders-1"), "/d/orders-1", "its twin was used first");
        assert_eq!(resolve(&aliases, "/other/orders-0"), "/other/orders-0");
    }

    #[test]
    fn an_alias_outlives_the_directory_that_caused_it() {
        let (aliases, names) = with_listing(&["ORDERS-0+0", &alias_of("ORDERS-0")]);
        assert_eq!(names, ["ORDERS-0+0", "ORDERS-0"]);
        assert_eq!(resolve(&aliases, "/d/ORDERS-0"), format!("/d/{}", alias_of("ORDERS-0")));
        assert_eq!(resolve(&aliases, "/d/orders-0"), "/d/orders-0");
    }
}
