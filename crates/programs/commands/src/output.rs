//! Results for people and for programs.

use crate::exit::{Failure, Failures};
use crate::options::Format;
use headwater_client::AdminError;
pub use headwater_operations::ItemError as JsonError;
use serde::Serialize;
use std::io::{self, IsTerminal, Write};
use unicode_width::UnicodeWidthStr;

pub use crate::words::{counted, printable};

/// Prints a result: as one JSON document, or as `table` writes it.
///
/// # Errors
/// When standard output cannot be written.
pub fn print<T: Serialize>(
    format: Format,
    result: &T,
    table: impl FnOnce(&T, &mut dyn Write) -> io::Result<()>,
) -> Result<(), Failures> {
    let mut out = io::BufWriter::new(io::stdout().lock());
    match format {
        Format::Json => {
            serde_json::to_writer_pretty(&mut out, result).map_err(io::Error::from)?;
            writeln!(out)?;
        }
        Format::Table => table(result, &mut out)?,
    }
    out.flush()?;
    Ok(())
}

/// Ends a command that did several things: prints what came of each, and reports what failed. A failure
/// counts even if nobody reads the output, or a script would take the command for done.
///
/// # Errors
/// All of `failures`; if there are none, an error of standard output.
pub fn conclude<T: Serialize>(
    format: Format,
    failures: Vec<Failure>,
    result: &T,
    table: impl FnOnce(&T, &mut dyn Write) -> io::Result<()>,
) -> Result<(), Failures> {
    let printed = print(format, result, table);
    Failures::check(failures).and(printed)
}

/// Keeps an error for [`conclude`], and gives it as a row of the report shows it.
pub fn noted(failures: &mut Vec<Failure>, error: AdminError) -> JsonError {
    let shown = JsonError::from(&error);
    failures.push(error.into());
    shown
}

/// The last line of a plan.
pub const NOT_EXECUTED: &str = "nothing was changed; --execute does it";

/// The status of a row that has failed.
const FAILED: &str = "failed";

/// Rows under headings, each column as wide as its widest cell.
#[derive(Debug)]
pub struct Table {
    headings: Vec<&'static str>,
    rows: Vec<Vec<String>>,
    indent: usize,
}

impl Table {
    /// An empty table. A heading that begins with `>` aligns its column to the right.
    pub fn new(headings: impl Into<Vec<&'static str>>) -> Self {
        Self { headings: headings.into(), rows: Vec::new(), indent: 0 }
    }

    /// Moves the table to the right.
    pub fn indented(mut self, indent: usize) -> Self {
        self.indent = indent;
        self
    }

    /// Adds a row. An empty cell shows as `-`, so that columns can be cut by spaces.
    /// What moves a terminal's cursor is escaped.
    pub fn row(&mut self, cells: impl IntoIterator<Item = String>) {
        let shown = |cell: String| match cell.as_str() {
            "" => "-".to_owned(),
            cell => printable(cell),
        };
        self.rows.push(cells.into_iter().map(shown).collect());
    }

    /// Writes a table with a column STATUS, unless all that it would say is `failed`: standard error says
    /// that, and why.
    ///
    /// # Errors
    /// When `out` cannot be written.
    pub fn write_outcomes(&self, out: &mut dyn Write) -> io::Result<()> {
        let status = self.headings.iter().position(|heading| *heading == "STATUS");
        let status = |row: &Vec<String>| status.and_then(|at| row.get(at)).cloned();
        if self.rows.iter().all(|row| status(row).as_deref() == Some(FAILED)) {
            return Ok(());
        }
        self.write(out)
    }

    /// Writes headings and rows.
    ///
    /// # Errors
    /// When `out` cannot be written.
    pub fn write(&self, out: &mut dyn Write) -> io::Result<()> {
        self.write_with(&alarming(FAILED), out)
    }

