//! The settings `errors.*`: retries, skipped records and dead letters.

use super::clients::{OwnProducer, is_too_large, produce_error};
use super::creation::{create_missing, missing, need_to_write};
use super::environment::duration;
use super::pipeline::Fault;
use super::supervisor::Task;
use crate::connector_config::{
    ConnectorConfig, DEAD_HEADERS, DEAD_REPLICAS, DEAD_TOPIC, LOG, LOG_MESSAGES, RETRY_DELAY_MAX,
    RETRY_TIMEOUT, TOLERANCE,
};
use headwater_client::admin::NewTopic;
use headwater_client::internal::ExponentialBackoff;
use headwater_connector::Error;
use headwater_consumer::Record as Raw;
use headwater_producer::{Delivery, Header, ProduceError, Record};
use headwater_state_topic::fit_to_rules;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// The first pause before a retry or a restart. Each further pause is about twice as long.
const PAUSE_FIRST: Duration = Duration::from_millis(200);

/// The least pause, whatever `errors.retry.delay.max.ms` says.
const PAUSE_MIN: Duration = Duration::from_millis(10);

/// A dead letter's headers hold at most so many characters of the error.
const MESSAGE_CHARS_MAX: usize = 2_000;

/// A dead letter that is too large keeps a key of at most so many bytes.
const SHORT_KEY_BYTES_MAX: usize = 1_024;

/// This header marks a dead letter that was too large. Its value is the size of the record's value in bytes.
pub(super) const OMITTED: &str = "__connect.errors.omitted.value.bytes";

pub(super) fn backoff(config: &ConnectorConfig) -> ExponentialBackoff {
    ExponentialBackoff::new(PAUSE_FIRST, duration(&config.common, RETRY_DELAY_MAX).max(PAUSE_MIN))
}

/// The retries of one record: the time of the first failure, and the pauses since.
#[derive(Default)]
pub(super) struct Retries(Option<(Instant, ExponentialBackoff)>);

#[derive(Clone, Copy)]
pub(super) struct Tolerance<'a> {
    pub task: &'a Task,
    pub config: &'a ConnectorConfig,
}

impl Tolerance<'_> {
    pub fn skips(self) -> bool {
        self.config.common.text(TOLERANCE) == "all"
    }

    /// Waits for the next attempt. When `errors.retry.timeout` is over, the task restarts instead.
    pub async fn retry(self, fault: &Fault, retries: &mut Retries) -> Result<(), Error> {
        let error = Error::transient(format_args!("{} failed: {}", fault.stage, fault.message));
        let (began, pauses) =
            retries.0.get_or_insert_with(|| (Instant::now(), backoff(self.config)));
        let left = match self.config.common.number(RETRY_TIMEOUT) {
            -1 => Duration::MAX,
            _ => duration(&self.config.common, RETRY_TIMEOUT).saturating_sub(began.elapsed()),
        };
        if left.is_zero() {
            return Err(error);
        }
        self.task.status.note(&error);
        self.task.status.retries.fetch_add(1, Ordering::Relaxed);
        sleep(pauses.next_pause().min(left)).await;
        Ok(())
    }

    /// Fails unless the task may skip the record. `place` names the record.
    pub fn judge(self, fault: &Fault, place: &str) -> Result<(), Error> {
        let (Self { task, config }, stage) = (self, fault.stage);
        let (reason, place) = (config.secrets.hide(&fault.message), config.secrets.hide(place));
        if config.common.flag(LOG) {
            let record = config.common.flag(LOG_MESSAGES).then_some(&place);
            tracing::error!(stage, class = fault.class, record, reason, "a record has failed");
        }
        task.status.failed.fetch_add(1, Ordering::Relaxed);
        let text = format!("{stage} failed for a record of {place}: {reason}");
        if !self.skips() {
            // It does not advise `errors.tolerance=all`, which may skip all later records of a table.
            return Err(Error::fatal(text));
        }
        task.status.skipped.fetch_add(1, Ordering::Relaxed);
        task.status.remember(text);
        Ok(())
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Form {
    Whole,
    /// It has an empty value, and headers that name the record's place.
    Short,
}

fn dead_letter_topic(config: &ConnectorConfig, brokers: usize) -> NewTopic {
    let wanted = config.common.number(DEAD_REPLICAS);
    let possible = wanted.min(i64::try_from(brokers).unwrap_or(wanted));
    let mut new = NewTopic { partitions: Some(1), ..NewTopic::default() };
    // In a small cluster the topic takes the default, so that it grows with the cluster.
    if possible == wanted || config.common.given().contains_key(DEAD_REPLICAS.name) {
        new.replication_factor = i16::try_from(possible).ok().filter(|it| *it > 0);
    }
    if crate::iceberg::is_managed(config.common.given()) {
        // A table outlives its topic's records, so the records that it lacks must too.
        let kept = [
            ("cleanup.policy", "delete"),
            ("retention.ms", "-1"),
            ("message.timestamp.type", "CreateTime"),
        ];
        new.configs.extend(kept.map(|(name, value)| (name.into(), value.into())));
    }
    new
}

/// Writes the rejected records of a sink to its dead letter topic, if it has one.
pub(super) struct DeadLetters<'a> {
    tolerance: Tolerance<'a>,
    producer: Option<OwnProducer>,
    deliveries: Vec<(Delivery, Raw, Fault)>,
}

