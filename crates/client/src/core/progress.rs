//! The retry state machine behind [`calls::run`](crate::calls::run).
//!
//! It knows no request or response, only keys and their results. So `calls::run` can replace the keys with indices and
//! box the values, and one compiled copy serves all operations.

use super::cluster::Cluster;
use super::error::{AdminError, Broker, CallError, Disposition, Refusal, Subject};
use super::metadata::MetadataRequestFor;
use super::operation::{Action, CallId, RunPolicy};
use super::repeats::suspect;
use super::retry::{Advice, Backoff};
use super::route::{Destination, Unroutable};
use super::window::Window;
use headwater_protocol::ApiKey;
use headwater_types::ErrorCode;
use std::collections::{BTreeMap, BTreeSet};

/// The methods of an [`Operation`](super::Operation) that do not depend on its messages.
pub(crate) trait Rules<K> {
    fn api(&self) -> ApiKey;
    fn keys_per_request_max(&self) -> usize;
    fn subject(&self, key: &K) -> Subject;
    fn destination(&self, key: &K) -> Destination;
    fn advice(&self, refusal: &Refusal) -> Advice;
}

/// The contents of one response.
pub(crate) struct Reply<K, V> {
    pub broker: Broker,
    pub throttle_ms: i32,
    pub results: Vec<(K, Result<V, Refusal>)>,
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

/// The keys of an operation, and the result or the next step of each.
#[derive(Debug)]
pub(crate) struct Progress<K, V> {
    api: ApiKey,
    policy: RunPolicy,
    started_ms: u64,
    backoff: Backoff,
    resume_ms: u64,
    refresh: Refresh,
    waiting: BTreeMap<K, PendingKey>,
    /// The keys of each request, also of those that `window` has not released yet.
    in_flight: BTreeMap<CallId, BTreeMap<K, PendingKey>>,
    window: Window,
    /// At least 1. It is halved when the controller rejects a request as too large.
    keys_per_request: usize,
    results: BTreeMap<K, Result<V, AdminError>>,
    next_call: u64,
    /// A broker whose error suggests that it is isolated from its cluster. The shell fetches it with `take_suspect`, so
    /// that later requests avoid that broker.
    suspect: Option<Broker>,
}

impl<K: Ord + Clone, V> Progress<K, V> {
    pub fn new(rules: &dyn Rules<K>, keys: Vec<K>, policy: RunPolicy, now_ms: u64) -> Self {
        // `collect` would also compile a sort.
        let mut waiting = BTreeMap::new();
        for key in keys {
            waiting.insert(key, PendingKey::default());
        }
        Self {
            backoff: Backoff::new(policy.backoff, policy.seed),
            resume_ms: now_ms,
            refresh: Refresh::Fresh,
            waiting,
            in_flight: BTreeMap::new(),
            window: Window::default(),
            keys_per_request: rules.keys_per_request_max().max(1),
            results: BTreeMap::new(),
            next_call: 0,
            suspect: None,
            started_ms: now_ms,
            api: rules.api(),
            policy,
        }
    }

    /// Returns the next action. Call it repeatedly until the action is to wait.
    pub fn poll(&mut self, rules: &dyn Rules<K>, now_ms: u64, cluster: &Cluster) -> Action<K> {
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
                    return self.needed_lookup(rules);
                }
                Refresh::Fresh => self.route_waiting(rules, now_ms, cluster),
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

    /// The keys of a request that is in flight.
    #[cfg(test)]
    pub fn keys_of(&self, call: CallId) -> Option<Vec<K>> {
        Some(self.in_flight.get(&call)?.keys().cloned().collect())
    }

    /// Reports a request's outcome.
    pub fn handle_reply(
        &mut self,
        rules: &dyn Rules<K>,
        now_ms: u64,
        call: CallId,
        outcome: Result<Reply<K, V>, CallError>,
    ) {
        let Some(mut keys) = self.in_flight.remove(&call) else { return };
        let unsent = self.window.complete(call);
        let Reply { broker, throttle_ms, results } = match outcome {
            Ok(reply) => reply,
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
        let throttle = u64::try_from(throttle_ms).unwrap_or(0);
        self.resume_ms = self.resume_ms.max(now_ms.saturating_add(throttle));
        let asked = keys.len();
        let mut again = BTreeMap::new();
        for (key, outcome) in results {
            // Ignore results for keys that were not requested.
            let Some(waiting) = keys.remove(&key) else { continue };
            match outcome {
                Ok(value) => {
                    self.results.insert(key, Ok(value));
                }
                Err(refusal) if asked > 1 && is_too_large(&refusal) => {
                    self.keys_per_request = self.keys_per_request.min(asked.div_ceil(2));
                    self.waiting.insert(key, waiting);
                }
                Err(mut refusal) => {
                    refusal.broker = Some(broker.clone());
                    match rules.advice(&refusal) {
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
            let subject = rules.subject(&key);
            let error = AdminError::NotAnswered { api: self.api, subject };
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
    pub fn take_suspect(&mut self) -> Option<Broker> {
        self.suspect.take()
    }

    /// The result for each key.
    pub fn finish(self) -> BTreeMap<K, Result<V, AdminError>> {
        self.results
    }

    /// The call's deadline.
    pub fn deadline_ms(&self) -> u64 {
        self.policy.deadline_ms
    }

    /// Divides the waiting keys into requests, in one pass. If no key can be routed, requests a metadata refresh and
    /// counts a failed attempt for each key.
    fn route_waiting(&mut self, rules: &dyn Rules<K>, now_ms: u64, cluster: &Cluster) {
        let first_call = self.next_call;
        let mut open_calls = BTreeMap::new();
        let mut lost = Vec::new();
        for (key, waiting) in std::mem::take(&mut self.waiting) {
            let route = match cluster.route(&rules.destination(&key)) {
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

    fn handle_failure(&mut self, now_ms: u64, keys: BTreeMap<K, PendingKey>, error: &AdminError) {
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

    fn retry(&mut self, key: K, mut waiting: PendingKey, error: AdminError) {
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
            let error = CallError::TimedOut { api: self.api, waited_ms, last };
            self.results.insert(key, Err(error.into()));
        }
    }

    /// Returns the action that finds the brokers for the waiting keys: a coordinator lookup or a metadata refresh.
    fn needed_lookup(&self, rules: &dyn Rules<K>) -> Action<K> {
        let mut topics = BTreeSet::new();
        let mut groups = BTreeSet::new();
        for key in self.waiting.keys() {
            match rules.destination(key) {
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
