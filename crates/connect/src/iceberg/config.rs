//! The worker's settings for tables, and the config of a topic's connector. It has no I/O.

use crate::connector_config::Checked;
use headwater_client::admin::TopicListing;
use headwater_connector::{Finding, Kind, Properties, Setting, Settings};
use headwater_operations::internal::iceberg::{
    MARKER, TableSettings, connector_name, dead_letter_topic, table_name,
};
use std::time::Duration;

const CATALOG_PREFIX: &str = "iceberg.catalog.";
const CATALOG_URI: &str = "iceberg.catalog.uri";
const BYTES: &str = "org.apache.kafka.connect.converters.ByteArrayConverter";

const CATALOG: Setting = Setting::new(
    "iceberg.catalog.*",
    Kind::Password,
    "A setting of the catalog for the topics that have headwater.iceberg.mode, as in the Iceberg sink.",
);
const NAMESPACE: Setting =
    Setting::text("iceberg.namespace", "The namespace of these topics' tables.").or("headwater");
const TASKS: Setting =
    Setting::new("iceberg.tasks.max", Kind::Int, "The greatest number of tasks for each table.")
        .or("1")
        .between(1, 1_000);
const INTERVAL: Setting = Setting::new(
    "iceberg.refresh.interval.ms",
    Kind::Int,
    "The leader reads the topics' settings so often.",
)
.or("5000")
.between(10, i32::MAX as i64);

pub(crate) const SETTINGS: &[Setting] = &[CATALOG, NAMESPACE, TASKS, INTERVAL];

/// The worker's choices for all tables.
#[derive(Clone, Debug)]
pub(crate) struct TableRules {
    namespace: String,
    tasks_max: usize,
    pub interval: Duration,
}

impl TableRules {
    /// Gives `None` for a worker without a catalog.
    pub fn new(worker: &Settings) -> Result<Option<Self>, Finding> {
        if !has_catalog(worker.given()) {
            return match worker.given().keys().find(|it| it.starts_with(CATALOG_PREFIX)) {
                Some(name) => Err(Finding::new(name, format!("it needs {CATALOG_URI}"))),
                None => Ok(None),
            };
        }
        let namespace = worker.text(NAMESPACE);
        let is_plain = |it: char| it.is_ascii_alphanumeric() || "_-".contains(it);
        if !namespace.split('.').all(|level| !level.is_empty() && level.chars().all(is_plain)) {
            let rule = "it must have letters, digits, _ and -, with dots between its levels";
            return Err(Finding::new(NAMESPACE.name, rule));
        }
        Ok(Some(Self {
            namespace: namespace.to_owned(),
            tasks_max: usize::try_from(worker.number(TASKS)).unwrap_or(1),
            interval: Duration::from_millis(worker.number(INTERVAL).unsigned_abs()),
        }))
    }

    /// The config to store. It has nothing of the catalog.
    pub fn config(&self, topic: &TopicListing, settings: &TableSettings) -> Properties {
        let mut config = Properties::new();
        let mut set = |name: &str, value: &str| drop(config.insert(name.into(), value.into()));
        set("name", &connector_name(&topic.name));
        // The id restarts the tasks of a recreated topic.
        set(MARKER, &topic.id.to_string());
        set("connector.class", "org.apache.iceberg.connect.IcebergSinkConnector");
        set("tasks.max", &self.tasks_max.min(topic.partitions).max(1).to_string());
        set("topics", &topic.name);
        set("consumer.override.isolation.level", "read_committed");
        set("consumer.override.auto.offset.reset", "earliest");
        set("key.converter", BYTES);
        set("header.converter", BYTES);
        match settings.mode.as_str() {
            "key_value" => set("value.converter", BYTES),
            "value_json" => {
                set("value.converter", "org.apache.kafka.connect.json.JsonConverter");
                set("value.converter.schemas.enable", "false");
            }
            // It reads Protobuf and JSON Schema too.
            "value_schema_id_prefix" => {
                set("value.converter", "io.confluent.connect.avro.AvroConverter");
                set("value.converter.protobuf.precise.types", "true");
            }
            // A newer broker may have more modes. The connector then fails with the mode's name.
            unknown => set("value.converter", unknown),
        }
        set("errors.tolerance", "all");
        set("errors.retry.delay.max.ms", "10000");
        set("errors.deadletterqueue.topic.name", &dead_letter_topic(&topic.name));
        set("errors.deadletterqueue.context.headers.enable", "true");
        set("iceberg.tables", &format!("{}.{}", self.namespace, table_name(&topic.name)));
        set("iceberg.tables.record-layout", "envelope");
        set("iceberg.tables.auto-create-enabled", "true");
        set("iceberg.tables.evolve-schema-enabled", "true");
        set("iceberg.tables.schema-force-optional", "true");
        set("iceberg.tables.replace-null-with-default", "false");
        let interval_ms = (settings.target_lag_ms / 2).min(i32::MAX.unsigned_abs().into());
        set("iceberg.control.commit.interval-ms", &interval_ms.to_string());
        if !settings.partition_spec.trim().is_empty() {
            // A topic's owner must not reach the worker's config providers.
            let spec = settings.partition_spec.replace("${", "$ {");
            set("iceberg.tables.default-partition-by", &spec);
        }
        config
    }
}

fn has_catalog(worker: &Properties) -> bool {
    worker.get(CATALOG_URI).is_some_and(|it| !it.trim().is_empty())
}

/// Whether a topic's settings have created this connector.
pub(crate) fn is_managed(config: &Properties) -> bool {
    config.contains_key(MARKER)
}

/// Gives the worker's catalog to the connector of a topic. Any other config stays as it is.
pub(crate) fn add_catalog(
    worker: &Properties,
    mut config: Properties,
) -> Result<Properties, Finding> {
    if !is_managed(&config) {
        return Ok(config);
    }
    if !has_catalog(worker) {
        let fix = "this worker has no catalog: give all workers the same iceberg.catalog.*";
        return Err(Finding::new(CATALOG_URI, fix));
    }
    config.retain(|name, _| !name.starts_with(CATALOG_PREFIX));
    config.insert("iceberg.catalog.type".to_owned(), "rest".to_owned());
    config.extend(worker.clone().into_iter().filter(|it| it.0.starts_with(CATALOG_PREFIX)));
    Ok(config)
}

/// A caller's config must not get the worker's catalog, because it could write to any table.
pub(crate) fn refuse_marker(config: &Properties) -> Option<Checked> {
    is_managed(config).then(|| {
        let mut checked = Checked::default();
        let fix =
            "only the worker sets it; change the topic's headwater.iceberg.* settings instead";
        checked.refuse(MARKER, fix);
        checked
    })
}
