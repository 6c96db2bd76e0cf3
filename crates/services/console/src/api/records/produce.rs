//! Produces one record. It registers no schema and creates no topic.

use super::decode::from_hex;
use super::leaders::Leaders;
use super::sample::RecordSample;
use crate::api::internal_topics;
use crate::calls::{Long, Named};
use crate::failure::{Failure, Outcome};
use crate::memory;
use crate::request::Request;
use crate::services::Kind;
use crate::session::Session;
use headwater_client::ErrorCode;
use headwater_client::acl::Operation;
use headwater_formats::framing::SchemaId;
use headwater_producer::{Header, ProduceError, Producer, ProducerConfig, Record};
use headwater_registry_client::{
    Deleted, RecordWriter, Registered, RegistryClient, RegistryError, Version,
};
use serde::de::IgnoredAny;
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use std::time::Duration;
use ts_rs::TS;

/// The topic's own limit usually rejects a record first.
const RECORD_BYTES_MAX: usize = 16 << 20;
const DELIVERY_TIME_MAX: Duration = Duration::from_secs(40);
const REQUEST_TIME_MAX: Duration = Duration::from_secs(15);

// A misspelt `value` must not become a tombstone, so other fields are errors.
#[derive(Deserialize, TS)]
#[serde(deny_unknown_fields)]
pub(super) struct NewRecord {
    topic: String,
    /// Without it the key chooses.
    partition: Option<i32>,
    key: Option<NewPayload>,
    /// `None` is a tombstone.
    value: Option<NewPayload>,
    headers: Vec<(String, Option<NewPayload>)>,
}

#[derive(Deserialize, TS)]
#[serde(tag = "format", rename_all = "lowercase")]
enum NewPayload {
    Text {
        text: String,
    },
    Json {
        text: String,
    },
    Hex {
        text: String,
    },
    /// JSON that a schema encodes. `message` chooses a Protobuf message other than the first.
    /// `subject` chooses the context of the id. The default is the topic's subject.
    Schema {
        text: String,
        id: i32,
        message: Option<String>,
        #[ts(optional)]
        subject: Option<String>,
    },
}

#[derive(Serialize, TS)]
pub(super) struct ProducedRecord {
    partition: i32,
    offset: Option<Long>,
}

pub(super) async fn produce(request: Arc<Request>, input: NewRecord) -> Outcome<ProducedRecord> {
    let (session, mut encoded) = (Arc::clone(request.session()), 0);
    Leaders::of(&session.admin, &input.topic, input.partition).await?;
    internal_topics::refuse(&session, &input.topic, "headwater produce").await?;
    let (keys, values) = (format!("{}-key", input.topic), format!("{}-value", input.topic));
    let key = encode(&request, "The key", &keys, input.key, &mut encoded).await?;
    let value = encode(&request, "The value", &values, input.value, &mut encoded).await?;
    let mut headers = Vec::new();
    for (name, payload) in input.headers {
        let value =
            encode(&request, &format!("The header {name}"), &values, payload, &mut encoded).await?;
        headers.push((name, value));
    }
    let headers = headers
        .iter()
        .map(|(name, value)| Header { key: name.as_bytes(), value: value.as_deref() });
    let headers: Vec<_> = headers.collect();
    let producer = producer(&session)?;
    let record = Record {
        partition: input.partition,
        key: key.as_deref(),
        value: value.as_deref(),
        ..Record::to(&input.topic).headers(&headers)
    };
    let place = producer.send(record).await.map_err(refusal)?.await.map_err(refusal)?;
    Ok(ProducedRecord { partition: place.partition, offset: place.offset.map(|it| Long(it.0)) })
}

pub(super) fn producer(session: &Session) -> Outcome<Producer> {
    let mut config = ProducerConfig::new(
        session.config.client.get("bootstrap.servers").map_or("", String::as_str),
    );
    config.linger = Duration::ZERO;
    config.request_bytes_max = RECORD_BYTES_MAX;
    config.delivery_timeout = DELIVERY_TIME_MAX;
    (config.request_timeout, config.block_max) = (REQUEST_TIME_MAX, REQUEST_TIME_MAX);
    Producer::on(session.admin.client().with_own_connections(), config)
        .map_err(Failure::unavailable)
}

