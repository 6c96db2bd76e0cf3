//! One request as the handlers see it, and their answers in JSON.

use crate::caller::Caller;
use crate::limits::PLAIN_BODY_BYTES_MAX;
use crate::refusal::{Outcome, Refusal};
use crate::server::Shared;
use crate::unicode::{BOM, to_utf8};
use axum::extract::{FromRequest, FromRequestParts, Query, RawPathParams, Request};
use axum::http::request::Parts;
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use headwater_http::Pieces;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::fmt::Display;
use std::sync::Arc;

pub(crate) const JSON: &str = "application/json";

pub(crate) struct Call {
    pub shared: Arc<Shared>,
    pub caller: Caller,
    pub head: Parts,
    pub body: Bytes,
    params: RawPathParams,
}

/// A body that was sent in UTF-16 or UTF-32. It keeps the original, which holds its share of the server's memory limit.
struct Converted {
    text: String,
    _original: Bytes,
}

impl AsRef<[u8]> for Converted {
    fn as_ref(&self) -> &[u8] {
        self.text.as_bytes()
    }
}

impl FromRequest<Arc<Shared>> for Call {
    type Rejection = Refusal;

    /// Refuses a path that names another cluster.
    async fn from_request(request: Request, shared: &Arc<Shared>) -> Outcome<Self> {
        let (mut head, body) = request.into_parts();
        let params = RawPathParams::from_request_parts(&mut head, shared).await;
        let params = params.map_err(|error| Refusal::new(400, error))?;
        // The server has read the body, within its limit.
        let body = axum::body::to_bytes(body, usize::MAX).await;
        let body = body.map_err(|error| Refusal::new(400, error))?;
        // The server finds the ends of pieces only in UTF-8.
        let converted = head.extensions.get::<Pieces>().is_none().then(|| to_utf8(&body));
        let body = match converted.flatten() {
            Some(text) => Bytes::from_owner(Converted { text, _original: body }),
            None => body,
        };
        let body = if body.starts_with(BOM) { body.slice(BOM.len()..) } else { body };
        let caller = Caller::of(shared, &mut head);
        let caller = caller.ok_or_else(|| Refusal::new(500, "The request has no caller"))?;
        let call = Self { shared: Arc::clone(shared), caller, head, body, params };
        match call.param("cluster") {
            Some(id) if id != shared.cluster_id => {
                Err(Refusal::new(404, format_args!("The cluster {id} does not exist")))
            }
            _ => Ok(call),
        }
    }
}

impl Call {
    pub fn param(&self, name: &str) -> Option<&str> {
        self.params.iter().find_map(|(key, value)| (key == name).then_some(value))
    }

    /// A part of the path that the route has.
    pub fn name(&self, name: &str) -> &str {
        self.param(name).unwrap_or_default()
    }

    /// The same as a number.
    pub fn number(&self, name: &str) -> Outcome<i32> {
        let text = self.name(name);
        text.parse().map_err(|_| Refusal::new(404, format_args!("There is no {name} {text}")))
    }

    pub fn is_v3(&self) -> bool {
        crate::v3::has(self.head.uri.path())
    }

    pub fn header(&self, name: &str) -> Option<&str> {
        self.head.headers.get(name)?.to_str().ok()
    }

    /// The media types of `Content-Type` or `Accept`, without their parameters.
    pub fn media_types(&self, name: &str) -> impl Iterator<Item = &str> {
        let all = self.header(name).unwrap_or_default().split(',');
        all.filter_map(|one| one.split(';').next()).map(str::trim).filter(|one| !one.is_empty())
    }

    pub fn query<T: DeserializeOwned>(&self) -> Outcome<T> {
        let query = Query::try_from_uri(&self.head.uri);
        query.map(|Query(query)| query).map_err(|error| Refusal::new(400, error.body_text()))
    }

    /// The body of a request that produces nothing. An empty one counts as `{}`.
    pub fn json<T: DeserializeOwned>(&self) -> Outcome<T> {
        if self.body.len() > PLAIN_BODY_BYTES_MAX {
            let message = format!("This body may have {PLAIN_BODY_BYTES_MAX} bytes");
            return Err(Refusal::new(413, message));
        }
        Ok(serde_json::from_slice(match self.body.trim_ascii() {
            b"" => b"{}",
            _ => &self.body,
        })?)
    }

    /// The beginning of the links in an answer.
    pub fn base_url(&self) -> String {
        let Shared { config, listeners, own_url, .. } = &*self.shared;
        let is_fixed = config.advertised.is_some() || config.host_name.is_some();
        let Some(host) = self.header("host").filter(|_| !is_fixed) else { return own_url.clone() };
        let port = host.rsplit(':').next().and_then(|port| port.parse().ok());
        let listener = listeners.iter().find(|it| Some(it.port) == port).or(listeners.first());
        format!("{}://{host}", listener.map_or("http", |listener| listener.scheme))
    }
}

/// A name as a part of a URL.
pub(crate) fn escaped(name: &str) -> impl Display {
    const RESERVED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_');
    utf8_percent_encode(name, RESERVED)
}

/// Appends a value as JSON.
pub(crate) fn write(value: &(impl Serialize + ?Sized), out: &mut Vec<u8>) {
    // Writing to a vector cannot fail, and all maps of the proxy have texts as keys.
    let _ = serde_json::to_writer(out, value);
}

pub(crate) fn answer(value: &impl Serialize) -> Response {
    let mut text = Vec::new();
    write(value, &mut text);
    typed(JSON, text)
}

pub(crate) fn typed(media_type: &'static str, body: impl IntoResponse) -> Response {
    ([(header::CONTENT_TYPE, media_type)], body).into_response()
}

pub(crate) fn no_content() -> Response {
    StatusCode::NO_CONTENT.into_response()
}
