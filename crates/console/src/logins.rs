//! The login with Kafka credentials. A broker checks the password, and the browser gets a random token as a cookie.
//!
//! The password stays in memory while the login lasts, because each new connection to a broker needs it. So a login
//! holds in one process only.

use crate::calls::{Calls, Nothing, parse};
use crate::config::Login;
use crate::failure::{Failure, Outcome, json};
use crate::server::Shared;
use crate::session::{SERVICE, Session};
use axum::Extension;
use axum::body::Bytes;
use axum::extract::State;
use axum::http::{HeaderMap, StatusCode, header};
use axum::response::{IntoResponse, Response};
use axum::routing::post;
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use headwater_client::core::admin::DescribeCluster;
use headwater_client::{AdminClient, AdminError, CallError, ConnectionError};
use headwater_http::Principal;
use headwater_http::internal::{LoginThrottle, PeerAddress, Permissions, failed_login};
use parking_lot::Mutex;
use serde::Deserialize;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Semaphore;
use tokio::time::Instant;
use ts_rs::TS;

pub(crate) const LOGINS_MAX: usize = 256;
/// A further login ends the user's oldest one, so one user cannot take all places.
const LOGINS_OF_USER_MAX: usize = 8;
const CHECKS_AT_ONCE_MAX: usize = 16;
const CHECK_TIME_MAX: Duration = Duration::from_secs(15);
/// The console repeats each login this often, because open connections outlast a deleted user or a changed password.
const CHECK_EVERY: Duration = Duration::from_secs(5);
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
    throttle: LoginThrottle,
    /// The cookie's name has the port, because a browser shares cookies between the ports of a host.
    cookie: String,
}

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
    pub fn new(port: u16) -> Logins {
        let (checks, cookie) = (Semaphore::new(CHECKS_AT_ONCE_MAX), format!("headwater-{port}"));
        Logins { by_token: Mutex::default(), checks, throttle: LoginThrottle::default(), cookie }
    }

    /// The session of a request's cookie.
    pub fn session(&self, headers: &HeaderMap) -> Option<Arc<Session>> {
        let by_token = self.by_token.lock();
        self.tokens(headers).find_map(|token| Some(Arc::clone(&by_token.get(token)?.1)))
    }

    fn tokens<'a>(&'a self, headers: &'a HeaderMap) -> impl Iterator<Item = &'a str> {
        let lines = headers.get_all(header::COOKIE).iter().filter_map(|line| line.to_str().ok());
        let cookies = lines.flat_map(|it| it.split(';')).filter_map(|it| it.trim().split_once('='));
        cookies.filter(|(name, _)| *name == self.cookie).map(|(_, token)| token)
    }

    fn end(&self, token: &str, outcome: &str) {
        let Some((_, session)) = self.by_token.lock().remove(token) else { return };
        session.end();
        let log = Permissions::unrestricted(SERVICE, session.principal.clone());
        log.audit("log out", SERVICE, outcome);
    }

    pub fn end_all(&self) {
        std::mem::take(&mut *self.by_token.lock()).into_values().for_each(|it| it.1.end());
    }

    fn admit(&self, session: &Arc<Session>) -> Outcome<String> {
        let mut random = [0; 32];
        getrandom::fill(&mut random).map_err(Failure::unavailable)?;
        let token = URL_SAFE_NO_PAD.encode(random);
        let mut by_token = self.by_token.lock();
        let own = || by_token.iter().filter(|(_, login)| login.1.principal == session.principal);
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
        by_token.insert(token.clone(), (Instant::now(), Arc::clone(session)));
        Ok(token)
    }

    fn with_cookie(&self, token: &str, more: &str) -> Response {
        let cookie = format!("{}={token}; Path=/api; HttpOnly; SameSite=Strict{more}", self.cookie);
        ([(header::SET_COOKIE, cookie)], json(&())).into_response()
    }
}

