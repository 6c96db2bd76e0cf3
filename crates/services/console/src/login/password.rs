//! The login with Kafka credentials at one cluster. A broker checks the password.
//!
//! The password stays in memory while the login lasts, because each new connection to a broker needs it. With shared
//! keys the cookie holds it too. Another console then repeats the login at a broker, and continues the session.

use super::cookies::{Cookies, Options};
use super::now_ms;
use super::revoked::{LoginId, Revoked};
use crate::calls::{Calls, parse};
use crate::config::{ConsoleConfig, Login};
use crate::failure::{Failure, Outcome, json};
use crate::server::Shared;
use crate::session::{SERVICE, Session};
use axum::Extension;
use axum::body::Bytes;
use axum::extract::State;
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse, Response};
use axum::routing::post;
use headwater_client::admin::DescribeCluster;
use headwater_client::{AdminClient, AdminError, CallError, ConnectionError};
use headwater_http::{LoginThrottle, PeerAddress, Permissions, Principal, failed_login};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Semaphore;
use tokio::time::Instant;
use ts_rs::TS;

pub(crate) const LOGINS_MAX: usize = 256;
/// A further login ends the user's least recently used one, so one user cannot take all places.
const LOGINS_OF_USER_MAX: usize = 8;
const CHECKS_AT_ONCE_MAX: usize = 16;
const CHECK_TIME_MAX: Duration = Duration::from_secs(15);
/// A failed stream waits this long to learn whether its login is the cause.
const CAUSE_TIME_MAX: Duration = Duration::from_secs(5);
/// The console repeats each login this often, because open connections may outlast a password.
const CHECK_EVERY: Duration = Duration::from_secs(5);
const DEFAULT_LIFETIME: Duration = Duration::from_secs(8 * 60 * 60);
const CREDENTIALS_BYTES_MAX: usize = 8 << 10;
const REJECTED: &str = "the brokers no longer accept the password";

pub(crate) struct Logins {
    table: Mutex<Table>,
    checks: Semaphore,
    throttle: LoginThrottle,
    cookies: Cookies,
    has_shared_keys: bool,
    lifetime: Duration,
}

#[derive(Default)]
struct Table {
    /// With the time of the last request.
    sessions: BTreeMap<LoginId, (Instant, Arc<Session>)>,
    revoked: Revoked,
}

/// The content of a login's cookie.
#[derive(Serialize, Deserialize)]
struct Ticket {
    id: LoginId,
    /// Without them the login holds only in the console that has checked them.
    credentials: Option<Credentials>,
}

#[derive(Serialize, Deserialize, TS)]
struct Credentials {
    user: String,
    password: String,
}

impl Credentials {
    /// The client trims its settings, so all these spellings are one user.
    fn trimmed(&self) -> (&str, &str) {
        (self.user.trim(), self.password.trim())
    }
}

pub(super) fn add(calls: &mut Calls) {
    calls.declare::<Credentials, ()>("Changes", "session.login");
    calls.route("session.login", post(log_in));
}

impl Logins {
    /// A browser sends the cookie only to the cluster's `paths`.
    pub fn new(config: &ConsoleConfig, port: u16, cluster: &str, paths: Vec<String>) -> Logins {
        Logins {
            table: Mutex::default(),
            checks: Semaphore::new(CHECKS_AT_ONCE_MAX),
            throttle: LoginThrottle::default(),
            cookies: Cookies::new(&config.keys, port, &format!("password {cluster}"), paths),
            has_shared_keys: config.keys.are_shared(),
            lifetime: config.lifetime.unwrap_or(DEFAULT_LIFETIME),
        }
    }

    /// The session of a request's cookie.
    pub async fn session(
        shared: &Arc<Shared>,
        headers: &HeaderMap,
        address: IpAddr,
    ) -> Outcome<Option<Arc<Session>>> {
        let tickets: Vec<Ticket> = shared.logins.cookies.read(headers);
        let Some(Ticket { id, credentials }) = tickets.into_iter().max_by_key(|it| it.id) else {
            return Ok(None);
        };
        {
            let mut table = shared.logins.table.lock();
            if let Some(session) = table.touch(id) {
                return Ok((!id.time_left().is_zero()).then_some(session));
            }
            if !table.revoked.allows(id, now_ms()) {
                return Ok(None);
            }
        }
        let Some(credentials) = credentials else { return Ok(None) };
        match open(shared, credentials.trimmed(), address).await {
            Ok(session) => admit(shared, id, session, address, "continued from a cookie"),
            Err(failure) if failure.status == StatusCode::FORBIDDEN => {
                shared.logins.end(id, REJECTED);
                Ok(None)
            }
            Err(failure) => Err(failure),
        }
    }

