//! The permission of each route. The table in `access` has those of the statements.

use super::INSERTS_PATH;
use crate::persistent::statistics;
use crate::transient;
use headwater_http::{Need, Operation, Route};

const OF_STATEMENT: Need = Need::Handler("that of each statement");
const OWN_COMMANDS: Need = Need::Handler("shows the caller's own; all with ALTER on the cluster");

/// All routes of the server.
pub const ROUTES: &[Route] = &[
    Route::new("GET", "/", "describe the server", Need::Login),
    Route::new("GET", "/info", "describe the server", Need::Login),
    Route::new("GET", "/healthcheck", "check the server's health", Need::Login),
    Route::new("GET", "/v1/metadata", "describe the service", Need::Login),
    Route::new("GET", "/v1/metadata/id", "describe the service", Need::Login),
    Route::new("GET", "/clusterStatus", "list the servers", Need::Cluster(Operation::Describe)),
    Route::new("GET", "/is_valid_property/{name}", "check a setting's name", Need::Login),
    Route::new("GET", "/status", "list commands", OWN_COMMANDS),
    Route::new("GET", "/status/{*id}", "describe a command", OWN_COMMANDS),
    Route::new("POST", "/ksql", "run statements", OF_STATEMENT).quiet(),
    Route::new("POST", "/query", "run a query", OF_STATEMENT).quiet(),
    Route::new("POST", "/query-stream", "run a query", OF_STATEMENT).quiet(),
    Route::new("POST", "/close-query", "end a push query", Need::Handler("only the caller's own")),
    Route::new("POST", INSERTS_PATH, "insert rows", Need::Handler("WRITE on the target's topic")),
    Route::new(
        "POST",
        transient::PEER_PATH,
        "read rows for another server",
        Need::Handler("READ on the table's topic"),
    )
    .quiet(),
    Route::new(
        "GET",
        statistics::PEER_PATH,
        "read statistics for another server",
        Need::Handler("shows the queries that `LIST QUERIES` shows"),
    ),
];
