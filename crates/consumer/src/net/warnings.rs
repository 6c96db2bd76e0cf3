//! Gives each event that loses, skips or repeats records a rate-limited warning and a metric.

use crate::core::incidents::Incident;
use headwater_client::internal::LogLimiter;
use std::fmt::Display;
use std::sync::{Mutex, PoisonError};

/// Each incident with its metric and its warning. The warning is also the metric's help text.
const KINDS: [(Incident, &str, &str); 17] = [
    (
        Incident::OffsetReset,
        "offset-reset-total",
        "the position is outside of the log; auto.offset.reset skips or repeats records",
    ),
    (
        Incident::Truncation,
        "log-truncation-total",
        "the log has lost records that were already read",
    ),
    (
        Incident::TopicRecreated,
        "topic-recreated-total",
        "the topic was recreated; auto.offset.reset gives the new position",
    ),
    (
        Incident::PollTimeout,
        "poll-timeout-total",
        "no poll within max.poll.interval.ms; the consumer leaves its group",
    ),
    (
        Incident::SessionExpired,
        "session-expired-total",
        "the coordinator has not answered within the session timeout",
    ),
    (
        Incident::PartitionLost,
        "partitions-lost-total",
        "partitions were lost; their uncommitted records are read again",
    ),
    (
        Incident::CommitFailed,
        "commit-failed-total",
        "a commit failed; its records may be read again",
    ),
    (
        Incident::Abandoned,
        "records-abandoned-total",
        "an ack was dropped; its record and the later ones are read again",
    ),
    (
        Incident::Unfinished,
        "records-unfinished-total",
        "partitions were released with unfinished records, which are read again",
    ),
    (Incident::Skipped, "records-skipped-total", "a record was skipped"),
    (Incident::HandlerFailed, "handler-failed-total", "a handler failed"),
    (Incident::HandlerStalled, "handler-stalled-total", "a handler is still running"),
    (
        Incident::ListShortened,
        "commit-metadata-refused-total",
        "offset.metadata.max.bytes is too low for the list of finished records; fewer records run at a time",
    ),
    (Incident::DeadLetter, "dead-letter-total", "a record was sent to the dead letter topic"),
    (Incident::DeadLetterFailed, "dead-letter-failed-total", "a dead letter was not delivered"),
    (
        Incident::DeadLetterShortened,
        "dead-letter-shortened-total",
        "a dead letter was refused as it was, and lacks parts of its record",
    ),
    (
        Incident::DeadLetterLoop,
        "dead-letter-loop-total",
        "a dead letter has failed again, and stays where it is",
    ),
];

/// A consumer's incident counters and log limiters.
#[derive(Debug)]
pub(super) struct Warnings {
    group: Option<String>,
    /// In the order of `KINDS`. The standard mutex keeps the typed consumer's iterator unwind safe.
    totals: Mutex<[(u64, LogLimiter); KINDS.len()]>,
}

impl Warnings {
    pub(super) fn new(group: Option<String>) -> Self {
        Self { group, totals: Mutex::default() }
    }

    /// Counts and logs an incident. `detail` must not hold the contents of a record.
    pub(super) fn report(
        &self,
        now_ms: u64,
        incident: Incident,
        count: usize,
        detail: impl Display,
    ) {
        let mut totals = self.totals.lock().unwrap_or_else(PoisonError::into_inner);
        let found = KINDS.iter().zip(totals.iter_mut()).find(|(kind, _)| kind.0 == incident);
        let Some(((_, _, warning), (total, limiter))) = found else { return };
        *total += count as u64;
        let allowed = limiter.allow(now_ms);
        drop(totals);
        if let Some(suppressed) = allowed {
            tracing::warn!(group = self.group, count, suppressed, %detail, "{warning}");
        }
    }

    /// The name, help text and value of each metric.
    pub(super) fn totals(&self) -> impl Iterator<Item = (&'static str, &'static str, f64)> {
        let totals = *self.totals.lock().unwrap_or_else(PoisonError::into_inner);
        KINDS.iter().zip(totals).map(|(&(_, name, help), (total, _))| (name, help, total as f64))
    }
}
