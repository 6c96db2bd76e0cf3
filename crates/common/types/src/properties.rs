//! Reads the text of a Java properties file, by Java's rules.
//!
//! `#` and `!` begin comment lines; `=`, `:` or white space ends a key; a backslash at the end of a
//! line joins it with the next, whose leading white space is dropped; `\n`, `\t`, `\r`, `\f`,
//! `\uXXXX` and `\` before any other character are escapes, in keys too. Values keep their trailing
//! white space here; a config's type trims it later.
//!
//! Java keeps the last value of a repeated key, and drops the others in silence. [`repeats`] finds such keys in any
//! format. A reader refuses them, as [`pairs`] does, or reports them.
//!
//! ```
//! let entries = headwater_types::properties::parse("linger.ms = 20\n# not this\n")?;
//! assert_eq!((entries[0].key.as_str(), entries[0].value.as_str()), ("linger.ms", "20"));
//! # Ok::<(), headwater_types::properties::BadEscape>(())
//! ```

use std::collections::BTreeMap;
use std::fmt;
use std::iter::Peekable;
use std::str::Chars;

/// One entry of a file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    /// The line where it begins, counted from 1.
    pub line: usize,
    /// Its name.
    pub key: String,
    /// Its value.
    pub value: String,
}

/// A `\u` that is not followed by four hex digits. Java rejects it too.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BadEscape {
    /// The line of the entry, counted from 1.
    pub line: usize,
}

impl std::fmt::Display for BadEscape {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "line {}: `\\u` needs four hexadecimal digits", self.line)
    }
}

impl std::error::Error for BadEscape {}

/// A key that has two different values. It holds neither, because they may be secret.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Repeat {
    /// The key.
    pub key: String,
    /// The lines of the two values, if the source has lines.
    pub lines: Option<(usize, usize)>,
}

impl Repeat {
    /// The warning of a server, which reads `source` all the same.
    pub fn warning(&self, source: &str) -> String {
        format!("{source}: {self}. The last value is in effect")
    }
}

impl fmt::Display for Repeat {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} has two values", self.key)?;
        match self.lines {
            Some((first, second)) if first == second => write!(f, ", both in line {first}")?,
            Some((first, second)) => write!(f, ", in lines {first} and {second}")?,
            None => {}
        }
        f.write_str("; give it only once (if it takes a list, put commas between the items)")
    }
}

impl std::error::Error for Repeat {}

/// The reason why [`pairs`] refuses a text.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TextError {
    /// The text has an invalid escape.
    Escape(BadEscape),
    /// A key has two different values.
    Repeat(Repeat),
}

/// Finds each value that replaces a different one of the same key. An item is a key, its value and its line.
pub fn repeats<'a>(
    items: impl IntoIterator<Item = (&'a str, &'a str, Option<usize>)>,
) -> Vec<Repeat> {
    let (mut seen, mut found) = (BTreeMap::new(), Vec::new());
    for (key, value, line) in items {
        if let Some((earlier, earlier_line)) = seen.insert(key, (value, line))
            && earlier.trim() != value.trim()
        {
            found.push(Repeat { key: key.to_owned(), lines: earlier_line.zip(line) });
        }
    }
    found
}

/// [`repeats`] for the entries of a file.
pub fn repeated_entries(entries: &[Entry]) -> Vec<Repeat> {
    repeats(entries.iter().map(|it| (it.key.as_str(), it.value.as_str(), Some(it.line))))
}

/// Returns all keys with their values, in order.
///
/// # Errors
/// The text has an invalid escape, or a key has two different values.
pub fn pairs(text: &str) -> Result<Vec<(String, String)>, TextError> {
    let entries = parse(text).map_err(TextError::Escape)?;
    match repeated_entries(&entries).into_iter().next() {
        Some(repeat) => Err(TextError::Repeat(repeat)),
        None => Ok(entries.into_iter().map(|entry| (entry.key, entry.value)).collect()),
    }
}

/// Returns all entries in order. A duplicate key is returned twice, and the later entry wins.
///
/// # Errors
/// The text has an invalid escape.
pub fn parse(text: &str) -> Result<Vec<Entry>, BadEscape> {
    let mut entries = Vec::new();
    // A byte-order mark is not part of the first key.
    let text = text.strip_prefix('\u{feff}').unwrap_or(text);
    for (line, content) in logical_lines(text) {
        let bad = || BadEscape { line };
        let mut chars = content.chars().peekable();
        let key = take_key(&mut chars).ok_or_else(bad)?;
        skip_blanks(&mut chars);
        if chars.next_if(|c| matches!(c, '=' | ':')).is_some() {
            skip_blanks(&mut chars);
        }
        let value = take_rest(&mut chars).ok_or_else(bad)?;
        entries.push(Entry { line, key, value });
    }
    Ok(entries)
}

