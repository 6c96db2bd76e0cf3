//! The login of a connection on a SASL listener (KIP-43, KIP-152), and its re-authentication (KIP-368).
//!
//! [`Login::admit`] sees every request before its handler does. `api/sasl.rs` turns the outcomes into responses.
//! [`Login::review`] ends the session when its password or token ends, and costs a request nothing.

use headwater_protocol::ApiKey;
use headwater_security::sasl::{Random, Server, ServerLogin, Session, SessionEnd, Step, Users};
use headwater_types::{ErrorCode, Now};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

/// The maximum number of ApiVersions requests before the SASL handshake. A client repeats the request if its version
/// was too new.
const VERSION_REQUESTS_MAX: u8 = 4;

/// The minimum time between two re-authentications on one connection, in ms.
const REAUTHENTICATION_GAP_MIN_MS: u64 = 1_000;

/// The SASL state that all connections of a listener share.
#[derive(Debug)]
pub struct SaslListener {
    pub server: Arc<Server>,
    pub logins: AtomicU64,
    pub failed_logins: AtomicU64,
    pub reauthentications: AtomicU64,
    pub failed_reauthentications: AtomicU64,
    /// Connections that were closed because their session had expired, or its password or token had ended.
    pub expired: AtomicU64,
}

impl SaslListener {
    pub fn new(server: Server) -> Self {
        let [logins, failed_logins, renewals, failed_renewals, expired] = Default::default();
        Self {
            server: Arc::new(server),
            logins,
            failed_logins,
            reauthentications: renewals,
            failed_reauthentications: failed_renewals,
            expired,
        }
    }
}

/// The login state of one connection.
#[derive(Debug)]
pub(crate) struct Login {
    listener: Arc<SaslListener>,
    /// The random bytes for the SASL nonce. They change with each handshake, so that no nonce repeats.
    random: Random,
    phase: Phase,
    /// The session of the last successful login.
    session: Option<Session>,
    /// When the last re-authentication began, on the monotonic clock.
    reauthenticated_ms: Option<u64>,
    /// The API of the latest request that was admitted.
    latest_api: ApiKey,
}

#[derive(Debug)]
enum Phase {
    AwaitingHandshake {
        version_requests: u8,
    },
    Authenticating {
        exchange: ServerLogin,
        framing: Framing,
    },
    /// The client is authenticated. `ends_ms` is when its session expires, on the monotonic clock.
    LoggedIn {
        ends_ms: Option<u64>,
    },
    /// The login has failed. The connection never leaves this phase.
    Failed {
        reason: String,
    },
    /// The session's password or token has ended. The connection never leaves this phase.
    Ended(SessionEnd),
}

/// How SASL messages are framed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Framing {
    /// Each SASL message is a frame without a Kafka request header. Used after SaslHandshake version 0.
    Bare,
    /// Each SASL message is wrapped in a SaslAuthenticate request.
    Requests,
}

/// The response to a client's SASL message.
pub(crate) enum SaslOutcome {
    /// The message was accepted. `lifetime_ms` is the session's lifetime: 0 while the login is incomplete, or if the
    /// session never expires.
    Accepted { response: Vec<u8>, lifetime_ms: i64 },
    /// The login was rejected. `text` is the error message for the client.
    Refused { text: String },
}

impl Login {
    pub fn new(listener: Arc<SaslListener>, random: Random) -> Self {
        Self {
            listener,
            random,
            phase: Phase::AwaitingHandshake { version_requests: 0 },
            session: None,
            reauthenticated_ms: None,
            latest_api: ApiKey::ApiVersions,
        }
    }

    /// Whether the login state allows this request to reach its handler. A request that is not allowed fails the login.
    pub fn admit(&mut self, api: ApiKey, now: Now) -> bool {
        match (&mut self.phase, api) {
            (Phase::LoggedIn { ends_ms }, _) if ends_ms.is_none_or(|ms| now.monotonic_ms <= ms) => {
                self.latest_api = api;
                return true;
            }
            (Phase::AwaitingHandshake { .. } | Phase::LoggedIn { .. }, ApiKey::SaslHandshake)
            | (Phase::Authenticating { .. }, ApiKey::SaslAuthenticate)
            | (Phase::Failed { .. } | Phase::Ended(_), _) => {}
            (
                Phase::AwaitingHandshake { version_requests: count @ ..VERSION_REQUESTS_MAX },
                ApiKey::ApiVersions,
            ) => *count += 1,
            (Phase::LoggedIn { .. }, _) => {
                self.listener.expired.fetch_add(1, Ordering::Relaxed);
                let reason =
                    "the session has expired, and the client has not logged in again".to_owned();
                self.phase = Phase::Failed { reason };
            }
            (Phase::AwaitingHandshake { .. } | Phase::Authenticating { .. }, _) => {
                self.fail(format!(
                    "{api:?} came before the SASL login; check the client's security.protocol"
                ));
            }
        }
        !self.has_failed()
    }

