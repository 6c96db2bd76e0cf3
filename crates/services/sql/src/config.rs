//! The server's settings, under the names of `ksql-server.properties`.

use crate::budgets;
use crate::limits::INSERTS_IDLE_TIME_MAX;
use crate::refusal::{Outcome, Refusal};
use crate::session::{OF_SQL, OF_STREAMS, OFFSET_RESET};
use crate::statements::ConnectApi;
use crate::topics::Patterns;
use headwater_client::Security;
use headwater_client::internal::core::CLIENT_SETTINGS;
use headwater_formats::Value;
use headwater_http::{
    AUTHORIZATION_ENABLED, HttpSettings, log_warnings, unknown_settings, with_providers,
};
use headwater_registry_client::RegistryClient;
use headwater_settings::{
    Finding, Kind, Properties, Setting, Settings as Checked, Syntax, at_least, check, flag, number,
    take, take_table, text,
};
use headwater_sql_expr::{Category, Functions};
use headwater_sql_plan::Settings;
use headwater_state_topic::Connect;
use headwater_streams::StreamsConfig;
use std::collections::BTreeMap;
use std::fmt::{self, Display};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

const DEFAULT_PORT: u16 = 8088;

/// The names of the server's own topics, groups and transactional ids begin so.
pub(crate) const PREFIX: &str = "_headwater-sql-";
pub(crate) const STREAMS: &str = "ksql.streams.";
pub(crate) const STANDBYS: &str = "num.standby.replicas";
const REGISTRY: &str = "ksql.schema.registry.";

/// A topic's name must also hold the query's id and the name of a store.
const SERVICE_ID_BYTES_MAX: usize = 64;

const NO_PLUGINS: &str = "the server runs no Java plug-ins";
const NO_RATES: &str = "the server has no limit on rates";

/// A security setting that the server cannot honour.
const fn refused(name: &'static str, reason: &'static str) -> Setting {
    Setting::refused(name, reason).or("none")
}

headwater_settings::table! {
    TABLE:
    SERVICE_ID = text("ksql.service.id").or("default_");
    INTERNAL_LISTENER = text("ksql.internal.listener");
    ADVERTISED = text("ksql.advertised.listener");
    REPLICAS = number("ksql.internal.topic.replicas", -1, i16::MAX as i64);
    STATE_DIR = text("ksql.streams.state.dir").also(&["state.dir"]);
    RESET = text("ksql.streams.auto.offset.reset").also(&[OFFSET_RESET]);

    CONNECT_URL = text("ksql.connect.url");
    CONNECT_LOGIN_SOURCE = text("ksql.connect.basic.auth.credentials.source").or("none");
    CONNECT_LOGIN_FILE = text("ksql.connect.basic.auth.credentials.file");
    _ = text("ksql.connect.ssl.*");

    LOG_TOPIC = text("ksql.logging.processing.topic.name");
    LOG_CREATES_TOPIC = flag("ksql.logging.processing.topic.auto.create").or("true");
    LOG_PARTITIONS = Setting::new("ksql.logging.processing.topic.partitions", Kind::Int, "");
    LOG_REPLICAS = number("ksql.logging.processing.topic.replication.factor", -1, i16::MAX as i64);
    LOG_STREAM = text("ksql.logging.processing.stream.name").or("KSQL_PROCESSING_LOG");
    LOG_CREATES_STREAM = flag("ksql.logging.processing.stream.auto.create");
    LOG_ROWS = flag("ksql.logging.processing.rows.include");

    VALIDATOR = text("ksql.access.validator.enable").one_of(&["auto", "on", "off"]);
    SUPER_USERS = text("ksql.super.users");
    ALLOWS_EVERYONE = text("ksql.allow.everyone.if.no.acl.found");
    READ_ONLY_TOPICS = text("ksql.readonly.topics");
    HIDDEN_TOPICS = text("ksql.hidden.topics");
    FIXED_SETTINGS = Setting::list("ksql.properties.overrides.denylist", "").of(Syntax::Name);
    ALLOWS_INSERTS = flag("ksql.insert.into.values.enabled").or("true");
    INSERTS_IDLE_TIME = at_least("ksql.idle.connection.timeout.seconds", 0);
    PUSH_QUERIES = at_least("ksql.max.push.queries", 0);
    PERSISTENT_QUERIES = at_least("ksql.query.persistent.active.limit", 0);

    _ = Setting::ignored("ksql.heartbeat.*");
    _ = Setting::ignored("ksql.lag.reporting.*");
    _ = Setting::ignored("ksql.metrics.*");
    _ = Setting::ignored("ksql.query.pull.metrics.enabled");
    _ = Setting::ignored("ksql.query.pull.*thread.pool.size");

    _ = refused("ksql.queries.file", "the server has no headless mode; run the file with `headwater sql -f`");
    _ = refused("ksql.security.extension.class", NO_PLUGINS);
    _ = refused("ksql.authentication.plugin.class", NO_PLUGINS);
    _ = refused("ksql.connect.request.headers.plugin", NO_PLUGINS);
    _ = refused("ksql.resource.extension.class", NO_PLUGINS);
    _ = refused("ksql.internal.ssl.client.authentication", "set ssl.client.authentication for all listeners");
    _ = refused("ksql.query.pull.max.qps", NO_RATES);
    _ = refused("ksql.query.pull.max.hourly.bandwidth.megabytes", NO_RATES);
    _ = refused("ksql.query.pull.max.concurrent.requests", "set server.connection.limit");
}

