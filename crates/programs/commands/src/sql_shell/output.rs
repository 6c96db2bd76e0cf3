//! Writes text, tables and JSON so that a terminal takes no orders from them.

use std::io::{self, Write};

use crate::sql_shell::table::{Table, widths};

/// The form of results.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Output {
    /// Tables that fit the terminal's window.
    Window,
    /// Tables with one line for each row.
    Table,
    /// One JSON value on each line.
    Json,
}

pub(crate) struct Printer<'a> {
    output: Output,
    out: &'a mut dyn Write,
}

impl<'a> Printer<'a> {
    pub(crate) fn new(output: Output, out: &'a mut dyn Write) -> Self {
        Self { output, out }
    }

    pub(crate) fn is_json(&self) -> bool {
        self.output == Output::Json
    }

    /// Writes a text of any number of lines.
    pub(crate) fn text(&mut self, text: &str) -> io::Result<()> {
        text.split('\n').try_for_each(|line| writeln!(self.out, "{}", printable(line.trim_end())))
    }

    /// Writes a line as it is, or as a string of JSON.
    pub(crate) fn line(&mut self, line: &str) -> io::Result<()> {
        match self.is_json() {
            true => self.json(&serde_json::Value::from(line).to_string()),
            false => self.text(line),
        }
    }

    /// Writes valid JSON. JSON allows some control characters within a string, and this escapes them too.
    pub(crate) fn json(&mut self, json: &str) -> io::Result<()> {
        let mut line = String::with_capacity(json.len());
        for c in json.chars() {
            match c {
                '\u{7f}'..='\u{9f}' => line.push_str(&format!("\\u{:04x}", u32::from(c))),
                _ => line.push(c),
            }
        }
        writeln!(self.out, "{line}")
    }

    pub(crate) fn table(&mut self, headings: &[&str], rows: &[Vec<String>]) -> io::Result<()> {
        let table = self.start_table(headings, widths(rows))?;
        rows.iter().try_for_each(|row| self.row(&table, row))
    }

    /// Writes the headings. `wanted` has the widths that the cells need.
    pub(crate) fn start_table(
        &mut self,
        headings: &[&str],
        wanted: Vec<usize>,
    ) -> io::Result<Table> {
        let size =
            (self.output == Output::Window).then(crossterm::terminal::size).and_then(Result::ok);
        let window = size.map(|(columns, _)| usize::from(columns)).filter(|columns| *columns > 0);
        let table = Table::new(headings, wanted, window);
        self.out.write_all(table.head(headings).as_bytes())?;
        Ok(table)
    }

    pub(crate) fn row(&mut self, table: &Table, cells: &[String]) -> io::Result<()> {
        self.out.write_all(table.row(cells).as_bytes())
    }

    pub(crate) fn flush(&mut self) -> io::Result<()> {
        self.out.flush()
    }
}

/// The text with its control characters spelled out.
pub(crate) fn printable(text: &str) -> String {
    let mut shown = String::with_capacity(text.len());
    for c in text.chars() {
        if c.is_control() { shown.extend(c.escape_default()) } else { shown.push(c) }
    }
    shown
}
