//! The settings that all connectors share, and the check of a connector's whole config.

use crate::plugins::{Plugin, Plugins};
use crate::task::{Clients, Creation, Environment, Pipeline, Secrets};
use headwater_connector::internal::Pattern;
use headwater_connector::{Finding, Kind, Properties, Setting, Settings, Source, Syntax};
use headwater_operations::iceberg::{HISTORY, MARKER, RETENTION};
use headwater_settings::full_name;
use headwater_transforms::Chain;

pub(crate) const NAME: Setting = Setting::text("name", "The connector's name.").required();
pub(crate) const CLASS: Setting =
    Setting::text("connector.class", "The kind of connector.").required();
pub(crate) const TASKS_MAX: Setting =
    Setting::new("tasks.max", Kind::Int, "The greatest number of tasks.")
        .or("1")
        .between(1, TASKS_LIMIT);
pub(crate) const RETRY_TIMEOUT: Setting = Setting::new(
    "errors.retry.timeout",
    Kind::Long,
    "A converter retries a transient error for so many milliseconds, or forever with -1. Then the task restarts.",
)
.or("0")
.between(-1, i64::MAX);
pub(crate) const RETRY_DELAY_MAX: Setting = Setting::new(
    "errors.retry.delay.max.ms",
    Kind::Long,
    "The longest pause between two retries, and between two restarts of a task.",
)
.or("60000")
.between(0, i64::MAX);
pub(crate) const TOLERANCE: Setting = Setting::text(
    "errors.tolerance",
    "With all, a task skips a record that a converter, a transform or the sink rejects, or that is too large for Kafka.",
)
.or("none")
.one_of(&["none", "all"]);
pub(crate) const LOG: Setting =
    Setting::new("errors.log.enable", Kind::Boolean, "Logs each rejected record's error.")
        .or("false");
pub(crate) const LOG_MESSAGES: Setting = Setting::new(
    "errors.log.include.messages",
    Kind::Boolean,
    "Also logs the topic, and for a sink the partition and the offset.",
)
.or("false");

pub(crate) const TOPICS: Setting =
    Setting::new("topics", Kind::List, "The topics to read.").of(Syntax::Topic);
pub(crate) const TOPICS_REGEX: Setting =
    Setting::text("topics.regex", "A regular expression for the topics to read.")
        .of(Syntax::TopicPattern);
pub(crate) const DEAD_TOPIC: Setting =
    Setting::text("errors.deadletterqueue.topic.name", "The topic for rejected records.")
        .of(Syntax::Topic);
pub(crate) const DEAD_REPLICAS: Setting = Setting::new(
    "errors.deadletterqueue.topic.replication.factor",
    Kind::Int,
    "The replicas of a new dead letter topic. It gets fewer if the cluster has fewer brokers.",
)
.or("3")
.between(-1, i16::MAX as i64);
pub(crate) const DEAD_HEADERS: Setting = Setting::new(
    "errors.deadletterqueue.context.headers.enable",
    Kind::Boolean,
    "Adds the origin and the error to each dead letter, in the headers __connect.errors.*.",
)
.or("false");

pub(crate) const GROUPS: Setting =
    Setting::new("topic.creation.groups", Kind::List, "The groups of rules for new topics.");
pub(crate) const KEEPS_ROWS: Setting = Setting::flag(
    "topic.keep.rows",
    "A CDC source creates the topics of keyed tables compacted, and warns of each one that loses rows.",
)
.or("true");
const EXACTLY_ONCE: Setting = Setting::text(
    "exactly.once.support",
    "With required, the config is refused unless the worker and the connector deliver exactly once.",
)
.or("requested")
.one_of(&["requested", "required"]);
pub(crate) const BOUNDARY: Setting = Setting::text(
    "transaction.boundary",
    "A transaction ends after each batch with offsets (poll), or after an interval.",
)
.or("poll")
.one_of(&["poll", "interval"]);
pub(crate) const BOUNDARY_INTERVAL: Setting = Setting::new(
    "transaction.boundary.interval.ms",
    Kind::Long,
    "The length of a transaction. The default is the worker's offset.flush.interval.ms.",
)
.between(0, i32::MAX as i64);
const OFFSETS_TOPIC: Setting =
    Setting::text("offsets.storage.topic", "Only the worker's own offsets topic is accepted.");

