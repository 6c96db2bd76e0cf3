//! The error of all calls. It never shows a password or a token.

use headwater_client::typed::FormatError;
use std::fmt::Display;

/// Confluent's code for a schema id that does not exist.
const SCHEMA_NOT_FOUND: u32 = 40403;

/// A call to the registry, or a conversion of a record, has failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum RegistryError {
    /// No URL gave a whole answer in time, also after the retries.
    #[error("the registry at {url} cannot be reached: {reason}")]
    #[non_exhaustive]
    Unreachable {
        /// The URL of the last attempt.
        url: String,
        /// The failure of that attempt.
        reason: String,
    },
    /// The registry answered with an error.
    #[error("{message} (the registry's error {code})")]
    #[non_exhaustive]
    Refused {
        /// The HTTP status.
        status: u16,
        /// Confluent's `error_code`, such as 40401. It is the status if the answer has none.
        code: u32,
        /// The registry's own words.
        message: String,
    },
    /// The answer is not one of Confluent's API.
    #[error("the answer of {url} is not a schema registry's: {reason}")]
    #[non_exhaustive]
    Answer {
        /// The URL that answered.
        url: String,
        /// The fault of the answer.
        reason: String,
    },
    /// A schema is invalid, or it does not fit its use.
    #[error("{0}")]
    Schema(String),
    /// The bytes or the value of a record do not fit the schema, or name a schema that does not exist.
    #[error("{0}")]
    Record(String),
    /// A rule of the schema or of its subject applies, and this client runs no rules.
    #[error("{0}")]
    Rule(String),
    /// An import would change something that the registry holds. Each text names one conflict.
    #[error("{}", .0.join("\n"))]
    Conflicts(Vec<String>),
}

impl RegistryError {
    /// Confluent's `error_code`, if the registry refused the call.
    pub fn code(&self) -> Option<u32> {
        if let Self::Refused { code, .. } = self { Some(*code) } else { None }
    }

    /// Whether the registry said that the subject, version, schema, config or mode does not exist.
    pub fn is_not_found(&self) -> bool {
        matches!(self.code(), Some(40401..=40499))
    }

    /// Whether a later attempt may succeed without any change.
    pub fn is_retriable(&self) -> bool {
        matches!(self, Self::Unreachable { .. } | Self::Refused { status: 408 | 429 | 500.., .. })
    }

    /// Whether the record itself is at fault. A reader may skip a record only after such an error.
    pub fn is_bad_record(&self) -> bool {
        matches!(self, Self::Record(_))
    }

    pub(crate) fn schema(reason: impl Display) -> Self {
        Self::Schema(reason.to_string())
    }

    pub(crate) fn record(reason: impl Display) -> Self {
        Self::Record(reason.to_string())
    }

    /// Names the subject or the version that an answer is about.
    pub(crate) fn about(self, what: impl Display) -> Self {
        match self {
            Self::Refused { status, code, message } => {
                Self::Refused { status, code, message: format!("{what}: {message}") }
            }
            Self::Answer { url, reason } => {
                Self::Answer { url, reason: format!("{what}: {reason}") }
            }
            other => other,
        }
    }

    /// Blames the record if the registry does not know the schema that the record names.
    pub(crate) fn for_record(self, id: impl Display) -> Self {
        match self.code() {
            Some(SCHEMA_NOT_FOUND) => Self::Record(format!("the registry has no schema {id}")),
            _ => self,
        }
    }
}

impl From<RegistryError> for FormatError {
    fn from(error: RegistryError) -> Self {
        if error.is_bad_record() { Self::new(error) } else { Self::unavailable(error) }
    }
}

/// Turns "it does not exist" into `None`.
pub(crate) fn found<T>(outcome: Result<T, RegistryError>) -> Result<Option<T>, RegistryError> {
    match outcome {
        Err(error) if error.is_not_found() => Ok(None),
        outcome => outcome.map(Some),
    }
}

/// As [`found`], and also gives `None` if the registry lacks the call or the caller lacks its permission.
pub(crate) fn offered<T>(outcome: Result<T, RegistryError>) -> Result<Option<T>, RegistryError> {
    match outcome {
        Err(RegistryError::Refused { status: 403..=405 | 501, .. }) => Ok(None),
        outcome => found(outcome),
    }
}

/// Gives `None` if the registry lacks the call or one of its parameters.
pub(crate) fn understood<T>(outcome: Result<T, RegistryError>) -> Result<Option<T>, RegistryError> {
    match outcome {
        Err(RegistryError::Refused { status: 400 | 404 | 405 | 422 | 501, .. }) => Ok(None),
        outcome => outcome.map(Some),
    }
}
