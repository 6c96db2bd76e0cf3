//! The console's settings.

use crate::services::{Kind, Link};
use crate::session::Clients;
use headwater_client::{AdminClient, ClientConfig, Security};
use headwater_http::HttpSettings;
use headwater_operations::internal::{ServiceTopics, TopicKind};
use std::collections::BTreeMap;
use std::fmt::{self, Display};
use std::time::Duration;

const DEFAULT_PORT: u16 = 9021;
const BOOTSTRAP: &str = "bootstrap.servers";
const READ_ONLY: &str = "read.only";
const SERVICE_TOPICS: &str = "service.topics";
const METHOD: &str = "authentication.method";
const IDLE: &str = "idle.timeout.ms";
/// The HTTP server has the same default.
const DEFAULT_IDLE: Duration = Duration::from_secs(30);

/// The settings that give the console a login of its own at the brokers.
const OWN_LOGIN: [&str; 3] =
    ["sasl.jaas.config", "sasl.username", "sasl.oauthbearer.token.endpoint.url"];

/// A console cannot start with these settings. The text names the setting, and holds no secret.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct ConfigError(pub(crate) String);

/// The checked settings of a [`Console`](crate::Console).
#[derive(Clone)]
pub struct ConsoleConfig {
    pub(crate) http: HttpSettings,
    /// The time for a client to read on in an answer.
    pub(crate) idle: Duration,
    /// The settings of Kafka clients, without their prefix.
    pub(crate) client: BTreeMap<String, String>,
    /// People log in with their Kafka credentials.
    pub(crate) has_login: bool,
    /// The SASL mechanisms that such a login tries.
    pub(crate) mechanisms: Vec<String>,
    pub(crate) is_read_only: bool,
    pub(crate) service_topics: ServiceTopics,
    /// The value of `service.topics`.
    named_topics: Vec<String>,
    pub(crate) registry: Option<Link>,
    pub(crate) connect: Option<Link>,
    pub(crate) sql: Option<Link>,
}

/// One attempt of a user to log in at the brokers.
#[derive(Clone, Copy)]
pub(crate) struct Login<'a> {
    pub mechanism: &'a str,
    pub user: &'a str,
    pub password: &'a str,
}

impl ConsoleConfig {
    /// Reads the settings of `docs/console.md`, and the files that they name.
    ///
    /// # Errors
    /// A setting is unknown or wrong, or other machines could use the console without a login.
    pub fn from_properties(mut given: BTreeMap<String, String>) -> Result<Self, ConfigError> {
        let mut client = take(&mut given, "client.");
        let bootstrap = given.remove(BOOTSTRAP).unwrap_or_else(|| "localhost:9092".to_owned());
        if client.insert(BOOTSTRAP.to_owned(), bootstrap).is_some() {
            return Err(plain("write bootstrap.servers without client. in front"));
        }
        client.entry("client.id".to_owned()).or_insert_with(|| "headwater-console".to_owned());
        let protocol = client.get("security.protocol").map(|it| it.trim().to_ascii_uppercase());
        let has_login = protocol.is_some_and(|it| it.starts_with("SASL"))
            && !OWN_LOGIN.iter().any(|name| client.contains_key(*name));
        let mechanisms = if has_login { take_mechanisms(&mut client)? } else { Vec::new() };
        let named_topics = list(&given.remove(SERVICE_TOPICS).unwrap_or_default()).collect();
        let is_read_only = match given.remove(READ_ONLY).map(|it| it.trim().to_ascii_lowercase()) {
            None => false,
            Some(text) => text.parse().map_err(|_| plain("read.only must be true or false"))?,
        };
        let registry = Link::from_settings(Kind::Registry, &mut given)?;
        let connect = Link::from_settings(Kind::Connect, &mut given)?;
        let sql = Link::from_settings(Kind::Sql, &mut given)?;
        // A misspelt `read.only` or `client.ssl.*` must not pass.
        let is_unknown = |name: &&String| !HttpSettings::knows(name) && *name != "host.name";
        if let Some(name) = given.keys().find(is_unknown) {
            let advice =
                if Security::reads(name) { "; for the brokers, put client. in front" } else { "" };
            return Err(plain(format!("the console has no setting {name}{advice}")));
        }
        // The HTTP server's check refuses a wrong value.
        let idle = given.get(IDLE).and_then(|ms| ms.trim().parse().ok());
        let idle = idle.map_or(DEFAULT_IDLE, Duration::from_millis);
        let http = http(given, has_login)?;
        let config = Self {
            http,
            idle,
            client,
            has_login,
            mechanisms,
            is_read_only,
            service_topics: ServiceTopics::default(),
            named_topics,
            registry,
            connect,
            sql,
        };
        for mechanism in &config.mechanisms {
            config.kafka(Some(Login { mechanism, user: "check", password: "check" }))?;
        }
        if !has_login {
            config.kafka(None)?;
        }
        Ok(config.with_service_topics(ServiceTopics::default()))
    }

