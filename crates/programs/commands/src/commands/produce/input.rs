//! From bytes to records: lines, lines with a key in front, JSON lines, JSON arrays, CSV, whole files.

use super::parsed::Parsed;
use super::schemas::Writers;
use super::{array, cells, csv, hints, json};
use crate::exit::Failure;
use crate::input_file::{Entry, Fault, UTF8_MARK};
use crate::outages::tell;
use std::io::{self, BufRead, BufReader, Read};
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// How UTF-16 begins, in either order of bytes.
const UTF16_MARKS: [&[u8]; 2] = [b"\xff\xfe", b"\xfe\xff"];

/// Bytes of JSON that one byte of a record may take: a control character is `\u001f`.
const JSON_GROWTH_MAX: usize = 6;
/// Bytes of a JSON line besides its record, generously.
const JSON_FRAME_BYTES: usize = 1_024;

/// How the input is cut into records.
#[derive(Clone, Debug, Default)]
pub struct Cut {
    /// What makes a record.
    pub shape: Shape,
    /// Take lines as they are: with a byte-order mark and the carriage returns of Windows.
    pub raw: bool,
    /// The column or field that is also the key.
    pub key_field: Option<String>,
    /// An empty value becomes null.
    pub tombstones: bool,
    /// They turn JSON into records with a schema.
    pub writers: Arc<Writers>,
}

/// What makes a record.
#[derive(Clone, Debug, Default)]
pub enum Shape {
    /// Each line is a value.
    #[default]
    Lines,
    /// Each line is a key, this text, and a value.
    KeyedLines(String),
    /// Each line is a JSON object.
    JsonLines,
    /// Each file is one value.
    Files,
    /// Each row after the header is a JSON object. The delimiter is this one, or the header's.
    Csv(Option<u8>),
    /// Each element is a value.
    JsonArray,
}

/// Reads files one after another, or standard input where there is none, and hands the records to
/// `take` as long as that wants more. A file called `-` is standard input.
///
/// # Errors
/// A file cannot be read, or holds something that is no record.
pub fn read(
    files: &[PathBuf],
    cut: &Cut,
    bytes_max: usize,
    take: &mut dyn FnMut(Parsed) -> bool,
) -> Result<(), Failure> {
    let standard_input = [PathBuf::from("-")];
    let may_hint = &mut (matches!(cut.shape, Shape::Lines | Shape::JsonLines) && !cut.raw);
    for path in if files.is_empty() { &standard_input } else { files } {
        let wants_more = if path == Path::new("-") {
            read_one("standard input", io::stdin().lock(), cut, bytes_max, may_hint, take)?
        } else {
            let file = open(path)?;
            read_one(
                &path.display().to_string(),
                BufReader::new(file),
                cut,
                bytes_max,
                may_hint,
                take,
            )?
        };
        if !wants_more {
            break;
        }
    }
    Ok(())
}

fn open(path: &Path) -> Result<std::fs::File, Failure> {
    std::fs::File::open(path)
        .map_err(|error| Failure::failed(format!("cannot read {}: {error}", path.display())))
}

