//! Answers `GET /stores/NAME/KEY` and `GET /metrics`. A copy that lacks the key asks its owner.
//!
//! The server is that of the services. The settings `http.*` give it a login and TLS.

use super::application::Application;
use super::config::Settings;
use super::{ReadError, StreamsError, StreamsHandle, StreamsState};
use crate::internal::{Found, StoreSpec};
use axum::Router;
use axum::extract::State;
use axum::http::request::Parts;
use axum::http::{HeaderValue, Method, StatusCode, header};
use axum::response::{IntoResponse, Response};
use base64::Engine;
use headwater_client::{Address, ConfigError, environment};
use headwater_consumer::Bytes;
use headwater_http::{Forwarder, HttpSettings, Server, Service, sender_of, set_sender};
use percent_encoding::percent_decode_str;
use serde_json::{Map, Value, json};
use std::collections::BTreeMap;
use std::error::Error;
use std::net::{SocketAddr, TcpListener};
use std::sync::Arc;
use std::time::Duration;

/// The server's settings that an application may give, after `http.`.
const PREFIXES: [&str; 3] = ["access.control.", "authentication.", "ssl."];
/// The port must not take the application's files or memory, nor delay its end.
const LIMITS: [(&str, &str); 4] = [
    ("server.connection.limit", "512"),
    ("max.request.header.size", "32768"),
    ("max.request.body.size", "32768"),
    ("shutdown.graceful.ms", "1000"),
];
const METHOD: &str = "authentication.method";
const FORWARD_TIME_MAX: Duration = Duration::from_secs(15);

/// Marks a request of another copy, which is not forwarded again. Its value is the application's id.
const FORWARDED: &str = "headwater-forwarded";

/// A bound port. Clients wait until [`serve`] runs.
pub(super) struct Port {
    socket: TcpListener,
    settings: HttpSettings,
}

struct Stores {
    application: Arc<Application>,
    forwarder: Forwarder,
    /// The group tells only hosts and ports, so all copies must use the same scheme.
    scheme: &'static str,
}

/// Opens the port. Without an `application.server` its address becomes the endpoint.
pub(super) fn bind(settings: &mut Settings) -> Result<Option<Port>, StreamsError> {
    check_names(&settings.http)?;
    let address = settings.http_listener.clone().unwrap_or_else(|| {
        format!("127.0.0.1:{}", settings.endpoint.as_ref().map_or(0, |it| it.port))
    });
    if address == "none" || environment::simulated().is_some() {
        return Ok(None);
    }
    let failed = |cause| {
        StreamsError::system(format!("cannot listen on {address} (http.listener): {cause}"))
    };
    let socket = TcpListener::bind(&address).map_err(failed)?;
    let bound = socket.local_addr().map_err(failed)?;
    if bound.ip().is_unspecified() && settings.endpoint.is_none() {
        return Err(ConfigError::Conflict { what: "an http.listener on all addresses needs an application.server for the other copies" }.into());
    }
    let own = Address { host: bound.ip().to_string(), port: bound.port() };
    let host = settings.endpoint.get_or_insert(own).host.clone();
    let settings = server_settings(settings.http.clone(), bound, host)?;
    tracing::info!(address = %bound, "serving the stores over HTTP");
    Ok(Some(Port { socket, settings }))
}

fn check_names(given: &BTreeMap<String, String>) -> Result<(), ConfigError> {
    let is_known =
        |name: &str| PREFIXES.iter().any(|it| name.starts_with(it)) && HttpSettings::knows(name);
    if let Some(name) = given.keys().find(|name| !is_known(name)) {
        return Err(ConfigError::unknown(&format!("http.{name}"), ["http.listener"]));
    }
    if given.get(METHOD).is_some_and(|method| method.trim().eq_ignore_ascii_case("KAFKA")) {
        return Err(ConfigError::not_supported(
            "http.authentication.method=KAFKA",
            "the port checks no ACLs, so each user could read all stores; set http.authentication.users.file",
        ));
    }
    Ok(())
}

