//! Checks the help text against the real parser. A failure lists all offenders.

use super::{FILES, added_to, sections};
use crate::arguments::Arguments;
use clap::Command;
use clap::error::ErrorKind;
use std::collections::BTreeSet;
use std::iter::Peekable;
use std::str::Chars;

/// A command and all visible commands below it, each with its path.
pub(super) fn visible(command: &Command, path: String) -> Vec<(String, &Command)> {
    let below = command.get_subcommands().filter(|it| !it.is_hide_set() && it.get_name() != "help");
    let below = below.flat_map(|it| visible(it, format!("{path} {}", it.get_name())));
    std::iter::once((path.clone(), command)).chain(below).collect()
}

/// The calls of `headwater` in the lines that begin with `$`.
fn examples(section: &str) -> Vec<Vec<String>> {
    let section = format!("\n{section}");
    let starts = section.match_indices("\n  $ ").map(|(at, mark)| &section[at + mark.len()..]);
    let calls = starts.flat_map(shell_commands).map(|words| {
        Vec::from_iter(words.into_iter().skip_while(|word| word.contains('=') || word == "sudo"))
    });
    calls.filter(|words| words.first().is_some_and(|word| word == "headwater")).collect()
}

/// Splits the first command line of `text` as a shell does, and drops its redirections.
fn shell_commands(text: &str) -> Vec<Vec<String>> {
    let (mut letters, mut commands) = (text.chars().peekable(), vec![Vec::new()]);
    let mut is_redirected = false;
    while let Some(&letter) = letters.peek().filter(|letter| !"\n#".contains(**letter)) {
        if OPERATORS.contains(letter) {
            letters.next();
            match letter {
                '<' | '>' => is_redirected = letters.peek() != Some(&'('),
                '&' if is_redirected => {}
                '|' | '&' | ';' | '(' | ')' => commands.push(Vec::new()),
                _ => {}
            }
        } else if let Some(word) = shell_word(&mut letters) {
            let is_descriptor = word == "2" && letters.peek() == Some(&'>');
            if !std::mem::take(&mut is_redirected) && !is_descriptor {
                commands.last_mut().unwrap().push(word);
            }
        }
    }
    commands
}

const OPERATORS: &str = " \n<>|&;()";

/// `None` for a backslash that only continues the line.
fn shell_word(letters: &mut Peekable<Chars<'_>>) -> Option<String> {
    let (mut word, mut closing) = (None::<String>, None);
    while let Some(letter) = letters.next_if(|it| closing.is_some() || !OPERATORS.contains(*it)) {
        if letter == '\\' && closing != Some('\'') && letters.next_if_eq(&'\n').is_some() {
            continue;
        }
        let word = word.get_or_insert_default();
        match (letter, closing) {
            _ if closing == Some(letter) => closing = None,
            ('\'' | '"', None) => closing = Some(letter),
            ('$', None) if letters.next_if_eq(&'(').is_some() => closing = Some(')'),
            ('\\', None | Some('"')) => word.extend(letters.next()),
            _ => word.push(letter),
        }
    }
    word
}

/// The path of the command that an example runs, or `None` if it asks for help.
fn parsed(program: &mut Command, example: &[String]) -> Result<Option<String>, clap::Error> {
    let matches = match program.try_get_matches_from_mut(example) {
        Err(error) if error.kind() == ErrorKind::DisplayHelp => return Ok(None),
        matches => matches?,
    };
    let levels = std::iter::successors(Some(("headwater", &matches)), |(_, it)| it.subcommand());
    Ok(Some(Vec::from_iter(levels.map(|(name, _)| name)).join(" ")))
}

#[test]
fn every_command_has_an_example_of_itself() {
    let (program, mut parser, sections) = (Arguments::shape(), Arguments::shape(), sections(FILES));
    let mut commands = visible(&program, "headwater".to_owned());
    commands.retain(|(path, command)| {
        let examples = sections.get(path).map(|section| examples(section)).unwrap_or_default();
        let mut paths = examples.iter().filter_map(|it| parsed(&mut parser, it).ok().flatten());
        !command.has_subcommands() && !paths.any(|found| found == *path)
    });
    let paths: Vec<_> = commands.into_iter().map(|(path, _)| path).collect();
    assert!(paths.is_empty(), "these need an example in help/:\n{}", paths.join("\n"));
}

#[test]
fn every_section_names_a_command() {
    let (program, mut sections) = (Arguments::shape(), sections(FILES));
    for (path, _) in visible(&program, "headwater".to_owned()) {
        sections.remove(&path);
    }
    assert_eq!(Vec::from_iter(sections.keys()), [""; 0]);
}

#[test]
fn every_example_parses() {
    let (mut parser, mut offenders) = (Arguments::shape(), Vec::new());
    for (path, section) in sections(FILES) {
        for example in examples(&section) {
            if let Err(error) = parsed(&mut parser, &example) {
                offenders.push(format!("in `{path}`: {}\n{error}", example.join(" ")));
            }
        }
    }
    assert!(offenders.is_empty(), "{}", offenders.join("\n"));
}

#[test]
fn every_file_is_loaded() {
    let files = std::fs::read_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/help")).unwrap();
    let found = BTreeSet::from_iter(files.map(|it| it.unwrap().file_name().into_string().unwrap()));
    assert_eq!(found, FILES.iter().map(|(name, _)| format!("{name}.txt")).collect());
}

#[test]
fn sections_of_one_command_are_joined() {
    let files = [("a", "# x\n\n# x y\n  one\n\n"), ("b", "# x y\ntwo\n# headwater\nthree\n")];
    let expected = [("headwater", "three"), ("headwater x", ""), ("headwater x y", "  one\n\ntwo")];
    assert_eq!(sections(&files), expected.map(|(path, text)| (path.into(), text.into())).into());
}

#[test]
fn a_section_follows_the_short_text() {
    let help = added_to(Arguments::shape()).render_long_help().to_string();
    let (_, after) = help.split_once("Exit codes: 0 done").unwrap();
    assert!(after.contains("\n  $ headwater topic create"), "{help}");
}

#[test]
fn examples_are_split_as_a_shell_does() {
    for (line, expected) in [
        ("seq 5 | headwater a 'b  c' \"d\\\"|\" '' > f 2>&1 # g", "a,b  c,d\"|,"),
        ("A=1 headwater a \\\n    b <<'EOF'\n  c", "a,b"),
        ("source <(headwater a b)", "a,b"),
        ("headwater a $(cat b) 'c\n  d' && ls", "a,cat b,c\n  d"),
    ] {
        let [words] = &examples(&format!("  $ {line}"))[..] else { panic!("{line}") };
        assert_eq!(words[1..].join(","), expected);
    }
}
