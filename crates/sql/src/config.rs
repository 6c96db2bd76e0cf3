//! The server's settings, under the names of `ksql-server.properties`.

use crate::limits::{INSERTS_IDLE_TIME_MAX, PERSISTENT_QUERIES_MAX, PUSH_QUERIES_MAX};
use crate::refusal::{Outcome, Refusal};
use crate::session::{OF_SQL, OF_STREAMS, OFFSET_RESET};
use crate::statements::ConnectApi;
use crate::topics::Patterns;
use headwater_client::{CLIENT_SETTINGS, Security};
use headwater_formats::Value;
use headwater_http::HttpSettings;
use headwater_http::internal::AUTHORIZATION_ENABLED;
use headwater_registry_client::RegistryClient;
use headwater_sql_expr::{Category, Functions};
use headwater_sql_plan::Settings;
use headwater_state_topic::Connect;
use headwater_streams::StreamsConfig;
use headwater_types::nearest;
use std::collections::BTreeMap;
use std::fmt::{self, Display};
use std::path::PathBuf;
use std::str::FromStr;
use std::sync::Arc;
use std::time::Duration;

const DEFAULT_PORT: u16 = 8088;

/// The names of the server's own topics, groups and transactional ids begin so.
pub(crate) const PREFIX: &str = "_headwater-sql-";
pub(crate) const STREAMS: &str = "ksql.streams.";
pub(crate) const VALIDATOR: &str = "ksql.access.validator.enable";

/// A topic's name must also hold the query's id and the name of a store.
const SERVICE_ID_BYTES_MAX: usize = 64;

/// Protecting settings that the server cannot honour, each with the reason.
const REFUSED: [(&str, &str); 9] = [
    ("ksql.queries.file", "the server has no headless mode; run the file with `headwater sql -f`"),
    ("ksql.security.extension.class", "the server runs no Java plug-ins"),
    ("ksql.authentication.plugin.class", "the server runs no Java plug-ins"),
    ("ksql.connect.request.headers.plugin", "the server runs no Java plug-ins"),
    ("ksql.resource.extension.class", "the server runs no Java plug-ins"),
    ("ksql.internal.ssl.client.authentication", "set ssl.client.authentication for all listeners"),
    ("ksql.query.pull.max.qps", "the server has no limit on rates"),
    ("ksql.query.pull.max.hourly.bandwidth.megabytes", "the server has no limit on rates"),
    ("ksql.query.pull.max.concurrent.requests", "set server.connection.limit"),
];

/// Files for ksqlDB often name these settings of Kafka Streams without `ksql.streams.`, as they do those of a query.
const ALSO_WITHOUT_PREFIX: [&str; 4] =
    ["num.stream.threads", "num.standby.replicas", "replication.factor", "compression.type"];

/// These settings of TLS concern only the listeners.
const OF_LISTENERS: [&str; 4] =
    ["ssl.client.auth", "ssl.principal.", "ssl.allow.", "ssl.keystore.reload"];

/// `LIST PROPERTIES` hides the value of a name with one of these words.
const SECRET_WORDS: [&str; 8] =
    ["password", "secret", "jaas", "token", "credential", "user.info", "ssl.", "sasl."];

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
    /// All given settings, without their secrets.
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
    pub push_queries_max: usize,
    pub persistent_queries_max: usize,
}

/// The settings that were not read yet, and the names that were asked for.
pub(crate) struct Given {
    rest: BTreeMap<String, String>,
    known: Vec<&'static str>,
}

impl Given {
    pub fn text(&mut self, name: &'static str) -> Option<String> {
        self.known.push(name);
        self.rest.remove(name).map(|it| it.trim().to_owned()).filter(|it| !it.is_empty())
    }

    fn parsed<T: FromStr<Err: Display>>(
        &mut self,
        name: &'static str,
    ) -> Result<Option<T>, ConfigError> {
        let parse = |value: String| {
            let parsed = value.to_ascii_lowercase().parse();
            parsed.map_err(|error| ConfigError(format!("{name}={value}: {error}")))
        };
        self.text(name).map(parse).transpose()
    }