/// The worker refuses a greater `tasks.max`, because each task costs a record and connections.
const TASKS_LIMIT: i64 = 10_000;

/// The settings of all connectors.
pub(crate) const COMMON: &[Setting] = &[
    NAME,
    CLASS,
    TASKS_MAX,
    Setting::text("key.converter", "The format of keys in Kafka. The default is the worker's."),
    Setting::text("value.converter", "The format of values in Kafka. The default is the worker's."),
    Setting::text("header.converter", "The format of headers. The default is the worker's."),
    Setting::new("transforms", Kind::List, "The aliases of the transforms, in their order."),
    Setting::new("predicates", Kind::List, "The aliases of the predicates."),
    RETRY_TIMEOUT,
    RETRY_DELAY_MAX,
    TOLERANCE,
    LOG,
    LOG_MESSAGES,
];

/// The settings of all sinks.
pub(crate) const SINK: &[Setting] =
    &[TOPICS, TOPICS_REGEX, DEAD_TOPIC, DEAD_REPLICAS, DEAD_HEADERS];

/// The settings of all sources.
pub(crate) const SOURCE: &[Setting] =
    &[GROUPS, KEEPS_ROWS, EXACTLY_ONCE, BOUNDARY, BOUNDARY_INTERVAL, OFFSETS_TOPIC];

/// Another part checks these names, or they change nothing.
pub(crate) const ELSEWHERE: &[Setting] = &[
    Setting::ignored("key.converter.*"),
    Setting::ignored("value.converter.*"),
    Setting::ignored("header.converter.*"),
    Setting::ignored("transforms.*"),
    Setting::ignored("predicates.*"),
    Setting::ignored("producer.override.*"),
    Setting::ignored("consumer.override.*"),
    Setting::ignored("admin.override.*"),
    Setting::ignored("topic.creation.*"),
    Setting::ignored("config.action.reload"),
    Setting::ignored("connector.plugin.version"),
    Setting::ignored(MARKER),
    Setting::ignored(crate::iceberg::WAREHOUSE_ID),
    Setting::ignored(crate::iceberg::HELD),
    Setting::ignored(crate::iceberg::COMPACTED),
    Setting::ignored(HISTORY),
    Setting::ignored(RETENTION),
    Setting::ignored(headwater_connector::internal::READ_ONLY),
    Setting::ignored("task.class"),
    Setting::ignored("tasks.max.enforce"),
];

/// The outcome of a check. No finding holds a secret.
#[derive(Debug, Default)]
pub(crate) struct Checked {
    pub plugin: Option<Plugin>,
    pub errors: Vec<Finding>,
    pub warnings: Vec<Finding>,
}

impl Checked {
    /// The value, or else the errors are kept.
    pub fn keep<T>(&mut self, outcome: Result<T, Vec<Finding>>) -> Option<T> {
        outcome.map_err(|findings| self.errors.extend(findings)).ok()
    }

    pub fn refuse(&mut self, name: &str, message: impl std::fmt::Display) {
        self.errors.push(Finding::new(name, message));
    }

    /// The outcome for a new config, in which each setting must take effect.
    pub fn of_new_config(mut self) -> Self {
        for mut finding in self.warnings.extract_if(.., |it| it.is_ineffective) {
            finding.message = finding.message.replace("unknown and ignored", "unknown");
            self.errors.push(finding);
        }
        self
    }
}

/// A config without errors, with the values of its providers.
pub(crate) struct ConnectorConfig {
    pub plugin: Plugin,
    /// The values of the tables in this file.
    pub common: Settings,
    /// The values of the connector's own table.
    pub own: Settings,
    pub clients: Clients,
    pub creation: Creation,
    pub secrets: Secrets,
}

