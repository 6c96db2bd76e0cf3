//! Items for Headwater's own programs. They may change in any release.

use crate::Worker;
use crate::connector_config::{COMMON, SINK, SOURCE};
use crate::plugins::Plugin;
pub use crate::rest::ROUTES;
pub use headwater_connector::internal::parse_with_repeats;

/// [`Worker::check_clients`] with the warnings as findings.
pub fn check_clients(worker: &Worker) -> Result<Vec<crate::Finding>, String> {
    worker.client_findings()
}

/// The errors of a new connector's config, as far as they show without the network.
pub fn check_new(worker: &Worker, config: &crate::Properties) -> Vec<crate::Finding> {
    worker.checked(config).map_or_else(|errors| errors, |it| it.of_new_config().errors)
}

/// The class and the table of each connector, converter, transform and predicate, after its type in the REST API.
pub fn tables(worker: &Worker) -> Vec<(&'static str, &'static str, Vec<crate::Setting>)> {
    let mut tables = Vec::new();
    for plugin in worker.plugins.all() {
        let (role, shared) = match plugin {
            Plugin::Source(_) => ("source", SOURCE),
            Plugin::Sink(_) => ("sink", SINK),
        };
        let class = plugin.connector().classes().first().copied().unwrap_or_default();
        tables.push((role, class, [COMMON, shared, plugin.connector().settings()].concat()));
    }
    let helpers = crate::reference::helpers().into_iter();
    tables.extend(helpers.map(|it| (it.role, it.class, it.settings.to_vec())));
    tables
}

/// If a config names one of `classes` and the worker lacks it, the error ends with `advice`.
pub fn advise_if_missing(worker: &mut Worker, classes: &'static [&'static str], advice: String) {
    worker.plugins.add_optional(classes, advice);
}

/// A client of the service's brokers, with the service's login.
pub fn admin(config: &crate::WorkerConfig) -> headwater_client::AdminClient {
    headwater_client::AdminClient::on(config.connect.client())
}

/// Whether `iceberg.warehouse` contains this URL or directory, or lies inside it.
pub fn warehouse_overlaps(config: &crate::WorkerConfig, other: &str) -> bool {
    config.warehouse().is_some_and(|it| it.overlaps(other))
}

/// Whether `iceberg.warehouse` is a local directory.
pub fn has_local_warehouse(config: &crate::WorkerConfig) -> bool {
    config.warehouse().is_some_and(|it| it.directory().is_some())
}

/// Names a log directory of the worker's own node. With it the node keeps its tables when its addresses change.
pub fn set_log_directory(config: &mut crate::WorkerConfig, directory: Option<std::path::PathBuf>) {
    if let Some(tables) = &mut config.tables {
        tables.catalog.log_directory = directory;
    }
}