    /// Checks a session's password at once, and ends the session if a broker rejects it. Returns whether it has ended.
    pub async fn end_if_rejected(&self, session: &Arc<Session>) -> bool {
        let id = self.table.lock().id_of(session);
        let Some(id) = id else { return true };
        let outcome = tokio::time::timeout(CAUSE_TIME_MAX, rejection(&session.admin)).await;
        let is_rejected = matches!(outcome, Ok(Ok(Some(_))));
        if is_rejected {
            self.end(id, REJECTED);
        }
        is_rejected
    }

    /// Gives the headers that delete the cookie.
    pub(super) fn log_out(&self, headers: &HeaderMap) -> HeaderMap {
        for ticket in self.cookies.read::<Ticket>(headers) {
            self.end(ticket.id, "succeeded");
        }
        self.cookies.delete(headers)
    }

    fn end(&self, id: LoginId, outcome: &str) {
        let Some(session) = self.table.lock().end(id) else { return };
        let log = Permissions::unrestricted(SERVICE, session.principal.clone());
        log.audit("log out", &session.config.audited(SERVICE), outcome);
    }

    pub fn end_all(&self) {
        std::mem::take(&mut self.table.lock().sessions).into_values().for_each(|it| it.1.end());
    }
}

impl Table {
    fn id_of(&self, session: &Arc<Session>) -> Option<LoginId> {
        self.sessions.iter().find(|(_, it)| Arc::ptr_eq(&it.1, session)).map(|(id, _)| *id)
    }

    fn touch(&mut self, id: LoginId) -> Option<Arc<Session>> {
        let (used, session) = self.sessions.get_mut(&id)?;
        *used = Instant::now();
        Some(Arc::clone(session))
    }

    fn end(&mut self, id: LoginId) -> Option<Arc<Session>> {
        self.revoked.add(id, now_ms());
        let (_, session) = self.sessions.remove(&id)?;
        session.end();
        Some(session)
    }

    fn insert(&mut self, id: LoginId, session: &Arc<Session>) -> Outcome<()> {
        let own = self.sessions.iter().filter(|(_, it)| it.1.principal == session.principal);
        let own: Vec<(Instant, LoginId)> = own.map(|(id, it)| (it.0, *id)).collect();
        if let Some((_, idlest)) = own.iter().min().filter(|_| own.len() >= LOGINS_OF_USER_MAX) {
            self.end(*idlest);
        }
        if self.sessions.len() >= LOGINS_MAX {
            return Err(Failure::unavailable(format!(
                "The console has {LOGINS_MAX} logins already"
            )));
        }
        self.sessions.insert(id, (Instant::now(), Arc::clone(session)));
        Ok(())
    }
}

/// Keeps a session until its login ends. Gives `None` if that has happened during the check of the password.
fn admit(
    shared: &Arc<Shared>,
    id: LoginId,
    session: Session,
    address: IpAddr,
    outcome: &str,
) -> Outcome<Option<Arc<Session>>> {
    let session = Arc::new(session);
    {
        let mut table = shared.logins.table.lock();
        // A page sends several requests at once, and the first one wins.
        let first = table.touch(id);
        if first.is_some() || !table.revoked.allows(id, now_ms()) {
            return Ok(first);
        }
        table.insert(id, &session)?;
    }
    let log = Permissions::unrestricted(SERVICE, session.principal.clone()).at(address);
    log.audit("log in", &shared.config.audited(SERVICE), outcome);
    let (shared, watched) = (Arc::clone(shared), Arc::clone(&session));
    tokio::spawn(async move {
        let outcome = tokio::select! {
            () = watched.ended() => return,
            () = tokio::time::sleep(id.time_left()) => "the login has expired",
            () = rejected(&watched.admin) => REJECTED,
        };
        shared.logins.end(id, outcome);
    });
    Ok(Some(session))
}

async fn log_in(
    State(shared): State<Arc<Shared>>,
    Extension(PeerAddress(address)): Extension<PeerAddress>,
    headers: HeaderMap,
    body: Bytes,
) -> Outcome<Response> {
    shared.check_enabled()?;
    if !shared.config.has_login {
        return Err(Failure::bad("This console has no login"));
    }
    if body.len() > CREDENTIALS_BYTES_MAX {
        return Err(Failure::bad("The name or the password is too long"));
    }
    let credentials: Credentials = parse(&body)?;
    let login = credentials.trimmed();
    let is_wrong = |failure: &Failure| failure.status == StatusCode::FORBIDDEN;
    let opened =
        shared.logins.throttle.run(address, login, open(&shared, login, address), is_wrong);
    let session = opened.await.ok_or_else(|| Failure::unavailable(LoginThrottle::BUSY))??;
    let id = LoginId::new(shared.logins.lifetime)?;
    let set = |credentials: Option<Credentials>| {
        shared.logins.cookies.set(&headers, &Ticket { id, credentials }, Options::default())
    };
    // A token that serves as the password may be too long for a cookie.
    let cookie =
        set(shared.logins.has_shared_keys.then_some(credentials)).or_else(|_| set(None))?;
    admit(&shared, id, session, address, "succeeded")?.ok_or_else(Failure::login_ended)?;
    Ok((cookie, json(&())).into_response())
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
