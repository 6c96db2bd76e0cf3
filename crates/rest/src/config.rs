//! The proxy's settings, under the names of Confluent's `kafka-rest.properties`.

use crate::encode::Strategy;
use crate::limits::{ANSWER_BYTES_MAX, INSTANCES_MAX, READERS_MAX};
use headwater_client::{CLIENT_SETTINGS, ClientConfig, Security};
use headwater_consumer::ConsumerConfig;
use headwater_http::HttpSettings;
use headwater_producer::ProducerConfig;
use headwater_registry_client::RegistryClient;
use std::collections::BTreeMap;
use std::fmt::{self, Display};
use std::str::FromStr;
use std::time::Duration;

type Properties = BTreeMap<String, String>;

const DEFAULT_PORT: u16 = 8082;
const REGISTRY: &str = "schema.registry.";

/// Protecting settings that the proxy cannot honour, each with the reason. They may be empty, `false` or 0.
const REFUSED: [(&str, &str); 7] = [
    ("kafka.rest.resource.extension.class", "the proxy runs no Java plug-ins"),
    (
        "confluent.rest.auth.propagate.method",
        "set authentication.method=KAFKA, and the callers' ACLs apply",
    ),
    ("rate.limit.enable", "give the proxy's Kafka user a quota"),
    ("api.v3.produce.rate.limit.enabled", "give the proxy's Kafka user a quota"),
    ("api.v3.produce.request.size.limit.max.bytes", "set max.request.body.size"),
    ("api.endpoints.allowlist", "limit the callers with ACLs"),
    ("api.endpoints.blocklist", "limit the callers with ACLs"),
];

/// These settings tune the Java proxy.
const WITHOUT_EFFECT: [&str; 7] = [
    "consumer.iterator.backoff.ms",
    "consumer.iterator.timeout.ms",
    "consumer.threads",
    "id",
    "producer.threads",
    "simpleconsumer.pool.size.max",
    "zookeeper.connect",
];

const CLIENT_DEFAULTS: [(&str, &str); 2] =
    [("bootstrap.servers", "localhost:9092"), ("client.id", "headwater-rest")];
const PRODUCER_DEFAULTS: [(&str, &str); 1] = [("max.block.ms", "20000")];
/// Many consumers share the proxy's memory. A consumer that seeks must wait for its last fetch.
const CONSUMER_DEFAULTS: [(&str, &str); 2] =
    [("fetch.max.bytes", "2097152"), ("fetch.max.wait.ms", "100")];

/// A proxy cannot start with these settings. The text names the setting.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct ConfigError(String);

/// The checked settings of a [`RestProxy`](crate::RestProxy).
#[derive(Clone)]
pub struct RestConfig {
    pub(crate) http: HttpSettings,
    /// The beginning of links. Without it and `host_name`, links follow the request's `Host`.
    pub(crate) advertised: Option<String>,
    pub(crate) host_name: Option<String>,
    pub(crate) serves_v2: bool,
    pub(crate) serves_v3: bool,
    pub(crate) admin: (Security, ClientConfig),
    pub(crate) producer: (Security, ProducerConfig),
    /// Whether the records of a request wait for those of others, because the user has set `linger.ms`.
    pub(crate) lingers: bool,
    pub(crate) consumer: (Security, ConsumerConfig),
    pub(crate) registry: Option<RegistryClient>,
    pub(crate) registers_schemas: bool,
    pub(crate) key_strategy: Strategy,
    pub(crate) value_strategy: Strategy,
    pub(crate) instance_timeout: Duration,
    pub(crate) instances_max: usize,
    pub(crate) readers_max: usize,
    pub(crate) fetch_wait: Duration,
    pub(crate) fetch_bytes_min: i64,
    pub(crate) answer_bytes_max: usize,
}

