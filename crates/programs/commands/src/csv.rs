//! Splits CSV into rows of cells as spreadsheets save it, with one row in memory at a time.
//!
//! The parser takes any text, so this file rejects the stray quotes that it would misread.

use crate::input_file::{Entry, Fault, UTF8_MARK};
use csv_core::{ReadFieldResult, ReaderBuilder};
use std::io::{BufRead, Chain, Cursor, Read};

/// The delimiters that the first row may show. Spreadsheets choose one by the user's language.
const DELIMITERS: [u8; 4] = *b",;\t|";

const PIECE_BYTES: usize = 512;

/// The rows of one file.
pub struct Reader<R> {
    input: Chain<Cursor<Vec<u8>>, R>,
    parser: csv_core::Reader,
    bytes_max: usize,
    /// The line of the next byte, and the byte before it.
    line: u64,
    previous: u8,
}

impl<R: BufRead> Reader<R> {
    /// Without a `delimiter`, the first row shows it.
    pub fn new(mut input: R, delimiter: Option<u8>, bytes_max: usize) -> Result<Self, Fault> {
        let mut start = Vec::new();
        // A row ends at a line break outside quotes. Empty lines may stand before it.
        let (mut quotes, mut has_text) = (0, false);
        while !has_text || quotes % 2 == 1 {
            let (known, room) = (start.len(), bytes_max.saturating_sub(start.len()) as u64);
            if input.by_ref().take(room).read_until(b'\n', &mut start)? == 0 {
                break;
            }
            if known == 0 && start.starts_with(UTF8_MARK) {
                start.drain(..UTF8_MARK.len());
            }
            let line = start.get(known..).unwrap_or_default();
            quotes += line.iter().filter(|byte| **byte == b'"').count();
            has_text |= !line.trim_ascii().is_empty();
        }
        // Excel names the delimiter in a line of its own.
        let named = match start[..] {
            [b's', b'e', b'p', b'=', delimiter, b'\r' | b'\n', ..] => Some(delimiter),
            _ => None,
        };
        start.drain(..named.map_or(0, |_| "sep=;".len()));
        let delimiter = delimiter.or(named).map_or_else(|| delimiter_of(&start), Ok)?;
        let parser = ReaderBuilder::new().delimiter(delimiter).build();
        Ok(Self { input: Cursor::new(start).chain(input), parser, bytes_max, line: 1, previous: 0 })
    }

    /// The next row. It skips the empty rows that spreadsheets add.
    pub fn next(&mut self) -> Result<Option<Entry<Vec<String>>>, Fault> {
        loop {
            match self.row()? {
                Some(row) if row.content.iter().all(|cell| cell.trim().is_empty()) => {}
                row => return Ok(row),
            }
        }
    }

    fn row(&mut self) -> Result<Option<Entry<Vec<String>>>, Fault> {
        let mut row = Entry { content: Vec::new(), line: self.line, read_bytes: 0 };
        let (mut raw, mut cell, mut piece) = (Vec::new(), Vec::new(), [0; PIECE_BYTES]);
        loop {
            let input = self.input.fill_buf()?;
            let (result, read, written) = self.parser.read_field(input, &mut piece);
            let is_over = input.is_empty();
            for &byte in input.iter().take(read) {
                self.line += u64::from(byte == b'\r' || byte == b'\n' && self.previous != b'\r');
                self.previous = byte;
                if row.read_bytes == 0 && matches!(byte, b'\r' | b'\n') {
                    row.line = self.line;
                } else {
                    raw.push(byte);
                    row.read_bytes += 1;
                }
            }
            self.input.consume(read);
            cell.extend(piece.iter().take(written));
            if row.read_bytes > self.bytes_max {
                return Err(Fault::too_long(row.line, self.bytes_max));
            }
            match result {
                ReadFieldResult::InputEmpty | ReadFieldResult::OutputFull => {}
                ReadFieldResult::End => return Ok(None),
                ReadFieldResult::Field { record_end } => {
                    // Drop the delimiter or the line break.
                    raw.truncate(raw.len().saturating_sub(usize::from(!is_over)));
                    let text = checked(&raw, std::mem::take(&mut cell), row.line)?;
                    row.content.push(text);
                    raw.clear();
                    if record_end {
                        return Ok(Some(row));
                    }
                }
            }
        }
    }
}

/// The text of a cell that the file has as `raw`.
fn checked(raw: &[u8], cell: Vec<u8>, line: u64) -> Result<String, Fault> {
    let quotes = |bytes: &[u8]| bytes.iter().filter(|byte| **byte == b'"').count();
    let is_closed =
        || raw.trim_ascii_end().ends_with(b"\"") && quotes(raw) == 2 + 2 * quotes(&cell);
    if raw.starts_with(b"\"") && !is_closed() {
        return Err(Fault::at(line, "a cell begins with a quote, and does not end with its pair")
            .with_remedy("close the quotes, and write a quote inside them as \"\""));
    }
    String::from_utf8(cell).map_err(|_| {
        Fault::at(line, "the text is not UTF-8").with_remedy(
            "save the file as UTF-8, or convert it with `iconv -f WINDOWS-1252 -t UTF-8`",
        )
    })
}

/// The most frequent delimiter outside quotes in the first line.
fn delimiter_of(start: &[u8]) -> Result<u8, Fault> {
    let unquoted = start.trim_ascii_start().split(|byte| *byte == b'"').step_by(2).flatten();
    let header = unquoted.take_while(|byte| !matches!(byte, b'\r' | b'\n'));
    let mut counts = DELIMITERS.map(|one| (header.clone().filter(|it| **it == one).count(), one));
    counts.sort_unstable();
    match counts {
        [.., (0, _)] => Ok(b','),
        [.., (fewer, _), (most, delimiter)] if fewer < most => Ok(delimiter),
        _ => Err(Fault::at(1, "the header has two possible delimiters")
            .with_remedy("name the right one with --delimiter")),
    }
}
