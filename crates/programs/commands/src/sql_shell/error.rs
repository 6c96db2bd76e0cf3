//! The reasons why a script stops.

use std::io;
use std::path::Path;

use headwater_sql_syntax::{Position, SqlError};

/// The reason why a script stopped. The text may hold control characters.
#[derive(Debug, thiserror::Error)]
pub enum ShellError {
    /// The shell or the server refused a statement, or a query failed.
    #[error("{0}")]
    Refused(String),
    /// The server wants a login, or another one.
    #[error("{0}")]
    Login(String),
    /// The server did not answer, or the connection broke.
    #[error("no answer from {url}: {error}")]
    Unreachable {
        /// The server.
        url: String,
        /// The cause.
        error: io::Error,
    },
    /// The user pressed Ctrl-C at the prompt.
    #[error("Interrupted.")]
    Interrupted,
    /// The shell cannot write its results.
    #[error(transparent)]
    Output(#[from] io::Error),
}

impl From<SqlError> for ShellError {
    fn from(error: SqlError) -> Self {
        Self::Refused(error.to_string())
    }
}

impl ShellError {
    /// Turns the server's place within a statement into a place within the script. A refusal without a place
    /// gets the statement's start.
    pub(crate) fn in_statement_at(self, start: Position) -> Self {
        let Self::Refused(text) = &self else { return self };
        let (position, message) = match place_of(text) {
            Some((Position { line: 1, column }, message)) => (
                Position { column: start.column.saturating_add(column.saturating_sub(1)), ..start },
                message,
            ),
            Some((Position { line, column }, message)) => (
                Position { line: start.line.saturating_add(line.saturating_sub(1)), column },
                message,
            ),
            None => (start, text.as_str()),
        };
        SqlError::at(position, message).into()
    }

    pub(crate) fn in_file(self, path: &Path) -> Self {
        match self {
            Self::Refused(text) => Self::Refused(format!("{}: {text}", path.display())),
            other => other,
        }
    }
}

/// Reads back what [`SqlError`] prints.
fn place_of(text: &str) -> Option<(Position, &str)> {
    let (place, message) = text.strip_prefix("line ")?.split_once(": ")?;
    let (line, column) = place.split_once(", column ")?;
    Some((Position { line: line.parse().ok()?, column: column.parse().ok()? }, message))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_place_counts_in_the_script() {
        let moved = |line, column| {
            let error = ShellError::from(SqlError::at(Position { line, column }, "a: b"));
            error.in_statement_at(Position { line: 10, column: 5 }).to_string()
        };
        assert_eq!(moved(1, 3), "line 10, column 7: a: b");
        assert_eq!(moved(2, 3), "line 11, column 3: a: b");
        assert_eq!(moved(0, 0), "line 10, column 5: a: b");
    }
}
