//! The registry's settings, under the names of Confluent's `schema-registry.properties`.

use crate::store::Config;
use headwater_client::{CLIENT_SETTINGS, Security};
use headwater_http::HttpSettings;
use headwater_schemas::Compatibility;
use headwater_state_topic::{Connect, TopicSpec};
use headwater_types::nearest;
use std::collections::BTreeMap;
use std::fmt::{self, Display};
use std::num::{NonZeroU16, NonZeroU32};
use std::str::FromStr;
use std::time::Duration;

const DEFAULT_PORT: u16 = 8081;

/// The highest `schema.id.min`. It cannot be lowered again, so it must leave ids for new schemas.
const ID_MIN_MAX: i32 = 2_000_000_000;

/// Settings with this prefix go to the Kafka clients.
const STORE: &str = "kafkastore.";
const TOPIC_CONFIG: &str = "kafkastore.topic.config.";

/// Protecting settings that the registry cannot honour, each with the reason.
const REFUSED: [(&str, &str); 3] = [
    ("confluent.schema.registry.authorizer.class", "the registry runs no Java plug-ins"),
    ("kafkastore.update.handlers", "the registry runs no Java plug-ins"),
    ("metadata.encoder.secret", "the registry does not encrypt metadata"),
];

/// The lines of Confluent's stock file that are refused with any other value. With these values they protect nothing.
const STOCK: [(&str, &str, &str); 2] = [
    (
        "metadata.encoder.secret",
        "REPLACE_ME_WITH_HIGH_ENTROPY_STRING",
        "the registry stores sensitive metadata in the clear",
    ),
    (
        "resource.extension.class",
        "io.confluent.dekregistry.DekRegistryResourceExtension",
        "the registry keeps no encryption keys, so clients cannot encrypt fields",
    ),
];

/// The beginnings of names that change nothing here.
const WITHOUT_EFFECT: [&str; 14] = [
    "confluent.support.",
    "host.port",
    "init.wait.for.reader",
    "inter.instance.headers.whitelist",
    "inter.instance.listener.name",
    "kafkastore.checkpoint.",
    "kafkastore.init.",
    "kafkastore.write.max.retries",
    "kafkastore.zk.",
    "leader.connect.timeout.ms",
    "leader.election.",
    "leader.read.timeout.ms",
    "schema.cache.",
    "zookeeper.",
];

/// How a new leader keeps the old one from writing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Fence {
    /// With transactions, if the cluster allows them.
    Auto,
    Transactions,
    None,
}

impl FromStr for Fence {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        match text {
            "auto" => Ok(Self::Auto),
            "transactions" => Ok(Self::Transactions),
            "none" => Ok(Self::None),
            _ => Err("it must be auto, transactions or none"),
        }
    }
}

/// A registry cannot start with these settings. The text names the setting.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct ConfigError(String);

/// The checked settings of a [`Registry`](crate::Registry).
#[derive(Clone)]
pub struct RegistryConfig {
    pub(crate) http: HttpSettings,
    pub(crate) connect: Connect,
    pub(crate) topic: TopicSpec,
    pub(crate) topic_name: String,
    pub(crate) fence: Fence,
    pub(crate) group_id: String,
    pub(crate) host_name: Option<String>,
    pub(crate) peer_scheme: Option<String>,
    pub(crate) may_lead: bool,
    pub(crate) session_timeout: Duration,
    pub(crate) heartbeat_interval: Duration,
    pub(crate) rebalance_timeout: Duration,
    pub(crate) defaults: Config,
    pub(crate) mode_is_mutable: bool,
    /// The lowest id for a new schema.
    pub(crate) id_min: i32,
}

/// The settings that were not read yet, and the names that were asked for.
struct Given {
    rest: BTreeMap<String, String>,
    known: Vec<&'static str>,
}

