//! The names that a listing may have for a type or trait, which the source may have renamed since.
//!
//! They follow from the item's identity, because one last name can mean several types.

use super::rustdoc::{Libraries, Library, follow, identity};
use super::text::{at, last_name, list, word};
use super::{items, pattern};
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};

pub struct Names<'j> {
    pub libraries: &'j Libraries,
    /// The last names of each item's public paths, by [`identity`], and whether a release had them.
    public: BTreeMap<String, BTreeMap<String, bool>>,
    /// The crate name and the last name of each released path.
    taken: BTreeSet<(&'j str, String)>,
}

impl<'j> Names<'j> {
    /// `is_released` gets a package's name and a public path.
    pub fn new(libraries: &'j Libraries, is_released: impl Fn(&str, &str) -> bool) -> Self {
        let mut names = Self { libraries, public: BTreeMap::new(), taken: BTreeSet::new() };
        for (crate_name, library) in libraries {
            let root = identity(&library.json, at(&library.json, "/root")).unwrap_or_default();
            names.public.entry(root).or_default().insert(crate_name.clone(), true);
            for (path, item) in items::paths(&names, library) {
                let (name, is_released) = (last_name(&path), is_released(library.name(), &path));
                *names.public.entry(item).or_default().entry(name.into()).or_default() |=
                    is_released;
                if is_released {
                    names.taken.insert((crate_name, name.into()));
                }
            }
        }
        names
    }

    /// Whether the item is ours and has no documented path.
    pub fn is_hidden(&self, library: &Library, id: &Value) -> bool {
        self.libraries.contains_key(library.crate_of(id))
            && identity(&library.json, id).is_some_and(|item| !self.public.contains_key(&item))
    }

    /// Turns a line with references to the items of `library` into a pattern.
    pub fn resolve(&self, library: &Library, line: &str) -> String {
        pattern::resolve(line, |id, written| self.of(library, id, written))
    }

    /// The names of an item that the source calls `written`. The first is the one to record.
    fn of(&self, library: &Library, id: &Value, written: &str) -> Vec<String> {
        let definition = list(&library.json, &format!("/paths/{id}/path")).last();
        let defined = definition.map_or(written, |name| word(name, ""));
        let public = identity(&library.json, id).and_then(|item| self.public.get(&item));
        let is_released = |name: &str| public.and_then(|names| names.get(name)).copied();
        let mut names = vec![defined, written];
        names.extend(public.into_iter().flatten().map(|(name, _)| name.as_str()));
        if names.iter().any(|name| is_released(name) == Some(true)) {
            // In a listing, the new name can only mean another type.
            names.retain(|name| is_released(name) != Some(false));
            names.sort_by_key(|name| is_released(name).is_none());
        } else {
            let item = follow(self.libraries, library, id);
            names.extend(item.into_iter().flat_map(|(_, item)| aliases(item)));
            // An inner type must not pass for the released type whose name it has taken over.
            names.retain(|name| !self.taken.contains(&(library.crate_of(id), (*name).to_owned())));
        }
        if names.is_empty() {
            return vec![format!("unreleased {defined}")];
        }
        let mut seen = BTreeSet::new();
        names.into_iter().filter(|name| seen.insert(*name)).map(str::to_owned).collect()
    }
}

/// The values of an item's `#[doc(alias)]`.
pub fn aliases(item: &Value) -> impl Iterator<Item = &str> {
    let attributes = list(item, "/attrs").iter().map(|one| word(one, "/other"));
    attributes.filter_map(|text| text.strip_prefix("#[doc(alias = \"")?.strip_suffix("\")]"))
}
