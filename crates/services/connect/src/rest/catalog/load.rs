//! Loads one table for a caller who may read its topic.
//!
//! A table continues across a topic that is created again. The new topic's readers get it only with a further permission.

use super::document::{self, Snapshots};
use super::in_flight::Caller;
use super::{CatalogApi, Failure};
use crate::iceberg::is_managed;
use axum::http::request::Parts;
use axum::http::{HeaderValue, StatusCode, header};
use axum::response::{IntoResponse, Response};
use headwater_client::{AdminError, Disposition, ErrorCode};
use headwater_connector::internal::TableVersion;
use headwater_connector::{Error, json};
use headwater_http::{Operation, PeerAddress, Permissions, Resource, spell_etag};
use headwater_operations::iceberg::connector_name;
use headwater_security::acl::derived::deleted_rows_of;
use md5::{Digest, Md5};
use std::time::Duration;
use tokio::time::timeout;

/// A load holds the file, and its parsed form or the body. Together they take about so many times the file's size.
const MEMORY_PER_FILE_BYTE: usize = 3;
const BROKERS_TIME_MAX: Duration = Duration::from_secs(10);

/// The rows that a caller may see.
#[derive(Debug)]
enum Visible {
    All,
    /// No topic has the name now, so the table keeps the readers of its last topic.
    OfLastTopic,
    /// The ids of today's topic: its own, and that of the topic from which it was copied or restored.
    Of(Vec<String>),
}

impl Visible {
    fn covers(&self, table: &TableVersion) -> bool {
        match self {
            Self::All => true,
            _ if table.has_deleted_topic => false,
            Self::OfLastTopic => true,
            Self::Of(ids) => table.topic_id.as_ref().is_none_or(|it| ids.contains(it)),
        }
    }
}

impl CatalogApi {
    pub(super) async fn load(
        &self,
        caller: &Permissions,
        request: &Parts,
        namespace: &str,
        table: &str,
    ) -> Result<Response, Failure> {
        let topic = self.authorize(caller, namespace, table)?;
        let snapshots = snapshots(request)?;
        let connector = self.herder.connector(&connector_name(&topic));
        if let Some(config) = connector.map(|it| it.config).filter(is_managed) {
            // This worker has at most an outdated copy of a table in another warehouse.
            self.rules.catalog.check_warehouse(&config).map_err(Failure::internal)?;
        }
        let visible = self.visible(caller, &topic).await?;

        let newest = self.warehouse.peek(&self.rules.namespace, table).await;
        let newest = newest.map_err(|it| self.store_failure(&it))?;
        // A tag includes the visible rows, so a caller who has lost the table gets no 304.
        let tag = newest.as_ref().map(|it| {
            let parts = json!([it.location, it.tag, format!("{snapshots:?} {visible:?}")]);
            format!("\"{:032x}\"", u128::from_be_bytes(Md5::digest(parts.to_string()).into()))
        });
        if tag.as_ref().is_some_and(|it| is_known(request, it)) {
            return Ok(tagged(StatusCode::NOT_MODIFIED.into_response(), tag).await);
        }

        let bytes = newest.as_ref().map_or(0, |it| it.file_bytes);
        let address = request.extensions.get::<PeerAddress>().map(|it| it.0);
        let reader = Caller { principal: caller.principal().to_string(), address };
        let share =
            self.in_flight.reserve(reader, bytes.saturating_mul(MEMORY_PER_FILE_BYTE)).await;
        let busy = "Other loads of tables hold the catalog's memory. Try again";
        let share = share.ok_or_else(|| Failure::new(StatusCode::SERVICE_UNAVAILABLE, busy))?;
        let version = self.warehouse.load(&self.rules.namespace, table).await;
        let version = version.map_err(|it| self.store_failure(&it))?;
        let version = version.ok_or_else(|| Failure::no_table(namespace, table))?;
        let is_visible = visible.covers(&version);
        // A commit may have come in between.
        let tag = tag.filter(|_| newest.is_some_and(|it| it.location == version.location));

        let encode = move || {
            let TableVersion { location, metadata, .. } = version;
            let encoded = document::encode(&location, &metadata, snapshots);
            (encoded.map_err(|it| Error::fatal(format_args!("{location} is damaged: {it}"))), share)
        };
        let (encoded, share) =
            tokio::task::spawn_blocking(encode).await.map_err(Failure::internal)?;
        let (location, body) = encoded.map_err(|it| self.store_failure(&it))?;
        // A file system that ignores case gives the table of another topic.
        if location.trim_end_matches('/').rsplit('/').next() != Some(table) {
            return Err(Failure::no_table(namespace, table));
        } else if !is_visible {
            return Err(refuse(caller, &topic));
        }
        let headers = [
            (header::CONTENT_TYPE, HeaderValue::from_static("application/json")),
            (header::CONTENT_LENGTH, body.len().into()),
        ];
        Ok(tagged((headers, share.into_body(body)).into_response(), tag).await)
    }