async fn log_in(
    State(shared): State<Arc<Shared>>,
    Extension(PeerAddress(address)): Extension<PeerAddress>,
    headers: HeaderMap,
    body: Bytes,
) -> Outcome<Response> {
    if !shared.config.has_login {
        return Err(Failure::bad("This console has no login"));
    }
    if body.len() > CREDENTIALS_BYTES_MAX {
        return Err(Failure::bad("The name or the password is too long"));
    }
    let credentials: Credentials = parse(&body)?;
    // The client trims its settings, so all these spellings are one user.
    let login = (credentials.user.trim(), credentials.password.trim());
    let is_wrong = |failure: &Failure| failure.status == StatusCode::FORBIDDEN;
    let opened =
        shared.logins.throttle.run(address, login, open(&shared, login, address), is_wrong);
    let session = Arc::new(opened.await.ok_or_else(|| Failure::unavailable(LoginThrottle::BUSY))??);
    let token = shared.logins.admit(&session)?;
    let log = Permissions::unrestricted(SERVICE, session.principal.clone()).at(address);
    log.audit("log in", SERVICE, "succeeded");
    // The origin also tells of a proxy in front that ends TLS.
    let is_https =
        headers.get(header::ORIGIN).is_some_and(|it| it.as_bytes().starts_with(b"https:"));
    let response = shared.logins.with_cookie(&token, if is_https { "; Secure" } else { "" });
    tokio::spawn(async move {
        let outcome = tokio::select! {
            () = session.ended() => return,
            () = tokio::time::sleep(LOGIN_TIME_MAX) => "the login has expired",
            () = rejected(&session.admin) => "the brokers no longer accept the password",
        };
        shared.logins.end(&token, outcome);
    });
    Ok(response)
}

/// Tries the mechanisms in their order.
async fn open(
    shared: &Shared,
    (user, password): (&str, &str),
    address: IpAddr,
) -> Outcome<Session> {
    let _place = shared.logins.checks.acquire().await;
    let mut reasons = Vec::new();
    for mechanism in &shared.config.mechanisms {
        let Ok(clients) = shared.config.clients(Some(Login { mechanism, user, password })) else {
            reasons.push("the credentials are malformed".to_owned());
            break;
        };
        match rejection(&clients.admin).await? {
            None => return Ok(Session::new(&shared.config, Principal::user(user), clients, None)),
            Some(reason) => reasons.push(reason),
        }
    }
    failed_login(SERVICE, address, &reasons.join("; "));
    Err(Failure::forbidden("The name or the password is wrong")
        .remedy("Use the credentials of your Kafka clients."))
}

/// Ends when a broker rejects the login. A cluster that is down rejects nothing, so its console stays usable.
async fn rejected(admin: &AdminClient) {
    loop {
        tokio::time::sleep(CHECK_EVERY).await;
        if let Ok(Some(_)) = rejection(admin).await {
            return;
        }
    }
}

/// Logs in on a new connection, and gives the reason if the broker rejects that.
async fn rejection(admin: &AdminClient) -> Outcome<Option<String>> {
    let admin = AdminClient::on(admin.client().with_own_connections());
    let check = admin.describe_cluster(DescribeCluster::default());
    let silent =
        |_| Failure::unavailable("No broker answers").remedy("Check that the cluster runs.");
    match tokio::time::timeout(CHECK_TIME_MAX, check).await.map_err(silent)? {
        Ok(_) => Ok(None),
        Err(AdminError::Call(CallError::Connection {
            cause: ConnectionError::Login { reason, .. },
            ..
        })) => Ok(Some(reason)),
        Err(error) => Err(error.into()),
    }
}

async fn log_out(State(shared): State<Arc<Shared>>, headers: HeaderMap) -> Response {
    shared.logins.tokens(&headers).for_each(|token| shared.logins.end(token, "succeeded"));
    shared.logins.with_cookie("", "; Max-Age=0")
}
