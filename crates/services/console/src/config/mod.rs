//! The console's settings. This file reads those of the whole console, and gives each cluster its own.
//!
//! A cluster inherits nothing but `read.only`, so the credentials of one cluster never reach another.

mod cluster;
mod public_url;

pub(crate) use cluster::{ClusterConfig, Login, name_in_cluster};
pub(crate) use public_url::PublicUrl;

use crate::login::{CookieKeys, Provider};
use headwater_client::Security;
use headwater_http::{
    HttpSettings, http_settings, http_table, idle_time, log_warnings, unknown_settings,
    with_providers,
};
use headwater_operations::services::ServiceTopics;
use headwater_settings::{Finding, Properties, Setting, flag, number, take, take_table, text};
use headwater_types::nearest;
use std::collections::BTreeMap;
use std::fmt::{self, Display};
use std::time::Duration;

const DEFAULT_PORT: u16 = 9021;
const METHOD: &str = "authentication.method";
const CLUSTERS: &str = "clusters.";
const CLUSTERS_MAX: usize = 100;
const NAME_BYTES_MAX: usize = 40;
const LIFETIME_MS_MAX: i64 = 30 * 24 * 60 * 60 * 1000;
/// The name of the cluster that the settings without [`CLUSTERS`] describe, unless [`DEFAULT_CLUSTER`] gives another.
pub(crate) const DEFAULT_NAME: &str = "default";

headwater_settings::table! {
    TABLE:
    DEFAULT_CLUSTER = text("default.cluster");
    PUBLIC_URL = text("public.url");
    ALL_READ_ONLY = flag("read.only");
    KEYS = text("session.keys");
    KEYS_FILE = text("session.keys.file");
    LIFETIME = number("session.lifetime.ms", 1000, LIFETIME_MS_MAX);
}

