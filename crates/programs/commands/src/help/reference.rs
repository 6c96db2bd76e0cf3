//! Makes `docs/reference/commands.md` from the commands' options and help text.

use super::added_to;
use super::tests::visible;
use crate::arguments::Arguments;
use clap::{Arg, Command};
use std::fmt::Write;
use std::path::Path;

const HEAD: &str = "# Commands

`cargo xtask codegen` writes this page from the text that `headwater COMMAND --help` prints. [The command line](cli.md) explains
connections, profiles, output and exit codes.
";

/// Set `HEADWATER_UPDATE_DOCS` to write the page instead of comparing it.
#[test]
fn the_reference_page_is_fresh() {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../../docs/reference/commands.md");
    let fresh = page();
    if std::env::var_os("HEADWATER_UPDATE_DOCS").is_some() {
        std::fs::write(&path, &fresh).unwrap();
    }
    let is_fresh = std::fs::read_to_string(&path).is_ok_and(|page| page == fresh);
    assert!(is_fresh, "docs/reference/commands.md is stale: run `cargo xtask codegen`");
}

fn page() -> String {
    let mut program = added_to(Arguments::shape()).disable_help_subcommand(true);
    program.build();
    let commands = visible(&program, "headwater".to_owned());
    let mut page = format!("{HEAD}\n| Command | Purpose |\n|---|---|\n");
    for command in program.get_subcommands().filter(|it| !it.is_hide_set()) {
        let (name, about) = (command.get_name(), command.get_about().unwrap().to_string());
        writeln!(page, "| [`{name}`](#{name}) | {} |", cell(&about)).unwrap();
    }
    page += "\n## Options of every command\n";
    page += &options(program.get_arguments());
    write!(page, "\n{}", markdown(&program.get_after_long_help().unwrap().to_string())).unwrap();
    for (path, command) in commands.iter().skip(1) {
        let (parent, _) = path.rsplit_once(' ').unwrap();
        let parent = commands.iter().find(|(path, _)| path == parent).unwrap().1;
        page += &section(path.strip_prefix("headwater ").unwrap(), command, parent);
    }
    page
}

fn section(name: &str, command: &Command, parent: &Command) -> String {
    let level = if name.contains(' ') { "###" } else { "##" };
    let about = command.get_long_about().or(command.get_about()).unwrap().to_string();
    let mut text = format!("\n{level} {name}\n\n{}.\n", escaped(about.trim_end_matches('.')));
    if !command.has_subcommands() {
        let usage = command.clone().render_usage().to_string();
        let usage = usage.trim_start_matches("Usage:").lines().map(str::trim);
        writeln!(text, "\n```text\n{}\n```", Vec::from_iter(usage).join("\n")).unwrap();
    }
    let is_inherited = |option: &Arg| parent.get_arguments().any(|it| it == option);
    text += &options(command.get_arguments().filter(|option| !is_inherited(option)));
    if let Some(help) = command.get_after_long_help().or(command.get_after_help()) {
        write!(text, "\n{}", markdown(&help.to_string())).unwrap();
    }
    text
}

fn options<'a>(options: impl Iterator<Item = &'a Arg>) -> String {
    let rows = options.filter(|option| !option.is_hide_set()).map(|option| {
        let mut names = option.to_string().replace('|', "\\|");
        if let (Some(short), Some(_)) = (option.get_short(), option.get_long()) {
            names = format!("-{short}, {names}");
        }
        let help = option.get_long_help().or(option.get_help());
        let mut help = help.map(ToString::to_string).unwrap_or_default();
        let values = option.get_possible_values();
        let values = values.iter().filter(|it| !it.is_hide_set()).map(|it| it.get_name().into());
        let defaults = option.get_default_values().iter().map(|it| it.to_string_lossy());
        for (label, words) in [("values", Vec::from_iter(values)), ("default", defaults.collect())]
        {
            if option.get_action().takes_values() && !words.is_empty() {
                write!(help, " [{label}: {}]", words.join(", ")).unwrap();
            }
        }
        format!("| `{names}` | {} |\n", cell(&help))
    });
    match rows.collect::<String>() {
        rows if rows.is_empty() => rows,
        rows => format!("\n| Option | Meaning |\n|---|---|\n{rows}"),
    }
}

/// Indented lines become a code block, unless they continue an item of a list.
fn markdown(help: &str) -> String {
    let (mut text, mut lines, mut is_item) = (String::new(), help.lines().peekable(), false);
    while let Some(line) = lines.next() {
        is_item = line.starts_with("- ") || is_item && line.starts_with(' ');
        if is_item || !line.starts_with("  ") {
            writeln!(text, "{}", escaped(line)).unwrap();
            continue;
        }
        let rest = std::iter::from_fn(|| lines.next_if(|it| it.is_empty() || it.starts_with("  ")));
        let block = std::iter::once(line).chain(rest).map(|it| it.get(2..).unwrap_or_default());
        let block = Vec::from_iter(block).join("\n");
        let language = if block.starts_with("$ ") { "console" } else { "text" };
        text.truncate(text.trim_end().len());
        writeln!(text, "\n\n```{language}\n{}\n```\n", block.trim_end()).unwrap();
    }
    format!("{}\n", text.trim())
}

fn cell(text: &str) -> String {
    escaped(&Vec::from_iter(text.split_whitespace()).join(" ")).replace('|', "\\|")
}

/// Escapes the characters that Markdown would interpret outside backticks.
fn escaped(text: &str) -> String {
    let parts = text.split('`').enumerate().map(|(index, part)| match index % 2 {
        0 => ["\\", "*", "<", "__", "~"]
            .iter()
            .fold(part.to_owned(), |part, mark| part.replace(mark, &format!("\\{mark}"))),
        _ => part.to_owned(),
    });
    Vec::from_iter(parts).join("`")
}

#[test]
fn indented_text_becomes_code_and_other_text_is_escaped() {
    let help = "- a <b>\n  `<c>`\n\nExample:\n  $ d\n\n  e\n\nJSON:\n  { f }";
    let expected = "- a \\<b>\n  `<c>`\n\nExample:\n\n```console\n$ d\n\ne\n```\n\nJSON:\n\n```text\n{ f }\n```\n";
    assert_eq!(markdown(help), expected);
}
