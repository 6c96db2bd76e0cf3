//! The registry's settings, under the names of Confluent's `schema-registry.properties`.

use crate::store::Config;
use headwater_client::Security;
use headwater_client::internal::core::CLIENT_SETTINGS;
use headwater_http::{HttpSettings, log_warnings, unknown_settings, with_providers};
use headwater_settings::{
    Finding, Properties, Setting, Settings, flag, number, take, take_table, text,
};
use headwater_state_topic::{Connect, TopicSpec};
use std::collections::BTreeMap;
use std::fmt::{self, Display};
use std::str::FromStr;
use std::time::Duration;

const DEFAULT_PORT: u16 = 8081;

/// The highest `schema.id.min`. It cannot be lowered again, so it must leave ids for new schemas.
const ID_MIN_MAX: i64 = 2_000_000_000;

/// Settings with this prefix go to the Kafka clients.
const STORE: &str = "kafkastore.";
const TOPIC_CONFIG: &str = "kafkastore.topic.config.";

const NO_PLUGINS: &str = "the registry runs no Java plug-ins";

const ONE_CODE: &str = "an incompatible schema has the error_code 40901, as in Confluent's registry. \
    Make the clients that expect the error_code 409 check for the HTTP status 409, and then remove the setting";

const NO_ENCRYPTION: &str = "the registry does not encrypt new metadata; \
    to accept that and decrypt the existing metadata, rename the setting to metadata.encoder.old.secret";

const fn millis(name: &'static str) -> Setting {
    number(name, 1, u32::MAX as i64)
}

headwater_settings::table! {
    TABLE:
    BOOTSTRAP = text("kafkastore.bootstrap.servers");
    ZOOKEEPER = text("kafkastore.connection.url");
    TOPIC = text("kafkastore.topic").or("_schemas");
    REPLICAS = number("kafkastore.topic.replication.factor", 1, u16::MAX as i64).or("3");
    SKIPS_CHECK = flag("kafkastore.topic.skip.validation");
    TIMEOUT = millis("kafkastore.timeout.ms");
    FENCING = text("kafkastore.fencing").one_of(&["auto", "transactions", "none"]);
    HEARTBEAT = millis("kafkagroup.heartbeat.interval.ms").or("1000");
    SESSION = millis("kafkagroup.session.timeout.ms");
    REBALANCE = millis("kafkagroup.rebalance.timeout.ms").or("30000");
    GROUP = text("schema.registry.group.id").or("schema-registry");
    HOST_NAME = text("host.name");
    PEER_SCHEME = text("inter.instance.protocol").also(&["schema.registry.inter.instance.protocol"]);
    MAY_LEAD = text("leader.eligibility").also(&["master.eligibility"]).or("true");
    LEVEL = text("schema.compatibility.level").also(&["avro.compatibility.level"]).or("backward");
    VALIDATES_FIELDS = flag("schema.validate.fields");
    VALIDATES_NEW = flag("schema.validate.new.schemas").or("true");
    IS_MODE_MUTABLE = flag("mode.mutability").or("true");
    ID_MIN = number("schema.id.min", 1, ID_MIN_MAX);
    KEYS_TOPIC = text("metadata.encoder.topic").or("_schema_encoders");
    OLD_SECRET = text("metadata.encoder.old.secret");
    OMITS_UNREADABLE = flag("metadata.encoder.omit.unreadable");
    _ = Setting::refused("api.compatibility", ONE_CODE).one_of(&["confluent"]);
    _ = Setting::refused("confluent.schema.registry.authorizer.class", NO_PLUGINS);
    _ = Setting::refused("kafkastore.update.handlers", NO_PLUGINS);
    _ = Setting::refused("metadata.encoder.secret", NO_ENCRYPTION);
    _ = Setting::ignored("kafkastore.group.id");
    _ = Setting::ignored("confluent.support.*");
    _ = Setting::ignored("host.port*");
    _ = Setting::ignored("init.wait.for.reader*");
    _ = Setting::ignored("inter.instance.headers.whitelist*");
    _ = Setting::ignored("inter.instance.listener.name*");
    _ = Setting::ignored("kafkastore.checkpoint.*");
    _ = Setting::ignored("kafkastore.init.*");
    _ = Setting::ignored("kafkastore.write.max.retries*");
    _ = Setting::ignored("kafkastore.zk.*");
    _ = Setting::ignored("leader.connect.timeout.ms*");
    _ = Setting::ignored("leader.election.*");
    _ = Setting::ignored("leader.read.timeout.ms*");
    _ = Setting::ignored("schema.cache.*");
    _ = Setting::ignored("zookeeper.*");
}

