//! A call of the REST API, taken apart.

use super::access::Allows;
use crate::error::{Code, Refusal};
use crate::store::{DEFAULT_CONTEXT, Deleted, Subject};
use axum::http::Method;
use bytes::Bytes;
use headwater_http::{Memory, shortened};
use percent_encoding::percent_decode_str;
use serde::de::DeserializeOwned;
use std::borrow::Cow;

pub(crate) struct Request {
    pub method: Method,
    /// The context of subjects that name none. A path that begins with `/contexts/NAME` sets it.
    pub context: String,
    /// Whether the path names a context, which may be the default one.
    pub(super) names_context: bool,
    pub path: Vec<String>,
    query: Vec<(String, String)>,
    pub body: Bytes,
    /// Present if the request has come through the HTTP server.
    pub memory: Option<Memory>,
    pub(super) allows: Allows,
}

impl Request {
    pub(crate) fn new(
        method: Method,
        path: &str,
        query: &str,
        body: Bytes,
        allows: Allows,
    ) -> Result<Self, Refusal> {
        let segments_count = path.split('/').filter(|segment| !segment.is_empty()).count();
        let (context, path) = split_path(path)?;
        let names_context = path.len() < segments_count;
        let query = form_urlencoded::parse(query.as_bytes()).into_owned().collect();
        Ok(Self { method, context, names_context, path, query, body, memory: None, allows })
    }

    /// Whether it may have to write.
    pub(crate) fn is_change(&self) -> bool {
        self.is_registration() || matches!(self.method, Method::PUT | Method::DELETE)
    }

    /// A registration is the one change that has the same outcome when it is repeated.
    pub(crate) fn is_registration(&self) -> bool {
        self.method == Method::POST
            && matches!(self.path.as_slice(), [a, _, b] if a == "subjects" && b == "versions")
    }

    /// Whether it neither parses a schema nor lists all of them.
    pub(crate) fn is_quick(&self) -> bool {
        self.method == Method::GET && self.text("format").is_none() && self.path != ["schemas"]
    }

    pub(super) fn all(&self, name: &'static str) -> impl Iterator<Item = &str> {
        self.query.iter().filter(move |(key, _)| key == name).map(|(_, value)| value.as_str())
    }

    pub(super) fn text(&self, name: &'static str) -> Option<&str> {
        self.all(name).next()
    }

    pub(super) fn flag(&self, name: &'static str) -> bool {
        self.text(name).is_some_and(|value| value.eq_ignore_ascii_case("true"))
    }

    pub(super) fn deleted(&self) -> Deleted {
        if self.flag("deleted") { Deleted::Included } else { Deleted::Hidden }
    }

    pub(super) fn subject(&self, text: &str) -> Subject {
        Subject::within(&self.context, text)
    }

    /// The items that `offset` and `limit` choose. A limit below 1 is none.
    pub(super) fn page<T>(&self, items: impl IntoIterator<Item = T>) -> Result<Vec<T>, Refusal> {
        let number = |name| match self.text(name).map(str::parse::<i64>) {
            None => Ok(0),
            Some(Ok(number)) => Ok(usize::try_from(number).unwrap_or(0)),
            Some(Err(_)) => {
                Err(Code::BadRequest.because(format_args!("`{name}` is not a number.")))
            }
        };
        let limit = Some(number("limit")?).filter(|limit| *limit > 0).unwrap_or(usize::MAX);
        Ok(items.into_iter().skip(number("offset")?).take(limit).collect())
    }

    pub(super) fn json<T: DeserializeOwned>(&self) -> Result<T, Refusal> {
        let body = self.body.strip_prefix(b"\xEF\xBB\xBF").unwrap_or(&self.body);
        let body = body.trim_ascii_start();
        if body.is_empty() {
            return Err(Code::NoBody.because("The request needs a JSON object as its body."));
        }
        // Serde would take an array as the members of a struct.
        if !body.starts_with(b"{") {
            return Err(Code::BadRequest.because("The request's body is not a JSON object."));
        }
        serde_json::from_slice(body).map_err(|error| {
            Code::BadRequest
                .because(format_args!("The request's body is wrong: {}.", shortened(error)))
        })
    }
}

/// The context that the path begins with, and its other segments.
fn split_path(path: &str) -> Result<(String, Vec<String>), Refusal> {
    let segments = path.split('/').filter(|segment| !segment.is_empty());
    let decoded = segments.map(|it| percent_decode_str(it).decode_utf8().map(String::from));
    let mut path: Vec<String> = decoded
        .collect::<Result<_, _>>()
        .map_err(|_| Code::BadRequest.because("The path is not UTF-8."))?;
    let mut context = DEFAULT_CONTEXT.to_owned();
    if let [first, name, _, ..] = path.as_slice()
        && first == "contexts"
    {
        context = context_named(name);
        path.drain(..2);
    }
    Ok((context, path))
}

/// The path by which the server checks permissions. Its subject has the spelling that the handler will use, and the
/// settings of each context count as those of the default one.
pub(crate) fn canonical_path(path: &str) -> Cow<'_, str> {
    let Ok((context, mut segments)) = split_path(path) else { return path.into() };
    let (place, is_setting) = match segments.first().map(String::as_str) {
        Some("subjects") => (Some(1), false),
        Some("compatibility") => (Some(2), false),
        Some("config" | "mode") => (Some(1), true),
        _ => (None, false),
    };
    if let Some(name) = place.and_then(|place| segments.get_mut(place)) {
        let subject = Subject::within(&context, name);
        let is_context = is_setting && subject.name().is_empty();
        *name = if is_context { String::new() } else { subject.to_string() };
    }
    let encoded = segments.iter().map(|it| it.replace('%', "%25").replace('/', "%2F"));
    encoded.fold(String::new(), |path, segment| path + "/" + &segment).into()
}

/// A context in a path may be written `a`, `.a` or `:.a:`.
pub(super) fn context_named(text: &str) -> String {
    let name = text.trim_matches(':');
    format!(".{}", name.strip_prefix('.').unwrap_or(name))
}