/// The HTTP server reads it too.
const HOST_NAME: Setting = text("host.name");

/// Files for ksqlDB often name these settings of Kafka Streams without `ksql.streams.`, as they do those of a query.
const ALSO_WITHOUT_PREFIX: [&str; 4] =
    ["num.stream.threads", STANDBYS, "replication.factor", "compression.type"];

/// These settings of TLS concern only the listeners.
const OF_LISTENERS: [&str; 4] =
    ["ssl.client.auth", "ssl.principal.", "ssl.allow.", "ssl.keystore.reload"];

/// `LIST PROPERTIES` hides the value of a name with one of these words.
const SECURITY_WORDS: [&str; 2] = ["ssl.", "sasl."];

/// A server cannot start with these settings. The text names the setting.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct ConfigError(pub(crate) String);

/// The checked settings of a [`SqlServer`](crate::SqlServer).
#[derive(Clone)]
pub struct SqlConfig {
    pub(crate) http: HttpSettings,
    /// The address for other servers: the scheme, and `HOST:PORT`.
    pub(crate) advertised: Option<(String, String)>,
    pub(crate) host_name: Option<String>,
    pub(crate) cluster: Connect,
    pub(crate) streams: StreamsConfig,
    /// The value of [`STANDBYS`].
    pub(crate) standbys: Option<String>,
    pub(crate) state_dir: Option<PathBuf>,
    pub(crate) default_state_dir: Option<PathBuf>,
    pub(crate) service_id: String,
    pub(crate) catalogue_replicas: i16,
    pub(crate) registry: Option<RegistryClient>,
    pub(crate) connect: Option<ConnectApi>,
    pub(crate) log: LogConfig,
    pub(crate) guards: Guards,
    /// The settings with which each request begins.
    pub(crate) settings: Settings,
    /// The server's values for [`OF_STREAMS`]. A persistent query does not store them.
    pub(crate) query_defaults: Settings,
    /// All settings as they were written, without their secrets.
    pub(crate) shown: BTreeMap<String, String>,
    pub(crate) functions: Arc<Functions>,
}

#[derive(Clone)]
pub(crate) struct LogConfig {
    pub topic: String,
    pub creates_topic: bool,
    pub includes_rows: bool,
    pub partitions: i32,
    pub replicas: Option<i16>,
    /// The stream that the server creates over the topic.
    pub stream: Option<String>,
}

/// The limits on callers. No request overrides them.
#[derive(Clone)]
pub(crate) struct Guards {
    pub needs_authorizer: bool,
    pub read_only_topics: Patterns,
    pub hidden_topics: Patterns,
    pub fixed_settings: Vec<String>,

    pub allows_inserts: bool,
    pub inserts_idle_time_max: Duration,
    pub push_queries_max: Option<usize>,
    pub persistent_queries_max: Option<usize>,
}

impl SqlConfig {
    /// Reads the settings, and the files that they name. It logs a warning for each setting without an effect.
    ///
    /// # Errors
    /// A value is wrong, or a protecting setting cannot be honoured.
    pub fn from_properties(properties: BTreeMap<String, String>) -> Result<Self, ConfigError> {
        log_warnings("sql", |warnings| Self::read(&properties, warnings)).map_err(ConfigError)
    }

