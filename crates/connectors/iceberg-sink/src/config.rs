//! The checked settings of tables and routes.

use crate::data_file::FileOptions;
use crate::item::Rules;
use crate::retention::{AGE_PROPERTY, SHORT_HISTORY};
use crate::settings::{
    ANY_CASE, APPENDS_ONLY, AUTO_CREATE, BRANCH, CREATE_PROPERTIES, DYNAMIC, EVOLVE, EXACT,
    FORCE_OPTIONAL, INTERVAL, LAYOUT, MEMORY, MIN_AGE, PARTITION_BY, ROUTE_FIELD, ROUTE_REGEX,
    TABLE_BRANCH, TABLE_PARTITION_BY, TABLES, TYPE, UPSERT, URI, USE_DEFAULTS, WRITE_PROPERTIES,
};
use headwater_connector::internal::{BUILT_IN_CATALOG, Pattern, Term, parse_terms};
use headwater_connector::{Finding, Properties, Setting, Settings};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

const NAME_BYTES_MAX: usize = 1024;

/// Only the connector that a worker keeps for a topic has this setting.
const TOPIC_MARKER: &str = "headwater.iceberg.topic.id";
pub(crate) const TOPIC_PARTITION_BY: &str = "the topic's setting headwater.iceberg.partition.spec";
/// The worker adds these to a topic's connector, if the topic has them.
const TOPIC_HISTORY: &str = "headwater.iceberg.history.ms";
pub(crate) const TOPIC_RETENTION: &str = "headwater.iceberg.retention.ms";
const TOPIC_IS_COMPACTED: &str = "headwater.iceberg.compacted";
/// The retention of rows needs the bounds of this column, however wide the table is.
const TIME_METRICS: &str = "write.metadata.metrics.column._kafka.timestamp";

pub(crate) struct Config {
    /// Each with its route's pattern. It is empty for dynamic tables.
    pub tables: Vec<(Arc<str>, Option<Pattern>)>,
    /// The path of the route field. It is empty if each table gets each record.
    pub route: Vec<String>,
    pub creates: bool,
    pub rules: Rules,
    pub interval: Duration,
    pub is_built_in: bool,
    /// A file of a built-in table stays so long after its last use.
    pub min_age: Duration,
    /// The topic wants its rows removed at this age.
    pub retention_ms: Option<i64>,
    /// It is only known beside a retention.
    pub is_compacted: bool,
    pub memory_bytes: usize,
    pub create_properties: Properties,
    pub write_properties: Properties,
    /// By table. The empty name holds the default.
    branches: Properties,
    partitioning: BTreeMap<String, Vec<Term>>,
    /// Only a topic's connector has the id. The name counts only beside it.
    pub topic_id: Option<String>,
    pub topic: String,
}

