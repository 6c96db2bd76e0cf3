//! The worker's settings, under the names of Kafka's `connect-distributed.properties` and
//! `connect-standalone.properties`.

use crate::iceberg::{Location, TableRules, WAREHOUSE};
use crate::providers::Providers;
use headwater_client::Security;
use headwater_client::internal::core::CLIENT_SETTINGS;
use headwater_connector::{Finding, Kind, Properties, Setting, Settings};
use headwater_http::{HttpSettings, log_warnings, unknown_settings};
pub(crate) use headwater_settings::joined;
use headwater_settings::{Secrets, check};
use headwater_state_topic::{Connect, TopicSpec};
use std::fmt::{self, Display};
use std::path::PathBuf;
use std::time::Duration;

const DEFAULT_PORT: u16 = 8083;
const DEFAULT_GROUP: &str = "connect-cluster";

/// Settings with this prefix go to the HTTP server. Plain `ssl.*` settings go to the Kafka clients.
const HTTPS: &str = "listeners.https.";
/// Java's worker reads this plain setting for its HTTP server only.
const CLIENT_AUTH: &str = "ssl.client.auth";

const fn number(name: &'static str, default: &'static str, doc: &'static str) -> Setting {
    Setting::new(name, Kind::Int, doc).or(default).between(1, i32::MAX as i64)
}

/// A number of a new topic. -1 stands for the default.
const fn of_topic(name: &'static str, default: &'static str, doc: &'static str) -> Setting {
    number(name, default, doc).between(-1, i16::MAX as i64)
}

const BOOTSTRAP: Setting =
    Setting::text("bootstrap.servers", "The addresses of some brokers.").or("localhost:9092");
const GROUP: Setting =
    Setting::text("group.id", "The workers of one group share their connectors.").or(DEFAULT_GROUP);
const CONFIG_TOPIC: Setting = Setting::text(
    "config.storage.topic",
    "The topic of the configs. The default is connect-configs, or GROUP-configs in another group.",
);
const OFFSET_TOPIC: Setting = Setting::text(
    "offset.storage.topic",
    "The topic of the sources' offsets. The default is connect-offsets, or GROUP-offsets in another group.",
);
const STATUS_TOPIC: Setting = Setting::text(
    "status.storage.topic",
    "The topic of the statuses. The default is connect-status, or GROUP-status in another group.",
);
const CONFIG_REPLICAS: Setting =
    of_topic("config.storage.replication.factor", "3", "The replicas of a new config topic.");
const OFFSET_REPLICAS: Setting =
    of_topic("offset.storage.replication.factor", "3", "The replicas of a new offset topic.");
const STATUS_REPLICAS: Setting =
    of_topic("status.storage.replication.factor", "3", "The replicas of a new status topic.");
const OFFSET_PARTITIONS: Setting =
    of_topic("offset.storage.partitions", "1", "The partitions of a new offset topic.");
const STATUS_PARTITIONS: Setting =
    of_topic("status.storage.partitions", "1", "The partitions of a new status topic.");
const CONFIG_OTHERS: Setting = Setting::text("config.storage.*", "A config of a new config topic.");
const OFFSET_OTHERS: Setting = Setting::text("offset.storage.*", "A config of a new offset topic.");
const STATUS_OTHERS: Setting = Setting::text("status.storage.*", "A config of a new status topic.");
const CREATES_TOPICS: Setting = Setting::new(
    "internal.topics.automatic.creation.enable",
    Kind::Boolean,
    "Whether the worker creates its config, offset and status topics. With false, a missing one stops the start.",
)
.or("true");
const OFFSET_FILE: Setting = Setting::text(
    "offset.storage.file.filename",
    "The file of the sources' offsets. With it, and without config.storage.topic, the worker is standalone.",
);
const SESSION: Setting = number(
    "session.timeout.ms",
    "6000",
    "The group removes a worker that is silent for so long. The default becomes 10000 if the brokers reject 6000, or if heartbeat.interval.ms is above 2000.",
);
const HEARTBEAT: Setting =
    number("heartbeat.interval.ms", "500", "A worker learns of a rebalance within this time.");
const REBALANCE: Setting =
    number("rebalance.timeout.ms", "60000", "A worker must join a rebalance within this time.");
