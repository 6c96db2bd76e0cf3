//! The settings of the worker loop.

use super::dead_letter::DeadLetterTopic;
use crate::core::RetryDelay;
use crate::net::shutdown::SHUTDOWN_TIMEOUT;
use headwater_client::internal::RecordWriter;
use std::sync::Arc;
use std::time::Duration;

/// The default number of attempts. It equals a share group's default delivery limit.
const ATTEMPTS_MAX: u32 = 5;

/// The settings of [`Consumer::work`](crate::Consumer::work). A number converts to the defaults with that concurrency.
#[derive(Clone, Debug)]
#[must_use]
pub struct WorkOptions {
    pub(super) concurrency: usize,
    pub(super) attempts_max: u32,
    pub(super) retry_delay: RetryDelay,
    pub(super) dead_letters: Option<Arc<DeadLetterTopic>>,
    pub(super) shutdown_timeout: Duration,
}

impl WorkOptions {
    /// At most `concurrency` handlers run at a time. 0 counts as 1.
    pub fn new(concurrency: usize) -> Self {
        Self {
            concurrency: concurrency.max(1),
            attempts_max: ATTEMPTS_MAX,
            retry_delay: RetryDelay::DEFAULT,
            dead_letters: None,
            shutdown_timeout: SHUTDOWN_TIMEOUT,
        }
    }

    /// How often the handler may run for one record. The default is 5, and 0 counts as 1. The count starts again when
    /// the partition is reassigned.
    pub fn attempts_max(self, attempts_max: u32) -> Self {
        Self { attempts_max, ..self }
    }

    /// The delay before a retry. It starts at `first` and doubles up to `max`. The defaults are 1 s and 10 s.
    pub fn retry_delay(self, first: Duration, max: Duration) -> Self {
        Self { retry_delay: RetryDelay { first, max }, ..self }
    }

    /// Sends a record to `topic` if the handler rejects it or its last attempt fails. `producer` is a
    /// `headwater_producer::Producer`.
    ///
    /// The copy has the record's key, value and headers. It also gets the headers `dead-letter.topic`,
    /// `dead-letter.partition`, `dead-letter.offset` and `dead-letter.reason`. The record is finished once the copy is
    /// delivered. A failed delivery is retried like a handler, and then ends the worker.
    ///
    /// A copy that is too large omits the value, and says so in the header `dead-letter.omitted`. A dead letter that
    /// fails again is never copied to a topic that it has been in.
    pub fn dead_letter_topic(self, producer: impl RecordWriter, topic: impl Into<String>) -> Self {
        let topic = DeadLetterTopic { producer: Box::new(producer), name: topic.into() };
        Self { dead_letters: Some(Arc::new(topic)), ..self }
    }

    /// The time limit of the [shutdown](crate::Consumer::shutdown), including the wait for handlers. The default is
    /// 25 s.
    pub fn shutdown_timeout(self, shutdown_timeout: Duration) -> Self {
        Self { shutdown_timeout, ..self }
    }
}

impl From<usize> for WorkOptions {
    fn from(concurrency: usize) -> Self {
        Self::new(concurrency)
    }
}
