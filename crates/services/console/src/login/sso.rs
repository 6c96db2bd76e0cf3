//! Single sign-on. One login serves all clusters at which the console has an identity of its own.
//!
//! The provider sends the browser back to a page, and that page posts the answer to `session.callback`. So all cookies
//! can be `SameSite=Strict`, and the server sends no redirect that a proxy would have to rewrite. A cookie holds the
//! attempt, so another console may finish it.

use super::cookies::{Cookies, Options};
use super::provider::{Attempt, Provider};
use super::revoked::{LoginId, Revoked};
use super::{now_ms, random};
use crate::calls::{Calls, Nothing, parse};
use crate::config::ConsoleConfig;
use crate::failure::{Failure, Outcome, json};
use crate::server::Shared;
use crate::session::SERVICE;
use axum::Extension;
use axum::body::Bytes;
use axum::extract::State;
use axum::http::{HeaderMap, header};
use axum::response::{IntoResponse, Response};
use axum::routing::post;
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use headwater_http::{PeerAddress, Permissions, Principal, failed_login};
use headwater_settings::full_name;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Semaphore;
use ts_rs::TS;

/// It is short, because the console does not learn that the provider has disabled a person.
const DEFAULT_LIFETIME: Duration = Duration::from_secs(60 * 60);
/// The time that a person has at the provider.
const ATTEMPT_TIME_MAX: Duration = Duration::from_secs(15 * 60);
/// A logout waits this long for the provider. Other consoles accept the cookie until the answer deletes it.
const LOGOUT_WAIT_MAX: Duration = Duration::from_secs(3);
/// Callers without a login cause these requests to the provider.
const REQUESTS_AT_ONCE_MAX: usize = 16;
const CALLBACK_BYTES_MAX: usize = 16 << 10;

pub(crate) struct SingleSignOn {
    pub provider: Provider,
    lifetime: Duration,
    logins: Cookies,
    attempts: Cookies,
    revoked: Mutex<Revoked>,
    requests: Semaphore,
}

/// The content of a login's cookie.
#[derive(Serialize, Deserialize)]
struct Ticket {
    id: LoginId,
    user: String,
    /// Some providers need it for a logout. A token that is too long for a cookie is left out.
    id_token: Option<String>,
}

/// The parameters with which the provider has sent the browser back.
#[derive(Deserialize, TS)]
struct LoginCallback {
    state: String,
    code: Option<String>,
    iss: Option<String>,
    error: Option<String>,
}

pub(super) fn add(calls: &mut Calls) {
    calls.declare::<Nothing, String>("Changes", "session.sso");
    calls.route("session.sso", post(begin));
    calls.declare::<LoginCallback, ()>("Changes", "session.callback");
    calls.route("session.callback", post(callback));
}

impl SingleSignOn {
    pub fn new(config: &ConsoleConfig, port: u16) -> Option<SingleSignOn> {
        let provider = config.provider.clone()?;
        let cookies = |kind: &str| {
            let purpose = format!("{kind} {}", provider.naming());
            Cookies::new(&config.keys, port, &purpose, vec![format!("{}/", config.base())])
        };
        let (logins, attempts) = (cookies("sso"), cookies("attempt"));
        Some(SingleSignOn {
            provider,
            lifetime: config.lifetime.unwrap_or(DEFAULT_LIFETIME),
            logins,
            attempts,
            revoked: Mutex::default(),
            requests: Semaphore::new(REQUESTS_AT_ONCE_MAX),
        })
    }

    /// The person of a request's cookie.
    pub fn caller(&self, headers: &HeaderMap) -> Option<(LoginId, Principal)> {
        let newest = self.tickets(headers).into_iter().max_by_key(|it| it.id)?;
        Some((newest.id, Principal::user(&newest.user)))
    }

    /// Whether a login has neither expired nor been logged out here.
    pub fn allows(&self, id: LoginId) -> bool {
        self.revoked.lock().allows(id, now_ms())
    }

    /// Gives the headers that delete the cookie, and the provider's page for a logout.
    pub async fn log_out(&self, headers: &HeaderMap) -> (HeaderMap, Option<String>) {
        let (tickets, cookies) = (self.tickets(headers), self.logins.delete(headers));
        for ticket in &tickets {
            self.revoked.lock().add(ticket.id, now_ms());
            let log = Permissions::unrestricted(SERVICE, Principal::user(&ticket.user));
            log.audit("log out", SERVICE, "succeeded");
        }
        let Some(ticket) = tickets.first() else { return (cookies, None) };
        let url = async {
            let _place = self.requests.acquire().await;
            self.provider.logout_url(ticket.id_token.as_deref()).await
        };
        (cookies, tokio::time::timeout(LOGOUT_WAIT_MAX, url).await.ok().flatten())
    }