/// Joins continued lines and drops blank and comment lines; escapes are still in the text.
fn logical_lines(text: &str) -> Vec<(usize, String)> {
    let mut out = Vec::new();
    let mut open: Option<(usize, String)> = None;
    for (index, natural) in split_lines(text).into_iter().enumerate() {
        let stripped = natural.trim_start_matches(is_blank);
        // As long as it is empty, a continued line may still turn out to be a comment.
        let begun = open.take().filter(|(_, content): &(usize, String)| !content.is_empty());
        let (start, mut content) = match begun {
            // Comments and blank lines mean nothing special inside a continuation.
            Some(begun) => begun,
            None if stripped.is_empty() || stripped.starts_with(['#', '!']) => continue,
            None => (index + 1, String::new()),
        };
        let backslashes = stripped.chars().rev().take_while(|c| *c == '\\').count();
        if backslashes % 2 == 1 {
            content.push_str(stripped.strip_suffix('\\').unwrap_or(stripped));
            open = Some((start, content));
        } else {
            content.push_str(stripped);
            out.push((start, content));
        }
    }
    out.extend(open.filter(|(_, content)| !content.is_empty()));
    out
}

/// Lines end with `\n`, `\r` or `\r\n`.
fn split_lines(text: &str) -> Vec<&str> {
    text.split('\n').flat_map(|line| line.strip_suffix('\r').unwrap_or(line).split('\r')).collect()
}

fn is_blank(c: char) -> bool {
    matches!(c, ' ' | '\t' | '\u{c}')
}

fn skip_blanks(chars: &mut Peekable<Chars<'_>>) {
    while chars.next_if(|c| is_blank(*c)).is_some() {}
}

fn take_key(chars: &mut Peekable<Chars<'_>>) -> Option<String> {
    let mut key = String::new();
    while let Some(c) = chars.next_if(|c| !is_blank(*c) && !matches!(c, '=' | ':')) {
        key.push(if c == '\\' { escaped(chars)? } else { c });
    }
    Some(key)
}

fn take_rest(chars: &mut Peekable<Chars<'_>>) -> Option<String> {
    let mut value = String::new();
    while let Some(c) = chars.next() {
        value.push(if c == '\\' { escaped(chars)? } else { c });
    }
    Some(value)
}

/// The character that a backslash and what follows stand for. Half a surrogate pair, which Java
/// would keep, becomes the replacement character: our texts are Unicode.
fn escaped(chars: &mut Peekable<Chars<'_>>) -> Option<char> {
    Some(match chars.next() {
        Some('n') => '\n',
        Some('t') => '\t',
        Some('r') => '\r',
        Some('f') => '\u{c}',
        Some('u') => {
            let high = hex4(chars)?;
            if !(0xD800..0xDC00).contains(&high) {
                return Some(char::from_u32(high).unwrap_or(char::REPLACEMENT_CHARACTER));
            }
            let mut ahead = chars.clone();
            let low = match (ahead.next(), ahead.next()) {
                (Some('\\'), Some('u')) => hex4(&mut ahead)?,
                _ => return Some(char::REPLACEMENT_CHARACTER),
            };
            if !(0xDC00..0xE000).contains(&low) {
                return Some(char::REPLACEMENT_CHARACTER);
            }
            *chars = ahead;
            let code = 0x1_0000 + ((high - 0xD800) << 10) + (low - 0xDC00);
            char::from_u32(code).unwrap_or(char::REPLACEMENT_CHARACTER)
        }
        Some(other) => other,
        // A backslash at the very end of the file.
        None => '\\',
    })
}

