//! The way of one request: browser checks, probes, login, permission, body, memory, handler. Start at [`answer`].

use crate::access::{self, Entry, PeerAddress, WHOAMI};
use crate::connection::Caller;
use crate::login::Denied;
use crate::long_response::{self, EndsWithLogin};
use crate::memory::Lease;
use crate::metrics::Gauges;
use crate::pieces::Pieces;
use crate::server::{Shared, cut_off};
use crate::{budgets, http2, limits};
use axum::body::Body;
use axum::extract::{DefaultBodyLimit, Request};
use axum::http::request::Parts;
use axum::http::{HeaderValue, Method, StatusCode, Version, header};
use axum::response::{IntoResponse, Response};
use headwater_client::internal::METRICS_CONTENT_TYPE;
use headwater_security::Principal;
use headwater_settings::{full_name, uses_node_file};
use http_body_util::BodyExt;
use hyper::body::{Body as _, Incoming};
use std::borrow::Cow;
use std::future::poll_fn;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::task::Poll;
use std::time::Instant;
use tower_service::Service as _;

const FOREIGN_HOST: &str = "The Host header does not name this server. To reach it by this name, add \
                            the name to access.control.allow.hosts";
const FOREIGN_PAGE: &str = "A page of another site may not send this request. To allow it, set \
                            access.control.allow.origin and access.control.allow.methods";

/// An error that the server answers itself. The service gives it its form.
pub(crate) struct Refusal {
    pub status: StatusCode,
    pub message: Cow<'static, str>,
}

impl Refusal {
    pub fn new(status: StatusCode, message: impl Into<Cow<'static, str>>) -> Refusal {
        Refusal { status, message: message.into() }
    }

    fn failed() -> Refusal {
        Refusal::new(StatusCode::INTERNAL_SERVER_ERROR, "The server failed to handle the request")
    }
}

pub(crate) async fn answer(caller: Arc<Caller>, request: Request<Incoming>) -> Response {
    let (began, mut phase) = (Instant::now(), caller.usage.begin_request());
    let Shared { settings, service, metrics, .. } = &*caller.shared;
    let origin = settings.browsers.allowed_origin(request.headers());
    let (parts, body) = request.into_parts();
    let is_in_pieces = parts.method == Method::POST
        && body.size_hint().exact().is_none()
        && (service.takes_pieces)(parts.uri.path());
    let mut unread = Some(body).filter(|body| !body.is_end_stream());
    caller.has_unread.store(unread.is_some(), Relaxed);
    let is_http2 = parts.version == Version::HTTP_2;
    let other_errors = service.errors_below.filter(|it| parts.uri.path().starts_with(it.0));
    let login = settings.login.as_ref();
    let authorization = login.and_then(|_| parts.headers.get(header::AUTHORIZATION)).cloned();
    let outcome = without_panic(decide(&caller, parts, &mut unread, is_in_pieces)).await;
    if is_http2 && let Some(body) = &mut unread {
        http2::discard(body).await;
    }
    let mut response = outcome.unwrap_or_else(|Refusal { status, message }| {
        tracing::debug!(%status, %message, "the HTTP server refused a request");
        let message = with_full_names(service.name, &message);
        let mut response = match other_errors {
            Some((_, errors)) => errors(status, &message),
            None => (service.errors)(status, &message),
        };
        if let (StatusCode::UNAUTHORIZED, Some(login)) = (status, &settings.login) {
            response.headers_mut().insert(header::WWW_AUTHENTICATE, login.challenge.clone());
        }
        response
    });
    if let Some((login, authorization)) = login.zip(authorization)
        && response.extensions().get::<EndsWithLogin>().is_some()
    {
        response =
            response.map(|body| long_response::watch(body, Arc::clone(login), authorization));
    }
    let reads_on = is_in_pieces && response.status().is_success();
    if caller.has_unread.load(Relaxed) && !reads_on {
        response.headers_mut().insert(header::CONNECTION, HeaderValue::from_static("close"));
    }
    settings.browsers.mark(origin, response.headers_mut());
    metrics.count(response.status(), began.elapsed());
    if !caller.usage.is_counted() {
        return response;
    }
    caller.usage.note_response(response.body().size_hint().exact());
    phase.receipt = response.extensions_mut().remove();
    // The body owns the phase. Unlike `map_frame`, this wrapper keeps the length.
    response.map(|body| {
        Body::new(body.map_err(move |error| {
            let _phase = &phase;
            error
        }))
    })
}

