//! Reads the generated reference pages, and the files beside this one.

use std::fs;

pub fn reference(name: &str) -> String {
    fs::read_to_string(format!("{}/../../docs/reference/{name}.md", env!("CARGO_MANIFEST_DIR")))
        .unwrap()
}

pub fn own_file(name: &str) -> String {
    fs::read_to_string(format!("{}/tests/program/markers/{name}", env!("CARGO_MANIFEST_DIR")))
        .unwrap()
}

/// The lines that are neither empty nor comments.
pub fn lines(text: &str) -> impl Iterator<Item = &str> {
    text.lines().filter(|line| !line.is_empty() && !line.starts_with('#'))
}

/// The titles and texts below the headings that begin with `mark`.
pub fn sections<'a>(page: &'a str, mark: &str) -> Vec<(&'a str, &'a str)> {
    page.split(&format!("\n{mark} ")).skip(1).filter_map(|it| it.split_once('\n')).collect()
}

pub fn section<'a>(page: &'a str, title: &str) -> &'a str {
    sections(page, "##").into_iter().find(|it| it.0 == title).unwrap().1
}

/// A setting of the type `password`.
pub struct Password {
    /// A `*` in the table's name is an `x`.
    pub name: String,
    pub is_refused: bool,
}

pub fn passwords(table: &str) -> Vec<Password> {
    let rows = table.lines().filter(|row| row.contains(" | password | "));
    let password = |row: &str| Password {
        name: row.split('`').nth(1).unwrap().replace('*', "x"),
        is_refused: row.contains("**Refused:**"),
    };
    rows.map(password).collect()
}

/// The passwords of each plugin in a chapter of Connect's page, with those that it shares with others.
pub fn plugin_passwords(chapter: &str) -> Vec<(String, Vec<Password>)> {
    let page = reference("connect-settings");
    let shared = sections(section(&page, "Shared settings"), "###");
    let plugin = |(title, text): (&str, &str)| {
        let shared = shared.iter().filter(|it| it.0.split([' ', ',']).any(|name| name == title));
        let tables = shared.map(|it| it.1).chain([text]);
        (title.to_owned(), tables.flat_map(passwords).collect())
    };
    sections(section(&page, chapter), "###").into_iter().map(plugin).collect()
}
