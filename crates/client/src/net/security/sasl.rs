//! Reads a client's SASL credentials from `sasl.jaas.config`, a JAAS file or librdkafka's settings.

use super::token::{Source, Tokens};
use super::{Lookup, files, unusable};
use crate::calls::BoxFuture;
use crate::core::{ConfigError, ConnectionError};
use headwater_security::jaas::{self, Module};
use headwater_security::sasl::{self, ClientLogin, Credentials, Mechanism, Random};

pub(super) const TOKEN_URL: &str = "sasl.oauthbearer.token.endpoint.url";

/// The source of the credentials for each login.
pub(super) enum Sasl {
    Password(Credentials),
    Tokens(Tokens),
}

impl Sasl {
    pub fn new(lookup: Lookup<'_>) -> Result<Self, ConfigError> {
        let missing = "sasl.mechanism is missing; set it to PLAIN, SCRAM-SHA-256, SCRAM-SHA-512 or OAUTHBEARER";
        let name = lookup("sasl.mechanism").ok_or_else(|| unusable(missing))?;
        let mechanism = Mechanism::parse(&name.to_ascii_uppercase()).map_err(unusable)?;
        sasl::check_classes(lookup).map_err(unusable)?;
        if mechanism == Mechanism::OAuthBearer {
            let modules = modules(lookup)?;
            let module = modules.as_ref().map(|modules| sasl::module_for(mechanism, modules));
            return tokens(lookup, module.transpose().map_err(unusable)?).map(Self::Tokens);
        }
        let credentials = match (lookup("sasl.username"), lookup("sasl.password")) {
            (Some(user), Some(password)) => {
                Credentials::password(mechanism, &user, password.into())
            }
            (Some(_), None) => return Err(unusable("sasl.username needs sasl.password")),
            (None, Some(_)) => return Err(unusable("sasl.password needs sasl.username")),
            (None, None) => {
                let missing = || {
                    unusable(format!(
                        "{name} needs sasl.username and sasl.password, or sasl.jaas.config"
                    ))
                };
                Credentials::from_jaas(mechanism, &modules(lookup)?.ok_or_else(missing)?)
            }
        };
        credentials.map(Self::Password).map_err(unusable)
    }

    #[inline(never)]
    pub fn begin(&self) -> BoxFuture<'_, Result<ClientLogin, ConnectionError>> {
        Box::pin(self.new_login())
    }

    async fn new_login(&self) -> Result<ClientLogin, ConnectionError> {
        let mut random = Random::default();
        getrandom::fill(&mut random).map_err(|error| ConnectionError::Io {
            message: format!("the system gives no random bytes: {error}"),
        })?;
        Ok(match self {
            Self::Password(credentials) => ClientLogin::new(credentials, random),
            Self::Tokens(tokens) => ClientLogin::new(&tokens.current().await?, random),
        })
    }
}

/// Parses the JAAS login modules from `sasl.jaas.config`. If that is unset, reads the JAAS file that `KAFKA_OPTS`
/// names, as Kafka's tools do.
fn modules(lookup: Lookup<'_>) -> Result<Option<Vec<Module>>, ConfigError> {
    if let Some(line) = lookup("sasl.jaas.config") {
        return jaas::parse_line(&line)
            .map(Some)
            .map_err(|error| unusable(format!("sasl.jaas.config: {error}")));
    }
    let options = std::env::var("KAFKA_OPTS").unwrap_or_default();
    let named = options
        .split_whitespace()
        .rev()
        .find_map(|option| option.strip_prefix("-Djava.security.auth.login.config="));
    let Some(path) = named.map(|path| path.trim_matches(['=', '"', '\''])) else { return Ok(None) };
    let failed = |error: &dyn std::fmt::Display| {
        unusable(format!("the JAAS file {path} of KAFKA_OPTS: {error}"))
    };
    let text = files::read_text(path).map_err(|error| failed(&error))?;
    let file = jaas::File::parse(&text).map_err(|error| failed(&error))?;
    Ok(file.section("KafkaClient").map(<[Module]>::to_vec))
}

fn tokens(lookup: Lookup<'_>, module: Option<&Module>) -> Result<Tokens, ConfigError> {
    let options = module.into_iter().flat_map(Module::options);
    let mut extensions: Vec<_> = options
        .filter_map(|(name, value)| {
            Some((name.strip_prefix("extension_")?.to_owned(), value.to_owned()))
        })
        .collect();
    for pair in lookup("sasl.oauthbearer.extensions").iter().flat_map(|list| list.split(',')) {
        let (name, value) = pair
            .split_once('=')
            .ok_or_else(|| unusable("sasl.oauthbearer.extensions must be NAME=VALUE,..."))?;
        extensions.push((name.trim().to_owned(), value.trim().to_owned()));
    }
    let source = match lookup(TOKEN_URL) {
        None => Source::Missing,
        Some(url) => match url.strip_prefix("file:") {
            Some(path) => {
                let path = path.strip_prefix("//").unwrap_or(path);
                files::read(path)
                    .map_err(|error| unusable(format!("{TOKEN_URL}: {path}: {error}")))?;
                Source::File(path.to_owned())
            }
            #[cfg(feature = "tls")]
            None => {
                Source::Endpoint(Box::new(super::endpoint::Endpoint::new(url, lookup, module)?))
            }
            #[cfg(not(feature = "tls"))]
            None => return Err(super::without_feature(TOKEN_URL)),
        },
    };
    Ok(Tokens::new(source, extensions))
}
