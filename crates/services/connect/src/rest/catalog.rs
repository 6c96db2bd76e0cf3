//! Serves the built-in catalog through Iceberg's REST protocol, for reading only.
//!
//! A table has the ACLs of its topic's name, also after the topic is deleted. The store gets only the worker's own
//! namespace and names that belong to a valid topic, so no request leaves the warehouse.
//!
//! `load` answers the request for one table, `document` writes the body, and `in_flight` bounds the memory.

mod document;
mod in_flight;
mod load;

use super::answer::json_answer;
use crate::config::WorkerConfig;
use crate::herder::Herder;
use crate::iceberg::TableRules;
use crate::task::Secrets;
use axum::http::request::Parts;
use axum::http::{Method, StatusCode};
use axum::response::{IntoResponse, Response};
use headwater_client::AdminClient;
use headwater_connector::internal::Warehouse;
use headwater_connector::{Error, Json, json};
use headwater_http::{Operation, Permissions, Resource};
use headwater_operations::iceberg::table_name;
use headwater_settings::full_name;
use in_flight::InFlight;
use percent_encoding::percent_decode_str;
use std::fmt::Display;
use std::sync::Arc;

pub(super) const PREFIX: &str = "/iceberg/";

/// Kafka's limit.
const TOPIC_BYTES_MAX: usize = 249;

/// It separates the levels of a namespace in a request.
const SEPARATOR: char = '\u{1f}';

/// The metrics report is left out, so that newer clients do not send it.
const ENDPOINTS: [&str; 6] = [
    "GET /v1/{prefix}/namespaces",
    "GET /v1/{prefix}/namespaces/{namespace}",
    "HEAD /v1/{prefix}/namespaces/{namespace}",
    "GET /v1/{prefix}/namespaces/{namespace}/tables",
    "GET /v1/{prefix}/namespaces/{namespace}/tables/{table}",
    "HEAD /v1/{prefix}/namespaces/{namespace}/tables/{table}",
];

pub(crate) struct CatalogApi {
    rules: TableRules,
    warehouse: Arc<dyn Warehouse>,
    herder: Herder,
    secrets: Secrets,
    admin: AdminClient,
    in_flight: InFlight,
}

pub(super) async fn answer(
    api: Option<&CatalogApi>,
    caller: &Permissions,
    request: &Parts,
) -> Response {
    let Some(api) = api else {
        let setting = full_name("connect", "iceberg.warehouse");
        let reason = format!("This worker has no built-in catalog: set {setting}");
        return error_answer(StatusCode::NOT_FOUND, &reason);
    };
    match api.route(caller, request).await {
        Ok(response) if request.method == Method::HEAD && response.status().is_success() => {
            StatusCode::NO_CONTENT.into_response()
        }
        Ok(response) => response,
        Err(failure) => failure.into_response(),
    }
}

pub(super) fn error_answer(status: StatusCode, message: &str) -> Response {
    Failure::new(status, message).into_response()
}

impl CatalogApi {
    pub fn new(
        config: &WorkerConfig,
        warehouse: Arc<dyn Warehouse>,
        herder: Herder,
    ) -> Option<Self> {
        let (rules, secrets) = (config.tables.clone()?, config.all_secrets());
        let admin = AdminClient::on(config.connect.client().with_own_connections());
        let in_flight = InFlight::new(crate::memory::catalog_bytes());
        Some(Self { rules, warehouse, herder, secrets, admin, in_flight })
    }

    pub(super) fn cut_responses(&self) -> u64 {
        self.in_flight.cut_count()
    }

    async fn route(&self, caller: &Permissions, request: &Parts) -> Result<Response, Failure> {
        let path = request.uri.path().trim_matches('/').split('/').skip(1);
        let path: Vec<_> = path.map(|it| percent_decode_str(it).decode_utf8_lossy()).collect();
        let path: Vec<&str> = path.iter().map(|it| &**it).collect();
        let method = if request.method == Method::HEAD { "GET" } else { request.method.as_str() };
        let body = match (method, path.as_slice()) {
            ("GET", ["v1", "config"]) => self.config(),
            ("GET", ["v1", "namespaces"]) => {
                self.namespaces(request.uri.query().unwrap_or_default())?
            }
            ("GET", ["v1", "namespaces", namespace]) => {
                json!({"namespace": self.levels(namespace)?, "properties": {}})
            }
            ("GET", ["v1", "namespaces", namespace, "tables"]) => {
                self.tables(caller, namespace).await?
            }
            ("GET", ["v1", "namespaces", namespace, "tables", table]) => {
                return self.load(caller, request, namespace, table).await;
            }
            ("POST", ["v1", "namespaces", namespace, "tables", table, "metrics"]) => {
                self.authorize(caller, namespace, table)?;
                return Ok(StatusCode::NO_CONTENT.into_response());
            }
            ("GET", _) => {
                return Err(Failure::new(StatusCode::NOT_FOUND, "The catalog has no such path"));
            }
            _ => {
                let reason = "The catalog is read-only: its tables follow their topics";
                return Err(Failure::new(StatusCode::NOT_ACCEPTABLE, reason));
            }
        };
        Ok(json_answer(StatusCode::OK, &body))
    }

    fn config(&self) -> Json {
        let TableRules { catalog, namespace, .. } = &self.rules;
        let mut defaults = catalog.for_readers();
        // `headwater iceberg status` finds the tables by these two.
        defaults.insert("headwater.namespace".to_owned(), namespace.clone());
        if let Some(location) = &catalog.location {
            defaults
                .insert("headwater.location".to_owned(), format!("{}/{namespace}", location.url()));
        }
        json!({"defaults": defaults, "overrides": {}, "endpoints": ENDPOINTS})
    }

