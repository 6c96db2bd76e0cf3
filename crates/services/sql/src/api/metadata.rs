//! The routes from which ksqlDB's tools learn about the service and its settings.

use super::{API_VERSION, Server};
use crate::refusal::{Outcome, as_json};
use crate::session::check_name;
use crate::shared::{Shared, now_ms};
use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::response::Response;
use serde_json::{Map, Value as Json, json};

pub(super) async fn all(State(shared): Server) -> Response {
    as_json(StatusCode::OK, &json!({"version": API_VERSION, "clusterId": cluster_id(&shared)}))
}

pub(super) async fn id(State(shared): Server) -> Response {
    as_json(StatusCode::OK, &cluster_id(&shared))
}

fn cluster_id(shared: &Shared) -> Json {
    let clusters =
        json!({"kafka-cluster": shared.cluster_id, "ksql-cluster": shared.config.service_id});
    json!({"id": "", "scope": {"path": [], "clusters": clusters}})
}

pub(super) async fn cluster_status(State(shared): Server) -> Response {
    let status = |is_alive: bool| {
        json!({
            "hostAlive": is_alive,
            "lastStatusUpdateMs": now_ms(),
            "activeStandbyPerQuery": {},
            "hostStoreLags": {"stateStoreLags": {}, "updateTimeMs": 0},
        })
    };
    let (known, reachable) = (shared.queries.known_peers(), shared.queries.reachable_peers());
    let mut servers: Map<_, _> =
        known.iter().map(|peer| (peer.clone(), status(reachable.contains(peer)))).collect();
    servers.insert(shared.address.clone(), status(true));
    as_json(StatusCode::OK, &json!({"clusterStatus": servers}))
}

/// ksqlDB's shell asks this before each `SET`.
pub(super) async fn is_valid_property(
    State(shared): Server,
    Path(name): Path<String>,
) -> Outcome<Response> {
    check_name(&shared, &name)?;
    Ok(as_json(StatusCode::OK, &true.into()))
}
