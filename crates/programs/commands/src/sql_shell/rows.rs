//! Prints the answer of `/query`, which is a JSON array with one element on each line.
//!
//! Values stay JSON text, so a decimal keeps its digits.

use std::collections::BTreeMap;
use std::io;

use headwater_sql_syntax::{Column, Role, SqlType, Types, parse_columns};
use serde_json::Value;
use serde_json::value::RawValue;

use crate::sql_shell::ShellError;
use crate::sql_shell::entities::text;
use crate::sql_shell::output::Printer;
use crate::sql_shell::table::{Table, widths};

/// The size of the first rows of a pull query, which wait until the shell has chosen the columns' widths.
const SAMPLE_BYTES_MAX: usize = 1 << 20;

type Object<'a> = BTreeMap<String, &'a RawValue>;

pub(crate) struct Rows<'a> {
    printer: Printer<'a>,
    /// Whether each row must show at once.
    is_live: bool,
    columns: Vec<Column>,
    /// `None` until the headings are written.
    table: Option<Table>,
    sample: Vec<Vec<String>>,
    sample_bytes: usize,
}

impl<'a> Rows<'a> {
    /// The first rows decide the widths.
    pub(crate) fn fitted(printer: Printer<'a>) -> Self {
        Self {
            printer,
            is_live: false,
            columns: Vec::new(),
            table: None,
            sample: Vec::new(),
            sample_bytes: 0,
        }
    }

    /// The types decide the widths.
    pub(crate) fn live(printer: Printer<'a>) -> Self {
        Self { is_live: true, ..Self::fitted(printer) }
    }

    /// Takes whole lines of the answer.
    pub(crate) fn add(&mut self, lines: &str) -> Result<(), ShellError> {
        for line in lines.lines() {
            let elements = line.trim_matches(['[', ']', ',', ' ']);
            for element in parse::<Vec<Object<'_>>>(&format!("[{elements}]"))? {
                self.element(&element)?;
            }
        }
        Ok(self.printer.flush()?)
    }

    /// Writes the rows that still wait.
    pub(crate) fn finish(mut self) -> io::Result<()> {
        self.start_table(widths(&self.sample))
    }

    fn element(&mut self, element: &Object<'_>) -> Result<(), ShellError> {
        if let Some(error) = element.get("errorMessage").filter(|error| error.get() != "null") {
            return Err(ShellError::Refused(text(&parse(error.get())?, "/message")));
        }
        if let Some(header) = element.get("header") {
            self.columns = parse_columns(&text(&parse(header.get())?, "/schema"), &Types::new())?;
            if self.is_live {
                self.start_table(self.columns.iter().map(usual_width).collect())?;
            }
        }
        if let Some(row) = element.get("row") {
            let members: Object<'_> = parse(row.get())?;
            let values: Vec<&RawValue> =
                parse(members.get("columns").map_or("[]", |values| values.get()))?;
            let is_tombstone = members.get("tombstone").is_some_and(|mark| mark.get() == "true");
            self.sample_bytes = self.sample_bytes.saturating_add(row.get().len());
            self.row(&values, is_tombstone)?;
        }
        Ok(())
    }

    fn row(&mut self, values: &[&RawValue], is_tombstone: bool) -> io::Result<()> {
        let pairs = self.columns.iter().zip(values);
        if self.printer.is_json() {
            let members = pairs
                .map(|(column, value)| format!("{}:{value}", Value::from(column.name.as_str())));
            let members: Vec<_> =
                members.chain(is_tombstone.then(|| r#""@tombstone":true"#.to_owned())).collect();
            return self.printer.json(&format!("{{{}}}", members.join(",")));
        }
        let cell = |(column, value): (&Column, &&RawValue)| match value.get() {
            "null" if is_tombstone && column.role != Role::Key => "<deleted>".to_owned(),
            json => serde_json::from_str(json).unwrap_or_else(|_| json.to_owned()),
        };
        let cells: Vec<String> = pairs.map(cell).collect();
        match &self.table {
            Some(table) => self.printer.row(table, &cells),
            None => {
                self.sample.push(cells);
                if self.sample_bytes > SAMPLE_BYTES_MAX {
                    self.start_table(widths(&self.sample))
                } else {
                    Ok(())
                }
            }
        }
    }

    fn start_table(&mut self, wanted: Vec<usize>) -> io::Result<()> {
        if self.table.is_some() || self.columns.is_empty() || self.printer.is_json() {
            return Ok(());
        }
        let headings: Vec<&str> = self.columns.iter().map(|column| column.name.as_str()).collect();
        let table = self.table.insert(self.printer.start_table(&headings, wanted)?);
        self.sample.drain(..).try_for_each(|cells| self.printer.row(table, &cells))
    }
}

fn parse<'a, T: serde::Deserialize<'a>>(json: &'a str) -> Result<T, ShellError> {
    serde_json::from_str(json)
        .map_err(|error| ShellError::Refused(format!("The server's answer is malformed: {error}")))
}

fn usual_width(column: &Column) -> usize {
    match column.ty {
        SqlType::Boolean | SqlType::Integer | SqlType::Date => 11,
        SqlType::BigInt | SqlType::Time => 14,
        SqlType::Double | SqlType::Decimal { .. } => 19,
        SqlType::Timestamp | SqlType::String | SqlType::Bytes => 24,
        SqlType::Array(_) | SqlType::Map(..) | SqlType::Struct(_) => 48,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sql_shell::Output;

    const ANSWER: &str = r#"[{"header":{"schema":"`CAB` STRING KEY, `FARE` DECIMAL(4, 2)"}},
{"row":{"columns":["a\u009b",1.50]}},

{"row":{"columns":["b",null],"tombstone":true}},{"finalMessage":"done"}]"#;

    fn printed(output: Output, answer: &str) -> (String, Option<String>) {
        let mut out = Vec::new();
        let mut rows = Rows::fitted(Printer::new(output, &mut out));
        let error = rows.add(answer).err().map(|error| error.to_string());
        rows.finish().unwrap();
        (String::from_utf8(out).unwrap(), error)
    }

    #[test]
    fn decimals_keep_their_digits_and_deletions_show() {
        let table = "CAB      FARE\n-------  ---------\na\\u{9b}  1.50\nb        <deleted>\n";
        assert_eq!(printed(Output::Table, ANSWER), (table.to_owned(), None));
        let json = r#"{"CAB":"a\u009b","FARE":1.50}
{"CAB":"b","FARE":null,"@tombstone":true}
"#;
        assert_eq!(printed(Output::Json, &ANSWER.replace("\\u009b", "\u{9b}")).0, json);
    }

    #[test]
    fn the_rows_before_an_error_show() {
        let answer =
            ANSWER.replace(r#""finalMessage":"done""#, r#""errorMessage":{"message":"gone"}"#);
        assert_eq!(
            printed(Output::Table, &answer),
            (printed(Output::Table, ANSWER).0, Some("gone".to_owned()))
        );
        assert!(printed(Output::Table, "<html>").1.unwrap().contains("malformed"));
    }

    #[test]
    fn a_long_answer_does_not_wait_for_its_end() {
        let mut out = Vec::new();
        let mut rows = Rows::fitted(Printer::new(Output::Table, &mut out));
        rows.add(ANSWER).unwrap();
        rows.add(&format!(r#"{{"row":{{"columns":["{}",1]}}}}"#, "x".repeat(SAMPLE_BYTES_MAX)))
            .unwrap();
        assert_eq!(out.iter().filter(|byte| **byte == b'\n').count(), 5);
    }
}