    /// The levels of the worker's namespace, or of one above it. Clients without nested namespaces send dots.
    fn levels<'a>(&self, namespace: &'a str) -> Result<Vec<&'a str>, Failure> {
        let levels: Vec<_> = namespace.split([SEPARATOR, '.']).collect();
        if Vec::from_iter(self.rules.namespace.split('.')).starts_with(&levels) {
            return Ok(levels);
        }
        let message = format!("The namespace {} does not exist", levels.join("."));
        Err(Failure { status: StatusCode::NOT_FOUND, kind: "NoSuchNamespaceException", message })
    }

    fn has_tables(&self, namespace: &str) -> bool {
        namespace.replace(SEPARATOR, ".") == self.rules.namespace
    }

    fn namespaces(&self, query: &str) -> Result<Json, Failure> {
        let mut query = form_urlencoded::parse(query.as_bytes());
        let depth = match query.find(|(name, value)| name == "parent" && !value.is_empty()) {
            // Some clients encode the separator twice.
            Some((_, parent)) => self.levels(&parent.replace("%1F", "."))?.len(),
            None => 0,
        };
        let own: Vec<_> = self.rules.namespace.split('.').collect();
        Ok(json!({"namespaces": Vec::from_iter(own.get(..=depth))}))
    }

    async fn tables(&self, caller: &Permissions, namespace: &str) -> Result<Json, Failure> {
        let (levels, mut names) = (self.levels(namespace)?, Vec::new());
        if self.has_tables(namespace) {
            let listed = self.warehouse.tables(&self.rules.namespace).await;
            names = listed.map_err(|it| self.store_failure(&it))?;
        }
        let may_read = |topic: String| caller.allows(Operation::Read, Resource::Topic(&topic));
        names.retain(|name| topic_of(name).is_some_and(may_read));
        names.sort();
        let tables: Json =
            names.iter().map(|it| json!({"namespace": levels, "name": it})).collect();
        Ok(json!({"identifiers": tables}))
    }

    /// Gives the table's topic. A denial does not tell whether the table exists.
    fn authorize(
        &self,
        caller: &Permissions,
        namespace: &str,
        table: &str,
    ) -> Result<String, Failure> {
        // Spark tries `orders.snapshots` as a table first, and gives up if the namespace is reported as missing.
        let topic = topic_of(table).filter(|_| self.has_tables(namespace));
        let topic = topic.ok_or_else(|| Failure::no_table(namespace, table))?;
        let allowed = caller.need(Operation::Read, Resource::Topic(&topic));
        allowed.map(|()| topic).map_err(|denial| Failure::new(denial.status(), denial))
    }

    fn store_failure(&self, error: &Error) -> Failure {
        let message = self.secrets.hide(&error.to_string());
        match error.is_transient() {
            true => Failure::new(StatusCode::SERVICE_UNAVAILABLE, message),
            false => Failure::internal(message),
        }
    }
}

/// The inverse of [`table_name`]. Gives `None` if no topic can have this table.
fn topic_of(table: &str) -> Option<String> {
    let (stem, suffix) = table.rsplit_once("__").unwrap_or((table, ""));
    let mut separators = suffix.chars();
    let restore = |letter: char| match letter {
        '_' => Some(match separators.next() {
            Some('d') => '.',
            Some('h') => '-',
            _ => '_',
        }),
        _ => letter.is_ascii_alphanumeric().then_some(letter),
    };
    let topic: String = stem.chars().map(restore).collect::<Option<_>>()?;
    ((1..=TOPIC_BYTES_MAX).contains(&topic.len()) && table_name(&topic) == table).then_some(topic)
}

/// An error in the protocol's form.
struct Failure {
    status: StatusCode,
    kind: &'static str,
    message: String,
}

impl Failure {
    fn new(status: StatusCode, message: impl Display) -> Self {
        let kind = match status {
            StatusCode::UNAUTHORIZED => "NotAuthorizedException",
            StatusCode::FORBIDDEN => "ForbiddenException",
            StatusCode::NOT_FOUND => "NotFoundException",
            StatusCode::NOT_ACCEPTABLE => "UnsupportedOperationException",
            StatusCode::SERVICE_UNAVAILABLE => "ServiceUnavailableException",
            _ if status.is_client_error() => "BadRequestException",
            _ => "ServiceFailureException",
        };
        Self { status, kind, message: message.to_string() }
    }

    fn internal(message: impl Display) -> Self {
        Self::new(StatusCode::INTERNAL_SERVER_ERROR, message)
    }

    fn no_table(namespace: &str, table: &str) -> Self {
        let message =
            format!("The table {}.{table} does not exist", namespace.replace(SEPARATOR, "."));
        Self { status: StatusCode::NOT_FOUND, kind: "NoSuchTableException", message }
    }

    fn into_response(self) -> Response {
        let Self { status, kind, message } = self;
        json_answer(
            status,
            &json!({"error": {"message": message, "type": kind, "code": status.as_u16()}}),
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_table_leads_back_to_its_topic() {
        let mut topics = vec![String::new()];
        for _ in 0..6 {
            let longer = |it: &String| ['.', '-', '_', 'd', 'u'].map(|end| format!("{it}{end}"));
            topics = topics.iter().flat_map(longer).collect();
            for topic in &topics {
                assert_eq!(topic_of(&table_name(topic)).as_ref(), Some(topic));
            }
        }
    }
}