fn server_settings(
    mut given: BTreeMap<String, String>,
    bound: SocketAddr,
    host: String,
) -> Result<HttpSettings, StreamsError> {
    let has = |prefix: &str| given.keys().any(|name| name.starts_with(prefix));
    let scheme = if has("ssl.") { "https" } else { "http" };
    // Unlike a service, an application may open its port to other machines without saying so.
    if !has("authentication.") && !has("ssl.client.auth") && !bound.ip().is_loopback() {
        tracing::warn!(
            address = %bound,
            "other machines can read the stores without a login; set http.authentication.users.file"
        );
        given.insert(METHOD.to_owned(), "OPEN".to_owned());
    }
    given.extend(LIMITS.map(|(name, value)| (name.to_owned(), value.to_owned())));
    given.insert("listeners".to_owned(), format!("{scheme}://{bound}"));
    given.insert("host.name".to_owned(), host);
    HttpSettings::from_properties(&given, bound.port()).map_err(|error| {
        StreamsError::system(format!("the settings with the prefix http.: {error}"))
    })
}

/// Runs until the application closes.
pub(super) async fn serve(application: Arc<Application>, Port { socket, settings }: Port) {
    let scheme = settings.listeners().first().map_or("http", |listener| listener.scheme);
    let server = match Server::on(settings, socket) {
        Ok(server) => server,
        Err(cause) => return application.fail(StreamsError::system(cause)),
    };
    let (measured, probed) = (StreamsHandle::new(&application), StreamsHandle::new(&application));
    let stores =
        Stores { application: Arc::clone(&application), forwarder: server.forwarder(), scheme };
    let router = Router::new().fallback(answer).with_state(Arc::new(stores));
    let service = Service::new("streams", router)
        .metrics(move |page| page.push_str(&measured.metrics().to_string()))
        .ready(move || match probed.state() {
            StreamsState::Running => Ok(()),
            state => Err(format!("the application's state is {state:?}")),
        })
        .errors(|status, reason| refusal(status, reason));
    server.serve(service, application.control.closing()).await;
}

async fn answer(State(stores): State<Arc<Stores>>, request: Parts) -> Response {
    let application = &stores.application;
    let (handle, forwarded) = (StreamsHandle::new(application), request.headers.get(FORWARDED));
    if request.method != Method::GET {
        return refusal(StatusCode::METHOD_NOT_ALLOWED, "only GET is allowed");
    }
    if forwarded.is_some_and(|id| *id != *application.id) {
        return refusal(StatusCode::MISDIRECTED_REQUEST, "the request names another application");
    }
    if let Some(sender) = sender_of(&request)
        && !handle.has_peer(&sender).await
    {
        let reason = "the copy that has forwarded this request is not in the owner's group";
        return refusal(StatusCode::SERVICE_UNAVAILABLE, reason);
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
            forward(&stores, owner, request.clone()).await.unwrap_or_else(|cause| {
                refusal(
                    StatusCode::SERVICE_UNAVAILABLE,
                    format!("the key's owner {owner} does not answer: {cause}"),
                )
            })
        }
        Err(error) => refusal(StatusCode::SERVICE_UNAVAILABLE, error),
    }
}

/// The owner checks the caller's password again, or gets this copy's certificate.
async fn forward(
    Stores { application, forwarder, scheme }: &Stores,
    owner: &str,
    mut request: Parts,
) -> Result<Response, Box<dyn Error + Send + Sync>> {
    request.headers.insert(FORWARDED, HeaderValue::from_str(&application.id)?);
    if let Some(own) = &application.settings.endpoint {
        set_sender(&mut request, &own.to_string());
    }
    let url = format!("{scheme}://{owner}");
    Ok(forwarder.forward(&url, &request, Bytes::new(), FORWARD_TIME_MAX).await?)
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
    (status, [(header::CONTENT_TYPE, "application/json")], format!("{value}\n")).into_response()
}
