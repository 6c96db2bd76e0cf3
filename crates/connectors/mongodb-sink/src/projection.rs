//! Allow lists and block lists of fields, with the original's wildcards.

use crate::documents::{each_document, retain};
use mongodb::bson::{Bson, Document};
use std::collections::BTreeSet;

#[derive(PartialEq, Eq)]
pub(crate) enum Projection {
    /// The listed paths and all their parents.
    Allow(BTreeSet<String>),
    Block(Vec<String>),
}

impl Projection {
    /// `kind` starts with the name of a kind of list, as the projectors' classes do.
    pub fn new(kind: &str, paths: &[&str]) -> Option<Self> {
        let kind = kind.to_lowercase();
        if kind.starts_with("blocklist") || kind.starts_with("blacklist") {
            return Some(Self::Block(paths.iter().map(|it| (*it).to_owned()).collect()));
        }
        let with_parents = paths.iter().flat_map(|path| {
            std::iter::successors(Some(*path), |it| Some(it.rsplit_once('.')?.0)).map(str::to_owned)
        });
        let allows = kind.starts_with("allowlist") || kind.starts_with("whitelist");
        allows.then(|| Self::Allow(with_parents.collect()))
    }

    pub fn apply(&self, document: &mut Document) {
        match self {
            Self::Allow(paths) if paths.contains("**") => {}
            Self::Allow(paths) => allow(paths, "", document),
            Self::Block(paths) => paths.iter().for_each(|path| block(path, document)),
        }
    }

    pub fn copy(&self, document: &Document) -> Document {
        let mut copy = document.clone();
        self.apply(&mut copy);
        copy
    }
}

/// `parent` is empty or ends with a dot.
fn allow(paths: &BTreeSet<String>, parent: &str, document: &mut Document) {
    retain(document, |name, value| {
        let path = format!("{parent}{name}");
        if !paths.iter().any(|pattern| matches(pattern, &path)) {
            return false;
        }
        let parent = path + ".";
        if !(matches!(value, Bson::Document(_)) && paths.contains(&format!("{parent}**"))) {
            each_document(value, &mut |inner| allow(paths, &parent, inner));
        }
        true
    });
}

/// A `*` stands for one name. At the end of a single name it stands for the rest of the path.
fn matches(pattern: &str, path: &str) -> bool {
    if let Some(start) = pattern.strip_suffix('*').filter(|it| !it.is_empty() && !it.contains('.'))
    {
        return path.starts_with(start);
    }
    let mut names = path.split('.');
    pattern.split('.').all(|part| names.next().is_some_and(|name| part == "*" || part == name))
        && names.next().is_none()
}

fn block(path: &str, document: &mut Document) {
    match path.split_once('.').unwrap_or((path, "")) {
        ("**", _) => document.clear(),
        ("*", rest) => retain(document, |_, value| {
            let Bson::Document(inner) = value else { return false };
            if !rest.is_empty() {
                block(rest, inner);
            }
            true
        }),
        (name, "") => match name.strip_suffix('*') {
            Some(start) => retain(document, |name, _| !name.starts_with(start)),
            None => drop(document.remove(name)),
        },
        (name, rest) => {
            if let Some(value) = document.get_mut(name) {
                each_document(value, &mut |inner| block(rest, inner));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use headwater_mongodb::parse::document;

    #[test]
    fn the_wildcards_are_those_of_the_original() {
        let given =
            document("{a: 1, ab: {x: 1, y: {z: 1}}, c: [{x: 1, y: 2}, [{x: 3}], 4]}").unwrap();
        for (kind, paths, expected) in [
            ("AllowList", "a,ab", "{a: 1, ab: {}}"),
            ("AllowList", "ab.*", "{ab: {x: 1, y: {}}}"),
            ("AllowList", "ab.**", "{ab: {x: 1, y: {z: 1}}}"),
            ("WhiteList", "a*", "{a: 1, ab: {x: 1, y: {z: 1}}}"),
            ("AllowList", "c.y", "{c: [{y: 2}, [{}], 4]}"),
            ("AllowList", "*.x", "{a: 1, ab: {x: 1}, c: [{x: 1}, [{x: 3}], 4]}"),
            ("BlockList", "a*,c.x", "{c: [{y: 2}, [{}], 4]}"),
            ("BlackList", "*.x", "{ab: {y: {z: 1}}}"),
            ("BlockList", "ab.**,c", "{a: 1, ab: {}}"),
        ] {
            let projection = Projection::new(kind, &paths.split(',').collect::<Vec<_>>()).unwrap();
            assert_eq!(projection.copy(&given), document(expected).unwrap(), "{kind} {paths}");
        }
    }
}
