//! Config errors as reported to the client.

use headwater_types::ErrorCode;
use std::fmt;

/// A rejected config, with Kafka's error code and message.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct ConfigProblem {
    /// The Kafka error code to return to the client.
    pub code: ErrorCode,
    /// The text for the response.
    pub message: String,
}

impl ConfigProblem {
    /// `INVALID_CONFIG` with this text.
    pub fn invalid(message: impl Into<String>) -> ConfigProblem {
        ConfigProblem { code: ErrorCode::InvalidConfig, message: message.into() }
    }

    /// `INVALID_REQUEST` with this text.
    pub fn request(message: impl Into<String>) -> ConfigProblem {
        ConfigProblem { code: ErrorCode::InvalidRequest, message: message.into() }
    }

    /// An `INVALID_CONFIG` error that says why `value` is not valid for the config `name`.
    pub fn invalid_value(name: &str, value: impl fmt::Display, why: &str) -> ConfigProblem {
        ConfigProblem::invalid(format!("Invalid value {value} for configuration {name}: {why}"))
    }
}
