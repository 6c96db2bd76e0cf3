//! The reason why a request has failed, with ksqlDB's error codes.

use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use headwater_client::AdminError;
use headwater_http::Denial;
use headwater_sql_plan::pull::PullError;
use headwater_sql_syntax::SqlError;
use serde_json::{Value as Json, json};
use std::fmt::{self, Display};

/// The server has denied the caller. A denial by another service has the code 40300.
const DENIED: u32 = 40301;

pub(crate) type Outcome<T = ()> = Result<T, Refusal>;

#[derive(Clone, Debug)]
pub(crate) struct Refusal {
    /// The HTTP status, and two more digits.
    pub code: u32,
    pub message: String,
}

impl Refusal {
    pub fn new(code: u32, message: impl Display) -> Self {
        Self { code, message: message.to_string() }
    }

    pub fn bad_request(message: impl Display) -> Self {
        Self::new(40000, message)
    }

    pub fn bad_statement(message: impl Display) -> Self {
        Self::new(40001, message)
    }

    pub fn failed(message: impl Display) -> Self {
        Self::new(50000, message)
    }

    /// The same request may succeed later.
    pub fn unavailable(message: impl Display) -> Self {
        Self::new(50300, message)
    }

    pub fn is_unavailable(&self) -> bool {
        self.status() == StatusCode::SERVICE_UNAVAILABLE
    }

    pub fn is_denial(&self) -> bool {
        self.code == DENIED
    }

    /// The answer that names the statement, and has the results of the statements before it.
    pub fn of_statement(self, text: &str, entities: Vec<Json>) -> Response {
        let body = json!({
            "@type": "statement_error",
            "error_code": self.code,
            "message": self.message,
            "statementText": text,
            "entities": entities,
        });
        as_json(self.status(), &body)
    }

    pub fn status(&self) -> StatusCode {
        let status = u16::try_from(self.code / 100).ok().and_then(|it| it.try_into().ok());
        status.unwrap_or(StatusCode::INTERNAL_SERVER_ERROR)
    }
}

pub(crate) fn as_json(status: StatusCode, body: &Json) -> Response {
    (status, [(header::CONTENT_TYPE, "application/json")], body.to_string()).into_response()
}

impl IntoResponse for Refusal {
    fn into_response(self) -> Response {
        let Self { code, message } = &self;
        let body = json!({"@type": "generic_error", "error_code": code, "message": message});
        as_json(self.status(), &body)
    }
}

impl Display for Refusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)
    }
}

impl From<SqlError> for Refusal {
    fn from(error: SqlError) -> Self {
        Self::bad_statement(error)
    }
}

impl From<Denial> for Refusal {
    fn from(denial: Denial) -> Self {
        match denial.status() {
            StatusCode::FORBIDDEN => Self::new(DENIED, denial),
            _ => Self::unavailable(denial),
        }
    }
}

impl From<PullError> for Refusal {
    fn from(error: PullError) -> Self {
        Self::bad_statement(error)
    }
}

impl From<AdminError> for Refusal {
    fn from(error: AdminError) -> Self {
        match error.error_code() {
            Some(_) => Self::bad_statement(error),
            None => Self::unavailable(error),
        }
    }
}