    /// The same, but the caller gets the warnings.
    pub fn read(given: &Properties, warnings: &mut Vec<Finding>) -> Result<Self, String> {
        let config = with_providers(given, |resolved| Self::parse(resolved, warnings))?;
        let shown = given.iter().map(|(name, value)| (name.clone(), shown(name, value))).collect();
        Ok(Self { shown, ..config })
    }

    fn parse(mut given: Properties, warnings: &mut Vec<Finding>) -> Result<Self, ConfigError> {
        crate::compatibility::adapt(&mut given, warnings);
        warnings.extend(Checked::ineffective(&[FIXED_SETTINGS], &given));
        let own = take_table(TABLE, &mut given).map_err(ConfigError)?;
        let advertised = advertised(&own, &mut given)?;
        let needs_authorizer = authorization(&own, &mut given)?;
        let client = client(&given);
        let mut streams = take(&mut given, STREAMS);
        let registry = take(&mut given, REGISTRY);
        let of_streams = OF_STREAMS.into_iter().chain(ALSO_WITHOUT_PREFIX).map(text);
        let mut known =
            [TABLE, &OF_SQL.map(text), &[HOST_NAME, text("bootstrap.servers")]].concat();
        known.extend(of_streams.clone());
        warnings
            .extend(unknown_settings(&known, given.keys().filter(|it| !client.contains_key(*it))));
        let others = check(&known, &given).map_err(ConfigError)?;
        let http = HttpSettings::from_properties(&given, DEFAULT_PORT).map_err(plain)?;
        let service_id = own.text(SERVICE_ID).to_owned();
        let is_legal = |letter: char| letter.is_ascii_alphanumeric() || "._-".contains(letter);
        if service_id.len() > SERVICE_ID_BYTES_MAX || !service_id.chars().all(is_legal) {
            return Err(ConfigError(format!(
                "ksql.service.id may have {SERVICE_ID_BYTES_MAX} letters, digits, dots, hyphens and underscores"
            )));
        }
        let cluster = Connect::from_properties(&client).map_err(plain)?;
        for (name, value) in of_streams.filter_map(|it| Some((it.name, others.get(it)?))) {
            streams.entry(name.to_owned()).or_insert_with(|| value.to_owned());
        }
        let standbys = streams.get(STANDBYS).cloned();
        let query_defaults =
            streams.clone().into_iter().filter(|it| OF_STREAMS.contains(&it.0.as_str())).collect();
        if streams.get("watermarks.enable").is_none_or(|it| !it.eq_ignore_ascii_case("false")) {
            // Queries learn of each other through commits, also with at_least_once.
            streams.entry("commit.interval.ms".to_owned()).or_insert_with(|| "100".to_owned());
        }
        let streams = StreamsConfig::from_properties(client.iter().chain(&streams))
            .memory_target(budgets::streams_bytes());
        streams.client().map_err(|error| ConfigError(format!("{STREAMS}*: {error}")))?;
        let mut config = Self {
            advertised,
            host_name: others.value(HOST_NAME),
            cluster,
            streams,
            standbys,
            state_dir: own.get(STATE_DIR).map(PathBuf::from),
            default_state_dir: None,
            catalogue_replicas: replicas(&own, REPLICAS)?.unwrap_or(3),
            registry: registry_client(&registry, warnings)?,
            connect: ConnectApi::from_settings(&own)?,
            log: LogConfig::read(&own, &service_id)?,
            guards: Guards::read(&own, needs_authorizer)?,
            settings: Settings::default(),
            query_defaults,
            functions: Arc::new(Functions::new()),
            service_id,
            shown: Properties::new(),
            http,
        };
        own.get(RESET).inspect(|reset| config.settings.set(OFFSET_RESET, reset));
        crate::session::check_reset(&config.settings).map_err(plain)?;
        // The planner and the functions read settings of their own.
        for (name, value) in given.iter().filter(|(name, _)| name.starts_with("ksql.")) {
            config.settings.set(name, value.trim());
        }
        Ok(config)
    }