/// Checks a config without the network. The parts are there if it has no errors.
pub(crate) fn read(
    worker: &Environment,
    plugins: &Plugins,
    given: &Properties,
) -> (Checked, Option<(ConnectorConfig, Pipeline)>) {
    let mut checked = Checked::default();
    let mut secrets = worker.secrets.clone();
    let resolved = worker.providers.resolve(given, &mut secrets);
    let resolved = resolved.and_then(|it| crate::iceberg::add_catalog(worker.catalog.as_ref(), it));
    let resolved = checked.keep(resolved.map_err(|it| vec![it]));
    let config = resolved.as_ref().unwrap_or(given);
    let plugin = match config.get(CLASS.name) {
        Some(class) => plugins.find(class),
        None => Err(Finding::new(CLASS.name, "it is required")),
    };
    checked.plugin = checked.keep(plugin.map_err(|it| vec![it]));
    let table = checked.plugin.as_ref().map_or(&[][..], |it| it.connector().settings());
    secrets.add_passwords(table, config);
    let parts = resolved
        .zip(checked.plugin.clone())
        .and_then(|(resolved, plugin)| parts(worker, plugin, &resolved, &secrets, &mut checked));
    for finding in checked.errors.iter_mut().chain(&mut checked.warnings) {
        finding.message = secrets.hide(&finding.message);
    }
    let parts = parts.filter(|_| checked.errors.is_empty());
    (checked, parts)
}

fn parts(
    worker: &Environment,
    plugin: Plugin,
    config: &Properties,
    secrets: &Secrets,
    checked: &mut Checked,
) -> Option<(ConnectorConfig, Pipeline)> {
    let is_source = matches!(plugin, Plugin::Source(_));
    let shared = [COMMON, if is_source { SOURCE } else { SINK }].concat();
    let table = plugin.connector().settings();
    checked.warnings.extend(crate::ineffective::find(worker, &plugin, config));
    checked.warnings.extend(Chain::warnings(config, is_source));
    let common = checked.keep(Settings::parse(&shared, config));
    let own = checked.keep(Settings::parse(table, config));
    let pipeline =
        Pipeline::new(&worker.properties, &worker.with_own_registry(config), is_source, checked);
    let clients = Clients::new(worker, config, is_source, checked);
    let common = common?;
    let creation = match is_source && worker.creates_topics {
        true => checked.keep(Creation::new(&common)),
        false => Some(Creation::default()),
    };
    match &plugin {
        Plugin::Source(source) => check_source(worker, &**source, &common, own.as_ref(), checked),
        Plugin::Sink(_) => check_sink(&common, checked),
    }
    let (own, clients, creation, secrets) = (own?, clients?, creation?, secrets.clone());
    Some((ConnectorConfig { plugin, common, own, clients, creation, secrets }, pipeline?))
}

fn check_source(
    worker: &Environment,
    source: &dyn Source,
    common: &Settings,
    own: Option<&Settings>,
    checked: &mut Checked,
) {
    if common.text(EXACTLY_ONCE) == "required" {
        if !worker.is_exactly_once {
            let setting = full_name("connect", "exactly.once.source.support");
            let reason = format!("the worker needs {setting}=enabled, in distributed mode");
            checked.refuse(EXACTLY_ONCE.name, reason);
        } else if own.is_some_and(|own| !source.is_exactly_once(own)) {
            let reason = "the connector cannot deliver exactly once with this config";
            checked.refuse(EXACTLY_ONCE.name, reason);
        }
    }
    if common.get(OFFSETS_TOPIC).is_some_and(|topic| Some(topic) != worker.offsets_topic.as_deref())
    {
        let reason = "this worker keeps all offsets in its own store; remove the setting, and copy the offsets with PATCH /connectors/NAME/offsets";
        checked.refuse(OFFSETS_TOPIC.name, reason);
    }
    let cluster = "producer.override.bootstrap.servers";
    if worker.is_exactly_once && common.given().contains_key(cluster) {
        let reason = "an exactly-once source must write to the cluster that has its offsets";
        checked.refuse(cluster, reason);
    }
}

fn check_sink(common: &Settings, checked: &mut Checked) {
    let (topics, dead) = (common.list(TOPICS), common.get(DEAD_TOPIC));
    let reads_dead_letters = match (topics.is_empty(), common.get(TOPICS_REGEX)) {
        (true, None) => return checked.refuse(TOPICS.name, "a sink needs topics or topics.regex"),
        (false, Some(_)) => {
            return checked.refuse(TOPICS.name, "a sink takes topics or topics.regex, not both");
        }
        (false, None) => dead.is_some_and(|dead| topics.contains(&dead)),
        (true, Some(pattern)) => match Pattern::whole(pattern) {
            Ok(pattern) => dead.is_some_and(|dead| pattern.matches(dead)),
            Err(reason) => return checked.refuse(TOPICS_REGEX.name, reason),
        },
    };
    if reads_dead_letters {
        checked.refuse(DEAD_TOPIC.name, "the sink must not read its own dead letters");
    }
}
