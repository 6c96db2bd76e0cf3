//! Answers `GET /stores/NAME/KEY` and `GET /metrics`. A copy that lacks the key asks its owner.
//!
//! The server has no authentication, so it binds to loopback unless `http.listener` says otherwise.

use super::application::Application;
use super::config::Settings;
use super::{ReadError, StreamsError, StreamsHandle};
use crate::core::{Found, StoreSpec};
use base64::Engine;
use headwater_client::{Address, ConfigError, environment, parse_bootstrap};
use headwater_consumer::Bytes;
use http_body_util::{BodyExt, Empty, Full, Limited};
use hyper::header::{CONTENT_TYPE, HOST, HeaderValue};
use hyper::http::request::Parts;
use hyper::service::service_fn;
use hyper::{Method, Request, StatusCode};
use hyper_util::rt::{TokioIo, TokioTimer};
use percent_encoding::percent_decode_str;
use serde_json::{Map, Value, json};
use std::convert::Infallible;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

const CONNECTIONS_MAX: usize = 512;
const HEAD_BYTES_MAX: usize = 32 << 10;
const HEAD_TIME_MAX: Duration = Duration::from_secs(30);
const FORWARD_TIME_MAX: Duration = Duration::from_secs(15);
const FORWARD_BYTES_MAX: usize = 16 << 20;

/// Marks a request of another copy, which is not forwarded again. Its value is the application's id.
const FORWARDED: &str = "headwater-forwarded";

type Response = hyper::Response<Full<Bytes>>;

/// Opens the port. Without an `application.server` its address becomes the endpoint.
pub(super) fn bind(settings: &mut Settings) -> Result<Option<std::net::TcpListener>, StreamsError> {
    let address = settings.http_listener.clone().unwrap_or_else(|| {
        format!("127.0.0.1:{}", settings.endpoint.as_ref().map_or(0, |it| it.port))
    });
    if address == "none" || environment::simulated().is_some() {
        return Ok(None);
    }
    let failed = |cause| {
        StreamsError::system(format!("cannot listen on {address} (http.listener): {cause}"))
    };
    let listener = std::net::TcpListener::bind(&address).map_err(failed)?;
    let bound =
        listener.set_nonblocking(true).and_then(|()| listener.local_addr()).map_err(failed)?;
    if bound.ip().is_unspecified() && settings.endpoint.is_none() {
        return Err(ConfigError::Conflict { what: "an http.listener on all addresses needs an application.server for the other copies" }.into());
    }
    settings.endpoint.get_or_insert(Address { host: bound.ip().to_string(), port: bound.port() });
    tracing::info!(address = %bound, "serving the stores over HTTP");
    Ok(Some(listener))
}

/// Runs until the application closes.
pub(super) async fn serve(application: Arc<Application>, listener: std::net::TcpListener) {
    let listener = match TcpListener::from_std(listener) {
        Ok(listener) => listener,
        Err(cause) => return application.fail(StreamsError::system(cause)),
    };
    let is_public = listener.local_addr().is_ok_and(|bound| !bound.ip().is_loopback());
    let mut connections = JoinSet::new();
    loop {
        tokio::select! {
            biased;
            () = application.control.closing() => return connections.shutdown().await,
            Some(_) = connections.join_next() => {}
            accepted = listener.accept(), if connections.len() < CONNECTIONS_MAX => match accepted {
                Ok((stream, _)) => drop(connections.spawn(converse(Arc::clone(&application), stream, is_public))),
                Err(_) => sleep(super::worker::RETRY_PAUSE).await,
            },
        }
    }
}

async fn converse(application: Arc<Application>, stream: TcpStream, is_public: bool) {
    let service = service_fn(move |request: Request<_>| {
        let (application, (request, _)) = (Arc::clone(&application), request.into_parts());
        async move { Ok::<_, Infallible>(answer(&application, &request, is_public).await) }
    });
    let mut builder = hyper::server::conn::http1::Builder::new();
    builder
        .timer(TokioTimer::new())
        .header_read_timeout(HEAD_TIME_MAX)
        .max_buf_size(HEAD_BYTES_MAX);
    if let Err(error) = builder.serve_connection(TokioIo::new(stream), service).await {
        tracing::debug!(%error, "an HTTP connection has failed");
    }
}