    /// Adds a scalar function, or a further signature of one. All servers of a service need the same functions.
    ///
    /// A signature reads like `(text STRING, count INT) -> STRING`. If an argument is NULL, the result is NULL and
    /// `run` is not called, unless the argument's type ends with `?`. An error or a panic gives NULL, and a line in the
    /// processing log. `run` must not block, because the queries share their threads.
    ///
    /// # Errors
    /// The signature is malformed, or the name belongs to another kind of function.
    pub fn function(
        mut self,
        name: &str,
        signature: &str,
        description: &str,
        run: impl Fn(&[Value]) -> Result<Value, String> + Send + Sync + 'static,
    ) -> Result<Self, ConfigError> {
        let functions = Arc::make_mut(&mut self.functions);
        let function = functions.define(name, Category::Other, description);
        // The planner must not take a call with constant arguments for a constant.
        function.volatile().scalar(signature, move |arguments| {
            Ok(run(&arguments.iter().cloned().collect::<Vec<_>>())?)
        });
        functions.check().map_err(plain)?;
        Ok(self)
    }

    /// The directory for the queries' state if the settings name none.
    #[must_use]
    pub fn default_state_dir(self, default_state_dir: Option<PathBuf>) -> Self {
        Self { default_state_dir, ..self }
    }

    /// The name of a topic or a group of this service.
    pub(crate) fn own_name(&self, rest: &str) -> String {
        format!("{PREFIX}{}{rest}", self.service_id)
    }
}

impl LogConfig {
    fn read(own: &Checked, service_id: &str) -> Result<Self, ConfigError> {
        let creates_topic = own.flag(LOG_CREATES_TOPIC);
        let creates_stream = own.value(LOG_CREATES_STREAM).unwrap_or(creates_topic);
        Ok(Self {
            includes_rows: own.flag(LOG_ROWS),
            topic: own
                .value(LOG_TOPIC)
                .unwrap_or_else(|| format!("{service_id}ksql_processing_log")),
            creates_topic,
            partitions: own.value(LOG_PARTITIONS).unwrap_or(1),
            replicas: replicas(own, LOG_REPLICAS)?,
            stream: own.value(LOG_STREAM).filter(|_| creates_stream),
        })
    }
}

impl Guards {
    fn read(own: &Checked, needs_authorizer: bool) -> Result<Self, ConfigError> {
        let patterns = |setting: Setting| {
            Patterns::parse(own.text(setting))
                .map_err(|reason| ConfigError(format!("{setting}: {reason}")))
        };
        let fixed = own.text(FIXED_SETTINGS).split(',');
        Ok(Self {
            needs_authorizer,
            read_only_topics: patterns(READ_ONLY_TOPICS)?,
            hidden_topics: patterns(HIDDEN_TOPICS)?,
            fixed_settings: fixed.map(|it| crate::session::short(it).into()).collect(),
            allows_inserts: own.flag(ALLOWS_INSERTS),
            inserts_idle_time_max: own
                .value(INSERTS_IDLE_TIME)
                .map_or(INSERTS_IDLE_TIME_MAX, Duration::from_secs),
            push_queries_max: own.value(PUSH_QUERIES),
            persistent_queries_max: own.value(PERSISTENT_QUERIES),
        })
    }

    pub fn check_writable(&self, topic: &str) -> Outcome {
        if self.read_only_topics.has(topic) {
            let message = format!("the topic {topic} is read-only (ksql.readonly.topics)");
            return Err(Refusal::bad_statement(message));
        }
        Ok(())
    }
}

/// -1 stands for the cluster's default.
fn replicas(own: &Checked, setting: Setting) -> Result<Option<i16>, ConfigError> {
    match own.value::<i16>(setting) {
        Some(0) => Err(ConfigError(format!("{setting} must be 1 or more, or -1"))),
        count => Ok(count),
    }
}

/// `given` has the settings below [`REGISTRY`].
fn registry_client(
    given: &Properties,
    warnings: &mut Vec<Finding>,
) -> Result<Option<RegistryClient>, ConfigError> {
    if given.get("url").is_none_or(String::is_empty) {
        let idle = given.keys().filter(|name| *name != "url");
        let text = "it has no effect without ksql.schema.registry.url";
        warnings.extend(idle.map(|name| Finding::new(format!("{REGISTRY}{name}"), text)));
        return Ok(None);
    }
    let named = given.iter().map(|(name, value)| (format!("schema.registry.{name}"), value));
    RegistryClient::from_properties(named)
        .map(Some)
        .map_err(|it| ConfigError(format!("{REGISTRY}*: {it}")))
}

