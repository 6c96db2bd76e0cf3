//! Validates the names of the TLS and SASL settings. An unknown name is rejected, because ignoring it could weaken
//! security.

use super::unusable;
use crate::core::{ConfigError, warn_without_effect};
use std::collections::BTreeMap;

/// Settings that show that the user expects TLS or a login.
const IMPLY_SECURITY: &[&str] = &[
    "https.ca.location",
    "https.ca.pem",
    "sasl.client.callback.handler.class",
    "sasl.jaas.config",
    "sasl.login.callback.handler.class",
    "sasl.login.class",
    "sasl.mechanism",
    "sasl.oauthbearer.client.credentials.client.id",
    "sasl.oauthbearer.client.credentials.client.secret",
    "sasl.oauthbearer.extensions",
    "sasl.oauthbearer.scope",
    "sasl.oauthbearer.token.endpoint.url",
    "sasl.password",
    "sasl.username",
    "ssl.ca.location",
    "ssl.certificate.location",
    "ssl.cipher.suites",
    "ssl.engine.factory.class",
    "ssl.key.location",
    "ssl.key.password",
    "ssl.keystore.certificate.chain",
    "ssl.keystore.key",
    "ssl.keystore.location",
    "ssl.keystore.password",
    "ssl.provider",
    "ssl.truststore.certificates",
    "ssl.truststore.location",
    "ssl.truststore.password",
];

/// Security settings whose presence does not mean that the user wants TLS or SASL. Config templates include them even
/// for unsecured clusters.
const TUNING: &[&str] = &[
    "sasl.login.connect.timeout.ms",
    "sasl.login.read.timeout.ms",
    "sasl.oauthbearer.header.urlencode",
    "sasl.oauthbearer.jwt.retriever.class",
    "sasl.oauthbearer.jwt.validator.class",
    "sasl.oauthbearer.method",
    "security.protocol",
    "ssl.enabled.protocols",
    "ssl.endpoint.identification.algorithm",
    "ssl.keymanager.algorithm",
    "ssl.keystore.type",
    "ssl.protocol",
    "ssl.secure.random.implementation",
    "ssl.trustmanager.algorithm",
    "ssl.truststore.type",
];

/// Prefixes of settings that have no effect here. Most configure brokers or the Java client's threads.
const IGNORED_PREFIXES: &[&str] = &[
    "sasl.enabled.mechanisms",
    "sasl.kerberos.",
    "sasl.login.refresh.",
    "sasl.login.retry.",
    "sasl.mechanism.",
    "sasl.oauthbearer.allow.unverified.",
    "sasl.oauthbearer.clock.skew.seconds",
    "sasl.oauthbearer.config",
    "sasl.oauthbearer.expected.",
    "sasl.oauthbearer.jwks.",
    "sasl.oauthbearer.scope.claim.name",
    "sasl.oauthbearer.sub.claim.name",
    "ssl.ca.certificate.stores",
    "ssl.client.auth",
];

/// Pairs of a librdkafka setting and its Java name.
const LIBRDKAFKA_NAMES: &[(&str, &str)] = &[
    ("sasl.mechanisms", "sasl.mechanism"),
    ("sasl.oauthbearer.client.id", "sasl.oauthbearer.client.credentials.client.id"),
    ("sasl.oauthbearer.client.secret", "sasl.oauthbearer.client.credentials.client.secret"),
    ("ssl.ca.pem", "ssl.truststore.certificates"),
    ("ssl.certificate.pem", "ssl.keystore.certificate.chain"),
    ("ssl.key.pem", "ssl.keystore.key"),
];

const OWN_TOKENS: &str = "pass the token by a file: URL in sasl.oauthbearer.token.endpoint.url, or by Security::with_tokens";
const NO_OPENSSL: &str = "the client does not use OpenSSL; remove the setting";

/// Restricted settings: the name prefix, the only accepted value, and the reason for rejecting other values.
const REFUSED: &[(&str, &str, &str)] = &[
    ("enable.sasl.oauthbearer.unsecure.jwt", "false", OWN_TOKENS),
    (
        "enable.ssl.certificate.verification",
        "true",
        "the client always checks certificates; name the issuer's in ssl.ca.location",
    ),
    ("sasl.oauthbearer.assertion.", "", OWN_TOKENS),
    ("sasl.oauthbearer.grant.type", "client_credentials", OWN_TOKENS),
    ("sasl.oauthbearer.metadata.authentication.type", "none", OWN_TOKENS),
    ("ssl.crl.location", "", "the client reads no revocation lists"),
    ("ssl.curves.list", "", NO_OPENSSL),
    ("ssl.engine.id", "", NO_OPENSSL),
    ("ssl.engine.location", "", NO_OPENSSL),
    ("ssl.providers", "default", NO_OPENSSL),
    ("ssl.sigalgs.list", "", NO_OPENSSL),
];

