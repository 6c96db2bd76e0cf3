//! The configuration error type that all kinds of clients share.

use super::address::AddressError;
use super::setting_names::suggest_setting;
use headwater_protocol::records::CompressionError;
use headwater_types::properties::{BadEscape, Repeat, TextError};

/// An invalid client configuration.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ConfigError {
    /// This kind of client has no such setting.
    #[error("there is no setting {name}{}", .nearest.map(|name| format!("; did you mean {name}?")).unwrap_or_default())]
    Unknown {
        /// The name as it was given.
        name: String,
        /// The known setting that was probably meant.
        nearest: Option<&'static str>,
    },
    /// The setting exists in Java's client, but this client lacks its feature.
    #[error("{name} is not supported: {missing}")]
    NotSupported {
        /// The setting's name. The value is omitted, because it may be a secret.
        name: String,
        /// A description of the unsupported feature, and of what to use instead.
        missing: &'static str,
    },
    /// The value is invalid.
    #[error("{name}={value}: {expected} is expected")]
    Value {
        /// The setting.
        name: String,
        /// Its value.
        value: String,
        /// A description of the valid values.
        expected: &'static str,
    },
    /// Two settings contradict each other.
    #[error("{what}")]
    Conflict {
        /// The conflicting settings, and how to fix them.
        what: &'static str,
    },
    /// The codec was not compiled in, or does not support the level.
    #[error("compression.type: {0}")]
    Compression(CompressionError),
    /// `bootstrap.servers` is missing or malformed.
    #[error("bootstrap.servers: {0}")]
    Bootstrap(#[from] AddressError),
    /// The text is not a valid properties file.
    #[error("{0}")]
    Text(#[from] BadEscape),
    /// The text gives a setting two different values.
    #[error("{0}")]
    Repeated(Repeat),
    /// The client was created outside a tokio runtime.
    #[error(
        "there is no tokio runtime: make the client within one, or take BlockingProducer or BlockingConsumer"
    )]
    NoRuntime,
    /// A transactional producer cannot initialise its transactional id.
    #[error("the transactional producer cannot start: {0}")]
    NotStarted(Box<super::AdminError>),
    /// The client's background thread could not be started.
    #[error("no thread for the client: {reason}")]
    NoThread {
        /// The cause.
        reason: String,
    },
    /// The settings of TLS or SASL cannot be honoured.
    #[error("{reason}")]
    #[non_exhaustive]
    Security {
        /// The setting and its problem, without any secret.
        reason: String,
    },
}

impl From<TextError> for ConfigError {
    fn from(error: TextError) -> Self {
        match error {
            TextError::Escape(escape) => Self::Text(escape),
            TextError::Repeat(repeat) => Self::Repeated(repeat),
        }
    }
}

impl ConfigError {
    /// The error for an unknown setting. It suggests a similar name from `known`, if there is one.
    pub fn unknown(
        name: &str,
        known: impl IntoIterator<Item = &'static str, IntoIter: Clone>,
    ) -> Self {
        Self::Unknown { name: name.to_owned(), nearest: suggest_setting(name, known) }
    }

    /// The error for a setting whose feature this client lacks.
    pub fn not_supported(name: &str, missing: &'static str) -> Self {
        Self::NotSupported { name: name.to_owned(), missing }
    }

    /// The error for an invalid value.
    pub fn value(name: &str, value: &str, expected: &'static str) -> Self {
        Self::Value { name: name.to_owned(), value: value.to_owned(), expected }
    }
}
