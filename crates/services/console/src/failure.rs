//! The one form in which a call fails.

use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use headwater_client::{AdminError, CallError, ErrorCode};
use headwater_http::{Denial, shortened};
use serde::Serialize;
use std::fmt::Display;
use ts_rs::TS;

pub(crate) type Outcome<T> = Result<T, Failure>;

/// The reason why a call has failed, for a person.
#[derive(Clone, Debug, Serialize, TS)]
pub(crate) struct Failure {
    #[serde(skip)]
    pub status: StatusCode,
    pub message: String,
    /// The step that may help.
    pub remedy: Option<String>,
}

impl Failure {
    pub fn new(status: StatusCode, message: impl Display) -> Failure {
        Failure { status, message: message.to_string(), remedy: None }
    }

    /// The caller's input is wrong.
    pub fn bad(message: impl Display) -> Failure {
        Failure::new(StatusCode::BAD_REQUEST, message)
    }

    pub fn forbidden(message: impl Display) -> Failure {
        Failure::new(StatusCode::FORBIDDEN, message)
    }

    pub fn missing(message: impl Display) -> Failure {
        Failure::new(StatusCode::NOT_FOUND, message)
    }

    /// A broker or a service has failed, or the console is at one of its limits.
    pub fn unavailable(message: impl Display) -> Failure {
        Failure::new(StatusCode::SERVICE_UNAVAILABLE, message)
    }

    pub fn login_ended() -> Failure {
        Failure::unavailable("The login has ended")
    }

    #[must_use]
    pub fn remedy(self, remedy: impl Display) -> Failure {
        Failure { remedy: Some(remedy.to_string()), ..self }
    }
}

impl From<AdminError> for Failure {
    fn from(error: AdminError) -> Failure {
        use ErrorCode::*;
        let status = match (error.error_code(), &error) {
            (
                Some(
                    TopicAuthorizationFailed
                    | GroupAuthorizationFailed
                    | ClusterAuthorizationFailed
                    | TransactionalIdAuthorizationFailed,
                ),
                _,
            ) => StatusCode::FORBIDDEN,
            (Some(UnknownTopicOrPartition | GroupIdNotFound), _) => StatusCode::NOT_FOUND,
            (_, AdminError::Refused(_)) => StatusCode::BAD_REQUEST,
            _ => StatusCode::SERVICE_UNAVAILABLE,
        };
        Failure { remedy: error.remedy().map(str::to_owned), ..Failure::new(status, error) }
    }
}

impl From<Denial> for Failure {
    fn from(denial: Denial) -> Failure {
        Failure::new(denial.status(), denial)
    }
}

impl From<CallError> for Failure {
    fn from(error: CallError) -> Failure {
        AdminError::from(error).into()
    }
}

impl From<headwater_operations::Error> for Failure {
    fn from(error: headwater_operations::Error) -> Failure {
        use headwater_operations::Error::{Admin, NoSuchGroup, NoSuchNode, NoSuchTopic};
        let remedy = error.remedy();
        match error {
            Admin(error) => error.into(),
            NoSuchGroup(_) | NoSuchNode(_) | NoSuchTopic(_) => Failure::missing(shortened(error)),
            _ => Failure { remedy, ..Failure::bad(shortened(error)) },
        }
    }
}

impl IntoResponse for Failure {
    fn into_response(self) -> Response {
        (self.status, json(&self)).into_response()
    }
}

/// An answer that no cache keeps.
pub(crate) fn json(value: &impl Serialize) -> Response {
    let headers = [(header::CONTENT_TYPE, "application/json"), (header::CACHE_CONTROL, "no-store")];
    match serde_json::to_vec(value) {
        Ok(body) => (headers, body).into_response(),
        Err(error) => (StatusCode::INTERNAL_SERVER_ERROR, error.to_string()).into_response(),
    }
}