    fn tickets(&self, headers: &HeaderMap) -> Vec<Ticket> {
        let mut tickets: Vec<Ticket> = self.logins.read(headers);
        tickets.retain(|it| self.allows(it.id) && self.provider.allows(&it.user));
        tickets
    }

    /// Gives the person, and the headers that set the login's cookie.
    async fn finish(&self, headers: &HeaderMap, body: &[u8]) -> Outcome<(Principal, HeaderMap)> {
        let answer: LoginCallback = parse(body)?;
        let attempts: Vec<(LoginId, Attempt)> = self.attempts.read(headers);
        let own =
            attempts.into_iter().find(|(id, it)| it.state == answer.state && self.allows(*id));
        let (_, attempt) = own.ok_or_else(|| {
            Failure::forbidden("This login did not start in this browser, or it has expired").remedy(
                "Log in again, and allow cookies. Consoles behind a load balancer need the same session.keys.",
            )
        })?;
        let code = match (answer.error.as_deref(), answer.code.as_deref()) {
            (None, Some(code)) => code,
            (error, _) => {
                let error = error.unwrap_or("it gave no code");
                return Err(Failure::forbidden(format!(
                    "The identity provider denied the login: {error:.60}"
                ))
                .remedy("Log in again, and give your consent."));
            }
        };
        let _place = self.requests.acquire().await;
        let person = self.provider.redeem(&attempt, code, answer.iss.as_deref()).await?;
        let (id, principal) = (LoginId::new(self.lifetime)?, Principal::user(&person.user));
        let set = |id_token: Option<String>| {
            let ticket = Ticket { id, user: person.user.clone(), id_token };
            self.logins.set(headers, &ticket, Options { suffix: "-sso", max_age: None })
        };
        let mut cookies = set(Some(person.id_token.clone())).or_else(|_| set(None))?;
        self.attempts.delete_one(&mut cookies, &suffix_of(&attempt));
        Ok((principal, cookies))
    }
}

/// Each attempt has a cookie of its own, because several tabs may log in at once.
fn suffix_of(attempt: &Attempt) -> String {
    format!("-{:.8}", attempt.state)
}

fn of(shared: &Shared) -> Outcome<&SingleSignOn> {
    shared.sso.as_deref().ok_or_else(|| Failure::bad("This console has no single sign-on"))
}

/// Gives the provider's page for a login.
async fn begin(State(shared): State<Arc<Shared>>, headers: HeaderMap) -> Outcome<Response> {
    let sso = of(&shared)?;
    let console = &sso.provider.console;
    // The browser would come back to another host, and so without its cookie.
    if headers.get(header::ORIGIN).is_some_and(|it| it.as_bytes() != console.origin.as_bytes()) {
        return Err(Failure::bad("Single sign-on does not work at this address").remedy(format!(
            "Open {}, or correct the setting {}.",
            console.join("/"),
            full_name(SERVICE, "public.url")
        )));
    }
    let secret = || random::<32>().map(|bytes| URL_SAFE_NO_PAD.encode(bytes));
    let attempt = Attempt { state: secret()?, nonce: secret()?, verifier: secret()? };
    let _place = sso.requests.acquire().await;
    let url = sso.provider.login_url(&attempt).await?;
    let suffix = suffix_of(&attempt);
    let options = Options { suffix: &suffix, max_age: Some(ATTEMPT_TIME_MAX) };
    let cookie =
        sso.attempts.set(&headers, &(LoginId::new(ATTEMPT_TIME_MAX)?, attempt), options)?;
    Ok((cookie, json(&url)).into_response())
}

async fn callback(
    State(shared): State<Arc<Shared>>,
    Extension(PeerAddress(address)): Extension<PeerAddress>,
    headers: HeaderMap,
    body: Bytes,
) -> Outcome<Response> {
    if body.len() > CALLBACK_BYTES_MAX {
        return Err(Failure::bad("The identity provider's answer is too long"));
    }
    let outcome = of(&shared)?.finish(&headers, &body).await;
    let (principal, cookie) =
        outcome.inspect_err(|it| failed_login(SERVICE, address, &it.message))?;
    let log = Permissions::unrestricted(SERVICE, principal).at(address);
    log.audit("log in", SERVICE, "succeeded");
    Ok((cookie, json(&())).into_response())
}
