//! The worker's catalog, and the rule that only a topic's connector gets it.
//!
//! A stored connector names the warehouse of its table, and keeps that name until it is deleted. A worker with another
//! warehouse fails the connector. So a second worker, a lost volume or a mistyped prefix never starts a second table.

use super::config::{CLASS, is_managed};
use super::life::Identity;
use super::location::Location;
use crate::config::joined;
use crate::plugins::{Plugin, Plugins};
use headwater_connector::internal::{BUILT_IN_CATALOG, READ_ONLY, Warehouse};
use headwater_connector::{Finding, Kind, Properties, Setting, Settings};
use headwater_settings::full_name;
use headwater_types::drill::is_drill;
use std::path::PathBuf;
use std::sync::Arc;

/// The identity of the warehouse in a stored config. A table in an external catalog has none.
pub(crate) const WAREHOUSE_ID: &str = "headwater.iceberg.warehouse";

const PREFIX: &str = "iceberg.catalog.";
const URI: &str = "iceberg.catalog.uri";
const TYPE: &str = "iceberg.catalog.type";
const SINK_WAREHOUSE: &str = "iceberg.catalog.warehouse";

/// Readers get these settings of the storage. None of them is secret.
const FOR_READERS: [&str; 3] = ["client.region", "s3.endpoint", "s3.path-style-access"];

pub(crate) const WAREHOUSE: Setting = Setting::text(
    "iceberg.warehouse",
    "The built-in catalog keeps the topics' tables here: s3://BUCKET/PREFIX, or a local directory if there is only one worker.",
);
pub(super) const CATALOG: Setting = Setting::new(
    "iceberg.catalog.*",
    Kind::Password,
    "A setting of the catalog for the topics that have headwater.iceberg.mode, as in the Iceberg sink.",
);
pub(super) const CREATE_PROPERTIES: Setting =
    Setting::text("iceberg.tables.auto-create-props.*", "A property of the topics' new tables.");
pub(super) const WRITE_PROPERTIES: Setting =
    Setting::text("iceberg.tables.write-props.*", "Overrides a property of the topics' tables.");

/// It has no `Debug`, because the settings hold keys.
#[derive(Clone)]
pub(crate) struct Catalog {
    /// The settings that the worker adds to a topic's connector.
    settings: Properties,
    /// It is `None` for an external catalog.
    pub location: Option<Location>,
    /// The value of [`WAREHOUSE_ID`], once the worker has started.
    pub id: Option<String>,
    /// The first log directory of the worker's own node, if it has one.
    pub log_directory: Option<PathBuf>,
    /// It is empty until the worker has started.
    pub identity: Arc<Identity>,
}

impl Catalog {
    /// Gives `None` for a worker without a catalog.
    pub fn new(worker: &Settings) -> Result<Option<Self>, Finding> {
        let mut settings = worker.given().clone();
        let passed = [CATALOG, CREATE_PROPERTIES, WRITE_PROPERTIES];
        settings.retain(|name, _| passed.iter().any(|it| it.has_name(name)));
        refuse_built_in(&settings)?;
        let has = |name: &str| settings.get(name).is_some_and(|it| !it.trim().is_empty());
        let Some(text) = worker.get(WAREHOUSE) else {
            if has(URI) {
                settings.entry(TYPE.to_owned()).or_insert_with(|| "rest".to_owned());
                return Ok(Some(Self::at(settings, None)));
            }
            let fix = format!("it needs {URI}, or {WAREHOUSE} for the built-in catalog");
            let stray = settings.keys().find(|it| it.starts_with(PREFIX));
            return stray.map_or(Ok(None), |name| Err(Finding::new(name, fix)));
        };
        if let Some(name) = [URI, TYPE, SINK_WAREHOUSE].into_iter().find(|it| has(it)) {
            let fix = format!(
                "it turns on the built-in catalog, but {name} is for an external one: remove one of them"
            );
            return Err(Finding::new(WAREHOUSE.name, fix));
        }
        let location = Location::parse(text).map_err(|it| Finding::new(WAREHOUSE.name, it))?;
        settings.insert(TYPE.to_owned(), BUILT_IN_CATALOG.to_owned());
        settings.insert(SINK_WAREHOUSE.to_owned(), location.url().to_owned());
        // It stays until the worker knows that its cluster is no drill.
        settings.insert(READ_ONLY.to_owned(), "true".to_owned());
        Ok(Some(Self::at(settings, Some(location))))
    }

    fn at(settings: Properties, location: Option<Location>) -> Self {
        Self { settings, location, id: None, log_directory: None, identity: Arc::default() }
    }

