//! The console's settings.

use crate::services::{Kind, Link};
use crate::session::Clients;
use headwater_client::{AdminClient, ClientConfig, Security};
use headwater_http::HttpSettings;
use headwater_http::internal::{
    http_settings, http_table, idle_time, log_warnings, unknown_settings, with_providers,
};
use headwater_operations::internal::{ServiceTopics, TopicKind};
use headwater_settings::internal::{flag, list, take, take_table, text};
use headwater_settings::{Finding, Properties, Setting};
use headwater_types::nearest;
use std::collections::BTreeMap;
use std::fmt::{self, Display};
use std::time::Duration;

const DEFAULT_PORT: u16 = 9021;
const METHOD: &str = "authentication.method";

headwater_settings::table! {
    TABLE:
    BOOTSTRAP = text("bootstrap.servers").or("localhost:9092");
    READ_ONLY = flag("read.only");
    SERVICE_TOPICS = text("service.topics");
}

/// The HTTP server and the links read these.
const OTHERS: [&str; 4] = ["host.name", "schema.registry.url", "connect.url", "sql.url"];

/// A name with one of these parts may be meant to protect the console.
const PROTECTING: [&str; 14] = [
    "access",
    "auth",
    "certificate",
    "credential",
    "jaas",
    "only",
    "password",
    "sasl",
    "secur",
    "ssl",
    "tls",
    "token",
    "topic",
    "user",
];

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
    /// Reads the settings of `docs/services/console.md`, and the files that they name. It logs a warning for each name that it
    /// does not know.
    ///
    /// # Errors
    /// A value is wrong, a security setting is misspelled, or other machines could use the console without a login.
    pub fn from_properties(given: BTreeMap<String, String>) -> Result<Self, ConfigError> {
        log_warnings("console", |warnings| Self::read(&given, warnings)).map_err(ConfigError)
    }

    /// The same, but the caller gets the warnings.
    #[doc(hidden)]
    pub fn read(given: &Properties, warnings: &mut Vec<Finding>) -> Result<Self, String> {
        with_providers(given, |resolved| Self::parse(resolved, warnings))
    }

    fn parse(mut given: Properties, warnings: &mut Vec<Finding>) -> Result<Self, ConfigError> {
        // An empty value may come from a variable that was not set.
        let is_empty =
            |it: &Setting| given.get(it.name).is_some_and(|value| value.trim().is_empty());
        if let Some(setting) = [BOOTSTRAP, READ_ONLY].into_iter().find(is_empty) {
            return Err(plain(format!("{setting} is empty: give it a value, or remove it")));
        }
        let own = take_table(TABLE, &mut given).map_err(ConfigError)?;
        let mut client = take(&mut given, "client.");
        if client.insert(BOOTSTRAP.name.to_owned(), own.text(BOOTSTRAP).to_owned()).is_some() {
            return Err(plain("write bootstrap.servers without client. in front"));
        }
        client.entry("client.id".to_owned()).or_insert_with(|| "headwater-console".to_owned());
        let protocol = client.get("security.protocol").map(|it| it.trim().to_ascii_uppercase());
        let has_login = protocol.is_some_and(|it| it.starts_with("SASL"))
            && !OWN_LOGIN.iter().any(|name| client.contains_key(*name));
        let mechanisms = if has_login { take_mechanisms(&mut client)? } else { Vec::new() };
        let registry = Link::from_settings(Kind::Registry, &mut given)?;
        let connect = Link::from_settings(Kind::Connect, &mut given)?;
        let sql = Link::from_settings(Kind::Sql, &mut given)?;
        let known = [TABLE, &OTHERS.map(text)].concat();
        for warning in unknown_settings(&known, given.keys()) {
            reject_protection(&warning.name)?;
            warnings.push(warning);
        }
        let http = http(given, has_login)?;
        let config = Self {
            idle: idle_time(&http),
            http,
            client,
            has_login,
            mechanisms,
            is_read_only: own.flag(READ_ONLY),
            service_topics: ServiceTopics::default(),
            named_topics: own.list(SERVICE_TOPICS).into_iter().map(str::to_owned).collect(),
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
    let mut mechanisms: Vec<_> =
        list(&given.unwrap_or_default()).map(str::to_ascii_uppercase).collect();
    mechanisms.retain(|it| !["OAUTHBEARER", "GSSAPI"].contains(&it.as_str()));
    if mechanisms.is_empty() {
        return Err(plain("client.sasl.mechanism must name PLAIN, SCRAM-SHA-256 or SCRAM-SHA-512"));
    }
    Ok(mechanisms)
}

/// Rejects an unknown name that may be a misspelled protection, such as `readonly` or `ssl.clientauth`.
fn reject_protection(name: &str) -> Result<(), ConfigError> {
    let protects =
        |name: &str| PROTECTING.iter().any(|part| name.to_ascii_lowercase().contains(part));
    let known = [TABLE, &http_table()].concat();
    let protections = known.iter().filter(|it| it.is_refused || protects(it.name));
    let advice = match nearest(name, protections.map(|it| it.name)) {
        Some(near) => format!("; did you mean {near}?"),
        None if Security::reads(name) => "; for the brokers, put client. in front".to_owned(),
        None if protects(name) => String::new(),
        None => return Ok(()),
    };
    Err(plain(format!("the console has no setting {name}{advice}")))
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
    let advice =
        "set client.security.protocol=SASL_SSL, so that people log in with their Kafka credentials";
    http_settings(&given, DEFAULT_PORT, advice).map_err(plain)
}

pub(crate) fn plain(error: impl Display) -> ConfigError {
    ConfigError(error.to_string())
}

impl fmt::Debug for ConsoleConfig {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("ConsoleConfig").finish_non_exhaustive()
    }
}
