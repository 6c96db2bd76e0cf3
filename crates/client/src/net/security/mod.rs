//! Secures a client's connections with TLS and SASL authentication. Start with [`Security`].
//!
//! `settings` validates the setting names, `tls` encrypts, `sasl` holds the credentials, and `token` and `endpoint` get
//! OAuth tokens. No error and no `Debug` here may show a password, a key or a token.

#[cfg(feature = "tls")]
mod endpoint;
mod files;
mod sasl;
mod settings;
#[cfg(test)]
mod tests;
#[cfg(feature = "tls")]
mod tls;
mod token;

pub use files::{properties_text, read_properties};
pub use token::OAuthToken;

use super::transport::{ConnectFuture, TcpTransport, Transport};
use crate::core::{Address, ConfigError, ConnectionError, FrameError};
use headwater_security::sasl::ClientLogin;
use sasl::Sasl;
use settings::Settings;
use std::str::FromStr;
use std::sync::Arc;
use std::time::Duration;
use std::{fmt, io};

/// A function that returns a setting's value, given the setting's name in the Java client.
type Lookup<'a> = &'a dyn Fn(&str) -> Option<String>;

/// How a client protects its connections: with TLS, with a SASL login, with both, or by default with neither.
///
/// It reads `security.protocol`, `ssl.*` and `sasl.*` under the names of Java's client and of librdkafka. Without a trust
/// store it trusts the system's certificates. TLS and OAuth servers need the Cargo feature `tls`. Clones share their tokens.
///
/// ```
/// use headwater_client::{AdminClient, ClientConfig, Security, parse_bootstrap};
///
/// let security = Security::from_properties([
///     ("security.protocol", "SASL_PLAINTEXT"),
///     ("sasl.mechanism", "SCRAM-SHA-512"),
///     ("sasl.username", "alice"),
///     ("sasl.password", "her-password"),
/// ])?;
/// let admin = AdminClient::with_security(ClientConfig::new(parse_bootstrap("localhost:9092")?), security);
/// # Ok::<(), headwater_client::ConfigError>(())
/// ```
///
/// To configure any kind of client from a `.properties` file, see [`read_properties`].
#[derive(Clone, Default)]
pub struct Security {
    /// The underlying transport. `None` means TCP.
    underlying: Option<Arc<dyn Transport>>,
    #[cfg(feature = "tls")]
    tls: Option<tls::Tls>,
    sasl: Option<Arc<Sasl>>,
}

impl Security {
    /// Reads the TLS and SASL settings, and the files that they name. Ignores all other settings.
    ///
    /// # Errors
    /// A TLS or SASL setting is unknown or cannot be honoured, or a file cannot be used.
    pub fn from_properties<K: AsRef<str>, V: AsRef<str>>(
        properties: impl IntoIterator<Item = (K, V)>,
    ) -> Result<Self, ConfigError> {
        Ok(Self::split(properties)?.0)
    }

    /// Like `from_properties`, but also returns the other settings.
    ///
    /// # Errors
    /// As [`Security::from_properties`].
    pub fn split<K: AsRef<str>, V: AsRef<str>>(
        properties: impl IntoIterator<Item = (K, V)>,
    ) -> Result<(Self, Vec<(String, String)>), ConfigError> {
        let pairs = properties
            .into_iter()
            .map(|(name, value)| (name.as_ref().to_owned(), value.as_ref().to_owned()));
        let (own, others): (Vec<_>, Vec<_>) = pairs.partition(|(name, _)| Self::reads(name));
        Ok((Self::of(&Settings::new(&own)?)?, others))
    }