fn hex4(chars: &mut Peekable<Chars<'_>>) -> Option<u32> {
    let mut code = 0;
    for _ in 0..4 {
        code = code * 16 + chars.next()?.to_digit(16)?;
    }
    Some(code)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pairs(text: &str) -> Vec<(String, String)> {
        super::pairs(text).unwrap()
    }

    #[test]
    fn a_key_may_repeat_only_with_the_same_value() {
        assert_eq!(pairs("a=1\nb=2\na = 1 ").len(), 3);
        let repeat = Repeat { key: "a".into(), lines: Some((1, 4)) };
        assert!(repeat.to_string().starts_with("a has two values, in lines 1 and 4;"));
        assert!(repeat.warning("f").ends_with("The last value is in effect"));
        assert_eq!(super::pairs("a=1\nb=2\n\na="), Err(TextError::Repeat(repeat)));
        assert_eq!(repeats([("a", "1", None), ("a", "2", None), ("a", "3", None)]).len(), 2);
    }

    fn one(text: &str) -> (String, String) {
        let mut all = pairs(text);
        assert_eq!(all.len(), 1, "{text:?} gave {all:?}");
        all.remove(0)
    }

    #[test]
    fn every_separator_ends_a_key() {
        for text in ["a=b", "a:b", "a b", "a\tb", "a = b", "a : b", "  a=b", "a  =  b", "a\u{c}b"] {
            assert_eq!(one(text), ("a".into(), "b".into()), "{text:?}");
        }
    }

    #[test]
    fn only_the_first_separator_counts() {
        assert_eq!(one("a==b"), ("a".into(), "=b".into()));
        assert_eq!(one("a = = b"), ("a".into(), "= b".into()));
        assert_eq!(
            one("listeners=A://h:1,B://h:2"),
            ("listeners".into(), "A://h:1,B://h:2".into())
        );
        assert_eq!(one("a b=c"), ("a".into(), "b=c".into()));
    }

    #[test]
    fn keys_without_value_and_values_without_key() {
        assert_eq!(one("a"), ("a".into(), "".into()));
        assert_eq!(one("a="), ("a".into(), "".into()));
        assert_eq!(one("=b"), ("".into(), "b".into()));
    }

    #[test]
    fn comments_and_blank_lines_are_skipped() {
        assert_eq!(pairs("# x=1\n  ! y=2\n\n \t \nz=3 # kept"), [("z".into(), "3 # kept".into())]);
        assert_eq!(one("# ends with a backslash \\\na=b"), ("a".into(), "b".into()));
    }

    #[test]
    fn a_backslash_at_the_end_joins_lines() {
        assert_eq!(one("a=b,\\\n    c,\\\n\td"), ("a".into(), "b,c,d".into()));
        assert_eq!(one("a=b\\\n# not a comment"), ("a".into(), "b# not a comment".into()));
        assert_eq!(one("a=b\\\\"), ("a".into(), "b\\".into()), "an escaped backslash does not");
        assert_eq!(one("a=b\\\\\\\nc"), ("a".into(), "b\\c".into()));
        assert_eq!(one("ke\\\n  y=v"), ("key".into(), "v".into()));
        assert_eq!(one("a=b\\"), ("a".into(), "b".into()), "nothing follows");
        assert_eq!(one("\\\n# still a comment\na=b"), ("a".into(), "b".into()));
        assert_eq!(pairs("\\\n\n\\"), []);
    }

    #[test]
    fn escapes_work_in_keys_and_values() {
        assert_eq!(one(r"a\ b\=c\:d = e\tf\nA\q"), ("a b=c:d".into(), "e\tf\nAq".into()));
        assert_eq!(one(r"a=\u00e9\ud83d\ude00"), ("a".into(), "é😀".into()));
        assert_eq!(one(r"a=\ud83dx"), ("a".into(), "\u{fffd}x".into()));
        assert_eq!(one(r"path=C:\\data"), ("path".into(), r"C:\data".into()));
        assert_eq!(parse("ok=1\na=\\u00g1"), Err(BadEscape { line: 2 }));
        assert_eq!(parse("a=\\u12"), Err(BadEscape { line: 1 }));
    }

    #[test]
    fn all_line_ends_and_trailing_space() {
        assert_eq!(
            pairs("a=1\r\nb=2\rc=3\n"),
            [("a".into(), "1".into()), ("b".into(), "2".into()), ("c".into(), "3".into())]
        );
        assert_eq!(one("a=b  "), ("a".into(), "b  ".into()));
        assert_eq!(one("\u{feff}a=b"), ("a".into(), "b".into()));
    }

    #[test]
    fn entries_record_their_first_line() {
        let lines: Vec<usize> =
            parse("#\na=1\\\n2\n\nb=3").unwrap().into_iter().map(|e| e.line).collect();
        assert_eq!(lines, [2, 5]);
    }
}
