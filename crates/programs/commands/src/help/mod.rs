//! The long help of each command: its rules, its examples and its JSON fields.
//!
//! The text is in the crate's directory `help`. A line `# topic create` starts a section, and `# headwater` that of the
//! program. Several sections of one command are joined in the order of [`FILES`]. Only `--help` and the man pages read
//! the text, so other commands start without that work.

#[cfg(test)]
mod reference;
#[cfg(test)]
mod tests;

use clap::Command;
use std::collections::BTreeMap;

macro_rules! files {
    ($($name:ident)*) => {
        &[$((stringify!($name), include_str!(concat!("../../help/", stringify!($name), ".txt")))),*]
    };
}

/// The name and the text of each file.
const FILES: &[(&str, &str)] = files!(
    acl cluster completions config connector consume dev drill feature generate group headwater iceberg log mirror node
    partition perf produce profile quorum quota rule schema set_aside sql streams tier token topic transaction user more json
);

/// The text of each command by its path, such as `headwater topic create`.
type Sections = BTreeMap<String, String>;

/// Gives each command its section, which `--help` prints after the options.
pub fn added_to(program: Command) -> Command {
    let path = program.get_name().to_owned();
    with_sections(program, &path, &sections(FILES))
}

fn with_sections(mut command: Command, path: &str, sections: &Sections) -> Command {
    if let Some(section) = sections.get(path).filter(|section| !section.is_empty()) {
        let short = command.get_after_help().map(|text| format!("{text}\n\n")).unwrap_or_default();
        command = command.after_long_help(format!("{short}{section}"));
    }
    command.mut_subcommands(|command| {
        let path = format!("{path} {}", command.get_name());
        with_sections(command, &path, sections)
    })
}

fn sections(files: &[(&str, &str)]) -> Sections {
    let mut sections = Sections::new();
    for (_, file) in files {
        for section in file.strip_prefix("# ").unwrap_or(file).split("\n# ") {
            let (heading, text) = section.split_once('\n').unwrap_or((section, ""));
            let path = match heading.trim() {
                "headwater" => "headwater".to_owned(),
                words => format!("headwater {words}"),
            };
            let (joined, text) = (sections.entry(path).or_default(), text.trim_matches('\n'));
            if !joined.is_empty() && !text.is_empty() {
                joined.push_str("\n\n");
            }
            joined.push_str(text);
        }
    }
    sections
}
