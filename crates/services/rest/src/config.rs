//! The proxy's settings, under the names of Confluent's `kafka-rest.properties`.

use crate::encode::Strategy;
use crate::limits::{
    ANSWER_BYTES_MAX, ANSWER_BYTES_MIN, CONSUMER_BYTES, INSTANCES_MAX, PREFETCH_BYTES,
    PREFETCH_BYTES_MIN, READERS_MAX,
};
use headwater_client::internal::core::CLIENT_SETTINGS;
use headwater_client::{ClientConfig, Security};
use headwater_consumer::ConsumerConfig;
use headwater_http::{HttpSettings, log_warnings, unknown_settings, with_providers};
use headwater_producer::ProducerConfig;
use headwater_registry_client::RegistryClient;
use headwater_settings::{
    Budget, Finding, Memory, Properties, Setting, Settings, at_least, flag, number, take,
    take_table, text,
};
use std::collections::BTreeMap;
use std::fmt::{self, Display};
use std::time::Duration;

const DEFAULT_PORT: u16 = 8082;
const REGISTRY: &str = "schema.registry.";

const USE_QUOTA: &str = "give the proxy's Kafka user a quota";
const USE_ACLS: &str = "limit the callers with ACLs";
/// Without this step, a key that the proxy spells differently would move to another partition.
const KEEP_KEYS: &str = "without it, the proxy rewrites JSON keys as Confluent's does, which can move a key to another \
    partition. While 0.1.4 still runs with it, make the clients send each `json` key as a `string` with its stored text, and each `jsonschema` key as \
    `binary` with its stored bytes. No record may name another partition than its path. Then remove the setting. \
    The changelog's upgrade notes from 0.1.4 have examples, and the other changes";
const KEEPS_FIELDS: &str = "it has no effect, because the proxy rejects a value with a field that its Avro schema \
    lacks. Delete the line";

/// A security setting that the proxy cannot honour.
const fn refused(name: &'static str, fix: &'static str) -> Setting {
    Setting::refused(name, fix).one_of(&["false", "0"])
}

headwater_settings::table! {
    TABLE:
    ADVERTISED = text("advertised.listeners");
    HOST_NAME = text("host.name");
    SERVES_V2 = flag("api.v2.enable").or("true");
    SERVES_V3 = flag("api.v3.enable").or("true");
    UNKNOWN_FIELDS = text("avro.unknown.fields").one_of(&["ignore", "reject"]).or("reject");
    INSTANCE_TIMEOUT = at_least("consumer.instance.timeout.ms", 0).or("300000");
    INSTANCES = at_least("consumer.instances.max", 0);
    FETCH_WAIT = at_least("consumer.request.timeout.ms", 0).or("1000");
    ANSWER_BYTES = at_least("consumer.request.max.bytes", 0);
    FETCH_BYTES = at_least("fetch.min.bytes", i64::MIN).or("-1");
    READERS = number("stream.readers.max", 0, u16::MAX as i64);
    _ = Setting::refused("api.compatibility", KEEP_KEYS).one_of(&["confluent"]);
    _ = refused("kafka.rest.resource.extension.class", "the proxy runs no Java plug-ins");
    _ = refused("confluent.rest.auth.propagate.method", "set authentication.method=KAFKA, and the callers' ACLs apply");
    _ = refused("rate.limit.enable", USE_QUOTA);
    _ = refused("api.v3.produce.rate.limit.enabled", USE_QUOTA);
    _ = refused("api.v3.produce.request.size.limit.max.bytes", "set max.request.body.size");
    _ = refused("api.endpoints.allowlist", USE_ACLS);
    _ = refused("api.endpoints.blocklist", USE_ACLS);
    // These tune the Java proxy.
    _ = Setting::ignored("consumer.iterator.backoff.ms");
    _ = Setting::ignored("consumer.iterator.timeout.ms");
    _ = Setting::ignored("consumer.threads");
    _ = Setting::ignored("id");
    _ = Setting::ignored("producer.threads");
    _ = Setting::ignored("simpleconsumer.pool.size.max");
    _ = Setting::ignored("zookeeper.connect");
}

// The proxy reads these among the settings of the registry's client.
headwater_settings::table! {
    OF_SERIALIZERS:
    REGISTERS = flag("auto.register.schemas").or("true");
    KEY_STRATEGY = text("key.subject.name.strategy");
    VALUE_STRATEGY = text("value.subject.name.strategy");
}