async fn answer(application: &Arc<Application>, request: &Parts, is_public: bool) -> Response {
    let (handle, forwarded) = (StreamsHandle::new(application), request.headers.get(FORWARDED));
    if request.method != Method::GET {
        return refusal(StatusCode::METHOD_NOT_ALLOWED, "only GET is allowed");
    }
    if !(is_public || is_own_host(&application.settings, request))
        || forwarded.is_some_and(|id| *id != *application.id)
    {
        return refusal(
            StatusCode::MISDIRECTED_REQUEST,
            "the request names another host or application",
        );
    }
    if request.uri.path() == "/metrics" {
        return response(
            StatusCode::OK,
            "text/plain; version=0.0.4",
            handle.metrics().to_string().into(),
        );
    }
    let Some((name, key)) =
        request.uri.path().strip_prefix("/stores/").and_then(|rest| rest.split_once('/'))
    else {
        return refusal(StatusCode::NOT_FOUND, "the paths are /stores/NAME/KEY and /metrics");
    };
    let Some(store) = application.plan.stores.iter().find(|store| store.name == name) else {
        return refusal(StatusCode::NOT_FOUND, ReadError::UnknownStore(name.to_owned()));
    };
    let key = match String::from_utf8(percent_decode_str(key).collect())
        .map(|text| store.key_from_text(&text))
    {
        Ok(Ok(key)) => key,
        Ok(Err(error)) => return refusal(StatusCode::BAD_REQUEST, error),
        Err(binary) => binary.into_bytes(),
    };
    match handle.read(name, key).await.as_deref() {
        Ok([]) => refusal(StatusCode::NOT_FOUND, "the store has no such key"),
        Ok([found]) if found.window.is_none() => as_json(StatusCode::OK, &entry(store, found)),
        Ok(windows) => {
            as_json(StatusCode::OK, &windows.iter().map(|found| entry(store, found)).collect())
        }
        Err(ReadError::Elsewhere { endpoint: Some(owner) }) if forwarded.is_none() => {
            let outcome =
                timeout(FORWARD_TIME_MAX, forward(&application.id, owner, request.uri.path()))
                    .await;
            outcome.unwrap_or_else(|late| Err(late.into())).unwrap_or_else(|cause| {
                refusal(
                    StatusCode::SERVICE_UNAVAILABLE,
                    format!("the key's owner {owner} does not answer: {cause}"),
                )
            })
        }
        Err(error) => refusal(StatusCode::SERVICE_UNAVAILABLE, error),
    }
}

/// A web page could reach a port on loopback under a name of its own (DNS rebinding).
fn is_own_host(settings: &Settings, request: &Parts) -> bool {
    let is_own = |host: &str| {
        host == "localhost"
            || host.parse::<IpAddr>().is_ok()
            || settings.endpoint.as_ref().is_some_and(|own| own.host == host)
    };
    let named = |header: &HeaderValue| parse_bootstrap(header.to_str().ok()?).ok()?.pop();
    request.headers.get(HOST).is_none_or(|header| named(header).is_some_and(|it| is_own(&it.host)))
}

async fn forward(
    application: &str,
    owner: &str,
    path: &str,
) -> Result<Response, Box<dyn std::error::Error + Send + Sync>> {
    let (mut sender, connection) =
        hyper::client::conn::http1::handshake(TokioIo::new(TcpStream::connect(owner).await?))
            .await?;
    let mut driver = JoinSet::new();
    driver.spawn(connection);
    let request = Request::get(path)
        .header(HOST, owner)
        .header(FORWARDED, application)
        .body(Empty::<Bytes>::new())?;
    let (head, body) = sender.send_request(request).await?.into_parts();
    Ok(response(
        head.status,
        "application/json",
        Limited::new(body, FORWARD_BYTES_MAX).collect().await?.to_bytes(),
    ))
}

/// Numbers, JSON objects and JSON arrays appear as such, other text as a string, and all else in Base64.
fn entry(store: &StoreSpec, found: &Found) -> Value {
    let parsed = |text: &str| serde_json::from_str(text).unwrap_or_else(|_| text.into());
    let value = match (store.value_as_text(&found.value), std::str::from_utf8(&found.value)) {
        (Some(number), _) => ("value", parsed(&number)),
        (None, Ok(text)) if text.starts_with(['{', '[']) => ("value", parsed(text)),
        (None, Ok(text)) => ("value", text.into()),
        (None, Err(_)) => {
            ("value_base64", base64::engine::general_purpose::STANDARD.encode(&found.value).into())
        }
    };
    let window = found
        .window
        .into_iter()
        .flat_map(|(start, end)| [("start", start.into()), ("end", end.into())]);
    window
        .chain([value, ("timestamp", found.timestamp.into())])
        .map(|(name, value)| (name.to_owned(), value))
        .collect::<Map<_, _>>()
        .into()
}

fn refusal(status: StatusCode, reason: impl ToString) -> Response {
    as_json(status, &json!({ "error": reason.to_string() }))
}

fn as_json(status: StatusCode, value: &Value) -> Response {
    response(status, "application/json", format!("{value}\n").into())
}

fn response(status: StatusCode, kind: &'static str, body: Bytes) -> Response {
    let mut response = Response::new(Full::new(body));
    *response.status_mut() = status;
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(kind));
    response
}