/// `encoded` counts the bytes that schemas have written. Defaults can make them many more than their JSON has.
async fn encode(
    request: &Request,
    part: &str,
    own_subject: &str,
    payload: Option<NewPayload>,
    encoded: &mut usize,
) -> Outcome<Option<Vec<u8>>> {
    let Some(payload) = payload else { return Ok(None) };
    let bytes = match payload {
        NewPayload::Text { text } => Ok(text.into_bytes()),
        NewPayload::Json { text } => match serde_json::from_str::<IgnoredAny>(&text) {
            Ok(_) => Ok(text.into_bytes()),
            Err(error) => Err(format!("is not valid JSON: {error}")),
        },
        NewPayload::Hex { text } => {
            from_hex(&text).ok_or_else(|| "must be pairs of hex digits".to_owned())
        }
        NewPayload::Schema { text, id, message, subject } => {
            let (session, subject) = (request.session(), subject.as_deref().unwrap_or(own_subject));
            let registry = registry(session)?;
            let writer = RecordWriter::with_id_in(registry, subject, id, message.as_deref()).await;
            // The check must concern the writer's schema. A denial hides the writer's error.
            session.may_read_schema(&registry.origin_of(subject, id), SchemaId::Id(id)).await?;
            let writer = writer.map_err(registry_failure)?;
            let _memory =
                request.reserve(memory::of_encoding(&text, writer.schema_bytes())).await?;
            let bytes = writer.encode_json(text.as_bytes());
            *encoded += bytes.as_ref().map_or(0, Vec::len);
            request.grow_to(*encoded)?;
            bytes.map_err(|error| format!("does not match its schema: {error}"))
        }
    };
    bytes.map(Some).map_err(|fault| Failure::bad(format!("{part} {fault}")))
}

/// The subjects to choose from for a topic. If the registry does not filter them, a user without `Describe` on the
/// cluster gets only the topic's own.
pub(super) async fn subjects(session: Arc<Session>, topic: Named) -> Outcome<Vec<String>> {
    Leaders::of(&session.admin, &topic.name, None).await?;
    if let Some(registry) = session.enforcing(Kind::Registry).await? {
        return registry.call("GET", "/subjects", None).await;
    }
    let mut subjects =
        registry(&session)?.subjects("", Deleted::Hidden).await.map_err(registry_failure)?;
    if !session.may_on_cluster(Operation::Describe).await? {
        subjects.retain(|it| matches!(it.strip_prefix(&topic.name), Some("-key" | "-value")));
    }
    Ok(subjects)
}

#[derive(Deserialize, TS)]
pub(super) struct SubjectForTopic {
    topic: String,
    subject: String,
}

/// The id of the latest schema of one of the [`subjects`].
pub(super) async fn schema_id(session: Arc<Session>, input: SubjectForTopic) -> Outcome<i32> {
    Ok(latest(&session, input).await?.id)
}

/// A sample record for that schema.
pub(super) async fn sample(request: Arc<Request>, input: SubjectForTopic) -> Outcome<RecordSample> {
    let session = request.session();
    let latest = latest(session, input).await?;
    let schema = registry(session)?.parse(&latest.subject, &latest.definition).await;
    let schema = schema.map_err(registry_failure)?;
    let memory = request.reserve(schema.estimated_bytes()).await?;
    let sample = tokio::task::spawn_blocking(move || {
        let _memory = memory;
        super::sample::of(&schema)
    });
    let sample = sample.await.map_err(Failure::unavailable)?;
    sample.map_err(|reason| Failure::bad(format!("Cannot make a sample for this schema: {reason}")))
}

async fn latest(session: &Arc<Session>, input: SubjectForTopic) -> Outcome<Registered> {
    let SubjectForTopic { topic, subject } = input;
    if !subjects(Arc::clone(session), Named { name: topic }).await?.contains(&subject) {
        return Err(Failure::missing(format!("There is no subject {subject} to choose")));
    }
    let latest = registry(session)?.version(&subject, Version::Latest, Deleted::Hidden).await;
    latest.map_err(registry_failure)
}

fn registry(session: &Session) -> Outcome<&RegistryClient> {
    session.registry.as_ref().ok_or_else(|| {
        Failure::missing("The schema registry is not set up").remedy(format!(
            "Give the console the setting {}=http://HOST:PORT.",
            session.config.full_name("schema.registry.url")
        ))
    })
}

fn registry_failure(error: RegistryError) -> Failure {
    if error.is_retriable() { Failure::unavailable(error) } else { Failure::bad(error) }
}

pub(super) fn refusal(error: ProduceError) -> Failure {
    let failure = match error.error_code() {
        Some(ErrorCode::TopicAuthorizationFailed | ErrorCode::ClusterAuthorizationFailed) => {
            return Failure::forbidden(&error)
                .remedy("Ask an administrator for the WRITE permission on the topic.");
        }
        _ if error.is_unreachable() => Failure::unavailable(&error),
        _ => Failure::bad(&error),
    };
    Failure { remedy: error.remedy().map(str::to_owned), ..failure }
}
