//! One call with many keys, which are routed, batched by broker, and retried until each has a result.
//!
//! An [`Operation`] defines the keys (topics, partitions, config resources), the destination of each, how to build a
//! request for several, and how to interpret the response. `Progress` does the rest: it groups keys by broker, refreshes
//! metadata when a leader or the controller has moved, backs off, and gives up at the deadline. It does no I/O: it
//! returns the next [`Action`], and the shell reports the outcome.

use super::error::{Refusal, Subject};
use super::limits::KEYS_PER_REQUEST_MAX;
use super::metadata::MetadataRequestFor;
use super::retry::{Advice, BackoffPolicy, advice_for};
use super::route::{Destination, Route};
use headwater_protocol::{Message, Request};
use headwater_types::ErrorCode;
use std::sync::Arc;

/// A response's result for each requested key.
pub type Answers<O> = Vec<(<O as Operation>::Key, Result<<O as Operation>::Value, Refusal>)>;

/// The definition of one admin call.
pub trait Operation: Sized + Send + Sync + 'static {
    /// One item of the call, such as a topic name, a partition or a config resource.
    type Key: Ord + Clone + Send + Sync + 'static;
    /// The result for each key.
    type Value: Send + 'static;
    /// The request that carries a batch of keys.
    type Request: Request<Response: Send> + Send + Sync + 'static;

    /// All keys of the call.
    fn keys(&self) -> Vec<Self::Key>;

    /// The subject that error messages use for a key.
    fn subject(&self, key: &Self::Key) -> Subject;

    /// The broker that a key must be sent to.
    fn destination(&self, key: &Self::Key) -> Destination;

    /// The highest version to send, for calls whose newer versions need a different request.
    fn version_max(&self) -> i16 {
        i16::MAX
    }

    /// The maximum number of keys in one request, at least 1.
    fn keys_per_request_max(&self) -> usize {
        KEYS_PER_REQUEST_MAX
    }

    /// Builds the request for `keys` in the given API version.
    ///
    /// # Errors
    /// This API version cannot express the request. The error names the missing feature.
    fn request(&self, keys: &[Self::Key], version: i16) -> Result<Self::Request, &'static str>;

    /// Extracts each requested key's result from a response.
    fn answered(
        &self,
        keys: &[Self::Key],
        response: <Self::Request as Request>::Response,
        version: i16,
    ) -> Answers<Self>;

    /// The response's throttle time.
    fn throttle_ms(&self, response: &<Self::Request as Request>::Response) -> i32 {
        response.throttle_time_ms()
    }

    /// Decides how to handle an error code. The default retries the errors that Kafka's clients retry.
    fn advice(&self, refusal: &Refusal) -> Advice {
        advice_for(refusal.code)
    }
}

/// Implements `Key`, `keys`, `subject` and `destination` for an [`Operation`] with a single key.
macro_rules! single_key {
    ($destination:ident, |$call:pat_param| $subject:expr) => {
        type Key = ();

        fn keys(&self) -> Vec<()> {
            vec![()]
        }

        fn subject(&self, (): &()) -> $crate::core::Subject {
            let $call = self;
            $subject
        }

        fn destination(&self, (): &()) -> $crate::core::Destination {
            $crate::core::Destination::$destination
        }
    };
}
pub(crate) use single_key;

/// Pairs `key` with its result: `value` on success, or an error built from `code` and `message`.
pub(crate) fn key_result<O: Operation>(
    operation: &O,
    key: O::Key,
    code: i16,
    message: Option<&str>,
    value: O::Value,
) -> (O::Key, Result<O::Value, Refusal>) {
    let refusal = Refusal::from_code(O::Request::KEY, || operation.subject(&key), code, message);
    (key, refusal.map_or(Ok(value), Err))
}

/// The same error for all keys, if the response has a top-level error.
pub(crate) fn top_level_refusal<O: Operation>(
    operation: &O,
    keys: &[O::Key],
    code: i16,
    message: Option<&str>,
) -> Option<Answers<O>> {
    let refused = |key: &O::Key| {
        let refusal =
            Refusal::from_code(O::Request::KEY, || operation.subject(key), code, message)?;
        Some((key.clone(), Err(refusal)))
    };
    keys.iter().map(refused).collect()
}

/// The retry policy for controller calls. Retries if the controller has moved or throttles the call. Other errors, such
/// as an unknown topic or a timeout, are final.
pub(crate) fn controller_advice(refusal: &Refusal) -> Advice {
    match refusal.error_code() {
        Some(ErrorCode::NotController | ErrorCode::ThrottlingQuotaExceeded) => {
            advice_for(refusal.code)
        }
        _ => Advice::GiveUp,
    }
}

/// The deadline and retry limits of a call.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RunPolicy {
    /// The call's deadline.
    pub deadline_ms: u64,
    /// The most attempts for a key whose broker is unreachable or drops the connection. The last failure is then
    /// reported. A retriable error response is retried until the deadline.
    pub attempts_max: u32,
    /// The maximum number of attempts while no bootstrap address is reachable. A low value reports a mistyped address
    /// quickly; a high one lets a service start before its broker.
    pub bootstrap_attempts_max: u32,
    /// The maximum number of attempts for a key whose topic is unknown. Retries are needed because a new topic takes a
    /// moment to reach every broker, and limited because a mistyped one never appears.
    pub unknown_attempts_max: u32,
    /// The backoff between attempts.
    pub backoff: BackoffPolicy,
    /// The seed of the backoff's jitter.
    pub seed: u64,
}

/// Identifies one request of a call.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct CallId(pub(super) u64);

/// The next action that a call needs from its shell.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Action<K> {
    /// Build the operation's request for these keys, send it to `route`, and report the outcome to `Progress::handle_reply`.
    Send {
        /// The id to pass back with the outcome.
        call: CallId,
        /// The broker to send the request to.
        route: Route,
        /// The keys in the request.
        keys: Arc<[K]>,
    },
    /// Ask any broker for metadata, then call `Progress::refreshed`.
    Refresh(MetadataRequestFor),
    /// Look up the coordinators of these groups at any broker, then call `Progress::refreshed`.
    FindCoordinators(Vec<String>),
    /// Wait until this time, or until an in-flight request completes.
    Wait {
        /// The time to wake up, on the same clock as `now_ms`.
        until_ms: u64,
    },
    /// Wait for an in-flight request to complete.
    Await,
    /// Every key has a result. Take the results with `Progress::finish`.
    Done,
}

#[cfg(test)]
#[path = "operation_tests.rs"]
mod tests;
