//! A published package must be complete without the workspace, and a registry must be able to accept it.
//!
//! These rules only read text. `cargo xtask packages` builds the archives.

use super::Finding;
use super::links::Files;
use super::packages::Package;
use super::source::SourceFile;
use super::targets::{doctest_lines, included, sources};

/// These can be published without the broker.
const CLIENTS: [&str; 8] = [
    "client",
    "consumer",
    "exactly-once",
    "operations",
    "producer",
    "registry-client",
    "state-topic",
    "streams",
];

pub fn check(package: &Package, all: &[Package], files: &Files) -> Vec<Finding> {
    if !package.published {
        return Vec::new();
    }
    let mut findings = Vec::new();
    let mut report = |message: &str| {
        findings.push(Finding::new(format!("{}/Cargo.toml", package.folder), message));
    };
    if files.get(&format!("{}/LICENSE", package.folder)) != files.get("LICENSE") {
        report("missing LICENSE: add a symbolic link to the workspace's");
    }
    if !package.manifest.contains("[package.metadata.docs.rs]") {
        report("missing `[package.metadata.docs.rs] all-features = true`");
    }
    let is_client = CLIENTS.contains(&package.short_name());
    for (name, needed) in package.published_before(all) {
        if name == package.name || !needed.published || (is_client && name == "headwater-broker") {
            report(&format!(
                "publishing it requires publishing {name} first: remove the dependency that leads \
                 there, or make it a dev-dependency with only a path"
            ));
        }
    }
    for (path, text) in package.targets.iter().flat_map(|target| sources(target, files)) {
        let messages = missing_from_archive(package, path, text, files);
        findings.extend(messages.into_iter().map(|message| Finding::new(path, message)));
    }
    findings
}

fn missing_from_archive(package: &Package, path: &str, text: &str, files: &Files) -> Vec<String> {
    let mut messages = Vec::new();
    for file in SourceFile::new(path, text).product_code().filter_map(|line| included(path, line)) {
        if !file.starts_with(&format!("{}/", package.folder)) || !files.contains_key(&file) {
            messages.push(format!(
                "the archive lacks {file}: put it, or a symbolic link to it, into the package"
            ));
        }
    }
    let doctests = doctest_lines(path, text, files).concat();
    for name in package.dependencies.iter().map(|it| &it.name).filter(|it| **it != package.name) {
        let is_packaged = package.dependencies.iter().any(|it| it.name == *name && it.is_packaged);
        if !is_packaged && doctests.contains(&format!("{}::", name.replace('-', "_"))) {
            messages.push(format!(
                "a doctest uses {name}, but the archive lacks dev-dependencies without a version"
            ));
        }
    }
    messages
}

#[cfg(test)]
mod tests {
    use super::super::packages::{Dependency, Kind, Target};
    use super::super::sample_package;
    use super::*;

    fn package(name: &str, dependency: &str, is_packaged: bool) -> Package {
        let mut package = sample_package(&format!("headwater-{name}"), "a");
        let name = format!("headwater-{dependency}");
        package.dependencies =
            vec![Dependency { name, kind: Kind::Development, optional: false, is_packaged }];
        package.targets =
            vec![Target { kind: "lib".into(), path: "a/src/lib.rs".into(), ..Target::default() }];
        package.manifest = "[package.metadata.docs.rs]".into();
        package
    }

    fn findings(all: &[Package], source: &str) -> usize {
        let files = [("LICENSE", "text"), ("a/LICENSE", "text"), ("a/src/lib.rs", source)];
        check(&all[0], all, &files.map(|(path, text)| (path.into(), text.into())).into()).len()
    }

    #[test]
    fn a_package_needs_its_licence_and_docs_settings() {
        assert_eq!(findings(&[sample_package("b", "b")], ""), 2);
    }

    #[test]
    fn a_client_needs_neither_the_broker_nor_itself_nor_an_unpublished_package() {
        for last in ["broker", "producer", "private"] {
            for is_packaged in [false, true] {
                let all = [
                    package("producer", "http", true),
                    package("http", last, is_packaged),
                    package("broker", "types", true),
                    Package { published: false, ..package("private", "types", true) },
                ];
                assert_eq!(findings(&all, ""), usize::from(is_packaged), "{last}");
            }
        }
    }

    #[test]
    fn code_and_doctests_use_only_the_archive() {
        for (source, expected) in [
            ("include_str!(\"../LICENSE\")", 0),
            ("include_str!(\"../../LICENSE\")", 1),
            ("include_bytes!(\"missing\")", 1),
            ("#[cfg(test)]\nmod tests {\ninclude_str!(\"../../LICENSE\")", 0),
            ("//! See `headwater_broker::Broker`.", 0),
            ("//! ```\n//! use headwater_broker::Broker;\n//! ```", 1),
        ] {
            assert_eq!(
                findings(&[package("producer", "broker", false)], source),
                expected,
                "{source}"
            );
        }
    }
}