/// Writes each HTTP setting in a message as the user must write it for this service.
fn with_full_names(service: &str, message: &str) -> String {
    if !uses_node_file(service) {
        return message.to_owned();
    }
    let table = crate::settings::table();
    let write = |word: &str| {
        let name = word.trim_end_matches([' ', ')', ',', '.']);
        let is_setting = name.contains('.') && table.iter().any(|it| it.has_name(name));
        if is_setting { full_name(service, word) } else { word.to_owned() }
    };
    message.split_inclusive([' ', '(']).map(write).collect()
}

async fn decide(
    caller: &Arc<Caller>,
    mut parts: Parts,
    unread: &mut Option<Incoming>,
    is_in_pieces: bool,
) -> Result<Response, Refusal> {
    let shared = &*caller.shared;
    let browsers = &shared.settings.browsers;
    if !browsers.accepts_host(&caller.listener, &parts.headers) {
        return Err(Refusal::new(StatusCode::FORBIDDEN, FOREIGN_HOST));
    }
    if !browsers.accepts_sender(&parts.method, &parts.headers) {
        return Err(Refusal::new(StatusCode::FORBIDDEN, FOREIGN_PAGE));
    }
    // Neither a preflight request nor a probe has credentials.
    if parts.method == Method::OPTIONS
        && parts.headers.contains_key(header::ACCESS_CONTROL_REQUEST_METHOD)
    {
        return match browsers.allowed_origin(&parts.headers) {
            Some(_) => Ok((StatusCode::NO_CONTENT, browsers.preflight.clone()).into_response()),
            None => Err(Refusal::new(StatusCode::FORBIDDEN, FOREIGN_PAGE)),
        };
    }
    let reads = matches!(parts.method, Method::GET | Method::HEAD);
    match parts.uri.path() {
        "/healthz" if reads => return Ok("ok\n".into_response()),
        "/readyz" if reads => return Ok(readiness(shared)),
        _ => {}
    }
    let mut principal = log_in(caller, &parts).await?;
    if reads && parts.uri.path() == "/metrics" {
        let mut page = all_metrics(shared);
        if let Some(guard) = &shared.service.guard {
            page = guard.shown_metrics(&principal, page).await;
        }
        return Ok(([(header::CONTENT_TYPE, METRICS_CONTENT_TYPE)], page).into_response());
    }
    let mut entry = None;
    if let Some(guard) = &shared.service.guard {
        let permissions;
        (permissions, entry) = guard.admit(principal, caller.address, &parts).await?;
        principal = permissions.principal().clone();
        if reads && parts.uri.path() == WHOAMI.path {
            let (principal, enforced) = (principal.as_str(), permissions.is_enforced());
            let body = serde_json::json!({"principal": principal, "enforced": enforced});
            let headers = [(header::CONTENT_TYPE, "application/json")];
            return Ok((headers, body.to_string()).into_response());
        }
        parts.extensions.insert(permissions);
    }
    let upload = caller.usage.begin_upload();
    let (body, rest) = match unread.take() {
        Some(body) if is_in_pieces => Pieces::begin(caller, parts.uri.path(), body).await?,
        Some(body) => {
            // The caller discards the rest of a body that is too long.
            let bytes = shared.bodies.read(unread.insert(body), &shared.settings.limits).await?;
            *unread = None;
            (bytes, None)
        }
        None => Default::default(),
    };
    drop(upload);
    caller.has_unread.store(rest.is_some(), Relaxed);
    let (tier, bytes) = (shared.service.estimate)(parts.uri.path(), &body);
    let lease = Lease::begin(&shared.memory, tier, bytes).await?;
    parts.extensions.insert(lease.memory());
    if let Some(rest) = rest {
        parts.extensions.insert(rest);
    }
    parts.extensions.insert(principal);
    parts.extensions.insert(PeerAddress(caller.address));
    let request = Request::from_parts(parts, Body::from(body));
    if request.method().is_safe() {
        return handle(shared, request, entry).await;
    }
    // hyper drops this future when the client leaves. A task of its own keeps a change from ending halfway. It
    // holds the connection's place, so the limit on connections bounds these tasks too.
    let caller = Arc::clone(caller);
    let change = tokio::spawn(async move {
        let _lease = lease;
        tokio::select! {
            outcome = handle(&caller.shared, request, entry) => outcome,
            () = cut_off(caller.stopping.clone()) => Err(Refusal::failed()),
        }
    });
    change.await.unwrap_or_else(|_| Err(Refusal::failed()))
}