impl RestConfig {
    /// Reads the settings, and the files that they name. It logs a warning for each name that it does not know.
    ///
    /// # Errors
    /// A value is wrong, or a protecting setting cannot be honoured.
    pub fn from_properties(properties: BTreeMap<String, String>) -> Result<Self, ConfigError> {
        let http = HttpSettings::from_properties(&properties, DEFAULT_PORT);
        let http = http.map_err(|error| ConfigError(error.to_string()))?;
        let mut given = Given(properties);
        for (name, reason) in REFUSED {
            if given
                .text(name)
                .is_some_and(|value| value != "0" && !value.eq_ignore_ascii_case("false"))
            {
                return Err(ConfigError(format!("{name} cannot be honoured: {reason}")));
            }
        }
        given.0.retain(|name, _| !WITHOUT_EFFECT.contains(&name.as_str()));
        // The proxy's own settings come first, because some of them begin with `consumer.`.
        let instance_timeout = given.parsed("consumer.instance.timeout.ms", 300_000)?;
        let fetch_wait = given.parsed("consumer.request.timeout.ms", 1_000)?;
        let instances_max = given.parsed("consumer.instances.max", INSTANCES_MAX)?;
        let answer_bytes_max = given.parsed("consumer.request.max.bytes", ANSWER_BYTES_MAX)?;

        let mut registry = given.of_registry();
        let mut clients = given.extract(is_of_clients);
        if let Some(name) = clients.keys().find(|name| Security::reads(name)) {
            return Err(ConfigError(format!("{name} needs the prefix of its use: client.{name}")));
        }
        clients.extend(given.0.remove_entry("client.id"));
        clients.extend(given.take("client."));
        let with = |defaults: &[(&str, &str)], own: Properties| -> Properties {
            let defaults = CLIENT_DEFAULTS.iter().chain(defaults);
            let defaults = defaults.map(|(name, value)| ((*name).to_owned(), (*value).to_owned()));
            defaults.chain(clients.clone()).chain(own).collect()
        };
        let admin = with(&[], given.take("admin."));
        let producer = with(&PRODUCER_DEFAULTS, given.take("producer."));
        let consumer = with(&CONSUMER_DEFAULTS, given.take("consumer."));

        let mut config = Self {
            http,
            advertised: advertised(given.text("advertised.listeners"))?,
            host_name: given.text("host.name"),
            serves_v2: given.parsed("api.v2.enable", true)?,
            serves_v3: given.parsed("api.v3.enable", true)?,
            admin: Security::with_config(admin, ClientConfig::from_properties)
                .map_err(about("client.* or admin.*"))?,
            lingers: producer.contains_key("linger.ms"),
            producer: Security::with_config(producer, ProducerConfig::from_properties)
                .map_err(about("client.* or producer.*"))?,
            consumer: Security::with_config(consumer, ConsumerConfig::from_properties)
                .map_err(about("client.* or consumer.*"))?,
            registers_schemas: registry.parsed("auto.register.schemas", true)?,
            key_strategy: registry.strategy("key.subject.name.strategy")?,
            value_strategy: registry.strategy("value.subject.name.strategy")?,
            registry: None,
            instance_timeout: Duration::from_millis(instance_timeout),
            instances_max,
            readers_max: given.parsed("stream.readers.max", READERS_MAX)?.into(),
            fetch_wait: Duration::from_millis(fetch_wait),
            fetch_bytes_min: given.parsed("fetch.min.bytes", -1)?,
            answer_bytes_max,
        };
        if let Some(url) = registry.text("url") {
            registry.0.insert("url".to_owned(), url);
            let named = registry.0.iter().map(|(name, value)| (format!("{REGISTRY}{name}"), value));
            let client = RegistryClient::from_properties(named);
            config.registry = Some(client.map_err(about("schema.registry.*"))?);
        }
        let settings = &mut config.consumer.1.settings;
        settings.prefetch_bytes = usize::try_from(settings.fetch_max_bytes).unwrap_or_default();
        for name in given.0.keys().filter(|name| !HttpSettings::knows(name)) {
            tracing::warn!(name, "the REST proxy does not know this setting");
        }
        Ok(config)
    }
}

/// Whether a setting without a prefix concerns the connections to brokers. Those of TLS belong to the listeners.
fn is_of_clients(name: &str) -> bool {
    let is_common = CLIENT_SETTINGS.iter().any(|(known, _)| *known == name) && name != "client.id";
    is_common || name == "security.protocol" || name.starts_with("sasl.")
}

fn advertised(listeners: Option<String>) -> Result<Option<String>, ConfigError> {
    let Some(first) = listeners.as_deref().and_then(|it| it.split(',').next()) else {
        return Ok(None);
    };
    match first.starts_with("http://") || first.starts_with("https://") {
        true => Ok(Some(first.trim().trim_end_matches('/').to_owned())),
        false => Err(ConfigError("advertised.listeners must be http://HOST:PORT".to_owned())),
    }
}

fn about<E: Display>(settings: &'static str) -> impl Fn(E) -> ConfigError {
    move |error| ConfigError(format!("{settings}: {error}"))
}

/// The settings that were not read yet.
struct Given(Properties);

impl Given {
    fn text(&mut self, name: &str) -> Option<String> {
        self.0.remove(name).map(|it| it.trim().to_owned()).filter(|it| !it.is_empty())
    }

    fn parsed<T: FromStr<Err: Display>>(&mut self, name: &str, usual: T) -> Result<T, ConfigError> {
        let Some(value) = self.text(name) else { return Ok(usual) };
        let parsed = value.to_ascii_lowercase().parse();
        parsed.map_err(|error| ConfigError(format!("{name}={value}: {error}")))
    }

    fn strategy(&mut self, name: &str) -> Result<Strategy, ConfigError> {
        match self.text(name).as_deref().and_then(|class| class.rsplit('.').next()) {
            None | Some("TopicNameStrategy") => Ok(Strategy::Topic),
            Some("RecordNameStrategy") => Ok(Strategy::Record),
            Some("TopicRecordNameStrategy") => Ok(Strategy::TopicRecord),
            Some(other) => Err(ConfigError(format!("{name}: there is no strategy {other}"))),
        }
    }

    fn extract(&mut self, is_wanted: impl Fn(&str) -> bool) -> Properties {
        let taken;
        (taken, self.0) = std::mem::take(&mut self.0).into_iter().partition(|it| is_wanted(&it.0));
        taken
    }

    /// Takes the settings that begin with `prefix`, and cuts it off.
    fn take(&mut self, prefix: &str) -> Properties {
        let taken = self.extract(|name| name.starts_with(prefix)).into_iter();
        taken.map(|(name, value)| (name.replacen(prefix, "", 1), value)).collect()
    }

    /// Takes the settings of the registry's client, and cuts their prefixes off. Files give them to any client.
    fn of_registry(&mut self) -> Given {
        let mut found = Properties::new();
        for prefix in ["consumer.", "producer.", "client.", ""] {
            let is_wanted =
                |name: &str| name.strip_prefix(prefix).is_some_and(RegistryClient::reads);
            for (name, value) in self.extract(is_wanted) {
                found.insert(name.replacen(prefix, "", 1).replacen(REGISTRY, "", 1), value);
            }
        }
        Given(found)
    }
}

impl fmt::Debug for RestConfig {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RestConfig")
            .field("listeners", &self.http.listeners())
            .finish_non_exhaustive()
    }
}
