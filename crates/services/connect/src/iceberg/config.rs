//! The worker's settings for tables, and the config of a topic's connector.

use super::catalog::{
    CATALOG, CREATE_PROPERTIES, Catalog, WAREHOUSE, WAREHOUSE_ID, WRITE_PROPERTIES,
};
use crate::connector_config::Checked;
use headwater_client::admin::TopicListing;
use headwater_connector::{Finding, Kind, Properties, Setting, Settings};
use headwater_operations::iceberg::{
    HISTORY, MARKER, RETENTION, TableSettings, connector_name, dead_letter_topic, table_name,
};
use std::time::Duration;

pub(super) const CLASS: &str = "org.apache.iceberg.connect.IcebergSinkConnector";
pub(super) const TABLES: &str = "iceberg.tables";
/// The connector has this setting while its topic is a read-only copy. The change restarts the tasks, which then wait.
pub(crate) const HELD: &str = "headwater.iceberg.held";
/// The connector has this setting beside a retention, because the rows of a compacted topic must stay.
pub(crate) const COMPACTED: &str = "headwater.iceberg.compacted";
const BYTES: &str = "org.apache.kafka.connect.converters.ByteArrayConverter";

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
.or("3000")
.between(10, i32::MAX as i64);

pub(crate) const SETTINGS: &[Setting] =
    &[WAREHOUSE, CATALOG, NAMESPACE, TASKS, INTERVAL, CREATE_PROPERTIES, WRITE_PROPERTIES];

/// The worker's choices for all tables.
#[derive(Clone)]
pub(crate) struct TableRules {
    pub catalog: Catalog,
    pub namespace: String,
    tasks_max: usize,
    pub interval: Duration,
}

impl TableRules {
    /// Gives `None` for a worker without a catalog.
    pub fn new(worker: &Settings) -> Result<Option<Self>, Finding> {
        let Some(catalog) = Catalog::new(worker)? else { return Ok(None) };
        let namespace = worker.text(NAMESPACE);
        let is_plain = |it: char| it.is_ascii_alphanumeric() || "_-".contains(it);
        if !namespace.split('.').all(|level| !level.is_empty() && level.chars().all(is_plain)) {
            let rule = "it must have letters, digits, _ and -, with dots between its levels";
            return Err(Finding::new(NAMESPACE.name, rule));
        }
        Ok(Some(Self {
            catalog,
            namespace: namespace.to_owned(),
            tasks_max: usize::try_from(worker.number(TASKS)).unwrap_or(1),
            interval: Duration::from_millis(worker.number(INTERVAL).unsigned_abs()),
        }))
    }

    /// The config to store. It has none of the catalog's settings.
    pub fn config(&self, topic: &TopicListing, settings: &TableSettings) -> Properties {
        let mut config = Properties::new();
        let mut set = |name: &str, value: &str| drop(config.insert(name.into(), value.into()));
        set("name", &connector_name(&topic.name));
        // The id restarts the tasks of a recreated topic.
        set(MARKER, &topic.id.to_string());
        set("connector.class", CLASS);
        if let Some(id) = &self.catalog.id {
            set(WAREHOUSE_ID, id);
        }
        set("tasks.max", &self.tasks_max.min(topic.partitions).max(1).to_string());
        set("topics", &topic.name);
        set("consumer.override.isolation.level", "read_committed");
        set("consumer.override.auto.offset.reset", "earliest");
        set("key.converter", BYTES);
        set("header.converter", BYTES);
        set("value.converter", converter(&settings.mode));
        match settings.mode.as_str() {
            "value_json" => set("value.converter.schemas.enable", "false"),
            "value_schema_id_prefix" => {
                set("value.converter.protobuf.precise.types", "true");
                set("value.converter.keep.all.values", "true");
            }
            _ => {}
        }
        set("errors.tolerance", "all");
        set("errors.retry.delay.max.ms", "10000");
        set("errors.deadletterqueue.topic.name", &dead_letter_topic(&topic.name));
        set("errors.deadletterqueue.context.headers.enable", "true");
        set(TABLES, &format!("{}.{}", self.namespace, table_name(&topic.name)));
        set("iceberg.tables.record-layout", "envelope");
        set("iceberg.tables.auto-create-enabled", "true");
        set("iceberg.tables.evolve-schema-enabled", "true");
        set("iceberg.tables.schema-force-optional", "true");
        set("iceberg.tables.replace-null-with-default", "false");
        let interval_ms = (settings.target_lag_ms / 2).min(i32::MAX.unsigned_abs().into());
        set("iceberg.control.commit.interval-ms", &interval_ms.to_string());
        for (name, value) in [(HISTORY, settings.history_ms), (RETENTION, settings.retention_ms)] {
            if let Some(millis) = value {
                set(name, &millis.to_string());
            }
        }
        if settings.retention_ms.is_some() && settings.is_compacted {
            set(COMPACTED, "true");
        }
        if !settings.partition_spec.trim().is_empty() {
            // A topic's owner must not reach the worker's config providers.
            let spec = settings.partition_spec.replace("${", "$ {");
            set("iceberg.tables.default-partition-by", &spec);
        }
        config
    }
}

/// The value converter of a mode.
pub(crate) fn converter(mode: &str) -> &str {
    match mode {
        "key_value" => BYTES,
        "value_json" => "org.apache.kafka.connect.json.JsonConverter",
        // It reads Protobuf and JSON Schema too.
        "value_schema_id_prefix" => "io.confluent.connect.avro.AvroConverter",
        // A newer broker may have more modes. The connector then fails with the mode's name.
        unknown => unknown,
    }
}

/// Whether a topic's settings have created this connector.
pub(crate) fn is_managed(config: &Properties) -> bool {
    config.contains_key(MARKER)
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
