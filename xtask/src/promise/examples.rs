//! Type-checks the release's Rust examples against today's libraries.
//!
//! It calls rustc on the metadata that clippy has left, so it compiles no library again.

use super::{Difference, code_spans};
use crate::commands;
use crate::gate::clippy;
use crate::tidy::packages::{list, text, texts};
use anyhow::{Context, Result, ensure};
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::process::Command;

/// The crates whose directory `examples` is for users.
const WITH_EXAMPLES: [&str; 5] = ["broker", "consumer", "producer", "registry-client", "streams"];

/// The crates whose guide is in `src/lib.rs`.
const WITH_GUIDE_IN_SOURCE: [&str; 5] =
    ["connect", "connector", "registry-client", "sql", "streams"];

/// This page has only excerpts of the guides.
const EXCERPTS: &str = "docs/rust/testing.md";

/// The file of each crate that an example may use, by the crate's name.
pub type Libraries = BTreeMap<String, PathBuf>;

/// Our libraries and their direct dependencies, with all features.
pub fn todays_libraries() -> Result<Libraries> {
    let metadata = commands::metadata(true)?;
    let mut usable: BTreeSet<_> = texts(&metadata, "workspace_members").collect();
    let resolved = metadata.get("resolve").context("`cargo metadata` resolves nothing")?;
    let own: Vec<_> = list(resolved, "nodes")
        .filter(|node| text(node, "id").is_ok_and(|id| usable.contains(id)))
        .collect();
    usable.extend(own.into_iter().flat_map(|node| texts(node, "dependencies")));

    let mut libraries = Libraries::new();
    for line in commands::output(&mut clippy(&["--message-format=json"])?)?.lines() {
        let message: Value = serde_json::from_str(line)?;
        let Some(target) = message.get("target") else { continue };
        // A library that was also built for a build script has a second file, and other features.
        if let [file] = texts(&message, "filenames").collect::<Vec<_>>().as_slice()
            && usable.contains(text(&message, "package_id")?)
            && texts(target, "kind").any(|kind| kind == "lib" || kind == "proc-macro")
            && message.pointer("/profile/test") == Some(&Value::Bool(false))
        {
            libraries.insert(text(target, "name")?.replace('-', "_"), file.into());
        }
    }
    Ok(libraries)
}

/// One difference for each compile error in the examples below `release`.
pub fn differences(release: &Path, libraries: &Libraries) -> Result<Vec<Difference>> {
    let (mut differences, mut count) = (Vec::new(), 0);
    for file in commands::files_below(release)? {
        let (name, path) = (file.to_string_lossy(), release.join(&file));
        let page = match name.split('/').collect::<Vec<_>>().as_slice() {
            _ if path.is_symlink() || name == EXCERPTS => continue,
            ["docs", "contributing", ..] => continue,
            ["crates", of, "examples", _] if WITH_EXAMPLES.contains(of) => {
                count += 1;
                differences.extend(type_check(&path, &name, libraries)?);
                continue;
            }
            ["crates", of, "src", "lib.rs"] if WITH_GUIDE_IN_SOURCE.contains(of) => {
                crate_docs(&std::fs::read_to_string(&path)?)
            }
            _ if name.ends_with(".md") => std::fs::read_to_string(&path)?,
            _ => continue,
        };
        for program in programs(&page) {
            count += 1;
            let source = release.join("example.rs");
            std::fs::write(&source, program)?;
            differences.extend(type_check(&source, &name, libraries)?);
        }
    }
    ensure!(count > 0, "the release has no Rust examples");
    println!("  {count} Rust examples");
    Ok(differences)
}

/// The `//!` comment as a page. There, a code block is Rust unless it says otherwise.
fn crate_docs(source: &str) -> String {
    let (mut page, mut is_in_block) = (String::new(), false);
    for line in source.lines().filter_map(|line| line.strip_prefix("//!")).map(str::trim) {
        let is_rust = !is_in_block && matches!(line, "```" | "```no_run");
        is_in_block ^= line.starts_with("```");
        page += if is_rust { "```rust" } else { line };
        page += "\n";
    }
    page
}

/// Each `rust` block of a page is a program, as for rustdoc. All its `rs` blocks together make one file of tests.
fn programs(page: &str) -> Vec<String> {
    let (mut programs, mut tests) = (Vec::new(), String::new());
    let mut lines = page.lines().map(str::trim);
    while let Some(fence) = lines.find_map(|line| line.strip_prefix("```")) {
        let block = lines.by_ref().take_while(|line| *line != "```").filter(|line| *line != "#");
        let block: Vec<_> = block.map(|line| line.strip_prefix("# ").unwrap_or(line)).collect();
        let code = block.join("\n");
        match fence.split(',').next() {
            Some("rs") => tests += &format!("{code}\n"),
            Some("rust") => {
                let has_result = block.last().is_some_and(|line| line.starts_with("Ok::<"));
                let end =
                    if has_result { "" } else { "; Ok::<(), Box<dyn std::error::Error>>(())" };
                programs.push(format!("fn example() {{ let _ = || {{\n{code}\n{end}}}; }}"));
            }
            _ => {}
        }
    }
    if !tests.is_empty() {
        programs.push(tests);
    }
    programs
}