impl Config {
    pub fn new(settings: &Settings) -> Result<Self, Finding> {
        let refuse = |setting: Setting, reason: &str| Err(Finding::new(setting.name, reason));
        let each = |setting| -> Properties {
            settings.each(setting).map(|(name, it)| (name.to_owned(), it.to_owned())).collect()
        };
        let (names, route) = (settings.list(TABLES), settings.get(ROUTE_FIELD));
        match (settings.flag(DYNAMIC), names.is_empty()) {
            _ if settings.flag(UPSERT) => return refuse(UPSERT, APPENDS_ONLY),
            (false, true) => return refuse(TABLES, "name a table, or enable dynamic tables"),
            (true, false) => return refuse(TABLES, "dynamic tables need no list; remove it"),
            (true, _) if route.is_none() => return refuse(ROUTE_FIELD, "dynamic tables need it"),
            _ => {}
        }
        let (patterns, mut tables) = (each(ROUTE_REGEX), Vec::<(Arc<str>, _)>::new());
        for name in names {
            check_name(name).map_err(|it| Finding::new(TABLES.name, it))?;
            if tables.iter().any(|it| *it.0 == *name) {
                return refuse(TABLES, "it names a table twice");
            }
            let wrong = |reason| Finding::new(ROUTE_REGEX.name.replace('*', name), reason);
            let pattern = patterns.get(name).map(|it| Pattern::whole(it)).transpose();
            let pattern = pattern.map_err(wrong)?;
            if pattern.is_some() != route.is_some() {
                return Err(wrong(format!("give it together with {}", ROUTE_FIELD.name)));
            }
            tables.push((name.into(), pattern));
        }
        let is_for_topic = settings.given().contains_key(TOPIC_MARKER);
        let is_built_in = settings.text(TYPE) == BUILT_IN_CATALOG;
        if is_built_in && !is_for_topic {
            return refuse(TYPE, "the built-in catalog holds only the tables of topics; use rest");
        } else if !is_built_in && settings.get(URI).is_none() {
            return refuse(URI, "it is required");
        }
        let mut partitioning = BTreeMap::new();
        let default = ("", settings.text(PARTITION_BY));
        for (table, text) in settings.each(TABLE_PARTITION_BY).chain([default]) {
            let setting = if table.is_empty() { PARTITION_BY } else { TABLE_PARTITION_BY };
            let wrong = |reason: String| {
                let fix = if is_for_topic {
                    format!("; change {TOPIC_PARTITION_BY}")
                } else {
                    String::new()
                };
                Finding::new(setting.name.replace('*', table), format!("{reason}{fix}"))
            };
            partitioning.insert(table.to_owned(), parse_terms(text).map_err(wrong)?);
        }
        for setting in [CREATE_PROPERTIES, WRITE_PROPERTIES] {
            let properties = each(setting);
            FileOptions::new(&properties).map_err(|it| Finding::new(setting.name, it))?;
            // The cleanup would remove the files of other tables from a shared directory.
            let path = ["write.data.path", "write.metadata.path"]
                .into_iter()
                .find(|it| properties.contains_key(*it));
            if let Some(name) = path.filter(|_| is_built_in) {
                return Err(Finding::new(
                    setting.name.replace('*', name),
                    "a built-in table keeps its files in its own directory",
                ));
            }
            for (name, only) in [("format-version", "2"), ("write.format.default", "parquet")] {
                if properties.get(name).is_some_and(|it| !it.eq_ignore_ascii_case(only)) {
                    let reason = format_args!("the sink writes only {only}");
                    return Err(Finding::new(setting.name.replace('*', name), reason));
                }
            }
        }
        let of_topic = |name| settings.given().get(name).filter(|_| is_for_topic);
        let millis = |name| {
            let number = of_topic(name).map(|it| it.parse::<i64>()).transpose();
            Ok(number.map_err(|it| Finding::new(name, it))?.filter(|it| *it >= 0))
        };
        let (history_ms, retention_ms) = (millis(TOPIC_HISTORY)?, millis(TOPIC_RETENTION)?);
        let (mut create_properties, mut write_properties) =
            (each(CREATE_PROPERTIES), each(WRITE_PROPERTIES));
        if is_for_topic {
            create_properties.entry(SHORT_HISTORY.0.into()).or_insert(SHORT_HISTORY.1.into());
        }
        write_properties.extend(history_ms.map(|it| (AGE_PROPERTY.into(), it.to_string())));
        write_properties.extend(retention_ms.map(|_| (TIME_METRICS.into(), "full".into())));
        let mut branches = each(TABLE_BRANCH);
        branches.insert(String::new(), settings.text(BRANCH).to_owned());
        let is_exact = is_for_topic || settings.flag(EXACT);
        let is_databricks = settings.text(URI).contains("/unity-catalog/");
        Ok(Self {
            tables,
            route: route.into_iter().flat_map(|it| it.split('.')).map(str::to_owned).collect(),
            creates: settings.flag(AUTO_CREATE),
            rules: Rules {
                evolves: settings.flag(EVOLVE) || is_exact,
                is_exact,
                converts: false,
                forces_optional: settings.flag(FORCE_OPTIONAL) || is_databricks,
                avoids_time: is_databricks,
                ignores_case: settings.flag(ANY_CASE),
                uses_defaults: settings.flag(USE_DEFAULTS),
                has_envelope: settings.text(LAYOUT) == "envelope",
            },
            interval: settings.millis(INTERVAL).unwrap_or_default(),
            is_built_in,
            min_age: settings.millis(MIN_AGE).unwrap_or_default(),
            memory_bytes: settings.value(MEMORY).unwrap_or(usize::MAX),
            retention_ms,
            is_compacted: of_topic(TOPIC_IS_COMPACTED).is_some(),
            create_properties,
            write_properties,
            branches,
            partitioning,
            topic_id: settings.given().get(TOPIC_MARKER).cloned(),
            topic: settings.given().get("topics").cloned().unwrap_or_default(),
        })
    }

    pub fn is_routed(&self) -> bool {
        !self.route.is_empty()
    }

    pub fn branch(&self, table: &str) -> &str {
        self.branches.get(table).or(self.branches.get("")).map_or("", String::as_str)
    }

    /// The setting from which a user knows the table's partitioning.
    pub fn partition_setting(&self, table: &str) -> String {
        if self.topic_id.is_some() {
            TOPIC_PARTITION_BY.to_owned()
        } else if self.partitioning.contains_key(table) {
            TABLE_PARTITION_BY.name.replace('*', table)
        } else {
            PARTITION_BY.name.to_owned()
        }
    }

    pub fn partitioning(&self, table: &str) -> &[Term] {
        self.partitioning.get(table).or(self.partitioning.get("")).map_or(&[], Vec::as_slice)
    }
}

/// A name may come from a record, and catalogs build directories from it.
pub(crate) fn check_name(name: &str) -> Result<(), String> {
    let is_odd = |it: char| it.is_control() || "/\\%".contains(it);
    let has_parts = name.contains('.') && !name.split('.').any(str::is_empty);
    match has_parts && name.len() <= NAME_BYTES_MAX && !name.contains(is_odd) {
        true => Ok(()),
        false => Err("write a table as NAMESPACE.NAME, without '/', '\\' and '%'".to_owned()),
    }
}
