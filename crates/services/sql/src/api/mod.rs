//! The routes of ksqlDB's REST API.

mod inserts;
mod metadata;
mod routes;

pub use routes::ROUTES;

use crate::access::{Caller, SERVICE};
use crate::limits::{CATCH_UP_TIME_MAX, TOPICS_INTERVAL};
use crate::persistent::statistics;
use crate::refusal::{Outcome, Refusal, as_json};
use crate::session::{Request, Session};
use crate::shared::Shared;
use crate::statements::Script;
use crate::transient::{self, Layout};
use axum::extract::{Path, State};
use axum::http::request::Parts;
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use axum::routing::{MethodRouter, get, post};
use axum::{Extension, Router};
use bytes::Bytes;
use headwater_client::admin::DescribeCluster;
use headwater_client::internal::Page;
use headwater_formats::{invalid_utf8_texts, replaced_surrogates};
use headwater_http::{Memory, Service, sender_of, shortened};
use headwater_sql_plan::pull::Form;
use headwater_streams::internal::invalid_header_names;
use serde::de::DeserializeOwned;
use serde_json::{Map, json};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use tokio::time::timeout;

/// The release of ksqlDB whose API the server has. Clients choose their requests by it.
const API_VERSION: &str = "0.29.0";
pub(crate) const INSERTS_PATH: &str = "/inserts-stream";

type Server = State<Arc<Shared>>;

pub(crate) fn service(shared: &Arc<Shared>) -> Service {
    // A handler without an entry in the table is not served.
    let router = ROUTES
        .iter()
        .filter_map(|route| Some((route.path, handler(route.path)?)))
        .fold(Router::new(), |router, (path, handler)| router.route(path, handler))
        .fallback(async || Refusal::new(40400, "the server has no such path"))
        .with_state(Arc::clone(shared));
    let [measured, budgeted, of_catalog, of_pushes] = [(); 4].map(|()| Arc::clone(shared));
    let catalog_bytes = move || {
        let content = budgeted.catalogue.now();
        budgeted.budgets.catalog_bytes(&content.catalog, content.records_bytes(&[]))
    };
    let catalog_holders = move || {
        let content = of_catalog.catalogue.now();
        of_catalog.budgets.catalog_holders(&content.catalog, content.records_bytes(&[]))
    };
    Service::new(SERVICE, router)
        .guarded(shared.authorizer.clone(), ROUTES)
        .with_http2()
        .with_estimate(crate::memory::estimate)
        .metrics(move |out| out.push_str(&metrics(&measured).to_string()))
        .with_account(shared.budgets.transient.clone(), Vec::new)
        .with_account(shared.budgets.pushes.clone(), move || of_pushes.pushes.holders())
        .with_state(shared.budgets.catalog.clone(), catalog_bytes, catalog_holders)
        .in_pieces(|path| path == INSERTS_PATH)
        .errors(|status, text| refusal(status, text).into_response())
}

fn handler(path: &str) -> Option<MethodRouter<Arc<Shared>>> {
    Some(match path {
        "/" | "/info" => get(info),
        "/healthcheck" => get(health),
        "/v1/metadata" => get(metadata::all),
        "/v1/metadata/id" => get(metadata::id),
        "/clusterStatus" => get(metadata::cluster_status),
        "/is_valid_property/{name}" => get(metadata::is_valid_property),
        "/status" => get(statuses),
        "/status/{*id}" => get(status),
        "/ksql" => post(statements),
        "/query" | "/query-stream" => post(query),
        "/close-query" => post(close_query),
        INSERTS_PATH => post(inserts::handle),
        transient::PEER_PATH => post(for_peer),
        statistics::PEER_PATH => get(own_statistics),
        _ => return None,
    })
}

/// An error of the HTTP server, with ksqlDB's code.
fn refusal(status: StatusCode, text: &str) -> Refusal {
    Refusal::new(u32::from(status.as_u16()) * 100, text)
}

fn read<T: DeserializeOwned>(body: &[u8]) -> Outcome<T> {
    serde_json::from_slice(body).map_err(|error| {
        Refusal::bad_request(format_args!("the body is not as expected: {}", shortened(error)))
    })
}

/// Reads a request, and waits for the command that it names.
async fn begin(shared: &Shared, caller: Caller, body: &[u8]) -> Outcome<(String, Session)> {
    let request: Request = read(body)?;
    if let Some(number) = request.command_sequence_number.and_then(|it| u64::try_from(it).ok()) {
        let mut content = shared.catalogue.content.clone();
        let reached = async { content.wait_for(|it| it.sequence >= number).await.is_ok() };
        if timeout(CATCH_UP_TIME_MAX, reached).await != Ok(true) {
            let message = format!("the server has not reached commandSequenceNumber {number}");
            return Err(Refusal::new(50301, message));
        }
    }
    let session = Session::of(shared, caller, &request)?;
    Ok((request.sql, session))
}

async fn statements(
    State(shared): Server,
    Extension(memory): Extension<Memory>,
    caller: Caller,
    head: Parts,
    body: Bytes,
) -> Outcome<Response> {
    let (script, session) = begin(&shared, caller, &body).await?;
    let authorization = head.headers.get(header::AUTHORIZATION);
    let work =
        Script { shared: &shared, session, authorization, without_tombstones: Default::default() };
    Ok(work.run(&script, &memory).await)
}

async fn query(
    State(shared): Server,
    caller: Caller,
    request: axum::extract::Request,
) -> Outcome<Response> {
    // The extractor of the head would copy it. The HTTP server has limited the body.
    let (head, body) = request.into_parts();
    let body = axum::body::to_bytes(body, usize::MAX).await.map_err(Refusal::bad_request)?;
    let (sql, session) = begin(&shared, caller, &body).await?;
    let layout = layout(&head);
    let answer = transient::ask(shared, session, head, &sql, layout).await;
    Ok(answer.unwrap_or_else(|refusal| refusal.of_statement(&sql, Vec::new())))
}

