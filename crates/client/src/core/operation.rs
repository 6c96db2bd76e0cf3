//! One call with many keys, which are routed, batched by broker, and retried until each has a result.
//!
//! An [`Operation`] defines the keys (topics, partitions, config resources), the destination of each, how to build a
//! request for several, and how to interpret the response. [`Run`] does the rest: it groups keys by broker, refreshes
//! metadata when a leader or the controller has moved, backs off, and gives up at the deadline. It does no I/O: it
//! returns the next [`Action`], and the shell reports the outcome.

use super::cluster::Cluster;
use super::error::{AdminError, Broker, CallError, Disposition, Refusal, Subject};
use super::limits::KEYS_PER_REQUEST_MAX;
use super::metadata::MetadataRequestFor;
use super::repeats::suspect;
use super::retry::{Advice, Backoff, BackoffPolicy, advice_for};
use super::route::{Destination, Route, Unroutable};
use super::window::Window;
use headwater_protocol::{Message, Request};
use headwater_types::ErrorCode;
use std::collections::{BTreeMap, BTreeSet};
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

/// The deadline and retry limits of a [`Run`].
#[derive(Clone, Copy, Debug)]
pub struct RunPolicy {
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

/// Identifies one request of a [`Run`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct CallId(u64);

/// The next action that a [`Run`] needs from its shell.
#[derive(Debug, PartialEq, Eq)]
pub enum Action<K> {
    /// Build the operation's request for these keys, send it to `route`, and report the outcome to [`Run::handle_response`].
    Send {
        /// The id to pass back with the outcome.
        call: CallId,
        /// The broker to send the request to.
        route: Route,
        /// The keys in the request.
        keys: Arc<[K]>,
    },
    /// Ask any broker for metadata, then call [`Run::refreshed`].
    Refresh(MetadataRequestFor),
    /// Look up the coordinators of these groups at any broker, then call [`Run::refreshed`].
    FindCoordinators(Vec<String>),
    /// Wait until this time, or until an in-flight request completes.
    Wait {
        /// The time to wake up, on the same clock as `now_ms`.
        until_ms: u64,
    },
    /// Wait for an in-flight request to complete.
    Await,
    /// Every key has a result. Take the results with [`Run::finish`].
    Done,
}

#[derive(Debug, Default)]
struct PendingKey {
    attempts: u32,
    last_error: Option<AdminError>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Refresh {
    Fresh,
    Wanted,
    InFlight,
}

/// An operation in progress.
#[derive(Debug)]
pub struct Run<O: Operation> {
    operation: Arc<O>,
    policy: RunPolicy,
    started_ms: u64,
    backoff: Backoff,
    resume_ms: u64,
    refresh: Refresh,
    waiting: BTreeMap<O::Key, PendingKey>,
    /// The keys of each request, also of those that `window` has not released yet.
    in_flight: BTreeMap<CallId, BTreeMap<O::Key, PendingKey>>,
    window: Window,
    /// At least 1. It is halved when the controller rejects a request as too large.
    keys_per_request: usize,
    results: BTreeMap<O::Key, Result<O::Value, AdminError>>,
    next_call: u64,
    /// A broker whose error suggests that it is isolated from its cluster. The shell fetches it with `take_suspect`, so
    /// that later requests avoid that broker.
    suspect: Option<Broker>,
}

impl<O: Operation> Run<O> {
    /// Starts an operation.
    pub fn new(operation: Arc<O>, policy: RunPolicy, now_ms: u64) -> Self {
        // A plain loop keeps the binary small: `collect` into a `BTreeMap` sorts, and that sort would be compiled once
        // for each operation type.
        let mut waiting = BTreeMap::new();
        for key in operation.keys() {
            waiting.insert(key, PendingKey::default());
        }
        Self {
            backoff: Backoff::new(policy.backoff, policy.seed),
            resume_ms: now_ms,
            refresh: Refresh::Fresh,
            waiting,
            in_flight: BTreeMap::new(),
            window: Window::default(),
            keys_per_request: operation.keys_per_request_max().max(1),
            results: BTreeMap::new(),
            next_call: 0,
            suspect: None,
            started_ms: now_ms,
            operation,
            policy,
        }
    }

    /// Returns the next action. Call it repeatedly until the action is to wait.
    pub fn poll(&mut self, now_ms: u64, cluster: &Cluster) -> Action<O::Key> {
        if now_ms >= self.policy.deadline_ms {
            self.expire(now_ms);
        }
        loop {
            if let Some((call, route)) = self.window.pop() {
                let keys = self.in_flight.get(&call).into_iter().flat_map(BTreeMap::keys);
                return Action::Send { call, route, keys: keys.cloned().collect() };
            }
            if self.waiting.is_empty() {
                let done = self.in_flight.is_empty();
                return if done { Action::Done } else { Action::Await };
            }
            if now_ms < self.resume_ms {
                let until_ms = self.resume_ms.min(self.policy.deadline_ms);
                return Action::Wait { until_ms };
            }
            match self.refresh {
                Refresh::InFlight => return Action::Await,
                Refresh::Wanted => {
                    self.refresh = Refresh::InFlight;
                    return self.needed_lookup();
                }
                Refresh::Fresh => self.route_waiting(now_ms, cluster),
            }
        }
    }

