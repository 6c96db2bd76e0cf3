//! The addresses and the credentials of a cluster.

use headwater_client::{Client, ClientConfig, ConfigError, Security, parse_bootstrap};

/// The way to a cluster: its addresses, TLS and the login. `Debug` shows no secret.
#[derive(Clone, Debug)]
pub struct Connect {
    config: ClientConfig,
    security: Security,
}

impl Connect {
    /// Plain TCP to a list like `kafka-1:9092,kafka-2:9092`.
    ///
    /// # Errors
    /// An address is invalid.
    pub fn new(bootstrap: &str) -> Result<Self, ConfigError> {
        Ok(Self::with_security(ClientConfig::new(parse_bootstrap(bootstrap)?), Security::default()))
    }

    /// Reads a client's properties: `bootstrap.servers`, `client.id`, the timeouts, `security.protocol`, `ssl.*` and `sasl.*`.
    ///
    /// # Errors
    /// A setting is invalid or cannot be honoured.
    pub fn from_properties<K: AsRef<str>, V: AsRef<str>>(
        properties: impl IntoIterator<Item = (K, V)>,
    ) -> Result<Self, ConfigError> {
        let (security, config) = Security::with_config(properties, ClientConfig::from_properties)?;
        Ok(Self::with_security(config, security))
    }

    /// The same from settings that are parsed already.
    pub fn with_security(config: ClientConfig, security: Security) -> Self {
        Self { config, security }
    }

    /// A new client of the cluster. It connects when it is first used.
    pub fn client(&self) -> Client {
        Client::with_security(self.config.clone(), self.security.clone())
    }
}
