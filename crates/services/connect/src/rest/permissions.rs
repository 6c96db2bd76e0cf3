//! The permission of each route. On a cluster with ACLs, the server rejects a request that this table lacks.

use headwater_http::Need::{Cluster, Connector, Handler, Login};
use headwater_http::Operation::{AlterConfigs, Delete, Describe, DescribeConfigs};
use headwater_http::{Need, Route};

const STATUS: Need = Connector(Describe);
const CONFIG: Need = Connector(DescribeConfigs);
const CHANGE: Need = Connector(AlterConfigs);
const TABLE: Need = Handler("READ on the table's topic");
const READ_ONLY: Need = Handler("always refused with 406");

const AUTHOR: &str = "the permissions for all that the connector uses";
const TRACES: &str = "DESCRIBE_CONFIGS to see traces, warnings and texts";
const OTHER_GROUP: &str = "READ on a sink's group, if that is overridden";

/// The routes of the REST API.
pub const ROUTES: &[Route] = &[
    Route::new("GET", "/", "get the version", Login),
    Route::new("GET", "/health", "get the worker's health", Login),
    Route::new(
        "GET",
        "/connectors",
        "list connectors",
        Handler("shows those with DESCRIBE, and their configs with DESCRIBE_CONFIGS"),
    ),
    Route::new(
        "POST",
        "/connectors",
        "create a connector",
        Handler("ALTER_CONFIGS on the connector"),
    )
    .and(AUTHOR),
    Route::new("GET", "/connectors/{connector}", "get a connector", CONFIG),
    Route::new("DELETE", "/connectors/{connector}", "delete a connector", Connector(Delete)),
    Route::new("GET", "/connectors/{connector}/config", "get a connector's config", CONFIG),
    Route::new("PUT", "/connectors/{connector}/config", "configure a connector", CHANGE)
        .and(AUTHOR),
    Route::new("PATCH", "/connectors/{connector}/config", "change a connector's config", CHANGE)
        .and(AUTHOR),
    Route::new("GET", "/connectors/{connector}/status", "get a connector's status", STATUS)
        .and(TRACES),
    Route::new("GET", "/connectors/{connector}/tasks", "get the configs of tasks", CONFIG),
    Route::new("GET", "/connectors/{connector}/tasks/{task}/status", "get a task's status", STATUS)
        .and(TRACES),
    Route::new("POST", "/connectors/{connector}/tasks/{task}/restart", "restart a task", CHANGE),
    Route::new("POST", "/connectors/{connector}/restart", "restart a connector", CHANGE),
    Route::new("PUT", "/connectors/{connector}/pause", "pause a connector", CHANGE),
    Route::new("PUT", "/connectors/{connector}/resume", "resume a connector", CHANGE),
    Route::new("PUT", "/connectors/{connector}/stop", "stop a connector", CHANGE),
    Route::new("GET", "/connectors/{connector}/topics", "list a connector's topics", STATUS)
        .and("shows the topics with DESCRIBE"),
    Route::new("PUT", "/connectors/{connector}/topics/reset", "reset a connector's topics", CHANGE),
    Route::new("GET", "/connectors/{connector}/offsets", "get a connector's offsets", CONFIG)
        .and("DESCRIBE on a sink's group, if that is overridden"),
    Route::new("PATCH", "/connectors/{connector}/offsets", "alter a connector's offsets", CHANGE)
        .and(OTHER_GROUP),
    Route::new("DELETE", "/connectors/{connector}/offsets", "reset a connector's offsets", CHANGE)
        .and(OTHER_GROUP),
    Route::new("GET", "/connectors/{connector}/tables", "describe a source's tables", CONFIG)
        .and("shows the fields of the topics with READ"),
    Route::new("POST", "/connectors/{connector}/verify", "verify a connector", CONFIG)
        .and("READ on each compared topic"),
    Route::new("POST", "/connectors/{connector}/replay", "replay a table's dead letters", CHANGE)
        .and("READ on the table's topic; to trust the dead letters also WRITE, and READ on their topic"),
    Route::new("POST", "/connectors/{connector}/verify-table", "verify a table, and fill or accept its gaps", CHANGE)
        .and("READ on the table's topic"),
    Route::new("POST", "/connectors/{connector}/take-over", "take a table over", CHANGE),
    Route::new("GET", "/connector-plugins", "list plugins", Login),
    Route::new("GET", "/connector-plugins/{class}/config", "get a plugin's settings", Login),
    Route::new(
        "PUT",
        "/connector-plugins/{class}/config/validate",
        "validate a connector's config",
        Handler("the same as to create that connector"),
    ),
    Route::new("GET", "/admin/loggers", "list log levels", Cluster(DescribeConfigs)),
    Route::new("GET", "/admin/loggers/{logger}", "get a log level", Cluster(DescribeConfigs)),
    Route::new("PUT", "/admin/loggers/{logger}", "set a log level", Cluster(AlterConfigs)),
    Route::new("GET", "/iceberg/v1/config", "get the Iceberg catalog's config", Login),
    Route::new("GET", "/iceberg/v1/namespaces", "list Iceberg namespaces", Login),
    Route::new("GET", "/iceberg/v1/namespaces/{namespace}", "get an Iceberg namespace", Login),
    Route::new(
        "GET",
        "/iceberg/v1/namespaces/{namespace}/tables",
        "list Iceberg tables",
        Handler("shows those with READ on their topic"),
    ),
    Route::new(
        "GET",
        "/iceberg/v1/namespaces/{namespace}/tables/{table}",
        "load an Iceberg table",
        Handler("READ on the table's topic, and on `@deleted:TOPIC` if that topic was created again"),
    ),
    Route::new(
        "POST",
        "/iceberg/v1/namespaces/{namespace}/tables/{table}/metrics",
        "report a scan of an Iceberg table",
        TABLE,
    )
    .quiet(),
    Route::new("POST", "/iceberg/{*path}", "change the Iceberg catalog", READ_ONLY),
    Route::new("DELETE", "/iceberg/{*path}", "delete from the Iceberg catalog", READ_ONLY),
    Route::new("GET", "/iceberg/{*path}", "get another Iceberg resource", Handler("always 404")),
];

