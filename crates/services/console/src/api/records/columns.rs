//! Fields as columns. The server finds them, because a row has only the beginning of a large value.
//!
//! A column is `key.PATH`, `value.PATH` or `headers.NAME`. A path has dots between its names, and counts items from 0.

use crate::failure::{Failure, Outcome};
use headwater_formats::json::scan::{Scanner, parts};

const COLUMNS_MAX: usize = 20;
/// It also bounds the depth of a search.
const COLUMN_BYTES_MAX: usize = 256;

pub(super) fn check(columns: &[String]) -> Outcome<()> {
    if columns.len() > COLUMNS_MAX || columns.iter().any(|it| it.len() > COLUMN_BYTES_MAX) {
        return Err(Failure::bad(format!(
            "The table can have at most {COLUMNS_MAX} columns of fields, with names of {COLUMN_BYTES_MAX} bytes"
        )));
    }
    Ok(())
}

/// The text at a path in valid JSON. A name may hold dots itself, so each name that begins the path is tried.
pub(super) fn find<'a>(json: &'a str, path: &str) -> Option<&'a str> {
    let json = json.trim();
    let mut parts = parts(json);
    let below = |name: &str, text: &'a str| match path.strip_prefix(name)? {
        "" => Some(text),
        rest => find(text, rest.strip_prefix('.')?),
    };
    if json.starts_with('[') {
        let index = path.split('.').next()?;
        return below(index, parts.nth(index.parse().ok()?)?);
    }
    std::iter::from_fn(|| parts.next().zip(parts.next()))
        .find_map(|(name, text)| below(&Scanner::new(name).string().ok()?, text))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_path_finds_members_items_and_names_with_dots() {
        let json =
            r#" {"ab":0, "a": {"b": [1, {"c": null}]}, "a.x": "dot", "\u00f8": 9007199254740993} "#;
        for (path, text) in [
            ("a.b.0", Some("1")),
            ("a.b.1", Some(r#"{"c": null}"#)),
            ("a.b.1.c", Some("null")),
            ("a.x", Some(r#""dot""#)),
            ("ø", Some("9007199254740993")),
            ("a.b.2", None),
            ("a.x.y", None),
            ("", None),
        ] {
            assert_eq!(find(json, path), text, "{path}");
        }
    }

    #[test]
    fn columns_have_limits() {
        assert!(check(&vec!["x".repeat(COLUMN_BYTES_MAX); COLUMNS_MAX]).is_ok());
        assert!(check(&vec![String::new(); COLUMNS_MAX + 1]).is_err());
        assert!(check(&["x".repeat(COLUMN_BYTES_MAX + 1)]).is_err());
    }
}
