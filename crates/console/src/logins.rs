//! The login with Kafka credentials. A broker checks the password, and the browser gets a random token as a cookie.
//!
//! The password stays in memory while the login lasts, because each new connection to a broker needs it.

use crate::calls::{Calls, Nothing, parse};
use crate::failure::{Failure, Outcome, json};
use crate::server::Shared;
use crate::session::Session;
use axum::body::Bytes;
use axum::extract::{FromRequestParts, State};
use axum::http::request::Parts;
use axum::http::{HeaderMap, StatusCode, header};
use axum::response::{IntoResponse, Response};
use axum::routing::post;
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use headwater_client::core::admin::DescribeCluster;
use headwater_client::{AdminError, CallError, ConnectionError};
use parking_lot::Mutex;
use serde::Deserialize;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Semaphore;
use tokio::time::Instant;
use ts_rs::TS;

const LOGINS_MAX: usize = 256;
/// A further login ends the user's oldest one, so one user cannot take all places.
const LOGINS_OF_USER_MAX: usize = 8;
const CHECKS_AT_ONCE_MAX: usize = 16;
const CHECK_TIME_MAX: Duration = Duration::from_secs(15);
const LOGIN_TIME_MAX: Duration = Duration::from_secs(8 * 60 * 60);
const CREDENTIALS_BYTES_MAX: usize = 8 << 10;

#[expect(
    clippy::disallowed_types,
    reason = "the time of a lookup in a tree would tell of other tokens"
)]
type ByToken = std::collections::HashMap<String, (Instant, Arc<Session>)>;

pub(crate) struct Logins {
    by_token: Mutex<ByToken>,
    checks: Semaphore,
}

/// The session of a request.
pub(crate) struct Caller(pub Arc<Session>);

#[derive(Deserialize, TS)]
struct Credentials {
    user: String,
    password: String,
}

pub(crate) fn add(calls: &mut Calls) {
    calls.declare::<Credentials, ()>("Changes", "session.login");
    calls.route("session.login", post(log_in));
    calls.declare::<Nothing, ()>("Changes", "session.logout");
    calls.route("session.logout", post(log_out));
}

impl Logins {
    pub fn new() -> Logins {
        Logins { by_token: Mutex::default(), checks: Semaphore::new(CHECKS_AT_ONCE_MAX) }
    }

    /// Ends the logins for which `ends` holds. It gets a login's token and the time of its start.
    fn end(&self, ends: impl Fn(&str, Instant) -> bool) {
        self.by_token
            .lock()
            .retain(|token, (began, session)| ends(token, *began).then(|| session.end()).is_none());
    }

    pub fn end_all(&self) {
        self.end(|_, _| true);
    }

    pub fn end_expired(&self) {
        self.end(|_, began| began.elapsed() > LOGIN_TIME_MAX);
    }

    fn admit(&self, session: Session) -> Outcome<String> {
        let mut random = [0; 32];
        getrandom::fill(&mut random).map_err(Failure::unavailable)?;
        let token = URL_SAFE_NO_PAD.encode(random);
        let mut by_token = self.by_token.lock();
        let own = || by_token.iter().filter(|(_, login)| login.1.user == session.user);
        let oldest =
            own().min_by_key(|(_, login)| login.0).filter(|_| own().count() >= LOGINS_OF_USER_MAX);
        if let Some((_, oldest)) = oldest.map(|it| it.0.clone()).and_then(|it| by_token.remove(&it))
        {
            oldest.end();
        }
        if by_token.len() >= LOGINS_MAX {
            return Err(Failure::unavailable(format!(
                "The console has {LOGINS_MAX} logins already"
            )));
        }
        by_token.insert(token.clone(), (Instant::now(), Arc::new(session)));
        Ok(token)
    }
}

impl FromRequestParts<Arc<Shared>> for Caller {
    type Rejection = Failure;

    async fn from_request_parts(parts: &mut Parts, shared: &Arc<Shared>) -> Outcome<Caller> {
        let of_token = || {
            let by_token = shared.logins.by_token.lock();
            tokens(shared, &parts.headers)
                .find_map(|token| Some(Arc::clone(&by_token.get(token)?.1)))
        };
        let session = shared.everybody.clone().or_else(of_token);
        session.map(Caller).ok_or_else(|| Failure::new(StatusCode::UNAUTHORIZED, "Log in first"))
    }
}

fn tokens<'a>(shared: &'a Shared, headers: &'a HeaderMap) -> impl Iterator<Item = &'a str> {
    let lines = headers.get_all(header::COOKIE).iter().filter_map(|line| line.to_str().ok());
    let cookies = lines.flat_map(|line| line.split(';')).filter_map(|it| it.trim().split_once('='));
    cookies.filter(|(name, _)| *name == shared.cookie).map(|(_, token)| token)
}

async fn log_in(
    State(shared): State<Arc<Shared>>,
    headers: HeaderMap,
    body: Bytes,
) -> Outcome<Response> {
    if !shared.config.has_login {
        return Err(Failure::bad("This console has no login"));
    }
    if body.len() > CREDENTIALS_BYTES_MAX {
        return Err(Failure::bad("The name or the password is too long"));
    }
    let Credentials { user, password } = parse(&body)?;
    // The client trims its settings, so all these spellings are one user.
    let (user, password) = (user.trim(), password.trim());
    let busy = |_| Failure::unavailable("Too many people log in at once").remedy("Try again.");
    let _place = shared.logins.checks.try_acquire().map_err(busy)?;
    let wrong = || {
        Failure::forbidden("The name or the password is wrong")
            .remedy("Use the credentials of your Kafka clients.")
    };
    let session = Session::new(&shared.config, Some((user, password))).map_err(|_| wrong())?;
    let check = session.admin.describe_cluster(DescribeCluster::default());
    let silent =
        |_| Failure::unavailable("No broker answers").remedy("Check that the cluster runs.");
    match tokio::time::timeout(CHECK_TIME_MAX, check).await.map_err(silent)? {
        Ok(_) => {}
        Err(AdminError::Call(CallError::Connection {
            cause: cause @ ConnectionError::Login { .. },
            ..
        })) => {
            tracing::info!(%cause, "a broker refused a login at the console");
            return Err(wrong());
        }
        Err(error) => return Err(error.into()),
    }
    let token = shared.logins.admit(session)?;
    // The origin also tells of a proxy in front that ends TLS.
    let is_https =
        headers.get(header::ORIGIN).is_some_and(|it| it.as_bytes().starts_with(b"https:"));
    Ok(with_cookie(&shared, &token, if is_https { "; Secure" } else { "" }))
}

async fn log_out(State(shared): State<Arc<Shared>>, headers: HeaderMap) -> Response {
    shared.logins.end(|token, _| tokens(&shared, &headers).any(|it| it == token));
    with_cookie(&shared, "", "; Max-Age=0")
}

fn with_cookie(shared: &Shared, token: &str, more: &str) -> Response {
    let cookie = format!("{}={token}; Path=/api; HttpOnly; SameSite=Strict{more}", shared.cookie);
    ([(header::SET_COOKIE, cookie)], json(&())).into_response()
}
