//! The console's own logins: `password` with Kafka credentials at one cluster, and `sso` at an OIDC provider for all
//! other clusters.
//!
//! The browser keeps each login in an encrypted cookie, so each console with the same key accepts it. Consoles share
//! nothing else. So only the console that handles a logout can reject a copy of that cookie.

mod cookies;
mod password;
mod provider;
mod revoked;
mod sso;

pub(crate) use cookies::CookieKeys;
pub(crate) use password::{LOGINS_MAX, Logins};
pub(crate) use provider::Provider;
pub(crate) use revoked::LoginId;
pub(crate) use sso::SingleSignOn;

use crate::calls::{Calls, Nothing};
use crate::failure::{Failure, Outcome, json};
use crate::server::Shared;
use axum::extract::State;
use axum::http::HeaderMap;
use axum::response::{IntoResponse, Response};
use axum::routing::post;
use std::sync::Arc;
use std::time::SystemTime;

pub(crate) fn add(calls: &mut Calls) {
    password::add(calls);
    calls.declare::<Nothing, Option<String>>("Changes", "session.logout");
    calls.route("session.logout", post(log_out));
    sso::add(calls);
}

/// Gives the provider's page for a logout, if it has one.
async fn log_out(State(shared): State<Arc<Shared>>, headers: HeaderMap) -> Response {
    let (cookies, next) = match shared.sso.as_ref().filter(|_| !shared.config.has_login) {
        Some(sso) => sso.log_out(&headers).await,
        None => (shared.logins.log_out(&headers), None),
    };
    (cookies, json(&next)).into_response()
}

fn random<const BYTES: usize>() -> Outcome<[u8; BYTES]> {
    let mut bytes = [0; BYTES];
    getrandom::fill(&mut bytes).map_err(Failure::unavailable)?;
    Ok(bytes)
}

/// The milliseconds since 1970. Consoles compare the times in each other's cookies.
fn now_ms() -> u64 {
    let since = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
    u64::try_from(since.as_millis()).unwrap_or(u64::MAX)
}
