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

/// The heading under which the upgrade notes name the differences.
const BREAKS: &str = "#### Removed or changed";

const HELP: &str = "\
cargo xtask promise

Type-checks the Rust examples of the last release's docs against today's crates, and looks for each
flag, setting, route, metric, finding and function of its reference pages in today's. A difference
passes only if the upgrade notes in CHANGELOG.md name it in backticks, under the heading
\"Removed or changed\". It needs the git history.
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
        "{} differences from {RELEASE}. Undo each, or name it in CHANGELOG.md under \"Upgrade notes from {RELEASE}\" and \"{BREAKS}\"",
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

/// The differences that the upgrade notes from the release do not name. Only their section [`BREAKS`] counts, because
/// the other steps mention many commands and types that still exist.
fn unnamed(mut differences: Vec<Difference>, changelog: &str) -> Vec<Difference> {
    let heading = format!("### Upgrade notes from {RELEASE}");
    let notes = changelog.lines().skip_while(|line| *line != heading).skip(1);
    let notes = notes.take_while(|line| !line.starts_with("## ") && !line.starts_with("### "));
    let breaks = notes.skip_while(|line| *line != BREAKS).skip(1);
    let spans = breaks.take_while(|line| !line.starts_with('#')).flat_map(code_spans);
    // `Producer::close` names `close`.
    let names: BTreeSet<_> = spans.filter_map(|span| span.rsplit("::").next()).collect();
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
    fn only_a_whole_name_among_the_breaks_of_this_release_counts() {
        let changelog = format!(
            "## Next\n### Upgrade notes from {RELEASE}\n`step`\n{BREAKS}\n\
             `Producer::close`, `GET /a`, `sql -f`, `log.dirs` and plain.\n#### Other\n`other`\n\
             ## {RELEASE}\n### Upgrade notes from 0.1.0\n{BREAKS}\n`older`"
        );
        let named = ["close", "GET /a", "sql -f", "log.dirs"];
        let others = ["step", "plain", "log.dir", "sql", "consume -f", "other", "older"];
        let difference =
            |name: &&str| Difference { name: (*name).to_owned(), description: String::new() };
        let all = named.iter().chain(&others).map(difference).collect();
        assert_eq!(unnamed(all, &changelog), others.iter().map(difference).collect::<Vec<_>>());
    }
}