impl Given {
    /// The first name is today's, and the others are older ones.
    fn text(&mut self, names: &[&'static str]) -> Option<(&'static str, String)> {
        self.known.extend(names);
        let found: Vec<_> = names
            .iter()
            .filter_map(|name| Some((*name, self.rest.remove(*name)?.trim().to_owned())))
            .collect();
        found.into_iter().find(|(_, value)| !value.is_empty())
    }

    fn name(&mut self, names: &[&'static str]) -> Option<String> {
        self.text(names).map(|(_, value)| value)
    }

    fn parsed<T: FromStr<Err: Display>>(
        &mut self,
        names: &[&'static str],
    ) -> Result<Option<T>, ConfigError> {
        let parse = |(name, value): (_, String)| {
            value
                .to_ascii_lowercase()
                .parse()
                .map_err(|error| ConfigError(format!("{name}={value}: {error}")))
        };
        self.text(names).map(parse).transpose()
    }

    fn time(&mut self, name: &'static str, default_ms: u32) -> Result<Duration, ConfigError> {
        let ms = self.parsed::<NonZeroU32>(&[name])?.map_or(default_ms, NonZeroU32::get);
        Ok(Duration::from_millis(ms.into()))
    }
}

impl RegistryConfig {
    /// It is named after the topic, so that registries with different groups still fence each other.
    pub(crate) fn transactional_id(&self) -> String {
        format!("schema-registry-{}", self.topic_name)
    }

    /// Reads the settings, and the files that they name. It logs a warning for each name that it does not know.
    ///
    /// # Errors
    /// A value is wrong, or a protecting setting cannot be honoured.
    pub fn from_properties(mut properties: BTreeMap<String, String>) -> Result<Self, ConfigError> {
        for (name, stock, effect) in STOCK {
            if properties.get(name).is_some_and(|value| value.trim() == stock) {
                properties.remove(name);
                tracing::warn!(
                    name,
                    effect,
                    "the registry ignores this line of Confluent's stock file"
                );
            }
        }
        let http = HttpSettings::from_properties(&properties, DEFAULT_PORT)
            .map_err(|it| ConfigError(it.to_string()))?;
        let mut given = Given { rest: properties, known: vec!["listeners"] };
        for (name, reason) in REFUSED {
            if given.name(&[name]).is_some() {
                return Err(ConfigError(format!("{name} cannot be honoured: {reason}")));
            }
        }
        let zookeeper = given.name(&["kafkastore.connection.url"]);
        let bootstrap = match given.name(&["kafkastore.bootstrap.servers"]) {
            Some(bootstrap) => bootstrap,
            None if zookeeper.is_none() => "localhost:9092".to_owned(),
            None => {
                let fix = "name the brokers in kafkastore.bootstrap.servers";
                return Err(ConfigError(format!(
                    "kafkastore.connection.url names ZooKeeper: {fix}"
                )));
            }
        };
        let topic_name = given.name(&["kafkastore.topic"]).unwrap_or_else(|| "_schemas".to_owned());
        let replicas = given.parsed::<NonZeroU16>(&["kafkastore.topic.replication.factor"])?;
        let checks = given.parsed(&["kafkastore.topic.skip.validation"])? != Some(true);
        // Confluent's default of 500 ms would leave writes in doubt whenever a broker restarts.
        let timeout = given.time("kafkastore.timeout.ms", 1)?.max(Duration::from_secs(10));
        let mut topic = TopicSpec::new(&topic_name)
            .replication_factor(
                replicas.map_or(3, |it| i16::try_from(it.get()).unwrap_or(i16::MAX)),
            )
            .check(checks)
            .timeout(timeout);
        let level = ["schema.compatibility.level", "avro.compatibility.level"];
        let defaults = Config {
            compatibility_level: Some(given.parsed(&level)?.unwrap_or(Compatibility::Backward)),
            validate_fields: given.parsed(&["schema.validate.fields"])?.filter(|on| *on),
            ..Config::default()
        };
        let heartbeat_interval = given.time("kafkagroup.heartbeat.interval.ms", 1_000)?;
        // Brokers allow 6 s at least. Slower heartbeats get the default of Confluent's registry.
        let session_ms = if heartbeat_interval.as_millis() <= 2_000 { 6_000 } else { 10_000 };
        let session_timeout = given.time("kafkagroup.session.timeout.ms", session_ms)?;
        if heartbeat_interval >= session_timeout {
            let rule =
                "kafkagroup.heartbeat.interval.ms must be below kafkagroup.session.timeout.ms";
            return Err(ConfigError(rule.to_owned()));
        }
        let rebalance_timeout = given.time("kafkagroup.rebalance.timeout.ms", 30_000)?;
        let fence = given.parsed(&["kafkastore.fencing"])?.unwrap_or(Fence::Auto);
        let group_id = given.name(&["schema.registry.group.id"]);
        let host_name = given.name(&["host.name"]);
        let peer_scheme =
            given.name(&["inter.instance.protocol", "schema.registry.inter.instance.protocol"]);
        if let Some(scheme) = &peer_scheme
            && !http.listeners().iter().any(|it| it.scheme.eq_ignore_ascii_case(scheme))
        {
            return Err(ConfigError(format!(
                "inter.instance.protocol={scheme}: no listener has this scheme"
            )));
        }
        let may_lead = given.parsed(&["leader.eligibility", "master.eligibility"])?.unwrap_or(true);
        let mode_is_mutable = given.parsed(&["mode.mutability"])?.unwrap_or(true);
        let id_min = given.parsed(&["schema.id.min"])?.unwrap_or(1);
        if !(1..=ID_MIN_MAX).contains(&id_min) {
            return Err(ConfigError(format!("schema.id.min must be from 1 to {ID_MIN_MAX}")));
        }
        // Confluent's registry reads the topic in a group of this name. Ours needs none.
        given.name(&["kafkastore.group.id"]);

        let mut client = vec![("client.id".to_owned(), "schema-registry".to_owned())];
        for (name, value) in given.rest {
            let of_client = name.strip_prefix(STORE).filter(|name| {
                Security::reads(name) || CLIENT_SETTINGS.iter().any(|(known, _)| known == name)
            });
            if let Some(name) = name.strip_prefix(TOPIC_CONFIG) {
                topic = topic.config(name, value);
            } else if let Some(name) = of_client {
                client.push((name.to_owned(), value));
            } else if !HttpSettings::knows(&name)
                && !WITHOUT_EFFECT.iter().any(|it| name.starts_with(it))
            {
                let similar = nearest(&name, given.known.iter().copied());
                tracing::warn!(
                    name,
                    similar,
                    "the registry does not know this setting, and ignores it"
                );
            }
        }
        client.push(("bootstrap.servers".to_owned(), usable_brokers(&bootstrap, &client)?));
        let connect = Connect::from_properties(client)
            .map_err(|it| ConfigError(format!("{STORE}*: {it}")))?;
        Ok(Self {
            http,
            connect,
            topic,
            topic_name,
            fence,
            group_id: group_id.unwrap_or_else(|| "schema-registry".to_owned()),
            host_name,
            peer_scheme,
            may_lead,
            session_timeout,
            heartbeat_interval,
            rebalance_timeout,
            defaults,
            mode_is_mutable,
            id_min,
        })
    }
}

/// Confluent's list of brokers may give each a protocol, as in `SSL://kafka:9093`. Only those with the configured one count.
fn usable_brokers(list: &str, client: &[(String, String)]) -> Result<String, ConfigError> {
    let configured = client.iter().find(|(name, _)| name == "security.protocol");
    let protocol = configured.map_or("PLAINTEXT", |(_, value)| value.trim());
    let usable = list.split(',').map(str::trim).filter_map(|entry| match entry.split_once("://") {
        Some((own, address)) => own.eq_ignore_ascii_case(protocol).then_some(address),
        None => Some(entry),
    });
    match usable.collect::<Vec<_>>().join(",") {
        none if none.is_empty() => Err(ConfigError(format!(
            "no broker in kafkastore.bootstrap.servers has the protocol of kafkastore.security.protocol={protocol}"
        ))),
        addresses => Ok(addresses),
    }
}

impl fmt::Debug for RegistryConfig {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RegistryConfig")
            .field("listeners", &self.http.listeners())
            .field("topic", &self.topic_name)
            .field("group_id", &self.group_id)
            .finish_non_exhaustive()
    }
}
