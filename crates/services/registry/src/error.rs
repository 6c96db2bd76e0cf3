//! Refusals of the REST API, with Confluent's codes.

use crate::store::Subject;
use headwater_http::{Operation, Resource};
use std::fmt::Display;

/// The `error_code` of an answer. Its first three digits are the HTTP status.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Code {
    BadRequest = 400,
    Forbidden = 403,
    NoSuchPath = 404,
    WrongMethod = 405,
    TooLarge = 413,
    NoBody = 422,
    Busy = 503,
    SubjectNotFound = 40401,
    VersionNotFound = 40402,
    SchemaNotFound = 40403,
    SubjectSoftDeleted = 40404,
    SubjectNotSoftDeleted = 40405,
    VersionSoftDeleted = 40406,
    VersionNotSoftDeleted = 40407,
    NoSubjectConfig = 40408,
    NoSubjectMode = 40409,
    Incompatible = 40901,
    InvalidSchema = 42201,
    InvalidVersion = 42202,
    InvalidCompatibility = 42203,
    InvalidMode = 42204,
    NotPermitted = 42205,
    Referenced = 42206,
    InvalidSubject = 42208,
    SchemaTooLarge = 42209,
    InvalidRuleSet = 42210,
    ContextNotEmpty = 42211,
    Store = 50001,
    Timeout = 50002,
    Forwarding = 50003,
    UnknownLeader = 50004,
}

/// An answer that is not a success.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Refusal {
    pub code: Code,
    pub message: String,
    /// The server logs it, and adds it to the message.
    pub lack: Option<Lack>,
}

/// A permission that the caller lacks.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Lack {
    pub operation: Operation,
    pub scope: Subject,
    /// The caller must not learn the subject's name.
    pub is_hidden: bool,
}

impl Lack {
    pub(crate) fn resource(&self) -> Resource<'_> {
        match self.scope.name() {
            "" => Resource::Cluster,
            _ => Resource::Subject(self.scope.as_str()),
        }
    }
}

impl From<Lack> for Refusal {
    fn from(lack: Lack) -> Self {
        Self { lack: Some(lack), ..Code::Forbidden.because("The request is denied") }
    }
}

impl Refusal {
    /// Says why the request needs the permission.
    pub(crate) fn explained(self, reason: impl Display) -> Self {
        Self { message: reason.to_string(), ..self }
    }
}

impl Code {
    pub(crate) fn because(self, message: impl Display) -> Refusal {
        Refusal { code: self, message: message.to_string(), lack: None }
    }

    pub(crate) fn status(self) -> u16 {
        let code = self as u16;
        if code < 1000 { code } else { code / 100 }
    }

    /// Whether records that this registry has not read yet could end the refusal of a read.
    pub(crate) fn may_be_outdated(self) -> bool {
        self == Self::Forbidden || (self != Self::NoSuchPath && self.status() == 404)
    }
}
