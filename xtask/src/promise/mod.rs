//! `cargo xtask promise`: checks that a program which follows the last release's user docs still works.
//!
//! Today's pages already compile as tests, so the remaining risk is a change to both a page and the code. This check
//! therefore reads the release's pages from git. `examples` and `references` find the differences.

mod examples;
mod references;

use crate::arguments::Arguments;
use crate::commands;
use anyhow::{Context, Result, ensure};
use std::collections::BTreeSet;
use std::path::Path;
use std::process::Command;

const RELEASE: &str = "0.1.4";
const RELEASE_COMMIT: &str = "25ec8faf";

const HELP: &str = "\
cargo xtask promise

Type-checks the Rust examples of the last release's docs against today's crates, and looks for each
flag, setting, route, metric, finding and function of its reference pages in today's. A difference
passes only if the upgrade notes in CHANGELOG.md name it in backticks. It needs the git history.
";

/// Something that the release documented, and that no longer works.
#[derive(Debug, PartialEq, Eq)]
struct Difference {
    /// The name that the upgrade notes must have.
    name: String,
    description: String,
}

/// Runs the check.
///
/// # Errors
///
/// The upgrade notes lack a difference, or the release is not in the git history.
pub fn run(arguments: &mut Arguments) -> Result<()> {
    if arguments.flag("--help") {
        print!("{HELP}");
        return Ok(());
    }
    arguments.finish()?;
    let (root, release) = (commands::root()?, tempfile::tempdir()?);
    unpack_release(&root, release.path()).with_context(|| {
        format!("reading release {RELEASE} from git; a shallow clone needs `git fetch --unshallow`")
    })?;
    let mut differences = references::differences(release.path(), &root)?;
    differences.extend(examples::differences(release.path(), &examples::todays_libraries()?)?);

    let total = differences.len();
    let unnamed = unnamed(differences, &std::fs::read_to_string(root.join("CHANGELOG.md"))?);
    for difference in &unnamed {
        println!("`{}`: {}", difference.name, difference.description);
    }
    ensure!(
        unnamed.is_empty(),
        "{} differences from {RELEASE}. Undo each, or name it in CHANGELOG.md under \"Upgrade notes from {RELEASE}\"",
        unnamed.len()
    );
    println!("  {total} differences from {RELEASE}, all in the upgrade notes");
    Ok(())
}

fn unpack_release(root: &Path, directory: &Path) -> Result<()> {
    let archive = tempfile::NamedTempFile::new()?;
    let mut git = Command::new("git");
    git.args(["archive", "--output"]).arg(archive.path());
    commands::output(git.args([RELEASE_COMMIT, "README.md", "docs", "crates"]).current_dir(root))?;
    Ok(tar::Archive::new(archive).unpack(directory)?)
}

/// The differences that the upgrade notes from the release do not name.
fn unnamed(mut differences: Vec<Difference>, changelog: &str) -> Vec<Difference> {
    let heading = format!("### Upgrade notes from {RELEASE}");
    let notes = changelog.lines().skip_while(|line| *line != heading).skip(1);
    let notes = notes.take_while(|line| !line.starts_with("## ") && !line.starts_with("### "));
    let mut names = BTreeSet::new();
    for span in notes.flat_map(code_spans) {
        // `Producer::close()` names `close`, and `acks=1` names `acks`.
        names.extend(span.split([' ', ':', '=', '(']).chain([span]));
    }
    differences.retain(|difference| !names.contains(difference.name.as_str()));
    differences
}

/// The parts of a line that stand in backticks.
fn code_spans(line: &str) -> impl Iterator<Item = &str> {
    line.split('`').skip(1).step_by(2)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_whole_name_in_the_upgrade_notes_of_this_release_counts() {
        let changelog = format!(
            "## Next\n`feature`\n### Upgrade notes from {RELEASE}\nUse `Producer::close()`, not plain.\n\
             #### Settings\n`acks=1`, `GET /a` and `log.dirs`\n## {RELEASE}\n### Upgrade notes from 0.1.0\n`older`"
        );
        let names = ["close", "acks", "GET /a", "feature", "plain", "log.dir", "GET /b", "older"];
        let differences =
            names.map(|name| Difference { name: name.to_owned(), description: String::new() });
        let left = unnamed(differences.into(), &changelog);
        let left: Vec<_> = left.iter().map(|difference| &difference.name).collect();
        assert_eq!(left, ["feature", "plain", "log.dir", "GET /b", "older"]);
    }
}
