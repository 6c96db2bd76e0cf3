//! The forms of answers and of refusals.

use crate::herder::HerderError;
use axum::http::{HeaderValue, StatusCode, header};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use headwater_connector::{Json, json};
use headwater_http::Denial;
use std::fmt::Display;

pub(super) type Outcome = Result<Response, Refusal>;

/// The reason why this worker has not carried a request out.
#[derive(Debug)]
pub(super) enum Refusal {
    Answer(StatusCode, String),
    /// The worker at this URL must make the change.
    NotLeader(String),
    /// The same for a new config. The leader gets this body, because an earlier release would store a placeholder.
    NotLeaderFor(String, Bytes),
}

impl Refusal {
    pub fn invalid(message: impl Display) -> Self {
        Self::Answer(StatusCode::BAD_REQUEST, message.to_string())
    }

    pub fn missing(message: impl Display) -> Self {
        Self::Answer(StatusCode::NOT_FOUND, message.to_string())
    }

    pub fn forbidden(message: impl Display) -> Self {
        Self::Answer(StatusCode::FORBIDDEN, message.to_string())
    }

    pub fn failed(message: impl Display) -> Self {
        Self::Answer(StatusCode::INTERNAL_SERVER_ERROR, message.to_string())
    }

    /// The parser's error may quote the whole body.
    pub fn invalid_options(error: serde_json::Error) -> Self {
        Self::invalid(headwater_http::shortened(error))
    }

    /// Java's worker answers 500 to a body that it cannot read.
    pub fn malformed(reason: impl Display) -> Self {
        Self::failed(format_args!("The body of the request is unusable: {reason}"))
    }

    /// Names the body that the leader gets, if this worker is not the leader.
    pub fn forwarding(self, body: &Json) -> Self {
        match self {
            Self::NotLeader(leader) => Self::NotLeaderFor(leader, body.to_string().into()),
            other => other,
        }
    }

    pub fn into_response(self) -> Response {
        match self {
            Self::Answer(status, message) => error_answer(status, &message),
            Self::NotLeader(_) | Self::NotLeaderFor(..) => error_answer(
                StatusCode::CONFLICT,
                "The workers disagree about their leader during a rebalance. Try again.",
            ),
        }
    }
}

impl From<Denial> for Refusal {
    fn from(denial: Denial) -> Self {
        Self::Answer(denial.status(), denial.to_string())
    }
}

impl From<HerderError> for Refusal {
    fn from(error: HerderError) -> Self {
        let status = match &error {
            HerderError::NotLeader(leader) => return Self::NotLeader(leader.clone()),
            HerderError::NotFound(_) => StatusCode::NOT_FOUND,
            HerderError::Exists(_) | HerderError::Rebalancing => StatusCode::CONFLICT,
            HerderError::Invalid(_) => StatusCode::BAD_REQUEST,
            HerderError::Forbidden(_) => StatusCode::FORBIDDEN,
            HerderError::Busy(_) => StatusCode::SERVICE_UNAVAILABLE,
            HerderError::Timeout | HerderError::Store(_) => StatusCode::INTERNAL_SERVER_ERROR,
        };
        Self::Answer(status, error.to_string())
    }
}

pub(super) fn ok(body: &Json) -> Outcome {
    Ok(json_answer(StatusCode::OK, body))
}

pub(super) fn empty(status: StatusCode) -> Outcome {
    Ok(status.into_response())
}

pub(super) fn error_answer(status: StatusCode, message: &str) -> Response {
    json_answer(status, &json!({"error_code": status.as_u16(), "message": message}))
}

pub(super) fn json_answer(status: StatusCode, body: &Json) -> Response {
    let kind = [(header::CONTENT_TYPE, HeaderValue::from_static("application/json"))];
    (status, kind, body.to_string()).into_response()
}
