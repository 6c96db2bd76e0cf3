//! What a package says of itself: complete for a registry, and under the house's lints.

use super::Finding;
use super::links::Files;
use super::packages::Package;
use super::targets::doctest_lines;

/// Findings about one package of ours.
pub fn check(package: &Package, files: &Files) -> Vec<Finding> {
    let place = format!("{}/Cargo.toml", package.folder);
    let mut missing = Vec::new();
    if package.description.as_deref().is_none_or(|text| text.trim().is_empty()) {
        missing.push("`description`: one sentence of what it is for");
    }
    if package.license.is_none() {
        missing.push("`license.workspace = true`");
    }
    if !package.manifest.replace(' ', "").contains("[lints]\nworkspace=true") {
        missing.push("`[lints] workspace = true`");
    }
    if package.published && package.library && !has_example(package, files) {
        missing.push("an example in the crate's own documentation (lib.rs)");
    }
    missing.into_iter().map(|what| Finding::new(&place, format!("missing {what}"))).collect()
}

/// Whether the crate's front page has a doctest, perhaps in an included README.
fn has_example(package: &Package, files: &Files) -> bool {
    let lines = package.crate_docs.split_inclusive('\n');
    let front: String = lines.filter(|it| it.starts_with("//!") || it.starts_with("#![")).collect();
    !doctest_lines(&format!("{}/src/lib.rs", package.folder), &front, files).is_empty()
}

#[cfg(test)]
mod tests {
    use super::super::sample_package;
    use super::*;

    #[test]
    fn a_complete_package_passes() {
        assert_eq!(check(&sample_package("headwater-log", "crates/log"), &Files::new()), []);
    }

    #[test]
    fn everything_that_a_registry_asks_for_is_missed() {
        let mut package = sample_package("headwater-log", "crates/log");
        package.description = Some(" ".to_owned());
        package.license = None;
        package.manifest.clear();
        package.crate_docs = "//! Something.\n".to_owned();
        assert_eq!(check(&package, &Files::new()).len(), 4);
    }

    #[test]
    fn what_stays_at_home_needs_less() {
        let mut package = sample_package("xtask", "xtask");
        package.published = false;
        package.crate_docs.clear();
        assert_eq!(check(&package, &Files::new()), []);
    }

    /// Any release may change their hidden items, so no other version may fit.
    #[test]
    fn our_crates_depend_on_each_other_by_their_exact_version() {
        let metadata = crate::commands::metadata(false).unwrap();
        let mut checked = 0;
        for package in metadata["packages"].as_array().unwrap() {
            for dependency in package["dependencies"].as_array().unwrap() {
                let is_published = package["publish"].is_null() && dependency["kind"] != "dev";
                if is_published && dependency["path"].is_string() {
                    let exact = concat!("=", env!("CARGO_PKG_VERSION"));
                    assert_eq!(dependency["req"], exact, "{}: {dependency}", package["name"]);
                    checked += 1;
                }
            }
        }
        assert!(checked > 0);
    }
}
