//! The settings of a task's Kafka clients, and the meaning of their errors for the task.
//!
//! Later layers win: our defaults, the worker's address and security, `producer.*`, and `producer.override.*`.

mod reader;

pub(super) use reader::Reader;

use super::environment::{Environment, below};
use crate::connector_config::Checked;
use crate::iceberg::is_managed;
use crate::memory::{fit_largest_record, prefetch_bytes};
use headwater_client::{AdminClient, AdminError, ClientConfig, ConfigError, Disposition, Security};
use headwater_client::{Refusal, Subject};
use headwater_connector::{Error, Finding, Properties};
use headwater_consumer::{
    Consumer, ConsumerConfig, ConsumerError, Isolation, OffsetReset, Settings,
};
use headwater_producer::{ProduceError, Producer, TransactionalConfig, TransactionalProducer};
use std::fmt::Display;
use std::time::Duration;

/// The brokers' default limit. A snapshot may be one transaction, so Java's minute is too short.
const TRANSACTION_TIME: Duration = Duration::from_secs(900);

/// Takes the place of `TRANSACTION_TIME` if the brokers allow less.
const TRANSACTION_TIME_SHORT: Duration = Duration::from_secs(60);

/// A client that a connector points to another server does not inherit the worker's own login. It still gets `producer.*` and `consumer.*`.
pub(super) const REDIRECTIONS: [&str; 3] =
    ["bootstrap.servers", "metadata.broker.list", "sasl.oauthbearer.token.endpoint.url"];

/// Confluent's interceptors for Control Center. They only report, so a client may run without them.
const MONITORING_INTERCEPTORS: &str = "io.confluent.monitoring.clients.interceptor.";
const INTERCEPTORS: &str = "interceptor.classes";

/// The checked settings of a connector's clients.
pub(crate) struct Clients {
    admin: (Security, ClientConfig),
    producer: (Security, TransactionalConfig),
    consumer: Option<(Security, ConsumerConfig)>,
}

impl Clients {
    pub fn new(
        worker: &Environment,
        config: &Properties,
        is_source: bool,
        checked: &mut Checked,
    ) -> Option<Self> {
        let name = config.get("name").map_or("", |name| name.trim());
        let mut layers = Layers { worker, config, checked };
        let admin = layers.parse("admin", &[], ClientConfig::from_properties);
        let buffer = worker.share_bytes().max(2 << 20).to_string();
        let timeout = TRANSACTION_TIME.as_millis().to_string();
        let mut defaults = vec![
            ("batch.size", "524288"),
            ("buffer.memory", &buffer),
            ("transaction.timeout.ms", &timeout),
        ];
        if !(is_source && worker.is_exactly_once) {
            // As in Java, a task waits for its brokers, because a restart would send records twice.
            defaults.push(("delivery.timeout.ms", "2147483647"));
        }
        let is_buffer_given = worker.properties.contains_key("producer.buffer.memory")
            || config.contains_key("producer.override.buffer.memory");
        let producer = layers.parse("producer", &defaults, |mut properties| {
            properties.push(("transactional.id".to_owned(), "-".to_owned()));
            let mut parsed = producer_config(properties, is_source && worker.is_exactly_once)?;
            if !is_buffer_given {
                fit_largest_record(&mut parsed.producer);
            }
            Ok(parsed)
        });
        let group = format!("connect-{name}");
        let defaults = [
            ("group.id", group.as_str()),
            // SQL and exactly-once sources abort a transaction at each crash.
            ("isolation.level", "read_committed"),
            ("auto.offset.reset", "earliest"),
            ("max.poll.records", "2000"),
            ("fetch.max.bytes", "4194304"),
        ];
        let consumer = match is_source {
            true => None,
            false => Some(layers.parse("consumer", &defaults, ConsumerConfig::from_properties)?),
        };
        Some(Self { admin: admin?, producer: producer?, consumer })
    }

    pub fn admin(&self) -> AdminClient {
        let (security, config) = self.admin.clone();
        AdminClient::with_security(config, security)
    }

    /// An admin client of the producer's cluster.
    pub fn producer_admin(&self) -> AdminClient {
        let (security, config) = self.producer.clone();
        let servers = [("bootstrap.servers", config.producer.bootstrap_servers)];
        match ClientConfig::from_properties(servers) {
            Ok(own) if own.bootstrap != self.admin.1.bootstrap => {
                AdminClient::with_security(own, security)
            }
            _ => self.admin(),
        }
    }

    /// The consumer group of a sink, and an admin client of the consumer's cluster.
    pub fn group(&self) -> Option<(String, AdminClient)> {
        let (security, config) = self.consumer.clone()?;
        let admin = match config.client.bootstrap == self.admin.1.bootstrap {
            true => self.admin(),
            false => AdminClient::with_security(config.client, security),
        };
        Some((config.settings.group?.id, admin))
    }

