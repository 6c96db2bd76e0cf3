//! SASL for both sides: PLAIN (RFC 4616), SCRAM (RFC 5802) and OAUTHBEARER (RFC 7628).
//!
//! A login is an exchange of messages, and the caller carries them. A client steps a [`ClientLogin`]. A listener
//! has a `Server`, which needs the feature `server`.

#[cfg(feature = "server")]
mod basis;
mod classes;
mod client;
#[cfg(feature = "server")]
pub(crate) mod jwt;
mod scram;
#[cfg(feature = "server")]
mod scram_server;
#[cfg(feature = "server")]
mod server;
#[cfg(feature = "server")]
mod settings;
#[cfg(test)]
#[cfg(feature = "server")]
mod tests;

#[cfg(feature = "server")]
pub use basis::SessionEnd;
pub use classes::{check_classes, module_for};
pub use client::{ClientLogin, Credentials, LoginError};
pub use scram::{SCRAM_ITERATIONS, ScramCredential, ScramHash, token_hmac};
#[cfg(feature = "server")]
pub use server::{Refusal, Server, ServerLogin, Session, Step};
#[cfg(feature = "server")]
pub use settings::{JwksSource, ServerSettings};

use crate::{Principal, Secret};
use std::fmt;
use thiserror::Error;

/// Unpredictable random bytes. Each login needs new ones.
pub type Random = [u8; 32];

/// A way to log in.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum Mechanism {
    /// The client sends its password.
    Plain,
    /// Both sides prove that they know the password.
    Scram(ScramHash),
    /// The client sends a signed token.
    OAuthBearer,
}

impl Mechanism {
    /// Reads a name such as `SCRAM-SHA-256`, in either case.
    ///
    /// # Errors
    /// The mechanism is not supported.
    pub fn parse(name: &str) -> Result<Mechanism, SettingsError> {
        let unsupported = |name: &str| {
            SettingsError(format!(
                "the SASL mechanism {name} is not supported; use PLAIN, SCRAM-SHA-256, SCRAM-SHA-512 or OAUTHBEARER"
            ))
        };
        match name.trim().to_ascii_uppercase().as_str() {
            "PLAIN" => Ok(Mechanism::Plain),
            "OAUTHBEARER" => Ok(Mechanism::OAuthBearer),
            "GSSAPI" => Err(unsupported("GSSAPI (Kerberos)")),
            other => ScramHash::from_name(other)
                .map(Mechanism::Scram)
                .ok_or_else(|| unsupported(&format!("'{name}'"))),
        }
    }

    /// The name in settings and in the handshake.
    pub fn name(self) -> &'static str {
        match self {
            Mechanism::Plain => "PLAIN",
            Mechanism::Scram(hash) => hash.name(),
            Mechanism::OAuthBearer => "OAUTHBEARER",
        }
    }

    /// The text that a client gets for every failed login. It is Kafka's, because clients and people search for it.
    pub fn failure_text(self) -> String {
        match self {
            Mechanism::Plain => "Authentication failed: Invalid username or password".to_owned(),
            Mechanism::Scram(_) | Mechanism::OAuthBearer => format!(
                "Authentication failed during authentication due to invalid credentials with SASL mechanism {self}"
            ),
        }
    }
}

impl fmt::Display for Mechanism {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.pad(self.name())
    }
}

/// A SASL setting cannot be honoured. The text names the remedy, and holds no secret.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
#[error("{0}")]
pub struct SettingsError(String);

/// The SCRAM users and delegation tokens that a server knows at present.
pub trait Users {
    /// The credential of a user.
    fn scram(&self, hash: ScramHash, user: &str) -> Option<ScramCredential>;

    /// A delegation token, expired or not.
    fn delegation_token(&self, _id: &str) -> Option<TokenCredential> {
        None
    }

    /// The key from which the server derives fake salts for unknown users. It should be the same on all nodes,
    /// long-lived and secret. It must not depend on a password, because an attacker could then test guesses.
    fn decoy_key(&self) -> Secret;

    /// The credential of some user. Unknown users get its iterations, and a salt of its shape.
    fn decoy_model(&self, _hash: ScramHash) -> Option<ScramCredential> {
        None
    }
}

/// The part of a delegation token that a login needs.
#[derive(Clone, Debug)]
pub struct TokenCredential {
    /// The client becomes this principal.
    pub owner: Principal,
    /// From [`token_hmac`].
    pub hmac: Secret,
    /// In ms since 1970.
    pub expires_ms: i64,
}

impl TokenCredential {
    /// Creates a credential from its fields.
    pub fn new(owner: Principal, hmac: Secret, expires_ms: i64) -> Self {
        Self { owner, hmac, expires_ms }
    }
}
