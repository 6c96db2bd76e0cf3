//! Ends a session when the password or token of its login ends. Start at [`Server::review`].

use super::{Mechanism, ScramCredential, ScramHash, Server, Session, Users, module_for};
use thiserror::Error;

/// How long a session outlasts a change of its password, in ms. Its client needs the time to get the new one.
const OLD_PASSWORD_MS: i64 = 5 * 60 * 1000;

/// The credential on which a session rests. Times are in ms since 1970.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Basis {
    /// A password in this node's settings. Only a restart changes it.
    Settings,
    Password(ScramHash, Box<ScramCredential>),
    /// The user still exists, but the password has changed or its mechanism was removed.
    OldPassword {
        ends_ms: i64,
    },
    /// `ends_ms` is the token's expiry at the last review.
    DelegationToken {
        id: String,
        ends_ms: i64,
    },
    BearerToken {
        ends_ms: i64,
    },
}

/// Why a session may no longer be used.
#[derive(Clone, Copy, Debug, Error, PartialEq, Eq)]
pub enum SessionEnd {
    /// The user has no SCRAM password left.
    #[error("the user was deleted")]
    UserDeleted,
    /// The password was changed a few minutes ago.
    #[error("the password has changed, and the client has not logged in with the new one")]
    PasswordChanged,
    /// The delegation token was removed, or has expired.
    #[error("the delegation token has ended")]
    DelegationTokenEnded,
    /// The client has not logged in with a newer OAuth token.
    #[error("the OAuth token has expired")]
    BearerTokenExpired,
}

impl Session {
    /// Whether the session needs a [review](Server::review) although no user or token has changed.
    pub fn is_due(&self, now_ms: i64) -> bool {
        match self.basis {
            Basis::Settings | Basis::Password(..) => false,
            Basis::OldPassword { ends_ms }
            | Basis::DelegationToken { ends_ms, .. }
            | Basis::BearerToken { ends_ms } => now_ms >= ends_ms,
        }
    }
}

impl Server {
    /// Compares a session with the present users and tokens. Call it when they change, and when the session
    /// [is due](Session::is_due). `now_ms` counts from 1970.
    ///
    /// # Errors
    /// The caller must close the session's connection.
    pub fn review(
        &self,
        session: &mut Session,
        users: &dyn Users,
        now_ms: i64,
    ) -> Result<(), SessionEnd> {
        let user = session.principal.name();
        if let Basis::Password(hash, credential) = &session.basis
            && users.scram(*hash, user).as_ref() != Some(credential)
        {
            // The other nodes and the embedded services keep this password until they restart. Without their
            // connections, replication would stop.
            session.basis = if self.is_own_login(*hash, user, credential) {
                Basis::Settings
            } else {
                Basis::OldPassword { ends_ms: now_ms.saturating_add(OLD_PASSWORD_MS) }
            };
        }
        let (ends_ms, end) = match &mut session.basis {
            Basis::Settings | Basis::Password(..) => return Ok(()),
            Basis::OldPassword { ends_ms } => {
                if ScramHash::ALL.into_iter().all(|hash| users.scram(hash, user).is_none()) {
                    return Err(SessionEnd::UserDeleted);
                }
                (*ends_ms, SessionEnd::PasswordChanged)
            }
            Basis::DelegationToken { id, ends_ms } => {
                let token = users.delegation_token(id).ok_or(SessionEnd::DelegationTokenEnded)?;
                *ends_ms = token.expires_ms;
                (*ends_ms, SessionEnd::DelegationTokenEnded)
            }
            Basis::BearerToken { ends_ms } => (*ends_ms, SessionEnd::BearerTokenExpired),
        };
        if now_ms < ends_ms { Ok(()) } else { Err(end) }
    }

    /// Whether this node logs in to the same listener of other nodes with this user and password.
    fn is_own_login(&self, hash: ScramHash, user: &str, credential: &ScramCredential) -> bool {
        let mechanism = Mechanism::Scram(hash);
        let Ok(module) = module_for(mechanism, self.settings().modules(mechanism)) else {
            return false;
        };
        match (module.option("username"), module.option("password")) {
            (Some(own), Some(password)) if own == user => {
                let ScramCredential { salt, iterations, .. } = credential;
                ScramCredential::from_password(hash, password.as_bytes(), salt, *iterations)
                    == *credential
            }
            _ => false,
        }
    }
}