const DELAY: Setting = number(
    "scheduled.rebalance.max.delay.ms",
    "0",
    "The tasks of a worker that has vanished wait so long for its return. A clean stop hands them over at once.",
)
.between(0, i32::MAX as i64);
const EXACTLY_ONCE: Setting = Setting::text(
    "exactly.once.source.support",
    "With enabled, sources write their records and offsets in transactions.",
)
.or("disabled")
.one_of(&["disabled", "preparing", "enabled"]);
const FILE_FOLDERS: Setting = Setting::new(
    "file.connectors.allowed.paths",
    Kind::List,
    "The directories in which the file connectors and the Iceberg sink may read and write. Without it they refuse each file.",
);
const LISTENERS: Setting = Setting::new(
    "listeners",
    Kind::List,
    "The URLs of the REST API. The default is http://127.0.0.1:8083.",
);
const REST_PORT: Setting =
    Setting::new("rest.port", Kind::Int, "The port on 127.0.0.1, if listeners is not set.")
        .between(0, 65535);
const ADVERTISED_HOST: Setting =
    Setting::text("rest.advertised.host.name", "The host at which other workers reach this one.");
const ADVERTISED_PORT: Setting = Setting::new(
    "rest.advertised.port",
    Kind::Int,
    "The port at which other workers reach this one.",
)
.between(1, 65535);
const ADVERTISED_SCHEME: Setting =
    Setting::text("rest.advertised.listener", "The listener that other workers use.")
        .one_of(&["http", "https"]);
const TRACKS_TOPICS: Setting = Setting::new(
    "topic.tracking.enable",
    Kind::Boolean,
    "Whether the worker notes each connector's topics.",
)
.or("true");
const RESETS_TOPICS: Setting = Setting::new(
    "topic.tracking.allow.reset",
    Kind::Boolean,
    "Whether a request may clear these notes.",
)
.or("true");

const TABLE: &[Setting] = &[
    BOOTSTRAP,
    GROUP,
    CONFIG_TOPIC,
    OFFSET_TOPIC,
    STATUS_TOPIC,
    CONFIG_REPLICAS,
    OFFSET_REPLICAS,
    STATUS_REPLICAS,
    OFFSET_PARTITIONS,
    STATUS_PARTITIONS,
    CONFIG_OTHERS,
    OFFSET_OTHERS,
    STATUS_OTHERS,
    CREATES_TOPICS,
    OFFSET_FILE,
    SESSION,
    HEARTBEAT,
    REBALANCE,
    DELAY,
    EXACTLY_ONCE,
    FILE_FOLDERS,
    LISTENERS,
    REST_PORT,
    ADVERTISED_HOST,
    ADVERTISED_PORT,
    ADVERTISED_SCHEME,
    TRACKS_TOPICS,
    RESETS_TOPICS,
    Setting::refused("admin.listeners", "all paths are served on the same listeners"),
    Setting::ignored("bootstrap.resolve.timeout.ms"),
    Setting::ignored("config.providers*"),
    Setting::ignored("connect.protocol"),
    Setting::ignored("inter.worker.*"),
    Setting::ignored("internal.*.converter"),
    Setting::ignored("internal.*.converter.schemas.enable"),
    Setting::ignored("log4j.*"),
    Setting::ignored("metric*"),
    Setting::ignored("plugin.*"),
    Setting::ignored("worker.*"),
];

/// A worker cannot start with these settings. The text names the setting.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct ConfigError(String);

impl ConfigError {
    fn new(cause: impl Display) -> Self {
        Self(cause.to_string())
    }
}

/// The place of the worker's state.
#[derive(Clone, Debug)]
pub(crate) enum Mode {
    /// An offset or status topic that exists keeps its number of partitions.
    Distributed {
        config: TopicSpec,
        offset: TopicSpec,
        status: TopicSpec,
    },
    Standalone {
        offset_file: PathBuf,
    },
}

/// The least time for each step of a worker's stop, whatever its tasks get.
const FAREWELL_TIME_MIN: Duration = Duration::from_secs(5);

/// A write to the worker's topics may take so long, or `request.timeout.ms` if that is longer.
const WRITE_TIME_MIN: Duration = Duration::from_secs(30);

/// Java's default. It replaces ours where that is too short.
const LONGER_SESSION: Duration = Duration::from_secs(10);