/// The setting for host name verification. An empty value turns verification off instead of selecting the default.
const ENDPOINT_IDENTIFICATION: &str = "ssl.endpoint.identification.algorithm";

/// The names of all TLS settings.
#[cfg(feature = "tls")]
pub(super) fn tls_names() -> impl Iterator<Item = &'static str> {
    IMPLY_SECURITY.iter().chain(TUNING).copied().filter(|name| name.starts_with("ssl."))
}

/// The user's settings, with librdkafka's aliases mapped to Java's names. If a setting is repeated, the last value
/// wins.
pub(super) struct Settings(BTreeMap<&'static str, String>);

/// Whether `security.protocol` enables TLS, SASL or both.
pub(super) struct Protocol {
    pub has_tls: bool,
    pub has_sasl: bool,
}

impl Settings {
    pub fn new(given: &[(String, String)]) -> Result<Self, ConfigError> {
        let known = IMPLY_SECURITY
            .iter()
            .chain(TUNING)
            .map(|name| (*name, *name))
            .chain(LIBRDKAFKA_NAMES.iter().copied());
        let mut values = BTreeMap::new();
        for (name, value) in given {
            let value = value.trim();
            if let Some((_, name)) = known.clone().find(|(known, _)| known == name) {
                match name {
                    ENDPOINT_IDENTIFICATION if value.eq_ignore_ascii_case("none") => {
                        values.insert(name, String::new())
                    }
                    // Keep an empty `security.protocol`, so that it is rejected later. An empty value may come from an
                    // unset variable, and must not default to PLAINTEXT.
                    ENDPOINT_IDENTIFICATION | "security.protocol" => {
                        values.insert(name, value.to_owned())
                    }
                    _ if value.is_empty() && !name.ends_with("store.password") => {
                        values.remove(name)
                    }
                    _ => values.insert(name, value.to_owned()),
                };
            } else if let Some((_, taken, reason)) =
                REFUSED.iter().find(|(start, ..)| name.starts_with(start))
            {
                if !value.is_empty() && !value.eq_ignore_ascii_case(taken) {
                    return Err(ConfigError::not_supported(name, reason));
                }
            } else if IGNORED_PREFIXES.iter().any(|start| name.starts_with(start)) {
                warn_without_effect(name);
            } else {
                return Err(ConfigError::unknown(name, known.map(|(known, _)| known)));
            }
        }
        Ok(Self(values))
    }

    pub fn get(&self, name: &str) -> Option<&str> {
        self.0.get(name).map(String::as_str)
    }

    /// Reads `security.protocol`. Rejects credentials and TLS stores combined with PLAINTEXT, because the user expects
    /// them to take effect.
    pub fn protocol(&self) -> Result<Protocol, ConfigError> {
        let value = self.get("security.protocol").unwrap_or("PLAINTEXT");
        let (has_tls, has_sasl) = match value.to_ascii_uppercase().as_str() {
            "PLAINTEXT" => (false, false),
            "SSL" => (true, false),
            "SASL_PLAINTEXT" => (false, true),
            "SASL_SSL" => (true, true),
            // Do not show the value: if the file has lost its line breaks, the value includes the password.
            _ => {
                return Err(unusable(
                    "security.protocol must be PLAINTEXT, SSL, SASL_PLAINTEXT or SASL_SSL",
                ));
            }
        };
        for name in IMPLY_SECURITY
            .iter()
            .filter(|name| self.get(name).is_some_and(|value| !value.is_empty()))
        {
            let (is_used, needed) = match name.starts_with("ssl.") {
                true => (has_tls, "SSL or SASL_SSL"),
                false => (has_sasl, "SASL_SSL or SASL_PLAINTEXT"),
            };
            if !has_tls && !has_sasl {
                return Err(unusable(format!(
                    "{name} is set, but connections are PLAINTEXT; set security.protocol to {needed}"
                )));
            }
            if !is_used {
                warn_without_effect(name);
            }
        }
        Ok(Protocol { has_tls, has_sasl })
    }
}

/// Whether an unknown setting is probably meant for another program that reads the same file. That holds for schema
/// registry settings, and for names that neither resemble a known setting (`nearest`) nor mention security.
pub(super) fn may_be_ignored(name: &str, nearest: Option<&str>) -> bool {
    // Check every word of the name, because frameworks put a prefix before Kafka's names, as in
    // `producer.security.protocol`.
    let lower = name.to_ascii_lowercase();
    let mut words = lower.split(|letter: char| !letter.is_ascii_alphanumeric());
    let protects = words.any(|word| ["sasl", "security", "ssl", "tls"].contains(&word));
    name.starts_with("schema.registry.") || (nearest.is_none() && !protects)
}
