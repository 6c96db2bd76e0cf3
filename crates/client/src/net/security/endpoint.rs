//! Gets tokens from an OAuth server with a client's id and secret (RFC 6749, section 4.4; KIP-768).

use super::sasl::TOKEN_URL;
use super::tls::Tls;
use super::token::{OAuthToken, no_token};
use super::{Lookup, Security, refusal_in, unusable};
use crate::core::{ConfigError, ConnectionError};
use crate::net::http::{Authorization, Call, Target};
use crate::net::token_response::TokenResponse;
use headwater_security::jaas::Module;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use std::time::Duration;

/// The default connect timeout and read timeout.
const TIMEOUT_MS: u32 = 5_000;
/// How long a token is used if the server gives no lifetime.
const UNKNOWN_LIFETIME: Duration = Duration::from_secs(30);

pub(super) struct Endpoint {
    url: String,
    /// The server's address. Error messages show only this part of the URL, because the rest may hold a secret.
    server: String,
    login: Authorization,
    form: String,
    https: Security,
    timeout: Duration,
}

impl Endpoint {
    pub fn new(
        url: String,
        lookup: Lookup<'_>,
        module: Option<&Module>,
    ) -> Result<Self, ConfigError> {
        let target =
            Target::parse(&url).map_err(|error| unusable(format!("{TOKEN_URL}: {error}")))?;
        let option = |name: &str| module?.option(name).map(str::to_owned);
        let encodes = lookup("sasl.oauthbearer.header.urlencode")
            .is_some_and(|value| value.eq_ignore_ascii_case("true"));
        let needed =
            |setting: &str, of_jaas: &str| match lookup(setting).or_else(|| option(of_jaas)) {
                Some(value) => Ok(if encodes { url_encoded(&value) } else { value }),
                None => Err(unusable(format!(
                    "{TOKEN_URL} needs {setting}, or {of_jaas} in sasl.jaas.config"
                ))),
            };
        let id = needed("sasl.oauthbearer.client.credentials.client.id", "clientId")?;
        let secret = needed("sasl.oauthbearer.client.credentials.client.secret", "clientSecret")?;
        let scope = lookup("sasl.oauthbearer.scope")
            .or_else(|| option("scope"))
            .filter(|scope| !scope.is_empty());
        let scope =
            scope.map(|scope| format!("&scope={}", url_encoded(&scope))).unwrap_or_default();
        let time = |name| {
            let ms = lookup(name).map(|value| {
                value.parse().map_err(|_| ConfigError::value(name, &value, "a number"))
            });
            ms.unwrap_or(Ok(TIMEOUT_MS)).map(|ms| Duration::from_millis(ms.into()))
        };
        // The key store and trust store for broker connections do not apply to the token server. As in Java, its TLS
        // settings come from the JAAS options. librdkafka's `https.ca.*` settings are accepted too.
        let of_https = |name: &str| match name {
            "ssl.ca.location" => lookup("https.ca.location"),
            "ssl.truststore.certificates" => lookup("https.ca.pem").or_else(|| option(name)),
            _ => option(name),
        };
        let tls = target.is_tls.then(|| Tls::new(&of_https)).transpose();
        let tls = tls.map_err(|error| unusable(format!("TLS to the token server: {error}")))?;
        Ok(Self {
            url,
            server: target.address.to_string(),
            login: Authorization::basic(format!("{id}:{secret}")),
            form: format!("grant_type=client_credentials{scope}"),
            https: Security { tls, ..Security::default() },
            timeout: time("sasl.login.connect.timeout.ms")? + time("sasl.login.read.timeout.ms")?,
        })
    }

    pub async fn fetch(&self) -> Result<OAuthToken, ConnectionError> {
        let Self { server, .. } = self;
        let headers = vec![
            ("accept", "application/json".to_owned()),
            ("authorization", self.login.0.clone()),
            ("content-type", "application/x-www-form-urlencoded".to_owned()),
        ];
        let call = Call {
            headers,
            body: self.form.clone().into(),
            tls: Some(&self.https),
            timeout: self.timeout,
            ..Call::post(&self.url)
        };
        let response = call.send().await.map_err(|error| match refusal_in(&error) {
            Some(_) => ConnectionError::Login {
                reason: format!("TLS to the token server {server} has failed: {error}"),
                remedy: "name its issuer in https.ca.location, or in the option ssl.truststore.location of sasl.jaas.config",
            },
            None => no_token(server, error),
        })?;
        let status = response.status;
        let TokenResponse { token, lifetime, code, is_transient } =
            TokenResponse::parse(status, &response.body);
        match token {
            Some(token) => Ok(OAuthToken::new(token, lifetime.unwrap_or(UNKNOWN_LIFETIME))),
            None if is_transient => Err(no_token(server, format!("status {status}"))),
            None => Err(ConnectionError::Login {
                reason: format!("the token server {server} answers with status {status} ({code})"),
                remedy: "check the client's id, secret and scope, and sasl.oauthbearer.token.endpoint.url",
            }),
        }
    }
}

fn url_encoded(text: &str) -> String {
    const ENCODED: &AsciiSet =
        &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'*');
    utf8_percent_encode(text, ENCODED).to_string()
}
