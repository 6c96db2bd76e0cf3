//! Decides whether an error is the one that a test expects.

use crate::case::short;

/// ksqlDB's words for a statement that it cannot parse, in lower case.
const SYNTAX_WORDS: [&str; 3] = ["syntax error", "failed to prepare statement", "parsefailed"];

/// The error that must end a test.
#[derive(Clone, Copy, Default)]
pub(crate) struct Expected<'a> {
    pub class: &'a str,
    pub message: &'a str,
    /// The test is in the form of ksqlDB's tests of its REST API.
    pub is_of_rest_api: bool,
}

/// The circumstances of an error.
#[derive(Clone, Copy, Default)]
pub(crate) struct Place {
    /// The statement could not be parsed.
    pub is_syntax: bool,
    /// Further statements follow.
    pub is_early: bool,
}

impl Expected<'_> {
    /// Whether the test was written for ksqlDB, whose messages differ from ours.
    pub fn is_of_ksqldb(&self) -> bool {
        self.is_of_rest_api || self.class.contains('.')
    }

    pub fn check(&self, error: &str, place: Place) -> Result<(), String> {
        let (message, class) = (self.message.to_lowercase(), self.class.to_lowercase());
        if !message.is_empty() && error.to_lowercase().contains(&message) {
            return Ok(());
        }
        let wants_syntax = SYNTAX_WORDS.iter().any(|it| message.contains(it) || class.contains(it));
        // Our parser also rejects some well-formed statements, which ksqlDB rejects only later.
        let is_syntax = place.is_syntax && (!self.is_of_ksqldb() || error.contains("Expected "));
        let expected = if is_syntax && !wants_syntax {
            "another error than a syntax error".to_owned()
        } else if !message.is_empty() && !self.is_of_ksqldb() && !is_syntax {
            format!("an error with the words \"{}\"", short(self.message))
        } else if place.is_early {
            "an error in the last statement".to_owned()
        } else {
            return Ok(());
        };
        Err(format!("expected {expected}, but found: {error}"))
    }
}