    /// Tells the console the topics of embedded services.
    #[doc(hidden)]
    #[must_use]
    pub fn with_service_topics(self, mut service_topics: ServiceTopics) -> Self {
        // The setting names no kinds, and this kind has the most guards.
        self.named_topics.iter().for_each(|it| service_topics.add(it, TopicKind::ConnectConfigs));
        Self { service_topics, ..self }
    }

    /// The clients of one user, or else those of the console itself.
    pub(crate) fn clients(&self, login: Option<Login<'_>>) -> Result<Clients, ConfigError> {
        let (security, client) = self.kafka(login)?;
        let links = [&self.registry, &self.connect, &self.sql];
        let links = links.map(|link| link.as_ref().map(|link| link.for_user(login)));
        let [registry, ..] = &links;
        let registry = registry.as_ref().map(Link::registry_client).transpose()?;
        Ok(Clients { admin: AdminClient::with_security(client, security), registry, links })
    }

    fn kafka(&self, login: Option<Login<'_>>) -> Result<(Security, ClientConfig), ConfigError> {
        let login = login.map(|Login { mechanism, user, password }| {
            [("sasl.mechanism", mechanism), ("sasl.username", user), ("sasl.password", password)]
        });
        let settings = self.client.iter().map(|(name, value)| (name.as_str(), value.as_str()));
        Security::with_config(
            settings.chain(login.into_iter().flatten()),
            ClientConfig::from_properties,
        )
        .map_err(|error| plain(format!("client.*: {error}")))
    }
}

/// A broker's whole list of mechanisms fits, because this skips those without a password.
fn take_mechanisms(client: &mut BTreeMap<String, String>) -> Result<Vec<String>, ConfigError> {
    let given = client.remove("sasl.mechanism").or(client.remove("sasl.mechanisms"));
    let mut mechanisms: Vec<_> = list(&given.unwrap_or_default().to_ascii_uppercase()).collect();
    mechanisms.retain(|it| !["OAUTHBEARER", "GSSAPI"].contains(&it.as_str()));
    if mechanisms.is_empty() {
        return Err(plain("client.sasl.mechanism must name PLAIN, SCRAM-SHA-256 or SCRAM-SHA-512"));
    }
    Ok(mechanisms)
}

fn list(text: &str) -> impl Iterator<Item = String> {
    text.split(',').map(str::trim).filter(|it| !it.is_empty()).map(str::to_owned)
}

fn http(mut given: BTreeMap<String, String>, has_login: bool) -> Result<HttpSettings, ConfigError> {
    let method = given.get(METHOD).map(|it| it.trim().to_ascii_uppercase());
    if method.as_deref() == Some("OPEN") && !has_login {
        return Err(plain(
            "authentication.method=OPEN: without a login the console serves loopback only",
        ));
    }
    // The console's own login guards the calls then.
    if has_login
        && method.is_none_or(|it| it == "NONE")
        && !given.contains_key("authentication.users.file")
    {
        given.insert(METHOD.to_owned(), "OPEN".to_owned());
    }
    HttpSettings::from_properties(&given, DEFAULT_PORT).map_err(|error| {
        let kafka = "set client.security.protocol=SASL_SSL, so that people log in with their Kafka credentials";
        plain(error.to_string().replace("let everybody in with authentication.method=OPEN", kafka))
    })
}

/// Takes the settings that begin with `prefix`, and cuts it off their names.
pub(crate) fn take(given: &mut BTreeMap<String, String>, prefix: &str) -> BTreeMap<String, String> {
    let mut taken = BTreeMap::new();
    given.retain(|name, value| {
        name.strip_prefix(prefix).map(|rest| taken.insert(rest.to_owned(), value.clone())).is_none()
    });
    taken
}

pub(crate) fn plain(error: impl Display) -> ConfigError {
    ConfigError(error.to_string())
}

impl fmt::Debug for ConsoleConfig {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("ConsoleConfig").finish_non_exhaustive()
    }
}