    /// Reads properties that several kinds of clients share, like the files that cloud providers supply. The
    /// non-security settings are passed to `config`. A setting that `config` does not know is ignored with a warning,
    /// unless its name looks misspelt or security-related.
    ///
    /// ```
    /// use headwater_client::{ClientConfig, Security};
    ///
    /// let file = [("bootstrap.servers", "localhost:9092"), ("security.protocol", "PLAINTEXT"), ("acks", "all")];
    /// let (security, config) = Security::with_config(file, ClientConfig::from_properties)?;
    /// # Ok::<(), headwater_client::ConfigError>(())
    /// ```
    ///
    /// # Errors
    /// As [`Security::from_properties`], and the other errors of `config`.
    pub fn with_config<K: AsRef<str>, V: AsRef<str>, C>(
        properties: impl IntoIterator<Item = (K, V)>,
        config: impl Fn(Vec<(String, String)>) -> Result<C, ConfigError>,
    ) -> Result<(Self, C), ConfigError> {
        let (security, mut others) = Self::split(properties)?;
        for (name, value) in &mut others {
            if name == "bootstrap.servers" || name == "metadata.broker.list" {
                (*name, *value) = ("bootstrap.servers".to_owned(), security.without_scheme(value));
            }
        }
        loop {
            match config(others.clone()) {
                Err(ConfigError::Unknown { name, nearest })
                    if settings::may_be_ignored(&name, nearest)
                        && others.iter().any(|(given, _)| *given == name) =>
                {
                    super::librdkafka::warn_ignored(&name);
                    others.retain(|(given, _)| *given != name);
                }
                outcome => return Ok((security, outcome?)),
            }
        }
    }

    /// Whether a setting of this name belongs to `Security`, and not to a client's config.
    pub fn reads(name: &str) -> bool {
        name == "security.protocol"
            || ["ssl.", "sasl.", "enable.ssl.", "enable.sasl.", "https.ca."]
                .iter()
                .any(|prefix| name.starts_with(prefix))
    }

    /// Logs in with OAUTHBEARER using tokens from `next`, in place of any other login. The client calls `next` again
    /// after 80 % of a token's lifetime. After an error it retries, and uses the last token until that expires.
    ///
    /// ```
    /// use headwater_client::{OAuthToken, Security};
    /// use std::time::Duration;
    ///
    /// # fn example(tls: Security) {
    /// let security = tls.with_tokens(|| async {
    ///     let token = std::env::var("ACCESS_TOKEN")?;
    ///     Ok(OAuthToken::new(token, Duration::from_secs(900)))
    /// });
    /// # }
    /// ```
    #[must_use]
    pub fn with_tokens<F>(mut self, next: impl Fn() -> F + Send + Sync + 'static) -> Self
    where
        F: Future<Output = Result<OAuthToken, Box<dyn std::error::Error + Send + Sync>>>
            + Send
            + 'static,
    {
        let source = token::Source::Function(Box::new(move || Box::pin(next())));
        let extensions = self.tokens().map(|tokens| tokens.extensions.clone()).unwrap_or_default();
        self.sasl = Some(Arc::new(Sasl::Tokens(token::Tokens::new(source, extensions))));
        self
    }

    /// Uses the connections of another transport in place of TCP.
    #[must_use]
    pub fn over(self, transport: impl Transport) -> Self {
        Self { underlying: Some(Arc::new(transport)), ..self }
    }

    /// The value of `security.protocol`.
    pub fn protocol(&self) -> &'static str {
        #[cfg(feature = "tls")]
        if self.tls.is_some() {
            return if self.has_sasl() { "SASL_SSL" } else { "SSL" };
        }
        if self.has_sasl() { "SASL_PLAINTEXT" } else { "PLAINTEXT" }
    }

    /// Strips the configured protocol from addresses like `SASL_SSL://host:9092`. Any other protocol is left in place
    /// and rejected later.
    pub fn without_scheme(&self, addresses: &str) -> String {
        let bare = addresses.split(',').map(|address| match address.trim().split_once("://") {
            Some((scheme, rest)) if scheme.eq_ignore_ascii_case(self.protocol()) => rest,
            _ => address,
        });
        bare.collect::<Vec<_>>().join(",")
    }

    /// Configures the login from `sasl.mechanism` and the other SASL settings. This method is for Headwater's own
    /// crates only.
    pub fn with_sasl(
        mut self,
        lookup: &dyn Fn(&str) -> Option<String>,
    ) -> Result<Self, ConfigError> {
        self.sasl = Some(Arc::new(Sasl::new(lookup)?));
        match self.tokens().is_some_and(token::Tokens::lacks_source) {
            true => Err(unusable("OAUTHBEARER needs sasl.oauthbearer.token.endpoint.url")),
            false => Ok(self),
        }
    }

