//! Guesses how to show bytes without a schema: as JSON, as text, or else in hex.
//!
//! The REST proxy, the console, SQL's `PRINT` and the command line allow different control characters, because only
//! some of them write to a terminal.

use serde_json::value::RawValue;

#[derive(Debug, PartialEq, Eq)]
pub enum Guess<'a> {
    Json(&'a str),
    Text(&'a str),
    Bytes,
}

/// Takes the first form that fits. A text counts as JSON only if `may_be_json` takes it, because `7` is a text too.
pub fn guess(
    bytes: &[u8],
    may_be_json: impl Fn(&str) -> bool,
    allows_control: impl Fn(char) -> bool,
) -> Guess<'_> {
    match str::from_utf8(bytes) {
        Ok(text) if may_be_json(text) && serde_json::from_str::<&RawValue>(text).is_ok() => {
            Guess::Json(text)
        }
        _ => readable(bytes, allows_control).map_or(Guess::Bytes, Guess::Text),
    }
}

/// The bytes as text, if they are UTF-8 and each control character is a tab, a line break, or allowed.
pub fn readable(bytes: &[u8], allows_control: impl Fn(char) -> bool) -> Option<&str> {
    let text = str::from_utf8(bytes).ok()?;
    let is_layout = |byte: u8| matches!(byte, b'\t' | b'\n' | b'\r');
    let may_be_control =
        |byte: u8| ((byte < b' ') & !is_layout(byte)) | matches!(byte, 0x7f | 0xc2);
    let is_plain = |it: char| !it.is_control() || is_layout(it as u8) || allows_control(it);
    // The fold has no branch, so the compiler tests many bytes at once.
    let needs_check = bytes.iter().fold(false, |found, byte| found | may_be_control(*byte));
    (!needs_check || text.chars().all(is_plain)).then_some(text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_form_that_fits_is_taken() {
        for (text, expected) in [
            ("[\"\u{7f}\"]", Guess::Json("[\"\u{7f}\"]")),
            ("[a", Guess::Text("[a")),
            ("7", Guess::Text("7")),
            ("°\t\r\n\u{c}", Guess::Text("°\t\r\n\u{c}")),
            ("\u{1b}", Guess::Bytes),
            ("\u{7f}", Guess::Bytes),
            ("\u{9b}", Guess::Bytes),
        ] {
            assert_eq!(
                guess(text.as_bytes(), |it| it.starts_with('['), |it| it == '\u{c}'),
                expected
            );
        }
    }
}
