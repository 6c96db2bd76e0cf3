//! Only the crates for users may gain documented items. The architecture page has the one list of those crates.

use super::items::{self, Kind, Purpose};
use super::names::Names;
use super::rustdoc::{Libraries, Library};
use super::{Listing, Listings, has_path, is_listed, released_names};
use anyhow::{Context, Result, ensure};
use std::collections::BTreeSet;

pub const PAGE: &str = "docs/contributing/architecture.md";
const HEADING: &str = "## Crates for users";

pub const ADVICE: &str = "\
Make a new item private, or export it from the crate's `#[doc(hidden)] pub mod internal`.
A method, field, variant or impl takes `#[doc(hidden)]` itself. A renamed method needs `#[doc(alias = \"old_name\")]`.";

/// The packages in the page's table of crates for users.
pub fn crates_for_users(page: &str, listings: &Listings) -> Result<BTreeSet<String>> {
    let (_, rest) =
        page.split_once(HEADING).with_context(|| format!("{PAGE} lacks `{HEADING}`"))?;
    let section = rest.lines().take_while(|line| !line.starts_with('#'));
    let rows = section.filter(|line| line.starts_with('|'));
    let names = rows.flat_map(|row| row.split('`').skip(1).step_by(2));
    let package = |name| {
        let package = format!("headwater-{name}");
        ensure!(listings.contains_key(&package), "{PAGE} names `{name}`, which has no listing");
        Ok(package)
    };
    names.map(package).collect()
}

/// The documented items of the other crates that no release had, each after its package's name.
pub fn new_items(
    listings: &Listings,
    libraries: &Libraries,
    for_users: &BTreeSet<String>,
) -> Vec<String> {
    let (names, empty) = (released_names(listings, libraries), Listing::new());
    let mut found = Vec::new();
    for library in libraries.values().filter(|it| !for_users.contains(it.name())) {
        let listing = listings.get(library.name()).unwrap_or(&empty);
        let items = new_in(library, listing, &names, for_users);
        found.extend(items.iter().map(|item| format!("{}: {item}", library.name())));
    }
    found
}

/// Skips the members of a path that is not listed: that path is reported itself, or is the new name of a listed one.
fn new_in(
    library: &Library,
    listing: &Listing,
    names: &Names,
    for_users: &BTreeSet<String>,
) -> BTreeSet<String> {
    let paths = items::paths(names, library);
    let is_released = |path: &str| has_path(listing, path);
    let is_new_name = |new: &str| {
        let mut items = paths.iter().filter(|(path, _)| path == new);
        items.any(|(_, item)| paths.iter().any(|(old, same)| same == item && is_released(old)))
    };
    let mut found = BTreeSet::new();
    for promise in items::promises(names, library, Purpose::Record) {
        let path = promise.path();
        let parent = path.rsplit_once('.').or(path.rsplit_once("::")).map(|(parent, _)| parent);
        let is_new = || !is_released(path) && parent.is_none_or(is_released) && !is_new_name(path);
        let had_name = |old| parent.is_some_and(|parent| is_released(&format!("{parent}::{old}")));
        found.extend(match &promise.kind {
            Kind::Export => is_new().then(|| path.to_owned()),
            // A re-exported type may grow in the crate that defines it.
            _ if for_users.contains(promise.package) => None,
            Kind::Item { old_names } => {
                (is_new() && !old_names.iter().any(had_name)).then(|| path.to_owned())
            }
            Kind::Implementation => {
                (is_released(path) && !is_listed(listing, &promise)).then(|| promise.line())
            }
            Kind::Property => None,
        });
    }
    found
}
