//! Provides an image's users and delegation tokens to a SASL server.

use crate::config::ServerConfig;
use crate::image::Image;
use headwater_security::sasl::{ScramCredential, ScramHash, TokenCredential, Users, token_hmac};
use headwater_security::{Principal, Secret};

/// The maximum number of users to search for a credential with the requested SCRAM mechanism. That credential is the
/// model for the decoy that an unknown user's login gets.
const DECOY_CANDIDATES_MAX: usize = 32;

/// The credentials that a node knows at one position of the metadata log.
pub struct KnownUsers<'a> {
    image: &'a Image,
    token_key: Option<Secret>,
}

impl<'a> KnownUsers<'a> {
    pub fn new(image: &'a Image, server: &ServerConfig) -> Self {
        let token_key = server.setting("delegation.token.secret.key").filter(|key| !key.is_empty());
        Self { image, token_key: token_key.map(Secret::from) }
    }

    /// The secret key for delegation tokens. Without it, they are disabled.
    pub fn token_key(&self) -> Option<&Secret> {
        self.token_key.as_ref()
    }
}

impl Users for KnownUsers<'_> {
    fn scram(&self, hash: ScramHash, user: &str) -> Option<ScramCredential> {
        self.image.scram(hash, user).cloned()
    }

    fn delegation_token(&self, id: &str) -> Option<TokenCredential> {
        let token = self.image.delegation_token(id)?;
        let hmac = token_hmac(self.token_key()?, id);
        Some(TokenCredential::new(Principal::parse(&token.owner)?, hmac, token.expiry_ms))
    }

    fn decoy_model(&self, hash: ScramHash) -> Option<ScramCredential> {
        self.image.scram_users().take(DECOY_CANDIDATES_MAX).find_map(|user| self.scram(hash, user))
    }

    /// The secret from which decoy credentials for unknown users are derived: the id of the first broker's first log
    /// directory. It is random, unlike many cluster ids, and survives restarts.
    fn decoy_key(&self) -> Secret {
        let log_dir = self.image.brokers().find_map(|broker| broker.log_dirs.first());
        log_dir.map(ToString::to_string).unwrap_or_default().into()
    }
}