/// The default session has room for at least so many heartbeats.
const HEARTBEATS_IN_SESSION: u32 = 3;

/// The timers of the workers' group.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Timers {
    pub session: Duration,
    /// The worker takes this session if the brokers reject the default one.
    pub longer_session: Option<Duration>,
    pub heartbeat: Duration,
    pub rebalance: Duration,
    /// The tasks of a vanished worker wait so long for its return.
    pub delay: Duration,
    /// A worker that stops waits so long for its last statuses, and then so long for the others to take its tasks.
    pub farewell: Duration,
}

/// The parts of the address for other workers that differ from the listener's.
#[derive(Clone, Debug)]
pub(crate) struct Advertised {
    pub scheme: Option<String>,
    pub host: Option<String>,
    pub port: Option<u16>,
}

/// The checked settings of a [`Worker`](crate::Worker).
#[derive(Clone)]
pub struct WorkerConfig {
    /// All settings, with the references to config providers resolved. It always has `bootstrap.servers`.
    pub(crate) properties: Properties,
    pub(crate) providers: Providers,
    /// The values that the providers gave for `properties`.
    pub(crate) secrets: Secrets,
    pub(crate) connect: Connect,
    pub(crate) http: HttpSettings,
    pub(crate) group_id: String,
    pub(crate) mode: Mode,
    pub(crate) exactly_once: bool,
    /// The leader fences a source's earlier tasks. It does so already while exactly-once is `preparing`.
    pub(crate) fences: bool,
    pub(crate) file_folders: Vec<PathBuf>,
    pub(crate) offset_topic: String,
    pub(crate) timers: Timers,
    pub(crate) advertised: Advertised,
    pub(crate) tracks_topics: bool,
    pub(crate) resets_topics: bool,
    /// It is `None` without an Iceberg catalog.
    pub(crate) tables: Option<TableRules>,
}

impl WorkerConfig {
    /// Reads the settings, and the files that they name. No setting is required. It logs a warning for each name
    /// that it does not know.
    ///
    /// # Errors
    /// A value is wrong, or a protecting setting cannot be honoured.
    pub fn from_properties(given: Properties) -> Result<Self, ConfigError> {
        log_warnings("connect", |warnings| Self::read(&given, warnings)).map_err(ConfigError)
    }

    /// The same, but the caller gets the warnings.
    pub fn read(given: &Properties, warnings: &mut Vec<Finding>) -> Result<Self, String> {
        let providers = Providers::from_properties(given).map_err(|it| it.to_string())?;
        let mut secrets = Secrets::default();
        let resolved = providers.resolve(given, &mut secrets).map_err(|it| it.to_string())?;
        let config = Self::parse(resolved, providers, &secrets, warnings)
            .map_err(|it| secrets.hide(&it.0))?;
        let mut allowed = config.file_folders.iter().filter_map(|it| it.to_str());
        if config.warehouse().is_some_and(|warehouse| allowed.any(|it| warehouse.overlaps(it))) {
            let risk = format!(
                "it overlaps {WAREHOUSE}, so other connectors can read and change the tables"
            );
            warnings.push(Finding::new(FILE_FOLDERS.name, risk));
        }
        Ok(config)
    }

    /// The directories in which connectors may read and write.
    pub fn allowed_paths(&self) -> &[PathBuf] {
        &self.file_folders
    }

    /// The location of the built-in catalog.
    pub(crate) fn warehouse(&self) -> Option<&Location> {
        self.tables.as_ref()?.catalog.location.as_ref()
    }

    /// The values of the providers, and the passwords.
    pub(crate) fn all_secrets(&self) -> Secrets {
        let mut secrets = self.secrets.clone();
        secrets.add_passwords(&[], &self.properties);
        secrets
    }