/// The value of `metadata.encoder.secret` in Confluent's stock file. That registry encrypts with it.
const STOCK_SECRET: &str = "REPLACE_ME_WITH_HIGH_ENTROPY_STRING";

/// The lines of Confluent's stock file that are refused with any other value. With these values they protect nothing.
const STOCK: [(&str, &str, &str); 2] = [
    (
        "metadata.encoder.secret",
        STOCK_SECRET,
        "the registry stores new sensitive metadata in the clear",
    ),
    (
        "resource.extension.class",
        "io.confluent.dekregistry.DekRegistryResourceExtension",
        "the registry keeps no encryption keys, so clients cannot encrypt fields",
    ),
];

/// How a new leader keeps the old one from writing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Fence {
    /// With transactions, if the cluster allows them.
    Auto,
    Transactions,
    None,
}

/// How to read the sensitive metadata that Confluent's registry has encrypted.
#[derive(Clone)]
pub(crate) struct Decryption {
    /// The topic with the keysets.
    pub topic: String,
    pub secrets: Vec<String>,
    /// The registry also starts if it cannot decrypt a property.
    pub omits_unreadable: bool,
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
    pub(crate) decryption: Decryption,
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
    pub fn from_properties(properties: BTreeMap<String, String>) -> Result<Self, ConfigError> {
        log_warnings("registry", |warnings| Self::read(&properties, warnings)).map_err(ConfigError)
    }

    /// The same, but the caller gets the warnings.
    pub fn read(given: &Properties, warnings: &mut Vec<Finding>) -> Result<Self, String> {
        with_providers(given, |resolved| Self::parse(resolved, warnings))
    }