    pub fn is_read_only(&self) -> bool {
        self.settings.contains_key(READ_ONLY)
    }

    /// Opens the built-in catalog. It uses no network, and changes nothing.
    pub fn open(&self, plugins: &Plugins) -> Result<Option<Arc<dyn Warehouse>>, String> {
        if self.location.is_none() {
            return Ok(None);
        }
        let Plugin::Sink(sink) = plugins.find(CLASS).map_err(|it| it.message)? else {
            return Err(format!("{CLASS} is not a sink"));
        };
        let settings =
            Settings::parse(sink.settings(), &self.settings).map_err(|it| joined(&it))?;
        sink.open_warehouse(&settings).map(Some).map_err(|it| it.to_string())
    }

    /// Reads the identities of the warehouse and the cluster. Outside a drill it allows writes, and creates a missing
    /// directory.
    pub async fn identify(
        &mut self,
        cluster_id: Option<&str>,
        bootstrap: &str,
        is_standalone: bool,
    ) -> Result<(), String> {
        let Some(location) = self.location.clone() else { return Ok(()) };
        let may_write = cluster_id.is_some_and(|it| !it.is_empty() && !is_drill(it));
        let (directory, bootstrap) = (self.log_directory.clone(), bootstrap.to_owned());
        let read = move || {
            let identity = Identity::new(directory.as_deref(), &bootstrap, is_standalone);
            let id = if may_write { location.identify() } else { location.identify_unchanged() };
            (id, identity)
        };
        let (id, identity) =
            tokio::task::spawn_blocking(read).await.map_err(|it| it.to_string())?;
        (self.id, self.identity) = (Some(id?), Arc::new(identity));
        if may_write {
            self.settings.remove(READ_ONLY);
        }
        Ok(())
    }

    /// The settings with which a reader finds the storage.
    pub fn for_readers(&self) -> Properties {
        let entry = |name: &str| {
            let value = self.settings.get(&format!("{PREFIX}{name}"))?.trim();
            // A URL may have a password.
            (!value.is_empty() && !value.contains('@')).then(|| (name.to_owned(), value.to_owned()))
        };
        FOR_READERS.into_iter().filter_map(entry).collect()
    }

    /// Fails if a topic's connector writes its table somewhere else.
    pub fn check_warehouse(&self, config: &Properties) -> Result<(), Finding> {
        let ids = [config.get(WAREHOUSE_ID), self.id.as_ref()];
        let [stored, own] = ids.map(|it| it.map_or("an external catalog", String::as_str));
        if stored == own {
            return Ok(());
        }
        let name = config.get("name").map_or("NAME", String::as_str);
        let message = format!(
            "the table is in {stored}, but this worker uses {own}. All workers need the same catalog, and a local \
             directory serves only one worker. To switch catalogs, run `headwater connector delete {name}`; a new \
             table gets only the records that the topic still has"
        );
        Err(Finding::new(WAREHOUSE.name, message))
    }
}

/// Gives the worker's catalog to the connector of a topic. Any other config stays as it is.
pub(crate) fn add_catalog(
    catalog: Option<&Catalog>,
    mut config: Properties,
) -> Result<Properties, Finding> {
    if !is_managed(&config) {
        return refuse_built_in(&config).map(|()| config);
    }
    let Some(catalog) = catalog else {
        let fix = "this worker has no catalog: give all workers the same iceberg.* settings";
        let name = if config.contains_key(WAREHOUSE_ID) { WAREHOUSE.name } else { URI };
        return Err(Finding::new(name, fix));
    };
    catalog.check_warehouse(&config)?;
    config.retain(|name, _| !name.starts_with(PREFIX));
    config.extend(catalog.settings.clone());
    Ok(config)
}

/// The new config of a topic's connector, with the warehouse of the stored one.
pub(crate) fn keep_warehouse(mut config: Properties, stored: Option<&Properties>) -> Properties {
    if let Some(stored) = stored {
        config.remove(WAREHOUSE_ID);
        config.extend(stored.get(WAREHOUSE_ID).map(|id| (WAREHOUSE_ID.to_owned(), id.clone())));
    }
    config
}

/// With this type the sink may write to any directory, so only the worker sets it.
fn refuse_built_in(config: &Properties) -> Result<(), Finding> {
    if config.get(TYPE).is_some_and(|it| it.trim().eq_ignore_ascii_case(BUILT_IN_CATALOG)) {
        let setting = full_name("connect", "iceberg.warehouse");
        let fix = format!(
            "only topics use the built-in catalog: set the worker's {setting}, and the topic's headwater.iceberg.mode"
        );
        return Err(Finding::new(TYPE, fix));
    }
    Ok(())
}
