//! Finds the entries of the release's reference pages that today's pages lack.
//!
//! Tests keep today's pages equal to the code, so an entry that is still on its page still exists.

use super::{Difference, code_spans};
use anyhow::{Context, Result, ensure};
use std::collections::BTreeSet;
use std::path::Path;

/// The part of a page in which an entry must stay.
#[derive(Clone, Copy)]
enum Scope {
    Page,
    /// The heading names the entry's connector or service.
    Section,
    /// The heading is a command. It is an entry too, and a part of its flags' names.
    Command,
}

const PAGES: [(&str, Scope); 8] = [
    ("commands.md", Scope::Command),
    ("configuration.md", Scope::Page),
    ("connect-settings.md", Scope::Section),
    ("findings.md", Scope::Page),
    ("http-settings.md", Scope::Page),
    ("metrics.md", Scope::Page),
    ("permissions.md", Scope::Section),
    ("sql-functions.md", Scope::Page),
];

/// Compares the pages in `docs/reference` of two trees.
pub fn differences(release: &Path, today: &Path) -> Result<Vec<Difference>> {
    let mut differences = Vec::new();
    for (page, scope) in PAGES {
        let read = |root: &Path| {
            let path = root.join("docs/reference").join(page);
            std::fs::read_to_string(&path).with_context(|| format!("reading {}", path.display()))
        };
        let (old, new) = (read(release)?, read(today)?);
        let old = entries(&old, scope);
        ensure!(!old.is_empty(), "the release's {page} has no table of entries");
        for (section, entry) in old.difference(&entries(&new, scope)) {
            let name = match scope {
                Scope::Command => format!("{section} {entry}").trim_end().to_owned(),
                Scope::Page | Scope::Section => (*entry).to_owned(),
            };
            let description = format!("docs/reference/{page} no longer has it. {section}");
            differences.push(Difference { name, description });
        }
    }
    Ok(differences)
}

/// The names in the first column of each table, with their headings. A refused setting is no entry.
fn entries(page: &str, scope: Scope) -> BTreeSet<(&str, &str)> {
    let (mut entries, mut section) = (BTreeSet::new(), "");
    for line in page.lines() {
        if line.starts_with("##") && !matches!(scope, Scope::Page) {
            section = line.trim_start_matches(['#', ' ']);
            if matches!(scope, Scope::Command) {
                entries.insert((section, ""));
            }
        }
        let Some((cell, rest)) = line.strip_prefix("| ").and_then(|row| row.split_once(" | "))
        else {
            continue;
        };
        if rest.contains("**Refused") || rest.contains("| refused |") {
            continue;
        }
        for span in code_spans(cell) {
            if span.starts_with('-') {
                // `-p, --partitions <COUNT>` has two flags.
                let flags = span.split([' ', ',', '=', '[']).filter(|word| word.starts_with('-'));
                entries.extend(flags.map(|flag| (section, flag)));
            } else if !span.starts_with(['<', '[']) {
                // A script does not contain the name of a positional argument.
                entries.insert((section, span));
            }
        }
    }
    entries
}

#[cfg(test)]
mod tests {
    use super::*;

    const PAGE: &str = "\
### topic create
| `<TOPIC>...` | names |
| `-p, --partitions <COUNT>` | see `--other` |
### topic list
### topic alter
| `--partitions <COUNT>` | more |
| `GET /a` | a route |
| `linger.ms` | long | works | a setting |
";

    /// The names that are missing after one replacement in one page.
    fn missing(page: &str, from: &str, to: &str) -> Vec<String> {
        let [release, today] = [PAGE, &PAGE.replacen(from, to, 1)].map(|text| {
            let root = tempfile::tempdir().unwrap();
            let directory = root.path().join("docs/reference");
            std::fs::create_dir_all(&directory).unwrap();
            for (name, _) in PAGES {
                std::fs::write(directory.join(name), if name == page { text } else { PAGE })
                    .unwrap();
            }
            root
        });
        let differences = differences(release.path(), today.path()).unwrap();
        differences.into_iter().map(|difference| difference.name).collect()
    }

    #[test]
    fn a_planted_break_is_found() {
        assert_eq!(missing("commands.md", "-p, ", ""), ["topic create -p"]);
        assert_eq!(
            missing("commands.md", "--partitions", "--count"),
            ["topic create --partitions"]
        );
        assert_eq!(missing("commands.md", "topic list", "topic ls"), ["topic list"]);
        assert_eq!(missing("permissions.md", "GET /a", "POST /a"), ["GET /a"]);
        assert_eq!(missing("configuration.md", "linger.ms", "linger"), ["linger.ms"]);
        assert_eq!(missing("configuration.md", "works", "refused"), ["linger.ms"]);
        assert_eq!(missing("connect-settings.md", "a setting", "**Refused:**"), ["linger.ms"]);
    }

    #[test]
    fn a_change_that_no_program_sees_passes() {
        for (from, to) in [("<TOPIC>", "<NAME>"), ("<COUNT>", "<N>"), ("see `--other`", "count")] {
            assert_eq!(missing("commands.md", from, to), [""; 0]);
        }
        assert_eq!(missing("metrics.md", "topic alter", "Topics"), [""; 0]);
    }
}