    fn parse(mut given: Properties, warnings: &mut Vec<Finding>) -> Result<Self, String> {
        for (name, stock, effect) in STOCK {
            if given.get(name).is_some_and(|value| value.trim() == stock) {
                given.remove(name);
                let text = format!("this line of Confluent's stock file is ignored, so {effect}");
                warnings.push(Finding::new(name, text));
            }
        }
        let settings = take_table(TABLE, &mut given)?;
        let topic_configs = take(&mut given, TOPIC_CONFIG);
        let mut client = vec![("client.id".to_owned(), "schema-registry".to_owned())];
        given.retain(|name, value| {
            let of_client = name.strip_prefix(STORE).filter(|name| {
                Security::reads(name) || CLIENT_SETTINGS.iter().any(|(known, _)| known == name)
            });
            client.extend(of_client.map(|name| (name.to_owned(), value.clone())));
            of_client.is_none()
        });
        warnings.extend(unknown_settings(TABLE, given.keys()));
        let http = HttpSettings::from_properties(settings.given(), DEFAULT_PORT)
            .map_err(|it| it.to_string())?;
        if settings.get(ZOOKEEPER).is_some() && settings.get(BOOTSTRAP).is_none() {
            return Err(format!("{ZOOKEEPER} names ZooKeeper: name the brokers in {BOOTSTRAP}"));
        }
        let bootstrap = settings.get(BOOTSTRAP).unwrap_or("localhost:9092");
        client.push(("bootstrap.servers".to_owned(), usable_brokers(bootstrap, &client)?));
        let time = |setting| settings.millis(setting).unwrap_or_default();
        let topic = TopicSpec::new(settings.text(TOPIC))
            .replication_factor(i16::try_from(settings.number(REPLICAS)).unwrap_or(i16::MAX))
            .check(!settings.flag(SKIPS_CHECK))
            // Confluent's default of 500 ms would leave writes in doubt whenever a broker restarts.
            .timeout(time(TIMEOUT).max(Duration::from_secs(10)));
        // Brokers allow 6 s at least. Slower heartbeats get the default of Confluent's registry.
        let usual = Duration::from_secs(if settings.number(HEARTBEAT) <= 2_000 { 6 } else { 10 });
        let session_timeout = settings.millis(SESSION).unwrap_or(usual);
        if time(HEARTBEAT) >= session_timeout {
            return Err(format!("{HEARTBEAT} must be below {SESSION}"));
        }
        if let Some(scheme) = settings.get(PEER_SCHEME)
            && !http.listeners().iter().any(|it| it.scheme.eq_ignore_ascii_case(scheme))
        {
            return Err(format!("{PEER_SCHEME}={scheme}: no listener has this scheme"));
        }
        Ok(Self {
            http,
            connect: Connect::from_properties(client).map_err(|it| format!("{STORE}*: {it}"))?,
            topic: topic_configs
                .iter()
                .fold(topic, |topic, (name, value)| topic.config(name, value)),
            topic_name: settings.text(TOPIC).to_owned(),
            fence: match settings.text(FENCING) {
                "transactions" => Fence::Transactions,
                "none" => Fence::None,
                _ => Fence::Auto,
            },
            group_id: settings.text(GROUP).to_owned(),
            host_name: settings.value(HOST_NAME),
            peer_scheme: settings.value(PEER_SCHEME),
            may_lead: parsed(&settings, MAY_LEAD)?,
            session_timeout,
            heartbeat_interval: time(HEARTBEAT),
            rebalance_timeout: time(REBALANCE),
            defaults: Config {
                compatibility_level: Some(parsed(&settings, LEVEL)?),
                validate_fields: settings.flag(VALIDATES_FIELDS).then_some(true),
                validate_new_schemas: (!settings.flag(VALIDATES_NEW)).then_some(false),
                ..Config::default()
            },
            mode_is_mutable: settings.flag(IS_MODE_MUTABLE),
            id_min: settings.value(ID_MIN).unwrap_or(1),
            decryption: Decryption {
                topic: settings.text(KEYS_TOPIC).to_owned(),
                secrets: settings
                    .get(OLD_SECRET)
                    .into_iter()
                    .chain([STOCK_SECRET])
                    .map(str::to_owned)
                    .collect(),
                omits_unreadable: settings.flag(OMITS_UNREADABLE),
            },
        })
    }
}

/// Unlike a kind in the table, this lets an older name have any value while the newer one is set.
fn parsed<T: FromStr<Err: Display>>(settings: &Settings, setting: Setting) -> Result<T, String> {
    let value = settings.text(setting);
    value.to_ascii_lowercase().parse().map_err(|error| format!("{setting}={value}: {error}"))
}

/// Confluent's list of brokers may give each a protocol, as in `SSL://kafka:9093`. Only those with the configured one count.
fn usable_brokers(list: &str, client: &[(String, String)]) -> Result<String, String> {
    let configured = client.iter().find(|(name, _)| name == "security.protocol");
    let protocol = configured.map_or("PLAINTEXT", |(_, value)| value.trim());
    let usable = list.split(',').map(str::trim).filter_map(|entry| match entry.split_once("://") {
        Some((own, address)) => own.eq_ignore_ascii_case(protocol).then_some(address),
        None => Some(entry),
    });
    match usable.collect::<Vec<_>>().join(",") {
        none if none.is_empty() => Err(format!(
            "no broker in kafkastore.bootstrap.servers has the protocol of kafkastore.security.protocol={protocol}"
        )),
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
