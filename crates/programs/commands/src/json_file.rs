//! Explains mistakes in JSON that people write, in their words and not in the parser's.

use serde::de::DeserializeOwned;
use serde_json::Error;

/// The parser's names of types, and ours.
const TYPES: [(&str, &str); 5] = [
    ("expected i32", "expected a whole number without quotes"),
    ("expected a sequence", "expected an array"),
    ("invalid type: sequence", "found an array"),
    ("invalid type: map", "found an object"),
    ("invalid type: ", "found "),
];

/// Reads a whole file's text.
///
/// # Errors
/// The line, the column and the cause of the first mistake.
pub fn parse<T: DeserializeOwned>(text: &str) -> Result<T, String> {
    serde_json::from_str(text).map_err(|error| {
        let (line, column) = (error.line(), error.column());
        format!("line {line}, column {column}: {}", cause(text.as_bytes(), &error))
    })
}

/// The cause of an error in this text, without its position.
pub fn cause(text: &[u8], error: &Error) -> String {
    let message = error.to_string();
    let message = message.rsplit_once(" at line ").map_or(message.as_str(), |(start, _)| start);
    if error.is_data() {
        return TYPES
            .iter()
            .fold(message.to_owned(), |it, (theirs, ours)| it.replace(theirs, ours));
    }
    let line = text.split(|byte| *byte == b'\n').nth(error.line().saturating_sub(1));
    let rest = line.and_then(|line| line.get(error.column().saturating_sub(1)..));
    let cause = match String::from_utf8_lossy(rest.unwrap_or_default()).chars().next() {
        _ if text.trim_ascii().is_empty() => "a JSON value is missing",
        _ if error.is_eof() => "the JSON ends too early; a closing bracket or quote is missing",
        _ if message.contains("escape") => "a backslash in a string must be written \\\\",
        _ if message.contains("trailing comma") => "JSON allows no comma before ] or }",
        _ if message.contains("control character") => {
            "a string must end on its line; write \\n for a line break and \\t for a tab"
        }
        Some('}') if message.contains("key must be") => "JSON allows no comma before }",
        Some(']') if message == "expected value" => "JSON allows no comma before ]",
        Some('N' | 'I') if message == "expected value" => {
            "JSON has no NaN, Infinity or None, and a string needs double quotes"
        }
        Some('/' | '#') => "JSON allows no comments",
        Some('\'' | '‘' | '’' | '“' | '”' | '„') => "JSON needs straight double quotes",
        Some('\u{a0}') => "JSON allows no non-breaking space between values",
        _ if message.contains("key must be") => "a field's name needs double quotes",
        _ if message.contains("unicode code point") => "the text is not UTF-8",
        _ if message.contains("trailing characters") => "more text follows the JSON value",
        _ if ["expected value", "expected ident"].contains(&message) => {
            "expected a JSON value; a string needs double quotes"
        }
        _ => message,
    };
    cause.to_owned()
}
