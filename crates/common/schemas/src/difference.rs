//! One finding of the comparison of a reader's schema with a writer's.

use std::fmt;

/// One way in which the reader's schema differs from the writer's.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Difference {
    /// The name that Confluent's registry or Avro gives the rule, such as
    /// `READER_FIELD_MISSING_DEFAULT_VALUE`.
    pub rule: &'static str,
    /// The place in the schema, in the notation of the schema's type.
    pub path: String,
    /// A sentence for people. It names the field.
    pub message: String,
    /// Whether the reader still reads the writer's data.
    pub compatible: bool,
}

impl fmt::Display for Difference {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} at {}: {}", self.rule, self.path, self.message)
    }
}
