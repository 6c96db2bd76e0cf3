//! Checks the rules of running writers again, because a subject can get a rule at any time.
//!
//! No record waits for a check, because its thread may be driving a runtime. Idle writers are checked too, or their next
//! record would pass a new rule. A failed check keeps the last result.

use crate::client::{RegistryClient, Shared};
use crate::error::{RegistryError, offered};
use headwater_client::{ConfigError, OwnRuntime};
use headwater_formats::framing::SchemaId;
use parking_lot::{Mutex, RwLock};
use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

type Outcome = Result<(), RegistryError>;

/// Runs the checks of all clients. A writer may outlive the runtime that has created it.
static RUNTIME: Mutex<Option<OwnRuntime>> = Mutex::new(None);

/// The running writers of one client.
#[derive(Default)]
pub(crate) struct Writers {
    /// The result of the last check, by the subject and the schema's id.
    results: BTreeMap<(String, i32), Weak<RwLock<Outcome>>>,
    has_task: bool,
}

/// Tells whether a writer may still write records with one schema. Dropping it ends the checks.
#[derive(Debug)]
pub struct RuleCheck {
    last: Arc<RwLock<Outcome>>,
    /// The task that runs the checks ends with the client.
    _registry: RegistryClient,
}

impl RuleCheck {
    /// For a writer that has just passed its first check. A refusal of the same subject and schema stays until the next
    /// check, because it may be the newer result.
    pub fn new(registry: &RegistryClient, subject: &str, id: i32) -> Self {
        let mut writers = registry.0.writers.lock();
        if !writers.has_task {
            match start_task(registry) {
                Ok(()) => writers.has_task = true,
                Err(error) => {
                    tracing::warn!(subject, %error, "the writer cannot check for new rules")
                }
            }
        }
        let entry = writers.results.entry((subject.to_owned(), id)).or_default();
        let last = entry.upgrade().unwrap_or_else(|| Arc::new(RwLock::new(Ok(()))));
        *entry = Arc::downgrade(&last);
        Self { last, _registry: registry.clone() }
    }

    /// The result of the last check. The writer calls this before each record.
    ///
    /// # Errors
    /// A rule applies to writes ([`RegistryError::Rule`]).
    pub fn check(&self) -> Result<(), RegistryError> {
        self.last.read().clone()
    }
}

fn start_task(registry: &RegistryClient) -> Result<(), ConfigError> {
    let mut slot = RUNTIME.lock();
    let runtime = match slot.take() {
        Some(runtime) => runtime,
        None => OwnRuntime::start("registry-rules")?,
    };
    let _inside = slot.insert(runtime).enter();
    tokio::spawn(keep_checking(Arc::downgrade(&registry.0), registry.0.settings.rules_interval));
    Ok(())
}

async fn keep_checking(client: Weak<Shared>, interval: Duration) {
    loop {
        tokio::time::sleep(interval).await;
        let Some(registry) = client.upgrade().map(RegistryClient) else { return };
        // The box keeps a sleeping task small.
        Box::pin(check_all(&registry)).await;
    }
}

/// It checks one schema at a time, so a client with many topics sends no burst of requests.
async fn check_all(registry: &RegistryClient) {
    let results = {
        let mut writers = registry.0.writers.lock();
        writers.results.retain(|_, last| last.strong_count() > 0);
        writers.results.clone()
    };
    let mut failure = None;
    for ((subject, id), last) in results {
        let Some(last) = last.upgrade() else { continue };
        match check_one(registry, &subject, id).await {
            outcome @ (Ok(()) | Err(RegistryError::Rule(_))) => *last.write() = outcome,
            Err(error) => failure = Some((subject, error)),
        }
    }
    if let Some((subject, error)) = failure {
        tracing::warn!(?subject, %error, "a check for new rules has failed, so its last result stays");
    }
}

async fn check_one(registry: &RegistryClient, subject: &str, id: i32) -> Outcome {
    match offered(registry.resolve(subject, SchemaId::Id(id)).await)? {
        Some(found) => registry.check_writable(&found.subject, &found.definition).await,
        // The schema was deleted, or the writer may not read it.
        None => registry.check_latest(subject).await,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn an_outage_changes_no_result_and_a_dropped_writer_is_forgotten() {
        let silent = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let url = silent.local_addr().unwrap().to_string();
        let registry = RegistryClient::from_properties([
            ("schema.registry.url", url.as_str()),
            ("max.retries", "0"),
            ("http.read.timeout.ms", "1"),
        ])
        .unwrap();
        let [allowed, refused, dropped] = [1, 2, 3].map(|id| RuleCheck::new(&registry, "s", id));
        let refusal: Outcome = Err(RegistryError::Rule("hide".to_owned()));
        refused.last.write().clone_from(&refusal);
        assert_eq!(
            RuleCheck::new(&registry, "s", 2).check(),
            refusal,
            "a new writer clears nothing"
        );
        drop(dropped);
        check_all(&registry).await;
        assert_eq!((allowed.check(), refused.check()), (Ok(()), refusal));
        assert_eq!(registry.0.writers.lock().results.len(), 2);
    }
}