const CLIENT_DEFAULTS: [(&str, &str); 2] =
    [("bootstrap.servers", "localhost:9092"), ("client.id", "headwater-rest")];
const PRODUCER_DEFAULTS: [(&str, &str); 1] = [("max.block.ms", "20000")];
/// A consumer that seeks must wait for its last fetch.
const FETCH_WAIT_DEFAULT: (&str, &str) = ("fetch.max.wait.ms", "100");
const ISOLATION_DEFAULT: (&str, &str) = ("isolation.level", "read_committed");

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
    /// Whether the operator has chosen the consumers' `auto.offset.reset`.
    pub(crate) has_offset_reset: bool,
    pub(crate) registry: Option<RegistryClient>,
    pub(crate) registers_schemas: bool,
    pub(crate) key_strategy: Strategy,
    pub(crate) value_strategy: Strategy,
    pub(crate) instance_timeout: Duration,
    pub(crate) instances_max: usize,
    /// The memory of an instance or a stream.
    pub(crate) consumer_bytes: usize,
    /// Whether the operator has chosen the number of instances, and of streams. The pool then refuses none.
    pub(crate) has_instances_max: bool,
    pub(crate) has_readers_max: bool,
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
        log_warnings("rest", |warnings| Self::read(&properties, warnings)).map_err(ConfigError)
    }

    /// The same, but the caller gets the warnings.
    pub fn read(given: &Properties, warnings: &mut Vec<Finding>) -> Result<Self, String> {
        with_providers(given, |resolved| Self::parse(resolved, warnings))
    }

    fn parse(mut given: Properties, warnings: &mut Vec<Finding>) -> Result<Self, ConfigError> {
        // The proxy's own settings come first, because some of them begin with `consumer.`.
        let own = take_table(TABLE, &mut given).map_err(ConfigError)?;
        let mut registry = of_registry(&mut given);
        let serializers = take_table(OF_SERIALIZERS, &mut registry).map_err(ConfigError)?;
        let mut clients = extract(&mut given, is_of_clients);
        if let Some(name) = clients.keys().find(|name| Security::reads(name)) {
            return Err(ConfigError(format!("{name} needs the prefix of its use: client.{name}")));
        }
        clients.extend(given.remove_entry("client.id"));
        clients.extend(take(&mut given, "client."));
        let with = |defaults: &[(&str, &str)], own: Properties| -> Properties {
            let defaults = CLIENT_DEFAULTS.iter().chain(defaults);
            let defaults = defaults.map(|(name, value)| ((*name).to_owned(), (*value).to_owned()));
            defaults.chain(clients.clone()).chain(own).collect()
        };
        let admin = with(&[], take(&mut given, "admin."));
        let producer = with(&PRODUCER_DEFAULTS, take(&mut given, "producer."));
        let memory = Memory::of_process();
        let prefetch = memory.cap_count(Budget::RestConsumers, 2 * INSTANCES_MAX, PREFETCH_BYTES);
        let prefetch_bytes = prefetch.max(PREFETCH_BYTES_MIN);
        let prefetch = prefetch_bytes.to_string();
        let consumer = with(
            &[("fetch.max.bytes", &prefetch), FETCH_WAIT_DEFAULT, ISOLATION_DEFAULT],
            take(&mut given, "consumer."),
        );
        let has_offset_reset = consumer.contains_key("auto.offset.reset");
        let known =
            [TABLE, OF_SERIALIZERS, &["bootstrap.servers", "schema.registry.url"].map(text)]
                .concat();
        warnings.extend(unknown_settings(&known, given.keys()));
        if own.text(UNKNOWN_FIELDS) == "ignore" {
            warnings.push(Finding::ineffective(UNKNOWN_FIELDS.name, KEEPS_FIELDS));
        }

        let http = HttpSettings::from_properties(own.given(), DEFAULT_PORT);
        let (instances_max, readers_max) = (own.value(INSTANCES), own.value::<u16>(READERS));
        let answers_count = instances_max.unwrap_or_else(|| {
            memory.cap_count(Budget::RestConsumers, 2 * CONSUMER_BYTES, INSTANCES_MAX)
        });
        let mut config = Self {
            http: http.map_err(|error| ConfigError(error.to_string()))?,
            advertised: advertised(own.get(ADVERTISED))?,
            host_name: own.value(HOST_NAME),
            serves_v2: own.flag(SERVES_V2),
            serves_v3: own.flag(SERVES_V3),
            admin: Security::with_config(admin, ClientConfig::from_properties)
                .map_err(about("client.* or admin.*"))?,
            lingers: producer.contains_key("linger.ms"),
            producer: Security::with_config(producer, ProducerConfig::from_properties)
                .map_err(about("client.* or producer.*"))?,
            consumer: Security::with_config(consumer, ConsumerConfig::from_properties)
                .map_err(about("client.* or consumer.*"))?,
            has_offset_reset,
            registers_schemas: serializers.flag(REGISTERS),
            key_strategy: strategy(&serializers, KEY_STRATEGY)?,
            value_strategy: strategy(&serializers, VALUE_STRATEGY)?,
            registry: None,
            instance_timeout: own.millis(INSTANCE_TIMEOUT).unwrap_or_default(),
            instances_max: instances_max.unwrap_or(INSTANCES_MAX),
            consumer_bytes: 2 * prefetch_bytes + headwater_http::BATCH_BYTES,
            has_instances_max: instances_max.is_some(),
            has_readers_max: readers_max.is_some(),
            readers_max: readers_max.unwrap_or(READERS_MAX).into(),
            fetch_wait: own.millis(FETCH_WAIT).unwrap_or_default(),
            fetch_bytes_min: own.number(FETCH_BYTES),
            answer_bytes_max: own.value(ANSWER_BYTES).unwrap_or_else(|| {
                memory
                    .cap_count(Budget::HttpConnections, answers_count, ANSWER_BYTES_MAX)
                    .max(ANSWER_BYTES_MIN)
            }),
        };
        if registry.get("url").is_some_and(|url| !url.trim().is_empty()) {
            let named = registry.iter().map(|(name, value)| (format!("{REGISTRY}{name}"), value));
            let client = RegistryClient::from_properties(named);
            config.registry = Some(client.map_err(about("schema.registry.*"))?);
        } else {
            let idle = registry.keys().filter(|name| *name != "url");
            let text = "it has no effect without schema.registry.url";
            warnings.extend(idle.map(|name| Finding::new(format!("{REGISTRY}{name}"), text)));
        }
        let settings = &mut config.consumer.1.settings;
        settings.prefetch_bytes = usize::try_from(settings.fetch_max_bytes).unwrap_or_default();
        Ok(config)
    }
}