    /// Begins a login or a re-authentication.
    pub fn handshake(&mut self, mechanism: &str, framing: Framing, now: Now) -> ErrorCode {
        let has_paused = self
            .reauthenticated_ms
            .is_none_or(|ms| now.monotonic_ms.saturating_sub(ms) >= REAUTHENTICATION_GAP_MIN_MS);
        match self.phase {
            Phase::AwaitingHandshake { .. } => {}
            Phase::LoggedIn { ends_ms: Some(_) } if has_paused => {
                self.reauthenticated_ms = Some(now.monotonic_ms)
            }
            Phase::LoggedIn { .. }
            | Phase::Authenticating { .. }
            | Phase::Failed { .. }
            | Phase::Ended(_) => {
                return ErrorCode::IllegalSaslState;
            }
        }
        if let Some(counter) = self.random.first_chunk_mut() {
            *counter = u64::from_le_bytes(*counter).wrapping_add(1).to_le_bytes();
        }
        let Some(exchange) = self.server().begin(mechanism, self.random) else {
            // Truncate the mechanism name to the 20 characters that RFC 4422 allows.
            let name = format!("{mechanism:.20}");
            self.fail(format!("the SASL mechanism {name:?} is not enabled"));
            return ErrorCode::UnsupportedSaslMechanism;
        };
        self.phase = Phase::Authenticating { exchange, framing };
        ErrorCode::None
    }

    /// Handles a client's SASL message. Returns `None` if no login is in progress.
    pub fn exchange(&mut self, message: &[u8], users: &dyn Users, now: Now) -> Option<SaslOutcome> {
        let Phase::Authenticating { exchange, .. } = &mut self.phase else { return None };
        let mechanism = exchange.mechanism();
        let is_same = |old: &Session, new: &Session| {
            old.principal == new.principal && old.mechanism == new.mechanism
        };
        let reason = match self.listener.server.step(exchange, message, users, now.wall_ms) {
            Ok(Step::Challenge(response)) => {
                return Some(SaslOutcome::Accepted { response, lifetime_ms: 0 });
            }
            Ok(Step::Done(response, new))
                if self.session.as_ref().is_none_or(|old| is_same(old, &new)) =>
            {
                return Some(SaslOutcome::Accepted {
                    response,
                    lifetime_ms: self.begin_session(new, now),
                });
            }
            Ok(Step::Done(..)) => {
                "a connection cannot change its principal or mechanism".to_owned()
            }
            Err(refusal) => refusal.to_string(),
        };
        self.fail(format!("the login with {mechanism} has failed: {reason}"));
        Some(SaslOutcome::Refused { text: mechanism.failure_text() })
    }

    fn begin_session(&mut self, session: Session, now: Now) -> i64 {
        let lifetime_ms = session.expires_ms.map(|ms| ms.saturating_sub(now.wall_ms).max(1));
        self.phase = Phase::LoggedIn { ends_ms: lifetime_ms.map(|ms| now.deadline_after(ms)) };
        let SaslListener { logins, reauthentications: renewals, .. } = &*self.listener;
        let counter = if self.session.replace(session).is_some() { renewals } else { logins };
        counter.fetch_add(1, Ordering::Relaxed);
        lifetime_ms.unwrap_or(0)
    }

    /// Whether the login needs a review although no user or token has changed.
    pub fn is_due(&self, now: Now) -> bool {
        matches!(self.phase, Phase::Ended(_))
            || self.session.as_ref().is_some_and(|session| session.is_due(now.wall_ms))
    }

    /// Ends the session if its password or token has ended. No request is admitted after that.
    pub fn review(&mut self, users: &dyn Users, now: Now) -> Option<SessionEnd> {
        let end = match self.phase {
            Phase::Ended(end) => return Some(end),
            Phase::AwaitingHandshake { .. } | Phase::Failed { .. } => return None,
            Phase::LoggedIn { .. } | Phase::Authenticating { .. } => {
                self.listener.server.review(self.session.as_mut()?, users, now.wall_ms).err()?
            }
        };
        // This client may be presenting a new password or token. It has no access until it has done so.
        if matches!(self.phase, Phase::Authenticating { .. }) && end != SessionEnd::UserDeleted {
            return None;
        }
        self.listener.expired.fetch_add(1, Ordering::Relaxed);
        self.phase = Phase::Ended(end);
        Some(end)
    }

    /// Whether the latest request is a write whose response is due even after the session's end. A producer would
    /// otherwise send its records again, and a user who deletes itself would get no answer.
    pub fn is_writing(&self) -> bool {
        matches!(self.latest_api, ApiKey::Produce | ApiKey::AlterUserScramCredentials)
    }

    fn fail(&mut self, reason: String) {
        let SaslListener { failed_logins, failed_reauthentications: failed_renewals, .. } =
            &*self.listener;
        let counter = if self.session.is_some() { failed_renewals } else { failed_logins };
        counter.fetch_add(1, Ordering::Relaxed);
        self.phase = Phase::Failed { reason };
    }

    /// Called when the connection closes. Returns the reason if the login has failed.
    pub fn end(&mut self) -> Option<String> {
        if let Phase::Authenticating { exchange, .. } = &self.phase
            && let Some(refusal) = exchange.coming_refusal()
        {
            self.fail(format!("the login with {} has failed: {refusal}", exchange.mechanism()));
        }
        if let Phase::Failed { reason } = &self.phase { Some(reason.clone()) } else { None }
    }

    pub fn has_failed(&self) -> bool {
        matches!(self.phase, Phase::Failed { .. } | Phase::Ended(_))
    }

    pub fn expects_bare_message(&self) -> bool {
        matches!(self.phase, Phase::Authenticating { framing: Framing::Bare, .. })
    }

    pub fn session(&self) -> Option<&Session> {
        self.session.as_ref()
    }

    pub fn server(&self) -> &Server {
        &self.listener.server
    }
}