    pub fn group_id(&self) -> Option<&str> {
        Some(&self.consumer.as_ref()?.1.settings.group.as_ref()?.id)
    }

    pub fn reads_uncommitted(&self) -> bool {
        self.consumer.as_ref().is_some_and(|it| it.1.settings.isolation != Isolation::ReadCommitted)
    }

    pub fn sink_group(&self) -> Result<(String, AdminClient), Error> {
        self.group().ok_or_else(|| Error::fatal("a sink needs a consumer with a group.id"))
    }

    pub fn producer(&self, client_id: String) -> Result<OwnProducer, Error> {
        let (security, config) = self.producer_named(client_id);
        Producer::with_security(config.producer, security).map(OwnProducer).map_err(Error::fatal)
    }

    /// Fences the earlier producer with this id, and ends its transaction.
    pub async fn transactional(
        &self,
        client_id: String,
        id: String,
    ) -> Result<TransactionalProducer, Error> {
        let (security, mut config) = self.producer_named(client_id);
        config.transactional_id = id;
        loop {
            match TransactionalProducer::with_security(config.clone(), security.clone()).await {
                Ok(producer) => return Ok(producer),
                Err(ConfigError::NotStarted(cause))
                    if config.timeout == TRANSACTION_TIME
                        && cause.error_code()
                            == Some(headwater_client::ErrorCode::InvalidTransactionTimeout) =>
                {
                    config.timeout = TRANSACTION_TIME_SHORT;
                }
                Err(ConfigError::NotStarted(cause)) => return Err(admin_error(&cause)),
                Err(error) => return Err(Error::fatal(error)),
            }
        }
    }

    /// Also returns the user's settings. The task applies `auto.offset.reset` itself, so that no reset is silent.
    pub fn consumer(&self, client_id: &str) -> Result<(Consumer, Settings), Error> {
        let (security, mut config) =
            self.consumer.clone().ok_or_else(|| Error::fatal("a source has no consumer"))?;
        if config.client.connection.client_id.as_ref().is_some_and(|id| id.is_empty()) {
            config = config.client_id(client_id);
        }
        config.settings.auto_commit_ms = None;
        config.settings.prefetch_bytes = prefetch_bytes();
        let settings = config.settings.clone();
        config.settings.offset_reset = OffsetReset::None;
        Ok((Consumer::with_security(config, security).map_err(Error::fatal)?, settings))
    }

    fn producer_named(&self, client_id: String) -> (Security, TransactionalConfig) {
        let (security, mut config) = self.producer.clone();
        if config.producer.client_id.is_empty() {
            config.producer.client_id = client_id;
        }
        (security, config)
    }
}

fn producer_config(
    mut properties: Vec<(String, String)>,
    is_transactional: bool,
) -> Result<TransactionalConfig, ConfigError> {
    if is_transactional {
        return TransactionalConfig::from_properties(properties);
    }
    properties.retain(|(name, _)| name != "transactional.id");
    let has_limit = properties.iter().any(|(name, _)| name.starts_with("max.in.flight."));
    let mut config = headwater_producer::ProducerConfig::from_properties(properties)?;
    if !config.idempotence && !has_limit {
        // A retry would otherwise change the order of the records.
        config.in_flight_max = 1;
    }
    Ok(TransactionalConfig::new(config, "").timeout(TRANSACTION_TIME))
}

struct Layers<'a> {
    worker: &'a Environment,
    config: &'a Properties,
    checked: &'a mut Checked,
}

