//! The syntax of an Iceberg partition spec. The broker checks a topic's setting with it, and the Iceberg sink reads it.

use std::fmt;

/// Turns a column's value into that of a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Transform {
    /// The value itself.
    Identity,
    /// Always null.
    Void,
    /// The years since 1970.
    Year,
    /// The months since 1970.
    Month,
    /// The date.
    Day,
    /// The hours since 1970.
    Hour,
    /// The hash modulo this count.
    Bucket(u32),
    /// The value, cut to this width.
    Truncate(u32),
}

/// One item of a partition spec.
#[derive(Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Term {
    /// The column's path, with dots.
    pub column: String,
    /// A bare column has `Identity`.
    pub transform: Transform,
}

impl Term {
    /// The name that Iceberg's Java library gives the partition field.
    pub fn name(&self) -> String {
        match self.transform {
            Transform::Identity => self.column.clone(),
            Transform::Bucket(_) => format!("{}_bucket", self.column),
            Transform::Truncate(_) => format!("{}_trunc", self.column),
            other => format!("{}_{other}", self.column),
        }
    }
}

/// Reads a list such as `region, day(created), bucket(id, 16)`.
///
/// # Errors
/// The reason names the first wrong item.
pub fn parse_terms(text: &str) -> Result<Vec<Term>, String> {
    // Spark and Redpanda write the list in parentheses.
    let text = text.trim();
    let text = text.strip_prefix('(').and_then(|it| it.strip_suffix(')')).unwrap_or(text);
    let mut is_inside = false;
    let items = text.split(|it| {
        is_inside = it == '(' || is_inside && it != ')';
        it == ',' && !is_inside
    });
    let term = |item: &str| {
        parse_term(item).ok_or_else(|| {
            format!("{item} is not COLUMN, year, month, day or hour(COLUMN), or bucket or truncate(COLUMN, N)")
        })
    };
    items.map(str::trim).filter(|it| !it.is_empty()).map(term).collect()
}

fn parse_term(item: &str) -> Option<Term> {
    let (column, transform) = match item.split_once('(') {
        None => (item, "identity".to_owned()),
        Some((name, rest)) => {
            let (name, inner) = (name.trim(), rest.strip_suffix(')')?);
            match inner.split_once(',') {
                Some((column, width)) if width.trim().parse::<i64>().is_ok() => {
                    (column, format!("{name}[{}]", width.trim()))
                }
                // Spark and Redpanda write the width first.
                Some((width, column)) => (column, format!("{name}[{}]", width.trim())),
                None => (inner, name.strip_suffix('s').unwrap_or(name).to_owned()),
            }
        }
    };
    let column =
        Some(column.trim()).filter(|it| !it.is_empty() && !it.contains(['(', ')', ',']))?;
    Some(Term { column: column.to_owned(), transform: Transform::parse(&transform)? })
}

const NAMES: [(&str, Transform); 6] = [
    ("identity", Transform::Identity),
    ("void", Transform::Void),
    ("year", Transform::Year),
    ("month", Transform::Month),
    ("day", Transform::Day),
    ("hour", Transform::Hour),
];

impl Transform {
    /// Reads the form in a table's metadata, such as `bucket[16]`.
    pub fn parse(text: &str) -> Option<Self> {
        let Some((name, rest)) = text.split_once('[') else {
            return NAMES.iter().find(|it| it.0 == text).map(|it| it.1);
        };
        let width = rest.strip_suffix(']')?.parse::<i32>().ok().filter(|it| *it > 0)?;
        match name {
            "bucket" => Some(Self::Bucket(width.unsigned_abs())),
            "truncate" => Some(Self::Truncate(width.unsigned_abs())),
            _ => None,
        }
    }
}

impl fmt::Display for Transform {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Bucket(count) => write!(f, "bucket[{count}]"),
            Self::Truncate(width) => write!(f, "truncate[{width}]"),
            _ => f.write_str(NAMES.iter().find(|it| it.1 == *self).map_or("", |it| it.0)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_list_may_have_the_syntax_of_spark() {
        let expected = [("a.b", Transform::Hour), ("id", Transform::Bucket(16))]
            .map(|(column, transform)| Term { column: column.to_owned(), transform });
        assert_eq!(parse_terms(" (hour(a.b), bucket(16, id)) ").unwrap(), expected);
        assert!(parse_terms("()").unwrap().is_empty());
        for text in ["(a), (b)", "(day(a)", "bucket(0, a)", "bucket(a, b)", "bucket(4, a, b)"] {
            assert!(parse_terms(text).is_err(), "{text}");
        }
    }

    #[test]
    fn a_list_splits_outside_parentheses() {
        let terms = parse_terms("a, days(b.c),bucket(d, 4)").unwrap();
        let found =
            Vec::from_iter(terms.iter().map(|it| format!("{} {}", it.name(), it.transform)));
        assert_eq!(found, ["a identity", "b.c_day day", "d_bucket bucket[4]"]);
        for text in ["bucket(a)", "bucket(a, 0)", "week(a)", "day(a", "day()", "a)"] {
            assert!(parse_terms(text).is_err(), "{text}");
        }
    }
}
