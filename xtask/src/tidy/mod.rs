//! The style test: what the house says about its own source, checked.
//!
//! A rule is a function from what it looks at (one source file, one package, the list of what is
//! built) to findings. Nothing here reads a file but [`run`], so each rule is tested with a good
//! and a bad sample.

mod error_texts;
mod layering;
mod links;
mod manifest;
pub mod packages;
mod publishing;
mod source;
mod supply;
mod targets;

use crate::commands;
use anyhow::{Context, Result, bail};
use source::SourceFile;
use std::path::{Path, PathBuf};
use std::process::Command;

/// One thing that breaks a rule, as a person should read it.
#[derive(Debug, PartialEq, Eq)]
pub struct Finding {
    /// The file or package, from the workspace's root.
    place: String,
    /// What is wrong and what to do instead.
    message: String,
}

impl Finding {
    fn new(place: impl Into<String>, message: impl Into<String>) -> Self {
        Self { place: place.into(), message: message.into() }
    }
}

/// Checks the whole workspace and prints what it finds.
///
/// # Errors
///
/// Something breaks a rule, or a file cannot be read.
pub fn run() -> Result<()> {
    let root = commands::root()?;
    let own = packages::own(&commands::metadata(false)?, &root)?;
    let mut findings = Vec::new();
    for path in listed(&root, "*/Cargo.toml")? {
        if !own.iter().any(|package| path.parent() == Some(Path::new(&package.folder))) {
            let message = "nothing builds this package: add it to the workspace's members";
            findings.push(Finding::new(path.to_string_lossy(), message));
        }
    }
    let mut files = 0;
    for path in listed(&root, "*.rs")? {
        let text = std::fs::read_to_string(root.join(&path))
            .with_context(|| format!("reading {}", path.display()))?;
        findings.extend(source::check(&SourceFile::new(&path.to_string_lossy(), &text)));
        files += 1;
    }
    let with_text = |path: PathBuf| {
        let text = std::fs::read_to_string(root.join(&path)).unwrap_or_default();
        (path.to_string_lossy().into_owned(), text)
    };
    let mut texts: links::Files = listed(&root, "*")?.into_iter().map(with_text).collect();
    for package in &own {
        findings.extend(layering::check(package, &own));
        findings.extend(manifest::check(package, &texts));
        findings.extend(publishing::check(package, &own, &texts));
        findings.extend(targets::check(package, &texts));
    }
    // A page's links are relative to its real directory.
    texts.retain(|path, _| !(path.ends_with(".md") && root.join(path).is_symlink()));
    findings.extend(links::check(&texts));
    findings.extend(error_texts::check(&texts));
    let policy = supply::Policy::parse(&std::fs::read_to_string(root.join("deny.toml"))?)?;
    let built = packages::all(&commands::metadata(true)?)?;
    findings.extend(built.iter().flat_map(|package| policy.check(package)));

    for finding in &findings {
        println!("{}: {}", finding.place, finding.message);
    }
    if !findings.is_empty() {
        bail!("tidy: {} findings", findings.len());
    }
    println!("  {files} files, {} packages of our own, {} built", own.len(), built.len());
    Ok(())
}

/// The files that git tracks or would add.
fn listed(root: &Path, pattern: &str) -> Result<Vec<PathBuf>> {
    let mut git = Command::new("git");
    git.args(["ls-files", "--cached", "--others", "--exclude-standard", "--", pattern]);
    let listed = commands::output(git.current_dir(root))?;
    Ok(listed.lines().map(PathBuf::from).filter(|path| root.join(path).is_file()).collect())
}

#[cfg(test)]
fn sample_package(name: &str, folder: &str) -> packages::Package {
    packages::Package {
        name: name.to_owned(),
        folder: folder.to_owned(),
        library: true,
        published: true,
        description: Some("Something".to_owned()),
        license: Some("Apache-2.0".to_owned()),
        source: None,
        dependencies: Vec::new(),
        features: Vec::new(),
        targets: Vec::new(),
        manifest: "[lints]\nworkspace = true\n".to_owned(),
        crate_docs: "//! Something.\n//!\n//! ```\n//! f();\n//! ```\n".to_owned(),
    }
}
