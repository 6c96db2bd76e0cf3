//! The ways in which a schema or a name is refused.

/// A text is not a valid schema. The message names the line and column, or the field.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{reason}")]
pub struct InvalidSchema {
    reason: String,
}

impl InvalidSchema {
    /// A refusal for this reason.
    pub fn new(reason: impl Into<String>) -> Self {
        Self { reason: reason.into() }
    }

    /// Why the schema was refused.
    pub fn reason(&self) -> &str {
        &self.reason
    }
}

/// A text names no [`SchemaType`](crate::SchemaType) or no [`Compatibility`](crate::Compatibility).
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{name:?} is not a {kind}; use one of {known}")]
pub struct UnknownName {
    name: String,
    kind: &'static str,
    known: String,
}

impl UnknownName {
    pub(crate) fn new(name: &str, kind: &'static str, known: &[&str]) -> Self {
        Self { name: name.to_owned(), kind, known: known.join(", ") }
    }
}
