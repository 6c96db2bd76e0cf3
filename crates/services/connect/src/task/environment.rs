//! The worker's settings for its tasks.

use super::{Clients, Pipeline, Secrets, registry};
use crate::config::{WorkerConfig, joined};
use crate::connector_config::Checked;
use crate::iceberg::Catalog;
use crate::providers::Providers;
use headwater_connector::{Finding, Kind, Properties, Setting, Settings};
pub(super) use headwater_settings::below;
use parking_lot::RwLock;
use std::collections::BTreeSet;
use std::time::Duration;

const FLUSH_INTERVAL: Setting =
    millis("offset.flush.interval.ms", "Tasks store their offsets so often.").or("1000");
const FLUSH_TIMEOUT: Setting =
    millis("offset.flush.timeout.ms", "A sink or a failed source waits so long for a commit.")
        .or("5000");
pub(crate) const STOP_TIMEOUT: Setting = millis(
    "task.shutdown.graceful.timeout.ms",
    "A task has so long to store its offsets when it stops. A worker that stops then has as long for its statuses, and for handing its tasks over.",
)
.or("5000");
const MEMORY: Setting = Setting::new(
    "source.buffer.memory",
    Kind::Int,
    "All source tasks together keep about so many bytes that Kafka has not acknowledged. Beyond that, each task may keep 128 KiB and one record.",
)
.or("33554432")
.between(64 << 10, 1 << 28);
const CREATION: Setting =
    Setting::new("topic.creation.enable", Kind::Boolean, "Sources may create their topics.")
        .or("true");
const POLICY: Setting = Setting::text(
    "connector.client.config.override.policy",
    "The client settings that a connector may override: All, None, Principal or Allowlist.",
)
.or("All");
const ALLOWLIST: Setting = Setting::new(
    "connector.client.config.override.allowlist",
    Kind::List,
    "The client settings that the policy Allowlist allows.",
);

/// The worker's settings that tasks read.
pub(crate) const WORKER_SETTINGS: &[Setting] = &[
    FLUSH_INTERVAL,
    FLUSH_TIMEOUT,
    STOP_TIMEOUT,
    MEMORY,
    CREATION,
    POLICY,
    ALLOWLIST,
    registry::URL,
    registry::TLS,
    registry::USER,
    registry::USER_SOURCE,
    registry::TOKEN,
    Setting::text("key.converter", "The format of keys. The default is JsonConverter."),
    Setting::text("value.converter", "The format of values. The default is JsonConverter."),
    Setting::text("header.converter", "The format of headers."),
    Setting::text("key.converter.*", "A setting of the key converter."),
    Setting::text("value.converter.*", "A setting of the value converter."),
    Setting::text("header.converter.*", "A setting of the header converter."),
    Setting::text("producer.*", "A setting of the tasks' producers."),
    Setting::text("consumer.*", "A setting of the tasks' consumers."),
    Setting::text("admin.*", "A setting of the tasks' admin clients."),
];

const fn millis(name: &'static str, doc: &'static str) -> Setting {
    Setting::new(name, Kind::Long, doc).between(0, i32::MAX as i64)
}

/// The value of a setting in milliseconds.
pub(super) fn duration(settings: &Settings, setting: Setting) -> Duration {
    Duration::from_millis(settings.number(setting).unsigned_abs())
}

/// The worker, as its tasks see it.
pub(crate) struct Environment {
    /// All settings of the worker, with the values of its providers.
    pub properties: Properties,
    pub providers: Providers,
    pub secrets: Secrets,
    pub catalog: Option<Catalog>,
    pub group_id: String,
    pub offsets_topic: Option<String>,
    pub is_exactly_once: bool,
    pub creates_topics: bool,
    pub flush_interval: Duration,
    pub flush_timeout: Duration,
    pub stop_timeout: Duration,
    pub memory_bytes: usize,
    /// The client settings that a connector may override, unless it may override all.
    pub overridable: Option<Vec<String>>,
    /// The registries on the nodes of all workers. It is empty unless this worker's registry is on its node too.
    pub node_registries: RwLock<BTreeSet<String>>,
}

impl Environment {
    /// The most of the budget that one task may hold. Its partition may be the only one that is down.
    pub fn share_bytes(&self) -> usize {
        self.memory_bytes / 2
    }

    /// The config for a connector's converters. They use this node's registry in place of another node's.
    pub fn with_own_registry(&self, config: &Properties) -> Properties {
        registry::with_own_node(&self.properties, &self.node_registries.read(), config)
    }

    /// The defaults of the tasks must work for a connector that overrides nothing. It gives the warnings.
    pub fn check_defaults(&self) -> Result<Vec<Finding>, String> {
        let (mut checked, none) = (Checked::default(), Properties::new());
        match registry::check(&self.properties) {
            Ok(warning) => checked.warnings.extend(warning),
            Err(error) => checked.errors.push(error),
        }
        Pipeline::new(&self.properties, &none, false, &mut checked);
        Clients::new(self, &none, false, &mut checked);
        if !checked.errors.is_empty() {
            return Err(self.secrets.hide(&joined(&checked.errors)));
        }
        for name in ["key.converter", "value.converter", "header.converter"] {
            let (class, prefix) = (self.properties.get(name), format!("{name}."));
            let own = below(&self.properties, &prefix);
            let unknown = class.into_iter().flat_map(|it| crate::convert::warnings(it, &own));
            checked
                .warnings
                .extend(unknown.filter(|it| it.is_ineffective).map(|it| it.below(&prefix)));
        }
        for warning in &mut checked.warnings {
            warning.message = self.secrets.hide(&warning.message);
        }
        Ok(checked.warnings)
    }

    pub fn new(config: &WorkerConfig) -> Result<Self, Vec<Finding>> {
        let properties = config.properties.clone();
        let settings = Settings::parse(WORKER_SETTINGS, &properties)?;
        let policy = settings.text(POLICY).rsplit('.').next().unwrap_or_default();
        let allowed = match policy.trim_end_matches("ConnectorClientConfigOverridePolicy") {
            "All" => None,
            "None" => Some(Vec::new()),
            "Principal" => Some(vec!["security.protocol", "sasl.jaas.config", "sasl.mechanism"]),
            "Allowlist" => Some(settings.list(ALLOWLIST)),
            _ => {
                let rule = "it must be All, None, Principal or Allowlist";
                return Err(vec![Finding::new(POLICY.name, rule)]);
            }
        };
        let mut memory_bytes = usize::try_from(settings.number(MEMORY)).unwrap_or_default();
        if properties.get(MEMORY.name).is_none_or(|it| it.trim().is_empty()) {
            memory_bytes = crate::memory::source_buffer_bytes(memory_bytes);
        }
        Ok(Self {
            properties,
            providers: config.providers.clone(),
            secrets: config.all_secrets(),
            catalog: config.tables.as_ref().map(|it| it.catalog.clone()),
            group_id: config.group_id.clone(),
            offsets_topic: (!config.is_standalone()).then(|| config.offset_topic.clone()),
            is_exactly_once: config.exactly_once,
            creates_topics: settings.flag(CREATION),
            flush_interval: duration(&settings, FLUSH_INTERVAL).max(Duration::from_millis(1)),
            flush_timeout: duration(&settings, FLUSH_TIMEOUT),
            stop_timeout: duration(&settings, STOP_TIMEOUT),
            memory_bytes,
            overridable: allowed.map(|names| names.into_iter().map(str::to_owned).collect()),
            node_registries: RwLock::default(),
        })
    }
}
