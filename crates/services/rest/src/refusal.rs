//! Errors in Confluent's form. The first three digits of a code are the HTTP status.

use crate::call::answer;
use crate::limits::MESSAGE_BYTES_MAX;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use headwater_client::{AdminError, CallError, Disposition, ErrorCode, Unroutable};
use headwater_consumer::ConsumerError;
use headwater_http::{AUTHORIZATION_ENABLED, Denial};
use headwater_producer::ProduceError;
use serde::Serialize;
use std::fmt::Display;

pub(crate) type Outcome<T = Response> = Result<T, Refusal>;

/// Confluent's codes that say more than their status.
pub(crate) mod code {
    pub const KAFKA_BAD_REQUEST: u32 = 40002;
    pub const UNAUTHENTICATED: u32 = 40101;
    pub const UNAUTHORIZED: u32 = 40301;
    pub const NO_PARTITION: u32 = 40402;
    pub const NO_INSTANCE: u32 = 40403;
    pub const UNKNOWN_TOPIC_OR_PARTITION: u32 = 40403;
    pub const FORMAT_MISMATCH: u32 = 40601;
    pub const REGISTRY: u32 = 40801;
    /// A consumer instance cannot decode a record.
    pub const DESERIALIZATION: u32 = 40801;
    pub const INSTANCE_EXISTS: u32 = 40902;
    pub const ILLEGAL_STATE: u32 = 40903;
    pub const NO_KEY_SCHEMA: u32 = 42201;
    pub const NO_VALUE_SCHEMA: u32 = 42202;
    pub const CONVERSION: u32 = 42203;
    pub const CONSUMER_CONFIG: u32 = 42204;
    pub const INVALID_SCHEMA: u32 = 42205;
    /// The registry lacks a schema, or does not accept it for the subject.
    pub const SERIALIZATION: u32 = 42207;
    pub const KAFKA: u32 = 50002;
    pub const KAFKA_RETRIABLE: u32 = 50003;
}

#[derive(Clone, Debug, Serialize)]
pub(crate) struct Refusal {
    pub error_code: u32,
    pub message: String,
}

impl Refusal {
    pub fn new(error_code: u32, message: impl Display) -> Self {
        let mut message = headwater_http::shortened(message);
        if message.len() > MESSAGE_BYTES_MAX {
            let end = (0..=MESSAGE_BYTES_MAX).rfind(|at| message.is_char_boundary(*at));
            message.truncate(end.unwrap_or_default());
            message.push_str("...");
            message.shrink_to_fit();
        }
        Self { error_code, message }
    }

    /// An error of the HTTP server. Only a denial by the ACLs names the setting that turns them off.
    pub fn of_server(status: StatusCode, text: &str) -> Self {
        match status == StatusCode::FORBIDDEN && text.contains(AUTHORIZATION_ENABLED) {
            true => Self::new(code::UNAUTHORIZED, text),
            false => Self::new(status.as_u16().into(), text),
        }
    }

    /// Puts the place of the fault in front of the message.
    pub fn at(self, place: impl Display) -> Self {
        Self::new(self.error_code, format_args!("{place}: {}", self.message))
    }

    pub fn status(&self) -> StatusCode {
        let status = if self.error_code < 1000 { self.error_code } else { self.error_code / 100 };
        let status = u16::try_from(status).ok().and_then(|it| StatusCode::from_u16(it).ok());
        status.unwrap_or(StatusCode::INTERNAL_SERVER_ERROR)
    }

    fn of_kafka(cause: Option<ErrorCode>, disposition: Disposition, message: impl Display) -> Self {
        let code = match cause {
            Some(
                ErrorCode::TopicAuthorizationFailed
                | ErrorCode::GroupAuthorizationFailed
                | ErrorCode::ClusterAuthorizationFailed,
            ) => code::UNAUTHORIZED,
            Some(ErrorCode::UnknownTopicOrPartition) => code::UNKNOWN_TOPIC_OR_PARTITION,
            Some(ErrorCode::GroupIdNotFound) => 404,
            _ if disposition == Disposition::Retriable => code::KAFKA_RETRIABLE,
            None | Some(ErrorCode::UnknownServerError) => code::KAFKA,
            Some(_) => code::KAFKA_BAD_REQUEST,
        };
        Self::new(code, message)
    }
}

impl IntoResponse for Refusal {
    fn into_response(self) -> Response {
        (self.status(), answer(&self)).into_response()
    }
}

impl From<serde_json::Error> for Refusal {
    fn from(error: serde_json::Error) -> Self {
        match error.is_data() {
            true => Self::new(422, error),
            false => Self::new(400, format_args!("The body is not whole JSON: {error}")),
        }
    }
}

impl From<Denial> for Refusal {
    fn from(denial: Denial) -> Self {
        Self::of_server(denial.status(), &denial.to_string())
    }
}

impl From<AdminError> for Refusal {
    fn from(error: AdminError) -> Self {
        match &error {
            AdminError::Call(call) if call.is_authentication() => {
                Self::new(code::UNAUTHENTICATED, error)
            }
            AdminError::Call(CallError::Unroutable(
                Unroutable::UnknownTopic { .. } | Unroutable::UnknownPartition { .. },
            )) => Self::new(code::UNKNOWN_TOPIC_OR_PARTITION, error),
            _ if error.is_unreachable() => Self::new(code::KAFKA_RETRIABLE, error),
            _ => Self::of_kafka(error.error_code(), error.disposition(), error),
        }
    }
}

impl From<ProduceError> for Refusal {
    fn from(error: ProduceError) -> Self {
        match &error {
            ProduceError::Refused(refusal)
            | ProduceError::TopicRefused(refusal)
            | ProduceError::ProducerIdRefused(refusal) => {
                Self::of_kafka(refusal.error_code(), error.disposition(), error)
            }
            ProduceError::UnknownPartition { .. } => Self::new(code::NO_PARTITION, error),
            ProduceError::RecordTooLarge { .. } => Self::new(413, error),
            _ => Self::of_kafka(None, error.disposition(), error),
        }
    }
}

impl From<ConsumerError> for Refusal {
    fn from(error: ConsumerError) -> Self {
        match error {
            ConsumerError::Call(cause) => cause.into(),
            ConsumerError::Refused(cause) => AdminError::from(cause).into(),
            ConsumerError::NothingToRead | ConsumerError::NotAssigned { .. } => {
                Self::new(code::ILLEGAL_STATE, error)
            }
            ConsumerError::NegativeOffset { .. } | ConsumerError::Pattern { .. } => {
                Self::new(422, error)
            }
            _ => Self::of_kafka(None, error.disposition(), error),
        }
    }
}