    fn parse(
        mut properties: Properties,
        providers: Providers,
        secrets: &Secrets,
        warnings: &mut Vec<Finding>,
    ) -> Result<Self, ConfigError> {
        let table = Self::settings();
        let settings = check(&table, &properties).map_err(ConfigError)?;
        warnings.extend(unknown(&table, &properties));
        properties.insert(BOOTSTRAP.name.to_owned(), settings.text(BOOTSTRAP).to_owned());
        let mut client = Properties::from([("client.id".to_owned(), "connect-worker".to_owned())]);
        client.extend(properties.clone().into_iter().filter(|(name, _)| is_of_client(name)));

        let time = |setting| Duration::from_millis(settings.number(setting).unsigned_abs());
        let is_default = properties.get(SESSION.name).is_none_or(|it| it.trim().is_empty());
        let mut longer_session = is_default.then_some(LONGER_SESSION);
        let is_too_short = time(HEARTBEAT) * HEARTBEATS_IN_SESSION > time(SESSION);
        let session = longer_session.take_if(|_| is_too_short).unwrap_or(time(SESSION));
        let timers = Timers {
            session,
            longer_session,
            heartbeat: time(HEARTBEAT),
            rebalance: time(REBALANCE),
            delay: time(DELAY),
            farewell: time(crate::task::STOP_TIMEOUT).max(FAREWELL_TIME_MIN),
        };
        if timers.heartbeat >= timers.session {
            return Err(ConfigError::new("heartbeat.interval.ms must be below session.timeout.ms"));
        }
        let mode = mode(&settings)?;
        let exactly_once = settings.text(EXACTLY_ONCE) == "enabled";
        let fences = settings.text(EXACTLY_ONCE) != "disabled";
        if fences && matches!(mode, Mode::Standalone { .. }) {
            return Err(ConfigError::new(
                "exactly.once.source.support needs offsets in Kafka: remove offset.storage.file.filename",
            ));
        }
        let http = http(&settings)?;
        warnings.extend(unreachable(&settings));
        let advertised = Advertised {
            scheme: settings.get(ADVERTISED_SCHEME).map(str::to_owned),
            host: settings.get(ADVERTISED_HOST).map(str::to_owned),
            port: settings.text(ADVERTISED_PORT).parse().ok(),
        };
        if let Some(scheme) = &advertised.scheme
            && !http.listeners().iter().any(|it| it.scheme == scheme)
        {
            return Err(ConfigError(format!(
                "rest.advertised.listener={scheme}: no listener has this scheme"
            )));
        }
        Ok(Self {
            connect: Connect::from_properties(client).map_err(ConfigError::new)?,
            properties,
            providers,
            secrets: secrets.clone(),
            http,
            group_id: settings.text(GROUP).to_owned(),
            mode,
            exactly_once,
            fences,
            file_folders: settings.list(FILE_FOLDERS).into_iter().map(PathBuf::from).collect(),
            offset_topic: topic_name(&settings, OFFSET_TOPIC, "offsets"),
            timers,
            advertised,
            tracks_topics: settings.flag(TRACKS_TOPICS),
            resets_topics: settings.flag(RESETS_TOPICS),
            tables: TableRules::new(&settings).map_err(ConfigError::new)?,
        })
    }

    /// The worker's own settings. It also takes those of the Kafka clients and of the HTTP server.
    pub fn settings() -> Vec<Setting> {
        [TABLE, crate::task::WORKER_SETTINGS, crate::iceberg::SETTINGS].concat()
    }

    /// Whether the worker runs alone, with its configs in memory and its offsets in a file.
    pub fn is_standalone(&self) -> bool {
        matches!(self.mode, Mode::Standalone { .. })
    }
}

fn is_of_client(name: &str) -> bool {
    name != CLIENT_AUTH
        && (Security::reads(name) || CLIENT_SETTINGS.iter().any(|(known, _)| *known == name))
}

fn unknown(table: &[Setting], properties: &Properties) -> Vec<Finding> {
    let is_of_https = |name: &str| name.strip_prefix(HTTPS).is_some_and(HttpSettings::knows);
    unknown_settings(table, properties.keys().filter(|it| !is_of_client(it) && !is_of_https(it)))
}

fn http(settings: &Settings) -> Result<HttpSettings, ConfigError> {
    let given = settings.given();
    let prefixed = given.iter().filter_map(|(name, value)| {
        Some((
            name.strip_prefix(HTTPS).filter(|it| it.starts_with("ssl."))?.to_owned(),
            value.clone(),
        ))
    });
    let prefixed: Properties = prefixed.collect();
    // As in Java, the server shares the clients' stores if it has no settings of its own.
    let is_taken = |name: &str| {
        HttpSettings::knows(name)
            && (prefixed.is_empty() || name == CLIENT_AUTH || !name.starts_with("ssl."))
    };
    let mut own: Properties = given.clone().into_iter().filter(|(it, _)| is_taken(it)).collect();
    own.extend(prefixed);
    for (name, setting) in [("port", REST_PORT), ("host.name", ADVERTISED_HOST)] {
        own.extend(settings.get(setting).map(|value| (name.to_owned(), value.to_owned())));
    }
    HttpSettings::from_properties(&own, DEFAULT_PORT).map_err(ConfigError::new)
}