async fn log_in(caller: &Caller, parts: &Parts) -> Result<Principal, Refusal> {
    let Some(login) = &caller.shared.settings.login else { return Ok(caller.principal.clone()) };
    let outcome = login.check(&parts.headers, &caller.principal, caller.address).await;
    if let Err(Denied::Rejected(reason)) = &outcome {
        access::failed_login(caller.shared.service.name, caller.address, reason);
    }
    match outcome {
        Ok(principal) => Ok(principal),
        Err(_) if login.skips(parts.uri.path()) => Ok(caller.principal.clone()),
        Err(Denied::Missing | Denied::Rejected(_)) => {
            Err(Refusal::new(StatusCode::UNAUTHORIZED, "Unauthorized"))
        }
        Err(Denied::Unchecked(reason)) => {
            let text = format!("The service cannot check credentials: {reason}");
            Err(Refusal::new(StatusCode::SERVICE_UNAVAILABLE, text))
        }
        Err(Denied::LacksRole) => {
            Err(Refusal::new(StatusCode::FORBIDDEN, "The user has no role of authentication.roles"))
        }
    }
}

async fn handle(
    shared: &Shared,
    request: Request,
    entry: Option<Entry>,
) -> Result<Response, Refusal> {
    let outcome = call_handler(shared, request).await;
    if let Some(entry) = entry {
        entry.write(outcome.as_ref().map_or_else(|refusal| refusal.status, Response::status));
    }
    outcome
}

async fn call_handler(shared: &Shared, mut request: Request) -> Result<Response, Refusal> {
    // The server has applied its own limit.
    DefaultBodyLimit::disable().apply(&mut request);
    let time = shared.settings.limits.handler_time;
    let answer = shared.service.router.clone().call(request);
    let Ok(response) = tokio::time::timeout(time, answer).await.map_err(|_| {
        let (ms, name) = (time.as_millis(), limits::HANDLER_TIME);
        let message =
            format!("The request did not end within {ms} ms ({name}). It may have taken effect");
        Refusal::new(StatusCode::GATEWAY_TIMEOUT, message)
    })?;
    Ok(response)
}

/// Turns a panic into an answer. The panic hook has already reported it.
async fn without_panic(
    work: impl Future<Output = Result<Response, Refusal>>,
) -> Result<Response, Refusal> {
    let mut work = pin!(work);
    poll_fn(|context| {
        catch_unwind(AssertUnwindSafe(|| work.as_mut().poll(context)))
            .unwrap_or_else(|_| Poll::Ready(Err(Refusal::failed())))
    })
    .await
}

fn readiness(shared: &Shared) -> Response {
    match (shared.service.ready)() {
        Ok(()) => {
            let ineffective = crate::config::ineffective_line();
            format!("ready\n{}{ineffective}", shared.watch.findings()).into_response()
        }
        Err(obstacle) => (StatusCode::SERVICE_UNAVAILABLE, obstacle + "\n").into_response(),
    }
}

fn all_metrics(shared: &Shared) -> String {
    let gauges = Gauges {
        connections: shared.settings.limits.connections - shared.places.available_permits(),
        buffered_bytes: shared.bodies.used(),
    };
    let mut page = shared.metrics.page(shared.service.name, &gauges);
    shared.memory.add_metrics(shared.service.name, &mut page);
    budgets::add_metrics(shared.service.name, &shared.accounts(), &mut page);
    page.describe(include_str!("metrics.md"));
    let mut page = page.to_string();
    (shared.service.metrics)(&mut page);
    page
}
