//! Version 2 of the API: its routes and its content type.

mod consumers;
mod fetch;
mod instances;
mod metadata;
mod produce;

pub(crate) use instances::{Instances, expire};

use crate::call::{JSON, answer};
use crate::server::Routes;
use axum::extract::Request;
use axum::http::{HeaderValue, header};
use axum::middleware::Next;
use axum::response::Response;
use axum::routing::{delete, get, post};

const MEDIA_TYPE: &str = "application/vnd.kafka.v2+json";

pub(crate) fn routes() -> Routes {
    use consumers as c;
    vec![
        ("", get(async || answer(&serde_json::Map::new()))),
        ("/brokers", get(metadata::brokers)),
        ("/topics", get(metadata::topics)),
        ("/topics/{topic}", get(metadata::topic).post(produce::produce)),
        ("/topics/{topic}/partitions", get(metadata::partitions)),
        ("/topics/{topic}/partitions/{partition}", get(metadata::partition).post(produce::produce)),
        ("/topics/{topic}/partitions/{partition}/offsets", get(metadata::offsets)),
        ("/consumers/{group}", post(c::create)),
        ("/consumers/{group}/instances/{instance}", delete(c::delete)),
        (
            "/consumers/{group}/instances/{instance}/subscription",
            get(c::subscription).post(c::subscribe).delete(c::unsubscribe),
        ),
        ("/consumers/{group}/instances/{instance}/assignments", get(c::assignment).post(c::assign)),
        ("/consumers/{group}/instances/{instance}/positions", post(c::seek)),
        ("/consumers/{group}/instances/{instance}/positions/beginning", post(c::seek_to_beginning)),
        ("/consumers/{group}/instances/{instance}/positions/end", post(c::seek_to_end)),
        ("/consumers/{group}/instances/{instance}/offsets", get(c::committed).post(c::commit)),
        ("/consumers/{group}/instances/{instance}/records", get(fetch::records)),
    ]
}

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