/// Java's worker listens on all interfaces by default, so the settings for its container images have no `listeners`.
fn unreachable(settings: &Settings) -> Option<Finding> {
    let names = [ADVERTISED_HOST.name, ADVERTISED_PORT.name, REST_PORT.name, "rest.host.name"];
    let name = names.into_iter().find(|name| settings.given().contains_key(*name))?;
    let port = settings.get(REST_PORT).map_or_else(|| DEFAULT_PORT.to_string(), str::to_owned);
    settings.list(LISTENERS).is_empty().then(|| {
        let text = format!(
            "it is set, but the worker listens on 127.0.0.1 alone, where neither other machines nor a container's \
             published port reach it: set listeners=http://0.0.0.0:{port} (CONNECT_LISTENERS), and set \
             authentication.method (CONNECT_AUTHENTICATION_METHOD) to KAFKA for a login, or to OPEN for none"
        );
        Finding::new(name, text)
    })
}

/// Two groups on one topic would run each other's connectors, so the default follows the group.
fn topic_name(settings: &Settings, setting: Setting, ending: &str) -> String {
    match (settings.get(setting), settings.text(GROUP)) {
        (Some(name), _) => name.to_owned(),
        (None, DEFAULT_GROUP) => format!("connect-{ending}"),
        (None, group) => format!("{group}-{ending}"),
    }
}

fn mode(settings: &Settings) -> Result<Mode, ConfigError> {
    if let (Some(file), None) = (settings.get(OFFSET_FILE), settings.get(CONFIG_TOPIC)) {
        return Ok(Mode::Standalone { offset_file: file.into() });
    }
    let config = topic_name(settings, CONFIG_TOPIC, "configs");
    let offset = topic_name(settings, OFFSET_TOPIC, "offsets");
    let status = topic_name(settings, STATUS_TOPIC, "status");
    if config == offset || config == status || offset == status {
        return Err(ConfigError::new(
            "config.storage.topic, offset.storage.topic and status.storage.topic must differ",
        ));
    }
    let positive = |setting| i16::try_from(settings.number(setting)).ok().filter(|it| *it > 0);
    let request_ms =
        settings.given().get("request.timeout.ms").and_then(|it| it.trim().parse().ok());
    let timeout = Duration::from_millis(request_ms.unwrap_or(0)).max(WRITE_TIME_MIN);
    let spec = |name: String, replicas, others| {
        const OWN: [&str; 5] =
            ["topic", "partitions", "replication.factor", "file.filename", "cleanup.policy"];
        let spec = TopicSpec::new(name).replication_factor(positive(replicas).unwrap_or(3));
        let spec = spec.create(settings.flag(CREATES_TOPICS));
        let configs = settings.each(others).filter(|(name, _)| !OWN.contains(name));
        configs.fold(spec.timeout(timeout), |spec, (name, value)| spec.config(name, value))
    };
    let partitions = |setting| positive(setting).map_or(1, i32::from);
    Ok(Mode::Distributed {
        config: spec(config, CONFIG_REPLICAS, CONFIG_OTHERS),
        offset: spec(offset, OFFSET_REPLICAS, OFFSET_OTHERS)
            .partitions(partitions(OFFSET_PARTITIONS)),
        status: spec(status, STATUS_REPLICAS, STATUS_OTHERS)
            .partitions(partitions(STATUS_PARTITIONS)),
    })
}

impl fmt::Debug for WorkerConfig {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("WorkerConfig")
            .field("listeners", &self.http.listeners())
            .field("group_id", &self.group_id)
            .field("is_standalone", &self.is_standalone())
            .finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn properties(lines: &str) -> Properties {
        let pairs = lines.split_whitespace().filter_map(|line| line.split_once('='));
        pairs.map(|(name, value)| (name.to_owned(), value.to_owned())).collect()
    }

    fn refusal(lines: &str) -> String {
        WorkerConfig::from_properties(properties(lines)).unwrap_err().to_string()
    }

