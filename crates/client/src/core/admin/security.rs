//! The admin client's types for SCRAM users, quotas and delegation tokens.

use headwater_security::{Principal, Secret};
use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

/// The clients that a quota applies to: a user, a client id, both, or an address.
///
/// ```
/// use headwater_client::admin::QuotaEntity;
///
/// let each_program_of_alice = QuotaEntity::default().user(Some("alice")).client_id(None);
/// assert_eq!(each_program_of_alice.to_string(), "user=alice, client-id=<default>");
/// ```
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct QuotaEntity(BTreeMap<String, Option<String>>);

impl QuotaEntity {
    /// Sets the user component of this quota entity. `None` means the default user, whose quota applies to users
    /// without their own.
    #[must_use]
    pub fn user(self, name: Option<&str>) -> Self {
        self.with("user", name)
    }

    /// Adds a client id. `None` is the default entity, for client ids without their own quota.
    #[must_use]
    pub fn client_id(self, id: Option<&str>) -> Self {
        self.with("client-id", id)
    }

    /// Adds an IP address. `None` is the default entity, for addresses without their own quota.
    #[must_use]
    pub fn ip(self, address: Option<&str>) -> Self {
        self.with("ip", address)
    }

    /// The (entity type, name) pairs that make up this quota entity. A `None` name means the default for that type.
    pub fn parts(&self) -> impl Iterator<Item = (&str, Option<&str>)> {
        self.0.iter().rev().map(|(kind, name)| (kind.as_str(), name.as_deref()))
    }

    pub(crate) fn with(mut self, kind: &str, name: Option<&str>) -> Self {
        self.0.insert(kind.to_owned(), name.map(str::to_owned));
        self
    }
}

impl fmt::Display for QuotaEntity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let parts =
            self.parts().map(|(kind, name)| format!("{kind}={}", name.unwrap_or("<default>")));
        f.write_str(&parts.collect::<Vec<_>>().join(", "))
    }
}

/// The options for a new delegation token. By default the caller owns it, and it has the cluster's maximum lifetime.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct NewDelegationToken {
    /// The token's owner (KIP-373). `None` means the caller.
    pub owner: Option<Principal>,
    /// The principals, besides the owner, that may renew the token.
    pub renewers: Vec<Principal>,
    /// The maximum lifetime, which no renewal can extend.
    pub lifetime_max: Option<Duration>,
}

/// A delegation token (KIP-48): a secret that lets a client authenticate with SCRAM as the token's owner.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct DelegationToken {
    /// The token id, which is the user name in the SCRAM login.
    pub id: String,
    /// The token's HMAC. Its base64 form is the login's password.
    pub hmac: Secret,
    /// The token's owner. A client that logs in with the token acts as this principal.
    pub owner: Principal,
    /// The principal that created the token. Brokers before Kafka 3.3 do not report it.
    pub requester: Option<Principal>,
    /// The principals that may renew the token, in addition to its owner.
    pub renewers: Vec<Principal>,
    /// When it was created, in milliseconds since 1970.
    pub issued_ms: i64,
    /// When the token expires unless it is renewed.
    pub expires_ms: i64,
    /// The time beyond which the token cannot be renewed, in milliseconds since 1970.
    pub expires_ms_max: i64,
}

impl DelegationToken {
    /// The `sasl.jaas.config` that logs in with the token. It holds the secret.
    pub fn jaas_config(&self) -> String {
        use base64::Engine as _;
        let (id, password) =
            (&self.id, base64::prelude::BASE64_STANDARD.encode(self.hmac.expose()));
        format!(
            "org.apache.kafka.common.security.scram.ScramLoginModule required username={id:?} password={password:?} tokenauth=\"true\";"
        )
    }
}
