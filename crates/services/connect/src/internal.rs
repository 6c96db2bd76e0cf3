//! Items for Headwater's own programs. They may change in any release.

use crate::Worker;
pub use crate::rest::ROUTES;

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