impl Layers<'_> {
    fn parse<C>(
        &mut self,
        kind: &str,
        defaults: &[(&str, &str)],
        parse: impl Fn(Vec<(String, String)>) -> Result<C, ConfigError>,
    ) -> Option<(Security, C)> {
        let prefix = format!("{kind}.override.");
        let overrides = below(self.config, &prefix);
        let mut all = self.merge(kind, defaults, &overrides)?;
        let full = |name: &str| match overrides.contains_key(name) {
            true => format!("{prefix}{name}"),
            false => format!("{kind}.{name}"),
        };
        let only_monitors = |classes: &String| {
            classes.split(',').all(|it| it.trim().starts_with(MONITORING_INTERCEPTORS))
        };
        if all.get(INTERCEPTORS).is_some_and(only_monitors) {
            all.remove(INTERCEPTORS);
            let message = "Confluent's monitoring interceptors are ignored; read the worker's /metrics instead";
            self.checked.warnings.push(Finding::new(full(INTERCEPTORS), message));
        }
        loop {
            let error = match Security::with_config(&all, &parse) {
                Ok(parsed) => return Some(parsed),
                Err(error) => error,
            };
            match &error {
                ConfigError::Unknown { name, .. } if all.remove(name).is_some() => {
                    let mut finding = Finding::new(full(name), &error);
                    // The worker reports its own settings, once for all connectors.
                    finding.is_ineffective = overrides.contains_key(name) || self.config.is_empty();
                    self.checked.warnings.push(finding);
                    continue;
                }
                ConfigError::NotSupported { name, .. } | ConfigError::Value { name, .. } => {
                    self.checked.refuse(&full(name), &error);
                }
                _ => {
                    let name = overrides.keys().next().map_or("*", String::as_str);
                    self.checked.refuse(&full(name), &error);
                }
            }
            return None;
        }
    }

    fn merge(
        &mut self,
        kind: &str,
        defaults: &[(&str, &str)],
        overrides: &Properties,
    ) -> Option<Properties> {
        let errors = self.checked.errors.len();
        for (name, value) in overrides {
            let reason = match &self.worker.overridable {
                Some(allowed) if !allowed.contains(name) && !is_managed(self.config) => {
                    "the worker's connector.client.config.override.policy does not allow it"
                }
                None if name.ends_with(".url")
                    && value.trim().to_lowercase().starts_with("file:") =>
                {
                    "a connector may name a file of the worker only under the policy Allowlist"
                }
                _ => continue,
            };
            self.checked.refuse(&format!("{kind}.override.{name}"), reason);
        }
        let is_redirected = REDIRECTIONS.iter().any(|name| overrides.contains_key(*name));
        let inherited = self.worker.properties.iter().filter(|(name, _)| {
            *name == "bootstrap.servers" || (Security::reads(name) && !is_redirected)
        });
        // An empty id stands for Java's, which has the task's number.
        let id = if kind == "admin" { "connector-adminclient" } else { "" };
        let first = [("bootstrap.servers", "localhost:9092"), ("client.id", id)];
        let defaults = first.iter().chain(defaults);
        let mut all: Properties =
            defaults.map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect();
        all.extend(inherited.map(|(name, value)| (name.clone(), value.clone())));
        for layer in [below(&self.worker.properties, &format!("{kind}.")), overrides.clone()] {
            // The client prefers these two, so an earlier layer's login would win.
            if layer.get("sasl.jaas.config").is_some_and(|it| !it.trim().is_empty()) {
                all.retain(|name, _| name != "sasl.username" && name != "sasl.password");
            }
            all.extend(layer);
        }
        (self.checked.errors.len() == errors).then_some(all)
    }
}

/// A producer that gives its records up when it is dropped. They would otherwise follow those of the next task.
pub(crate) struct OwnProducer(pub Producer);

impl Drop for OwnProducer {
    fn drop(&mut self) {
        let producer = self.0.clone();
        // Nothing is lost, because the next task reads these records again.
        producer.disable_close_warning();
        if let Ok(runtime) = tokio::runtime::Handle::try_current() {
            runtime.spawn(async move { producer.close(Duration::ZERO).await });
        }
    }
}

pub(crate) fn produce_error(mut error: &ProduceError) -> Error {
    while let ProduceError::Abortable { cause } = error {
        error = cause;
    }
    let is_fatal = match error {
        ProduceError::CommitInDoubt { .. } => false,
        _ => error.disposition() == Disposition::Fatal,
    };
    if let ProduceError::Refused(Refusal { subject: Subject::Partition { topic, .. }, .. }) = error
        && error.error_code() == Some(headwater_client::ErrorCode::InvalidRecord)
    {
        let cure = format!(
            "a compacted topic rejects a record without a key, such as a truncate event: if that is the cause, run \
             `headwater config alter --topic {topic} --set cleanup.policy=delete --set retention.ms=-1`, and restart \
             the task"
        );
        return classified(error, Some(&cure), is_fatal);
    }
    classified(error, error.remedy(), is_fatal)
}

/// Whether the producer or a broker has rejected a record, or its transaction, for the record's size.
pub(super) fn is_too_large(error: &ProduceError) -> bool {
    matches!(error, ProduceError::RecordTooLarge { .. })
        || error.error_code() == Some(headwater_client::ErrorCode::MessageTooLarge)
}

pub(crate) fn consumer_error(error: &ConsumerError) -> Error {
    classified(error, error.remedy(), error.disposition() == Disposition::Fatal)
}

pub(crate) fn admin_error(error: &AdminError) -> Error {
    classified(error, error.remedy(), error.disposition() == Disposition::Fatal)
}

fn classified(error: impl Display, cure: Option<&str>, is_fatal: bool) -> Error {
    let text = cure.map_or_else(|| error.to_string(), |cure| format!("{error}; {cure}"));
    if is_fatal { Error::fatal(text) } else { Error::transient(text) }
}
