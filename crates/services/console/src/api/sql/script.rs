//! Reads a whole script before any of it runs: the permission that each statement needs, and the names that it deletes.

use super::ask;
use crate::services::Link;
use headwater_sql_syntax::{
    Listing, Position, SqlError, SqlType, Statement, Types, Variables, split,
};
use std::collections::BTreeMap;

const STATEMENTS_MAX: usize = 200;
/// The words of a statement in the audit log. `CREATE OR REPLACE SOURCE STREAM IF NOT EXISTS name` has so many.
const LOGGED_WORDS_MAX: usize = 9;
const SCRIPT_BYTES_MAX: usize = 1 << 20;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Effect {
    Looks,
    ReadsRecords,
    Changes,
}

pub(super) struct Step {
    /// The variables are replaced, so the server runs exactly the statement that the console has judged.
    pub text: String,
    pub start: Position,
    /// The server may know statements that the console does not.
    pub parsed: Result<Statement, SqlError>,
    /// Only `LIST VARIABLES` has them.
    pub variables: BTreeMap<String, String>,
}

pub(super) async fn read(sql: &Link, script: &str) -> Result<Vec<Step>, SqlError> {
    let mut steps = parse(script, Types::new())?;
    // A statement may use a type of the catalogue. Only the type's name matters here.
    if steps.iter().any(|step| step.parsed.is_err()) {
        let answers = ask(sql, "LIST TYPES;").await.unwrap_or_default();
        let names = answers.pointer("/0/types").and_then(|it| it.as_object()).into_iter().flatten();
        steps = parse(script, names.map(|(name, _)| (name.clone(), SqlType::String)).collect())?;
    }
    Ok(steps)
}

fn parse(script: &str, types: Types) -> Result<Vec<Step>, SqlError> {
    let too_long = || {
        SqlError::new(format!(
            "The console runs at most {STATEMENTS_MAX} statements and {SCRIPT_BYTES_MAX} bytes at once."
        ))
    };
    let pieces =
        if script.len() <= SCRIPT_BYTES_MAX { split(script)? } else { return Err(too_long()) };
    let (mut steps, mut variables, mut bytes) = (Vec::new(), Variables::default(), 0);
    for piece in pieces {
        // ksqlDB needs the semicolon.
        let text = format!("{};", piece.substituted(&variables)?.trim_end_matches(';'));
        bytes += text.len();
        if steps.len() == STATEMENTS_MAX || bytes > SCRIPT_BYTES_MAX {
            return Err(too_long());
        }
        let parsed = piece.parse(&types, &variables);
        let mut step = Step { text, start: piece.start, parsed, variables: BTreeMap::new() };
        match &step.parsed {
            Ok(Statement::Define { name, value }) => variables.define(name, value),
            Ok(Statement::Undefine(name)) => variables.undefine(name),
            Ok(Statement::List(Listing::Variables)) => {
                step.variables
                    .extend(variables.iter().map(|it| (it.0.to_owned(), it.1.to_owned())));
            }
            Ok(Statement::RunScript(_)) => {
                return Err(SqlError::at(
                    piece.start,
                    "The console cannot read files. Paste the script's statements.",
                ));
            }
            _ => {}
        }
        steps.push(step);
    }
    Ok(steps)
}

impl Step {
    pub fn starts_with(&self, word: &str) -> bool {
        self.text
            .split(|c: char| !c.is_ascii_alphabetic())
            .next()
            .is_some_and(|it| it.eq_ignore_ascii_case(word))
    }

    /// The beginning of the statement, for the audit log. It ends before any value or comment, because those may be secrets.
    pub fn without_values(&self) -> String {
        let marks =
            ["(", "'", "=", ";", "--", "/*"].into_iter().filter_map(|it| self.text.find(it));
        let start = self.text.get(..marks.min().unwrap_or(0)).unwrap_or_default();
        start.split_whitespace().take(LOGGED_WORDS_MAX).collect::<Vec<_>>().join(" ")
    }

    /// A statement that does not parse counts as a change.
    pub fn effect(&self) -> Effect {
        use Statement::*;
        match self.parsed {
            Ok(Query(_) | Print { .. }) => Effect::ReadsRecords,
            Ok(
                List(_)
                | Describe(_)
                | Explain(_)
                | ExplainQuery(_)
                | AssertTopic { .. }
                | AssertSchema { .. },
            ) => Effect::Looks,
            Ok(Set { .. } | Unset(_) | Define { .. } | Undefine(_)) => Effect::Looks,
            _ => Effect::Changes,
        }
    }

    /// The name that the user must type before the statement runs.
    pub fn deletes(&self) -> Option<&str> {
        use Statement::*;
        match &self.parsed {
            Ok(
                Drop { name, .. }
                | DropType { name, .. }
                | DropConnector { name, .. }
                | ResetQuery { id: name, .. }
                | Terminate(Some(name)),
            ) => Some(&name.text),
            Ok(Terminate(None)) => Some("ALL"),
            Ok(_) => None,
            Err(_) => {
                ["DROP", "RESET", "TERMINATE"].into_iter().find(|word| self.starts_with(word))
            }
        }
    }

    /// Turns the server's place within this statement into a place within the script.
    pub fn place(&self, message: &str) -> SqlError {
        let Position { line: first, column: indent } = self.start;
        match place_in(message) {
            Some((1, column, rest)) => SqlError::at(
                Position { line: first, column: indent.saturating_add(column.saturating_sub(1)) },
                rest,
            ),
            Some((line, column, rest)) => SqlError::at(
                Position { line: first.saturating_add(line.saturating_sub(1)), column },
                rest,
            ),
            None => SqlError::at(self.start, message),
        }
    }
}

/// Reads `line 2, column 7: ..`, or ksqlDB's `line 2:7: ..`.
fn place_in(message: &str) -> Option<(u32, u32, &str)> {
    let (place, rest) = message.strip_prefix("line ")?.split_once(": ")?;
    let (line, column) = place.split_once(", column ").or_else(|| place.split_once(':'))?;
    Some((line.parse().ok()?, column.parse().ok()?, rest))
}
