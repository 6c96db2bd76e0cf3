//! Logs records that were not delivered or may be duplicated, and counts the failures that the application has not seen.

use crate::core::ProduceError;
use headwater_client::Refusal;
use headwater_client::internal::LogLimiter;
use parking_lot::Mutex;

/// [`Producer::shutdown`](super::Producer::shutdown) found records that were not delivered.
#[derive(Clone, Debug, PartialEq, thiserror::Error)]
#[error("{records} {} not delivered: {cause}", if *.records == 1 { "record was" } else { "records were" })]
#[non_exhaustive]
pub struct ShutdownError {
    /// The number of records. Those that timed out may still have been written.
    pub records: u64,
    /// The error of the last record that failed. It is [`ProduceError::Closed`] if the shutdown timed out.
    pub cause: Box<ProduceError>,
}

/// The failures of one producer.
pub(super) struct Failures {
    client_id: String,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// Failed records whose `Delivery` has not returned the error.
    unseen: u64,
    /// Failed records that no log line has counted yet.
    unlogged: u64,
    last: Option<ProduceError>,
    is_close_silent: bool,
    failure_limiter: LogLimiter,
    retry_limiter: LogLimiter,
}

impl Failures {
    pub fn new(client_id: String) -> Self {
        Self { client_id, state: Mutex::default() }
    }

    /// Counts failed records. It logs nothing, because the caller holds the producer's lock and a `tracing` subscriber
    /// may send records.
    pub fn add(&self, records: u32, error: &ProduceError) {
        let mut state = self.state.lock();
        state.unseen += u64::from(records);
        // An abort discards records on purpose.
        if *error != ProduceError::Aborted {
            if !(state.is_close_silent && *error == ProduceError::Closed) {
                state.unlogged += u64::from(records);
            }
            state.last = Some(error.clone());
        }
    }

    pub fn disable_close_warning(&self) {
        self.state.lock().is_close_silent = true;
    }

    /// Notes that the application has received one record's error.
    pub fn mark_seen(&self) {
        let mut state = self.state.lock();
        state.unseen = state.unseen.saturating_sub(1);
    }

    /// Logs the failures since the last warning, if the rate limit allows it.
    pub fn log_if_due(&self, now_ms: u64) {
        let mut state = self.state.lock();
        if state.unlogged > 0 && state.failure_limiter.allow(now_ms).is_some() {
            drop(state);
            self.log();
        }
    }

    /// Logs the failures since the last warning.
    pub fn log(&self) {
        let mut state = self.state.lock();
        let (records @ 1.., Some(error)) = (std::mem::take(&mut state.unlogged), &state.last)
        else {
            return;
        };
        let error = without_broker_message(error);
        drop(state);
        tracing::warn!(client_id = self.client_id, records, %error, "records were not delivered");
    }

    /// Warns of a retry without idempotence.
    pub fn log_retry(&self, now_ms: u64, records: u64) {
        let Some(suppressed) = self.state.lock().retry_limiter.allow(now_ms) else { return };
        tracing::warn!(
            client_id = self.client_id,
            records,
            suppressed,
            "retried records may be duplicated or reordered, because enable.idempotence is false"
        );
    }

    /// The result of a shutdown that gave up on `abandoned` records. Those count even if other tasks have seen them.
    pub fn shutdown_result(&self, abandoned: u64) -> Result<(), ShutdownError> {
        let state = self.state.lock();
        match (state.unseen.max(abandoned), state.last.clone()) {
            (records @ 1.., Some(cause)) => Err(ShutdownError { records, cause: Box::new(cause) }),
            _ => Ok(()),
        }
    }
}

/// A broker that validates records may quote them in its message, and record contents must not reach a log.
pub(super) fn without_broker_message(error: &ProduceError) -> ProduceError {
    match error {
        ProduceError::Refused(refusal) | ProduceError::RefusedWithOthers(refusal) => {
            ProduceError::Refused(Refusal { message: None, ..refusal.clone() })
        }
        ProduceError::Abortable { cause } => without_broker_message(cause),
        other => other.clone(),
    }
}