    /// Starts a SASL login, with a new nonce or a current token. Returns `None` without SASL. Only the other crates of
    /// Headwater use it.
    pub async fn begin_login(&self) -> Result<Option<ClientLogin>, ConnectionError> {
        match &self.sasl {
            Some(sasl) => sasl.begin().await.map(Some),
            None => Ok(None),
        }
    }

    pub(super) fn has_sasl(&self) -> bool {
        self.sasl.is_some()
    }

    /// Reports that a broker rejected the login, so that the cached OAuth token is replaced soon. Only the other crates
    /// of Headwater use it.
    pub fn login_refused(&self) {
        if let Some(tokens) = self.tokens() {
            tokens.expire_soon();
        }
    }

    fn tokens(&self) -> Option<&token::Tokens> {
        match self.sasl.as_deref()? {
            Sasl::Tokens(tokens) => Some(tokens),
            Sasl::Password(_) => None,
        }
    }

    fn of(settings: &Settings) -> Result<Self, ConfigError> {
        let lookup = |name: &str| settings.get(name).map(str::to_owned);
        let protocol = settings.protocol()?;
        if protocol.has_tls && cfg!(not(feature = "tls")) {
            return Err(without_feature("security.protocol with SSL"));
        }
        Ok(Self {
            underlying: None,
            sasl: protocol.has_sasl.then(|| Sasl::new(&lookup).map(Arc::new)).transpose()?,
            #[cfg(feature = "tls")]
            tls: protocol.has_tls.then(|| tls::Tls::new(&lookup)).transpose()?,
        })
    }
}

impl Transport for Security {
    fn connect<'a>(&'a self, address: &'a Address, timeout: Duration) -> ConnectFuture<'a> {
        let underlying = self.underlying.as_deref().unwrap_or(&TcpTransport);
        #[cfg(feature = "tls")]
        if let Some(tls) = &self.tls {
            return Box::pin(tls.connect(underlying, address, timeout));
        }
        underlying.connect(address, timeout)
    }

    fn security_settings(&self) -> Option<&Security> {
        Some(self)
    }
}

/// Parses the text of a `.properties` file, and passes its settings to [`Security::from_properties`].
impl FromStr for Security {
    type Err = ConfigError;

    fn from_str(text: &str) -> Result<Self, ConfigError> {
        Self::from_properties(headwater_types::properties::pairs(text)?)
    }
}

impl fmt::Debug for Security {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Security").field("protocol", &self.protocol()).finish_non_exhaustive()
    }
}

/// Extracts a permanent TLS failure from a transport error. All other errors may be transient.
pub(super) fn refusal_in(error: &io::Error) -> Option<ConnectionError> {
    let cause = error.get_ref()?;
    #[cfg(feature = "tls")]
    if let Some(cause) = cause.downcast_ref() {
        return tls::refusal(cause);
    }
    cause.downcast_ref().filter(|cause| matches!(cause, ConnectionError::Tls { .. })).cloned()
}

/// Turns an oversized-frame error into a TLS error if the frame's length bytes are really a TLS alert. That happens
/// when a plaintext client connects to a TLS listener.
pub(super) fn detect_tls_alert(error: ConnectionError) -> ConnectionError {
    const ALERT: usize = 0x1503;
    match error {
        ConnectionError::Frame(FrameError::TooLarge { claimed_bytes, .. })
            if claimed_bytes >> 16 == ALERT =>
        {
            ConnectionError::Tls {
                reason: "the listener demands TLS".to_owned(),
                remedy: "set security.protocol to SSL or SASL_SSL",
            }
        }
        other => other,
    }
}

fn unusable(reason: impl fmt::Display) -> ConfigError {
    ConfigError::Security { reason: reason.to_string() }
}

fn without_feature(name: &str) -> ConfigError {
    ConfigError::not_supported(
        name,
        "this program was built without the client's Cargo feature `tls`",
    )
}
