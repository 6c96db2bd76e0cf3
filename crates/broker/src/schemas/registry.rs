//! Asks a schema registry, by Confluent's API, whether a schema is registered for a topic.

use super::Settings;
use headwater_client::internal::http::{Authorization, Call, ServiceClient};
use headwater_metadata::config::SubjectNameStrategy;
use headwater_node::{SchemaId, SchemaQuery, Subjects};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::Value;
use std::time::Duration;

pub(super) const URL: &str = "schema.registry.url";

/// The timeout of one request to one schema registry server.
const TIMEOUT: Duration = Duration::from_secs(2);

/// The size limit of a registry response, which is a schema or the list of subjects that use a schema.
const RESPONSE_BYTES_MAX: usize = 8 << 20;

/// The pause before retrying a lookup that found no schema. The schema is treated as unknown only after a second miss,
/// because a follower registry may not have a new registration yet.
const CONFIRMATION_PAUSE: Duration = Duration::from_millis(250);

/// The most registry contexts that are tried when a record names its schema by GUID. The schema has a numeric id in
/// each context that holds it.
const CONTEXTS_MAX: usize = 100;

#[derive(Clone)]
pub(super) struct Registry(ServiceClient);

impl Registry {
    pub fn new(settings: &Settings) -> Result<Self, String> {
        let get = |name: &str| settings.get(name).filter(|text| !text.is_empty());
        let ssl = settings.iter().filter(|(name, _)| name.starts_with("ssl."));
        let client = ServiceClient::from_settings(get(URL).map_or("", String::as_str), ssl);
        let token = get("bearer.auth.token").map(|token| Authorization::bearer(token));
        let login = token.or_else(|| get("basic.auth.user.info").map(Authorization::basic));
        Ok(Self(client.map_err(|error| error.to_string())?.with_login(login)))
    }

    pub async fn is_registered(&self, question: &SchemaQuery) -> Result<bool, String> {
        if self.query(question).await? {
            return Ok(true);
        }
        tokio::time::sleep(CONFIRMATION_PAUSE).await;
        self.query(question).await
    }

