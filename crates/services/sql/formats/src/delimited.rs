//! The format DELIMITED: one line of CSV by RFC 4180. An empty field is null.

use crate::scalar::{self, Outcome};

use headwater_formats::{FormatError, Value, lossy_utf8};
use headwater_sql_syntax::Column;
use std::borrow::Cow;

pub(crate) struct Delimited {
    pub delimiter: char,
    pub columns: Vec<Column>,
}

impl Delimited {
    /// Appends the values. After an error the caller must cut `row`.
    pub fn read(&self, bytes: &[u8], row: &mut Vec<Value>) -> Outcome {
        let line = lossy_utf8(bytes);
        let wrong_count = |found: &str| {
            let count = self.columns.len();
            FormatError::data(format_args!("expected {count} fields in the line, found {found}"))
        };
        let mut rest = Some(&*line);
        for column in &self.columns {
            let field = self.field(rest.ok_or_else(|| wrong_count("fewer"))?, &mut rest);
            let value = field.and_then(|field| {
                if field.is_empty() { Ok(Value::Null) } else { scalar::parse(&field, &column.ty) }
            });
            row.push(value.map_err(|error| error.in_field(&column.name))?);
        }
        rest.map_or(Ok(()), |_| Err(wrong_count("more")))
    }

    /// Reads the field at the start of `text`. It sets `rest` to the text of the next fields.
    fn field<'a>(&self, text: &'a str, rest: &mut Option<&'a str>) -> Outcome<Cow<'a, str>> {
        let (field, after) = match text.strip_prefix('"') {
            Some(quoted) => {
                let (field, after) = unquote(quoted)?;
                let is_padding = |it: char| it != self.delimiter && matches!(it, ' ' | '\t');
                (field, after.trim_start_matches(is_padding))
            }
            None => {
                let end = text.find([self.delimiter, '\r', '\n']).unwrap_or(text.len());
                let (field, after) = text.split_at(end);
                (Cow::Borrowed(field), after)
            }
        };
        *rest = after.strip_prefix(self.delimiter);
        if rest.is_none() && !after.trim_start_matches(['\r', '\n']).is_empty() {
            return Err(FormatError::data("expected a delimiter or the end of the record"));
        }
        Ok(field)
    }

    pub fn write(&self, row: &[Value], out: &mut Vec<u8>) -> Outcome {
        let mut buffer = [0; 4];
        let delimiter = self.delimiter.encode_utf8(&mut buffer).as_bytes();
        for (index, (value, column)) in row.iter().zip(&self.columns).enumerate() {
            if index > 0 {
                out.extend_from_slice(delimiter);
            }
            if value.is_null() {
                continue;
            }
            let start = out.len();
            scalar::print_text(value, out).map_err(|error| error.in_field(&column.name))?;
            if needs_quotes(out.get(start..).unwrap_or_default(), index, delimiter) {
                let field = out.split_off(start);
                out.push(b'"');
                for byte in field {
                    out.extend(std::iter::repeat_n(byte, if byte == b'"' { 2 } else { 1 }));
                }
                out.push(b'"');
            }
        }
        Ok(())
    }
}

/// Splits the text after an opening quote into the field and the text after the closing quote.
fn unquote(text: &str) -> Outcome<(Cow<'_, str>, &str)> {
    let unclosed = || FormatError::data("the closing quote is missing");
    let (first, mut rest) = text.split_once('"').ok_or_else(unclosed)?;
    let mut field = Cow::Borrowed(first);
    while let Some(after_pair) = rest.strip_prefix('"') {
        let part;
        (part, rest) = after_pair.split_once('"').ok_or_else(unclosed)?;
        field.to_mut().extend(["\"", part]);
    }
    Ok((field, rest))
}

/// ksqlDB quotes more fields than RFC 4180 asks for. The bytes of a key decide its partition, so
/// this writer quotes the same fields.
fn needs_quotes(field: &[u8], index: usize, delimiter: &[u8]) -> bool {
    let (Some(first), Some(last)) = (field.first(), field.last()) else { return index == 0 };
    (index == 0 && !first.is_ascii_alphanumeric())
        || *first <= b'#'
        || *last <= b' '
        || field.iter().any(|byte| matches!(byte, b'"' | b'\r' | b'\n'))
        || field.windows(delimiter.len()).any(|window| window == delimiter)
}
