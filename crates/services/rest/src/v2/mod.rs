//! Version 2 of the API: its handlers and its content type.

pub(crate) mod consumers;
pub(crate) mod fetch;
mod instances;
pub(crate) mod metadata;
pub(crate) mod produce;
mod source;

pub(crate) use instances::{Instances, expire};

use crate::call::JSON;
use axum::extract::Request;
use axum::http::{HeaderValue, header};
use axum::middleware::Next;
use axum::response::Response;

const MEDIA_TYPE: &str = "application/vnd.kafka.v2+json";

/// Gives a JSON answer the content type of version 2, unless the client accepts only plain JSON.
pub(crate) async fn label(request: Request, next: Next) -> Response {
    let accept = request.headers().get(header::ACCEPT).and_then(|it| it.to_str().ok());
    let wants_plain = accept.is_some_and(|it| it.contains(JSON) && !it.contains(MEDIA_TYPE));
    let mut response = next.run(request).await;
    if let Some(media_type) = response.headers_mut().get_mut(header::CONTENT_TYPE)
        && *media_type == JSON
        && !wants_plain
    {
        *media_type = HeaderValue::from_static(MEDIA_TYPE);
    }
    response
}
