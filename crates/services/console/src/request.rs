//! One call of one caller: its permission, and its lines in the audit log. The log gets each change and each denial.

use crate::calls::{Items, parse};
use crate::failure::{Failure, Outcome};
use crate::login::{LoginId, Logins};
use crate::routes;
use crate::server::Shared;
use crate::session::{SERVICE, Session};
use axum::Extension;
use axum::extract::FromRequestParts;
use axum::http::request::Parts;
use axum::http::{HeaderMap, StatusCode};
use futures_util::stream::{self, StreamExt};
use headwater_http::{Memory, Need, PeerAddress, Permissions, Principal, Reservation, Route, Tier};
use serde_json::Value;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tokio::sync::oneshot;

/// A stream checks its caller's login and permission this often.
const CHECK_EVERY: Duration = Duration::from_secs(2);
/// The audit log cuts a longer object or reason.
const LOGGED_CHARS_MAX: usize = 2000;

/// The sender of a request, who has a login if the console needs one.
pub(crate) struct Caller {
    session: Arc<Session>,
    /// Writes the audit log, and decides nothing.
    log: Permissions,
    headers: HeaderMap,
    shared: Arc<Shared>,
    /// With single sign-on, all logins of a person share the session.
    sso_login: Option<LoginId>,
    memory: Memory,
}

impl FromRequestParts<Arc<Shared>> for Caller {
    type Rejection = Failure;

    async fn from_request_parts(parts: &mut Parts, shared: &Arc<Shared>) -> Outcome<Caller> {
        let peer = Extension::<PeerAddress>::from_request_parts(parts, &()).await;
        let Extension(PeerAddress(address)) = peer.map_err(Failure::unavailable)?;
        let memory = Extension::<Memory>::from_request_parts(parts, &()).await;
        let Extension(memory) = memory.map_err(Failure::unavailable)?;
        shared.check_enabled()?;
        let (session, sso_login) = match (&shared.callers, &shared.sso) {
            (None, _) => (Logins::session(shared, &parts.headers, address).await?, None),
            (Some(callers), Some(sso)) => {
                let (id, person) = sso.caller(&parts.headers).unzip();
                (person.map(|person| callers.session(&person, address)), id)
            }
            (Some(callers), None) => {
                let principal = parts.extensions.get::<Principal>();
                (principal.map(|principal| callers.session(principal, address)), None)
            }
        };
        let session =
            session.ok_or_else(|| Failure::new(StatusCode::UNAUTHORIZED, "Log in first"))?;
        session.catch_up().await;
        let log = Permissions::unrestricted(SERVICE, session.principal.clone()).at(address);
        let (headers, shared) = (parts.headers.clone(), Arc::clone(shared));
        Ok(Caller { session, log, headers, shared, sso_login, memory })
    }
}

impl Caller {
    async fn is_still_logged_in(&self) -> bool {
        self.shared.sso.as_ref().zip(self.sso_login).is_none_or(|(sso, id)| sso.allows(id))
            && self.shared.http.still_admits(&self.headers).await
    }

    /// The brokers close a deleted user's connections, so a stream may fail before the next check of its login.
    async fn has_lost_password(&self) -> bool {
        self.shared.config.has_login && self.shared.logins.end_if_rejected(&self.session).await
    }

    fn audited(&self, object: &str) -> String {
        self.session.config.audited(&cut(object))
    }
}

pub(crate) struct Request {
    caller: Caller,
    route: &'static Route,
    /// The name of the resource on which the route needs a permission.
    resource: Option<String>,
    object: String,
    has_logged_denial: AtomicBool,
    rejection: OnceLock<&'static str>,
}

impl Request {
    pub fn new(caller: Caller, name: &str, input: &[u8]) -> Outcome<Arc<Request>> {
        let (route, parts) = routes::find(name)
            .ok_or_else(|| Failure::forbidden(format!("No permission allows the call {name}")))?;
        let input: Value = parse(input)?;
        let resource = parts.first().and_then(|(_, at)| input.pointer(at)?.as_str());
        let shown = parts.iter().filter_map(|(label, at)| match input.pointer(at)? {
            Value::Null => None,
            Value::String(text) => Some(format!("{label} {text}")),
            other => Some(format!("{label} {other}")),
        });
        let object = match (shown.collect::<Vec<_>>().join(", "), route.need) {
            (shown, _) if !shown.is_empty() => shown,
            (_, Need::Cluster(_)) => "cluster".to_owned(),
            _ => route.path.to_owned(),
        };
        Ok(Arc::new(Request {
            caller,
            route,
            resource: resource.map(str::to_owned),
            object,
            has_logged_denial: AtomicBool::new(false),
            rejection: OnceLock::new(),
        }))
    }

    pub fn session(&self) -> &Arc<Session> {
        &self.caller.session
    }

    /// Waits for the memory of one step. The caller must not call a service while it holds the reservation.
    pub async fn reserve(&self, bytes: usize) -> Outcome<Reservation> {
        let reserved = self.caller.memory.reserve(Tier::Low, bytes).await;
        reserved.map_err(|(status, message)| Failure::new(status, message))
    }

