//! Drives the retry state machine of one operation: sends the requests and sleeps for the delays that it
//! asks for. Dropping the future drops the in-flight requests.

use super::erased::{AnyValue, Erased, ErasedResults, Indexed};
use super::{Brokers, InFlightCalls, Link, connection, find_coordinators, mark_suspect, refresh};
use crate::core::progress::{Progress, Reply};
use crate::core::{Action, AdminError, CallError, CallId, Operation, Route, RunPolicy};
use std::collections::BTreeMap;
use std::future::{Future, poll_fn};
use std::pin::pin;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

type RequestResult = Result<Reply<usize, AnyValue>, CallError>;

/// The result of a completed refresh or request.
enum Completed {
    Refreshed(Result<(), CallError>),
    Response(CallId, RequestResult),
}

/// Runs an operation, with retries, until each of its keys has a result or the client's call timeout expires.
///
/// If the future is dropped early, requests may already have been sent, and their outcome is unknown.
pub async fn run<B: Brokers, O: Operation>(
    brokers: &B,
    operation: O,
) -> BTreeMap<O::Key, Result<O::Value, AdminError>> {
    let operation = Arc::new(Indexed::new(operation));
    operation.typed(run_erased(brokers, operation.clone()).await)
}

pub(crate) async fn run_erased<B: Brokers>(
    brokers: &B,
    operation: Arc<dyn Erased<B::Link>>,
) -> ErasedResults {
    let config = brokers.config();
    let now_ms = brokers.now_ms();
    let call_ms = u64::try_from(config.call_timeout.as_millis()).unwrap_or(u64::MAX);
    let policy = RunPolicy {
        deadline_ms: now_ms.saturating_add(call_ms),
        attempts_max: config.attempts_max,
        bootstrap_attempts_max: config.bootstrap_attempts_max,
        unknown_attempts_max: config.unknown_attempts_max,
        backoff: config.backoff,
        seed: brokers.seed(),
    };
    let keys = (0..operation.key_count()).collect();
    let mut run = Progress::new(&*operation, keys, policy, now_ms);
    let mut in_flight: InFlightCalls<Completed> = InFlightCalls::default();
    loop {
        let until_ms = match run.poll(&*operation, brokers.now_ms(), &brokers.cluster()) {
            Action::Done => return run.finish(),
            Action::Refresh(topics) => {
                let brokers = brokers.clone();
                in_flight
                    .push(async move { Completed::Refreshed(refresh(&brokers, &topics).await) });
                continue;
            }
            Action::FindCoordinators(groups) => {
                let brokers = brokers.clone();
                in_flight.push(async move {
                    Completed::Refreshed(find_coordinators(&brokers, &groups).await)
                });
                continue;
            }
            Action::Send { call, route, keys } => {
                let (brokers, operation) = (brokers.clone(), Arc::clone(&operation));
                in_flight.push(async move {
                    Completed::Response(call, exchange(&brokers, &*operation, route, &keys).await)
                });
                continue;
            }
            Action::Wait { until_ms } => until_ms,
            Action::Await => run.deadline_ms(),
        };
        let mut time = pin!(brokers.sleep_until(until_ms));
        let ended = poll_fn(|cx| match in_flight.poll_next(cx) {
            Poll::Ready(ended) => Poll::Ready(Some(ended)),
            Poll::Pending => time.as_mut().poll(cx).map(|()| None),
        });
        match ended.await {
            Some(Completed::Refreshed(outcome)) => run.refreshed(brokers.now_ms(), outcome),
            Some(Completed::Response(call, outcome)) => {
                run.handle_reply(&*operation, brokers.now_ms(), call, outcome)
            }
            None => {}
        }
        if let Some(broker) = run.take_suspect() {
            mark_suspect(brokers, &broker);
            // If the possibly isolated broker is the cached controller, clear that entry, so that the next call looks
            // the controller up at another broker.
            brokers.update_cluster(|cluster| cluster.without_controller(broker.id?));
        }
    }
}

async fn exchange<B: Brokers>(
    brokers: &B,
    operation: &dyn Erased<B::Link>,
    route: Route,
    keys: &[usize],
) -> RequestResult {
    let connection = connection(brokers, route).await?;
    let reply = operation.exchange(&connection, keys, brokers.config().request_timeout).await?;
    if let Ok(throttle_ms @ 1..) = u64::try_from(reply.throttle_ms) {
        connection.throttled(Duration::from_millis(throttle_ms));
    }
    Ok(reply)
}
