//! The settings of one cluster.

use super::{
    CLUSTERS, ConfigError, DEFAULT_NAME, check_unknown, is_of_server, plain, reject_empty,
    reject_protection,
};
use crate::api::Readings;
use crate::services::{Kind, Link};
use crate::session::{Clients, SERVICE};
use headwater_client::{AdminClient, ClientConfig, Security};
use headwater_http::{HttpSettings, http_settings};
use headwater_operations::services::{ServiceTopics, TopicKind};
use headwater_settings::{Finding, Properties, flag, full_name, list, take, take_table, text};
use std::collections::BTreeMap;
use std::time::Duration;

pub(super) const AUTHORIZATION: &str = "authorization.";
const CLIENT: &str = "client.";
const SERVICES: [Kind; 3] = [Kind::Registry, Kind::Connect, Kind::Sql];

headwater_settings::table! {
    TABLE:
    BOOTSTRAP = text("bootstrap.servers").or("localhost:9092");
    READ_ONLY = flag("read.only");
    SERVICE_TOPICS = text("service.topics");
}

/// The links read these.
pub(super) const OTHERS: [&str; 3] = ["schema.registry.url", "connect.url", "sql.url"];

/// The settings that give the console a login of its own at the brokers.
const OWN_LOGIN: [&str; 3] =
    ["sasl.jaas.config", "sasl.username", "sasl.oauthbearer.token.endpoint.url"];

#[derive(Clone)]
pub(crate) struct ClusterConfig {
    /// `None` in a console whose settings name no cluster.
    pub(crate) name: Option<String>,
    /// The reason why the cluster is disabled. The other fields then hold placeholders, and nothing may connect.
    pub(crate) error: Option<ConfigError>,
    /// Only its `authorization.*` counts.
    pub(crate) authorization: HttpSettings,
    pub(crate) readings: Readings,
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

/// The name that the user must write for a setting of this cluster.
pub(crate) fn name_in_cluster(cluster: Option<&str>, setting: &str) -> String {
    let prefix = cluster.map(|name| format!("{CLUSTERS}{name}.")).unwrap_or_default();
    full_name(SERVICE, &format!("{prefix}{setting}"))
}

/// Whether a setting describes one cluster.
pub(super) fn has_setting(name: &str) -> bool {
    TABLE.iter().any(|setting| setting.has_name(name))
        || [CLIENT, AUTHORIZATION].iter().any(|prefix| name.starts_with(prefix))
        || SERVICES.iter().any(|kind| name.starts_with(kind.prefix()))
}

impl ClusterConfig {
    /// As [`Self::parse`], but only an error in a security setting is fatal. Any other one disables the cluster.
    pub(super) fn parse_or_disable(
        name: Option<&str>,
        given: Properties,
        warnings: &mut Vec<Finding>,
    ) -> Result<Self, ConfigError> {
        let error = match Self::parse(name, given.clone(), warnings) {
            Ok(config) => return Ok(config),
            Err(error) => error,
        };
        // If the security settings alone pass, then the error is in another one.
        let mut security = given.clone();
        security.retain(|name, _| reject_protection(name).is_err());
        security.insert(BOOTSTRAP.name.to_owned(), "localhost:9092".to_owned());
        for name in OTHERS {
            let Some(url) = given.get(name).filter(|url| !url.trim().is_empty()) else { continue };
            let scheme = if url.trim().starts_with("http:") { "http" } else { "https" };
            security.insert(name.to_owned(), format!("{scheme}://localhost"));
        }
        Ok(Self { error: Some(error), ..Self::parse(name, security, &mut Vec::new())? })
    }

    pub(super) fn parse(
        name: Option<&str>,
        mut given: Properties,
        warnings: &mut Vec<Finding>,
    ) -> Result<Self, ConfigError> {
        reject_empty(&given, &[BOOTSTRAP, READ_ONLY])?;
        if name.is_some() && !given.contains_key(BOOTSTRAP.name) {
            return Err(plain(format!("{BOOTSTRAP} is missing")));
        }
        let own = take_table(TABLE, &mut given).map_err(ConfigError)?;
        let mut client = take(&mut given, CLIENT);
        if client.insert(BOOTSTRAP.name.to_owned(), own.text(BOOTSTRAP).to_owned()).is_some() {
            return Err(plain("write bootstrap.servers without client. in front"));
        }
        client.entry("client.id".to_owned()).or_insert_with(|| "headwater-console".to_owned());
        let protocol = client.get("security.protocol").map(|it| it.trim().to_ascii_uppercase());
        let has_login = protocol.is_some_and(|it| it.starts_with("SASL"))
            && !OWN_LOGIN.iter().any(|name| client.contains_key(*name));
        let mechanisms = if has_login { take_mechanisms(&mut client)? } else { Vec::new() };
        let registry = Link::from_settings(Kind::Registry, name, &mut given)?;
        let connect = Link::from_settings(Kind::Connect, name, &mut given)?;
        let sql = Link::from_settings(Kind::Sql, name, &mut given)?;
        let is_of_console = |name: &&String| {
            is_of_server(name) || super::TABLE.iter().any(|setting| setting.has_name(name))
        };
        if let Some(name) = given.keys().find(is_of_console) {
            return Err(plain(format!(
                "{name} applies to all clusters: remove clusters.NAME. from it"
            )));
        }
        check_unknown(&given, warnings)?;
        let mut config = Self {
            name: name.map(str::to_owned),
            error: None,
            authorization: http_settings(&given, 0, "").map_err(plain)?,
            readings: Readings::default(),
            // The HTTP server's settings decide it.
            idle: Duration::ZERO,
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
        config.set_service_topics(ServiceTopics::default());
        Ok(config)
    }

    pub(super) fn set_service_topics(&mut self, mut service_topics: ServiceTopics) {
        // The setting names no kinds, and this kind has the most guards.
        self.named_topics.iter().for_each(|it| service_topics.add(it, TopicKind::ConnectConfigs));
        self.service_topics = service_topics;
    }

    /// Whether `service.topics` lists this topic, so that its service is unknown.
    pub(crate) fn has_only_name_of(&self, topic: &str) -> bool {
        self.named_topics.iter().any(|name| name == topic)
    }

    /// The name that the user must write for a setting of this cluster.
    pub(crate) fn full_name(&self, setting: &str) -> String {
        name_in_cluster(self.name.as_deref(), setting)
    }

    /// The name, also of a cluster that the settings do not name.
    pub(crate) fn id(&self) -> &str {
        self.name.as_deref().unwrap_or(DEFAULT_NAME)
    }

    /// The beginning of a named cluster's paths, without the sub-path.
    pub(crate) fn path(&self) -> Option<String> {
        self.name.as_ref().map(|name| format!("/clusters/{name}"))
    }

    /// An object of the audit log, with the cluster's name.
    pub(crate) fn audited(&self, object: &str) -> String {
        self.name.as_ref().map_or_else(|| object.to_owned(), |name| format!("{name}: {object}"))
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
