//! The licence texts and notices of the crates that the programs link, with the C code that they bundle.

use crate::commands::{self, files_below, output};
use crate::tidy::packages::{self, list};
use anyhow::{Context, Result, bail};
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write;
use std::path::Path;

const HEAD: &str = "\
Headwater's programs contain the crates below. If a crate or its bundled code offers a choice of
licences, Headwater uses a permissive one. Each text follows the list once, under the files that have it.

";

/// Standard texts, for crates that are published without a licence file.
const STANDARD: [(&str, &str); 2] =
    [("Apache-2.0", include_str!("../../../LICENSE")), ("MIT", include_str!("mit.txt"))];

/// A list of the crates, and then each distinct text.
pub(super) fn of_linked_crates() -> Result<String> {
    // `cargo metadata` alone would add macros, build tools and the features of tests.
    let mut tree =
        commands::cargo(&["tree", "--locked", "--edges=normal,no-proc-macro", "--prefix=none"])?;
    let tree =
        output(tree.args(["-pheadwater-cli", "-pheadwater-server", "-pheadwater-platform"]))?;
    let linked: BTreeSet<(&str, &str)> = tree
        .lines()
        .filter_map(|line| line.split_once(" v"))
        .filter_map(|(name, rest)| Some((name, rest.split(' ').next()?)))
        .collect();
    let metadata = commands::metadata(true)?;
    let (mut page, mut files_by_text) = (HEAD.to_owned(), BTreeMap::<String, String>::new());
    for (name, version) in linked {
        let package = list(&metadata, "packages")
            .find(|it| (field(it, "name"), field(it, "version")) == (name, version))
            .with_context(|| format!("`cargo metadata` lacks {name} {version}"))?;
        if packages::texts(&metadata, "workspace_members").any(|id| id == field(package, "id")) {
            continue;
        }
        let (licence, source) = (field(package, "license"), field(package, "repository"));
        writeln!(page, "{name} {version} ({licence}) {source}")?;
        for (file, text) in texts(package).with_context(|| format!("{name} {version}"))? {
            writeln!(files_by_text.entry(text).or_default(), "{name} {version}: {file}")?;
        }
    }
    let sections: BTreeMap<_, _> =
        files_by_text.iter().map(|(text, files)| (files, text)).collect();
    for (files, text) in sections {
        write!(page, "\n{:=<80}\n{files}{:-<80}\n{text}\n", "", "")?;
    }
    Ok(page)
}

/// The names and contents of a package's licence files and notices.
fn texts(package: &Value) -> Result<Vec<(String, String)>> {
    let directory = Path::new(field(package, "manifest_path")).with_file_name("");
    let (mut texts, mut has_own_licence) = (Vec::new(), false);
    for file in files_below(&directory)? {
        let name = file.display().to_string();
        let lower = name.to_lowercase();
        let has = |words: &[&str]| words.iter().any(|it| lower.contains(it));
        let is_licence =
            has(&["license", "licence", "copying"]) || name == field(package, "license_file");
        let is_code =
            lower.starts_with('.') || [".rs", ".c", ".h"].iter().any(|it| lower.ends_with(it));
        if !is_code && (is_licence || has(&["notice", "copyright"])) {
            has_own_licence |= is_licence && !name.contains('/');
            let bytes = std::fs::read(directory.join(file))?;
            texts.push((name, String::from_utf8_lossy(&bytes).trim_end().to_owned()));
        }
    }
    if !has_own_licence {
        let licence = field(package, "license").replace('/', " OR ");
        let is_offered = |id| licence.split(" OR ").any(|choice| choice.trim() == id);
        let Some((id, text)) = STANDARD.iter().find(|(id, _)| is_offered(*id)) else {
            bail!("it has no licence file: add the text of `{licence}` to {}", file!());
        };
        let authors: Vec<_> = packages::texts(package, "authors").collect();
        let authors = if authors.is_empty() { "its authors".into() } else { authors.join(", ") };
        texts.push((format!("standard text of {id}; copyright {authors}"), (*text).to_owned()));
    }
    Ok(texts)
}

/// A text field of a package, which is empty if the package lacks it.
fn field<'a>(package: &'a Value, key: &str) -> &'a str {
    package.get(key).and_then(Value::as_str).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn found(licence: &str, files: &[&str]) -> Result<Vec<String>> {
        let directory = tempfile::tempdir()?;
        std::fs::create_dir(directory.path().join("c"))?;
        for file in files {
            std::fs::write(directory.path().join(file), "")?;
        }
        let manifest = directory.path().join("Cargo.toml");
        let package =
            serde_json::json!({"manifest_path": manifest, "license": licence, "authors": ["Ann"]});
        Ok(texts(&package)?.into_iter().map(|(name, _)| name).collect())
    }

    #[test]
    fn notices_and_the_licences_of_bundled_code_are_found() {
        let files = ["LICENSE-MIT", "NOTICE", "c/COPYING", "notice.rs", "README.md"];
        assert_eq!(found("MIT", &files).unwrap(), files[..3]);
    }

    #[test]
    fn a_crate_without_its_own_file_gets_a_standard_text_or_fails() {
        let expected = ["c/LICENSE", "standard text of MIT; copyright Ann"];
        assert_eq!(found("Zlib/MIT", &["c/LICENSE"]).unwrap(), expected);
        for licence in ["", "Zlib", "MIT AND Zlib", "(MIT OR Apache-2.0) AND Zlib"] {
            assert!(found(licence, &["NOTICE"]).is_err(), "{licence}");
        }
    }
}