/// Translates ksqlDB's settings into those of the HTTP server. Returns whether the cluster must have an authorizer.
fn authorization(own: &Checked, given: &mut Properties) -> Result<bool, ConfigError> {
    let enabled = own.get(VALIDATOR).filter(|it| *it != "auto").map(|it| it == "on");
    let mut values =
        vec![(VALIDATOR, AUTHORIZATION_ENABLED.to_owned(), enabled.map(|it| it.to_string()))];
    for setting in [SUPER_USERS, ALLOWS_EVERYONE] {
        values.push((
            setting,
            setting.name.replacen("ksql.", "authorization.", 1),
            own.value(setting),
        ));
    }
    for (name, common, value) in values {
        let Some(value) = value else { continue };
        let other = given.insert(common.clone(), value.clone());
        if other.is_some_and(|other| !other.trim().eq_ignore_ascii_case(&value)) {
            return Err(ConfigError(format!("{name} contradicts {common}: remove one of them")));
        }
    }
    Ok(enabled == Some(true))
}

/// The internal listener becomes one more listener, with the same login as the others.
fn advertised(
    own: &Checked,
    given: &mut Properties,
) -> Result<Option<(String, String)>, ConfigError> {
    if let Some(internal) = own.get(INTERNAL_LISTENER) {
        let usual = || format!("http://127.0.0.1:{DEFAULT_PORT}");
        let listeners = given.entry("listeners".to_owned()).or_insert_with(usual);
        if !listeners.split(',').any(|it| it.trim() == internal) {
            *listeners = format!("{listeners},{internal}");
        }
    }
    let Some(url) = own.get(ADVERTISED) else { return Ok(None) };
    let parts = url
        .trim_end_matches('/')
        .split_once("://")
        .filter(|(scheme, address)| ["http", "https"].contains(scheme) && !address.contains('@'));
    let host = parts.and_then(|(_, it)| headwater_client::parse_bootstrap(it).ok()?.pop());
    let Some(((scheme, _), address)) = parts.zip(host) else {
        return Err(ConfigError("ksql.advertised.listener must be http://HOST:PORT".to_owned()));
    };
    given.entry("host.name".to_owned()).or_insert_with(|| address.host.clone());
    Ok(Some((scheme.to_owned(), address.to_string())))
}

/// The settings of the connections to brokers. Those of TLS also serve the listeners, as in ksqlDB.
fn client(given: &Properties) -> BTreeMap<String, String> {
    let is_of_client = |name: &str| {
        (Security::reads(name) || CLIENT_SETTINGS.iter().any(|(known, _)| *known == name))
            && !OF_LISTENERS.iter().any(|it| name.starts_with(it))
    };
    let mut client: BTreeMap<String, String> =
        [("bootstrap.servers", "localhost:9092"), ("client.id", "headwater-sql")]
            .map(|(name, value)| (name.to_owned(), value.to_owned()))
            .into();
    for prefix in ["", STREAMS] {
        for (name, value) in given {
            let name = name.strip_prefix(prefix).filter(|name| is_of_client(name));
            client.extend(name.map(|name| (name.to_owned(), value.clone())));
        }
    }
    let uses_tls = client
        .get("security.protocol")
        .is_some_and(|protocol| protocol.trim().to_ascii_uppercase().ends_with("SSL"));
    let has_https = given.get("listeners").is_some_and(|it| it.contains("https:"));
    client.retain(|name, _| uses_tls || !has_https || !name.starts_with("ssl."));
    client
}

/// The value as a caller may see it.
pub(crate) fn shown(name: &str, value: &str) -> String {
    let lower = name.to_ascii_lowercase();
    if SECURITY_WORDS.iter().any(|word| lower.contains(word)) || value.contains('@') {
        return headwater_settings::HIDDEN.to_owned();
    }
    headwater_settings::mask_setting(name, value)
}

pub(crate) fn plain(error: impl Display) -> ConfigError {
    ConfigError(error.to_string())
}

impl fmt::Debug for SqlConfig {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SqlConfig")
            .field("listeners", &self.http.listeners())
            .field("service_id", &self.service_id)
            .finish_non_exhaustive()
    }
}