/// One difference for each subject of each error.
fn type_check(source: &Path, place: &str, libraries: &Libraries) -> Result<Vec<Difference>> {
    let mut rustc = Command::new("rustc");
    rustc.args(["--edition=2024", "--test", "--emit=metadata", "--error-format=json"]);
    rustc.args(["--cap-lints=allow", "-o"]).arg(source.with_extension("rmeta")).arg(source);
    for (name, file) in libraries {
        rustc.arg(format!("--extern={name}={}", file.display()));
    }
    for directory in libraries.values().filter_map(|file| file.parent()).collect::<BTreeSet<_>>() {
        rustc.arg(format!("-Ldependency={}", directory.display()));
    }
    let output = rustc.output().context("starting rustc")?;
    let mut differences = Vec::new();
    for line in String::from_utf8_lossy(&output.stderr).lines() {
        let diagnostic: Value = serde_json::from_str(line).with_context(|| line.to_owned())?;
        let message = text(&diagnostic, "message")?;
        if text(&diagnostic, "level")? == "error" && !message.starts_with("aborting due to") {
            let description = format!("in {place}:\n{}", text(&diagnostic, "rendered")?);
            differences.extend(subjects(message, place).into_iter().map(|name| Difference {
                name: name.to_owned(),
                description: description.clone(),
            }));
        }
    }
    ensure!(output.status.success() || !differences.is_empty(), "rustc: {}", output.status);
    Ok(differences)
}

/// The items that an error is about. If it names none, the example's `place` stands for them.
fn subjects<'a>(message: &'a str, place: &'a str) -> Vec<&'a str> {
    let list = message.split(" in initializer of ").next().unwrap_or(message);
    let mut names: Vec<_> = code_spans(list).filter_map(|it| it.rsplit("::").next()).collect();
    if !message.starts_with("missing fields") && !message.starts_with("unresolved imports") {
        names.truncate(1);
    }
    if names.is_empty() { vec![place] } else { names }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LIBRARY: &str = "
        pub struct Producer;
        pub struct Options { pub acks: i16 }
        impl Producer { pub fn close(self) {} }
        pub fn limit() -> u32 { 1 }
        pub fn check() -> Result<(), std::fmt::Error> { Ok(()) }";

    const RELEASE: [(&str, &str); 5] = [
        ("a.md", "```rust,no_run\n# use kafka::Producer;\nProducer.close();\n```\n```sh\nls\n```"),
        (
            "b.md",
            "```rs\nuse kafka::limit;\n```\n```rs\n#[test] fn a() { let _: u32 = limit(); }\n```",
        ),
        ("docs/contributing/testing.md", "```rust\nnot for users\n```"),
        ("crates/producer/examples/d.rs", "fn main() { kafka::Options { acks: 1 }; }"),
        ("crates/sql/src/lib.rs", "//! ```\n//! kafka::check()?;\n//! ```\n//! Text.\nmod absent;"),
    ];

    /// The names of the differences after one replacement in the library.
    fn broken(from: &str, to: &str) -> Vec<String> {
        let [release, today] = [(); 2].map(|()| tempfile::tempdir().unwrap());
        for (name, text) in RELEASE {
            let path = release.path().join(name);
            std::fs::create_dir_all(path.parent().unwrap()).unwrap();
            std::fs::write(path, text).unwrap();
        }
        std::fs::write(today.path().join("kafka.rs"), LIBRARY.replace(from, to)).unwrap();
        let mut rustc = Command::new("rustc");
        rustc.args(["--crate-type=lib", "--emit=metadata", "kafka.rs"]).current_dir(&today);
        commands::output(&mut rustc).unwrap();
        let libraries = [("kafka".to_owned(), today.path().join("libkafka.rmeta"))];
        let differences = differences(release.path(), &libraries.into()).unwrap();
        differences.into_iter().map(|difference| difference.name).collect()
    }

    #[test]
    fn a_planted_break_is_found() {
        assert_eq!(broken("Producer", "Writer"), ["Producer"]);
        assert_eq!(broken("close", "shutdown"), ["close"]);
        assert_eq!(broken("acks: i16", "acks: i16, pub linger: u64"), ["linger"]);
        assert_eq!(broken("acks: i16", "acks: i16, pub a: u8, pub b: u8"), ["a", "b"]);
        assert_eq!(broken("u32", "u64"), ["b.md"]);
        assert_eq!(broken("pub fn check", "fn check"), ["check"]);
    }

    #[test]
    fn a_new_item_passes() {
        assert_eq!(broken("pub fn limit", "pub fn new() {} pub fn limit"), [""; 0]);
    }
}