/// Whether a setting without a prefix concerns the connections to brokers. Those of TLS belong to the listeners.
fn is_of_clients(name: &str) -> bool {
    let is_common = CLIENT_SETTINGS.iter().any(|(known, _)| *known == name) && name != "client.id";
    is_common || name == "security.protocol" || name.starts_with("sasl.")
}

fn advertised(listeners: Option<&str>) -> Result<Option<String>, ConfigError> {
    let Some(first) = listeners.and_then(|it| it.split(',').next()) else {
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

fn strategy(settings: &Settings, setting: Setting) -> Result<Strategy, ConfigError> {
    match settings.get(setting).and_then(|class| class.rsplit('.').next()) {
        None | Some("TopicNameStrategy") => Ok(Strategy::Topic),
        Some("RecordNameStrategy") => Ok(Strategy::Record),
        Some("TopicRecordNameStrategy") => Ok(Strategy::TopicRecord),
        Some(other) => Err(ConfigError(format!("{setting}: there is no strategy {other}"))),
    }
}

fn extract(given: &mut Properties, is_wanted: impl Fn(&str) -> bool) -> Properties {
    let taken;
    (taken, *given) = std::mem::take(given).into_iter().partition(|it| is_wanted(&it.0));
    taken
}

/// Takes the settings of the registry's client, and cuts their prefixes off. Files give them to any client.
fn of_registry(given: &mut Properties) -> Properties {
    let mut found = Properties::new();
    for prefix in ["consumer.", "producer.", "client.", ""] {
        let is_wanted = |name: &str| name.strip_prefix(prefix).is_some_and(RegistryClient::reads);
        for (name, value) in extract(given, is_wanted) {
            found.insert(name.replacen(prefix, "", 1).replacen(REGISTRY, "", 1), value);
        }
    }
    found
}

impl fmt::Debug for RestConfig {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RestConfig")
            .field("listeners", &self.http.listeners())
            .finish_non_exhaustive()
    }
}
