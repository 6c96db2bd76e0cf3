//! The SASL login of a connection: the first one, and those that renew its session (KIP-368).
//!
//! The connection's task performs the login, so dropping a caller cannot leave the login half finished. No other
//! request may be sent during a login. Callers therefore wait once `login_due_ms` is reached, and only a finished login
//! advances that time.

use super::{Connection, Shared, State, Waiter, setup_error};
use crate::core::{CallError, ConnectionError, SendError};
use crate::net::security::Security;
use bytes::Bytes;
use headwater_protocol::messages::sasl_authenticate::SaslAuthenticateRequest;
use headwater_protocol::messages::sasl_handshake::{SaslHandshakeRequest, SaslHandshakeResponse};
use headwater_protocol::wire::{Reader, Str};
use headwater_protocol::{Message, Request};
use headwater_security::sasl::Mechanism;
use headwater_types::ErrorCode;
use parking_lot::MutexGuard;
use tokio::sync::oneshot;

/// The percentage of a session's lifetime after which the client reauthenticates. The rest is a margin for requests in
/// flight.
const SESSION_PERCENT: u64 = 85;
/// The minimum time until the client reauthenticates. Kafka rejects two reauthentications within one second.
const SESSION_MS_MIN: u64 = 1_001;

/// Performs a SASL login whenever a caller needs one, and returns when a login fails. An idle connection does not
/// reauthenticate.
pub(super) async fn serve(shared: &Shared, security: Option<Security>) -> ConnectionError {
    let Some(security) = security else { return std::future::pending().await };
    loop {
        shared.login_wanted.notified().await;
        if shared.state.lock().login_due_ms > shared.now_ms() {
            continue;
        }
        // Boxed, so that this future does not enlarge the task of a connection without SASL.
        match Box::pin(log_in(shared, &security)).await {
            Ok(lifetime_ms) => {
                shared.state.lock().login_due_ms = due_ms(shared.now_ms(), lifetime_ms)
            }
            Err(error) => return error,
        }
        shared.login_ended.notify_waiters();
    }
}

fn due_ms(now_ms: u64, lifetime_ms: i64) -> u64 {
    match u64::try_from(lifetime_ms) {
        Ok(ms @ 1..) => now_ms.saturating_add((ms / 100 * SESSION_PERCENT).max(SESSION_MS_MIN)),
        _ => u64::MAX,
    }
}

/// Performs one SASL login. Returns the session's lifetime in ms, or 0 if it never expires.
async fn log_in(shared: &Shared, security: &Security) -> Result<i64, ConnectionError> {
    let Some(mut login) = security.begin_login().await? else { return Ok(0) };
    let mechanism = login.mechanism();
    let greeting = shared.handshake(mechanism.name()).await?;
    match ErrorCode::from_code(greeting.error_code) {
        Some(ErrorCode::None) => {}
        Some(ErrorCode::UnsupportedSaslMechanism) => {
            let reason = format!(
                "the listener offers {}, not {}",
                offered_mechanisms(&greeting),
                mechanism.name()
            );
            return Err(ConnectionError::Login {
                reason,
                remedy: "set sasl.mechanism to one that it offers",
            });
        }
        _ => return Err(without_sasl()),
    }
    let remedy = match mechanism {
        Mechanism::OAuthBearer => {
            "check the token's issuer, audience and expiry; the broker's log names the fault"
        }
        _ => "check the user, the password and sasl.mechanism",
    };
    let denied = |reason| {
        security.login_refused();
        ConnectionError::Login { reason, remedy }
    };
    let (mut challenge, mut lifetime_ms) = (Bytes::new(), 0);
    while let Some(message) = login.step(&challenge).map_err(|error| denied(error.to_string()))? {
        let request = SaslAuthenticateRequest {
            auth_bytes: Bytes::copy_from_slice(message.expose()),
            ..Default::default()
        };
        let response = shared.send_sasl(&request).await?;
        if response.error_code != ErrorCode::None.code() {
            let words = response.error_message.as_deref().filter(|words| !words.is_empty());
            return Err(denied(
                words.unwrap_or("the broker has refused the credentials").to_owned(),
            ));
        }
        (challenge, lifetime_ms) = (response.auth_bytes, response.session_lifetime_ms);
    }
    Ok(lifetime_ms)
}

fn without_sasl() -> ConnectionError {
    ConnectionError::Login {
        reason: "the listener does not use SASL".to_owned(),
        remedy: "name the port of a listener with SASL, or set security.protocol to SSL or PLAINTEXT",
    }
}

fn offered_mechanisms(greeting: &SaslHandshakeResponse) -> String {
    greeting.mechanisms.iter().map(|name| &**name).collect::<Vec<&str>>().join(", ")
}

impl Shared {
    /// Waits until the session is authenticated or the connection is closed, and returns the locked state.
    pub(super) async fn wait_for_login(&self) -> MutexGuard<'_, State> {
        loop {
            let ended = {
                let state = self.state.lock();
                if state.login_due_ms == u64::MAX
                    || self.now_ms() < state.login_due_ms
                    || state.core.is_closed()
                {
                    return state;
                }
                self.login_ended.notified()
            };
            self.login_wanted.notify_one();
            ended.await;
        }
    }

    async fn handshake(&self, mechanism: &str) -> Result<SaslHandshakeResponse, ConnectionError> {
        self.send_sasl(&SaslHandshakeRequest { mechanism: Str::from(mechanism) }).await
    }

    async fn send_sasl<R: Request>(&self, request: &R) -> Result<R::Response, ConnectionError> {
        let (reply, response) = oneshot::channel();
        let sent =
            self.state.lock().core.send_login(self.now_ms(), request, Waiter::new(reply, None));
        sent.map_err(|error| match error {
            SendError::Closed(cause) => cause,
            _ => without_sasl(),
        })?;
        self.write_wanted.notify_one();
        self.timer.notify_one();
        let response = response.await.unwrap_or(Err(ConnectionError::Closed))?;
        R::Response::decode(&mut Reader::new(response.body), response.version).map_err(|error| {
            ConnectionError::Login {
                reason: format!("the answer to {} cannot be read: {error}", R::KEY.name()),
                remedy: "check that the address is a listener of a Kafka broker",
            }
        })
    }
}

impl Connection {
    /// Whether the broker closed the connection without responding to any request other than ApiVersions.
    pub(in crate::net) fn was_closed_without_response(&self) -> bool {
        let state = self.shared.state.lock();
        !state.has_responded && state.core.close_reason() == Some(&ConnectionError::ClosedByPeer)
    }

    /// Probes whether the listener requires SASL. The probe is needed because such a listener just disconnects an
    /// unauthenticated client, which looks the same as a broker shutting down.
    pub(in crate::net) async fn check_needs_no_login(&self) -> Result<(), CallError> {
        if self.version::<SaslHandshakeRequest>().is_err() {
            return Ok(());
        }
        let failed = |cause| setup_error(self.broker().clone(), cause);
        let greeting = self.shared.handshake("NONE").await.map_err(failed)?;
        if greeting.mechanisms.is_empty()
            || greeting.error_code != ErrorCode::UnsupportedSaslMechanism.code()
        {
            return Ok(());
        }
        Err(failed(ConnectionError::Login {
            reason: format!(
                "the listener demands SASL, and offers {}",
                offered_mechanisms(&greeting)
            ),
            remedy: "set security.protocol to SASL_SSL or SASL_PLAINTEXT, with sasl.mechanism, sasl.username and sasl.password",
        }))
    }
}