    /// It asks the brokers each time, because a new topic may have no connector, or not yet.
    async fn visible(&self, caller: &Permissions, topic: &str) -> Result<Visible, Failure> {
        if caller.allows(Operation::Read, Resource::Topic(&deleted_rows_of(topic))) {
            return Ok(Visible::All);
        }
        let reason = match timeout(BROKERS_TIME_MAX, self.describe(topic)).await {
            Ok(Ok(visible)) => return Ok(visible),
            Ok(Err(error)) => error.to_string(),
            Err(_) => "no broker answers".to_owned(),
        };
        let message = format!(
            "The worker cannot describe the topic {topic}, so it cannot check permissions: {reason}"
        );
        Err(Failure::new(StatusCode::SERVICE_UNAVAILABLE, message))
    }

    async fn describe(&self, topic: &str) -> Result<Visible, AdminError> {
        let topics = [topic.to_owned()];
        let (mut described, origins) = tokio::join!(
            self.admin.describe_topics(topics.clone()),
            self.admin.mirror_origins(&topics)
        );
        let id = match described.remove(topic).transpose() {
            Err(error) if error.error_code() == Some(ErrorCode::UnknownTopicOrPartition) => {
                return Ok(Visible::OfLastTopic);
            }
            described => described?.map(|it| it.id),
        };
        let source_id = match origins {
            Err(error) if error.disposition() == Disposition::Fatal => None,
            origins => origins?.remove(topic).and_then(|it| it.source_id),
        };
        Ok(Visible::Of(id.into_iter().chain(source_id).map(|it| it.to_string()).collect()))
    }
}

fn refuse(caller: &Permissions, topic: &str) -> Failure {
    let resource = deleted_rows_of(topic);
    // This writes the audit log.
    drop(caller.need(Operation::Read, Resource::Topic(&resource)));
    let message = format!(
        "The table has rows of a deleted topic named {topic}, and {} lacks the permission READ on the topic {resource}. \
         Add that ACL, or rebuild the table",
        caller.principal()
    );
    Failure::new(StatusCode::FORBIDDEN, message)
}

fn snapshots(request: &Parts) -> Result<Snapshots, Failure> {
    let mut query = form_urlencoded::parse(request.uri.query().unwrap_or_default().as_bytes());
    match query.find(|it| it.0 == "snapshots").map(|it| it.1.to_lowercase()).as_deref() {
        None | Some("" | "all") => Ok(Snapshots::All),
        Some("refs") => Ok(Snapshots::Refs),
        Some(_) => Err(Failure::new(StatusCode::BAD_REQUEST, "snapshots must be all or refs")),
    }
}

/// A proxy that compresses the body marks its tag as weak.
fn is_known(request: &Parts, tag: &str) -> bool {
    let lists =
        request.headers.get_all(header::IF_NONE_MATCH).iter().filter_map(|it| it.to_str().ok());
    lists.flat_map(|it| it.split(',')).any(|it| it.trim().trim_start_matches("W/") == tag)
}

async fn tagged(mut response: Response, tag: Option<String>) -> Response {
    if let Some(tag) = tag.and_then(|it| HeaderValue::try_from(it).ok()) {
        response.headers_mut().insert(header::ETAG, tag);
        spell_etag(&mut response).await;
    }
    response
}