/// Says whether `take` wants more.
fn read_one(
    name: &str,
    mut input: impl BufRead,
    cut: &Cut,
    bytes_max: usize,
    may_hint: &mut bool,
    take: &mut dyn FnMut(Parsed) -> bool,
) -> Result<bool, Failure> {
    let unreadable = |error: io::Error| Fault::from(error).in_file(name);
    let bytes_max =
        match matches!(cut.shape, Shape::JsonLines | Shape::JsonArray) || cut.writers.convert() {
            true => bytes_max.saturating_mul(JSON_GROWTH_MAX) + JSON_FRAME_BYTES,
            false => bytes_max,
        };
    if matches!(cut.shape, Shape::Csv(_) | Shape::JsonArray) {
        refuse_utf16(name, input.fill_buf().map_err(unreadable)?)?;
        let read = match cut.shape {
            Shape::Csv(delimiter) => read_csv(input, delimiter, cut, bytes_max, take),
            _ => read_array(input, cut, bytes_max, take),
        };
        return read.map_err(|fault| fault.in_file(name));
    }
    let mut start = hints::Start::default();
    let needs_json = matches!(cut.shape, Shape::JsonLines) || cut.writers.value.is_some();
    // One more than allowed shows that there is more.
    let limit = u64::try_from(bytes_max).unwrap_or(u64::MAX).saturating_add(1);
    for number in 1_u64.. {
        let mut bytes = Vec::new();
        let read = match cut.shape {
            Shape::Files => input.by_ref().take(limit).read_to_end(&mut bytes),
            _ => input.by_ref().take(limit).read_until(b'\n', &mut bytes),
        }
        .map_err(unreadable)?;
        // An empty file is an empty value, the end of lines is none.
        let whole = matches!(cut.shape, Shape::Files);
        if read == 0 && !(whole && number == 1) || whole && number > 1 {
            return Ok(true);
        }
        let line = bytes.strip_prefix(UTF8_MARK).unwrap_or(&bytes);
        if *may_hint && let Some(hint) = start.hint(name, line, needs_json) {
            *may_hint = false;
            tell(&format!("hint: {name} {hint}"));
        }
        if bytes.len() > bytes_max {
            let text = format!("{name}, record {number}: longer than {bytes_max} bytes");
            return Err(Failure::failed(text).with_remedy("raise max.request.size with -X"));
        }
        if number == 1 && (!whole || cut.writers.value.is_some()) && !cut.raw {
            refuse_utf16(name, &bytes)?;
            if !whole && has_only_carriage_returns(&bytes) {
                tell(&format!(
                    "warning: {name} counts as one line, because it has carriage returns and no line feed"
                ));
            }
            if bytes.starts_with(UTF8_MARK) {
                bytes.drain(..UTF8_MARK.len());
            }
        }
        let encode = |mut parsed: Parsed| {
            parsed.value.take_if(|value| cut.tombstones && value.is_empty());
            cut.writers.encode(parsed)
        };
        let parsed = parse(bytes, cut)
            .and_then(|parsed| parsed.map(encode).transpose())
            .map_err(|error| Fault::at(number, error).in_file(name))?;
        let Some(parsed) = parsed else { continue };
        if !take(Parsed { read_bytes: u64::try_from(read).unwrap_or(0), ..parsed }) {
            return Ok(false);
        }
    }
    Ok(true)
}

fn read_csv(
    input: impl BufRead,
    delimiter: Option<u8>,
    cut: &Cut,
    bytes_max: usize,
    take: &mut dyn FnMut(Parsed) -> bool,
) -> Result<bool, Fault> {
    let mut rows = csv::Rows::new(input, delimiter, bytes_max)?;
    let columns = cells::Columns::new(&rows.header, cut).map_err(|cause| {
        Fault::at(rows.header_line, cause).with_remedy("the file must begin with its header row")
    })?;
    while let Some(Entry { content, line, read_bytes }) = rows.next()? {
        let parsed = cells::record(&columns, &content, cut).map_err(|it| Fault::at(line, it))?;
        if !take(Parsed { read_bytes: read_bytes as u64, ..parsed }) {
            return Ok(false);
        }
    }
    Ok(true)
}

fn read_array(
    input: impl BufRead,
    cut: &Cut,
    bytes_max: usize,
    take: &mut dyn FnMut(Parsed) -> bool,
) -> Result<bool, Fault> {
    let mut elements = array::Elements::new(input, bytes_max);
    while let Some(Entry { content, line, read_bytes }) = elements.next()? {
        let parsed = array::record(content, cut).map_err(|it| Fault::at(line, it))?;
        if !take(Parsed { read_bytes: read_bytes as u64, ..parsed }) {
            return Ok(false);
        }
    }
    Ok(true)
}

fn refuse_utf16(name: &str, start: &[u8]) -> Result<(), Failure> {
    if UTF16_MARKS.iter().any(|mark| start.starts_with(mark)) {
        let text = format!("{name} is UTF-16 text, and UTF-8 is expected");
        let remedy = "convert it, e.g. with `iconv -f UTF-16 -t UTF-8`";
        return Err(Failure::failed(text).with_remedy(remedy));
    }
    Ok(())
}

/// Whether the first line holds all lines, as some spreadsheets on a Mac save them.
fn has_only_carriage_returns(line: &[u8]) -> bool {
    !line.ends_with(b"\n") && line.trim_ascii_end().contains(&b'\r')
}