/// The path and the header `Accept` choose the form of an answer.
fn layout(head: &Parts) -> Layout {
    let accept =
        head.headers.get(header::ACCEPT).and_then(|it| it.to_str().ok()).unwrap_or_default();
    let usual = if head.uri.path() == "/query" { Form::Query } else { Form::QueryStream };
    let (form, is_array) = match accept.split([',', ';']).next().unwrap_or_default().trim() {
        "application/vnd.ksql.v1+protobuf" => (Form::Protobuf, true),
        "application/vnd.ksql.v1+json" => (Form::Query, true),
        "application/json" => (usual, true),
        transient::LINES => (usual, false),
        _ => (usual, usual == Form::Query),
    };
    Layout { form, is_array }
}

async fn for_peer(
    State(shared): Server,
    caller: Caller,
    head: Parts,
    body: Bytes,
) -> Outcome<Response> {
    let (sql, session) = begin(&shared, caller, &body).await?;
    transient::answer_peer(shared, session, &sql, read(&body)?, sender_of(&head)).await
}

async fn own_statistics(State(shared): Server, caller: Caller, head: Parts) -> Response {
    if let Some(sender) = sender_of(&head)
        && shared.queries.is_stranger(&sender).await
    {
        return Refusal::unavailable("the asking server is in no query's group").into_response();
    }
    let (mut all, visible) = (statistics::local(&shared), caller.visible(&shared.catalogue.now()));
    let shown = visible.queries().filter_map(|query| all.remove_entry(&query.id));
    as_json(StatusCode::OK, &json!(shown.collect::<BTreeMap<_, _>>()))
}

async fn close_query(State(shared): Server, caller: Caller, body: Bytes) -> Outcome<Response> {
    #[derive(serde::Deserialize)]
    struct Close {
        #[serde(rename = "queryId")]
        id: String,
    }
    let Close { id } = read(&body)?;
    match shared.pushes.close(&id, caller.principal()) {
        true => Ok(StatusCode::OK.into_response()),
        false => {
            Err(Refusal::bad_request(format_args!("you have no push query {id} on this server")))
        }
    }
}

async fn info(State(shared): Server) -> Response {
    let info = json!({
        "version": API_VERSION,
        "headwaterVersion": env!("CARGO_PKG_VERSION"),
        "kafkaClusterId": shared.cluster_id,
        "ksqlServiceId": shared.config.service_id,
        "serverStatus": "RUNNING",
    });
    as_json(StatusCode::OK, &json!({"KsqlServerInfo": info}))
}

async fn health(State(shared): Server) -> Response {
    let cluster =
        timeout(TOPICS_INTERVAL, shared.admin.describe_cluster(DescribeCluster::default()));
    let (cluster, follows) = tokio::join!(cluster, shared.catalogue.catch_up());
    let has_kafka = matches!(cluster, Ok(Ok(_)));
    let details = json!({
        "metastore": {"isHealthy": true},
        "kafka": {"isHealthy": has_kafka},
        "commandRunner": {"isHealthy": follows},
    });
    let is_healthy = has_kafka && follows;
    let status = if is_healthy { StatusCode::OK } else { StatusCode::SERVICE_UNAVAILABLE };
    as_json(status, &json!({"isHealthy": is_healthy, "details": details}))
}

async fn statuses(State(shared): Server, caller: Caller) -> Response {
    let all: Map<_, _> =
        shared.commands.of(&caller).into_keys().map(|id| (id, "SUCCESS".into())).collect();
    as_json(StatusCode::OK, &json!({"commandStatuses": all}))
}

async fn status(
    State(shared): Server,
    caller: Caller,
    Path(id): Path<String>,
) -> Outcome<Response> {
    let found = shared
        .commands
        .of(&caller)
        .into_iter()
        .find(|it| it.0.replace('`', "") == id.replace('`', ""));
    let (_, message) =
        found.ok_or_else(|| Refusal::new(40400, "this server ran no such command"))?;
    Ok(as_json(StatusCode::OK, &json!({"status": "SUCCESS", "message": message})))
}

fn metrics(shared: &Shared) -> Page {
    let (content, mut page) = (shared.catalogue.now(), Page::default());
    let mut counts = BTreeMap::from([("RUNNING", 0), ("PAUSED", 0), ("ERROR", 0)]);
    for slot in content.catalog.queries().filter_map(|query| shared.queries.slot(&query.id)) {
        *counts.entry(slot.state()).or_default() += 1;
    }
    for (state, count) in counts {
        page.add("headwater_sql_queries", &[("state", state)], count);
    }
    statistics::add_metrics(shared, &mut page);
    for (name, value) in [
        ("headwater_sql_reachable_peers", shared.queries.reachable_peers().len() as u64),
        ("headwater_sql_push_queries", shared.pushes.count() as u64),
        ("headwater_sql_damaged_objects", content.catalog.damaged().count() as u64),
        ("headwater_sql_push_rows_late_total", shared.pushes.drops.late.load(Ordering::Relaxed)),
        (
            "headwater_sql_push_rows_skipped_total",
            shared.pushes.drops.skipped.load(Ordering::Relaxed),
        ),
        ("headwater_sql_bad_rows_total", shared.log.count.load(Ordering::Relaxed)),
        ("headwater_sql_invalid_utf8_texts_total", invalid_utf8_texts() + invalid_header_names()),
        ("headwater_sql_replaced_surrogates_total", replaced_surrogates()),
    ] {
        page.add(name, &[], value);
    }
    page.describe(include_str!("../metrics.md"));
    page
}