    /// Reports the outcome of a metadata refresh or coordinator lookup.
    pub fn refreshed(&mut self, now_ms: u64, outcome: Result<(), CallError>) {
        self.refresh = Refresh::Fresh;
        if let Err(error) = outcome {
            let keys = std::mem::take(&mut self.waiting);
            self.handle_failure(now_ms, keys, &AdminError::Call(error));
        }
    }

    /// Reports a request's outcome: the broker, version and response, or an error.
    #[doc(alias = "answered")]
    pub fn handle_response(
        &mut self,
        now_ms: u64,
        call: CallId,
        outcome: Result<(Broker, i16, <O::Request as Request>::Response), CallError>,
    ) {
        let Some(mut keys) = self.in_flight.remove(&call) else { return };
        let unsent = self.window.complete(call);
        let (broker, version, response) = match outcome {
            Ok(answer) => answer,
            Err(error) => {
                // The broker may be down, so route its unsent requests again too.
                if let Some(unsent) = unsent
                    && error.disposition() == Disposition::Retriable
                {
                    keys.extend(
                        unsent.drain(..).filter_map(|call| self.in_flight.remove(&call)).flatten(),
                    );
                }
                return self.handle_failure(now_ms, keys, &AdminError::Call(error));
            }
        };
        let throttle = u64::try_from(self.operation.throttle_ms(&response)).unwrap_or(0);
        self.resume_ms = self.resume_ms.max(now_ms.saturating_add(throttle));
        let asked: Vec<O::Key> = keys.keys().cloned().collect();
        let mut again = BTreeMap::new();
        for (key, outcome) in self.operation.answered(&asked, response, version) {
            // Ignore results for keys that were not requested.
            let Some(waiting) = keys.remove(&key) else { continue };
            match outcome {
                Ok(value) => {
                    self.results.insert(key, Ok(value));
                }
                Err(refusal) if asked.len() > 1 && is_too_large(&refusal) => {
                    self.keys_per_request = self.keys_per_request.min(asked.len().div_ceil(2));
                    self.waiting.insert(key, waiting);
                }
                Err(mut refusal) => {
                    refusal.broker = Some(broker.clone());
                    match self.operation.advice(&refusal) {
                        Advice::GiveUp => {
                            let error = refusal.into();
                            self.suspect = suspect(&error).cloned().or(self.suspect.take());
                            self.results.insert(key, Err(error));
                        }
                        Advice::Again => {
                            again.insert(key, (waiting, refusal));
                        }
                        Advice::RefreshAndAgain => {
                            self.refresh = self.refresh.wanted();
                            again.insert(key, (waiting, refusal));
                        }
                    }
                }
            }
        }
        for (key, _) in keys {
            let subject = self.operation.subject(&key);
            let error = AdminError::NotAnswered { api: O::Request::KEY, subject };
            self.results.insert(key, Err(error));
        }
        if again.is_empty() {
            self.backoff.succeeded();
        } else {
            self.back_off(now_ms);
        }
        for (key, (waiting, refusal)) in again {
            self.retry(key, waiting, refusal.into());
        }
    }

    /// Takes the broker whose last error suggests that it is isolated from the cluster, so that the client can avoid
    /// it.
    pub(crate) fn take_suspect(&mut self) -> Option<Broker> {
        self.suspect.take()
    }

    /// The result for each key.
    pub fn finish(self) -> BTreeMap<O::Key, Result<O::Value, AdminError>> {
        self.results
    }

    /// The call's deadline.
    pub fn deadline_ms(&self) -> u64 {
        self.policy.deadline_ms
    }

    /// Divides the waiting keys into requests, in one pass. If no key can be routed, requests a metadata refresh and
    /// counts a failed attempt for each key.
    fn route_waiting(&mut self, now_ms: u64, cluster: &Cluster) {
        let first_call = self.next_call;
        let mut open_calls = BTreeMap::new();
        let mut lost = Vec::new();
        for (key, waiting) in std::mem::take(&mut self.waiting) {
            let route = match cluster.route(&self.operation.destination(&key)) {
                Ok(route) => route,
                Err(error) => {
                    lost.push((key.clone(), error));
                    self.waiting.insert(key, waiting);
                    continue;
                }
            };
            let call = *open_calls.entry(route).or_insert_with(|| {
                let call = CallId(self.next_call);
                self.next_call += 1;
                self.window.push(call, route);
                call
            });
            let keys = self.in_flight.entry(call).or_default();
            keys.insert(key, waiting);
            if keys.len() == self.keys_per_request {
                open_calls.remove(&route);
            }
        }
        if self.next_call > first_call {
            return;
        }
        self.refresh = self.refresh.wanted();
        // Do not back off on the first attempt, because the metadata may simply not be loaded yet.
        let first = self.waiting.values().all(|waiting| waiting.attempts == 0);
        if !first {
            self.back_off(now_ms);
        }
        for (key, error) in lost {
            if let Some(waiting) = self.waiting.remove(&key) {
                self.retry(key, waiting, CallError::Unroutable(error).into());
            }
        }
    }