/// The record; `None` for an empty line between JSON lines or lines with keys.
fn parse(mut bytes: Vec<u8>, cut: &Cut) -> Result<Option<Parsed>, String> {
    if matches!(cut.shape, Shape::Files) {
        return Ok(Some(Parsed { value: Some(bytes), ..Default::default() }));
    }
    if bytes.last() == Some(&b'\n') {
        bytes.pop();
        if !cut.raw && bytes.last() == Some(&b'\r') {
            bytes.pop();
        }
    }
    let parsed = match &cut.shape {
        Shape::Lines if cut.tombstones && bytes.is_empty() => Parsed::default(),
        Shape::Lines if cut.writers.value.is_some() && bytes.trim_ascii().is_empty() => {
            return Ok(None);
        }
        Shape::JsonLines if bytes.trim_ascii().is_empty() => return Ok(None),
        Shape::JsonLines => json::parse(&bytes, &cut.writers)?,
        Shape::KeyedLines(separator) => {
            let separator = separator.as_bytes();
            let at = bytes.windows(separator.len()).position(|window| window == separator);
            if at.is_none() && bytes.trim_ascii().is_empty() {
                return Ok(None);
            }
            let at = at.ok_or("there is no key separator in it")?;
            let value = bytes.split_off(at + separator.len());
            bytes.truncate(at);
            Parsed { key: Some(bytes), value: Some(value), ..Default::default() }
        }
        _ => Parsed { value: Some(bytes), ..Default::default() },
    };
    Ok(Some(parsed))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn records(input: impl AsRef<[u8]>, shape: Shape) -> Result<Vec<Parsed>, String> {
        cut(input.as_ref(), &Cut { shape, ..Cut::default() })
    }

    fn cut(input: &[u8], cut: &Cut) -> Result<Vec<Parsed>, String> {
        let mut records = Vec::new();
        let mut take = |parsed: Parsed| {
            records.push(Parsed { read_bytes: 0, ..parsed });
            true
        };
        read_one("x", input, cut, 40, &mut false, &mut take).map_err(|error| error.to_string())?;
        Ok(records)
    }

    fn value(text: &str) -> Parsed {
        Parsed { value: Some(text.into()), ..Default::default() }
    }

    #[test]
    fn input_is_cut_as_it_was_asked_for() {
        assert_eq!(records("a\n\nb", Shape::Lines).unwrap(), [value("a"), value(""), value("b")]);
        assert_eq!(records("", Shape::Lines).unwrap(), []);
        assert_eq!(records("a\nb\n", Shape::Files).unwrap(), [value("a\nb\n")]);
        assert_eq!(records("", Shape::Files).unwrap(), [value("")]);
        let keyed = records("k: v: w\n", Shape::KeyedLines(": ".to_owned())).unwrap();
        assert_eq!(keyed, [Parsed { key: Some(b"k".to_vec()), ..value("v: w") }]);
    }

    #[test]
    fn text_from_windows_is_text() {
        let windows = b"\xef\xbb\xbfa\r\n\r\nb\rc\n";
        let expected = [value("a"), value(""), value("b\rc")];
        assert_eq!(records(windows, Shape::Lines).unwrap(), expected);
        let keyed = records(b"\xef\xbb\xbfk:v\r\n", Shape::KeyedLines(":".to_owned())).unwrap();
        assert_eq!(keyed, [Parsed { key: Some(b"k".to_vec()), ..value("v") }]);
        let raw = cut(windows, &Cut { raw: true, ..Cut::default() }).unwrap();
        assert_eq!(raw, [value("\u{feff}a\r"), value("\r"), value("b\rc")]);
        assert_eq!(records(windows, Shape::Files).unwrap()[0].value.as_deref(), Some(&windows[..]));
        for text in [b"\xff\xfea\0\n\0", b"\xfe\xff\0a\0\n"] {
            let error = records(text, Shape::Lines).unwrap_err();
            assert_eq!(error, "x is UTF-16 text, and UTF-8 is expected");
        }
    }

    #[test]
    fn json_lines_may_have_empty_ones_between_them() {
        let lines = b"\xef\xbb\xbf{\"value\":\"a\"}\r\n\r\n \n{\"value\":\"b\"}\n\n";
        assert_eq!(records(lines, Shape::JsonLines).unwrap(), [value("a"), value("b")]);
    }

    #[test]
    fn what_is_wrong_is_said_with_its_line() {
        let json = |line: &str| records(line, Shape::JsonLines).unwrap_err();
        assert!(json("{}\n\n{").starts_with("x, line 3: "));
        let long = "x".repeat(41);
        assert!(records(&long, Shape::Lines).unwrap_err().contains("longer than 40 bytes"));
        let keyless = records("abc", Shape::KeyedLines(":".to_owned())).unwrap_err();
        assert!(keyless.contains("no key separator"));
    }

    #[test]
    fn lines_with_keys_may_have_empty_ones_between_them() {
        let keyed = |key: &str, text| Parsed { key: Some(key.into()), ..value(text) };
        let read = records("a\t1\n\r\n \n\t\n\n", Shape::KeyedLines("\t".to_owned()));
        assert_eq!(read.unwrap(), [keyed("a", "1"), keyed("", "")]);
    }

    #[test]
    fn lines_that_end_with_a_carriage_return_alone_are_noticed() {
        let lines = ["a\rb\r", "a\rb", "a\rb\n", "a\r\n", "a\r"];
        let noticed = lines.map(|line| has_only_carriage_returns(line.as_bytes()));
        assert_eq!(noticed, [true, true, false, false, false]);
    }
}
