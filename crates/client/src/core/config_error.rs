//! Why a client cannot start: one error for all kinds of clients.

use super::address::AddressError;
use super::setting_names::setting_meant;
use headwater_protocol::records::CompressionError;
use headwater_types::properties::BadEscape;

/// Settings that no client can work with.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ConfigError {
    /// This kind of client has no such setting.
    #[error("there is no setting {name}{}", .nearest.map(|name| format!("; did you mean {name}?")).unwrap_or_default())]
    Unknown {
        /// As it was given.
        name: String,
        /// What was probably meant.
        nearest: Option<&'static str>,
    },
    /// The setting exists in Java's client, and what it does is missing here.
    #[error("{name} is not supported: {missing}")]
    NotSupported {
        /// The setting; its value may be a secret.
        name: String,
        /// What is missing, and what takes its place.
        missing: &'static str,
    },
    /// The value means nothing.
    #[error("{name}={value}: {expected} is expected")]
    Value {
        /// The setting.
        name: String,
        /// Its value.
        value: String,
        /// What it takes.
        expected: &'static str,
    },
    /// Two settings contradict each other.
    #[error("{what}")]
    Conflict {
        /// Which, and what to do.
        what: &'static str,
    },
    /// The codec was not compiled in, or does not know the level.
    #[error("compression.type: {0}")]
    Compression(CompressionError),
    /// Where the cluster is, is not said.
    #[error("bootstrap.servers: {0}")]
    Bootstrap(#[from] AddressError),
    /// The text is no properties file.
    #[error("{0}")]
    Text(#[from] BadEscape),
    /// A client lives in a tokio runtime, and there is none.
    #[error(
        "there is no tokio runtime: make the client within one, or take BlockingProducer or BlockingConsumer"
    )]
    NoRuntime,
    /// A transactional producer cannot take its id over.
    #[error("the transactional producer cannot start: {0}")]
    NotStarted(Box<super::AdminError>),
    /// The system gave no thread to a client that has its own.
    #[error("no thread for the client: {reason}")]
    NoThread {
        /// Why.
        reason: String,
    },
    /// The settings of TLS or SASL cannot be honoured.
    #[error("{reason}")]
    #[non_exhaustive]
    Security {
        /// The setting and its fault, without any secret.
        reason: String,
    },
}

impl ConfigError {
    /// Nothing has that name; perhaps one of those that are `known` is meant.
    pub fn unknown(
        name: &str,
        known: impl IntoIterator<Item = &'static str, IntoIter: Clone>,
    ) -> Self {
        Self::Unknown { name: name.to_owned(), nearest: setting_meant(name, known) }
    }

    /// The setting does what is missing here.
    pub fn not_supported(name: &str, missing: &'static str) -> Self {
        Self::NotSupported { name: name.to_owned(), missing }
    }

    /// The setting does not take that value.
    pub fn value(name: &str, value: &str, expected: &'static str) -> Self {
        Self::Value { name: name.to_owned(), value: value.to_owned(), expected }
    }
}
