//! Classifies and explains a store's errors.
//!
//! A message has only the status, the code and the first line of the response's text, because the rest may echo tokens
//! and keys.

use headwater_tier::{Error, ErrorKind};
use object_store::Error as Failure;

const MESSAGE_CHARS_MAX: usize = 300;

/// The instance metadata hosts that the library asks for credentials if it has none.
const INSTANCE_METADATA_HOSTS: [&str; 2] = ["//169.254.169.254/", "//metadata.google.internal/"];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Action {
    Read,
    Write,
    WriteIf,
    List,
    Delete,
}

impl Action {
    pub fn verb(self) -> &'static str {
        match self {
            Self::Read => "read",
            Self::Write | Self::WriteIf => "write",
            Self::List => "list",
            Self::Delete => "delete",
        }
    }
}

pub(crate) fn explain(failure: &Failure, action: Action, key: &str) -> Error {
    use ErrorKind::{Conflict, Damaged, Misconfigured, NotFound, Unavailable};
    let text = failure.to_string();
    let code = xml_element(&text, "Code");
    let status = status_in(&text);
    let reason = match status {
        None if code.is_empty() => root_cause(failure).to_string(),
        _ => format!("{} {code} {}", status.unwrap_or("200"), xml_element(&text, "Message")),
    };
    let reason: String =
        reason.trim_end_matches([' ', '.']).chars().take(MESSAGE_CHARS_MAX).collect();
    let is_missing = matches!(failure, Failure::NotFound { .. });
    let is_conflict =
        matches!(failure, Failure::Precondition { .. } | Failure::AlreadyExists { .. });
    let is_lacking = matches!(failure, Failure::NotImplemented { .. });
    let (kind, fix) = match (status.unwrap_or_default(), code) {
        (_, "NoSuchBucket" | "ContainerNotFound") => {
            (Misconfigured, "create the bucket, or change remote.log.storage.url")
        }
        _ if is_missing && matches!(action, Action::Read | Action::Delete) => {
            return Error::new(NotFound, format!("the object {key} is missing"));
        }
        _ if is_conflict && action == Action::WriteIf => (Conflict, ""),
        ("416", _) => return too_short(key),
        ("507", _) | (_, "QuotaExceeded" | "XMinioAdminBucketQuotaExceeded") => (
            Unavailable,
            "the bucket is full, so raise its quota, lower a topic's retention, or delete a topic",
        ),
        ("408" | "409" | "412" | "429", _)
        | (_, "RequestTimeout" | "ExpiredToken" | "KMS.ThrottlingException")
        | (_, "NoSuchUpload" | "IncompleteBody" | "BadDigest") => (Unavailable, ""),
        _ if INSTANCE_METADATA_HOSTS.iter().any(|host| text.contains(host)) => (
            Unavailable,
            "this machine's role gave no login, so give it one or set the keys in remote.log.storage.*",
        ),
        (_, "RequestTimeTooSkewed") => (Misconfigured, "set this machine's clock"),
        ("401", _)
        | (_, "InvalidAccessKeyId" | "SignatureDoesNotMatch" | "AuthenticationFailed") => (
            Misconfigured,
            "check remote.log.storage.access.key.id and remote.log.storage.secret.access.key",
        ),
        ("403", _) => (
            Misconfigured,
            "check remote.log.storage.access.key.id, and allow it to read, write, list and delete \
             below the prefix",
        ),
        (status, _) if status == "501" || is_lacking => (
            Misconfigured,
            "remote.log.storage.endpoint must be a store with conditional writes and multipart uploads",
        ),
        (status, _) if status.starts_with(['3', '4']) || reason.contains("redirect") => (
            Misconfigured,
            "check remote.log.storage.region, remote.log.storage.endpoint and \
             remote.log.storage.options",
        ),
        _ if reason.contains("peer certificate") => {
            (Misconfigured, "add the store's certificate authority to those of the system")
        }
        _ if reason.contains("InvalidContentType") => (
            Unavailable,
            "the server does not answer with TLS, so check the scheme and port of \
             remote.log.storage.endpoint",
        ),
        _ if text.contains("invalid list response") => (
            Unavailable,
            "the answer is no list of objects, so check that remote.log.storage.endpoint names \
             the store's server without the bucket",
        ),
        _ if reason.starts_with("Wanted range starting at") => (Damaged, ""),
        _ => (Unavailable, ""),
    };
    let separator = if fix.is_empty() { "" } else { "; " };
    Error::new(kind, format!("cannot {} {key}: {reason}{separator}{fix}", action.verb()))
}

/// Whether the store has refused a request because of its rate limit.
pub(crate) fn is_throttled(failure: &Failure) -> bool {
    status_in(&failure.to_string()) == Some("429")
}

fn status_in(text: &str) -> Option<&str> {
    text.split_once("status code: ").and_then(|(_, rest)| rest.get(..3))
}

pub(crate) fn too_short(key: &str) -> Error {
    Error::new(ErrorKind::Damaged, format!("the object {key} is damaged: it is cut short"))
}

/// The first line of text inside the first XML element called `name`, or an empty string if there is none.
fn xml_element<'a>(text: &'a str, name: &str) -> &'a str {
    let rest = text.split_once(&format!("<{name}>")).map_or("", |(_, rest)| rest);
    rest.split(['<', '\n', '\r']).next().unwrap_or_default()
}

/// The innermost error.
pub(crate) fn root_cause<'a>(
    mut error: &'a (dyn std::error::Error + 'static),
) -> &'a (dyn std::error::Error + 'static) {
    while let Some(source) = error.source() {
        error = source;
    }
    error
}