impl<'a> DeadLetters<'a> {
    pub async fn open(tolerance: Tolerance<'a>) -> Result<Self, Error> {
        let Tolerance { task, config } = tolerance;
        let mut producer = None;
        if let Some(topic) = config.common.get(DEAD_TOPIC) {
            let (admin, topics) = (config.clients.admin(), vec![topic.to_owned()]);
            need_to_write(&task.guard, &admin, &topics).await?;
            if !missing(&admin, topics.clone()).await?.is_empty() {
                let wanted = dead_letter_topic(config, admin.client().cluster().brokers().len());
                let new = Box::pin(fit_to_rules(&admin, topic, wanted)).await;
                create_missing(&admin, topics, |_| Some(new.clone())).await?;
            }
            producer = Some(config.clients.producer(task.client_id("dlq-producer"))?);
        }
        Ok(Self { tolerance, producer, deliveries: Vec::new() })
    }

    /// As in Java, the dead letter is written even if the task then fails. The inner error says that it must.
    pub async fn reject(&mut self, raw: &Raw, fault: &Fault) -> Result<Result<(), Error>, Error> {
        match self.send(raw, fault, Form::Whole).await {
            Ok(sent) => self.deliveries.extend(sent.map(|it| (it, raw.clone(), fault.clone()))),
            Err(error) => self.shorten(raw, fault, &error).await?,
        }
        Ok(self.tolerance.judge(fault, &format!("{} at offset {}", raw.source(), raw.offset())))
    }

    /// Waits until Kafka has all dead letters.
    pub async fn settle(&mut self) -> Result<(), Error> {
        for (delivery, raw, fault) in std::mem::take(&mut self.deliveries) {
            if let Err(error) = delivery.await {
                self.shorten(&raw, &fault, &error).await?;
            }
        }
        Ok(())
    }

    /// Replaces a dead letter that has failed for its size. Any other error is returned.
    async fn shorten(&self, raw: &Raw, fault: &Fault, error: &ProduceError) -> Result<(), Error> {
        self.tolerance.task.status.rejected_dead_letters.fetch_add(1, Ordering::Relaxed);
        if !is_too_large(error) {
            return Err(produce_error(error));
        }
        let (partition, offset) = (raw.source(), raw.offset());
        tracing::warn!(%partition, offset, %error, "a dead letter is written without its value");
        let sent = self.send(raw, fault, Form::Short).await.map_err(|it| produce_error(&it))?;
        match sent {
            Some(delivery) => delivery.await.map(drop).map_err(|it| produce_error(&it)),
            None => Ok(()),
        }
    }

    /// Gives `None` if the sink has no dead letter topic.
    async fn send(
        &self,
        raw: &Raw,
        fault: &Fault,
        form: Form,
    ) -> Result<Option<Delivery>, ProduceError> {
        let Some(OwnProducer(producer)) = &self.producer else { return Ok(None) };
        let Tolerance { task, config } = self.tolerance;
        let is_whole = form == Form::Whole;
        let mut context = Vec::new();
        if !is_whole || config.common.flag(DEAD_HEADERS) {
            context = self.context(raw, fault);
        }
        if !is_whole {
            context.push((OMITTED.to_owned(), raw.value().map_or(0, <[u8]>::len).to_string()));
        }
        let added = context
            .iter()
            .map(|(name, value)| Header { key: name.as_bytes(), value: Some(value.as_bytes()) });
        let headers: Vec<_> = raw.headers().filter(|_| is_whole).chain(added).collect();
        let record = Record {
            topic: config.common.text(DEAD_TOPIC),
            partition: None,
            key: raw.key().filter(|key| is_whole || key.len() <= SHORT_KEY_BYTES_MAX),
            value: if is_whole { raw.value() } else { Some(&[]) },
            headers: &headers,
            timestamp_ms: Some(raw.timestamp()).filter(|it| *it >= 0),
        };
        task.status.dead_letters.fetch_add(1, Ordering::Relaxed);
        loop {
            match producer.send(record).await {
                Err(ProduceError::Full { .. }) => sleep(PAUSE_MIN).await,
                outcome => return outcome.map(Some),
            }
        }
    }

    fn context(&self, raw: &Raw, fault: &Fault) -> Vec<(String, String)> {
        let Tolerance { task, config } = self.tolerance;
        let exception = "org.apache.kafka.connect.errors.DataException";
        let message = config.secrets.hide(&fault.message);
        let message: String = message.chars().take(MESSAGE_CHARS_MAX).collect();
        let context = [
            ("topic", raw.topic().to_owned()),
            ("partition", raw.partition().to_string()),
            ("offset", raw.offset().to_string()),
            ("connector.name", task.spec.connector.clone()),
            ("task.id", task.spec.task.to_string()),
            ("stage", fault.stage.to_owned()),
            ("class.name", fault.class.clone()),
            ("exception.class.name", exception.to_owned()),
            ("exception.message", message.clone()),
            ("exception.stacktrace", format!("{exception}: {message}\n")),
        ];
        context.map(|(name, value)| (format!("__connect.errors.{name}"), value)).into()
    }
}
