//! `produce --csv`: splits CSV into a header and rows, and rejects rows that do not match the header.

use crate::csv::Reader;
use crate::input_file::{Entry, Fault};
use std::collections::BTreeSet;
use std::io::BufRead;

/// The rows of one file.
pub struct Rows<R> {
    reader: Reader<R>,
    /// A column without a name may only have empty cells.
    pub header: Vec<String>,
    pub header_line: u64,
    /// A person has typed a space after each delimiter.
    is_padded: bool,
}

impl<R: BufRead> Rows<R> {
    /// Reads the header. Without a `delimiter`, the header shows it.
    pub fn new(input: R, delimiter: Option<u8>, bytes_max: usize) -> Result<Self, Fault> {
        let mut reader = Reader::new(input, delimiter, bytes_max)?;
        let first = reader.next()?.ok_or_else(|| Fault::at(1, "there is no header row"))?;
        let names = first.content;
        let is_padded = names.len() > 1 && names.iter().skip(1).all(|it| it.starts_with(' '));
        let header: Vec<_> = names.iter().map(|name| name.trim().to_owned()).collect();
        let mut seen = BTreeSet::new();
        if let Some(name) = header.iter().find(|name| !name.is_empty() && !seen.insert(*name)) {
            return Err(Fault::at(first.line, format!("the header has {name:?} twice")));
        }
        Ok(Self { reader, header, header_line: first.line, is_padded })
    }

    /// The next row, with one cell for each column.
    pub fn next(&mut self) -> Result<Option<Entry<Vec<String>>>, Fault> {
        let Some(mut row) = self.reader.next()? else { return Ok(None) };
        let (cells, header) = (&mut row.content, &self.header);
        if self.is_padded {
            cells.iter_mut().for_each(|cell| *cell = cell.trim_matches(' ').to_owned());
        }
        let is_unnamed = |(name, cell): (&String, &String)| name.is_empty() && !cell.is_empty();
        let cause = if cells.len() != header.len() {
            format!(
                "the row has {}, but the header in line {} has {}",
                crate::words::counted(cells.len(), "column"),
                self.header_line,
                header.len()
            )
        } else if let Some(at) = header.iter().zip(cells.iter()).position(is_unnamed) {
            format!("column {} has no name in the header in line {}", at + 1, self.header_line)
        } else if *cells == *header {
            "the row repeats the header".to_owned()
        } else {
            return Ok(Some(row));
        };
        Err(Fault::at(row.line, cause).with_remedy(
            "the file needs one header row and then only data, with quotes around a cell that has the delimiter; \
             --delimiter names another one",
        ))
    }
}
