//! The steps before and after a change: the refusal of an outdated form, and the wait until the brokers show the change.

use crate::failure::Failure;
use axum::http::StatusCode;
use headwater_operations::PROBE_TIMEOUT;
use std::fmt::Display;
use std::time::Duration;

/// How often a change asks whether the brokers know of it.
const LOOK_EVERY: Duration = Duration::from_millis(50);

/// The refusal of a form that would overwrite a newer change of `thing`.
pub(super) fn outdated(thing: impl Display) -> Failure {
    let message = format!("Someone else changed {thing} after you opened this form");
    Failure::new(StatusCode::CONFLICT, message)
        .remedy("Nothing was saved. Reload the page, and make your change again.")
}

/// Waits a moment until `is_shown` gives true. Brokers learn of a change after the controller, so the page's next
/// read could miss it. A failure ends the wait, because the change itself has succeeded.
pub(super) async fn until_shown<E, F>(is_shown: impl Fn() -> F)
where
    F: Future<Output = Result<bool, E>>,
{
    let wait = async {
        while is_shown().await.is_ok_and(|is_shown| !is_shown) {
            tokio::time::sleep(LOOK_EVERY).await;
        }
    };
    tokio::time::timeout(PROBE_TIMEOUT, wait).await.ok();
}
