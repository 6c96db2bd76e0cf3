//! Waits for a condition that nothing announces, such as the state of another process.
//!
//! A wait that does not end fails the test, and names the caller's line and the last thing that it saw.

#![allow(clippy::panic, reason = "a wait that does not end fails its test")]

use std::fmt::{Debug, Display};
use std::panic::Location;
use std::time::{Duration, Instant};

/// The longest wait. It outlasts the stalls of a busy machine, so only a failing test reaches it.
pub const PATIENCE: Duration = Duration::from_secs(300);

const PAUSE: Duration = Duration::from_millis(20);
/// A blocking check usually starts a program, which costs more than a request.
const BLOCKING_PAUSE: Duration = Duration::from_millis(200);

/// The result of one check: a `bool`, an `Option` or a `Result`.
pub trait Outcome {
    type Value;

    /// The awaited value, or the reason to wait on.
    fn into_result(self) -> Result<Self::Value, String>;
}

impl Outcome for bool {
    type Value = ();

    fn into_result(self) -> Result<(), String> {
        if self { Ok(()) } else { Err("the condition is false".to_owned()) }
    }
}

impl<T> Outcome for Option<T> {
    type Value = T;

    fn into_result(self) -> Result<T, String> {
        self.ok_or_else(|| "there is no value".to_owned())
    }
}

impl<T, E: Display> Outcome for Result<T, E> {
    type Value = T;

    fn into_result(self) -> Result<T, String> {
        self.map_err(|error| error.to_string())
    }
}

/// Repeats `check` until it succeeds. After `limit` it returns the last reason, also if a check hangs.
///
/// A test needs a limit of its own if a slower timer of the product would reach the same state within [`PATIENCE`].
pub async fn try_until<O: Outcome>(
    limit: Duration,
    mut check: impl AsyncFnMut() -> O,
) -> Result<O::Value, String> {
    let mut reason = "the first check has not ended".to_owned();
    let checks = async {
        loop {
            match check().await.into_result() {
                Ok(value) => return value,
                Err(obstacle) => reason = obstacle,
            }
            tokio::time::sleep(PAUSE).await;
        }
    };
    let outcome = tokio::time::timeout(limit, checks).await;
    outcome.map_err(|_| reason)
}

/// Repeats `check` until it succeeds.
#[track_caller]
pub fn until<O: Outcome>(check: impl AsyncFnMut() -> O) -> impl Future<Output = O::Value> {
    wait_for("the condition", check)
}

/// Like [`until`], with a `goal` for the failure's message.
#[track_caller]
pub fn wait_for<O: Outcome>(
    goal: &str,
    check: impl AsyncFnMut() -> O,
) -> impl Future<Output = O::Value> {
    let caller = Location::caller();
    async move { try_until(PATIENCE, check).await.unwrap_or_else(|reason| fail(caller, goal, &reason)) }
}

/// Repeats `read` until its value is the wanted one, and returns that.
#[track_caller]
pub fn until_value<T: Debug>(
    mut read: impl AsyncFnMut() -> T,
    is_wanted: impl Fn(&T) -> bool,
) -> impl Future<Output = T> {
    until(async move || {
        let found = read().await;
        if is_wanted(&found) { Ok(found) } else { Err(format!("found {found:?}")) }
    })
}

/// Repeats `read` until it gives `expected`.
#[track_caller]
pub fn until_equal<T: PartialEq<E> + Debug, E: Debug>(
    expected: E,
    mut read: impl AsyncFnMut() -> T,
) -> impl Future<Output = ()> {
    until(async move || match read().await {
        found if found == expected => Ok(()),
        found => Err(format!("\nexpected {expected:?}\n   found {found:?}")),
    })
}

/// Like [`until`], for a test without a runtime.
#[track_caller]
pub fn block_until<O: Outcome>(mut check: impl FnMut() -> O) -> O::Value {
    let began = Instant::now();
    loop {
        match check().into_result() {
            Ok(value) => return value,
            Err(reason) if began.elapsed() > PATIENCE => {
                fail(Location::caller(), "the condition", &reason)
            }
            Err(_) => std::thread::park_timeout(BLOCKING_PAUSE),
        }
    }
}

/// Awaits a future for at most [`PATIENCE`].
#[track_caller]
pub fn soon<F: Future>(future: F) -> impl Future<Output = F::Output> {
    let caller = Location::caller();
    async move {
        let ended = tokio::time::timeout(PATIENCE, future).await;
        ended.unwrap_or_else(|_| fail(caller, "a future", "it is still pending"))
    }
}

fn fail(caller: &Location<'_>, goal: &str, reason: &str) -> ! {
    panic!("the wait for {goal} at {caller} does not end: {reason}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_wait_returns_the_first_wanted_value() {
        let mut numbers = 0..;
        assert_eq!(until_value(async || numbers.next(), |it| *it >= Some(3)).await, Some(3));
    }

    #[tokio::test(start_paused = true)]
    #[should_panic = "expected 1\n   found 2"]
    async fn a_failed_wait_shows_the_last_value() {
        until_equal(1, async || 2).await;
    }

    #[tokio::test(start_paused = true)]
    async fn a_check_that_hangs_ends_the_wait() {
        let outcome = try_until(PATIENCE, async || std::future::pending::<bool>().await).await;
        assert_eq!(outcome, Err("the first check has not ended".to_owned()));
    }
}
