//! Puts names and texts into SQL so that they stay data.

/// The name of a table, a column or the like, in double quotes.
pub fn quote_name(name: &str) -> String {
    format!("\"{}\"", name.replace('"', "\"\""))
}

/// A text as a literal of SQL. It is right under each value of `standard_conforming_strings`.
///
/// The commands of the replication protocol do not know the form `E'...'` that a backslash needs.
pub fn quote_text(text: &str) -> String {
    let prefix = if text.contains('\\') { "E" } else { "" };
    format!("{prefix}'{}'", text.replace('\'', "''").replace('\\', "\\\\"))
}