    #[test]
    fn the_settings_in_kafkas_own_files_are_known() {
        let shared = "bootstrap.servers=localhost:9092 offset.flush.interval.ms=10000 plugin.path=/opt
            key.converter=org.apache.kafka.connect.json.JsonConverter key.converter.schemas.enable=true
            value.converter=org.apache.kafka.connect.json.JsonConverter value.converter.schemas.enable=true";
        let distributed = "group.id=connect-cluster offset.storage.topic=connect-offsets
            offset.storage.replication.factor=1 offset.storage.partitions=25 config.storage.topic=connect-configs
            config.storage.replication.factor=1 status.storage.topic=connect-status
            status.storage.replication.factor=-1 listeners=HTTP://localhost:8083";
        let standalone = "offset.storage.file.filename=/tmp/connect.offsets";
        for (own, is_standalone) in [(distributed, false), (standalone, true)] {
            let given = properties(&format!("{shared} {own}"));
            assert_eq!(unknown(&WorkerConfig::settings(), &given), []);
            assert_eq!(
                WorkerConfig::from_properties(given).unwrap().is_standalone(),
                is_standalone
            );
        }
    }

    #[test]
    fn the_default_topics_follow_the_group() {
        let topic = |lines| WorkerConfig::from_properties(properties(lines)).unwrap().offset_topic;
        assert_eq!([topic(""), topic("group.id=shop")], ["connect-offsets", "shop-offsets"]);
    }

    #[test]
    fn tasks_move_within_ten_seconds_unless_the_settings_say_otherwise() {
        for (lines, expected) in [
            ("", (6, Some(10), 0)),
            ("heartbeat.interval.ms=8000", (10, None, 0)),
            ("session.timeout.ms=6000 scheduled.rebalance.max.delay.ms=5000", (6, None, 5)),
        ] {
            let Timers { session, longer_session, delay, .. } =
                WorkerConfig::from_properties(properties(lines)).unwrap().timers;
            let longer = longer_session.map(|it| it.as_secs());
            assert_eq!((session.as_secs(), longer, delay.as_secs()), expected, "{lines}");
        }
    }

    #[test]
    fn an_unknown_setting_gets_the_nearest_name() {
        let warnings =
            unknown(&WorkerConfig::settings(), &properties("groupid=a ssl.protocol=TLS"));
        assert_eq!(joined(&warnings), "groupid: it is unknown and ignored; did you mean group.id?");
    }

    #[test]
    fn protections_are_honoured_or_refused() {
        assert!(refusal("listeners=HTTP://:8083").contains("authentication.method"));
        assert!(refusal("admin.listeners=http://localhost:1").contains("admin.listeners"));
        assert!(refusal("rest.extension.classes=a.B").contains("rest.extension.classes"));
        assert!(refusal("ssl.client.auth=required").contains("no listener uses TLS"));
        assert!(
            refusal("listeners.https.ssl.client.auth=required").contains("no listener uses TLS")
        );
        let alone = "offset.storage.file.filename=a exactly.once.source.support=enabled";
        assert!(refusal(alone).contains("offsets in Kafka"));
        let open = properties("listeners=HTTP://:8083 authentication.method=OPEN");
        assert_eq!(
            WorkerConfig::from_properties(open).unwrap().http.listeners()[0].host,
            "0.0.0.0"
        );
    }

    #[test]
    fn a_containers_settings_without_listeners_give_a_warning() {
        let warning = |lines| unreachable(&Settings::parse(TABLE, &properties(lines)).unwrap());
        let image = warning("rest.port=9000 rest.advertised.host.name=connect").unwrap();
        assert!(image.message.contains("listeners=http://0.0.0.0:9000"), "{image}");
        assert_eq!([warning(""), warning("rest.port=1 listeners=http://:1")], [None, None]);
    }

    #[test]
    fn providers_apply_to_the_workers_own_settings() {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("values.properties");
        std::fs::write(&file, "group=shop\n").unwrap();
        let lines = format!(
            "config.providers=file group.id=${{file:{}:group}}
             config.providers.file.class=org.apache.kafka.common.config.provider.FileConfigProvider",
            file.display()
        );
        assert_eq!(WorkerConfig::from_properties(properties(&lines)).unwrap().group_id, "shop");
    }
}