    /// Raises the call's own memory to `bytes`, for records that its input did not show.
    pub fn grow_to(&self, bytes: usize) -> Outcome<()> {
        self.caller.memory.grow_to(bytes).map_err(|(status, message)| Failure::new(status, message))
    }

    /// Runs work that changes nothing, if the caller has the route's permission.
    pub async fn read<T>(&self, work: impl Future<Output = Outcome<T>>) -> Outcome<T> {
        let outcome = match self.admit().await {
            Ok(()) => work.await,
            Err(failure) => Err(failure),
        };
        outcome.inspect_err(|failure| self.log_denial(&self.object, failure))
    }

    /// Makes the call's change, if the caller has the route's permission.
    pub async fn change<T>(&self, work: impl Future<Output = Outcome<T>>) -> Outcome<T> {
        self.change_of(&self.object, work).await
    }

    /// The same for one change of several. `object` must hold no secret.
    pub async fn change_of<T>(
        &self,
        object: &str,
        work: impl Future<Output = Outcome<T>>,
    ) -> Outcome<T> {
        let mut line = Line { request: self, object, outcome: Some("interrupted".to_owned()) };
        let outcome = async {
            self.session().may_change()?;
            self.admit().await?;
            work.await
        };
        let outcome = outcome.await;
        self.session().history.invalidate();
        line.outcome = match &outcome {
            Ok(_) => Some(self.rejection.get().copied().unwrap_or("succeeded").to_owned()),
            Err(failure) if failure.status == StatusCode::FORBIDDEN => None,
            Err(failure) => Some(format!("failed with {}", failure.status.as_u16())),
        };
        outcome.inspect_err(|failure| self.log_denial(object, failure))
    }

    /// Gives the audit log the outcome of a call that answers without a failure, but has changed nothing.
    pub fn note_rejection(&self, outcome: &'static str) {
        self.rejection.get_or_init(|| outcome);
    }

    /// Ends a stream with a failure when its caller loses the login or the permission.
    pub fn watch<T: Send + 'static>(self: Arc<Self>, items: Items<T>) -> Items<T> {
        let (mut sender, revoked) = oneshot::channel();
        let request = Arc::clone(&self);
        // A client that stops reading would suspend a check within the stream, and checks hold locks.
        tokio::spawn(async move {
            let failure = tokio::select! {
                () = sender.closed() => return,
                () = request.session().ended() => Failure::login_ended(),
                failure = request.revocation() => failure,
            };
            drop(sender.send(failure));
        });
        let next = |state: Option<(Arc<Self>, Items<T>, oneshot::Receiver<Failure>)>| async move {
            let (request, mut items, mut revoked) = state?;
            let item = tokio::select! {
                biased;
                failure = &mut revoked => Err(failure.unwrap_or_else(Failure::unavailable)),
                item = items.next() => match item? {
                    Err(_) if request.caller.has_lost_password().await => Err(Failure::login_ended()),
                    item => item,
                },
            };
            let item = item.inspect_err(|failure| request.log_denial(&request.object, failure));
            let rest = item.is_ok().then_some((request, items, revoked));
            Some((item, rest))
        };
        stream::unfold(Some((self, items, revoked)), next).fuse().boxed()
    }

    async fn revocation(&self) -> Failure {
        loop {
            tokio::time::sleep(CHECK_EVERY).await;
            if !self.caller.is_still_logged_in().await {
                return Failure::login_ended();
            }
            if let Err(failure) = self.admit().await {
                return failure;
            }
        }
    }

    async fn admit(&self) -> Outcome<()> {
        // Some handlers never ask for the permissions. The frame around all pages must load, to show the refusal.
        if self.session().needs_acls && !self.route.path.ends_with("/about") {
            self.session().permissions().await?;
        }
        let name = match (&self.resource, self.route.need) {
            (_, Need::Login | Need::Handler(_) | Need::Cluster(_)) => "",
            (Some(name), _) => name,
            (None, _) => return Err(Failure::bad("The input is wrong: it lacks a name")),
        };
        match self.route.need.on(name) {
            Some((operation, resource)) => self.session().need(operation, resource).await,
            None => Ok(()),
        }
    }

    /// The console, a broker or a service may have denied the call.
    fn log_denial(&self, object: &str, failure: &Failure) {
        if failure.status == StatusCode::FORBIDDEN && !self.has_logged_denial.swap(true, Relaxed) {
            let reason = failure.message.split(". ").next().unwrap_or_default();
            self.caller.log.audit_denial(
                self.route.action,
                &self.caller.audited(object),
                &cut(reason),
            );
        }
    }
}

/// The line of a change. It is written on drop, because the server may drop a change before its end.
struct Line<'a> {
    request: &'a Request,
    object: &'a str,
    /// A denial has a line of its own.
    outcome: Option<String>,
}

impl Drop for Line<'_> {
    fn drop(&mut self) {
        if let Some(outcome) = &self.outcome {
            let Request { caller, route, .. } = self.request;
            caller.log.audit(route.action, &caller.audited(self.object), outcome);
        }
    }
}

fn cut(text: &str) -> String {
    format!("{text:.LOGGED_CHARS_MAX$}")
}
