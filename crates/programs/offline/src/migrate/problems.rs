//! The parts of Kafka's cluster that a migration would lose.

use serde::Serialize;

/// One part that would be lost, or would behave differently.
#[derive(Clone, Debug, Serialize)]
pub struct Problem {
    /// The name under which the operator can give it up. `None` if that is impossible.
    pub item: Option<String>,
    /// Describes the loss.
    pub message: String,
    /// Whether the operator has given it up.
    pub accepted: bool,
}

pub struct Problems<'a> {
    without: &'a [String],
    pub all: Vec<Problem>,
}

impl<'a> Problems<'a> {
    pub fn new(without: &'a [String]) -> Self {
        Self { without, all: Vec::new() }
    }

    pub fn add(&mut self, item: &str, message: String) {
        let accepted = self.without.iter().any(|given| given == item);
        self.all.push(Problem { item: Some(item.to_owned()), message, accepted });
    }

    /// Adds a problem that cannot be accepted.
    pub fn refuse(&mut self, message: String) {
        self.all.push(Problem { item: None, message, accepted: false });
    }
}