    fn handle_failure(
        &mut self,
        now_ms: u64,
        keys: BTreeMap<O::Key, PendingKey>,
        error: &AdminError,
    ) {
        if error.disposition() == Disposition::Retriable {
            self.back_off(now_ms);
            self.refresh = self.refresh.wanted();
            for (key, waiting) in keys {
                self.retry(key, waiting, error.clone());
            }
        } else {
            for key in keys.into_keys() {
                self.results.insert(key, Err(error.clone()));
            }
        }
    }

    fn retry(&mut self, key: O::Key, mut waiting: PendingKey, error: AdminError) {
        waiting.attempts += 1;
        if let Some(broker) = suspect(&error) {
            self.suspect = Some(broker.clone());
            self.refresh = self.refresh.wanted();
        }
        let most = match &error {
            AdminError::Call(CallError::NoBootstrap { .. }) => self.policy.bootstrap_attempts_max,
            // Retry once despite the fatal error, because it may be a cached result of an earlier coordinator lookup.
            AdminError::Call(CallError::Unroutable(Unroutable::NoCoordinator { .. }))
                if error.disposition() == Disposition::Fatal =>
            {
                2
            }
            error if is_unknown(error) => self.policy.unknown_attempts_max,
            // The broker returned a retriable error, so only the deadline limits the retries.
            AdminError::Refused(_) => u32::MAX,
            _ => self.policy.attempts_max,
        };
        if waiting.attempts >= most {
            self.results.insert(key, Err(error));
        } else {
            waiting.last_error = Some(error);
            self.waiting.insert(key, waiting);
        }
    }

    fn back_off(&mut self, now_ms: u64) {
        let wait = self.backoff.failed();
        self.resume_ms = self.resume_ms.max(now_ms.saturating_add(wait));
    }

    fn expire(&mut self, now_ms: u64) {
        self.window = Window::default();
        let in_flight = std::mem::take(&mut self.in_flight).into_values().flatten();
        let waiting = std::mem::take(&mut self.waiting).into_iter();
        let waited_ms = now_ms.saturating_sub(self.started_ms);
        for (key, waiting) in in_flight.chain(waiting) {
            let last = waiting.last_error.map(Box::new);
            let error = CallError::TimedOut { api: O::Request::KEY, waited_ms, last };
            self.results.insert(key, Err(error.into()));
        }
    }

    /// Returns the action that finds the brokers for the waiting keys: a coordinator lookup or a metadata refresh.
    fn needed_lookup(&self) -> Action<O::Key> {
        let mut topics = BTreeSet::new();
        let mut groups = BTreeSet::new();
        for key in self.waiting.keys() {
            match self.operation.destination(key) {
                Destination::Leader { topic, .. } => {
                    topics.insert(topic);
                }
                Destination::Coordinator { group } => {
                    groups.insert(group);
                }
                Destination::AnyBroker | Destination::Controller | Destination::Broker(_) => {}
            }
        }
        if !groups.is_empty() {
            Action::FindCoordinators(groups.into_iter().collect())
        } else if topics.is_empty() {
            Action::Refresh(MetadataRequestFor::NoTopics)
        } else {
            Action::Refresh(MetadataRequestFor::Topics(topics.into_iter().collect()))
        }
    }
}

impl Refresh {
    /// Requests a metadata refresh, unless one is in flight. The in-flight refresh may return stale metadata, but then
    /// the next failure requests another. Parallel refreshes would flood the broker.
    fn wanted(self) -> Self {
        match self {
            Self::Fresh | Self::Wanted => Self::Wanted,
            Self::InFlight => Self::InFlight,
        }
    }
}

/// Whether the controller has rejected the whole request for its size. Kafka has no error code of its own for that.
fn is_too_large(refusal: &Refusal) -> bool {
    let says_so = |text: &String| text.to_ascii_lowercase().contains("excessively large");
    refusal.error_code() == Some(ErrorCode::PolicyViolation)
        && refusal.message.as_ref().is_some_and(says_so)
}

fn is_unknown(error: &AdminError) -> bool {
    let unroutable = matches!(
        error,
        AdminError::Call(CallError::Unroutable(
            Unroutable::UnknownTopic { .. }
                | Unroutable::UnknownPartition { .. }
                | Unroutable::UnknownBroker { .. }
        ))
    );
    unroutable
        || matches!(
            error.error_code(),
            Some(ErrorCode::UnknownTopicOrPartition | ErrorCode::UnknownTopicId)
        )
}

#[cfg(test)]
#[path = "operation_tests.rs"]
mod tests;