    /// -1 stands for the cluster's default.
    fn replicas(&mut self, name: &'static str) -> Result<Option<i16>, ConfigError> {
        match self.parsed::<i16>(name)? {
            Some(..=-2 | 0) => Err(ConfigError(format!("{name} must be 1 or more, or -1"))),
            count => Ok(count),
        }
    }

    /// Takes the settings that begin with `prefix`, and cuts `cut` off their names.
    pub fn take(&mut self, prefix: &str, cut: &str) -> BTreeMap<String, String> {
        let (taken, rest): (BTreeMap<_, _>, _) =
            std::mem::take(&mut self.rest).into_iter().partition(|it| it.0.starts_with(prefix));
        self.rest = rest;
        taken.into_iter().map(|(name, value)| (name.replacen(cut, "", 1), value)).collect()
    }
}

impl SqlConfig {
    /// Reads the settings, and the files that they name. It logs a warning for each setting without an effect.
    ///
    /// # Errors
    /// A value is wrong, or a protecting setting cannot be honoured.
    pub fn from_properties(properties: BTreeMap<String, String>) -> Result<Self, ConfigError> {
        let shown = properties.iter().map(|(name, value)| (name.clone(), shown(name, value)));
        let shown = shown.collect();
        let mut given = Given { rest: properties, known: vec!["listeners"] };
        crate::compatibility::adapt(&mut given.rest);
        for (name, reason) in REFUSED {
            if given.text(name).is_some_and(|value| !value.eq_ignore_ascii_case("none")) {
                return Err(ConfigError(format!("{name} cannot be honoured: {reason}")));
            }
        }
        let advertised = advertised(&mut given)?;
        let needs_authorizer = authorization(&mut given)?;
        let http = HttpSettings::from_properties(&given.rest, DEFAULT_PORT).map_err(plain)?;
        let service_id = given.text("ksql.service.id").unwrap_or_else(|| "default_".to_owned());
        let is_legal = |letter: char| letter.is_ascii_alphanumeric() || "._-".contains(letter);
        if service_id.len() > SERVICE_ID_BYTES_MAX || !service_id.chars().all(is_legal) {
            return Err(ConfigError(format!(
                "ksql.service.id may have {SERVICE_ID_BYTES_MAX} letters, digits, dots, hyphens and underscores"
            )));
        }
        let state_dir = given.text("ksql.streams.state.dir").or(given.text("state.dir"));
        let reset = given.text("ksql.streams.auto.offset.reset").or(given.text(OFFSET_RESET));
        let client = client(&mut given);
        let cluster = Connect::from_properties(&client).map_err(plain)?;
        let mut streams = given.take(STREAMS, STREAMS);
        for name in OF_STREAMS.into_iter().chain(ALSO_WITHOUT_PREFIX) {
            if let Some(value) = given.text(name) {
                streams.entry(name.to_owned()).or_insert(value);
            }
        }
        let query_defaults =
            streams.clone().into_iter().filter(|it| OF_STREAMS.contains(&it.0.as_str())).collect();
        if streams.get("watermarks.enable").is_none_or(|it| !it.eq_ignore_ascii_case("false")) {
            // Queries learn of each other through commits, also with at_least_once.
            streams.entry("commit.interval.ms".to_owned()).or_insert_with(|| "100".to_owned());
        }
        let streams = StreamsConfig::from_properties(client.iter().chain(&streams));
        streams.client().map_err(|error| ConfigError(format!("{STREAMS}*: {error}")))?;
        let registry = given.take("ksql.schema.registry.", "ksql.");
        let has_registry = registry.get("schema.registry.url").is_some_and(|it| !it.is_empty());
        let registry = has_registry.then(|| RegistryClient::from_properties(registry)).transpose();
        let mut config = Self {
            advertised,
            host_name: given.text("host.name"),
            cluster,
            streams,
            state_dir: state_dir.map(PathBuf::from),
            default_state_dir: None,
            catalogue_replicas: given.replicas("ksql.internal.topic.replicas")?.unwrap_or(3),
            registry: registry
                .map_err(|it| ConfigError(format!("ksql.schema.registry.*: {it}")))?,
            connect: ConnectApi::from_settings(&mut given)?,
            log: LogConfig::read(&mut given, &service_id)?,
            guards: Guards::read(&mut given, needs_authorizer)?,
            settings: Settings::default(),
            query_defaults,
            functions: Arc::new(Functions::new()),
            service_id,
            shown,
            http,
        };
        reset.inspect(|reset| config.settings.set(OFFSET_RESET, reset));
        crate::session::check_reset(&config.settings).map_err(plain)?;
        for (name, value) in given.rest {
            let similar = nearest(&name, given.known.iter().copied().chain(OF_SQL));
            // The planner and the functions read settings of their own.
            if name.starts_with("ksql.") {
                config.settings.set(&name, value.trim());
            }
            let is_known = HttpSettings::knows(&name) || client.contains_key(&name);
            if !is_known && !OF_SQL.contains(&name.as_str()) {
                tracing::warn!(
                    name,
                    similar,
                    "the SQL server does not know this setting, and ignores it"
                );
            }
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
    #[doc(hidden)]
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
    fn read(given: &mut Given, service_id: &str) -> Result<Self, ConfigError> {
        let topic = given.text("ksql.logging.processing.topic.name");
        let stream = given.text("ksql.logging.processing.stream.name");
        let creates_stream = given.parsed("ksql.logging.processing.stream.auto.create")?;
        let creates_topic = given.parsed("ksql.logging.processing.topic.auto.create")?;
        let rows = given.text("ksql.logging.processing.rows.include");
        Ok(Self {
            includes_rows: rows.is_some_and(|it| it.trim().eq_ignore_ascii_case("true")),
            topic: topic.unwrap_or_else(|| format!("{service_id}ksql_processing_log")),
            creates_topic: creates_topic.unwrap_or(true),
            partitions: given.parsed("ksql.logging.processing.topic.partitions")?.unwrap_or(1),
            replicas: given.replicas("ksql.logging.processing.topic.replication.factor")?,
            stream: Some(stream.unwrap_or_else(|| "KSQL_PROCESSING_LOG".to_owned()))
                .filter(|_| creates_stream.or(creates_topic).unwrap_or(true)),
        })
    }
}

impl Guards {
    fn read(given: &mut Given, needs_authorizer: bool) -> Result<Self, ConfigError> {
        let mut patterns = |name| {
            Patterns::parse(&given.text(name).unwrap_or_default())
                .map_err(|reason| ConfigError(format!("{name}: {reason}")))
        };
        let (read_only_topics, hidden_topics) =
            (patterns("ksql.readonly.topics")?, patterns("ksql.hidden.topics")?);
        let fixed = given.text("ksql.properties.overrides.denylist").unwrap_or_default();
        Ok(Self {
            needs_authorizer,
            read_only_topics,
            hidden_topics,
            fixed_settings: fixed.split(',').map(|it| crate::session::short(it).into()).collect(),

            allows_inserts: given.parsed("ksql.insert.into.values.enabled")?.unwrap_or(true),
            inserts_idle_time_max: given
                .parsed("ksql.idle.connection.timeout.seconds")?
                .map_or(INSERTS_IDLE_TIME_MAX, Duration::from_secs),
            push_queries_max: given.parsed("ksql.max.push.queries")?.unwrap_or(PUSH_QUERIES_MAX),
            persistent_queries_max: given
                .parsed("ksql.query.persistent.active.limit")?
                .unwrap_or(PERSISTENT_QUERIES_MAX),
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

/// Translates ksqlDB's settings into those of the HTTP server. Returns whether the cluster must have an authorizer.
fn authorization(given: &mut Given) -> Result<bool, ConfigError> {
    let enabled = match given.text(VALIDATOR).map(|it| it.to_ascii_lowercase()).as_deref() {
        None | Some("auto") => None,
        Some("on") => Some(true),
        Some("off") => Some(false),
        Some(_) => return Err(ConfigError(format!("{VALIDATOR} must be auto, on or off"))),
    };
    let mut values =
        vec![(VALIDATOR, AUTHORIZATION_ENABLED.to_owned(), enabled.map(|it| it.to_string()))];
    for name in ["ksql.super.users", "ksql.allow.everyone.if.no.acl.found"] {
        values.push((name, name.replacen("ksql.", "authorization.", 1), given.text(name)));
    }
    for (name, common, value) in values {
        let Some(value) = value else { continue };
        let other = given.rest.insert(common.clone(), value.clone());
        if other.is_some_and(|other| !other.trim().eq_ignore_ascii_case(&value)) {
            return Err(ConfigError(format!("{name} contradicts {common}: remove one of them")));
        }
    }
    Ok(enabled == Some(true))
}

/// The internal listener becomes one more listener, with the same login as the others.
fn advertised(given: &mut Given) -> Result<Option<(String, String)>, ConfigError> {
    let internal = given.text("ksql.internal.listener");
    if let Some(internal) = &internal {
        let usual = || format!("http://127.0.0.1:{DEFAULT_PORT}");
        let listeners = given.rest.entry("listeners".to_owned()).or_insert_with(usual);
        if !listeners.split(',').any(|it| it.trim() == internal) {
            *listeners = format!("{listeners},{internal}");
        }
    }
    let Some(url) = given.text("ksql.advertised.listener") else { return Ok(None) };
    let parts = url
        .trim_end_matches('/')
        .split_once("://")
        .filter(|(scheme, address)| ["http", "https"].contains(scheme) && !address.contains('@'));
    let host = parts.and_then(|(_, it)| headwater_client::parse_bootstrap(it).ok()?.pop());
    let Some(((scheme, _), address)) = parts.zip(host) else {
        return Err(ConfigError("ksql.advertised.listener must be http://HOST:PORT".to_owned()));
    };
    given.rest.entry("host.name".to_owned()).or_insert_with(|| address.host.clone());
    Ok(Some((scheme.to_owned(), address.to_string())))
}

/// The settings of the connections to brokers. Those of TLS also serve the listeners, as in ksqlDB.
fn client(given: &mut Given) -> BTreeMap<String, String> {
    let is_of_client = |name: &str| {
        (Security::reads(name) || CLIENT_SETTINGS.iter().any(|(known, _)| *known == name))
            && !OF_LISTENERS.iter().any(|it| name.starts_with(it))
    };
    let mut client: BTreeMap<String, String> =
        [("bootstrap.servers", "localhost:9092"), ("client.id", "headwater-sql")]
            .map(|(name, value)| (name.to_owned(), value.to_owned()))
            .into();
    for prefix in ["", STREAMS] {
        for (name, value) in &given.rest {
            let name = name.strip_prefix(prefix).filter(|name| is_of_client(name));
            client.extend(name.map(|name| (name.to_owned(), value.clone())));
        }
    }
    let uses_tls = client
        .get("security.protocol")
        .is_some_and(|protocol| protocol.trim().to_ascii_uppercase().ends_with("SSL"));
    let has_https = given.rest.get("listeners").is_some_and(|it| it.contains("https:"));
    client.retain(|name, _| uses_tls || !has_https || !name.starts_with("ssl."));
    client
}

/// The value as a caller may see it. A URL may hold a password in front of `@`.
pub(crate) fn shown(name: &str, value: &str) -> String {
    let name = name.to_ascii_lowercase();
    let is_secret = SECRET_WORDS.iter().any(|word| name.contains(word)) || value.contains('@');
    if is_secret { "[hidden]" } else { value }.to_owned()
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