    /// Writes the table with `failed` in place of that status.
    fn write_with(&self, failed: &str, out: &mut dyn Write) -> io::Result<()> {
        let right = |heading: &str| heading.starts_with('>');
        let title = |heading: &&'static str| heading.trim_start_matches('>').to_owned();
        let titles: Vec<String> = self.headings.iter().map(title).collect();
        let widths: Vec<usize> = titles
            .iter()
            .enumerate()
            .map(|(column, title)| {
                let cells = self.rows.iter().filter_map(|row| row.get(column));
                cells.chain([title]).map(|cell| cell.width()).max().unwrap_or(0)
            })
            .collect();
        for row in std::iter::once(&titles).chain(&self.rows) {
            let mut line = " ".repeat(self.indent);
            for ((cell, &width), heading) in row.iter().zip(&widths).zip(&self.headings) {
                let space = " ".repeat(width.saturating_sub(cell.width()));
                let (before, after) = if right(heading) { (&*space, "") } else { ("", &*space) };
                let cell = if *heading == "STATUS" && cell == FAILED { failed } else { cell };
                line.extend([before, cell, after, "  "]);
            }
            writeln!(out, "{}", line.trim_end())?;
        }
        Ok(())
    }
}

/// A word that must not be overlooked: red where a person reads standard output, unless NO_COLOR is set.
pub fn alarming(word: &str) -> String {
    let is_plain = std::env::var_os("NO_COLOR").is_some_and(|value| !value.is_empty());
    match io::stdout().is_terminal() && !is_plain {
        true => format!("\x1b[1;31m{word}\x1b[0m"),
        false => word.to_owned(),
    }
}

/// Numbers with commas.
pub fn joined<T: ToString>(items: impl IntoIterator<Item = T>) -> String {
    items.into_iter().map(|item| item.to_string()).collect::<Vec<_>>().join(",")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn columns_are_as_wide_as_their_widest_cell() {
        let mut table = Table::new(["NAME", ">COUNT", "LAST"]).indented(2);
        table.row(["a-long-name".to_owned(), "7".to_owned(), String::new()]);
        table.row(["ö".to_owned(), "1234567".to_owned(), "x".to_owned()]);
        let mut out = Vec::new();
        table.write(&mut out).unwrap();
        let text = String::from_utf8(out).unwrap();
        let expected = "  NAME           COUNT  LAST
  a-long-name        7  -
  ö            1234567  x
";
        assert_eq!(text, expected);
    }

    #[test]
    fn one_thing_is_told_as_one() {
        assert_eq!(
            (counted(1, "batch"), counted(2, "batch")),
            ("1 batch".into(), "2 batches".into())
        );
        assert_eq!(
            (counted(0, "topic"), counted(1, "topic")),
            ("0 topics".into(), "1 topic".into())
        );
    }

    #[test]
    fn a_table_of_failures_alone_is_left_to_standard_error() {
        let mut table = Table::new(["TOPIC", "STATUS"]);
        let mut written = |topic: &str, status: &str| {
            table.row([topic.to_owned(), status.to_owned()]);
            let mut out = Vec::new();
            table.write_outcomes(&mut out).unwrap();
            String::from_utf8(out).unwrap().replace(&alarming(FAILED), FAILED)
        };
        assert_eq!(written("a", "failed"), "");
        assert_eq!(written("b", "created"), "TOPIC  STATUS\na      failed\nb      created\n");
    }

    #[test]
    fn a_terminal_is_not_given_orders() {
        let mut table = Table::new(["NAME"]);
        table.row(["a\u{1b}[2Jb\nü".to_owned()]);
        let mut out = Vec::new();
        table.write(&mut out).unwrap();
        assert_eq!(String::from_utf8(out).unwrap(), "NAME\na\\u{1b}[2Jb\\nü\n");
    }

    #[test]
    fn an_empty_table_still_says_what_it_would_hold() {
        let mut out = Vec::new();
        Table::new(["NAME", ">N"]).write(&mut out).unwrap();
        assert_eq!(String::from_utf8(out).unwrap(), "NAME  N\n");
    }

    #[test]
    fn only_a_status_is_coloured_and_columns_keep_their_width() {
        let mut table = Table::new(["STATUS", "TOPIC"]);
        table.row([FAILED.to_owned(), FAILED.to_owned()]);
        let mut out = Vec::new();
        table.write_with("<failed>", &mut out).unwrap();
        assert_eq!(String::from_utf8(out).unwrap(), "STATUS  TOPIC\n<failed>  failed\n");
    }

    #[test]
    fn wide_and_combining_letters_take_their_columns() {
        let mut table = Table::new(["ID", "N"]);
        table.row(["注文".to_owned(), "1".to_owned()]);
        table.row(["e\u{301}".to_owned(), "2".to_owned()]);
        let mut out = Vec::new();
        table.write(&mut out).unwrap();
        assert_eq!(String::from_utf8(out).unwrap(), "ID    N\n注文  1\ne\u{301}     2\n");
    }
}