#[cfg(test)]
mod tests {
    use super::ROUTES;
    use crate::rest::route::Route;
    use std::collections::BTreeSet;

    /// Tries each method on each path that the router's own words can form.
    #[test]
    fn the_router_and_the_table_have_the_same_routes() {
        let literals = include_str!("route.rs").split('"').skip(1).step_by(2);
        let is_word = |it: &&str| it.bytes().all(|it| it.is_ascii_lowercase() || it == b'-');
        let words: BTreeSet<&str> = literals.filter(is_word).filter(|it| !it.is_empty()).collect();
        let filled = |path: &str| {
            let segments = path.split('/').map(|it| if it.starts_with('{') { "1" } else { it });
            segments.collect::<Vec<_>>().join("/")
        };
        let own = ROUTES.iter().filter(|it| !it.path.starts_with(crate::rest::catalog::PREFIX));
        let table: BTreeSet<_> = own.map(|it| (it.method, filled(it.path))).collect();
        let mut paths = BTreeSet::new();
        for (_, path) in &table {
            let parents = path.match_indices('/').map(|(at, _)| &path[..at]);
            for parent in parents.chain([path.trim_end_matches('/')]) {
                // A word in the place of a name only repeats that name's route.
                let takes_name = table.iter().any(|it| it.1.starts_with(&format!("{parent}/1")));
                let children = words.iter().filter(|_| !takes_name).chain(&["1"]);
                paths.extend(children.map(|word| format!("{parent}/{word}")));
            }
            paths.insert(path.clone());
        }
        for path in paths {
            for method in ["GET", "POST", "PUT", "PATCH", "DELETE"] {
                let is_served =
                    Route::new(&method.parse().unwrap(), &path.parse().unwrap()).is_ok();
                assert_eq!(is_served, table.contains(&(method, path.clone())), "{method} {path}");
            }
        }
    }
}
