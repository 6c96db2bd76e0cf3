//! The processing log: a topic with one record for each row that a query could not read, calculate or write.
//!
//! The log never holds a query up. It is not a part of the queries' transactions, so a line may repeat or be lost.

use crate::budgets::{log_lines_max, log_records_bytes_max};
use crate::config::LogConfig;
use crate::limits::LOG_MESSAGE_CHARS_MAX;
use crate::shared::now_ms;
use crate::throttle::Throttle;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use headwater_producer::{Producer, Record};
use headwater_sql_plan::{Log, Problem, ProblemKind};
use headwater_sql_syntax::Text;
use serde_json::json;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};

const COLUMNS: &str = "logger STRING, level STRING, time BIGINT, message STRUCT<type INT, \
    deserializationError STRUCT<target STRING, errorMessage STRING, recordB64 STRING, cause ARRAY<STRING>, `topic` STRING>, \
    recordProcessingError STRUCT<errorMessage STRING, record STRING, cause ARRAY<STRING>>, \
    productionError STRUCT<errorMessage STRING>, \
    serializationError STRUCT<target STRING, errorMessage STRING, record STRING, cause ARRAY<STRING>, `topic` STRING>>";

/// The statement that makes the log a stream.
pub(crate) fn statement(stream: &str, topic: &str) -> String {
    let topic = Text(topic);
    format!(
        "CREATE STREAM IF NOT EXISTS {stream} ({COLUMNS}) WITH (KAFKA_TOPIC={topic}, KEY_FORMAT='KAFKA', VALUE_FORMAT='JSON');"
    )
}

pub(crate) struct Line {
    query: Arc<str>,
    problem: Problem,
    /// The share of the problem's record in `record_bytes`.
    _permit: Option<OwnedSemaphorePermit>,
}

#[derive(Clone)]
pub(crate) struct ProcessingLog {
    lines: mpsc::Sender<Line>,
    /// The free memory for records. It is `None` if the log must not show records.
    record_bytes: Option<Arc<Semaphore>>,
    /// All problems, also those whose lines were dropped.
    pub count: Arc<AtomicU64>,
    warnings: Arc<Throttle>,
}

impl ProcessingLog {
    pub fn new(config: &LogConfig) -> (Self, mpsc::Receiver<Line>) {
        let (lines, waiting) = mpsc::channel(log_lines_max());
        let record_bytes =
            config.includes_rows.then(|| Arc::new(Semaphore::new(log_records_bytes_max())));
        (Self { lines, record_bytes, count: Arc::default(), warnings: Arc::default() }, waiting)
    }

    pub fn of(&self, query: &str) -> Log {
        let (log, query) = (self.clone(), Arc::<str>::from(query));
        Arc::new(move |mut problem: Problem| {
            log.count.fetch_add(1, Ordering::Relaxed);
            if log.warnings.admits() {
                // The message may quote a record, so only the topic gets it.
                tracing::warn!(%query, "a query has met a bad row; see the processing log");
            }
            if let Ok(place) = log.lines.try_reserve() {
                problem.message = problem.message.chars().take(LOG_MESSAGE_CHARS_MAX).collect();
                let (record, _permit) =
                    problem.record.take().and_then(|it| log.reserve(it)).unzip();
                problem.record = record;
                place.send(Line { query: Arc::clone(&query), problem, _permit });
            }
        })
    }

    fn reserve(&self, record: Vec<u8>) -> Option<(Vec<u8>, OwnedSemaphorePermit)> {
        let bytes = u32::try_from(record.len()).ok()?;
        Some((record, self.record_bytes.clone()?.try_acquire_many_owned(bytes).ok()?))
    }
}

/// Writes the lines to the topic. Without a topic it discards them.
pub(crate) async fn write(mut lines: mpsc::Receiver<Line>, to: Option<(Producer, String)>) {
    while let Some(Line { query, problem, .. }) = lines.recv().await {
        let Some((producer, topic)) = &to else { continue };
        let (number, name) = match problem.kind {
            ProblemKind::Read => (0, "deserializationError"),
            ProblemKind::Calculate => (1, "recordProcessingError"),
            ProblemKind::Produce => (2, "productionError"),
            ProblemKind::Write => (3, "serializationError"),
        };
        let (record_name, record) = match problem.kind {
            ProblemKind::Read => ("recordB64", problem.record.map(|it| STANDARD.encode(it))),
            _ => ("record", problem.record.and_then(|it| String::from_utf8(it).ok())),
        };
        let details = json!({
            "target": problem.target.map(|part| part.to_string()),
            "errorMessage": problem.message,
            record_name: record,
            "cause": problem.cause.as_slice(),
            "topic": problem.topic,
        });
        let line = json!({
            "level": "ERROR",
            "logger": format!("processing.{query}"),
            "time": now_ms(),
            "message": {"type": number, name: details},
        });
        if let Err(error) = producer.send(Record::to(topic).value(&line.to_string())).await {
            tracing::warn!(%error, "the server cannot write the processing log");
        }
    }
}
