//! The client and its way to the registry: retries, and the reading of errors.
//!
//! `calls` has one method for each call of the API.

use crate::cache::Cache;
use crate::error::RegistryError;
use crate::limits::{ANSWER_BYTES_MAX, MESSAGE_CHARS_MAX};
use crate::renewal::LastAnswer;
use crate::resolve::Resolved;
use crate::rule_check::Writers;
use crate::settings::{self, Settings};
use headwater_client::ConfigError;
use headwater_client::internal::ExponentialBackoff;
use headwater_client::internal::http::{Call, Response, ServiceClient};
use headwater_formats::framing::SchemaId;
use parking_lot::Mutex;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::Value;
use std::sync::Arc;
use std::{fmt, io};

const MEDIA_TYPE: &str = "application/vnd.schemaregistry.v1+json";

/// A client for any registry with Confluent's API. Clones share their cache and their connections.
///
/// Each call tries all URLs, and retries as `max.retries` says. All calls fail with a [`RegistryError`].
#[derive(Clone)]
pub struct RegistryClient(pub(crate) Arc<Shared>);

pub(crate) struct Shared {
    pub settings: Settings,
    /// By the subject of the lookup. Entries do not expire, so a known id works while the registry is down.
    pub schemas: Cache<SchemaId, Arc<Resolved>>,
    /// By path.
    pub answers: Cache<(), LastAnswer>,
    /// The schemas whose rules a reader has passed, by subject.
    pub readable: Cache<SchemaId, ()>,
    /// Whether a schema's imports have a rule's tag, by subject, and by the tags and the references.
    pub tagged_imports: Cache<String, bool>,
    pub writers: Mutex<Writers>,
}

impl RegistryClient {
    /// A client for `HOST:PORT` or a URL, or for several with commas. It connects at the first call.
    ///
    /// # Errors
    /// A URL is malformed.
    pub fn new(urls: &str) -> Result<Self, ConfigError> {
        Self::from_properties([("schema.registry.url", urls)])
    }

    /// A client from the settings of Confluent's clients. It passes over the settings of Kafka's clients.
    ///
    /// ```
    /// let registry = headwater_registry_client::RegistryClient::from_properties([
    ///     ("bootstrap.servers", "localhost:9092"),
    ///     ("schema.registry.url", "http://localhost:8081,http://localhost:8082"),
    ///     ("basic.auth.user.info", "alice:her-password"),
    /// ])?;
    /// # Ok::<(), headwater_client::ConfigError>(())
    /// ```
    ///
    /// # Errors
    /// A setting is misspelt, has no such value, or asks for a protection that the client cannot give.
    pub fn from_properties<K: AsRef<str>, V: AsRef<str>>(
        properties: impl IntoIterator<Item = (K, V)>,
    ) -> Result<Self, ConfigError> {
        let pairs = properties.into_iter();
        Settings::new(pairs.map(|(name, value)| (name.as_ref().into(), value.as_ref().into())))
            .map(Self::of)
    }

    /// A client with the default settings that shares the connections of `service`. Only the console uses it.
    pub fn over(service: ServiceClient) -> Result<Self, ConfigError> {
        Settings::over(service).map(Self::of)
    }

    fn of(settings: Settings) -> Self {
        let most = settings.cached_max;
        Self(Arc::new(Shared {
            settings,
            schemas: Cache::new(most),
            answers: Cache::new(most),
            readable: Cache::new(most),
            tagged_imports: Cache::new(most),
            writers: Mutex::default(),
        }))
    }

    /// Whether [`from_properties`](Self::from_properties) reads a setting of this name.
    pub fn reads(name: &str) -> bool {
        settings::reads(name)
    }

    /// The URLs, without users and passwords.
    pub fn urls(&self) -> Vec<&str> {
        self.0.settings.service.urls()
    }

    pub(crate) async fn get<T: DeserializeOwned>(&self, path: &str) -> Result<T, RegistryError> {
        self.call("GET", path, None).await
    }

    /// A repeat of any call of the API does no harm, so every call is retried.
    pub(crate) async fn call<T: DeserializeOwned>(
        &self,
        method: &str,
        path: &str,
        body: Option<Value>,
    ) -> Result<T, RegistryError> {
        let settings = &self.0.settings;
        let body = body.map(|body| body.to_string()).unwrap_or_default();
        let mut retries = settings.retries;
        let mut backoff = ExponentialBackoff::new(settings.pause, settings.pause_max);
        loop {
            let call = self.request(method, path, &body);
            let failure = match settings.service.fail_over(call, final_outcome::<T>).await {
                Ok(outcome) => return outcome,
                Err(mut failures) => failures.pop(),
            };
            if let Some(error) = failure.filter(|_| retries == 0) {
                return Err(error);
            }
            tokio::time::sleep(backoff.next_pause()).await;
            retries = retries.saturating_sub(1);
        }
    }

    fn request<'a>(&self, method: &'a str, path: &'a str, body: &str) -> Call<'a> {
        let settings = &self.0.settings;
        let mut headers = settings.headers.clone();
        headers.push(("accept", format!("{MEDIA_TYPE}, application/json")));
        headers.push(("content-type", MEDIA_TYPE.to_owned()));
        // Confluent's registry leaves newer members, such as the GUID, out without this header.
        headers.push(("confluent-accept-unknown-properties", "true".to_owned()));
        Call {
            method,
            headers,
            body: body.into(),
            timeout: settings.timeout,
            bytes_max: ANSWER_BYTES_MAX,
            is_repeatable: true,
            ..Call::get(path)
        }
    }
}

/// The outer error is a failure that another server or a later attempt may not have.
fn final_outcome<T: DeserializeOwned>(
    url: &str,
    answer: io::Result<Response>,
) -> Result<Result<T, RegistryError>, RegistryError> {
    let url = url.to_owned();
    let outcome = match answer {
        Err(error) => Err(RegistryError::Unreachable { url, reason: error.to_string() }),
        Ok(answer) if (200..300).contains(&answer.status) => {
            let json: &[u8] = if answer.body.is_empty() { b"null" } else { &answer.body };
            serde_json::from_slice(json)
                .map_err(|error| RegistryError::Answer { url, reason: cut(&error.to_string()) })
        }
        Ok(answer) => Err(refusal(&url, answer.status, &answer.body)),
    };
    match outcome {
        Err(error) if error.is_retriable() => Err(error),
        outcome => Ok(outcome),
    }
}

fn refusal(url: &str, status: u16, body: &[u8]) -> RegistryError {
    #[derive(Default, Deserialize)]
    struct Body {
        error_code: Option<u32>,
        message: Option<String>,
    }
    let Body { error_code, message } = serde_json::from_slice(body).unwrap_or_default();
    let message = message
        .map_or_else(|| format!("{url} answers with HTTP status {status}"), |text| cut(&text));
    RegistryError::Refused { status, code: error_code.unwrap_or(status.into()), message }
}

fn cut(text: &str) -> String {
    text.chars().take(MESSAGE_CHARS_MAX).collect()
}

impl fmt::Debug for RegistryClient {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("RegistryClient").field(&self.urls()).finish()
    }
}