    async fn query(&self, SchemaQuery { schema, subjects }: &SchemaQuery) -> Result<bool, String> {
        if let SchemaId::Id(id) = schema {
            return self.has_id(i64::from(*id), None, subjects).await;
        }
        let ids = self.get(&format!("/schemas/guids/{schema}/ids")).await?;
        for one in items(&ids).take(CONTEXTS_MAX) {
            if let Some(id) = one.get("id").and_then(Value::as_i64)
                && self.has_id(id, Some(text(one, "context")), subjects).await?
            {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Whether schema `id` is registered under a subject that fits `subjects`. Without a `context`, the registry
    /// resolves the id as it would for a deserializer that passes the topic's subject.
    async fn has_id(
        &self,
        id: i64,
        context: Option<&str>,
        subjects: &Subjects,
    ) -> Result<bool, String> {
        let by_topic = (subjects.strategy == SubjectNameStrategy::TopicName)
            .then(|| format!("{}-{}", subjects.topic, subjects.part));
        let scope = context.map(|context| format!(":{context}:")).or_else(|| by_topic.clone());
        let scope = scope.map(|it| format!("subject={}", encoded(&it))).unwrap_or_default();
        // Include soft-deleted versions (`deleted=true`), because they stay readable and running producers still use
        // their ids.
        let holders = self.get(&format!("/schemas/ids/{id}/subjects?deleted=true&{scope}")).await?;
        let holders: Vec<&str> = items(&holders).filter_map(Value::as_str).collect();
        if holders.is_empty() {
            return Ok(false);
        }
        let Some(subject) = by_topic else {
            let schema = self.get(&format!("/schemas/ids/{id}?{scope}")).await?;
            let names_record = |it: &&str| names_record(it, text(&schema, "schema"), subjects);
            return Ok(holders.iter().any(names_record));
        };
        let holds = |name: &str| holders.iter().any(|it| unqualified(it) == unqualified(name));
        if holds(&subject) {
            return Ok(true);
        }
        let config = self.get(&format!("/config/{}", encoded(&subject))).await?;
        Ok(holds(text(&config, "alias")))
    }

    /// Sends a GET request to the registry and returns its JSON body, or null if the object does not exist. A 404
    /// without a registry error code is an error, because it comes from some other server.
    async fn get(&self, path: &str) -> Result<Value, String> {
        let mut call = Call::get(path);
        (call.timeout, call.bytes_max) = (TIMEOUT, RESPONSE_BYTES_MAX);
        let answer = self.0.fail_over(call, |url, outcome| {
            let response = outcome.map_err(|error| format!("{url}: {error}"))?;
            let body: Option<Value> = serde_json::from_slice(&response.body).ok();
            let code = body.as_ref().and_then(|body| body.get("error_code")?.as_i64());
            match (response.status, body, code) {
                (200, Some(body), _) => Ok(body),
                (404, _, Some(40401..=40499)) => Ok(Value::Null),
                (status, body, _) => {
                    let body = body.unwrap_or_default();
                    Err(format!("{url}: status {status} {:.200}", text(&body, "message")))
                }
            }
        });
        answer.await.map_err(|errors| errors.join("; "))
    }
}

fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

fn text<'a>(object: &'a Value, name: &str) -> &'a str {
    object.get(name).and_then(Value::as_str).unwrap_or_default()
}

fn encoded(text: &str) -> String {
    utf8_percent_encode(text, NON_ALPHANUMERIC).to_string()
}

/// Strips the `:.CONTEXT:` prefix from a subject name.
fn unqualified(subject: &str) -> &str {
    subject.strip_prefix(":.").and_then(|rest| rest.split_once(':')).map_or(subject, |it| it.1)
}

/// Whether `RecordNameStrategy` or `TopicRecordNameStrategy` would derive this subject from the schema. The broker has
/// no schema parser, so it checks that the schema's text contains each part of the record's name.
fn names_record(subject: &str, schema: &str, subjects: &Subjects) -> bool {
    let name = match subjects.strategy {
        SubjectNameStrategy::TopicRecordName => {
            unqualified(subject).strip_prefix(&*subjects.topic).and_then(|it| it.strip_prefix('-'))
        }
        _ => Some(unqualified(subject)),
    };
    let is_in_word = |next: Option<char>| next.is_some_and(|it| it.is_alphanumeric() || it == '_');
    let has_word = |word: &str| {
        let mut before_and_behind = schema.match_indices(word).filter_map(|(at, _)| {
            Some((
                schema.get(..at)?.chars().next_back(),
                schema.get(at + word.len()..)?.chars().next(),
            ))
        });
        before_and_behind.any(|(before, behind)| !is_in_word(before) && !is_in_word(behind))
    };
    // A subject such as `orders-value` comes from `TopicNameStrategy`. It must not match just because the schema has a
    // field named `value`.
    name.is_some_and(|name| !["", "key", "value"].contains(&name) && name.split('.').all(has_word))
}

#[cfg(test)]
mod tests {
    use super::*;
    use SubjectNameStrategy::{RecordName, TopicRecordName};

    #[test]
    fn a_record_strategy_accepts_only_subjects_with_the_name_of_the_record() {
        let avro = r#"{"type":"record","name":"Order","namespace":"com.my-shop","fields":[{"name":"value","type":"int"}]}"#;
        let proto = "syntax = \"proto3\";\npackage com.shop;\n\nmessage Order {\n}\n";
        for (strategy, subject, schema, expected) in [
            (RecordName, "com.my-shop.Order", avro, true),
            (RecordName, ":.eu:com.shop.Order", proto, true),
            (RecordName, "Paid order", r#"{"title":"Paid order"}"#, true),
            (RecordName, "orders-value", avro, false),
            (RecordName, "com.shop.Ord", proto, false),
            (RecordName, "orders-com.shop.Order", proto, false),
            (TopicRecordName, "orders-com.shop.Order", proto, true),
            (TopicRecordName, "orders-eu-com.shop.Order", proto, false),
            (TopicRecordName, "users-com.shop.Order", proto, false),
            (TopicRecordName, "orders-value", avro, false),
            (TopicRecordName, "com.shop.Order", proto, false),
        ] {
            let subjects = Subjects { topic: "orders".into(), part: "value", strategy };
            assert_eq!(names_record(subject, schema, &subjects), expected, "{subject}");
        }
    }
}