/// A name with one of these parts may be meant to protect the console.
const PROTECTING: [&str; 16] = [
    "access",
    "auth",
    "certificate",
    "credential",
    "https.ca",
    "jaas",
    "oidc",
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

/// A console cannot start with these settings. The text names the setting, and holds no secret.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct ConfigError(pub(crate) String);

/// The checked settings of a [`Console`](crate::Console).
#[derive(Clone)]
pub struct ConsoleConfig {
    pub(crate) http: HttpSettings,
    /// Never empty. The default cluster is the first.
    pub(crate) clusters: Vec<ClusterConfig>,
    pub(crate) public_url: Option<PublicUrl>,
    pub(crate) keys: CookieKeys,
    /// Each kind of login has a default of its own.
    pub(crate) lifetime: Option<Duration>,
    pub(crate) provider: Option<Provider>,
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
    pub fn read(given: &Properties, warnings: &mut Vec<Finding>) -> Result<Self, String> {
        let config = with_providers(given, |resolved| Self::parse(resolved, warnings))?;
        for cluster in &config.clusters {
            // An error may quote a value that a provider gave, and `with_providers` hides those.
            if let Some(error) = &cluster.error
                && let Err(error) = with_providers(given, |_| Err::<(), _>(error))
            {
                let name = format!("{CLUSTERS}{}", cluster.id());
                warnings.push(Finding::new(name, format!("the cluster is disabled: {error}")));
            }
        }
        Ok(config)
    }

    fn parse(mut given: Properties, warnings: &mut Vec<Finding>) -> Result<Self, ConfigError> {
        reject_empty(&given, &[ALL_READ_ONLY])?;
        let own = take_table(TABLE, &mut given).map_err(ConfigError)?;
        let public_url = own.get(PUBLIC_URL).map(PublicUrl::parse).transpose()?;
        let provider = Provider::from_settings(&mut given, public_url.as_ref(), warnings)?;
        let (of_server, of_clusters): (Properties, Properties) =
            given.into_iter().partition(|(name, _)| is_of_server(name));
        let mut clusters = clusters(of_clusters, own.get(DEFAULT_CLUSTER), warnings)?;
        let all_have_form = clusters.iter().all(|it| it.has_login);
        if all_have_form && provider.is_some() {
            return Err(plain(
                "oidc.* has no effect, because people log in with their Kafka credentials: give the \
                 console credentials of its own in client.*",
            ));
        }
        let mut http = http(of_server, all_have_form || provider.is_some())?;
        if let Some(url) = &public_url {
            http = http.with_public_origin(&url.origin, &url.host);
        }
        for cluster in &mut clusters {
            cluster.idle = idle_time(&http);
            cluster.is_read_only |= own.flag(ALL_READ_ONLY);
        }
        let keys = CookieKeys::from_settings(own.get(KEYS), own.get(KEYS_FILE))?;
        Ok(Self { http, clusters, public_url, keys, lifetime: own.millis(LIFETIME), provider })
    }

    /// Tells the console the topics of embedded services.
    #[must_use]
    pub fn with_service_topics(mut self, service_topics: ServiceTopics) -> Self {
        if let Some(default) = self.clusters.first_mut() {
            default.set_service_topics(service_topics);
        }
        self
    }

    /// The sub-path below which browsers see the console. It is empty, or begins with a slash.
    pub(crate) fn base(&self) -> &str {
        self.public_url.as_ref().map_or("", |url| url.path.as_str())
    }
}

/// Reads all clusters, and puts the default one first.
fn clusters(
    mut unnamed: Properties,
    default: Option<&str>,
    warnings: &mut Vec<Finding>,
) -> Result<Vec<ClusterConfig>, ConfigError> {
    let mut named = BTreeMap::<String, Properties>::new();
    for (key, value) in take(&mut unnamed, CLUSTERS) {
        let malformed = || plain(format!("{CLUSTERS}{key}: write {CLUSTERS}NAME.SETTING"));
        let (name, setting) = key.split_once('.').ok_or_else(malformed)?;
        named.entry(name.to_owned()).or_default().insert(setting.to_owned(), value);
    }
    if named.is_empty() && default.is_none() {
        return Ok(vec![ClusterConfig::parse(None, unnamed, warnings)?]);
    }
    let has_brokers = unnamed.contains_key(cluster::BOOTSTRAP.name);
    let default = default.or(has_brokers.then_some(DEFAULT_NAME));
    if let Some(default) = default {
        if !has_brokers && !named.contains_key(default) {
            return Err(plain(format!("{DEFAULT_CLUSTER}: no cluster has the name {default}")));
        }
        let own = named.entry(default.to_owned()).or_default();
        for (name, value) in unnamed {
            if own.insert(name.clone(), value).is_some() {
                return Err(plain(format!(
                    "set only one of {name} and {CLUSTERS}{default}.{name}"
                )));
            }
        }
    } else if let Some(name) = unnamed.keys().find(|name| cluster::has_setting(name)) {
        return Err(plain(format!("{name} belongs to no cluster: write {CLUSTERS}NAME.{name}")));
    } else {
        check_unknown(&unnamed, warnings)?;
    }
    if named.len() > CLUSTERS_MAX {
        return Err(plain(format!("a console has at most {CLUSTERS_MAX} clusters")));
    }
    let parse =
        if named.len() > 1 { ClusterConfig::parse_or_disable } else { ClusterConfig::parse };
    let mut clusters = Vec::new();
    for (name, given) in named {
        check_name(&name)?;
        let cluster = parse(Some(name.as_str()), given, warnings);
        clusters.push(cluster.map_err(|error| plain(format!("cluster {name}: {error}")))?);
    }
    clusters.sort_by_key(|it| Some(it.id()) != default);
    Ok(clusters)
}

/// A name stands in addresses, cookies and the HTML page without any escaping.
fn check_name(name: &str) -> Result<(), ConfigError> {
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"-_".contains(&byte);
    if (1..=NAME_BYTES_MAX).contains(&name.len()) && name.bytes().all(is_plain) {
        return Ok(());
    }
    Err(plain(format!(
        "{name:?} cannot name a cluster: use up to {NAME_BYTES_MAX} letters, digits, hyphens and underscores"
    )))
}

/// Each cluster has its own ACLs, so `authorization.*` belongs to the cluster.
fn is_of_server(name: &str) -> bool {
    name == "host.name" || (HttpSettings::knows(name) && !name.starts_with(cluster::AUTHORIZATION))
}

/// An empty value may come from a variable that was not set.
pub(crate) fn reject_empty(given: &Properties, settings: &[Setting]) -> Result<(), ConfigError> {
    let is_empty = |it: &&Setting| given.get(it.name).is_some_and(|value| value.trim().is_empty());
    match settings.iter().find(is_empty) {
        Some(setting) => Err(plain(format!("{setting} is empty: give it a value, or remove it"))),
        None => Ok(()),
    }
}

/// Warns of the settings that nothing has read.
fn check_unknown(rest: &Properties, warnings: &mut Vec<Finding>) -> Result<(), ConfigError> {
    let known = [TABLE, cluster::TABLE, &cluster::OTHERS.map(text)].concat();
    for warning in unknown_settings(&known, rest.keys()) {
        reject_protection(&warning.name)?;
        warnings.push(warning);
    }
    Ok(())
}

fn protects(name: &str) -> bool {
    PROTECTING.iter().any(|part| name.to_ascii_lowercase().contains(part))
}

/// Rejects an unknown name that may be a misspelled protection, such as `readonly` or `ssl.clientauth`.
fn reject_protection(name: &str) -> Result<(), ConfigError> {
    let known = [cluster::TABLE, &http_table()].concat();
    let protections = known.iter().filter(|it| it.is_refused || protects(it.name));
    let advice = match nearest(name, protections.map(|it| it.name)) {
        Some(near) => format!("; did you mean {near}?"),
        None if Security::reads(name) => "; for the brokers, put client. in front".to_owned(),
        None if protects(name) => String::new(),
        None => return Ok(()),
    };
    Err(plain(format!("the console has no setting {name}{advice}")))
}

/// `has_login` tells whether the console's own logins guard all clusters.
fn http(mut given: Properties, has_login: bool) -> Result<HttpSettings, ConfigError> {
    let method = given.get(METHOD).map(|it| it.trim().to_ascii_uppercase());
    if method.as_deref() == Some("OPEN") && !has_login {
        return Err(plain(
            "authentication.method=OPEN: without a login the console serves loopback only",
        ));
    }
    if has_login
        && method.is_none_or(|it| it == "NONE")
        && !given.contains_key("authentication.users.file")
    {
        given.insert(METHOD.to_owned(), "OPEN".to_owned());
    }
    let advice = "set oidc.issuer.url for single sign-on, or set client.security.protocol=SASL_SSL for \
                  each cluster, so that people log in with their Kafka credentials";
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
