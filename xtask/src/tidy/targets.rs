//! A target with `test = false` or `doctest = false` must have no such test, because cargo would skip it silently.

use super::Finding;
use super::links::{Files, resolved};
use super::packages::{Package, Target};
use std::path::Path;

/// A code block is a doctest if it names no language, or if its label begins with one of these.
const RUST_LABELS: [&str; 6] =
    ["rust", "no_run", "should_panic", "compile_fail", "ignore", "edition"];

pub fn check(package: &Package, files: &Files) -> Vec<Finding> {
    let mut findings = Vec::new();
    for target in &package.targets {
        for (path, text) in sources(target, files) {
            let mut report = |key| {
                let manifest = format!("{}/Cargo.toml", package.folder);
                let message =
                    format!("its {key}s never run: remove `{key} = false` from {manifest}");
                findings.push(Finding::new(path, message));
            };
            if !target.runs_tests && text.lines().any(is_test_attribute) {
                report("test");
            }
            if target.kind == "lib"
                && !target.runs_doctests
                && !doctest_lines(path, text, files).is_empty()
            {
                report("doctest");
            }
        }
    }
    findings
}

/// Matches `#[test]`, `#[tokio::test]` and `#[cfg(test)]`, whose module may be in another directory.
fn is_test_attribute(line: &str) -> bool {
    let mut words = line.split(['[', ']', '(', ')', ':', ',', ' ']);
    line.trim_start().starts_with("#[") && words.any(|word| word == "test")
}

/// The path and text of each Rust file in the directory of a library or program.
pub fn sources<'a>(
    target: &Target,
    files: &'a Files,
) -> impl Iterator<Item = (&'a String, &'a String)> {
    let directory = target.path.parent().filter(|_| matches!(&*target.kind, "lib" | "bin"));
    files.iter().filter(move |(path, _)| {
        directory.is_some_and(|it| path.ends_with(".rs") && Path::new(path).starts_with(it))
    })
}

/// The file that a line of the file at `path` includes, from the workspace's root.
pub fn included(path: &str, line: &str) -> Option<String> {
    let openings = ["include_str!(\"", "include_bytes!(\"", "include!(\"", "#[path = \""];
    let (_, rest) = openings.iter().find_map(|opening| line.split_once(opening))?;
    Some(resolved(path, rest.split_once('"')?.0))
}

/// The code of a file's doctests, with that of the pages that it includes.
pub fn doctest_lines<'a>(path: &str, text: &'a str, files: &'a Files) -> Vec<&'a str> {
    let docs = text.lines().map(str::trim).filter_map(|line| {
        if line.contains("doc = include_str!") {
            return files.get(&included(path, line)?).map(String::as_str);
        }
        line.strip_prefix("///").or(line.strip_prefix("//!"))
    });
    let is_rust =
        |label: &str| label.is_empty() || RUST_LABELS.iter().any(|it| label.starts_with(it));
    let (mut open_block, mut code) = (None, Vec::new());
    for line in docs.flat_map(str::lines).map(str::trim) {
        match line.strip_prefix("```").or(line.strip_prefix("~~~")) {
            Some(label) => open_block = open_block.xor(Some(label.trim_matches(['`', '~', ' ']))),
            None if open_block.is_some_and(is_rust) => code.push(line),
            None => {}
        }
    }
    code
}

#[cfg(test)]
mod tests {
    use super::super::sample_package;
    use super::*;

    fn findings(text: &str, runs: bool) -> usize {
        let mut package = sample_package("a", "a");
        let (kind, path) = ("lib".into(), "a/src/lib.rs".into());
        package.targets =
            vec![Target { kind, path, runs_tests: runs, runs_doctests: runs, ..Target::default() }];
        let files =
            [("a/src/b.rs", text), ("a/tests/c.rs", "#[test]"), ("a/d.md", "```rust\nf()\n```")];
        check(&package, &files.map(|(path, text)| (path.into(), text.into())).into()).len()
    }

    #[test]
    fn a_test_that_cargo_would_skip_is_reported() {
        for text in [
            "    #[test]",
            "#[tokio::test(start_paused = true)]",
            "#[cfg(all(unix, test))]",
            "/// ```\n/// f()\n/// ```",
            "#![doc = include_str!(\"../d.md\")]",
        ] {
            assert_eq!((findings(text, false), findings(text, true)), (1, 0), "{text}");
        }
        assert_eq!(findings("//! ```text\n//! a\n//! ```\n//! b\n#[cfg(doctest)]", false), 0);
    }
}
