//! The warnings of a query, which say that its results are wrong or incomplete.
//!
//! Such a result outlives the server that wrote it. So a task that gives a new warning waits until the catalog has it.

use super::Wanted;
use crate::catalogue::{Content, Warnings};
use crate::limits::{QUERY_WARNINGS_MAX, RENEWAL_TIME_MAX, RESTART_PAUSE_MIN};
use crate::refusal::{Outcome, Refusal};
use crate::shared::Shared;
use headwater_sql_plan::{Log, Problem};
use parking_lot::Mutex;
use std::convert::Infallible;
use std::sync::{Arc, mpsc};
use tokio::runtime::Handle;
use tokio::time::{sleep, timeout};

/// The processing log of a running query. It also collects the warnings, and blocks its thread for each new one.
pub(super) fn log(shared: &Arc<Shared>, wanted: &Arc<Wanted>) -> Log {
    let (log, wanted) = (shared.log.of(&wanted.query.id), Arc::clone(wanted));
    let (shared, runtime, storing) = (Arc::downgrade(shared), Handle::current(), Mutex::new(()));
    Arc::new(move |problem: Problem| {
        if let Some(warning) = &problem.warning {
            // Another thread with the same warning must not commit first.
            let _storing = storing.lock();
            if wanted.warnings.send_if_modified(|all| add(all, warning))
                && let Some(shared) = shared.upgrade()
            {
                tracing::warn!(query = wanted.query.id, warning, "a query has a new warning");
                wait_until_stored(&runtime, shared, Arc::clone(&wanted));
            }
        }
        log(problem);
    })
}

/// The wait is short, because other queries share the thread. [`follow`] stores the warnings that take longer.
fn wait_until_stored(runtime: &Handle, shared: Arc<Shared>, wanted: Arc<Wanted>) {
    let (sender, ended) = mpsc::sync_channel::<()>(0);
    runtime.spawn(async move {
        let _ = timeout(RENEWAL_TIME_MAX, store_with_retries(&shared, &wanted)).await;
        drop(sender);
    });
    let _ = ended.recv_timeout(RENEWAL_TIME_MAX);
}

/// The warnings of all servers, the oldest first.
pub(crate) fn of(shared: &Shared, content: &Content, query: &str) -> Vec<String> {
    let mut all = content.warnings(query).map(|it| it.texts.clone()).unwrap_or_default();
    if let Some(wanted) = shared.queries.slot(query).and_then(|slot| slot.wanted()) {
        wanted.warnings.borrow().iter().for_each(|text| _ = add(&mut all, text));
    }
    all
}

/// Stores each new warning.
pub(super) async fn follow(shared: &Shared, wanted: &Wanted) -> Infallible {
    let mut changes = wanted.warnings.subscribe();
    loop {
        store_with_retries(shared, wanted).await;
        drop(changes.changed().await);
    }
}

async fn store_with_retries(shared: &Shared, wanted: &Wanted) {
    while let Err(error) = store(shared, wanted).await {
        tracing::debug!(query = wanted.query.id, %error, "a warning is not stored yet");
        sleep(RESTART_PAUSE_MIN).await;
    }
}

/// Writes the warnings that the catalog lacks.
pub(super) async fn store(shared: &Shared, wanted: &Wanted) -> Outcome {
    if extended(&shared.catalogue.now(), wanted).is_none() {
        return Ok(());
    }
    let mut turn = shared.catalogue.turn().await;
    let Some(new) = extended(&*turn.begin().await?, wanted) else { return Ok(()) };
    if turn.commit(vec![new.record(&wanted.query.id)?]).await? {
        return Ok(());
    }
    Err(Refusal::unavailable("another server writes to the catalog"))
}

/// Gives `None` if nothing is new, or if the run has ended.
fn extended(content: &Content, wanted: &Wanted) -> Option<Warnings> {
    let (id, application) = (&wanted.query.id, &wanted.run.as_ref()?.application);
    content.runs.get(id).filter(|now| now.application == *application)?;
    let mut new = content.warnings(id).cloned().unwrap_or_else(|| Warnings::new(application));
    let added = wanted.warnings.borrow().iter().filter(|it| add(&mut new.texts, it)).count();
    (added > 0).then_some(new)
}

/// Gives whether the list has changed.
fn add(all: &mut Vec<String>, text: &str) -> bool {
    let is_new = all.len() < QUERY_WARNINGS_MAX && all.iter().all(|it| it != text);
    all.extend(is_new.then(|| text.to_owned()));
    is_new
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_list_has_each_text_once_and_keeps_the_oldest() {
        let mut all = Vec::new();
        for number in 0..QUERY_WARNINGS_MAX * 2 {
            assert_eq!(add(&mut all, &number.to_string()), number < QUERY_WARNINGS_MAX);
            assert!(!add(&mut all, "0"));
        }
        assert_eq!(all, Vec::from_iter((0..QUERY_WARNINGS_MAX).map(|it| it.to_string())));
    }
}
