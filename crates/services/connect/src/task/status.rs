//! The facts of a running task, for its status and for metrics.

mod pace;

use super::{Secrets, hide_json};
use headwater_connector::{Error, Json, Progress, json};
use headwater_consumer::{ConsumerHandle, TopicPartition};
use headwater_operations::cluster::tables::BACKLOG_MS;
use headwater_operations::services::MISSING_TOPICS;
use pace::Pace;
use parking_lot::Mutex;
use std::collections::{BTreeMap, VecDeque};
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

/// The status keeps so many warnings about offsets. The log has all.
const WARNINGS_MAX: usize = 10;

/// Milliseconds since 1970.
pub(super) fn now_ms() -> u64 {
    u64::try_from(headwater_client::environment::wall_time().as_millis()).unwrap_or_default()
}

/// A sink's consumer.
pub(super) struct Reading {
    pub consumer: ConsumerHandle,
    pub client_id: String,
    /// The ends of its partitions. A consumer that does not fetch learns no new ends itself.
    pub ends: BTreeMap<TopicPartition, i64>,
}

impl Reading {
    /// The records in Kafka that the sink has not read.
    pub fn lags(&self) -> impl Iterator<Item = (TopicPartition, u64)> {
        self.consumer.assignment().into_iter().filter_map(|(partition, position)| {
            let listed = self.ends.get(&partition).zip(position).map(|(end, next)| end - next);
            let lag = u64::try_from(self.consumer.lag(&partition).max(listed)?).ok()?;
            Some((partition, lag))
        })
    }
}

#[derive(Default)]
pub(super) struct Status {
    pub connector: String,
    pub task: usize,
    /// It is unknown if the config is invalid.
    pub is_source: OnceLock<bool>,
    /// Java's name of the state, once the task has announced one.
    pub state: Mutex<Option<&'static str>>,
    pub progress: Progress,
    /// The records that came from the source, or from Kafka.
    pub read: AtomicU64,
    /// The records that Kafka has acknowledged, or that the sink has got.
    pub records: AtomicU64,
    /// The records that have failed for good, skipped or not.
    pub failed: AtomicU64,
    pub skipped: AtomicU64,
    pub retries: AtomicU64,
    pub dead_letters: AtomicU64,
    pub rejected_dead_letters: AtomicU64,
    /// The offsets that retention has removed before the sink read them.
    pub expired: AtomicU64,
    /// The starts of a partition whose log had lost records that the sink had read.
    pub rewinds: AtomicU64,
    pub restarts: AtomicU64,
    /// The task waits for its next start.
    pub is_restarting: AtomicBool,
    /// Another worker may run the task already.
    pub is_lost: AtomicBool,
    /// The sink also gets the records of aborted transactions.
    pub reads_uncommitted: AtomicBool,
    pub secrets: Mutex<Secrets>,
    /// The text, and the time in milliseconds since 1970.
    pub last_error: Mutex<Option<(String, u64)>>,
    /// The newest comes last.
    pub offset_warnings: Mutex<VecDeque<String>>,
    pub reading: Mutex<Option<Reading>>,
    /// The sink's topics that do not exist. It is `None` if none has ever been missing.
    pub missing_topics: Mutex<Option<Vec<String>>>,
    pub pace: Mutex<Pace>,
}

impl Status {
    /// Logs and remembers an error after which the task goes on.
    pub fn note(&self, error: &Error) {
        let error = self.hide(error);
        tracing::warn!(error, "the task will try again");
        self.remember(error);
    }

    /// Logs and remembers a warning about a sink's offsets.
    pub fn warn(&self, text: String) {
        let text = self.secrets.lock().hide(&text);
        tracing::warn!("{text}");
        let mut warnings = self.offset_warnings.lock();
        if warnings.len() == WARNINGS_MAX {
            warnings.pop_front();
        }
        warnings.push_back(text);
    }

    pub fn hide(&self, error: &Error) -> String {
        self.secrets.lock().hide(&error.to_string())
    }

    /// `text` must hold no secret.
    pub fn remember(&self, text: String) {
        *self.last_error.lock() = Some((text, now_ms()));
    }

    /// A number among the connector's facts.
    pub fn fact(&self, name: &str) -> Option<u64> {
        self.progress.all().get(name)?.as_u64()
    }

    pub fn lag(&self) -> Option<u64> {
        Some(self.reading.lock().as_ref()?.lags().map(|(_, lag)| lag).sum())
    }

    /// Logs the records that were skipped or dropped since `logged`, and updates it.
    pub fn log_losses(&self, logged: &mut (u64, u64)) {
        let now = (self.skipped.load(Ordering::Relaxed), self.fact("dropped").unwrap_or(0));
        let before = std::mem::replace(logged, now);
        if now.0 > before.0 {
            let last_error = self.last_error.lock().clone().map(|(text, _)| text);
            tracing::warn!(records = now.0 - before.0, last_error, "the task has skipped records");
        }
        if now.1 > before.1 {
            let reason = self.progress.all().remove("last_drop_reason").unwrap_or_default();
            let reason = self.secrets.lock().hide(reason.as_str().unwrap_or_default());
            tracing::warn!(records = now.1 - before.1, reason, "the connector has dropped records");
        }
    }

    pub fn details(&self) -> Json {
        let count = |counter: &AtomicU64| json!(counter.load(Ordering::Relaxed));
        let progress = self.progress.all().into_iter();
        let mut details: Json = progress.collect();
        hide_json(&self.secrets.lock(), &mut details);
        let (error, time) = self.last_error.lock().clone().unzip();
        let warnings = Some(self.offset_warnings.lock().clone()).filter(|it| !it.is_empty());
        let (lag, read) = (self.lag(), self.read.load(Ordering::Relaxed));
        let backlog_ms = self.pace.lock().backlog_ms(now_ms(), read, lag.unwrap_or(0));
        let own = [
            ("records", count(&self.records)),
            ("skipped", count(&self.skipped)),
            ("expired", json!(Some(count(&self.expired)).filter(|it| *it != 0))),
            ("restarts", count(&self.restarts)),
            ("restarting", json!(self.is_restarting.load(Ordering::Relaxed))),
            ("lag", json!(lag)),
            (BACKLOG_MS, json!(backlog_ms)),
            (
                MISSING_TOPICS,
                json!(self.missing_topics.lock().as_ref().filter(|it| !it.is_empty())),
            ),
            ("offset_warnings", json!(warnings)),
            ("last_error", json!(error)),
            ("last_error_time_ms", json!(time)),
        ];
        if let Json::Object(fields) = &mut details {
            if self.reads_uncommitted.load(Ordering::Relaxed) {
                // A producer repeats the records that it has aborted, so the sink gets them twice.
                fields.entry("delivery").and_modify(|it| *it = json!("at-least-once"));
                fields.insert("isolation_level".to_owned(), json!("read_uncommitted"));
            }
            let known = own.into_iter().filter(|(_, value)| !value.is_null());
            fields.extend(known.map(|(name, value)| (name.to_owned(), value)));
        }
        details
    }
}
